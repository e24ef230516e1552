/* The change of one key, and its form on the wire. A sequence of operations is a TxnRequest, and so
 * is each part of it, since protobuf lets comparisons and requests alternate. Any thread; results
 * point into the arguments. */
#ifndef PLAN_OP_H
#define PLAN_OP_H

#include <stdbool.h>

#include "base/buf.h"

/* What the modification revision of the key must be. That of an absent key is 0. */
enum plan_op_guard { PLAN_OP_ALWAYS, PLAN_OP_IF_AT, PLAN_OP_IF_NOT_AFTER };

struct plan_op {
    struct bytes key, value;
    struct bytes guard_end; /* the guard is on the keys from `key` up to this; may be empty */
    int64_t lease;
    int64_t revision; /* of the guard */
    enum plan_op_guard guard;
    bool deletes, keeps_lease;
};

/* What the responses have reported. */
struct plan_op_counts {
    uint64_t unmet;      /* operations whose own guard was false */
    uint64_t deleted;    /* keys */
    int64_t revision;    /* the highest */
    int64_t before;      /* a revision just before the first change; 0: there was no response */
    uint64_t cluster_id; /* of the last response */
};

/* Returns whether the guard of `op` holds for a key with this modification revision. */
bool plan_op_is_met(const struct plan_op *op, int64_t mod_revision);

/* Returns the most bytes that plan_op_put() appends. */
size_t plan_op_size_max(const struct plan_op *op);

/* Appends `op` to a TxnRequest. With `nests`, a guarded operation is a txn of its own; otherwise
 * its guard is one of the whole request. Errors: as buf_put(), after which `txn` is as before. */
int plan_op_put(const struct plan_op *op, bool nests, struct buf *txn);
/* The same for only the guard, as one of the whole request. */
int plan_op_put_guard(const struct plan_op *op, struct buf *txn);

/* Removes up to `count` operations from the start of `*ops`, and returns them. */
struct bytes plan_op_take(struct bytes *ops, size_t count);

/* Returns `key` and `deletes` of the first of `ops`; with a guard, also `revision`. */
struct plan_op plan_op_first(struct bytes ops);

struct plan_op_request {
    const char *path; /* of the gRPC method */
    struct bytes body;
};

/* Returns the call for `ops`. A single operation is sent as the request that it contains. */
struct plan_op_request plan_op_request(struct bytes ops);

/* Borrows an operation whose nested guard was false. */
typedef void (*plan_op_fn)(void *arg, const struct plan_op *op);

/* Adds the response to that call to `counts`. Returns false if a guard of the whole request was
 * false, so that nothing was applied. */
bool plan_op_count(struct bytes ops, struct bytes response, struct plan_op_counts *counts,
                   plan_op_fn on_unmet, void *arg);

#endif
