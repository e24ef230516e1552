/* Password hashes: bcrypt by libxcrypt, which upstream reads and writes, and Argon2id by libsodium.
 *
 * Both are slow by design: call them from a thread of login/pool.h, never from an event loop. */
#ifndef LOGIN_PASSWORD_H
#define LOGIN_PASSWORD_H

#include <stdbool.h>

#include "base/bytes.h"

enum {
    LOGIN_HASH_BYTES_MAX = 128,     /* with the terminating NUL */
    LOGIN_BCRYPT_PASSWORD_MAX = 72, /* bcrypt reads no further */
    LOGIN_BCRYPT_COST_MIN = 4,
    LOGIN_BCRYPT_COST_MAX = 31,
    LOGIN_BCRYPT_COST_DEFAULT = 10,
    /* An Argon2id hash that asks for more memory than this matches no password. */
    LOGIN_ARGON2_KIB_MAX = 64 * 1024
};

struct login_hash_opts {
    bool argon2id;
    unsigned bcrypt_cost;
    bool truncates; /* bcrypt takes the first 72 bytes of a longer password, here and at a login */
};

/* Writes a salted hash of `password`, which contains no NUL, as a C string.
 * Errors: E_LONG_PASSWORD, E_NOMEM. */
int login_hash(const struct login_hash_opts *opts, struct bytes password,
               char out[LOGIN_HASH_BYTES_MAX]);

/* Checks a password against a hash of either kind. Errors: E_AUTH_FAILED, also for an empty or
 * malformed hash; E_NOMEM. */
int login_verify(struct bytes hash, struct bytes password);

/* Returns whether `hash` has a form that login_verify() can match. It computes no hash, so any
 * thread may call it. */
bool login_hash_is_valid(struct bytes hash);

#endif
