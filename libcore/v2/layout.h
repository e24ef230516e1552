/* How the v2 tree is stored in v3 keys; doc/formats/v2.md is the reference.
 *
 * A path is "/a/b"; the root is the empty path and has no row. The node /a/b/c has the key
 * /_v2/keys/a/b//c. A name is never empty, so the prefix /_v2/keys/a/b// selects the children of
 * /a/b, and /_v2/keys/a/b/ its whole subtree.
 *
 * These functions keep no state, and any thread may call them. */
#ifndef V2_LAYOUT_H
#define V2_LAYOUT_H

#include "base/bytes.h"

#define V2_NODE_PREFIX  "/_v2/keys"
#define V2_TTL_PREFIX   "/_v2/ttl/"
#define V2_DELETED_KEY  "/_v2/deleted"  /* the header of the newest deletion */
#define V2_SEQUENCE_KEY "/_v2/sequence" /* the newest name that POST has made */

enum {
    /* A write reads or creates each ancestor in one txn, and --max-txn-ops is 128 by default. */
    V2_DEPTH_MAX = 64,
    V2_PATH_BYTES_MAX = 4096,
    V2_SEQUENCE_DIGITS = 20,
    V2_HEADER_BYTES = 26,
    V2_IDENTITY_BYTES = 9 /* the start of a header: the kind and the created index */
};

/* The numbers are stored. */
enum v2_action {
    V2_NO_ACTION, /* a directory that was created for a node below it */
    V2_SET,
    V2_CREATE,
    V2_UPDATE,
    V2_COMPARE_AND_SWAP,
    V2_DELETE,
    V2_COMPARE_AND_DELETE,
    V2_EXPIRE,
    V2_GET,
    V2_ACTIONS
};

/* The value of a node's row: a header, followed by the value of a file. */
struct v2_record {
    bool dir;
    int64_t created;    /* 0: the revision of the row */
    int64_t expires_ns; /* since the Unix epoch; 0: never */
    int64_t written_ns; /* when the request arrived; the TTLs of its event count from here */
    enum v2_action action;
    bool refresh;
    struct bytes value;
};

void v2_header_write(const struct v2_record *r, uint8_t out[V2_HEADER_BYTES]);

/* Decodes a row, which `out` borrows. Returns false if a v3 client has stored something else there;
 * `out` is then a file with the whole row as its value. */
bool v2_record_read(struct bytes row, struct v2_record *out);

struct v2_key {
    size_t len;
    uint8_t data[V2_PATH_BYTES_MAX + 64];
};

enum v2_key_kind {
    V2_KEY_NODE,
    V2_KEY_NAME, /* /_v2/keys/a/b, which permissions refer to */
    V2_KEY_CHILDREN,
    V2_KEY_CHILDREN_END,
    V2_KEY_SUBTREE,
    V2_KEY_SUBTREE_END
};

/* These write a key into `k` and return it. `path` has at most V2_PATH_BYTES_MAX bytes. */
struct bytes v2_key(struct v2_key *k, enum v2_key_kind kind, struct bytes path);
struct bytes v2_ttl_key(struct v2_key *k, int64_t expires_ns, struct bytes path);

/* Return the path in a key; it is empty if the key is malformed. */
struct bytes v2_node_key_path(struct v2_key *path, struct bytes key);
struct bytes v2_ttl_key_path(struct bytes key);

/* Return the number of names in a path, and the path of the first `depth` names. */
size_t v2_path_depth(struct bytes path);
struct bytes v2_path_prefix(struct bytes path, size_t depth);

/* Returns whether `path` is in the subtree of `dir`, and not `dir` itself. */
bool v2_path_below(struct bytes path, struct bytes dir);

#endif
