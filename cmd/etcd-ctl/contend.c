/* The client's side of the recipe in lock/lock.h.
 *
 * It does not call the Lock service: a member deletes a waiter's key when the connection breaks,
 * whereas here the waiter keeps its place in the queue and continues on another member. */
#include "contend.h"

#include "base/text.h"
#include "client/watch.h"
#include "os/seed.h"
#include "pb/pack.h"

enum {
    MEMORY_BYTES_MAX = INT32_MAX, /* of one step; the client limits messages on the wire */
    PAUSE_MS = 100,               /* after a watch that was refused */
    PAUSE_MS_MAX = 1000
};

static const struct ctl_rpc TXN = {.path = "/etcdserverpb.KV/Txn",
                                   .answer = &etcdserverpb__txn_response__descriptor,
                                   .needs_leader = true,
                                   .persists = true};

/* The state of the job that waits. */
struct wait {
    struct session *session;
    struct contender *contender;
    struct buf request;
    struct arena arena; /* of one step */
    ProtobufCMessage *response;
    struct backoff pause;
};

static void wait_init(struct wait *w, struct session *s, struct contender *c)
{
    *w = (struct wait){.session = s, .contender = c};
    backoff_init(&w->pause, PAUSE_MS, PAUSE_MS_MAX, os_seed());
    buf_init(&w->request, s->ctl->arena.alloc, MEMORY_BYTES_MAX);
    arena_init(&w->arena, s->ctl->arena.alloc, MEMORY_BYTES_MAX);
}

static void wait_deinit(struct wait *w)
{
    arena_deinit(&w->arena);
    buf_deinit(&w->request);
}

static struct buf *new_request(struct wait *w)
{
    buf_reset(&w->request);
    return &w->request;
}

static int fail_rc(struct errmsg *em, int rc)
{
    return cli_fail(em, CLI_ERROR, "%s", err_text(rc));
}

/* Sends the request; `rc` is the result of building it. */
static int call(struct wait *w, const struct ctl_rpc *rpc, int rc, struct errmsg *em)
{
    if (rc < 0) return fail_rc(em, rc);
    arena_reset(&w->arena);
    const struct ctl *ctl = w->session->ctl;
    return ctl_call_packed(ctl, ctl->client, rpc, buf_bytes(&w->request), &w->arena, &w->response,
                           em, NULL);
}

/* Returns when the predecessor, if any, or the contender's own key is deleted, or when the watch
 * fails. The check that follows finds out which, and reports an error that lasts. Returns false if
 * the job is cancelled. */
static bool await_deletion(struct wait *w, struct bytes predecessor, int64_t revision)
{
    struct client_watcher own = {
        .key = w->contender->claim.key, .next = revision + 1, .deletions_only = true};
    struct client_watcher other = {.key = predecessor, .next = own.next, .deletions_only = true};
    struct client_watch watch;
    struct client_status st;
    int rc = 0;
    client_watch_init(&watch, w->session->ctl->client);
    if (predecessor.len > 0) client_watch_add(&watch, &other);
    client_watch_add(&watch, &own);
    do {
        rc = client_watch_next(&watch, 0, &st);
    } while (rc == 0 && watch.response->n_events == 0 && !watch.response->canceled);
    client_watch_deinit(&watch);
    if (rc != E_INTR && st.code != GRPC_OK) thread_pause(backoff_next_ms(&w->pause) * 1000000);
    return rc != E_INTR;
}

/* Sends the request that `*state` calls for, and sets the next state. Returns an exit code. */
static int advance(struct wait *w, int *state, struct bytes *predecessor, struct errmsg *em)
{
    struct lock_claim *claim = &w->contender->claim;
    const bool adopts = *state == LOCK_SHARED;
    struct buf *out = new_request(w);
    int rc = adopts ? lock_put_adopt(claim, NULL, out) : lock_put_check(claim, out);
    int status = call(w, &TXN, rc, em);
    if (status != CLI_OK) return status;
    const Etcdserverpb__TxnResponse *r = (const void *)w->response;
    *state = adopts ? lock_read_adopt(claim, r) : lock_read_check(claim, r, predecessor);
    return CLI_OK;
}

static int await_turn(struct wait *w, struct errmsg *em)
{
    struct contender *c = w->contender;
    const struct bytes value = c->proposal != NULL ? *c->proposal : BYTES_EMPTY;
    int status = call(w, &TXN, lock_put_enqueue(&c->claim, value, new_request(w)), em);
    if (status != CLI_OK) return status;
    const Etcdserverpb__TxnResponse *r = (const void *)w->response;
    int state = lock_read_enqueue(&c->claim, r);
    while (state == LOCK_WAITING || state == LOCK_SHARED) {
        struct bytes predecessor = BYTES_EMPTY;
        if (state == LOCK_WAITING && c->only_tries)
            return cli_fail(em, CLI_CONDITION_FALSE, "\"%s\" is held (--try)", cli_text(c->name));
        status = advance(w, &state, &predecessor, em);
        if (status != CLI_OK) return status;
        r = (const void *)w->response;
        if (predecessor.len > 0 && !await_deletion(w, predecessor, r->header->revision))
            return fail_rc(em, E_INTR);
    }
    if (state == LOCK_EXPIRED) w->session->lost = true;
    if (state != LOCK_OWNED) return fail_rc(em, state < 0 ? state : E_LEASE_NOT_FOUND);
    c->revision = r->header->revision;
    return CLI_OK;
}

static int show_key(struct wait *w, struct errmsg *em)
{
    static const struct ctl_rpc RANGE = {.path = "/etcdserverpb.KV/Range",
                                         .answer = &etcdserverpb__range_response__descriptor,
                                         .needs_leader = true,
                                         .persists = true};
    struct ctl *ctl = w->session->ctl;
    const struct bytes key = w->contender->claim.key;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = (ProtobufCBinaryData){key.len, (uint8_t *)(uintptr_t)key.data};
    int status = call(w, &RANGE, pb_pack(&request.base, new_request(w)), em);
    if (status != CLI_OK) return status;
    const Etcdserverpb__RangeResponse *r = (const void *)w->response;
    if (r->n_kvs == 0) return cli_fail(em, CLI_ERROR, "lock lost on init");
    status = cli_print_range(&ctl->printer, r, em);
    int rc = cli_out_flush(&ctl->out);
    return status == CLI_OK && rc < 0 ? fail_rc(em, rc) : status;
}

static int acquire(struct session *s, void *arg, struct errmsg *em)
{
    struct contender *c = arg;
    int status = session_grant(s, c->ttl_s, em);
    if (status != CLI_OK) return status;
    if (lock_claim_init(&c->claim, c->name, s->lease, &s->ctl->arena) < 0) {
        return fail_rc(em, E_NOMEM);
    }
    struct wait w;
    wait_init(&w, s, c);
    status = await_turn(&w, em);
    if (status == CLI_OK && c->shows_key) status = show_key(&w, em);
    wait_deinit(&w);
    return status;
}

static int expired(const struct contender *c, struct errmsg *em)
{
    return cli_fail(em, CLI_ERROR, "%ssession expired", c->proposal != NULL ? "elect: " : "");
}

int contend_acquire(struct session *s, struct contender *c, struct errmsg *em)
{
    uint64_t deadline_ns = SESSION_NEVER;
    if (c->wait_timeout_ns > 0) deadline_ns = session_now_ns() + (uint64_t)c->wait_timeout_ns;
    enum session_event event = session_run(s, acquire, c, deadline_ns, em);
    if (s->lost || event != SESSION_DONE) ctl_forget_error(s->ctl, em);
    if (s->lost) return expired(c, em);
    if (event == SESSION_DONE) return s->job_status;
    if (s->job_status == CLI_OK && (event == SESSION_TIMEOUT || c->shows_key)) {
        /* The turn came at the same moment. A signal is left for contend_hold(). */
        if (event == SESSION_SIGNAL) (void)raise(s->signal.si_signo);
        return CLI_OK;
    }
    if (event == SESSION_SIGNAL) return cli_fail(em, CLI_ERROR, "context canceled");
    char timeout[TEXT_DURATION_BYTES_MAX];
    (void)text_duration(c->wait_timeout_ns, timeout);
    errmsg_set(em, "\"%s\" was not acquired within %s (--wait-timeout)", cli_text(c->name),
               timeout);
    return CONTEND_TIMED_OUT;
}

/* A job: waits until the owner's key is gone. */
static int guard(struct session *s, void *arg, struct errmsg *em)
{
    struct contender *c = arg;
    struct wait w;
    wait_init(&w, s, c);
    int status = CLI_OK;
    for (int64_t revision = c->revision; status == CLI_OK;) {
        int rc = await_deletion(&w, BYTES_EMPTY, revision) ? 0 : E_INTR;
        status = call(&w, &TXN, rc < 0 ? rc : lock_put_check(&c->claim, new_request(&w)), em);
        const Etcdserverpb__TxnResponse *r = (const void *)w.response;
        if (status != CLI_OK || !r->succeeded || r->header == NULL) break;
        revision = r->header->revision;
    }
    if (status == CLI_OK) session_renew_now(s);
    wait_deinit(&w);
    return status;
}

void contend_guard(struct session *s, struct contender *c)
{
    (void)session_start(s, guard, c, &c->guard_error);
}

int contend_hold(struct session *s, struct contender *c, struct errmsg *em)
{
    enum session_event event = SESSION_CHILD;
    contend_guard(s, c);
    while (event == SESSION_CHILD || event == SESSION_DONE)
        event = session_wait(s, SESSION_NEVER);
    return event == SESSION_LOST ? expired(c, em) : CLI_OK;
}

int contend_release(struct session *s, int status, struct errmsg *em)
{
    struct errmsg ignored = {""};
    int released = session_close(s, status == CLI_OK ? em : &ignored);
    if (status != CLI_OK) return status;
    if (released == CLI_OK || s->lost) {
        ctl_forget_error(s->ctl, em);
        return CLI_OK;
    }
    errmsg_prefix(em, "cannot revoke the lease, which will expire by itself");
    return CLI_ERROR;
}
