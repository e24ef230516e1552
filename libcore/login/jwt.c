/* The form of a JWT: "HEADER.CLAIMS.SIGNATURE", each part in base64url without padding. */
#include "login/jwt_int.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/json.h"
#include "base/text.h"
#include "os/rwlock.h"

#define BASE64URL sodium_base64_VARIANT_URLSAFE_NO_PADDING

/* Numbers in claims are doubles upstream; beyond this they would not convert to integers. */
#define NUMBER_MAX 9e18
enum { NUMBER_BYTES_MAX = 64 };

struct login_jwt {
    const struct alloc *alloc;
    const struct login__method *method;
    struct os_rwlock lock; /* of `key` */
    struct login__key key;
    _Atomic uint64_t generation;
};

bool login_jwt_method_known(struct bytes method)
{
    return login__method_find(method) != NULL;
}

int login_jwt_new(const struct alloc *alloc, struct bytes method, const struct login_jwt_keys *keys,
                  struct login_jwt **out, struct errmsg *em)
{
    struct login_jwt *j = alloc_zero(alloc, sizeof *j);
    if (j == NULL) return E_NOMEM;
    j->alloc = alloc;
    j->method = login__method_find(method);
    ASSERT(j->method != NULL);
    os_rwlock_init(&j->lock);
    int rc = login_jwt_set_keys(j, keys, em);
    if (rc < 0) {
        login_jwt_free(j);
        return rc;
    }
    *out = j;
    return 0;
}

void login_jwt_free(struct login_jwt *j)
{
    if (j == NULL) return;
    EVP_PKEY_free(j->key.pkey);
    os_rwlock_deinit(&j->lock);
    alloc_free(j->alloc, j, sizeof *j);
}

int login_jwt_set_keys(struct login_jwt *j, const struct login_jwt_keys *keys, struct errmsg *em)
{
    struct login__key key;
    int rc = login__key_load(j->method, keys, &key, em);
    if (rc < 0) return rc;
    j->lock.face.write(j->lock.face.arg);
    EVP_PKEY *old = j->key.pkey;
    j->key = key;
    atomic_fetch_add(&j->generation, 1);
    j->lock.face.write_done(j->lock.face.arg);
    EVP_PKEY_free(old);
    return 0;
}

uint64_t login_jwt_generation(const struct login_jwt *j)
{
    return atomic_load(&j->generation);
}

/* ---- signing ---- */

bool login_jwt_can_sign(struct login_jwt *j)
{
    j->lock.face.read(j->lock.face.arg);
    bool can_sign = j->key.can_sign;
    j->lock.face.read_done(j->lock.face.arg);
    return can_sign;
}

static int put_part(struct buf *out, const char *separator, struct bytes part)
{
    size_t room = sodium_base64_encoded_len(part.len, BASE64URL);
    int rc = buf_put_str(out, separator);
    if (rc == 0) rc = buf_reserve(out, room);
    if (rc < 0) return rc;
    out->len += strlen(
        sodium_bin2base64((char *)out->data + out->len, room, part.data, part.len, BASE64URL));
    return 0;
}

static int put_unsigned(const struct login_jwt *j, struct bytes user, const struct login_claims *c,
                        struct buf *out)
{
    struct buf json;
    buf_init(&json, j->alloc, LOGIN_JWT_BYTES_MAX / 2);
    int rc = buf_printf(&json, "{\"alg\":\"%s\",\"typ\":\"JWT\"}", j->method->name);
    if (rc == 0) rc = put_part(out, "", buf_bytes(&json));
    buf_reset(&json);
    if (rc == 0) {
        rc = buf_printf(&json,
                        "{\"exp\":%" PRId64 ",\"revision\":%" PRIu64 ",\"username\":", c->expires_s,
                        c->revision);
    }
    if (rc == 0) rc = text_put_json(&json, user);
    if (rc == 0 && c->lineage != 0) rc = buf_printf(&json, ",\"history\":%" PRIu64, c->lineage);
    if (rc == 0) rc = buf_put_u8(&json, '}');
    if (rc == 0) rc = put_part(out, ".", buf_bytes(&json));
    buf_deinit(&json);
    return rc;
}

int login_jwt_sign(struct login_jwt *j, struct bytes user, const struct login_claims *claims,
                   struct buf *out)
{
    size_t start = out->len;
    struct login__signature signature;
    int rc = put_unsigned(j, user, claims, out);
    j->lock.face.read(j->lock.face.arg);
    if (rc == 0 && !j->key.can_sign) rc = E_UNSUPPORTED;
    if (rc == 0 &&
        !login__sign(&j->key, bytes_of(out->data + start, out->len - start), &signature)) {
        rc = E_NOMEM;
    }
    j->lock.face.read_done(j->lock.face.arg);
    if (rc == 0) rc = put_part(out, ".", bytes_of(signature.data, signature.len));
    if (rc < 0) out->len = start;
    return rc;
}

/* ---- verifying: below, any error but E_NOMEM means an invalid token ---- */

/* The members of a JSON object that matter; one that is absent has the kind JSON_END. */
enum member { ALG, USERNAME, REVISION, EXP, NBF, HISTORY, MEMBERS };
static const char *const MEMBER_NAMES[MEMBERS] = {"alg", "username", "revision",
                                                  "exp", "nbf",      "history"};

struct decoder {
    struct buf json; /* the part being read */
    struct buf text; /* a string of it without its escapes */
    struct json_token found[MEMBERS];
};

static int decode_part(struct bytes part, struct buf *out)
{
    buf_reset(out);
    if (part.len == 0) return E_INVAL;
    int rc = buf_reserve(out, part.len);
    if (rc < 0) return rc;
    return sodium_base642bin(out->data, part.len, (const char *)part.data, part.len, NULL,
                             &out->len, NULL, BASE64URL) == 0
               ? 0
               : E_INVAL;
}

static int unquote(struct decoder *d, const struct json_token *t, enum json_kind kind)
{
    buf_reset(&d->text);
    return t->kind == kind ? json_unquote(t->text, &d->text) : E_INVAL;
}

static int read_member(struct decoder *d, struct json_reader *r, const struct json_token *key)
{
    struct json_token value;
    int rc = unquote(d, key, JSON_KEY);
    if (rc == 0) rc = json_next(r, &value);
    if (rc < 0) return rc;
    for (size_t i = 0; i < MEMBERS; i++) {
        if (bytes_eq(buf_bytes(&d->text), bytes_str(MEMBER_NAMES[i]))) d->found[i] = value;
    }
    return json_skip(r, &value);
}

static int read_object(struct decoder *d, struct bytes part)
{
    memset(d->found, 0, sizeof d->found);
    int rc = decode_part(part, &d->json);
    if (rc < 0) return rc;
    struct json_reader r;
    struct json_token t;
    json_init(&r, buf_bytes(&d->json));
    if (json_next(&r, &t) < 0 || t.kind != JSON_OBJECT) return E_INVAL;
    while ((rc = json_next(&r, &t)) == 0 && t.kind != JSON_OBJECT_END) {
        rc = read_member(d, &r, &t);
        if (rc < 0) return rc;
    }
    return rc < 0 ? rc : json_next(&r, &t);
}

/* Leaves `*out` as it is for an absent member. */
static int read_number(const struct json_token *t, int64_t *out)
{
    char text[NUMBER_BYTES_MAX] = "";
    if (t->kind == JSON_END) return 0;
    if (t->kind != JSON_NUMBER || t->text.len >= sizeof text) return E_INVAL;
    memcpy(text, t->text.data, t->text.len);
    double value = strtod(text, NULL);
    if (value < -NUMBER_MAX || value > NUMBER_MAX) return E_INVAL;
    *out = (int64_t)value;
    return 0;
}

/* Leaves the user's name in `d->text`. */
static int read_claims(struct decoder *d, struct bytes part, struct login_claims *out)
{
    int64_t revision = -1;
    int64_t lineage = 0;
    *out = (struct login_claims){.not_before_s = INT64_MIN, .expires_s = INT64_MAX};
    int rc = read_object(d, part);
    if (rc == 0) rc = read_number(&d->found[REVISION], &revision);
    if (rc == 0) rc = read_number(&d->found[EXP], &out->expires_s);
    if (rc == 0) rc = read_number(&d->found[NBF], &out->not_before_s);
    if (rc == 0) rc = unquote(d, &d->found[USERNAME], JSON_STRING);
    if (rc == 0) (void)read_number(&d->found[HISTORY], &lineage); /* else another issuer's claim */
    out->revision = (uint64_t)revision;
    out->lineage = (uint64_t)lineage;
    return rc == 0 && revision < 0 ? E_INVAL : rc;
}

static int decode(struct login_jwt *j, struct decoder *d, struct bytes token,
                  struct login_claims *out)
{
    const uint8_t *first = token.len == 0 ? NULL : memchr(token.data, '.', token.len);
    if (first == NULL) return E_INVAL;
    const uint8_t *last = memrchr(token.data, '.', token.len);
    if (first == last) return E_INVAL;
    struct bytes message = bytes_of(token.data, (size_t)(last - token.data));
    int rc = decode_part(bytes_of(last + 1, token.len - message.len - 1), &d->json);
    if (rc < 0) return rc;
    j->lock.face.read(j->lock.face.arg);
    bool genuine = login__verify(&j->key, message, buf_bytes(&d->json));
    j->lock.face.read_done(j->lock.face.arg);
    rc = genuine ? read_object(d, bytes_of(token.data, (size_t)(first - token.data))) : E_INVAL;
    if (rc == 0) rc = unquote(d, &d->found[ALG], JSON_STRING);
    if (rc < 0) return rc;
    if (!bytes_eq(buf_bytes(&d->text), bytes_str(j->method->name))) return E_INVAL;
    return read_claims(d, bytes_of(first + 1, (size_t)(last - first - 1)), out);
}

int login_jwt_verify(struct login_jwt *j, struct bytes token, struct buf *user,
                     struct login_claims *out)
{
    struct decoder d;
    struct login_claims claims;
    buf_init(&d.json, j->alloc, LOGIN_JWT_BYTES_MAX);
    buf_init(&d.text, j->alloc, LOGIN_JWT_BYTES_MAX);
    int rc = token.len > LOGIN_JWT_BYTES_MAX ? E_TOOBIG : decode(j, &d, token, &claims);
    if (rc == 0) rc = buf_put_bytes(user, buf_bytes(&d.text));
    if (rc == 0) *out = claims;
    buf_deinit(&d.json);
    buf_deinit(&d.text);
    return rc == 0 || rc == E_NOMEM ? rc : E_INVALID_AUTH_TOKEN;
}
