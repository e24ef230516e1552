/* Encodes the v3 requests of the v2 API. Any thread may own an encoder.
 *
 * The first error (those of buf_put()) stays in `rc`, and later calls do nothing. */
#ifndef V2_TXN_H
#define V2_TXN_H

#include "base/buf.h"
#include "v2/layout.h"

/* The numbers of the two branches in a TxnRequest. */
enum v2_branch { V2_THEN = 2, V2_ELSE = 3 };

struct v2_txn {
    struct buf *out; /* gets the TxnRequest; borrowed */
    enum v2_branch branch;
    int rc;
};

struct v2_range {
    struct bytes key;
    struct bytes end;
    uint64_t limit;
    int64_t revision; /* 0: the newest */
    bool linearizable;
};

/* Empties `out` and returns an encoder whose operations go to the branch V2_THEN. */
struct v2_txn v2_txn_begin(struct buf *out);

/* Conditions. With an `end`, no key of the range may exist. */
void v2_if_absent(struct v2_txn *t, struct bytes key, struct bytes end);
void v2_if_modified_at(struct v2_txn *t, struct bytes key, int64_t revision);
void v2_if_value_above(struct v2_txn *t, struct bytes key, struct bytes value);
void v2_if_value_below(struct v2_txn *t, struct bytes key, struct bytes value);
/* The value is longer than `start`, a part of a record's header, and begins with it. */
void v2_if_value_starts(struct v2_txn *t, struct bytes key, struct bytes start);

void v2_do_range(struct v2_txn *t, const struct v2_range *r);
void v2_do_put(struct v2_txn *t, struct bytes key, struct bytes value);
void v2_do_delete(struct v2_txn *t, struct bytes key, struct bytes end);
/* Copies `inner`, which has a buffer of its own; its error becomes that of `t`. */
void v2_do_txn(struct v2_txn *t, const struct v2_txn *inner);

/* Writes a node, and its row in the TTL index if it expires. The first of these operations returns
 * the previous row. */
void v2_do_put_node(struct v2_txn *t, struct bytes path, const struct v2_record *r);

/* Deletes a node, with its subtree if `r->dir`. The first of these operations returns the previous
 * row. Unless the action is V2_NO_ACTION, the header of `r` goes to V2_DELETED_KEY for watchers. */
void v2_do_delete_node(struct v2_txn *t, struct bytes path, const struct v2_record *r);

/* Replace the content of `out` by a RangeRequest, or by a request that watches all nodes and
 * V2_DELETED_KEY from `revision` on. Errors: as buf_put(). */
int v2_range_request(struct buf *out, const struct v2_range *r);
int v2_watch_request(struct buf *out, int64_t revision);

#endif
