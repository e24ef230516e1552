/* Which backups expire, and which one a new backup is compared with. */
#include "sample.h"

#include "backup/retention.h"

enum { COUNT = 5 };

static struct backup_entry v[COUNT];
static struct backup_catalog catalog = {.v = v, .count = COUNT};

static int reset(void **state)
{
    for (int i = 0; i < COUNT; i++)
        v[i] = (struct backup_entry){.manifest = sample(i + 1)};
    return 0;
}

/* `expected` has an x for each backup that expires, the oldest first. */
static void expect_expired(int64_t count, int64_t age_ms, const char *expected)
{
    char seen[COUNT + 1] = "";
    backup_retention_mark(&catalog, &v[COUNT - 1].manifest,
                          (struct backup_retention){count, age_ms});
    for (int i = 0; i < COUNT; i++) {
        seen[i] = v[i].expired ? 'x' : '.';
        v[i].expired = false;
    }
    assert_string_equal(seen, expected);
}

static void a_backup_stays_if_either_rule_keeps_it(void **state)
{
    expect_expired(0, 0, ".....");
    expect_expired(2, 0, "xxx..");
    expect_expired(0, 1, "xxxx.");
    expect_expired(1, 2 * HOUR_MS + 1, "xx...");
    expect_expired(4, 1, "x....");
}

static void other_clusters_and_histories_stay_and_do_not_count(void **state)
{
    v[0].manifest.cluster_id = 1;
    v[3].manifest.history_id = 0;
    expect_expired(2, 0, ".x...");
}

static void only_good_backups_count(void **state)
{
    v[3].manifest.suspect = true;
    v[2].state = BACKUP_MISSING;
    expect_expired(2, 0, "x....");
    v[0].state = BACKUP_CHANGED;
    expect_expired(1, 0, ".xxx.");
}

static void nothing_expires_unless_the_newest_is_good(void **state)
{
    v[4].manifest.suspect = true;
    expect_expired(1, 0, ".....");
    v[4] = (struct backup_entry){.manifest = sample(5), .state = BACKUP_MISSING};
    expect_expired(1, 0, ".....");
}

static void a_clock_that_jumps_deletes_nothing_early(void **state)
{
    v[4].manifest.taken.time_ms -= 1000 * HOUR_MS;
    expect_expired(0, HOUR_MS, ".....");
    expect_expired(1, 0, "xxxx.");
    v[4].manifest.taken.time_ms += 2000 * HOUR_MS;
    for (int i = 0; i < COUNT; i++) {
        v[i].manifest.taken.boot_id[0] = 'b';
        v[i].manifest.taken.uptime_ms = i * HOUR_MS;
    }
    expect_expired(0, 4 * HOUR_MS, "x....");
}

static void backups_from_before_an_upgrade_expire(void **state)
{
    v[0].manifest.history_id = v[1].manifest.history_id = 0;
    v[3].manifest.history_id = v[4].manifest.history_id = BACKUP_HISTORY_INHERITED;
    expect_expired(3, 0, "x....");
}

static void the_baseline_is_the_last_unsuspected_backup_of_the_cluster(void **state)
{
    const struct backup_manifest next = sample(6);
    for (int i = 0; i < COUNT; i++)
        v[i].manifest.content.keys = 100;
    v[4].manifest.suspect = true;
    v[3].manifest.cluster_id = 1;
    assert_ptr_equal(backup_shrunk_since(&catalog, &next), &v[2].manifest);
    v[2].manifest.content = next.content;
    assert_null(backup_shrunk_since(&catalog, &next));
}

static void a_new_cluster_or_history_is_compared_with_all(void **state)
{
    struct backup_manifest next = sample(6);
    next.history_id = 6;
    assert_null(backup_shrunk_since(&catalog, &next));
    v[1].manifest.cluster_id = 1;
    v[1].manifest.content.keys = 100;
    assert_ptr_equal(backup_shrunk_since(&catalog, &next), &v[1].manifest);
    next.cluster_id = 2;
    assert_ptr_equal(backup_shrunk_since(&catalog, &next), &v[1].manifest);
}

static bool shrinks(int64_t keys_before, int64_t revision, int64_t keys)
{
    return backup_has_shrunk(&(struct backup_content){.revision = 9, .keys = keys_before},
                             &(struct backup_content){.revision = revision, .keys = keys});
}

static void a_lower_revision_or_half_the_keys_is_a_shrink(void **state)
{
    assert_false(shrinks(10, 9, 6));
    assert_false(shrinks(0, 9, 0));
    assert_true(shrinks(10, 99, 5));
    assert_true(shrinks(1, 99, 0));
    assert_true(shrinks(10, 8, 99));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(a_backup_stays_if_either_rule_keeps_it, reset),
        cmocka_unit_test_setup(other_clusters_and_histories_stay_and_do_not_count, reset),
        cmocka_unit_test_setup(only_good_backups_count, reset),
        cmocka_unit_test_setup(nothing_expires_unless_the_newest_is_good, reset),
        cmocka_unit_test_setup(a_clock_that_jumps_deletes_nothing_early, reset),
        cmocka_unit_test_setup(the_baseline_is_the_last_unsuspected_backup_of_the_cluster, reset),
        cmocka_unit_test_setup(a_new_cluster_or_history_is_compared_with_all, reset),
        cmocka_unit_test_setup(backups_from_before_an_upgrade_expire, reset),
        cmocka_unit_test(a_lower_revision_or_half_the_keys_is_a_shrink),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
