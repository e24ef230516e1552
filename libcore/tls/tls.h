/* TLS settings and certificates, on OpenSSL.
 *
 * A context holds the rules for one side of one kind of connection, and the most recently loaded
 * files. Sessions are never resumed, so every new connection is verified against the current CA and
 * CRL. A reload also fails the next read or write of an open connection whose certificate it
 * revokes, or whose CA it removes. Certificates are validated by the rules of Go's crypto/x509, so
 * that a certificate that works with upstream etcd works here. */
#ifndef TLS_TLS_H
#define TLS_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/errmsg.h"

struct log;
struct tls_context;

struct tls_list {
    const char *const *items;
    size_t count;
};

/* For every text, NULL and "" mean that it is not set. */
struct tls_opts {
    bool server;           /* accepts connections; otherwise dials them */
    const char *cert_file; /* PEM: our certificate, then its chain; a server needs one */
    const char *key_file;  /* PEM: PKCS#1, PKCS#8 or SEC1, not encrypted */
    const char *ca_file;   /* PEM: trusted certificates; without it, those of the system */
    const char *crl_file;  /* DER or PEM: serial numbers that are refused */
    bool verify;           /* demand and verify the other side's certificate */
    /* With `verify`: */
    const char *server_name;       /* client: the name to verify instead of the dialled host */
    bool check_address;            /* server: the certificate must name the client's address */
    struct tls_list allowed_names; /* if any, the CommonName must be one of them */
    struct tls_list allowed_hosts; /* if any, the certificate must be valid for one of them */

    bool without_common_name;      /* a `cert_file` that has a CommonName is not loaded */
    bool http2;                    /* offer "h2" by ALPN */
    const char *min_version;       /* "TLS1.2", the default, or "TLS1.3" */
    const char *max_version;       /* likewise; the default is the highest */
    struct tls_list cipher_suites; /* for TLS 1.2, by their IANA names; empty: Go's defaults */
    const struct log *log;         /* for warnings about the files; may be NULL */
};

/* Gives a context, which tls_context_free() frees. Reads no file yet. Copies `opts`, and borrows
 * everything that `opts` points to for the life of the context.
 * Errors: E_NOMEM; E_CONFIG a certificate without a key, or a key without a certificate. */
int tls_context_new(const struct tls_opts *opts, struct tls_context **out, struct errmsg *em);

/* Frees a context that no connection uses any more. NULL is allowed. */
void tls_context_free(struct tls_context *t);

/* Reads the files, and uses them for new handshakes. A context that was never loaded is loaded at
 * its first handshake. Blocks. Any thread.
 *
 * The certificate with its key, the CAs, and the CRLs are updated independently. After an error,
 * the faulty part keeps its old content, and `em` names the file and the fault.
 * Errors: E_CONFIG, E_NOENT, E_ACCES, E_NOMEM, ... */
int tls_context_load(struct tls_context *t, struct errmsg *em);

/* Returns how often a load has replaced our certificate by another; 0 for NULL. Any thread. */
uint64_t tls_context_renewals(const struct tls_context *t);

/* Verifies the certificate of `other` as a handshake of `t` would, but ignores the names. Also
 * returns 0 if `other` has no certificate or `t` does not verify. Any thread.
 * Errors: E_NOTFOUND no usable CA of `t` has issued the certificate, and E_PROTO any other fault of
 * the certificate, both with the reason in `em`; those of tls_context_load(). */
int tls_context_verify(struct tls_context *t, struct tls_context *other, struct errmsg *em);

enum { TLS_SUBJECT_BYTES_MAX = 256, TLS_TIME_BYTES = 24 };

struct tls_certificate {
    const char *file;
    size_t index; /* within the file, from 0 */
    char subject[TLS_SUBJECT_BYTES_MAX];
    int64_t expires_s;            /* Unix time */
    char expires[TLS_TIME_BYTES]; /* "2006-01-02T15:04:05Z" */
};

/* Calls `visit` for each loaded certificate from `cert_file` and `ca_file`. Stops at the first
 * error of `visit`, and returns that error. `visit` borrows the certificate for the call. Any
 * thread. */
int tls_context_certificates(struct tls_context *t,
                             int (*visit)(void *arg, const struct tls_certificate *cert),
                             void *arg);

struct tls_self_signed_opts {
    const char *cert_file;
    const char *key_file;
    struct tls_list hosts; /* DNS names and IP addresses */
    uint64_t years;
};

/* Returns whether both files exist and are not empty. A crash can leave an empty file. */
bool tls_self_signed_exists(const char *cert_file, const char *key_file);

/* Writes a new key and a self-signed certificate for it, each atomically, the certificate last.
 * Errors: E_NOMEM, E_IO, and those of writing a file. */
int tls_write_self_signed(const struct tls_self_signed_opts *opts, struct errmsg *em);

#endif
