/* Admission: whether this member takes a request (doc/decisions/health.md).
 *
 * A member opens its port even when it cannot serve, so that an operator can ask it what is wrong.
 * An open port therefore admits nothing. Every request, whether it arrives over gRPC, JSON or v2,
 * passes the list of checks in checks.c, which is the place to start reading.
 *
 * The first check is the member's state, which this header defines. The state is not stored. It is
 * computed for each call from the member's health, and a table in admit.c says which methods each
 * state still serves. For example, a member whose disk is full may hold the last copy of the data,
 * and still serves serializable reads. One whose store is damaged only reports its status.
 *
 * Refusing is not enough, because most clients keep using a connection that returns errors. If
 * another member can serve, away.h refuses a new call in the form that makes the client's library
 * repeat it there. Reads and backups then go there too, since the data here is old. failover.c does
 * the same for the calls and streams that are already waiting here.
 *
 * The other files are single checks: learner.h for what a learner serves, and deletion.c,
 * write_probe.c and kept_lease.c for writes that would end a process when they are applied.
 *
 * Thread: the I/O thread of `t`, unless a comment says otherwise. */
#ifndef RPC_ADMIT_ADMIT_H
#define RPC_ADMIT_ADMIT_H

#include "rpc/rpc.h"

/* Each state admits a part of what the one before it does, but for RPC_DIVERGED. If several
 * apply, the member is in the last of them. */
enum rpc_state {
    RPC_SERVING,
    RPC_STOPPING,    /* it finishes the calls that were on their way when its stop began */
    RPC_FROZEN,      /* its data is sound, but it cannot follow the log */
    RPC_REMOVED,     /* it is no longer a member, and is about to stop */
    RPC_INTACT_KEYS, /* its store is damaged, and no member can replace that */
    RPC_DIVERGED,    /* its data may be compared with the others' */
    RPC_CLOSED,      /* its store is damaged or does not respond */
    RPC_EMPTY,       /* it has not caught up since its start, and has no client's write */
    RPC_UNKNOWING    /* it has a part of the data, or none that it can read, so it lacks users */
};

/* Returns the member's present state. */
enum rpc_state rpc_state(const struct rpc_thread *t);

/* Returns false in the states in which the member cannot tell whether authentication is enabled. */
static inline bool rpc_knows_users(enum rpc_state state)
{
    return state < RPC_EMPTY;
}

/* Returns 0 if a member in `state` answers calls of the method with that index. A frozen or
 * removed member also refuses, later, whatever turns out to need the log.
 * Errors: E_STOPPED in RPC_STOPPING, and E_STEPPED_ASIDE in the other states. */
int rpc_admit(enum rpc_state state, size_t method);

#define RPC_CATCHING_UP_TEXT "it has not caught up since its start"

/* Returns true until the member has published itself through raft, which proves that it has applied
 * all that was committed before its start. Any thread. */
bool rpc_is_catching_up(const struct rpc_member *m);

/* Returns true once the member has learned of its removal from the cluster. Any thread. */
bool rpc_is_removed(const struct rpc_member *m);

/* Returns true if gRPC health reports SERVING. Any thread. */
bool rpc_is_healthy(const struct rpc_member *m);

#endif
