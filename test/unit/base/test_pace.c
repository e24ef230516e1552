/* The budget for background I/O (base/pace.h), against a model of a throttled volume. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/pace.h"

#define US     UINT64_C(1000)
#define MS     (1000 * US)
#define SECOND (1000 * MS)

static const struct pace_work ORDINARY = {.same_disk = true};
static const struct pace_work BULK = {.same_disk = true, .bulk = true};
static const struct pace_work ELSEWHERE = {.same_disk = false};

static void sync_often(struct pace_budget *b, uint64_t took_ns)
{
    for (int i = 0; i < 300; i++)
        pace_synced(b, SECOND, (struct pace_sync){took_ns, 300, true});
}

static void a_fast_disk_is_yielded_only_after_a_late_sync(void **state)
{
    struct pace_budget b = {0};
    sync_often(&b, 150 * US);
    pace_synced(&b, SECOND, (struct pace_sync){2 * MS, 300, true});
    assert_false(pace_yields(&b, SECOND, ORDINARY));
    pace_synced(&b, SECOND, (struct pace_sync){20 * MS, 300, true});
    assert_true(pace_yields(&b, SECOND, ORDINARY));
    pace_synced(&b, 12 * SECOND, (struct pace_sync){150 * US, 300, true});
    assert_false(pace_yields(&b, 12 * SECOND, ORDINARY));
}

static void a_bulk_load_yields_only_if_small_syncs_are_slow(void **state)
{
    struct pace_budget b = {0};
    sync_often(&b, 700 * US);
    for (int i = 0; i < 300; i++)
        pace_synced(&b, SECOND, (struct pace_sync){5 * MS, 500000, true});
    assert_true(pace_yields(&b, SECOND, ORDINARY));
    assert_false(pace_yields(&b, SECOND, BULK));
    sync_often(&b, 1100 * US);
    assert_true(pace_yields(&b, SECOND, BULK));
}

static void a_slow_disk_is_yielded_at_once_if_the_wal_is_on_it(void **state)
{
    struct pace_budget b = {0};
    sync_often(&b, 3 * MS);
    assert_true(pace_yields(&b, SECOND, ORDINARY));
}

static void nothing_yields_to_a_wal_on_another_disk(void **state)
{
    struct pace_budget b = {0};
    sync_often(&b, 3 * MS);
    assert_false(pace_yields(&b, SECOND, ELSEWHERE));
    pace_synced(&b, SECOND, (struct pace_sync){20 * MS, 300, true});
    assert_false(pace_yields(&b, SECOND, ELSEWHERE));
}

static void nothing_yields_while_no_entry_commits(void **state)
{
    struct pace_budget b = {0};
    sync_often(&b, 3 * MS);
    pace_synced(&b, 4 * SECOND, (struct pace_sync){50 * MS, 300, false});
    assert_false(pace_yields(&b, 4 * SECOND, ORDINARY));
}

/* Each sync waits for a whole step. Returns the longest of the later steps. */
static uint64_t longest_step_ns(struct pace_budget *b, uint64_t latency_ns, uint64_t iops)
{
    uint64_t longest_ns = 0;
    for (int i = 0; i < 2000; i++) {
        const uint64_t took_ns = latency_ns + (pace_units(b, PACE_WRITES) - 1) * SECOND / iops;
        pace_stepped(b, PACE_WRITES, took_ns);
        pace_synced(b, SECOND, (struct pace_sync){latency_ns + took_ns, 300, true});
        if (i > 100 && took_ns > longest_ns) longest_ns = took_ns;
    }
    return longest_ns;
}

static void steps_take_about_two_usual_syncs_for_ever(void **state)
{
    struct pace_budget b = {0};
    sync_often(&b, 3 * MS);
    assert_in_range(longest_step_ns(&b, 3 * MS, 500), 6 * MS, 8 * MS);
    assert_in_range(longest_step_ns(&b, 3 * MS, 16000), 6 * MS, 7 * MS);
}

static void steps_stay_within_their_bounds(void **state)
{
    struct pace_budget b = {0};
    sync_often(&b, MS);
    (void)longest_step_ns(&b, MS, 1000000);
    assert_int_equal(pace_units(&b, PACE_WRITES), PACE_UNITS_MAX);
    pace_stepped(&b, PACE_WRITES, 60 * SECOND);
    assert_int_equal(pace_units(&b, PACE_WRITES), 1);
}

static void reads_from_the_cache_teach_nothing(void **state)
{
    struct pace_budget b = {0};
    sync_often(&b, 3 * MS);
    const unsigned before = pace_units(&b, PACE_READS);
    pace_stepped(&b, PACE_READS, 50 * US);
    assert_int_equal(pace_units(&b, PACE_READS), before);
}

static void the_usual_time_follows_the_disk(void **state)
{
    struct pace_budget b = {0};
    sync_often(&b, 150 * US);
    pace_synced(&b, SECOND, (struct pace_sync){SECOND, 300, true});
    assert_false(pace_is_slow(&b));
    sync_often(&b, 3 * MS);
    assert_true(pace_is_slow(&b));
    sync_often(&b, 150 * US);
    assert_false(pace_is_slow(&b));
}

/* The WAL's call ends when `ends_ns` have passed, and `next_call` follows at once. */
static _Atomic int64_t wal_call;
static int64_t next_call;
static uint64_t paused_ns, ends_ns;

static void pause_beside_the_wal(uint64_t ns)
{
    paused_ns += ns;
    if (paused_ns >= ends_ns) atomic_store(&wal_call, next_call);
}

static uint64_t waits_ns(int64_t call, uint64_t left_ns, int64_t next)
{
    struct pace_budget b = {0};
    sync_often(&b, 8 * MS);
    atomic_store(&wal_call, call);
    next_call = next;
    ends_ns = left_ns;
    paused_ns = 0;
    pace_let_finish(&b, &wal_call, pause_beside_the_wal);
    return paused_ns;
}

static void a_job_lets_one_call_of_the_wal_finish(void **state)
{
    assert_int_equal(waits_ns(0, 0, 0), 0);
    assert_int_equal(waits_ns(1, 5 * MS, 0), 5 * MS);
    assert_int_equal(waits_ns(1, 5 * MS, 2), 5 * MS);
}

static void a_job_goes_on_beside_a_hung_wal(void **state)
{
    assert_int_equal(waits_ns(1, UINT64_MAX, 0), 16 * MS);
}

static uint64_t pause_at(uint64_t now_ns, uint64_t queued_ns, bool is_urgent)
{
    struct pace_budget b = {0};
    sync_often(&b, 150 * US);
    return pace_compaction_pause_ns(&b, now_ns, (struct pace_portion){queued_ns, is_urgent});
}

static void a_compaction_pauses_by_its_wait_for_a_processor(void **state)
{
    assert_int_equal(pause_at(SECOND, 0, false), 0);
    assert_int_equal(pause_at(SECOND, 5 * MS, false), 20 * MS);
    assert_int_equal(pause_at(SECOND, 60 * SECOND, false), 200 * MS);
}

static void a_compaction_hurries_if_it_is_urgent_or_nobody_writes(void **state)
{
    assert_int_equal(pause_at(SECOND, 5 * MS, true), 0);
    assert_int_equal(pause_at(4 * SECOND, 5 * MS, false), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_fast_disk_is_yielded_only_after_a_late_sync),
        cmocka_unit_test(a_bulk_load_yields_only_if_small_syncs_are_slow),
        cmocka_unit_test(a_slow_disk_is_yielded_at_once_if_the_wal_is_on_it),
        cmocka_unit_test(nothing_yields_to_a_wal_on_another_disk),
        cmocka_unit_test(nothing_yields_while_no_entry_commits),
        cmocka_unit_test(steps_take_about_two_usual_syncs_for_ever),
        cmocka_unit_test(steps_stay_within_their_bounds),
        cmocka_unit_test(reads_from_the_cache_teach_nothing),
        cmocka_unit_test(the_usual_time_follows_the_disk),
        cmocka_unit_test(a_job_lets_one_call_of_the_wal_finish),
        cmocka_unit_test(a_job_goes_on_beside_a_hung_wal),
        cmocka_unit_test(a_compaction_pauses_by_its_wait_for_a_processor),
        cmocka_unit_test(a_compaction_hurries_if_it_is_urgent_or_nobody_writes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
