/* Makes the certificate of --auto-tls. It is its own CA, so a client can trust the file.
 * Also makes those of tls/issue.h. */
#include <openssl/pem.h>
#include <string.h>

#include "base/err.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "tls/issue.h"
#include "tls/tls_int.h"

enum {
    SERIAL_BITS = 127,
    CLOCK_SKEW_S = 3600,
    YEARS_MAX = 7000 /* X.509 dates end with the year 9999 */
};

static bool add_extension(X509 *cert, int nid, const char *value)
{
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, NULL, nid, value);
    bool ok = extension != NULL && X509_add_ext(cert, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    return ok;
}

static bool add_hosts(X509 *cert, struct tls_list hosts)
{
    if (hosts.count == 0) return true;
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    bool ok = names != NULL;
    for (size_t i = 0; ok && i < hosts.count; i++) {
        int type = tls__is_ip(hosts.items[i]) ? GEN_IPADD : GEN_DNS;
        GENERAL_NAME *name = a2i_GENERAL_NAME(NULL, NULL, NULL, type, hosts.items[i], 0);
        ok = name != NULL && sk_GENERAL_NAME_push(names, name) > 0;
        if (!ok) GENERAL_NAME_free(name);
    }
    ok = ok && X509_add1_ext_i2d(cert, NID_subject_alt_name, names, 0, X509V3_ADD_DEFAULT) == 1;
    GENERAL_NAMES_free(names);
    return ok;
}

static bool set_serial(X509 *cert)
{
    BIGNUM *number = BN_new();
    bool ok = number != NULL &&
              BN_rand(number, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1 &&
              BN_to_ASN1_INTEGER(number, X509_get_serialNumber(cert)) != NULL;
    BN_free(number);
    return ok;
}

static bool set_names(X509 *cert)
{
    static const unsigned char ORGANIZATION[] = "etcd";
    X509_NAME *name = X509_NAME_new();
    bool ok = name != NULL &&
              X509_NAME_add_entry_by_txt(name, "O", MBSTRING_ASC, ORGANIZATION, -1, -1, 0) == 1 &&
              X509_set_subject_name(cert, name) == 1 && X509_set_issuer_name(cert, name) == 1;
    X509_NAME_free(name);
    return ok;
}

static bool fill(X509 *cert, EVP_PKEY *key, const struct tls_self_signed_opts *o)
{
    int days = 365 * (int)(o->years < YEARS_MAX ? o->years : YEARS_MAX);
    return X509_set_version(cert, X509_VERSION_3) == 1 && set_serial(cert) && set_names(cert) &&
           X509_time_adj_ex(X509_getm_notBefore(cert), 0, 0, NULL) != NULL &&
           X509_time_adj_ex(X509_getm_notAfter(cert), days, 0, NULL) != NULL &&
           X509_set_pubkey(cert, key) == 1 &&
           add_extension(cert, NID_basic_constraints, "critical,CA:TRUE") &&
           add_extension(cert, NID_key_usage, "critical,digitalSignature,keyCertSign") &&
           add_extension(cert, NID_ext_key_usage, "serverAuth,clientAuth") &&
           add_hosts(cert, o->hosts) && X509_sign(cert, key, EVP_sha256()) > 0;
}

static int write_file(const char *path, BIO *pem, uint32_t mode, struct errmsg *em)
{
    char *data = NULL;
    long len = BIO_get_mem_data(pem, &data);
    return file_write_atomic(os_disk(), path, bytes_of(data, (size_t)len), mode, em);
}

static bool has_content(const char *path)
{
    struct disk_stat st;
    return os_disk()->stat(os_disk()->arg, path, &st) == 0 && st.size_bytes > 0;
}

bool tls_self_signed_exists(const char *cert_file, const char *key_file)
{
    return has_content(cert_file) && has_content(key_file);
}

int tls_write_self_signed(const struct tls_self_signed_opts *opts, struct errmsg *em)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    X509 *cert = X509_new();
    BIO *key_pem = BIO_new(BIO_s_secmem());
    BIO *cert_pem = BIO_new(BIO_s_mem());
    bool ok = key != NULL && cert != NULL && key_pem != NULL && cert_pem != NULL &&
              fill(cert, key, opts) && PEM_write_bio_X509(cert_pem, cert) == 1 &&
              PEM_write_bio_PrivateKey(key_pem, key, NULL, NULL, 0, NULL, NULL) == 1;
    if (!ok) errmsg_set(em, "cannot generate %s: %s", opts->cert_file, tls__take_error());
    int rc = ok ? write_file(opts->key_file, key_pem, 0600, em) : E_IO;
    if (rc == 0) rc = write_file(opts->cert_file, cert_pem, 0644, em);
    BIO_free(cert_pem);
    BIO_free(key_pem);
    X509_free(cert);
    EVP_PKEY_free(key);
    return rc;
}

/* --- tls/issue.h ------------------------------------------------------------------------------ */

static BIO *reader_of(struct bytes pem)
{
    return pem.len > 0 ? BIO_new_mem_buf(pem.data, (int)pem.len) : NULL;
}

static X509 *read_certificate(struct bytes pem)
{
    BIO *in = reader_of(pem);
    X509 *cert = in == NULL ? NULL : PEM_read_bio_X509(in, NULL, NULL, NULL);
    BIO_free(in);
    return cert;
}

/* The empty password keeps OpenSSL from prompting for one. */
static EVP_PKEY *read_key(struct bytes pem)
{
    BIO *in = reader_of(pem);
    EVP_PKEY *key = in == NULL ? NULL : PEM_read_bio_PrivateKey(in, NULL, NULL, (char[]){""});
    BIO_free(in);
    return key;
}

/* Python's clients require both identifiers. */
static bool add_key_identifiers(X509 *cert, X509 *issuer)
{
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, cert, NULL, NULL, 0);
    X509_EXTENSION *own = X509V3_EXT_conf_nid(NULL, &context, NID_subject_key_identifier, "hash");
    bool ok = own != NULL && X509_add_ext(cert, own, -1) == 1;
    X509_EXTENSION *signer =
        X509V3_EXT_conf_nid(NULL, &context, NID_authority_key_identifier, "keyid,issuer");
    ok = ok && signer != NULL && X509_add_ext(cert, signer, -1) == 1;
    X509_EXTENSION_free(own);
    X509_EXTENSION_free(signer);
    return ok;
}

static bool fill_issued(X509 *cert, X509 *issuer, const struct tls_issue_opts *o)
{
    const bool is_ca = cert == issuer;
    return X509_set_version(cert, X509_VERSION_3) == 1 && set_serial(cert) &&
           X509_NAME_add_entry_by_txt(X509_get_subject_name(cert), "CN", MBSTRING_UTF8,
                                      (const unsigned char *)o->common_name, -1, -1, 0) == 1 &&
           X509_set_issuer_name(cert, X509_get_subject_name(issuer)) == 1 &&
           X509_time_adj_ex(X509_getm_notBefore(cert), 0, -CLOCK_SKEW_S, NULL) != NULL &&
           X509_time_adj_ex(X509_getm_notAfter(cert), o->days, 0, NULL) != NULL &&
           add_extension(cert, NID_basic_constraints,
                         is_ca ? "critical,CA:TRUE" : "critical,CA:FALSE") &&
           add_extension(cert, NID_key_usage,
                         is_ca ? "critical,keyCertSign,cRLSign" : "critical,digitalSignature") &&
           (is_ca || add_extension(cert, NID_ext_key_usage, "serverAuth,clientAuth")) &&
           add_hosts(cert, o->hosts) && add_key_identifiers(cert, issuer);
}

static bool sign(X509 *cert, EVP_PKEY *key, const struct tls_issue_opts *o)
{
    if (o->ca == NULL) return fill_issued(cert, cert, o) && X509_sign(cert, key, EVP_sha256()) > 0;
    X509 *ca = read_certificate(buf_bytes(&o->ca->cert));
    EVP_PKEY *ca_key = read_key(buf_bytes(&o->ca->key));
    const bool ok = ca != NULL && ca_key != NULL && X509_check_private_key(ca, ca_key) == 1 &&
                    fill_issued(cert, ca, o) && X509_sign(cert, ca_key, EVP_sha256()) > 0;
    X509_free(ca);
    EVP_PKEY_free(ca_key);
    return ok;
}

static int put_pem(struct buf *out, BIO *pem)
{
    char *data = NULL;
    const long len = BIO_get_mem_data(pem, &data);
    return buf_put_bytes(out, bytes_of(data, (size_t)len));
}

int tls_issue(const struct tls_issue_opts *o, struct tls_pair *out, struct errmsg *em)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    X509 *cert = X509_new();
    BIO *key_pem = BIO_new(BIO_s_secmem());
    BIO *cert_pem = BIO_new(BIO_s_mem());
    const bool ok = key != NULL && cert != NULL && key_pem != NULL && cert_pem != NULL &&
                    X509_set_pubkey(cert, key) == 1 && sign(cert, key, o) &&
                    PEM_write_bio_X509(cert_pem, cert) == 1 &&
                    PEM_write_bio_PrivateKey(key_pem, key, NULL, NULL, 0, NULL, NULL) == 1;
    if (!ok)
        errmsg_set(em, "cannot make a certificate for %s: %s", o->common_name, tls__take_error());
    int rc = ok ? put_pem(&out->key, key_pem) : E_IO;
    if (rc == 0) rc = put_pem(&out->cert, cert_pem);
    BIO_free(cert_pem);
    BIO_free(key_pem);
    X509_free(cert);
    EVP_PKEY_free(key);
    return rc;
}

bool tls_names_all(struct bytes pem, struct tls_list hosts)
{
    X509 *cert = read_certificate(pem);
    bool ok = cert != NULL;
    for (size_t i = 0; ok && i < hosts.count; i++)
        ok = X509_check_host(cert, hosts.items[i], 0, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, NULL) ==
             1;
    X509_free(cert);
    return ok;
}
