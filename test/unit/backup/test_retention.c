/* Which backups are of one lineage, which expire, and which one a new backup is compared with. */
#include "sample.h"

#include "backup/lineage.h"
#include "backup/retention.h"

enum { COUNT = 5 };

static struct backup_entry v[COUNT]; /* in the order of their taking */
static struct backup_entry sorted[COUNT];
static struct backup_catalog catalog = {.v = sorted, .count = COUNT};

static int reset(void **state)
{
    for (int i = 0; i < COUNT; i++) {
        v[i] = (struct backup_entry){.manifest = sample(i + 1), .name = {{(char)(i + 1)}}};
        v[i].manifest.content.index = i + 10;
    }
    return 0;
}

static void sort(void)
{
    memcpy(sorted, v, sizeof v);
    backup_lineage_sort(&catalog);
}

static const struct backup_entry *entry(int taken)
{
    const struct backup_entry *e = sorted;
    while (e->name.text[0] != taken + 1)
        e++;
    return e;
}

/* `expected` has an x for each backup that expires, the oldest first. */
static void expect_expired(int64_t count, int64_t age_ms, const char *expected)
{
    char seen[COUNT + 1] = "";
    sort();
    (void)backup_retention_mark(&catalog, entry(COUNT - 1),
                                (struct backup_retention){count, age_ms});
    for (int i = 0; i < COUNT; i++)
        seen[i] = entry(i)->expired ? 'x' : '.';
    assert_string_equal(seen, expected);
}

/* Returns the sequence number of the backup that makes `m` suspect, or 0. */
static int64_t shrunk_since(struct backup_manifest m)
{
    const struct backup_manifest *other = NULL;
    sort();
    m.content.index = m.content.revision = 99;
    other = backup_shrunk_since(&catalog, backup_lineage_place(&catalog, &m, &other), &m);
    return other != NULL ? other->sequence : 0;
}

static void the_index_orders_whatever_numbers_and_clocks_say(void **state)
{
    v[3].manifest.sequence = v[3].manifest.taken.time_ms = 1;
    v[4].manifest.sequence = v[4].manifest.taken.time_ms = 2;
    expect_expired(2, 0, "xxx..");
    v[4].manifest.content.index = v[3].manifest.content.index;
    v[4].manifest.taken.time_ms = 0;
    expect_expired(1, 0, "xxxx.");
}

static void a_revision_term_or_hash_against_the_index_begins_a_lineage(void **state)
{
    v[3].manifest.content.revision = v[4].manifest.content.revision = 8;
    expect_expired(1, 0, "...x.");
    reset(state);
    v[2].manifest.content.term = 1;
    expect_expired(1, 0, "...x.");
    reset(state);
    v[0].manifest.content.hash = 1;
    expect_expired(1, 0, ".xxx.");
}

static void an_earlier_release_may_have_counted_one_key_more(void **state)
{
    v[0].manifest.content.keys++;
    expect_expired(1, 0, ".xxx.");
    v[0].manifest.content.unleased_keys = -1;
    expect_expired(1, 0, "xxxx.");
    v[0].manifest.content.keys++;
    expect_expired(1, 0, ".xxx.");
}

static void an_index_that_falls_begins_a_lineage_that_lasts(void **state)
{
    const struct backup_manifest *other = NULL;
    struct backup_manifest next = sample(6);
    sort();
    assert_int_equal(backup_lineage_place(&catalog, &next, &other), 0);
    assert_non_null(other);
    const uint64_t branch = v[3].manifest.branch = v[4].manifest.branch = next.branch;
    expect_expired(1, 0, "...x.");
    next = sample(7);
    next.content.index = 99;
    assert_int_equal(backup_lineage_place(&catalog, &next, &other), 2);
    assert_int_equal(next.branch, branch);
}

static void without_a_branch_the_fall_shows_in_number_and_time(void **state)
{
    v[3].manifest.content.index = 1;
    v[3].manifest.lacks_branch = true;
    expect_expired(1, 0, "...x.");
}

static void what_came_before_a_suspect_backup_stays_until_it_is_accepted(void **state)
{
    v[1].manifest.accepted = v[2].manifest.suspect = true;
    expect_expired(1, 0, "...x.");
    v[2].manifest.cluster_id = 1;
    expect_expired(1, 0, "...x.");
    v[2].manifest = (struct backup_manifest){.sequence = 3};
    v[2].state = BACKUP_UNDESCRIBED;
    expect_expired(1, 0, "...x.");
    v[3].manifest.accepted = true;
    expect_expired(1, 0, "xx.x.");
}

static void an_earlier_machines_numbers_release_no_suspect_backup(void **state)
{
    v[0].manifest.lineage_id = 6;
    v[0].manifest.sequence = 7;
    v[1].manifest.sequence = 8;
    v[0].manifest.accepted = v[2].manifest.suspect = true;
    expect_expired(1, 0, "...x.");
    v[0].manifest.accepted = false;
    v[0].manifest.suspect = true;
    expect_expired(1, 0, ".....");
    v[4].manifest.sequence = 9;
    v[4].manifest.accepted = true;
    expect_expired(1, 0, ".xxx.");
}

static void a_backup_stays_if_either_rule_keeps_it(void **state)
{
    expect_expired(0, 0, ".....");
    expect_expired(2, 0, "xxx..");
    expect_expired(0, 1, "xxxx.");
    expect_expired(1, 2 * HOUR_MS + 1, "xx...");
    expect_expired(4, 1, "x....");
}

static void other_clusters_and_lineages_stay_and_do_not_count(void **state)
{
    v[0].manifest.cluster_id = 1;
    v[3].manifest.lineage_id = 0;
    expect_expired(2, 0, ".x...");
}

static void only_good_backups_count(void **state)
{
    v[3].manifest.suspect = v[4].manifest.accepted = true;
    v[2].state = BACKUP_MISSING;
    expect_expired(2, 0, "x....");
    v[0].state = BACKUP_CHANGED;
    expect_expired(1, 0, ".xxx.");
}

static void nothing_expires_unless_the_newest_is_good(void **state)
{
    v[4].manifest.suspect = true;
    expect_expired(1, 0, ".....");
    v[4].manifest.suspect = false;
    v[4].state = BACKUP_MISSING;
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
    v[0].manifest.lineage_id = v[1].manifest.lineage_id = 0;
    v[3].manifest.lineage_id = v[4].manifest.lineage_id = BACKUP_LINEAGE_INHERITED;
    expect_expired(3, 0, "x....");
}

static void the_baseline_is_the_last_unsuspected_backup_of_the_cluster(void **state)
{
    const struct backup_manifest next = sample(6);
    for (int i = 0; i < COUNT; i++)
        v[i].manifest.content.keys = 100;
    v[4].manifest.suspect = true;
    v[3].manifest.cluster_id = 1;
    assert_int_equal(shrunk_since(next), v[2].manifest.sequence);
    v[2].manifest.content.keys = v[4].manifest.content.keys = 10;
    v[2].manifest.content.revision = v[4].manifest.content.revision = 10;
    assert_int_equal(shrunk_since(next), 0);
}

static void a_new_cluster_or_lineage_is_compared_with_all(void **state)
{
    struct backup_manifest next = sample(6);
    next.lineage_id = 6;
    assert_int_equal(shrunk_since(next), 0);
    v[1].manifest.cluster_id = 1;
    v[1].manifest.content.keys = 100;
    assert_int_equal(shrunk_since(next), v[1].manifest.sequence);
    next.cluster_id = 2;
    assert_int_equal(shrunk_since(next), v[1].manifest.sequence);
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

static bool shrinks_unleased(int64_t before, int64_t now, int64_t keys)
{
    return backup_has_shrunk(&(struct backup_content){.keys = 400, .unleased_keys = before},
                             &(struct backup_content){.keys = keys, .unleased_keys = now});
}

static void keys_with_a_lease_count_only_without_others(void **state)
{
    assert_false(shrinks_unleased(100, 51, 51));
    assert_true(shrinks_unleased(100, 50, 400));
    assert_true(shrinks_unleased(0, 100, 100));
    assert_true(shrinks_unleased(-1, 100, 100));
    assert_false(shrinks_unleased(100, -1, 400));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_with_a_lease_count_only_without_others),
        cmocka_unit_test_setup(the_index_orders_whatever_numbers_and_clocks_say, reset),
        cmocka_unit_test_setup(a_revision_term_or_hash_against_the_index_begins_a_lineage, reset),
        cmocka_unit_test_setup(an_earlier_release_may_have_counted_one_key_more, reset),
        cmocka_unit_test_setup(an_index_that_falls_begins_a_lineage_that_lasts, reset),
        cmocka_unit_test_setup(without_a_branch_the_fall_shows_in_number_and_time, reset),
        cmocka_unit_test_setup(what_came_before_a_suspect_backup_stays_until_it_is_accepted, reset),
        cmocka_unit_test_setup(an_earlier_machines_numbers_release_no_suspect_backup, reset),
        cmocka_unit_test_setup(a_backup_stays_if_either_rule_keeps_it, reset),
        cmocka_unit_test_setup(other_clusters_and_lineages_stay_and_do_not_count, reset),
        cmocka_unit_test_setup(only_good_backups_count, reset),
        cmocka_unit_test_setup(nothing_expires_unless_the_newest_is_good, reset),
        cmocka_unit_test_setup(a_clock_that_jumps_deletes_nothing_early, reset),
        cmocka_unit_test_setup(the_baseline_is_the_last_unsuspected_backup_of_the_cluster, reset),
        cmocka_unit_test_setup(a_new_cluster_or_lineage_is_compared_with_all, reset),
        cmocka_unit_test_setup(backups_from_before_an_upgrade_expire, reset),
        cmocka_unit_test(a_lower_revision_or_half_the_keys_is_a_shrink),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
