/* What is tried again, and logging in. Every retry loop of a client goes through client_retry(). */
#include "client/client_int.h"
#include "os/seed.h"

enum {
    TRIES_MAX = 100,
    LOGINS_MAX = 5, /* in a row, whose tokens were all refused */
    PAUSE_MS = 32,  /* 100 of them take as long as upstream's tries */
    PAUSE_MS_MAX = 500,
    LOGIN_BYTES_MAX = 2 * CLIENT_SECRET_BYTES_MAX
};

/* An election with a few split votes, at the default election timeout. */
#define ELECTION_NS (5 * UINT64_C(1000000000))
/* Longer than any pause between two tries of a stream. */
#define NEXT_ELECTION_NS (2 * UINT64_C(1000000000))

static bool has_password(const struct client *c)
{
    return c->opts.token == NULL && c->user.name.len > 0 && c->user.password.len > 0;
}

bool client_needs_login(const struct client *c, int rc)
{
    return has_password(c) && !c->logging_in && client_login_cures(rc, c->user.token.len > 0);
}

bool client_try_elsewhere(enum grpc_code code, struct bytes text)
{
    const int rc = client_error(code, text);
    return rc == E_NOT_SUPPORTED_FOR_LEARNER || rc == E_STEPPED_ASIDE;
}

bool client_may_repeat(enum client_repeat repeat, const struct client_failure *f)
{
    if (f->unprocessed || (!f->alone && client_try_elsewhere(f->code, f->text))) return true;
    if (client_error(f->code, f->text) == E_NOT_SUPPORTED_FOR_LEARNER) return false;
    if (f->code == GRPC_UNAVAILABLE) return repeat >= CLIENT_REPEAT_READ;
    if (f->code == GRPC_OK || f->code == GRPC_INTERNAL || f->code == GRPC_CANCELED)
        return repeat >= CLIENT_REPEAT_STREAM;
    /* Unknown is what upstream reports when it drops a proposal during an election. */
    const bool vague = f->code == GRPC_DEADLINE_EXCEEDED || f->code == GRPC_UNKNOWN;
    return vague && repeat == CLIENT_REPEAT_ALWAYS;
}

/* The time counts from the start of the try, so a member that has itself waited in vain is believed
 * at once. The refusals that follow its verdict belong to the same outage. */
bool client_awaits_election(uint64_t *until_ns, uint64_t tried_ns, uint64_t now_ns)
{
    if (*until_ns == 0 || tried_ns > *until_ns + NEXT_ELECTION_NS)
        *until_ns = tried_ns + ELECTION_NS;
    if (now_ns < *until_ns) return true;
    *until_ns = now_ns;
    return false;
}

static bool may_pass(const struct client *c, enum client_repeat repeat, int rc,
                     const struct client_status *st)
{
    const bool local = rc == E_INTR || (st->code == GRPC_OK && rc != E_EOF);
    const struct client_failure f = {
        .code = st->code, .text = bytes_str(st->text), .alone = c->channel.count == 1};
    return !local && rc != E_NO_PASSWORD_USER && client_may_repeat(repeat, &f);
}

/* Returns whether a member has refused a request, which it or another one may accept later. */
static bool is_refused_for_now(const struct client *c, const struct client_retry *r, int rc,
                               const struct client_status *st)
{
    /* Without a token the identity is a certificate's, which is looked up at each request. */
    if (rc == E_AUTH_OLD_REVISION) return c->user.token.len == 0 && c->opts.token == NULL;
    if (rc == E_FUTURE_REV) return r->revision_exists;
    return may_pass(c, CLIENT_REPEAT_REFUSED, rc, st);
}

static int back_off(struct client *c, struct client_retry *r, struct client_status *st)
{
    bool lasts = r->repeat >= CLIENT_REPEAT_STREAM;
    if (r->tries++ == 0)
        backoff_init(&r->pause, PAUSE_MS, lasts ? PAUSE_MS_MAX : PAUSE_MS, os_seed());
    uint64_t until_ns = client__now(c) + backoff_next_ms(&r->pause) * 1000000;
    bool late = r->until_ns != 0 && until_ns >= r->until_ns;
    int rc = client__pause(c, late ? r->until_ns : until_ns, st);
    return rc == 0 && late ? client_status_set(st, E_DEADLINE_EXCEEDED) : rc;
}

static int log_in(struct client *c, uint64_t timeout_ns, struct client_status *st);

/* Returns the timeout of a login between tries. It must not outlast them: a lock's holder would
 * miss the end of its lease. Half of their time is left for another endpoint, if there is one. */
static uint64_t login_timeout_ns(const struct client *c, const struct client_retry *r)
{
    const uint64_t dial_ns = c->opts.dial_timeout_ns;
    const uint64_t now_ns = client__now(c);
    if (r->until_ns == 0) return dial_ns;
    uint64_t left_ns = r->until_ns > now_ns ? r->until_ns - now_ns : 0;
    if (c->channel.count > 1 && r->repeat == CLIENT_REPEAT_ALWAYS) left_ns /= 2;
    return dial_ns != 0 && dial_ns <= left_ns ? dial_ns : left_ns + 1;
}

/* NOLINTNEXTLINE(misc-no-recursion): a login does not log in again, so the depth is two. */
int client_retry(struct client *c, struct client_retry *r, int rc, struct client_status *st)
{
    if (rc == E_INTR || c->channel.count == 0) return rc;
    if (client_needs_login(c, rc)) {
        if (r->logins++ >= LOGINS_MAX) return rc;
        /* That error may be about a user whom the request names, so one login is enough. */
        if (rc == E_USER_NOT_FOUND) r->logins = LOGINS_MAX;
        rc = log_in(c, login_timeout_ns(c, r), st);
        /* The request itself was refused, so it is safe to repeat whatever became of the login. */
        if (rc == 0 || !may_pass(c, CLIENT_REPEAT_ALWAYS, rc, st)) return rc;
        r->logins--;
    } else if (!r->unprocessed && !is_refused_for_now(c, r, rc, st)) {
        if (!may_pass(c, r->repeat, rc, st)) return rc;
        r->unsure = true;
    }
    if (r->repeat < CLIENT_REPEAT_STREAM && r->tries + 1 >= TRIES_MAX) return rc;
    return back_off(c, r, st);
}

/* NOLINTNEXTLINE(misc-no-recursion): see client_retry(). */
int client_unary(struct client *c, const struct client_request *req, struct buf *answer,
                 struct client_status *st)
{
    struct client_retry own = {.repeat = req->read ? CLIENT_REPEAT_READ : CLIENT_REPEAT_REFUSED,
                               .until_ns = req->timeout_ns > 0 ? client__now(c) + req->timeout_ns
                                                               : 0};
    struct client_retry *r = req->retry != NULL ? req->retry : &own;
    r->revision_exists = req->revision_exists;
    for (;;) {
        bool one_deadline = r == &own && own.until_ns != 0;
        uint64_t deadline_ns = one_deadline ? own.until_ns : client__deadline(c, req->timeout_ns);
        *st = (struct client_status){GRPC_OK, ""};
        int rc = client__unary_once(c, req, deadline_ns, answer, st, &r->unprocessed);
        if (rc == 0) return 0;
        rc = client_retry(c, r, rc, st);
        if (rc < 0) return rc;
    }
}

uint64_t client_login_count(const struct client *c)
{
    return c->user.token_count;
}

/* NOLINTNEXTLINE(misc-no-recursion): see client_retry(). */
static int log_in(struct client *c, uint64_t timeout_ns, struct client_status *st)
{
    const struct client_opts *o = &c->opts;
    *st = (struct client_status){GRPC_OK, ""};
    struct buf body;
    struct buf answer;
    buf_init(&body, o->alloc, LOGIN_BYTES_MAX);
    buf_init(&answer, o->alloc, LOGIN_BYTES_MAX);
    int rc = client_user_put_login(&c->user, c->channel.count == 1, &body);
    const struct client_request req = {.path = CLIENT_LOGIN_PATH,
                                       .body = buf_bytes(&body),
                                       .timeout_ns = timeout_ns,
                                       .read = true};
    c->logging_in = true;
    if (rc == 0) rc = client_unary(c, &req, &answer, st);
    c->logging_in = false;
    rc = client_user_take_login(&c->user, rc, buf_bytes(&answer));
    buf_deinit(&body);
    buf_deinit(&answer);
    return rc;
}

int client_login(struct client *c, struct client_status *st)
{
    *st = (struct client_status){GRPC_OK, ""};
    if (!has_password(c)) return 0;
    client__await_lookups(c);
    return log_in(c, c->opts.dial_timeout_ns, st);
}
