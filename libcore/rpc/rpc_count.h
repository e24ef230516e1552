/* What the io threads have counted and timed, for the metrics. */
#ifndef RPC_RPC_COUNT_H
#define RPC_RPC_COUNT_H

#include "rpc/rpc.h"

enum { RPC_VERSIONS_MAX = 8, RPC_VERSION_BYTES_MAX = 16 };

struct rpc_counts {
    uint64_t started;            /* calls that were not refused on their headers */
    uint64_t received, sent;     /* messages */
    uint64_t handled[RPC_CODES]; /* calls ended, by their code */
};
/* Adds what this thread has counted of a method. Any thread. */
void rpc_thread_counts(const struct rpc_thread *t, size_t method, struct rpc_counts *sum);
/* Adds the bytes of messages. Any thread. */
void rpc_thread_bytes(const struct rpc_thread *t, uint64_t *received, uint64_t *sent);

/* Adds what this thread has of watches now; `events` were sent since its start. Any thread. */
struct rpc_watch_counts {
    uint64_t streams, watchers, behind, events;
};
void rpc_thread_watches(const struct rpc_thread *t, struct rpc_watch_counts *sum);

/* What upstream's metrics call a request. */
enum rpc_request {
    RPC_REQUEST_NONE, /* it is not timed */
    RPC_REQUEST_RANGE,
    RPC_REQUEST_READONLY_TXN,
    RPC_REQUEST_PUT,
    RPC_REQUEST_DELETE_RANGE,
    RPC_REQUEST_TXN,
    RPC_REQUEST_COMPACTION,
    RPC_REQUEST_LEASE_GRANT,
    RPC_REQUEST_LEASE_REVOKE,
    RPC_REQUEST_ALARM,
    RPC_REQUESTS
};
const char *rpc_request_name(enum rpc_request r);

/* Steps of the watch service. */
enum rpc_watch_step {
    RPC_WATCH_EVENTS,    /* one response with events */
    RPC_WATCH_PER_EVENT, /* the same, divided by its events */
    RPC_WATCH_CONTROL,   /* created, canceled */
    RPC_WATCH_PROGRESS,
    RPC_WATCH_STEPS
};

/* Times of this thread's requests and watches; index 1 is success. */
struct rpc_times {
    struct histogram request[RPC_REQUESTS][2]; /* HISTOGRAM_1MS_14 */
    struct histogram range[2];                 /* HISTOGRAM_100US_20 */
    struct histogram watch[RPC_WATCH_STEPS];   /* HISTOGRAM_1MS_14 */
    counter ranges, txns;                      /* as struct apply_counts */
    counter slow;                              /* reads above warn_read_ns */
};
/* Adds what this thread has counted. Any thread. */
void rpc_thread_times(const struct rpc_thread *t, struct rpc_times *sum);
/* Durations of the calls of a method, with times_methods (HISTOGRAM_CALLS). Any thread. */
void rpc_thread_handling(const struct rpc_thread *t, size_t method, struct histogram *sum);

/* Bytes of the answer to what was applied, as upstream sizes it before it knows its header; 0 without memory.
 * Also 0 if that would take more than a few reads of the store. Any thread. */
size_t rpc_result_bytes(const struct apply_result *r, const struct alloc *alloc);

/* Calls by the client-api-version they named; the last row takes what found no row of its own. */
struct rpc_version_counts {
    char version[RPC_VERSION_BYTES_MAX];
    uint64_t unary, stream;
};
/* Adds to rows of `sum`; returns how many are used then. Any thread. */
size_t rpc_thread_versions(const struct rpc_thread *t, struct rpc_version_counts sum[],
                           size_t count, size_t max);

#endif
