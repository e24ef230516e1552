/* The comparisons of the members: lineages, hashes, auth revisions and member lists. */
#include "fixture.h"
#include "health/verdict.h"

static void the_minority_of_a_lineage_is_blamed(void **state)
{
    static const struct row ROWS[] = {
        {.name = "upstream", .findings = {"ok -: no member reports a lineage"}},
        {.name = "mixed",
         .m = {[0] = {.lineage = 7}},
         .findings = {"ok -: lineage 0000000000000007"}},
        {.name = "one differs",
         .m = {[0] = {.lineage = 7}, [1] = {.lineage = 7}, [2] = {.lineage = 8}},
         .findings = {"broken m3: belongs to lineage 0000000000000008"}},
        {.name = "no majority",
         .m = {[0] = {.lineage = 7}, [1] = {.lineage = 8}},
         .count = 2,
         .findings = {"broken m1: but m2 to", "broken m2: but m1 to"}},
        {.name = "it has stepped aside",
         .m = {[0] = {.data_differs = true},
               [2] = {.error = "condition:diverged",
                      .read_rc = E_STEPPED_ASIDE,
                      .data_differs = true}},
         .findings = {"broken m3: has other data than a majority"}},
        {.name = "nobody has stepped aside",
         .m = {[0] = {.data_differs = true}},
         .findings = {"broken m1: another member's data differs"}},
        {.name = "a cause that closes",
         .m = {[2] = {.error = "condition:diverged",
                      .read_rc = E_STEPPED_ASIDE,
                      .cause = HEALTH_EMPTIED}},
         .findings = {"broken m3: was started on an empty directory"}},
        {.name = "a cause that does not",
         .m = {[2] = {.cause = HEALTH_LATE}},
         .findings = {"warning m3: has no data yet"}},
        {.name = "long revision",
         .m = {[0] = {.revision = INT64_C(100000000000000)}},
         .count = 1,
         .findings = {"ok -: no member reports", "ok -: more than 14 digits"}},
    };
    EXPECT_ROWS("history", ROWS);
}

static void only_comparable_data_is_compared(void **state)
{
    static const struct row ROWS[] = {
        {.name = "healthy", .findings = {"ok -: 3 members agree at revision 100"}},
        {.name = "alone", .count = 1, .findings = {"ok -: nothing to compare"}},
        {.name = "one differs",
         .m = {[2] = {.hash = 1}},
         .findings = {"broken m3: from 2 of the 2 other members"}},
        {.name = "no majority",
         .m = {[0] = {.hash = 1}},
         .count = 2,
         .findings = {"broken m1: different data", "broken m2: different data"}},
        {.name = "revisions at one index",
         .m = {[2] = {.revision = 7}},
         .findings = {"broken m3: has revision 7 at applied index 5000"}},
        {.name = "two revisions at one index",
         .m = {[0] = {.revision = 7}},
         .count = 2,
         .findings = {"broken m1: where m2 has 100", "broken m2: where m1 has 7"}},
        {.name = "a lower revision under load",
         .m = {[2] = {.busy = true, .revision = 7}},
         .findings = {"broken m3: it is current, but at revision 7"}},
        {.name = "a failed read",
         .m = {[2] = {.busy = true, .revision = 7, .later_read_rc = E_TIMEOUT}},
         .findings = {"ok -: 3 members agree"}},
        {.name = "a compaction in between",
         .m = {[0] = {.compacted = 50}, [1] = {.compacted = 50}, [2] = {.later_compacted = 50}},
         .findings = {"ok -: 3 members agree"}},
        {.name = "a missed compaction",
         .m = {[0] = {.compacted = 50}, [1] = {.compacted = 50}},
         .findings = {"broken m3: lacks the compaction at 50"}},
        {.name = "compacted at the head",
         .m = {[0] = {.compacted = 100}, [1] = {.compacted = 100}},
         .findings = {"skipped m3: covers the same revisions"}},
        {.name = "always compacted",
         .m = {[2] = {.hash_rc = E_COMPACTED}},
         .findings = {"skipped m3: gave no hash: why"}},
        {.name = "learner",
         .m = {[2] = {.learner = true}},
         .findings = {"ok -: 2 members agree", "skipped m3: was not compared"}},
        {.name = "proxy",
         .m = {[2] = {.proxy = true, .hash = 1, .revision = 7}},
         .findings = {"ok -: 2 members agree"}},
        {.name = "one serves",
         .m = {[1] = {.down = E_DEADLINE_EXCEEDED}, [2] = {.read_rc = E_DEADLINE_EXCEEDED}},
         .findings = {"skipped -: not two hashes"}},
        {.name = "strict",
         .m = {[1] = {.down = E_DEADLINE_EXCEEDED}, [2] = {.read_rc = E_DEADLINE_EXCEEDED}},
         .strict = true,
         .findings = {"warning -: not two hashes"}},
    };
    EXPECT_ROWS("hashes", ROWS);
}

static void an_auth_revision_must_stay_lower(void **state)
{
    static const struct row ROWS[] = {
        {.name = "healthy",
         .m = {[0] = {.metrics = "etcd_debugging_auth_revision 3\n"},
               [1] = {.metrics = "etcd_debugging_auth_revision 3\n"},
               [2] = {.metrics = "etcd_debugging_auth_revision 3\n"}},
         .findings = {"ok -: 3 members agree"}},
        {.name = "lower",
         .m = {[0] = {.metrics = "etcd_debugging_auth_revision 3\n"},
               [1] = {.metrics = "etcd_debugging_auth_revision 3\n"},
               [2] = {.metrics = "etcd_debugging_auth_revision 2\n"}},
         .findings = {"broken m3: revision 2 where m2 has 3"}},
        {.name = "a change in between",
         .m = {[0] = {.metrics = "etcd_debugging_auth_revision 3\n"},
               [1] = {.metrics = "etcd_debugging_auth_revision 3\n"},
               [2] = {.metrics = "etcd_debugging_auth_revision 2\n",
                      .later_metrics = "etcd_debugging_auth_revision 3\n"}},
         .findings = {"ok -: 3 members agree"}},
        {.name = "lagging",
         .m = {[0] = {.metrics = "etcd_debugging_auth_revision 3\n"},
               [1] = {.metrics = "etcd_debugging_auth_revision 3\n"},
               [2] = {.metrics = "etcd_debugging_auth_revision 2\n", .behind = 1}},
         .findings = {"skipped m3: was not compared"}},
        {.name = "zero",
         .m = {[0] = {.metrics = "etcd_debugging_auth_revision 1\n"},
               [1] = {.metrics = "etcd_debugging_auth_revision 1\n"},
               [2] = {.metrics = "etcd_debugging_auth_revision 0\n"}},
         .findings = {"warning m3: restart it"}},
        {.name = "proxy",
         .m = {[0] = {.metrics = "etcd_debugging_auth_revision 3\n"},
               [1] = {.proxy = true, .metrics = "etcd_debugging_auth_revision 2\n"}},
         .count = 2,
         .findings = {"skipped -: not two auth revisions"}},
        {.name = "no metrics",
         .m = {[0] = {.metrics = "etcd_debugging_auth_revision 1\n"},
               [1] = {.metrics = "etcd_debugging_auth_revision 1\n"}},
         .findings = {"skipped m3: needs /metrics"}},
        {.name = "one responds",
         .m = {[0] = {.metrics = "etcd_debugging_auth_revision 1\n"},
               [1] = {.down = E_DEADLINE_EXCEEDED},
               [2] = {.down = E_DEADLINE_EXCEEDED}},
         .findings = {"skipped -: not two auth revisions"}},
    };
    EXPECT_ROWS("auth-revision", ROWS);
}

static void a_member_list_must_stay_different(void **state)
{
    static const struct row ROWS[] = {
        {.name = "healthy", .findings = {"ok -: 3 members agree"}},
        {.name = "learner", .m = {[2] = {.learner = true}}, .findings = {"ok -: 3 members agree"}},
        {.name = "missed promotion",
         .m = {[2] = {.list = M1_AS_LEARNER}},
         .findings = {"broken m3: takes m1 for a learner"}},
        {.name = "other members",
         .m = {[2] = {.list = WITHOUT_M1}},
         .findings = {"broken m3: lists other members"}},
        {.name = "no majority",
         .m = {[1] = {.list = WITHOUT_M1}},
         .count = 2,
         .findings = {"broken m1: than m2 does", "broken m2: than m1 does"}},
        {.name = "a change in between",
         .m = {[2] = {.list = M1_AS_LEARNER, .list_changes = true}},
         .findings = {"skipped -: still be in flight"}},
        {.name = "lagging",
         .m = {[2] = {.list = WITHOUT_M1, .behind = 1}},
         .findings = {"skipped -: still be in flight"}},
    };
    EXPECT_ROWS("member-list", ROWS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_minority_of_a_lineage_is_blamed),
        cmocka_unit_test(only_comparable_data_is_compared),
        cmocka_unit_test(an_auth_revision_must_stay_lower),
        cmocka_unit_test(a_member_list_must_stay_different),
    };
    return cmocka_run_group_tests_name("diagnosis: agreement", tests, NULL, NULL);
}
