/* The kinds of keys and signatures that are accepted. OpenSSL knows many more than Go. */
#include <openssl/core_names.h>

#include "tls/chain_int.h"

enum {
    RSA_BITS_MIN = 1024,
    RSA_BITS_OPENSSL_MAX = 16384,
    RSA_EXPONENT_BITS_MAX = 31,    /* that Go computes with */
    RSA_EXPONENT_BITS_PARSED = 63, /* that Go parses */
    POINT_UNCOMPRESSED = 4
};

/* A subjectPublicKeyInfo as it is encoded. */
struct key {
    int nid;
    int parameter_type;
    int curve; /* NID_undef unless it is named */
    bool uncompressed;
    EVP_PKEY *decoded; /* NULL if OpenSSL cannot decode it */
};

static struct key key_of(const X509 *cert)
{
    struct key k = {.decoded = X509_get0_pubkey(cert)};
    const unsigned char *bits = NULL;
    int len = 0;
    X509_ALGOR *algorithm = NULL;
    const ASN1_OBJECT *oid = NULL;
    const void *parameter = NULL;
    (void)X509_PUBKEY_get0_param(NULL, &bits, &len, &algorithm, X509_get_X509_PUBKEY(cert));
    X509_ALGOR_get0(&oid, &k.parameter_type, &parameter, algorithm);
    k.nid = OBJ_obj2nid(oid);
    k.curve = k.parameter_type == V_ASN1_OBJECT ? OBJ_obj2nid(parameter) : NID_undef;
    k.uncompressed = len > 0 && bits[0] == POINT_UNCOMPRESSED;
    return k;
}

static bool is_tls_curve(int nid)
{
    return nid == NID_X9_62_prime256v1 || nid == NID_secp384r1 || nid == NID_secp521r1;
}

/* Returns 0 if it cannot be read. */
static int exponent_bits(const EVP_PKEY *key)
{
    BIGNUM *e = NULL;
    int bits = EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_E, &e) == 1 ? BN_num_bits(e) : 0;
    BN_free(e);
    return bits;
}

/* OpenSSL reads numbers with a wrong sign or padding, which then encode differently. */
static bool is_canonical(const X509 *cert, const EVP_PKEY *key)
{
    unsigned char *der = NULL;
    int len = i2d_PublicKey(key, &der);
    bool same = len > 0 &&
                bytes_eq(bytes_of(der, (size_t)len), tls__bytes(X509_get0_pubkey_bitstr(cert)));
    OPENSSL_free(der);
    return same;
}

static bool has_whole_bytes(const ASN1_BIT_STRING *bits)
{
#if OPENSSL_VERSION_MAJOR >= 4
    size_t len = 0;
    int unused = 0;
    return ASN1_BIT_STRING_get_length(bits, &len, &unused) == 1 && unused == 0;
#else
    return (bits->flags & 7) == 0;
#endif
}

bool tls__key_parses(const X509 *cert)
{
    struct key k = key_of(cert);
    bool whole = k.decoded != NULL && has_whole_bytes(X509_get0_pubkey_bitstr(cert));
    switch (k.nid) {
    case NID_rsaEncryption: {
        int bits = whole ? exponent_bits(k.decoded) : 0;
        return k.parameter_type == V_ASN1_NULL && bits > 0 && bits <= RSA_EXPONENT_BITS_PARSED &&
               is_canonical(cert, k.decoded);
    }
    case NID_X9_62_id_ecPublicKey:
        return whole && k.uncompressed && (is_tls_curve(k.curve) || k.curve == NID_secp224r1);
    case NID_ED25519: return whole && k.parameter_type == V_ASN1_UNDEF;
    case NID_dsa: return whole && k.parameter_type == V_ASN1_SEQUENCE;
    default: return true;
    }
}

static bool go_computes_with_rsa(const EVP_PKEY *key)
{
    int bits = exponent_bits(key);
    return EVP_PKEY_get_bits(key) >= RSA_BITS_MIN && bits > 1 && bits <= RSA_EXPONENT_BITS_MAX;
}

static void describe(const struct key *k, char text[TLS_KEY_TEXT_BYTES])
{
    if (k->nid == NID_X9_62_id_ecPublicKey) {
        (void)snprintf(text, TLS_KEY_TEXT_BYTES, "ECDSA with %s%s",
                       k->curve != NID_undef ? OBJ_nid2sn(k->curve) : "an unnamed curve",
                       k->uncompressed ? "" : " and a compressed point");
    } else {
        (void)snprintf(text, TLS_KEY_TEXT_BYTES, "%s with %d bits",
                       k->nid == NID_rsaEncryption ? "RSA" : OBJ_nid2sn(k->nid),
                       k->decoded != NULL ? EVP_PKEY_get_bits(k->decoded) : 0);
    }
}

enum tls_support tls__key_support(const X509 *cert, char text[TLS_KEY_TEXT_BYTES])
{
    struct key k = key_of(cert);
    describe(&k, text);
    if (k.decoded == NULL || !tls__key_parses(cert)) return TLS_SUPPORT_NONE;
    if (k.nid == NID_ED25519 || is_tls_curve(k.curve)) return TLS_SUPPORT_ALL;
    if (k.nid == NID_ED448) return TLS_SUPPORT_NOT_GO;
    int bits = EVP_PKEY_get_bits(k.decoded);
    bool rsa = k.nid == NID_rsaEncryption || k.nid == NID_rsassaPss;
    if (!rsa || bits < RSA_BITS_MIN || bits > RSA_BITS_OPENSSL_MAX) return TLS_SUPPORT_NONE;
    bool go = k.nid == NID_rsaEncryption && bits <= TLS_RSA_BITS_MAX &&
              go_computes_with_rsa(k.decoded);
    return go ? TLS_SUPPORT_ALL : TLS_SUPPORT_NOT_GO;
}

bool tls__signature_supported(X509 *cert)
{
    const X509_ALGOR *algorithm = X509_get0_tbs_sigalg(cert);
    int digest = NID_undef;
    uint32_t flags = 0;
    switch (X509_get_signature_nid(cert)) {
    case NID_sha256WithRSAEncryption:
    case NID_sha384WithRSAEncryption:
    case NID_sha512WithRSAEncryption:
    case NID_ecdsa_with_SHA256:
    case NID_ecdsa_with_SHA384:
    case NID_ecdsa_with_SHA512: return true;
    case NID_ED25519: return algorithm->parameter == NULL;
    case NID_rsassaPss:
        /* The flag means one digest throughout, and a salt of its length. */
        return X509_get_signature_info(cert, &digest, NULL, NULL, &flags) == 1 &&
               (flags & X509_SIG_INFO_TLS) != 0 &&
               (digest == NID_sha256 || digest == NID_sha384 || digest == NID_sha512);
    default: return false;
    }
}

bool tls__signed_by(X509 *cert, const X509 *issuer)
{
    struct key k = key_of(issuer);
    bool supported = k.nid == NID_X9_62_id_ecPublicKey || k.nid == NID_ED25519 ||
                     (k.nid == NID_rsaEncryption && go_computes_with_rsa(k.decoded));
    return supported && tls__signature_supported(cert) && X509_verify(cert, k.decoded) == 1;
}
