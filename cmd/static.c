/* Linked only into the static programs. It keeps their libraries from loading the host's modules,
 * which belong to another C library and would crash them. */
#include <nss.h>
#include <openssl/crypto.h>

__attribute__((constructor)) static void ignore_modules_of_host(void)
{
    /* These two sources are a part of glibc since 2.34. */
    (void)__nss_configure_lookup("hosts", "files dns");
    (void)__nss_configure_lookup("services", "files");
    /* The configuration can name providers and engines, and options of another version. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
}
