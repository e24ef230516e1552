/* The keys that an audit line names. One thread at a time may use a list. */
#ifndef AUDIT_AUDIT_KEYS_H
#define AUDIT_AUDIT_KEYS_H

#include <protobuf-c/protobuf-c.h>

#include "apply/result.h"
#include "base/json_write.h"

enum {
    AUDIT_KEY_BYTES_MAX = 1024,      /* a longer key is cut */
    AUDIT_KEYS_BYTES_MAX = 32 * 1024 /* of JSON, after which further keys are only counted */
};

/* Must not move. */
struct audit_keys {
    struct buf json;
    struct json_writer writer; /* its `rc` reports a lack of memory */
    uint64_t omitted;
    bool writes;        /* a put or a deletion is among them */
    bool deletes_range; /* a deletion with a range end is */
};

enum audit_op { AUDIT_GET, AUDIT_WATCH, AUDIT_COMPARE, AUDIT_PUT, AUDIT_DELETE };

struct audit_key {
    enum audit_op op;
    struct bytes key, range_end;
    bool recursive;         /* of the v2 API: with all that is below it */
    const int64_t *deleted; /* how many keys; NULL: unknown */
};

void audit_keys_init(struct audit_keys *k, const struct alloc *alloc);
void audit_keys_deinit(struct audit_keys *k);

/* Borrows `key`. */
void audit_keys_add(struct audit_keys *k, const struct audit_key *key);

/* Adds the keys of the encoded request `msg`, and returns false if its type has none. Given the
 * `result` of a success, it adds only the writes that were made; with NULL, all that was asked. */
bool audit_keys_add_request(struct audit_keys *k, const ProtobufCMessageDescriptor *type,
                            struct bytes msg, const struct apply_result *result);

#endif
