/* What a start makes of a stored history, and what it refuses. */
#include "mvcc/digest.h"
#include "spy.h"
#include "test_heap.h"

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

static void sum_leases(void *arg, struct bytes key, int64_t lease)
{
    *(uint64_t *)arg += crc32c(key) * (uint64_t)lease;
}

static void load_again(struct test_heap *heap, void *arg)
{
    const struct kit *k = arg;
    struct mvcc_opts opts = k->opts;
    struct mvcc *m = NULL;
    uint64_t leases = 0;
    opts.alloc = &heap->alloc;
    opts.on_lease = sum_leases;
    opts.arg = &leases;
    const int rc = mvcc_open(&opts, &m, NULL);
    assert_int_equal(rc, heap->failure_count == 0 ? 0 : E_NOMEM);
    if (m == NULL) return;
    struct mvcc_path p;
    mvcc__tree_seek(&k->m->tree, BYTES_EMPTY, &p);
    for (const struct mvcc_item *it; (it = mvcc__path_item(&k->m->tree, &p)) != NULL; p.slot++) {
        const struct mvcc_item *loaded = mvcc__tree_get(&m->tree, mvcc__item_key(it));
        assert_true(loaded->version == it->version &&
                    (it->tomb || loaded->kv_bytes == it->kv_bytes));
        assert_int_equal(mvcc__item_lease(loaded), mvcc__item_lease(it));
        leases -= crc32c(mvcc__item_key(it)) * (uint64_t)mvcc__item_lease(it);
    }
    assert_int_equal(leases, 0);
    assert_int_equal(mvcc_live_count(m), mvcc_live_count(k->m));
    assert_int_equal(mvcc_key_count(m), mvcc_key_count(k->m));
    assert_int_equal(mvcc_digest(m).changes, mvcc_digest(k->m).changes);
    mvcc_free(m);
}

static void a_load_makes_the_index_that_the_writer_had_or_fails_cleanly(void **state)
{
    struct kit *k = *state;
    char key[24];
    mvcc_entry_begin(k->m);
    assert_int_equal(mvcc_write_put(k->m, S("first"), S(""), 1, NULL), 0);
    for (int i = 0; i < 1500; i++) {
        (void)snprintf(key, sizeof key, "%0*d", 1 + i % 1100 % 17, i % 1100);
        assert_int_equal(mvcc_write_put(k->m, S(key), S(key), i % 3, NULL), 0);
        if (i % 7 == 0) kit_erase(k, S(key), BYTES_EMPTY);
        if (i % 7 == 1) assert_int_equal(mvcc_write_put(k->m, S(key), S(""), 5, NULL), 0);
        if (i % 3 == 2) kit_seal(k);
        if (i % 3 == 2) mvcc_entry_begin(k->m);
    }
    kit_seal(k);
    kit_commit(k);
    spy_on(k);
    test_heap_every_failure(load_again, k);
    for (k->opts.seed = 1; k->opts.seed <= 8; k->opts.seed++) {
        struct test_heap heap;
        test_heap_init(&heap);
        load_again(&heap, k);
    }
}

static void a_load_starts_at_the_highest_revision_of_rows_and_marks(void **state)
{
    static const struct {
        int row, scheduled, finished; /* -1: absent */
        int current, compacted;
    } CASES[] = {
        {0, -1, -1, 1, -1}, {1, 0, -1, 1, 0}, {5, 3, 3, 5, 3}, {5, 7, 3, 7, 7}, {5, 3, 8, 8, 8}};
    struct kit *k = *state;
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        uint8_t room[2][REV_KEY_TOMB_BYTES];
        struct mvcc_meta meta = {.term = BYTES_EMPTY};
        const int row = CASES[i].row;
        if (CASES[i].scheduled >= 0)
            meta.scheduled_compact_rev = mvcc__rev_key(CASES[i].scheduled, 0, false, room[0]);
        if (CASES[i].finished >= 0)
            meta.finished_compact_rev = mvcc__rev_key(CASES[i].finished, 0, false, room[1]);
        mvcc_free(k->m);
        assert_int_equal(mvcc_load_begin(&k->opts, &k->m), 0);
        for (int n = 0; n < 2; n++)
            load(k->m, row, 0, false, (struct pb_kv){S("a"), row, row, 1, S("v"), 0},
                 n > 0 && row > 0 ? E_CORRUPT : 0);
        assert_int_equal(mvcc_load_build(k->m), 0);
        assert_int_equal(mvcc_load_end(k->m, &meta, &k->em), 0);
        assert_int_equal(mvcc_live_count(k->m), row > 0);
        assert_int_equal(mvcc_revision(k->m), CASES[i].current);
        assert_int_equal(mvcc_compacted(k->m), CASES[i].compacted);
        assert_int_equal(mvcc_compact_finished(k->m), CASES[i].finished);
        assert_int_equal(kit_work(k), CASES[i].scheduled > CASES[i].finished);
    }
}

static void a_load_names_what_it_refuses(void **state)
{
    struct kit *k = *state;
    struct mvcc *m = NULL;
    uint8_t key[REV_KEY_TOMB_BYTES];
    assert_int_equal(mvcc_load_begin(&k->opts, &m), 0);
    assert_int_equal(mvcc_load_end(m, &(struct mvcc_meta){.consistent_index = S("7")}, &k->em),
                     E_CORRUPT);
    assert_string_equal(k->em.text, "table \"meta\": consistent_index has 1 bytes, not 8");
    assert_int_equal(mvcc_load_end(m, &(struct mvcc_meta){.scheduled_compact_rev = S("7")}, &k->em),
                     E_CORRUPT);
    assert_string_equal(k->em.text, "table \"meta\": scheduledCompactRev is not a valid revision");
    assert_int_equal(mvcc_load_row(m, S("x"), S(""), &k->em), E_CORRUPT);
    assert_string_equal(k->em.text, "table \"key\": a key of 1 bytes is not a valid revision");
    assert_int_equal(mvcc_load_row(m, mvcc__rev_key(INT64_MAX, SUB_MAX, true, key), S(""), &k->em),
                     0);
    assert_int_equal(mvcc_load_row(m, mvcc__rev_key(2, 1, false, key), S(""), &k->em), E_CORRUPT);
    assert_string_equal(k->em.text, "table \"key\": revision 2,1 is out of order");
    for (size_t at = 0; at < sizeof key; at += at == 0 ? 8 : 1) {
        const struct bytes wrong = mvcc__rev_key(2, 0, true, key);
        key[at] ^= 0x80;
        assert_int_equal(mvcc_load_parse(wrong, S(""), &(struct mvcc_load_change){0}, NULL),
                         at < 14 || at == 17 ? E_CORRUPT : 0);
    }
    assert_int_equal(mvcc_load_end(m, &(struct mvcc_meta){.term = S("")}, &k->em), 0);
    assert_int_equal(mvcc_revision(m), INT64_MAX);
    mvcc_free(m);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, kit_setup, kit_teardown)
    const struct CMUnitTest tests[] = {
        T(loading_follows_the_rules_of_rebuilding),
        T(a_bumped_store_starts_compacted),
        T(loading_refuses_what_is_no_row),
        T(a_load_makes_the_index_that_the_writer_had_or_fails_cleanly),
        T(a_load_starts_at_the_highest_revision_of_rows_and_marks),
        T(a_load_names_what_it_refuses),
    };
    return cmocka_run_group_tests_name("mvcc loading", tests, NULL, NULL);
}
