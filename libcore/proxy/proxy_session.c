/* Grants a lease, and renews it after each third of its time to live. */
#include "proxy/session.h"

#include "proxy/endpoint.h"

enum { AFTER_DROP_MS = 1000, RETRY_MS_MIN = 500, RETRY_MS_MAX = 4000, TIMEOUT_S = 5 };

/* A renewal must get further attempts before the lease expires. */
static void retry_later(struct session *s)
{
    if (s->lease != 0 && s->expires_ns < proxy__now() + 2 * (RETRY_MS_MAX * PROXY_MS_NS))
        backoff_reset(&s->pauses);
    loop_timer_start(s->timer, backoff_next_ms(&s->pauses), 0);
}

/* Starts a call whose request has one number. */
static int ask(struct session *s, struct forward_opts opts, int64_t number, struct forward **slot)
{
    uint8_t request[1 + PB_VARINT_BYTES_MAX];
    const uint8_t *end = pb_write_uint(request, 1, (uint64_t)number);
    opts.request = bytes_of(request, (size_t)(end - request));
    opts.deadline_ns = proxy__now() + TIMEOUT_S * PROXY_SECOND_NS;
    opts.own = true;
    opts.arg = s;
    return proxy__forward(s->p, &opts, slot);
}

/* Writers wait for the keys of the lease, so the timer repeats a revocation that the cluster could
 * not serve. After a refusal, the lease expires. */
static void on_revoked(void *arg, const struct outcome *o)
{
    struct session *s = arg;
    s->p->revocation_count--;
    if (!o->uncertain && o->code != GRPC_UNAVAILABLE && o->code != GRPC_DEADLINE_EXCEEDED)
        s->dropped = 0;
}

static void revoke_lease(struct session *s, int64_t lease)
{
    static const struct forward_events EVENTS = {.end = on_revoked};
    const struct forward_opts opts = {.path = "/etcdserverpb.Lease/LeaseRevoke", .events = &EVENTS};
    if (s->revocation != NULL || !proxy__connected(s->p)) return;
    s->dropped = lease;
    if (ask(s, opts, lease, &s->revocation) == 0) s->p->revocation_count++;
}

void proxy__session_drop(struct session *s)
{
    if (s->timer == NULL) return;
    proxy__forward_cancel(&s->call);
    loop_timer_stop(s->timer);
    if (s->p->stop_ns == 0) loop_timer_start(s->timer, AFTER_DROP_MS, 0);
    if (s->lease == 0) return;
    revoke_lease(s, s->lease);
    s->lease = 0;
    s->changed(s);
}

static void lose(struct session *s)
{
    LOG(s->p->opts.log, LOG_WARN, "session expired; possible network partition or server restart");
    proxy__session_drop(s);
}

static void extend(struct session *s, int64_t ttl_s)
{
    enum { TTL_S_MAX = INT32_MAX }; /* so that nanoseconds do not overflow */
    uint64_t seconds = ttl_s < TTL_S_MAX ? (uint64_t)ttl_s : TTL_S_MAX;
    s->expires_ns = s->asked_ns + seconds * PROXY_SECOND_NS;
    backoff_reset(&s->pauses);
    loop_timer_start(s->timer, seconds * 1000 / 3, 0);
}

static void on_granted(void *arg, const struct outcome *o)
{
    struct session *s = arg;
    int64_t ttl_s = proxy__number(o->response, LEASE_TTL);
    s->refused = ttl_s <= 0;
    if (s->refused) {
        proxy__warn(s->p, "failed to create a session", o);
        retry_later(s);
        return;
    }
    s->lease = proxy__number(o->response, LEASE_ID);
    extend(s, ttl_s);
    s->changed(s);
}

static void on_renewed(void *arg, const struct outcome *o)
{
    struct session *s = arg;
    int64_t ttl_s = proxy__number(o->response, LEASE_TTL);
    if (ttl_s > 0) {
        extend(s, ttl_s);
    } else if (o->code == GRPC_OK) {
        lose(s);
    } else {
        retry_later(s);
    }
}

/* A keep-alive stream with one request looks like a unary call. */
static void on_timer(void *arg)
{
    static const struct forward_events GRANT = {.end = on_granted};
    static const struct forward_events RENEWAL = {.end = on_renewed};
    const struct forward_opts grant = {.path = "/etcdserverpb.Lease/LeaseGrant", .events = &GRANT};
    const struct forward_opts renew = {.path = PATH_KEEP_ALIVE, .read = true, .events = &RENEWAL};
    struct session *s = arg;
    if (s->dropped != 0) {
        revoke_lease(s, s->dropped);
        loop_timer_start(s->timer, AFTER_DROP_MS, 0);
        return;
    }
    if (s->lease != 0 && !proxy__session_valid(s)) {
        lose(s);
        return;
    }
    s->asked_ns = proxy__now();
    int rc = s->lease == 0 ? ask(s, grant, s->ttl_s, &s->call) : ask(s, renew, s->lease, &s->call);
    if (rc < 0) retry_later(s);
}

int proxy__session_open(struct session *s)
{
    backoff_init(&s->pauses, RETRY_MS_MIN, RETRY_MS_MAX, os_seed());
    int rc = loop_timer_open(s->p->loop, on_timer, s, &s->timer);
    if (rc == 0) loop_timer_start(s->timer, 0, 0);
    return rc;
}

bool proxy__session_valid(const struct session *s)
{
    return s->lease != 0 && proxy__now() < s->expires_ns;
}

void proxy__session_close(struct session *s)
{
    proxy__forward_cancel(&s->call);
    proxy__forward_cancel(&s->revocation);
    if (s->timer != NULL) loop_timer_close(s->timer);
}
