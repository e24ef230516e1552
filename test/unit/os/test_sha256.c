/* SHA-256 of a stream: the vectors of FIPS 180, in pieces, and a state used twice. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>
#include <openssl/evp.h>

#include "os/sha256.h"

static void hex_of(struct sha256 *s, char out[2 * SHA256_BYTES + 1])
{
    uint8_t d[SHA256_BYTES];
    sha256_end(s, d);
    for (unsigned i = 0; i < SHA256_BYTES; i++)
        snprintf(out + (size_t)2 * i, 3, "%02x", d[i]);
}

static void digests_are_those_of_the_standard_in_any_pieces(void **state)
{
    (void)state;
    char hex[2 * SHA256_BYTES + 1];
    struct sha256 *s = sha256_new();
    assert_non_null(s);
    hex_of(s, hex);
    assert_string_equal(hex, "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    sha256_put(s, bytes_str("a"));
    sha256_put(s, BYTES_EMPTY);
    sha256_put(s, bytes_str("bc"));
    hex_of(s, hex);
    assert_string_equal(hex, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    sha256_free(s);
    sha256_free(NULL);
}

static void a_missing_provider_does_not_matter(void **state)
{
    assert_int_equal(EVP_set_default_properties(NULL, "provider=missing"), 1);
    digests_are_those_of_the_standard_in_any_pieces(state);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(digests_are_those_of_the_standard_in_any_pieces),
        cmocka_unit_test(a_missing_provider_does_not_matter)};
    return cmocka_run_group_tests_name("os_sha256", tests, NULL, NULL);
}
