/* The system's CAs, found as Go finds them: one bundle, and every file of some directories,
 * whatever its name. OpenSSL would only look for files that are named by a hash. These files are
 * not the operator's settings, so what cannot be used is skipped silently. */
#include <limits.h>
#include <openssl/sha.h>

#include "base/err.h"
#include "os/disk.h"
#include "os/heap.h"
#include "tls/tls_int.h"

enum { CERTIFICATES_MAX = 16 * 1024 };

static const char *const BUNDLES[] = {"/etc/ssl/certs/ca-certificates.crt",
                                      "/etc/pki/tls/certs/ca-bundle.crt",
                                      "/etc/ssl/ca-bundle.pem",
                                      "/etc/pki/tls/cacert.pem",
                                      "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
                                      "/etc/ssl/cert.pem"};
static const char DIRECTORIES[] = "/etc/ssl/certs:/etc/pki/tls/certs";

struct collection {
    STACK_OF(X509) * roots;
    struct buf digests; /* of the blocks so far: most appear thrice, and decoding is slow */
    struct bytes directory;
};

static int add_block(struct collection *c, struct bytes der)
{
    unsigned char digest[SHA256_DIGEST_LENGTH];
    if (SHA256(der.data, der.len, digest) == NULL) return E_NOMEM;
    for (size_t at = 0; at < c->digests.len; at += sizeof digest) {
        if (memcmp(c->digests.data + at, digest, sizeof digest) == 0) return 0;
    }
    int rc = buf_put(&c->digests, digest, sizeof digest);
    X509 *cert = rc < 0 ? NULL : tls__decode_certificate(der);
    if (cert != NULL && tls__flaw(cert) == NULL) return tls__push_certificate(c->roots, cert);
    X509_free(cert);
    return rc;
}

/* Returns 1 if the file could be read, otherwise 0. Errors: E_NOMEM, E_FILES, E_TOOBIG. */
static int add_file(struct collection *c, const char *path)
{
    struct tls_file f;
    struct pem_item item;
    int opened = tls__file_open(&f, path, NULL);
    int rc = opened == E_NOMEM || opened == E_FILES ? opened : 0;
    while (opened == 0 && rc == 0 && (rc = pem_next(&f.reader, &item)) == 1) {
        bool usable = item.form == PEM_FORM_BLOCK && item.fault == NULL && !item.has_headers &&
                      bytes_eq(item.label, bytes_str("CERTIFICATE"));
        rc = usable ? add_block(c, item.der) : 0;
    }
    tls__file_close(&f);
    return rc < 0 ? rc : opened == 0;
}

static int on_entry(void *arg, const char *name)
{
    struct collection *c = arg;
    char path[PATH_MAX];
    struct disk_stat st;
    (void)snprintf(path, sizeof path, "%.*s/%s", (int)c->directory.len,
                   (const char *)c->directory.data, name);
    if (os_disk()->stat(os_disk()->arg, path, &st) < 0 || st.is_dir || st.is_special) return 0;
    int rc = add_file(c, path);
    return rc < 0 ? rc : 0;
}

static int add_directories(struct collection *c, const char *list)
{
    while (*list != '\0') {
        char path[PATH_MAX];
        c->directory = bytes_of(list, strcspn(list, ":"));
        (void)snprintf(path, sizeof path, "%.*s", (int)c->directory.len, list);
        int rc = os_disk()->list(os_disk()->arg, path, on_entry, c);
        if (rc == E_NOMEM || rc == E_FILES || rc == E_TOOBIG) return rc;
        list += c->directory.len + (list[c->directory.len] == ':');
    }
    return 0;
}

int tls__read_system_roots(STACK_OF(X509) * *out, struct errmsg *em)
{
    const char *file = getenv("SSL_CERT_FILE");
    const char *directories = getenv("SSL_CERT_DIR");
    struct collection c = {.roots = sk_X509_new_null()};
    *out = c.roots;
    if (c.roots == NULL) return E_NOMEM;
    buf_init(&c.digests, &os_heap, CERTIFICATES_MAX * SHA256_DIGEST_LENGTH);
    int rc = tls__is_set(file) ? add_file(&c, file) : 0;
    for (size_t i = 0; !tls__is_set(file) && rc == 0 && i < sizeof BUNDLES / sizeof *BUNDLES; i++)
        rc = add_file(&c, BUNDLES[i]);
    if (rc >= 0) rc = add_directories(&c, tls__is_set(directories) ? directories : DIRECTORIES);
    if (rc < 0) errmsg_set(em, "cannot read the system's CAs: %s; set a CA file", err_text(rc));
    buf_deinit(&c.digests);
    return rc;
}
