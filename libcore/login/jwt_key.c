/* Keys and signatures of JWTs. */
#include "login/jwt_int.h"

#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>
#include <sodium.h>

#include "base/err.h"
#include "base/pem.h"
#include "os/heap.h"

/* Go's crypto/rsa refuses shorter keys, so upstream members could not verify the tokens. */
enum { RSA_BITS_MIN = 1024 };

static const struct login__method METHODS[] = {
    {"HS256", "SHA256", "HMAC", LOGIN__HMAC, 0},  {"HS384", "SHA384", "HMAC", LOGIN__HMAC, 0},
    {"HS512", "SHA512", "HMAC", LOGIN__HMAC, 0},  {"RS256", "SHA256", "RSA", LOGIN__RSA, 0},
    {"RS384", "SHA384", "RSA", LOGIN__RSA, 0},    {"RS512", "SHA512", "RSA", LOGIN__RSA, 0},
    {"PS256", "SHA256", "RSA", LOGIN__PSS, 0},    {"PS384", "SHA384", "RSA", LOGIN__PSS, 0},
    {"PS512", "SHA512", "RSA", LOGIN__PSS, 0},    {"ES256", "SHA256", "EC", LOGIN__ECDSA, 256},
    {"ES384", "SHA384", "EC", LOGIN__ECDSA, 384}, {"ES512", "SHA512", "EC", LOGIN__ECDSA, 521},
    {"EdDSA", NULL, "ED25519", LOGIN__EDDSA, 0},
};

const struct login__method *login__method_find(struct bytes name)
{
    for (size_t i = 0; i < sizeof METHODS / sizeof *METHODS; i++) {
        if (bytes_eq(name, bytes_str(METHODS[i].name))) return &METHODS[i];
    }
    return NULL;
}

/* ---- keys ---- */

static EVP_PKEY *decode_private(struct bytes der)
{
    return d2i_AutoPrivateKey(NULL, &der.data, (long)der.len);
}

/* Takes a certificate, a SubjectPublicKeyInfo or an RSA key of PKCS#1. */
static EVP_PKEY *decode_public(struct bytes der)
{
    const uint8_t *starts[] = {der.data, der.data, der.data};
    X509 *certificate = d2i_X509(NULL, &starts[0], (long)der.len);
    EVP_PKEY *key = certificate != NULL ? X509_get_pubkey(certificate)
                                        : d2i_PUBKEY(NULL, &starts[1], (long)der.len);
    X509_free(certificate);
    return key != NULL ? key : d2i_PublicKey(EVP_PKEY_RSA, NULL, &starts[2], (long)der.len);
}

/* Gives the key of the first block that has one, or NULL. As in upstream, labels do not matter. */
static EVP_PKEY *read_key(struct bytes pem, EVP_PKEY *(*decode)(struct bytes der))
{
    struct buf der;
    struct pem_item item;
    EVP_PKEY *key = NULL;
    buf_init(&der, &os_heap, 2 * pem.len);
    struct pem_reader reader = pem_reader_of(pem, &der);
    bool reserved = pem.len > 0 && buf_reserve(&der, pem.len) == 0;
    while (reserved && key == NULL && pem_next(&reader, &item) == 1) {
        if (item.form != PEM_FORM_DER && item.der.len > 0) key = decode(item.der);
    }
    if (reserved) sodium_memzero(der.data, pem.len);
    buf_deinit(&der);
    return key;
}

/* Adds what a file is that has no key of the wanted kind. */
static void explain_file(struct bytes content, const EVP_PKEY *key, struct errmsg *em)
{
    const char *kind = key == NULL ? pem_explain(content) : NULL;
    if (kind == NULL || em == NULL) return;
    const struct errmsg start = *em;
    errmsg_set(em, "%s: it is %s", start.text, kind);
}

static bool suits(const struct login__method *m, const EVP_PKEY *key)
{
    if (key == NULL || !EVP_PKEY_is_a(key, m->key_type)) return false;
    if (m->family == LOGIN__ECDSA) return EVP_PKEY_get_bits(key) == m->curve_bits;
    return m->family == LOGIN__EDDSA || (EVP_PKEY_get_bits(key) >= RSA_BITS_MIN &&
                                         EVP_PKEY_get_size(key) <= LOGIN__SIGNATURE_BYTES_MAX);
}

static int load_pair(const struct login__method *m, const struct login_jwt_keys *keys,
                     EVP_PKEY **out, struct errmsg *em)
{
    bool has_private = keys->private_key.len > 0;
    bool has_public = keys->public_key.len > 0;
    EVP_PKEY *private_key = read_key(keys->private_key, decode_private);
    EVP_PKEY *public_key = read_key(keys->public_key, decode_public);
    int rc = E_CONFIG;
    if (has_private && !suits(m, private_key)) {
        errmsg_set(em, "priv-key is not an unencrypted PEM private key for %s", m->name);
        explain_file(keys->private_key, private_key, em);
    } else if (has_public && !suits(m, public_key)) {
        errmsg_set(em, "pub-key is not a PEM public key or certificate for %s", m->name);
        explain_file(keys->public_key, public_key, em);
    } else if (has_private && has_public && EVP_PKEY_eq(private_key, public_key) != 1) {
        errmsg_set(em, "auth: public and private keys don't match");
    } else {
        *out = has_private ? private_key : public_key;
        rc = EVP_PKEY_up_ref(*out) == 1 ? 0 : E_NOMEM;
    }
    EVP_PKEY_free(private_key);
    EVP_PKEY_free(public_key);
    return rc;
}

/* OpenSSL checks a key's length against its policy and the padding only when it signs. */
static bool signs_a_trial(const struct login__key *k)
{
    struct login__signature signature;
    return login__sign(k, bytes_str("trial"), &signature);
}

int login__key_load(const struct login__method *m, const struct login_jwt_keys *keys,
                    struct login__key *out, struct errmsg *em)
{
    struct bytes secret = keys->private_key;
    struct login__key k = {.method = m, .can_sign = secret.len > 0};
    if (!k.can_sign && (m->family == LOGIN__HMAC || keys->public_key.len == 0)) {
        errmsg_set(em, "auth: missing key data; name a file that is not empty with priv-key=");
        return E_CONFIG;
    }
    int rc = 0;
    if (m->family == LOGIN__HMAC) {
        k.pkey = EVP_PKEY_new_raw_private_key(EVP_PKEY_HMAC, NULL, secret.data, secret.len);
        if (k.pkey == NULL) rc = E_NOMEM;
    } else {
        rc = load_pair(m, keys, &k.pkey, em);
    }
    if (rc == 0 && k.can_sign) k.can_sign = signs_a_trial(&k);
    ERR_clear_error();
    if (rc == 0) *out = k;
    return rc;
}

/* ---- signatures ---- */

/* A JWT holds an ECDSA signature as two numbers of this many bytes each; OpenSSL wants DER. */
static int number_bytes(const struct login__key *k)
{
    return (k->method->curve_bits + 7) / 8;
}

static bool ecdsa_from_der(const struct login__key *k, struct login__signature *s)
{
    const uint8_t *at = s->data;
    int n = number_bytes(k);
    ECDSA_SIG *pair = d2i_ECDSA_SIG(NULL, &at, (long)s->len);
    bool ok = pair != NULL && BN_bn2binpad(ECDSA_SIG_get0_r(pair), s->data, n) == n &&
              BN_bn2binpad(ECDSA_SIG_get0_s(pair), s->data + n, n) == n;
    s->len = 2 * (size_t)n;
    ECDSA_SIG_free(pair);
    return ok;
}

static bool ecdsa_to_der(const struct login__key *k, struct bytes raw, struct login__signature *out)
{
    int n = number_bytes(k);
    if (raw.len != 2 * (size_t)n) return false;
    ECDSA_SIG *pair = ECDSA_SIG_new();
    BIGNUM *r = BN_bin2bn(raw.data, n, NULL);
    BIGNUM *s = BN_bin2bn(raw.data + n, n, NULL);
    int len = 0;
    if (pair != NULL && ECDSA_SIG_set0(pair, r, s) == 1) {
        uint8_t *at = out->data;
        len = i2d_ECDSA_SIG(pair, &at);
    } else {
        BN_free(r);
        BN_free(s);
    }
    ECDSA_SIG_free(pair);
    out->len = len > 0 ? (size_t)len : 0;
    return len > 0;
}

static bool set_padding(const struct login__key *k, EVP_PKEY_CTX *ctx, int salt_length)
{
    return k->method->family != LOGIN__PSS ||
           (EVP_PKEY_CTX_set_rsa_padding(ctx, RSA_PKCS1_PSS_PADDING) == 1 &&
            EVP_PKEY_CTX_set_rsa_pss_saltlen(ctx, salt_length) == 1);
}

bool login__sign(const struct login__key *k, struct bytes message, struct login__signature *out)
{
    EVP_MD_CTX *md = EVP_MD_CTX_new();
    EVP_PKEY_CTX *ctx = NULL;
    out->len = sizeof out->data;
    bool ok = md != NULL &&
              EVP_DigestSignInit_ex(md, &ctx, k->method->digest, NULL, NULL, k->pkey, NULL) == 1 &&
              set_padding(k, ctx, RSA_PSS_SALTLEN_DIGEST) &&
              EVP_DigestSign(md, out->data, &out->len, message.data, message.len) == 1;
    EVP_MD_CTX_free(md);
    if (ok && k->method->family == LOGIN__ECDSA) ok = ecdsa_from_der(k, out);
    ERR_clear_error(); /* the queue belongs to the thread, and TLS reads it */
    return ok;
}

bool login__verify(const struct login__key *k, struct bytes message, struct bytes signature)
{
    struct login__signature own;
    if (k->method->family == LOGIN__HMAC) {
        return login__sign(k, message, &own) && own.len == signature.len &&
               sodium_memcmp(own.data, signature.data, own.len) == 0;
    }
    if (k->method->family == LOGIN__ECDSA) {
        if (!ecdsa_to_der(k, signature, &own)) return false;
        signature = bytes_of(own.data, own.len);
    }
    EVP_MD_CTX *md = EVP_MD_CTX_new();
    EVP_PKEY_CTX *ctx = NULL;
    bool ok = md != NULL &&
              EVP_DigestVerifyInit_ex(md, &ctx, k->method->digest, NULL, NULL, k->pkey, NULL) ==
                  1 &&
              set_padding(k, ctx, RSA_PSS_SALTLEN_AUTO) &&
              EVP_DigestVerify(md, signature.data, signature.len, message.data, message.len) == 1;
    EVP_MD_CTX_free(md);
    ERR_clear_error();
    return ok;
}
