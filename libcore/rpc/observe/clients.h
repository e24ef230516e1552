/* The busiest clients of a member, for `etcd-ctl top`.
 *
 * Clients are counted only for some time after a Status request has asked for them, and under load
 * only by samples. The table is bounded: a newcomer replaces the least busy row (Metwally et al.,
 * "Efficient computation of frequent and top-k elements in data streams", 2005). */
#ifndef RPC_OBSERVE_CLIENTS_H
#define RPC_OBSERVE_CLIENTS_H

#include "base/arena.h"
#include "etcdserverpb.pb-c.h"
#include "os/thread.h"
#include "rpc/rpc.h"

enum { RPC_CLIENTS_MAX = 128, RPC_CLIENTS_SHOWN_MAX = 10, RPC_CLIENT_NAME_BYTES_MAX = 64 };

struct rpc_client {
    struct rpc_client_id {
        char user[RPC_CLIENT_NAME_BYTES_MAX]; /* both padded with zeros */
        char host[RPC_CLIENT_NAME_BYTES_MAX];
    } id;
    uint64_t requests, bytes;
    uint64_t rank; /* its load, plus that of the rows that it replaced */
};

/* One for all io threads. */
struct rpc_clients {
    atomic_bool counting;
    struct mutex mutex; /* guards the rest */
    int64_t since_ns, until_ns;
    struct rpc_client rows[RPC_CLIENTS_MAX];
    size_t count;
    struct rpc_client shown[RPC_CLIENTS_SHOWN_MAX]; /* of the last interval */
    size_t shown_count;
    int64_t shown_ns;
};

/* A thread's part. */
struct rpc_sampler {
    int64_t second;
    uint32_t taken;  /* samples in that second */
    uint32_t random; /* the state of a linear congruential generator */
};

/* `all` is zeroed memory. */
void rpc_clients_init(struct rpc_clients *all);
void rpc_clients_deinit(struct rpc_clients *all);

/* --- inside rpc --- */

struct rpc_call;

/* Counts a response of `bytes`, and the request that it answers. Call it while `counting`. */
void rpc__clients_count(struct rpc_call *c, uint64_t bytes);

/* Ends the interval, puts its busiest clients into `out` with memory of `arena`, and goes on
 * counting for `seconds`. Does nothing for a caller without the role root. Errors: E_NOMEM. */
int rpc__clients_report(struct rpc_call *c, uint32_t seconds, struct arena *arena,
                        Etcdserverpb__StatusResponse *out);

#endif
