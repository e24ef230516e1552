/* Entries: the revisions that they make, what they see, and the runs that keep their rows. */
#include "mvcc_kit.h"

static void an_empty_store_is_at_revision_one(void **state)
{
    struct kit *k = *state;
    assert_int_equal(mvcc_revision(k->m), 1);
    assert_int_equal(mvcc_compacted(k->m), -1);
    assert_int_equal(mvcc_key_count(k->m), 0);
    assert_int_equal(mvcc_applied_index(k->m), 0);
    struct mvcc_hash_answer a;
    assert_int_equal(kit_hash(k, 0, &a), 0);
    assert_int_equal(a.hash_rev, 1);
    assert_int_equal(a.compact_rev, -1);
}

static void a_put_gets_the_next_revision(void **state)
{
    struct kit *k = *state;
    struct mvcc_row row = kit_put(k, "a", "1");
    assert_int_equal(row.mod, 2);
    assert_int_equal(row.create, 2);
    assert_int_equal(row.version, 1);
    assert_int_equal(row.sub, 0);
    row = kit_put(k, "a", "2");
    assert_int_equal(row.mod, 3);
    assert_int_equal(row.create, 2);
    assert_int_equal(row.version, 2);
    assert_int_equal(mvcc_revision(k->m), 3);
}

static void a_deletion_ends_a_life(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    assert_int_equal(kit_del(k, "a"), 1);
    assert_int_equal(kit_del(k, "a"), 0);
    assert_int_equal(mvcc_revision(k->m), 4);
    struct mvcc_row row = kit_put(k, "a", "3");
    assert_int_equal(row.create, 5);
    assert_int_equal(row.version, 1);
    char text[64];
    assert_string_equal(kit_all(k, 3, text, sizeof text), "a=2 ");
    assert_string_equal(kit_all(k, 4, text, sizeof text), "");
    assert_string_equal(kit_all(k, 5, text, sizeof text), "a=3 ");
}

static void one_entry_is_one_revision_with_subs(void **state)
{
    struct kit *k = *state;
    mvcc_entry_begin(k->m);
    assert_int_equal(mvcc_entry_revision(k->m), 1);
    assert_int_equal(kit_write(k, "a", "1").sub, 0);
    assert_int_equal(mvcc_entry_revision(k->m), 2);
    assert_int_equal(kit_write(k, "b", "1").sub, 1);
    assert_int_equal(kit_erase(k, S("a"), S("c")), 2);
    assert_int_equal(kit_write(k, "c", "1").sub, 4);
    assert_int_equal(mvcc_revision(k->m), 1);
    kit_seal(k);
    assert_int_equal(mvcc_revision(k->m), 2);
    char text[64];
    assert_string_equal(kit_all(k, 0, text, sizeof text), "c=1 ");
}

static void an_entry_without_change_keeps_the_revision(void **state)
{
    struct kit *k = *state;
    mvcc_entry_begin(k->m);
    kit_seal(k);
    assert_int_equal(mvcc_revision(k->m), 1);
    assert_int_equal(mvcc_applied_index(k->m), 1);
    assert_true(mvcc_active_is_trivial(k->m));
    kit_commit(k);
    kit_crash(k);
    assert_int_equal(mvcc_applied_index(k->m), 1);
    assert_int_equal(mvcc_applied_term(k->m), 2);
}

static void unsealed_changes_are_unseen(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    mvcc_entry_begin(k->m);
    kit_write(k, "a", "2");
    kit_write(k, "b", "2");
    char text[64];
    assert_string_equal(kit_all(k, 0, text, sizeof text), "a=1 ");
    assert_string_equal(kit_all(k, 3, text, sizeof text), "E_FUTURE_REV");
    struct mvcc_hash_answer a;
    assert_int_equal(kit_hash(k, 3, &a), E_FUTURE_REV);
    struct mvcc_run *run;
    assert_int_equal(mvcc_run_swap(k->m, &run), 0);
    assert_null(run);
    kit_seal(k);
    assert_string_equal(kit_all(k, 0, text, sizeof text), "a=2 b=2 ");
}

static void the_writer_sees_its_own_changes(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "old");
    kit_commit(k);
    mvcc_entry_begin(k->m);
    struct mvcc_row row;
    struct bytes kv;
    struct pb_kv d;
    assert_int_equal(mvcc_write_get(k->m, S("a"), &row), 0);
    assert_int_equal(mvcc_write_kv(k->m, &row, true, &kv, &k->em), 0);
    assert_int_equal(pb_kv_decode(kv, &d), 0);
    assert_true(bytes_eq(d.value, S("old")));
    kit_write(k, "a", "new");
    assert_int_equal(mvcc_write_get(k->m, S("a"), &row), 0);
    assert_int_equal(row.version, 2);
    assert_int_equal(mvcc_write_kv(k->m, &row, true, &kv, &k->em), 0);
    assert_int_equal(pb_kv_decode(kv, &d), 0);
    assert_true(bytes_eq(d.value, S("new")));
    kit_erase(k, S("a"), BYTES_EMPTY);
    assert_int_equal(mvcc_write_get(k->m, S("a"), &row), E_NOTFOUND);
    kit_seal(k);
}

static void a_view_of_the_entry_outlives_it(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_put(k, "b", "1");
    mvcc_entry_begin(k->m);
    kit_write(k, "a", "2");
    struct mvcc_view now, before;
    assert_int_equal(mvcc_view_open_entry(k->m, 0, &now), 0);
    assert_int_equal(mvcc_view_open_entry(k->m, 3, &before), 0);
    struct mvcc_view none;
    assert_int_equal(mvcc_view_open_entry(k->m, 4, &none), E_FUTURE_REV);
    kit_seal(k);
    kit_put(k, "a", "3");
    kit_commit(k);
    kit_compact(k, 5);
    kit_commit(k);
    assert_false(kit_work(k)); /* the pins hold it back */
    struct mvcc_range_opts o = {.key = S("a"), .end = ALL_KEYS};
    char text[64];
    assert_string_equal(kit_text(k, &now, &o, text, sizeof text), "a=2 b=1 ");
    assert_string_equal(kit_text(k, &before, &o, text, sizeof text), "a=1 b=1 ");
    mvcc_view_close(&before);
    mvcc_view_close(&now);
    assert_true(kit_work(k));
    assert_string_equal(kit_all(k, 4, text, sizeof text), "E_COMPACTED");
    assert_string_equal(kit_all(k, 5, text, sizeof text), "a=3 b=1 ");
}

static void count_lease(void *arg, struct bytes key)
{
    (void)key;
    ++*(int *)arg;
}

static void a_delete_names_leased_keys_and_old_rows(void **state)
{
    struct kit *k = *state;
    mvcc_entry_begin(k->m);
    kit_write(k, "a", "1");
    assert_int_equal(mvcc_write_put(k->m, S("b"), S("1"), 7, NULL), 0);
    assert_int_equal(mvcc_write_put(k->m, S("c"), S("1"), 7, NULL), 0);
    kit_write(k, "c", "2"); /* takes the lease off */
    kit_seal(k);
    mvcc_entry_begin(k->m);
    struct mvcc_delete d;
    int leased = 0;
    mvcc_delete_init(&d, k->m, S("a"), S("z"));
    d.on_lease = count_lease;
    d.arg = &leased;
    d.want_prev = true;
    assert_int_equal(mvcc_delete_step(&d, 100), 0);
    assert_int_equal(d.count, 3);
    assert_int_equal(leased, 1);
    assert_int_equal(d.prev_count, 3);
    assert_int_equal(d.prev[2].sub, 3);
    assert_int_equal(d.prev[2].version, 2);
    mvcc_delete_deinit(&d);
    kit_seal(k);
}

static void a_run_moves_to_the_backend(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    mvcc_entry_begin(k->m);
    assert_int_equal(mvcc_table_put(k->m, TABLE_CLUSTER, S("clusterVersion"), S("3.7.0")), 0);
    assert_int_equal(mvcc_table_put(k->m, TABLE_ALARM, S("x"), BYTES_EMPTY), 0);
    assert_int_equal(mvcc_table_del(k->m, TABLE_ALARM, S("x")), 0);
    kit_seal(k);
    size_t bytes = mvcc_run_bytes(k->m);
    assert_true(bytes > 0);
    assert_int_equal(mvcc_active_bytes(k->m), bytes);
    kit_swap(k);
    assert_int_equal(mvcc_run_index(k->run), 2);
    assert_int_equal(mvcc_run_term(k->run), 2);
    assert_false(mvcc_run_is_trivial(k->run));
    struct mvcc_run *second;
    kit_put(k, "b", "1");
    assert_int_equal(mvcc_run_swap(k->m, &second), 0);
    assert_null(second); /* the first is not retired yet */
    kit_store(k, NULL);
    kit_retire(k);
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 1);
    assert_int_equal(fake_backend_count(&k->backend, TABLE_ALARM), 0);
    assert_int_equal(fake_backend_count(&k->backend, TABLE_CLUSTER), 1);
    assert_int_equal(mvcc_run_bytes(k->m), mvcc_active_bytes(k->m));
    char text[64];
    assert_string_equal(kit_all(k, 0, text, sizeof text), "a=1 b=1 ");
    kit_crash(k);
    assert_string_equal(kit_all(k, 0, text, sizeof text), "a=1 ");
    assert_int_equal(mvcc_applied_index(k->m), 2);
}

enum { BULK_ROW_BYTES = 4096 };

static bool commits_bulk(struct kit *k)
{
    kit_swap(k);
    const bool bulk = mvcc_run_is_bulk(k->run, BULK_ROW_BYTES);
    kit_commit(k);
    return bulk;
}

static void a_run_of_nothing_but_large_rows_is_bulk(void **state)
{
    static char large[BULK_ROW_BYTES];
    struct kit *k = *state;
    memset(large, 'v', sizeof large - 1);
    kit_put(k, "a", large);
    kit_put(k, "b", large);
    assert_true(commits_bulk(k));
    kit_put(k, "a", large);
    kit_put(k, "b", "small");
    assert_false(commits_bulk(k));
    for (size_t less = 0; less < 2; less++) {
        kit_put(k, "a", large + 11 + less); /* with its other fields, a row of 4096 - less bytes */
        assert_int_equal(commits_bulk(k), less == 0);
    }
    mvcc_entry_begin(k->m);
    kit_write(k, "a", large);
    assert_int_equal(mvcc_table_put(k->m, TABLE_ALARM, S("x"), BYTES_EMPTY), 0);
    kit_seal(k);
    assert_false(commits_bulk(k));
    mvcc_entry_begin(k->m);
    kit_seal(k);
    assert_false(commits_bulk(k));
}

static void a_held_run_outlives_its_retirement(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_swap(k);
    struct mvcc_run *run = k->run;
    mvcc_run_hold(run);
    kit_store(k, NULL);
    kit_retire(k);
    assert_int_equal(mvcc_run_index(run), 1);
    mvcc_run_release(run);
}

static void apply_pauses_when_both_runs_are_full(void **state)
{
    struct kit *k = *state;
    mvcc_free(k->m);
    k->opts.run_bytes_max = 200;
    kit_open(k);
    for (int i = 0; i < 10; i++) {
        kit_put(k, "a", "12345678");
    }
    assert_false(mvcc_run_full(k->m));
    kit_swap(k);
    assert_false(mvcc_run_full(k->m));
    while (!mvcc_run_full(k->m)) {
        kit_put(k, "a", "12345678");
    }
    kit_store(k, NULL);
    kit_retire(k);
    assert_false(mvcc_run_full(k->m));
    kit_commit(k);
}

/* Returns how often the puts of one transaction take the index lock. */
static size_t holds_of_puts(struct kit *k, size_t count, size_t value_bytes)
{
    static const uint8_t value[8192];
    mvcc_entry_begin(k->m);
    const size_t before = k->checked.holds;
    mvcc_puts_begin(k->m);
    for (size_t i = 0; i < count; i++) {
        const uint8_t key = (uint8_t)(i % 20);
        assert_int_equal(
            mvcc_write_put(k->m, bytes_of(&key, 1), bytes_of(value, value_bytes), 0, NULL), 0);
        assert_false(mvcc_write_rests(k->m));
    }
    mvcc_puts_end(k->m);
    checked_lock_expect_free(&k->checked);
    assert_true(mvcc_write_rests(k->m));
    const size_t holds = k->checked.holds - before;
    kit_seal(k);
    return holds;
}

static void only_short_puts_share_a_hold_of_the_index_lock(void **state)
{
    assert_int_equal(holds_of_puts(*state, 32, 1), 1);
    assert_int_equal(holds_of_puts(*state, 33, 1), 2);
    assert_int_equal(holds_of_puts(*state, 3, 8191), 1);
    assert_int_equal(holds_of_puts(*state, 3, 8192), 3);
}

static bool never_cached(struct backend_read *r, struct bytes key)
{
    assert_int_equal(key.len, REV_KEY_BYTES);
    return false;
}

static void a_run_has_exactly_its_rows_and_they_never_wait_for_the_disk(void **state)
{
    struct kit *k = *state;
    struct mvcc_view v;
    struct bytes kv;
    const struct mvcc_row stored = kit_put(k, "a", "1");
    kit_commit(k);
    const struct mvcc_row in_run = kit_put(k, "b", "1");
    kit_del(k, "a");
    assert_int_equal(mvcc_view_open(k->m, 0, &v), 0);
    for (uint32_t n = 0; n < 12; n++) {
        assert_int_equal(mvcc__pair_find(v.pair, n / 2, n % 2, &kv), n == 2 * 3);
        assert_int_equal(mvcc__pair_find_tomb(v.pair, n / 2, n % 2, &kv), n == 2 * 4);
    }
    assert_true(mvcc_view_is_cached(&v, &stored));
    k->backend.face.is_cached = never_cached;
    assert_true(mvcc_view_is_cached(&v, &in_run) && !mvcc_view_is_cached(&v, &stored));
    mvcc_view_close(&v);
}

static void a_table_gets_the_shortest_key_and_value(void **state)
{
    struct kit *k = *state;
    struct bytes value = BYTES_EMPTY;
    const struct mvcc_row row = kit_put(k, "a", "1");
    mvcc_entry_begin(k->m);
    assert_int_equal(mvcc_table_put(k->m, TABLE_LEASE, S("k"), S("v")), 0);
    kit_seal(k);
    kit_commit(k);
    mvcc_entry_begin(k->m);
    assert_int_equal(mvcc_write_kv(k->m, &row, true, &value, NULL), 0);
    assert_int_equal(k->backend.face.get(k->m->read, TABLE_LEASE, S("k"), &value), 0);
    assert_true(bytes_eq(value, S("v"))); /* mvcc_free() ends the writer's transaction */
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, kit_setup, kit_teardown)
    const struct CMUnitTest tests[] = {
        T(an_empty_store_is_at_revision_one),
        T(a_put_gets_the_next_revision),
        T(a_deletion_ends_a_life),
        T(one_entry_is_one_revision_with_subs),
        T(an_entry_without_change_keeps_the_revision),
        T(unsealed_changes_are_unseen),
        T(the_writer_sees_its_own_changes),
        T(a_view_of_the_entry_outlives_it),
        T(a_delete_names_leased_keys_and_old_rows),
        T(a_run_moves_to_the_backend),
        T(a_run_of_nothing_but_large_rows_is_bulk),
        T(a_held_run_outlives_its_retirement),
        T(apply_pauses_when_both_runs_are_full),
        T(only_short_puts_share_a_hold_of_the_index_lock),
        T(a_run_has_exactly_its_rows_and_they_never_wait_for_the_disk),
        T(a_table_gets_the_shortest_key_and_value),
    };
    return cmocka_run_group_tests_name("mvcc store", tests, NULL, NULL);
}
