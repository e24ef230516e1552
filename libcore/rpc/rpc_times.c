/* How long requests take, for /metrics and for slow-request lines.
 *
 * A look at the clock costs more than most other steps of a small read, so there is one at the end of each call; its
 * beginning is the last look of the same round of the loop, which what arrived together shares. */
#include "base/assert.h"
#include "base/err.h"
#include "rpc/rpc_int.h"

int rpc__times_new(struct rpc_thread *t)
{
    t->times = alloc_zero(t->alloc, sizeof *t->times);
    return t->times == NULL ? E_NOMEM : 0;
}

void rpc__times_free(struct rpc_thread *t)
{
    alloc_free(t->alloc, t->times, sizeof *t->times);
}

int64_t rpc__clock(struct rpc_thread *t)
{
    const struct clock *clock = t->member->clock;
    t->now_ns = (int64_t)clock->mono_ns(clock->arg);
    return t->now_ns;
}

int64_t rpc__now(struct rpc_thread *t)
{
    return t->now_ns != 0 ? t->now_ns : rpc__clock(t);
}

bool rpc__may_log(struct rpc_thread *t, struct log_limit *l, unsigned per_second)
{
    return log_limit_admit(l, (uint64_t)rpc__now(t), UINT64_C(1000000000) / per_second, per_second);
}

void rpc__timed_look(struct rpc_call *c)
{
    c->timed.looked = true;
    c->timed.agreed_ns = rpc__now(c->t);
}

static uint64_t span(int64_t from_ns, int64_t to_ns)
{
    return to_ns > from_ns ? (uint64_t)(to_ns - from_ns) : 0;
}

/* As upstream has it: a write succeeds once raft has taken it, whatever it does then; one that was turned away
 * before is not counted. */
static void count_request(struct rpc_call *c, enum grpc_code code, uint64_t took_ns)
{
    enum rpc_request r = c->timed.request;
    bool success = code == GRPC_OK;
    if (r == RPC_REQUEST_NONE) return;
    if (r != RPC_REQUEST_RANGE && r != RPC_REQUEST_READONLY_TXN) {
        int rc = c->resume == NULL ? c->job.wait.rc : 0;
        if (rc == E_TOO_MANY_REQUESTS) return;
        success = rc != E_DEADLINE_EXCEEDED;
    }
    histogram_add_own(&c->t->times->request[r][success], &HISTOGRAM_1MS_14, took_ns);
}

static void count_range(struct rpc_call *c, bool success, int64_t now_ns)
{
    histogram_add_own(&c->t->times->range[success], &HISTOGRAM_100US_20,
                      span(c->timed.agreed_ns, now_ns));
    counter_add_own(&c->t->times->ranges, 1);
}

void rpc__timed_part(struct rpc_call *c)
{
    count_range(c, true, rpc__clock(c->t));
    c->timed.looked = false;
}

void rpc__timed_end(struct rpc_call *c, enum grpc_code code)
{
    struct rpc_thread *t = c->t;
    bool unary = c->method->kind == GRPC_UNARY;
    bool range = c->timed.looked && c->timed.request == RPC_REQUEST_RANGE;
    if (!unary && !range && !t->member->times_methods) return;
    int64_t now_ns = rpc__clock(t);
    uint64_t took_ns = span(c->timed.start_ns, now_ns);
    if (t->member->times_methods) rpc__count_handling(c, took_ns);
    if (range) count_range(c, code == GRPC_OK, now_ns);
    if (!unary) return;
    count_request(c, code, took_ns);
    if (rpc__slow_wanted(c, (int64_t)took_ns)) rpc__slow(c, code, (int64_t)took_ns);
}

void rpc__timed_check(struct rpc_thread *t, int64_t start_ns, bool success)
{
    uint64_t took_ns = span(start_ns, rpc__clock(t));
    histogram_add_own(&t->times->request[RPC_REQUEST_RANGE][success], &HISTOGRAM_1MS_14, took_ns);
    if (!success) return;
    histogram_add_own(&t->times->range[1], &HISTOGRAM_100US_20, 0);
    counter_add_own(&t->times->ranges, 1);
}

/* --- summing up -------------------------------------------------------------------------------- */

const char *rpc_request_name(enum rpc_request r)
{
    static const char *const NAMES[RPC_REQUESTS] = {[RPC_REQUEST_NONE] = "",
                                                    [RPC_REQUEST_RANGE] = "Range",
                                                    [RPC_REQUEST_READONLY_TXN] = "ReadonlyTxn",
                                                    [RPC_REQUEST_PUT] = "Put",
                                                    [RPC_REQUEST_DELETE_RANGE] = "DeleteRange",
                                                    [RPC_REQUEST_TXN] = "Txn",
                                                    [RPC_REQUEST_COMPACTION] = "Compaction",
                                                    [RPC_REQUEST_LEASE_GRANT] = "LeaseGrant",
                                                    [RPC_REQUEST_LEASE_REVOKE] = "LeaseRevoke",
                                                    [RPC_REQUEST_ALARM] = "Alarm"};
    ASSERT(r < RPC_REQUESTS);
    return NAMES[r];
}

void rpc_thread_times(const struct rpc_thread *t, struct rpc_times *sum)
{
    const struct rpc_times *from = t->times;
    for (size_t ok = 0; ok < 2; ok++) {
        for (size_t r = 0; r < RPC_REQUESTS; r++)
            histogram_merge(&sum->request[r][ok], &from->request[r][ok]);
        histogram_merge(&sum->range[ok], &from->range[ok]);
    }
    for (size_t w = 0; w < RPC_WATCH_STEPS; w++)
        histogram_merge(&sum->watch[w], &from->watch[w]);
    counter_add_own(&sum->ranges, counter_get(&from->ranges));
    counter_add_own(&sum->txns, counter_get(&from->txns));
    counter_add_own(&sum->slow, counter_get(&from->slow));
}
