/* How TLS would be done. While there is no TLS, any value that upstream takes means the same, and what it would refuse is
 * refused: a settings file that serves both need not be changed. */
#include "base/err.h"
#include "config/config.h"

/* Go's names, and two older ones that upstream knows. */
static const char *const SUITES[] = {"TLS_AES_128_GCM_SHA256",
                                     "TLS_AES_256_GCM_SHA384",
                                     "TLS_CHACHA20_POLY1305_SHA256",
                                     "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
                                     "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
                                     "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
                                     "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
                                     "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
                                     "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
                                     "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                                     "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
                                     "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
                                     "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
                                     "TLS_RSA_WITH_RC4_128_SHA",
                                     "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
                                     "TLS_RSA_WITH_AES_128_CBC_SHA",
                                     "TLS_RSA_WITH_AES_256_CBC_SHA",
                                     "TLS_RSA_WITH_AES_128_CBC_SHA256",
                                     "TLS_RSA_WITH_AES_128_GCM_SHA256",
                                     "TLS_RSA_WITH_AES_256_GCM_SHA384",
                                     "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
                                     "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
                                     "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
                                     "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
                                     "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
                                     "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
                                     "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"};

static bool known_suite(const char *name)
{
    for (size_t i = 0; i < sizeof SUITES / sizeof *SUITES; i++) {
        if (strcmp(SUITES[i], name) == 0) return true;
    }
    return false;
}

static int check_suites(const struct config *c, struct errmsg *em)
{
    if (c->cipher_suites.count > 0 && strcmp(c->tls_min_version, "TLS1.3") == 0) {
        errmsg_set(em, "cipher suites cannot be configured when only TLS1.3 is enabled");
        return E_CONFIG;
    }
    for (size_t i = 0; i < c->cipher_suites.count; i++) {
        if (known_suite(c->cipher_suites.items[i])) continue;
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

int config__check_tls(const struct config *c, struct errmsg *em)
{
    int rc = check_versions(c, em);
    return rc == 0 ? check_suites(c, em) : rc;
}
