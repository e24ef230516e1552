/* Reads certificates, keys and revocation lists. Each item of a file is used, or it is reported:
 * by a warning if the file works without it, and otherwise by an error.
 *
 * As upstream does, the first load skips a certificate whose PEM is damaged, and accepts an empty
 * CA file; neither makes anybody trusted. A reload accepts no more of that than the files in force
 * had, so that a file that is still being written is not mistaken for a shorter bundle. */
#include <errno.h>

#include "base/err.h"
#include "base/pem.h"
#include "base/text.h"
#include "os/heap.h"
#include "tls/tls_int.h"

enum { FILE_BYTES_MAX = 64 * 1024 * 1024, READ_BYTES = 16 * 1024, LABEL_SHOWN_BYTES = 40 };

/* Reads through stdio rather than `struct disk`, so that a pipe works too. */
static int read_content(struct tls_file *f, struct errmsg *em)
{
    FILE *in = fopen(f->path, "re");
    int rc = in == NULL ? err_from_errno(errno) : 0;
    if (in == NULL) {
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

int tls__file_open(struct tls_file *f, const char *path, struct errmsg *em)
{
    *f = (struct tls_file){.path = path};
    buf_init(&f->content, &os_heap, FILE_BYTES_MAX);
    buf_init(&f->decoded, &os_heap, FILE_BYTES_MAX);
    int rc = read_content(f, em);
    f->reader = pem_reader_of(buf_bytes(&f->content), &f->decoded);
    return rc < 0 ? rc : buf_reserve(&f->decoded, f->content.len);
}

void tls__file_close(struct tls_file *f)
{
    if (f->content.len > 0) OPENSSL_cleanse(f->content.data, f->content.len);
    if (f->decoded.data != NULL) OPENSSL_cleanse(f->decoded.data, f->content.len);
    buf_deinit(&f->content);
    buf_deinit(&f->decoded);
}

X509 *tls__decode_certificate(struct bytes der)
{
    const unsigned char *at = der.data;
    X509 *cert = der.len == 0 ? NULL : d2i_X509(NULL, &at, (long)der.len);
    if (cert == NULL || at == der.data + der.len) return cert;
    X509_free(cert);
    return NULL;
}

int tls__push_certificate(STACK_OF(X509) * list, X509 *cert)
{
    /* OpenSSL fills in its caches on first use, which should not be in concurrent handshakes. */
    (void)X509_check_purpose(cert, -1, 0);
    if (sk_X509_push(list, cert) > 0) return 0;
    X509_free(cert);
    return E_NOMEM;
}

static bool has_label(const struct pem_item *item, const char *label)
{
    return bytes_eq(item->label, bytes_str(label));
}

static int fail_as_damaged(const struct tls_file *f, const struct pem_item *item, const char *what,
                           int count, struct errmsg *em)
{
    errmsg_set(em, "%s: %s number %d is damaged (line %zu: %s); replace the file", f->path, what,
               count + 1, item->line, item->fault != NULL ? item->fault : "it cannot be decoded");
    return E_CONFIG;
}

static int fail_as_lacking(const struct tls_file *f, const char *what, struct errmsg *em)
{
    const char *kind = pem_explain(buf_bytes(&f->content));
    errmsg_set(em, "%s contains no %s%s%s", f->path, what, kind != NULL ? ": it is " : "; ",
               kind != NULL ? kind : "check the path and the format");
    return E_CONFIG;
}

/* Without a `reason`, the item is of a kind that does not belong into the file. */
static void warn_unused(const struct tls_file *f, const struct pem_item *item, const char *reason,
                        struct tls_warnings *w)
{
    int shown = (int)(item->label.len < LABEL_SHOWN_BYTES ? item->label.len : LABEL_SHOWN_BYTES);
    if (reason == NULL) reason = item->fault;
    if (reason == NULL && item->form == PEM_FORM_DER) reason = "it is DER, not PEM";
    struct errmsg *em = tls__warn(w, TLS_UNUSED_PART, f->path);
    if (reason != NULL) {
        errmsg_set(em, "line %zu: %s", item->line, reason);
    } else {
        errmsg_set(em, "line %zu: a block \"%.*s\" has no use in this file", item->line, shown,
                   shown > 0 ? (const char *)item->label.data : "");
    }
}

/* --- certificates ----------------------------------------------------------------------------- */

struct reading {
    struct tls_file file;
    STACK_OF(X509) * list;
    struct tls_warnings *warnings;
    bool has_key; /* it is the key file too */
    bool may_be_empty;
    struct errmsg refusal; /* of a certificate that was not used */
};

static bool is_certificate_label(const struct pem_item *item)
{
    return has_label(item, "CERTIFICATE") || has_label(item, "X509 CERTIFICATE");
}

/* The certificate may be NULL. */
static int take_own(struct reading *r, const struct pem_item *item, X509 *cert)
{
    if (cert != NULL && sk_X509_num(r->list) == 0) tls__overlook_key_usage(cert);
    if (cert != NULL && is_certificate_label(item)) return tls__push_certificate(r->list, cert);
    if (cert != NULL && item->form != PEM_FORM_DER)
        errmsg_set(&r->refusal, "line %zu: its label is not CERTIFICATE", item->line);
    X509_free(cert);
    if (!r->has_key || !(pem_is_private_key(item) || has_label(item, "EC PARAMETERS")))
        warn_unused(&r->file, item, NULL, r->warnings);
    return 0;
}

/* Upstream takes a CA under any label. One that it would not trust is not trusted here. */
static int take_trusted(struct reading *r, const struct pem_item *item, X509 *cert)
{
    const char *reason = NULL;
    if (cert != NULL && item->form != PEM_FORM_DER) {
        reason = item->form == PEM_FORM_BLOCK
                     ? tls__flaw(cert)
                     : "its BEGIN or END is indented or not on a line of its own";
        if (reason == NULL) return tls__push_certificate(r->list, cert);
        errmsg_set(&r->refusal, "line %zu: %s", item->line, reason);
    }
    X509_free(cert);
    warn_unused(&r->file, item, reason, r->warnings);
    return 0;
}

static const char WHAT[] = "PEM certificate";

/* Go skips a block whose PEM is damaged, but fails on one whose content is. */
static int skip_damaged(struct reading *r, const struct pem_item *item, struct errmsg *em)
{
    struct tls_warnings *w = r->warnings;
    if (item->fault == NULL || w->gaps == w->gaps_max)
        return fail_as_damaged(&r->file, item, WHAT, sk_X509_num(r->list) + (int)w->gaps, em);
    w->gaps++;
    warn_unused(&r->file, item, NULL, w);
    return 0;
}

static int report_none(const struct reading *r, struct errmsg *em)
{
    if (r->may_be_empty && text_trim(buf_bytes(&r->file.content)).len == 0) {
        errmsg_set(tls__warn(r->warnings, "a CA file trusts nobody", r->file.path),
                   "it is empty; check the step that writes it");
        return 0;
    }
    if (r->refusal.text[0] == '\0') return fail_as_lacking(&r->file, WHAT, em);
    errmsg_set(em, "%s contains no usable %s (%s); replace the file", r->file.path, WHAT,
               r->refusal.text);
    return E_CONFIG;
}

static int read_certificates(struct reading *r, const char *path,
                             int (*take)(struct reading *, const struct pem_item *, X509 *),
                             struct errmsg *em)
{
    struct pem_item item;
    int rc = tls__file_open(&r->file, path, em);
    if (rc == 0 && r->list == NULL) rc = E_NOMEM;
    while (rc == 0 && (rc = pem_next(&r->file.reader, &item)) == 1) {
        X509 *cert = tls__decode_certificate(item.der);
        bool damaged = cert == NULL && item.form == PEM_FORM_BLOCK && is_certificate_label(&item);
        rc = damaged ? skip_damaged(r, &item, em) : take(r, &item, cert);
        if (item.fault != NULL && (is_certificate_label(&item) || item.form == PEM_FORM_COMMENTED))
            errmsg_set(&r->refusal, "line %zu: %s", item.line, item.fault);
    }
    if (rc == 0 && sk_X509_num(r->list) == 0) rc = report_none(r, em);
    tls__file_close(&r->file);
    return rc;
}

int tls__read_chain(const struct tls_opts *o, STACK_OF(X509) * *out, struct tls_warnings *w,
                    struct errmsg *em)
{
    struct reading r = {.list = sk_X509_new_null(),
                        .warnings = w,
                        .has_key = strcmp(o->cert_file, o->key_file) == 0};
    *out = r.list;
    return read_certificates(&r, o->cert_file, take_own, em);
}

int tls__read_trusted(const char *path, STACK_OF(X509) * *out, struct tls_warnings *w,
                      struct errmsg *em)
{
    struct reading r = {
        .list = sk_X509_new_null(), .warnings = w, .may_be_empty = w->trust_may_be_empty};
    *out = r.list;
    return read_certificates(&r, path, take_trusted, em);
}

/* --- keys ------------------------------------------------------------------------------------- */

/* As in Go, the content decides between PKCS#1, PKCS#8 and SEC1, and not the label. */
static int decode_key(const struct tls_file *f, const struct pem_item *item, EVP_PKEY **out,
                      struct errmsg *em)
{
    const unsigned char *at = item->der.data;
    *out = item->der.len == 0 ? NULL : d2i_AutoPrivateKey(NULL, &at, (long)item->der.len);
    if (*out != NULL) return 0;
    if (has_label(item, "OPENSSH PRIVATE KEY"))
        return fail_as_lacking(f, "valid PEM private key", em);
    if (!item->has_headers && !has_label(item, "ENCRYPTED PRIVATE KEY"))
        return fail_as_damaged(f, item, "private key", 0, em);
    errmsg_set(em, "%s is encrypted; decrypt it with \"openssl pkey\"", f->path);
    return E_CONFIG;
}

/* Finds the first key of this form; returns as pem_next(). */
static int find_key(struct tls_file *f, enum pem_form form, struct pem_item *item)
{
    int rc = 0;
    f->reader = pem_reader_of(buf_bytes(&f->content), &f->decoded);
    do {
        rc = pem_next(&f->reader, item);
    } while (rc == 1 && !(item->form == form && pem_is_private_key(item)));
    return rc;
}

int tls__read_key(const char *path, EVP_PKEY **out, struct errmsg *em)
{
    struct tls_file f;
    struct pem_item item;
    *out = NULL;
    int rc = tls__file_open(&f, path, em);
    if (rc == 0) rc = find_key(&f, PEM_FORM_BLOCK, &item);
    if (rc == 0) rc = find_key(&f, PEM_FORM_MISPLACED, &item);
    if (rc == 0) rc = fail_as_lacking(&f, "valid PEM private key", em);
    if (rc == 1) rc = decode_key(&f, &item, out, em);
    tls__file_close(&f);
    return rc;
}

/* --- revocation lists ------------------------------------------------------------------------- */

static X509_CRL *decode_crl(struct bytes der)
{
    const unsigned char *at = der.data;
    X509_CRL *crl = der.len == 0 ? NULL : d2i_X509_CRL(NULL, &at, (long)der.len);
    if (crl == NULL || at == der.data + der.len) return crl;
    X509_CRL_free(crl);
    return NULL;
}

/* A list that is skipped lets a revoked client in. So every form is used, and whatever may have
 * been meant as a list is an error. */
static int take_crl(struct tls_file *f, const struct pem_item *item, STACK_OF(X509_CRL) * crls,
                    struct tls_warnings *w, struct errmsg *em)
{
    X509_CRL *crl = decode_crl(item->der);
    if (crl != NULL) {
        sk_X509_REVOKED_sort(X509_CRL_get_REVOKED(crl)); /* for tls_revoked.c */
        if (sk_X509_CRL_push(crls, crl) > 0) return 0;
        X509_CRL_free(crl);
        return E_NOMEM;
    }
    bool other_block = item->fault == NULL && item->form != PEM_FORM_DER &&
                       !has_label(item, "X509 CRL") && !has_label(item, "CRL");
    if (other_block || item->form == PEM_FORM_COMMENTED) {
        warn_unused(f, item, NULL, w);
        return 0;
    }
    bool wrong_file =
        sk_X509_CRL_num(crls) == 0 &&
        (item->form == PEM_FORM_OTHER || (item->form == PEM_FORM_DER && item->fault == NULL));
    return wrong_file ? fail_as_lacking(f, "revocation list", em)
                      : fail_as_damaged(f, item, "revocation list", sk_X509_CRL_num(crls), em);
}

int tls__read_crls(const char *path, STACK_OF(X509_CRL) * *out, struct tls_warnings *w,
                   struct errmsg *em)
{
    struct tls_file f;
    struct pem_item item;
    int rc = tls__file_open(&f, path, em);
    *out = sk_X509_CRL_new_null();
    if (rc == 0 && *out == NULL) rc = E_NOMEM;
    while (rc == 0 && (rc = pem_next(&f.reader, &item)) == 1)
        rc = take_crl(&f, &item, *out, w, em);
    if (rc == 0 && sk_X509_CRL_num(*out) == 0) rc = fail_as_lacking(&f, "revocation list", em);
    tls__file_close(&f);
    return rc;
}
