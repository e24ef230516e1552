/* The builder of LMDB files: what it builds our walker accepts, LMDB opens, reads and goes on writing. */
#include "fixture.h"

#include "backend/build.h"
#include "backend/file.h"
#include "form.h"
#include "simdisk.h"

/* --- rows into a file ------------------------------------------------------------------------------- */

static struct disk_file *create(const struct disk *d, const char *path)
{
    struct disk_file *f = NULL;
    assert_int_equal(d->open(d->arg, path, DISK_WRITE | DISK_CREATE | DISK_TRUNCATE, 0600, &f), 0);
    return f;
}

static int build_model(struct store *s, const struct model *m)
{
    const struct disk *d = realdisk();
    struct disk_file *f = create(d, s->path);
    struct backend_build *b = NULL;
    int rc = backend_build_new(&s->heap.alloc, d, f, FORMAT_3, &b);
    for (size_t i = 0; i < m->count && rc == 0; i++) {
        const struct model_row *r = m->row[i];
        rc = backend_build_put(b, r->table, bytes_of(r->key, r->key_bytes),
                               bytes_of(r->value, r->value_bytes), &s->em);
    }
    if (rc == 0) rc = backend_build_end(b, &s->em);
    if (rc == 0) {
        struct disk_stat st;
        assert_int_equal(d->file_stat(d->arg, f, &st), 0);
        assert_int_equal(st.size_bytes, backend_build_bytes(b));
    }
    backend_build_free(b);
    d->close(d->arg, f);
    return rc;
}

/* Keys of all kinds: many that share their first 479 bytes, plain ones among those that need a stand-in. */
static struct bytes any_key(struct prng *g, uint8_t out[MODEL_KEY_BYTES_MAX])
{
    uint64_t kind = prng_below(g, 6);
    size_t len = 1 + prng_below(g, 20);
    if (kind < 3) {
        len = 470 + prng_below(g, 100);
        memset(out, 'a' + (int)prng_below(g, 2), len);
        for (size_t i = 479; i < len; i++)
            out[i] = (uint8_t)('a' + prng_below(g, 3));
        return bytes_of(out, len);
    }
    for (size_t i = 0; i < len; i++)
        out[i] = (uint8_t)('a' + prng_below(g, 4));
    return bytes_of(out, len);
}

static void random_model(struct model *m, uint64_t seed, size_t count)
{
    static uint8_t value[MODEL_VALUE_BYTES_MAX];
    uint8_t key[MODEL_KEY_BYTES_MAX];
    struct prng g;
    prng_init(&g, seed);
    for (size_t i = 0; i < count; i++) {
        size_t len = prng_below(&g, 4) == 0 ? prng_below(&g, sizeof value) : prng_below(&g, 60);
        memset(value, (int)prng_below(&g, 256), len);
        model_put(m, (enum table)prng_below(&g, TABLE_COUNT), any_key(&g, key),
                  bytes_of(value, len));
    }
}

static void expect_store(struct store *s, const struct model *m)
{
    struct backend_read *r = read_begin(s);
    assert_true(model_equals(m, s, r));
    s->face.read_end(r);
}

static void what_is_built_lmdb_opens_and_writes(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 40; seed += form_pick(3, 1)) {
        struct store s;
        struct model m = {0};
        store_prepare(&s, KIND_LMDB);
        random_model(&m, seed, seed * 10 - 10);
        assert_int_equal(build_model(&s, &m), 0);
        int rc = backend_walk(realdisk(), s.path, &s.heap.alloc, NULL, NULL, &s.em);
        if (rc != 0) fail_msg("walk: %s", s.em.text);
        assert_int_equal(store_open(&s), 0);
        expect_store(&s, &m);
        /* LMDB changes it, and the walk at the next start still finds it sound. */
        struct backend_tx *tx = tx_begin(&s);
        for (size_t i = 0; i < m.count; i += 2) { /* each deletion moves the rest up */
            struct model_row row = *m.row[i];
            tx_del(&s, tx, row.table, bytes_of(row.key, row.key_bytes));
            model_del(&m, row.table, bytes_of(row.key, row.key_bytes));
        }
        tx_put(&s, tx, TABLE_META, bytes_str("new"), bytes_str("row"));
        model_put(&m, TABLE_META, bytes_str("new"), bytes_str("row"));
        tx_commit(&s, tx);
        store_reopen(&s);
        expect_store(&s, &m);
        model_clear(&m);
        store_deinit(&s);
    }
}

/* --- many rows, over a simulated disk ------------------------------------------------------------------ */

struct run {
    size_t count, key_bytes, value_bytes;
};

static int build_run(const struct alloc *a, struct simdisk *disk, const struct run *run,
                     struct errmsg *em)
{
    const struct disk *d = simdisk_face(disk);
    struct disk_file *f = create(d, "db");
    struct backend_build *b = NULL;
    static uint8_t key[600], value[5000];
    int rc = backend_build_new(a, d, f, FORMAT_3, &b);
    memset(key, 'k', sizeof key);
    for (size_t i = 0; i < run->count && rc == 0; i++) {
        endian_store_be64(key, i + 1);
        rc = backend_build_put(b, TABLE_KEY, bytes_of(key, run->key_bytes),
                               bytes_of(value, run->value_bytes), em);
    }
    if (rc == 0) rc = backend_build_end(b, em);
    backend_build_free(b);
    d->close(d->arg, f);
    return rc;
}

/* Beyond the small trees, the short form takes every eighth number of the long one. */
static size_t next_count(size_t count)
{
    for (size_t n = count < 100 ? 1 : form_pick(8, 1); n > 0; n--)
        count += 1 + count / 40;
    return count;
}

/* From one leaf over the first branch to three levels, so that the last branch of a level ends with any number of
 * children, one among them. */
static void any_number_of_rows_is_a_sound_tree(void **state)
{
    (void)state;
    struct test_heap heap;
    struct errmsg em = {""};
    static const struct run shapes[] = {{0, 8, 3000}, {0, 510, 600}, {0, 17, 250}, {0, 8, 0}};
    test_heap_init(&heap);
    for (size_t shape = 0; shape < 4; shape++) {
        for (size_t count = 0; count < 3000; count = next_count(count)) {
            struct run run = shapes[shape];
            struct walk_stats stats;
            struct simdisk *disk = simdisk_new();
            run.count = count;
            assert_int_equal(build_run(&heap.alloc, disk, &run, &em), 0);
            int rc = backend_walk(simdisk_face(disk), "db", &heap.alloc, NULL, &stats, &em);
            if (rc != 0) fail_msg("%zu of shape %zu: %s", count, shape, em.text);
            assert_int_equal(stats.row_count[TABLE_KEY], count);
            assert_int_equal(stats.free_count, 0);
            simdisk_free(disk);
        }
    }
    test_heap_check_empty(&heap);
}

static void rows_out_of_order_are_refused(void **state)
{
    (void)state;
    struct test_heap heap;
    struct errmsg em = {""};
    struct backend_build *b = NULL;
    struct simdisk *disk = simdisk_new();
    const struct disk *d = simdisk_face(disk);
    test_heap_init(&heap);
    struct disk_file *f = create(d, "db");
    assert_int_equal(backend_build_new(&heap.alloc, d, f, FORMAT_3, &b), 0);
    assert_int_equal(backend_build_put(b, TABLE_KEY, bytes_str("b"), BYTES_EMPTY, &em), 0);
    assert_int_equal(backend_build_put(b, TABLE_KEY, bytes_str("b"), BYTES_EMPTY, &em), E_CORRUPT);
    assert_int_equal(backend_build_put(b, TABLE_KEY, bytes_str("a"), BYTES_EMPTY, &em), E_CORRUPT);
    assert_int_equal(backend_build_put(b, TABLE_KEY, BYTES_EMPTY, BYTES_EMPTY, &em), E_CORRUPT);
    assert_non_null(strstr(em.text, "a key is empty"));
    assert_int_equal(backend_build_put(b, TABLE_AUTH, bytes_str("a"), BYTES_EMPTY, &em), 0);
    assert_int_equal(backend_build_put(b, TABLE_KEY, bytes_str("c"), BYTES_EMPTY, &em), E_CORRUPT);
    assert_non_null(strstr(em.text, "a table appears twice"));
    backend_build_free(b);
    d->close(d->arg, f);
    simdisk_free(disk);
    test_heap_check_empty(&heap);
}

/* Whatever a power cut leaves: a file that begins with meta pages is whole. */
static void a_file_with_meta_pages_is_whole(void **state)
{
    (void)state;
    struct test_heap heap;
    struct errmsg em = {""};
    const struct run run = {6000, 17, 200};
    struct simdisk *disk = simdisk_new();
    size_t whole = 0;
    test_heap_init(&heap);
    assert_int_equal(build_run(&heap.alloc, disk, &run, &em), 0);
    for (size_t prefix = 1; prefix <= simdisk_op_count(disk); prefix++) {
        for (uint64_t seed = 1; seed < 4; seed++) {
            struct simdisk *after = simdisk_crash(disk, prefix, SIMDISK_TORN, seed);
            struct walk_stats stats;
            bool is_there = simdisk_exists(after, "db");
            int rc = !is_there
                         ? E_NOENT
                         : backend_walk(simdisk_face(after), "db", &heap.alloc, NULL, &stats, &em);
            if (rc == 0) assert_int_equal(stats.row_count[TABLE_KEY], run.count);
            whole += rc == 0;
            simdisk_free(after);
        }
    }
    assert_true(whole > 0);
    simdisk_free(disk);
    test_heap_check_empty(&heap);
}

static void one_run(struct test_heap *heap, void *arg)
{
    struct errmsg em;
    struct simdisk *disk = simdisk_new();
    int rc = build_run(&heap->alloc, disk, arg, &em);
    assert_true(rc == 0 || rc == E_NOMEM);
    simdisk_free(disk);
}

static void the_builder_survives_each_failed_allocation(void **state)
{
    (void)state;
    struct run run = {300, 510, 100};
    assert_true(test_heap_every_failure(one_run, &run) > 4);
    run = (struct run){20, 600, 100};
    assert_true(test_heap_every_failure(one_run, &run) > 4);
}

static void the_builder_tells_of_each_failed_write(void **state)
{
    (void)state;
    struct test_heap heap;
    struct errmsg em = {""};
    const struct run run = {6000, 17, 200};
    test_heap_init(&heap);
    for (size_t nth = 1;; nth++) {
        struct simdisk *disk = simdisk_new();
        struct simdisk_fault fault = {.nth = nth + 1, .rc = E_NOSPACE, .half = true};
        simdisk_set_fault(disk, fault);
        int rc = build_run(&heap.alloc, disk, &run, &em);
        size_t struck = simdisk_fault_count(disk);
        simdisk_free(disk);
        assert_int_equal(rc, struck > 0 ? E_NOSPACE : 0);
        if (struck == 0) break;
        assert_non_null(strstr(em.text, "no space left"));
    }
    test_heap_check_empty(&heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_built_lmdb_opens_and_writes),
        cmocka_unit_test(any_number_of_rows_is_a_sound_tree),
        cmocka_unit_test(rows_out_of_order_are_refused),
        cmocka_unit_test(a_file_with_meta_pages_is_whole),
        cmocka_unit_test(the_builder_survives_each_failed_allocation),
        cmocka_unit_test(the_builder_tells_of_each_failed_write),
    };
    return cmocka_run_group_tests_name("backend_build", tests, NULL, NULL);
}
