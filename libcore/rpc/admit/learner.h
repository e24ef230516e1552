/* What a learner serves: all that needs no vote and changes nothing but its own store. Ranges must
 * also be serializable (rpc_range.c), and watches wait until it has caught up (auth/gate.c).
 * The functions belong to an io thread. */
#ifndef RPC_ADMIT_LEARNER_H
#define RPC_ADMIT_LEARNER_H

#include "rpc/rpc_int.h"

/* Returns whether a learner accepts calls of the method. */
bool rpc__learner_serves(const struct rpc_method *m);

/* Returns whether a call that requires a leader may begin or continue, at any member. */
bool rpc__has_leader(const struct rpc_thread *t);

#endif
