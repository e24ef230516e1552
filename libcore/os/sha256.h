/* SHA-256 of a stream, by OpenSSL: it uses what the processor offers. For large data; small keys
 * are hashed where they are. */
#ifndef OS_SHA256_H
#define OS_SHA256_H

#include <stdint.h>

#include "base/bytes.h"

enum { SHA256_BYTES = 32 };

struct sha256;

/* Gives an empty state; NULL without memory. */
struct sha256 *sha256_new(void);
void sha256_free(struct sha256 *s); /* NULL is allowed */

void sha256_put(struct sha256 *s, struct bytes data);
/* The digest of all that was put; the state is then empty again. */
void sha256_end(struct sha256 *s, uint8_t out[SHA256_BYTES]);

#endif
