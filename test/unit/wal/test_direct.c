/* When the WAL writes directly, and that the file has the same bytes either way. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"
#include "base/prng.h"
#include "plain_heap.h"
#include "simdisk.h"
#include "wal/wal.h"

#define SEGMENT "wal/0000000000000000-0000000000000000.wal"

enum { SEGMENT_BYTES = 4000000, SMALL_BYTES = 3300, LARGE_BYTES = 200000 };

struct writer {
    struct simdisk *disk;
    struct wal *wal;
    bool slow;
};

static struct writer writer_open(size_t block_bytes, bool no_sync)
{
    struct writer w = {simdisk_new(), NULL, false};
    const struct wal_opts o = {.disk = simdisk_face(w.disk),
                               .alloc = &plain_heap,
                               .segment_bytes = SEGMENT_BYTES,
                               .unsafe_no_sync = no_sync};
    simdisk_set_direct_block(w.disk, block_bytes);
    assert_int_equal(wal_create(&o, "wal", bytes_str("id"), &w.wal, NULL), 0);
    return w;
}

static void writer_close(struct writer w)
{
    wal_abandon(w.wal);
    simdisk_free(w.disk);
}

/* Syncs `count` batches of one entry, each after an idle moment. Returns the direct writes. */
static size_t append(struct writer w, size_t count, size_t bytes)
{
    const size_t before = simdisk_direct_count(w.disk);
    for (size_t i = 0; i < count; i++) {
        const struct raft_entry e = {1, wal_last_index(w.wal) + 1, RAFT_ENTRY_NORMAL,
                                     rcbuf_new(&plain_heap, bytes)};
        memset(e.data->data, (int)(e.index % 255) + 1, bytes);
        assert_int_equal(wal_zero_ahead(w.wal, w.slow, NULL), 0);
        assert_int_equal(wal_save(w.wal, NULL, &e, 1, NULL), 0);
        assert_int_equal(wal_sync(w.wal, NULL), 0);
        rcbuf_unref(e.data);
    }
    return simdisk_direct_count(w.disk) - before;
}

static void small_batches_are_direct_and_share_their_zeros(void **state)
{
    struct writer w = writer_open(DISK_PAGE_BYTES, false);
    assert_int_equal(append(w, 100, SMALL_BYTES), 100 + 3);
    writer_close(w);
}

static void large_batches_use_the_page_cache_until_small_ones_return(void **state)
{
    struct writer w = writer_open(DISK_PAGE_BYTES, false);
    append(w, 20, 20000);
    assert_int_equal(append(w, 20, 20000), 0);
    append(w, 20, 100);
    assert_int_equal(append(w, 20, 100), 20);
    writer_close(w);
}

static void a_slow_disk_gets_zeros_for_larger_batches_in_few_writes(void **state)
{
    struct writer w = writer_open(DISK_PAGE_BYTES, false);
    w.slow = true;
    append(w, 40, 20000);
    assert_in_range(append(w, 96, 20000), 96 + 2, 96 + 3);
    append(w, 10, 120000);
    assert_int_equal(append(w, 2, 120000), 0);
    writer_close(w);
}

static void a_large_batch_leaves_the_zeros_beyond_it_usable(void **state)
{
    struct writer w = writer_open(DISK_PAGE_BYTES, false);
    w.slow = true;
    append(w, 40, 20000);
    for (int i = 0; append(w, 1, 20000) == 1; i++) /* until it has just written zeros */
        assert_true(i < 100);
    for (int i = 0; i < 2; i++) {
        append(w, 1, LARGE_BYTES);
        assert_int_equal(append(w, 1, 100), 1);
    }
    writer_close(w);
}

/* Writes a new commit index, as a member does when no entry has followed. */
static void rest(struct writer w)
{
    const struct raft_hard_state state = {1, 1, wal_last_index(w.wal)};
    assert_int_equal(wal_save(w.wal, &state, NULL, 0, NULL), 0);
    assert_int_equal(wal_flush(w.wal, NULL), 0);
}

static void records_without_a_sync_share_whole_cached_pages_with_the_next_batch(void **state)
{
    struct writer w = writer_open(512, false);
    append(w, 1, 100);
    const size_t first = simdisk_op_count(w.disk);
    const size_t direct = simdisk_direct_count(w.disk);
    rest(w);
    append(w, 1, SMALL_BYTES + 1000);
    assert_int_equal(simdisk_direct_count(w.disk), direct);
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(simdisk_op(w.disk, first + i).offset, 0);
        assert_int_equal(simdisk_op(w.disk, first + i).data.len, (i + 1) * DISK_PAGE_BYTES);
    }
    assert_int_equal(append(w, 1, 100), 1);
    assert_int_equal(simdisk_op(w.disk, simdisk_op_count(w.disk) - 2).data.len, 2 * 512);
    writer_close(w);
}

static void the_size_of_the_last_batch_is_known_with_and_without_syncs(void **state)
{
    for (int no_sync = 0; no_sync < 2; no_sync++) {
        struct writer w = writer_open(DISK_PAGE_BYTES, no_sync == 1);
        append(w, 2, LARGE_BYTES);
        assert_in_range(wal_batch_bytes(w.wal), LARGE_BYTES, LARGE_BYTES + 100);
        append(w, 1, 100);
        assert_in_range(wal_batch_bytes(w.wal), 100, 200);
        writer_close(w);
    }
}

static void nothing_is_direct_without_syncs(void **state)
{
    struct writer w = writer_open(DISK_PAGE_BYTES, true);
    assert_int_equal(append(w, 3, SMALL_BYTES), 0);
    writer_close(w);
}

static void zeros_that_find_no_space_are_left_out(void **state)
{
    struct writer w = writer_open(DISK_PAGE_BYTES, false);
    simdisk_set_fault(w.disk, (struct simdisk_fault){.nth = 1, .rc = E_NOSPACE, .half = true});
    assert_int_equal(append(w, 1, SMALL_BYTES), 1);
    assert_int_equal(simdisk_fault_count(w.disk), 1);
    writer_close(w);
}

static void an_io_error_of_the_zeros_is_final(void **state)
{
    struct writer w = writer_open(DISK_PAGE_BYTES, false);
    simdisk_set_fault(w.disk, (struct simdisk_fault){.nth = 1, .rc = E_IO});
    assert_int_equal(wal_zero_ahead(w.wal, w.slow, NULL), E_IO);
    assert_int_equal(wal_sync(w.wal, NULL), E_IO);
    writer_close(w);
}

/* Gives the segment after batches of all sizes, on a disk that is short of space now and then. */
static uint8_t *random_segment(size_t block_bytes, uint64_t seed, size_t *len)
{
    struct writer w = writer_open(block_bytes, false);
    struct prng dice;
    prng_init(&dice, seed);
    w.slow = seed % 3 == 0;
    for (int i = 0; i < 200; i++) {
        const size_t most = prng_below(&dice, 40) == 0 ? LARGE_BYTES : SMALL_BYTES;
        const size_t bytes = 1 + prng_below(&dice, most);
        if (prng_below(&dice, 20) == 0) wal_shrink(w.wal, prng_below(&dice, 20000));
        assert_int_equal(wal_reserve(w.wal, bytes, 1, NULL), 0);
        append(w, 1, bytes);
        if (prng_below(&dice, 4) == 0) rest(w);
    }
    assert_int_equal(simdisk_direct_count(w.disk) > 50, block_bytes != 0);
    uint8_t *content = simdisk_get_file(w.disk, SEGMENT, len);
    writer_close(w);
    return content;
}

static void the_file_is_the_same_byte_for_byte(void **state)
{
    for (uint64_t seed = 0; seed < 12; seed++) {
        size_t cached_len = 0;
        size_t direct_len = 0;
        uint8_t *cached = random_segment(0, seed, &cached_len);
        uint8_t *direct = random_segment(seed % 2 == 0 ? 512 : DISK_PAGE_BYTES, seed, &direct_len);
        assert_int_equal(direct_len, cached_len);
        assert_int_equal(memcmp(direct, cached, cached_len), 0);
        free(cached);
        free(direct);
    }
}

/* Returns the length of the write that an idle moment makes, or -1. */
static int zeros_written(struct writer w)
{
    const size_t before = simdisk_op_count(w.disk);
    assert_int_equal(wal_zero_ahead(w.wal, w.slow, NULL), 0);
    return simdisk_op_count(w.disk) == before ? -1 : (int)simdisk_op(w.disk, before).data.len;
}

/* Appends a batch that ends at `end`. Its entry's data must take 128 to 16,000 bytes. */
static void append_up_to(struct writer w, uint64_t end)
{
    append(w, 1, (size_t)(end - wal_offset(w.wal)) - 32);
    assert_int_equal(wal_offset(w.wal), end);
}

static void a_batch_that_ends_with_a_block_writes_no_further_one(void **state)
{
    struct writer w = writer_open(512, false);
    assert_int_equal(wal_flush(w.wal, NULL), 0); /* has nothing to put into the page cache */
    append_up_to(w, 1024);
    assert_int_equal(simdisk_op(w.disk, simdisk_op_count(w.disk) - 2).data.len, 1024);
    writer_close(w);
}

static void more_zeros_come_below_32_kib_and_end_with_the_segment(void **state)
{
    struct writer w = writer_open(512, false);
    assert_int_equal(zeros_written(w), 128 * 1024 - 512);
    for (uint64_t end = 4096; end <= 96 * 1024; end += 4096)
        append_up_to(w, end);
    assert_int_equal(zeros_written(w), -1);
    append(w, 1, 1);
    assert_int_equal(zeros_written(w), 128 * 1024);
    wal_shrink(w.wal, 100 * 1024 - wal_offset(w.wal));
    assert_int_equal(zeros_written(w), 4096 - 512);
    assert_int_equal(append(w, 1, 100 * 1024 - wal_offset(w.wal) - 40), 1); /* to the last block */
    writer_close(w);
}

static void a_slow_disk_gets_zeros_for_48_batches_and_before_the_last_3(void **state)
{
    enum { BATCH_BYTES = 16000 };
    struct writer w = writer_open(512, false);
    w.slow = true;
    append(w, 70, BATCH_BYTES);
    while (zeros_written(w) < 0)
        append(w, 1, BATCH_BYTES);
    const struct simdisk_op zeros = simdisk_op(w.disk, simdisk_op_count(w.disk) - 1);
    assert_in_range(zeros.data.len, 47 * BATCH_BYTES, 49 * BATCH_BYTES);
    assert_in_range(zeros.offset - wal_offset(w.wal), 2 * BATCH_BYTES, 3 * BATCH_BYTES);
    writer_close(w);
}

static void a_disk_without_direct_writes_gets_no_zeros(void **state)
{
    struct writer w = writer_open(0, false);
    assert_int_equal(zeros_written(w), -1);
    writer_close(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(small_batches_are_direct_and_share_their_zeros),
        cmocka_unit_test(large_batches_use_the_page_cache_until_small_ones_return),
        cmocka_unit_test(a_slow_disk_gets_zeros_for_larger_batches_in_few_writes),
        cmocka_unit_test(a_large_batch_leaves_the_zeros_beyond_it_usable),
        cmocka_unit_test(records_without_a_sync_share_whole_cached_pages_with_the_next_batch),
        cmocka_unit_test(the_size_of_the_last_batch_is_known_with_and_without_syncs),
        cmocka_unit_test(nothing_is_direct_without_syncs),
        cmocka_unit_test(zeros_that_find_no_space_are_left_out),
        cmocka_unit_test(an_io_error_of_the_zeros_is_final),
        cmocka_unit_test(the_file_is_the_same_byte_for_byte),
        cmocka_unit_test(a_batch_that_ends_with_a_block_writes_no_further_one),
        cmocka_unit_test(more_zeros_come_below_32_kib_and_end_with_the_segment),
        cmocka_unit_test(a_slow_disk_gets_zeros_for_48_batches_and_before_the_last_3),
        cmocka_unit_test(a_disk_without_direct_writes_gets_no_zeros),
    };
    return cmocka_run_group_tests_name("wal/direct", tests, NULL, NULL);
}
