/* Authentication as the flags configure it. */
#include "server/server_int.h"

#include <sodium.h>
#include <stdio.h>

#include "base/err.h"
#include "login/clear_password.h"
#include "os/file_util.h"
#include "os/proc.h"

#define NS_PER_S INT64_C(1000000000)
/* A longer --auth-token-ttl is as good as for ever, and would overflow. */
#define TOKEN_TTL_S_MAX (100 * 365 * 86400ULL)
enum { TOKEN_TTL_S_DEFAULT = 300 };

/* Reserves the whole limit first, so that no reallocation leaves a copy of the key behind. */
static int read_key(struct server *s, const char *path, struct buf *out, struct errmsg *em)
{
    buf_init(out, s->alloc, LOGIN_JWT_BYTES_MAX);
    if (path[0] == '\0') return 0;
    int rc = buf_reserve(out, LOGIN_JWT_BYTES_MAX);
    return rc < 0 ? rc : file_read_all(s->disk, path, out, em);
}

static int load_keys(void *arg, struct errmsg *em)
{
    struct server *s = arg;
    struct server_auth *a = &s->auth;
    struct buf private_key = BUF_EMPTY;
    struct buf public_key = BUF_EMPTY;
    int rc = read_key(s, a->private_key_path, &private_key, em);
    if (rc == 0) rc = read_key(s, a->public_key_path, &public_key, em);
    const struct login_jwt_keys keys = {buf_bytes(&private_key), buf_bytes(&public_key)};
    if (rc == 0) {
        rc = a->shared.jwt == NULL
                 ? login_jwt_new(s->alloc, a->options.sign_method, &keys, &a->shared.jwt, em)
                 : login_jwt_set_keys(a->shared.jwt, &keys, em);
    }
    if (rc == 0 && private_key.len == 0 && a->private_key_path[0] != '\0') {
        LOG(s->log, LOG_WARN, "the JWT private key is empty, so logins at this member will fail",
            LOGF_STR("file", a->private_key_path));
    }
    if (rc == 0 && private_key.len > 0 && !login_jwt_can_sign(a->shared.jwt)) {
        LOG(s->log, LOG_WARN, "the JWT private key cannot sign, so logins at this member will fail",
            LOGF_STR("file", a->private_key_path),
            LOGF_STR("advice", "use a longer key or another sign-method; FIPS mode needs a secret "
                               "of 14 bytes, or RSA with 2048 bits"));
    }
    if (private_key.len > 0) sodium_memzero(private_key.data, private_key.len);
    buf_deinit(&private_key);
    buf_deinit(&public_key);
    return rc;
}

static void set_path(char out[PATH_MAX], struct bytes path)
{
    if (path.len > 0) (void)snprintf(out, PATH_MAX, "%.*s", (int)path.len, (const char *)path.data);
}

/* Loads the keys now, and again whenever their files change. */
static int watch_keys(struct server *s, struct errmsg *em)
{
    struct server_auth *a = &s->auth;
    set_path(a->private_key_path, a->options.private_key_path);
    set_path(a->public_key_path, a->options.public_key_path);
    const struct reloader_group group = {
        "JWT keys", {a->private_key_path, a->public_key_path}, load_keys, NULL, s};
    int rc = reloader_add(s->net.tls.reloader, &group, em);
    if (rc < 0) errmsg_prefix(em, "--auth-token");
    return rc;
}

static int64_t simple_ttl_ns(const struct server *s)
{
    uint64_t ttl_s = s->config->auth_token_ttl;
    if (s->auth.options.kind == LOGIN_TOKEN_NONE) return 0; /* beside JWTs: for local logins */
    if (ttl_s == 0) ttl_s = TOKEN_TTL_S_DEFAULT;
    return (int64_t)(ttl_s < TOKEN_TTL_S_MAX ? ttl_s : TOKEN_TTL_S_MAX) * NS_PER_S;
}

static int read_flags(struct server *s, struct errmsg *em)
{
    const struct config *c = s->config;
    struct server_auth *a = &s->auth;
    int rc = login_options_parse(c->auth_token, &a->options, em);
    if (rc < 0) return rc;
    bool argon2id = strcmp(c->auth_password_hash, "argon2id") == 0;
    if (!argon2id && strcmp(c->auth_password_hash, "bcrypt") != 0) {
        errmsg_set(em, "--auth-password-hash: unknown algorithm \"%s\"; use bcrypt or argon2id",
                   c->auth_password_hash);
        return E_CONFIG;
    }
    bool cost_valid = c->bcrypt_cost >= LOGIN_BCRYPT_COST_MIN &&
                      c->bcrypt_cost <= LOGIN_BCRYPT_COST_MAX;
    a->shared.hash.argon2id = argon2id;
    a->shared.hash.bcrypt_cost = cost_valid ? (unsigned)c->bcrypt_cost : LOGIN_BCRYPT_COST_DEFAULT;
    a->shared.token_kind = a->options.kind;
    a->shared.jwt_ttl_ns = a->options.ttl_ns;
    if (a->options.unknown.len > 0) {
        LOG(s->log, LOG_WARN, "unknown JWT options", LOGF_STR("auth-token", c->auth_token));
    }
    return 0;
}

static int hash_as_34(void *arg, struct bytes password, struct buf *hash_base64)
{
    const struct server_auth *a = arg;
    return login_hash_as_34(a->shared.hash.bcrypt_cost, password, hash_base64);
}

int server__auth_start(struct server *s, struct errmsg *em)
{
    struct server_auth *a = &s->auth;
    os_rwlock_init(&a->lock);
    a->started = true;
    int rc = read_flags(s, em);
    if (rc == 0 && a->options.kind == LOGIN_TOKEN_JWT) rc = watch_keys(s, em);
    a->token_ttl_ns = simple_ttl_ns(s);
    a->start_ns = (int64_t)s->clock.mono_ns(s->clock.arg);
    const struct auth_live_opts live = {.alloc = s->alloc,
                                        .lock = &a->lock.face,
                                        .token_ttl_ns = a->token_ttl_ns,
                                        .compare = sodium_memcmp,
                                        .wipe = sodium_memzero,
                                        .hash = hash_as_34,
                                        .hash_arg = a};
    if (rc == 0) rc = auth_live_new(&live, &a->shared.live);
    if (rc == 0) auth_live_set_current(a->shared.live, INT64_MIN);
    /* Logins never take more than half of the processors. */
    unsigned threads = proc_cpu_count() / 2;
    return rc < 0 ? rc : login_pool_new(s->alloc, threads > 0 ? threads : 1, &a->shared.pool);
}

void server__auth_join(struct server *s)
{
    login_pool_free(s->auth.shared.pool);
    s->auth.shared.pool = NULL;
}

void server__auth_stop(struct server *s)
{
    struct server_auth *a = &s->auth;
    if (!a->started) return;
    server__auth_join(s);
    login_jwt_free(a->shared.jwt);
    auth_live_free(a->shared.live);
    os_rwlock_deinit(&a->lock);
    *a = (struct server_auth){.started = false};
}

uint64_t server__auth_revision(const struct server *s)
{
    struct auth *version = auth_live_get(s->auth.shared.live);
    uint64_t revision = auth_revision(version);
    auth_unref(version);
    return revision;
}
