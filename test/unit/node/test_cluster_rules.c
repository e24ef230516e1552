/* Which changes of members and of versions are allowed, and what a new cluster commits. */
#include "node_member.h"

#include "node/node_reconfig.h"
#include "node/node_version.h"
#include "pb/raftpb.h"

#define COUNT(rows) (sizeof(rows) / sizeof *(rows))
#define V(minor)    ETCD_VERSION(3, minor)

static struct test_heap heap;
static struct membership *members;

static int set_up(void **state)
{
    test_heap_init(&heap);
    members = NULL;
    return 0;
}

static int tear_down(void **state)
{
    membership_unref(members);
    test_heap_check_empty(&heap);
    return 0;
}

/* One letter for each member, from ID 1 on. A voter is connected (c), just connected (j), down (d)
 * or has never started (u). A learner is connected (l), just connected (n) or down (m). */
static void set_members(const char *kinds, const char *version, const char *target)
{
    const struct bytes url = bytes_str("http://a:2380");
    struct member list[8];
    const struct membership_content content = {
        .members = list,
        .member_count = strlen(kinds),
        .version = bytes_str(version),
        .downgrade = {target[0] != '\0', target[0] != '\0', bytes_str(target)}};
    for (size_t i = 0; i < content.member_count; i++) {
        list[i] = (struct member){.id = i + 1,
                                  .name = bytes_str(kinds[i] == 'u' ? "" : "name"),
                                  .is_learner = strchr("lmn", kinds[i]) != NULL,
                                  .peer_urls = &url,
                                  .peer_url_count = 1};
    }
    membership_unref(members);
    assert_int_equal(membership_new(&heap.alloc, &content, &members), 0);
}

/* Member 1 asks, and has no connection to itself. */
static int64_t connected_ns(void *kinds, uint64_t id)
{
    const char kind = id == 1 ? 'd' : ((const char *)kinds)[id - 1];
    return kind == 'c' || kind == 'l' ? NODE_HEALTHY_NS : kind == 'j' || kind == 'n' ? 0 : -1;
}

static void test_a_change_of_members_must_leave_a_connected_quorum(void **state)
{
    enum { FEW = E_MEMBER_NOT_ENOUGH_STARTED, SICK = E_UNHEALTHY, EARLY = E_LEARNER_NOT_READY };
    /* The last member is removed, or promoted. */
    static struct {
        char kinds[8];
        int voter, learner, removal, own_removal, promotion;
    } rows[] = {{"cl", 0, 0, 0, FEW, 0},
                {"cm", 0, 0, 0, FEW, EARLY},
                {"cc", 0, 0, 0, 0, 0},
                {"cd", SICK, SICK, 0, SICK, 0},
                {"ccc", 0, 0, 0, 0, 0},
                {"ccj", SICK, SICK, SICK, SICK, 0},
                {"ccd", SICK, SICK, 0, SICK, 0},
                {"ccu", FEW, SICK, 0, FEW, 0},
                {"ccjm", SICK, SICK, 0, SICK, 0},
                {"ccdm", SICK, SICK, 0, SICK, EARLY},
                {"ccdj", SICK, SICK, SICK, SICK, 0},
                {"ccul", FEW, SICK, 0, FEW, 0},
                {"cuul", FEW, SICK, 0, FEW, FEW},
                {"cn", 0, 0, 0, FEW, 0},
                {"ccdc", 0, 0, 0, 0, 0}};
    for (size_t i = 0; i < COUNT(rows); i++) {
        const size_t last = strlen(rows[i].kinds);
        set_members(rows[i].kinds, "", "");
        const struct node_reach r = {members, 1, connected_ns, rows[i].kinds, NULL};
        const bool has_learner = membership_find(members, last)->is_learner;
        const int seen[] = {node_may_add(&r, false), node_may_add(&r, true),
                            node_may_remove(&r, last), node_may_remove(&r, 1),
                            has_learner ? node_may_promote(&r, last) : 0};
        if (memcmp(seen, &rows[i].voter, sizeof seen) != 0)
            fail_msg("%s: %d %d %d %d %d", rows[i].kinds, seen[0], seen[1], seen[2], seen[3],
                     seen[4]);
    }
}

static void test_the_cluster_version_follows_the_servers_and_the_downgrade(void **state)
{
    static const struct {
        const char *cluster, *target;
        struct node_versions servers;
        etcd_version next;
        bool finished;
        int to_3_6;
    } ROWS[] = {
        {"", "", {V(7), V(7), false}, ETCD_VERSION_MIN, false, E_CLUSTER_VERSION_UNAVAILABLE},
        {"", "3.6.0", {V(7), V(7), true}, V(7), false, E_CLUSTER_VERSION_UNAVAILABLE},
        {"3.6.0", "", {V(7), V(7), false}, 0, false, E_INVALID_DOWNGRADE_TARGET_VERSION},
        {"3.6.0", "", {V(7), V(7), true}, V(7), false, E_INVALID_DOWNGRADE_TARGET_VERSION},
        {"3.7.0", "", {V(7), V(7), true}, 0, false, 0},
        {"3.7.0", "3.6.0", {V(7), V(7), true}, V(6), false, E_DOWNGRADE_IN_PROCESS},
        {"3.7.0", "3.6.0", {V(6), V(7), true}, 0, false, E_DOWNGRADE_IN_PROCESS},
        {"3.7.0", "3.6.0", {V(5), V(6), true}, 0, false, E_DOWNGRADE_IN_PROCESS},
        {"3.6.0", "3.6.0", {V(7), V(7), true}, 0, false, E_INVALID_DOWNGRADE_TARGET_VERSION},
        {"3.7.0", "3.6.0", {V(6), V(6), false}, 0, false, E_DOWNGRADE_IN_PROCESS},
        {"3.7.0", "3.6.0", {V(6), V(6), true}, 0, true, E_DOWNGRADE_IN_PROCESS}};
    for (size_t i = 0; i < COUNT(ROWS); i++) {
        set_members("c", ROWS[i].cluster, ROWS[i].target);
        assert_int_equal(node_version_next(members, &ROWS[i].servers), ROWS[i].next);
        assert_int_equal(node_downgrade_finished(members, &ROWS[i].servers), ROWS[i].finished);
        assert_int_equal(node_downgrade_check(members, V(6)), ROWS[i].to_3_6);
    }
    for (etcd_version cluster = ETCD_VERSION_MIN - 1; cluster <= V(8); cluster++) {
        assert_int_equal(node_version_may_join(V(6), cluster, true),
                         cluster == V(6) || cluster == V(7));
        assert_int_equal(node_version_may_join(V(6), cluster, false),
                         cluster >= V(0) && cluster < V(7));
    }
}

/* ---- --force-new-cluster ---- */

enum { SNAPSHOT = 10, TERM = 3, ENTRIES_MAX = 8 };

/* An entry is a put (p), a change that does not parse (x), or the addition (a), removal (r), update
 * (u) or addition as a learner (l) of the member whose ID follows. */
static size_t make_entries(const char *text, struct raft_entry *out)
{
    size_t count = 0;
    for (; *text != '\0'; text++, count++) {
        uint8_t data[32] = {0xff};
        const char *type = strchr("arul", *text);
        out[count] = (struct raft_entry){TERM, SNAPSHOT + 1 + count, *text != 'p', NULL};
        const struct pb_conf_change cc = {.type = type == NULL ? 0 : (int32_t)(4 - strlen(type)),
                                          .node_id = type == NULL ? 0 : (uint64_t)(*++text - '0')};
        const uint8_t *end = type == NULL ? data + 1 : pb_conf_change_write(&cc, data);
        out[count].data = rcbuf_copy(&heap.alloc, bytes_of(data, (size_t)(end - data)));
    }
    return count;
}

/* The new entries must be the first `kept` old ones, and then the removals, all committed. */
static void expect_forced(const struct raft_restored *r, const struct raft_entry *old, size_t kept,
                          const char *removed)
{
    assert_int_equal(r->entry_count, kept + strlen(removed));
    assert_int_equal(r->hard_state.commit, SNAPSHOT + r->entry_count);
    for (size_t i = 0; i < r->entry_count; i++) {
        const struct raft_entry *e = &r->entries[i];
        struct pb_conf_change cc;
        assert_true(e->index == SNAPSHOT + 1 + i && e->term == TERM);
        if (i < kept) assert_ptr_equal(e->data, old[i].data);
        if (i < kept) continue;
        assert_int_equal(pb_conf_change_decode(rcbuf_bytes(e->data), &cc), 0);
        assert_true(e->type == RAFT_ENTRY_CONF_CHANGE && cc.type == PB_REMOVE_NODE);
        assert_int_equal(cc.node_id, removed[i - kept] - '0');
    }
}

/* The store has the voters 2 and 5, and the learners 3 and 8. */
static const struct forced {
    raft_id self;
    const char *entries;
    size_t applied, committed;
    int error;
    size_t kept;
    const char *removed;
} FORCED[] = {{2, "", 0, 0, 0, 0, "358"},           {5, "pppa7p", 0, 1, 0, 3, "238"},
              {2, "a7l1r5u9p", 0, 4, 0, 5, "1378"}, {2, "a7a4", 1, 2, 0, 2, "3458"},
              {3, "a3", 0, 1, 0, 1, "258"},         {2, "r3r5r8p", 0, 3, 0, 0, ""},
              {5, "a3l1", 0, 2, 0, 2, "1238"},      {3, "a7a3", 0, 1, E_CONFIG, 0, ""},
              {2, "r2l2", 0, 2, E_CONFIG, 0, ""},   {2, "xp", 0, 2, E_CORRUPT, 0, ""},
              {2, "xa7", 0, 2, E_CORRUPT, 0, ""},   {2, "p", 0, 2, E_CORRUPT, 0, ""}};

/* Returns false if the n-th allocation has failed. */
static bool force(const struct forced *f, size_t nth)
{
    static const struct raft_conf_state CONF = {
        .voters = {2, 5}, .voter_count = 2, .learners = {3, 8}, .learner_count = 2};
    struct raft_entry old[ENTRIES_MAX];
    struct raft_entry *out = old;
    struct errmsg em = {""};
    const size_t count = make_entries(f->entries, old);
    const struct node_disk_state disk = {.entries = old,
                                         .entry_count = count,
                                         .consistent_index = SNAPSHOT + f->applied,
                                         .conf = &CONF};
    struct raft_restored r = {.hard_state = {TERM, 0, SNAPSHOT + f->committed},
                              .snapshot.index = SNAPSHOT,
                              .entries = old,
                              .entry_count = count};
    heap.fail_at = heap.allocation_count + nth;
    const int rc = node_force_new_cluster(&heap.alloc, f->self, &disk, &r, &out, &em);
    const bool failed = heap.allocation_count >= heap.fail_at;
    heap.fail_at = 0;
    assert_int_equal(rc, failed ? E_NOMEM : f->error + (int)strlen(f->removed));
    assert_int_equal(em.text[0] != '\0', f->error < 0);
    if (rc == 0) assert_true(out == NULL && r.entry_count == count);
    if (rc > 0) expect_forced(&r, old, f->kept, f->removed);
    if (rc > 0) raft_entries_free(&heap.alloc, out, r.entry_count);
    for (size_t i = 0; i < count; i++)
        rcbuf_unref(old[i].data);
    return !failed;
}

static void test_a_forced_start_keeps_the_writes_and_removes_the_committed_members(void **state)
{
    for (size_t i = 0; i < COUNT(FORCED); i++) {
        for (size_t nth = 1; !force(&FORCED[i], nth); nth++) {}
    }
}

static void make_first_entries(struct test_heap *h, void *arg)
{
    const struct member list[] = {{.id = 3}, {.id = 1}, {.id = 2}};
    struct raft_entry *v = NULL;
    const int rc = node_first_entries(&h->alloc, list, 3, &v);
    assert_int_equal(rc, h->failure_count > 0 ? E_NOMEM : 0);
    for (size_t i = 0; rc == 0 && i < 3; i++) {
        struct pb_conf_change cc;
        assert_int_equal(pb_conf_change_decode(rcbuf_bytes(v[i].data), &cc), 0);
        assert_int_equal(cc.node_id, i + 1);
    }
    if (rc == 0) raft_entries_free(&h->alloc, v, 3);
}

static void test_the_first_entries_add_the_members_in_the_order_of_their_ids(void **state)
{
    assert_true(test_heap_every_failure(make_first_entries, NULL) > 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_change_of_members_must_leave_a_connected_quorum,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_the_cluster_version_follows_the_servers_and_the_downgrade, set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_a_forced_start_keeps_the_writes_and_removes_the_committed_members, set_up,
            tear_down),
        cmocka_unit_test(test_the_first_entries_add_the_members_in_the_order_of_their_ids),
    };
    return cmocka_run_group_tests_name("node: rules of the cluster", tests, NULL, NULL);
}
