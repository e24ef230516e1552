/* Searches for a path from a certificate to a trusted one.
 *
 * X509_verify_cert() commits to one issuer at each step, chosen by names and key IDs. Go tries
 * every certificate that has the issuer's name, and so does this search: depth first, in Go's order
 * and with Go's limit, so that both give up at the same candidate. Messages begin with Go's texts.
 *
 * Unlike Go, we refuse more than 256 presented certificates and, below name constraints, a quoted
 * mailbox or an IPv4 address inside an IPv6 one. A leaf's key usage is ignored, as in Go. */
#include "base/assert.h"
#include "tls/chain_int.h"
#include "tls/tls.h"

enum {
    CANDIDATES_MAX = 100, /* in one search; each costs at most one signature check */
    PRESENTED_MAX = 256,  /* some programs present the system's whole bundle of CAs */
    KEY_USAGE_BITS = 9,
    KEY_USAGE_CERT_SIGN = 5,
    SERIAL_TEXT_BYTES = 64
};

/* Key IDs only order the candidates. */
enum id_match { ID_SAME, ID_ONE_MISSING, ID_DIFFERENT, ID_MATCH_COUNT };

/* How much a refusal explains. The search reports the first one of the highest rank. */
enum rank { RANK_NONE, RANK_NO_ISSUER, RANK_OTHER_KEY, RANK_BAD_ISSUER, RANK_BAD_PATH, RANK_FINAL };

/* The next candidate for the issuer of one certificate. */
struct cursor {
    int pass; /* the roots for each id_match, then the presented certificates for each */
    int index;
};

struct search {
    const struct tls_chain_opts *o;
    struct tls_verdict *verdict;
    enum rank rank;              /* of the verdict */
    X509 *others[PRESENTED_MAX]; /* presented after the first, each once */
    int other_count;
    X509 *path[CANDIDATES_MAX + 1];
    struct cursor cursors[CANDIDATES_MAX + 1];
    int count; /* of `path` */
};

/* Records a refusal. Returns where its reason goes, or NULL if a better one is known. */
static struct errmsg *refuse(struct search *s, enum rank rank, int error, X509 *culprit)
{
    if (rank <= s->rank) return NULL;
    s->rank = rank;
    s->verdict->error = error;
    s->verdict->culprit = culprit;
    return &s->verdict->reason;
}

/* Returns `holds`, and records a refusal unless it is true. */
static bool require(struct search *s, bool holds, enum rank rank, int error, X509 *culprit,
                    const char *reason)
{
    if (!holds) errmsg_set(refuse(s, rank, error, culprit), "x509: %s", reason);
    return holds;
}

/* --- candidates ------------------------------------------------------------------------------- */

static enum id_match match_ids(const X509 *cert, const X509 *issuer)
{
    AUTHORITY_KEYID *authority = tls__extension(cert, NID_authority_key_identifier);
    ASN1_OCTET_STRING *subject = tls__extension(issuer, NID_subject_key_identifier);
    struct bytes wanted = tls__bytes(authority != NULL ? authority->keyid : NULL);
    struct bytes found = tls__bytes(subject);
    enum id_match match = wanted.len == 0 || found.len == 0 ? ID_ONE_MISSING : ID_DIFFERENT;
    if (bytes_eq(wanted, found)) match = ID_SAME;
    AUTHORITY_KEYID_free(authority);
    ASN1_OCTET_STRING_free(subject);
    return match;
}

/* Returns the next certificate that has the name of the last one's issuer, or NULL. */
static X509 *next_candidate(struct search *s, bool *is_root)
{
    const X509 *cert = s->path[s->count - 1];
    struct cursor *c = &s->cursors[s->count - 1];
    for (; c->pass < 2 * ID_MATCH_COUNT; *c = (struct cursor){c->pass + 1, 0}) {
        *is_root = c->pass < ID_MATCH_COUNT;
        while (c->index < (*is_root ? sk_X509_num(s->o->roots) : s->other_count)) {
            X509 *next = *is_root ? sk_X509_value(s->o->roots, c->index) : s->others[c->index];
            c->index++;
            if (tls__same_name(X509_get_subject_name(next), X509_get_issuer_name(cert)) &&
                (int)match_ids(cert, next) == c->pass % ID_MATCH_COUNT)
                return next;
        }
    }
    return NULL;
}

static struct bytes encoded_names(const X509 *cert)
{
    if (!tls__has_extension(cert, NID_subject_alt_name)) return BYTES_EMPTY;
    int at = X509_get_ext_by_NID(cert, NID_subject_alt_name, -1);
    return tls__bytes(X509_EXTENSION_get_data(X509_get_ext(cert, at)));
}

/* One subject with one key and the same alternative names appears only once in a path. */
static bool would_loop(const struct search *s, const X509 *candidate)
{
    for (int i = 0; i < s->count; i++) {
        const X509 *cert = s->path[i];
        if (!tls__same_name(X509_get_subject_name(cert), X509_get_subject_name(candidate)) ||
            !bytes_eq(tls__bytes(X509_get0_pubkey_bitstr(cert)),
                      tls__bytes(X509_get0_pubkey_bitstr(candidate))))
            continue;
        struct bytes a = encoded_names(cert), b = encoded_names(candidate);
        if ((a.len == 0) != (b.len == 0)) return false;
        if (bytes_eq(a, b)) return true;
    }
    return false;
}

/* --- one certificate -------------------------------------------------------------------------- */

static bool check_dates(struct search *s, X509 *cert, enum rank rank)
{
    char when[TLS_TIME_BYTES];
    bool early = tls__time_text(X509_get0_notBefore(cert), when, sizeof when) > s->o->now_s;
    if (!early && tls__time_text(X509_get0_notAfter(cert), when, sizeof when) > s->o->now_s)
        return true;
    int error = early ? X509_V_ERR_CERT_NOT_YET_VALID : X509_V_ERR_CERT_HAS_EXPIRED;
    errmsg_set(refuse(s, rank, error, cert),
               "x509: certificate has expired or is not yet valid: it %s %s",
               early ? "is valid from" : "expired at", when);
    return false;
}

static bool check_alone(struct search *s, X509 *cert, enum rank rank)
{
    return require(s, !tls__has_unhandled_critical_extension(cert), rank,
                   X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION, cert, "unhandled critical extension") &&
           check_dates(s, cert, rank);
}

/* A key usage without any bit counts as none. */
static bool usage_allows_signing(const X509 *cert)
{
    if (!tls__has_extension(cert, NID_key_usage)) return true;
    ASN1_BIT_STRING *usage = tls__extension(cert, NID_key_usage);
    bool any = usage == NULL;
    for (int bit = 0; bit < KEY_USAGE_BITS; bit++)
        any = any || ASN1_BIT_STRING_get_bit(usage, bit) == 1;
    bool allows = !any || ASN1_BIT_STRING_get_bit(usage, KEY_USAGE_CERT_SIGN) == 1;
    ASN1_BIT_STRING_free(usage);
    return allows;
}

/* A root from before version 3 cannot state that it is a CA. Unlike in RFC 5280, self-issued
 * certificates count in the path length. */
static bool check_authority(struct search *s, X509 *issuer, bool is_root)
{
    BASIC_CONSTRAINTS *basic = tls__extension(issuer, NID_basic_constraints);
    bool is_ca = basic != NULL ? basic->ca != 0
                               : is_root && X509_get_version(issuer) != X509_VERSION_3;
    bool too_long = basic != NULL && basic->pathlen != NULL &&
                    s->count - 1 > ASN1_INTEGER_get(basic->pathlen);
    BASIC_CONSTRAINTS_free(basic);
    return require(s, is_ca && usage_allows_signing(issuer), RANK_BAD_ISSUER, X509_V_ERR_INVALID_CA,
                   issuer,
                   "certificate is not authorized to sign other certificates: it needs CA:TRUE, "
                   "and keyCertSign if it has a key usage") &&
           require(s, !too_long, RANK_BAD_ISSUER, X509_V_ERR_PATH_LENGTH_EXCEEDED, issuer,
                   "too many intermediates for path length constraint");
}

static void refuse_as_unknown(struct search *s, enum rank rank, const char *verb, const char *end)
{
    char issuer[TLS_SUBJECT_BYTES_MAX];
    X509 *cert = s->path[s->count - 1];
    struct errmsg *em = refuse(s, rank, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, cert);
    if (em == NULL) return;
    tls__name_text(X509_get_issuer_name(cert), issuer, sizeof issuer);
    errmsg_set(em, "x509: certificate signed by unknown authority: \"%s\" %s %s%s", issuer, verb,
               s->o->roots_name, end);
}

static void explain_no_issuer(struct search *s)
{
    const X509_NAME *wanted = X509_get_issuer_name(s->path[s->count - 1]);
    for (int i = 0; s->rank < RANK_OTHER_KEY && i < sk_X509_num(s->o->roots); i++) {
        const X509_NAME *name = X509_get_subject_name(sk_X509_value(s->o->roots, i));
        if (X509_NAME_cmp(name, wanted) == 0 && !tls__same_name(name, wanted))
            refuse_as_unknown(s, RANK_OTHER_KEY, "is in",
                              ", but with its name encoded differently");
    }
    refuse_as_unknown(s, RANK_NO_ISSUER, "is not in", "");
}

static bool check_issuer(struct search *s, X509 *issuer, bool is_root)
{
    X509 *cert = s->path[s->count - 1];
    if (would_loop(s, issuer)) {
        if (is_root) refuse_as_unknown(s, RANK_OTHER_KEY, "in", " has this certificate's own key");
        return false;
    }
    if (!tls__signature_supported(cert)) {
        errmsg_set(refuse(s, RANK_BAD_ISSUER, X509_V_ERR_CA_MD_TOO_WEAK, cert),
                   "x509: cannot verify signature: insecure or unsupported algorithm %s",
                   OBJ_nid2ln(X509_get_signature_nid(cert)));
        return false;
    }
    if (!tls__signed_by(cert, issuer)) {
        if (is_root)
            refuse_as_unknown(s, RANK_OTHER_KEY, "is in",
                              ", but with another or an unsupported key");
        return false;
    }
    return check_authority(s, issuer, is_root) && check_alone(s, issuer, RANK_BAD_ISSUER);
}

/* --- a whole path ----------------------------------------------------------------------------- */

/* A certificate that lists extended key usages must list the wanted one, or "any". */
static bool allows_usage(const X509 *cert, int wanted)
{
    if (!tls__has_extension(cert, NID_ext_key_usage)) return true;
    EXTENDED_KEY_USAGE *usages = tls__extension(cert, NID_ext_key_usage);
    bool allows = sk_ASN1_OBJECT_num(usages) == 0;
    for (int i = 0; i < sk_ASN1_OBJECT_num(usages); i++) {
        int nid = OBJ_obj2nid(sk_ASN1_OBJECT_value(usages, i));
        allows = allows || nid == wanted || nid == NID_anyExtendedKeyUsage;
    }
    EXTENDED_KEY_USAGE_free(usages);
    return allows;
}

static bool check_usage(struct search *s)
{
    for (int i = 0; i < s->count; i++) {
        if (allows_usage(s->path[i], s->o->of_client ? NID_client_auth : NID_server_auth)) continue;
        errmsg_set(refuse(s, RANK_BAD_PATH, X509_V_ERR_INVALID_PURPOSE, s->path[i]),
                   "x509: certificate specifies an incompatible key usage: it lacks %s",
                   s->o->of_client ? "clientAuth" : "serverAuth");
        return false;
    }
    return true;
}

static bool check_constraints(struct search *s)
{
    for (int ca = 1; ca < s->count; ca++) {
        for (int i = 0; i < ca; i++) {
            if (!require(s, tls__names_allowed(s->path[ca], s->path[i]), RANK_BAD_PATH,
                         X509_V_ERR_PERMITTED_VIOLATION, s->path[i],
                         "a root or intermediate certificate is not authorized to sign for this "
                         "name: an alternative name violates its name constraints"))
                return false;
        }
    }
    return true;
}

static bool check_revoked(struct search *s)
{
    X509 *revoked = tls__find_revoked(s->o, s->path, s->count);
    if (revoked == NULL) return true;
    struct bytes serial = tls__bytes(X509_get0_serialNumber(revoked));
    char hex[SERIAL_TEXT_BYTES] = "";
    for (size_t i = 0; i < serial.len && 2 * i + 2 < sizeof hex; i++)
        (void)snprintf(hex + 2 * i, 3, "%02x", serial.data[i]);
    errmsg_set(refuse(s, RANK_FINAL, X509_V_ERR_CERT_REVOKED, revoked),
               "transport: certificate serial %s revoked by %s", hex, s->o->crls_name);
    return false;
}

static bool check_path(struct search *s)
{
    return check_usage(s) && check_constraints(s) &&
           require(s, tls__policies_are_valid(s->path, s->count), RANK_BAD_PATH,
                   X509_V_ERR_NO_EXPLICIT_POLICY, s->path[0],
                   "no valid chains built: the certificate policies are invalid") &&
           check_revoked(s);
}

/* --- the search ------------------------------------------------------------------------------- */

static bool is_oversized(const X509 *cert)
{
    const EVP_PKEY *key = X509_get0_pubkey(cert);
    return key != NULL && EVP_PKEY_is_a(key, "RSA") && EVP_PKEY_get_bits(key) > TLS_RSA_BITS_MAX;
}

/* As in Go, one flawed certificate refuses all, even if no path needs it. */
static bool take_presented(struct search *s)
{
    const STACK_OF(X509) *all = s->o->presented;
    if (!require(s, sk_X509_num(all) <= PRESENTED_MAX, RANK_FINAL, X509_V_ERR_CERT_CHAIN_TOO_LONG,
                 s->path[0], "too many certificates; present only the leaf and its issuers"))
        return false;
    for (int i = 0; i < sk_X509_num(all); i++) {
        X509 *cert = sk_X509_value(all, i);
        const char *flaw = i > 0 && is_oversized(cert) ? "RSA key is too large" : tls__flaw(cert);
        if (!require(s, flaw == NULL, RANK_FINAL, X509_V_ERR_CERT_REJECTED, cert, flaw))
            return false;
        int known = 0;
        while (known < s->other_count && X509_cmp(s->others[known], cert) != 0)
            known++;
        if (i > 0 && known == s->other_count) s->others[s->other_count++] = cert;
    }
    return true;
}

static bool find_path(struct search *s)
{
    for (int tried = 0; s->count > 0;) {
        bool is_root = false;
        X509 *issuer = next_candidate(s, &is_root);
        if (issuer == NULL) {
            explain_no_issuer(s);
            s->count--;
            continue;
        }
        if (!require(s, ++tried <= CANDIDATES_MAX, RANK_FINAL, X509_V_ERR_CERT_CHAIN_TOO_LONG,
                     s->path[0], "signature check attempts limit reached"))
            return false;
        if (!check_issuer(s, issuer, is_root)) continue;
        ASSERT(s->count <= tried);
        s->cursors[s->count] = (struct cursor){0, 0};
        s->path[s->count++] = issuer;
        if (is_root && check_path(s)) return true;
        if (is_root) s->count--;
    }
    return false;
}

/* A short-lived certificate is always near its end. That is news only if its renewal is overdue. */
static int64_t notable_expiry_s(const X509 *cert, int64_t now_s)
{
    enum { SHORT_LIFE_S = 35 * 86400, OVERDUE_SHARE = 10 };
    char when[TLS_TIME_BYTES];
    const int64_t end_s = tls__time_text(X509_get0_notAfter(cert), when, sizeof when);
    const int64_t life_s = end_s - tls__time_text(X509_get0_notBefore(cert), when, sizeof when);
    return life_s > SHORT_LIFE_S || end_s - now_s < life_s / OVERDUE_SHARE ? end_s : INT64_MAX;
}

static int64_t path_expires_s(const struct search *s)
{
    int64_t soonest_s = INT64_MAX;
    for (int i = 0; i == 0 || i < s->count - 1; i++) {
        const int64_t at_s = notable_expiry_s(s->path[i], s->o->now_s);
        if (at_s < soonest_s) soonest_s = at_s;
    }
    return soonest_s;
}

void tls__verify_chain(const struct tls_chain_opts *o, struct tls_verdict *out)
{
    ASSERT(sk_X509_num(o->presented) > 0);
    X509 *leaf = sk_X509_value(o->presented, 0);
    struct search s = {.o = o, .verdict = out, .path = {leaf}, .count = 1};
    bool accepted = take_presented(&s) && check_alone(&s, leaf, RANK_FINAL) &&
                    (tls__position(o->roots, leaf) >= 0 ? check_path(&s) : find_path(&s));
    ASSERT(accepted || s.rank != RANK_NONE);
    if (!accepted) return;
    *out = (struct tls_verdict){
        .error = X509_V_OK, .root = s.path[s.count - 1], .expires_s = path_expires_s(&s)};
}
