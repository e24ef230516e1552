/* Times as users write them, and the index that a time stands for in an archive. */
#include "sample.h"

#include "backup/clock.h"
#include "backup/cut.h"
#include "backup/witness.h"
#include "simdisk.h"

static struct simdisk *disk;
static struct backup_dir archive;
static struct backup_witness witness;
static struct backup_pass pass;

static int set_up(void **state)
{
    witness = (struct backup_witness){0};
    pass = (struct backup_pass){.mono_ms = 77000};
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

static void expect_cut(int64_t time_ms, uint64_t index, int64_t complete_ms, bool at_end)
{
    struct backup_cut cut;
    assert_int_equal(backup_cut_find(&archive, time_ms, &cut, NULL), 0);
    assert_int_equal(cut.index, index);
    assert_int_equal(cut.complete_ms, complete_ms);
    assert_int_equal(cut.at_end, at_end);
}

static void a_cut_has_what_was_seen_by_then_and_states_its_precision(void **state)
{
    struct backup_cut cut;
    struct errmsg em = {""};
    saw("1.wal", (struct backup_sighting){0, 1000, 1, 5});
    saw("2.wal", (struct backup_sighting){4900, 5000, 6, 8});
    assert_int_equal(backup_cut_find(&archive, 999, &cut, &em), E_NOTFOUND);
    expect_cut(3000, 5, 3000, false);
    expect_cut(4999, 5, 4900, false);
    expect_cut(5000, 8, 4900, true);
}

static void entries_that_were_replaced_later_are_left_out(void **state)
{
    saw("1.wal", (struct backup_sighting){900, 1000, 1, 5});
    saw("1.wal", (struct backup_sighting){1900, 2000, 6, 6});
    saw("2.wal", (struct backup_sighting){2900, 3000, 4, 9});
    expect_cut(1500, 3, 1500, false);
}

static void a_clock_that_goes_back_adds_nothing(void **state)
{
    saw("1.wal", (struct backup_sighting){900, 1000, 1, 5});
    saw("1.wal", (struct backup_sighting){2900, 3000, 6, 6});
    saw("1.wal", (struct backup_sighting){2950, 1200, 7, 9});
    expect_cut(2000, 5, 0, false);
}

static void a_lost_record_makes_the_cut_earlier(void **state)
{
    saw("1.wal", (struct backup_sighting){900, 1000, 1, 5});
    simdisk_put_file(disk, "a/times/2.wal.times",
                     bytes_str("one record that is damaged, and part"));
    saw("2.wal", (struct backup_sighting){2900, 3000, 8, 9});
    expect_cut(2500, 5, 900, false);
    expect_cut(3000, 9, 2900, true);
}

/* --- a following archiver: a pass every 100 ms ------------------------------------------------ */

enum member { IDLE, WRITING, UNCOMMITTED, CUT_OFF, DOWN, UPSTREAM };

static void follow(enum member member, int64_t for_ms)
{
    for (int64_t ms = 0; ms < for_ms; ms += 100) {
        struct backup_check checks[BACKUP_WITNESS_CHECKS_MAX];
        pass.mono_before_ms = pass.mono_ms += 100;
        pass.wall_ms += 100;
        if (member == WRITING || member == UNCOMMITTED || pass.last == 0) {
            pass.last++;
            saw("1.wal",
                (struct backup_sighting){pass.wall_ms - 100, pass.wall_ms, pass.last, pass.last});
        }
        if (member != UNCOMMITTED) pass.commit = pass.last;
        if (member < CUT_OFF) pass.beat = (struct pulse_beat){pass.mono_ms - 10, pass.last, 0};
        pass.interval_ms = member < DOWN ? 100 : 0;
        pass.locked = member != DOWN;
        const size_t count = backup_witness_pass(&witness, &pass, checks);
        for (size_t i = 0; i < count; i++)
            assert_int_equal(backup_times_check(&archive, "1.wal", checks[i], NULL), 0);
    }
}

static void expect_verdict(int64_t time_ms, enum backup_verdict verdict, uint64_t lower,
                           uint64_t upper)
{
    struct backup_cut cut;
    assert_int_equal(backup_cut_find(&archive, time_ms, &cut, NULL), 0);
    assert_int_equal(cut.verdict, verdict);
    assert_int_equal(cut.index, lower);
    assert_int_equal(cut.upper_index, upper);
}

static void a_current_member_is_complete_and_its_idle_times_do_not_grow(void **state)
{
    struct disk_stat st;
    follow(IDLE, 60000);
    assert_int_equal(archive.disk->stat(archive.disk->arg, "a/times/1.wal.times", &st), 0);
    assert_int_equal(st.size_bytes, 4 * 32);
    follow(WRITING, 1000);
    expect_cut(30000, 1, 30000, false);
    expect_cut(60550, 6, 60490, false);
    expect_verdict(60550, BACKUP_CUT_CURRENT, 6, 7);
    expect_verdict(61000, BACKUP_CUT_GAP, 11, 0);
}

static void an_absence_is_a_gap_if_entries_came_after_it(void **state)
{
    follow(IDLE, 1000);
    follow(CUT_OFF, 2000);
    follow(WRITING, 1000);
    follow(DOWN, 200);
    follow(WRITING, 800);
    follow(DOWN, 5000);
    follow(IDLE, 100);
    expect_verdict(2000, BACKUP_CUT_GAP, 1, 2);
    expect_verdict(4150, BACKUP_CUT_GAP, 11, 12);
    expect_verdict(7000, BACKUP_CUT_CURRENT, 19, 19);
}

static void a_beat_counts_once_the_archive_has_committed_its_index(void **state)
{
    follow(IDLE, 1000);
    follow(UNCOMMITTED, 300);
    expect_verdict(1150, BACKUP_CUT_GAP, 2, 0);
    follow(IDLE, 100);
    expect_verdict(1150, BACKUP_CUT_CURRENT, 2, 4);
}

static void a_silent_member_is_trusted_only_while_it_runs(void **state)
{
    follow(UPSTREAM, 1000);
    follow(DOWN, 1000);
    follow(UPSTREAM, 1000);
    expect_verdict(500, BACKUP_CUT_SILENT, 1, 0);
    expect_verdict(1500, BACKUP_CUT_GAP, 1, 0);
    follow(CUT_OFF, 1000);
    follow(UPSTREAM, 1000); /* as one of ours looks while it starts */
    expect_verdict(4500, BACKUP_CUT_GAP, 1, 0);
}

static void only_a_time_that_the_clock_showed_twice_is_open(void **state)
{
    follow(IDLE, 5000);
    pass.wall_ms = 3000;
    follow(WRITING, 500);
    follow(IDLE, 5000);
    expect_verdict(2000, BACKUP_CUT_CURRENT, 1, 1);
    expect_verdict(4000, BACKUP_CUT_CLOCK, 1, 6);
    expect_verdict(6000, BACKUP_CUT_CURRENT, 6, 6);
}

static void a_time_is_in_whole_milliseconds_from_1970_on(void **state)
{
    int64_t ms = 0;
    assert_int_equal(backup_time_parse(bytes_str("2026-03-01T12:30:00.2509Z"), &ms), 0);
    assert_string_equal(backup_time_text(ms).text, "2026-03-01T12:30:00.250Z");
    assert_int_equal(backup_time_parse(bytes_str("1969-12-31T00:00:00Z"), &ms), E_INVAL);
}

#define ON_DISK(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_DISK(a_cut_has_what_was_seen_by_then_and_states_its_precision),
        ON_DISK(entries_that_were_replaced_later_are_left_out),
        ON_DISK(a_clock_that_goes_back_adds_nothing),
        ON_DISK(a_lost_record_makes_the_cut_earlier),
        ON_DISK(a_current_member_is_complete_and_its_idle_times_do_not_grow),
        ON_DISK(an_absence_is_a_gap_if_entries_came_after_it),
        ON_DISK(a_beat_counts_once_the_archive_has_committed_its_index),
        ON_DISK(a_silent_member_is_trusted_only_while_it_runs),
        ON_DISK(only_a_time_that_the_clock_showed_twice_is_open),
        cmocka_unit_test(a_time_is_in_whole_milliseconds_from_1970_on),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
