/* Signals are blocked and taken with sigtimedwait(). The other threads wake the main thread with a
 * real-time signal, so that it has one place to wait in. */
#include "session.h"

#include "os/clock.h"
#include "pb/unpack.h"

#define NS_PER_S    UINT64_C(1000000000)
#define RETRY_NS    (NS_PER_S / 10)
#define WAKE_SIGNAL SIGRTMIN

enum { MEMORY_BYTES_MAX = INT32_MAX /* of one response; the client limits it on the wire */ };

uint64_t session_now_ns(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

static uint64_t min_ns(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Returns the time that is left until `deadline_ns` as a timeout, which is never 0. */
static uint64_t left_ns(uint64_t deadline_ns)
{
    uint64_t now_ns = session_now_ns();
    return deadline_ns > now_ns ? deadline_ns - now_ns : 1;
}

static uint64_t command_timeout_ns(const struct session *s)
{
    int64_t timeout_ns = s->ctl->globals.command_timeout_ns;
    return timeout_ns > 0 ? (uint64_t)timeout_ns : 1;
}

/* --- events and jobs -------------------------------------------------------------------------- */

static void block_signals(struct session *s)
{
    static const int UNLESS_IGNORED[] = {SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2};
    (void)signal(SIGCHLD, SIG_DFL); /* if it is ignored, a child's status is discarded */
    (void)sigemptyset(&s->signals);
    (void)sigaddset(&s->signals, SIGINT);
    (void)sigaddset(&s->signals, SIGTERM);
    (void)sigaddset(&s->signals, SIGCHLD);
    (void)sigaddset(&s->signals, WAKE_SIGNAL);
    for (size_t i = 0; i < sizeof UNLESS_IGNORED / sizeof *UNLESS_IGNORED; i++) {
        struct sigaction old;
        if (sigaction(UNLESS_IGNORED[i], NULL, &old) == 0 && old.sa_handler != SIG_IGN) {
            (void)sigaddset(&s->signals, UNLESS_IGNORED[i]);
        }
    }
    (void)pthread_sigmask(SIG_BLOCK, &s->signals, NULL);
}

int session_open(struct session *s, struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    *s = (struct session){.ctl = ctl, .main = pthread_self()};
    int status = ctl_connect(ctl, call, em);
    block_signals(s);
    return status;
}

/* Cancels the job unless it has ended, and joins its thread. */
static void finish_job(struct session *s)
{
    if (!s->job_started) return;
    if (!s->job_done) {
        s->cancelled = true;
        client_interrupt(s->ctl->client);
    }
    thread_join(&s->job_thread);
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
            finish_job(s);
            return SESSION_DONE;
        }
        if (session_now_ns() >= deadline_ns) return SESSION_TIMEOUT;
        uint64_t ns = min_ns(left_ns(deadline_ns), 3600 * NS_PER_S);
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
    s->cancelled = false;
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
    finish_job(s);
    return event;
}

/* --- calls ------------------------------------------------------------------------------------ */

bool session_may_retry(const struct client_status *st)
{
    /* Unknown is what upstream reports when it drops a proposal during an election. */
    bool transient = st->code == GRPC_UNAVAILABLE || st->code == GRPC_DEADLINE_EXCEEDED ||
                     st->code == GRPC_CANCELED || st->code == GRPC_UNKNOWN;
    if (transient) thread_pause(RETRY_NS);
    return transient;
}

static int unpack(const ProtobufCMessageDescriptor *type, const struct buf *in, struct arena *arena,
                  ProtobufCMessage **message)
{
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_own, .alias = true};
    return pb_unpack_opts(type, buf_bytes(in), &opts, arena, message, NULL);
}

static int refuse(const struct client_status *st, int rc, struct errmsg *em)
{
    if (st->code == GRPC_OK) return cli_fail(em, CLI_ERROR, "%s", err_text(rc));
    client_status_text(st, em->text, sizeof em->text);
    return CLI_ERROR;
}

int session_call(struct session *s, const struct ctl_rpc *rpc, struct bytes request,
                 struct arena *arena, ProtobufCMessage **response, struct errmsg *em)
{
    const struct client_request req = {.path = rpc->path,
                                       .body = request,
                                       .timeout_ns = command_timeout_ns(s),
                                       .require_leader = true};
    struct client_status st = {GRPC_OK, ""};
    struct alloc alloc = arena_alloc(arena);
    struct buf in;
    buf_init(&in, &alloc, MEMORY_BYTES_MAX);
    int rc = E_INTR;
    while (!s->cancelled) {
        rc = client_unary(s->ctl->client, &req, &in, &st);
        if (rc == 0 || s->cancelled || !session_may_retry(&st)) break;
    }
    if (rc == 0) rc = unpack(rpc->answer, &in, arena, response);
    return rc < 0 ? refuse(&st, rc, em) : CLI_OK;
}

int session_receive(struct client_stream *stream, const ProtobufCMessageDescriptor *type,
                    uint64_t timeout_ns, struct arena *arena, ProtobufCMessage **message,
                    struct client_status *st)
{
    struct alloc alloc = arena_alloc(arena);
    struct buf in;
    buf_init(&in, &alloc, MEMORY_BYTES_MAX);
    int rc = client_stream_next(stream, timeout_ns, &in, st);
    if (rc <= 0) return rc;
    rc = unpack(type, &in, arena, message);
    return rc < 0 ? rc : 1;
}

static int open_renewals(struct client *client, uint64_t timeout_ns, struct client_stream **stream,
                         struct client_status *st)
{
    const struct client_request req = {.path = "/etcdserverpb.Lease/LeaseKeepAlive",
                                       .timeout_ns = timeout_ns,
                                       .wait_only = true,
                                       .require_leader = true};
    return client_stream_open(client, &req, false, stream, st);
}

int session_reach(struct session *s, struct errmsg *em)
{
    struct client_stream *stream = NULL;
    struct client_status st = {GRPC_OK, ""};
    int rc = open_renewals(s->ctl->client, command_timeout_ns(s), &stream, &st);
    client_stream_close(stream);
    return rc < 0 && st.code != GRPC_UNAVAILABLE ? refuse(&st, rc, em) : CLI_OK;
}

/* --- the lease -------------------------------------------------------------------------------- */

/* Renews the lease once, on a stream that it opens if there is none. Returns false if that has
 * failed. The new expiry counts from before the request, so it is never later than the server's. */
static bool renew(struct session *s, struct client_stream **stream, struct arena *arena)
{
    const uint64_t sent_ns = session_now_ns();
    const uint64_t deadline_ns = min_ns(sent_ns + s->ttl_ns / 3, s->expiry_ns);
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    struct client_status st;
    uint8_t body[16];
    request.id = s->lease;
    size_t len = protobuf_c_message_pack(&request.base, body);
    if (*stream == NULL && open_renewals(s->renewer, left_ns(deadline_ns), stream, &st) < 0) {
        return false;
    }
    if (client_stream_send(*stream, bytes_of(body, len)) < 0 ||
        session_receive(*stream, &etcdserverpb__lease_keep_alive_response__descriptor,
                        left_ns(deadline_ns), arena, &response, &st) <= 0) {
        return false;
    }
    bool alive = ((const Etcdserverpb__LeaseKeepAliveResponse *)(void *)response)->ttl > 0;
    s->expiry_ns = alive ? sent_ns + s->ttl_ns : 0;
    return alive;
}

static void keep_alive(void *arg)
{
    struct session *s = arg;
    struct client_stream *stream = NULL;
    struct arena arena;
    arena_init(&arena, s->ctl->arena.alloc, MEMORY_BYTES_MAX);
    while (!s->closing && session_now_ns() < s->expiry_ns) {
        struct client_status st;
        ProtobufCMessage *unasked = NULL;
        arena_reset(&arena);
        /* Waiting on the stream keeps its connection served, and notices when it breaks. */
        if (renew(s, &stream, &arena) &&
            session_receive(stream, &etcdserverpb__lease_keep_alive_response__descriptor,
                            left_ns(s->expiry_ns - s->ttl_ns / 3 * 2), &arena, &unasked,
                            &st) == E_AGAIN) {
            continue;
        }
        client_stream_close(stream);
        stream = NULL;
        if (!s->closing) thread_pause(min_ns(RETRY_NS, left_ns(s->expiry_ns)));
    }
    client_stream_close(stream);
    arena_deinit(&arena);
    if (s->closing) return;
    s->lost = true;
    (void)pthread_kill(s->main, WAKE_SIGNAL);
}

void session_renew_now(struct session *s)
{
    client_interrupt(s->renewer);
}

int session_grant(struct session *s, int64_t ttl_s, struct errmsg *em)
{
    static const struct ctl_rpc RPC = {.path = "/etcdserverpb.Lease/LeaseGrant",
                                       .answer = &etcdserverpb__lease_grant_response__descriptor};
    struct ctl *ctl = s->ctl;
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    struct client *renewer = NULL;
    uint8_t body[16];
    request.ttl = ttl_s;
    size_t len = protobuf_c_message_pack(&request.base, body);
    int status = session_reach(s, em);
    if (status == CLI_OK) status = ctl_dial(ctl, &ctl->globals.endpoints, &renewer, em);
    if (status == CLI_OK) {
        status = session_call(s, &RPC, bytes_of(body, len), &ctl->arena, &response, em);
    }
    if (status == CLI_OK) {
        const Etcdserverpb__LeaseGrantResponse *granted = (const void *)response;
        s->lease = granted->id;
        s->ttl_ns = (uint64_t)granted->ttl * NS_PER_S;
        s->expiry_ns = session_now_ns() + s->ttl_ns; /* the first renewal corrects it */
        s->renewer = renewer;
        if (thread_start(&s->renewer_thread, "keep-alive", keep_alive, s, em) == 0) return CLI_OK;
        s->renewer = NULL;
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
    struct alloc alloc = arena_alloc(&s->ctl->arena);
    struct buf in;
    uint8_t body[16];
    request.id = s->lease;
    buf_init(&in, &alloc, MEMORY_BYTES_MAX);
    const struct client_request req = {
        .path = "/etcdserverpb.Lease/LeaseRevoke",
        .body = bytes_of(body, protobuf_c_message_pack(&request.base, body)),
        .timeout_ns = s->lost ? NS_PER_S : command_timeout_ns(s),
        .require_leader = true};
    for (bool first = true;; first = false) {
        int rc = client_unary(s->ctl->client, &req, &in, &st);
        if (rc == E_INTR && !s->cancelled) continue; /* meant for the job before this one */
        if (rc == E_LEASE_NOT_FOUND && first) s->lost = true;
        if (rc == 0 || rc == E_LEASE_NOT_FOUND) return CLI_OK;
        if (s->cancelled || session_now_ns() >= s->expiry_ns || !session_may_retry(&st)) {
            return refuse(&st, rc, em);
        }
    }
}

int session_close(struct session *s, struct errmsg *em)
{
    finish_job(s);
    if (s->renewer != NULL) {
        s->closing = true;
        client_interrupt(s->renewer);
        thread_join(&s->renewer_thread);
        client_free(s->renewer);
        s->renewer = NULL;
    }
    if (s->lease == 0) return CLI_OK;
    /* One signal is ignored: some supervisors send it to the process and to its group. */
    s->loss_reported = true;
    if (session_run(s, revoke_lease, NULL, SESSION_NEVER, em) != SESSION_DONE &&
        s->job_status != CLI_OK) {
        (void)session_run(s, revoke_lease, NULL, SESSION_NEVER, em);
    }
    return s->job_status;
}
