/* The client's side of the recipe in lock/lock.h.
 *
 * It does not call the Lock service: a member deletes a waiter's key when the connection breaks,
 * whereas here the waiter keeps its place in the queue and continues on another member. */
#include "contend.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include "../following.h"
#include "../keys/call.h"
#include "base/text.h"
#include "os/file_util.h"
#include "os/seed.h"
#include "pb/pack.h"

/* The release of a lock waits this long at most for the last check of its key. */
#define CONFIRM_TIMEOUT_NS INT64_C(1000000000)

enum {
    PAUSE_MS = 100, /* after a watch or a check that was refused */
    PAUSE_MS_MAX = 1000,
    UNQUEUED = -1 /* the state before those of lock/lock.h */
};

/* Sends the txn that `state` calls for. Returns its response, until the next call, or NULL. */
static const Etcdserverpb__TxnResponse *call(struct ctl *ctl, struct ctl_rpc *rpc,
                                             struct contender *c, int state, struct errmsg *em)
{
    const struct bytes value = c->proposal != NULL ? *c->proposal : BYTES_EMPTY;
    struct buf request;
    buf_init(&request, ctl->arena.alloc, KEY_RESPONSE_BYTES_MAX);
    const int rc = state == UNQUEUED      ? lock_put_enqueue(&c->claim, value, &request)
                   : state == LOCK_SHARED ? lock_put_adopt(&c->claim, NULL, &request)
                                          : lock_put_check(&c->claim, &request);
    if (rc < 0) (void)cli_fail_rc(em, rc);
    const void *r = rc < 0 ? NULL : ctl_txn_packed(ctl, rpc, buf_bytes(&request), em);
    buf_deinit(&request);
    return r;
}

/* Returns when the predecessor, if any, or the contender's own key is deleted, or when the watch
 * fails. The check that follows finds out which, and reports an error that lasts. Returns false if
 * the job is cancelled. */
static bool await_deletion(struct ctl *ctl, struct contender *c, struct bytes predecessor,
                           int64_t revision)
{
    struct client_watcher other = {
        .key = predecessor, .next = revision + 1, .deletions_only = true};
    struct errmsg ignored = {""};
    struct follower f;
    int rc = 0;
    ctl_follow_init(ctl, &f);
    f.watch.progress_interval_ns = 0; /* after a compaction, one check is enough */
    f.watch.tests_progress = false;
    if (predecessor.len > 0) client_watch_add(&f.watch, &other);
    follow_range(&f, c->claim.key, BYTES_EMPTY, revision);
    f.range.deletions_only = true;
    while ((rc = follow_next(&f, FOLLOW_NEVER, &ignored)) == 0 && f.response->n_events == 0)
        continue;
    follow_deinit(&f);
    if (rc < 0 && rc != E_INTR) thread_pause(backoff_next_ms(&c->pause) * 1000000);
    return rc != E_INTR;
}

const Etcdserverpb__RangeResponse *contend_search(struct ctl *ctl, struct lock_search *search,
                                                  bool *compacted, struct errmsg *em)
{
    for (;;) {
        struct ctl_rpc rpc = *CTL_PERSISTENT;
        const Etcdserverpb__RangeRequest request = lock_search_request(search);
        const Etcdserverpb__RangeResponse *r = ctl_call(ctl, &rpc, &request.base, em);
        *compacted = rpc.rc == E_COMPACTED || rpc.rc == E_FUTURE_REV; /* as after a restore */
        if (*compacted) ctl_forget_error(ctl, em);
        if (r == NULL) return NULL;
        const int rc = lock_search_read(search, r);
        if (rc < 0) (void)cli_fail_rc(em, rc);
        if (rc <= 0) return rc == 0 ? r : NULL;
    }
}

/* Where a contender stood at a revision. */
struct place {
    int state;
    int64_t revision;
    struct bytes predecessor; /* may be unknown; valid until the next call */
    struct lock_search search;
    struct errmsg announced; /* the last predecessor that a person was told of, in quotes */
};

/* A terminal without a size belongs to a program. Such programs, upstream's tests among them, take
 * the first line for the sign that the lock is held. */
static bool has_audience(const struct ctl *ctl)
{
    struct winsize size = {0};
    return !ctl->err.json_messages && ioctl(STDERR_FILENO, TIOCGWINSZ, &size) == 0 &&
           size.ws_col > 0;
}

/* Any older key below the lock's name blocks it, also one that was never meant as a lock. */
static void announce(const struct ctl *ctl, const struct contender *c, struct place *p)
{
    if (p->predecessor.len == 0 || c->only_tries || c->proposal != NULL) return;
    const struct errmsg key = ctl_quoted(p->predecessor);
    if (!has_audience(ctl) || strcmp(key.text, p->announced.text) == 0) return;
    p->announced = key;
    (void)file_printf(STDERR_FILENO, "waiting until the key %s is deleted\n", key.text);
}

/* Sends the txn that the state calls for, and updates the place. Returns an exit code. */
static int advance(struct ctl *ctl, struct contender *c, struct place *p, struct errmsg *em)
{
    const Etcdserverpb__TxnResponse *r = call(ctl, CTL_PERSISTENT, c, p->state, em);
    if (r == NULL) return CLI_ERROR;
    p->predecessor = BYTES_EMPTY;
    p->state = p->state == UNQUEUED      ? lock_read_enqueue(&c->claim, r)
               : p->state == LOCK_SHARED ? lock_read_adopt(&c->claim, r)
                                         : lock_read_check(&c->claim, r, &p->predecessor);
    if (p->state < 0) return cli_fail_rc(em, p->state);
    if (p->state != LOCK_EXPIRED) p->revision = r->header->revision;
    if (p->state != LOCK_HIDDEN) return CLI_OK;
    bool compacted = false;
    lock_search_predecessor(&p->search, &c->claim, p->revision);
    if (contend_search(ctl, &p->search, &compacted, em) == NULL)
        return compacted ? CLI_OK : CLI_ERROR; /* a check follows */
    p->predecessor = buf_bytes(&p->search.key);
    p->state = lock_read_search(&c->claim, p->predecessor);
    return CLI_OK;
}

static int await_turn(struct session *s, struct contender *c, struct errmsg *em)
{
    struct place p = {.state = UNQUEUED};
    int status = CLI_OK;
    lock_search_init(&p.search, s->ctl->arena.alloc);
    while (status == CLI_OK && p.state != LOCK_OWNED && p.state != LOCK_EXPIRED) {
        announce(s->ctl, c, &p);
        if (p.state == LOCK_WAITING && c->only_tries) {
            status = cli_fail(em, CLI_CONDITION_FALSE, "\"%s\" is held (--try)", cli_text(c->name));
        } else if (p.predecessor.len > 0 && !await_deletion(s->ctl, c, p.predecessor, p.revision)) {
            status = cli_fail_rc(em, E_INTR);
        } else {
            status = advance(s->ctl, c, &p, em);
        }
    }
    lock_search_deinit(&p.search);
    if (status != CLI_OK) return status;
    if (p.state == LOCK_EXPIRED) {
        s->lost = true;
        return cli_fail_rc(em, E_LEASE_NOT_FOUND);
    }
    c->revision = p.revision;
    return CLI_OK;
}

static int show_key(struct ctl *ctl, struct bytes key, struct errmsg *em)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(key);
    const Etcdserverpb__RangeResponse *r = ctl_call(ctl, CTL_PERSISTENT, &request.base, em);
    if (r == NULL) return CLI_ERROR;
    if (r->n_kvs == 0) return cli_fail(em, CLI_ERROR, "lock lost on init");
    int status = cli_print_range(&ctl->printer, r, em);
    int rc = cli_out_flush(&ctl->out);
    return status == CLI_OK && rc < 0 ? cli_fail_rc(em, rc) : status;
}

static int acquire(struct session *s, void *arg, struct errmsg *em)
{
    struct contender *c = arg;
    int status = session_grant(s, c->ttl_s, em);
    if (status != CLI_OK) return status;
    if (lock_claim_init(&c->claim, c->name, s->lease, &s->ctl->arena) < 0) {
        return cli_fail_rc(em, E_NOMEM);
    }
    backoff_init(&c->pause, PAUSE_MS, PAUSE_MS_MAX, os_seed());
    status = await_turn(s, c, em);
    return status == CLI_OK && c->shows_key ? show_key(s->ctl, c->claim.key, em) : status;
}

static int expired(const struct contender *c, struct errmsg *em)
{
    return cli_fail(em, CLI_ERROR, "%ssession expired", c->proposal != NULL ? "elect: " : "");
}

int contend_acquire(struct session *s, struct contender *c, struct errmsg *em)
{
    const struct ctl_globals *g = &s->ctl->globals;
    uint64_t deadline_ns = SESSION_NEVER;
    if (c->wait_timeout_ns > 0) {
        deadline_ns = ctl_now_ns() + (uint64_t)c->wait_timeout_ns;
    } else if (c->only_tries) { /* the renewer logs in too */
        deadline_ns = ctl_now_ns() +
                      (uint64_t)(g->command_timeout_ns > 0 ? g->command_timeout_ns : 0) +
                      (uint64_t)(g->dial_timeout_ns > 0 ? g->dial_timeout_ns : 0);
    }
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
    s->hurries = c->only_tries;
    if (c->wait_timeout_ns <= 0) {
        (void)ctl_fail_as(s->ctl, CLI_ERROR, E_DEADLINE_EXCEEDED, em);
        errmsg_prefix(em,
                      "cannot tell whether \"%s\" is held (--try); the cluster may lack a quorum",
                      cli_text(c->name));
        return CLI_ERROR;
    }
    char timeout[TEXT_DURATION_BYTES_MAX];
    (void)text_duration(c->wait_timeout_ns, timeout);
    errmsg_set(em, "\"%s\" was not acquired within %s (--wait-timeout)", cli_text(c->name),
               timeout);
    return CONTEND_TIMED_OUT;
}

/* Checks the owner's key, and loses the session if it is gone or was created again. The txn is
 * linearizable, so neither a member that lags nor a proxy's cache can deny a key that exists.
 * Returns the revision of the response, or 0 after an error, which decides nothing. */
static int64_t check_key(struct session *s, struct ctl_rpc *rpc, struct contender *c)
{
    struct errmsg ignored = {""};
    const Etcdserverpb__TxnResponse *r = call(s->ctl, rpc, c, LOCK_OWNED, &ignored);
    if (r == NULL || r->header == NULL) return 0;
    c->key_is_gone = !r->succeeded;
    if (c->key_is_gone) session_lose(s);
    return r->header->revision;
}

/* A job: waits until the owner's key is gone. */
static int guard(struct session *s, void *arg, struct errmsg *em)
{
    struct contender *c = arg;
    int64_t revision = c->revision;
    backoff_reset(&c->pause);
    while (!c->key_is_gone && await_deletion(s->ctl, c, BYTES_EMPTY, revision)) {
        struct ctl_rpc rpc = *CTL_PERSISTENT;
        const int64_t checked = check_key(s, &rpc, c);
        if (rpc.rc == E_INTR) break;
        if (checked > 0) {
            revision = checked;
        } else {
            thread_pause(backoff_next_ms(&c->pause) * 1000000);
        }
    }
    return CLI_OK;
}

void contend_guard(struct session *s, struct contender *c)
{
    (void)session_start(s, guard, c, &c->guard_error);
}

/* A job. */
static int confirm(struct session *s, void *arg, struct errmsg *em)
{
    struct ctl_rpc rpc = {.timeout_ns = CONFIRM_TIMEOUT_NS, .needs_leader = true};
    (void)check_key(s, &rpc, arg);
    return CLI_OK;
}

void contend_confirm(struct session *s, struct contender *c)
{
    session_finish_job(s);
    if (!s->lost) (void)session_run(s, confirm, c, SESSION_NEVER, &c->guard_error);
}

int contend_hold(struct session *s, struct contender *c, struct errmsg *em)
{
    enum session_event event = SESSION_CHILD;
    contend_guard(s, c);
    while (event == SESSION_CHILD || event == SESSION_DONE)
        event = session_wait(s, SESSION_NEVER);
    return event == SESSION_LOST ? expired(c, em) : CLI_OK;
}

/* A job. The key outlives its lease if another client has put it without one. */
static int delete_key(struct session *s, void *arg, struct errmsg *em)
{
    const struct contender *c = arg;
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    struct ctl_rpc rpc = {.repeats = true /* no other contender has this key */,
                          .needs_leader = true};
    request.key = pb_binary(c->claim.key);
    return ctl_call(s->ctl, &rpc, &request.base, em) == NULL ? CLI_ERROR : CLI_OK;
}

int contend_release(struct session *s, struct contender *c, int status, struct errmsg *em)
{
    struct errmsg ignored = {""};
    int released = session_close(s, status == CLI_OK ? em : &ignored);
    if (c->key_is_gone && s->revoked)
        cli_warn(&s->ctl->err, "the holder's key %s was deleted", cli_text(c->claim.key));
    if (released == CLI_OK && c->claim.revision != 0 &&
        session_run(s, delete_key, c, SESSION_NEVER, &ignored) == SESSION_DONE &&
        s->job_status != CLI_OK)
        cli_warn(&s->ctl->err, "cannot make sure that %s is deleted: %s", cli_text(c->claim.key),
                 ignored.text);
    if (status != CLI_OK) return status;
    if (released == CLI_OK || s->lost) {
        ctl_forget_error(s->ctl, em);
        return CLI_OK;
    }
    errmsg_prefix(em, "cannot revoke the lease, which will expire by itself");
    return CLI_ERROR;
}
