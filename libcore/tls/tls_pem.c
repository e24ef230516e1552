/* Reads certificates, keys and revocation lists. A file counts only if all of it parses, so one
 * that is still being written is not mistaken for a shorter bundle. */
#include <errno.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include "base/buf.h"
#include "base/err.h"
#include "os/heap.h"
#include "tls/tls_int.h"

enum { FILE_BYTES_MAX = 64 * 1024 * 1024, READ_BYTES = 16 * 1024 };

struct file {
    const char *path;
    struct buf content;
    BIO *bio; /* reads `content` */
};

/* Reads through stdio rather than `struct disk`, so that a pipe works too. */
static int read_content(struct file *f, struct errmsg *em)
{
    FILE *in = fopen(f->path, "re");
    int rc = in == NULL ? err_from_errno(errno) : 0;
    if (rc < 0) {
        errmsg_set(em, "open %s: %s", f->path, err_text(rc));
        return rc;
    }
    while (rc == 0 && feof(in) == 0) {
        rc = buf_reserve(&f->content, READ_BYTES);
        if (rc == 0) f->content.len += fread(f->content.data + f->content.len, 1, READ_BYTES, in);
        if (ferror(in) != 0) rc = errno == EISDIR ? E_NOT_REGULAR : err_from_errno(errno);
    }
    (void)fclose(in);
    if (rc < 0) errmsg_set(em, "read %s: %s", f->path, err_text(rc));
    return rc;
}

/* file_close() must follow, also after an error. */
static int file_open(struct file *f, const char *path, struct errmsg *em)
{
    *f = (struct file){.path = path};
    buf_init(&f->content, &os_heap, FILE_BYTES_MAX);
    ERR_clear_error();
    int rc = read_content(f, em);
    if (rc < 0) return rc;
    f->bio = BIO_new_mem_buf(f->content.data, (int)f->content.len);
    return f->bio == NULL ? E_NOMEM : 0;
}

static void file_close(struct file *f)
{
    BIO_free(f->bio);
    if (f->content.len > 0) OPENSSL_cleanse(f->content.data, f->content.len);
    buf_deinit(&f->content);
    ERR_clear_error();
}

/* Judges why reading PEM blocks has stopped after `count` of them. */
static int check_end(const struct file *f, int count, const char *what, struct errmsg *em)
{
    bool at_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    if (at_end && count > 0) return 0;
    if (at_end) {
        errmsg_set(em, "%s contains no %s; check the path and the format", f->path, what);
    } else {
        errmsg_set(em, "%s: %s number %d is damaged (%s); replace the file", f->path, what,
                   count + 1, tls__take_error());
    }
    return E_CONFIG;
}

/* Keeps OpenSSL from asking on the terminal, and records that it wanted to. */
/* NOLINTNEXTLINE(readability-non-const-parameter): the signature is OpenSSL's */
static int refuse_passphrase(char *out, int cap, int writing, void *asked)
{
    if (asked != NULL) *(bool *)asked = true;
    return -1;
}

int tls__read_certificates(const char *path, STACK_OF(X509) * *out, struct errmsg *em)
{
    struct file f;
    int rc = file_open(&f, path, em);
    *out = sk_X509_new_null();
    if (rc == 0 && *out == NULL) rc = E_NOMEM;
    while (rc == 0) {
        X509 *cert = PEM_read_bio_X509(f.bio, NULL, refuse_passphrase, NULL);
        if (cert == NULL) break;
        if (sk_X509_push(*out, cert) > 0) continue;
        X509_free(cert);
        rc = E_NOMEM;
    }
    if (rc == 0) rc = check_end(&f, sk_X509_num(*out), "PEM certificate", em);
    file_close(&f);
    return rc;
}

int tls__read_key(const char *path, EVP_PKEY **out, struct errmsg *em)
{
    struct file f;
    bool encrypted = false;
    int rc = file_open(&f, path, em);
    *out = rc < 0 ? NULL : PEM_read_bio_PrivateKey(f.bio, NULL, refuse_passphrase, &encrypted);
    if (rc == 0 && *out == NULL) {
        errmsg_set(em, "%s %s", path,
                   encrypted ? "is encrypted; decrypt it with \"openssl pkey\""
                             : "contains no valid PEM private key; check the path and the format");
        rc = E_CONFIG;
    }
    file_close(&f);
    return rc;
}

static int push_crl(STACK_OF(X509_CRL) * crls, X509_CRL *crl)
{
    /* A lookup would sort the list on first use, in the middle of other threads' handshakes. */
    sk_X509_REVOKED_sort(X509_CRL_get_REVOKED(crl));
    if (sk_X509_CRL_push(crls, crl) > 0) return 0;
    X509_CRL_free(crl);
    return E_NOMEM;
}

/* The file holds one list or several, all in DER or all in PEM. */
static int parse_crls(struct file *f, STACK_OF(X509_CRL) * crls, struct errmsg *em)
{
    static const char WHAT[] = "revocation list";
    const unsigned char *der = f->content.data;
    const unsigned char *end = der + f->content.len;
    X509_CRL *crl = NULL;
    while ((crl = d2i_X509_CRL(NULL, &der, end - der)) != NULL) {
        if (push_crl(crls, crl) < 0) return E_NOMEM;
        while (der < end && (*der == '\r' || *der == '\n'))
            der++;
        if (der == end) return 0;
    }
    if (sk_X509_CRL_num(crls) > 0) return check_end(f, sk_X509_CRL_num(crls), WHAT, em);
    ERR_clear_error();
    while ((crl = PEM_read_bio_X509_CRL(f->bio, NULL, refuse_passphrase, NULL)) != NULL) {
        if (push_crl(crls, crl) < 0) return E_NOMEM;
    }
    return check_end(f, sk_X509_CRL_num(crls), WHAT, em);
}

int tls__read_crls(const char *path, STACK_OF(X509_CRL) * *out, struct errmsg *em)
{
    struct file f;
    int rc = file_open(&f, path, em);
    *out = sk_X509_CRL_new_null();
    if (rc == 0) rc = *out == NULL ? E_NOMEM : parse_crls(&f, *out, em);
    file_close(&f);
    return rc;
}
