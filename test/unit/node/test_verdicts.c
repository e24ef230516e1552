/* The pure decisions of a cluster: versions, corruption verdicts, reconfiguration checks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka wants these before it. */
#include <cmocka.h>

#include "base/err.h"
#include "node/node_corrupt.h"
#include "node/node_reconfig.h"
#include "node/node_version.h"
#include "test_heap.h"

#define V36 ETCD_VERSION(3, 6)
#define V37 ETCD_VERSION(3, 7)

static struct test_heap heap;

/* Voters 1 to `count`, all started. */
static struct membership *members_of(size_t count, const char *version, const char *downgrade_to)
{
    struct member members[5];
    struct membership *m = NULL;
    for (size_t i = 0; i < count; i++)
        members[i] = (struct member){.id = i + 1, .name = bytes_str("m")};
    const struct membership_content content = {
        .members = members,
        .member_count = count,
        .version = bytes_str(version),
        .downgrade = {true, downgrade_to[0] != '\0', bytes_str(downgrade_to)}};
    test_heap_init(&heap);
    assert_int_equal(membership_new(&heap.alloc, &content, &m), 0);
    return m;
}

static void versions_are_parsed_whole(void **state)
{
    static const char *const bad[] = {"", "3", "3.", "a.b", "3.6.", "3.6x", "3.6.0x", "3.1000001"};
    assert_int_equal(etcd_version_parse(bytes_str("3.6")), V36);
    assert_int_equal(etcd_version_parse(bytes_str("3.7.14-rc.0")), V37);
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
        assert_int_equal(etcd_version_parse(bytes_str(bad[i])), 0);
}

static void a_downgrade_goes_one_minor_version_down_once(void **state)
{
    struct membership *m = members_of(3, "3.7.0", "");
    assert_int_equal(node_downgrade_check(m, V36), 0);
    assert_int_equal(node_downgrade_check(m, V36 - 1), E_INVALID_DOWNGRADE_TARGET_VERSION);
    assert_int_equal(node_version_next(m, &(struct node_versions){V36, V37, true}), 0);
    membership_unref(m);
    m = members_of(3, "3.7.0", "3.6.0");
    assert_int_equal(node_downgrade_check(m, V36), E_DOWNGRADE_IN_PROCESS);
    assert_int_equal(node_version_next(m, &(struct node_versions){V37, V37, false}), 0);
    assert_int_equal(node_version_next(m, &(struct node_versions){V37, V37, true}), V36);
    assert_false(node_downgrade_finished(m, &(struct node_versions){V36, V37, true}));
    assert_true(node_downgrade_finished(m, &(struct node_versions){V36, V36, true}));
    membership_unref(m);
}

static struct node_hash hash_of(uint64_t id, uint32_t hash, int64_t compact_rev, int64_t rev)
{
    return (struct node_hash){id, {hash, compact_rev, 10, rev, hash}};
}

static void the_periodic_check_blames_the_member_that_cannot_be_right(void **state)
{
    const struct node_hash own = hash_of(1, 7, 3, 10);
    const struct mvcc_hash_answer later = {9, 5, 12, 12, 9};
    const struct mvcc_hash_answer changed = {8, 3, 10, 10, 8};
    const struct node_hash fine[] = {hash_of(2, 7, 3, 12), hash_of(3, 8, 5, 11)};
    const struct {
        struct node_hash peers[2];
        uint64_t blamed;
    } cases[] = {{{hash_of(2, 8, 3, 10), hash_of(3, 7, 3, 10)}, 2},
                 {{hash_of(2, 7, 3, 10), hash_of(3, 7, 3, 13)}, 3},
                 {{hash_of(2, 7, 6, 10), hash_of(3, 7, 3, 10)}, 2},
                 {{hash_of(2, 8, 3, 10), hash_of(3, 8, 3, 10)}, 1},
                 {{hash_of(2, 8, 3, 13), hash_of(3, 8, 3, 13)}, 1},
                 {{hash_of(2, 8, 3, 10), hash_of(3, 9, 3, 10)}, 0},
                 {{hash_of(2, 8, 3, 10), hash_of(3, 8, 4, 10)}, 0}};
    uint64_t blamed[3];
    assert_int_equal(node_periodic_verdict(&own, &later, fine, 2, 3, blamed), 0);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(node_periodic_verdict(&own, &later, cases[i].peers, 2, 3, blamed), 1);
        assert_int_equal(blamed[0], cases[i].blamed);
    }
    assert_int_equal(node_periodic_verdict(&own, &changed, fine, 2, 3, blamed), 1);
    assert_int_equal(blamed[0], 1);
    blamed[0] = 0;
    assert_int_equal(node_periodic_verdict(&own, &changed, NULL, 0, 3, blamed), 1);
    assert_int_equal(blamed[0], 1);
    const struct mvcc_hash_answer sound[] = {own.answer, {8, 4, 10, 10, 8}, {8, 3, 11, 11, 8}};
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(node_periodic_verdict(&own, &sound[i], NULL, 0, 3, blamed), 0);
}

static void the_compaction_check_blames_the_minority(void **state)
{
    const struct node_hash own = hash_of(1, 7, 3, 10);
    struct node_hash peers[] = {hash_of(2, 7, 3, 10), hash_of(3, 7, 3, 10)};
    uint64_t blamed[3];
    size_t count = 0;
    assert_int_equal(node_compact_verdict(&own, peers, 2, 3, blamed, &count), NODE_HASHES_EQUAL);
    peers[1] = hash_of(3, 8, 4, 10);
    assert_int_equal(node_compact_verdict(&own, peers, 2, 3, blamed, &count),
                     NODE_HASHES_INCOMPLETE);
    const struct {
        uint32_t second, third;
        uint64_t blamed;
    } cases[] = {{7, 8, 3}, {8, 8, 1}, {8, 9, 0}};
    for (size_t i = 0; i < 3; i++) {
        peers[0] = hash_of(2, cases[i].second, 3, 10);
        peers[1] = hash_of(3, cases[i].third, 3, 10);
        assert_int_equal(node_compact_verdict(&own, peers, 2, 3, blamed, &count),
                         NODE_HASHES_DIFFER);
        assert_int_equal(count, 1);
        assert_int_equal(blamed[0], cases[i].blamed);
    }
}

static int64_t connected(void *arg, uint64_t id)
{
    return ((const int64_t *)arg)[id];
}

static void a_change_must_leave_a_connected_quorum(void **state)
{
    int64_t ns[] = {-1, -1, NODE_HEALTHY_NS, NODE_HEALTHY_NS};
    struct membership *m = members_of(3, "3.7.0", "");
    const struct node_reach reach = {m, 1, connected, ns, NULL};
    assert_int_equal(node_may_add(&reach, false), 0);
    assert_int_equal(node_may_remove(&reach, 2), 0);
    ns[3] = NODE_HEALTHY_NS - 1;
    assert_int_equal(node_may_add(&reach, true), E_UNHEALTHY);
    ns[3] = -1;
    assert_int_equal(node_may_remove(&reach, 2), E_UNHEALTHY);
    assert_int_equal(node_may_remove(&reach, 3), 0); /* a member that is down may go */
    membership_unref(m);
}

static void only_a_majority_of_hashes_confirms_a_store(void **state)
{
    const struct node_hash own = {1, {.hash = 7, .compact_rev = 5}};
    const struct node_hash peers[] = {{2, {.hash = 7, .compact_rev = 4}},
                                      {3, {.hash = 8, .compact_rev = 5}},
                                      {4, {.hash = 7, .compact_rev = 5}}};
    assert_int_equal(node_hash_agreement(&own, NULL, 0, true), NODE_HASH_AGREES);
    assert_int_equal(node_hash_agreement(&own, peers, 1, false), NODE_HASH_UNKNOWN);
    assert_int_equal(node_hash_agreement(&own, peers, 2, false), NODE_HASH_DIFFERS);
    assert_int_equal(node_hash_agreement(&own, peers, 2, true), NODE_HASH_DIFFERS);
    assert_int_equal(node_hash_agreement(&own, peers, 3, false), NODE_HASH_AGREES);
    assert_int_equal(node_hash_agreement(&own, peers + 2, 1, false), NODE_HASH_AGREES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(versions_are_parsed_whole),
        cmocka_unit_test(a_downgrade_goes_one_minor_version_down_once),
        cmocka_unit_test(the_periodic_check_blames_the_member_that_cannot_be_right),
        cmocka_unit_test(the_compaction_check_blames_the_minority),
        cmocka_unit_test(only_a_majority_of_hashes_confirms_a_store),
        cmocka_unit_test(a_change_must_leave_a_connected_quorum),
    };
    return cmocka_run_group_tests_name("node verdicts", tests, NULL, NULL);
}
