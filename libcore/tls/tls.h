/* TLS settings and certificates, on OpenSSL.
 *
 * A context holds the rules of one side of one kind of connection, and the files that were loaded
 * last. Loading again affects new handshakes only. Sessions are never resumed, so every connection
 * is verified against the current CA and CRL. Certificates are judged as Go's crypto/x509 judges
 * them, so that those that work with upstream etcd work here. */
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

/* Gives a context, which tls_context_free() frees; reads no file yet. Copies `opts` and borrows
 * what it points to for its life. Errors: E_NOMEM; E_CONFIG only one of certificate and key. */
int tls_context_new(const struct tls_opts *opts, struct tls_context **out, struct errmsg *em);

/* Frees a context that no connection uses any more. NULL is allowed. */
void tls_context_free(struct tls_context *t);

/* Reads the files and puts them in force; a context that was never loaded does so at its first
 * handshake. Blocks. Any thread. On an error `em` names the file and the fault. The faulty part
 * (the certificate with its key, the CAs, or the CRLs) then stays as it was, and the others are
 * still updated. Errors: E_CONFIG, E_NOENT, E_ACCES, E_NOMEM, ... */
int tls_context_load(struct tls_context *t, struct errmsg *em);

/* Verifies the certificate of `other` as `t` would in a handshake with it, except for its names.
 * Returns 0 also if `other` has no certificate, or if `t` verifies nothing. Any thread.
 * Errors: E_NOTFOUND `t` has no CA that it can verify it with, and E_PROTO another fault, both with
 * the reason; those of tls_context_load(). */
int tls_context_verify(struct tls_context *t, struct tls_context *other, struct errmsg *em);

enum { TLS_SUBJECT_BYTES_MAX = 256, TLS_TIME_BYTES = 24 };

struct tls_certificate {
    const char *file;
    size_t index; /* within the file, from 0 */
    char subject[TLS_SUBJECT_BYTES_MAX];
    int64_t expires_s;            /* Unix time */
    char expires[TLS_TIME_BYTES]; /* "2006-01-02T15:04:05Z" */
};

/* Calls `visit` for each certificate in force from `cert_file` and `ca_file`, until it returns an
 * error, which is returned. The certificate is borrowed for the call. Any thread. */
int tls_context_certificates(struct tls_context *t,
                             int (*visit)(void *arg, const struct tls_certificate *cert),
                             void *arg);

struct tls_self_signed_opts {
    const char *cert_file;
    const char *key_file;
    struct tls_list hosts; /* DNS names and IP addresses */
    uint64_t years;
};

/* Returns whether both files exist and neither is empty, as one can be after a crash. */
bool tls_self_signed_exists(const char *cert_file, const char *key_file);

/* Writes a new key and a self-signed certificate for it, each atomically, the certificate last.
 * Errors: E_NOMEM, E_IO, and those of writing a file. */
int tls_write_self_signed(const struct tls_self_signed_opts *opts, struct errmsg *em);

#endif
