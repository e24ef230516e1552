/* The proxy's start and stop, and its deferred jobs. */
#include "proxy/endpoint.h"
#include "proxy/identity.h"

#include <stdio.h>

#include "client/client.h"
#include "os/clock.h"
#include "os/heap.h"
#include "os/rand.h"
#include "os/sdnotify.h"

enum {
    JOB_PASSES_MAX = 8, /* in one round; jobs that keep deferring others then yield to sockets */
    POOL_IDLE_BYTES = 4 * 1024 * 1024,
    TEXTS_BYTES_MAX = 16 * 1024 * 1024, /* far above any command line */
    FIRST_READ_MS = 1000,               /* its timeout, and the longest pause after a failure */
    LEASING_WAIT_MS = 10 * 1000,        /* for the session, before clients are served without */
    POLL_MS = 2,                        /* for that session, and for the end of a stop */
    STOP_MS = 1000
};

uint64_t proxy__now(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

void proxy__arm(struct loop_timer *timer, uint64_t *armed_ns, uint64_t due_ns)
{
    if (due_ns >= *armed_ns) return;
    uint64_t now = proxy__now();
    *armed_ns = due_ns;
    loop_timer_start(timer, due_ns > now ? (due_ns - now) / PROXY_MS_NS + 1 : 1, 0);
}

void proxy__warn(const struct proxy *p, const char *message, const struct outcome *o)
{
    char text[ERRMSG_BYTES_MAX];
    (void)snprintf(text, sizeof text, "%.*s", (int)o->text.len,
                   o->text.len > 0 ? (const char *)o->text.data : "");
    LOG(p->opts.log, LOG_WARN, message, LOGF_STR("code", client_code_name(o->code)),
        LOGF_STR("error", text));
}

void proxy__put_credentials(struct pb_writer *w, const struct origin *o)
{
    pb_add_raw(w, bytes_str(o->needs_leader ? "L" : "-"));
    pb_add_raw(w, o->token);
}

/* --- jobs ------------------------------------------------------------------------------------- */

void proxy__job_init(struct job *job, void (*run)(struct job *job))
{
    list_init(&job->link);
    job->run = run;
}

static void post_round_end(struct proxy *p)
{
    if (p->round_posted) return;
    p->round_posted = true;
    loop_post_end(p->loop, &p->round_end);
}

void proxy__defer(struct proxy *p, struct job *job)
{
    if (!list_empty(&job->link)) return;
    list_push_back(&p->jobs, &job->link);
    post_round_end(p);
}

static void run_jobs(struct proxy *p)
{
    struct list due;
    struct list *at = NULL;
    list_init(&due);
    list_splice_back(&due, &p->jobs);
    while ((at = list_pop_front(&due)) != NULL) {
        struct job *job = LIST_OBJECT(at, struct job, link);
        job->run(job);
    }
}

static void on_round_end(struct task *task)
{
    struct proxy *p = LIST_OBJECT(task, struct proxy, round_end);
    for (int pass = 0; pass < JOB_PASSES_MAX && !list_empty(&p->jobs); pass++)
        run_jobs(p);
    p->round_posted = false;
    proxy__memory_check(p);
    if (!list_empty(&p->jobs)) post_round_end(p);
}

/* --- start ------------------------------------------------------------------------------------ */

static void begin_serving(struct proxy *p)
{
    struct errmsg em = {""};
    int rc = proxy__accept(p);
    if (rc < 0) {
        LOG(p->opts.log, LOG_FATAL, "cannot accept connections", LOGF_STR("error", err_text(rc)));
        loop_stop(p->loop);
        return;
    }
    LOG(p->opts.log, LOG_INFO, "started gRPC proxy", LOGF_STR("address", p->opts.listen));
    if (sdnotify("READY=1", &em) < 0) {
        LOG(p->opts.log, LOG_ERROR, "failed to notify systemd for readiness",
            LOGF_STR("error", em.text));
    }
}

/* A cluster that requires authentication tells us no revision, so ordering begins with the first
 * client's read then. */
static void on_first_read(void *arg, const struct outcome *o)
{
    struct proxy *p = arg;
    p->ordered = o->code == GRPC_OK || proxy__needs_login(o, false);
    p->highest_revision = proxy__revision(o->response);
    if (!p->ordered) proxy__warn(p, "ordering recovery failed, retrying in 1s", o);
    loop_timer_start(p->timer, p->ordered ? 0 : backoff_next_ms(&p->first_read_pauses), 0);
}

static void start_first_read(struct proxy *p)
{
    static const struct forward_events EVENTS = {.end = on_first_read};
    static const uint8_t REQUEST[] = {KEY_FIELD << 3 | PB_WIRE_LEN, 1, '_', RANGE_KEYS_ONLY << 3,
                                      1};
    const struct forward_opts opts = {.path = PATH_RANGE,
                                      .request = bytes_of(REQUEST, sizeof REQUEST),
                                      .deadline_ns = proxy__now() + FIRST_READ_MS * PROXY_MS_NS,
                                      .read = true,
                                      .events = &EVENTS,
                                      .arg = p};
    LOG(p->opts.log, LOG_INFO, "waiting for linearized read from cluster to recover ordering");
    if (proxy__forward(p, &opts, &p->first_read) < 0) loop_timer_start(p->timer, FIRST_READ_MS, 0);
}

static void on_timer(void *arg)
{
    struct proxy *p = arg;
    uint64_t now = proxy__now();
    if (p->stop_ns != 0) {
        bool done = proxy__forwards_unary(p) == 0 || now >= p->stop_ns;
        if (done && p->revocation_count == 0) loop_stop(p->loop);
    } else if (p->opts.ordering && !p->ordered) {
        start_first_read(p);
    } else if (proxy__leasing_starting(p) && now < p->opened_ns + LEASING_WAIT_MS * PROXY_MS_NS) {
        loop_timer_start(p->timer, POLL_MS, 0);
    } else {
        begin_serving(p);
    }
}

static int open_parts(struct proxy *p, struct errmsg *em)
{
    int rc = net_new(p->loop, p->opts.alloc, &p->net);
    if (rc == 0) rc = loop_timer_open(p->loop, on_timer, p, &p->timer);
    if (rc == 0) rc = proxy__tls_open(p, em);
    if (rc == 0) rc = proxy__forwards_open(p);
    if (rc == 0) rc = proxy__anonymous_open(p);
    if (rc == 0) rc = proxy__login_open(p, em);
    if (rc == 0) rc = proxy__endpoints_open(p, em);
    if (rc == 0) rc = proxy__watches_open(p);
    if (rc == 0) rc = proxy__members_open(p);
    if (rc == 0) rc = proxy__leasing_open(p);
    if (rc == 0) rc = proxy__listen(p, em);
    if (rc < 0) return rc;
    client_channel_connect(&p->channel);
    loop_timer_start(p->timer, 0, 0);
    return 0;
}

int proxy_open(const struct proxy_opts *opts, struct loop *loop, struct proxy **out,
               struct errmsg *em)
{
    struct proxy *p = alloc_zero(opts->alloc, sizeof *p);
    if (p == NULL) return E_NOMEM;
    p->opts = *opts;
    p->loop = loop;
    p->opened_ns = proxy__now();
    p->round_end.run = on_round_end;
    int rc = proxy__memory_open(p);
    opts = &p->opts;
    p->pool = grpc_pool_new(opts->alloc, POOL_IDLE_BYTES);
    p->alloc = p->pool != NULL ? grpc_pool_alloc(p->pool) : opts->alloc;
    p->pull_buffer = alloc_new(opts->alloc, GRPC_PULL_BYTES);
    os_rand.fill(os_rand.arg, &p->seed, sizeof p->seed);
    arena_init(&p->texts, opts->alloc, TEXTS_BYTES_MAX);
    list_init(&p->jobs);
    list_init(&p->conns);
    backoff_init(&p->first_read_pauses, FIRST_READ_MS / 4, FIRST_READ_MS, os_seed());
    map_bytes_init(&p->keepers, p->alloc, p->seed);
    proxy__cache_init(&p->cache, opts->alloc, p->seed);
    proxy__methods_init(p);
    p->cache.bytes_max = proxy__memory_share(p, CACHE_BYTES_MAX);
    if (rc == 0) rc = p->pool == NULL || p->pull_buffer == NULL ? E_NOMEM : open_parts(p, em);
    if (rc < 0) {
        proxy_close(p);
        return rc;
    }
    *out = p;
    return 0;
}

/* --- stop ------------------------------------------------------------------------------------- */

void proxy_stop(struct proxy *p)
{
    if (p->stop_ns != 0) return;
    p->stop_ns = proxy__now() + STOP_MS * PROXY_MS_NS;
    LOG(p->opts.log, LOG_INFO, "stop listening gRPC proxy client requests",
        LOGF_STR("address", p->opts.listen));
    proxy__forward_cancel(&p->first_read);
    proxy__conns_drain(p);
    proxy__members_stop(p);
    proxy__leasing_stop(p);
    loop_timer_start(p->timer, POLL_MS, POLL_MS);
}

void proxy_close(struct proxy *p)
{
    if (p == NULL) return;
    p->round_posted = true; /* the loop does not run again */
    proxy__forward_cancel(&p->first_read);
    proxy__conns_close(p);
    proxy__leasing_close(p);
    proxy__members_close(p);
    proxy__login_close(p);
    proxy__anonymous_close(p);
    while (!list_empty(&p->jobs)) /* they free shared watches and keep-alive streams */
        run_jobs(p);
    proxy__watches_close(p);
    client_channel_close(&p->channel);
    proxy__forwards_close(p);
    if (p->timer != NULL) loop_timer_close(p->timer);
    net_free(p->net);
    proxy__tls_close(p);
    proxy__cache_deinit(&p->cache);
    map_bytes_deinit(&p->keepers);
    arena_deinit(&p->texts);
    alloc_free(p->opts.alloc, p->pull_buffer, GRPC_PULL_BYTES);
    grpc_pool_free(p->pool);
    proxy__memory_close(p);
    alloc_free(p->opts.alloc, p, sizeof *p);
}
