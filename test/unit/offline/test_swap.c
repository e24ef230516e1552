/* Exchanging a member's files, with a power loss or an error at every step. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/err.h"
#include "offline/install/swap.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "simdisk.h"

#define ROOT "/no-such-disk/data"

struct layout {
    const char *wal_dir;
    storage_fixed_fn is_fixed;
};

struct file {
    bool in_wal;
    const char *name;
};

/* The first FILES_IN_BOTH exist in the old and in the new member. */
static const struct file FILES[] = {
    {false, "db"}, {true, "0-0.wal"}, {true, "1-9.wal"}, {false, "9.snap"}};
enum { FILES_IN_BOTH = 2, FILE_COUNT = sizeof FILES / sizeof *FILES };

static struct offline_swap swap_on(struct simdisk *d, const struct layout *l)
{
    const struct snap_opts o = {.disk = simdisk_face(d), .alloc = &os_heap};
    struct offline_swap s;
    assert_int_equal(offline_swap_init(&s, &o, ROOT, l->wal_dir, l->is_fixed, NULL), 0);
    return s;
}

/* A negative generation stands for the files that are in place. */
static struct wal_path path_of(const struct offline_swap *s, size_t file, int generation)
{
    const enum offline_place place = FILES[file].in_wal ? s->wal : OFFLINE_SNAP;
    const struct wal_path dir = generation < 0 ? s->dir[place]
                                               : offline_swap_path(s, place, (unsigned)generation);
    struct wal_path path;
    assert_int_equal(wal_fs_join(dir.text, FILES[file].name, &path, NULL), 0);
    return path;
}

static bool holds(struct simdisk *d, const struct offline_swap *s, int generation, const char *age)
{
    const size_t count = strcmp(age, "old") == 0 ? FILE_COUNT : FILES_IN_BOTH;
    bool all = true;
    for (size_t i = 0; i < FILE_COUNT && all; i++) {
        const struct wal_path path = path_of(s, i, generation);
        all = simdisk_exists(d, path.text) == (i < count);
        if (!all || i >= count) continue;
        size_t len = 0;
        uint8_t *content = simdisk_get_file(d, path.text, &len);
        all = bytes_eq(bytes_of(content, len), bytes_str(age));
        free(content);
    }
    return all;
}

static struct simdisk *old_member(const struct layout *l)
{
    struct simdisk *d = simdisk_new();
    const struct offline_swap s = swap_on(d, l);
    for (size_t i = 0; i < FILE_COUNT; i++)
        simdisk_put_file(d, path_of(&s, i, -1).text, bytes_str("old"));
    return d;
}

/* The steps of offline_install(). */
static int install(struct simdisk *d, const struct layout *l)
{
    const struct offline_swap s = swap_on(d, l);
    struct errmsg em = {""};
    unsigned from = 0;
    int rc = offline_swap_mark(&s, &em);
    if (rc == 0) rc = offline_swap_resume(&s, &from, &em);
    if (rc == 0 && !holds(d, &s, -1, "new")) {
        rc = offline_swap_stage(&s, &em);
        for (size_t i = 0; i < FILES_IN_BOTH && rc == 0; i++)
            rc = file_write_atomic(s.disk, path_of(&s, i, OFFLINE_STAGED).text, bytes_str("new"),
                                   0600, &em);
        if (rc == 0) rc = offline_swap_run(&s, OFFLINE_STAGED, &em);
    }
    offline_swap_clean(&s, true);
    return rc;
}

static void expect_safe_and_finished_by_a_repeat(struct simdisk *d, const struct layout *l)
{
    const struct offline_swap s = swap_on(d, l);
    assert_true(datadir_check_restored(&s.paths, s.disk, NULL) < 0 || holds(d, &s, -1, "old") ||
                holds(d, &s, -1, "new"));
    assert_true(install(d, l) >= 0);
    assert_true(holds(d, &s, -1, "new"));
    unsigned last = 0;
    assert_int_equal(offline_swap_last(&s, &last, NULL), 0);
    assert_true(holds(d, &s, (int)last, "old"));
    assert_false(simdisk_exists(d, s.marker.text));
}

static void a_power_loss_leaves_old_new_or_no_start(void **state)
{
    const struct layout *l = *state;
    struct simdisk *d = old_member(l);
    assert_int_equal(install(d, l), 0);
    const size_t count = simdisk_op_count(d);
    for (size_t prefix = 0; prefix <= count; prefix++) {
        for (enum simdisk_loss loss = SIMDISK_KEPT; loss <= SIMDISK_TORN; loss++) {
            struct simdisk *image = simdisk_crash(d, prefix, loss, prefix);
            const struct offline_swap s = swap_on(image, l);
            assert_true(prefix < count || holds(image, &s, -1, "new"));
            expect_safe_and_finished_by_a_repeat(image, l);
            simdisk_free(image);
        }
    }
    simdisk_free(d);
}

static void an_error_does_too(void **state)
{
    const struct layout *l = *state;
    bool struck = true;
    for (size_t nth = 1; struck; nth++) {
        struct simdisk *d = old_member(l);
        simdisk_set_fault(d, (struct simdisk_fault){.nth = nth, .rc = E_IO});
        (void)install(d, l);
        struck = simdisk_fault_count(d) > 0;
        simdisk_set_fault(d, (struct simdisk_fault){.nth = 0});
        expect_safe_and_finished_by_a_repeat(d, l);
        simdisk_free(d);
    }
}

static int list_all_but_the_root(void *arg, const char *path, disk_list_fn fn, void *fn_arg)
{
    return strcmp(path, ROOT) == 0 ? E_IO : simdisk_face(arg)->list(arg, path, fn, fn_arg);
}

static void a_failed_listing_costs_no_earlier_generation(void **state)
{
    const struct layout *l = *state;
    struct simdisk *d = old_member(l);
    assert_int_equal(install(d, l), 0);
    struct offline_swap s = swap_on(d, l);
    struct disk disk = *s.disk;
    disk.list = list_all_but_the_root;
    s.disk = &disk;
    assert_int_equal(offline_swap_mark(&s, NULL), 0);
    assert_int_equal(offline_swap_stage(&s, NULL), 0);
    assert_int_equal(offline_swap_run(&s, OFFLINE_STAGED, NULL), E_IO);
    assert_true(holds(d, &s, 1, "old"));
    assert_true(holds(d, &s, -1, "new"));
    simdisk_free(d);
}

static void a_journal_may_have_more_lines_but_no_higher_format(void **state)
{
    struct simdisk *d = old_member(*state);
    const struct offline_swap s = swap_on(d, *state);
    struct wal_path journal;
    struct errmsg em = {""};
    unsigned from = 0;
    assert_int_equal(offline_swap_mark(&s, NULL), 0);
    assert_int_equal(offline_swap_stage(&s, NULL), 0);
    assert_int_equal(wal_fs_join(s.marker.text, "journal", &journal, NULL), 0);
    assert_int_equal(s.disk->unlink(s.disk->arg, s.paths.db), 0); /* as after the first move */
    simdisk_put_file(d, journal.text, bytes_str("format 2\n1 0 1 member/wal"));
    assert_int_equal(offline_swap_resume(&s, &from, &em), E_UNSUPPORTED);
    assert_non_null(strstr(em.text, "journal has format 2"));
    offline_swap_clean(&s, true);
    assert_true(simdisk_exists(d, journal.text) && simdisk_exists(d, path_of(&s, 1, -1).text));
    simdisk_put_file(d, journal.text, bytes_str("1 0 1 member/wal\na later field\n"));
    assert_int_equal(offline_swap_resume(&s, &from, &em), 1);
    assert_true(simdisk_exists(d, path_of(&s, 1, 1).text));
    simdisk_free(d);
}

static bool all_are_fixed(const char *path)
{
    return true;
}

int main(void)
{
    struct layout plain = {"", NULL};
    struct layout wal_dir = {"/no-such-disk/wal", NULL};
    struct layout mounts = {"", all_are_fixed};
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_prestate(a_power_loss_leaves_old_new_or_no_start, &plain),
        cmocka_unit_test_prestate(a_power_loss_leaves_old_new_or_no_start, &wal_dir),
        cmocka_unit_test_prestate(a_power_loss_leaves_old_new_or_no_start, &mounts),
        cmocka_unit_test_prestate(an_error_does_too, &wal_dir),
        cmocka_unit_test_prestate(a_journal_may_have_more_lines_but_no_higher_format, &plain),
        cmocka_unit_test_prestate(a_failed_listing_costs_no_earlier_generation, &plain),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
