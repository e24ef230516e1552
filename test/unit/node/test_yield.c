/* When a leader gives up its leadership for a slow disk or slow links. */
#include "disks.h"
#include "health/isolation.h"

/* --- a slow disk ------------------------------------------------------------------------------ */

static void a_slow_leader_that_keeps_up_stays_and_returns_by_itself(void **state)
{
    struct peer *old = begin();
    sight(old)->sync_ns = 400 * MS;
    pass(E - 1);
    assert_ptr_equal(leader(), old);
    pass(5);
    assert_int_equal(condition(old).reasons, BIT(DISK_SLOW));
    assert_true(health_is_ready(condition(old)));
    pass(70 * E);
    assert_ptr_equal(leader(), old);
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

/* Its slow disk holds up its clients. */
static int timeouts_led_slowly(void)
{
    struct peer *old = elect();
    sight(old)->sync_ns = 400 * MS;
    old->apply_stuck = true;
    put_many(other(old, 0), 1);
    int count = timeouts_led(old, 200);
    old->apply_stuck = false;
    sight(old)->sync_ns = MS;
    return count;
}

static void each_hand_over_for_a_slow_disk_needs_longer_until_there_is_calm(void **state)
{
    begin();
    assert_in_range(timeouts_led_slowly(), 2, 2);
    pass(60 * E);
    assert_in_range(timeouts_led_slowly(), 3, 3);
    pass(360 * E);
    assert_in_range(timeouts_led_slowly(), 2, 2);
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

static raft_index trickled; /* the last entry that the links carry */

static bool trickle(struct member_world *w, struct node_raft_output *o)
{
    struct raft_message *m = &o->u.message;
    if (o->kind != NODE_RAFT_SEND || m->type != RAFT_MSG_APP || m->entry_count == 0)
        return cluster_raft_hook(w, o);
    if (m->index >= trickled) return false;
    const size_t count = m->entry_count;
    if (m->index + count > trickled) m->entry_count = trickled - m->index;
    const bool taken = cluster_raft_hook(w, o);
    m->entry_count = count;
    return taken;
}

/* The links of all members carry half of the writes. Returns how long the leader stays. */
static int timeouts_led_saturated(int limit)
{
    struct peer *old = elect();
    int count = 0;
    trickled = atomic_load(&old->w.status.commit);
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].w.raft_hook = trickle;
    for (; count < limit && leader() == old; count++, trickled++) {
        (void)member_put(&old->w, 0);
        (void)member_put(&old->w, 1);
        pass(E);
    }
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].w.raft_hook = cluster_raft_hook;
    return count;
}

static void on_equally_saturated_links_only_the_first_leader_yields(void **state)
{
    begin();
    assert_in_range(timeouts_led_saturated(150), 5, 10);
    assert_int_equal(timeouts_led_saturated(150), 150);
    pass(65 * E);
    assert_in_range(timeouts_led_saturated(150), 5, 10);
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
    assert_true(health_isolation(&old->w.status.health).isolated);
    leader()->throttled = false;
    pass(E);
    assert_false(health_isolation(&old->w.status.health).isolated);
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
        cmocka_unit_test(a_slow_leader_that_keeps_up_stays_and_returns_by_itself),
        cmocka_unit_test(each_hand_over_for_a_slow_disk_needs_longer_until_there_is_calm),
        cmocka_unit_test(throttled_leaders_step_down_ever_more_seldom),
        cmocka_unit_test(on_equally_saturated_links_only_the_first_leader_yields),
        cmocka_unit_test(a_leader_that_steps_down_is_isolated_until_it_gets_entries),
        cmocka_unit_test(a_large_entry_gets_time_for_its_bytes),
        cmocka_unit_test(responses_overtake_only_the_backlog_of_a_yield),
        cmocka_unit_test(a_throttled_leader_stays_unless_a_majority_reports_sound_disks),
    };
    return cmocka_run_group_tests_name("node/yield", tests, NULL, NULL);
}
