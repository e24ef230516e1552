/* Signals are blocked and taken with sigtimedwait(). The other threads wake the main thread with a
 * real-time signal, so that it has one place to wait in. */
#include "session.h"

#include "../keys/call.h"
#include "os/seed.h"

#define NS_PER_S    UINT64_C(1000000000)
#define WAKE_SIGNAL SIGRTMIN

enum { RESPONSE_BYTES_MAX = 64 * 1024, REFUSED_PAUSE_MS = 100, REFUSED_PAUSE_MS_MAX = 1000 };

/* Returns the time that is left until `deadline_ns` as a timeout, which is never 0. */
static uint64_t left_ns(uint64_t deadline_ns)
{
    uint64_t now_ns = ctl_now_ns();
    return deadline_ns > now_ns ? deadline_ns - now_ns : 1;
}

static uint64_t command_timeout_ns(const struct session *s)
{
    int64_t timeout_ns = s->ctl->globals.command_timeout_ns;
    return timeout_ns > 0 ? (uint64_t)timeout_ns : 1;
}

/* --- events and jobs -------------------------------------------------------------------------- */

void session_take_signals(struct session *s, sigset_t more)
{
    more = signals_not_ignored(more);
    (void)sigorset(&s->signals, &s->signals, &more);
    (void)signals_mask(SIG_BLOCK, s->signals);
}

int session_open(struct session *s, struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    *s = (struct session){.ctl = ctl, .main = pthread_self()};
    int status = ctl->client == NULL ? ctl_connect(ctl, call, em) : CLI_OK;
    s->signals = SIGNALS(SIGINT, SIGTERM, SIGCHLD, WAKE_SIGNAL);
    session_take_signals(s, SIGNALS(SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2));
    return status;
}

int session_end_by(int number)
{
    if (number == SIGHUP || number == SIGINT || number == SIGTERM) signals_deliver(number);
    return SIGNALS_EXIT_BASE + number;
}

void session_finish_job(struct session *s)
{
    if (!s->job_started) return;
    if (!s->job_done) client_interrupt(s->ctl->client);
    thread_join(&s->job_thread);
    client_forget_interrupt(s->ctl->client);
    s->job_started = false;
}

enum session_event session_wait(struct session *s, uint64_t deadline_ns)
{
    for (;;) {
        if (s->lost && !s->loss_reported) {
            s->loss_reported = true;
            return SESSION_LOST;
        }
        if (s->job_started && s->job_done) {
            session_finish_job(s);
            return SESSION_DONE;
        }
        if (ctl_now_ns() >= deadline_ns) return SESSION_TIMEOUT;
        uint64_t ns = ctl_min(left_ns(deadline_ns), 3600 * NS_PER_S);
        const struct timespec timeout = {(time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)};
        int number = sigtimedwait(&s->signals, &s->signal, &timeout);
        if (number == SIGCHLD) return SESSION_CHILD;
        if (number > 0 && number != WAKE_SIGNAL) return SESSION_SIGNAL;
    }
}

static void run_job(void *arg)
{
    struct session *s = arg;
    s->job_status = s->job(s, s->job_arg, s->job_error);
    s->job_done = true;
    (void)pthread_kill(s->main, WAKE_SIGNAL);
}

bool session_start(struct session *s, session_job job, void *arg, struct errmsg *em)
{
    s->job = job;
    s->job_arg = arg;
    s->job_error = em;
    s->job_status = CLI_ERROR;
    s->job_done = false;
    s->job_started = thread_start(&s->job_thread, "job", run_job, s, em) == 0;
    return s->job_started;
}

enum session_event session_run(struct session *s, session_job job, void *arg, uint64_t deadline_ns,
                               struct errmsg *em)
{
    if (!session_start(s, job, arg, em)) return SESSION_DONE;
    enum session_event event = SESSION_CHILD;
    while (event == SESSION_CHILD)
        event = session_wait(s, deadline_ns);
    session_finish_job(s);
    return event;
}

int session_reach(struct session *s, struct errmsg *em)
{
    struct client_status st = {GRPC_OK, ""};
    int rc = client_connect(s->ctl->client, command_timeout_ns(s), &st);
    return rc < 0 ? ctl_fail(s->ctl, rc, &st, em) : CLI_OK;
}

/* --- the lease -------------------------------------------------------------------------------- */

/* The lock is held until the expiry, so even a refusal, such as of a password, is tried again. */
static void keep_alive(void *arg)
{
    struct session *s = arg;
    struct client_status st = {GRPC_OK, ""};
    struct backoff pause;
    int rc = 0;
    backoff_init(&pause, REFUSED_PAUSE_MS, REFUSED_PAUSE_MS_MAX, os_seed());
    while (!s->closing && rc != E_LEASE_NOT_FOUND && rc != E_DEADLINE_EXCEEDED) {
        rc = client_keeper_renew(&s->keeper, &st);
        if (rc == 0 || rc == E_LEASE_NOT_FOUND) s->loss.text[0] = '\0';
        if (rc == 0 || rc == E_LEASE_NOT_FOUND || rc == E_INTR) continue;
        if (rc != E_DEADLINE_EXCEEDED || s->loss.text[0] == '\0')
            (void)ctl_fail(s->ctl, rc, &st, &s->loss);
        thread_pause(ctl_min(backoff_next_ms(&pause) * 1000000, left_ns(s->keeper.expiry_ns)));
    }
    client_keeper_deinit(&s->keeper);
    if (!s->closing) session_lose(s);
}

void session_lose(struct session *s)
{
    s->lost = true;
    (void)pthread_kill(s->main, WAKE_SIGNAL);
}

int session_grant(struct session *s, int64_t ttl_s, struct errmsg *em)
{
    struct ctl *ctl = s->ctl;
    struct client *renewer = NULL;
    int status = session_reach(s, em);
    if (status == CLI_OK) status = ctl_dial(ctl, &ctl->globals.endpoints, &renewer, em, NULL);
    if (status == CLI_OK) status = key_grant(ctl, true, &ttl_s, &s->lease, em);
    if (status == CLI_OK) {
        /* The first renewal, which is made at once, corrects the expiry. */
        s->keeper = (struct client_keeper){.client = renewer,
                                           .id = s->lease,
                                           .expiry_ns = ctl_now_ns() + (uint64_t)ttl_s * NS_PER_S};
        if (thread_start(&s->renewer_thread, "keep-alive", keep_alive, s, em) == 0) return CLI_OK;
        s->keeper.client = NULL;
        status = CLI_ERROR;
    }
    client_free(renewer);
    return status;
}

/* A job. It tries until the lease has expired anyway; a lease that is lost gets one short try. */
static int revoke_lease(struct session *s, void *arg, struct errmsg *em)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    struct client_status st = {GRPC_OK, ""};
    const bool once = s->lost || s->hurries;
    struct client_retry retry = {.repeat = CLIENT_REPEAT_ALWAYS,
                                 .until_ns = once ? 1 : s->keeper.expiry_ns};
    struct alloc alloc = arena_alloc(&s->ctl->arena);
    struct buf in;
    uint8_t body[16];
    request.id = s->lease;
    buf_init(&in, &alloc, RESPONSE_BYTES_MAX);
    const struct client_request req = {
        .path = "/etcdserverpb.Lease/LeaseRevoke",
        .body = bytes_of(body, protobuf_c_message_pack(&request.base, body)),
        .timeout_ns = once ? NS_PER_S : command_timeout_ns(s),
        .retry = &retry,
        .require_leader = true};
    int rc = client_unary(s->ctl->client, &req, &in, &st);
    if (rc == E_LEASE_NOT_FOUND && !retry.unsure) s->lost = true;
    s->revoked = rc == 0;
    return rc == 0 || rc == E_LEASE_NOT_FOUND ? CLI_OK : ctl_fail(s->ctl, rc, &st, em);
}

static void stop_threads(struct session *s)
{
    session_finish_job(s);
    if (s->keeper.client != NULL) {
        s->closing = true;
        client_interrupt(s->keeper.client);
        thread_join(&s->renewer_thread);
        client_free(s->keeper.client);
        s->keeper.client = NULL;
    }
}

void session_abandon(struct session *s)
{
    stop_threads(s);
    s->closing = false;
    s->lost = false;
    s->loss_reported = false;
    s->loss.text[0] = '\0';
}

int session_close(struct session *s, struct errmsg *em)
{
    stop_threads(s);
    if (s->lost && s->loss.text[0] != '\0')
        cli_warn(&s->ctl->err, "the lease could not be renewed: %s", s->loss.text);
    if (s->lease == 0) return CLI_OK;
    /* One signal is ignored: some supervisors send it to the process and to its group. */
    s->loss_reported = true;
    if (session_run(s, revoke_lease, NULL, SESSION_NEVER, em) != SESSION_DONE &&
        s->job_status != CLI_OK) {
        (void)session_run(s, revoke_lease, NULL, SESSION_NEVER, em);
    }
    return s->job_status;
}
