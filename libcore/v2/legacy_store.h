/* Inside v2: a model of the old v2 store, just exact enough to replay its requests.
 *
 * Paths are the store's own: /0 holds the members, /1 the keys and /2 the users. The index must be
 * exact too, since it decides prevIndex and the names of POST. */
#ifndef V2_LEGACY_STORE_H
#define V2_LEGACY_STORE_H

#include "base/buf.h"
#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "v2/layout.h"

struct v2_store_node {
    struct list sibling;
    struct list children;
    struct heap_item expiry;
    struct v2_record record; /* its value is a block of its own */
    uint64_t modified;
    struct bytes path;
    uint8_t text[];
};

struct v2_store {
    const struct alloc *alloc;
    struct map_bytes nodes; /* by path; the root is not among them */
    struct heap expiries;
    struct buf path; /* working memory */
    uint64_t index;
    uint64_t index_max; /* at which a replay ends */
    bool written;       /* a replay has had a write to a key, perhaps a refused one */
    bool is_3_5;        /* or else 3.4 or older */
};

/* An etcdserverpb.Request; it borrows the encoded message. */
struct v2_store_request {
    struct bytes method;
    struct bytes path;
    struct v2_record record;
    struct bytes prev_value;
    uint64_t prev_index;
    bool has_prev_exist;
    bool prev_exist;
    bool recursive;
    int64_t time_ns; /* of a SYNC */
};

/* Gives an empty store, or NULL without memory. */
struct v2_store *v2__store_new(const struct alloc *alloc);
/* A NULL `s` is allowed. */
void v2__store_free(struct v2_store *s);

/* Copies a node over any tree at `path`. Errors: E_NOMEM; E_CORRUPT no parent directory. */
int v2__store_add(struct v2_store *s, struct bytes path, const struct v2_record *r,
                  uint64_t modified);

/* Errors: E_CORRUPT. */
int v2__store_decode(struct bytes message, struct v2_store_request *out);
/* Appends a message with the path and the record of a node. Errors: as buf_put(). */
int v2__store_encode(struct bytes path, const struct v2_record *r, struct buf *out);

/* Executes a request; one that the old store refused changes nothing. Errors: E_NOMEM. */
int v2__store_apply(struct v2_store *s, const struct v2_store_request *q);

/* Loads the JSON of a .snap file into an empty store. Errors: E_CORRUPT, E_NOMEM. */
int v2__store_load(struct v2_store *s, struct bytes json);

#endif
