/* Files: golden stores go to LMDB and back with equal tables; rows laid over; every write that fails. */
#include "base/endian.h"
#include "fixture.h"

#include "backend/build.h"
#include "backend/dictionary.h"
#include "backend/row.h"
#include "bbolt/bbolt_write.h"
#include "convert/publish.h"
#include "form.h"

static void all_golden(const char *under, void (*each)(struct world *w, const char *path))
{
    struct golden_dirs g;
    golden_find(&g, under);
    if (g.count == 0) {
        print_message("SKIP: no golden data in $SHARED\n");
        skip();
    }
    for (size_t i = 0; i < g.count; i++) {
        struct world w;
        char name[GOLDEN_PATH_BYTES_MAX + 16], path[SHARED_PATH_BYTES_MAX];
        world_init(&w);
        snprintf(name, sizeof name, "%s/snapshot.db", g.path[i]);
        if (shared_find(name, path)) {
            simdisk_load(w.disk, path, "from");
            each(&w, "from");
        } else if (strcmp(under, "snapshot") != 0) {
            golden_unpack(w.disk, g.path[i], "/snap/db");
            each(&w, DIR_DB);
        }
        world_deinit(&w);
    }
}

static void there_and_back(struct world *w, const char *from)
{
    struct digest want;
    struct convert_result to, back;
    /* A file that was cut is refused, and leaves nothing. */
    if (digest_of(w, from, CONVERT_BBOLT, &want) != 0) {
        assert_true(convert_to_lmdb(&w->o, from, "ours", &to, &w->em) < 0);
        assert_false(simdisk_exists(w->disk, "ours"));
        return;
    }
    assert_int_equal(convert_to_lmdb(&w->o, from, "ours", &to, &w->em), 0);
    expect_digest(w, "ours", CONVERT_LMDB, &want);
    assert_memory_equal(to.row_count, want.rows, sizeof want.rows);
    assert_int_equal(convert_to_bbolt(&w->o, "ours", "back", &back, &w->em), 0);
    expect_digest(w, "back", CONVERT_BBOLT, &want);
    assert_memory_equal(back.row_count, want.rows, sizeof want.rows);
    /* The same kind again: what a defragmentation does. */
    assert_int_equal(convert_to_bbolt(&w->o, "back", "small", NULL, &w->em), 0);
    expect_digest(w, "small", CONVERT_BBOLT, &want);
    assert_int_equal(convert_to_lmdb(&w->o, "ours", "small2", NULL, &w->em), 0);
    expect_digest(w, "small2", CONVERT_LMDB, &want);
    assert_int_equal(convert_to_lmdb(&w->o, from, "ours", NULL, &w->em), E_EXIST);
    expect_digest(w, "ours", CONVERT_LMDB, &want);
}

static void golden_snapshots_go_there_and_back(void **state)
{
    (void)state;
    all_golden("snapshot", there_and_back);
}

static void golden_data_dirs_go_there_and_back(void **state)
{
    (void)state;
    all_golden("datadir", there_and_back);
}

/* --- made stores ---------------------------------------------------------------------------------------- */

/* A store from a seed, written by laying all its rows over an empty one. */
enum { MADE_ROWS_MAX = 400, MADE_KEY_BYTES_MAX = 700 };

struct made {
    struct bbolt_overlay rows[MADE_ROWS_MAX];
    size_t count;
};

static int by_place(const void *a, const void *b)
{
    const struct bbolt_overlay *x = a, *y = b;
    if (x->table != y->table) return x->table < y->table ? -1 : 1;
    return bytes_cmp(x->key, y->key);
}

static void made_init(struct made *m, uint64_t seed, size_t count)
{
    struct prng g;
    prng_init(&g, seed);
    m->count = 0;
    for (size_t i = 0; i < count; i++) {
        struct bbolt_overlay *r = &m->rows[m->count++];
        size_t key_len = 1 + prng_below(&g, prng_below(&g, 4) == 0 ? MADE_KEY_BYTES_MAX : 30);
        size_t value_len = prng_below(&g, prng_below(&g, 6) == 0 ? 20000 : 100);
        uint8_t *p = malloc(key_len + value_len + 1);
        assert_non_null(p);
        memset(p, 'k', key_len);
        for (size_t k = key_len > 6 ? key_len - 6 : 0; k < key_len; k++)
            p[k] = (uint8_t)('a' + prng_below(&g, 26));
        memset(p + key_len, (int)prng_below(&g, 256), value_len);
        r->table = (enum table)prng_below(&g, TABLE_COUNT);
        r->key = bytes_of(p, key_len);
        r->value = bytes_of(p + key_len, value_len);
    }
    qsort(m->rows, m->count, sizeof m->rows[0], by_place);
    size_t kept = 0;
    for (size_t i = 0; i < m->count; i++) {
        if (kept > 0 && by_place(&m->rows[kept - 1], &m->rows[i]) == 0)
            free((void *)(uintptr_t)m->rows[i].key.data);
        else
            m->rows[kept++] = m->rows[i];
    }
    m->count = kept;
}

static void made_deinit(struct made *m)
{
    for (size_t i = 0; i < m->count; i++)
        free((void *)(uintptr_t)m->rows[i].key.data);
}

static void made_digest(const struct made *m, struct digest *d)
{
    memset(d, 0, sizeof *d);
    for (size_t i = 0; i < m->count; i++) {
        if (m->rows[i].value.data != NULL)
            (void)digest_row(d, m->rows[i].table, m->rows[i].key, m->rows[i].value);
    }
}

static int no_rewind(void *arg, size_t bucket, struct errmsg *em)
{
    (void)arg, (void)bucket, (void)em;
    return 0;
}

static int no_row(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em)
{
    (void)arg, (void)key, (void)value, (void)em;
    return E_NOTFOUND;
}

/* An empty bbolt file, as "from". */
static void put_empty(struct world *w)
{
    const struct bbolt_source none = {.rewind = no_rewind, .next = no_row};
    const struct bbolt_writer_opts wo = {.alloc = &w->heap.alloc, .source = &none};
    const struct disk *d = w->o.disk;
    struct disk_file *f = NULL;
    assert_int_equal(d->open(d->arg, "from", DISK_WRITE | DISK_CREATE, 0600, &f), 0);
    assert_int_equal(bbolt_write_file(&wo, d, f, NULL, NULL, &w->em), 0);
    d->close(d->arg, f);
}

static void with_overlay(struct world *w, const struct bbolt_overlay *rows, size_t count)
{
    w->o.overlay = rows;
    w->o.overlay_count = count;
}

static void random_stores_go_there_and_back(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed += form_pick(7, 1)) {
        struct world w;
        struct made m;
        struct digest want;
        world_init(&w);
        made_init(&m, seed, seed * 6);
        made_digest(&m, &want);
        put_empty(&w);
        with_overlay(&w, m.rows, m.count);
        assert_int_equal(convert_to_lmdb(&w.o, "from", "a", NULL, &w.em), 0);
        assert_int_equal(convert_to_bbolt(&w.o, "from", "b", NULL, &w.em), 0);
        with_overlay(&w, NULL, 0);
        expect_digest(&w, "a", CONVERT_LMDB, &want);
        expect_digest(&w, "b", CONVERT_BBOLT, &want);
        assert_int_equal(convert_to_bbolt(&w.o, "a", "c", NULL, &w.em), 0);
        assert_int_equal(convert_to_lmdb(&w.o, "b", "d", NULL, &w.em), 0);
        expect_digest(&w, "c", CONVERT_BBOLT, &want);
        expect_digest(&w, "d", CONVERT_LMDB, &want);
        made_deinit(&m);
        world_deinit(&w);
    }
}

static uint32_t hash_of(struct world *w, const char *path)
{
    uint32_t hash = 0;
    struct convert_source s = {.o = &w->o, .path = path};
    assert_int_equal(convert_source_open(&s, &w->em), 0);
    assert_int_equal(convert_scan(&s, &(struct convert_scan){.hash = &hash}, &w->em), 0);
    convert_source_close(&s);
    return hash;
}

/* LMDB holds long keys in another order than their own. */
static void both_kinds_have_one_hash_with_long_keys(void **state)
{
    (void)state;
    struct world w;
    struct made m;
    world_init(&w);
    made_init(&m, 7, 360);
    put_empty(&w);
    with_overlay(&w, m.rows, m.count);
    assert_int_equal(convert_to_lmdb(&w.o, "from", "a", NULL, &w.em), 0);
    assert_int_equal(convert_to_bbolt(&w.o, "from", "b", NULL, &w.em), 0);
    assert_int_equal(hash_of(&w, "a"), hash_of(&w, "b"));
    made_deinit(&m);
    world_deinit(&w);
}

/* Threads that work as late as they may. Every third one fails to start. */
struct late_work {
    void (*run)(void *arg);
    void *arg;
};

static unsigned starts;

static unsigned one_core(void)
{
    return 1;
}

static void *start_late(void (*run)(void *arg), void *arg)
{
    struct late_work *work = ++starts % 3 == 0 ? NULL : malloc(sizeof *work);
    if (work != NULL) *work = (struct late_work){run, arg};
    return work;
}

static void join_late(void *handle)
{
    struct late_work *work = handle;
    work->run(work->arg);
    free(work);
}

static void expect_same_file(struct world *w, const char *a, const char *b)
{
    size_t a_len = 0, b_len = 0;
    uint8_t *a_data = simdisk_get_file(w->disk, a, &a_len);
    uint8_t *b_data = simdisk_get_file(w->disk, b, &b_len);
    assert_true(bytes_eq(bytes_of(a_data, a_len), bytes_of(b_data, b_len)));
    free(a_data);
    free(b_data);
}

/* Writes "b" with revisions that compress, that are too short to, and that are no KeyValue. */
static void put_revisions(struct world *w)
{
    enum { ROWS = 700, VALUE_BYTES = 16003 };
    static uint8_t keys[ROWS][17], value[VALUE_BYTES] = {5 << 3 | 2, 0x80, 16000 >> 7};
    static struct bbolt_overlay rows[ROWS];
    struct prng p;
    prng_init(&p, 1);
    for (size_t i = 3; i < VALUE_BYTES; i++) /* like base64, which only the dense level shrinks */
        value[i] = (uint8_t)prng_below(&p, 64);
    for (size_t i = 0; i < ROWS; i++) {
        endian_store_be64(keys[i], i + 2);
        keys[i][8] = '_';
        rows[i] = (struct bbolt_overlay){TABLE_KEY, bytes_of(keys[i], sizeof keys[i]),
                                         bytes_of(value, i % 2 == 0 ? i * 7 : VALUE_BYTES)};
    }
    put_empty(w);
    with_overlay(w, rows, ROWS);
    assert_int_equal(convert_to_bbolt(&w->o, "from", "b", NULL, &w->em), 0);
    with_overlay(w, NULL, 0);
}

static void parallel_threads_write_the_same_store(void **state)
{
    (void)state;
    struct world w;
    world_init(&w);
    const struct parallel parallel = {w.o.alloc, one_core, start_late, join_late};
    put_revisions(&w);
    assert_int_equal(convert_to_lmdb(&w.o, "b", "alone", NULL, &w.em), 0);
    w.o.parallel = &parallel;
    assert_int_equal(convert_to_lmdb(&w.o, "b", "together", NULL, &w.em), 0);
    assert_true(starts > 3);
    expect_same_file(&w, "alone", "together");
    assert_int_equal(convert_to_lmdb(&w.o, "alone", "again", NULL, &w.em), 0);
    expect_same_file(&w, "alone", "again");
    simdisk_set_fault(w.disk, (struct simdisk_fault){.nth = 2, .rc = E_NOSPACE});
    assert_int_equal(convert_to_lmdb(&w.o, "b", "failed", NULL, &w.em), E_NOSPACE);
    world_deinit(&w);
}

/* Its source may have been dense, and have filled the quota. */
static void a_store_is_dense_unless_it_is_known_to_fit(void **state)
{
    (void)state;
    struct world w;
    size_t plain_bytes = 0;
    size_t bytes = 0;
    world_init(&w);
    put_revisions(&w);
    assert_int_equal(convert_to_lmdb(&w.o, "b", "a", NULL, &w.em), 0);
    free(simdisk_get_file(w.disk, "b", &plain_bytes));
    free(simdisk_get_file(w.disk, "a", &bytes));
    assert_in_range(bytes, 1, plain_bytes / 8 * 7);
    const struct parallel parallel = {w.o.alloc, one_core, start_late, join_late};
    w.o.dense_bytes = plain_bytes;
    assert_int_equal(convert_to_lmdb(&w.o, "b", "light", NULL, &w.em), 0);
    free(simdisk_get_file(w.disk, "light", &bytes));
    assert_true(bytes > plain_bytes / 8 * 7);
    w.o.parallel = &parallel;
    assert_int_equal(convert_to_lmdb(&w.o, "b", "together", NULL, &w.em), 0);
    expect_same_file(&w, "light", "together");
    world_deinit(&w);
}

/* Writes "b" with values that the dictionary suits, and that zstd makes smaller than LZ4 does. */
static void put_compressible(struct world *w)
{
    enum { ROWS = 700, VALUE_BYTES = 8003 };
    static uint8_t keys[ROWS][17], value[VALUE_BYTES] = {5 << 3 | 2, 0x80 | 8000 % 128, 8000 / 128};
    static struct bbolt_overlay rows[ROWS];
    memcpy(value + 3, backend__dictionary().data, 7000);
    for (size_t i = 7003; i < VALUE_BYTES; i++)
        value[i] = (uint8_t)(i * i * i / 77 % 251 % 4);
    for (size_t i = 0; i < ROWS; i++) {
        endian_store_be64(keys[i], i + 2);
        keys[i][8] = '_';
        rows[i] = (struct bbolt_overlay){TABLE_KEY, bytes_of(keys[i], sizeof keys[i]),
                                         bytes_of(value, VALUE_BYTES)};
    }
    put_empty(w);
    with_overlay(w, rows, ROWS);
    assert_int_equal(convert_to_bbolt(&w->o, "from", "b", NULL, &w->em), 0);
    with_overlay(w, NULL, 0);
}

static size_t convert_within(struct world *w, uint64_t dense_bytes, const char *to)
{
    size_t bytes = 0;
    w->o.dense_bytes = dense_bytes;
    assert_int_equal(convert_stage_lmdb(&w->o, "b", to, &w->em), 0);
    free(simdisk_get_file(w->disk, to, &bytes));
    return bytes;
}

static void a_store_is_dense_only_if_it_would_exceed_half_the_quota(void **state)
{
    struct world w;
    size_t plain_bytes = 0;
    world_init(&w);
    const struct parallel parallel = {w.o.alloc, one_core, start_late, join_late};
    put_compressible(&w);
    free(simdisk_get_file(w.disk, "b", &plain_bytes));
    const size_t dense_bytes = convert_within(&w, 1, "dense");
    const size_t tight_bytes = convert_within(&w, plain_bytes - 1, "tight");
    assert_in_range(tight_bytes, dense_bytes + 1, plain_bytes / 2);
    convert_within(&w, tight_bytes / 10 * 9, "again");
    expect_same_file(&w, "dense", "again");
    w.o.parallel = &parallel; /* its rows wait, so it learns the size only at the end */
    convert_within(&w, tight_bytes / 10 * 9, "late");
    expect_same_file(&w, "dense", "late");
    convert_within(&w, plain_bytes - 1, "together");
    expect_same_file(&w, "tight", "together");
    world_deinit(&w);
}

static int count_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    ++*(uint64_t *)arg;
    return 0;
}

static void a_second_attempt_shows_and_counts_each_row_once(void **state)
{
    struct world w;
    struct convert_source from = {.o = &w.o, .path = "b"};
    struct convert_result result;
    uint64_t shown = 0, counted = 0;
    world_init(&w);
    put_compressible(&w);
    w.o.dense_bytes = 1;
    assert_int_equal(convert_source_open(&from, &w.em), 0);
    const struct convert_copy copy = {.from = &from, .observe = count_row, .observe_arg = &shown};
    assert_int_equal(convert_stage(&copy, "a", &result, &w.em), 0);
    convert_source_close(&from);
    for (enum table t = 0; t < TABLE_COUNT; t++)
        counted += result.row_count[t];
    assert_int_equal(shown, counted);
    assert_int_equal(result.row_count[TABLE_KEY], 700);
    world_deinit(&w);
}

static void compress_again(struct world *w, const char *path, bool densely, const char *to)
{
    struct convert_source from = {.o = &w->o, .path = path};
    const struct convert_copy copy = {
        .from = &from, .rows = CONVERT_ROWS_SMALLEST, .densely = densely};
    assert_int_equal(convert_source_open(&from, &w->em), 0);
    assert_int_equal(convert_copy(&copy, to, NULL, &w->em), 0);
    convert_source_close(&from);
}

static void rows_are_compressed_again_on_several_threads_and_never_grow(void **state)
{
    for (int threads = 0; threads < 2; threads++) {
        struct world w;
        world_init(&w);
        const struct parallel parallel = {w.o.alloc, one_core, start_late, join_late};
        put_compressible(&w);
        convert_within(&w, 1, "dense");
        convert_within(&w, 0, "tight");
        w.o.parallel = threads ? &parallel : NULL;
        starts = 0;
        compress_again(&w, "tight", true, "shrunk");
        assert_int_equal(starts > 0, threads);
        expect_same_file(&w, "dense", "shrunk");
        w.o.dense_bytes = 1; /* as for a store of over half the quota when uncompressed */
        compress_again(&w, "tight", false, "still tight");
        expect_same_file(&w, "tight", "still tight");
        compress_again(&w, "dense", false, "kept");
        expect_same_file(&w, "dense", "kept");
        compress_again(&w, "dense", true, "still dense");
        expect_same_file(&w, "dense", "still dense");
        world_deinit(&w);
    }
}

/* The copy takes the row as it is, so only the read-back can find it. */
static void the_read_back_decompresses_every_row(void **state)
{
    static const uint8_t key[ROW_REVISION_BYTES] = {[7] = 2, [8] = '_'}, body[20];
    const struct row_head head = {ROW_CODEC_LZ4, .value_bytes = 999, .body_bytes = sizeof body};
    const struct row row = row_of_body(bytes_of(key, sizeof key), &head, bytes_of(body, 20));
    struct world w;
    struct disk_file *file = NULL;
    struct backend_build *build = NULL;
    world_init(&w);
    const struct parallel parallel = {w.o.alloc, one_core, start_late, join_late};
    assert_int_equal(w.o.disk->open(w.o.disk->arg, "a", DISK_WRITE | DISK_CREATE, 0600, &file), 0);
    assert_int_equal(
        backend_build_new(w.o.alloc, w.o.disk, file, (struct backend_encoding){0}, &build), 0);
    assert_int_equal(backend_build_put_packed(build, &row, &head, NULL), 0);
    assert_int_equal(backend_build_end(build, NULL), 0);
    backend_build_free(build);
    w.o.disk->close(w.o.disk->arg, file);
    for (int threads = 0; threads < 2; threads++) {
        w.o.parallel = threads ? &parallel : NULL;
        assert_int_equal(convert_stage_lmdb(&w.o, "a", "b", &w.em), E_IO);
        assert_non_null(strstr(w.em.text, ROW_UNREADABLE));
    }
    world_deinit(&w);
}

/* Rows laid over: some replace, some are new, some take away; both ways give what the model gives. */
static void rows_laid_over_replace_add_and_remove(void **state)
{
    (void)state;
    struct world w;
    struct made m, over;
    struct digest want;
    world_init(&w);
    made_init(&m, 5, 300);
    put_empty(&w);
    with_overlay(&w, m.rows, m.count);
    assert_int_equal(convert_to_lmdb(&w.o, "from", "a", NULL, &w.em), 0);
    assert_int_equal(convert_to_bbolt(&w.o, "from", "b", NULL, &w.em), 0);
    over.count = 0;
    for (size_t i = 0; i < m.count; i++) {
        struct bbolt_overlay r = m.rows[i];
        if (i % 3 == 0) r.value = bytes_str("replaced");
        if (i % 5 == 0) r.value = BYTES_EMPTY;
        if (i % 3 == 0 || i % 5 == 0) over.rows[over.count++] = r;
        m.rows[i].value = r.value;
    }
    made_digest(&m, &want);
    with_overlay(&w, over.rows, over.count);
    assert_int_equal(convert_to_lmdb(&w.o, "a", "a-lmdb", NULL, &w.em), 0);
    assert_int_equal(convert_to_bbolt(&w.o, "a", "a-bbolt", NULL, &w.em), 0);
    assert_int_equal(convert_to_lmdb(&w.o, "b", "b-lmdb", NULL, &w.em), 0);
    assert_int_equal(convert_to_bbolt(&w.o, "b", "b-bbolt", NULL, &w.em), 0);
    expect_digest(&w, "a-lmdb", CONVERT_LMDB, &want);
    expect_digest(&w, "a-bbolt", CONVERT_BBOLT, &want);
    expect_digest(&w, "b-lmdb", CONVERT_LMDB, &want);
    expect_digest(&w, "b-bbolt", CONVERT_BBOLT, &want);
    made_deinit(&m);
    world_deinit(&w);
}

/* --- what fails ---------------------------------------------------------------------------------------------- */

static void kinds_are_told_apart(void **state)
{
    (void)state;
    struct world w;
    struct made m;
    world_init(&w);
    made_init(&m, 3, 50);
    put_empty(&w);
    with_overlay(&w, m.rows, m.count);
    assert_int_equal(convert_to_lmdb(&w.o, "from", "ours", NULL, &w.em), 0);
    simdisk_put_file(w.disk, "empty", BYTES_EMPTY);
    simdisk_put_file(w.disk, "other", bytes_str("some text that is longer than a page's head"));
    assert_int_equal(kind_of_file(&w, "from"), CONVERT_BBOLT);
    assert_int_equal(kind_of_file(&w, "ours"), CONVERT_LMDB);
    assert_int_equal(kind_of_file(&w, "empty"), CONVERT_EMPTY);
    assert_int_equal(kind_of_file(&w, "other"), CONVERT_OTHER);
    assert_int_equal(kind_of_file(&w, "absent"), CONVERT_ABSENT);
    assert_int_equal(convert_to_lmdb(&w.o, "absent", "to", NULL, &w.em), E_NOENT);
    assert_int_equal(convert_to_lmdb(&w.o, "empty", "to", NULL, &w.em), E_EOF);
    assert_int_equal(convert_to_lmdb(&w.o, "other", "to", NULL, &w.em), E_UNSUPPORTED);
    assert_false(simdisk_exists(w.disk, "to"));
    /* With the first page lost, the second still tells. */
    size_t len = 0;
    uint8_t *data = simdisk_get_file(w.disk, "from", &len);
    memset(data, 0, 4096);
    simdisk_put_file(w.disk, "from", bytes_of(data, len));
    free(data);
    assert_int_equal(kind_of_file(&w, "from"), CONVERT_BBOLT);
    made_deinit(&m);
    world_deinit(&w);
}

static int stop_at_once(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    (void)arg;
    assert_true(done_bytes <= total_bytes);
    return E_INTR;
}

static void who_watches_may_stop_it(void **state)
{
    (void)state;
    struct world w;
    static uint8_t value[20 * 1024 * 1024];
    const struct bbolt_overlay row = {TABLE_KEY, bytes_str("k"), bytes_of(value, sizeof value)};
    world_init(&w);
    put_empty(&w);
    with_overlay(&w, &row, 1);
    assert_int_equal(convert_to_bbolt(&w.o, "from", "b", NULL, &w.em), 0);
    with_overlay(&w, NULL, 0);
    w.o.progress = stop_at_once;
    assert_int_equal(convert_to_bbolt(&w.o, "b", "c", NULL, &w.em), E_INTR);
    assert_int_equal(convert_to_lmdb(&w.o, "b", "c", NULL, &w.em), E_INTR);
    assert_false(simdisk_exists(w.disk, "c"));
    world_deinit(&w);
}

typedef int (*convert_fn)(const struct convert_opts *o, const char *from, const char *to,
                          struct convert_result *result, struct errmsg *em);

/* The n-th write or sync fails: nothing of the name is left. */
static void each_failed_step_leaves_nothing(void **state)
{
    (void)state;
    static const convert_fn ways[] = {convert_to_lmdb, convert_to_bbolt};
    struct made m;
    made_init(&m, 11, 300);
    for (size_t way = 0; way < 2; way++) {
        for (size_t nth = 1;; nth++) {
            struct world w;
            world_init(&w);
            put_empty(&w);
            with_overlay(&w, m.rows, m.count);
            simdisk_set_fault(w.disk, (struct simdisk_fault){.nth = nth, .rc = E_NOSPACE});
            int rc = ways[way](&w.o, "from", "to", NULL, &w.em);
            bool struck = simdisk_fault_count(w.disk) > 0;
            assert_int_equal(rc, struck ? E_NOSPACE : 0);
            assert_int_equal(simdisk_exists(w.disk, "to"), !struck);
            if (struck) assert_non_null(strstr(w.em.text, "no space left"));
            world_deinit(&w);
            if (!struck) break;
        }
    }
    made_deinit(&m);
}

static void one_run(struct test_heap *heap, void *arg)
{
    struct world *w = arg;
    struct convert_opts o = w->o;
    struct errmsg em;
    o.alloc = &heap->alloc;
    int rc = convert_to_lmdb(&o, "from", "x", NULL, &em);
    if (rc == 0) rc = convert_to_bbolt(&o, "x", "y", NULL, &em);
    assert_true(rc == 0 || rc == E_NOMEM);
    (void)o.disk->unlink(o.disk->arg, "x");
    (void)o.disk->unlink(o.disk->arg, "y");
}

static void each_failed_allocation_is_an_error(void **state)
{
    (void)state;
    struct world w;
    struct made m;
    world_init(&w);
    made_init(&m, 11, 300);
    put_empty(&w);
    with_overlay(&w, m.rows, m.count);
    assert_true(test_heap_every_failure(one_run, &w) > 10);
    made_deinit(&m);
    world_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(golden_snapshots_go_there_and_back),
        cmocka_unit_test(golden_data_dirs_go_there_and_back),
        cmocka_unit_test(random_stores_go_there_and_back),
        cmocka_unit_test(both_kinds_have_one_hash_with_long_keys),
        cmocka_unit_test(parallel_threads_write_the_same_store),
        cmocka_unit_test(a_store_is_dense_unless_it_is_known_to_fit),
        cmocka_unit_test(a_store_is_dense_only_if_it_would_exceed_half_the_quota),
        cmocka_unit_test(a_second_attempt_shows_and_counts_each_row_once),
        cmocka_unit_test(rows_are_compressed_again_on_several_threads_and_never_grow),
        cmocka_unit_test(the_read_back_decompresses_every_row),
        cmocka_unit_test(rows_laid_over_replace_add_and_remove),
        cmocka_unit_test(kinds_are_told_apart),
        cmocka_unit_test(who_watches_may_stop_it),
        cmocka_unit_test(each_failed_step_leaves_nothing),
        cmocka_unit_test(each_failed_allocation_is_an_error),
    };
    shared_select_cases();
    return cmocka_run_group_tests_name("convert_file", tests, NULL, NULL);
}
