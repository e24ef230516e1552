/* A file of certificates. It is split into its items, and its certificates are verified as a
 * presented chain whose last one is trusted. Signatures would stop most inputs early, so each
 * certificate's name constraints are also applied to its own names.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <openssl/err.h>

#include "base/assert.h"
#include "os/heap.h"
#include "tls/tls_int.h"

enum { NOW_S = 1900000000, INPUT_BYTES_MAX = 1 << 20 };

static void planted(struct bytes label)
{
#ifdef PLANT_OVERFLOW
    uint8_t copy[12];
    if (label.len > 0) memcpy(copy, label.data, label.len);
    ASSERT(label.len == 0 || copy[0] == label.data[0]);
#endif
}

static void read_all(struct bytes content, STACK_OF(X509) * out)
{
    struct buf decoded;
    struct pem_item item;
    buf_init(&decoded, &os_heap, INPUT_BYTES_MAX);
    struct pem_reader reader = pem_reader_of(content, &decoded);
    for (size_t before = 0; pem_next(&reader, &item) == 1; before = reader.at) {
        ASSERT(reader.at > before);
        ASSERT(item.fault == NULL || item.der.len == 0);
        planted(item.label);
        (void)pem_is_private_key(&item);
        X509 *cert = tls__decode_certificate(item.der);
        if (cert != NULL) ASSERT(tls__push_certificate(out, cert) == 0);
    }
    buf_deinit(&decoded);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct tls_chain_opts o = {.presented = sk_X509_new_null(),
                               .roots = sk_X509_new_null(),
                               .roots_name = "the roots",
                               .now_s = NOW_S};
    struct tls_verdict verdict;
    char key[TLS_KEY_TEXT_BYTES];
    (void)pem_explain(bytes_of(data, len));
    read_all(bytes_of(data, len), o.presented);
    for (int i = 0; i < sk_X509_num(o.presented); i++) {
        X509 *cert = sk_X509_value(o.presented, i);
        (void)tls__key_support(cert, key);
        if (tls__flaw(cert) != NULL) continue;
        (void)tls__names_allowed(cert, cert);
        if (i == sk_X509_num(o.presented) - 1) ASSERT(sk_X509_push(o.roots, cert) > 0);
    }
    if (sk_X509_num(o.presented) > 0) tls__verify_chain(&o, &verdict);
    sk_X509_free(o.roots);
    sk_X509_pop_free(o.presented, X509_free);
    ERR_clear_error();
    return 0;
}
