/* Looks up a chain in the revocation lists.
 *
 * As in upstream, the CRL file is trusted as it is: a list revokes each presented certificate whose
 * serial number it has, whatever its issuer and dates. Serial numbers of different CAs do coincide,
 * though, and a CA cannot revoke itself or a CA above it. So such a list leaves those alone. */
#include "tls/chain_int.h"

/* The order in which OpenSSL sorts a list. As in upstream, the sign is ignored. */
static int compare_serials(const ASN1_INTEGER *a, const ASN1_INTEGER *b)
{
    struct bytes x = tls__bytes(a), y = tls__bytes(b);
    return x.len != y.len ? (x.len > y.len) - (x.len < y.len) : bytes_cmp(x, y);
}

/* X509_CRL_get0_by_serial() would skip the entries that name another issuer. */
static bool lists(X509_CRL *crl, const X509 *cert)
{
    const STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(crl);
    int low = 0, high = sk_X509_REVOKED_num(entries);
    while (low < high) {
        int middle = low + (high - low) / 2;
        const X509_REVOKED *entry = sk_X509_REVOKED_value(entries, middle);
        int order =
            compare_serials(X509_REVOKED_get0_serialNumber(entry), X509_get0_serialNumber(cert));
        if (order == 0) return true;
        if (order < 0) low = middle + 1;
        if (order > 0) high = middle;
    }
    return false;
}

static bool lists_any(X509_CRL *crl, const STACK_OF(X509) * certs)
{
    for (int i = 0; i < sk_X509_num(certs); i++) {
        if (lists(crl, sk_X509_value(certs, i))) return true;
    }
    return false;
}

bool tls__may_be_revoked(const struct tls_chain_opts *o)
{
    for (int k = 0; k < sk_X509_CRL_num(o->crls); k++) {
        X509_CRL *crl = sk_X509_CRL_value(o->crls, k);
        if (lists_any(crl, o->presented) || lists_any(crl, o->roots)) return true;
    }
    return false;
}

static bool is_from(X509_CRL *crl, const X509 *ca)
{
    return X509_NAME_cmp(X509_CRL_get_issuer(crl), X509_get_subject_name(ca)) == 0 &&
           X509_get0_pubkey(ca) != NULL && X509_CRL_verify(crl, X509_get0_pubkey(ca)) == 1;
}

/* Returns whether `crl` revokes path[depth]. Upstream does not look up a CA that is only in the CA
 * file, so only the list of that CA's own issuer applies to it. */
static bool revokes(const struct tls_chain_opts *o, X509_CRL *crl, X509 *const *path, int depth)
{
    const X509 *cert = path[depth];
    if (!lists(crl, cert)) return false;
    for (int below = 1; below <= depth; below++) {
        if (is_from(crl, path[below])) return false;
    }
    return tls__position(o->presented, cert) >= 0 ||
           X509_NAME_cmp(X509_CRL_get_issuer(crl), X509_get_issuer_name(cert)) == 0;
}

static bool is_in_path(const X509 *cert, X509 *const *path, int count)
{
    for (int i = 0; i < count; i++) {
        if (X509_cmp(cert, path[i]) == 0) return true;
    }
    return false;
}

X509 *tls__find_revoked(const struct tls_chain_opts *o, X509 *const *path, int count)
{
    for (int k = 0; k < sk_X509_CRL_num(o->crls); k++) {
        X509_CRL *crl = sk_X509_CRL_value(o->crls, k);
        for (int depth = 0; depth < count; depth++) {
            if (revokes(o, crl, path, depth)) return path[depth];
        }
        for (int i = 1; i < sk_X509_num(o->presented); i++) {
            X509 *spare = sk_X509_value(o->presented, i);
            if (lists(crl, spare) && !is_in_path(spare, path, count) && !is_from(crl, spare))
                return spare;
        }
    }
    return NULL;
}
