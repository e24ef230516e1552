/* The change of one key, and its form on the wire. A sequence of operations is a TxnRequest, and so
 * is each part of it, since protobuf lets comparisons and requests alternate. Any thread; results
 * point into the arguments. */
#ifndef ETCD_CTL_CHANGE_OP_H
#define ETCD_CTL_CHANGE_OP_H

#include "client/client.h"

/* What the modification revision of the key must be. That of an absent key is 0. */
enum op_guard { OP_ALWAYS, OP_IF_AT, OP_IF_NOT_AFTER };

struct op {
    struct bytes key, value;
    struct bytes guard_end; /* the guard is on the keys from `key` up to this; may be empty */
    int64_t lease;
    int64_t revision; /* of the guard */
    enum op_guard guard;
    bool deletes, keeps_lease;
};

/* What the responses have reported. */
struct op_counts {
    uint64_t unmet;      /* operations whose own guard was false */
    uint64_t deleted;    /* keys */
    int64_t revision;    /* the highest */
    int64_t before;      /* a revision just before the first change; 0: there was no response */
    uint64_t cluster_id; /* of the last response */
};

/* Returns the most bytes that op_put() appends. */
size_t op_size_max(const struct op *op);

/* Appends `op` to a TxnRequest. With `nests`, a guarded operation is a txn of its own; otherwise
 * its guard is one of the whole request. Errors: as buf_put(), after which `txn` is as before. */
int op_put(const struct op *op, bool nests, struct buf *txn);
/* The same for only the guard, as one of the whole request. */
int op_put_guard(const struct op *op, struct buf *txn);

/* Removes up to `count` operations from the start of `*ops`, and returns them. */
struct bytes op_take(struct bytes *ops, size_t count);

/* Returns `key` and `deletes` of the first of `ops`; with a guard, also `revision`. */
struct op op_first(struct bytes ops);

/* Returns the call for `ops`. A single operation is sent as the request that it contains. */
struct client_request op_request(struct bytes ops, uint64_t timeout_ns);

/* Borrows an operation whose nested guard was false. */
typedef void (*op_fn)(void *arg, const struct op *op);

/* Adds the response to that call to `counts`. Returns false if a guard of the whole request was
 * false, so that nothing was applied. */
bool op_count(struct bytes ops, struct bytes response, struct op_counts *counts, op_fn on_unmet,
              void *arg);

#endif
