/* Every reader and writer of the store, with each call of the backend and each allocation failing
 * in turn. It must return that error, or else the result that it has without a failure. The
 * teardown finds the read transactions, pins, locks and memory that it has kept. */
#include "mvcc_kit.h"

#include "base/crc32c.h"
#include "mvcc/raise.h"
#include "mvcc/replace.h"
#include "test_heap.h"

#define TRY(call) (rc = rc < 0 ? rc : (call))

/* The store is compacted at COMPACTED, and has a mark at MARK. The last revision is in a run. */
enum { COMPACTED = 3, MARK = 6, CURRENT = 8, LEASE = 77 };

static struct kit k;
static struct test_heap heap;
static uint32_t result; /* a checksum of all that a job has read */

static void note(struct bytes bytes)
{
    result = crc32c_update(result, bytes.data, bytes.len);
}

static void note_number(int64_t number)
{
    note(bytes_of(&number, sizeof number));
}

static void begin(void)
{
    test_heap_init(&heap);
    kit_prepare(&k);
    k.alloc = heap.alloc;
    kit_open(&k);
    k.m->tree.alloc = &k.alloc; /* so that each block of the index can fail */
    kit_put(&k, "a", "3");
    kit_put(&k, "a", "2");
    assert_int_equal(kit_compact(&k, COMPACTED), 0);
    kit_commit(&k);
    assert_true(kit_work(&k));
    kit_put(&k, "b", "1");
    kit_del(&k, "b");
    kit_put(&k, "a", "4");
    mvcc_entry_begin(k.m);
    assert_int_equal(mvcc_write_put(k.m, S("c"), S("0"), LEASE, NULL), 0);
    kit_seal(&k);
    assert_int_equal(kit_compact(&k, MARK), 0);
    kit_commit(&k);
    kit_put(&k, "d", "5");
    result = 0;
}

static void end(void)
{
    kit_deinit(&k);
    test_heap_check_empty(&heap);
}

/* ---- jobs ---- */

static int load(void)
{
    struct mvcc *m = NULL;
    const int rc = mvcc_open(&k.opts, &m, &k.em);
    if (rc == 0)
        note_number(mvcc_revision(m) + 10 * mvcc_compacted(m) +
                    100 * (int64_t)mvcc_applied_index(m) + 10000 * (int64_t)mvcc_applied_term(m));
    mvcc_free(m);
    return rc;
}

/* Each way to read a row begins a transaction of its own. */
static int read_row(struct mvcc_view *v, const struct mvcc_row *row)
{
    struct bytes kv = BYTES_EMPTY;
    struct backend_brief brief = {.whole_bytes = 0};
    struct backend_part part = {.glance = false};
    struct mvcc_value value = {.beyond = 1};
    int64_t lease = 0;
    int rc = 0;
    for (int way = 0; way < 5; way++) {
        mvcc_view_rest(v);
        if (way == 0) TRY(mvcc_view_kv(v, row, &kv, &k.em));
        if (way == 1) TRY(mvcc_view_brief(v, row, BACKEND_NEED_FIELDS, &brief, &k.em));
        if (way == 2) TRY(mvcc_view_part(v, row, 0, &part, &k.em));
        if (way == 3) TRY(mvcc_view_value(v, row, &value, &k.em));
        if (way == 4) TRY(mvcc_view_lease(v, row, &lease, &k.em));
        assert_true(rc <= 0);
    }
    if (rc < 0) return rc;
    assert_true(brief.whole_bytes == kv.len && bytes_eq(part.bytes, kv) && value.start.len == 1);
    assert_int_equal(lease, row->mod == CURRENT - 1 ? LEASE : 0);
    note(kv);
    return 0;
}

static int range_by_value(void)
{
    const struct mvcc_range_opts o = {
        .key = ALL_KEYS, .end = ALL_KEYS, .order = MVCC_SORT_DESCEND, .target = MVCC_SORT_VALUE};
    struct mvcc_view v;
    struct mvcc_range r;
    int rc = mvcc_view_open(k.m, 0, &v);
    if (rc < 0) return rc;
    mvcc_range_init(&r, &v, &o);
    while ((rc = mvcc_range_step(&r, 2, &k.em)) == 1) {}
    for (size_t i = 0; rc == 0 && i < r.row_count; i++)
        rc = read_row(&v, mvcc_range_row(&r, i));
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
    return rc;
}

static int history(void)
{
    struct mvcc_view v;
    struct mvcc_history h;
    struct mvcc_change c;
    int rc = mvcc_view_open_history(k.m, COMPACTED, &v);
    if (rc < 0) return rc;
    mvcc_history_init(&h, &v, COMPACTED + 1, CURRENT);
    while (TRY(mvcc_history_next(&h, &c, &k.em)) == 0)
        note(c.kv);
    mvcc_history_deinit(&h);
    mvcc_view_close(&v);
    return rc == E_NOTFOUND ? 0 : rc;
}

static int hash(void)
{
    struct mvcc_hash_answer answer = {.hash = 0};
    const int rc = kit_hash(&k, 0, &answer);
    note_number(answer.hash);
    return rc;
}

static int hash_all(void)
{
    struct mvcc_hash_all h = {.backend = &k.backend.face};
    int rc = h.backend->read_begin(h.backend->arg, &h.read, NULL);
    if (rc < 0) return rc;
    while ((rc = mvcc_hash_all_step(&h, 2)) == 1) {}
    note_number(h.crc);
    h.backend->read_end(h.read);
    return rc;
}

/* Notes the size of each table after the commit. */
static int store(const struct mvcc_run *run, const struct mvcc_portion *p)
{
    const struct backend *b = &k.backend.face;
    struct backend_tx *tx = NULL;
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    const int rc = run != NULL ? mvcc_run_write(run, b, tx, &k.em)
                               : mvcc_portion_write(p, b, tx, &k.em);
    if (rc < 0) {
        b->abort(tx);
        return rc;
    }
    assert_int_equal(b->commit(tx, NULL), 0);
    for (enum table t = 0; t < TABLE_COUNT; t++)
        note_number((int64_t)fake_backend_count(&k.backend, t));
    return 0;
}

static int compact(void)
{
    struct mvcc_compact *c = NULL;
    struct mvcc_portion *p = NULL;
    int rc = mvcc_compact_begin(k.m, &c);
    while (rc >= 0 && p == NULL)
        rc = mvcc_compact_list(c, 2, &p, &k.em);
    if (TRY(store(NULL, p)) == 0) {
        assert_true(mvcc_portion_is_last(p));
        note_number(mvcc_portion_sum(p).hash);
        assert_int_equal(mvcc_portion_sum(p).rows, 3);
    }
    mvcc_portion_free(p);
    mvcc_compact_abandon(c);
    return rc;
}

/* A step that lacks memory is repeated. Each job uses what the one before has left. */
static int compact_thrice(void)
{
    int rc = 0;
    for (int64_t rev = MARK; rc == 0 && rev <= CURRENT; rev++) {
        struct mvcc_compact *c = NULL;
        struct mvcc_portion *p = NULL;
        rc = mvcc_compact_begin(k.m, &c);
        while (rc >= 0 && p == NULL)
            rc = mvcc_compact_list(c, 1, &p, &k.em);
        if (TRY(store(NULL, p)) == 0) note_number(mvcc_portion_sum(p).hash);
        mvcc_portion_free(p);
        for (int steps = 0; rc == 0 && mvcc_compact_prune(c, 1) != 0; steps++)
            assert_true(steps < 100);
        (rc == 0 ? mvcc_compact_end : mvcc_compact_abandon)(c);
        note_number((int64_t)mvcc_key_count(k.m));
        if (rc < 0 || rev == CURRENT) break;
        mvcc_entry_begin(k.m);
        TRY(mvcc_write_compact(k.m, rev + 1));
        kit_seal(&k);
        TRY(mvcc_run_swap(k.m, &k.run));
        TRY(store(k.run, NULL));
        kit_retire(&k);
    }
    return rc;
}

static int write_and_commit(void)
{
    struct mvcc_run *run = NULL;
    struct mvcc_row row;
    struct bytes kv = BYTES_EMPTY;
    mvcc_entry_begin(k.m);
    int rc = mvcc_write_get(k.m, S("a"), &row);
    for (int value = 0; value < 2; value++) {
        if (TRY(mvcc_write_kv(k.m, &row, value, &kv, &k.em)) == 0) note(kv);
    }
    TRY(mvcc_table_put(k.m, TABLE_LEASE, S("1"), S("x")));
    TRY(mvcc_table_put(k.m, TABLE_LEASE, S("2"), S("x")));
    TRY(mvcc_table_del(k.m, TABLE_LEASE, S("1")));
    if (rc < 0) mvcc_entry_abandon(k.m);
    if (rc < 0) assert_int_equal(k.backend.open_reads, 0);
    if (rc == 0) kit_seal(&k);
    TRY(mvcc_run_swap(k.m, &run));
    TRY(store(run, NULL));
    if (run != NULL) mvcc_run_retire(k.m, run);
    return rc;
}

static int raise_revision(void)
{
    const struct backend *b = &k.backend.face;
    struct backend_read *r = NULL;
    int rc = mvcc_raise(b, 99, &k.em);
    k.backend.fail_in += k.backend.fail_in > 0 ? 99 : 0;
    assert_int_equal(b->read_begin(b->arg, &r, NULL), 0);
    assert_int_equal(mvcc_is_freshly_raised(b, r, 99), rc == 0);
    assert_false(mvcc_is_freshly_raised(b, r, MARK));
    b->read_end(r);
    return rc;
}

/* Returns whether something has failed. */
static bool run(int (*job)(void), size_t nth, bool of_heap, uint32_t expected)
{
    begin();
    if (of_heap) heap.fail_at = heap.allocation_count + nth;
    if (!of_heap) k.backend.fail_in = nth;
    const int rc = job();
    const bool failed = of_heap ? heap.failure_count > 0 : k.backend.fail_in == 0;
    if (rc != 0 || (failed && !of_heap)) assert_int_equal(rc, failed ? E_NOMEM : 0);
    if (rc == 0) assert_int_equal(result, expected);
    end();
    return failed;
}

static void test_each_failure_is_returned_and_nothing_is_kept(void **state)
{
    static int (*const JOBS[])(void) = {load,           range_by_value,   history,
                                        hash,           hash_all,         compact,
                                        compact_thrice, write_and_commit, raise_revision};
    for (size_t i = 0; i < sizeof JOBS / sizeof *JOBS; i++) {
        begin();
        assert_int_equal(JOBS[i](), 0);
        const uint32_t expected = result;
        end();
        for (int of_heap = 0; of_heap < 2; of_heap++) {
            for (size_t nth = 1; run(JOBS[i], nth, of_heap, expected); nth++) {}
        }
    }
}

static void test_a_fetch_keeps_nothing_whatever_fails(void **state)
{
    const struct mvcc_row rows[] = {{.mod = MARK}, {.mod = 1}, {.mod = MARK + 1}};
    begin();
    for (size_t nth = 0; nth <= 4; nth++) {
        k.backend.fail_in = nth;
        assert_int_equal(mvcc_fetch_rows(k.m, rows, 3, 999, 0), 3);
    }
    assert_int_equal(mvcc_fetch_rows(k.m, rows, 3, 1, 2), 1);
    assert_int_equal(mvcc_fetch_rows(k.m, rows, 3, 12, 0), 1); /* the length of the first */
    assert_int_equal(mvcc_fetch_rows(k.m, rows, 3, 13, 0), 3);
    end();
}

/* ---- opening views ---- */

enum way { PLAIN, KEPT, BESIDE, HISTORY, HASH, ENTRY, WAYS };

static int try_view(enum way way, const struct mvcc_view *base, int64_t rev)
{
    struct mvcc_hash h;
    int rc = way == PLAIN     ? mvcc_view_open(k.m, rev, &h.v)
             : way == KEPT    ? mvcc_view_open_kept(k.m, rev, &h.v)
             : way == BESIDE  ? mvcc_view_open_beside(base, rev, &h.v)
             : way == HISTORY ? mvcc_view_open_history(k.m, rev, &h.v)
             : way == HASH    ? mvcc_hash_open(k.m, rev, &h)
                              : mvcc_view_open_entry(k.m, rev, &h.v);
    if (rc < 0) return rc;
    assert_int_equal(h.v.rev, way == HISTORY ? CURRENT : rev);
    assert_true(h.v.current == CURRENT && h.v.compacted == MARK);
    if (way == HASH) mvcc_hash_close(&h);
    if (way != HASH) mvcc_view_close(&h.v);
    return 0;
}

static void test_each_kind_of_view_has_its_span_of_revisions_and_needs_a_pin(void **state)
{
    static struct mvcc_view views[PINS_PER_BLOCK];
    begin();
    mvcc_entry_begin(k.m);
    assert_int_equal(mvcc_view_open(k.m, 0, &views[0]), 0);
    for (enum way way = PLAIN; way < WAYS; way++) {
        const int64_t first = way == KEPT || way == BESIDE || way == HISTORY ? COMPACTED : MARK;
        /* The hash of the last compaction is remembered. */
        for (int64_t rev = way == HASH ? COMPACTED + 1 : 1; rev <= CURRENT + (way != BESIDE); rev++)
            assert_int_equal(try_view(way, views, rev), rev < first     ? E_COMPACTED
                                                        : rev > CURRENT ? E_FUTURE_REV
                                                                        : 0);
    }
    for (size_t i = 1; i < PINS_PER_BLOCK; i++)
        assert_int_equal(mvcc_view_open(k.m, 0, &views[i]), 0);
    heap.fail_at = heap.allocation_count + 1;
    heap.fail_on = true;
    for (enum way way = PLAIN; way < WAYS; way++)
        assert_int_equal(try_view(way, views, CURRENT), E_NOMEM);
    assert_int_equal(mvcc_hold_keep(k.m, MARK, &(struct mvcc_hold){0}), E_NOMEM);
    assert_int_equal(mvcc_fetch_rows(k.m, &(struct mvcc_row){.mod = MARK}, 1, 1, 0), 1);
    for (size_t i = 0; i < PINS_PER_BLOCK; i++)
        mvcc_view_close(&views[i]);
    mvcc_entry_abandon(k.m);
    end();
}

static void test_no_reader_continues_with_a_broken_pin(void **state)
{
    struct mvcc_view v;
    struct mvcc_range r;
    struct mvcc_history changes;
    struct mvcc_hash h;
    begin();
    assert_int_equal(mvcc_view_open(k.m, MARK, &v), 0);
    assert_int_equal(mvcc_hash_open(k.m, 0, &h), 0);
    mvcc_range_init(&r, &v, &(struct mvcc_range_opts){.key = ALL_KEYS, .end = ALL_KEYS});
    mvcc_history_init(&changes, &v, MARK, MARK);
    assert_int_equal(kit_compact(&k, CURRENT), 0);
    kit_commit(&k);
    assert_true(kit_work(&k)); /* the earlier mark */
    mvcc_tick(k.m, READ_PIN_MAX_MS);
    assert_false(kit_work(&k));
    mvcc_tick(k.m, READ_PIN_MAX_MS + 1);
    assert_true(kit_work(&k));
    assert_int_equal(mvcc_view_lock_keys(&v), E_INTR);
    assert_int_equal(mvcc_range_step(&r, 9, &k.em), E_INTR);
    assert_int_equal(mvcc_history_next(&changes, &(struct mvcc_change){0}, &k.em), E_INTR);
    int rc = 1;
    while (rc == 1)
        rc = mvcc_hash_step(&h, 9, &k.em);
    assert_int_equal(rc, E_INTR);
    mvcc_hash_close(&h);
    mvcc_history_deinit(&changes);
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
    end();
}

/* ---- damaged rows ---- */

static struct backend sound;
static int64_t damaged_rev;

static int unless_damaged(int rc, struct bytes key)
{
    return rc == 0 && (int64_t)endian_load_be64(key.data) == damaged_rev ? E_CORRUPT : rc;
}

static int damaged_get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    return unless_damaged(sound.get(r, t, key, value), key);
}

static int damaged_seek(struct backend_cursor *c, struct bytes at, struct bytes *key,
                        struct bytes *value)
{
    const int rc = sound.seek(c, at, key, value);
    return unless_damaged(rc, *key);
}

static int damaged_next(struct backend_cursor *c, struct bytes *key, struct bytes *value)
{
    const int rc = sound.next(c, key, value);
    return unless_damaged(rc, *key);
}

static void test_a_compaction_passes_a_damaged_row_by_what_the_index_knows(void **state)
{
    char text[64];
    for (damaged_rev = COMPACTED; damaged_rev < CURRENT; damaged_rev++) {
        begin();
        sound = k.backend.face;
        k.backend.face.get = damaged_get;
        k.backend.face.seek = damaged_seek;
        k.backend.face.next = damaged_next;
        assert_true(kit_work(&k));
        k.backend.face = sound;
        assert_int_equal(fake_backend_count(&k.backend, TABLE_KEY), 2);
        assert_string_equal(kit_all(&k, 0, text, sizeof text), "a=4 c=0 d=5 ");
        end();
    }
}

static void test_a_row_that_does_not_parse_is_named(void **state)
{
    uint8_t key[REV_KEY_TOMB_BYTES];
    begin();
    fake_backend_set(&k.backend, TABLE_KEY, mvcc__rev_key(MARK, 0, false, key), S("\xff"));
    assert_int_equal(range_by_value(), E_CORRUPT);
    assert_string_equal(k.em.text, "revision 6,0 is not a valid KeyValue");
    for (int i = 0; i < 2; i++) {
        k.em.text[0] = '\0';
        assert_int_equal(i == 0 ? compact() : load(), E_CORRUPT);
        assert_string_equal(k.em.text, "table \"key\": revision 6,0 is not a valid KeyValue");
    }
    end();
    for (int i = 0; i < 2; i++) {
        begin();
        fake_backend_set(&k.backend, TABLE_KEY, bytes_of(key, 9), S(""));
        assert_int_equal(i == 0 ? compact() : history(), E_CORRUPT);
        assert_string_equal(k.em.text, "table \"key\": a key of 9 bytes is not a valid revision");
        end();
    }
}

/* ---- what happens between a reader's pin and its lock ---- */

static void (*meanwhile)(void);

static void read_lock_late(void *arg)
{
    void (*act)(void) = meanwhile;
    meanwhile = NULL;
    if (act != NULL) act();
    checked_lock_read(arg);
}

static void put_and_mark(void)
{
    assert_int_equal(kit_compact(&k, kit_put(&k, "e", "6").mod), 0);
    kit_put(&k, "e", "7");
    kit_commit(&k);
}

static void test_a_view_of_the_present_follows_a_compaction_that_overtakes_it(void **state)
{
    for (int of_hash = 0; of_hash < 2; of_hash++) {
        struct mvcc_view v;
        begin();
        k.m->lock.read = read_lock_late;
        meanwhile = put_and_mark;
        assert_int_equal((of_hash ? mvcc__view_open_hash : mvcc_view_open)(k.m, 0, &v), 0);
        assert_true(v.rev == CURRENT + 2 && v.current == v.rev && v.compacted == v.rev - 1);
        assert_true(kit_work(&k) && kit_work(&k));
        put_and_mark();
        assert_false(kit_work(&k));
        mvcc_view_close(&v);
        end();
    }
}

static struct mvcc *fresh;

static void replace(void)
{
    mvcc_replace(k.m, fresh);
}

static void test_a_reader_follows_a_replacement_that_overtakes_it(void **state)
{
    for (int way = 0; way < 4; way++) {
        struct mvcc_view v = {.m = NULL};
        struct mvcc_hold hold = {.store = NULL};
        begin();
        kit_swap(&k);
        const size_t bytes = heap.live_bytes;
        assert_int_equal(mvcc_open(&k.opts, &fresh, NULL), 0);
        const size_t fresh_bytes = heap.live_bytes - bytes;
        k.m->lock.read = read_lock_late;
        meanwhile = replace;
        assert_int_equal(way == 0   ? mvcc_view_open(k.m, 0, &v)
                         : way == 1 ? mvcc_view_open_kept(k.m, MARK, &v)
                         : way == 2 ? mvcc__view_open_hash(k.m, 0, &v)
                                    : mvcc_hold_open(k.m, &hold),
                         0);
        assert_ptr_equal(way < 3 ? v.m : hold.store, fresh);
        assert_true(mvcc_unused(k.m));
        mvcc_release(k.m);
        assert_int_equal(heap.live_bytes, fresh_bytes + sizeof *k.m);
        if (way < 3) mvcc_view_close(&v);
        mvcc_hold_close(&hold);
        mvcc_free(fresh);
        end();
    }
}

static void test_a_kept_hold_delays_each_compaction_from_its_mark_on(void **state)
{
    struct mvcc_hold hold = {.pin = NULL};
    begin();
    assert_int_equal(mvcc_hold_open(k.m, &hold), 0);
    assert_true(kit_work(&k));
    for (int64_t now = 5; now < 3 * (int64_t)READ_PIN_MAX_MS; now += READ_PIN_MAX_MS + 1) {
        assert_int_equal(mvcc_hold_keep(k.m, mvcc_revision(k.m), &hold), 0);
        mvcc_tick(k.m, now);
        put_and_mark();
        mvcc_tick(k.m, now + READ_PIN_MAX_MS);
        assert_false(kit_work(&k));
        mvcc_tick(k.m, now + READ_PIN_MAX_MS + 1);
        assert_true(kit_work(&k));
        mvcc__pin_move(hold.pin, 1); /* it stays broken, and delays nothing */
        put_and_mark();
        assert_true(kit_work(&k));
    }
    assert_int_equal(mvcc_open(&k.opts, &fresh, NULL), 0);
    assert_int_equal(mvcc_hold_keep(k.m, MARK, &hold), 0);
    replace();
    assert_int_equal(mvcc_hold_keep(k.m, MARK, &hold), 0);
    assert_true(hold.store == fresh && mvcc_unused(k.m));
    mvcc_hold_close(&hold);
    mvcc_free(fresh);
    end();
}

static void test_a_store_is_freshly_raised_until_it_has_finished_that_compaction(void **state)
{
    const struct backend *b = &k.backend.face;
    begin();
    assert_int_equal(mvcc_raise(b, 99, &k.em), 0);
    for (size_t step = 0; step < 4; step++) {
        struct backend_read *r = NULL;
        assert_int_equal(b->read_begin(b->arg, &r, NULL), 0);
        k.backend.fail_in = step % 3;
        assert_int_equal(mvcc_is_freshly_raised(b, r, 99), step == 0);
        b->read_end(r);
        if (step != 2) continue;
        kit_crash(&k);
        assert_true(mvcc_compacted(k.m) == 99 && kit_work(&k));
    }
    end();
}

static void test_a_step_of_pruning_that_lacks_memory_is_repeated(void **state)
{
    struct mvcc_compact *c = NULL;
    struct mvcc_portion *p = NULL;
    char text[64];
    begin();
    kit_put(&k, "a", "6");
    assert_int_equal(mvcc_compact_begin(k.m, &c), 0);
    while (p == NULL)
        assert_in_range(mvcc_compact_list(c, 9, &p, NULL), 0, 1);
    mvcc_portion_free(p);
    heap.fail_at = heap.allocation_count + 1;
    assert_int_equal(mvcc_compact_prune(c, 9), E_NOMEM);
    assert_int_equal(mvcc_compact_prune(c, 9), 0);
    mvcc_compact_end(c);
    assert_string_equal(kit_all(&k, MARK, text, sizeof text), "a=4 ");
    end();
}

static void test_a_pin_counts_in_whichever_slot_it_is(void **state)
{
    struct mvcc_pin *pins[2 * PINS_PER_BLOCK];
    const size_t count = sizeof pins / sizeof pins[0];
    begin();
    for (size_t kept = 0; kept < count; kept++) {
        for (size_t i = 0; i < count; i++)
            pins[i] = mvcc__pin_take(k.m, MARK);
        for (size_t i = 1; i < count; i++)
            mvcc__pin_drop(pins[(kept + i) % count]);
        assert_true(mvcc__pins_taken(k.m) && mvcc__pins_below(k.m, MARK + 1, 0));
        mvcc__pin_drop(pins[kept]);
    }
    kit_swap(&k);
    end();
}

/* A row that only a later transaction has is the reader's fault. One that none has is damage. */
static void test_each_way_to_read_a_row_looks_again_before_it_reports_damage(void **state)
{
    const struct backend *b = &k.backend.face;
    struct backend_read *early = NULL;
    struct mvcc_view v;
    struct bytes kv;
    begin();
    assert_int_equal(b->read_begin(b->arg, &early, NULL), 0);
    kit_commit(&k);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    v.read = early;
    for (uint32_t n = 0; n < 9; n++) {
        const struct mvcc_row row = {.mod = CURRENT, .sub = n / 3 == 1};
        k.backend.fail_in = n / 3 == 2 ? 3 : 0;
        const int rc = n % 3 == 0   ? mvcc_view_kv(&v, &row, &kv, &k.em)
                       : n % 3 == 1 ? mvcc_view_lease(&v, &row, &(int64_t){0}, &k.em)
                                    : mvcc_view_part(&v, &row, 0, &(struct backend_part){0}, &k.em);
        assert_int_equal(rc, n < 3 ? E_INTR : n < 6 ? E_CORRUPT : E_NOMEM);
        assert_non_null(strstr(k.em.text, n < 3   ? "revision 8,0 was read in an outdated"
                                          : n < 6 ? "revision 8,1 is in the index but missing"
                                                  : "cannot read the store"));
    }
    mvcc_view_close(&v);
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_failure_is_returned_and_nothing_is_kept),
        cmocka_unit_test(test_a_fetch_keeps_nothing_whatever_fails),
        cmocka_unit_test(test_each_kind_of_view_has_its_span_of_revisions_and_needs_a_pin),
        cmocka_unit_test(test_no_reader_continues_with_a_broken_pin),
        cmocka_unit_test(test_a_compaction_passes_a_damaged_row_by_what_the_index_knows),
        cmocka_unit_test(test_a_row_that_does_not_parse_is_named),
        cmocka_unit_test(test_a_view_of_the_present_follows_a_compaction_that_overtakes_it),
        cmocka_unit_test(test_a_reader_follows_a_replacement_that_overtakes_it),
        cmocka_unit_test(test_a_kept_hold_delays_each_compaction_from_its_mark_on),
        cmocka_unit_test(test_a_store_is_freshly_raised_until_it_has_finished_that_compaction),
        cmocka_unit_test(test_a_step_of_pruning_that_lacks_memory_is_repeated),
        cmocka_unit_test(test_a_pin_counts_in_whichever_slot_it_is),
        cmocka_unit_test(test_each_way_to_read_a_row_looks_again_before_it_reports_damage),
    };
    return cmocka_run_group_tests_name("mvcc: failures", tests, NULL, NULL);
}
