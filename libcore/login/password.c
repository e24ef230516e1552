/* bcrypt and Argon2id behind one interface. */
#include "login/password.h"

#include <crypt.h>
#include <errno.h>
#include <sodium.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/text.h"
#include "login/clear_password.h"

/* "$2a$10$", 22 characters of salt, 31 of digest. */
enum { BCRYPT_BYTES = 60, BCRYPT_SALT_BYTES = 16, BCRYPT_COST_AT = 4, BCRYPT_DIGEST_AT = 29 };

/* bcrypt reads only 72 bytes, and older servers hashed longer passwords by that part, so a hash
 * alone does not show whether a longer password is wrong. The salt of a password that is known to
 * have exactly 72 bytes therefore begins with this mark, which leaves 80 random bits. */
static const char FULL_LENGTH_MARK[] = "72.bytes";
enum { BCRYPT_SALT_AT = 7, MARK_BYTES = sizeof FULL_LENGTH_MARK - 1 };

/* OWASP's recommendation; it takes about as long as bcrypt at the default cost. */
enum { ARGON2_PASSES = 2, ARGON2_KIB = 19 * 1024 };
#define ARGON2_HEAD "$argon2id$v=19$m="

_Static_assert(LOGIN_HASH_BYTES_MAX >= crypto_pwhash_STRBYTES, "an Argon2id hash fits");

/* Reads at most 72 bytes of the password, as Go's bcrypt does when it compares. */
static int bcrypt(struct bytes password, const char *setting, char out[LOGIN_HASH_BYTES_MAX])
{
    struct crypt_data state;
    memset(&state, 0, sizeof state);
    if (password.len > LOGIN_BCRYPT_PASSWORD_MAX) password.len = LOGIN_BCRYPT_PASSWORD_MAX;
    if (password.len > 0) memcpy(state.input, password.data, password.len);
    const char *hash = crypt_rn(state.input, setting, &state, sizeof state);
    int rc = hash != NULL && strlen(hash) == BCRYPT_BYTES ? 0 : E_AUTH_FAILED;
    if (rc == 0) memcpy(out, hash, BCRYPT_BYTES + 1);
    sodium_memzero(&state, sizeof state);
    return rc;
}

int login_hash(const struct login_hash_opts *opts, struct bytes password,
               char out[LOGIN_HASH_BYTES_MAX])
{
    if (opts->argon2id) {
        int rc = crypto_pwhash_str_alg(out, (const char *)password.data, password.len,
                                       ARGON2_PASSES, (size_t)ARGON2_KIB * 1024,
                                       crypto_pwhash_ALG_ARGON2ID13);
        return rc == 0 ? 0 : E_NOMEM;
    }
    if (password.len > LOGIN_BCRYPT_PASSWORD_MAX && !opts->truncates) return E_LONG_PASSWORD;
    char salt[BCRYPT_SALT_BYTES];
    char setting[CRYPT_GENSALT_OUTPUT_SIZE];
    randombytes_buf(salt, sizeof salt);
    const char *made =
        crypt_gensalt_rn("$2a$", opts->bcrypt_cost, salt, sizeof salt, setting, sizeof setting);
    ASSERT(made != NULL);
    if (password.len == LOGIN_BCRYPT_PASSWORD_MAX && !opts->truncates)
        memcpy(setting + BCRYPT_SALT_AT, FULL_LENGTH_MARK, MARK_BYTES);
    return bcrypt(password, setting, out) == 0 ? 0 : E_NOMEM;
}

/* etcd 3.4 used bcrypt, and ignored the end of a long password. Ours would also stop at a NUL. */
int login_hash_as_34(unsigned bcrypt_cost, struct bytes password, struct buf *hash_base64)
{
    const struct login_hash_opts opts = {.bcrypt_cost = bcrypt_cost, .truncates = true};
    char hash[LOGIN_HASH_BYTES_MAX];
    if (password.len > LOGIN_BCRYPT_PASSWORD_MAX) password.len = LOGIN_BCRYPT_PASSWORD_MAX;
    if (memchr(password.data, 0, password.len) != NULL) return E_UNSUPPORTED;
    const int rc = login_hash(&opts, password, hash);
    return rc < 0 ? rc : text_put_base64(hash_base64, bytes_str(hash));
}

/* Go computes every variant ($2$, $2a$, $2b$, $2y$) in the same way. It compares only the digest,
 * and ignores what follows it, such as the newline of htpasswd's output. */
static bool read_bcrypt(struct bytes hash, char text[LOGIN_HASH_BYTES_MAX])
{
    if (hash.len <= 2 || memcmp(hash.data, "$2", 2) != 0) return false;
    size_t cost_at = hash.data[2] == '$' ? BCRYPT_COST_AT - 1 : BCRYPT_COST_AT;
    if (hash.len < cost_at + BCRYPT_BYTES - BCRYPT_COST_AT) return false;
    memcpy(text, "$2b$", sizeof "$2b$");
    memcpy(text + BCRYPT_COST_AT, hash.data + cost_at, BCRYPT_BYTES - BCRYPT_COST_AT);
    text[BCRYPT_BYTES] = '\0';
    return true;
}

static int verify_bcrypt(const char *hash, struct bytes password)
{
    char computed[LOGIN_HASH_BYTES_MAX];
    int rc = bcrypt(password, hash, computed);
    if (rc == 0 && sodium_memcmp(hash + BCRYPT_DIGEST_AT, computed + BCRYPT_DIGEST_AT,
                                 BCRYPT_BYTES - BCRYPT_DIGEST_AT) != 0)
        rc = E_AUTH_FAILED;
    if (password.len > LOGIN_BCRYPT_PASSWORD_MAX &&
        memcmp(hash + BCRYPT_SALT_AT, FULL_LENGTH_MARK, MARK_BYTES) == 0)
        rc = E_AUTH_FAILED;
    sodium_memzero(computed, sizeof computed);
    return rc;
}

static bool read_argon2(struct bytes hash, char text[LOGIN_HASH_BYTES_MAX])
{
    hash = text_trim(hash);
    if (hash.len == 0 || hash.len >= LOGIN_HASH_BYTES_MAX) return false;
    memcpy(text, hash.data, hash.len);
    text[hash.len] = '\0';
    if (strncmp(text, ARGON2_HEAD, strlen(ARGON2_HEAD)) != 0) return false;
    const char *memory = text + strlen(ARGON2_HEAD);
    uint64_t kib = 0;
    return text_parse_uint(bytes_of(memory, strcspn(memory, ",")), 10, &kib, NULL) == 0 &&
           kib <= LOGIN_ARGON2_KIB_MAX;
}

static int verify_argon2(const char *hash, struct bytes password)
{
    errno = 0;
    if (crypto_pwhash_str_verify(hash, (const char *)password.data, password.len) == 0) return 0;
    return errno == ENOMEM ? E_NOMEM : E_AUTH_FAILED;
}

/* The prefixes are checked here because libxcrypt would also accept DES and MD5 hashes. */
int login_verify(struct bytes hash, struct bytes password)
{
    char text[LOGIN_HASH_BYTES_MAX] = "";
    const int rc = read_bcrypt(hash, text)   ? verify_bcrypt(text, password)
                   : read_argon2(hash, text) ? verify_argon2(text, password)
                                             : E_AUTH_FAILED;
    sodium_memzero(text, sizeof text);
    return rc;
}

bool login_hash_is_valid(struct bytes hash)
{
    static const char DIGITS[] = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    char text[LOGIN_HASH_BYTES_MAX] = "";
    uint64_t cost = 0;
    if (!read_bcrypt(hash, text)) {
        return read_argon2(hash, text) &&
               crypto_pwhash_str_needs_rehash(text, ARGON2_PASSES, (size_t)ARGON2_KIB * 1024) >= 0;
    }
    return text_parse_uint(bytes_of(text + BCRYPT_COST_AT, 2), 10, &cost, NULL) == 0 &&
           cost >= LOGIN_BCRYPT_COST_MIN && cost <= LOGIN_BCRYPT_COST_MAX &&
           text[BCRYPT_SALT_AT - 1] == '$' &&
           strspn(text + BCRYPT_SALT_AT, DIGITS) == BCRYPT_BYTES - BCRYPT_SALT_AT;
}
