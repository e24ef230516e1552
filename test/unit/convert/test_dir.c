/* Whole data directories: there and back, after a cut at any point, after any failed step, with users that cannot move. */
#include "fixture.h"

#include "bbolt/bbolt_write.h"

#define GOLDEN_DIR "golden/datadir/v37-auth"

static void unpack_or_skip(struct world *w, const char *dir)
{
    char path[SHARED_PATH_BYTES_MAX], name[GOLDEN_PATH_BYTES_MAX];
    world_init(w);
    snprintf(name, sizeof name, "%s/data.tar.xz", dir);
    if (!shared_find(name, path)) {
        world_deinit(w);
        print_message("SKIP: no golden data in $SHARED\n");
        skip();
    }
    golden_unpack(w->disk, dir, "/member/");
}

static bool is_there(struct world *w, const char *name)
{
    char path[DATADIR_PATH_BYTES_MAX];
    snprintf(path, sizeof path, DIR_SNAP "%s", name);
    return simdisk_exists(w->disk, path);
}

static void expect_clean(struct world *w)
{
    assert_false(is_there(w, "db.upstream"));
    assert_false(is_there(w, "db.tmp.convert"));
    assert_false(is_there(w, "db.broken"));
}

static void a_directory_goes_there_and_back(void **state)
{
    (void)state;
    struct world w;
    struct dir_job j;
    struct digest want;
    bool changed = false;
    struct convert_result result;
    unpack_or_skip(&w, GOLDEN_DIR);
    dir_job_init(&j, &w);
    assert_int_equal(digest_of(&w, DIR_DB, CONVERT_BBOLT, &want), 0);
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, &result, &w.em), 0);
    assert_true(changed);
    assert_memory_equal(result.row_count, want.rows, sizeof want.rows);
    expect_digest(&w, DIR_DB, CONVERT_LMDB, &want);
    expect_clean(&w);
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, &result, &w.em), 0);
    assert_false(changed);
    simdisk_put_file(w.disk, DIR_DB "-lock", bytes_str("x"));
    simdisk_put_file(w.disk, "data/member/ballast", bytes_str("x"));
    simdisk_put_file(w.disk, "data/member/history", bytes_str("x"));
    assert_int_equal(convert_dir_to_bbolt(&j.o, &changed, &result, &w.em), 0);
    assert_true(changed);
    expect_digest(&w, DIR_DB, CONVERT_BBOLT, &want);
    expect_clean(&w);
    assert_false(is_there(&w, "db-lock"));
    assert_false(simdisk_exists(w.disk, "data/member/ballast"));
    assert_false(simdisk_exists(w.disk, "data/member/history"));
    assert_int_equal(convert_dir_to_bbolt(&j.o, &changed, &result, &w.em), 0);
    assert_false(changed);
    world_deinit(&w);
}

/* After a power cut at any moment the next call ends with the same store, whole. */
static void a_cut_at_any_moment_loses_nothing(void **state)
{
    (void)state;
    struct world w;
    struct dir_job j;
    struct digest want;
    bool changed = false;
    unpack_or_skip(&w, GOLDEN_DIR);
    dir_job_init(&j, &w);
    assert_int_equal(digest_of(&w, DIR_DB, CONVERT_BBOLT, &want), 0);
    simdisk_settle(w.disk);
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), 0);
    size_t to_lmdb = simdisk_op_count(w.disk);
    assert_int_equal(convert_dir_to_bbolt(&j.o, &changed, NULL, &w.em), 0);
    size_t ops = simdisk_op_count(w.disk);
    assert_true(to_lmdb > 5 && ops > to_lmdb + 3);
    for (size_t prefix = 0; prefix <= ops; prefix++) {
        for (uint64_t seed = 0; seed < 6; seed++) {
            struct world after;
            enum simdisk_loss loss = seed == 0   ? SIMDISK_KEPT
                                     : seed == 1 ? SIMDISK_LOST
                                                 : SIMDISK_TORN;
            memset(&after, 0, sizeof after);
            test_heap_init(&after.heap);
            world_use(&after, simdisk_crash(w.disk, prefix, loss, seed));
            dir_job_init(&j, &after);
            bool back = (prefix + seed) % 2 == 0;
            int rc = back ? convert_dir_to_bbolt(&j.o, &changed, NULL, &after.em)
                          : convert_dir_to_lmdb(&j.o, &changed, NULL, &after.em);
            if (rc != 0) fail_msg("cut after %zu, seed %d: %s", prefix, (int)seed, after.em.text);
            expect_digest(&after, DIR_DB, back ? CONVERT_BBOLT : CONVERT_LMDB, &want);
            if (!back) expect_clean(&after);
            world_deinit(&after);
        }
    }
    world_deinit(&w);
}

/* The n-th step fails: the directory still is the old one or the new one, and the next call gets through. */
static void each_failed_step_can_be_repeated(void **state)
{
    (void)state;
    struct world first;
    struct digest want;
    unpack_or_skip(&first, GOLDEN_DIR);
    assert_int_equal(digest_of(&first, DIR_DB, CONVERT_BBOLT, &want), 0);
    for (int back = 0; back < 2; back++) {
        size_t nth = 1, struck = 1;
        for (; struck > 0; nth++) {
            struct world w;
            struct dir_job j;
            bool changed = false;
            memset(&w, 0, sizeof w);
            test_heap_init(&w.heap);
            world_use(&w, simdisk_copy(first.disk));
            dir_job_init(&j, &w);
            if (back) assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), 0);
            simdisk_set_fault(w.disk, (struct simdisk_fault){.nth = nth, .rc = E_IO, .half = true});
            int rc = back ? convert_dir_to_bbolt(&j.o, &changed, NULL, &w.em)
                          : convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em);
            struck = simdisk_fault_count(w.disk);
            if (struck == 0) assert_int_equal(rc, 0);
            if (rc != 0) assert_true(w.em.text[0] != '\0');
            simdisk_set_fault(w.disk, (struct simdisk_fault){.nth = 0});
            rc = back ? convert_dir_to_bbolt(&j.o, &changed, NULL, &w.em)
                      : convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em);
            if (rc != 0) fail_msg("again after step %zu: %s", nth, w.em.text);
            expect_digest(&w, DIR_DB, back ? CONVERT_BBOLT : CONVERT_LMDB, &want);
            expect_clean(&w);
            world_deinit(&w);
        }
        assert_true(nth > 5);
    }
    world_deinit(&first);
}

static void what_lies_about_is_judged_by_its_mark(void **state)
{
    (void)state;
    struct world w;
    struct dir_job j;
    struct digest want;
    size_t len = 0, ours_len = 0;
    bool changed = false;
    unpack_or_skip(&w, GOLDEN_DIR);
    dir_job_init(&j, &w);
    assert_int_equal(digest_of(&w, DIR_DB, CONVERT_BBOLT, &want), 0);
    uint8_t *theirs = simdisk_get_file(w.disk, DIR_DB, &len);
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), 0);
    uint8_t *ours = simdisk_get_file(w.disk, DIR_DB, &ours_len);
    /* Both there, ours whole: it wins. */
    simdisk_put_file(w.disk, DIR_DB ".upstream", bytes_of(theirs, len));
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), 0);
    assert_false(changed);
    expect_clean(&w);
    /* Ours without its meta pages, or with a hole: it is made anew, and set aside. */
    for (size_t at = 0; at <= 8192; at += 8192) {
        uint8_t *broken = malloc(ours_len);
        assert_non_null(broken);
        memcpy(broken, ours, ours_len);
        memset(broken + at, 0, 4096);
        simdisk_put_file(w.disk, DIR_DB, bytes_of(broken, ours_len));
        simdisk_put_file(w.disk, DIR_DB ".upstream", bytes_of(theirs, len));
        free(broken);
        assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), 0);
        assert_true(changed);
        expect_digest(&w, DIR_DB, CONVERT_LMDB, &want);
        assert_true(is_there(&w, "db.broken"));
        assert_int_equal(w.o.disk->unlink(w.o.disk->arg, DIR_DB ".broken"), 0);
        expect_clean(&w);
    }
    /* Two of theirs: nobody can say which. */
    simdisk_put_file(w.disk, DIR_DB, bytes_of(theirs, len));
    simdisk_put_file(w.disk, DIR_DB ".upstream", bytes_of(theirs, len));
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), E_EXIST);
    free(theirs);
    free(ours);
    world_deinit(&w);
}

static void a_directory_in_use_or_without_a_store_is_refused(void **state)
{
    (void)state;
    struct world w;
    struct dir_job j;
    struct disk_file *f = NULL;
    bool changed = false;
    unpack_or_skip(&w, GOLDEN_DIR);
    dir_job_init(&j, &w);
    const struct disk *d = w.o.disk;
    const char *segment = "data/member/wal/0000000000000000-0000000000000000.wal";
    assert_int_equal(d->open(d->arg, segment, DISK_WRITE, 0, &f), 0);
    assert_int_equal(d->lock(d->arg, f, false), 0);
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), E_LOCKED);
    assert_non_null(strstr(w.em.text, "in use"));
    assert_int_equal(convert_dir_to_bbolt(&j.o, &changed, NULL, &w.em), E_LOCKED);
    d->close(d->arg, f);
    assert_int_equal(d->unlink(d->arg, DIR_DB), 0);
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), E_NOENT);
    assert_int_equal(convert_dir_to_bbolt(&j.o, &changed, NULL, &w.em), E_NOENT);
    world_deinit(&w);
}

static void a_dry_run_changes_nothing(void **state)
{
    (void)state;
    struct world w;
    struct dir_job j;
    struct digest want;
    bool changed = true;
    unpack_or_skip(&w, GOLDEN_DIR);
    dir_job_init(&j, &w);
    assert_int_equal(digest_of(&w, DIR_DB, CONVERT_BBOLT, &want), 0);
    simdisk_settle(w.disk);
    j.o.dry_run = true;
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), 0);
    assert_false(changed);
    assert_int_equal(simdisk_op_count(w.disk), 0);
    j.o.dry_run = false;
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), 0);
    simdisk_settle(w.disk);
    j.o.dry_run = true;
    assert_int_equal(convert_dir_to_bbolt(&j.o, &changed, NULL, &w.em), 0);
    assert_false(changed);
    assert_int_equal(simdisk_op_count(w.disk), 0);
    expect_digest(&w, DIR_DB, CONVERT_LMDB, &want);
    world_deinit(&w);
}

/* --- users ------------------------------------------------------------------------------------------------- */

static void note_user(void *arg, struct bytes name)
{
    char *list = arg;
    size_t at = strlen(list);
    snprintf(list + at, 100 - at, "%.*s,", (int)name.len, (const char *)name.data);
}

/* authpb.User with a name and a password. */
static struct bytes user_row(uint8_t *out, const char *name, const char *password)
{
    size_t n = strlen(name), p = strlen(password), at = 0;
    out[at++] = 0x0a;
    out[at++] = (uint8_t)n;
    memcpy(out + at, name, n);
    at += n;
    if (p > 0) {
        out[at++] = 0x12;
        out[at++] = (uint8_t)p;
        memcpy(out + at, password, p);
        at += p;
    }
    return bytes_of(out, at);
}

static void users_that_cannot_move_are_named_first(void **state)
{
    (void)state;
    static const char bcrypt[] = "$2a$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy";
    static const char argon[] =
        "$argon2id$v=19$m=65536,t=2,p=1$c29tZXNhbHQ$abcdefghijklmnopqrstuvwxyz";
    struct world w;
    struct dir_job j;
    struct digest want;
    uint8_t rows[3][200];
    char named[100] = "";
    bool changed = false;
    unpack_or_skip(&w, GOLDEN_DIR);
    const struct bbolt_overlay over[] = {
        {TABLE_AUTH_USERS, bytes_str("new1"), user_row(rows[0], "new1", argon)},
        {TABLE_AUTH_USERS, bytes_str("new2"), user_row(rows[1], "new2", bcrypt)},
        {TABLE_AUTH_USERS, bytes_str("new3"), user_row(rows[2], "new3", "")},
    };
    w.o.overlay = over;
    w.o.overlay_count = 3;
    assert_int_equal(convert_to_lmdb(&w.o, DIR_DB, DIR_SNAP "new", NULL, &w.em), 0);
    w.o.overlay_count = 0;
    assert_int_equal(w.o.disk->rename(w.o.disk->arg, DIR_SNAP "new", DIR_DB), 0);
    assert_int_equal(digest_of(&w, DIR_DB, CONVERT_LMDB, &want), 0);
    simdisk_settle(w.disk);
    dir_job_init(&j, &w);
    j.o.user = note_user;
    j.o.user_arg = named;
    assert_int_equal(convert_dir_to_bbolt(&j.o, &changed, NULL, &w.em), E_UNSUPPORTED);
    assert_string_equal(named, "new1,");
    assert_non_null(strstr(w.em.text, "--force"));
    assert_int_equal(simdisk_op_count(w.disk), 0);
    j.o.force = true;
    assert_int_equal(convert_dir_to_bbolt(&j.o, &changed, NULL, &w.em), 0);
    expect_digest(&w, DIR_DB, CONVERT_BBOLT, &want);
    world_deinit(&w);
}

static void a_received_store_goes_back_too(void **state)
{
    (void)state;
    const char *received = DIR_SNAP "0000000000000fff.snap.db";
    struct world w;
    struct dir_job j;
    struct digest want;
    bool changed = false;
    unpack_or_skip(&w, GOLDEN_DIR);
    dir_job_init(&j, &w);
    assert_int_equal(digest_of(&w, DIR_DB, CONVERT_BBOLT, &want), 0);
    assert_int_equal(convert_to_lmdb(&w.o, DIR_DB, received, NULL, &w.em), 0);
    assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), 0);
    assert_int_equal(convert_dir_to_bbolt(&j.o, &changed, NULL, &w.em), 0);
    expect_digest(&w, received, CONVERT_BBOLT, &want);
    expect_clean(&w);
    world_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_directory_goes_there_and_back),
        cmocka_unit_test(a_received_store_goes_back_too),
        cmocka_unit_test(a_cut_at_any_moment_loses_nothing),
        cmocka_unit_test(each_failed_step_can_be_repeated),
        cmocka_unit_test(what_lies_about_is_judged_by_its_mark),
        cmocka_unit_test(a_directory_in_use_or_without_a_store_is_refused),
        cmocka_unit_test(a_dry_run_changes_nothing),
        cmocka_unit_test(users_that_cannot_move_are_named_first),
    };
    return cmocka_run_group_tests_name("convert_dir", tests, NULL, NULL);
}
