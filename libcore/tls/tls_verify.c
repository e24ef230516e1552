/* Decides whether the other side's certificate is accepted, and explains a refusal.
 *
 * tls_chain.c checks the chain; the key and the names are checked here, by Go's rules. Messages
 * begin with Go's texts, for which scripts search. The X509_V_ERR_... of a refusal selects the
 * alert that the other side receives. */
#include <openssl/err.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/log.h"
#include "tls/tls_int.h"

int64_t tls__time_text(const ASN1_TIME *when, char *out, size_t cap)
{
    struct tm tm = {0};
    (void)ASN1_TIME_to_tm(when, &tm);
    (void)strftime(out, cap, "%Y-%m-%dT%H:%M:%SZ", &tm);
    return timegm(&tm);
}

/* Writes a name as in RFC 2253, in ASCII. */
void tls__name_text(const X509_NAME *name, char *out, size_t cap)
{
    BIO *text = BIO_new(BIO_s_mem());
    int len = 0;
    if (text != NULL && X509_NAME_print_ex(text, name, 0, XN_FLAG_RFC2253) > 0)
        len = BIO_read(text, out, (int)cap - 1);
    out[len > 0 ? len : 0] = '\0';
    BIO_free(text);
}

void tls__describe(const X509 *cert, struct tls_certificate *out)
{
    tls__name_text(X509_get_subject_name(cert), out->subject, sizeof out->subject);
    out->expires_s = tls__time_text(X509_get0_notAfter(cert), out->expires, sizeof out->expires);
}

/* --- the chain -------------------------------------------------------------------------------- */

static struct tls_chain_opts chain_opts(const struct tls_files *f, const struct tls_opts *o,
                                        STACK_OF(X509) * presented, time_t now_s)
{
    return (struct tls_chain_opts){.presented = presented,
                                   .roots = f->roots,
                                   .roots_name = f->trusted != NULL ? o->ca_file
                                                                    : "the system's CA store",
                                   .crls = f->crls,
                                   .crls_name = o->crl_file,
                                   .of_client = o->server,
                                   .now_s = now_s};
}

static void check_chain(const struct tls_chain_opts chain, struct tls_verdict *out)
{
    char key[TLS_KEY_TEXT_BYTES];
    X509 *leaf = sk_X509_value(chain.presented, 0);
    /* Candidates that did not fit leave errors, which would be taken for the handshake's. */
    (void)ERR_set_mark();
    tls__verify_chain(&chain, out);
    if (out->error == X509_V_OK && tls__key_support(leaf, key) == TLS_SUPPORT_NONE) {
        *out = (struct tls_verdict){.error = X509_V_ERR_EE_KEY_TOO_SMALL, .culprit = leaf};
        errmsg_set(&out->reason, "certificate contains an unsupported public key: %s", key);
    }
    (void)ERR_pop_to_mark();
}

static void explain(const char *reason, const X509 *culprit, struct errmsg *em)
{
    char subject[TLS_SUBJECT_BYTES_MAX];
    tls__name_text(X509_get_subject_name(culprit), subject, sizeof subject);
    errmsg_set(em, "tls: failed to verify certificate: %s (subject \"%s\")", reason, subject);
}

int tls_context_verify(struct tls_context *t, struct tls_context *other, struct errmsg *em)
{
    struct tls_files *ours = NULL, *theirs = NULL;
    struct tls_verdict verdict = {.error = X509_V_OK};
    if (!t->opts.verify || !tls__is_set(other->opts.cert_file)) return 0;
    int rc = tls__files_get(t, &ours, em);
    if (rc == 0) rc = tls__files_get(other, &theirs, em);
    if (rc == 0) check_chain(chain_opts(ours, &t->opts, theirs->chain, time(NULL)), &verdict);
    if (verdict.error != X509_V_OK) {
        explain(verdict.reason.text, verdict.culprit, em);
        errmsg_prefix(em, "%s", other->opts.cert_file);
        bool foreign = verdict.error == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY ||
                       verdict.error == X509_V_ERR_CA_MD_TOO_WEAK; /* fine where it is pinned */
        rc = foreign ? E_NOTFOUND : E_PROTO;
    }
    tls__files_unref(ours);
    tls__files_unref(theirs);
    return rc;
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

static int match_names(struct tls_session *s, const struct tls_names *names)
{
    if (!is_allowed(s, names)) return refuse_names(s, names, false);
    /* A client's certificate without names is valid from every address. */
    bool bound = !s->opts->server ||
                 (s->opts->check_address && s->host[0] != '\0' && names->len > 0);
    if (!bound || tls_names_match(names, s->host)) return X509_V_OK;
    if (!s->opts->server || !tls__names_have_dns(names)) return refuse_names(s, names, true);
    s->unconfirmed = *names;
    return X509_V_OK;
}

static int check_names(struct tls_session *s, const X509 *leaf)
{
    struct tls_names names;
    buf_deinit(&s->unconfirmed_text);
    s->unconfirmed.len = 0;
    int error = tls__names_of(leaf, &s->unconfirmed_text, &names) < 0 ? X509_V_ERR_OUT_OF_MEM
                                                                      : match_names(s, &names);
    if (s->unconfirmed.len == 0) buf_deinit(&s->unconfirmed_text);
    return error;
}

static int keep_presented(struct tls_session *s, STACK_OF(X509) * presented)
{
    const bool may_change = tls__is_set(s->opts->ca_file) || tls__is_set(s->opts->crl_file);
    if (!may_change || s->presented != NULL) return X509_V_OK;
    s->presented = X509_chain_up_ref(presented);
    return s->presented != NULL ? X509_V_OK : X509_V_ERR_OUT_OF_MEM;
}

bool tls__verify(struct tls_session *s, X509_STORE_CTX *store)
{
    X509 *leaf = X509_STORE_CTX_get0_cert(store);
    /* In a handshake, the untrusted certificates are all that were received. */
    STACK_OF(X509) *presented = X509_STORE_CTX_get0_untrusted(store);
    struct tls_verdict verdict;
    ASSERT(sk_X509_value(presented, 0) == leaf);
    s->verified_s = time(NULL);
    s->checked_serial = s->files->serial;
    check_chain(chain_opts(s->files, s->opts, presented, s->verified_s), &verdict);
    if (verdict.error == X509_V_OK) {
        verdict.error = take_common_name(s, leaf);
        if (verdict.error == X509_V_OK) verdict.error = check_names(s, leaf);
        if (verdict.error == X509_V_OK) verdict.error = keep_presented(s, presented);
        s->root = verdict.root;
        verdict.culprit = leaf;
        verdict.reason = *s->refusal;
    }
    X509_STORE_CTX_set_error(store, verdict.error);
    s->verified = verdict.error == X509_V_OK;
    if (!s->verified) explain(verdict.reason.text, verdict.culprit, s->refusal);
    if (s->verified && s->opts->server) {
        tls__name_text(X509_get_subject_name(leaf), s->client.subject, sizeof s->client.subject);
        s->client.expires_s = verdict.expires_s;
    }
    return s->verified;
}

/* --- later files ------------------------------------------------------------------------------ */

/* A file with a damaged certificate may be half written, so it does not show that a CA is gone. */
static bool lacks_root(const struct tls_session *s, const struct tls_files *f)
{
    return f->trusted != NULL && f->gaps[TLS_PART_TRUST] == 0 &&
           tls__position(f->roots, s->root) < 0;
}

/* The time is that of the handshake, so that a connection outlasts the expiry of its certificate.
 * A CA that has been issued again for the same key may be valid only since then. */
static void check_with_roots(const struct tls_session *s, const struct tls_files *f,
                             struct tls_verdict *out)
{
    struct tls_verdict today;
    check_chain(chain_opts(f, s->opts, s->presented, s->verified_s), out);
    if (out->error == X509_V_OK) return;
    check_chain(chain_opts(f, s->opts, s->presented, time(NULL)), &today);
    if (today.error == X509_V_OK) *out = today;
}

static void check_with_lists(const struct tls_session *s, const struct tls_files *f,
                             struct tls_verdict *out)
{
    struct tls_chain_opts chain = chain_opts(s->files, s->opts, s->presented, s->verified_s);
    chain.crls = f->crls;
    *out = (struct tls_verdict){.error = X509_V_OK};
    if (tls__may_be_revoked(&chain)) check_chain(chain, out);
}

static void verify_again(struct tls_session *s, const struct tls_files *now)
{
    struct tls_verdict verdict;
    struct errmsg why;
    const bool orphaned = lacks_root(s, now);
    (orphaned ? check_with_roots : check_with_lists)(s, now, &verdict);
    s->checked_serial = now->serial;
    s->rejected = verdict.error != X509_V_OK;
    if (!s->rejected || s->opts->log == NULL) return;
    explain(verdict.reason.text, verdict.culprit, &why);
    LOG(s->opts->log, LOG_WARN,
        orphaned ? "closing a connection whose CA is no longer trusted"
                 : "closing a connection whose certificate has been revoked",
        LOGF_STR("host", s->host), LOGF_STR("error", why.text));
}

int tls__check_again(struct tls_session *s, struct errmsg *em)
{
    if (s->presented == NULL) return 0;
    if (!s->rejected && s->checked_serial != atomic_load(&s->context->serial)) {
        struct tls_files *now = NULL;
        const int rc = tls__files_get(s->context, &now, em);
        ASSERT(rc == 0); /* the session's own files were loaded */
        verify_again(s, now);
        tls__files_unref(now);
    }
    if (s->rejected) errmsg_set(em, "tls: the other side's certificate is no longer accepted");
    return s->rejected ? E_CLOSED : 0;
}
