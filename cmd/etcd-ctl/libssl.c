/* Loads libssl at its first use, so that commands without TLS do not pay for it at every start.
 * Linking it makes `etcd-ctl get` take a tenth longer.
 *
 * This file defines each function of libssl that libcore calls, and forwards it to the library. The
 * linker then has no reason to record libssl as a dependency. If a function is missing here the
 * program still works, but is linked with libssl again; the suite `tls` notices that. */
#include <dlfcn.h>
#include <openssl/ssl.h>
#include <stdatomic.h>
#include <unistd.h>

#include "cli/cli.h"
#include "os/file_util.h"

#define TEXT(number)    #number
#define LIBRARY(number) "libssl.so." TEXT(number)

/* Returns the address of a function of libssl, remembering it in `slot`. Any thread. */
static void *find(_Atomic(void *) *slot, const char *name)
{
    void *address = atomic_load(slot);
    if (address != NULL) return address;
    void *library = dlopen(LIBRARY(OPENSSL_SHLIB_VERSION), RTLD_NOW);
    address = library == NULL ? NULL : dlsym(library, name);
    if (address == NULL) {
        /* NOLINTNEXTLINE(concurrency-mt-unsafe): glibc keeps dlerror() per thread */
        (void)file_printf(STDERR_FILENO, "Error: %s; TLS needs OpenSSL's libssl\n", dlerror());
        _exit(CLI_BAD_CONNECTION);
    }
    atomic_store(slot, address);
    return address;
}

#define DEFINE(type, name, parameters, call)                                                       \
    type name parameters                                                                           \
    {                                                                                              \
        static _Atomic(void *) slot;                                                               \
        union {                                                                                    \
            void *address;                                                                         \
            type(*function) parameters;                                                            \
        } real = {find(&slot, #name)};                                                             \
        call;                                                                                      \
    }
#define FUNCTION(type, name, parameters, ...)                                                      \
    DEFINE(type, name, parameters, return real.function(__VA_ARGS__))
#define PROCEDURE(name, parameters, ...) DEFINE(void, name, parameters, real.function(__VA_ARGS__))

typedef int (*verify_chain_fn)(X509_STORE_CTX *, void *);
typedef int (*security_fn)(const SSL *, const SSL_CTX *, int, int, int, void *, void *);

/* clang-format off */
FUNCTION(const char *, OPENSSL_cipher_name, (const char *rfc_name), rfc_name)
FUNCTION(const SSL_METHOD *, TLS_client_method, (void), )
FUNCTION(const SSL_METHOD *, TLS_server_method, (void), )

FUNCTION(SSL_CTX *, SSL_CTX_new, (const SSL_METHOD *meth), meth)
PROCEDURE(SSL_CTX_free, (SSL_CTX *c), c)
FUNCTION(int, SSL_CTX_add_client_CA, (SSL_CTX *c, X509 *x), c, x)
FUNCTION(long, SSL_CTX_ctrl, (SSL_CTX *c, int cmd, long n, void *p), c, cmd, n, p)
FUNCTION(EVP_PKEY *, SSL_CTX_get0_privatekey, (const SSL_CTX *c), c)
FUNCTION(security_fn, SSL_CTX_get_security_callback, (const SSL_CTX *c), c)
PROCEDURE(SSL_CTX_set0_security_ex_data, (SSL_CTX *c, void *p), c, p)
FUNCTION(int, SSL_CTX_set_alpn_protos, (SSL_CTX *c, const unsigned char *p, unsigned n), c, p, n)
PROCEDURE(SSL_CTX_set_alpn_select_cb, (SSL_CTX *c, SSL_CTX_alpn_select_cb_func f, void *p), c, f, p)
PROCEDURE(SSL_CTX_set_cert_verify_callback, (SSL_CTX *c, verify_chain_fn f, void *p), c, f, p)
FUNCTION(int, SSL_CTX_set_cipher_list, (SSL_CTX *c, const char *list), c, list)
FUNCTION(int, SSL_CTX_set_ciphersuites, (SSL_CTX *c, const char *list), c, list)
FUNCTION(int, SSL_CTX_set_num_tickets, (SSL_CTX *c, size_t n), c, n)
FUNCTION(uint64_t, SSL_CTX_set_options, (SSL_CTX *c, uint64_t options), c, options)
PROCEDURE(SSL_CTX_set_security_callback, (SSL_CTX *c, security_fn f), c, f)
PROCEDURE(SSL_CTX_set_security_level, (SSL_CTX *c, int level), c, level)
PROCEDURE(SSL_CTX_set_verify, (SSL_CTX *c, int mode, SSL_verify_cb f), c, mode, f)
FUNCTION(int, SSL_CTX_use_cert_and_key,
         (SSL_CTX *c, X509 *x, EVP_PKEY *key, STACK_OF(X509) *chain, int override),
         c, x, key, chain, override)

FUNCTION(SSL *, SSL_new, (SSL_CTX *c), c)
PROCEDURE(SSL_free, (SSL *s), s)
FUNCTION(long, SSL_ctrl, (SSL *s, int cmd, long n, void *p), s, cmd, n, p)
FUNCTION(int, SSL_do_handshake, (SSL *s), s)
FUNCTION(void *, SSL_get_ex_data, (const SSL *s, int index), s, index)
FUNCTION(int, SSL_get_ex_data_X509_STORE_CTX_idx, (void), )
FUNCTION(STACK_OF(X509) *, SSL_get_peer_cert_chain, (const SSL *s), s)
FUNCTION(int, SSL_get_shutdown, (const SSL *s), s)
FUNCTION(int, SSL_read_ex, (SSL *s, void *p, size_t n, size_t *got), s, p, n, got)
PROCEDURE(SSL_set_accept_state, (SSL *s), s)
PROCEDURE(SSL_set_bio, (SSL *s, BIO *in, BIO *out), s, in, out)
PROCEDURE(SSL_set_connect_state, (SSL *s), s)
FUNCTION(int, SSL_set_ex_data, (SSL *s, int index, void *p), s, index, p)
FUNCTION(int, SSL_shutdown, (SSL *s), s)
FUNCTION(int, SSL_write_ex, (SSL *s, const void *p, size_t n, size_t *done), s, p, n, done)
/* clang-format on */
