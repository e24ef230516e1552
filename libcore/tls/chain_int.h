/* Inside tls: the verification of a chain by the rules of Go's crypto/x509, without a connection.
 * doc/decisions/security.md explains the division of work with OpenSSL. Any thread. */
#ifndef TLS_CHAIN_INT_H
#define TLS_CHAIN_INT_H

#include <openssl/x509v3.h>
#include <stdbool.h>
#include <time.h>

#include "base/bytes.h"
#include "base/errmsg.h"

/* tls_chain.c */

struct tls_chain_opts {
    STACK_OF(X509) * presented; /* the other side's certificate, then any others; not empty */
    STACK_OF(X509) * roots;     /* none twice, and none with a tls__flaw() */
    const char *roots_name;     /* for messages */
    STACK_OF(X509_CRL) * crls;  /* or NULL */
    const char *crls_name;
    bool of_client; /* the usage must be clientAuth, and not serverAuth */
    time_t now_s;
};

struct tls_verdict {
    int error;     /* X509_V_OK, or the X509_V_ERR_... that selects the alert */
    X509 *culprit; /* on an error: one of the given certificates */
    struct errmsg reason;
    const X509 *root; /* without an error: the trusted end of the path; one of the given ones */
    /* Without an error: the soonest expiry in the path, or INT64_MAX. Our own root does not count,
     * nor does a short-lived certificate before the last tenth of its life. */
    int64_t expires_s;
};

/* Searches for a valid path from the first presented certificate to a root. Borrows all. */
void tls__verify_chain(const struct tls_chain_opts *o, struct tls_verdict *out);

/* tls_profile.c */

/* Returns why Go cannot parse the certificate, as a static text, or NULL. The other functions of
 * this header expect certificates without a flaw. */
const char *tls__flaw(const X509 *cert);
/* Gives a decoded extension, or NULL. As in Go, a certificate before version 3 has none. */
void *tls__extension(const X509 *cert, int nid);
/* Returns the encoded value, which belongs to `cert`; empty without the extension. */
struct bytes tls__extension_bytes(const X509 *cert, int nid);
/* Gives the OIDs in the value of a certificatePolicies extension, or NULL if it is invalid. */
STACK_OF(ASN1_OBJECT) * tls__decode_policies(struct bytes der);
bool tls__has_extension(const X509 *cert, int nid);
bool tls__has_unhandled_critical_extension(const X509 *cert);

/* tls_algorithms.c */

enum tls_support { TLS_SUPPORT_ALL, TLS_SUPPORT_NOT_GO, TLS_SUPPORT_NONE };
enum { TLS_KEY_TEXT_BYTES = 96, TLS_RSA_BITS_MAX = 8192 /* Go's limit for received keys */ };

/* Returns who can shake hands with the holder of the certificate's key, and describes the key. */
enum tls_support tls__key_support(const X509 *cert, char text[TLS_KEY_TEXT_BYTES]);
/* Returns whether Go can parse the key, or ignores it as one of an unknown kind. */
bool tls__key_parses(const X509 *cert);
/* Returns whether Go verifies a signature of this certificate's kind. SHA-1 is not among them. */
bool tls__signature_supported(X509 *cert);
/* Returns whether the key of `issuer` has signed `cert`, and Go supports that key. */
bool tls__signed_by(X509 *cert, const X509 *issuer);

/* tls_constraints.c */

/* Return whether Go can parse these. */
bool tls__names_parse(const GENERAL_NAMES *names);
bool tls__constraints_parse(const NAME_CONSTRAINTS *constraints);
/* Returns whether the name is of a kind that Go knows: DNS, IP, email or URI. */
bool tls__name_is_known(const GENERAL_NAME *name);
/* Returns whether the name constraints of `ca` allow every alternative name of `cert`. */
bool tls__names_allowed(const X509 *ca, const X509 *cert);

/* tls_policies.c */

/* Returns whether the certificate policies allow a path, which begins with the leaf. */
bool tls__policies_are_valid(X509 *const *path, int count);

/* tls_revoked.c */

/* Returns false if no list has the serial number of a presented certificate or of a root. */
bool tls__may_be_revoked(const struct tls_chain_opts *o);
/* Returns the revoked certificate among the presented ones and those of `path`, or NULL. */
X509 *tls__find_revoked(const struct tls_chain_opts *o, X509 *const *path, int count);

/* tls_verify.c */

/* These write ASCII. tls__time_text() also returns the Unix time. */
int64_t tls__time_text(const ASN1_TIME *when, char *out, size_t cap);
void tls__name_text(const X509_NAME *name, char *out, size_t cap);

static inline void *tls__unconst(const void *pointer)
{
    const union {
        const void *constant;
        void *variable;
    } both = {pointer};
    return both.variable;
}

static inline struct bytes tls__bytes(const ASN1_STRING *s)
{
    return s == NULL ? BYTES_EMPTY
                     : bytes_of(ASN1_STRING_get0_data(s), (size_t)ASN1_STRING_length(s));
}

/* X509_NAME_cmp() ignores case, spaces and string types; Go compares the bytes. */
static inline bool tls__same_name(const X509_NAME *a, const X509_NAME *b)
{
    struct bytes x, y;
    return X509_NAME_get0_der(a, &x.data, &x.len) == 1 &&
           X509_NAME_get0_der(b, &y.data, &y.len) == 1 && bytes_eq(x, y);
}

/* Returns the position of the first certificate in `list` that equals `cert`, or -1. */
static inline int tls__position(const STACK_OF(X509) * list, const X509 *cert)
{
    for (int i = 0; i < sk_X509_num(list); i++) {
        if (X509_cmp(sk_X509_value(list, i), cert) == 0) return i;
    }
    return -1;
}

#endif
