/* Inside tls: loaded files, contexts and sessions. */
#ifndef TLS_TLS_INT_H
#define TLS_TLS_INT_H

#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdatomic.h>

#include "base/pem.h"
#include "os/thread.h"
#include "tls/chain_int.h"
#include "tls/clients_int.h"
#include "tls/session.h"

enum { TLS_CHAIN_BYTES_MAX = 256 * 1024 /* that the other side may present, as in Go */ };

enum tls_part { TLS_PART_IDENTITY, TLS_PART_TRUST, TLS_PART_CRLS, TLS_PART_COUNT };

/* The result of one load. Immutable; shared by the context and the sessions that began with it. */
struct tls_files {
    atomic_uint refs;
    uint64_t serial; /* counts the loads of its context */
    SSL_CTX *ssl;
    BIO_METHOD *transport;
    /* OpenSSL's default security callback. */
    int (*is_secure)(const SSL *, const SSL_CTX *, int op, int bits, int nid, void *other, void *);
    STACK_OF(X509) * chain;    /* of cert_file; NULL without one */
    STACK_OF(X509) * trusted;  /* of ca_file; NULL without one */
    STACK_OF(X509) * roots;    /* those, each once, or the system's; NULL if nothing is verified */
    STACK_OF(X509_CRL) * crls; /* of crl_file; NULL without one */
    size_t gaps[TLS_PART_COUNT]; /* see tls_warnings */
};

struct tls_context {
    struct tls_opts opts;
    _Atomic uint64_t serial; /* of `files` */
    _Atomic uint64_t renewals;
    struct mutex mutex; /* guards the rest */
    struct tls_files *files;
    struct list connected; /* of struct tls_client */
    struct tls_client_table recent;
};

struct tls_session {
    struct tls_context *context;
    const struct tls_opts *opts;
    struct tls_files *files;
    SSL *ssl;
    struct tls_session_opts io;
    char host[TLS_HOST_BYTES_MAX];
    bool starved;                 /* the current call has run out of input */
    bool alerted;                 /* the current read has sent an alert of TLS 1.2 */
    struct errmsg *refusal;       /* during a handshake step: where verification explains itself */
    struct tls_names unconfirmed; /* or empty */
    struct buf unconfirmed_text;
    bool verified;              /* the other side's certificate was accepted */
    unsigned char *common_name; /* OpenSSL's memory, or NULL */
    size_t common_name_len;
    /* With a CA or CRL file, once `verified`: what it takes to verify again with later files. */
    STACK_OF(X509) * presented;
    const X509 *root; /* in `presented` or `files` */
    time_t verified_s;
    uint64_t checked_serial;  /* of the files that it was last checked against */
    bool rejected;            /* by those files */
    struct tls_client client; /* of a server, once `verified` */
    bool arrived;             /* `client` is in the context */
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

/* What a load has noticed. It is logged only if the load succeeds, since one that fails is repeated
 * every second. */
enum { TLS_WARNINGS_MAX = 8 };
#define TLS_UNUSED_PART "ignoring a part of a TLS file"
struct tls_warnings {
    struct {
        const char *message, *file;
        struct errmsg reason;
    } items[TLS_WARNINGS_MAX];
    size_t count; /* may exceed the maximum */
    /* The damaged certificates that were skipped in the current file; more are an error. */
    size_t gaps, gaps_max;
    bool trust_may_be_empty;
};

/* Adds a warning; borrows both texts. Returns where its reason goes, or NULL. */
struct errmsg *tls__warn(struct tls_warnings *w, const char *message, const char *file);

/* tls_identity.c */

/* Puts `cert_file` and `key_file`, if they are set, into `f`, which must not verify yet. */
int tls__load_identity(struct tls_files *f, const struct tls_opts *o, struct tls_warnings *w,
                       struct errmsg *em);

/* Puts the certificate and key of `old`, which is borrowed and must have them, into `f`. */
int tls__keep_identity(struct tls_files *f, const struct tls_opts *o, const struct tls_files *old,
                       struct errmsg *em);

/* Makes OpenSSL take a newly decoded leaf for one that may sign, as Go does. */
void tls__overlook_key_usage(X509 *leaf);

/* tls_pem.c */

struct tls_file {
    const char *path;
    struct buf content, decoded;
    struct pem_reader reader;
};

/* Reads the whole file. tls__file_close() must follow, also after an error. */
int tls__file_open(struct tls_file *f, const char *path, struct errmsg *em);
void tls__file_close(struct tls_file *f);
/* Gives the certificate that is all of `der`, or NULL. */
X509 *tls__decode_certificate(struct bytes der);
/* Takes `cert`, also on an error. Errors: E_NOMEM. */
int tls__push_certificate(STACK_OF(X509) * list, X509 *cert);

/* Each of these gives what it read, also on an error, and names the file in `em`. */
int tls__read_chain(const struct tls_opts *o, STACK_OF(X509) * *out, struct tls_warnings *w,
                    struct errmsg *em);
int tls__read_trusted(const char *path, STACK_OF(X509) * *out, struct tls_warnings *w,
                      struct errmsg *em);
int tls__read_key(const char *path, EVP_PKEY **out, struct errmsg *em);
int tls__read_crls(const char *path, STACK_OF(X509_CRL) * *out, struct tls_warnings *w,
                   struct errmsg *em);

/* tls_system.c: likewise. */

int tls__read_system_roots(STACK_OF(X509) * *out, struct errmsg *em);

/* tls_verify.c */

/* Verifies the other side's chain for the session `s`; returns whether it is accepted. */
bool tls__verify(struct tls_session *s, X509_STORE_CTX *store);
/* Verifies the session's certificate against the CAs and CRLs in force, unless that has been done.
 * Errors: E_CLOSED it is no longer accepted, with the reason in `em`. */
int tls__check_again(struct tls_session *s, struct errmsg *em);
/* Fills in all but `file` and `index`. */
void tls__describe(const X509 *cert, struct tls_certificate *out);

/* tls_names.c */

/* Initializes `text`, which `out` borrows, also on an error. Errors: E_NOMEM, E_TOOBIG. */
int tls__names_of(const X509 *cert, struct buf *text, struct tls_names *out);
bool tls__names_have_dns(const struct tls_names *names);
bool tls__is_ip(const char *host);

/* tls_session.c */

/* Gives the BIO type that passes records to a session's owner, or NULL. */
BIO_METHOD *tls__transport_new(void);
/* For SSL_CTX_set_cert_verify_callback(). */
int tls__on_verify(X509_STORE_CTX *store, void *arg);

#endif
