/* The renewal of a waiter's own lease; see renewal.h. */
#include "rpc/lock/renewal.h"

#include "pb/pack.h"

enum {
    INTERVAL_MS = RPC_LOCK_TTL_S * 1000 / 6, /* so that the lease outlasts several failures */
    FRESH_NS = 1000 * 1000 * 1000,
    REQUEST_BYTES_MAX = 64
};

struct rpc_renewal {
    struct rpc_sequence *seq;
    struct loop_timer *timer;
    struct rpc_local *call; /* NULL between two renewals */
    uint64_t began_ns;
};

static uint64_t now_ns(const struct rpc_sequence *seq)
{
    const struct clock *clock = seq->t->member->clock;
    return clock->mono_ns(clock->arg);
}

static void end_call(struct rpc_renewal *r)
{
    rpc_local_close(r->call);
    r->call = NULL;
}

static void on_ready(void *arg)
{
    struct rpc_renewal *r = arg;
    struct rpc_piece ignored;
    if (rpc_local_read(r->call, &ignored) != E_AGAIN) end_call(r);
}

static void on_timer(void *arg)
{
    struct rpc_renewal *r = arg;
    const size_t method = rpc_method_find("etcdserverpb.Lease", "LeaseKeepAlive");
    struct buf request;
    end_call(r);
    if (!rpc__sequence_wanted(r->seq) || r->seq->claim.lease == 0) return;
    r->seq->t->now_ns = 0;
    buf_init(&request, r->seq->t->alloc, REQUEST_BYTES_MAX);
    if (rpc__renewal_put(r, &request) == 0 &&
        rpc__sequence_call(r->seq, method, on_ready, r, &r->call) == 0)
        rpc_local_send(r->call, buf_bytes(&request));
    buf_deinit(&request);
}

int rpc__renewal_new(struct rpc_sequence *seq, struct rpc_renewal **out)
{
    struct rpc_renewal *r = alloc_new(seq->t->alloc, sizeof *r);
    if (r == NULL) return E_NOMEM;
    *r = (struct rpc_renewal){.seq = seq, .began_ns = now_ns(seq)};
    const int rc = loop_timer_open(seq->t->loop, on_timer, r, &r->timer);
    if (rc < 0) {
        alloc_free(seq->t->alloc, r, sizeof *r);
        return rc;
    }
    loop_timer_start(r->timer, INTERVAL_MS, INTERVAL_MS);
    *out = r;
    return 0;
}

void rpc__renewal_free(struct rpc_renewal *r)
{
    if (r == NULL) return;
    end_call(r);
    loop_timer_close(r->timer);
    alloc_free(r->seq->t->alloc, r, sizeof *r);
}

bool rpc__renewal_is_fresh(const struct rpc_renewal *r)
{
    return now_ns(r->seq) - r->began_ns < FRESH_NS;
}

int rpc__renewal_put(const struct rpc_renewal *r, struct buf *out)
{
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = r->seq->claim.lease;
    return pb_pack(&request.base, out);
}
