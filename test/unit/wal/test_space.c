/* The WAL's files and their space: directories, preallocation, a disk that is nearly full, purges,
 * and the bytes that an opening or a repair writes. */
#include "world.h"

#include "faulty_disk.h"
#include "wal/wal_int.h"

#define MIB      (1024 * 1024)
#define OK(call) assert_int_equal(call, 0)

static struct world *w;

static int setup_faulty(void **state)
{
    (void)setup(state);
    w = *state;
    faulty_init(w->disk);
    w->o.disk = &faulty.face;
    w->o.segment_bytes = MIB;
    return 0;
}

static int teardown_faulty(void **state)
{
    (void)teardown(state);
    assert_int_equal(faulty.open_files, 0);
    return 0;
}

static void put(const char *path)
{
    simdisk_put_file(w->disk, path, bytes_str("x"));
}

static struct disk_file *open_file(const char *path)
{
    struct disk_file *f = NULL;
    OK(w->o.disk->open(w->o.disk->arg, path, DISK_WRITE, 0, &f));
    return f;
}

/* Expects the writes since the last simdisk_settle(), each as " OFFSET+BYTES". */
static void expect_writes(const char *expected)
{
    char seen[256] = "";
    for (size_t i = 0, len = 0; i < simdisk_op_count(w->disk) && len < sizeof seen; i++) {
        const struct simdisk_op op = simdisk_op(w->disk, i);
        if (op.kind != SIMDISK_WRITE) continue;
        len +=
            (size_t)snprintf(seen + len, sizeof seen - len, " %d+%zu", (int)op.offset, op.data.len);
    }
    assert_string_equal(seen, expected);
    simdisk_settle(w->disk);
}

/* ---- directories ---- */

static void only_missing_directories_are_made_and_a_file_is_none(void **state)
{
    put("a/file");
    OK(wal_fs_mkdir_all(w->o.disk, "a/b//c/", &w->em));
    assert_int_equal(simdisk_op_count(w->disk), 2);
    assert_string_equal(simdisk_op(w->disk, 0).path, "a/b");
    assert_string_equal(simdisk_op(w->disk, 1).path, "a/b//c");
    assert_int_equal(wal_fs_mkdir_all(w->o.disk, "a/file", &w->em), E_EXIST);
    assert_int_equal(wal_fs_mkdir_all(w->o.disk, "a/file/d", &w->em), E_EXIST);
    assert_string_equal(w->em.text, "cannot create directory \"a/file\": file exists");
    faulty.fail_in = 2;
    OK(wal_fs_mkdir_all(w->o.disk, "a/b", &w->em));
    assert_null(faulty.failed);
    faulty.fail_in = 3; /* after the looks at "a/d" and "a" */
    assert_int_equal(wal_fs_mkdir_all(w->o.disk, "a/d", &w->em), E_IO);
    assert_string_equal(w->em.text, "cannot create directory \"a/d\": input/output error");
}

static void a_file_is_read_behind_what_the_buffer_has(void **state)
{
    struct buf content;
    buf_init(&content, w->o.alloc, 100);
    put("x");
    simdisk_put_file(w->disk, "empty", BYTES_EMPTY);
    OK(buf_put(&content, "ab", 2));
    OK(wal_fs_read(w->o.disk, "empty", &content, &w->em));
    OK(wal_fs_read(w->o.disk, "x", &content, &w->em));
    assert_true(bytes_eq(buf_bytes(&content), bytes_str("abx")));
    buf_deinit(&content);
}

static void a_foreign_file_is_found_behind_those_that_may_stay(void **state)
{
    put(DIR "/.hidden");
    put(DIR "/0-0.wal");
    put(DIR "/0.tmp");
    put(DIR "/lost+found/x");
    put(DIR "/member.replaced.1/x");
    OK(wal_check_reusable(&w->o, DIR, &w->em));
    put(DIR "/notes");
    assert_int_equal(wal_check_reusable(&w->o, DIR, &w->em), E_EXIST);
}

static void a_new_log_removes_all_leftovers(void **state)
{
    put(DIR "/1.tmp");
    put(DIR "/a.broken");
    create(w);
    assert_false(simdisk_exists(w->disk, DIR "/1.tmp") || simdisk_exists(w->disk, DIR "/a.broken"));
}

static void a_purge_counts_segments_only_and_keeps_no_older_one_by_size(void **state)
{
    size_t removed = 0;
    put(DIR "/0-1.wal");
    put(DIR "/0.tmp");
    put(DIR "/1-5.wal");
    put(DIR "/2-6.wal");
    simdisk_put_file(w->disk, DIR "/3-7.wal", bytes_str("large"));
    put(DIR "/4-8.wal");
    put(DIR "/5-9.wal");
    put(DIR "/5.tmp");
    assert_int_equal(wal_purge_before(&w->o, DIR, 1, 6, &removed, &w->em), WAL_KEPT_BY_INDEX);
    assert_int_equal(removed, 2);
    assert_int_equal(wal_purge_before(&w->o, DIR, 1, 5, &removed, &w->em), WAL_KEPT_BY_INDEX);
    assert_int_equal(removed, 0);
    for (uint64_t bytes = 4; bytes >= 2; bytes -= 2) {
        const struct wal_keep keep = {.count = 1, .seq_bytes_max = bytes};
        assert_int_equal(wal_purge_except(&w->o, DIR, keep, &removed, &w->em), WAL_KEPT_BY_SEQ);
        assert_int_equal(removed, bytes - 2);
    }
}

/* ---- allocation ---- */

static void a_segment_needs_just_its_size(void **state)
{
    faulty.free_bytes = MIB;
    OK(wal_check_space(&w->o, DIR, &w->em));
    faulty.free_bytes--;
    assert_int_equal(wal_check_space(&w->o, DIR, &w->em), E_NOSPACE);
}

static void a_reservation_takes_more_only_if_the_disk_has_it(void **state)
{
    create(w);
    for (uint64_t spare = MIB - 1; spare <= MIB; spare++) {
        const uint64_t bytes = wal_room(w->log) + 1000;
        faulty.free_bytes = 1000 + spare;
        OK(wal_reserve(w->log, bytes, 0, &w->em));
        assert_int_equal(wal_room(w->log), spare == MIB ? bytes + MIB : bytes);
    }
    simdisk_settle(w->disk);
    OK(wal_reserve(w->log, wal_room(w->log), 0, &w->em));
    wal_shrink(w->log, wal_room(w->log));
    assert_int_equal(simdisk_op_count(w->disk), 0);
}

static bool waits;
static const char *owner;

static int noted_lock(void *arg, struct disk_file *f, bool wait)
{
    waits = wait;
    return faulty_lock(arg, f, wait);
}

static int noted_own_like(void *arg, struct disk_file *f, const char *path)
{
    owner = path;
    return faulty_own_like(arg, f, path);
}

static void a_prepared_segment_is_locked_owned_like_its_directory_and_empty(void **state)
{
    size_t len = 0;
    create(w);
    put(DIR "/0.tmp");
    faulty.face.lock = noted_lock;
    faulty.face.own_like = noted_own_like;
    OK(wal_prepare_next(w->log, &w->em));
    assert_true(waits);
    assert_string_equal(owner, DIR);
    uint8_t *content = simdisk_get_file(w->disk, DIR "/0.tmp", &len);
    assert_true(len == MIB && wal__all_zero(content, len));
    free(content);
}

static void a_rotation_waits_for_a_shortage_to_end(void **state)
{
    static const int SHORTAGES[] = {E_NOMEM, E_FILES, E_FILES_GONE};
    w->o.segment_bytes = 4 * MIB;
    create(w);
    for (size_t i = 0; i < sizeof SHORTAGES / sizeof *SHORTAGES; i++) {
        faulty.rc = SHORTAGES[i];
        faulty.fail_in = 1;
        OK(wal_set_segment_bytes(w->log, HEAD_BYTES, &w->em));
        assert_int_equal(wal_segment_seq(w->log), 0);
        assert_int_equal(wal_room(w->log), 4 * MIB - HEAD_BYTES);
    }
    OK(wal_set_segment_bytes(w->log, HEAD_BYTES, &w->em));
    assert_int_equal(wal_segment_seq(w->log), 1);
}

static void a_full_disk_gets_the_unused_end_if_that_holds_the_next_segment(void **state)
{
    for (uint64_t spare = HEAD_BYTES - 1; spare <= HEAD_BYTES; spare++) {
        w->o.segment_bytes = HEAD_BYTES + 2 * MIB + spare;
        faulty.free_bytes = 0;
        create(w);
        OK(wal_set_segment_bytes(w->log, HEAD_BYTES, &w->em));
        assert_int_equal(wal_room(w->log), spare == HEAD_BYTES ? 2 * MIB : 2 * MIB + spare);
        shut(w);
        OK(wal_fs_remove_dir(w->o.disk, w->o.alloc, DIR, &w->em));
    }
}

static void a_full_segment_is_followed_at_once_by_one_with_the_state(void **state)
{
    struct wal_contents c;
    w->o.segment_bytes = HEAD_BYTES;
    create(w);
    OK(wal_save(w->log, &(struct raft_hard_state){2, 3, 0}, NULL, 0, &w->em));
    assert_int_equal(wal_segment_seq(w->log), 1);
    assert_int_equal(wal_read(&w->o, DIR, (struct wal_snapshot){1, 1}, &c, &w->em),
                     E_WAL_SNAPSHOT_NOT_FOUND);
    assert_true(raft_hard_state_eq(c.hard_state, (struct raft_hard_state){2, 3, 0}));
    wal_contents_deinit(&c);
}

/* ---- opening and repair ---- */

static void a_nearly_full_disk_has_only_the_dirty_parts_of_its_tail_zeroed(void **state)
{
    struct wal_contents c;
    create(w);
    shut(w);
    struct disk_file *f = open_file(SEG0);
    OK(w->o.disk->write(w->o.disk->arg, f, MIB - 1, bytes_str("x")));
    w->o.disk->close(w->o.disk->arg, f);
    simdisk_settle(w->disk);
    faulty.free_bytes = 0;
    OK(wal_open(&w->o, DIR, (struct wal_snapshot){0, 0}, &c, &w->log, &w->em));
    expect_writes(" 0+64 917568+131008");
    wal_contents_deinit(&c);
}

static void unconfirmed_records_are_rewritten_in_pieces(void **state)
{
    create(w);
    for (int i = 0; i < 5; i++)
        save_synced(w, WAL__BUFFER_BYTES / 2 - 56);
    struct wal_rewrite job = {.file = open_file(SEG0), .confirmed = HEAD_BYTES};
    simdisk_settle(w->disk);
    OK(wal_rewrite(&w->o, DIR, &job, &w->em));
    expect_writes(" 64+131072 131136+131072 262208+65536");
    simdisk_set_fault(w->disk, (struct simdisk_fault){.nth = 3, .rc = E_NOSPACE});
    OK(wal_rewrite(&w->o, DIR, &job, &w->em));
    simdisk_settle(w->disk);
    job.confirmed = job.end = wal_offset(w->log);
    OK(wal_rewrite(&w->o, DIR, &job, &w->em));
    expect_writes("");
    job.end++;
    assert_int_equal(wal_rewrite(&w->o, DIR, &job, &w->em), E_IO);
    w->o.disk->close(w->o.disk->arg, job.file);
}

/* Cuts off a file at offset 2. It has data at its start, and in the last byte of three chunks. */
static int cut_off(uint64_t free_bytes, bool torn)
{
    simdisk_put_file(w->disk, DIR "/f", bytes_str("abcd"));
    struct disk_file *f = open_file(DIR "/f");
    const uint64_t last = 2 * WAL__BUFFER_BYTES;
    OK(w->o.disk->truncate(w->o.disk->arg, f, last));
    OK(w->o.disk->write(w->o.disk->arg, f, last, bytes_str("z")));
    simdisk_settle(w->disk);
    faulty.free_bytes = free_bytes;
    const int rc = wal_cut_off(&w->o, DIR, DIR "/f", f, 2, torn, &w->em);
    w->o.disk->close(w->o.disk->arg, f);
    return rc;
}

static void the_copy_of_a_broken_segment_is_sparse_and_shrinks_with_the_disk(void **state)
{
    const struct simdisk_fault full = {.nth = 3, .rc = E_NOSPACE, .kinds = 1U << SIMDISK_WRITE};
    OK(cut_off(MIB + 2, false));
    expect_writes(" 0+131072 262144+1");
    OK(cut_off(MIB + 1, false));
    expect_writes(" 2+131072 131074+131071");
    for (int i = 0; i < 4; i++) {
        const bool tight = i % 2 == 1;
        const bool torn = i / 2 == 1;
        simdisk_set_fault(w->disk, full);
        assert_int_equal(cut_off(tight ? 0 : 2 * MIB, torn), tight && torn ? 0 : E_NOSPACE);
        assert_false(simdisk_exists(w->disk, DIR "/f.broken"));
    }
}

static void a_copy_needs_room_for_its_name(void **state)
{
    static char path[WAL_PATH_BYTES_MAX];
    memset(path, 'x', sizeof path - strlen(".broken"));
    assert_int_equal(wal_cut_off(&w->o, DIR, path, NULL, 0, true, &w->em), E_TOOBIG);
}

static int read_nothing(void *arg, struct disk_file *f, uint64_t at, void *data, size_t len,
                        size_t *got)
{
    *got = 0;
    return 0;
}

static void a_file_that_shrinks_while_it_is_copied_is_an_error(void **state)
{
    faulty.face.read = read_nothing;
    assert_int_equal(cut_off(UINT64_MAX, true), E_EOF);
}

static void a_tail_that_cannot_be_allocated_again_is_cut_durably(void **state)
{
    struct wal_contents c;
    create(w);
    shut(w);
    simdisk_set_fault(w->disk, (struct simdisk_fault){
                                   .nth = 1, .rc = E_NOSPACE, .kinds = 1U << SIMDISK_ALLOCATE});
    OK(wal_open(&w->o, DIR, (struct wal_snapshot){0, 0}, &c, &w->log, &w->em));
    assert_int_equal(wal_room(w->log), 0);
    assert_int_equal(simdisk_op(w->disk, simdisk_op_count(w->disk) - 1).kind, SIMDISK_SYNC);
    wal_contents_deinit(&c);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup_faulty, teardown_faulty)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_missing_directories_are_made_and_a_file_is_none),
        TEST(a_file_is_read_behind_what_the_buffer_has),
        TEST(a_foreign_file_is_found_behind_those_that_may_stay),
        TEST(a_new_log_removes_all_leftovers),
        TEST(a_purge_counts_segments_only_and_keeps_no_older_one_by_size),
        TEST(a_segment_needs_just_its_size),
        TEST(a_reservation_takes_more_only_if_the_disk_has_it),
        TEST(a_prepared_segment_is_locked_owned_like_its_directory_and_empty),
        TEST(a_rotation_waits_for_a_shortage_to_end),
        TEST(a_full_disk_gets_the_unused_end_if_that_holds_the_next_segment),
        TEST(a_full_segment_is_followed_at_once_by_one_with_the_state),
        TEST(a_nearly_full_disk_has_only_the_dirty_parts_of_its_tail_zeroed),
        TEST(unconfirmed_records_are_rewritten_in_pieces),
        TEST(the_copy_of_a_broken_segment_is_sparse_and_shrinks_with_the_disk),
        TEST(a_copy_needs_room_for_its_name),
        TEST(a_file_that_shrinks_while_it_is_copied_is_an_error),
        TEST(a_tail_that_cannot_be_allocated_again_is_cut_durably),
    };
    return cmocka_run_group_tests_name("wal: space", tests, NULL, NULL);
}
