/* `struct health` without a node: the actions that observations cause, and their outcomes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "health/health.h"
#include "test_heap.h"

enum { ELECTION_TICKS = 10, TICK_NS = 100 * 1000 * 1000 };

/* Member 1 of three, which has never heard a peer. */
static struct {
    struct test_heap heap;
    struct ids ids;
    struct health_status status;
    struct health_observation seen;
    struct raft *raft;
    struct health *health;
} m;

static int start(void **state)
{
    memset(&m, 0, sizeof m);
    test_heap_init(&m.heap);
    const struct raft_opts raft = {.id = 1,
                                   .election_tick = ELECTION_TICKS,
                                   .heartbeat_tick = 1,
                                   .inflight_count_max = 1,
                                   .alloc = &m.heap.alloc};
    const struct raft_restored restored = {
        .hard_state = {.term = 2, .commit = 5},
        .snapshot = {.index = 5, .term = 2, .conf = {.voters = {1, 2, 3}, .voter_count = 3}}};
    const struct health_opts opts = {.id = 1,
                                     .election_ticks = ELECTION_TICKS,
                                     .tick_ns = TICK_NS,
                                     .timeout_ns = INT64_C(70) * TICK_NS,
                                     .ids = &m.ids,
                                     .status = &m.status,
                                     .alloc = &m.heap.alloc};
    assert_int_equal(raft_new(&raft, &restored, &m.raft, NULL), 0);
    assert_int_equal(health_new(&opts, m.raft, &m.health), 0);
    m.seen = (struct health_observation){.now_ns = 1, .real_ns = 1, .term = 2, .last = 5};
    health_observe(m.health, &m.seen);
    return 0;
}

static int end(void **state)
{
    health_free(m.health);
    raft_free(m.raft);
    test_heap_check_empty(&m.heap);
    return 0;
}

static void expect(enum health_action_kind kind, int outcome)
{
    const struct health_action *a = health_next_action(m.health);
    assert_non_null(a);
    assert_int_equal(a->kind, kind);
    health_action_done(m.health, outcome);
}

static void expect_none(void)
{
    assert_null(health_next_action(m.health));
}

static void report(struct health_report r)
{
    r.to = 1;
    health_tick_condition(m.health); /* which learns the members from raft */
    health_hear_report(m.health, &r);
    expect_none();
}

static void an_alarm_is_asked_for_until_it_was_raised(void **state)
{
    const struct health_disks low = {.room = 0};
    report((struct health_report){.from = 2, .low = true}); /* so no consent to step aside */
    health_observe_disks(m.health, &low);
    expect(HEALTH_DO_RAISE_NOSPACE, E_NOMEM);
    health_observe_disks(m.health, &low);
    expect(HEALTH_DO_RAISE_NOSPACE, 0);
    health_observe_disks(m.health, &low);
    expect_none();
}

static void a_request_for_the_store_is_served_once(void **state)
{
    const int outcomes[] = {E_AGAIN, E_NOMEM, 0};
    report((struct health_report){.from = 3, .repair_serial = 7, .repair_index = 5});
    for (size_t i = 0; i < sizeof outcomes / sizeof *outcomes; i++) {
        health_tick_repair(m.health, false);
        expect(HEALTH_DO_SEND_STORE, outcomes[i]);
    }
    health_tick_repair(m.health, false);
    expect_none();
}

static void a_damaged_majority_serves_only_once_apply_has_resumed(void **state)
{
    report((struct health_report){.from = 2, .reasons = 1U << HEALTH_STORE_DAMAGED});
    health_repair_begin(m.health, (struct health_damage){.index = 5});
    expect(HEALTH_DO_REFUSE_READS, 0);
    m.seen.now_ns += INT64_C(3) * ELECTION_TICKS * TICK_NS;
    health_observe(m.health, &m.seen);
    health_tick_repair(m.health, false);
    expect(HEALTH_DO_RESUME_APPLY, E_NOMEM);
    assert_true(health_refuses(m.health, false));
    health_tick_repair(m.health, false);
    expect(HEALTH_DO_RESUME_APPLY, 0);
    assert_false(health_refuses(m.health, false));
    expect_none();
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, start, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(an_alarm_is_asked_for_until_it_was_raised),
        CASE(a_request_for_the_store_is_served_once),
        CASE(a_damaged_majority_serves_only_once_apply_has_resumed),
    };
    return cmocka_run_group_tests_name("health/actions", tests, NULL, NULL);
}
