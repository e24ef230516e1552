/* Whether a linearizable read may skip its ReadIndex round.
 *
 * It may while this member leads as the only member and has applied everything that a client may
 * have seen. That must hold both before and after the state is pinned: a state that was pinned
 * earlier may lack writes which a voter acknowledged before its removal.
 *
 * After NODE_READ_ROUND the caller waits for node_raft_read(), and then pins the state itself.
 * Thread: any. */
#ifndef NODE_NODE_READ_H
#define NODE_NODE_READ_H

#include "apply/txn.h"
#include "mvcc/mvcc.h"
#include "node/node.h"

/* The read needs a round, and nothing was opened. */
enum { NODE_READ_ROUND = 1 };

/* Returns true if what is read after this call needs no round. */
static inline bool node_reads_alone(const struct node_status *s)
{
    return atomic_load(&s->reads_alone);
}

/* Returns NODE_READ_ROUND, or the result of mvcc_view_open(). */
int node_read_view(const struct node_status *s, struct mvcc *m, int64_t revision,
                   struct mvcc_view *view);

/* Returns NODE_READ_ROUND, or the result of apply_read_new(). */
int node_read_txn(const struct node_status *s, const struct alloc *alloc, struct mvcc *m,
                  const Etcdserverpb__TxnRequest *txn, struct apply_read **out);

#endif
