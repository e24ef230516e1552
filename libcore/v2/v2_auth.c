/* HTTP Basic credentials of v3 users, and their rights on paths.
 *
 * A password is verified by an Authenticate call, so on a thread of the login pool. Clients send it
 * with every request, so each io thread remembers a keyed digest of the credentials that passed.
 * The digest covers the user's stored hash, and stops matching when the password changes. This
 * member may lag, so each call carries the auth revision at which the digest has matched. */
#include <sodium.h>
#include <strings.h>

#include "base/endian.h"
#include "base/text.h"
#include "pb/wire.h"
#include "rpc/auth/auth.h"
#include "v2/v2_int.h"

enum { CREDENTIALS_BYTES_MAX = 4096, LOGIN_NAME = 1, LOGIN_PASSWORD = 2 };

static const struct auth *newest(struct v2 *v)
{
    (void)auth_live_refresh(v->opts.member->auth->live, &v->auth);
    return v->auth;
}

/* --- rights ----------------------------------------------------------------------------------- */

static bool may(struct v2_exchange *x, enum auth_right right, struct bytes key, struct bytes end)
{
    const struct auth *a = newest(x->v);
    const struct auth_caller who = {x->user, auth_revision(a)};
    if (x->user.len == 0) return !auth_enabled(a);
    const struct auth_user *u = auth_user_find(a, x->user);
    if (auth_enabled(a) && u != NULL && u->password_revision > x->auth_revision) return false;
    return auth_check_range(a, &who, right, key, end) == 0;
}

bool v2__may(struct v2_exchange *x, enum auth_right right, struct bytes path)
{
    struct v2_key key;
    return may(x, right, v2_key(&key, V2_KEY_NAME, path), BYTES_EMPTY);
}

bool v2__may_below(struct v2_exchange *x, enum auth_right right, struct bytes path)
{
    struct v2_key key;
    struct v2_key end;
    return may(x, right, v2_key(&key, V2_KEY_SUBTREE, path),
               v2_key(&end, V2_KEY_SUBTREE_END, path));
}

/* --- credentials ------------------------------------------------------------------------------ */

/* Appends "USER:PASSWORD" to `text` and splits it. Returns false without valid credentials. */
static bool read_basic(const struct v2_exchange *x, struct buf *text, struct bytes *user,
                       struct bytes *password)
{
    static const char SCHEME[] = "Basic ";
    const size_t skip = sizeof SCHEME - 1;
    const struct bytes header = http1_request_get(x->req, "Authorization");
    if (header.len <= skip || strncasecmp((const char *)header.data, SCHEME, skip) != 0 ||
        text_get_base64(text, bytes_of(header.data + skip, header.len - skip)) < 0 ||
        text->len == 0) {
        return false;
    }
    const uint8_t *colon = memchr(text->data, ':', text->len);
    if (colon == NULL || colon == text->data) return false;
    *user = bytes_of(text->data, (size_t)(colon - text->data));
    *password = bytes_of(colon + 1, text->len - user->len - 1);
    /* The login would read both only up to a NUL. */
    return memchr(text->data, 0, text->len) == NULL && pb_utf8_valid(buf_bytes(text));
}

static void compute_digest(const struct v2_exchange *x, uint8_t out[V2_DIGEST_BYTES])
{
    const struct auth_user *user = auth_user_find(newest(x->v), x->user);
    const struct bytes header = http1_request_get(x->req, "Authorization");
    crypto_generichash_state state;
    (void)crypto_generichash_init(&state, x->v->login_key, V2_DIGEST_BYTES, V2_DIGEST_BYTES);
    (void)crypto_generichash_update(&state, header.data, header.len);
    (void)crypto_generichash_update(&state, (const uint8_t *)"\n", 1);
    if (user != NULL && !user->no_password && user->hash.len > 0) {
        (void)crypto_generichash_update(&state, user->hash.data, user->hash.len);
    }
    (void)crypto_generichash_final(&state, out, V2_DIGEST_BYTES);
}

static uint8_t *slot_of(const struct v2_exchange *x)
{
    return x->v->logins[endian_load_be64(x->digest) % V2_LOGINS_MAX];
}

/* `x->v->auth` is the version that the digest was computed from. */
static void serve_as_user(struct v2_exchange *x)
{
    x->auth_revision = auth_revision(x->v->auth);
    x->serve(x);
}

static void on_logged_in(struct v2_exchange *x, const void *response)
{
    uint8_t digest[V2_DIGEST_BYTES];
    compute_digest(x, digest);
    /* If the stored hash has changed meanwhile, it is unknown which one was verified. */
    if (memcmp(digest, x->digest, sizeof digest) != 0) {
        v2__retry(x);
        return;
    }
    memcpy(slot_of(x), digest, sizeof digest);
    x->on_failure = NULL;
    v2__call_close(&x->call);
    serve_as_user(x);
}

static void on_login_failed(struct v2_exchange *x, int rc)
{
    if (rc == E_AUTH_NOT_ENABLED) {
        v2__retry(x);
    } else {
        v2__reply_failure(x, rc);
    }
}

static void log_in(struct v2_exchange *x, struct bytes password)
{
    /* Apply does not check who changes the members, so that takes a linearizable login. */
    const bool changes_members = x->serve == v2__serve_members && !v2__method_is(x, "GET");
    compute_digest(x, x->digest);
    if (!changes_members && sodium_memcmp(slot_of(x), x->digest, V2_DIGEST_BYTES) == 0) {
        serve_as_user(x);
        return;
    }
    struct buf *request = &x->v->message;
    buf_reset(request);
    int rc = pb_put_bytes(request, LOGIN_NAME, x->user);
    if (rc == 0) rc = pb_put_bytes(request, LOGIN_PASSWORD, password);
    x->on_failure = on_login_failed;
    v2__send(x, V2_RPC_AUTHENTICATE, rc, on_logged_in);
}

void v2__authenticate(struct v2_exchange *x)
{
    x->user = BYTES_EMPTY;
    x->on_failure = NULL;
    const int rc = v2__admit(x);
    if (rc < 0) {
        v2__reply_failure(x, rc);
        return;
    }
    if (!auth_enabled(newest(x->v))) {
        x->serve(x);
        return;
    }
    struct bytes user = BYTES_EMPTY;
    struct bytes password = BYTES_EMPTY;
    struct buf text;
    buf_init(&text, x->v->pool, CREDENTIALS_BYTES_MAX);
    if (read_basic(x, &text, &user, &password)) x->user = arena_copy(&x->arena, user);
    if (x->user.data != NULL) {
        log_in(x, password);
    } else {
        v2__reply_failure(x, E_USER_EMPTY);
    }
    if (text.len > 0) sodium_memzero(text.data, text.len);
    buf_deinit(&text);
}
