/* JSON Web Tokens. No input is a valid token by itself. To get past the signature, the input is
 * also split at its first newline into header and claims, and signed with the right key; what is
 * then accepted must survive being signed and verified again. The input is also taken as the
 * password hash that a client sends.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <sodium.h>

#include "base/assert.h"
#include "base/err.h"
#include "login/jwt.h"
#include "login/password.h"
#include "os/heap.h"

#define BASE64URL sodium_base64_VARIANT_URLSAFE_NO_PADDING

static const uint8_t SECRET[crypto_auth_hmacsha256_KEYBYTES] = "the secret of the fuzz target";

/* The public keys of RFC 8410, section 10.1, and RFC 6979, appendix A.2.5. */
static const char *const PUBLIC_KEYS[][2] = {
    {"EdDSA", "-----BEGIN PUBLIC KEY-----\n"
              "MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n"
              "-----END PUBLIC KEY-----\n"},
    {"ES256", "-----BEGIN PUBLIC KEY-----\n"
              "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEYP7UuiVanTHJYet0xjVtaMBJuJI7\n"
              "Yfps5mliLmDyn7Z5A/4QCLi8maQa6elWKLxk8vGyDC1+n1F3o8KU1EYimQ==\n"
              "-----END PUBLIC KEY-----\n"},
};

/* The first is HS256. They are kept from one input to the next. */
static struct login_jwt *verifiers[3];

static void set_up(void)
{
    struct login_jwt_keys keys = {.private_key = bytes_of(SECRET, sizeof SECRET)};
    int rc = sodium_init() < 0 ? E_IO : 0;
    if (rc == 0) rc = login_jwt_new(&os_heap, bytes_str("HS256"), &keys, &verifiers[0], NULL);
    for (size_t i = 0; rc == 0 && i < 2; i++) {
        keys = (struct login_jwt_keys){.public_key = bytes_str(PUBLIC_KEYS[i][1])};
        rc = login_jwt_new(&os_heap, bytes_str(PUBLIC_KEYS[i][0]), &keys, &verifiers[i + 1], NULL);
    }
    ASSERT(rc == 0);
}

static void put_part(struct buf *token, const char *separator, struct bytes part)
{
    size_t room = sodium_base64_encoded_len(part.len, BASE64URL);
    int rc = buf_put_str(token, separator);
    if (rc == 0) rc = buf_reserve(token, room);
    ASSERT(rc == 0);
    char *at = (char *)token->data + token->len;
    token->len += strlen(sodium_bin2base64(at, room, part.data, part.len, BASE64URL));
}

static void sign_anything(struct bytes header, struct bytes claims, struct buf *token)
{
    uint8_t mac[crypto_auth_hmacsha256_BYTES];
    put_part(token, "", header);
    put_part(token, ".", claims);
    (void)crypto_auth_hmacsha256(mac, token->data, token->len, SECRET);
    put_part(token, ".", bytes_of(mac, sizeof mac));
}

static void check_round_trip(struct bytes user, const struct login_claims *claims)
{
#ifdef PLANT_OVERFLOW
    uint8_t name[8]; /* The bug: a name is taken to be short. */
    if (user.len > 0) memcpy(name, user.data, user.len);
    ASSERT(user.len == 0 || name[0] == user.data[0]);
#endif
    struct buf token;
    struct buf again;
    struct login_claims read;
    const struct login_claims wanted = {.revision = claims->revision, .expires_s = 1};
    buf_init(&token, &os_heap, LOGIN_JWT_BYTES_MAX);
    buf_init(&again, &os_heap, LOGIN_JWT_BYTES_MAX);
    if (login_jwt_sign(verifiers[0], user, &wanted, &token) == 0) {
        int rc = login_jwt_verify(verifiers[0], buf_bytes(&token), &again, &read);
        ASSERT(rc == 0);
        ASSERT(bytes_eq(buf_bytes(&again), user));
        ASSERT(read.revision == wanted.revision);
    }
    buf_deinit(&token);
    buf_deinit(&again);
}

/* A hash that asks for more than the least work is left out, since it may take hours. */
static void check_hash(struct bytes hash)
{
    static const char CHEAP_ARGON2[] = "$argon2id$v=19$m=8,t=1,";
    char text[LOGIN_HASH_BYTES_MAX] = "";
    if (hash.len > 0) memcpy(text, hash.data, hash.len < sizeof text ? hash.len : sizeof text - 1);
    if (strncmp(text, "$2", 2) == 0 && strncmp(text + 4, "04", 2) > 0) return;
    if (strstr(text, ",t=") != NULL && strncmp(text, CHEAP_ARGON2, strlen(CHEAP_ARGON2)) != 0)
        return;
    ASSERT(login_verify(hash, bytes_str("no hash is of this")) == E_AUTH_FAILED);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf token;
    struct buf user;
    struct login_claims claims;
    if (verifiers[0] == NULL) set_up();
    buf_init(&token, &os_heap, SIZE_MAX / 2);
    buf_init(&user, &os_heap, LOGIN_JWT_BYTES_MAX);
    for (size_t i = 0; i < 3; i++) {
        int rc = login_jwt_verify(verifiers[i], bytes_of(data, size), &user, &claims);
        ASSERT(rc == E_INVALID_AUTH_TOKEN);
    }
    const uint8_t *newline = size == 0 ? NULL : memchr(data, '\n', size);
    if (newline != NULL) {
        size_t header_len = (size_t)(newline - data);
        sign_anything(bytes_of(data, header_len), bytes_of(newline, size - header_len), &token);
        int rc = login_jwt_verify(verifiers[0], buf_bytes(&token), &user, &claims);
        if (rc == 0) check_round_trip(buf_bytes(&user), &claims);
    }
    buf_deinit(&token);
    buf_deinit(&user);
    check_hash(bytes_of(data, size));
    return 0;
}
