/* Parsing and choosing the relay's endpoints. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "relay/relay.h"

enum { COUNT = 3, PICKS = 30000 };

/* Checks the share of PICKS choices that each endpoint gets, to within half a percent. */
static void expect_shares(struct relay_endpoint endpoints[COUNT], const int per_mille[COUNT])
{
    const bool tried[COUNT] = {false};
    struct relay_picker p = {.endpoints = endpoints, .count = COUNT};
    int picks[COUNT] = {0};
    prng_init(&p.prng, 1);
    for (int i = 0; i < PICKS; i++)
        picks[relay_pick(&p, tried)]++;
    for (size_t i = 0; i < COUNT; i++) {
        if (per_mille[i] == 0) assert_int_equal(picks[i], 0);
        assert_in_range(picks[i] * 1000 / PICKS + 5, per_mille[i], per_mille[i] + 10);
    }
}

static void weights_set_the_shares(void **state)
{
    struct relay_endpoint endpoints[COUNT] = {{.weight = 1}, {.weight = 3}, {.weight = 6}};
    expect_shares(endpoints, (const int[]){100, 300, 600});
}

static void weight_zero_gets_a_small_share(void **state)
{
    struct relay_endpoint endpoints[COUNT] = {{.weight = 0}, {.weight = 1}, {.weight = 1}};
    expect_shares(endpoints, (const int[]){10, 495, 495});
}

static void only_the_lowest_priority_is_used(void **state)
{
    struct relay_endpoint endpoints[COUNT] = {{.priority = 1}, {.priority = 2}, {.priority = 1}};
    expect_shares(endpoints, (const int[]){500, 0, 500});
}

static void inactive_endpoints_come_last(void **state)
{
    struct relay_endpoint endpoints[COUNT] = {
        {.inactive = true, .weight = 9}, {.priority = UINT16_MAX}, {.priority = 1}};
    struct relay_picker p = {.endpoints = endpoints, .count = COUNT};
    bool tried[COUNT] = {false};
    prng_init(&p.prng, 1);
    for (size_t i = COUNT; i-- > 0;) {
        assert_int_equal(relay_pick(&p, tried), i);
        tried[i] = true;
    }
    assert_int_equal(relay_pick(&p, tried), COUNT);
}

static void schemes_and_paths_are_dropped(void **state)
{
    static const char *const ROWS[][2] = {
        {"a:1", "a:1"}, {" https://a.b.:2379/v3 ", "a.b.:2379"}, {"http://[::1]:1", "[::1]:1"}};
    struct net_address address;
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        assert_int_equal(relay_address_parse(&address, bytes_str(ROWS[i][0])), 0);
        assert_string_equal(address.place, ROWS[i][1]);
        assert_false(address.tls);
    }
}

static void an_endpoint_needs_a_host_and_a_port(void **state)
{
    static const char *const ROWS[] = {"", "a", ":1", "a:", "a:0", "a:65536", "a:x", "unix:///a"};
    struct net_address address;
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++)
        assert_int_equal(relay_address_parse(&address, bytes_str(ROWS[i])), E_INVAL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(weights_set_the_shares),
        cmocka_unit_test(weight_zero_gets_a_small_share),
        cmocka_unit_test(only_the_lowest_priority_is_used),
        cmocka_unit_test(inactive_endpoints_come_last),
        cmocka_unit_test(schemes_and_paths_are_dropped),
        cmocka_unit_test(an_endpoint_needs_a_host_and_a_port),
    };
    return cmocka_run_group_tests_name("relay: endpoints", tests, NULL, NULL);
}
