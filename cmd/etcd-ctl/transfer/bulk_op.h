/* The operations of a bulk command on the wire. A batch is a TxnRequest with one operation for each
 * key. With a condition, the operation is a txn of its own, so that the other keys do not depend
 * on it. Any thread; results point into the arguments. */
#ifndef ETCD_CTL_BULK_OP_H
#define ETCD_CTL_BULK_OP_H

#include "bulk.h"

/* Returns the number of bytes that bulk_op_put() appends. */
size_t bulk_op_size(const struct bulk_opts *o, const struct cli_pair *p);

/* Appends the operation for `p` to the success list of a TxnRequest. Errors: as buf_put(). */
int bulk_op_put(const struct bulk_opts *o, const struct cli_pair *p, struct buf *txn);

/* Removes up to `count` operations from the start of `*ops`, and returns them. */
struct bytes bulk_op_take(struct bytes *ops, size_t count);

/* Returns the key of the first of `ops`. */
struct bytes bulk_op_key(const struct bulk_opts *o, struct bytes ops);

/* Returns the call for `ops`. A single operation is sent as the request that it contains. */
struct client_request bulk_op_request(const struct ctl *ctl, const struct bulk_opts *o,
                                      struct bytes ops);

/* Counts `key` in `result` as a conflict, and lists it on `ctl->err`. */
void bulk_op_conflict(struct ctl *ctl, struct bytes key, struct bulk_result *result);

/* Adds the response to that call to `result`, and lists conflicts on `ctl->err`. */
void bulk_op_count(struct ctl *ctl, const struct bulk_opts *o, struct bytes ops,
                   struct bytes response, struct bulk_result *result);

#endif
