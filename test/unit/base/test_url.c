/* URLs: what is read, and what upstream can parse. The verdicts are those of Go 1.26; the long case
 * "values: generated URLs" compares with upstream's server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include "base/err.h"
#include "base/url.h"
#include "test_heap.h"

static void what_upstream_parses_passes(void **state)
{
    static const char *const URLS[] = {"http://a:1",
                                       " HTTPS://a:1\n",
                                       "http://:",
                                       "http://a:0002380",
                                       "http://u:p@x@a:1?%#\t",
                                       "http://h\xc3\xb6st:1",
                                       "http://h%C3%B6st%25:1",
                                       "http://[::]:1",
                                       "http://[1:2:3:4:5:6:7:8]:1",
                                       "http://[1:2:3:4:5:6:7::]:1",
                                       "http://[::ffff:1.2.3.4]:1",
                                       "http://[1:2:3:4:5:6:1.2.3.4]:1",
                                       "http://[fe80::1%25eth0]:1",
                                       "unix://a:b:1",
                                       "unix://a",
                                       "unixs:///a b/%20",
                                       "unix:%"};
    for (size_t i = 0; i < sizeof URLS / sizeof *URLS; i++) {
        struct errmsg em = {""};
        if (url_check(bytes_str(URLS[i]), &em) < 0) fail_msg("%s", em.text);
    }
}

static void what_only_we_can_read_fails(void **state)
{
    static const char *const URLS[] = {"http://[127.0.0.1]:1",
                                       "http://[a]:1",
                                       "http://[]:1",
                                       "http:a:1",
                                       "http://a b:1",
                                       "http://a\tb:1",
                                       "http://a%41:1",
                                       "http://a%:1",
                                       "http://a]:1",
                                       "http://a[:1",
                                       "http://a|b:1",
                                       "http://u u@a:1",
                                       "http://%@a:1",
                                       "http://a:1#%",
                                       "http://a:1?\x7f",
                                       "http://[fe80::1%eth0]:1",
                                       "http://[fe80::1%25]:1",
                                       "http://[fe80::1%25\xc3\xb6]:1",
                                       "http://[1:2:3:4:5:6:7]:1",
                                       "http://[1:2:3:4:5:6:7::8]:1",
                                       "http://[1::2::3]:1",
                                       "http://[::12345]:1",
                                       "http://[::1.2.3.04]:1",
                                       "http://[::1.2.3.256]:1",
                                       "http://[1.2.3.4::]:1",
                                       "http://[:1]:1",
                                       "unix://a:b",
                                       "unix://[::1",
                                       "unix:///a%",
                                       "unix:/%"};
    for (size_t i = 0; i < sizeof URLS / sizeof *URLS; i++) {
        struct url u;
        assert_int_equal(url_parse(&u, bytes_str(URLS[i]), NULL), 0);
        if (url_check(bytes_str(URLS[i]), NULL) != E_INVAL) fail_msg("%s passes", URLS[i]);
    }
}

static void the_message_names_the_url_and_its_fault(void **state)
{
    struct errmsg em = {""};
    assert_int_equal(url_check(bytes_str("http://[127.0.0.1]:1"), &em), E_INVAL);
    assert_string_equal(em.text,
                        "parse \"http://[127.0.0.1]:1\": only an IPv6 address may be in brackets");
}

static void spelling_does_not_change_a_url(void **state)
{
    const struct bytes url = bytes_str("https://a:1");
    assert_true(url_same(url, bytes_str("\xc2\xa0HttpS://user@a:1?query \n")));
    assert_false(url_same(url, bytes_str("http://a:1")));
    assert_false(url_same(url, bytes_str("https://a:2")));
    assert_false(url_same(bytes_str("unix:///a"), bytes_str("unix:///b")));
    assert_false(url_same(bytes_str("a"), bytes_str("b")));
}

static void a_url_gets_upstreams_escapes(void **state)
{
    static const char *const rows[][2] = {
        {"http://m\xc3\xbcller:1?\xc3\xbc", "http://m%C3%BCller:1?\xc3\xbc"},
        {"http://u@m%c3%bcller:1", "http://u@m%C3%BCller:1"},
        {"http://a!%41:b:c@d@h:1#'[%7e", "http://a%21A:b%3Ac%40d@h:1#'[%7e"},
        {"http://@h:1?a b#'[%7e !", "http://@h:1?a b#%27%5B~%20!"},
        {"http://h:1?#", "http://h:1?"},
        {"http://a b@h:1#%", "http://a b@h:1#%"},
        {"unix://\xc3\xbc:1", "unix://%C3%BC:1"},
        {"unix:\xc3\xbc:1", "unix:\xc3\xbc:1"},
        {"unix:///\xc3\xbc", "unix:///\xc3\xbc"},
        {"http://[fe80::1%de0]:1", "http://[fe80::1%de0]:1"}};
    struct arena arena;
    struct test_heap heap;
    test_heap_init(&heap);
    arena_init(&arena, &heap.alloc, SIZE_MAX);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct bytes url = bytes_str(rows[i][0]);
        assert_int_equal(url_list_clean(&arena, &url, 1, NULL), 0);
        assert_string_equal((const char *)url.data, rows[i][1]);
        assert_int_equal(url.len, strlen(rows[i][1]));
        assert_true(url_same(url, bytes_str(rows[i][0])));
    }
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_upstream_parses_passes),
        cmocka_unit_test(what_only_we_can_read_fails),
        cmocka_unit_test(the_message_names_the_url_and_its_fault),
        cmocka_unit_test(spelling_does_not_change_a_url),
        cmocka_unit_test(a_url_gets_upstreams_escapes),
    };
    return cmocka_run_group_tests_name("base: url", tests, NULL, NULL);
}
