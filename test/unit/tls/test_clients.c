/* Which clients' expiries a listener reports, and for how long. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "os/heap.h"
#include "tls/clients_int.h"

enum { TEXT_BYTES_MAX = 8192, LATER_S = 10 * TLS_CLIENT_KEPT_S };

static struct tls_context *t;

static int set_up(void **state)
{
    return tls_context_new(&(struct tls_opts){.server = false}, &t, NULL);
}

static int tear_down(void **state)
{
    tls_context_free(t);
    return 0;
}

/* Returns how often `part` occurs in the samples. */
static int reported(int64_t now_s, const char *part)
{
    struct buf text;
    int count = 0;
    buf_init(&text, &os_heap, TEXT_BYTES_MAX);
    assert_int_equal(tls_clients_put_expiry(t, "m", "client", now_s, &text), 0);
    assert_int_equal(buf_put_u8(&text, 0), 0);
    for (const char *at = (const char *)text.data; (at = strstr(at, part)) != NULL; at++)
        count++;
    buf_deinit(&text);
    return count;
}

static void visit(int subject, int64_t expires_s)
{
    struct tls_client c = {.expires_s = expires_s};
    (void)snprintf(c.subject, sizeof c.subject, "%d", subject);
    tls__client_arrives(t, &c, 0);
    tls__client_leaves(t, &c, 0);
}

static void a_renewal_counts_once_the_old_connection_has_closed(void **state)
{
    struct tls_client old = {.subject = "1", .expires_s = 100};
    tls__client_arrives(t, &old, 0);
    visit(1, 200);
    assert_int_equal(reported(0, "} 100\n"), 1);
    assert_int_equal(reported(0, "\n"), 1);
    tls__client_leaves(t, &old, 0);
    assert_int_equal(reported(0, "} 200\n"), 1);
}

static void a_client_is_forgotten_a_day_after_it_has_left(void **state)
{
    struct tls_client c = {.subject = "1", .expires_s = 100};
    tls__client_arrives(t, &c, 0);
    tls__client_leaves(t, &c, LATER_S);
    assert_int_equal(reported(LATER_S + TLS_CLIENT_KEPT_S, "\n"), 1);
    assert_int_equal(reported(LATER_S + TLS_CLIENT_KEPT_S + 1, "\n"), 0);
}

static void the_soonest_are_reported_and_no_open_connection_is_lost(void **state)
{
    struct tls_client lasting = {.subject = "lasting", .expires_s = 1000};
    tls__client_arrives(t, &lasting, 0);
    for (int i = 0; i < 100; i++)
        visit(i, 1 + i * 37 % 100);
    assert_int_equal(reported(0, "\n"), TLS_CLIENTS_MAX);
    assert_int_equal(reported(0, "} 1\n") + reported(0, "} 16\n"), 2);
    assert_int_equal(reported(0, "lasting"), 0);
    assert_int_equal(reported(LATER_S, "lasting"), 1);
    tls__client_leaves(t, &lasting, LATER_S);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_renewal_counts_once_the_old_connection_has_closed),
        CASE(a_client_is_forgotten_a_day_after_it_has_left),
        CASE(the_soonest_are_reported_and_no_open_connection_is_lost)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
