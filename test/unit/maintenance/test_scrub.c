/* The schedule of the scrubber. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "maintenance/scrub.h"

#define SECOND INT64_C(1000000000)
#define HOUR   (3600 * SECOND)
#define DAY    (24 * HOUR)

static const struct maintenance_scrub_past NEVER = {.age_ns = -1};

/* Runs the slices from `first` on of a pass that has `count`. Returns the time at its end. */
static int64_t run(struct maintenance_scrub *p, int64_t first, int64_t count, int64_t took_ns)
{
    int64_t now_ns = 0;
    for (int64_t i = first; i < count; i++) {
        assert_int_equal(maintenance_scrub_begin(p, p->due_ns), i == 0);
        now_ns = p->due_ns + took_ns;
        maintenance_scrub_sliced(p, (uint32_t)((i + 1) * MAINTENANCE_SCRUB_WHOLE / count), took_ns,
                                 now_ns);
    }
    return now_ns;
}

static void a_large_store_takes_the_interval(void **state)
{
    struct maintenance_scrub p;
    maintenance_scrub_init(&p, DAY, NEVER, 0);
    assert_int_equal(p.due_ns, 60 * SECOND);
    assert_in_range(run(&p, 0, 40000, SECOND / 1000), DAY, DAY + 60 * SECOND);
    assert_int_equal(p.due_ns, DAY + 60 * SECOND);
}

static void a_small_store_is_done_sooner_and_then_waits(void **state)
{
    struct maintenance_scrub p;
    maintenance_scrub_init(&p, DAY, NEVER, 0);
    assert_int_equal(run(&p, 0, 4, 0), 90 * SECOND);
    assert_int_equal(p.due_ns, DAY + 60 * SECOND);
}

static void a_restart_neither_repeats_a_pass_nor_delays_the_next(void **state)
{
    struct maintenance_scrub p;
    maintenance_scrub_init(&p, DAY, (struct maintenance_scrub_past){.age_ns = 20 * HOUR}, 0);
    assert_int_equal(p.due_ns, 4 * HOUR);
}

static void a_late_pass_catches_up_and_leaves_the_disk_mostly_idle(void **state)
{
    struct maintenance_scrub p;
    maintenance_scrub_init(&p, DAY, (struct maintenance_scrub_past){9 * DAY, true}, 0);
    assert_int_equal(run(&p, 10, 111, SECOND), (60 + 100 * 10 + 1) * SECOND);
}

/* Returns the number of saves in a pass of an hour, with a slice every ten seconds. */
static int saves_of_pass(uint64_t writes_per_slice, bool damage)
{
    enum { SLICES = 360 };
    struct maintenance_scrub p;
    int saves = 0;
    maintenance_scrub_init(&p, HOUR, NEVER, 0);
    for (uint64_t i = 1; i <= SLICES; i++) {
        const int64_t now_ns = p.due_ns;
        (void)maintenance_scrub_begin(&p, now_ns);
        maintenance_scrub_sliced(&p, (uint32_t)(i * MAINTENANCE_SCRUB_WHOLE / SLICES), 0, now_ns);
        const bool saved = maintenance_scrub_saves(&p, 7 + i * writes_per_slice, damage, now_ns);
        if (i == SLICES) assert_int_equal(saved, saves > 0);
        saves += saved;
    }
    return saves;
}

static void the_place_is_saved_rarely_and_only_after_writes_or_damage(void **state)
{
    assert_int_equal(saves_of_pass(0, false), 0);
    assert_in_range(saves_of_pass(1, false), 10, 20);
    assert_in_range(saves_of_pass(0, true), 10, 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_large_store_takes_the_interval),
        cmocka_unit_test(a_small_store_is_done_sooner_and_then_waits),
        cmocka_unit_test(a_restart_neither_repeats_a_pass_nor_delays_the_next),
        cmocka_unit_test(the_place_is_saved_rarely_and_only_after_writes_or_damage),
        cmocka_unit_test(a_late_pass_catches_up_and_leaves_the_disk_mostly_idle)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
