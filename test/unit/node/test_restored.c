/* The hour after a cluster has begun on restored data whose revision was not raised. */
#include "node/node_health.h"
#include "node_member.h"

enum { MINUTE_MS = 60000, START_MS = 1000 * MINUTE_MS };

static struct {
    struct test_heap heap;
    struct node_ids ids;
    struct node_status status;
    struct node_raft *raft;
    struct health_marks disk;
    int64_t now_ms;
} w;

static void drain(void)
{
    struct node_raft_output o;
    while (node_raft_take(w.raft, &o) > 0) {
        if (o.kind == NODE_RAFT_SEND) raft_message_deinit(&o.u.message, &w.heap.alloc);
        if (o.kind == NODE_RAFT_NOTE) node_to_apply_deinit(&o.u.note, &w.heap.alloc);
        if (o.kind == NODE_RAFT_PERSIST) node_persist_deinit(&o.u.persist, &w.heap.alloc);
    }
    if (node_raft_next_marks(w.raft, &w.disk)) node_raft_marks_saved(w.raft, true);
}

/* Each tick is a minute. Returns whether the hour lasts. */
static bool pass(int minutes)
{
    for (int i = 0; i < minutes; i++) {
        w.now_ms += MINUTE_MS;
        assert_int_equal(node_raft_tick(w.raft, w.now_ms * 1000000), 0);
        drain();
    }
    return health_revision_fell_lately(&w.status.health, w.now_ms);
}

static void the_hour_begins_with_the_first_leader(void **state)
{
    const struct raft_restored restored = {.hard_state = {1, 0, 2},
                                           .snapshot = {2, 1, {.voters = {1, 2}, .voter_count = 2}},
                                           .applied = 2};
    const struct node_raft_opts o = {.id = 1,
                                     .election_ticks = 1000,
                                     .tick_ns = MINUTE_MS * INT64_C(1000000),
                                     .seed = 1,
                                     .ids = &w.ids,
                                     .status = &w.status,
                                     .alloc = &w.heap.alloc};
    const struct raft_message leader = {.type = RAFT_MSG_HEARTBEAT, .from = 2, .to = 1, .term = 2};
    test_heap_init(&w.heap);
    node_ids_init(&w.ids, 1, 0);
    w.now_ms = START_MS;
    assert_int_equal(node_raft_new(&o, &restored, NULL, 0, &w.raft, NULL), 0);
    node_raft_start_lineage(
        w.raft, &(struct health_lineage_start){.origin = 5, .restored = true, .wall_ms = START_MS});
    assert_true(pass(90));
    assert_int_equal(w.disk.restored_ms, START_MS);
    assert_int_equal(node_raft_message(w.raft, &leader), 0);
    drain();
    assert_true(pass(59));
    assert_int_equal(w.disk.restored_ms, START_MS + 91 * MINUTE_MS);
    assert_false(pass(2));
    node_raft_free(w.raft);
    test_heap_check_empty(&w.heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_hour_begins_with_the_first_leader)};
    return cmocka_run_group_tests_name("node/restored", tests, NULL, NULL);
}
