/* The proxy's own user, for registration, endpoint synchronization and leasing.
 *
 * Its token goes only with calls that are marked `own`. No such call contains a request of a client
 * or returns anything to one, so the proxy never lends its rights. */
#include "proxy/endpoint.h"
#include "proxy/identity.h"

#include "client/client.h"

enum { TIMEOUT_S = 10, PAUSE_MS_MIN = 500, PAUSE_MS_MAX = 8000 };

struct login {
    struct client_user user;
    uint64_t due_ns; /* from then on, a call first needs a login */
    struct forward *call;
    struct backoff pauses;
};

/* Until the next attempt, calls go without a token, and report what the cluster says to that. */
static void fail(struct proxy *p, const struct outcome *o)
{
    proxy__warn(p, "the proxy cannot log in; check --user and its password", o);
    p->login->due_ns = proxy__now() + backoff_next_ms(&p->login->pauses) * PROXY_MS_NS;
}

static void on_logged_in(void *arg, const struct outcome *o)
{
    struct proxy *p = arg;
    struct login *l = p->login;
    if (client_user_take_login(&l->user, client_error(o->code, o->text), o->response) == 0) {
        l->due_ns = GRPC_NEVER;
        backoff_reset(&l->pauses);
    } else {
        fail(p, o);
    }
    proxy__forwards_wake(p);
}

static void log_in(struct proxy *p)
{
    static const struct forward_events EVENTS = {.end = on_logged_in};
    struct login *l = p->login;
    struct pb_writer w = proxy__writer(p->alloc);
    buf_reset(&l->user.token);
    int rc = client_user_put_login(&l->user, false, &w.buf);
    const struct forward_opts opts = {.path = CLIENT_LOGIN_PATH,
                                      .request = buf_bytes(&w.buf),
                                      .deadline_ns = proxy__now() + TIMEOUT_S * PROXY_SECOND_NS,
                                      .read = true,
                                      .events = &EVENTS,
                                      .arg = p};
    if (rc == 0) rc = proxy__forward(p, &opts, &l->call);
    if (w.buf.len > 0) explicit_bzero(w.buf.data, w.buf.len);
    buf_deinit(&w.buf);
    if (rc < 0)
        fail(p, &(struct outcome){.code = err_grpc_code(rc), .text = bytes_str(err_text(rc))});
}

bool proxy__login_ready(struct proxy *p)
{
    struct login *l = p->login;
    if (l == NULL) return true;
    if (l->call == NULL && l->due_ns <= proxy__now()) log_in(p);
    return l->call == NULL;
}

struct bytes proxy__own_token(const struct proxy *p, uint64_t *generation)
{
    if (p->login == NULL) return BYTES_EMPTY;
    *generation = p->login->user.token_count;
    return buf_bytes(&p->login->user.token);
}

void proxy__token_refused(struct proxy *p, uint64_t generation)
{
    struct login *l = p->login;
    if (l != NULL && l->user.token_count == generation && l->due_ns == GRPC_NEVER) l->due_ns = 0;
}

int proxy__login_open(struct proxy *p, struct errmsg *em)
{
    if (p->opts.user.len == 0) return 0;
    struct login *l = p->login = alloc_zero(p->alloc, sizeof *l);
    if (l == NULL) return E_NOMEM;
    client_user_init(&l->user, p->alloc, p->opts.user, p->opts.password, p->opts.password_file);
    backoff_init(&l->pauses, PAUSE_MS_MIN, PAUSE_MS_MAX, os_seed());
    int rc = l->user.password_file != NULL ? client_user_read_password(&l->user, em) : 0;
    if (rc < 0) errmsg_prefix(em, "--password-file");
    return rc;
}

void proxy__login_close(struct proxy *p)
{
    struct login *l = p->login;
    if (l == NULL) return;
    proxy__forward_cancel(&l->call);
    client_user_deinit(&l->user);
    alloc_free(p->alloc, l, sizeof *l);
    p->login = NULL;
}
