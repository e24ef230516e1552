/* A small CA, for the certificates that the Helm chart makes inside a cluster. Any thread. */
#ifndef TLS_ISSUE_H
#define TLS_ISSUE_H

#include "base/buf.h"
#include "tls/tls.h"

/* A certificate and its private key, in PEM. */
struct tls_pair {
    struct buf cert, key;
};

struct tls_issue_opts {
    const char *common_name;
    struct tls_list hosts; /* DNS names and IP addresses */
    int days;
    const struct tls_pair *ca; /* NULL: the result is a self-signed CA */
};

/* Appends a new key, and a certificate for servers and clients, to the buffers of `out`. Borrows
 * `o` for the call. Errors, after which `out` is undefined: E_IO, also for an unusable CA; as
 * buf_put(). */
int tls_issue(const struct tls_issue_opts *o, struct tls_pair *out, struct errmsg *em);

/* Returns whether `pem` has a certificate that is valid for all of the DNS names `hosts`. */
bool tls_names_all(struct bytes pem, struct tls_list hosts);

#endif
