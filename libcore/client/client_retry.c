/* What is tried again, and logging in. Every retry loop of a client goes through client_retry(). */
#include <string.h>

#include "client/client_int.h"
#include "os/seed.h"
#include "pb/login.h"
#include "pb/wire.h"

enum {
    TRIES_MAX = 100,
    LOGINS_MAX = 5, /* in a row, whose tokens were all refused */
    PAUSE_MS = 32,  /* 100 of them take as long as upstream's tries */
    PAUSE_MS_MAX = 500,
    LOGIN_BYTES_MAX = 64 * 1024
};

static bool has_password(const struct client_opts *o)
{
    return o->token == NULL && o->user != NULL && o->user[0] != '\0' && o->password != NULL &&
           o->password[0] != '\0';
}

bool client_needs_login(const struct client *c, int rc)
{
    if (!has_password(&c->opts) || c->logging_in) return false;
    return rc == E_INVALID_AUTH_TOKEN || rc == E_AUTH_OLD_REVISION ||
           (rc == E_USER_EMPTY && c->token == NULL);
}

static bool is_error(enum grpc_code code, struct bytes text, int rc)
{
    return code == err_grpc_code(rc) && bytes_eq(text, bytes_str(err_text(rc)));
}

bool client_try_elsewhere(enum grpc_code code, struct bytes text)
{
    return is_error(code, text, E_NOT_SUPPORTED_FOR_LEARNER) ||
           is_error(code, text, E_STEPPED_ASIDE);
}

/* Returns whether a member has refused a request, which it or another one may accept later. */
static bool is_refused_for_now(const struct client *c, int rc, const struct client_status *st)
{
    /* Without a token the identity is a certificate's, which is looked up at each request. */
    if (rc == E_AUTH_OLD_REVISION) return c->token == NULL && c->opts.token == NULL;
    return client_try_elsewhere(st->code, bytes_str(st->text)) && c->endpoint_count > 1;
}

static bool may_pass(enum client_repeat repeat, int rc, enum grpc_code code)
{
    if (rc == E_INTR || rc == E_NO_PASSWORD_USER) return false;
    if (code == GRPC_UNAVAILABLE) return repeat >= CLIENT_REPEAT_READ;
    if (code == GRPC_INTERNAL || rc == E_EOF) return repeat >= CLIENT_REPEAT_STREAM;
    /* Unknown is what upstream reports when it drops a proposal during an election. */
    bool vague = code == GRPC_DEADLINE_EXCEEDED || code == GRPC_CANCELED || code == GRPC_UNKNOWN;
    return vague && repeat == CLIENT_REPEAT_ALWAYS;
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
    if (c->endpoint_count > 1 && r->repeat == CLIENT_REPEAT_ALWAYS) left_ns /= 2;
    return dial_ns != 0 && dial_ns <= left_ns ? dial_ns : left_ns + 1;
}

/* NOLINTNEXTLINE(misc-no-recursion): a login does not log in again, so the depth is two. */
int client_retry(struct client *c, struct client_retry *r, int rc, struct client_status *st)
{
    if (rc == E_INTR || c->endpoint_count == 0) return rc;
    if (client_needs_login(c, rc)) {
        if (r->logins++ == LOGINS_MAX) return rc;
        rc = log_in(c, login_timeout_ns(c, r), st);
        /* The request itself was refused, so it is safe to repeat whatever became of the login. */
        if (rc == 0 || !may_pass(CLIENT_REPEAT_ALWAYS, rc, st->code)) return rc;
        r->logins--;
    } else if (!r->unprocessed && !is_refused_for_now(c, rc, st)) {
        if (!may_pass(r->repeat, rc, st->code)) return rc;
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

static int take_token(struct client *c, struct bytes answer)
{
    struct pb_reader r = pb_reader_of(answer);
    struct pb_field f;
    while (pb_next(&r, &f) > 0) {
        if (f.number != 2 || f.wire != PB_WIRE_LEN) continue;
        char *token = alloc_zero(c->opts.alloc, f.data.len + 1);
        if (token == NULL) return E_NOMEM;
        client__drop_token(c);
        c->token = memcpy(token, f.data.data, f.data.len);
        c->token_bytes = f.data.len + 1;
        c->login_count++;
    }
    return 0;
}

uint64_t client_login_count(const struct client *c)
{
    return c->login_count;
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
    int rc = pb_put_bytes(&body, 1, bytes_str(o->user));
    if (rc == 0) rc = pb_put_bytes(&body, 2, bytes_str(o->password));
    if (rc == 0 && c->endpoint_count == 1) rc = pb_put_uint(&body, PB_LOGIN_ONE_ENDPOINT, 1);
    const struct client_request req = {.path = "/etcdserverpb.Auth/Authenticate",
                                       .body = buf_bytes(&body),
                                       .timeout_ns = timeout_ns,
                                       .read = true};
    c->logging_in = true;
    if (rc == 0) rc = client_unary(c, &req, &answer, st);
    c->logging_in = false;
    if (rc == 0) rc = take_token(c, buf_bytes(&answer));
    if (rc == E_AUTH_NOT_ENABLED) client__drop_token(c);
    buf_deinit(&body);
    buf_deinit(&answer);
    return rc == E_AUTH_NOT_ENABLED ? 0 : rc;
}

int client_login(struct client *c, struct client_status *st)
{
    *st = (struct client_status){GRPC_OK, ""};
    if (!has_password(&c->opts)) return 0;
    client__await_lookups(c);
    return log_in(c, c->opts.dial_timeout_ns, st);
}
