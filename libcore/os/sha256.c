/* SHA-256 by OpenSSL's low-level functions. EVP would first load the configuration and its
 * providers, which takes a millisecond, and fails if they are broken. */
#include "os/sha256.h"

#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/sha.h>

#include "os/heap.h"

struct sha256 {
    SHA256_CTX state;
};

struct sha256 *sha256_new(void)
{
    struct sha256 *s = alloc_new(&os_heap, sizeof *s);
    if (s != NULL) (void)SHA256_Init(&s->state);
    return s;
}

void sha256_free(struct sha256 *s)
{
    alloc_free(&os_heap, s, sizeof *s);
}

void sha256_put(struct sha256 *s, struct bytes data)
{
    (void)SHA256_Update(&s->state, data.data, data.len);
}

void sha256_end(struct sha256 *s, uint8_t out[SHA256_BYTES])
{
    (void)SHA256_Final(out, &s->state);
    (void)SHA256_Init(&s->state);
}
