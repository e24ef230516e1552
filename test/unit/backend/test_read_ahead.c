/* What the store reads from the disk beyond the pages that it needs. */
#include "backend/extents.h"
#include "rows.h"

#include <sys/mman.h>
#include <unistd.h>

#include "backend/backend_int.h"
#include "backend/walk_int.h"

enum { FIRST = 1000, STEPS = 200, ROWS = 300, ROW_BYTES = 5000 };

static void a_scan_asks_for_each_block_once_and_in_time(void **state)
{
    (void)state;
    struct read_ahead a = {0};
    unsigned blocks = 0;
    unsigned calls = 0;
    for (uintptr_t block = FIRST; block < FIRST + STEPS; block++) {
        if (block > FIRST + 4) assert_true(a.until > block);
        const unsigned count = read_ahead_move(&a, block);
        assert_true(a.until <= block + READ_AHEAD_BLOCKS_MAX);
        assert_int_equal(read_ahead_move(&a, block - 3), 0); /* its leaf */
        blocks += count;
        calls += count > 0;
    }
    assert_int_equal(blocks, a.until - (FIRST + 2));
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

/* A page cache that holds only the extents that were asked for, by offset or by address. */
static struct {
    uint64_t extents[16];
    size_t count, misses;
} cache;

static bool is_cached(uint64_t at)
{
    for (size_t i = 0; i < cache.count; i++) {
        if (cache.extents[i] == at / EXTENT_BYTES) return true;
    }
    return false;
}

static void prefetch(void *arg, struct disk_file *f, uint64_t at, size_t len)
{
    assert_true(len < EXTENT_BYTES || (!is_cached(at) && cache.count < 16));
    if (len == EXTENT_BYTES) cache.extents[cache.count++] = at / EXTENT_BYTES;
}

static int read_counted(void *arg, struct disk_file *f, uint64_t at, void *data, size_t len,
                        size_t *got)
{
    cache.misses += !is_cached(at);
    return realdisk()->read(arg, f, at, data, len, got);
}

/* The addresses of pages, each once. */
static struct pages {
    uintptr_t at[16];
    size_t count;
} asked_pages;

static bool has_page(const struct pages *p, uintptr_t page)
{
    for (size_t i = 0; i < p->count; i++) {
        if (p->at[i] == page) return true;
    }
    return false;
}

static void add_page(struct pages *p, const void *address)
{
    const uintptr_t page = (uintptr_t)address & ~((uintptr_t)sysconf(_SC_PAGESIZE) - 1);
    if (!has_page(p, page) && p->count < sizeof p->at / sizeof *p->at) p->at[p->count++] = page;
}

enum { ASKED_MAX = 64 };
static struct bytes asked[ASKED_MAX];
static size_t asked_count;

/* Takes the place of the C library's. */
int madvise(void *addr, size_t len, int advice)
{
    if (advice != MADV_WILLNEED) return 0;
    prefetch(NULL, NULL, (uintptr_t)addr, len);
    add_page(&asked_pages, addr);
    if (asked_count < ASKED_MAX) asked[asked_count++] = bytes_of(addr, len);
    asked_bytes += len;
    if (len > most_bytes) most_bytes = len;
    return 0;
}

static unsigned step_units, step_count;

static unsigned units_of_step(void *arg, enum pace_io io)
{
    return step_units;
}

static void begin_step(void *arg)
{
    most_bytes = 0;
}

static void end_step(void *arg, enum pace_io io)
{
    assert_in_range(most_bytes, 1, step_units * PACE_UNIT_BYTES);
    if (++step_count == 10) step_units = 0;
}

static void a_job_reads_ahead_in_steps_for_as_long_as_it_yields(void **state)
{
    const struct pace_steps steps = {units_of_step, begin_step, end_step, NULL};
    step_units = 1;
    asked_bytes = 0;
    extents_follow(&steps);
    extents_ask_map(EXTENT_BYTES, 16 * PACE_UNIT_BYTES);
    extents_follow(NULL);
    assert_int_equal(step_count, 10);
    assert_int_equal(asked_bytes, (2 * 10 + 6) * PACE_UNIT_BYTES); /* a step asks in two sizes */
    asked_bytes = most_bytes = 0;
}

static struct bytes resident;
static uintptr_t evicted; /* one page of those */

int mincore(void *start, size_t len, unsigned char *vec)
{
    const uintptr_t first = (uintptr_t)resident.data;
    vec[0] = (uintptr_t)start >= first && (uintptr_t)start + len <= first + resident.len &&
             (uintptr_t)start != evicted;
    return 0;
}

static void the_map_is_random_and_a_cursor_reads_ahead(void **state)
{
    (void)state;
    struct store s;
    uint8_t key[17];
    unsigned flags = 0;
    store_init_as(&s, FORMAT_3);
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
    store_init_as(&s, FORMAT_1);
    put_one(&s, TABLE_KEY, revision(key, 1, 0), bytes_of(zeros, sizeof zeros));
    struct backend_read *r = read_begin(&s);
    asked_bytes = 0;
    expect_row(&s, r, TABLE_KEY, revision(key, 1, 0), bytes_of(zeros, sizeof zeros));
    assert_in_range(asked_bytes, sizeof zeros, sizeof zeros + READ_AHEAD_BLOCK_BYTES);
    s.face.read_end(r);
    store_deinit(&s);
}

/* Finds the pages of a row through LMDB, by enum backend_ask. */
static void find_pages(struct backend_read *r, struct bytes key, struct pages pages[2])
{
    MDB_cursor *c = NULL;
    MDB_val k = backend__val(key);
    MDB_val v;
    assert_int_equal(mdb_cursor_open(r->txn, r->store->dbi[TABLE_KEY], &c), 0);
    int rc = mdb_cursor_get(c, &k, &v, MDB_SET_KEY);
    resident = backend__map_around(r->store->env, k.mv_data);
    for (; rc == 0 && memcmp(k.mv_data, key.data, key.len) == 0;
         rc = mdb_cursor_get(c, &k, &v, MDB_NEXT)) {
        add_page(&pages[BACKEND_ASK_LEAVES], k.mv_data);
        if (v.mv_data != (uint8_t *)k.mv_data + k.mv_size)
            add_page(&pages[BACKEND_ASK_OVERFLOW], v.mv_data);
    }
    mdb_cursor_close(c);
}

static void expect_pages(struct store *s, struct backend_read *r, struct bytes key,
                         enum backend_ask what, const struct pages *pages)
{
    asked_pages.count = 0;
    s->face.ask(r, key, what);
    assert_int_equal(asked_pages.count, pages->count);
    for (size_t i = 0; i < pages->count; i++) {
        assert_true(has_page(&asked_pages, pages->at[i]));
        evicted = pages->at[i];
        assert_false(s->face.is_cached(r, key));
    }
    evicted = 0;
    assert_true(s->face.is_cached(r, key));
}

static void exactly_the_pages_of_a_row_are_asked_for_and_tested(void **state)
{
    enum { COUNT = 1500 }; /* for two levels of branch pages */
    struct store s;
    uint8_t key[17];
    size_t most[2] = {0, 0};
    store_init_as(&s, FORMAT_3);
    struct backend_tx *tx = tx_begin(&s);
    for (uint64_t rev = 1; rev <= COUNT; rev++)
        tx_put(&s, tx, TABLE_KEY, revision(key, rev, 0),
               key_value(rev, rev * 997 % 14000, rev % 3 == 0 ? NOISE : TEXT));
    tx_commit(&s, tx);
    struct backend_read *r = read_begin(&s);
    for (uint64_t rev = 1; rev <= COUNT; rev++) {
        struct pages pages[2] = {{.count = 0}, {.count = 0}};
        find_pages(r, revision(key, rev, 0), pages);
        for (enum backend_ask what = 0; what <= BACKEND_ASK_OVERFLOW; what++) {
            expect_pages(&s, r, revision(key, rev, 0), what, &pages[what]);
            if (pages[what].count > most[what]) most[what] = pages[what].count;
        }
    }
    assert_true(most[BACKEND_ASK_LEAVES] > 1 && most[BACKEND_ASK_OVERFLOW] > 1);
    resident = BYTES_EMPTY;
    s.face.read_end(r);
    store_deinit(&s);
}

enum { SCATTERED_ROWS = 3001, MISSES_MAX = 8 /* the meta pages and the main table */ };

static void scan(const struct backend *b, bool mapped)
{
    struct backend_read *r = NULL;
    struct backend_cursor *c = NULL;
    struct bytes value = BYTES_EMPTY;
    size_t rows = 0;
    assert_int_equal(b->read_begin(b->arg, &r, NULL), 0);
    assert_int_equal(b->cursor_open(r, TABLE_KEY, &c), 0);
    for (int rc = b->seek(c, BYTES_EMPTY, NULL, &value); rc == 0; rc = b->next(c, NULL, &value)) {
        cache.misses += mapped && !is_cached((uintptr_t)value.data);
        rows++;
    }
    assert_int_equal(rows, SCATTERED_ROWS);
    b->cursor_close(c);
    b->read_end(r);
}

static void expect_few_requests(void)
{
    assert_in_range(cache.misses, 0, MISSES_MAX);
    assert_in_range(cache.count, 3, 6);
    memset(&cache, 0, sizeof cache);
}

/* The readers of a start, a backup and a defragmentation, on 12 MB. */
static void every_scan_of_scattered_pages_asks_for_each_extent_once(void **state)
{
    struct store s;
    struct backend_file *f = NULL;
    struct disk disk = *realdisk();
    uint8_t key[17];
    disk.prefetch = prefetch;
    disk.read = read_counted;
    store_init_as(&s, UNCOMPRESSED);
    const struct bytes kv = key_value(1, 3000, NOISE);
    struct backend_tx *tx = tx_begin(&s);
    for (uint64_t i = 0; i < SCATTERED_ROWS; i++)
        tx_put(&s, tx, TABLE_KEY, revision(key, 1 + i * 1237 % SCATTERED_ROWS, 0), kv);
    tx_commit(&s, tx);
    assert_int_equal(backend_walk(&disk, s.path, &s.heap.alloc, NULL, NULL, &s.em), 0);
    expect_few_requests();
    scan(&s.face, true);
    expect_few_requests();
    const struct backend_file_opts o = {.alloc = &s.heap.alloc, .disk = &disk, .path = s.path};
    assert_int_equal(backend_file_open(&o, &f, &s.em), 0);
    const struct backend face = backend_file_face(f);
    scan(&face, false);
    expect_few_requests();
    backend_file_close(f);
    store_deinit(&s);
}

static bool was_asked_for(const void *address)
{
    for (size_t i = 0; i < asked_count; i++) {
        if ((uintptr_t)address - (uintptr_t)asked[i].data < asked[i].len) return true;
    }
    return false;
}

/* Two rows fill a leaf, so the starts cross the ends of several branch pages. */
static void the_following_leaves_are_asked_for_wherever_they_lie(void **state)
{
    enum { FOLLOWING_ROWS = 40 };
    struct store s;
    uint8_t key[17];
    struct bytes found = BYTES_EMPTY;
    store_init_as(&s, UNCOMPRESSED);
    const struct bytes kv = key_value(1, 1900, NOISE);
    struct backend_tx *tx = tx_begin(&s);
    for (uint64_t i = 0; i < SCATTERED_ROWS; i++)
        tx_put(&s, tx, TABLE_KEY, revision(key, 1 + i * 1237 % SCATTERED_ROWS, 0), kv);
    tx_commit(&s, tx);
    struct backend_read *r = read_begin(&s);
    for (uint64_t first = 1; first < 1000; first += 7) {
        asked_count = 0;
        s.face.ask(r, revision(key, first, 0), BACKEND_ASK_FOLLOWING);
        for (uint64_t rev = first; rev < first + FOLLOWING_ROWS; rev++) {
            assert_int_equal(s.face.get(r, TABLE_KEY, revision(key, rev, 0), &found), 0);
            assert_true(was_asked_for(found.data));
        }
    }
    resident = backend__map_around(s.lmdb->env, found.data);
    asked_count = 0;
    s.face.ask(r, revision(key, 1, 0), BACKEND_ASK_FOLLOWING);
    assert_int_equal(asked_count, 0);
    resident = BYTES_EMPTY;
    s.face.read_end(r);
    store_deinit(&s);
}

static void ask_for_everything(struct store *s, uint64_t rows)
{
    uint8_t key[17];
    struct backend_read *r = read_begin(s);
    for (uint64_t rev = 1; rev <= rows; rev += rev + 13 < rows ? 13 : 1) {
        for (enum backend_ask what = 0; what <= BACKEND_ASK_FOLLOWING; what++)
            s->face.ask(r, revision(key, rev, 0), what);
        (void)s->face.is_cached(r, revision(key, rev, 0));
    }
    s->face.read_end(r);
}

/* The map shows the damage at once. A read beyond the file ends the test with a signal. */
static void ask_with_damage(struct store *s, uint64_t rows, const uint8_t *file, size_t at)
{
    static const uint8_t values[][2] = {{0xfe, 0xff}, {0, 0}, {0xfe, 0x0f}};
    for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
        file_patch(s->path, at, bytes_of(values[i], 2));
        ask_for_everything(s, rows);
    }
    file_patch(s->path, at, bytes_of(file + at, 2));
}

static struct walk_record table_record(struct store *s, size_t *offset)
{
    struct walk_record table;
    struct backend_read *r = read_begin(s);
    MDB_val k = backend__val(bytes_str(table_name(TABLE_KEY)));
    MDB_val v;
    assert_int_equal(mdb_get(r->txn, BACKEND_MAIN_DBI, &k, &v), 0);
    walk__record(v.mv_data, &table);
    resident = backend__map_around(s->lmdb->env, v.mv_data);
    *offset = (size_t)((const uint8_t *)v.mv_data - resident.data);
    s->face.read_end(r);
    return table;
}

static void fill_with_noise(struct store *s, uint64_t rows)
{
    uint8_t key[17];
    store_init_as(s, FORMAT_3);
    struct backend_tx *tx = tx_begin(s);
    for (uint64_t rev = 1; rev <= rows; rev++)
        tx_put(s, tx, TABLE_KEY, revision(key, rev, 0), key_value(rev, rev % 3 * 2500, NOISE));
    tx_commit(s, tx);
}

static void a_damaged_branch_or_leaf_leads_nowhere_outside_the_store(void **state)
{
    enum { COUNT = 30, PAGE = 4096 };
    struct store s;
    struct walk_node last;
    size_t len = 0;
    size_t record = 0;
    fill_with_noise(&s, COUNT);
    const struct walk_record table = table_record(&s, &record);
    uint8_t *file = file_bytes(s.path, &len);
    const uint8_t *root = file + table.root * PAGE;
    assert_int_equal(table.depth, 2);
    walk__node(root, walk__node_count(root) - 1, WALK_PAGE_BRANCH, &last);
    for (size_t at = 0; at < PAGE; at += 2) {
        ask_with_damage(&s, COUNT, file, table.root * PAGE + at);
        ask_with_damage(&s, COUNT, file, last.child * PAGE + at);
    }
    for (size_t at = 0; at < WALK_RECORD_BYTES; at += 2)
        ask_with_damage(&s, COUNT, file, record + at);
    resident = BYTES_EMPTY;
    free(file);
    store_deinit(&s);
}

/* LMDB itself does not look at that number. */
static void a_wrong_number_in_the_main_table_does_not_move_the_map(void **state)
{
    enum { COUNT = 30, PAGE = 4096 };
    struct store s;
    size_t len = 0;
    size_t record = 0;
    fill_with_noise(&s, COUNT);
    (void)table_record(&s, &record);
    uint8_t *file = file_bytes(s.path, &len);
    for (size_t at = 0; at < sizeof(uint64_t); at += 2)
        ask_with_damage(&s, COUNT, file, record / PAGE * PAGE + at);
    resident = BYTES_EMPTY;
    free(file);
    store_deinit(&s);
}

static void expect_leaves_of_first_row(struct store *s)
{
    uint8_t key[17];
    struct pages pages[2] = {{.count = 0}, {.count = 0}};
    struct backend_read *r = read_begin(s);
    find_pages(r, revision(key, 1, 0), pages);
    expect_pages(s, r, revision(key, 1, 0), BACKEND_ASK_LEAVES, &pages[BACKEND_ASK_LEAVES]);
    s->face.read_end(r);
}

static void pages_are_found_after_the_map_has_moved(void **state)
{
    struct store s;
    uint8_t key[17];
    bool must_end = false;
    fill_with_noise(&s, ROWS);
    struct backend_read *old = read_begin(&s);
    assert_int_equal(backend_lmdb_compact(s.lmdb, &must_end, &s.em), 0);
    s.face.ask(old, revision(key, 1, 0), BACKEND_ASK_OVERFLOW);
    s.face.read_end(old);
    expect_leaves_of_first_row(&s);
    s.lmdb->map_fixed = false;
    s.lmdb->map_full = true;
    put_one(&s, TABLE_META, bytes_str("grows"), bytes_str("the map"));
    expect_leaves_of_first_row(&s);
    resident = BYTES_EMPTY;
    store_deinit(&s);
}

/* Each batch of a compaction would ask for all of them again, even in a cached store. */
static void without_mincore_no_following_leaves_are_asked_for(void **state)
{
    struct store s;
    uint8_t key[17];
    fill_with_noise(&s, ROWS);
    struct backend_read *r = read_begin(&s);
    asked_count = 0;
    s.face.ask(r, revision(key, 1, 0), BACKEND_ASK_FOLLOWING);
    assert_int_equal(asked_count, 0);
    s.face.read_end(r);
    store_deinit(&s);
}

static void close_spans_are_one_request_and_a_job_makes_them_in_steps(void **state)
{
    enum { PAGE = 4096, FAR = 1024 * 1024 };
    const struct pace_steps steps = {units_of_step, begin_step, end_step, NULL};
    struct extents_span spans[] = {
        {3 * FAR, PAGE}, {FAR + 2 * PAGE, PAGE}, {2 * FAR, PAGE}, {FAR, PAGE}, {4 * FAR, PAGE}};
    resident = bytes_of((const void *)(4 * FAR), PAGE);
    step_units = 2;
    step_count = asked_count = 0;
    extents_follow(&steps);
    extents_ask_spans(spans, sizeof spans / sizeof *spans);
    extents_follow(NULL);
    assert_int_equal(asked_count, 3);
    assert_int_equal(asked[0].len, 3 * PAGE);
    assert_int_equal(step_count, 2);
    resident = BYTES_EMPTY;
}

static void a_scan_of_cached_pages_asks_for_nothing(void **state)
{
    struct store s;
    uint8_t key[17];
    struct bytes found = BYTES_EMPTY;
    store_init_as(&s, UNCOMPRESSED);
    const struct bytes kv = key_value(1, 1900, NOISE);
    struct backend_tx *tx = tx_begin(&s);
    for (uint64_t rev = 1; rev <= SCATTERED_ROWS; rev++)
        tx_put(&s, tx, TABLE_KEY, revision(key, rev, 0), kv);
    tx_commit(&s, tx);
    struct backend_read *r = read_begin(&s);
    assert_int_equal(s.face.get(r, TABLE_KEY, revision(key, 1, 0), &found), 0);
    resident = backend__map_around(s.lmdb->env, found.data);
    s.face.read_end(r);
    asked_bytes = 0;
    scan(&s.face, false);
    assert_int_equal(asked_bytes, 0);
    resident = BYTES_EMPTY;
    store_deinit(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_scan_asks_for_each_block_once_and_in_time),
        cmocka_unit_test(rows_at_random_places_ask_for_nothing),
        cmocka_unit_test(a_scan_goes_on_after_a_page_elsewhere),
        cmocka_unit_test(a_job_reads_ahead_in_steps_for_as_long_as_it_yields),
        cmocka_unit_test(the_map_is_random_and_a_cursor_reads_ahead),
        cmocka_unit_test(every_scan_of_scattered_pages_asks_for_each_extent_once),
        cmocka_unit_test(a_scan_of_cached_pages_asks_for_nothing),
        cmocka_unit_test(the_following_leaves_are_asked_for_wherever_they_lie),
        cmocka_unit_test(close_spans_are_one_request_and_a_job_makes_them_in_steps),
        cmocka_unit_test(a_long_record_is_asked_for_at_once),
        cmocka_unit_test(exactly_the_pages_of_a_row_are_asked_for_and_tested),
        cmocka_unit_test(a_damaged_branch_or_leaf_leads_nowhere_outside_the_store),
        cmocka_unit_test(a_wrong_number_in_the_main_table_does_not_move_the_map),
        cmocka_unit_test(pages_are_found_after_the_map_has_moved),
    };
    const struct CMUnitTest filtered[] = {
        cmocka_unit_test(without_mincore_no_following_leaves_are_asked_for),
    };
    const int failed = cmocka_run_group_tests_name("backend/read_ahead", filtered, NULL, NULL);
    extents_use_mincore();
    return failed + cmocka_run_group_tests_name("backend/read_ahead", tests, NULL, NULL);
}
