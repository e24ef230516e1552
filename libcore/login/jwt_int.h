/* Inside of login/jwt: the signing methods of RFC 7518 and RFC 8037, on OpenSSL. */
#ifndef LOGIN_JWT_INT_H
#define LOGIN_JWT_INT_H

#include <openssl/evp.h>

#include "login/jwt.h"

/* That of a 16384-bit RSA key, the largest that OpenSSL verifies with. */
enum { LOGIN__SIGNATURE_BYTES_MAX = 2048 };

enum login__family { LOGIN__HMAC, LOGIN__RSA, LOGIN__PSS, LOGIN__ECDSA, LOGIN__EDDSA };

struct login__method {
    const char *name;
    const char *digest;   /* OpenSSL's name; NULL for EdDSA */
    const char *key_type; /* OpenSSL's name */
    enum login__family family;
    int curve_bits; /* ECDSA */
};

struct login__key {
    const struct login__method *method;
    EVP_PKEY *pkey;
    bool can_sign;
};

struct login__signature {
    uint8_t data[LOGIN__SIGNATURE_BYTES_MAX];
    size_t len;
};

/* Returns NULL for an unknown name. */
const struct login__method *login__method_find(struct bytes name);

/* Gives a key; EVP_PKEY_free() frees its `pkey`. Errors: as login_jwt_new(). */
int login__key_load(const struct login__method *m, const struct login_jwt_keys *keys,
                    struct login__key *out, struct errmsg *em);

/* Both return false when OpenSSL fails, and login__verify() also for a wrong signature. */
bool login__sign(const struct login__key *k, struct bytes message, struct login__signature *out);
bool login__verify(const struct login__key *k, struct bytes message, struct bytes signature);

#endif
