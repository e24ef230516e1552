/* One connection's SSL object, and the messages for its failures. */
#include <openssl/err.h>
#include <string.h>

#include "base/err.h"
#include "os/heap.h"
#include "tls/tls_int.h"

/* --- transport -------------------------------------------------------------------------------- */

static int transport_read(BIO *bio, char *out, size_t cap, size_t *got)
{
    struct tls_session *s = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    *got = s->io.read(s->io.arg, (uint8_t *)out, cap);
    s->starved = *got == 0;
    if (s->starved) BIO_set_retry_read(bio);
    return *got > 0;
}

static int transport_write(BIO *bio, const char *data, size_t len, size_t *done)
{
    struct tls_session *s = BIO_get_data(bio);
    if (len > 0 && data[0] == SSL3_RT_ALERT) s->alerted = true;
    s->io.write(s->io.arg, bytes_of(data, len));
    *done = len;
    return 1;
}

static long transport_control(BIO *bio, int command, long number, void *pointer)
{
    return command == BIO_CTRL_FLUSH;
}

BIO_METHOD *tls__transport_new(void)
{
    BIO_METHOD *method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "session owner");
    if (method == NULL) return NULL;
    (void)BIO_meth_set_read_ex(method, transport_read);
    (void)BIO_meth_set_write_ex(method, transport_write);
    (void)BIO_meth_set_ctrl(method, transport_control);
    return method;
}

/* --- failures --------------------------------------------------------------------------------- */

/* Alerts by Go's names. */
static const struct {
    int alert;
    bool about_certificate;
    const char *text;
} ALERTS[] = {
    {SSL_AD_BAD_CERTIFICATE, true, "bad certificate"},
    {SSL_AD_UNSUPPORTED_CERTIFICATE, true, "unsupported certificate (wrong key usage?)"},
    {SSL_AD_CERTIFICATE_REVOKED, true, "revoked certificate"},
    {SSL_AD_CERTIFICATE_EXPIRED, true, "expired certificate"},
    {SSL_AD_CERTIFICATE_UNKNOWN, true, "unknown certificate"},
    {SSL_AD_UNKNOWN_CA, true, "unknown certificate authority"},
    {SSL_AD_CERTIFICATE_REQUIRED, true, "certificate required"},
    {SSL_AD_HANDSHAKE_FAILURE, false,
     "handshake failure (no common cipher suite, or a client certificate is required)"},
    {SSL_AD_PROTOCOL_VERSION, false, "protocol version not supported"},
};

/* An alert carries no details, so those of the refused certificate are added. */
static void explain_refused(const struct tls_session *s, const char *alert, struct errmsg *em)
{
    struct tls_certificate own;
    struct tls_names names;
    struct buf text;
    char list[ERRMSG_BYTES_MAX / 4];
    if (s->files->chain == NULL) {
        errmsg_set(em, "remote error: tls: %s; no client certificate is configured", alert);
        return;
    }
    tls__describe(sk_X509_value(s->files->chain, 0), &own);
    (void)tls__names_of(sk_X509_value(s->files->chain, 0), &text, &names);
    tls_names_text(&names, list, sizeof list);
    buf_deinit(&text);
    errmsg_set(em,
               "remote error: tls: %s; the other side refused %s (subject \"%s\", names [%s], "
               "valid until %s)",
               alert, s->opts->cert_file, own.subject, list, own.expires);
}

static void explain(const struct tls_session *s, struct errmsg *em)
{
    unsigned long error = ERR_peek_error();
    int reason = ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) : 0;
    const char *text = tls__take_error();
    for (size_t i = 0; i < sizeof ALERTS / sizeof *ALERTS; i++) {
        if (reason != SSL_AD_REASON_OFFSET + ALERTS[i].alert) continue;
        errmsg_set(em, "remote error: tls: %s", ALERTS[i].text);
        if (ALERTS[i].about_certificate) explain_refused(s, ALERTS[i].text, em);
        return;
    }
    if (reason == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE) {
        text = "client didn't provide a certificate";
    } else if (reason == SSL_R_WRONG_VERSION_NUMBER && !s->opts->server) {
        text = "first record does not look like a TLS handshake; the server does not use TLS on "
               "this address, so try http://";
    }
    bool remote = reason > SSL_AD_REASON_OFFSET && reason <= SSL_AD_REASON_OFFSET + UINT8_MAX;
    errmsg_set(em, "%stls: %s", remote ? "remote error: " : "", text);
}

/* Turns the failure of an SSL_*() call into a result. SSL_get_error() is avoided: it would be
 * misled by errors that other users of OpenSSL left in this thread's queue. */
static int failure(const struct tls_session *s, struct errmsg *em)
{
    if ((SSL_get_shutdown(s->ssl) & SSL_RECEIVED_SHUTDOWN) != 0 && ERR_peek_error() == 0)
        return E_EOF;
    if (s->starved) return E_AGAIN;
    explain(s, em);
    return E_PROTO;
}

/* --- sessions --------------------------------------------------------------------------------- */

int tls__on_verify(X509_STORE_CTX *store, void *arg)
{
    const SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_session *s = SSL_get_app_data(ssl);
    if (!s->opts->server) tls__overlook_key_usage(X509_STORE_CTX_get0_cert(store));
    return !s->opts->verify || (s->refusal != NULL && tls__verify(s, store));
}

/* RFC 6066, section 3: only a DNS name is sent, and without a final dot. */
static bool set_server_name(struct tls_session *s)
{
    char name[TLS_HOST_BYTES_MAX];
    size_t len = strlen(s->host);
    if (len > 0 && s->host[len - 1] == '.') len--;
    (void)snprintf(name, sizeof name, "%.*s", (int)len, s->host);
    return len == 0 || tls__is_ip(name) || SSL_set_tlsext_host_name(s->ssl, name) == 1;
}

static bool make_ssl(struct tls_session *s)
{
    s->ssl = SSL_new(s->files->ssl);
    BIO *bio = s->ssl == NULL ? NULL : BIO_new(s->files->transport);
    if (bio == NULL) return false;
    BIO_set_data(bio, s);
    BIO_set_init(bio, 1);
    SSL_set_bio(s->ssl, bio, bio);
    if (SSL_set_app_data(s->ssl, s) != 1) return false;
    if (s->opts->server) {
        SSL_set_accept_state(s->ssl);
        return true;
    }
    SSL_set_connect_state(s->ssl);
    return set_server_name(s);
}

int tls_session_new(struct tls_context *t, const struct tls_session_opts *opts,
                    struct tls_session **out, struct errmsg *em)
{
    struct tls_session *s = alloc_new(&os_heap, sizeof *s);
    if (s == NULL) return E_NOMEM;
    *s = (struct tls_session){.context = t, .opts = &t->opts, .io = *opts};
    const char *name = t->opts.server_name;
    if (name == NULL || name[0] == '\0') name = opts->host;
    (void)snprintf(s->host, sizeof s->host, "%s", name);
    int rc = tls__files_get(t, &s->files, em);
    if (rc == 0 && !make_ssl(s)) rc = E_NOMEM;
    if (rc < 0) {
        tls_session_free(s);
        return rc;
    }
    *out = s;
    return 0;
}

void tls_session_free(struct tls_session *s)
{
    if (s == NULL) return;
    if (s->arrived) tls__client_leaves(s->context, &s->client, time(NULL));
    if (s->ssl != NULL) SSL_free(s->ssl);
    tls__files_unref(s->files);
    buf_deinit(&s->unconfirmed_text);
    OPENSSL_free(s->common_name);
    sk_X509_pop_free(s->presented, X509_free);
    alloc_free(&os_heap, s, sizeof *s);
}

int tls_session_handshake(struct tls_session *s, struct errmsg *em)
{
    struct errmsg refusal = {""};
    ERR_clear_error();
    s->refusal = &refusal;
    s->starved = false;
    int rc = SSL_do_handshake(s->ssl) == 1 ? 0 : failure(s, em);
    s->refusal = NULL;
    if (rc == 0 && s->verified && s->opts->server && !s->arrived) {
        tls__client_arrives(s->context, &s->client, time(NULL));
        s->arrived = true;
    }
    if (rc == E_PROTO && refusal.text[0] != '\0') errmsg_set(em, "%s", refusal.text);
    ERR_clear_error();
    return rc;
}

const struct tls_names *tls_session_unconfirmed_names(const struct tls_session *s)
{
    return s->unconfirmed.len > 0 ? &s->unconfirmed : NULL;
}

int tls_session_read(struct tls_session *s, uint8_t *out, size_t cap, size_t *got,
                     struct errmsg *em)
{
    if (tls__check_again(s, em) < 0) return E_CLOSED;
    s->starved = s->alerted = false;
    int rc = SSL_read_ex(s->ssl, out, cap, got) == 1 ? 0 : failure(s, em);
    if (!s->alerted || (rc != 0 && rc != E_AGAIN)) return rc;
    /* OpenSSL declines each request to renegotiate with a warning and carries on. The warnings
     * would queue without limit for a sender that does not read, so the first is final. */
    errmsg_set(em, "tls: renegotiation is not supported; open a new connection");
    return E_PROTO;
}

int tls_session_write(struct tls_session *s, struct bytes data, struct errmsg *em)
{
    size_t done = 0;
    if (tls__check_again(s, em) < 0) return E_CLOSED;
    if (SSL_write_ex(s->ssl, data.data, data.len, &done) == 1) return 0;
    explain(s, em);
    return E_PROTO;
}

void tls_session_shutdown(struct tls_session *s)
{
    if (SSL_shutdown(s->ssl) < 0) ERR_clear_error();
}

struct bytes tls_session_common_name(const struct tls_session *s)
{
    if (s->common_name_len == 0) return s->verified ? bytes_str("") : BYTES_EMPTY;
    return bytes_of(s->common_name, s->common_name_len);
}

bool tls_session_server_certificate(const struct tls_session *s, struct tls_certificate *out)
{
    STACK_OF(X509) *chain = SSL_get_peer_cert_chain(s->ssl);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        struct tls_certificate cert = {.index = (size_t)i};
        tls__describe(sk_X509_value(chain, i), &cert);
        if (i == 0 || cert.expires_s < out->expires_s) *out = cert;
    }
    return sk_X509_num(chain) > 0;
}
