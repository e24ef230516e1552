/* Makes the certificate of --auto-tls. It is its own CA, so a client can trust the file. */
#include <openssl/pem.h>
#include <string.h>

#include "base/err.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "tls/tls_int.h"

enum {
    SERIAL_BITS = 127,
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
