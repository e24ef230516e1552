/* A bbolt file becomes a store while it arrives: cut anywhere, damaged anywhere, and short of
 * memory or disk. */
#include "fixture.h"

#include "base/endian.h"
#include "bbolt/bbolt_int.h"
#include "convert/convert_stream.h"

enum { PAGE = 1024, FILE_BYTES_MAX = 1 << 19, KEY_ROWS = 1500, LONG_VALUE_BYTES = 9000 };

struct sent {
    uint8_t data[FILE_BYTES_MAX];
    size_t bytes, at, piece_bytes;
    uint64_t unwritten_bytes_max;
    struct digest digest;
    /* While it is written. */
    size_t key_rows, row;
    enum table table;
    uint8_t key[17];
};

static int rewind_table(void *arg, size_t bucket, struct errmsg *em)
{
    struct sent *f = arg;
    f->row = 0;
    f->table = (enum table)bucket;
    return 0;
}

/* A KeyValue that has only its value. */
static uint8_t text[LONG_VALUE_BYTES] = {5 << 3 | 2, 0x80 | (LONG_VALUE_BYTES - 3) % 128,
                                         (LONG_VALUE_BYTES - 3) / 128};

/* Some tables are empty, most are inline and need several root pages, and some have pages. */
static int next_row(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em)
{
    struct sent *f = arg;
    size_t rows = f->table == TABLE_LEASE ? 40 : (size_t)f->table % 5;
    if (f->row == (f->table == TABLE_KEY ? f->key_rows : rows)) return E_NOTFOUND;
    endian_store_be64(f->key, ++f->row);
    *key = bytes_of(f->key, sizeof f->key);
    *value = bytes_of(text, f->row % 100 == 50 ? sizeof text : 20 + f->row % 60);
    return 0;
}

static void add_digest(struct sent *f)
{
    struct bytes key, value;
    for (size_t t = 0; t < TABLE_COUNT; t++) {
        (void)rewind_table(f, t, NULL);
        while (next_row(f, &key, &value, NULL) == 0)
            (void)digest_row(&f->digest, f->table, key, value);
    }
}

static struct sent *sent_new(struct world *w, size_t key_rows, bool lists_contents)
{
    struct sent *f = calloc(1, sizeof *f);
    struct bytes names[TABLE_COUNT];
    struct bbolt_writer *writer = NULL;
    assert_non_null(f);
    for (size_t t = 0; t < TABLE_COUNT; t++)
        names[t] = bytes_str(table_name((enum table)t));
    f->key_rows = key_rows;
    f->key[8] = '_';
    f->piece_bytes = 3000;
    const struct bbolt_source source = {TABLE_COUNT, names, rewind_table, next_row, f, NULL};
    const struct bbolt_writer_opts o = {.alloc = w->o.alloc, .source = &source, .page_bytes = PAGE};
    assert_int_equal(bbolt_writer_new(&o, &writer), 0);
    if (lists_contents) bbolt_writer_list_contents(writer);
    assert_int_equal(bbolt_writer_plan(writer, SIZE_MAX, NULL), 0);
    assert_int_equal(bbolt_writer_read(writer, f->data, sizeof f->data, &f->bytes, NULL), 0);
    assert_int_equal(f->bytes, bbolt_writer_bytes(writer));
    bbolt_writer_free(writer);
    add_digest(f);
    w->o.arg = f;
    return f;
}

static int next_piece(void *arg, uint64_t unwritten_bytes, struct bytes *piece)
{
    struct sent *f = arg;
    size_t left = f->bytes - f->at;
    *piece = bytes_of(f->data + f->at, left < f->piece_bytes ? left : f->piece_bytes);
    f->at += piece->len;
    if (unwritten_bytes > f->unwritten_bytes_max) f->unwritten_bytes_max = unwritten_bytes;
    return 0;
}

static int receive(struct world *w)
{
    struct sent *f = w->o.arg;
    f->at = 0;
    (void)w->o.disk->unlink(w->o.disk->arg, "to");
    return convert_stream_to_lmdb(&w->o, "to", &w->em, next_piece);
}

static void every_cut_gives_the_same_store(void **state)
{
    static const size_t PIECES[] = {FILE_BYTES_MAX, 5000, PAGE + 1, PAGE, 511, 15, 1};
    struct world w;
    world_init(&w);
    struct sent *f = sent_new(&w, KEY_ROWS, true);
    for (size_t i = 0; i < sizeof PIECES / sizeof *PIECES; i++) {
        f->piece_bytes = PIECES[i];
        assert_int_equal(receive(&w), 0);
        expect_digest(&w, "to", CONVERT_LMDB, &f->digest);
    }
    assert_in_range(f->unwritten_bytes_max, LONG_VALUE_BYTES, LONG_VALUE_BYTES + 2 * PAGE);
    free(f);
    world_deinit(&w);
}

static void only_a_large_file_is_compressed_densely(void **state)
{
    struct world w;
    struct prng p;
    size_t bytes[2] = {0, 0};
    world_init(&w);
    prng_init(&p, 1);
    for (size_t i = 3; i < sizeof text; i++) /* only the dense level shrinks this */
        text[i] = (uint8_t)prng_below(&p, 16);
    struct sent *f = sent_new(&w, KEY_ROWS, true);
    for (size_t dense = 0; dense < 2; dense++) {
        w.o.dense_bytes = f->bytes - dense;
        assert_int_equal(receive(&w), 0);
        free(simdisk_get_file(w.disk, "to", &bytes[dense]));
    }
    assert_true(bytes[1] < bytes[0]);
    free(f);
    world_deinit(&w);
}

static void the_list_leaves_it_a_bbolt_file(void **state)
{
    struct world w;
    world_init(&w);
    struct sent *f = sent_new(&w, KEY_ROWS, true);
    simdisk_put_file(w.disk, "body", bytes_of(f->data, f->bytes));
    expect_digest(&w, "body", CONVERT_BBOLT, &f->digest);
    free(f);
    world_deinit(&w);
}

static void only_an_intact_list_counts(void **state)
{
    struct world w;
    world_init(&w);
    struct sent *plain = sent_new(&w, 0, false);
    assert_false(bbolt_lists_contents(bytes_of(plain->data, plain->bytes)));
    assert_int_equal(receive(&w), E_CORRUPT);
    struct sent *f = sent_new(&w, 0, true);
    assert_true(bbolt_lists_contents(bytes_of(f->data, BBOLT_STREAM_HEAD_BYTES)));
    assert_false(bbolt_lists_contents(bytes_of(f->data, BBOLT_STREAM_HEAD_BYTES - 1)));
    for (size_t at = 0; at < BBOLT_CONTENTS_SUM_AT + 4; at++) {
        f->data[at] ^= 1;
        assert_false(bbolt_lists_contents(bytes_of(f->data, f->bytes)));
        f->data[at] ^= 1;
    }
    free(plain);
    free(f);
    world_deinit(&w);
}

static void a_file_of_another_length_is_refused(void **state)
{
    struct world w;
    world_init(&w);
    struct sent *f = sent_new(&w, 60, true);
    const size_t whole = f->bytes;
    for (f->bytes = 0; f->bytes <= whole + PAGE; f->bytes += PAGE / 2)
        assert_int_equal(receive(&w), f->bytes == whole ? 0 : E_CORRUPT);
    assert_non_null(strstr(w.em.text, "bytes follow the last page"));
    free(f);
    world_deinit(&w);
}

static void add_to_head(struct sent *f, size_t at, int64_t amount)
{
    endian_store_le64(f->data + at, endian_load_le64(f->data + at) + (uint64_t)amount);
    endian_store_le32(f->data + BBOLT_CONTENTS_SUM_AT, bbolt__contents_sum(f->data));
}

static void expect_refused_if_changed(struct world *w, size_t at)
{
    static const int64_t AMOUNTS[] = {-1, 1, INT32_MAX};
    for (size_t i = 0; i < sizeof AMOUNTS / sizeof *AMOUNTS; i++) {
        add_to_head(w->o.arg, at, AMOUNTS[i]);
        assert_int_equal(receive(w), E_CORRUPT);
        add_to_head(w->o.arg, at, -AMOUNTS[i]);
    }
}

static void a_list_that_lies_is_refused(void **state)
{
    struct world w;
    world_init(&w);
    struct sent *f = sent_new(&w, 60, true);
    for (size_t at = BBOLT_CONTENTS_LIST_AT; at < BBOLT_CONTENTS_SUM_AT; at += 8)
        expect_refused_if_changed(&w, at);
    expect_refused_if_changed(&w, BBOLT_HEAD_BYTES + 8);  /* the page size */
    expect_refused_if_changed(&w, BBOLT_HEAD_BYTES + 16); /* the root */
    expect_refused_if_changed(&w, BBOLT_HEAD_BYTES + 40); /* the page count */
    assert_int_equal(receive(&w), 0);
    free(f);
    world_deinit(&w);
}

static void a_damaged_page_header_never_changes_the_rows(void **state)
{
    struct world w;
    world_init(&w);
    struct sent *f = sent_new(&w, 40, true);
    struct bbolt_head h;
    for (size_t page = (size_t)2 * PAGE; page < f->bytes; page += (1 + (size_t)h.overflow) * PAGE) {
        bbolt__head(f->data + page, &h);
        for (size_t at = page; at < page + BBOLT_HEAD_BYTES; at++) {
            f->data[at] ^= 1;
            int rc = receive(&w);
            if (rc == 0) expect_digest(&w, "to", CONVERT_LMDB, &f->digest);
            if (rc != 0) assert_int_equal(rc, E_CORRUPT);
            f->data[at] ^= 1;
        }
    }
    free(f);
    world_deinit(&w);
}

static void rows_that_overlap_are_refused(void **state)
{
    enum { ELEMENT_BYTES = 16, POSITION_AT = 4, KEY_BYTES_AT = 8, VALUE_BYTES_AT = 12 };
    struct world w;
    struct bbolt_head h = {0};
    world_init(&w);
    struct sent *f = sent_new(&w, 60, true);
    uint8_t *leaf = f->data + PAGE;
    while (h.flags != BBOLT_PAGE_LEAF || h.count < 3) {
        leaf += (1 + (size_t)h.overflow) * PAGE;
        assert_true(leaf < f->data + f->bytes);
        bbolt__head(leaf, &h);
    }
    for (size_t i = 0; i < h.count; i++) { /* every value reaches the end of the leaf */
        const size_t at = BBOLT_HEAD_BYTES + i * ELEMENT_BYTES;
        const size_t value_at = at + endian_load_le32(leaf + at + POSITION_AT) +
                                endian_load_le32(leaf + at + KEY_BYTES_AT);
        endian_store_le32(leaf + at + VALUE_BYTES_AT,
                          (uint32_t)((1 + (size_t)h.overflow) * PAGE - value_at));
    }
    assert_int_equal(receive(&w), E_CORRUPT);
    assert_non_null(strstr(w.em.text, "rows overlap"));
    free(f);
    world_deinit(&w);
}

static void each_failed_write_is_an_error(void **state)
{
    struct world w;
    world_init(&w);
    struct sent *f = sent_new(&w, 60, true);
    const unsigned kinds = 1U << SIMDISK_WRITE | 1U << SIMDISK_SYNC;
    unsigned step = 0;
    int rc = 0;
    do {
        simdisk_set_fault(w.disk, (struct simdisk_fault){++step, E_IO, .kinds = kinds});
        rc = receive(&w);
    } while (rc == E_IO);
    assert_int_equal(rc, 0);
    assert_int_equal(step, 5); /* the pages and the meta pages, each with a sync */
    free(f);
    world_deinit(&w);
}

static void one_run(struct test_heap *heap, void *arg)
{
    struct world *w = arg;
    w->o.alloc = &heap->alloc;
    int rc = receive(w);
    assert_true(rc == 0 || rc == E_NOMEM);
}

static void each_failed_allocation_is_an_error(void **state)
{
    struct world w;
    world_init(&w);
    struct sent *f = sent_new(&w, 60, true);
    assert_true(test_heap_every_failure(one_run, &w) > 4);
    free(f);
    world_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_cut_gives_the_same_store),
        cmocka_unit_test(only_a_large_file_is_compressed_densely),
        cmocka_unit_test(the_list_leaves_it_a_bbolt_file),
        cmocka_unit_test(only_an_intact_list_counts),
        cmocka_unit_test(a_file_of_another_length_is_refused),
        cmocka_unit_test(a_list_that_lies_is_refused),
        cmocka_unit_test(a_damaged_page_header_never_changes_the_rows),
        cmocka_unit_test(rows_that_overlap_are_refused),
        cmocka_unit_test(each_failed_write_is_an_error),
        cmocka_unit_test(each_failed_allocation_is_an_error),
    };
    return cmocka_run_group_tests_name("convert_stream", tests, NULL, NULL);
}
