/* Loads a context's own certificate and key, and tells who will not be able to use them. */
#include <openssl/err.h>

#include "base/err.h"
#include "tls/tls_int.h"

#define REFUSED_BY_SOME "some clients and peers will refuse this certificate"
#define USUAL_KEYS      "ECDSA with P-256, P-384 or P-521, Ed25519, or RSA with 2048 to 8192 bits"

enum { TRIAL_ROUNDS_MAX = 32 }; /* each passes at least 16 KiB */

/* OpenSSL would refuse to send a weak certificate, such as an old cross-signed root, which the
 * other side may not even need. */
static int on_security(const SSL *ssl, const SSL_CTX *ctx, int op, int bits, int nid, void *other,
                       void *files)
{
    if (op == SSL_SECOP_CA_MD || op == SSL_SECOP_CA_KEY) return 1;
    return ((const struct tls_files *)files)->is_secure(ssl, ctx, op, bits, nid, other, NULL);
}

static void allow_weak_chain(struct tls_files *f)
{
    f->is_secure = SSL_CTX_get_security_callback(f->ssl);
    SSL_CTX_set0_security_ex_data(f->ssl, f);
    SSL_CTX_set_security_callback(f->ssl, on_security);
}

/* Returns whether a client completes a handshake with this server. Whether a rare kind of key works
 * depends on the version of OpenSSL. */
static bool handshake_works(SSL_CTX *ssl)
{
    SSL_CTX *dialing = SSL_CTX_new(TLS_client_method());
    SSL *server = SSL_new(ssl), *client = dialing == NULL ? NULL : SSL_new(dialing);
    BIO *ends[2] = {NULL, NULL};
    bool works = false;
    if (server != NULL && client != NULL && BIO_new_bio_pair(&ends[0], 0, &ends[1], 0) == 1) {
        SSL_set_bio(server, ends[0], ends[0]);
        SSL_set_bio(client, ends[1], ends[1]);
        SSL_set_accept_state(server);
        SSL_set_connect_state(client);
        for (int round = 0; !works && round < TRIAL_ROUNDS_MAX; round++) {
            (void)SSL_do_handshake(client);
            works = SSL_do_handshake(server) == 1;
        }
    }
    SSL_free(server);
    SSL_free(client);
    SSL_CTX_free(dialing);
    return works;
}

/* With TLS 1.2, OpenSSL demands digitalSignature of a server without RSA on both sides, with
 * no option against it. But it reads the extension only once, so the bit is set for that moment.
 * What is sent and verified stays the original. */
void tls__overlook_key_usage(X509 *leaf)
{
    enum { BITS_AT = 3 }; /* after the tag, the length and the number of unused bits */
    const struct bytes usage = tls__extension_bytes(leaf, NID_key_usage);
    if (usage.len <= BITS_AT) return;
    uint8_t *bits = tls__unconst(usage.data + BITS_AT);
    const uint8_t original = *bits;
    *bits |= KU_DIGITAL_SIGNATURE;
    (void)ERR_set_mark();
    (void)X509_get_key_usage(leaf);
    (void)ERR_pop_to_mark();
    *bits = original;
}

static bool may_sign(const X509 *leaf)
{
    ASN1_BIT_STRING *usage = tls__extension(leaf, NID_key_usage);
    bool may = usage == NULL || ASN1_BIT_STRING_get_bit(usage, 0) == 1;
    ASN1_BIT_STRING_free(usage);
    return may;
}

static void warn_of_flaws(const struct tls_files *f, const struct tls_opts *o,
                          struct tls_warnings *w)
{
    const char *path = o->cert_file;
    X509 *leaf = sk_X509_value(f->chain, 0);
    /* A pinned certificate's signature is not verified. But OpenSSL presents only one that the
     * other side lists, and Go does not list MD5. */
    if (X509_get_signature_nid(leaf) == NID_md5WithRSAEncryption ||
        (!tls__signature_supported(leaf) && X509_self_signed(leaf, 1) != 1))
        errmsg_set(tls__warn(w, REFUSED_BY_SOME, path),
                   "its signature algorithm %s is insecure or unsupported",
                   OBJ_nid2ln(X509_get_signature_nid(leaf)));
    if (o->server && !EVP_PKEY_is_a(X509_get0_pubkey(leaf), "RSA") && !may_sign(leaf))
        errmsg_set(tls__warn(w, REFUSED_BY_SOME, path),
                   "its key usage lacks digitalSignature, so other programs that use OpenSSL "
                   "accept it only with TLS 1.3");
    for (int i = 0; i < sk_X509_num(f->chain); i++) {
        const char *flaw = tls__flaw(sk_X509_value(f->chain, i));
        if (flaw != NULL)
            errmsg_set(tls__warn(w, REFUSED_BY_SOME, path), "certificate number %d: %s", i + 1,
                       flaw);
    }
}

static int use_identity(struct tls_files *f, const struct tls_opts *o, EVP_PKEY *key,
                        struct errmsg *em)
{
    X509 *leaf = sk_X509_value(f->chain, 0);
    if (X509_check_private_key(leaf, key) != 1) {
        errmsg_set(em,
                   "tls: private key does not match public key: %s is not the key of %s; "
                   "use the key that the certificate was issued for",
                   o->key_file, o->cert_file);
        return E_CONFIG;
    }
    if (o->without_common_name &&
        X509_NAME_get_index_by_NID(X509_get_subject_name(leaf), NID_commonName, -1) >= 0) {
        errmsg_set(em,
                   "cert has non empty Common Name: %s; a member would take it for the user of "
                   "every request, so issue a certificate without one",
                   o->cert_file);
        return E_CONFIG;
    }
    ERR_clear_error();
    bool ok = SSL_CTX_use_cert_and_key(f->ssl, leaf, key, NULL, 1) == 1;
    for (int i = 1; ok && i < sk_X509_num(f->chain); i++)
        ok = SSL_CTX_add1_chain_cert(f->ssl, sk_X509_value(f->chain, i)) == 1;
    if (ok) return 0;
    errmsg_set(em, "%s cannot be used (%s); issue a new certificate", o->cert_file,
               tls__take_error());
    return E_CONFIG;
}

/* Refuses a key that no client can use, and warns of one that only Go cannot use. */
static int use_if_supported(struct tls_files *f, const struct tls_opts *o, EVP_PKEY *key,
                            struct tls_warnings *w, struct errmsg *em)
{
    char kind[TLS_KEY_TEXT_BYTES];
    enum tls_support support = tls__key_support(sk_X509_value(f->chain, 0), kind);
    int rc = support == TLS_SUPPORT_NONE ? 0 : use_identity(f, o, key, em);
    if (rc < 0 || support == TLS_SUPPORT_ALL) return rc;
    if (support == TLS_SUPPORT_NONE || (o->server && !handshake_works(f->ssl))) {
        errmsg_set(em, "%s has a key that cannot be used for TLS (%s); issue it again for %s",
                   o->cert_file, kind, USUAL_KEYS);
        return E_CONFIG;
    }
    errmsg_set(tls__warn(w, REFUSED_BY_SOME, o->cert_file),
               "Go programs cannot use its key (%s), only %s", kind, USUAL_KEYS);
    return 0;
}

int tls__load_identity(struct tls_files *f, const struct tls_opts *o, struct tls_warnings *w,
                       struct errmsg *em)
{
    EVP_PKEY *key = NULL;
    if (!tls__is_set(o->cert_file)) return 0;
    allow_weak_chain(f);
    int rc = tls__read_chain(o, &f->chain, w, em);
    if (rc == 0) rc = tls__read_key(o->key_file, &key, em);
    if (rc == 0) rc = use_if_supported(f, o, key, w, em);
    if (rc == 0) warn_of_flaws(f, o, w);
    EVP_PKEY_free(key);
    return rc;
}

int tls__keep_identity(struct tls_files *f, const struct tls_opts *o, const struct tls_files *old,
                       struct errmsg *em)
{
    allow_weak_chain(f);
    f->chain = X509_chain_up_ref(old->chain);
    return f->chain == NULL ? E_NOMEM : use_identity(f, o, SSL_CTX_get0_privatekey(old->ssl), em);
}
