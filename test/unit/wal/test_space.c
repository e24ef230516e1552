/* The WAL's files and their space: directories, preallocation, a disk that is nearly full, purges,
 * and the bytes that an opening or a repair writes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "faulty_disk.h"
#include "test_heap.h"
#include "wal/wal_int.h"

#define DIR      "wal"
#define SEG0     DIR "/0000000000000000-0000000000000000.wal"
#define MIB      (1024 * 1024)
#define OK(call) assert_int_equal(call, 0)

enum { HEAD_BYTES = 64 };

static struct test_heap heap;
static struct simdisk *disk;
static struct wal_opts o;
static struct wal *w;
static struct errmsg em;

static int setup(void **state)
{
    test_heap_init(&heap);
    disk = simdisk_new();
    faulty_init(disk);
    o = (struct wal_opts){.disk = &faulty.face, .alloc = &heap.alloc, .segment_bytes = MIB};
    w = NULL;
    return 0;
}

static int teardown(void **state)
{
    wal_abandon(w);
    assert_int_equal(faulty.open_files, 0);
    test_heap_check_empty(&heap);
    simdisk_free(disk);
    return 0;
}

static void create(void)
{
    OK(wal_create(&o, DIR, bytes_str("meta"), &w, &em));
}

static void save_synced(size_t bytes)
{
    const struct raft_entry e = {1, wal_last_index(w) + 1, 0, rcbuf_new(o.alloc, bytes)};
    memset(e.data->data, 7, bytes);
    OK(wal_save(w, NULL, &e, 1, &em));
    OK(wal_sync(w, &em));
    rcbuf_unref(e.data);
}

static void shut(void)
{
    OK(wal_close(w, &em));
    w = NULL;
}

static void put(const char *path)
{
    simdisk_put_file(disk, path, bytes_str("x"));
}

static struct disk_file *open_file(const char *path)
{
    struct disk_file *f = NULL;
    OK(o.disk->open(o.disk->arg, path, DISK_WRITE, 0, &f));
    return f;
}

/* Expects the writes since the last simdisk_settle(), each as " OFFSET+BYTES". */
static void expect_writes(const char *expected)
{
    char seen[256] = "";
    for (size_t i = 0, len = 0; i < simdisk_op_count(disk) && len < sizeof seen; i++) {
        const struct simdisk_op op = simdisk_op(disk, i);
        if (op.kind != SIMDISK_WRITE) continue;
        len +=
            (size_t)snprintf(seen + len, sizeof seen - len, " %d+%zu", (int)op.offset, op.data.len);
    }
    assert_string_equal(seen, expected);
    simdisk_settle(disk);
}

/* ---- directories ---- */

static void only_missing_directories_are_made_and_a_file_is_none(void **state)
{
    put("a/file");
    OK(wal_fs_mkdir_all(o.disk, "a/b//c/", &em));
    assert_int_equal(simdisk_op_count(disk), 2);
    assert_string_equal(simdisk_op(disk, 0).path, "a/b");
    assert_string_equal(simdisk_op(disk, 1).path, "a/b//c");
    assert_int_equal(wal_fs_mkdir_all(o.disk, "a/file", &em), E_EXIST);
    assert_int_equal(wal_fs_mkdir_all(o.disk, "a/file/d", &em), E_EXIST);
    assert_string_equal(em.text, "cannot create directory \"a/file\": file exists");
    faulty.fail_in = 2;
    OK(wal_fs_mkdir_all(o.disk, "a/b", &em));
    assert_null(faulty.failed);
    faulty.fail_in = 3; /* after the looks at "a/d" and "a" */
    assert_int_equal(wal_fs_mkdir_all(o.disk, "a/d", &em), E_IO);
    assert_string_equal(em.text, "cannot create directory \"a/d\": input/output error");
}

static void a_file_is_read_behind_what_the_buffer_has(void **state)
{
    struct buf content;
    buf_init(&content, o.alloc, 100);
    put("x");
    simdisk_put_file(disk, "empty", BYTES_EMPTY);
    OK(buf_put(&content, "ab", 2));
    OK(wal_fs_read(o.disk, "empty", &content, &em));
    OK(wal_fs_read(o.disk, "x", &content, &em));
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
    OK(wal_check_reusable(&o, DIR, &em));
    put(DIR "/notes");
    assert_int_equal(wal_check_reusable(&o, DIR, &em), E_EXIST);
}

static void a_new_log_removes_all_leftovers(void **state)
{
    put(DIR "/1.tmp");
    put(DIR "/a.broken");
    create();
    assert_false(simdisk_exists(disk, DIR "/1.tmp") || simdisk_exists(disk, DIR "/a.broken"));
}

static void a_purge_counts_segments_only_and_keeps_no_older_one_by_size(void **state)
{
    size_t removed = 0;
    put(DIR "/0-1.wal");
    put(DIR "/0.tmp");
    put(DIR "/1-5.wal");
    put(DIR "/2-6.wal");
    simdisk_put_file(disk, DIR "/3-7.wal", bytes_str("large"));
    put(DIR "/4-8.wal");
    put(DIR "/5-9.wal");
    put(DIR "/5.tmp");
    assert_int_equal(wal_purge_before(&o, DIR, 1, 6, &removed, &em), WAL_KEPT_BY_INDEX);
    assert_int_equal(removed, 2);
    assert_int_equal(wal_purge_before(&o, DIR, 1, 5, &removed, &em), WAL_KEPT_BY_INDEX);
    assert_int_equal(removed, 0);
    for (uint64_t bytes = 4; bytes >= 2; bytes -= 2) {
        const struct wal_keep keep = {.count = 1, .seq_bytes_max = bytes};
        assert_int_equal(wal_purge_except(&o, DIR, keep, &removed, &em), WAL_KEPT_BY_SEQ);
        assert_int_equal(removed, bytes - 2);
    }
}

/* ---- allocation ---- */

static void a_segment_needs_just_its_size(void **state)
{
    faulty.free_bytes = MIB;
    OK(wal_check_space(&o, DIR, &em));
    faulty.free_bytes--;
    assert_int_equal(wal_check_space(&o, DIR, &em), E_NOSPACE);
}

static void a_reservation_takes_more_only_if_the_disk_has_it(void **state)
{
    create();
    for (uint64_t spare = MIB - 1; spare <= MIB; spare++) {
        const uint64_t bytes = wal_room(w) + 1000;
        faulty.free_bytes = 1000 + spare;
        OK(wal_reserve(w, bytes, 0, &em));
        assert_int_equal(wal_room(w), spare == MIB ? bytes + MIB : bytes);
    }
    simdisk_settle(disk);
    OK(wal_reserve(w, wal_room(w), 0, &em));
    wal_shrink(w, wal_room(w));
    assert_int_equal(simdisk_op_count(disk), 0);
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
    create();
    put(DIR "/0.tmp");
    faulty.face.lock = noted_lock;
    faulty.face.own_like = noted_own_like;
    OK(wal_prepare_next(w, &em));
    assert_true(waits);
    assert_string_equal(owner, DIR);
    uint8_t *content = simdisk_get_file(disk, DIR "/0.tmp", &len);
    assert_true(len == MIB && wal__all_zero(content, len));
    free(content);
}

static void a_rotation_waits_for_a_shortage_to_end(void **state)
{
    static const int SHORTAGES[] = {E_NOMEM, E_FILES, E_FILES_GONE};
    o.segment_bytes = 4 * MIB;
    create();
    for (size_t i = 0; i < sizeof SHORTAGES / sizeof *SHORTAGES; i++) {
        faulty.rc = SHORTAGES[i];
        faulty.fail_in = 1;
        OK(wal_set_segment_bytes(w, HEAD_BYTES, &em));
        assert_int_equal(wal_segment_seq(w), 0);
        assert_int_equal(wal_room(w), 4 * MIB - HEAD_BYTES);
    }
    OK(wal_set_segment_bytes(w, HEAD_BYTES, &em));
    assert_int_equal(wal_segment_seq(w), 1);
}

static void a_full_disk_gets_the_unused_end_if_that_holds_the_next_segment(void **state)
{
    for (uint64_t spare = HEAD_BYTES - 1; spare <= HEAD_BYTES; spare++) {
        o.segment_bytes = HEAD_BYTES + 2 * MIB + spare;
        faulty.free_bytes = 0;
        create();
        OK(wal_set_segment_bytes(w, HEAD_BYTES, &em));
        assert_int_equal(wal_room(w), spare == HEAD_BYTES ? 2 * MIB : 2 * MIB + spare);
        shut();
        OK(wal_fs_remove_dir(o.disk, o.alloc, DIR, &em));
    }
}

static void a_full_segment_is_followed_at_once_by_one_with_the_state(void **state)
{
    struct wal_contents c;
    o.segment_bytes = HEAD_BYTES;
    create();
    OK(wal_save(w, &(struct raft_hard_state){2, 3, 0}, NULL, 0, &em));
    assert_int_equal(wal_segment_seq(w), 1);
    assert_int_equal(wal_read(&o, DIR, (struct wal_snapshot){1, 1}, &c, &em),
                     E_WAL_SNAPSHOT_NOT_FOUND);
    assert_true(raft_hard_state_eq(c.hard_state, (struct raft_hard_state){2, 3, 0}));
    wal_contents_deinit(&c);
}

/* ---- opening and repair ---- */

static void a_nearly_full_disk_has_only_the_dirty_parts_of_its_tail_zeroed(void **state)
{
    struct wal_contents c;
    create();
    shut();
    struct disk_file *f = open_file(SEG0);
    OK(o.disk->write(o.disk->arg, f, MIB - 1, bytes_str("x")));
    o.disk->close(o.disk->arg, f);
    simdisk_settle(disk);
    faulty.free_bytes = 0;
    OK(wal_open(&o, DIR, (struct wal_snapshot){0, 0}, &c, &w, &em));
    expect_writes(" 0+64 917568+131008");
    wal_contents_deinit(&c);
}

static void unconfirmed_records_are_rewritten_in_pieces(void **state)
{
    create();
    for (int i = 0; i < 5; i++)
        save_synced(WAL__BUFFER_BYTES / 2 - 32);
    struct wal_rewrite job = {.file = open_file(SEG0), .confirmed = HEAD_BYTES};
    simdisk_settle(disk);
    OK(wal_rewrite(&o, DIR, &job, &em));
    expect_writes(" 64+131072 131136+131072 262208+65536");
    simdisk_set_fault(disk, (struct simdisk_fault){.nth = 3, .rc = E_NOSPACE});
    OK(wal_rewrite(&o, DIR, &job, &em));
    simdisk_settle(disk);
    job.confirmed = job.end = wal_offset(w);
    OK(wal_rewrite(&o, DIR, &job, &em));
    expect_writes("");
    job.end++;
    assert_int_equal(wal_rewrite(&o, DIR, &job, &em), E_IO);
    o.disk->close(o.disk->arg, job.file);
}

/* Cuts off a file at offset 2. It has data at its start, and in the last byte of three chunks. */
static int cut_off(uint64_t free_bytes, bool torn)
{
    simdisk_put_file(disk, DIR "/f", bytes_str("abcd"));
    struct disk_file *f = open_file(DIR "/f");
    const uint64_t last = 2 * WAL__BUFFER_BYTES;
    OK(o.disk->truncate(o.disk->arg, f, last));
    OK(o.disk->write(o.disk->arg, f, last, bytes_str("z")));
    simdisk_settle(disk);
    faulty.free_bytes = free_bytes;
    const int rc = wal_cut_off(&o, DIR, DIR "/f", f, 2, torn, &em);
    o.disk->close(o.disk->arg, f);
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
        simdisk_set_fault(disk, full);
        assert_int_equal(cut_off(tight ? 0 : 2 * MIB, torn), tight && torn ? 0 : E_NOSPACE);
        assert_false(simdisk_exists(disk, DIR "/f.broken"));
    }
}

static void a_copy_needs_room_for_its_name(void **state)
{
    static char path[WAL_PATH_BYTES_MAX];
    memset(path, 'x', sizeof path - strlen(".broken"));
    assert_int_equal(wal_cut_off(&o, DIR, path, NULL, 0, true, &em), E_TOOBIG);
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
    create();
    shut();
    simdisk_set_fault(
        disk, (struct simdisk_fault){.nth = 1, .rc = E_NOSPACE, .kinds = 1U << SIMDISK_ALLOCATE});
    OK(wal_open(&o, DIR, (struct wal_snapshot){0, 0}, &c, &w, &em));
    assert_int_equal(wal_room(w), 0);
    assert_int_equal(simdisk_op(disk, simdisk_op_count(disk) - 1).kind, SIMDISK_SYNC);
    wal_contents_deinit(&c);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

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
