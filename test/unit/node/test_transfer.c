/* The receive slot, a sender's patience and back-off, and pacing. */
#include "cluster.h"

enum { PATIENCE_TICKS = 70, KINDS = NODE_TRANSFER_CANCEL + 1 };

/* What the members have asked for. Snapshots stay in flight until a case reports them. */
static struct {
    const struct node_arrival *last[KINDS];
    unsigned count[KINDS];
    unsigned sends;
} seen;

static bool note_output(struct member_world *w, struct node_raft_output *o)
{
    if (o->kind == NODE_RAFT_TRANSFER) {
        seen.last[o->u.transfer.kind] = o->u.transfer.arrival;
        seen.count[o->u.transfer.kind]++;
    }
    seen.sends += o->kind == NODE_RAFT_SEND_SNAPSHOT;
    return o->kind != NODE_RAFT_SEND_SNAPSHOT && cluster_raft_hook(w, o);
}

static struct peer *begin(void)
{
    memset(&seen, 0, sizeof seen);
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        peers[i].w.snapshot_count = 20;
        peers[i].w.catchup_entries = 5;
        peers[i].w.raft_hook = note_output;
    }
    return cluster_start();
}

/* --- receiving -------------------------------------------------------------------------------- */

static void arrive(struct peer *p, struct node_arrival *a, int terms_ahead)
{
    *a = (struct node_arrival){.term = atomic_load(&p->w.status.term) + (raft_term)terms_ahead};
    node_raft_arrival(p->w.raft, a);
    settle();
}

static void end(struct peer *p, struct node_arrival *a)
{
    node_raft_arrival_end(p->w.raft, a);
    settle();
}

static void a_newer_snapshot_gets_the_slot_when_the_older_has_ended(void **state)
{
    struct peer *p = other(begin(), 0);
    struct node_arrival older;
    struct node_arrival newer;
    arrive(p, &older, 0);
    arrive(p, &newer, 1);
    assert_ptr_equal(seen.last[NODE_TRANSFER_ABORT], &older);
    assert_ptr_equal(seen.last[NODE_TRANSFER_RECEIVE], &older);
    end(p, &older);
    assert_ptr_equal(seen.last[NODE_TRANSFER_RECEIVE], &newer);
    end(p, &newer);
    cluster_end();
}

static void one_of_the_same_term_replaces_only_a_silent_one(void **state)
{
    struct peer *p = other(begin(), 0);
    struct node_arrival first;
    struct node_arrival second;
    arrive(p, &first, 0);
    arrive(p, &second, 0);
    assert_ptr_equal(seen.last[NODE_TRANSFER_REFUSE], &second);
    ticks(ELECTION_TICKS);
    assert_int_equal(seen.count[NODE_TRANSFER_ABORT], 0);
    arrive(p, &second, 0);
    assert_ptr_equal(seen.last[NODE_TRANSFER_ABORT], &first);
    end(p, &first);
    end(p, &second);
    cluster_end();
}

static void a_slow_sender_is_kept_and_a_silent_one_dropped(void **state)
{
    struct peer *p = other(begin(), 0);
    struct node_arrival a;
    arrive(p, &a, 0);
    for (int i = 0; i < 3; i++) {
        atomic_fetch_add(&a.received_bytes, 1);
        ticks(PATIENCE_TICKS);
    }
    assert_int_equal(seen.count[NODE_TRANSFER_ABORT], 0);
    ticks(3);
    assert_int_equal(seen.count[NODE_TRANSFER_ABORT], 1);
    end(p, &a);
    cluster_end();
}

static void a_whole_body_is_kept_until_its_term_has_passed(void **state)
{
    struct peer *first = begin();
    struct peer *p = other(first, 0);
    struct node_arrival a;
    arrive(p, &a, 0);
    atomic_store(&a.whole, true);
    ticks(2 * PATIENCE_TICKS);
    assert_int_equal(seen.count[NODE_TRANSFER_ABORT], 0);
    first->frozen = true;
    (void)elect();
    assert_int_equal(seen.count[NODE_TRANSFER_ABORT], 1);
    end(p, &a);
    arrive(p, &a, -1);
    assert_ptr_equal(seen.last[NODE_TRANSFER_REFUSE], &a);
    cluster_end();
}

/* --- sending ---------------------------------------------------------------------------------- */

static struct peer *begin_sending(struct peer *first)
{
    struct peer *lagging = other(first, 0);
    lagging->frozen = true;
    put_many(first, 45);
    lagging->frozen = false;
    ticks(3);
    assert_int_equal(seen.sends, 1);
    return lagging;
}

/* Returns the ticks from a failure to the next attempt. */
static int pause_after_failure(struct peer *first, const struct peer *lagging)
{
    int count = 0;
    node_raft_snapshot_sent(first->w.raft, lagging->w.id, false);
    for (unsigned sends = seen.sends; seen.sends == sends && count < 1000; count++)
        ticks(1);
    return count;
}

static void the_pause_after_a_failure_grows_up_to_a_limit(void **state)
{
    struct peer *first = begin();
    struct peer *lagging = begin_sending(first);
    for (int bound = 4; bound < 1000; bound *= 2) {
        int most = bound < 16 * ELECTION_TICKS ? bound : 16 * ELECTION_TICKS;
        assert_in_range(pause_after_failure(first, lagging), most / 2, most + 1);
    }
    cluster_end();
}

static void the_pause_is_short_while_nothing_commits(void **state)
{
    struct peer *first = begin();
    struct peer *lagging = begin_sending(first);
    for (int i = 0; i < 6; i++)
        (void)pause_after_failure(first, lagging);
    other(first, 1)->frozen = true;
    (void)member_put(&first->w, 0);
    assert_in_range(pause_after_failure(first, lagging), ELECTION_TICKS, ELECTION_TICKS + 1);
    cluster_end();
}

static void a_frozen_receiver_is_given_up_and_served_when_it_returns(void **state)
{
    struct peer *first = begin();
    struct peer *lagging = begin_sending(first);
    ticks(2 * PATIENCE_TICKS);
    assert_int_equal(seen.count[NODE_TRANSFER_CANCEL], 0);
    lagging->frozen = true;
    ticks(PATIENCE_TICKS + ELECTION_TICKS);
    assert_true(seen.count[NODE_TRANSFER_CANCEL] > 0);
    node_raft_snapshot_sent(first->w.raft, lagging->w.id, false);
    ticks(PATIENCE_TICKS);
    assert_int_equal(seen.sends, 1);
    lagging->frozen = false;
    ticks(2);
    assert_int_equal(seen.sends, 2);
    cluster_end();
}

static void a_former_leader_gives_its_transfer_up(void **state)
{
    struct peer *first = begin();
    (void)begin_sending(first);
    first->cut = true;
    ticks(3 * ELECTION_TICKS);
    assert_true(seen.count[NODE_TRANSFER_CANCEL] > 0);
    cluster_end();
}

/* --- pacing ----------------------------------------------------------------------------------- */

#define MS UINT64_C(1000000)

static void a_transfer_pauses_only_while_syncs_are_slow(void **state)
{
    struct node_pace p;
    node_pace_init(&p, 0, (struct node_syncs){100, 200 * MS, 100});
    assert_int_equal(node_pace_pause_ns(&p, 10 * MS, (struct node_syncs){100, 200 * MS, 100}), 0);
    assert_int_equal(node_pace_pause_ns(&p, 20 * MS, (struct node_syncs){102, 208 * MS, 102}), 0);
    assert_int_equal(node_pace_pause_ns(&p, 30 * MS, (struct node_syncs){103, 217 * MS, 103}),
                     30 * MS);
    assert_int_equal(node_pace_pause_ns(&p, 900 * MS, (struct node_syncs){104, 900 * MS, 104}),
                     100 * MS);
    assert_int_equal(node_pace_pause_ns(&p, 1010 * MS, (struct node_syncs){105, 902 * MS, 105}), 0);
}

static void a_transfer_runs_flat_out_while_nothing_commits(void **state)
{
    struct node_pace p;
    node_pace_init(&p, 0, (struct node_syncs){100, 200 * MS, 7});
    assert_int_equal(node_pace_pause_ns(&p, 10 * MS, (struct node_syncs){101, 250 * MS, 7}), 0);
    assert_false(node_pace_yields(&p));
    assert_int_equal(node_pace_pause_ns(&p, 20 * MS, (struct node_syncs){101, 250 * MS, 8}), 0);
    assert_true(node_pace_yields(&p));
    assert_int_not_equal(node_pace_pause_ns(&p, 30 * MS, (struct node_syncs){102, 300 * MS, 8}), 0);
    assert_int_equal(node_pace_pause_ns(&p, 1020 * MS, (struct node_syncs){103, 350 * MS, 8}), 0);
}

static void a_pause_needs_a_usual_sync_and_a_slice_of_work(void **state)
{
    for (uint64_t known = 0; known <= 1; known++) {
        struct node_pace p;
        node_pace_init(&p, 0, (struct node_syncs){known, known * MS, 1});
        assert_int_equal(node_pace_pause_ns(&p, 10 * MS - 1, (struct node_syncs){2, 50 * MS, 2}),
                         0);
        assert_int_equal(node_pace_pause_ns(&p, 10 * MS, (struct node_syncs){2, 50 * MS, 2}),
                         known * 30 * MS);
        assert_int_equal(node_pace_pause_ns(&p, 50 * MS, (struct node_syncs){3, 99 * MS, 3}),
                         known * 30 * MS);
    }
}

static void only_a_learner_waits_for_its_device(void **state)
{
    const struct raft_conf_state conf = {
        .voters = {1, 2}, .voter_count = 2, .learners = {3}, .learner_count = 1};
    assert_false(node_pace_by_device(&conf, 1) || node_pace_by_device(&conf, 2));
    assert_true(node_pace_by_device(&conf, 3));
}

static void a_member_that_returns_gets_short_pauses_again(void **state)
{
    struct peer *first = begin();
    struct peer *lagging = begin_sending(first);
    for (int i = 0; i < 6; i++)
        (void)pause_after_failure(first, lagging);
    lagging->frozen = true;
    node_raft_snapshot_sent(first->w.raft, lagging->w.id, false);
    ticks(3 * ELECTION_TICKS);
    lagging->frozen = false;
    ticks(2);
    assert_in_range(pause_after_failure(first, lagging), 2, 5);
    cluster_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_newer_snapshot_gets_the_slot_when_the_older_has_ended),
        cmocka_unit_test(one_of_the_same_term_replaces_only_a_silent_one),
        cmocka_unit_test(a_slow_sender_is_kept_and_a_silent_one_dropped),
        cmocka_unit_test(a_whole_body_is_kept_until_its_term_has_passed),
        cmocka_unit_test(the_pause_after_a_failure_grows_up_to_a_limit),
        cmocka_unit_test(the_pause_is_short_while_nothing_commits),
        cmocka_unit_test(a_frozen_receiver_is_given_up_and_served_when_it_returns),
        cmocka_unit_test(a_former_leader_gives_its_transfer_up),
        cmocka_unit_test(a_transfer_pauses_only_while_syncs_are_slow),
        cmocka_unit_test(a_transfer_runs_flat_out_while_nothing_commits),
        cmocka_unit_test(only_a_learner_waits_for_its_device),
        cmocka_unit_test(a_member_that_returns_gets_short_pauses_again),
        cmocka_unit_test(a_pause_needs_a_usual_sync_and_a_slice_of_work),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
