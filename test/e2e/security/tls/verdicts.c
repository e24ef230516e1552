/* Prints our verdict on each chain of standard input, for the generator in chains/.
 *
 * An input line is "client" or "server", the Unix time, the trusted certificates and the presented
 * ones, separated by spaces. A list has DER in hex, with a comma after each certificate. An output
 * line is "accepted" or the reason. As from a CA file, flawed and repeated roots are left out. */
#include <openssl/err.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/text.h"
#include "os/heap.h"
#include "tls/tls_int.h"

enum { DER_BYTES_MAX = 1024 * 1024 };

/* Reads the list at `*text` and passes it. Returns false if a certificate cannot be decoded. */
static bool read_list(char **text, bool roots, STACK_OF(X509) * out)
{
    bool all = true;
    struct buf der;
    buf_init(&der, &os_heap, DER_BYTES_MAX);
    for ((*text)++; **text != ' ' && **text != '\n';) {
        size_t len = strcspn(*text, ",");
        buf_reset(&der);
        ASSERT(text_get_hex(&der, bytes_of(*text, len)) == 0);
        *text += len + 1;
        X509 *cert = tls__decode_certificate(buf_bytes(&der));
        all = all && cert != NULL;
        if (cert == NULL || (roots && (tls__flaw(cert) != NULL || tls__position(out, cert) >= 0))) {
            X509_free(cert);
        } else {
            ASSERT(tls__push_certificate(out, cert) == 0);
        }
    }
    buf_deinit(&der);
    return all;
}

static void print_verdict(char *line)
{
    struct tls_chain_opts o = {.presented = sk_X509_new_null(),
                               .roots = sk_X509_new_null(),
                               .roots_name = "the roots",
                               .of_client = line[0] == 'c'};
    struct tls_verdict verdict = {.error = X509_V_ERR_CERT_REJECTED, .reason = {"undecodable"}};
    o.now_s = strtoll(strchr(line, ' '), &line, 10);
    (void)read_list(&line, true, o.roots);
    if (read_list(&line, false, o.presented)) tls__verify_chain(&o, &verdict);
    (void)puts(verdict.error == X509_V_OK ? "accepted" : verdict.reason.text);
    (void)fflush(stdout);
    sk_X509_pop_free(o.presented, X509_free);
    sk_X509_pop_free(o.roots, X509_free);
    ERR_clear_error();
}

int main(void)
{
    char *line = NULL;
    size_t cap = 0;
    while (getline(&line, &cap, stdin) > 0)
        print_verdict(line);
    free(line);
    return 0;
}
