/* The subject alternative names of a certificate, and what they are valid for. Any thread. */
#ifndef TLS_NAMES_H
#define TLS_NAMES_H

#include <stdbool.h>
#include <stddef.h>

#include "base/errmsg.h"

enum { TLS_HOST_BYTES_MAX = 256 /* a DNS name has at most 253 */ };

/* DNS names and IP addresses. */
struct tls_names {
    const char *text; /* borrowed; for each name: 'D' or 'I', the name, NUL */
    size_t len;
};

/* Returns whether the names cover `host`, a DNS name or an IP address. "*." stands for exactly one
 * label (RFC 6125, section 6.4.3). */
bool tls_names_match(const struct tls_names *names, const char *host);

/* Writes "a, b, c", truncated to fit. */
void tls_names_text(const struct tls_names *names, char *out, size_t cap);

/* Returns whether a DNS name belongs to the address `ip`: it resolves to it, or matches one of
 * its reverse names, for which "*." stands for any number of labels. Blocks. If not, `em` says
 * why. */
bool tls_names_resolve_to(const struct tls_names *names, const char *ip, struct errmsg *em);

#endif
