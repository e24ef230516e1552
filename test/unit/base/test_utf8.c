/* UTF-8, by table 3-7 of the Unicode standard. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/utf8.h"

static void the_ends_of_each_range_are_encoded_and_decoded(void **state)
{
    static const struct {
        uint32_t rune;
        const char *text;
    } ROWS[] = {{0x7F, "\x7f"},
                {0x80, "\xc2\x80"},
                {0x7FF, "\xdf\xbf"},
                {0x800, "\xe0\xa0\x80"},
                {0xD7FF, "\xed\x9f\xbf"},
                {0xE000, "\xee\x80\x80"},
                {0xFFFF, "\xef\xbf\xbf"},
                {0x10000, "\xf0\x90\x80\x80"},
                {0x10FFFF, "\xf4\x8f\xbf\xbf"}};
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        const struct bytes wanted = bytes_str(ROWS[i].text);
        uint8_t text[UTF8_BYTES_MAX];
        uint32_t rune = 0;
        assert_int_equal(utf8_encode(ROWS[i].rune, text), wanted.len);
        assert_memory_equal(text, wanted.data, wanted.len);
        assert_int_equal(utf8_decode(wanted, &rune), wanted.len);
        assert_int_equal(rune, ROWS[i].rune);
    }
}

static void long_forms_surrogates_and_fragments_are_invalid(void **state)
{
    static const char *const BAD[] = {
        "\x80",         "\xbf\x80",         "\xc1\xbf",        "\xc2",         "\xc2\x7f",
        "\xe0\x9f\xbf", "\xe1\x80\xc0",     "\xed\xa0\x80",    "\xed\xbf\xbf", "\xf0\x8f\xbf\xbf",
        "\xf1\x80\x80", "\xf4\x90\x80\x80", "\xf9\x80\x80\x80"};
    for (size_t i = 0; i < sizeof BAD / sizeof *BAD; i++) {
        uint32_t rune = 1;
        if (utf8_decode(bytes_str(BAD[i]), &rune) != 0) fail_msg("row %zu is valid", i);
        assert_int_equal(rune, 1);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_ends_of_each_range_are_encoded_and_decoded),
        cmocka_unit_test(long_forms_surrogates_and_fragments_are_invalid),
    };
    return cmocka_run_group_tests_name("base: utf8", tests, NULL, NULL);
}
