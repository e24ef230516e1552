/* A watcher from the past, on a store that lacks rows. */
#include "rig.h"
#include "watch/watch_int.h"

enum { REVISION_KEY_BYTES = 17 };

/* Revisions 2 to 5; 3 has three rows. */
static void start(struct rig *r)
{
    rig_init(r, NULL);
    (void)kit_put(&r->k, "a", "1");
    mvcc_entry_begin(r->k.m);
    (void)kit_write(&r->k, "b", "2");
    (void)kit_write(&r->k, "c", "2");
    (void)kit_write(&r->k, "d", "2");
    kit_seal(&r->k);
    (void)kit_put(&r->k, "e", "3");
    (void)kit_put(&r->k, "f", "4");
    kit_commit(&r->k);
}

static void lose(struct rig *r, uint64_t main, uint64_t sub)
{
    const struct backend *b = &r->k.backend.face;
    struct backend_tx *tx = NULL;
    uint8_t key[REVISION_KEY_BYTES] = {[8] = '_'};
    endian_store_be64(key, main);
    endian_store_be64(key + 9, sub);
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    assert_int_equal(b->del(tx, TABLE_KEY, bytes_of(key, sizeof key), NULL), 0);
    assert_int_equal(b->commit(tx, NULL), 0);
}

static void restart(struct rig *r)
{
    const struct watch_opts opts = r->shard->opts;
    watch_stream_close(&r->st);
    watch_shard_free(r->shard);
    kit_crash(&r->k);
    struct watch_opts again = opts;
    again.mvcc = r->k.m;
    assert_int_equal(watch_shard_new(&again, &r->shard), 0);
    watch_stream_open(&r->st, r->shard);
    r->told = mvcc_revision(r->k.m);
}

static void expect_from(struct rig *r, int64_t revision, const char *want)
{
    struct rig_watcher w = rig_watcher(1, "a", "", revision);
    rig_add(r, &w);
    rig_expect(r, want);
    watch_remove(&w.w);
}

static void test_a_lost_row_fails_the_watcher(void **state)
{
    static const uint64_t LOST[][2] = {{2, 0}, {3, 0}, {3, 1}, {4, 0}, {5, 0}};
    (void)state;
    for (size_t i = 0; i < sizeof LOST / sizeof *LOST; i++) {
        struct rig r;
        start(&r);
        lose(&r, LOST[i][0], LOST[i][1]);
        expect_from(&r, 1, "1:E_CORRUPT; ");
        rig_deinit(&r);
    }
}

static void test_a_row_lost_just_before_the_runs_fails_the_watcher(void **state)
{
    struct rig r;
    (void)state;
    start(&r);
    lose(&r, 5, 0);
    (void)kit_put(&r.k, "g", "5");
    expect_from(&r, 4, "1:E_CORRUPT; ");
    expect_from(&r, 6, "1:r6 g; ");
    rig_deinit(&r);
}

static void test_gaps_that_the_store_was_loaded_with_are_not_damage(void **state)
{
    struct rig r;
    (void)state;
    start(&r);
    lose(&r, 2, 0);
    lose(&r, 3, 1);
    restart(&r);
    expect_from(&r, 1, "1:r5 b d e f; ");
    lose(&r, 4, 0);
    expect_from(&r, 1, "1:E_CORRUPT; ");
    rig_deinit(&r);
}

static void test_an_incomplete_compacted_revision_counts_as_compacted(void **state)
{
    struct rig r;
    (void)state;
    start(&r);
    mvcc_entry_begin(r.k.m);
    (void)kit_write(&r.k, "k", "5");
    (void)kit_erase(&r.k, bytes_str("k"), BYTES_EMPTY);
    kit_seal(&r.k);
    assert_int_equal(kit_compact(&r.k, 6), 0);
    kit_commit(&r.k);
    assert_true(kit_work(&r.k));
    expect_from(&r, 6, "1:compacted 7; ");
    restart(&r);
    expect_from(&r, 6, "1:compacted 7; ");
    (void)kit_put(&r.k, "g", "6");
    expect_from(&r, 7, "1:r7 g; ");
    rig_deinit(&r);
}

/* Older releases of upstream also remove a deletion at the compacted revision. */
static void test_a_compacted_revision_without_rows_counts_as_compacted(void **state)
{
    struct rig r;
    (void)state;
    start(&r);
    assert_int_equal(kit_compact(&r.k, 1), 0);
    kit_commit(&r.k);
    expect_from(&r, 1, "1:r5 a b c d e f; "); /* revision 1 never has a row */
    assert_int_equal(kit_compact(&r.k, 4), 0);
    kit_commit(&r.k);
    lose(&r, 4, 0);
    restart(&r);
    expect_from(&r, 4, "1:compacted 5; ");
    expect_from(&r, 5, "1:r5 f; ");
    rig_deinit(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_lost_row_fails_the_watcher),
        cmocka_unit_test(test_a_row_lost_just_before_the_runs_fails_the_watcher),
        cmocka_unit_test(test_gaps_that_the_store_was_loaded_with_are_not_damage),
        cmocka_unit_test(test_an_incomplete_compacted_revision_counts_as_compacted),
        cmocka_unit_test(test_a_compacted_revision_without_rows_counts_as_compacted),
    };
    return cmocka_run_group_tests_name("watch with missing rows", tests, NULL, NULL);
}
