/* The apply half's part in repeating a write that was lost with its leader. */
#ifndef NODE_APPLY_REPEAT_INT_H
#define NODE_APPLY_REPEAT_INT_H

#include "node/node_apply.h"

/* Repeats the writes of earlier terms; the first entry of `term` was applied. */
void node__repeat_lost(struct node_apply *n, raft_term term);
/* The write of `w`, which may be NULL, or of every waiter, must not be repeated. */
void node__void_proof(struct node_waiter *w);
void node__void_proofs(struct node_apply *n);

#endif
