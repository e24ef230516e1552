/* JSON Web Tokens (RFC 7519) with upstream's claims: username, revision and exp. Ours also have
 * the claim history, which upstream ignores.
 *
 * One algorithm is configured, and only that one is used: the signature is verified with it before
 * any JSON is parsed, and the token's own "alg" must then agree. Any thread may sign and verify. */
#ifndef LOGIN_JWT_H
#define LOGIN_JWT_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/errmsg.h"

/* Of a token, and of a key file. */
enum { LOGIN_JWT_BYTES_MAX = 64 * 1024 };

struct login_claims {
    uint64_t revision;
    uint64_t lineage;     /* the claim history, below 2^53; 0 if the token has none */
    int64_t not_before_s; /* Unix time; INT64_MIN if the token has none */
    int64_t expires_s;    /* Unix time; INT64_MAX if the token has none */
};

/* The contents of the key files; either may be empty. For HS256 and its kin the private key is the
 * shared secret. Other keys are PEM, and a public key may be a certificate. */
struct login_jwt_keys {
    struct bytes private_key;
    struct bytes public_key;
};

struct login_jwt;

bool login_jwt_method_known(struct bytes method);

/* Gives a signer and verifier for a known method. Copies the keys. `alloc` must be usable from any
 * thread. Errors: E_NOMEM; E_CONFIG a key is missing, malformed or of another kind, or the two do
 * not match (`em` says which). */
int login_jwt_new(const struct alloc *alloc, struct bytes method, const struct login_jwt_keys *keys,
                  struct login_jwt **out, struct errmsg *em);
/* NULL is allowed. */
void login_jwt_free(struct login_jwt *j);

/* Replaces the keys. Errors: as login_jwt_new(); the old keys then stay. */
int login_jwt_set_keys(struct login_jwt *j, const struct login_jwt_keys *keys, struct errmsg *em);

/* Returns a number that changes with the keys, for callers that remember verified tokens. */
uint64_t login_jwt_generation(const struct login_jwt *j);

/* Returns false if there is no private key, or if OpenSSL refuses to sign with it. */
bool login_jwt_can_sign(struct login_jwt *j);

/* Appends a token; `not_before_s` is not written. Errors: E_UNSUPPORTED the key cannot sign;
 * E_NOMEM, E_TOOBIG. */
int login_jwt_sign(struct login_jwt *j, struct bytes user, const struct login_claims *claims,
                   struct buf *out);

/* Verifies signature and form, appends the user's name to `user` and fills `out`. The caller checks
 * the times with login_claims_hold(). Errors: E_INVALID_AUTH_TOKEN, E_NOMEM. */
int login_jwt_verify(struct login_jwt *j, struct bytes token, struct buf *user,
                     struct login_claims *out);

static inline bool login_claims_hold(const struct login_claims *c, int64_t now_s)
{
    return c->not_before_s <= now_s && now_s < c->expires_s;
}

#endif
