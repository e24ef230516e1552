/* The threshold, amounts and times of --quota-compaction. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "maintenance/quota.h"

#define SECOND INT64_C(1000000000)

enum { MINUTE_S = 60, HOUR_S = 3600, NEVER = -1, THRESHOLD = 1000 };

/* A member that is observed once per second. */
struct member {
    struct maintenance_quota q;
    struct maintenance_quota_facts f;
    int64_t writes; /* per second */
    int64_t proposed;
    int reports;
};

static struct member started_member(int64_t revision, int64_t in_use)
{
    const struct maintenance_quota_opts o = {
        .threshold = THRESHOLD, .kept_ns = MAINTENANCE_KEPT_NS, .seed = 1};
    struct member m = {.f = {.finished = -1,
                             .store_in_use = in_use,
                             .compacted = -1,
                             .revision = revision,
                             .serves = true}};
    maintenance_quota_init(&m.q, &o);
    return m;
}

/* Returns the seconds until the next proposal, or NEVER. */
static int until_proposal(struct member *m, int seconds_max)
{
    for (int s = 0; s < seconds_max; s++) {
        m->f.now_ns += SECOND;
        m->f.revision += m->writes;
        const struct maintenance_quota_action a = maintenance_quota_step(&m->q, &m->f);
        m->reports += a.report;
        m->proposed = a.compact_at;
        if (a.compact_at != 0) return s;
    }
    return NEVER;
}

static void expect_nothing(struct member *m, int seconds)
{
    assert_int_equal(until_proposal(m, seconds), NEVER);
}

static void succeed(struct member *m)
{
    m->f.compacted = m->f.finished = m->proposed;
    maintenance_quota_done(&m->q, 0, m->f.now_ns);
}

static void expect_compaction(struct member *m, int after_s, int64_t revision)
{
    assert_int_equal(until_proposal(m, HOUR_S), after_s);
    assert_int_equal(m->proposed, revision);
    succeed(m);
}

/* It has run for `seconds` below the threshold, and has just passed it. */
static struct member filled_member(int64_t revision, int64_t writes, int seconds)
{
    struct member m = started_member(revision, THRESHOLD);
    m.writes = writes;
    expect_nothing(&m, seconds);
    m.f.store_in_use++;
    return m;
}

static void the_threshold_is_a_share_of_the_quota_less_the_reserve(void **state)
{
    assert_int_equal(maintenance_quota_threshold(2000, 0, 70), 1400);
    assert_int_equal(maintenance_quota_threshold(2000, 200, 70), 1260);
    assert_int_equal(maintenance_quota_threshold(2000, 0, 0), 0);
    assert_int_equal(maintenance_quota_threshold(-1, 0, 70), 0);
    assert_int_equal(maintenance_quota_threshold(1, 0, 70), 1);
    assert_true(maintenance_quota_threshold(INT64_MAX, 0, 80) > INT64_MAX / 2);
}

static void halves_are_rounded_up_and_repeated_to_the_last_revision(void **state)
{
    static const int64_t AT[] = {11, 16, 19, 20, 21};
    struct member m = filled_member(21, 0, HOUR_S);
    for (size_t i = 0; i < sizeof AT / sizeof *AT; i++)
        expect_compaction(&m, 0, AT[i]);
    assert_int_equal(m.reports, 0);
    expect_nothing(&m, HOUR_S);
    assert_int_equal(m.reports, 1);
}

static void it_ends_below_the_threshold(void **state)
{
    struct member m = filled_member(100, 0, HOUR_S);
    expect_compaction(&m, 0, 50);
    m.f.store_in_use = THRESHOLD;
    expect_nothing(&m, HOUR_S);
    assert_int_equal(m.reports, 0);
}

static void the_first_minute_counts_from_the_start(void **state)
{
    struct member m = started_member(1000, 2 * THRESHOLD);
    expect_compaction(&m, MINUTE_S, 500);
    expect_compaction(&m, 0, 750);
    assert_int_equal(m.reports, 0);
}

static void a_half_ends_before_the_last_minute(void **state)
{
    struct member m = filled_member(0, 10, 89);
    expect_compaction(&m, 0, 300);
}

static void ninety_seconds_of_history_are_trimmed_whenever_they_fill_the_store(void **state)
{
    struct member m = filled_member(0, 10, 89);
    for (int64_t turn = 1; turn < 10; turn++) {
        expect_compaction(&m, 0, 300 * turn);
        m.f.store_in_use--;
        expect_nothing(&m, 29);
        m.f.store_in_use++;
    }
    assert_int_equal(m.reports, 0);
}

static void a_relief_of_two_seconds_does_not_count(void **state)
{
    struct member m = filled_member(0, 10, 61);
    expect_compaction(&m, 0, 20);
    m.f.store_in_use--;
    expect_nothing(&m, 2);
    m.f.store_in_use++;
    assert_int_equal(until_proposal(&m, HOUR_S), MINUTE_S - 2);
    assert_int_equal(m.reports, 1);
}

static void a_burst_is_halved_when_that_half_is_a_minute_old(void **state)
{
    struct member m = filled_member(1, 0, HOUR_S);
    m.f.store_in_use--;
    m.writes = 100;
    expect_nothing(&m, 9);
    m.f.store_in_use++;
    expect_nothing(&m, 1);
    m.writes = 0;
    expect_compaction(&m, MINUTE_S - 6, 501);
}

static void a_burst_between_two_notes_is_halved_too(void **state)
{
    struct member m = filled_member(1, 0, HOUR_S);
    m.f.store_in_use--;
    m.f.revision = 10;
    expect_nothing(&m, 1);
    m.f.store_in_use++;
    m.f.revision = 100;
    m.f.now_ns -= SECOND / 2;
    expect_nothing(&m, 1);
    expect_compaction(&m, MINUTE_S - 1, 50);
}

static void with_only_the_last_minute_left_it_reports_once_and_pauses(void **state)
{
    struct member m = filled_member(0, 10, 89);
    expect_compaction(&m, 0, 300);
    for (int turn = 0; turn < 10; turn++) {
        assert_int_equal(until_proposal(&m, HOUR_S), MINUTE_S);
        assert_true(m.proposed <= m.f.revision - MINUTE_S * m.writes);
        succeed(&m);
    }
    assert_int_equal(m.reports, 1);
}

static void a_short_relief_ends_neither_the_pause_nor_the_report(void **state)
{
    struct member m = filled_member(0, 10, 89);
    expect_compaction(&m, 0, 300);
    expect_nothing(&m, 10);
    m.f.store_in_use--;
    expect_nothing(&m, 10);
    m.f.store_in_use++;
    assert_int_equal(until_proposal(&m, HOUR_S), MINUTE_S - 20);
    succeed(&m);
    expect_nothing(&m, 10);
    assert_int_equal(m.reports, 1);
    m.f.store_in_use--;
    expect_nothing(&m, MINUTE_S);
    assert_false(m.q.exhausted);
}

static void it_then_halves_once_and_afterwards_leaves_only_the_last_minute(void **state)
{
    struct member m = filled_member(0, 10, 89);
    expect_compaction(&m, 0, 300);
    m.writes = 0;
    expect_compaction(&m, MINUTE_S, 600);
    expect_compaction(&m, MINUTE_S, 900);
}

static void a_halving_that_helps_is_followed_by_another(void **state)
{
    struct member m = filled_member(0, 10, 89);
    expect_compaction(&m, 0, 300);
    m.writes = 0;
    expect_compaction(&m, MINUTE_S, 600);
    m.f.store_in_use--;
    expect_nothing(&m, 1);
    m.f.store_in_use++;
    expect_compaction(&m, MINUTE_S - 1, 750);
}

static void a_slow_proposal_begins_the_pause_too(void **state)
{
    struct member m = filled_member(0, 10, 89);
    assert_int_equal(until_proposal(&m, 1), 0);
    expect_nothing(&m, 20);
    m.proposed = 300;
    succeed(&m);
    assert_int_equal(until_proposal(&m, HOUR_S), MINUTE_S);
}

static void another_members_compaction_begins_the_pause(void **state)
{
    struct member m = filled_member(0, 10, 89);
    m.f.compacted = m.f.finished = 280;
    assert_int_equal(until_proposal(&m, HOUR_S), MINUTE_S);
    assert_int_equal(m.reports, 1);
}

static void it_waits_for_the_end_of_any_compaction(void **state)
{
    struct member m = filled_member(1000, 0, HOUR_S);
    m.f.compacted = 500;
    expect_nothing(&m, HOUR_S);
    m.f.finished = 500;
    expect_compaction(&m, 0, 750);
}

static void it_waits_while_the_store_is_replaced_or_the_member_does_not_serve(void **state)
{
    struct member m = filled_member(1000, 0, HOUR_S);
    m.f.busy = true;
    expect_nothing(&m, HOUR_S);
    m.f.busy = m.f.serves = false;
    expect_nothing(&m, HOUR_S);
    m.f.serves = true;
    expect_compaction(&m, 0, 500);
}

static void the_revisions_of_a_received_store_are_new(void **state)
{
    struct member m = filled_member(1000, 0, HOUR_S);
    m.f.compacted = m.f.finished = 2000;
    m.f.revision = 3000;
    expect_compaction(&m, MINUTE_S, 2500);
}

static void so_are_those_of_a_store_with_lower_revisions(void **state)
{
    struct member m = filled_member(1000, 0, HOUR_S);
    m.f.revision = 100;
    expect_compaction(&m, MINUTE_S, 50);
}

static void failures_are_repeated_with_growing_pauses(void **state)
{
    struct member m = filled_member(1000, 0, HOUR_S);
    int pause_s = 0;
    for (int turn = 0; turn < 10; turn++) {
        pause_s = until_proposal(&m, HOUR_S);
        assert_int_equal(m.proposed, 500);
        maintenance_quota_done(&m.q, E_TIMEOUT, m.f.now_ns);
    }
    assert_in_range(pause_s, MINUTE_S / 2 - 1, MINUTE_S);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_threshold_is_a_share_of_the_quota_less_the_reserve),
        cmocka_unit_test(halves_are_rounded_up_and_repeated_to_the_last_revision),
        cmocka_unit_test(it_ends_below_the_threshold),
        cmocka_unit_test(the_first_minute_counts_from_the_start),
        cmocka_unit_test(a_half_ends_before_the_last_minute),
        cmocka_unit_test(ninety_seconds_of_history_are_trimmed_whenever_they_fill_the_store),
        cmocka_unit_test(a_relief_of_two_seconds_does_not_count),
        cmocka_unit_test(a_burst_is_halved_when_that_half_is_a_minute_old),
        cmocka_unit_test(a_burst_between_two_notes_is_halved_too),
        cmocka_unit_test(with_only_the_last_minute_left_it_reports_once_and_pauses),
        cmocka_unit_test(a_short_relief_ends_neither_the_pause_nor_the_report),
        cmocka_unit_test(it_then_halves_once_and_afterwards_leaves_only_the_last_minute),
        cmocka_unit_test(a_halving_that_helps_is_followed_by_another),
        cmocka_unit_test(a_slow_proposal_begins_the_pause_too),
        cmocka_unit_test(another_members_compaction_begins_the_pause),
        cmocka_unit_test(it_waits_for_the_end_of_any_compaction),
        cmocka_unit_test(it_waits_while_the_store_is_replaced_or_the_member_does_not_serve),
        cmocka_unit_test(the_revisions_of_a_received_store_are_new),
        cmocka_unit_test(so_are_those_of_a_store_with_lower_revisions),
        cmocka_unit_test(failures_are_repeated_with_growing_pauses),
    };
    return cmocka_run_group_tests_name("maintenance: quota", tests, NULL, NULL);
}
