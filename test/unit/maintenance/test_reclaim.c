/* The thresholds and times of --auto-defrag and --auto-disarm. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "maintenance/reclaim.h"

#define SECOND INT64_C(1000000000)
#define MIB    (INT64_C(1) << 20)

enum { MINUTE_S = 60, DAY_S = 86400, NEVER = -1, QUOTA_MIB = 2000 };

/* A member that is observed once per second. */
struct member {
    struct maintenance_reclaim r;
    struct maintenance_facts f;
    bool writes;
};

static void resize(struct member *m, int64_t store_mib, int64_t in_use_mib)
{
    m->f.store = store_mib * MIB;
    m->f.store_in_use = m->f.copy = in_use_mib * MIB;
}

static struct member busy_member(int64_t store_mib, int64_t in_use_mib)
{
    const struct maintenance_reclaim_opts o = {
        .defragments = true, .disarms = true, .delay_ns = 900 * SECOND, .seed = 1};
    struct member m = {.f = {.quota = QUOTA_MIB * MIB, .room = 10000 * MIB, .ample = true},
                       .writes = true};
    maintenance_reclaim_init(&m.r, &o);
    resize(&m, store_mib, in_use_mib);
    return m;
}

static struct member alarmed_member(int64_t store_mib, int64_t in_use_mib)
{
    struct member m = busy_member(store_mib, in_use_mib);
    m.f.alarm = m.f.own_alarm = true;
    m.writes = false;
    return m;
}

/* Returns the seconds until the next action, which must be `wanted`, or NEVER. */
static int until(struct member *m, enum maintenance_action wanted, int seconds_max)
{
    for (int s = 0; s < seconds_max; s++) {
        m->f.now_ns += SECOND;
        m->f.revision += m->writes;
        const enum maintenance_action action = maintenance_reclaim_step(&m->r, &m->f);
        if (action == MAINTENANCE_NOTHING) continue;
        assert_int_equal(action, wanted);
        return s;
    }
    return NEVER;
}

static void expect_nothing(struct member *m, int seconds)
{
    assert_int_equal(until(m, MAINTENANCE_NOTHING, seconds), NEVER);
}

static void expect_defragment(struct member *m, int after_s)
{
    assert_in_range(until(m, MAINTENANCE_DEFRAGMENT, DAY_S), after_s, after_s + 30);
}

static void half_and_256_mib_for_15_minutes(void **state)
{
    struct member m = busy_member(512, 256);
    expect_defragment(&m, 15 * MINUTE_S);
    expect_nothing(&m, DAY_S); /* while that one runs */
}

static void a_file_that_has_filled_the_quota_shrinks_if_a_fifth_of_that_is_free(void **state)
{
    struct member m = busy_member(1899, 1200);
    expect_nothing(&m, DAY_S);
    resize(&m, 1900, 1500);
    expect_nothing(&m, DAY_S);
    resize(&m, 1900, 1499);
    expect_defragment(&m, MINUTE_S);
    m = busy_member(2400, 1900);
    expect_defragment(&m, MINUTE_S);
}

static void less_than_half_or_256_mib_is_left_alone(void **state)
{
    struct member m = busy_member(1000, 501);
    m.writes = false;
    expect_nothing(&m, DAY_S);
    resize(&m, 256, 1);
    expect_nothing(&m, DAY_S);
}

static void a_moment_of_use_starts_the_time_again(void **state)
{
    struct member m = busy_member(1000, 100);
    expect_nothing(&m, 14 * MINUTE_S);
    resize(&m, 1000, 600);
    expect_nothing(&m, 1);
    resize(&m, 1000, 100);
    expect_defragment(&m, 15 * MINUTE_S);
}

static void an_idle_member_waits_one_minute(void **state)
{
    struct member m = busy_member(1000, 100);
    expect_nothing(&m, 5 * MINUTE_S);
    m.writes = false;
    expect_defragment(&m, MINUTE_S - 1);
    m = busy_member(1000, 1000);
    m.writes = false;
    expect_nothing(&m, 5 * MINUTE_S);
    resize(&m, 1000, 100);
    expect_defragment(&m, MINUTE_S);
}

static void near_the_quota_half_and_one_minute_suffice(void **state)
{
    struct member m = busy_member(79, 1);
    m.f.quota = 100 * MIB;
    expect_nothing(&m, DAY_S);
    resize(&m, 80, 41);
    expect_nothing(&m, DAY_S);
    resize(&m, 80, 40);
    expect_defragment(&m, MINUTE_S);
}

static void memory_that_lmdb_keeps_is_freed_when_it_is_needed(void **state)
{
    struct member m = busy_member(80, 80);
    m.f.memory_limit = 64 << 20;
    m.f.memory_kept = 40 << 20;
    expect_nothing(&m, DAY_S);
    m.f.short_of_memory = true;
    m.f.memory_kept = 7 << 20;
    expect_nothing(&m, DAY_S);
    m.f.memory_kept = 8 << 20;
    m.f.memory_limit = 161 << 20;
    expect_nothing(&m, DAY_S);
    m.f.memory_limit = 160 << 20;
    assert_in_range(until(&m, MAINTENANCE_DEFRAGMENT, DAY_S), 5, 15);
}

static void without_a_quota_no_store_is_near_it(void **state)
{
    struct member m = busy_member(100, 1);
    m.f.quota = -1;
    expect_nothing(&m, DAY_S);
}

static void under_an_alarm_less_than_half_suffices_if_it_helps(void **state)
{
    struct member m = alarmed_member(QUOTA_MIB, 1600);
    m.r.opts.disarms = false;
    expect_nothing(&m, DAY_S);
    resize(&m, QUOTA_MIB, 1599);
    assert_in_range(until(&m, MAINTENANCE_DEFRAGMENT, DAY_S), MINUTE_S, MINUTE_S + 10);
}

/* Every five minutes, Kubernetes compacts at the revision of five minutes ago. */
static void expect_nothing_in_cycles(int64_t live_mib, int64_t mib_per_s, int kept_s)
{
    struct member m = busy_member(0, 0);
    for (int s = 0; s < DAY_S; s++) {
        resize(&m, live_mib + (kept_s + 300) * mib_per_s,
               live_mib + (kept_s + s % 300) * mib_per_s);
        expect_nothing(&m, 1);
    }
}

static void a_steady_cycle_of_writes_and_compaction_is_left_alone(void **state)
{
    expect_nothing_in_cycles(0, 2, 300);
    expect_nothing_in_cycles(500, 1, 300);
    expect_nothing_in_cycles(0, 3, 300); /* at 90 % of the quota */
    expect_nothing_in_cycles(10, 4, 0);  /* a compactor that keeps no history */
}

static void members_wait_for_different_times(void **state)
{
    int first = DAY_S;
    int last = 0;
    for (uint64_t seed = 0; seed < 100; seed++) {
        struct member m = busy_member(QUOTA_MIB, 1);
        prng_init(&m.r.prng, seed);
        const int s = until(&m, MAINTENANCE_DEFRAGMENT, DAY_S);
        first = s < first ? s : first;
        last = s > last ? s : last;
    }
    assert_in_range(first, MINUTE_S, MINUTE_S + 3);
    assert_in_range(last, MINUTE_S + 27, MINUTE_S + 30);
}

static void it_waits_for_disk_space_and_reports_that_once(void **state)
{
    struct member m = busy_member(QUOTA_MIB, 800);
    m.f.room = (900 + 16) * MIB - 1;
    assert_in_range(until(&m, MAINTENANCE_REPORT_SPACE, DAY_S), MINUTE_S, MINUTE_S + 30);
    expect_nothing(&m, DAY_S);
    m.f.room++;
    assert_int_equal(until(&m, MAINTENANCE_DEFRAGMENT, DAY_S), 0);
    assert_false(m.r.lacks_space);
}

static void a_copy_is_given_up_with_half_of_its_margin_left(void **state)
{
    assert_false(maintenance_reclaim_crowds_disk(800 * MIB, 58 * MIB));
    assert_true(maintenance_reclaim_crowds_disk(800 * MIB, 58 * MIB - 1));
}

static void it_waits_while_the_store_is_copied_or_the_member_is_aside(void **state)
{
    struct member m = busy_member(QUOTA_MIB, 1);
    m.f.busy = true;
    expect_nothing(&m, DAY_S);
    m.f.busy = false;
    m.f.aside = true;
    expect_nothing(&m, DAY_S);
    m.f.aside = false;
    assert_int_equal(until(&m, MAINTENANCE_DEFRAGMENT, DAY_S), 0);
}

static void what_does_not_help_is_repeated_with_growing_pauses(void **state)
{
    struct member m = busy_member(QUOTA_MIB, 1);
    expect_defragment(&m, MINUTE_S);
    for (int bound_s = MINUTE_S; bound_s < 3600; bound_s *= 2) {
        maintenance_reclaim_defragmented(&m.r, m.f.now_ns);
        assert_in_range(until(&m, MAINTENANCE_DEFRAGMENT, DAY_S), bound_s / 2 - 1, bound_s);
    }
    maintenance_reclaim_defragmented(&m.r, m.f.now_ns);
    resize(&m, 1, 1);
    expect_nothing(&m, 1);
    resize(&m, QUOTA_MIB, 1);
    expect_defragment(&m, MINUTE_S);
}

static void the_alarm_is_cleared_below_80_percent_after_15_s(void **state)
{
    struct member m = alarmed_member(1600, 1600);
    expect_nothing(&m, DAY_S);
    resize(&m, 1599, 1599);
    assert_int_equal(until(&m, MAINTENANCE_DISARM, DAY_S), 15);
    expect_nothing(&m, DAY_S); /* while the request is in flight */
    maintenance_reclaim_disarmed(&m.r);
    assert_int_equal(until(&m, MAINTENANCE_DISARM, DAY_S), 15); /* it has failed */
}

static void the_alarm_stays_without_space_or_if_it_is_anothers(void **state)
{
    struct member m = alarmed_member(1, 1);
    m.f.ample = false;
    expect_nothing(&m, DAY_S);
    m.f.ample = m.f.aside = true;
    expect_nothing(&m, DAY_S);
    m.f.aside = m.f.own_alarm = false;
    expect_nothing(&m, DAY_S);
}

static void the_alarm_ends_before_the_file_has_shrunk(void **state)
{
    struct member m = alarmed_member(QUOTA_MIB, 1200);
    assert_int_equal(until(&m, MAINTENANCE_DISARM, DAY_S), 15);
    m.f.alarm = m.f.own_alarm = false;
    expect_defragment(&m, MINUTE_S - 16);
}

static void each_needs_its_flag(void **state)
{
    struct member m = alarmed_member(QUOTA_MIB, 1);
    m.r.opts.defragments = m.r.opts.disarms = false;
    expect_nothing(&m, DAY_S);
    resize(&m, 1, 1);
    expect_nothing(&m, DAY_S);
}

static void an_alarm_for_the_disk_needs_no_flag(void **state)
{
    struct member m = alarmed_member(QUOTA_MIB - 1, QUOTA_MIB - 1);
    m.r.opts.disarms = m.f.ample = false;
    expect_nothing(&m, DAY_S);
    m.f.disk_relieved = true;
    assert_int_equal(until(&m, MAINTENANCE_DISARM, DAY_S), 1);
    expect_nothing(&m, DAY_S);
    maintenance_reclaim_disarmed(&m.r);
    assert_int_equal(until(&m, MAINTENANCE_DISARM, DAY_S), 1);
}

static void pages_that_quota_compaction_uses_again_are_left_alone(void **state)
{
    struct member m = busy_member(1450, 700);
    m.f.threshold = 1400 * MIB;
    expect_nothing(&m, DAY_S);
    m.writes = false;
    expect_nothing(&m, DAY_S);
    resize(&m, 1450, 400);
    expect_defragment(&m, MINUTE_S);
}

static void a_file_that_has_outgrown_that_cycle_shrinks(void **state)
{
    struct member m = busy_member(1700, 1000);
    expect_nothing(&m, DAY_S);
    m.f.threshold = 1600 * MIB; /* each cycle ends near the quota */
    expect_nothing(&m, DAY_S);
    m.f.threshold = 1400 * MIB;
    resize(&m, 1700, 1500);
    expect_nothing(&m, DAY_S);
    resize(&m, 1700, 1000);
    expect_defragment(&m, MINUTE_S);
}

static void copy_to(struct member *m, int64_t mib)
{
    resize(m, mib, mib);
    m->f.copies++;
    maintenance_reclaim_defragmented(&m->r, m->f.now_ns);
}

/* Its history is exhausted, and a copy has not helped. */
static struct member full_of_live_keys(struct member m)
{
    m.f.threshold = 1400 * MIB;
    m.f.keys = m.f.live_keys = 1000;
    m.f.revision = 100;
    expect_nothing(&m, DAY_S);
    m.f.exhausted = true;
    expect_defragment(&m, MINUTE_S);
    copy_to(&m, m.f.store_in_use / MIB);
    expect_nothing(&m, 10 * MINUTE_S);
    return m;
}

static void pages_that_a_compaction_leaves_in_use_are_packed_once(void **state)
{
    struct member m = full_of_live_keys(busy_member(1500, 1500));
    for (int minutes = 0; minutes < 300; minutes++) {
        m.f.finished++;
        expect_nothing(&m, MINUTE_S);
    }
    m.f.keys = m.f.live_keys = 999;
    expect_defragment(&m, MINUTE_S);
    copy_to(&m, 1500);
    expect_nothing(&m, DAY_S); /* without a compaction */
    m.f.finished++;
    expect_defragment(&m, MINUTE_S);
}

static void under_an_alarm_each_compaction_is_followed_by_one_copy(void **state)
{
    struct member m = full_of_live_keys(alarmed_member(2000, 2000));
    m.f.finished++;
    expect_defragment(&m, MINUTE_S);
    copy_to(&m, 1700);
    expect_nothing(&m, DAY_S);
}

static void an_alarm_ends_if_only_a_write_can_free_the_tombstones(void **state)
{
    struct member m = full_of_live_keys(alarmed_member(2000, 2000));
    m.f.live_keys = 0;
    expect_nothing(&m, DAY_S);
    assert_false(maintenance_needs_write(&m.f));
    m.f.finished = m.f.revision;
    expect_defragment(&m, MINUTE_S);
    copy_to(&m, 2000);
    assert_int_equal(until(&m, MAINTENANCE_DISARM, DAY_S), 15);
    assert_true(maintenance_needs_write(&m.f));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(half_and_256_mib_for_15_minutes),
        cmocka_unit_test(a_file_that_has_filled_the_quota_shrinks_if_a_fifth_of_that_is_free),
        cmocka_unit_test(less_than_half_or_256_mib_is_left_alone),
        cmocka_unit_test(a_moment_of_use_starts_the_time_again),
        cmocka_unit_test(an_idle_member_waits_one_minute),
        cmocka_unit_test(near_the_quota_half_and_one_minute_suffice),
        cmocka_unit_test(memory_that_lmdb_keeps_is_freed_when_it_is_needed),
        cmocka_unit_test(without_a_quota_no_store_is_near_it),
        cmocka_unit_test(under_an_alarm_less_than_half_suffices_if_it_helps),
        cmocka_unit_test(a_steady_cycle_of_writes_and_compaction_is_left_alone),
        cmocka_unit_test(pages_that_quota_compaction_uses_again_are_left_alone),
        cmocka_unit_test(a_file_that_has_outgrown_that_cycle_shrinks),
        cmocka_unit_test(under_an_alarm_each_compaction_is_followed_by_one_copy),
        cmocka_unit_test(an_alarm_ends_if_only_a_write_can_free_the_tombstones),
        cmocka_unit_test(members_wait_for_different_times),
        cmocka_unit_test(it_waits_for_disk_space_and_reports_that_once),
        cmocka_unit_test(it_waits_while_the_store_is_copied_or_the_member_is_aside),
        cmocka_unit_test(what_does_not_help_is_repeated_with_growing_pauses),
        cmocka_unit_test(the_alarm_is_cleared_below_80_percent_after_15_s),
        cmocka_unit_test(the_alarm_stays_without_space_or_if_it_is_anothers),
        cmocka_unit_test(the_alarm_ends_before_the_file_has_shrunk),
        cmocka_unit_test(pages_that_a_compaction_leaves_in_use_are_packed_once),
        cmocka_unit_test(a_copy_is_given_up_with_half_of_its_margin_left),
        cmocka_unit_test(each_needs_its_flag),
        cmocka_unit_test(an_alarm_for_the_disk_needs_no_flag),
    };
    return cmocka_run_group_tests_name("maintenance: reclaim", tests, NULL, NULL);
}
