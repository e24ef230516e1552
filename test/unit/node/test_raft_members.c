/* A leader counts the started voters again before it appends a change of members. */
#include "log_lines.h"
#include "node/node_reconfig.h"
#include "node_member.h"
#include "pb/raftpb.h"

static struct {
    struct test_heap heap;
    struct node_ids ids;
    struct node_status status;
    struct node_raft *raft;
    struct membership *members;
    int error; /* of the last reply */
} w;

static struct log_lines logged;

/* One letter for each member, from ID 1 on: a started or unstarted voter, or a learner. */
static void set_members(const char *kinds)
{
    struct bytes url = bytes_str("http://a:2380");
    struct member list[8];
    const struct membership_content content = {.members = list, .member_count = strlen(kinds)};
    for (size_t i = 0; i < content.member_count; i++) {
        list[i] = (struct member){.id = i + 1,
                                  .name = bytes_str(kinds[i] == 'u' ? "" : "name"),
                                  .is_learner = kinds[i] == 'l',
                                  .peer_urls = &url,
                                  .peer_url_count = 1};
    }
    membership_unref(w.members);
    assert_int_equal(membership_new(&w.heap.alloc, &content, &w.members), 0);
}

static struct membership *members(void *arg)
{
    return membership_ref(w.members);
}

/* Performs all writes, and returns the last index. */
static raft_index drain(void)
{
    struct node_raft_output o;
    while (node_raft_take(w.raft, &o) > 0) {
        if (o.kind == NODE_RAFT_REPLY) w.error = o.u.reply.error;
        if (o.kind == NODE_RAFT_NOTE) node_to_apply_deinit(&o.u.note, &w.heap.alloc);
        if (o.kind != NODE_RAFT_PERSIST) continue;
        const uint64_t seq = o.u.persist.seq;
        node_persist_deinit(&o.u.persist, &w.heap.alloc);
        assert_int_equal(node_raft_persisted(w.raft, seq), 0);
    }
    return atomic_load(&w.status.last);
}

static void apply_all(void)
{
    struct node_to_raft note = {.kind = NODE_APPLIED, .index = drain()};
    assert_int_equal(node_raft_note(w.raft, &note), 0);
}

/* A leader whose first entry is committed, but not applied. */
static int begin(void **state)
{
    const struct raft_restored restored = {.hard_state = {2, 0, 1},
                                           .snapshot = {1, 2, {.voters = {1}, .voter_count = 1}},
                                           .applied = 1};
    const struct node_raft_opts o = {.id = 1,
                                     .election_ticks = 10,
                                     .tick_ns = MEMBER_TICK_NS,
                                     .seed = 1,
                                     .ids = &w.ids,
                                     .status = &w.status,
                                     .alloc = &w.heap.alloc,
                                     .log = &logged.face,
                                     .members = members};
    memset(&w, 0, sizeof w);
    test_heap_init(&w.heap);
    log_lines_init(&logged);
    node_ids_init(&w.ids, 1, 0);
    set_members("su");
    assert_int_equal(node_raft_new(&o, &restored, NULL, 0, &w.raft, NULL), 0);
    assert_int_equal(node_raft_tick(w.raft, MEMBER_TICK_NS), 0);
    assert_int_equal(drain(), 2);
    return 0;
}

static int end(void **state)
{
    node_raft_free(w.raft);
    membership_unref(w.members);
    test_heap_check_empty(&w.heap);
    return 0;
}

static struct rcbuf *change(enum pb_conf_change_type type, uint64_t id)
{
    const struct pb_conf_change cc = {.id = 7, .type = type, .node_id = id};
    struct rcbuf *data = rcbuf_new(&w.heap.alloc, pb_conf_change_size(&cc));
    (void)pb_conf_change_write(&cc, data->data);
    return data;
}

static void forward_addition(void)
{
    struct raft_entry e = {.type = RAFT_ENTRY_CONF_CHANGE, .data = change(PB_ADD_NODE, 9)};
    const struct raft_message m = {
        .type = RAFT_MSG_PROP, .from = 2, .to = 1, .entries = &e, .entry_count = 1};
    assert_int_equal(node_raft_message(w.raft, &m), 0);
    rcbuf_unref(e.data);
}

static void an_overtaken_addition_of_its_own_client_is_refused(void **state)
{
    struct node_waiter waiter = {.request_id = 7};
    const struct node_request request = {
        .kind = NODE_REQUEST_CONF_CHANGE, .data = change(PB_ADD_NODE, 9), .waiter = &waiter};
    apply_all();
    assert_int_equal(node_raft_propose(w.raft, &request), 0);
    rcbuf_unref(request.data);
    assert_int_equal(drain(), 2);
    assert_int_equal(w.error, E_MEMBER_NOT_ENOUGH_STARTED);
    assert_non_null(strstr(logged.text, "warn: rejected a membership change"));
}

static void an_overtaken_addition_of_another_member_is_dropped(void **state)
{
    forward_addition();
    apply_all();
    assert_int_equal(drain(), 2);
    set_members("ss");
    assert_int_equal(drain(), 2);
}

static void the_writes_around_it_are_appended(void **state)
{
    struct raft_entry e = {.type = RAFT_ENTRY_NORMAL};
    const struct raft_message write = {
        .type = RAFT_MSG_PROP, .from = 2, .to = 1, .entries = &e, .entry_count = 1};
    apply_all();
    assert_int_equal(node_raft_message(w.raft, &write), 0);
    forward_addition();
    assert_int_equal(node_raft_message(w.raft, &write), 0);
    assert_int_equal(drain(), 4);
}

static void the_leader_first_applies_what_the_proposer_may_know(void **state)
{
    forward_addition();
    assert_int_equal(drain(), 2);
    set_members("ss");
    apply_all();
    assert_int_equal(drain(), 3);
}

static bool passes(const char *kinds, enum pb_conf_change_type type, uint64_t id)
{
    struct rcbuf *data = change(type, id);
    set_members(kinds);
    const int rc = node_recount(w.members, rcbuf_bytes(data));
    rcbuf_unref(data);
    return rc == 0;
}

static void every_change_of_the_voters_is_counted(void **state)
{
    assert_true(passes("s", PB_ADD_NODE, 9));
    assert_false(passes("ssu", PB_ADD_NODE, 9));
    assert_true(passes("ssu", PB_ADD_LEARNER_NODE, 9));
    assert_false(passes("ssu", PB_REMOVE_NODE, 1));
    assert_true(passes("ssu", PB_REMOVE_NODE, 3));
    assert_true(passes("su", PB_REMOVE_NODE, 9));
    assert_true(passes("sul", PB_ADD_NODE, 3));
    assert_false(passes("suul", PB_ADD_NODE, 4));
    assert_true(passes("suu", PB_ADD_NODE, 1));
    assert_int_equal(node_recount(w.members, bytes_str("\xff")), 0);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(an_overtaken_addition_of_its_own_client_is_refused),
        CASE(an_overtaken_addition_of_another_member_is_dropped),
        CASE(the_leader_first_applies_what_the_proposer_may_know),
        CASE(every_change_of_the_voters_is_counted),
        CASE(the_writes_around_it_are_appended),
    };
    return cmocka_run_group_tests_name("node/recount", tests, NULL, NULL);
}
