/* Which requests count as those of a foreign page, or of DNS rebinding. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "http1/browser.h"

#define BROWSER "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/128.0"
#define PAGE    .agent = BROWSER, .language = "en"
#define ALLOWED HTTP1_PAGE_ALLOWED
#define FOREIGN HTTP1_PAGE_FOREIGN
#define REBOUND HTTP1_PAGE_REBOUND

struct row {
    enum http1_page_verdict verdict;
    const char *host, *origin, *agent, *language, *mode, *site, *encoding, *connection, *accept;
    const char *method; /* NULL: GET */
};

static void expect_rows(const struct http1_pages *pages, bool tls, const struct row *rows)
{
    static const char *const NAMES[] = {
        "host",           "origin",          "user-agent", "accept-language", "sec-fetch-mode",
        "sec-fetch-site", "accept-encoding", "connection", "accept"};
    enum { FIELDS = sizeof NAMES / sizeof *NAMES };
    for (const struct row *r = rows; r->host != NULL; r++) {
        const char *const values[] = {r->host, r->origin,   r->agent,      r->language, r->mode,
                                      r->site, r->encoding, r->connection, r->accept};
        struct http1_field fields[FIELDS];
        struct http1_request req = {.method = bytes_str(r->method != NULL ? r->method : "GET"),
                                    .fields = fields};
        for (size_t i = 0; i < FIELDS; i++) {
            if (values[i] == NULL) continue;
            fields[req.field_count].name = bytes_str(NAMES[i]);
            fields[req.field_count++].value = bytes_str(values[i]);
        }
        const enum http1_page_verdict seen = http1_check_page(pages, &req, tls);
        if (seen != r->verdict)
            fail_msg("row %td: expected verdict %d, got %d", r - rows, r->verdict, seen);
    }
}

static void a_foreign_origin_is_refused_with_and_without_tls(void **state)
{
    static const struct row ROWS[] = {
        {FOREIGN, "127.0.0.1:2379", .origin = "http://evil.example"},
        {FOREIGN, "127.0.0.1:2379", .origin = "http://127.0.0.1:8080"},
        {FOREIGN, "127.0.0.1:2379", .origin = "http://127.0.0.1"},
        {FOREIGN, "127.0.0.1:2379", .origin = "null"},
        {FOREIGN, "null", .origin = "null"},
        {FOREIGN, "127.0.0.1:2379", .origin = ""},
        {FOREIGN, "[::1]:2379", .origin = "http://[::1]:2380"},
        {ALLOWED, "[::1]:2379", .origin = "http://[::1]:2379"},
        {ALLOWED, "Any.example:2379", .origin = "http://any.example:2379"},
        {ALLOWED, "any.example", .origin = "https://any.example:443"},
        {ALLOWED, "any.example", .origin = NULL},
        {0}};
    expect_rows(&(struct http1_pages){0}, false, ROWS);
    expect_rows(&(struct http1_pages){0}, true, ROWS);
}

static void listed_origins_are_allowed(void **state)
{
    static const char *const LISTED[] = {"http://a.example:80", "https://b.example", "*"};
    static const struct row ROWS[] = {{ALLOWED, "x:1", .origin = "http://a.example"},
                                      {ALLOWED, "x:1", .origin = "https://b.example:443"},
                                      {FOREIGN, "x:1", .origin = "https://a.example:80"},
                                      {FOREIGN, "x:1", .origin = "http://a.example:81"},
                                      {FOREIGN, "x:1", .origin = "http://a.example.evil"},
                                      {0}};
    static const struct row ANY[] = {{ALLOWED, "x:1", .origin = "null"}, {0}};
    expect_rows(&(struct http1_pages){.origins = {LISTED, 2}}, false, ROWS);
    expect_rows(&(struct http1_pages){.origins = {LISTED, 3}}, false, ANY);
}

static void only_browsers_need_a_known_name_and_only_without_tls(void **state)
{
    static const char *const TEXTS[] = {"listed.example", "http://client.example:2379",
                                        "https://peer.example:2380"};
    static const struct http1_pages PAGES = {.hosts = {TEXTS, 1},
                                             .urls = {{TEXTS + 1, 1}, {TEXTS + 2, 1}}};
    static const struct row ROWS[] = {{REBOUND, "evil.example:2379", PAGE},
                                      {REBOUND, "127.0.0.1.evil.example", PAGE},
                                      {REBOUND, "localhost.evil.example", PAGE},
                                      {REBOUND, "", PAGE},
                                      {ALLOWED, "10.1.2.3:2379", PAGE},
                                      {ALLOWED, "[fe80::1]:2379", PAGE},
                                      {ALLOWED, "LOCALHOST:2379", PAGE},
                                      {ALLOWED, "listed.example:1", PAGE},
                                      {ALLOWED, "client.example:1", PAGE},
                                      {ALLOWED, "peer.example", PAGE},
                                      {0}};
    static const struct row VERIFIED[] = {{ALLOWED, "any.example", PAGE}, {0}};
    expect_rows(&PAGES, false, ROWS);
    expect_rows(&PAGES, true, VERIFIED);
}

static void no_header_that_a_page_can_set_hides_its_browser(void **state)
{
    static const struct row ROWS[] = {
        {REBOUND, "evil.example", .agent = "curl/8", .language = "en"},
        {REBOUND, "evil.example", .agent = "node", .language = "*"},
        {REBOUND, "evil.example", .agent = "Mozilla/5.0 PowerShell/7.4.0", .language = ""},
        {REBOUND, "evil.example", .language = "en", .method = "HEAD"},
        {REBOUND, "evil.example", "http://evil.example", "curl/8", "en", .method = "POST"},
        {REBOUND, "evil.example", "http://evil.example", .agent = BROWSER},
        {REBOUND, "evil.example", PAGE, .mode = "cors", .site = "same-origin"},
        {REBOUND, "evil.example", .agent = "Deno/2", .language = "*", .encoding = "gzip, deflate"},
        {REBOUND, "evil.example", .agent = "Deno/2", .language = "*", .encoding = "identity"},
        {0}};
    expect_rows(&(struct http1_pages){0}, false, ROWS);
}

static void a_browser_without_a_language_is_known_by_its_agent(void **state)
{
    static const struct row ROWS[] = {
        {REBOUND, "evil.example", .agent = BROWSER},
        {REBOUND, "evil.example", .agent = "Mozilla/5.0 (KHTML, like Gecko) HeadlessChrome/156.0"},
        {0}};
    expect_rows(&(struct http1_pages){0}, false, ROWS);
}

static void programs_that_resemble_a_browser_may_use_any_name(void **state)
{
    static const struct row ROWS[] = {
        {ALLOWED, "any.example", .agent = "Mozilla/5.0 (compatible; Net::Etcd)", .method = "POST"},
        {ALLOWED, "any.example", .agent = "Mozilla/5.0 (Linux; en-US) PowerShell/7.4.0"},
        {ALLOWED, "any.example", .agent = "node", .language = "*", .mode = "cors"},
        {ALLOWED, "any.example", "http://any.example", "node", "*", "cors", .method = "POST"},
        {ALLOWED, "any.example", .agent = "Deno/2", .language = "*", .encoding = "gzip,br"},
        {ALLOWED, "any.example", PAGE, .method = "POST"},
        {ALLOWED, "any.example", .origin = "http://any.example"},
        {0}};
    expect_rows(&(struct http1_pages){0}, false, ROWS);
}

#define LIKE_QT .agent = "Mozilla/5.0", .language = "en,*"

static void a_page_cannot_pass_for_qt(void **state)
{
    static const struct row ROWS[] = {
        {ALLOWED, "any.example", LIKE_QT, .connection = "Keep-Alive"},
        {REBOUND, "evil.example", LIKE_QT, .connection = "keep-alive"},
        {REBOUND, "evil.example", LIKE_QT, .connection = "Keep-Alive", .accept = ""},
        {REBOUND, "evil.example", "http://evil.example", LIKE_QT, .connection = "Keep-Alive"},
        {REBOUND, "evil.example", PAGE, .connection = "Keep-Alive"},
        {0}};
    expect_rows(&(struct http1_pages){0}, false, ROWS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_foreign_origin_is_refused_with_and_without_tls),
        cmocka_unit_test(listed_origins_are_allowed),
        cmocka_unit_test(a_page_cannot_pass_for_qt),
        cmocka_unit_test(only_browsers_need_a_known_name_and_only_without_tls),
        cmocka_unit_test(no_header_that_a_page_can_set_hides_its_browser),
        cmocka_unit_test(a_browser_without_a_language_is_known_by_its_agent),
        cmocka_unit_test(programs_that_resemble_a_browser_may_use_any_name),
    };
    return cmocka_run_group_tests_name("browser", tests, NULL, NULL);
}
