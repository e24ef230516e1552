/* From a call's token or certificate to its user.
 *
 * Verifying a JWT's signature costs more than serving a read, so each thread remembers the tokens
 * that it verified last. Their times are still checked at every use. */
#include "rpc/rpc_int.h"

#include <sodium.h>

#include "base/map.h"
#include "health/lineage.h"
#include "rpc/rpc_http.h"
#include "rpc/transport/local.h"

enum {
    JWT_CACHE_SLOTS = 1024,
    JWT_CACHED_BYTES_MAX = 4096, /* longer tokens are verified every time */
    NAME_BYTES_MAX = 64 * 1024 * 1024
};

struct cached_jwt {
    uint64_t generation; /* of the keys that verified it */
    struct login_claims claims;
    size_t token_len;
    size_t user_len;
    uint8_t text[]; /* the token, then the user */
};

struct rpc_jwt_cache {
    struct cached_jwt *slots[JWT_CACHE_SLOTS];
};

static void forget(struct rpc_thread *t, struct cached_jwt *e)
{
    if (e == NULL) return;
    sodium_memzero(e->text, e->token_len);
    alloc_free(t->alloc, e, sizeof *e + e->token_len + e->user_len);
}

void rpc__auth_deinit(struct rpc_thread *t)
{
    auth_unref(t->auth.version);
    for (size_t i = 0; t->auth.jwts != NULL && i < JWT_CACHE_SLOTS; i++) {
        forget(t, t->auth.jwts->slots[i]);
    }
    alloc_free(t->alloc, t->auth.jwts, sizeof *t->auth.jwts);
}

int64_t rpc__wall_ns(const struct rpc_thread *t)
{
    return t->member->clock->wall_ns(t->member->clock->arg);
}

/* Without memory the token is not remembered. */
static void remember(struct rpc_thread *t, struct cached_jwt **slot, const struct cached_jwt *head,
                     struct bytes token, struct bytes user)
{
    if (token.len > JWT_CACHED_BYTES_MAX || user.len == 0) return;
    struct cached_jwt *e = alloc_new(t->alloc, sizeof *e + token.len + user.len);
    if (e == NULL) return;
    *e = *head;
    e->token_len = token.len;
    e->user_len = user.len;
    memcpy(e->text, token.data, token.len);
    memcpy(e->text + token.len, user.data, user.len);
    forget(t, *slot);
    *slot = e;
}

uint64_t rpc__jwt_lineage(const struct rpc_member *m)
{
    enum { DROPPED_BITS = 11 }; /* a number in JSON is exact up to 53 bits */
    return m->node == NULL ? 0
                           : health_lineage_id(health_lineage(&m->node->health)) >> DROPPED_BITS;
}

bool rpc__only_reports(const struct rpc_call *c)
{
    return c->method->handle == rpc__status || c->method->handle == rpc__member_list;
}

/* After a restore, the auth revisions repeat with other users and passwords. Such a token counts as
 * invalid, not as old, because some clients log in again only at that error. */
static bool is_of_other_lineage(const struct rpc_call *c, const struct login_claims *claims)
{
    const uint64_t own = rpc__jwt_lineage(c->t->member);
    return claims->lineage != 0 && own != 0 && claims->lineage != own && !rpc__only_reports(c);
}

/* Checks of keys refuse every JWT of an earlier revision, but checks of roles, here and in apply,
 * ignore the revision. A JWT that is ahead of a member that has caught up is from before a restore,
 * and no change of a password would outdate it. */
static int check_revision(struct rpc_call *c)
{
    const struct auth *version = c->t->auth.version;
    struct auth_caller *who = &c->id.who;
    const uint64_t current = auth_revision(version);
    if (who->revision >= current)
        return who->revision > current && c->id.caught_up ? E_AUTH_OLD_REVISION : 0;
    if (who->revision == 0) return E_USER_EMPTY;
    who->user = buf_bytes(&c->id.name);
    if (!auth_login_holds(version, who)) return E_AUTH_OLD_REVISION;
    if (c->id.for_watch) who->revision = current;
    return 0;
}

static int resolve_jwt(struct rpc_call *c, struct bytes token)
{
    struct rpc_thread *t = c->t;
    struct login_jwt *jwt = t->member->auth->jwt;
    if (t->auth.jwts == NULL) t->auth.jwts = alloc_zero(t->alloc, sizeof *t->auth.jwts);
    if (t->auth.jwts == NULL) return E_NOMEM;
    struct cached_jwt **slot = &t->auth.jwts->slots[map_hash_bytes(0, token) % JWT_CACHE_SLOTS];
    const struct cached_jwt *e = *slot;
    struct cached_jwt found = {.generation = login_jwt_generation(jwt)};
    int rc;
    if (e != NULL && e->generation == found.generation && e->token_len == token.len &&
        sodium_memcmp(e->text, token.data, token.len) == 0) {
        found.claims = e->claims;
        rc = buf_put(&c->id.name, e->text + e->token_len, e->user_len);
    } else {
        rc = login_jwt_verify(jwt, token, &c->id.name, &found.claims);
        if (rc == 0) remember(t, slot, &found, token, buf_bytes(&c->id.name));
    }
    if (rc < 0) return rc;
    c->id.who.revision = found.claims.revision;
    int64_t now_s = rpc__wall_ns(t) / 1000000000;
    const bool valid = login_claims_hold(&found.claims, now_s) &&
                       !is_of_other_lineage(c, &found.claims);
    return valid ? check_revision(c) : E_INVALID_AUTH_TOKEN;
}

static int resolve_simple(struct rpc_call *c, struct bytes token)
{
    const struct rpc_member *m = c->t->member;
    struct bytes prefix;
    uint64_t index;
    if (!auth_token_split(token, &prefix, &index)) return E_INVALID_AUTH_TOKEN;
    int rc = auth_live_use_token(m->auth->live, index, prefix, rpc__now(c->t), &c->id.name);
    if (rc != E_INVALID_AUTH_TOKEN) return rc;
    /* The login is the entry after `index`. It may have been applied since the lookup. */
    struct rpc_status status;
    m->status(m->arg, &status);
    c->id.token_pending = index >= status.applied;
    return auth_live_use_token(m->auth->live, index, prefix, rpc__now(c->t), &c->id.name);
}

static bool is_local(struct bytes token)
{
    struct bytes prefix;
    uint64_t index;
    return auth_token_split(token, &prefix, &index) && (index & RPC_LOCAL_TOKEN_BIT) != 0;
}

static int resolve_token(struct rpc_call *c)
{
    struct bytes token = c->token;
    const struct bytes scheme = bytes_str("Bearer ");
    if (token.len >= scheme.len && memcmp(token.data, scheme.data, scheme.len) == 0) {
        token = bytes_of(token.data + scheme.len, token.len - scheme.len);
    }
    switch (c->t->member->auth->token_kind) {
    case LOGIN_TOKEN_SIMPLE: return resolve_simple(c, token);
    case LOGIN_TOKEN_JWT: return is_local(token) ? resolve_simple(c, token) : resolve_jwt(c, token);
    case LOGIN_TOKEN_NONE: break;
    }
    return E_INVALID_AUTH_TOKEN;
}

bool rpc__login_holds(const struct rpc_thread *t, const struct rpc_login *login)
{
    const struct auth_caller who = {buf_bytes(&login->user), login->revision};
    return login->admitted && auth_login_holds(t->auth.version, &who);
}

static int resolve_login(struct rpc_call *c)
{
    struct rpc_login *login = c->call != NULL ? c->id.login : NULL;
    if (login != NULL && rpc__login_holds(c->t, login))
        return buf_put_bytes(&c->id.name, buf_bytes(&login->user));
    const int rc = resolve_token(c);
    if (rc < 0 || login == NULL) return rc;
    buf_reset(&login->user);
    login->revision = c->id.who.revision;
    return buf_put_bytes(&login->user, buf_bytes(&c->id.name));
}

/* Tokens are ignored while authentication is disabled; a CommonName is not, as upstream has it.
 * A verified certificate without one is a caller that has a revision, and no name or rights. */
static int resolve(struct rpc_call *c)
{
    const struct auth *version = c->t->auth.version;
    bool has_token = auth_enabled(version) && c->token.data != NULL;
    struct bytes name = has_token ? BYTES_EMPTY : rpc__common_name(c);
    c->id.who = (struct auth_caller){.revision = 0};
    if (!has_token && name.data == NULL) return 0;
    if (c->id.name.alloc == NULL) buf_init(&c->id.name, c->t->alloc, NAME_BYTES_MAX);
    buf_reset(&c->id.name);
    c->id.who.revision = c->id.checked_at != 0 ? c->id.checked_at : auth_revision(version);
    int rc = has_token ? resolve_login(c) : buf_put_bytes(&c->id.name, name);
    c->id.who.user = buf_bytes(&c->id.name);
    /* The log of denials names the user of a genuine token. */
    if (rc < 0 && rc != E_AUTH_OLD_REVISION) c->id.who = (struct auth_caller){.revision = 0};
    return rc;
}

bool rpc_http_auth_enabled(struct rpc_thread *t)
{
    if (t->member->auth == NULL) return false;
    t->auth.version_count += auth_live_refresh(t->member->auth->live, &t->auth.version);
    return auth_enabled(t->auth.version);
}

int rpc__identify(struct rpc_call *c)
{
    struct rpc_auth_thread *a = &c->t->auth;
    if (c->t->member->auth == NULL) return 0;
    a->version_count += auth_live_refresh(c->t->member->auth->live, &a->version);
    if (c->method->rule == RPC_RULE_ANYONE) return 0;
    if (c->id.version != a->version_count || c->method->kind == GRPC_BIDI) {
        c->id.version = a->version_count;
        c->id.error = resolve(c);
    }
    return c->id.error;
}
