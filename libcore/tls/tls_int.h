/* Inside tls: loaded files, contexts and sessions. */
#ifndef TLS_TLS_INT_H
#define TLS_TLS_INT_H

#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdatomic.h>

#include "os/thread.h"
#include "tls/session.h"

/* The result of one load. Immutable; shared by the context and the sessions that began with it. */
struct tls_files {
    atomic_uint refs;
    SSL_CTX *ssl;
    BIO_METHOD *transport;
    STACK_OF(X509) * chain;    /* of cert_file; NULL without one */
    STACK_OF(X509) * trusted;  /* of ca_file; NULL without one */
    STACK_OF(X509_CRL) * crls; /* of crl_file; NULL without one */
};

struct tls_context {
    struct tls_opts opts;
    struct mutex mutex; /* guards `files` */
    struct tls_files *files;
};

struct tls_session {
    const struct tls_opts *opts;
    struct tls_files *files;
    SSL *ssl;
    struct tls_session_opts io;
    char host[TLS_HOST_BYTES_MAX];
    bool starved;                  /* the current call has run out of input */
    bool alerted;                  /* the current read has sent an alert of TLS 1.2 */
    struct errmsg *refusal;        /* during a handshake step: where verification explains itself */
    struct tls_names *unconfirmed; /* or NULL */
    unsigned char *common_name;    /* OpenSSL's memory, or NULL */
    size_t common_name_len;
};

static inline bool tls__is_set(const char *text)
{
    return text != NULL && text[0] != '\0';
}

/* tls_context.c */

/* Gives a reference to the files in force, loading them if there are none yet. */
int tls__files_get(struct tls_context *t, struct tls_files **out, struct errmsg *em);
void tls__files_unref(struct tls_files *f); /* NULL is allowed */
/* Returns the reason of OpenSSL's oldest queued error, and empties the queue. */
const char *tls__take_error(void);

/* tls_pem.c: each gives what it read, also on an error, and names the file in `em`. */

int tls__read_certificates(const char *path, STACK_OF(X509) * *out, struct errmsg *em);
int tls__read_key(const char *path, EVP_PKEY **out, struct errmsg *em);
int tls__read_crls(const char *path, STACK_OF(X509_CRL) * *out, struct errmsg *em);

/* tls_verify.c */

/* Verifies the other side's chain for the session `s`; returns whether it is accepted. */
bool tls__verify(struct tls_session *s, X509_STORE_CTX *store);
/* Fills in all but `file` and `index`. */
void tls__describe(const X509 *cert, struct tls_certificate *out);

/* tls_names.c */

void tls__names_of(const X509 *cert, struct tls_names *out);
bool tls__is_ip(const char *host);

/* tls_session.c */

/* Gives the BIO type that passes records to a session's owner, or NULL. */
BIO_METHOD *tls__transport_new(void);
/* For SSL_CTX_set_cert_verify_callback(). */
int tls__on_verify(X509_STORE_CTX *store, void *arg);

#endif
