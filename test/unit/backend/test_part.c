/* Long rows in parts and scans: in every encoding, across changes of the file, and with damage. */
#include "rows.h"

#include "backend/backend_int.h"
#include "backend/defrag.h"

enum { LONG_BYTES = 300000, PART_BYTES_MAX = BACKEND_PART_BYTES + 5000 };

static struct bytes put_row(struct store *s, size_t len, enum content content)
{
    uint8_t key[17];
    const struct bytes kv = key_value(1, len, content);
    put_one(s, TABLE_KEY, revision(key, 1, 0), kv);
    return kv;
}

/* Reads a part in a transaction of its own. Whatever it gives must be right. */
static int get_part(struct store *s, struct bytes kv, size_t at, struct backend_part *part)
{
    uint8_t key[17];
    struct backend_read *r = read_begin(s);
    int rc = backend_get_part(&s->face, r, revision(key, 1, 0), at, part);
    if (rc == 0) {
        assert_int_equal(part->whole_bytes, kv.len);
        assert_in_range(part->bytes.len, 1, kv.len - at);
        assert_true(bytes_eq(part->bytes, bytes_of(kv.data + at, part->bytes.len)));
        assert_true(part->in_place || part->bytes.len <= PART_BYTES_MAX);
    }
    s->face.read_end(r);
    return rc;
}

static int get_all(struct store *s, struct bytes kv)
{
    struct backend_part part = {0};
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < kv.len; at += part.bytes.len)
        rc = get_part(s, kv, at, &part);
    return rc;
}

/* Reads the table as a hash does, which keeps LMDB's cursor a record ahead. With `seeks`, each row
 * is read again by a seek, which must forget that record. */
static int verify_all(struct store *s, size_t *row_count, bool seeks)
{
    struct backend_read *r = read_begin(s);
    struct backend_cursor *c = NULL;
    struct bytes k, v;
    assert_int_equal(s->face.cursor_open(r, TABLE_KEY, &c), 0);
    (void)backend_cursor_verified(&s->face, c);
    int rc = s->face.seek(c, BYTES_EMPTY, &k, &v);
    for (*row_count = 0; rc == 0; rc = s->face.next(c, &k, &v)) {
        uint8_t key[17];
        const struct bytes expected = revision(key, ++*row_count, 0);
        assert_true(bytes_eq(k, expected));
        if (seeks) assert_int_equal(s->face.seek(c, expected, &k, &v), 0);
        assert_true(bytes_eq(k, expected));
    }
    s->face.cursor_close(c);
    s->face.read_end(r);
    return rc;
}

static void a_verifying_scan_gives_each_row_once(void **state)
{
    static const size_t LENGTHS[] = {8000, 10, 3000, 4500, 0, LONG_BYTES, 600, 8000};
    enum { ROWS = 200 }; /* for several leaves */
    struct store s;
    size_t count = 0;
    store_init_as(&s, FORMAT_3);
    struct backend_tx *tx = tx_begin(&s);
    for (uint64_t rev = 1; rev <= ROWS; rev++) {
        uint8_t key[17];
        const size_t len = LENGTHS[rev % (sizeof LENGTHS / sizeof *LENGTHS)];
        tx_put(&s, tx, TABLE_KEY, revision(key, rev, 0), key_value(rev, len, NOISE));
    }
    tx_commit(&s, tx);
    for (int seeks = 0; seeks <= 1; seeks++) {
        assert_int_equal(verify_all(&s, &count, seeks), E_NOTFOUND);
        assert_int_equal(count, ROWS);
    }
    store_deinit(&s);
}

static void the_parts_are_the_row_and_are_decompressed_once(void **state)
{
    static const size_t LENGTHS[] = {0, 600, 5000, 65515, 65531, 65532, 65533, 131068, LONG_BYTES};
    for (size_t e = 0; e < ENCODING_COUNT; e++) {
        struct store s;
        store_init_as(&s, ENCODINGS[e]);
        const bool is_dense = ENCODINGS[e].compression == BACKEND_COMPRESSION_ZSTD;
        for (size_t i = 0; i < CONTENT_COUNT * (sizeof LENGTHS / sizeof *LENGTHS); i++) {
            const struct bytes kv =
                put_row(&s, LENGTHS[i / CONTENT_COUNT], (enum content)(i % CONTENT_COUNT));
            const uint64_t before = backend_lmdb_decompressed_bytes(s.lmdb);
            struct backend_part part = {.glance = true};
            assert_int_equal(get_part(&s, kv, 0, &part), 0);
            assert_true(is_dense || part.bytes.len >= BACKEND_GLANCE_BYTES ||
                        part.bytes.len == kv.len);
            assert_int_equal(get_all(&s, kv), 0);
            assert_in_range(
                backend_lmdb_decompressed_bytes(s.lmdb) - before, 0,
                kv.len + (kv.len <= ROW_ONE_BLOCK_BYTES_MAX ? kv.len : BACKEND_GLANCE_BYTES));
        }
        store_deinit(&s);
    }
}

/* As after a defragmentation in the middle of a response. */
static void a_row_may_be_stored_in_another_way_between_two_parts(void **state)
{
    struct store s[ENCODING_COUNT];
    struct bytes kv = BYTES_EMPTY;
    struct backend_part part = {0};
    struct prng p;
    prng_init(&p, 1);
    for (unsigned i = 0; i < ENCODING_COUNT; i++) {
        store_init_as(&s[i], ENCODINGS[i]);
        kv = put_row(&s[i], LONG_BYTES, TEXT);
    }
    for (size_t at = 0; at < kv.len; at += 4999)
        assert_int_equal(get_part(&s[prng_below(&p, ENCODING_COUNT)], kv, at, &part), 0);
    for (unsigned i = 0; i < ENCODING_COUNT; i++)
        store_deinit(&s[i]);
}

static bool is_compressed(struct store *s, uint64_t rev, struct bytes kv)
{
    uint8_t key[17];
    const uint64_t before = backend_lmdb_decompressed_bytes(s->lmdb);
    struct backend_read *r = read_begin(s);
    expect_row(s, r, TABLE_KEY, revision(key, rev, 0), kv);
    s->face.read_end(r);
    return backend_lmdb_decompressed_bytes(s->lmdb) > before;
}

static void the_spare_bytes_can_end_within_a_transaction(void **state)
{
    struct store s;
    uint8_t key[17];
    store_init_as(&s, FORMAT_3);
    s.lmdb->roomy_bytes = LONG_BYTES * 5 / 2;
    const struct bytes kv = key_value(1, LONG_BYTES, TEXT);
    struct backend_tx *tx = tx_begin(&s);
    for (uint64_t rev = 1; rev <= 3; rev++)
        tx_put(&s, tx, TABLE_KEY, revision(key, rev, 0), kv);
    tx_commit(&s, tx);
    put_one(&s, TABLE_KEY, revision(key, 4, 0), kv);
    for (uint64_t rev = 1; rev <= 4; rev++)
        assert_int_equal(is_compressed(&s, rev, kv), rev > 2);
    store_deinit(&s);
}

static void a_dense_row_with_distant_repeats_is_one_small_part(void **state)
{
    enum { PERIOD_BYTES = 40000, KEPT_BYTES = 100 }; /* the other fields lie at both ends */
    static uint8_t row[2 * LONG_BYTES];
    uint8_t key[17];
    struct store s;
    struct backend_part part = {0};
    MDB_stat stat;
    store_init_as(&s, FORMAT_3);
    (void)put_row(&s, 1, TEXT);
    s.lmdb->dense_bytes = 1;
    const struct bytes kv = key_value(1, LONG_BYTES, TEXT);
    memcpy(row, kv.data, kv.len);
    for (size_t i = PERIOD_BYTES; i < kv.len - KEPT_BYTES; i++)
        row[i] = row[i - PERIOD_BYTES];
    put_one(&s, TABLE_KEY, revision(key, 1, 0), bytes_of(row, kv.len));
    struct backend_read *r = read_begin(&s);
    assert_int_equal(backend_get_part(&s.face, r, revision(key, 1, 0), 0, &part), 0);
    assert_true(bytes_eq(part.bytes, bytes_of(row, kv.len)));
    assert_int_equal(mdb_stat(r->txn, s.lmdb->dbi[TABLE_KEY], &stat), 0);
    assert_in_range(stat.ms_overflow_pages * stat.ms_psize, 1, PERIOD_BYTES);
    s.face.read_end(r);
    store_deinit(&s);
}

static void a_dense_row_written_during_a_defragmentation_does_not_grow(void **state)
{
    struct store s;
    struct backend_defrag *d = NULL;
    bool must_end = false;
    store_init_as(&s, FORMAT_3);
    (void)put_row(&s, 1, TEXT);
    s.lmdb->dense_bytes = 1;
    assert_int_equal(backend_defrag_begin(s.lmdb, NULL, &d, &s.em), 0);
    (void)put_row(&s, LONG_BYTES, TEXT);
    const uint64_t before = backend_defrag_bytes(s.lmdb);
    int rc = 1;
    while (rc == 1) {
        rc = backend_defrag_step(d, 1, &s.em);
        if (rc == 0) rc = backend_defrag_next(d, &s.em);
    }
    assert_int_equal(rc, 0);
    assert_int_equal(backend_defrag_swap(d, &must_end, &s.em), 0);
    assert_in_range(backend_defrag_bytes(s.lmdb), 1, before);
    store_deinit(&s);
}

static void damage_in_any_page_ends_the_parts(void **state)
{
    for (enum content content = TEXT; content <= NOISE; content++) {
        struct store s;
        size_t len = 0;
        size_t found = 0;
        size_t rows = 0;
        store_init_as(&s, FORMAT_3);
        const struct bytes kv = put_row(&s, LONG_BYTES, content);
        uint8_t *file = file_bytes(s.path, &len);
        for (size_t page = 0; page < len; page += 4096) {
            enum { FLAGS_AT = 10, OVERFLOW_PAGE = 4, DAMAGE_AT = 100 };
            if (file[page + FLAGS_AT] != OVERFLOW_PAGE) continue;
            const uint8_t wrong = file[page + DAMAGE_AT] ^ 1;
            file_patch(s.path, page + DAMAGE_AT, bytes_of(&wrong, 1));
            assert_int_equal(get_all(&s, kv), E_CORRUPT);
            assert_int_equal(verify_all(&s, &rows, false), E_CORRUPT);
            file_patch(s.path, page + DAMAGE_AT, bytes_of(file + page + DAMAGE_AT, 1));
            found++;
        }
        assert_true(found > 20);
        assert_int_equal(get_all(&s, kv), 0);
        free(file);
        store_deinit(&s);
    }
}

static void a_missing_piece_ends_the_parts(void **state)
{
    enum { PIECE_BYTES = ROW_PAGE_ROOM - ROW_TRAILER_BYTES };
    for (uint32_t piece = 15; piece < 20; piece++) { /* around the second part's start; the last */
        struct store s;
        uint8_t key[17];
        uint8_t name[ROW_PIECE_KEY_BYTES];
        store_init_as(&s, FORMAT_3);
        const struct bytes kv = put_row(&s, (size_t)19 * PIECE_BYTES, NOISE);
        struct backend_tx *tx = tx_begin(&s);
        MDB_val k =
            backend__val(row_piece_key(revision(key, 1, 0).data, piece * PIECE_BYTES, name));
        assert_int_equal(mdb_del(tx->rows.txn, s.lmdb->dbi[TABLE_KEY], &k, NULL), 0);
        tx->rows.changed = true;
        tx_commit(&s, tx);
        assert_int_equal(get_all(&s, kv), E_CORRUPT);
        store_deinit(&s);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_verifying_scan_gives_each_row_once),
        cmocka_unit_test(the_parts_are_the_row_and_are_decompressed_once),
        cmocka_unit_test(a_row_may_be_stored_in_another_way_between_two_parts),
        cmocka_unit_test(the_spare_bytes_can_end_within_a_transaction),
        cmocka_unit_test(a_dense_row_with_distant_repeats_is_one_small_part),
        cmocka_unit_test(a_dense_row_written_during_a_defragmentation_does_not_grow),
        cmocka_unit_test(damage_in_any_page_ends_the_parts),
        cmocka_unit_test(a_missing_piece_ends_the_parts),
    };
    return cmocka_run_group_tests_name("backend/part", tests, NULL, NULL);
}
