/* The formats while nothing is damaged: every shape of row, its size, and changes of encoding. */
#include "backend/defrag.h"
#include "backend/file_int.h"
#include "base/crc32c.h"
#include "form.h"
#include "rows.h"

static void expect_model(struct store *s, const struct model *m)
{
    int rc = read_all(&s->face, m, &s->em);
    if (rc == 0) rc = read_file(realdisk(), s->path, &s->heap.alloc, m, &s->em);
    if (rc == 0) rc = backend_walk(realdisk(), s->path, &s->heap.alloc, NULL, NULL, &s->em);
    if (rc != 0) fail_msg("%d: %s", rc, s->em.text);
}

static struct backend_size size_of(struct store *s)
{
    struct backend_size size;
    assert_int_equal(s->face.size(s->face.arg, &size), 0);
    return size;
}

static void put_many(struct store *s, uint64_t count, size_t len, enum content content)
{
    uint8_t key[17];
    struct backend_tx *tx = tx_begin(s);
    for (uint64_t rev = 1; rev <= count; rev++)
        tx_put(s, tx, TABLE_KEY, revision(key, rev, 0), key_value(rev, len, content));
    tx_commit(s, tx);
}

static void every_reader_gives_what_was_put(void **state)
{
    for (size_t e = 0; e < ENCODING_COUNT; e++) {
        struct store s;
        struct model m = {0};
        struct prng p;
        uint64_t next = 1;
        prng_init(&p, e);
        store_init_as(&s, ENCODINGS[e]);
        for (unsigned i = 0; i < (form_is_long() ? 3000U : 20U); i++) {
            churn(&s, &m, &p, &next);
            if (i % 20 == 19) expect_model(&s, &m);
        }
        store_reopen(&s);
        assert_int_equal(backend_lmdb_format(s.lmdb), ENCODINGS[e].format);
        expect_model(&s, &m);
        bool must_end = false;
        assert_int_equal(backend_lmdb_compact(s.lmdb, &must_end, &s.em), 0);
        expect_model(&s, &m);
        model_clear(&m);
        store_deinit(&s);
    }
}

static void expect_brief(const struct backend_brief *brief, struct bytes whole)
{
    struct pb_kv got;
    struct pb_kv put;
    assert_int_equal(pb_kv_decode(brief->bytes, &got), 0);
    assert_int_equal(pb_kv_decode(whole, &put), 0);
    assert_true(bytes_eq(got.key, put.key));
    assert_int_equal(got.mod_revision, put.mod_revision);
    assert_int_equal(got.lease, put.lease);
    assert_int_equal(got.value.len, brief->in_place ? put.value.len : 0);
    assert_int_equal(brief->whole_bytes, whole.len);
    assert_int_equal(brief->in_place ? crc32c(brief->bytes) : brief->whole_crc, crc32c(whole));
    if (brief->whole_crc != 0) assert_int_equal(brief->whole_crc, crc32c(whole));
}

/* Expects that `key` is the last row. */
static void expect_completed(struct store *s, struct backend_read *r, struct bytes key,
                             struct bytes whole)
{
    struct backend_cursor *c = NULL;
    assert_int_equal(s->face.cursor_open(r, TABLE_KEY, &c), 0);
    const struct backend_brief *brief = backend_cursor_brief(&s->face, c);
    assert_int_equal(s->face.seek(c, key, NULL, NULL), 0);
    assert_int_equal(complete_row(&s->face, c, brief, whole), 0);
    assert_int_equal(s->face.next(c, NULL, NULL), E_NOTFOUND);
    s->face.cursor_close(c);
}

static void lengths_around_each_limit_come_back(void **state)
{
    static const size_t limits[] = {500, 2000, 4060, 8120, 1500000};
    struct store s;
    uint8_t key[17];
    store_init_as(&s, FORMAT_3);
    for (uint64_t i = 0; i < (uint64_t)4 * 60 * CONTENT_COUNT + CONTENT_COUNT; i++) {
        const uint64_t step = i / CONTENT_COUNT;
        const struct bytes kv =
            key_value(i + 1, limits[step / 60] - 30 + step % 60, (enum content)(i % CONTENT_COUNT));
        struct backend_brief brief;
        put_one(&s, TABLE_KEY, revision(key, i + 1, 0), kv);
        struct backend_read *r = read_begin(&s);
        expect_row(&s, r, TABLE_KEY, bytes_of(key, sizeof key), kv);
        assert_int_equal(
            backend_get_brief(&s.face, r, bytes_of(key, sizeof key), BACKEND_NEED_FIELDS, &brief),
            0);
        expect_brief(&brief, kv);
        if (i % CONTENT_COUNT == TEXT && kv.len > 1000)
            assert_in_range(brief.saved_bytes, kv.len / 10, kv.len - 1);
        if (i % CONTENT_COUNT == NOISE) assert_int_equal(brief.saved_bytes, 0);
        expect_completed(&s, r, bytes_of(key, sizeof key), kv);
        assert_int_equal(
            backend_get_brief(&s.face, r, bytes_of(key, sizeof key), BACKEND_NEED_LENGTH, &brief),
            0);
        assert_int_equal(brief.whole_bytes, kv.len);
        s.face.read_end(r);
    }
    store_reopen(&s);
    store_deinit(&s);
}

static void a_key_longer_than_a_page_is_in_the_brief_value(void **state)
{
    static uint8_t text[20000];
    static uint8_t raw[41000];
    struct store s;
    struct backend_brief brief;
    uint8_t key[17];
    fill(text, sizeof text, TEXT, 1);
    const struct bytes all = bytes_of(text, sizeof text);
    const struct pb_kv kv = {.key = all, .value = all, .lease = 5};
    const struct bytes row = bytes_of(raw, (size_t)(pb_kv_write(&kv, raw) - raw));
    store_init_as(&s, FORMAT_3);
    put_one(&s, TABLE_KEY, revision(key, 2, 0), row);
    store_reopen(&s);
    struct backend_read *r = read_begin(&s);
    expect_row(&s, r, TABLE_KEY, bytes_of(key, sizeof key), row);
    assert_int_equal(
        backend_get_brief(&s.face, r, bytes_of(key, sizeof key), BACKEND_NEED_FIELDS, &brief), 0);
    expect_brief(&brief, row);
    expect_completed(&s, r, bytes_of(key, sizeof key), row);
    s.face.read_end(r);
    store_deinit(&s);
}

static void a_brief_cursor_steps_over_pieces(void **state)
{
    struct store s;
    struct backend_cursor *c = NULL;
    uint8_t key[18];
    uint64_t rev = 3;
    store_init_as(&s, FORMAT_3);
    put_many(&s, 9, 30000, TEXT);
    struct backend_read *r = read_begin(&s);
    assert_int_equal(s.face.cursor_open(r, TABLE_KEY, &c), 0);
    const struct backend_brief *brief = backend_cursor_brief(&s.face, c);
    (void)revision(key, 2, 0);
    key[17] = 0; /* between revision 2 and its pieces */
    int rc = s.face.seek(c, bytes_of(key, sizeof key), NULL, NULL);
    for (; rc == 0; rc = s.face.next(c, NULL, NULL), rev++)
        expect_brief(brief, key_value(rev, 30000, TEXT));
    assert_int_equal(rc, E_NOTFOUND);
    assert_int_equal(rev, 10);
    s.face.cursor_close(c);
    s.face.read_end(r);
    store_deinit(&s);
}

static void the_keys_of_pieces_are_reserved(void **state)
{
    struct store s;
    uint8_t key[ROW_PIECE_KEY_BYTES];
    uint8_t rev[17];
    store_init_as(&s, FORMAT_3);
    put_many(&s, 1, 9000, NOISE);
    const struct bytes piece =
        row_piece_key(revision(rev, 1, 0).data, ROW_PAGE_ROOM - ROW_TRAILER_BYTES, key);
    expect_none(&s, TABLE_KEY, piece);
    struct backend_tx *tx = tx_begin(&s);
    tx_del(&s, tx, TABLE_KEY, piece);
    tx_commit(&s, tx);
    tx = tx_begin(&s);
    assert_int_equal(s.face.put(tx, TABLE_KEY, piece, BYTES_EMPTY, &s.em), E_INVAL);
    s.face.abort(tx);
    store_reopen(&s);
    store_deinit(&s);
}

/* A longer record would make LMDB search its free list for adjacent pages. */
static void no_record_of_a_revision_exceeds_a_page(void **state)
{
    struct store s;
    struct backend_file *f = NULL;
    struct file_tree tree;
    size_t count = 0;
    store_init_as(&s, FORMAT_3);
    put_many(&s, 20, 20000, NOISE);
    put_many(&s, 10, 50000, TEXT);
    const struct backend_file_opts o = {.alloc = &s.heap.alloc, .disk = realdisk(), .path = s.path};
    assert_int_equal(backend_file_open(&o, &f, &s.em), 0);
    assert_int_equal(file__tree_init(&tree, f, &f->table[TABLE_KEY]), 0);
    for (int rc = file__tree_seek(&tree, BYTES_EMPTY); rc == 0; rc = file__tree_next(&tree)) {
        struct record rec;
        uint16_t flags = 0;
        assert_int_equal(file__tree_row(&tree, &rec.key, &rec.bytes, &flags), 0);
        assert_in_range(rec.bytes.len, 1, ROW_PAGE_ROOM);
        count++;
    }
    assert_true(count > 100);
    file__tree_deinit(&tree);
    backend_file_close(f);
    store_deinit(&s);
}

static uint64_t bytes_in_use(struct backend_encoding e, size_t len, enum content content)
{
    struct store s;
    store_init_as(&s, e);
    put_many(&s, 300, len, content);
    const struct backend_size size = size_of(&s);
    assert_true(size.plain_bytes >= 300 * len);
    store_deinit(&s);
    return size.in_use_bytes;
}

/* 26 of 64 bytes of TEXT are random, so 0.4 is the least. */
static void compressed_rows_fill_their_pages(void **state)
{
    for (size_t len = 2500; len < 13000; len += 2300)
        assert_in_range(bytes_in_use(FORMAT_3, len, TEXT), 300 * len * 40 / 100,
                        300 * len * 58 / 100);
    assert_true(bytes_in_use(UNCOMPRESSED, 3000, ONE_LETTER) > (uint64_t)300 * 3000);
}

static void noise_takes_about_as_much_as_in_format_1(void **state)
{
    for (size_t len = 256; len < 13000; len += 1450 * form_pick(4, 1))
        assert_in_range(bytes_in_use(FORMAT_3, len, NOISE), 300 * len,
                        bytes_in_use(FORMAT_1, len, NOISE) * 105 / 100);
}

/* Defragments, with a commit between any two steps. */
static void convert_under_load(struct store *s, struct model *m, bool converts, uint64_t *next)
{
    struct backend_defrag *d = NULL;
    struct prng p;
    bool must_end = false;
    prng_init(&p, *next);
    const struct backend_defrag_opts o = {.converts = converts};
    assert_int_equal(backend_defrag_begin(s->lmdb, &o, &d, &s->em), 0);
    int rc = 1;
    for (unsigned step = 0; rc == 1; step++) {
        if (step < 20) churn(s, m, &p, next);
        rc = backend_defrag_step(d, 16, &s->em);
        if (rc == 0) rc = backend_defrag_next(d, &s->em);
    }
    churn(s, m, &p, next);
    if (rc == 0) rc = backend_defrag_swap(d, &must_end, &s->em);
    if (rc != 0) fail_msg("%d: %s", rc, s->em.text);
    churn(s, m, &p, next);
}

/* Only the second of three defragmentations is a conversion. */
static void convert_beside_old_reads(struct backend_encoding first)
{
    struct store s;
    struct model m = {0};
    uint64_t next = 1;
    store_init_as(&s, first);
    s.encoding = FORMAT_3;
    store_reopen(&s);
    for (unsigned i = 0; i < 3; i++) {
        struct model before;
        model_copy(&before, &m);
        struct backend_read *old = read_begin(&s);
        convert_under_load(&s, &m, i == 1, &next);
        assert_int_equal(backend_lmdb_format(s.lmdb), i == 0 ? first.format : 3);
        assert_int_equal(scan_table(&s.face, old, &before, TABLE_KEY), 0);
        s.face.read_end(old);
        model_clear(&before);
        expect_model(&s, &m);
    }
    model_clear(&m);
    store_deinit(&s);
}

static void a_defragmentation_changes_the_format_while_old_reads_go_on(void **state)
{
    convert_beside_old_reads(FORMAT_1);
    convert_beside_old_reads(FORMAT_2);
}

static struct backend_size size_after_defragmenting(struct store *s, struct backend_encoding e)
{
    bool must_end = false;
    s->encoding = e;
    store_reopen(s);
    assert_int_equal(backend_lmdb_compact(s->lmdb, &must_end, &s->em), 0);
    return size_of(s);
}

static void a_defragmentation_applies_the_compression_to_old_rows(void **state)
{
    struct store s;
    store_init_as(&s, FORMAT_3);
    put_many(&s, 200, 4000, ONE_LETTER);
    const struct backend_size packed = size_of(&s);
    assert_true(packed.total_bytes < 60000);
    assert_in_range(packed.plain_bytes, 200 * 4000, 200 * 4100);
    assert_true(size_after_defragmenting(&s, UNCOMPRESSED).total_bytes > 800000);
    const struct backend_size again = size_after_defragmenting(&s, FORMAT_3);
    assert_true(again.total_bytes <= packed.total_bytes);
    assert_int_equal(again.plain_bytes, packed.plain_bytes);
    store_deinit(&s);
}

static int put_and_read(struct store *s, const struct model *m)
{
    struct backend_tx *tx = tx_begin(s);
    int rc = 0;
    for (size_t i = 0; i < m->count && rc == 0; i++) {
        const struct model_row *row = m->row[i];
        rc = s->face.put(tx, row->table, bytes_of(row->key, row->key_bytes),
                         bytes_of(row->value, row->value_bytes), &s->em);
    }
    if (rc < 0) s->face.abort(tx);
    if (rc < 0) return rc;
    tx_commit(s, tx);
    return read_all(&s->face, m, &s->em);
}

static void each_allocation_may_fail(void **state)
{
    struct store s;
    struct model m = {0};
    uint8_t key[17];
    int rc = E_NOMEM;
    for (uint64_t rev = 1; rev <= CONTENT_COUNT; rev++)
        model_put(&m, TABLE_KEY, revision(key, rev, 0),
                  key_value(rev, 8800, (enum content)rev - 1));
    store_init_as(&s, FORMAT_3);
    for (size_t n = 1; rc == E_NOMEM; n++) {
        store_reopen(&s);
        s.heap.fail_at = s.heap.allocation_count + n;
        rc = put_and_read(&s, &m);
        s.heap.fail_at = 0;
        assert_true(rc == E_NOMEM || n > 4);
    }
    assert_int_equal(rc, 0);
    model_clear(&m);
    store_deinit(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_reader_gives_what_was_put),
        cmocka_unit_test(lengths_around_each_limit_come_back),
        cmocka_unit_test(a_key_longer_than_a_page_is_in_the_brief_value),
        cmocka_unit_test(a_brief_cursor_steps_over_pieces),
        cmocka_unit_test(the_keys_of_pieces_are_reserved),
        cmocka_unit_test(no_record_of_a_revision_exceeds_a_page),
        cmocka_unit_test(compressed_rows_fill_their_pages),
        cmocka_unit_test(noise_takes_about_as_much_as_in_format_1),
        cmocka_unit_test(a_defragmentation_changes_the_format_while_old_reads_go_on),
        cmocka_unit_test(a_defragmentation_applies_the_compression_to_old_rows),
        cmocka_unit_test(each_allocation_may_fail)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
