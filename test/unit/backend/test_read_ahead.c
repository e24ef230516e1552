/* What the store reads from the disk beyond the pages that it needs. */
#include "rows.h"

#include <sys/mman.h>

#include "backend/backend_int.h"

enum { FIRST = 1000, STEPS = 200, ROWS = 300, ROW_BYTES = 5000 };

static void a_scan_asks_for_each_block_once_and_in_time(void **state)
{
    (void)state;
    struct read_ahead a = {0};
    unsigned asked = 0;
    unsigned calls = 0;
    for (uintptr_t block = FIRST; block < FIRST + STEPS; block++) {
        if (block > FIRST + 4) assert_true(a.until > block);
        const unsigned count = read_ahead_move(&a, block);
        assert_true(a.until <= block + READ_AHEAD_BLOCKS_MAX);
        assert_int_equal(read_ahead_move(&a, block - 3), 0); /* its leaf */
        asked += count;
        calls += count > 0;
    }
    assert_int_equal(asked, a.until - (FIRST + 2));
    assert_true(calls < STEPS / 8);
}

static void rows_at_random_places_ask_for_nothing(void **state)
{
    (void)state;
    struct read_ahead a = {0};
    for (uintptr_t n = 1; n <= STEPS; n++) {
        const uintptr_t block = FIRST + 10 * (n * 37 % 101);
        assert_int_equal(read_ahead_move(&a, block), 0);
        assert_int_equal(read_ahead_move(&a, block + 1), 0); /* the rest of the row */
    }
}

static void a_scan_goes_on_after_a_page_elsewhere(void **state)
{
    (void)state;
    struct read_ahead a = {0};
    for (uintptr_t block = FIRST; block < FIRST + STEPS; block++)
        (void)read_ahead_move(&a, block);
    assert_int_equal(read_ahead_move(&a, 5), 0);
    assert_int_equal(read_ahead_move(&a, FIRST + STEPS), 0);
    assert_true(read_ahead_move(&a, FIRST + STEPS + 1) > READ_AHEAD_BLOCKS_MAX / 4);
}

static size_t asked_bytes, most_bytes;

/* Takes the place of the C library's. */
int madvise(void *addr, size_t len, int advice)
{
    (void)addr;
    if (advice != MADV_WILLNEED) return 0;
    asked_bytes += len;
    if (len > most_bytes) most_bytes = len;
    return 0;
}

static void the_map_is_random_and_a_cursor_reads_ahead(void **state)
{
    (void)state;
    struct store s;
    uint8_t key[17];
    unsigned flags = 0;
    store_init_as(&s, BACKEND_ZSTD);
    assert_int_equal(mdb_env_get_flags(s.lmdb->env, &flags), 0);
    assert_true((flags & MDB_NORDAHEAD) != 0);
    struct backend_tx *tx = tx_begin(&s);
    for (uint64_t rev = 1; rev <= ROWS; rev++)
        tx_put(&s, tx, TABLE_KEY, revision(key, rev, 0), key_value(rev, ROW_BYTES, NOISE));
    tx_commit(&s, tx);
    struct backend_read *r = read_begin(&s);
    struct backend_cursor *c = NULL;
    asked_bytes = most_bytes = 0;
    assert_int_equal(backend__cursor_open(r, TABLE_KEY, &c), 0);
    int rc = backend__seek(c, revision(key, 1, 0), NULL, NULL);
    while (rc == 0)
        rc = backend__next(c, NULL, NULL);
    assert_int_equal(rc, E_NOTFOUND);
    assert_true(asked_bytes > ROWS * ROW_BYTES / 2);
    assert_int_equal(most_bytes, 128 * 1024);
    backend__cursor_close(c);
    s.face.read_end(r);
    store_deinit(&s);
}

static void a_long_record_is_asked_for_at_once(void **state)
{
    (void)state;
    static const uint8_t zeros[5 * READ_AHEAD_BLOCK_BYTES];
    struct store s;
    uint8_t key[17];
    store_init_as(&s, BACKEND_FORMAT_1);
    put_one(&s, TABLE_KEY, revision(key, 1, 0), bytes_of(zeros, sizeof zeros));
    struct backend_read *r = read_begin(&s);
    asked_bytes = 0;
    expect_row(&s, r, TABLE_KEY, revision(key, 1, 0), bytes_of(zeros, sizeof zeros));
    assert_in_range(asked_bytes, sizeof zeros, sizeof zeros + READ_AHEAD_BLOCK_BYTES);
    s.face.read_end(r);
    store_deinit(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_scan_asks_for_each_block_once_and_in_time),
        cmocka_unit_test(rows_at_random_places_ask_for_nothing),
        cmocka_unit_test(a_scan_goes_on_after_a_page_elsewhere),
        cmocka_unit_test(the_map_is_random_and_a_cursor_reads_ahead),
        cmocka_unit_test(a_long_record_is_asked_for_at_once),
    };
    return cmocka_run_group_tests_name("backend/read_ahead", tests, NULL, NULL);
}
