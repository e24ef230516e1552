/* Linearizable reads without a round (node/node_read.h). */
#include "node/node_read.h"

#include "base/assert.h"
#include "health/condition.h"

/* The round also refuses the read of a member that has stepped aside. */
static bool needs_round(const struct node_status *s)
{
    return !node_reads_alone(s) || health_condition(&s->health).refuses;
}

int node_read_view(const struct node_status *s, struct mvcc *m, int64_t revision,
                   struct mvcc_view *view)
{
    ASSERT(view != NULL);
    if (needs_round(s)) return NODE_READ_ROUND;
    int rc = mvcc_view_open(m, revision, view);
    if (node_reads_alone(s)) return rc;
    if (rc == 0) mvcc_view_close(view);
    return NODE_READ_ROUND;
}

int node_read_txn(const struct node_status *s, const struct alloc *alloc, struct mvcc *m,
                  const Etcdserverpb__TxnRequest *txn, struct apply_read **out)
{
    struct apply_read *read = NULL;
    ASSERT(out != NULL);
    if (needs_round(s)) return NODE_READ_ROUND;
    int rc = apply_read_new(alloc, m, txn, &read);
    if (!node_reads_alone(s)) {
        apply_read_free(read);
        return NODE_READ_ROUND;
    }
    if (rc == 0) *out = read;
    return rc;
}
