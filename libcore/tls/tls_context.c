/* Builds an SSL_CTX from the options and the files. Each load builds a new one and swaps it in, so
 * the files never change during a handshake.
 *
 * A part that cannot be read is taken from the previous load. Otherwise an unreadable key would
 * hold back a revocation, and a damaged CRL a renewal. */
#include <openssl/err.h>
#include <string.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/log.h"
#include "os/heap.h"
#include "tls/tls_int.h"

enum {
    SUITES_BYTES_MAX = 16 * 1024,
    SECURITY_LEVEL = 1 /* as Go: RSA from 1024 bits, and no SHA-1 in handshakes */
};

struct loading {
    const struct tls_files *in_force;             /* NULL at the first load */
    const struct tls_files *kept[TLS_PART_COUNT]; /* the source of a part, or NULL to read it */
    enum tls_part failed;                         /* TLS_PART_COUNT if no part has failed */
    struct tls_warnings warnings;
};

static const char DEFAULT_SUITES[] = "ECDHE+AES128+AESGCM:ECDHE+AESGCM:ECDHE+CHACHA20:"
                                     "ECDHE-ECDSA-AES128-SHA:ECDHE-RSA-AES128-SHA:"
                                     "ECDHE-ECDSA-AES256-SHA:ECDHE-RSA-AES256-SHA";
static const char TLS13_SUITES[] =
    "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";
static const unsigned char ALPN_H2[] = {2, 'h', '2'};

const char *tls__take_error(void)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());
    ERR_clear_error();
    return reason != NULL ? reason : "unknown error";
}

/* --- protocol --------------------------------------------------------------------------------- */

static int version_of(const char *name, int otherwise)
{
    if (!tls__is_set(name)) return otherwise;
    return strcmp(name, "TLS1.3") == 0 ? TLS1_3_VERSION : TLS1_2_VERSION;
}

/* Appends OpenSSL's name of a suite, if it has the suite. Go also knows two ChaCha20 suites
 * without their hash. */
static int put_suite(struct buf *list, const char *name)
{
    char standard[128];
    const char *last = strrchr(name, '_');
    bool short_form = last != NULL && strcmp(last, "_POLY1305") == 0;
    (void)snprintf(standard, sizeof standard, "%s%s", name, short_form ? "_SHA256" : "");
    const char *own = OPENSSL_cipher_name(standard);
    return strcmp(own, "(NONE)") == 0 ? 0 : buf_printf(list, "%s:", own);
}

/* Sets the suites of TLS 1.2; returns 0 if OpenSSL has none of them, else 1. As in Go, the suites
 * of TLS 1.3 cannot be chosen. */
static int set_suites(SSL_CTX *ssl, struct tls_list names)
{
    struct buf list;
    buf_init(&list, &os_heap, SUITES_BYTES_MAX);
    int rc = names.count == 0 ? buf_put_str(&list, DEFAULT_SUITES) : 0;
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        if (strstr(names.items[i], "_WITH_") != NULL) rc = put_suite(&list, names.items[i]);
    }
    if (rc == 0) rc = buf_put_u8(&list, 0);
    if (rc == 0) rc = SSL_CTX_set_cipher_list(ssl, (const char *)list.data);
    buf_deinit(&list);
    ERR_clear_error();
    return rc;
}

/* Chooses "h2" if the client offers it; otherwise nothing is chosen, which means HTTP/1.1. */
static int on_alpn(SSL *ssl, const unsigned char **out, unsigned char *out_len,
                   const unsigned char *offers, unsigned len, void *arg)
{
    for (size_t at = 0; at + sizeof ALPN_H2 <= len; at += 1U + offers[at]) {
        if (memcmp(offers + at, ALPN_H2, sizeof ALPN_H2) != 0) continue;
        *out = ALPN_H2 + 1;
        *out_len = ALPN_H2[0];
        return SSL_TLSEXT_ERR_OK;
    }
    return SSL_TLSEXT_ERR_NOACK;
}

static int set_protocol(SSL_CTX *ssl, const struct tls_opts *o, struct errmsg *em)
{
    int min = version_of(o->min_version, TLS1_2_VERSION);
    int max = version_of(o->max_version, TLS1_3_VERSION);
    SSL_CTX_set_security_level(ssl, SECURITY_LEVEL);
    int rc = set_suites(ssl, o->cipher_suites);
    if (rc < 0) return rc;
    if (rc == 0) min = TLS1_3_VERSION;
    if (min > max) {
        errmsg_set(em, "none of the cipher suites is available for TLS 1.2; choose others");
        return E_CONFIG;
    }
    (void)SSL_CTX_set_min_proto_version(ssl, min);
    (void)SSL_CTX_set_max_proto_version(ssl, max);
    (void)SSL_CTX_set_ciphersuites(ssl, TLS13_SUITES);
    (void)SSL_CTX_set_options(ssl, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION |
                                       SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA);
    (void)SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    (void)SSL_CTX_set_max_cert_list(ssl, TLS_CHAIN_BYTES_MAX);
    (void)SSL_CTX_set_num_tickets(ssl, 0);
    (void)SSL_CTX_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    if (!o->http2) return 0;
    SSL_CTX_set_alpn_select_cb(ssl, on_alpn, NULL);
    return SSL_CTX_set_alpn_protos(ssl, ALPN_H2, sizeof ALPN_H2) == 0 ? 0 : E_NOMEM;
}

/* --- files ------------------------------------------------------------------------------------ */

struct errmsg *tls__warn(struct tls_warnings *w, const char *message, const char *file)
{
    size_t at = w->count++;
    if (at >= TLS_WARNINGS_MAX) return NULL;
    w->items[at].message = message;
    w->items[at].file = file;
    return &w->items[at].reason;
}

static void log_warnings(const struct log *log, const struct tls_warnings *w)
{
    for (size_t i = 0; i < w->count && i < TLS_WARNINGS_MAX; i++) {
        LOG(log, LOG_WARN, w->items[i].message, LOGF_STR("file", w->items[i].file),
            LOGF_STR("reason", w->items[i].reason.text));
    }
    if (w->count > TLS_WARNINGS_MAX)
        LOG(log, LOG_WARN, "more warnings about the TLS files",
            LOGF_UINT("suppressed", w->count - TLS_WARNINGS_MAX));
}

static int add_root(struct tls_files *f, const struct tls_opts *o, X509 *ca)
{
    if (tls__position(f->roots, ca) >= 0) return 0;
    /* Clients with several certificates choose by these names. */
    if (o->server && SSL_CTX_add_client_CA(f->ssl, ca) != 1) return E_NOMEM;
    return X509_add_cert(f->roots, ca, X509_ADD_FLAG_UP_REF) == 1 ? 0 : E_NOMEM;
}

static int load_trust(struct tls_files *f, const struct tls_opts *o, struct tls_warnings *w,
                      struct errmsg *em)
{
    if (!tls__is_set(o->ca_file)) return o->verify ? tls__read_system_roots(&f->roots, em) : 0;
    f->roots = sk_X509_new_null();
    int rc = f->roots == NULL ? E_NOMEM : tls__read_trusted(o->ca_file, &f->trusted, w, em);
    for (int i = 0; rc == 0 && i < sk_X509_num(f->trusted); i++)
        rc = add_root(f, o, sk_X509_value(f->trusted, i));
    return rc;
}

static int keep_trust(struct tls_files *f, const struct tls_opts *o, const struct tls_files *old)
{
    f->roots = X509_chain_up_ref(old->roots);
    if (f->roots == NULL) return E_NOMEM;
    if (old->trusted == NULL) return 0;
    f->trusted = X509_chain_up_ref(old->trusted);
    bool ok = f->trusted != NULL;
    for (int i = 0; ok && o->server && i < sk_X509_num(f->roots); i++)
        ok = SSL_CTX_add_client_CA(f->ssl, sk_X509_value(f->roots, i)) == 1;
    return ok ? 0 : E_NOMEM;
}

static int keep_crls(struct tls_files *f, const struct tls_files *old)
{
    f->crls = sk_X509_CRL_dup(old->crls);
    for (int i = 0; i < sk_X509_CRL_num(f->crls); i++)
        (void)X509_CRL_up_ref(sk_X509_CRL_value(f->crls, i));
    return f->crls != NULL ? 0 : E_NOMEM;
}

static int load_part(struct tls_files *f, const struct tls_opts *o, enum tls_part part,
                     struct loading *l, struct errmsg *em)
{
    const struct tls_files *old = l->kept[part];
    struct tls_warnings *w = &l->warnings;
    if (part == TLS_PART_IDENTITY)
        return old != NULL ? tls__keep_identity(f, o, old, em) : tls__load_identity(f, o, w, em);
    if (part == TLS_PART_TRUST)
        return old != NULL ? keep_trust(f, o, old) : load_trust(f, o, w, em);
    if (!tls__is_set(o->crl_file)) return 0;
    return old != NULL ? keep_crls(f, old) : tls__read_crls(o->crl_file, &f->crls, w, em);
}

static int load(struct tls_files *f, const struct tls_opts *o, struct loading *l, struct errmsg *em)
{
    f->ssl = SSL_CTX_new(o->server ? TLS_server_method() : TLS_client_method());
    f->transport = tls__transport_new();
    if (f->ssl == NULL || f->transport == NULL) {
        errmsg_set(em, "cannot initialize OpenSSL: %s", tls__take_error());
        return E_NOMEM;
    }
    int rc = set_protocol(f->ssl, o, em);
    l->warnings.trust_may_be_empty = l->in_force == NULL || sk_X509_num(l->in_force->trusted) == 0;
    for (enum tls_part part = TLS_PART_IDENTITY; part < TLS_PART_COUNT && rc == 0; part++) {
        l->warnings.gaps = l->kept[part] != NULL ? l->kept[part]->gaps[part] : 0;
        l->warnings.gaps_max = l->in_force != NULL ? l->in_force->gaps[part] : SIZE_MAX;
        rc = load_part(f, o, part, l, em);
        f->gaps[part] = l->warnings.gaps;
        if (rc < 0) l->failed = part;
    }
    if (o->verify)
        SSL_CTX_set_verify(f->ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    SSL_CTX_set_cert_verify_callback(f->ssl, tls__on_verify, NULL);
    ERR_clear_error();
    return rc;
}

void tls__files_unref(struct tls_files *f)
{
    if (f == NULL || atomic_fetch_sub(&f->refs, 1) != 1) return;
    if (f->ssl != NULL) SSL_CTX_free(f->ssl);
    BIO_meth_free(f->transport);
    sk_X509_pop_free(f->chain, X509_free);
    sk_X509_pop_free(f->trusted, X509_free);
    sk_X509_pop_free(f->roots, X509_free);
    sk_X509_CRL_pop_free(f->crls, X509_CRL_free);
    alloc_free(&os_heap, f, sizeof *f);
}

/* Gives the result of one attempt. */
static int files_new(const struct tls_opts *o, struct loading *l, struct tls_files **out,
                     struct errmsg *em)
{
    struct tls_files *f = alloc_zero(&os_heap, sizeof *f);
    l->failed = TLS_PART_COUNT;
    l->warnings.count = 0;
    errmsg_set(em, "cannot load the TLS files: %s", err_text(E_NOMEM)); /* unless more is said */
    if (f == NULL) return E_NOMEM;
    atomic_init(&f->refs, 1);
    int rc = load(f, o, l, em);
    if (rc == 0) *out = f;
    if (rc < 0) tls__files_unref(f);
    return rc;
}

static bool same_certificates(const STACK_OF(X509) * a, const STACK_OF(X509) * b)
{
    bool same = sk_X509_num(a) == sk_X509_num(b);
    for (int i = 0; same && i < sk_X509_num(a); i++)
        same = X509_cmp(sk_X509_value(a, i), sk_X509_value(b, i)) == 0;
    return same;
}

static bool same_files(const struct tls_files *a, const struct tls_files *b)
{
    bool same = sk_X509_CRL_num(a->crls) == sk_X509_CRL_num(b->crls);
    for (int i = 0; same && i < sk_X509_CRL_num(a->crls); i++)
        same = X509_CRL_match(sk_X509_CRL_value(a->crls, i), sk_X509_CRL_value(b->crls, i)) == 0;
    return same && same_certificates(a->chain, b->chain) && same_certificates(a->roots, b->roots);
}

/* --- contexts --------------------------------------------------------------------------------- */

/* Gives a reference to the files in force, or NULL. */
static struct tls_files *files_in_force(struct tls_context *t)
{
    mutex_lock(&t->mutex);
    struct tls_files *f = t->files;
    if (f != NULL) atomic_fetch_add(&f->refs, 1);
    mutex_unlock(&t->mutex);
    return f;
}

/* Takes `f`, and gives the files that were in force. */
static struct tls_files *swap_files(struct tls_context *t, struct tls_files *f)
{
    mutex_lock(&t->mutex);
    struct tls_files *old = t->files;
    t->files = f;
    f->serial = atomic_fetch_add(&t->serial, 1) + 1;
    if (old != NULL && !same_certificates(f->chain, old->chain)) atomic_fetch_add(&t->renewals, 1);
    mutex_unlock(&t->mutex);
    return old;
}

int tls_context_load(struct tls_context *t, struct errmsg *em)
{
    struct tls_files *old = files_in_force(t), *f = NULL;
    struct loading l = {.in_force = old, .failed = TLS_PART_COUNT};
    int rc = files_new(&t->opts, &l, &f, em);
    if (rc == 0) errmsg_set(em, "%s", "");
    while (old != NULL && l.failed < TLS_PART_COUNT && l.kept[l.failed] == NULL) {
        struct errmsg why;
        l.kept[l.failed] = old;
        if (files_new(&t->opts, &l, &f, &why) < 0) errmsg_prefix(em, "%s; also", why.text);
    }
    /* A failed load is repeated every second, and each copy would stay with its connections. */
    if (f != NULL && (rc == 0 || old == NULL || !same_files(f, old))) {
        if (t->opts.log != NULL) log_warnings(t->opts.log, &l.warnings);
        f = swap_files(t, f);
    }
    tls__files_unref(f);
    tls__files_unref(old);
    return rc;
}

uint64_t tls_context_renewals(const struct tls_context *t)
{
    return t == NULL ? 0 : atomic_load(&t->renewals);
}

int tls__files_get(struct tls_context *t, struct tls_files **out, struct errmsg *em)
{
    *out = files_in_force(t);
    if (*out != NULL) return 0;
    int rc = tls_context_load(t, em);
    if (rc == 0) *out = files_in_force(t);
    return rc;
}

int tls_context_new(const struct tls_opts *opts, struct tls_context **out, struct errmsg *em)
{
    bool has_cert = tls__is_set(opts->cert_file);
    bool has_key = tls__is_set(opts->key_file);
    if (has_cert != has_key || (opts->server && !has_cert)) {
        errmsg_set(em, "KeyFile and CertFile must both be present[key: %s, cert: %s]",
                   has_key ? opts->key_file : "", has_cert ? opts->cert_file : "");
        return E_CONFIG;
    }
    struct tls_context *t = alloc_zero(&os_heap, sizeof *t);
    if (t == NULL) return E_NOMEM;
    t->opts = *opts;
    mutex_init(&t->mutex);
    list_init(&t->connected);
    *out = t;
    return 0;
}

void tls_context_free(struct tls_context *t)
{
    if (t == NULL) return;
    tls__files_unref(t->files);
    mutex_deinit(&t->mutex);
    alloc_free(&os_heap, t, sizeof *t);
}

int tls_context_certificates(struct tls_context *t,
                             int (*visit)(void *arg, const struct tls_certificate *cert), void *arg)
{
    struct tls_files *f = files_in_force(t);
    if (f == NULL) return 0;
    const STACK_OF(X509) *const lists[] = {f->chain, f->trusted};
    const char *const paths[] = {t->opts.cert_file, t->opts.ca_file};
    int rc = 0;
    for (size_t k = 0; k < 2; k++) {
        for (int i = 0; rc == 0 && i < sk_X509_num(lists[k]); i++) {
            struct tls_certificate cert = {.file = paths[k], .index = (size_t)i};
            tls__describe(sk_X509_value(lists[k], i), &cert);
            rc = visit(arg, &cert);
        }
    }
    tls__files_unref(f);
    return rc;
}
