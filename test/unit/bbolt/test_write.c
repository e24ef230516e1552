/* The writer: what it writes is read back equal and passes the check, whatever the rows are like; in pieces of any size. */
#include "rows.h"

static const struct shape shapes[] = {
    {.count = 0},
    {.count = 1, .key_bytes = 9, .value_bytes = 3},
    {.count = 3, .key_bytes = 17, .value_bytes = 40},
    {.count = 200, .key_bytes = 18, .value_bytes = 300},
    {.count = 20000, .key_bytes = 17, .value_bytes = 20},
    {.count = 400, .key_bytes = 17, .value_bytes = 50, .large_one_in = 9, .large_bytes = 30000},
    {.count = 300, .key_bytes = 2000, .value_bytes = 10},
    {.count = 40, .key_bytes = BBOLT_KEY_BYTES_MAX, .value_bytes = 10},
    {.count = 3000, .key_bytes = 8, .value_bytes = 0},
};
enum { SHAPE_COUNT = sizeof shapes / sizeof shapes[0] };

static void check_shape(const struct shape *s, uint32_t page_bytes, uint64_t seed)
{
    struct world w;
    struct made m;
    struct bbolt *b = NULL;
    struct digest want, walked, read;
    struct bbolt_stats stats;
    world_init(&w);
    made_init(&m);
    made_store(&m, s, seed);
    made_digest(&m, &want);
    assert_int_equal(made_write(&w, &m, page_bytes), 0);
    for (int short_spans = 0; short_spans < 2; short_spans++) {
        assert_int_equal(world_open(&w, DB, short_spans != 0, &b), 0);
        assert_int_equal(bbolt_info(b)->page_bytes, page_bytes);
        assert_int_equal(bbolt_info(b)->file_bytes, bbolt_info(b)->total_bytes);
        assert_int_equal(walk_digest(&w, b, &walked, &stats), 0);
        assert_int_equal(stats.free_count, 0);
        assert_int_equal(walked.rows, want.rows);
        assert_int_equal(walked.crc, want.crc);
        assert_int_equal(face_digest(&w, b, &read), 0);
        assert_int_equal(read.crc, want.crc);
        bbolt_close(b);
    }
    made_deinit(&m);
    world_deinit(&w);
}

static void what_is_written_is_read_back(void **state)
{
    (void)state;
    for (uint32_t page_bytes = 1024; page_bytes <= 65536; page_bytes *= 4) {
        for (size_t i = 0; i < SHAPE_COUNT; i++)
            check_shape(&shapes[i], page_bytes, i + page_bytes);
    }
    for (size_t i = 0; i < SHAPE_COUNT; i++)
        check_shape(&shapes[i], 4096, 77 + i);
}

/* One row to a leaf would leave up to half of the file empty. */
static void rows_of_about_a_page_leave_small_gaps(void **state)
{
    (void)state;
    static const uint8_t value[9000];
    for (size_t len = 1100; len <= sizeof value; len += 500) {
        const struct shape s = {.count = 200};
        struct world w;
        struct made m;
        struct bbolt *b = NULL;
        world_init(&w);
        made_init(&m);
        made_add(&m, "key", &s, 1);
        for (size_t i = 0; i < s.count; i++)
            m.bucket[0].rows[i].value = bytes_of(value, len);
        assert_int_equal(made_write(&w, &m, 4096), 0);
        assert_int_equal(world_open(&w, DB, true, &b), 0);
        const uint64_t fixed_bytes = UINT64_C(6) * 4096; /* meta pages, branches and the root */
        assert_in_range(bbolt_info(b)->file_bytes, 0, fixed_bytes + s.count * (len + 24) * 10 / 9);
        bbolt_close(b);
        made_deinit(&m);
        world_deinit(&w);
    }
}

/* Every key is found by get() and by seek(), and what lies between two keys leads to the next. */
static void every_row_is_found(void **state)
{
    (void)state;
    struct world w;
    struct made m;
    struct bbolt *b = NULL;
    struct backend_read *r = NULL;
    struct backend_cursor *c = NULL;
    struct bytes k, v;
    uint8_t between[8];
    world_init(&w);
    made_init(&m);
    made_store(&m, &shapes[4], 5);
    assert_int_equal(made_write(&w, &m, 4096), 0);
    assert_int_equal(world_open(&w, DB, false, &b), 0);
    struct backend face = bbolt_face(b);
    assert_int_equal(face.read_begin(face.arg, &r, &w.em), 0);
    assert_int_equal(face.cursor_open(r, TABLE_KEY, &c), 0);
    const struct made_bucket *rows = &m.bucket[TABLE_KEY];
    for (size_t i = 0; i < rows->count; i += 7) {
        assert_int_equal(face.get(r, TABLE_KEY, rows->rows[i].key, &v), 0);
        assert_true(bytes_eq(v, rows->rows[i].value));
        endian_store_be64(between, i + 1); /* before row i, whose key is longer or equal */
        assert_int_equal(face.seek(c, bytes_of(between, sizeof between), &k, &v), 0);
        assert_true(bytes_eq(k, rows->rows[i].key));
        int rc = face.next(c, &k, &v);
        assert_int_equal(rc, i + 1 < rows->count ? 0 : E_NOTFOUND);
        if (rc == 0) assert_true(bytes_eq(k, rows->rows[i + 1].key));
    }
    assert_int_equal(face.seek(c, bytes_str("\xff"), &k, &v), E_NOTFOUND);
    assert_int_equal(face.next(c, &k, &v), E_NOTFOUND);
    assert_int_equal(face.get(r, TABLE_KEY, bytes_str("absent"), &v), E_NOTFOUND);
    assert_int_equal(face.get(r, TABLE_META, bytes_str("absent"), &v), E_NOTFOUND);
    assert_string_equal(bbolt_fault(r), "");
    face.cursor_close(c);
    face.read_end(r);
    struct backend_tx *tx = NULL;
    assert_int_equal(face.begin(face.arg, &tx, &w.em), E_UNSUPPORTED);
    bbolt_close(b);
    made_deinit(&m);
    world_deinit(&w);
}

/* A bucket that is missing is an empty table; one that is none of ours is walked all the same. */
static void buckets_may_be_missing_or_unknown(void **state)
{
    (void)state;
    struct world w;
    struct made m;
    struct bbolt *b = NULL;
    struct digest d;
    struct bbolt_stats stats;
    struct backend_read *r = NULL;
    struct bytes v;
    world_init(&w);
    made_init(&m);
    made_add(&m, "foreign", &shapes[3], 1);
    made_add(&m, "key", &shapes[2], 2);
    assert_int_equal(made_write(&w, &m, 4096), 0);
    assert_int_equal(world_open(&w, DB, false, &b), 0);
    assert_int_equal(walk_digest(&w, b, &d, &stats), 0);
    assert_int_equal(stats.other_row_count, shapes[3].count);
    assert_int_equal(stats.row_count[TABLE_KEY], shapes[2].count);
    assert_true(stats.bucket_met[TABLE_KEY]);
    assert_false(stats.bucket_met[TABLE_LEASE]);
    struct backend face = bbolt_face(b);
    assert_int_equal(face.read_begin(face.arg, &r, &w.em), 0);
    assert_int_equal(face.get(r, TABLE_LEASE, bytes_str("x"), &v), E_NOTFOUND);
    face.read_end(r);
    bbolt_close(b);
    made_deinit(&m);
    made_init(&m);
    assert_int_equal(made_write(&w, &m, 4096), 0); /* no bucket at all */
    assert_int_equal(world_open(&w, DB, false, &b), 0);
    assert_int_equal(walk_digest(&w, b, &d, &stats), 0);
    assert_int_equal(stats.bucket_count, 0);
    bbolt_close(b);
    world_deinit(&w);
}

static void read_in_pieces(struct world *w, struct made *m, size_t piece, size_t plan_rows,
                           struct buf *out)
{
    struct bbolt_writer_opts o = {.alloc = &w->heap.alloc, .source = &m->source};
    struct bbolt_writer *writer = NULL;
    uint8_t data[10000];
    size_t got = 0;
    int rc = 1;
    assert_int_equal(bbolt_writer_new(&o, &writer), 0);
    while (rc == 1)
        rc = bbolt_writer_plan(writer, plan_rows, &w->em);
    assert_int_equal(rc, 0);
    buf_reset(out);
    do {
        assert_int_equal(bbolt_writer_read(writer, data, piece, &got, &w->em), 0);
        assert_int_equal(buf_put(out, data, got), 0);
    } while (got == piece);
    assert_int_equal(out->len, bbolt_writer_bytes(writer));
    assert_int_equal(bbolt_writer_read(writer, data, piece, &got, &w->em), 0);
    assert_int_equal(got, 0);
    bbolt_writer_free(writer);
}

static void pieces_of_any_size_are_the_same_file(void **state)
{
    (void)state;
    static const size_t pieces[] = {1, 13, 4096, 4097, 10000};
    struct world w;
    struct made m;
    struct buf out;
    size_t len = 0;
    world_init(&w);
    made_init(&m);
    made_store(&m, &shapes[5], 9);
    assert_int_equal(made_write(&w, &m, 4096), 0);
    uint8_t *want = simdisk_get_file(w.disk, DB, &len);
    buf_init(&out, &w.heap.alloc, SIZE_MAX);
    for (size_t i = 0; i < sizeof pieces / sizeof pieces[0]; i++) {
        read_in_pieces(&w, &m, pieces[i], i + 1, &out);
        assert_int_equal(out.len, len);
        assert_memory_equal(out.data, want, len);
    }
    free(want);
    buf_deinit(&out);
    made_deinit(&m);
    world_deinit(&w);
}

static void a_page_that_fits_the_piece_is_not_buffered(void **state)
{
    (void)state;
    enum { VALUE_BYTES = 1 << 20 };
    static const uint8_t value[VALUE_BYTES];
    static uint8_t piece[2 * VALUE_BYTES];
    struct world w;
    struct made m;
    struct bbolt_writer *writer = NULL;
    size_t got = 0;
    world_init(&w);
    made_init(&m);
    made_add(&m, "key", &shapes[1], 1);
    m.bucket[0].rows[0].value = bytes_of(value, sizeof value);
    const size_t before = w.heap.live_bytes;
    const struct bbolt_writer_opts o = {.alloc = &w.heap.alloc, .source = &m.source};
    assert_int_equal(bbolt_writer_new(&o, &writer), 0);
    assert_int_equal(bbolt_writer_plan(writer, SIZE_MAX, &w.em), 0);
    assert_int_equal(bbolt_writer_read(writer, piece, sizeof piece, &got, &w.em), 0);
    assert_int_equal(got, bbolt_writer_bytes(writer));
    /* Only the open leaf holds the value. */
    assert_in_range(w.heap.live_bytes - before, VALUE_BYTES, 2 * VALUE_BYTES - 1);
    bbolt_writer_free(writer);
    made_deinit(&m);
    world_deinit(&w);
}

/* Whatever row changes between the two runs: an error, or (the same lengths) a file that is sound. */
static void a_source_that_changes_is_refused(void **state)
{
    (void)state;
    struct world w;
    struct made m;
    world_init(&w);
    made_init(&m);
    made_store(&m, &shapes[3], 9);
    size_t rows = 0;
    for (size_t i = 0; i < TABLE_COUNT; i++)
        rows += m.bucket[i].count;
    size_t refused = 0;
    for (size_t i = 1; i <= rows; i++) {
        m.change_at = rows + i; /* the plan takes each row once */
        int rc = made_write(&w, &m, 1024);
        struct bbolt *b = NULL;
        struct digest d;
        assert_true(rc == 0 || rc == E_CORRUPT);
        refused += rc != 0;
        if (rc < 0) continue;
        assert_int_equal(world_open(&w, DB, false, &b), 0);
        assert_int_equal(walk_digest(&w, b, &d, NULL), 0);
        bbolt_close(b);
    }
    assert_true(refused > 0);
    made_deinit(&m);
    world_deinit(&w);
}

static void rows_out_of_order_are_refused(void **state)
{
    (void)state;
    struct world w;
    struct made m;
    world_init(&w);
    made_init(&m);
    made_store(&m, &shapes[3], 9);
    struct made_row *rows = m.bucket[TABLE_KEY].rows, keep = rows[100];
    rows[100] = rows[99];
    assert_int_equal(made_write(&w, &m, 4096), E_CORRUPT);
    rows[100] = keep;
    rows[100].key.len = 0;
    assert_int_equal(made_write(&w, &m, 4096), E_CORRUPT);
    rows[100] = keep;
    assert_int_equal(made_write(&w, &m, 4096), 0);
    made_deinit(&m);
    world_deinit(&w);
}

/* The meta pages come last, between two syncs: a file that opens is whole. */
static void meta_pages_are_written_when_the_rest_is_durable(void **state)
{
    (void)state;
    struct world w;
    struct made m;
    world_init(&w);
    made_init(&m);
    made_store(&m, &shapes[3], 9);
    assert_int_equal(made_write(&w, &m, 4096), 0);
    size_t ops = simdisk_op_count(w.disk);
    for (size_t prefix = 0; prefix <= ops; prefix++) {
        struct world after;
        struct bbolt *b = NULL;
        struct digest d;
        world_init(&after);
        simdisk_free(after.disk);
        after.disk = simdisk_crash(w.disk, prefix, SIMDISK_TORN, prefix);
        if (simdisk_exists(after.disk, DB) && world_open(&after, DB, false, &b) == 0) {
            assert_int_equal(walk_digest(&after, b, &d, NULL), 0);
            assert_true(prefix >= 3);
            bbolt_close(b);
        }
        world_deinit(&after);
    }
    made_deinit(&m);
    world_deinit(&w);
}

static void one_run(struct test_heap *heap, void *arg)
{
    struct made *m = arg;
    struct bbolt_writer_opts o = {.alloc = &heap->alloc, .source = &m->source};
    struct bbolt_writer *writer = NULL;
    struct errmsg em;
    uint8_t data[8192];
    size_t got = sizeof data;
    int rc = bbolt_writer_new(&o, &writer);
    if (rc == 0) rc = 1;
    while (rc == 1)
        rc = bbolt_writer_plan(writer, 1000, &em);
    while (rc == 0 && got == sizeof data)
        rc = bbolt_writer_read(writer, data, sizeof data, &got, &em);
    assert_true(rc == 0 || rc == E_NOMEM);
    bbolt_writer_free(writer);
}

static void the_writer_survives_each_failed_allocation(void **state)
{
    (void)state;
    struct made m;
    made_init(&m);
    made_store(&m, &shapes[5], 3);
    assert_true(test_heap_every_failure(one_run, &m) > 5);
    made_deinit(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_written_is_read_back),
        cmocka_unit_test(rows_of_about_a_page_leave_small_gaps),
        cmocka_unit_test(every_row_is_found),
        cmocka_unit_test(buckets_may_be_missing_or_unknown),
        cmocka_unit_test(pieces_of_any_size_are_the_same_file),
        cmocka_unit_test(a_page_that_fits_the_piece_is_not_buffered),
        cmocka_unit_test(a_source_that_changes_is_refused),
        cmocka_unit_test(rows_out_of_order_are_refused),
        cmocka_unit_test(meta_pages_are_written_when_the_rest_is_durable),
        cmocka_unit_test(the_writer_survives_each_failed_allocation),
    };
    return cmocka_run_group_tests_name("bbolt_write", tests, NULL, NULL);
}
