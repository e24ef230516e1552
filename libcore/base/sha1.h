/* OpenSSL's low-level SHA-1, for the IDs of members and clusters and for WebSocket's handshake.
 * Unlike EVP, it neither allocates nor loads a provider, so it cannot fail, and the deterministic
 * core may call it. Include this before any other header of OpenSSL. */
#ifndef BASE_SHA1_H
#define BASE_SHA1_H

#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/sha.h>

#endif
