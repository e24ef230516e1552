/* Checks the TLS flags as far as that is possible without reading their files. */
#include "base/err.h"
#include "base/text.h"
#include "config/config.h"
#include "config/ineffective.h"
#include "config/suites.h"

/* Go's names, and two older ones that upstream knows. */
static const struct {
    uint16_t number;
    const char *name;
} SUITES[] = {
    {0x1301, "TLS_AES_128_GCM_SHA256"},
    {0x1302, "TLS_AES_256_GCM_SHA384"},
    {0x1303, "TLS_CHACHA20_POLY1305_SHA256"},
    {0xc009, "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA"},
    {0xc00a, "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA"},
    {0xc013, "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA"},
    {0xc014, "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA"},
    {0xc02b, "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"},
    {0xc02c, "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"},
    {0xc02f, "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"},
    {0xc030, "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"},
    {0xcca8, "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"},
    {0xcca9, "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"},
    {0x0005, "TLS_RSA_WITH_RC4_128_SHA"},
    {0x000a, "TLS_RSA_WITH_3DES_EDE_CBC_SHA"},
    {0x002f, "TLS_RSA_WITH_AES_128_CBC_SHA"},
    {0x0035, "TLS_RSA_WITH_AES_256_CBC_SHA"},
    {0x003c, "TLS_RSA_WITH_AES_128_CBC_SHA256"},
    {0x009c, "TLS_RSA_WITH_AES_128_GCM_SHA256"},
    {0x009d, "TLS_RSA_WITH_AES_256_GCM_SHA384"},
    {0xc007, "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA"},
    {0xc011, "TLS_ECDHE_RSA_WITH_RC4_128_SHA"},
    {0xc012, "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA"},
    {0xc023, "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256"},
    {0xc027, "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256"},
    {0xcca8, "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"},
    {0xcca9, "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"},
};

bool config_knows_suite(const char *name)
{
    for (size_t i = 0; i < sizeof SUITES / sizeof *SUITES; i++) {
        if (strcmp(SUITES[i].name, name) == 0) return true;
    }
    return false;
}

static bool parse_number(const char *text, uint64_t *out)
{
    return text_parse_uint(bytes_str(text), 0, out, NULL) == 0 && *out <= UINT16_MAX;
}

const char *config__suite_name(const char *text)
{
    uint64_t number = 0;
    if (!parse_number(text, &number)) return text;
    for (size_t i = 0; i < sizeof SUITES / sizeof *SUITES; i++) {
        if (SUITES[i].number == number) return SUITES[i].name;
    }
    return text;
}

/* As in upstream, an unknown number is a suite that is never chosen. */
static int check_side_suites(const struct config *c, const char *side,
                             const struct config_list *suites, struct errmsg *em)
{
    if (suites->count > 0 && c->cipher_suites.count > 0) {
        errmsg_set(em,
                   "TLSInfo.CipherSuites is already specified; set either --cipher-suites or "
                   "--%s-cipher-suites",
                   side);
        return E_CONFIG;
    }
    for (size_t i = 0; i < suites->count; i++) {
        uint64_t number = 0;
        if (config_knows_suite(suites->items[i]) || parse_number(suites->items[i], &number))
            continue;
        errmsg_set(em, "unexpected TLS cipher suite \"%s\"", suites->items[i]);
        return E_CONFIG;
    }
    return 0;
}

static int check_suites(const struct config *c, struct errmsg *em)
{
    if (c->cipher_suites.count > 0 && strcmp(c->tls_min_version, "TLS1.3") == 0) {
        errmsg_set(em, "cipher suites cannot be configured when only TLS1.3 is enabled");
        return E_CONFIG;
    }
    for (size_t i = 0; i < c->cipher_suites.count; i++) {
        if (config_knows_suite(c->cipher_suites.items[i])) continue;
        errmsg_set(em, "unexpected TLS cipher suite \"%s\"", c->cipher_suites.items[i]);
        return E_CONFIG;
    }
    return 0;
}

static int check_versions(const struct config *c, struct errmsg *em)
{
    const char *const rows[] = {c->tls_min_version, c->tls_max_version};
    for (size_t i = 0; i < 2; i++) {
        bool known = rows[i][0] == '\0' || strcmp(rows[i], "TLS1.2") == 0 ||
                     strcmp(rows[i], "TLS1.3") == 0;
        if (known) continue;
        errmsg_set(em, "unexpected TLS version \"%s\" (must be one of: TLS1.2, TLS1.3)", rows[i]);
        return E_CONFIG;
    }
    if (c->tls_max_version[0] == '\0' || strcmp(c->tls_min_version, c->tls_max_version) <= 0)
        return 0;
    errmsg_set(em, "min version (%s) is greater than max version (%s)", c->tls_min_version,
               c->tls_max_version);
    return E_CONFIG;
}

const char *config__tls_url(const struct config_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        const char *url = list->items[i];
        if (strncmp(url, "https", 5) == 0 || strncmp(url, "unixs", 5) == 0) return url;
    }
    return NULL;
}

const char *config__client_tls_url(const struct config *c)
{
    const char *url = config__tls_url(&c->listen_client_urls);
    if (url == NULL) url = config__tls_url(&c->listen_client_http_urls);
    return url != NULL ? url : config__tls_url(&c->listen_metrics_urls);
}

/* A listener with a TLS scheme is refused without a certificate, never served in plain text. */
static int check_schemes(const struct config *c, struct errmsg *em)
{
    bool client = c->auto_tls || c->cert_file[0] != '\0' || c->key_file[0] != '\0';
    bool peer = c->peer_auto_tls || c->peer_cert_file[0] != '\0' || c->peer_key_file[0] != '\0';
    const char *url = config__tls_url(&c->listen_client_urls);
    if (url == NULL) url = config__tls_url(&c->listen_client_http_urls);
    if (!peer && config__tls_url(&c->listen_peer_urls) != NULL) {
        errmsg_set(em,
                   "cannot listen on TLS for %s: KeyFile and CertFile are not presented; set "
                   "--peer-cert-file and --peer-key-file, or --peer-auto-tls",
                   config__tls_url(&c->listen_peer_urls));
    } else if (!client && url != NULL) {
        errmsg_set(em,
                   "TLS key/cert (--cert-file, --key-file) must be provided for client url %s with "
                   "HTTPS scheme",
                   url);
    } else if (!client && config__tls_url(&c->listen_metrics_urls) != NULL) {
        errmsg_set(em,
                   "client TLS key/cert (--cert-file, --key-file) must be provided for metrics "
                   "secure url %s",
                   config__tls_url(&c->listen_metrics_urls));
    } else {
        return 0;
    }
    return E_CONFIG;
}

static int check_pair(const char *flag, const char *cert_file, const char *key_file,
                      struct errmsg *em)
{
    if ((cert_file[0] == '\0') == (key_file[0] == '\0')) return 0;
    errmsg_set(em, "--%s-cert-file and --%s-key-file must both be present or both absent", flag,
               flag);
    return E_CONFIG;
}

static int check_certificates(const struct config *c, struct errmsg *em)
{
    if (c->peer_cert_file[0] != '\0' && c->peer_cert_allowed_cn.count > 0 &&
        c->peer_cert_allowed_hostname.count > 0) {
        errmsg_set(em, "AllowedCNs and AllowedHostnames are mutually exclusive; set either "
                       "--peer-cert-allowed-cn or --peer-cert-allowed-hostname");
        return E_CONFIG;
    }
    if (c->cert_file[0] != '\0' && c->client_cert_allowed_cn.count > 0 &&
        c->client_cert_allowed_hostname.count > 0) {
        errmsg_set(em, "AllowedCNs and AllowedHostnames are mutually exclusive; set either "
                       "--client-cert-allowed-cn or --client-cert-allowed-hostname");
        return E_CONFIG;
    }
    if ((c->auto_tls || c->peer_auto_tls) && c->self_signed_cert_validity == 0) {
        errmsg_set(em, "--self-signed-cert-validity must be at least 1 (year)");
        return E_CONFIG;
    }
    int rc = check_pair("client", c->client_cert_file, c->client_key_file, em);
    if (rc < 0) return rc;
    return check_pair("peer-client", c->peer_client_cert_file, c->peer_client_key_file, em);
}

/* The flags of one side that decide who may connect. */
struct admission {
    const char *prefix; /* of its flags */
    const char *url;    /* a listener with TLS, or NULL */
    bool generated;     /* auto TLS is in force, which verifies nothing */
    bool has_ca;
    enum config_id demand; /* a flag that asks for a check, or CONFIG_COUNT */
};

/* Returns the first of `ids` that has a value, or CONFIG_COUNT. */
static enum config_id first_set(const struct config *c, const enum config_id *ids, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct config_flag *f = &config_flags()[ids[i]];
        const void *field = (const char *)c + f->offset;
        if (f->kind == CONFIG_BOOL     ? *(const bool *)field
            : f->kind == CONFIG_STRING ? **(const char *const *)field != '\0'
                                       : ((const struct config_list *)field)->count > 0)
            return ids[i];
    }
    return CONFIG_COUNT;
}

static int check_admission(const struct admission *a, struct errmsg *em)
{
    if (a->url == NULL || a->demand == CONFIG_COUNT || (a->has_ca && !a->generated)) return 0;
    const char *flag = config_flags()[a->demand].name;
    if (a->generated) {
        errmsg_set(em,
                   "--%s cannot take effect on %s, because --%sauto-tls verifies no certificate; "
                   "set --%scert-file, --%skey-file and --%strusted-ca-file, or remove --%s",
                   flag, a->url, a->prefix, a->prefix, a->prefix, a->prefix, flag);
    } else {
        errmsg_set(em,
                   "--%s cannot keep strangers out of %s without a CA; set --%strusted-ca-file, "
                   "or remove --%s",
                   flag, a->url, a->prefix, flag);
    }
    return E_CONFIG;
}

/* Without a CA, upstream admits every client, or every certificate of the system's public CAs. */
static int check_admissions(const struct config *c, struct errmsg *em)
{
    enum { DEMANDS = 5 };
    static const enum config_id CLIENT[DEMANDS] = {
        CONFIG_client_cert_auth, CONFIG_client_cert_allowed_cn, CONFIG_client_cert_allowed_hostname,
        CONFIG_client_crl_file, CONFIG_trusted_ca_file};
    static const enum config_id PEER[DEMANDS] = {
        CONFIG_peer_client_cert_auth, CONFIG_peer_cert_allowed_cn,
        CONFIG_peer_cert_allowed_hostname, CONFIG_peer_crl_file, CONFIG_peer_trusted_ca_file};
    const struct admission client = {"", config__client_tls_url(c),
                                     c->auto_tls && c->cert_file[0] == '\0' &&
                                         c->key_file[0] == '\0',
                                     c->trusted_ca_file[0] != '\0', first_set(c, CLIENT, DEMANDS)};
    const struct admission peer = {"peer-", config__tls_url(&c->listen_peer_urls),
                                   c->peer_auto_tls && c->peer_cert_file[0] == '\0' &&
                                       c->peer_key_file[0] == '\0',
                                   c->peer_trusted_ca_file[0] != '\0', first_set(c, PEER, DEMANDS)};
    const int rc = check_admission(&client, em);
    return rc < 0 ? rc : check_admission(&peer, em);
}

int config__check_tls(const struct config *c, struct errmsg *em)
{
    int rc = check_versions(c, em);
    if (rc == 0) rc = check_suites(c, em);
    if (rc == 0) rc = check_side_suites(c, "client", &c->client_cipher_suites, em);
    if (rc == 0) rc = check_side_suites(c, "peer", &c->peer_cipher_suites, em);
    if (rc == 0) rc = check_schemes(c, em);
    if (rc == 0) rc = check_certificates(c, em);
    return rc == 0 ? check_admissions(c, em) : rc;
}
