/* Whether callers without a token may be served from what the proxy has stored.
 *
 * A member does not announce that authentication was enabled, so the proxy asks with a check that
 * has no token and reads nothing. A caller waits for a check that began after it arrived, and all
 * callers that wait share one check. Only while the cluster is silent are they served on the last
 * result, which checks in the background keep recent.
 *
 * Any response that shows authentication to be on ends this. It resumes after a linearizable check,
 * since a member that lags would still let everybody in. */
#include "proxy/endpoint.h"
#include "proxy/identity.h"

enum {
    TICK_MS = 500,
    /* A check soon gives up on a member that hangs, since all callers wait for it. Its timeout
     * follows the last round trip, and doubles after each failure. */
    TIMEOUT_MS_MIN = 250,
    TIMEOUT_MS_MAX = 4000,
    TIMEOUT_ROUND_TRIPS = 4
};

struct anonymous {
    struct proxy *p;
    bool auth_on;
    bool admitted;   /* since `auth_on` was last set, a read without a token has succeeded */
    size_t failures; /* checks in a row to which no member has responded */
    uint64_t timeout_ms;
    uint64_t asked_ns;
    struct forward *check;
    struct list waiting; /* calls for the next check */
    struct list covered; /* calls for the check in flight */
    struct job job;      /* starts the next check */
    struct loop_timer *tick;
};

static bool is_silent(const struct anonymous *a)
{
    if (!proxy__connected(a->p)) return true;
    return a->failures >= a->p->channel.count && a->timeout_ms == TIMEOUT_MS_MAX;
}

/* Handles the calls again, from the start. */
static void resume(struct list *calls, bool checked)
{
    struct list due;
    struct list *at = NULL;
    list_init(&due);
    list_splice_back(&due, calls);
    while ((at = list_pop_front(&due)) != NULL) {
        struct call *c = LIST_OBJECT(at, struct call, check_link);
        c->checked = checked;
        c->method->handler->message(c, buf_bytes(&c->request));
    }
}

void proxy__auth_is_on(struct proxy *p)
{
    struct anonymous *a = p->anonymous;
    a->auth_on = true;
    a->admitted = false;
    proxy__forward_cancel(&a->check);
    list_splice_back(&a->waiting, &a->covered);
    if (!list_empty(&a->waiting)) proxy__defer(p, &a->job);
}

static void set_timeout(struct anonymous *a, uint64_t ms)
{
    if (ms < TIMEOUT_MS_MIN) ms = TIMEOUT_MS_MIN;
    a->timeout_ms = ms < TIMEOUT_MS_MAX ? ms : TIMEOUT_MS_MAX;
}

static void on_checked(void *arg, const struct outcome *o)
{
    struct anonymous *a = arg;
    bool lost = o->code == GRPC_UNAVAILABLE || o->code == GRPC_DEADLINE_EXCEEDED;
    a->failures = lost && proxy__connected(a->p) ? a->failures + 1 : 0;
    uint64_t took_ms = (proxy__now() - a->asked_ns) / PROXY_MS_NS;
    set_timeout(a, lost ? 2 * a->timeout_ms : TIMEOUT_ROUND_TRIPS * took_ms);
    if (o->code == GRPC_OK) a->auth_on = false;
    if (o->code != GRPC_OK && !lost) proxy__auth_is_on(a->p); /* or it cannot be known */
    resume(&a->covered, o->code == GRPC_OK);
    if (!list_empty(&a->waiting)) proxy__defer(a->p, &a->job);
}

static int start_check(struct anonymous *a)
{
    static const struct forward_events EVENTS = {.end = on_checked};
    a->asked_ns = proxy__now();
    struct forward_opts opts = {.deadline_ns = a->asked_ns + a->timeout_ms * PROXY_MS_NS,
                                .avoids_silent = true,
                                .events = &EVENTS,
                                .arg = a};
    return proxy__probe(a->p, (struct key_range){.key = bytes_str("_")}, a->auth_on, &opts,
                        &a->check);
}

static void on_job(struct job *job)
{
    struct anonymous *a = LIST_OBJECT(job, struct anonymous, job);
    if (list_empty(&a->waiting)) return;
    if (a->auth_on || is_silent(a)) {
        resume(&a->waiting, false);
    } else if (a->check == NULL) {
        list_splice_back(&a->covered, &a->waiting);
        if (start_check(a) < 0) proxy__auth_is_on(a->p);
    }
}

/* With authentication on, each check would be a denial in a member's log. */
static void on_tick(void *arg)
{
    struct anonymous *a = arg;
    if (a->admitted && a->check == NULL && a->p->stop_ns == 0 && proxy__connected(a->p) &&
        start_check(a) < 0)
        proxy__auth_is_on(a->p);
}

void proxy__note_anonymous_read(struct proxy *p)
{
    p->anonymous->admitted = true;
}

enum verdict proxy__judge_anonymous(struct call *c)
{
    struct anonymous *a = c->p->anonymous;
    if (a->auth_on) return VERDICT_UNKNOWN;
    if (c->checked || is_silent(a)) return VERDICT_SERVE;
    list_push_back(&a->waiting, &c->check_link);
    proxy__defer(c->p, &a->job);
    return VERDICT_WAITS;
}

static bool shows_auth(const char *path, const struct outcome *o)
{
    enum { STATUS_ENABLED = 2 };
    static const char SERVICE[] = "/etcdserverpb.Auth/";
    if (o->code != GRPC_OK) {
        return o->code == GRPC_PERMISSION_DENIED || proxy__needs_login(o, true) ||
               proxy__failed_with(o, E_USER_EMPTY) || proxy__failed_with(o, E_AUTH_FAILED);
    }
    if (strncmp(path, SERVICE, sizeof SERVICE - 1) != 0) return false;
    if (strcmp(path, CLIENT_LOGIN_PATH) == 0) return true;
    return strcmp(path + sizeof SERVICE - 1, "AuthStatus") == 0 &&
           proxy__number(o->response, STATUS_ENABLED) != 0;
}

void proxy__note_outcome(struct proxy *p, const char *path, const struct outcome *o)
{
    if (shows_auth(path, o)) proxy__auth_is_on(p);
}

int proxy__anonymous_open(struct proxy *p)
{
    struct anonymous *a = p->anonymous = alloc_zero(p->alloc, sizeof *a);
    if (a == NULL) return E_NOMEM;
    a->p = p;
    a->timeout_ms = TIMEOUT_MS_MIN;
    list_init(&a->waiting);
    list_init(&a->covered);
    proxy__job_init(&a->job, on_job);
    int rc = loop_timer_open(p->loop, on_tick, a, &a->tick);
    if (rc == 0) loop_timer_start(a->tick, TICK_MS, TICK_MS);
    return rc;
}

void proxy__anonymous_close(struct proxy *p)
{
    struct anonymous *a = p->anonymous;
    if (a == NULL) return;
    proxy__forward_cancel(&a->check);
    list_remove(&a->job.link);
    if (a->tick != NULL) loop_timer_close(a->tick);
    alloc_free(p->alloc, a, sizeof *a);
    p->anonymous = NULL;
}
