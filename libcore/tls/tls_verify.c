/* Decides whether the other side's certificate is accepted, and explains a refusal.
 *
 * OpenSSL builds and checks the chain. Key usage, revocation and names are checked here, by Go's
 * rules. Messages begin with Go's texts, for which scripts search. The X509_V_ERR_... of a refusal
 * selects the alert that the other side receives. */
#include <string.h>
#include <time.h>

#include "os/heap.h"
#include "tls/tls_int.h"

static int64_t time_text(const ASN1_TIME *when, char out[TLS_TIME_BYTES])
{
    struct tm tm = {0};
    (void)ASN1_TIME_to_tm(when, &tm);
    (void)strftime(out, TLS_TIME_BYTES, "%Y-%m-%dT%H:%M:%SZ", &tm);
    return timegm(&tm);
}

/* Writes a name as in RFC 2253, in ASCII. */
static void name_text(const X509_NAME *name, char out[TLS_SUBJECT_BYTES_MAX])
{
    BIO *text = BIO_new(BIO_s_mem());
    int len = 0;
    if (text != NULL && X509_NAME_print_ex(text, name, 0, XN_FLAG_RFC2253) > 0)
        len = BIO_read(text, out, TLS_SUBJECT_BYTES_MAX - 1);
    out[len > 0 ? len : 0] = '\0';
    BIO_free(text);
}

void tls__describe(const X509 *cert, struct tls_certificate *out)
{
    name_text(X509_get_subject_name(cert), out->subject);
    out->expires_s = time_text(X509_get0_notAfter(cert), out->expires);
}

/* --- the chain -------------------------------------------------------------------------------- */

static void explain_chain(const struct tls_session *s, int error, const X509 *cert)
{
    static const char BAD_TIME[] = "x509: certificate has expired or is not yet valid";
    char when[TLS_TIME_BYTES];
    char issuer[TLS_SUBJECT_BYTES_MAX];
    switch (error) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
        (void)time_text(X509_get0_notAfter(cert), when);
        errmsg_set(s->refusal, "%s: it expired at %s", BAD_TIME, when);
        break;
    case X509_V_ERR_CERT_NOT_YET_VALID:
        (void)time_text(X509_get0_notBefore(cert), when);
        errmsg_set(s->refusal, "%s: it is valid from %s", BAD_TIME, when);
        break;
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        name_text(X509_get_issuer_name(cert), issuer);
        errmsg_set(s->refusal, "x509: certificate signed by unknown authority: \"%s\" is not in %s",
                   issuer, s->files->trusted != NULL ? s->opts->ca_file : "the system's CA store");
        break;
    default: errmsg_set(s->refusal, "x509: %s", X509_verify_cert_error_string(error));
    }
}

static int check_chain(struct tls_session *s, X509_STORE_CTX *store, X509 **culprit)
{
    X509_VERIFY_PARAM *param = X509_STORE_CTX_get0_param(store);
    /* Every certificate of the CA file is a trust anchor, self-signed or not. */
    (void)X509_VERIFY_PARAM_set_flags(param, X509_V_FLAG_PARTIAL_CHAIN);
    (void)X509_VERIFY_PARAM_set_purpose(param, X509_PURPOSE_ANY); /* see check_usage() */
    if (X509_verify_cert(store) == 1) return X509_V_OK;
    int error = X509_STORE_CTX_get_error(store);
    if (X509_STORE_CTX_get_current_cert(store) != NULL)
        *culprit = X509_STORE_CTX_get_current_cert(store);
    explain_chain(s, error, *culprit);
    return error != X509_V_OK ? error : X509_V_ERR_UNSPECIFIED;
}

/* Every certificate of the chain that lists extended key usages must list ours, or "any". */
static int check_usage(struct tls_session *s, const X509_STORE_CTX *store, X509 **culprit)
{
    const STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(store);
    uint32_t wanted = XKU_ANYEKU | (s->opts->server ? XKU_SSL_CLIENT : XKU_SSL_SERVER);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        if ((X509_get_extended_key_usage(sk_X509_value(chain, i)) & wanted) != 0) continue;
        *culprit = sk_X509_value(chain, i);
        errmsg_set(s->refusal, "x509: certificate specifies an incompatible key usage: it lacks %s",
                   s->opts->server ? "clientAuth" : "serverAuth");
        return X509_V_ERR_INVALID_PURPOSE;
    }
    return X509_V_OK;
}

static bool is_revoked(const struct tls_files *f, const X509 *cert)
{
    for (int i = 0; i < sk_X509_CRL_num(f->crls); i++) {
        X509_CRL *crl = sk_X509_CRL_value(f->crls, i);
        if (X509_CRL_get0_by_serial(crl, NULL, X509_get0_serialNumber(cert)) == 1) return true;
    }
    return false;
}

/* As in upstream, the CRL file is trusted as it is: neither its issuer nor its dates matter.
 * A root is exempt, because its serial number may equal that of a certificate that it issued. */
static int check_revoked(struct tls_session *s, const X509_STORE_CTX *store, X509 **culprit)
{
    const STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(store);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        X509 *cert = sk_X509_value(chain, i);
        bool root = i > 0 && (X509_get_extension_flags(cert) & EXFLAG_SS) != 0;
        if (root || !is_revoked(s->files, cert)) continue;
        *culprit = cert;
        const ASN1_INTEGER *serial = X509_get0_serialNumber(*culprit);
        char hex[64] = "";
        for (int k = 0; k < ASN1_STRING_length(serial) && 2 * k + 2 < (int)sizeof hex; k++)
            (void)snprintf(hex + 2 * k, 3, "%02x", ASN1_STRING_get0_data(serial)[k]);
        errmsg_set(s->refusal, "transport: certificate serial %s revoked by %s", hex,
                   s->opts->crl_file);
        return X509_V_ERR_CERT_REVOKED;
    }
    return X509_V_OK;
}

/* --- names ------------------------------------------------------------------------------------ */

/* Stores the last CommonName of the subject, as Go does. */
static int take_common_name(struct tls_session *s, const X509 *leaf)
{
    const X509_NAME *subject = X509_get_subject_name(leaf);
    int last = -1;
    for (int at = -1; (at = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;)
        last = at;
    if (last < 0 || s->common_name != NULL) return X509_V_OK;
    int len = ASN1_STRING_to_UTF8(&s->common_name,
                                  X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
    if (len < 0) {
        errmsg_set(s->refusal, "x509: the CommonName cannot be decoded");
        return X509_V_ERR_CERT_REJECTED;
    }
    s->common_name_len = (size_t)len;
    return X509_V_OK;
}

static bool is_allowed(const struct tls_session *s, const struct tls_names *names)
{
    const struct tls_opts *o = s->opts;
    for (size_t i = 0; i < o->allowed_names.count; i++) {
        if (bytes_eq(bytes_str(o->allowed_names.items[i]), tls_session_common_name(s))) return true;
    }
    for (size_t i = 0; i < o->allowed_hosts.count; i++) {
        if (tls_names_match(names, o->allowed_hosts.items[i])) return true;
    }
    return o->allowed_names.count == 0 && o->allowed_hosts.count == 0;
}

static int refuse_names(struct tls_session *s, const struct tls_names *names, bool for_host)
{
    char list[ERRMSG_BYTES_MAX / 2];
    tls_names_text(names, list, sizeof list);
    const char *valid_for = names->len > 0 ? list : "no host (it has no subject alternative name)";
    if (for_host) {
        errmsg_set(s->refusal, "x509: certificate is valid for %s, not %s", valid_for, s->host);
    } else if (s->opts->allowed_names.count > 0) {
        errmsg_set(s->refusal, "client certificate authentication failed: its CommonName is not "
                               "among the allowed ones");
    } else {
        errmsg_set(s->refusal,
                   "client certificate authentication failed: it is valid for %s, "
                   "not for an allowed host name",
                   valid_for);
    }
    return X509_V_ERR_CERT_REJECTED;
}

static int check_names(struct tls_session *s, const X509 *leaf)
{
    struct tls_names names;
    tls__names_of(leaf, &names);
    if (!is_allowed(s, &names)) return refuse_names(s, &names, false);
    /* A client's certificate without names is valid from every address. */
    bool bound = !s->opts->server ||
                 (s->opts->check_address && s->host[0] != '\0' && names.len > 0);
    if (!bound || tls_names_match(&names, s->host)) return X509_V_OK;
    if (!s->opts->server || !names.has_dns) return refuse_names(s, &names, true);
    if (s->unconfirmed == NULL) s->unconfirmed = alloc_new(&os_heap, sizeof names);
    if (s->unconfirmed == NULL) return X509_V_ERR_OUT_OF_MEM;
    *s->unconfirmed = names;
    return X509_V_OK;
}

bool tls__verify(struct tls_session *s, X509_STORE_CTX *store)
{
    X509 *leaf = X509_STORE_CTX_get0_cert(store);
    X509 *culprit = leaf;
    int error = check_chain(s, store, &culprit);
    if (error == X509_V_OK) error = check_usage(s, store, &culprit);
    if (error == X509_V_OK) error = check_revoked(s, store, &culprit);
    if (error == X509_V_OK) error = take_common_name(s, leaf);
    if (error == X509_V_OK) error = check_names(s, leaf);
    X509_STORE_CTX_set_error(store, error);
    if (error == X509_V_OK) return true;
    char subject[TLS_SUBJECT_BYTES_MAX];
    const struct errmsg reason = *s->refusal;
    name_text(X509_get_subject_name(culprit), subject);
    errmsg_set(s->refusal, "tls: failed to verify certificate: %s (subject \"%s\")", reason.text,
               subject);
    return false;
}
