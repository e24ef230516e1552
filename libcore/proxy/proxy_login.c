/* The proxy's own user, for registration, endpoint synchronization and leasing.
 *
 * Its token goes only with calls that are marked `own`. No such call contains a request of a client
 * or returns anything to one, so the proxy never lends its rights. */
#include "proxy/endpoint.h"
#include "proxy/identity.h"

#include "os/disk.h"
#include "os/file_util.h"

enum {
    NAME_FIELD = 1,
    PASSWORD_FIELD = 2,
    TOKEN_FIELD = 2,
    SECRET_BYTES_MAX = 64 * 1024,
    TIMEOUT_S = 10,
    PAUSE_MS_MIN = 500,
    PAUSE_MS_MAX = 8000
};

struct login {
    struct buf token;    /* empty: authentication is off, or the login has failed */
    uint64_t generation; /* of the token */
    uint64_t due_ns;     /* from then on, a call first needs a login */
    struct forward *call;
    struct backoff pauses;
};

/* Writes the first line of the password file, which is read each time so that it can be changed. */
static int put_password(const struct proxy *p, struct pb_writer *w, struct errmsg *em)
{
    struct bytes password = p->opts.password;
    struct buf file;
    int rc = 0;
    buf_init(&file, p->alloc, SECRET_BYTES_MAX);
    if (p->opts.password_file[0] != '\0') {
        rc = file_read_all(os_disk(), p->opts.password_file, &file, em);
        password = bytes_of(file.data, 0);
        while (password.len < file.len && file.data[password.len] != '\n')
            password.len++;
        if (password.len > 0 && file.data[password.len - 1] == '\r') password.len--;
    }
    if (rc == 0 && password.len == 0) {
        errmsg_set(em, "%s has no password in its first line", p->opts.password_file);
        rc = E_CONFIG;
    } else if (rc == 0 && memchr(password.data, '\0', password.len) != NULL) {
        errmsg_set(em, "the password in %s contains NUL; save it as UTF-8", p->opts.password_file);
        rc = E_CONFIG;
    }
    if (rc < 0) errmsg_prefix(em, "--password-file");
    if (rc == 0) pb_add_bytes(w, PASSWORD_FIELD, password);
    if (file.len > 0) explicit_bzero(file.data, file.len);
    buf_deinit(&file);
    return rc < 0 ? rc : w->rc;
}

static void writer_wipe(struct pb_writer *w)
{
    if (w->buf.len > 0) explicit_bzero(w->buf.data, w->buf.len);
    buf_deinit(&w->buf);
}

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
    bool valid = o->code == GRPC_OK || proxy__failed_with(o, E_AUTH_NOT_ENABLED);
    if (valid && buf_put_bytes(&l->token, proxy__field(o->response, TOKEN_FIELD)) == 0) {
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
    struct errmsg em = {""};
    struct pb_writer w = proxy__writer(p->alloc);
    buf_reset(&l->token);
    l->generation++;
    pb_add_bytes(&w, NAME_FIELD, p->opts.user);
    int rc = put_password(p, &w, &em);
    const struct forward_opts opts = {.path = PATH_AUTHENTICATE,
                                      .request = buf_bytes(&w.buf),
                                      .deadline_ns = proxy__now() + TIMEOUT_S * PROXY_SECOND_NS,
                                      .read = true,
                                      .events = &EVENTS,
                                      .arg = p};
    if (rc == 0) rc = proxy__forward(p, &opts, &l->call);
    writer_wipe(&w);
    if (rc < 0) {
        fail(p, &(struct outcome){.code = err_grpc_code(rc),
                                  .text = bytes_str(em.text[0] != '\0' ? em.text : err_text(rc))});
    }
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
    *generation = p->login->generation;
    return buf_bytes(&p->login->token);
}

void proxy__token_refused(struct proxy *p, uint64_t generation)
{
    struct login *l = p->login;
    if (l != NULL && l->generation == generation && l->due_ns == GRPC_NEVER) l->due_ns = 0;
}

bool proxy__needs_login(const struct outcome *o)
{
    return proxy__failed_with(o, E_USER_EMPTY) || proxy__failed_with(o, E_INVALID_AUTH_TOKEN) ||
           proxy__failed_with(o, E_AUTH_OLD_REVISION);
}

int proxy__login_open(struct proxy *p, struct errmsg *em)
{
    if (p->opts.user.len == 0) return 0;
    struct login *l = p->login = alloc_zero(p->alloc, sizeof *l);
    if (l == NULL) return E_NOMEM;
    buf_init(&l->token, p->alloc, SECRET_BYTES_MAX);
    backoff_init(&l->pauses, PAUSE_MS_MIN, PAUSE_MS_MAX, os_seed());
    struct pb_writer w = proxy__writer(p->alloc);
    int rc = put_password(p, &w, em);
    writer_wipe(&w);
    return rc;
}

void proxy__login_close(struct proxy *p)
{
    struct login *l = p->login;
    if (l == NULL) return;
    proxy__forward_cancel(&l->call);
    buf_deinit(&l->token);
    alloc_free(p->alloc, l, sizeof *l);
    p->login = NULL;
}
