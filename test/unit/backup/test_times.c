/* Times as users write them, and the index that a time stands for in an archive. */
#include "sample.h"

#include "backup/clock.h"
#include "backup/times.h"
#include "simdisk.h"

static struct simdisk *disk;
static struct backup_dir archive;

static int set_up(void **state)
{
    disk = simdisk_new();
    archive = (struct backup_dir){simdisk_face(disk), &os_heap, "a"};
    return backup_times_create(&archive, NULL);
}

static int tear_down(void **state)
{
    simdisk_free(disk);
    return 0;
}

static void saw(const char *segment, struct backup_sighting s)
{
    assert_int_equal(backup_times_append(&archive, segment, s, NULL), 0);
}

static void expect_cut(int64_t time_ms, struct backup_cut expected)
{
    struct backup_cut cut;
    assert_int_equal(backup_times_find(&archive, time_ms, &cut, NULL), 0);
    assert_int_equal(cut.index, expected.index);
    assert_int_equal(cut.complete_ms, expected.complete_ms);
    assert_int_equal(cut.at_end, expected.at_end);
}

static void a_cut_has_what_was_seen_by_then_and_states_its_precision(void **state)
{
    struct backup_cut cut;
    struct errmsg em = {""};
    saw("1.wal", (struct backup_sighting){0, 1000, 1, 5});
    saw("2.wal", (struct backup_sighting){4900, 5000, 6, 8});
    assert_int_equal(backup_times_find(&archive, 999, &cut, &em), E_NOTFOUND);
    expect_cut(3000, (struct backup_cut){5, 3000, false});
    expect_cut(4999, (struct backup_cut){5, 4900, false});
    expect_cut(5000, (struct backup_cut){8, 4900, true});
}

static void entries_that_were_replaced_later_are_left_out(void **state)
{
    saw("1.wal", (struct backup_sighting){900, 1000, 1, 5});
    saw("1.wal", (struct backup_sighting){1900, 2000, 6, 6});
    saw("2.wal", (struct backup_sighting){2900, 3000, 4, 9});
    expect_cut(1500, (struct backup_cut){3, 1500, false});
}

static void a_clock_that_goes_back_adds_nothing(void **state)
{
    saw("1.wal", (struct backup_sighting){900, 1000, 1, 5});
    saw("1.wal", (struct backup_sighting){2900, 3000, 6, 6});
    saw("1.wal", (struct backup_sighting){2950, 1200, 7, 9});
    expect_cut(2000, (struct backup_cut){5, 2000, false});
}

static void a_lost_record_makes_the_cut_earlier(void **state)
{
    saw("1.wal", (struct backup_sighting){900, 1000, 1, 5});
    simdisk_put_file(disk, "a/times/2.wal.times",
                     bytes_str("one record that is damaged, and part"));
    saw("2.wal", (struct backup_sighting){2900, 3000, 8, 9});
    expect_cut(2500, (struct backup_cut){5, 900, false});
    expect_cut(3000, (struct backup_cut){9, 2900, true});
}

static void a_time_needs_a_real_date_and_a_zone(void **state)
{
    static const char *const SAME[] = {"2026-03-01T12:30:00.25Z", "2026-03-01 12:30:00.2509Z",
                                       "2026-03-01T18:00:00,25+05:30",
                                       "2026-03-01 04:30:00.25 -0800"};
    static const char *const WRONG[] = {"",
                                        "2026-03-01",
                                        "2026-03-01T12:30:00",
                                        "2026-02-30T12:30:00Z",
                                        "1969-12-31T00:00:00Z",
                                        "2026-03-01T12:30:00Zx"};
    int64_t ms = 0;
    for (size_t i = 0; i < sizeof SAME / sizeof *SAME; i++) {
        assert_int_equal(backup_time_parse(bytes_str(SAME[i]), &ms), 0);
        assert_string_equal(backup_time_text(ms).text, "2026-03-01T12:30:00.250Z");
    }
    for (size_t i = 0; i < sizeof WRONG / sizeof *WRONG; i++)
        assert_int_equal(backup_time_parse(bytes_str(WRONG[i]), &ms), E_INVAL);
}

#define ON_DISK(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_DISK(a_cut_has_what_was_seen_by_then_and_states_its_precision),
        ON_DISK(entries_that_were_replaced_later_are_left_out),
        ON_DISK(a_clock_that_goes_back_adds_nothing),
        ON_DISK(a_lost_record_makes_the_cut_earlier),
        cmocka_unit_test(a_time_needs_a_real_date_and_a_zone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
