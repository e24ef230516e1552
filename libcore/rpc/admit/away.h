/* A member that cannot serve sends its clients away (doc/decisions/health.md).
 *
 * Most gRPC libraries keep using a connection that returns errors. So the member refuses a call
 * before it has had any effect, and ends the connection with a GOAWAY, in the form that makes the
 * client's library repeat the call elsewhere. It also delays its SETTINGS on new connections, so
 * that the library reaches another endpoint first.
 *
 * A client without another endpoint may return until its deadline, and never see the reason. So the
 * member counts the tries of each call, and after a few returns the error and keeps the
 * connection. */
#ifndef RPC_ADMIT_AWAY_H
#define RPC_ADMIT_AWAY_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct rpc_thread;

/* For how long such a member holds back its SETTINGS. A library repeats a call only once, and tries
 * its next address after 250 ms. */
#define RPC_AWAY_DELAY_NS UINT64_C(500000000)

enum { RPC_TRIES_MAX = 4096 };

/* The calls that were sent away lately. All zero at first. A call returns on a new connection, and
 * so to any I/O thread: they share one table. A collision only restarts a count. */
struct rpc_tries {
    struct rpc_try {
        _Atomic uint64_t call, counted_ns, until_ns;
        atomic_uint count;
    } slots[RPC_TRIES_MAX];
};

/* Returns true if the member is removed, or does not serve while the others have a leader. It then
 * ends the connection of a request that it refuses before the request has had any effect.
 * Thread: the I/O thread of `t`. */
bool rpc_sends_away(const struct rpc_thread *t);

/* rpc_thread_drain() leaves the keepalive streams open. These count them, and end each of them once
 * its pending renewals are answered. The I/O thread of `t`. */
size_t rpc_thread_keepalives(const struct rpc_thread *t);
void rpc_thread_end_keepalives(struct rpc_thread *t);

#endif
