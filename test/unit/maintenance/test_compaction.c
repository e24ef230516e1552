/* When history is compacted without being asked, by time and by revision. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "maintenance/compaction.h"
#include "test_heap.h"

#define SECOND INT64_C(1000000000)
#define HOUR   (3600 * SECOND)

/* Looks `count` times, an interval apart; gives the last revision that was to be compacted at. */
static int64_t looks(struct maintenance_compaction *a, int64_t *now, int64_t *rev, int count,
                     int *compacted)
{
    int64_t last = 0;
    *compacted = 0;
    for (int i = 0; i < count; i++) {
        *now += a->interval_ns;
        *rev += 10;
        int64_t at = maintenance_compaction_check(a, *rev, *now);
        if (at > 0) {
            maintenance_compaction_done(a, at, *now);
            last = at;
            (*compacted)++;
        }
        assert_int_equal(maintenance_compaction_note(a, *rev), 0);
    }
    return last;
}

static void a_period_keeps_what_is_younger(void **state)
{
    (void)state;
    struct test_heap heap;
    struct maintenance_compaction a;
    int64_t now = 0;
    int64_t rev = 1;
    int n = 0;
    test_heap_init(&heap);
    maintenance_compaction_init(&a, &heap.alloc, MAINTENANCE_PERIODIC, 5 * SECOND, now);
    assert_int_equal(a.interval_ns, SECOND / 2);
    assert_int_equal(maintenance_compaction_note(&a, rev), 0);
    assert_int_equal(looks(&a, &now, &rev, 9, &n), 0);   /* history is not long enough yet */
    assert_int_equal(looks(&a, &now, &rev, 1, &n), 1);   /* as it was at the start */
    assert_int_equal(looks(&a, &now, &rev, 10, &n), 91); /* noted 5.5 s before */
    assert_int_equal(n, 1);
    maintenance_compaction_deinit(&a);
    test_heap_check_empty(&heap);
}

static void a_long_period_compacts_each_hour(void **state)
{
    (void)state;
    struct test_heap heap;
    struct maintenance_compaction a;
    int64_t now = 0;
    int64_t rev = 1;
    int n = 0;
    test_heap_init(&heap);
    maintenance_compaction_init(&a, &heap.alloc, MAINTENANCE_PERIODIC, 24 * HOUR, now);
    assert_int_equal(maintenance_compaction_note(&a, rev), 0);
    (void)looks(&a, &now, &rev, 239, &n);
    assert_int_equal(n, 0);
    int64_t at = looks(&a, &now, &rev, 241, &n); /* the second day */
    assert_int_equal(n, 25);
    assert_true(rev - at >= 240 * 10); /* a day's revisions are left */
    assert_true(rev - at <= 251 * 10);
    assert_true(a.revs.len / sizeof(int64_t) <= 2 * (a.keep + 1)); /* what is old is forgotten */
    maintenance_compaction_deinit(&a);
    test_heap_check_empty(&heap);
}

static void what_failed_is_tried_again_soon(void **state)
{
    (void)state;
    struct test_heap heap;
    struct maintenance_compaction a;
    int64_t now = 10 * SECOND;
    test_heap_init(&heap);
    maintenance_compaction_init(&a, &heap.alloc, MAINTENANCE_PERIODIC, 10 * SECOND, 0);
    assert_int_equal(maintenance_compaction_note(&a, 5), 0);
    assert_int_equal(maintenance_compaction_check(&a, 9, now), 5);
    assert_int_equal(maintenance_compaction_check(&a, 9, now + a.interval_ns),
                     5); /* nobody said it is done */
    maintenance_compaction_done(&a, 5, now);
    assert_int_equal(maintenance_compaction_check(&a, 9, now + 100 * SECOND),
                     0); /* nothing has come since */
    maintenance_compaction_deinit(&a);
    test_heap_check_empty(&heap);
}

static void by_revision_the_newest_stay(void **state)
{
    (void)state;
    struct test_heap heap;
    struct maintenance_compaction a;
    test_heap_init(&heap);
    maintenance_compaction_init(&a, &heap.alloc, MAINTENANCE_REVISION, 100, 0);
    assert_int_equal(a.interval_ns, 300 * SECOND);
    assert_int_equal(maintenance_compaction_check(&a, 100, 1), 0);
    assert_int_equal(maintenance_compaction_check(&a, 150, 2), 50);
    maintenance_compaction_done(&a, 50, 2);
    assert_int_equal(maintenance_compaction_check(&a, 150, 3), 0);
    assert_int_equal(maintenance_compaction_check(&a, 151, 4), 51);
    maintenance_compaction_deinit(&a);
    test_heap_check_empty(&heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_period_keeps_what_is_younger),
        cmocka_unit_test(a_long_period_compacts_each_hour),
        cmocka_unit_test(what_failed_is_tried_again_soon),
        cmocka_unit_test(by_revision_the_newest_stay),
    };
    return cmocka_run_group_tests_name("maintenance: compaction", tests, NULL, NULL);
}
