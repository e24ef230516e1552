/* Configuration changes between the halves. */
#include "node_member.h"

static struct test_heap heap;
static struct node_ids ids;
static struct node_status status;
static struct node_raft *n;

/* Member 1 of three, with a snapshot at entry 1. */
static void begin(void)
{
    struct errmsg em = {""};
    test_heap_init(&heap);
    node_ids_init(&ids, 1, 0);
    memset(&status, 0, sizeof status);
    struct raft_restored in = {
        .hard_state = {1, 0, 1},
        .snapshot = {1, 1, {.voters = {1, 2, 3}, .voter_count = 3}},
    };
    const struct node_raft_opts o = {.id = 1,
                                     .election_ticks = 10,
                                     .tick_ns = MEMBER_TICK_NS,
                                     .seed = 1,
                                     .ids = &ids,
                                     .status = &status,
                                     .alloc = &heap.alloc};
    assert_int_equal(node_raft_new(&o, &in, NULL, 0, &n, &em), 0);
}

static void end(void)
{
    node_raft_free(n);
    test_heap_check_empty(&heap);
}

/* Does all writes at once. What is said to the apply half: spans are counted, the answer to a change is given. */
static unsigned spans;
static struct raft_conf_state *drain(void)
{
    struct raft_conf_state *done = NULL;
    struct node_raft_output o;
    while (node_raft_take(n, &o) > 0) {
        assert_int_not_equal(o.kind, NODE_RAFT_FATAL);
        if (o.kind == NODE_RAFT_SEND) raft_message_deinit(&o.u.message, &heap.alloc);
        if (o.kind == NODE_RAFT_PERSIST) {
            uint64_t seq = o.u.persist.seq;
            node_persist_deinit(&o.u.persist, &heap.alloc);
            assert_int_equal(node_raft_persisted(n, seq), 0);
        }
        if (o.kind != NODE_RAFT_NOTE) continue;
        spans += o.u.note.kind == NODE_SPAN;
        if (o.u.note.kind == NODE_CONF_DONE) {
            assert_null(done);
            done = o.u.note.conf;
            o.u.note.conf = NULL;
        }
        node_to_apply_deinit(&o.u.note, &heap.alloc);
    }
    return done;
}

/* Entry 2 is a change, and committed. */
static void receive_change(void)
{
    struct raft_entry change = {.term = 1, .index = 2, .type = RAFT_ENTRY_CONF_CHANGE};
    const struct raft_message m = {.type = RAFT_MSG_APP,
                                   .from = 2,
                                   .to = 1,
                                   .term = 1,
                                   .index = 1,
                                   .log_term = 1,
                                   .commit = 2,
                                   .entries = &change,
                                   .entry_count = 1};
    spans = 0;
    assert_int_equal(node_raft_message(n, &m), 0);
    assert_null(drain());
    assert_int_equal(spans, 1);
}

static struct raft_conf_state *apply_change(raft_id removed)
{
    struct node_to_raft note = {
        .kind = NODE_CONF_CHANGE, .index = 2, .conf = {RAFT_CONF_REMOVE_NODE, removed}};
    assert_int_equal(node_raft_note(n, &note), 0);
    struct raft_conf_state *now = drain();
    assert_non_null(now);
    assert_true(raft_conf_state_eq(now, raft_conf(node_raft_core(n))));
    return now;
}

static void a_change_is_made_and_answered(void **state)
{
    (void)state;
    begin();
    receive_change();
    struct raft_conf_state *now = apply_change(3);
    assert_int_equal(now->voter_count, 2);
    node_conf_free(now, &heap.alloc);
    end();
}

/* The snapshot's configuration is of later: making the change once more would take a member out, or end the process. */
static void a_change_that_a_snapshot_overtook_changes_nothing(void **state)
{
    (void)state;
    begin();
    receive_change();
    struct raft_snapshot s = {.meta = {10, 1, {.voters = {1}, .voter_count = 1}}};
    const struct raft_message m = {
        .type = RAFT_MSG_SNAP, .from = 2, .to = 1, .term = 1, .snapshot = &s};
    assert_true(node_raft_snapshot(n, &m));
    assert_null(drain());
    struct raft_conf_state *now = apply_change(1);
    assert_true(raft_conf_state_eq(now, &s.meta.conf));
    node_conf_free(now, &heap.alloc);
    end();
}

/* The apply half names no member in a change that it has refused. */
static void no_entries_are_sent_across_a_refused_learner(void **state)
{
    struct node_to_raft refused = {
        .kind = NODE_CONF_CHANGE, .index = 2, .conf = {.type = RAFT_CONF_ADD_LEARNER}};
    struct node_to_raft applied = {.kind = NODE_APPLIED, .index = 2, .ack = true};
    struct raft_status st;
    begin();
    receive_change();
    assert_int_equal(node_raft_note(n, &refused), 0);
    node_conf_free(drain(), &heap.alloc);
    assert_int_equal(node_raft_note(n, &applied), 0);
    raft_status(node_raft_core(n), &st);
    assert_int_equal(st.floor, 2);
    end();
}

static void a_disk_alarm_is_known_from_a_member_of_another_age(void **state)
{
    const uint64_t now_ms = UINT64_C(1800000000000), year_ms = UINT64_C(366) * 86400000;
    struct node_ids own, other;
    node_ids_init(&own, 1, now_ms);
    for (uint64_t ms = now_ms - 4 * year_ms; ms <= now_ms + 4 * year_ms; ms += year_ms) {
        node_ids_init(&other, 2, ms);
        const uint64_t id = node_ids_next(&other);
        assert_true(node_ids_is_for_disk(&own, node_ids_for_disk(id)));
        assert_false(node_ids_is_for_disk(&own, id));
    }
    node_ids_init(&other, 2, 0);
    assert_false(node_ids_is_for_disk(&own, node_ids_next(&other)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_disk_alarm_is_known_from_a_member_of_another_age),
        cmocka_unit_test(no_entries_are_sent_across_a_refused_learner),
        cmocka_unit_test(a_change_is_made_and_answered),
        cmocka_unit_test(a_change_that_a_snapshot_overtook_changes_nothing),
    };
    return cmocka_run_group_tests_name("node configurations", tests, NULL, NULL);
}
