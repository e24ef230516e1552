/* When a leader gives up its leadership for a slow disk or slow links. */
#include "disks.h"
#include "node/node_isolation.h"

/* --- a slow disk ------------------------------------------------------------------------------ */

static void a_slow_leader_hands_over_and_returns_by_itself(void **state)
{
    struct peer *old = begin();
    sight(old)->sync_ns = 400 * MS;
    pass(E - 1);
    assert_ptr_equal(leader(), old);
    pass(5);
    assert_int_equal(condition(old).reasons, BIT(DISK_SLOW));
    assert_true(node_is_ready(condition(old)));
    pass(29 * E);
    assert_ptr_equal(leader(), old);
    pass(E + 2);
    assert_ptr_not_equal(elect(), old);
    sight(old)->sync_ns = MS;
    pass(4 * E);
    assert_int_equal(condition(old).reasons, BIT(DISK_SLOW));
    pass(E + 1);
    assert_int_equal(condition(old).reasons, 0);
    cluster_end();
}

/* Returns how many election timeouts pass until `p` no longer leads; at most `limit`. */
static int timeouts_led(const struct peer *p, int limit)
{
    int count = 0;
    for (; count < limit * E && leader() == p; count++)
        pass(1);
    return count / E;
}

static int timeouts_led_slowly(void)
{
    struct peer *old = elect();
    sight(old)->sync_ns = 400 * MS;
    int count = timeouts_led(old, 200);
    sight(old)->sync_ns = MS;
    return count;
}

static void each_hand_over_for_a_slow_disk_needs_longer_until_there_is_calm(void **state)
{
    begin();
    assert_in_range(timeouts_led_slowly(), 30, 31);
    pass(60 * E);
    assert_in_range(timeouts_led_slowly(), 60, 61);
    pass(360 * E);
    assert_in_range(timeouts_led_slowly(), 30, 31);
    cluster_end();
}

static void spells_of_slow_syncs_move_no_leader(void **state)
{
    struct peer *first = begin();
    for (int i = 0; i < 20; i++) {
        sight(first)->sync_ns = 200 * MS;
        pass(25);
        assert_int_equal(condition(first).reasons, BIT(DISK_SLOW));
        sight(first)->sync_ns = MS;
        pass(95);
        assert_ptr_equal(leader(), first);
    }
    cluster_end();
}

static void a_slow_leader_that_holds_clients_up_hands_over_soon(void **state)
{
    struct peer *old = begin();
    old->apply_stuck = true;
    put_many(other(old, 0), 1);
    assert_in_range(timeouts_led_slowly(), 2, 3);
    old->apply_stuck = false;
    cluster_end();
}

/* --- slow links ------------------------------------------------------------------------------- */

static int timeouts_led_throttled(int limit)
{
    struct peer *old = elect();
    old->throttled = true;
    (void)member_put(&old->w, 0);
    int count = timeouts_led(old, limit);
    old->throttled = false;
    return count;
}

static void throttled_leaders_step_down_ever_more_seldom(void **state)
{
    begin();
    assert_int_equal(timeouts_led_throttled(200), 2);
    assert_non_null(leader());
    assert_in_range(timeouts_led_throttled(200), 60, 61);
    assert_in_range(timeouts_led_throttled(200), 120, 121);
    cluster_end();
}

static void a_leader_that_steps_down_is_isolated_until_it_gets_entries(void **state)
{
    struct peer *old = begin();
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].throttled = true;
    (void)member_put(&old->w, 0);
    for (int i = 0; i < 5 * E && leader() == old; i++)
        pass(1);
    assert_ptr_not_equal(elect(), old);
    pass(2);
    assert_true(node_isolation(&old->w.status).isolated);
    leader()->throttled = false;
    pass(E);
    assert_false(node_isolation(&old->w.status).isolated);
    cluster_end();
}

static void a_large_entry_gets_time_for_its_bytes(void **state)
{
    static uint8_t value[640 * 1000];
    struct peer *first = begin();
    struct member_client *c = client_free(&first->w);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    put.key = (ProtobufCBinaryData){1, value};
    put.value = (ProtobufCBinaryData){sizeof value, value};
    req.put = &put;
    c->maintenance = true;
    first->throttled = true;
    (void)member_propose(&first->w, c, member_pack(&first->w, &req, c->waiter.request_id));
    pass(4 * E);
    assert_ptr_equal(leader(), first);
    pass(E);
    assert_ptr_not_equal(leader(), first);
    cluster_end();
}

static bool drop_what_follows_writes(struct member_world *w, struct node_raft_output *o)
{
    const bool overtakes = o->kind == NODE_RAFT_SEND &&
                           o->u.message.type == RAFT_MSG_HEARTBEAT_RESP &&
                           o->u.message.log_term != 0;
    return overtakes && cluster_raft_hook(w, o);
}

static void responses_overtake_only_the_backlog_of_a_yield(void **state)
{
    for (int calm = 0; calm <= 10; calm += 10) {
        begin();
        assert_int_equal(timeouts_led_throttled(200), 2);
        struct peer *next = elect();
        pass(calm * E);
        other(next, 0)->w.raft_hook = other(next, 1)->w.raft_hook = drop_what_follows_writes;
        assert_int_equal(timeouts_led(next, 20) == 20, calm == 0);
        cluster_end();
    }
}

static void a_throttled_leader_stays_unless_a_majority_reports_sound_disks(void **state)
{
    for (int fault = 0; fault < 3; fault++) {
        struct peer *first = begin();
        sight(other(first, 0))->mute = fault == 0;
        sight(other(first, 0))->disks.store_stalled = fault == 1;
        for (size_t i = 0; fault == 2 && i < CLUSTER_SIZE; i++)
            sights[i].sync_ns = 1500 * MS;
        assert_int_equal(timeouts_led_throttled(10), 10);
        cluster_end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_slow_leader_hands_over_and_returns_by_itself),
        cmocka_unit_test(each_hand_over_for_a_slow_disk_needs_longer_until_there_is_calm),
        cmocka_unit_test(spells_of_slow_syncs_move_no_leader),
        cmocka_unit_test(a_slow_leader_that_holds_clients_up_hands_over_soon),
        cmocka_unit_test(throttled_leaders_step_down_ever_more_seldom),
        cmocka_unit_test(a_leader_that_steps_down_is_isolated_until_it_gets_entries),
        cmocka_unit_test(a_large_entry_gets_time_for_its_bytes),
        cmocka_unit_test(responses_overtake_only_the_backlog_of_a_yield),
        cmocka_unit_test(a_throttled_leader_stays_unless_a_majority_reports_sound_disks),
    };
    return cmocka_run_group_tests_name("node/yield", tests, NULL, NULL);
}
