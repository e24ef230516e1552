/* When a member is isolated. The simulator has the bad links. */
#include "cluster.h"
#include "health/isolation.h"
#include "node/node_health.h"

enum { E = ELECTION_TICKS };

static struct health_isolation isolation(const struct peer *p)
{
    return health_isolation(&p->w.status.health);
}

static struct peer *follower(void)
{
    cluster_init();
    return other(cluster_start(), 0);
}

static struct member_client *moving(struct member_client *c)
{
    c->waiter.moves = true;
    return c;
}

static void silence_isolates_until_the_leader_is_back(void **state)
{
    struct peer *p = follower();
    p->cut = true;
    ticks(2 * E - 1);
    assert_false(isolation(p).isolated);
    ticks(1);
    assert_true(isolation(p).isolated);
    ticks(2 * E - 2);
    assert_false(isolation(p).starved);
    ticks(E + 2);
    assert_true(isolation(p).starved);
    p->cut = false;
    ticks(1);
    assert_false(isolation(p).isolated);
    cluster_end();
}

static void a_dead_leader_is_followed_for_an_election_timeout(void **state)
{
    struct peer *p = follower();
    ticks(1);
    assert_false(isolation(leader()).follows);
    p->cut = true;
    node_raft_peer_gone(p->w.raft, leader()->w.id);
    ticks(E - 2);
    assert_true(isolation(p).follows);
    ticks(2);
    assert_false(isolation(p).follows);
    cluster_end();
}

static void only_what_has_not_left_is_refused(void **state)
{
    struct peer *p = follower();
    p->cut = true;
    const struct member_client *forwarded = moving(member_put(&p->w, 0));
    const struct member_client *read = moving(member_read(&p->w, 0));
    settle();
    node_raft_peer_gone(p->w.raft, leader()->w.id);
    const struct member_client *queued = moving(member_put(&p->w, 1));
    const struct member_client *staying = member_put(&p->w, 2);
    ticks(2 * E);
    assert_int_equal(read->error, E_STEPPED_ASIDE);
    assert_int_equal(queued->error, E_STEPPED_ASIDE);
    assert_int_equal(forwarded->state, CLIENT_WAITS);
    assert_int_equal(staying->state, CLIENT_WAITS);
    cluster_end();
}

static void a_pause_of_its_own_does_not_isolate(void **state)
{
    struct peer *p = follower();
    p->frozen = true;
    ticks(5 * E);
    p->w.now_ns += MEMBER_TICK_NS;
    assert_int_equal(node_raft_tick(p->w.raft, p->w.now_ns), 0);
    assert_false(isolation(p).isolated);
    cluster_end();
}

static enum health_led told[CLUSTER_SIZE]; /* by each member's last report */

/* Each report counts as delivered, so that its sender tells the next news at once. */
static void ticks_with_reports(int count)
{
    struct health_report r;
    for (; count > 0; count--) {
        ticks(1);
        for (struct peer *p = peers; p < peers + CLUSTER_SIZE; p++) {
            while (!p->frozen && node_raft_next_report(p->w.raft, &r)) {
                told[p - peers] = r.led;
                if (reaches(p, peer_of(r.to))) node_raft_report(peer_of(r.to)->w.raft, &r);
                node_raft_report_sent(p->w.raft, r.to, HEALTH_REPORT_DELIVERED);
            }
        }
    }
}

static void paused_followers_do_not_vouch_for_a_leader_that_has_stepped_down(void **state)
{
    (void)follower();
    struct peer *old = leader();
    ticks_with_reports(1);
    other(old, 0)->frozen = other(old, 1)->frozen = true;
    (void)member_read(&old->w, 0);
    ticks_with_reports(2 * E + 3);
    assert_null(leader());
    other(old, 0)->frozen = other(old, 1)->frozen = false;
    for (int i = 0; i < E - 4; i++) {
        ticks_with_reports(1);
        assert_int_equal(told[other(old, 0) - peers], HEALTH_LED_UNKNOWN);
        assert_true(isolation(old).isolated);
        assert_false(isolation(old).others_led);
        assert_false(isolation(old).starved);
    }
    cluster_end();
}

static void after_a_pause_a_working_leader_is_soon_reported_again(void **state)
{
    struct peer *p = follower();
    p->frozen = true;
    ticks_with_reports(E);
    p->frozen = false;
    ticks_with_reports(1);
    assert_int_equal(told[p - peers], HEALTH_LED_UNKNOWN);
    ticks_with_reports(1);
    assert_int_equal(told[p - peers], HEALTH_LED);
    cluster_end();
}

static void a_delayed_heartbeat_proves_no_working_leader(void **state)
{
    struct peer *p = follower();
    struct raft_message heartbeat = {.type = RAFT_MSG_HEARTBEAT,
                                     .from = leader()->w.id,
                                     .to = p->w.id,
                                     .term = atomic_load(&p->w.status.term)};
    ticks_with_reports(1);
    assert_int_equal(told[p - peers], HEALTH_LED);
    p->cut = true;
    ticks_with_reports(E - 1);
    assert_int_equal(node_raft_message(p->w.raft, &heartbeat), 0);
    for (int i = 0; i < E; i++) {
        ticks_with_reports(1);
        assert_int_equal(told[p - peers], HEALTH_LED_UNKNOWN);
    }
    cluster_end();
}

static struct raft_message held; /* the first answer that hold_answers() has seen */

static bool hold_answers(struct member_world *w, struct node_raft_output *o)
{
    const struct raft_message *m = &o->u.message;
    if (o->kind != NODE_RAFT_SEND || m->type != RAFT_MSG_READ_INDEX_RESP)
        return cluster_raft_hook(w, o);
    if (held.to != 0 || peer_of(m->to) != other((struct peer *)w, 0)) return false;
    held = *m;
    MEMBER_MUST(raft_entries_copy(&w->heap.alloc, m->entries, m->entry_count, &held.entries) == 0);
    return false;
}

static void a_probe_from_before_a_pause_proves_no_working_leader(void **state)
{
    struct peer *p = follower();
    leader()->w.raft_hook = hold_answers;
    for (int i = 0; i < 2 * E && held.to == 0; i++)
        ticks_with_reports(1);
    p->frozen = true;
    ticks_with_reports(E);
    p->frozen = false;
    ticks_with_reports(1);
    deliver(leader(), &held);
    ticks_with_reports(2);
    assert_int_equal(told[p - peers], HEALTH_LED_UNKNOWN);
    raft_message_deinit(&held, &leader()->w.heap.alloc);
    leader()->w.raft_hook = cluster_raft_hook;
    ticks_with_reports(E / 2 + 1);
    assert_int_equal(told[p - peers], HEALTH_LED);
    cluster_end();
}

static void a_new_leader_is_reported_without_a_probe(void **state)
{
    (void)follower();
    leader()->cut = true;
    const struct peer *p = other(elect(), 0);
    if (p->cut) p = other(leader(), 1);
    ticks_with_reports(1);
    assert_int_equal(told[p - peers], HEALTH_LED);
    cluster_end();
}

static bool drop_appends(struct member_world *w, struct node_raft_output *o)
{
    const bool dropped = o->kind == NODE_RAFT_SEND && o->u.message.type == RAFT_MSG_APP &&
                         o->u.message.to == other((struct peer *)w, 0)->w.id;
    return !dropped && cluster_raft_hook(w, o);
}

static raft_index passing; /* the one entry that pass_one_entry() delivers to that follower */

static bool pass_one_entry(struct member_world *w, struct node_raft_output *o)
{
    if (o->kind != NODE_RAFT_SEND || o->u.message.type != RAFT_MSG_APP)
        return cluster_raft_hook(w, o);
    struct raft_message m = o->u.message;
    const size_t count_max = m.index + 1 == passing ? 1 : 0;
    if (m.entry_count > count_max) m.entry_count = count_max;
    deliver((struct peer *)w, &m);
    return false;
}

static void a_lag_that_grows_is_seen_in_time(void **state)
{
    struct peer *p = follower();
    ticks(E / 2);
    leader()->w.raft_hook = drop_appends;
    put_many(leader(), 1);
    passing = atomic_load(&leader()->w.status.last);
    (void)member_read(&p->w, 0);
    ticks(3);
    put_many(leader(), 1);
    ticks(E + 2);
    leader()->w.raft_hook = pass_one_entry;
    ticks(E - 1);
    assert_int_equal(atomic_load(&p->w.status.commit), passing);
    assert_false(isolation(p).isolated);
    ticks(E / 2);
    assert_true(isolation(p).isolated);
    cluster_end();
}

static bool ignore_transfers(struct member_world *w, struct node_raft_output *o)
{
    return o->kind == NODE_RAFT_TRANSFER || cluster_raft_hook(w, o);
}

static void a_snapshot_is_progress_while_it_flows(void **state)
{
    struct peer *p = follower();
    struct node_arrival arrival = {.term = atomic_load(&p->w.status.term)};
    leader()->w.raft_hook = drop_appends;
    p->w.raft_hook = ignore_transfers;
    put_many(leader(), 1);
    node_raft_arrival(p->w.raft, &arrival);
    for (int i = 0; i < 6 * E; i++) {
        atomic_fetch_add(&arrival.received_bytes, 1);
        ticks(1);
        assert_false(isolation(p).isolated);
    }
    ticks(3 * E);
    assert_true(isolation(p).isolated);
    node_raft_arrival_end(p->w.raft, &arrival);
    cluster_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(silence_isolates_until_the_leader_is_back),
        cmocka_unit_test(a_dead_leader_is_followed_for_an_election_timeout),
        cmocka_unit_test(only_what_has_not_left_is_refused),
        cmocka_unit_test(a_pause_of_its_own_does_not_isolate),
        cmocka_unit_test(paused_followers_do_not_vouch_for_a_leader_that_has_stepped_down),
        cmocka_unit_test(after_a_pause_a_working_leader_is_soon_reported_again),
        cmocka_unit_test(a_delayed_heartbeat_proves_no_working_leader),
        cmocka_unit_test(a_probe_from_before_a_pause_proves_no_working_leader),
        cmocka_unit_test(a_new_leader_is_reported_without_a_probe),
        cmocka_unit_test(a_lag_that_grows_is_seen_in_time),
        cmocka_unit_test(a_snapshot_is_progress_while_it_flows),
    };
    return cmocka_run_group_tests_name("node/isolation", tests, NULL, NULL);
}
