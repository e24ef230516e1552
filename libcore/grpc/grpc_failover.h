/* Which clients repeat a refused call at another endpoint (doc/decisions/health.md). */
#ifndef GRPC_GRPC_FAILOVER_H
#define GRPC_GRPC_FAILOVER_H

#include "grpc/grpc.h"

/* Our client and our proxy send this metadata, as "true", when they have another endpoint.
 * Otherwise the client sends "false". */
#define GRPC_FAILOVER_FIELD "etcd-c-failover"

/* Go's etcd client repeats a write after Unavailable with this text (isSafeRetryMutableRPC), so no
 * part of a call that gets it may ever take effect. */
#define GRPC_FAILOVER_GO_TEXT "there is no connection available"

enum grpc_failover {
    GRPC_FAILOVER_NONE,
    GRPC_FAILOVER_OWN, /* it understands E_STEPPED_ASIDE */
    GRPC_FAILOVER_GO   /* Go's etcd client, which may have only one endpoint */
};

/* Returns the kind of client that has sent these headers, which it borrows. Any thread. */
enum grpc_failover grpc_failover_of(const struct grpc_head *head);

/* Clients by what makes them leave a member (doc/decisions/health.md). */
enum grpc_library {
    GRPC_LIBRARY_OTHER,
    GRPC_LIBRARY_NODE, /* it leaves as the others do */
    GRPC_LIBRARY_GO,
    GRPC_LIBRARY_PROXY,
    GRPC_LIBRARY_OWN,  /* our client with one endpoint */
    GRPC_LIBRARY_MOVES /* either with several: an error is enough to move it */
};

/* Returns the library of a client of that kind, by its borrowed headers. Any thread. */
enum grpc_library grpc_library_of(const struct grpc_head *head, enum grpc_failover kind);

/* Returns whether the refusal of a watcher with these options must be followed by a response that
 * has only `created`, and the revision before `start`. Any thread.
 *
 * Node's etcd3 resumes its watchers one by one. It reports a refusal, but sends the next watcher
 * only after such a response. It also asks for progress notices for every watcher. */
bool grpc_awaits_creation(enum grpc_library library, int64_t start, bool progress_notify);

#endif
