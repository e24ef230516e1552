/* Markers, and the contents of those that hold a member's lineage and its divergence. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka wants these before it. */
#include <cmocka.h>

#include "base/err.h"
#include "simdisk.h"
#include "snap/marker.h"
#include "snap/marks.h"

static int setup(void **state)
{
    *state = simdisk_new();
    const struct disk *d = simdisk_face(*state);
    return d->mkdir(d->arg, "m", 0700) < 0 ? -1 : d->sync_dir(d->arg, ".");
}

static int teardown(void **state)
{
    simdisk_free(*state);
    return 0;
}

static void both_are_written_and_removed(void **state)
{
    const struct disk *d = simdisk_face(*state);
    assert_int_equal(snap_lineage_write(d, "m", (struct snap_lineage){UINT64_MAX, 2}, NULL), 0);
    assert_int_equal(snap_lineage_read(d, "m").origin, UINT64_MAX);
    assert_int_equal(snap_lineage_read(d, "m").branch, 2);
    assert_int_equal(snap_lineage_write(d, "m", (struct snap_lineage){0, 0}, NULL), 0);
    assert_false(simdisk_exists(*state, "m/history"));
    for (int mark = SNAP_DIVERGED_REFOUNDED; mark >= 0; mark--) {
        assert_int_equal(snap_divergence_write(d, "m", (enum snap_divergence)mark, NULL), 0);
        assert_int_equal(snap_divergence_read(d, "m"), mark);
    }
}

static void damage_gives_no_lineage_and_lifts_no_mark(void **state)
{
    static const char *const lines[] = {"", "1 2", "0000000000000001 0000000000000002 00000000\n"};
    const struct disk *d = simdisk_face(*state);
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        simdisk_put_file(*state, "m/history", bytes_str(lines[i]));
        simdisk_put_file(*state, "m/diverged", bytes_str(lines[i]));
        assert_int_equal(snap_lineage_read(d, "m").origin, 0);
        assert_int_equal(snap_divergence_read(d, "m"), SNAP_DIVERGED_DATA);
    }
}

static void a_power_loss_leaves_the_old_mark_or_the_new(void **state)
{
    const struct disk *d = simdisk_face(*state);
    assert_int_equal(snap_divergence_write(d, "m", SNAP_DIVERGED_LINEAGE, NULL), 0);
    const size_t end = simdisk_op_count(*state);
    for (size_t at = 0; at <= end; at++) {
        struct simdisk *left = simdisk_crash(*state, at, SIMDISK_TORN, at);
        const enum snap_divergence mark = snap_divergence_read(simdisk_face(left), "m");
        assert_true(mark == SNAP_DIVERGED_LINEAGE || (mark == SNAP_NOT_DIVERGED && at < end));
        simdisk_free(left);
    }
}

static void write_all(const struct disk *d)
{
    for (enum snap_marker m = 0; m < SNAP_MARKERS; m++)
        assert_int_equal(snap_marker_write(d, "m", m, bytes_str("old"), NULL), 0);
}

static void a_failed_write_leaves_a_whole_marker(void **state)
{
    const struct disk *d = simdisk_face(*state);
    write_all(d);
    for (enum snap_marker m = 0; m < SNAP_MARKERS; m++) {
        int rc = E_IO;
        for (size_t nth = 1; rc < 0; nth++) {
            char text[8] = "";
            simdisk_set_fault(*state, (struct simdisk_fault){nth, E_IO, .half = true});
            rc = snap_marker_write(d, "m", m, bytes_str("new"), NULL);
            assert_int_equal(snap_marker_read(d, "m", m, text, sizeof text, NULL), 3);
            assert_true(strcmp(text, "new") == 0 || (rc < 0 && strcmp(text, "old") == 0));
        }
    }
}

static bool is_hint(enum snap_marker m)
{
    return m == SNAP_MARKER_LOG_FLOOR || m == SNAP_MARKER_SCRUB || m == SNAP_MARKER_COMPACTION;
}

static void only_hints_are_overwritten_on_a_full_disk(void **state)
{
    const struct disk *d = simdisk_face(*state);
    write_all(d);
    for (enum snap_marker m = 0; m < SNAP_MARKERS; m++) {
        const bool hint = is_hint(m);
        char text[8] = "";
        simdisk_set_fault(*state, (struct simdisk_fault){1, E_NOSPACE, .half = false});
        assert_int_equal(snap_marker_write(d, "m", m, bytes_str("new"), NULL),
                         hint ? 0 : E_NOSPACE);
        assert_int_equal(snap_marker_read(d, "m", m, text, sizeof text, NULL), 3);
        assert_string_equal(text, hint ? "new" : "old");
    }
}

static void only_hints_are_lost_with_the_power(void **state)
{
    for (enum snap_marker m = 0; m < SNAP_MARKERS; m++) {
        char text[8];
        assert_int_equal(snap_marker_write(simdisk_face(*state), "m", m, bytes_str("1"), NULL), 0);
        struct simdisk *left = simdisk_crash(*state, simdisk_op_count(*state), SIMDISK_LOST, 0);
        assert_int_equal(snap_marker_read(simdisk_face(left), "m", m, text, sizeof text, NULL),
                         is_hint(m) ? E_NOENT : 1);
        simdisk_free(left);
    }
}

static void an_event_removes_only_its_markers(void **state)
{
    const struct disk *d = simdisk_face(*state);
    write_all(d);
    assert_int_equal(snap_markers_end(d, "m", SNAP_AT_CONVERSION, NULL), 0);
    struct simdisk *left = simdisk_crash(*state, simdisk_op_count(*state), SIMDISK_LOST, 0);
    assert_false(simdisk_exists(left, "m/log-floor"));
    assert_false(simdisk_exists(left, "m/history"));
    assert_true(simdisk_exists(left, "m/diverged"));
    simdisk_free(left);
    assert_int_equal(snap_markers_end(d, "m", SNAP_AT_NEW_WAL, NULL), 0);
    assert_false(simdisk_exists(*state, "m/diverged"));
    assert_true(simdisk_exists(*state, "m/rejoin"));
}

static void later_lines_are_skipped(void **state)
{
    const struct disk *d = simdisk_face(*state);
    char text[128] = "";
    assert_int_equal(snap_lineage_write(d, "m", (struct snap_lineage){1, 2}, NULL), 0);
    const int len = snap_marker_read(d, "m", SNAP_MARKER_LINEAGE, text, sizeof text, NULL);
    memset(text + len, 'x', sizeof text - 1 - (size_t)len);
    simdisk_put_file(*state, "m/history", bytes_str(text));
    simdisk_put_file(*state, "m/diverged", bytes_str("refounded\nlater\n"));
    assert_int_equal(snap_markers_check(d, "m", NULL), 0);
    assert_int_equal(snap_lineage_read(d, "m").branch, 2);
    assert_int_equal(snap_divergence_read(d, "m"), SNAP_DIVERGED_REFOUNDED);
}

static void a_higher_format_is_refused_unless_the_marker_is_a_hint(void **state)
{
    const struct disk *d = simdisk_face(*state);
    struct errmsg em;
    simdisk_put_file(*state, "m/scrub", bytes_str("format 2\n"));
    assert_int_equal(snap_markers_check(d, "m", &em), 0);
    simdisk_put_file(*state, "m/emptied", bytes_str("format 2\n"));
    assert_int_equal(snap_markers_check(d, "m", &em), E_UNSUPPORTED);
    assert_string_equal(em.text, "m/emptied has format 2; use a later release");
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {T(both_are_written_and_removed),
                                       T(later_lines_are_skipped),
                                       T(a_higher_format_is_refused_unless_the_marker_is_a_hint),
                                       T(a_failed_write_leaves_a_whole_marker),
                                       T(only_hints_are_overwritten_on_a_full_disk),
                                       T(only_hints_are_lost_with_the_power),
                                       T(an_event_removes_only_its_markers),
                                       T(damage_gives_no_lineage_and_lifts_no_mark),
                                       T(a_power_loss_leaves_the_old_mark_or_the_new)};
    return cmocka_run_group_tests_name("marks", tests, NULL, NULL);
}
