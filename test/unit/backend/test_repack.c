/* Refilling the leaves that deletions of compressed rows leave partly empty. */
#include "rows.h"

#include "backend/defrag.h"
#include "backend/scrub.h"

enum { ROWS = 1200, PAGE = 4096 };

/* Lengths as of pods and leases, and some that need overflow pages. Each is made once,
 * since that takes longer than storing it. */
static struct bytes row_of(uint64_t rev)
{
    static struct bytes made[3 * ROWS + 1];
    if (made[rev].data != NULL) return made[rev];
    const size_t len = rev % 7 == 0 ? 300 : rev % 41 == 0 ? 20000 : 2000 + rev * 131 % 5000;
    const struct bytes row = key_value(rev, len, rev % 53 == 0 ? NOISE : TEXT);
    uint8_t *copy = malloc(row.len);
    assert_non_null(copy);
    made[rev] = bytes_of(memcpy(copy, row.data, row.len), row.len);
    return made[rev];
}

static void put_rows(struct store *s, struct backend_tx *tx, uint64_t from, uint64_t to)
{
    uint8_t key[17];
    for (uint64_t rev = from; rev <= to; rev++)
        tx_put(s, tx, TABLE_KEY, revision(key, rev, 0), row_of(rev));
}

static void init_filled(struct store *s, uint64_t rows)
{
    store_init_as(s, FORMAT_3);
    struct backend_tx *tx = tx_begin(s);
    put_rows(s, tx, 1, rows);
    tx_commit(s, tx);
}

static void del_every(struct store *s, struct backend_tx *tx, uint64_t step, uint64_t rows)
{
    uint8_t key[17];
    for (uint64_t rev = step; rev <= rows; rev += step)
        tx_del(s, tx, TABLE_KEY, revision(key, rev, 0));
}

static void thin_out(struct store *s, uint64_t step, uint64_t rows)
{
    struct backend_tx *tx = tx_begin(s);
    del_every(s, tx, step, rows);
    tx_commit(s, tx);
}

static struct backend_size size_of(struct store *s)
{
    struct backend_size size = {0};
    assert_int_equal(s->face.size(s->face.arg, &size), 0);
    return size;
}

/* The scan also compares the table with its digest. `step` 0: no row is missing. */
static void expect_rows(struct store *s, struct backend_read *r, uint64_t step)
{
    struct backend_cursor *c = NULL;
    struct bytes k = BYTES_EMPTY;
    struct bytes v = BYTES_EMPTY;
    uint8_t key[17];
    assert_int_equal(s->face.cursor_open(r, TABLE_KEY, &c), 0);
    int rc = s->face.seek(c, BYTES_EMPTY, &k, &v);
    for (uint64_t rev = 1; rev <= ROWS; rev++) {
        if (step != 0 && rev % step == 0) continue;
        assert_int_equal(rc, 0);
        assert_true(bytes_eq(k, revision(key, rev, 0)) && bytes_eq(v, row_of(rev)));
        rc = s->face.next(c, &k, &v);
    }
    assert_int_equal(rc, E_NOTFOUND);
    s->face.cursor_close(c);
}

static void expect_rows_after_start(struct store *s, uint64_t step)
{
    store_reopen(s);
    struct backend_read *r = read_begin(s);
    expect_rows(s, r, step);
    s->face.read_end(r);
}

static void pages_are_nearly_as_full_as_after_a_defragmentation(void **state)
{
    struct store s;
    bool must_end = false;
    init_filled(&s, ROWS);
    struct backend_read *old = read_begin(&s);
    thin_out(&s, 3, ROWS);
    expect_rows(&s, old, 0);
    s.face.read_end(old);
    expect_rows_after_start(&s, 3);
    const uint64_t in_use = size_of(&s).in_use_bytes;
    assert_int_equal(backend_lmdb_compact(s.lmdb, &must_end, &s.em), 0);
    assert_in_range(in_use, 1, size_of(&s).in_use_bytes * 110 / 100);
    store_deinit(&s);
}

/* In a new file, every page that a transaction writes is a new one. */
static uint64_t pages_written_by_thinning(uint64_t step, uint64_t rows)
{
    struct store s;
    init_filled(&s, rows);
    const uint64_t before = size_of(&s).total_bytes;
    thin_out(&s, step, rows);
    const uint64_t pages = (size_of(&s).total_bytes - before) / PAGE;
    store_deinit(&s);
    return pages;
}

static void leaves_that_are_full_enough_are_not_rewritten(void **state)
{
    assert_in_range(pages_written_by_thinning(50, ROWS), 1, 4 * ROWS / 50);
}

/* Two of these rows fill 70 % of a leaf, and a third does not fit. */
static void leaves_that_cannot_be_fuller_are_not_rewritten(void **state)
{
    enum { STEP = 120 };
    struct store s;
    uint8_t key[17];
    store_init_as(&s, FORMAT_3);
    struct backend_tx *tx = tx_begin(&s);
    for (uint64_t rev = 1; rev <= ROWS; rev++)
        tx_put(&s, tx, TABLE_KEY, revision(key, rev, 0),
               key_value(rev, 1350, rev % STEP == 0 ? TEXT : NOISE));
    tx_commit(&s, tx);
    const uint64_t before = size_of(&s).total_bytes;
    thin_out(&s, STEP, ROWS);
    assert_in_range((size_of(&s).total_bytes - before) / PAGE, 1, 4 * ROWS / STEP);
    store_deinit(&s);
}

static int report_little_space(void *arg, const char *path, struct disk_space *out)
{
    *out = (struct disk_space){.free_bytes = 100 << 20};
    return 0;
}

static void nothing_is_rewritten_on_a_nearly_full_disk(void **state)
{
    struct store s;
    struct disk disk = *realdisk();
    bool must_end = false;
    disk.space = report_little_space;
    init_filled(&s, ROWS);
    s.disk = &disk;
    store_reopen(&s);
    thin_out(&s, 3, ROWS);
    const uint64_t in_use = size_of(&s).in_use_bytes;
    s.disk = NULL;
    store_reopen(&s);
    assert_int_equal(backend_lmdb_compact(s.lmdb, &must_end, &s.em), 0);
    assert_true(in_use > size_of(&s).in_use_bytes * 115 / 100);
    store_deinit(&s);
}

static void a_transaction_rewrites_a_limited_number_of_pages(void **state)
{
    struct store s;
    bool must_end = false;
    init_filled(&s, 3 * ROWS);
    thin_out(&s, 3, 3 * ROWS);
    const uint64_t in_use = size_of(&s).in_use_bytes;
    assert_int_equal(backend_lmdb_compact(s.lmdb, &must_end, &s.em), 0);
    assert_true(in_use > size_of(&s).in_use_bytes * 115 / 100);
    store_deinit(&s);
}

static void an_aborted_transaction_changes_nothing(void **state)
{
    struct store s;
    init_filled(&s, ROWS);
    struct backend_tx *tx = tx_begin(&s);
    del_every(&s, tx, 3, ROWS);
    s.face.abort(tx);
    put_text(&s, TABLE_META, "a", "b");
    expect_rows_after_start(&s, 0);
    store_deinit(&s);
}

static void puts_may_come_between_the_deletions(void **state)
{
    struct store s;
    uint8_t key[17];
    init_filled(&s, ROWS / 2);
    struct backend_tx *tx = tx_begin(&s);
    for (uint64_t rev = 2; rev <= ROWS / 2; rev += 2) {
        tx_del(&s, tx, TABLE_KEY, revision(key, rev, 0));
        if (rev % 100 == 0) put_rows(&s, tx, rev - 1, rev - 1);
    }
    put_rows(&s, tx, ROWS / 2 + 1, ROWS);
    del_every(&s, tx, 2, ROWS);
    tx_commit(&s, tx);
    expect_rows_after_start(&s, 2);
    store_deinit(&s);
}

static void a_damaged_row_gets_no_new_checksum(void **state)
{
    struct store s;
    uint8_t key[17];
    size_t len = 0;
    size_t at = 0;
    struct bytes v = BYTES_EMPTY;
    init_filled(&s, ROWS);
    uint8_t *file = file_bytes(s.path, &len);
    while (memcmp(file + at, "\x06/k/101", 7) != 0)
        assert_true(++at + 7 <= len);
    free(file);
    file_patch(s.path, at + 2, bytes_str("K"));
    thin_out(&s, 3, ROWS);
    struct backend_read *r = read_begin(&s);
    assert_int_equal(s.face.get(r, TABLE_KEY, revision(key, 101, 0), &v), E_CORRUPT);
    assert_non_null(strstr(s.damage.text, "checksum mismatch"));
    expect_row(&s, r, TABLE_KEY, revision(key, 100, 0), row_of(100));
    s.face.read_end(r);
    store_deinit(&s);
}

static void a_scrub_and_a_defragmentation_continue(void **state)
{
    struct store s;
    struct backend_defrag *d = NULL;
    struct backend_scrub_slice slice;
    bool must_end = false;
    init_filled(&s, ROWS);
    assert_int_equal(backend_scrub(s.lmdb, realdisk(), 1 << 20, &slice, &s.em), 0);
    assert_int_equal(slice.place.table, TABLE_KEY);
    assert_int_equal(backend_defrag_begin(s.lmdb, NULL, &d, &s.em), 0);
    thin_out(&s, 3, ROWS);
    assert_int_equal(backend_scrub(s.lmdb, realdisk(), SIZE_MAX, &slice, &s.em), 0);
    assert_int_equal(slice.place.table, TABLE_COUNT);
    while (backend_defrag_step(d, ROWS, &s.em) == 1) {}
    assert_int_equal(backend_defrag_swap(d, &must_end, &s.em), 0);
    expect_rows_after_start(&s, 3);
    store_deinit(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pages_are_nearly_as_full_as_after_a_defragmentation),
        cmocka_unit_test(leaves_that_are_full_enough_are_not_rewritten),
        cmocka_unit_test(leaves_that_cannot_be_fuller_are_not_rewritten),
        cmocka_unit_test(nothing_is_rewritten_on_a_nearly_full_disk),
        cmocka_unit_test(a_transaction_rewrites_a_limited_number_of_pages),
        cmocka_unit_test(an_aborted_transaction_changes_nothing),
        cmocka_unit_test(puts_may_come_between_the_deletions),
        cmocka_unit_test(a_damaged_row_gets_no_new_checksum),
        cmocka_unit_test(a_scrub_and_a_defragmentation_continue),
    };
    return cmocka_run_group_tests_name("backend/repack", tests, NULL, NULL);
}
