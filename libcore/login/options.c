/* The parser of --auth-token. */
#include "login/options.h"

#include "base/err.h"
#include "base/text.h"
#include "login/jwt.h"

#define JWT_TTL_DEFAULT_NS (300 * INT64_C(1000000000))

/* Returns where the option's value goes, or NULL for an unknown option. */
static struct bytes *value_of(struct login_options *o, struct bytes *ttl, struct bytes name)
{
    if (bytes_eq(name, bytes_str("sign-method"))) return &o->sign_method;
    if (bytes_eq(name, bytes_str("pub-key"))) return &o->public_key_path;
    if (bytes_eq(name, bytes_str("priv-key"))) return &o->private_key_path;
    return bytes_eq(name, bytes_str("ttl")) ? ttl : NULL;
}

static int set_option(struct login_options *o, struct bytes *ttl, const char *pair, size_t len,
                      struct errmsg *em)
{
    struct bytes name = bytes_of(pair, strcspn(pair, ",="));
    if (name.len == len || memchr(pair + name.len + 1, '=', len - name.len - 1) != NULL) {
        errmsg_set(em, "option \"%.*s\" is not of the form NAME=VALUE", (int)len, pair);
        return E_CONFIG;
    }
    struct bytes *value = value_of(o, ttl, name);
    if (value == NULL) {
        o->unknown = name;
    } else if (value->data == NULL) {
        *value = bytes_of(pair + name.len + 1, len - name.len - 1);
    } else {
        errmsg_set(em, "option \"%.*s\" is given twice", (int)name.len, pair);
        return E_CONFIG;
    }
    return 0;
}

static int check_jwt(struct login_options *o, struct bytes ttl, struct errmsg *em)
{
    if (ttl.len > 0 && text_parse_duration(ttl, &o->ttl_ns, em) < 0) return E_CONFIG;
    if (login_jwt_method_known(o->sign_method)) return 0;
    errmsg_set(em, "sign-method must be one of HS256, HS384, HS512, RS256, RS384, RS512, PS256, "
                   "PS384, PS512, ES256, ES384, ES512 and EdDSA");
    return E_CONFIG;
}

static int parse(const char *text, struct login_options *o, struct errmsg *em)
{
    struct bytes kind = bytes_of(text, strcspn(text, ","));
    struct bytes ttl = BYTES_EMPTY;
    for (const char *at = text + kind.len; *at == ',';) {
        size_t len = strcspn(++at, ",");
        if (set_option(o, &ttl, at, len, em) < 0) return E_CONFIG;
        at += len;
    }
    if (bytes_eq(kind, bytes_str("jwt"))) {
        o->kind = LOGIN_TOKEN_JWT;
        return check_jwt(o, ttl, em);
    }
    o->kind = kind.len == 0 ? LOGIN_TOKEN_NONE : LOGIN_TOKEN_SIMPLE;
    if (kind.len == 0 || bytes_eq(kind, bytes_str("simple"))) return 0;
    errmsg_set(em, "unknown token type \"%.*s\"; use simple or jwt", (int)kind.len, text);
    return E_CONFIG;
}

int login_options_parse(const char *text, struct login_options *out, struct errmsg *em)
{
    struct login_options o = {.ttl_ns = JWT_TTL_DEFAULT_NS};
    int rc = parse(text, &o, em);
    if (rc == 0) *out = o;
    if (rc < 0) errmsg_prefix(em, "--auth-token: auth: invalid auth options");
    return rc;
}
