/* The digest: equal for equal data, whatever the store has been through, and only then. */
#include "base/prng.h"
#include "mvcc/digest.h"
#include "mvcc_kit.h"

static void assert_same(struct mvcc_digest a, struct mvcc_digest b)
{
    assert_int_equal(a.revision, b.revision);
    assert_int_equal(a.compacted, b.compacted);
    assert_int_equal(a.live, b.live);
    assert_int_equal(a.changes, b.changes);
}

static void a_restart_and_a_compactions_progress_change_nothing(void **state)
{
    struct kit *k = *state;
    struct prng prng;
    prng_init(&prng, 1);
    for (int i = 0; i < 3000; i++) {
        const uint64_t pick = prng_below(&prng, 200);
        const char key[] = {(char)('a' + prng_below(&prng, 20)), '\0'};
        if (pick == 0) (void)kit_compact(k, mvcc_revision(k->m) - (int64_t)prng_below(&prng, 200));
        if (pick < 50) (void)kit_del(k, key);
        if (pick >= 50) (void)kit_put(k, key, key);
        if (i % 37 != 0) continue;
        const struct mvcc_digest before = mvcc_digest(k->m);
        kit_commit(k);
        if (i % 2 == 0) (void)kit_work(k);
        kit_crash(k);
        assert_same(mvcc_digest(k->m), before);
    }
    assert_true(mvcc_compacted(k->m) > 1000);
}

static struct mvcc_digest digest_of(const char *first, const char *second, int64_t compact)
{
    struct kit k;
    kit_init(&k);
    (void)kit_put(&k, "a", first);
    (void)kit_put(&k, "a", second);
    if (compact != 0) assert_int_equal(kit_compact(&k, compact), 0);
    const struct mvcc_digest digest = mvcc_digest(k.m);
    kit_deinit(&k);
    return digest;
}

static void a_wrong_value_shows_also_when_it_is_overwritten(void **state)
{
    assert_int_not_equal(digest_of("1", "2", 3).live, digest_of("1", "x", 3).live);
    assert_int_equal(digest_of("1", "2", 0).live, digest_of("x", "2", 0).live);
    assert_int_not_equal(digest_of("1", "2", 0).changes, digest_of("x", "2", 0).changes);
    assert_same(digest_of("1", "2", 3), digest_of("x", "2", 3));
}

static void a_deletion_takes_its_key_out(void **state)
{
    struct kit *k = *state;
    (void)kit_put(k, "a", "1");
    const struct mvcc_digest before = mvcc_digest(k->m);
    (void)kit_put(k, "b", "1");
    (void)kit_del(k, "b");
    assert_int_equal(mvcc_digest(k->m).live, before.live);
    assert_int_not_equal(mvcc_digest(k->m).changes, before.changes);
}

/* Members of different releases compare these numbers, so a new formula needs new fields. */
static void the_formula_is_fixed(void **state)
{
    assert_int_equal(digest_of("1", "2", 0).live, UINT64_C(0xe6e3b2f279a475a0));
    assert_int_equal(digest_of("1", "2", 0).changes, UINT64_C(0x39eea3412c439d2d));
}

static uint64_t changes_with(int64_t wrong_at, int64_t compact, int64_t marked_at)
{
    struct kit k;
    kit_init(&k);
    for (int64_t rev = 2; rev < 200; rev++) {
        (void)kit_put(&k, "a", rev == wrong_at ? "x" : "1");
        if (rev == marked_at) assert_int_equal(kit_compact(&k, compact), 0);
    }
    const uint64_t changes = mvcc_digest(k.m).changes;
    assert_int_equal(k.m->sums.count, 3 - compact / 64); /* no memory for each change */
    assert_int_equal(kit_compact(&k, 199), 0);
    assert_int_equal(mvcc_digest(k.m).changes, 0);
    kit_deinit(&k);
    return changes;
}

static void a_compaction_takes_out_the_blocks_of_64_revisions_that_it_touches(void **state)
{
    for (int n = 0; n < 8; n++) {
        const int64_t compact = 63 + n % 2;
        const int64_t marked_at = n / 2 % 2 == 0 ? compact : 199;
        const int64_t wrong_at = 127 + n / 4;
        const bool shows = changes_with(wrong_at, compact, marked_at) !=
                           changes_with(0, compact, marked_at);
        assert_int_equal(shows, compact == 63 || wrong_at == 128);
    }
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, kit_setup, kit_teardown)
    const struct CMUnitTest tests[] = {
        T(a_restart_and_a_compactions_progress_change_nothing),
        T(a_wrong_value_shows_also_when_it_is_overwritten),
        T(a_deletion_takes_its_key_out),
        T(the_formula_is_fixed),
        cmocka_unit_test(a_compaction_takes_out_the_blocks_of_64_revisions_that_it_touches),
    };
    return cmocka_run_group_tests_name("mvcc digest", tests, NULL, NULL);
}
