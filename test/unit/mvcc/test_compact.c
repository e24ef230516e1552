/* Compaction, and what a start makes of a stored history. */
#include "mvcc_kit.h"
#include "test_heap.h"

/* --- compaction --- */

static void compaction_answers(void **state)
{
    struct kit *k = *state;
    assert_int_equal(kit_compact(k, 0), 0); /* the marker starts at -1 */
    assert_int_equal(kit_compact(k, 0), E_COMPACTED);
    kit_put(k, "a", "1");
    assert_int_equal(kit_compact(k, 3), E_FUTURE_REV);
    assert_int_equal(kit_compact(k, 2), 0);
    assert_int_equal(kit_compact(k, 2), E_COMPACTED);
    assert_int_equal(kit_compact(k, 1), E_COMPACTED);
    assert_int_equal(mvcc_compacted(k->m), 2);
    char text[64];
    assert_string_equal(kit_all(k, 1, text, sizeof text), "E_COMPACTED");
    assert_string_equal(kit_all(k, 2, text, sizeof text), "a=1 ");
}

static void compaction_waits_for_its_mark(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_compact(k, 3);
    assert_true(mvcc_compact_pending(k->m));
    assert_false(kit_work(k));
    kit_swap(k);
    assert_false(kit_work(k));
    kit_store(k, NULL);
    kit_retire(k);
    assert_true(kit_work(k));
    assert_false(mvcc_compact_pending(k->m));
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 1);
}

static size_t asks;

static void ask(struct backend_read *r, struct bytes key, enum backend_ask what)
{
    assert_int_equal(what, BACKEND_ASK_FOLLOWING);
    asks++;
}

static void compaction_asks_for_leaves_ahead_unless_it_skips(void **state)
{
    enum { KEYS = 1000 };
    struct kit *k = *state;
    char name[8];
    k->backend.face.ask = ask;
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(name, sizeof name, "k%u", i);
        kit_put(k, name, "v");
    }
    for (unsigned round = 0; round < 2; round++) {
        asks = 0;
        kit_put(k, "k500", "new");
        assert_int_equal(kit_compact(k, mvcc_revision(k->m)), 0);
        kit_commit(k);
        assert_true(kit_work(k));
        assert_in_range(asks, round == 0 ? KEYS / 100 : 0, round == 0 ? KEYS : 2);
    }
}

/* Members compact at their own pace, and compare their hashes meanwhile. */
static void the_hash_of_an_empty_store_ignores_the_progress_of_a_compaction(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer before;
    struct mvcc_hash_answer after;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_del(k, "a");
    kit_compact(k, 3);
    kit_commit(k);
    assert_int_equal(kit_hash(k, 0, &before), 0);
    assert_true(kit_work(k));
    assert_int_equal(kit_hash(k, 0, &after), 0);
    assert_int_equal(before.hash, after.hash);
}

static void compaction_keeps_a_tombstone_at_its_revision_only(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_del(k, "a");
    kit_put(k, "b", "1");
    kit_compact(k, 3);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 2);
    assert_int_equal(mvcc_key_count(k->m), 2);
    kit_compact(k, 4);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 1);
    assert_int_equal(mvcc_key_count(k->m), 1);
}

static void a_put_behind_a_delete_of_the_same_txn_survives(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "old");
    mvcc_entry_begin(k->m);
    kit_erase(k, S("a"), S("z"));
    kit_write(k, "a", "new");
    kit_seal(k);
    kit_compact(k, 3);
    kit_commit(k);
    assert_true(kit_work(k));
    char text[64];
    assert_string_equal(kit_all(k, 3, text, sizeof text), "a=new ");
    kit_crash(k);
    assert_string_equal(kit_all(k, 3, text, sizeof text), "a=new ");
    kit_put(k, "b", "1");
    kit_compact(k, 4);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_string_equal(kit_all(k, 0, text, sizeof text), "a=new b=1 ");
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 2);
}

static void an_interrupted_compaction_is_resumed(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_compact(k, 3);
    kit_commit(k);
    kit_crash(k);
    assert_int_equal(mvcc_compacted(k->m), 3);
    char text[64];
    assert_string_equal(kit_all(k, 2, text, sizeof text), "E_COMPACTED");
    assert_true(kit_work(k));
    struct mvcc_hash_answer kept[MVCC_HASHES_KEPT];
    assert_int_equal(mvcc_hash_remembered(k->m, kept), 0);
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 1);
    kit_crash(k);
    assert_false(mvcc_compact_pending(k->m));
    assert_int_equal(mvcc_compacted(k->m), 3);
}

static void a_compaction_hash_is_remembered(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer before, after, fresh, kept[MVCC_HASHES_KEPT];
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    assert_int_equal(kit_hash(k, 3, &before), 0);
    assert_int_equal(before.compact_rev, -1);
    kit_compact(k, 3);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_int_equal(kit_hash(k, 3, &after), 0);
    assert_int_equal(after.hash, before.hash);
    assert_int_equal(after.compact_rev, -1);
    assert_int_equal(kit_hash(k, 0, &fresh), 0);
    assert_int_equal(fresh.compact_rev, 3);
    assert_int_equal(mvcc_hash_remembered(k->m, kept), 1);
    for (int i = 0; i < 12; i++) {
        kit_put(k, "a", "3");
        kit_compact(k, mvcc_revision(k->m));
        kit_commit(k);
        assert_true(kit_work(k));
    }
    assert_int_equal(mvcc_hash_remembered(k->m, kept), MVCC_HASHES_KEPT);
    assert_int_equal(kept[0].hash_rev, 15);
    assert_int_equal(kept[0].compact_rev, 14);
    assert_int_equal(kept[9].hash_rev, 6);
}

/* A slower member must answer HashKV at the second revision as the others do. */
static void the_hash_of_a_compaction_that_had_to_wait_is_remembered(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer before, after;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_put(k, "b", "1");
    kit_del(k, "a");
    kit_put(k, "b", "2");
    kit_compact(k, 5);
    assert_int_equal(kit_hash(k, 6, &before), 0);
    kit_compact(k, 6);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_true(kit_work(k));
    assert_int_equal(kit_hash(k, 6, &after), 0);
    assert_int_equal(after.compact_rev, 5);
    assert_int_equal(after.hash, before.hash);
}

static void a_compaction_after_an_abandoned_one_remembers_no_hash(void **state)
{
    struct kit *k = *state;
    struct mvcc_compact *first = NULL;
    struct mvcc_hash_answer kept[MVCC_HASHES_KEPT];
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_put(k, "a", "3");
    kit_compact(k, 3);
    kit_compact(k, 4);
    kit_commit(k);
    assert_int_equal(mvcc_compact_begin(k->m, &first), 0);
    assert_non_null(first);
    mvcc_compact_abandon(first);
    assert_true(kit_work(k));
    assert_int_equal(mvcc_hash_remembered(k->m, kept), 0);
}

static void an_emptied_store_knows_both_of_its_hashes(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer before, after;
    kit_put(k, "a", "1");
    kit_compact(k, 2);
    kit_del(k, "a");
    assert_int_equal(kit_hash(k, 3, &before), 0);
    kit_compact(k, 3);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_true(kit_work(k));
    assert_int_equal(kit_hash(k, 3, &after), 0);
    assert_int_not_equal(after.hash, before.hash);
    assert_int_equal(after.other_hash, before.hash);
    assert_int_equal(after.hash, before.other_hash);
}

static void a_hash_holds_back_compaction(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    struct mvcc_hash h;
    assert_int_equal(mvcc_hash_open(k->m, 0, &h), 0);
    kit_compact(k, 3);
    kit_commit(k);
    assert_false(kit_work(k));
    mvcc_hash_close(&h);
    assert_true(kit_work(k));
}

static void marks_queue_up(void **state)
{
    struct kit *k = *state;
    for (int i = 0; i < 40; i++) {
        kit_put(k, "a", "1");
        assert_int_equal(kit_compact(k, i + 2), 0);
    }
    kit_commit(k);
    int jobs = 0;
    while (kit_work(k)) {
        jobs++;
    }
    assert_int_equal(jobs, 16);
    assert_false(mvcc_compact_pending(k->m));
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 1);
    kit_crash(k);
    assert_int_equal(mvcc_compacted(k->m), 41);
}

/* --- loading --- */

static void load(struct mvcc *m, int64_t main, int64_t sub, bool tomb, struct pb_kv kv, int want)
{
    uint8_t key[18], data[128];
    endian_store_be64(key, (uint64_t)main);
    key[8] = '_';
    endian_store_be64(key + 9, (uint64_t)sub);
    key[17] = 't';
    uint8_t *end = pb_kv_write(&kv, data);
    struct errmsg em;
    int rc =
        mvcc_load_row(m, bytes_of(key, tomb ? 18 : 17), bytes_of(data, (size_t)(end - data)), &em);
    assert_int_equal(rc, want);
}

static void note_lease(void *arg, struct bytes key, int64_t lease)
{
    char *out = arg;
    size_t n = strlen(out);
    snprintf(out + n, 64 - n, "%.*s:%d ", (int)key.len, (const char *)key.data, (int)lease);
}

static void loading_follows_the_rules_of_rebuilding(void **state)
{
    struct kit *k = *state;
    char leases[64] = "";
    mvcc_free(k->m);
    k->opts.on_lease = note_lease;
    k->opts.arg = leases;
    assert_int_equal(mvcc_load_begin(&k->opts, &k->m), 0);
    load(k->m, 5, 0, true, (struct pb_kv){.key = S("t")}, 0);
    load(k->m, 6, 0, false, (struct pb_kv){S("a"), 3, 6, 4, S("v"), 9}, 0);
    load(k->m, 6, 0, false, (struct pb_kv){S("a"), 3, 6, 4, S("v"), 9}, E_CORRUPT);
    load(k->m, 7, 0, false, (struct pb_kv){S("a"), 3, 7, 5, S("v"), 8}, 0);
    load(k->m, 8, 0, false, (struct pb_kv){S("b"), 8, 8, 1, S("v"), 8}, 0);
    load(k->m, 9, 0, false, (struct pb_kv){S("t"), 9, 9, 1, S("v"), 0}, 0);
    load(k->m, 9, 1, true, (struct pb_kv){.key = S("b")}, 0);
    load(k->m, 9, 2, true, (struct pb_kv){.key = S("b")}, 0);
    struct mvcc_meta meta = {.term = bytes_of("\0\0\0\0\0\0\0\7", 8)};
    assert_int_equal(mvcc_load_end(k->m, &meta, &k->em), 0);
    assert_string_equal(leases, "a:8 ");
    assert_int_equal(mvcc_revision(k->m), 9);
    assert_int_equal(mvcc_applied_term(k->m), 7);
    struct mvcc_view v;
    struct mvcc_row row;
    assert_int_equal(mvcc_view_open(k->m, 6, &v), 0);
    assert_int_equal(mvcc_view_get(&v, S("a"), &row), 0);
    assert_int_equal(row.create, 3);
    assert_int_equal(row.version, 4);
    assert_int_equal(mvcc_view_get(&v, S("t"), &row), E_NOTFOUND);
    mvcc_view_close(&v);
    assert_int_equal(mvcc_view_open(k->m, 9, &v), 0);
    assert_int_equal(mvcc_view_get(&v, S("a"), &row), 0);
    assert_int_equal(row.version, 5);
    assert_int_equal(mvcc_view_get(&v, S("b"), &row), E_NOTFOUND);
    assert_int_equal(mvcc_view_get(&v, S("t"), &row), 0);
    assert_int_equal(row.version, 1);
    mvcc_view_close(&v);
}

static void a_bumped_store_starts_compacted(void **state)
{
    struct kit *k = *state;
    uint8_t rev[17] = {[7] = 100, [8] = '_'};
    kit_put(k, "a", "1");
    kit_commit(k);
    fake_backend_set(&k->backend, TABLE_KEY, bytes_of(rev, 17), BYTES_EMPTY);
    fake_backend_set(&k->backend, TABLE_META, S("scheduledCompactRev"), bytes_of(rev, 17));
    kit_crash(k);
    assert_int_equal(mvcc_revision(k->m), 100);
    assert_int_equal(mvcc_compacted(k->m), 100);
    assert_true(kit_work(k));
    assert_int_equal(kit_put(k, "a", "2").mod, 101);
    char text[64];
    assert_string_equal(kit_all(k, 100, text, sizeof text), "a=1 ");
}

static void loading_refuses_what_is_no_row(void **state)
{
    struct kit *k = *state;
    struct errmsg em;
    struct mvcc *m;
    assert_int_equal(mvcc_load_begin(&k->opts, &m), 0);
    assert_int_equal(mvcc_load_row(m, S("x"), BYTES_EMPTY, &em), E_CORRUPT);
    assert_int_equal(
        mvcc_load_row(m, bytes_of("\0\0\0\0\0\0\0\1-\0\0\0\0\0\0\0\0", 17), BYTES_EMPTY, &em),
        E_CORRUPT);
    assert_int_equal(
        mvcc_load_row(m, bytes_of("\0\0\0\0\0\0\0\2_\0\0\0\0\0\0\0\0", 17), S("\xff"), &em),
        E_CORRUPT);
    struct mvcc_meta meta = {.term = S("7")};
    assert_int_equal(mvcc_load_end(m, &meta, &em), E_CORRUPT);
    meta = (struct mvcc_meta){.finished_compact_rev = S("7")};
    assert_int_equal(mvcc_load_end(m, &meta, &em), E_CORRUPT);
    mvcc_free(m);
}

static void the_hash_of_all_tables_leaves_out_what_may_differ(void **state)
{
    struct kit *k = *state;
    const struct backend *b = &k->backend.face;
    uint32_t sum[3];
    for (int i = 0; i < 3; i++) {
        if (i == 1) fake_backend_set(&k->backend, TABLE_META, S("term"), S("12345678"));
        if (i == 2) fake_backend_set(&k->backend, TABLE_META, S("confState"), S("{}"));
        struct backend_read *r;
        assert_int_equal(b->read_begin(b->arg, &r, &k->em), 0);
        struct mvcc_hash_all all = {.backend = b, .read = r};
        assert_int_equal(mvcc_hash_all_step(&all, SIZE_MAX), 0);
        sum[i] = all.crc;
        b->read_end(r);
    }
    assert_int_equal(sum[0], sum[1]);
    assert_int_not_equal(sum[1], sum[2]);
}

/* Returns the rows of the first portion when every second of 2,000 rows of that size goes. */
static size_t first_portion_rows(struct kit *k, size_t value_bytes)
{
    char key[16], value[8192] = {0};
    struct mvcc_compact *c = NULL;
    struct mvcc_portion *p = NULL;
    memset(value, 'v', value_bytes);
    for (int i = 0; i < 1000; i++) {
        (void)snprintf(key, sizeof key, "%d", i);
        kit_put(k, key, value);
        kit_put(k, key, value);
    }
    assert_int_equal(kit_compact(k, mvcc_revision(k->m)), 0);
    kit_commit(k);
    assert_int_equal(mvcc_compact_begin(k->m, &c), 0);
    while (p == NULL)
        assert_true(mvcc_compact_list(c, 100, &p, &k->em) >= 0);
    size_t rows = mvcc_portion_rows(p);
    mvcc_portion_free(p);
    mvcc_compact_abandon(c);
    return rows;
}

static void rows_that_share_pages_go_in_one_portion(void **state)
{
    assert_int_equal(first_portion_rows(*state, 10), 1000);
}

static void rows_on_pages_of_their_own_make_shorter_portions(void **state)
{
    assert_in_range(first_portion_rows(*state, 2100), 512, 512 + 32);
}

static uint64_t store_bytes;

static int given_size(void *arg, struct backend_size *out)
{
    *out = (struct backend_size){.total_bytes = store_bytes, .in_use_bytes = store_bytes};
    return 0;
}

/* Each long row counts as 12 KiB. A portion ends with a batch, which has 32 rows that go. */
static void portions_of_long_rows_are_a_share_of_the_store(void **state)
{
    const size_t rows_by_mib[][2] = {{1, 43}, {64, 86}, {4096, 342}};
    for (size_t i = 0; i < 3; i++) {
        struct kit k;
        kit_prepare(&k);
        k.backend.face.size = given_size;
        store_bytes = (uint64_t)rows_by_mib[i][0] << 20;
        kit_open(&k);
        assert_in_range(first_portion_rows(&k, 7000), rows_by_mib[i][1], rows_by_mib[i][1] + 32);
        kit_deinit(&k);
    }
}

static struct backend plain;
static struct backend_brief packed;

static int next_packed(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    const int rc = plain.next(c, k, v);
    if (rc < 0) return rc;
    packed = backend_brief_of(*v);
    packed.saved_bytes = (uint32_t)v->len - 1024;
    return 0;
}

static int seek_packed(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v)
{
    const int rc = plain.seek(c, key, k, v);
    if (rc == 0) packed = backend_brief_of(*v);
    return rc;
}

static void give_packed(struct backend_cursor *c, enum backend_need need,
                        const struct backend_brief **current)
{
    *current = &packed;
}

/* A row that goes and one that stays take 2 KiB, so 256 fill the least limit. */
static void compressed_rows_count_as_stored_up_to_the_highest_limit(void **state)
{
    const size_t rows_by_mib[][2] = {{1, 256}, {4096, 342}};
    for (size_t i = 0; i < 2; i++) {
        struct kit k;
        kit_prepare(&k);
        k.backend.face.size = given_size;
        store_bytes = (uint64_t)rows_by_mib[i][0] << 20;
        kit_open(&k);
        plain = k.backend.face;
        k.backend.face.seek = seek_packed;
        k.backend.face.next = next_packed;
        k.backend.face.cursor_brief = give_packed;
        assert_in_range(first_portion_rows(&k, 7000), rows_by_mib[i][1], rows_by_mib[i][1] + 32);
        kit_deinit(&k);
    }
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, kit_setup, kit_teardown)
    const struct CMUnitTest tests[] = {
        T(compaction_answers),
        T(compaction_waits_for_its_mark),
        T(compaction_asks_for_leaves_ahead_unless_it_skips),
        T(the_hash_of_an_empty_store_ignores_the_progress_of_a_compaction),
        T(compaction_keeps_a_tombstone_at_its_revision_only),
        T(a_put_behind_a_delete_of_the_same_txn_survives),
        T(an_interrupted_compaction_is_resumed),
        T(a_compaction_hash_is_remembered),
        T(the_hash_of_a_compaction_that_had_to_wait_is_remembered),
        T(a_compaction_after_an_abandoned_one_remembers_no_hash),
        T(an_emptied_store_knows_both_of_its_hashes),
        T(a_hash_holds_back_compaction),
        T(marks_queue_up),
        T(rows_that_share_pages_go_in_one_portion),
        T(rows_on_pages_of_their_own_make_shorter_portions),
        cmocka_unit_test(portions_of_long_rows_are_a_share_of_the_store),
        cmocka_unit_test(compressed_rows_count_as_stored_up_to_the_highest_limit),
        T(loading_follows_the_rules_of_rebuilding),
        T(a_bumped_store_starts_compacted),
        T(loading_refuses_what_is_no_row),
        T(the_hash_of_all_tables_leaves_out_what_may_differ),
    };
    return cmocka_run_group_tests_name("mvcc compaction", tests, NULL, NULL);
}
