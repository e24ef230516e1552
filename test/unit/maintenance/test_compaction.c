/* When history is compacted without being asked, by time and by revision. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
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
        assert_int_equal(maintenance_compaction_note(a, *rev, *now), 0);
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
    assert_int_equal(maintenance_compaction_note(&a, rev, now), 0);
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
    assert_int_equal(maintenance_compaction_note(&a, rev, now), 0);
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
    assert_int_equal(maintenance_compaction_note(&a, 5, 0), 0);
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

/* --- restarts --------------------------------------------------------------------------------- */

/* A leader that writes one revision a second. Each process has another clock. */
struct member {
    struct test_heap heap;
    struct maintenance_compaction a;
    uint8_t file[4096];
    size_t file_bytes;
    int64_t rev, compacted;
};

static void start(struct member *m, enum maintenance_compaction_mode mode, int64_t retention)
{
    maintenance_compaction_init(&m->a, &m->heap.alloc, mode, retention, 0);
    if (maintenance_compaction_resume(&m->a, bytes_of(m->file, m->file_bytes), m->rev, 0) < 0)
        assert_int_equal(maintenance_compaction_note(&m->a, m->rev, 0), 0);
}

static void run_and_die(struct member *m, int64_t seconds, int64_t kept)
{
    for (int64_t now = SECOND; now <= seconds * SECOND; now += SECOND) {
        m->rev++;
        if (now - m->a.noted_ns >= m->a.interval_ns) {
            const int64_t at = maintenance_compaction_check(&m->a, m->rev, now);
            if (at > 0) maintenance_compaction_done(&m->a, m->compacted = at, now);
            assert_true(at == 0 || m->rev - at >= kept);
            assert_int_equal(maintenance_compaction_note(&m->a, m->rev, now), 0);
        }
        if (!maintenance_compaction_save_due(&m->a, m->rev, now)) continue;
        assert_true(maintenance_compaction_save(&m->a, m->rev, now));
        m->file_bytes = m->a.saved.len;
        assert_true(m->file_bytes <= maintenance_compaction_saved_bytes_max(&m->a));
        memcpy(m->file, m->a.saved.data, m->file_bytes);
    }
    maintenance_compaction_deinit(&m->a);
}

static void restarts_neither_stop_compaction_nor_shorten_the_history(void **state)
{
    static const int64_t LIVES_S[] = {25, 200, 3000};
    for (size_t i = 0; i < 2 * sizeof LIVES_S / sizeof *LIVES_S; i++) {
        struct member m = {.rev = 1};
        test_heap_init(&m.heap);
        while (m.rev < 24 * 3600) {
            start(&m, i % 2 ? MAINTENANCE_REVISION : MAINTENANCE_PERIODIC, i % 2 ? 3600 : HOUR);
            run_and_die(&m, LIVES_S[i / 2], 3600);
        }
        assert_true(m.rev - m.compacted < 3 * 3600);
        test_heap_check_empty(&m.heap);
    }
}

/* Returns the number of saves in that hour of a member's life. */
static int saves_in_hour(struct member *m, int64_t hour, int64_t writes_per_s)
{
    int saves = 0;
    for (int64_t now = hour * HOUR; now < (hour + 1) * HOUR; now += SECOND) {
        m->rev += writes_per_s;
        if (maintenance_compaction_save_due(&m->a, m->rev, now))
            saves += maintenance_compaction_save(&m->a, m->rev, now);
    }
    return saves;
}

static void saves_become_rare_and_end_with_the_writes(void **state)
{
    struct member m = {.rev = 50};
    test_heap_init(&m.heap);
    start(&m, MAINTENANCE_PERIODIC, HOUR);
    assert_int_equal(saves_in_hour(&m, 0, 0), 2);
    assert_int_equal(saves_in_hour(&m, 1, 1), 10);
    assert_int_equal(saves_in_hour(&m, 2, 0), 1);
    assert_int_equal(saves_in_hour(&m, 3, 0), 0);
    maintenance_compaction_deinit(&m.a);
    test_heap_check_empty(&m.heap);
}

static int resume(struct member *m, int64_t retention, size_t bytes, int64_t rev)
{
    maintenance_compaction_init(&m->a, &m->heap.alloc, MAINTENANCE_PERIODIC, retention, 0);
    const int rc = maintenance_compaction_resume(&m->a, bytes_of(m->file, bytes), rev, 0);
    m->compacted = maintenance_compaction_check(&m->a, rev, 10 * HOUR);
    maintenance_compaction_deinit(&m->a);
    return rc;
}

static void only_a_whole_schedule_of_the_same_settings_is_resumed(void **state)
{
    struct member m = {.rev = 50};
    test_heap_init(&m.heap);
    start(&m, MAINTENANCE_PERIODIC, HOUR);
    run_and_die(&m, 1000, 3600);
    assert_int_equal(resume(&m, 2 * HOUR, m.file_bytes, m.rev), E_INVAL);
    for (size_t i = 0; i < m.file_bytes; i++) {
        assert_int_equal(resume(&m, HOUR, i, m.rev), E_INVAL);
        m.file[i] ^= 0x80;
        assert_int_equal(resume(&m, HOUR, m.file_bytes, m.rev), E_INVAL);
        m.file[i] ^= 0x80;
    }
    assert_int_equal(resume(&m, HOUR, sizeof m.file, m.rev), 0);
    assert_int_equal(m.compacted, 50);
    assert_int_equal(resume(&m, HOUR, m.file_bytes, 20), 0); /* the store is behind */
    assert_int_equal(m.compacted, 20);
    test_heap_check_empty(&m.heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_period_keeps_what_is_younger),
        cmocka_unit_test(a_long_period_compacts_each_hour),
        cmocka_unit_test(what_failed_is_tried_again_soon),
        cmocka_unit_test(by_revision_the_newest_stay),
        cmocka_unit_test(restarts_neither_stop_compaction_nor_shorten_the_history),
        cmocka_unit_test(saves_become_rare_and_end_with_the_writes),
        cmocka_unit_test(only_a_whole_schedule_of_the_same_settings_is_resumed),
    };
    return cmocka_run_group_tests_name("maintenance: compaction", tests, NULL, NULL);
}
