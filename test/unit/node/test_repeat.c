/* Writes that were lost with their leader: when they are proposed again, and when not. */
#include "cluster.h"

static void set_promises(const struct peer *of, bool open)
{
    node_raft_promise(other(of, 0)->w.raft, of->w.id, open);
    node_raft_promise(other(of, 1)->w.raft, of->w.id, open);
}

static struct peer *begin(void)
{
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        peers[i].w.snapshot_count = 20;
        peers[i].w.catchup_entries = 5;
    }
    struct peer *first = cluster_start();
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        set_promises(&peers[i], true);
    return first;
}

/* Checks, after every timeout, how the call has ended and how many puts were applied. */
static void end_with(const struct member_client *c, int error, int64_t puts)
{
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].cut = peers[i].frozen = peers[i].apply_stuck = false;
    ticks(8 * ELECTION_TICKS);
    assert_int_equal(c->state, CLIENT_DONE);
    assert_int_equal(c->error, error);
    assert_int_equal(mvcc_revision(leader()->w.mvcc), 1 + puts);
    cluster_end();
}

static void begin_move(const struct peer *to)
{
    struct member_client *move = client_free(&leader()->w);
    move->maintenance = true;
    assert_int_equal(node_raft_move_leader(leader()->w.raft, to->w.id, &move->waiter), 0);
}

static void move_to(const struct peer *to)
{
    begin_move(to);
    settle();
    assert_ptr_equal(leader(), to);
}

/* Sends a put that never reaches the leader. */
static struct member_client *lose_put(struct peer *through)
{
    struct member_client *c = member_put(&through->w, 0);
    through->cut = true;
    member_raft_outputs(&through->w);
    through->cut = false;
    return c;
}

static void a_write_survives_a_frozen_leader(void **state)
{
    for (size_t i = 0; i < 2; i++) { /* one of the two becomes the leader */
        struct peer *old = begin();
        old->frozen = true;
        const struct member_client *c = member_put(&other(old, i)->w, 0);
        elect();
        assert_int_equal(c->state, CLIENT_DONE);
        assert_int_equal(atomic_load(&other(old, i)->w.status.repeats), 1);
        end_with(c, 0, 1);
    }
}

static void a_replaced_leader_repeats_the_write_of_its_own_client(void **state)
{
    struct peer *old = begin();
    old->cut = true;
    const struct member_client *c = member_put(&old->w, 0);
    elect();
    end_with(c, 0, 1);
}

static void a_write_that_arrives_during_a_transfer_is_applied_once(void **state)
{
    for (int fails = 0; fails < 2; fails++) {
        struct peer *old = begin();
        other(old, 0)->cut = fails;
        begin_move(other(old, 0));
        const struct member_client *c = member_put(&other(old, 1)->w, 0);
        member_raft_outputs(&other(old, 1)->w);
        ticks(ELECTION_TICKS + 1);
        assert_int_equal(atomic_load(&other(old, 1)->w.status.repeats), !fails);
        end_with(c, 0, 1);
    }
}

static void a_sender_that_applies_two_new_terms_at_once_repeats_once(void **state)
{
    struct peer *old = begin();
    const struct member_client *c = lose_put(other(old, 1));
    other(old, 1)->cut = true;
    move_to(other(old, 0));
    move_to(old);
    end_with(c, 0, 1);
}

static void a_canceled_write_is_not_repeated(void **state)
{
    static atomic_bool unwanted = true;
    struct peer *old = begin();
    struct member_client *c = lose_put(other(old, 1));
    c->waiter.unwanted = &unwanted;
    move_to(other(old, 0));
    end_with(c, E_TIMEOUT_DUE_TO_LEADER_FAIL, 0);
}

static void a_canceled_write_does_not_wait_for_a_leader(void **state)
{
    static atomic_bool unwanted = true;
    struct peer *follower = other(begin(), 0);
    follower->cut = true;
    ticks(2 * ELECTION_TICKS);
    struct member_client *c = member_put(&follower->w, 0);
    c->waiter.unwanted = &unwanted;
    ticks(1);
    end_with(c, E_CANCELED, 0);
}

static void a_write_waits_briefly_for_a_stream_and_then_leaves_without_proof(void **state)
{
    struct peer *old = begin();
    struct peer *sender = other(old, 1);
    set_promises(old, false);
    const struct member_client *c = member_put(&sender->w, 0);
    ticks(1);
    assert_int_equal(c->state, CLIENT_WAITS);
    ticks(1);
    assert_int_equal(c->state, CLIENT_DONE);
    c = lose_put(sender);
    move_to(other(old, 0));
    end_with(c, E_TIMEOUT_DUE_TO_LEADER_FAIL, 1);
}

static void a_repeat_to_a_leader_without_the_promise_is_the_last(void **state)
{
    struct peer *old = begin();
    struct peer *sender = other(old, 1);
    set_promises(other(old, 0), false);
    const struct member_client *c = lose_put(sender);
    sender->apply_stuck = true;
    move_to(other(old, 0));
    sender->apply_stuck = false;
    begin_move(old);
    member_apply_outputs(&sender->w);
    member_raft_outputs(&sender->w); /* the repeat arrives during the transfer, and is passed on */
    assert_int_equal(atomic_load(&sender->w.status.repeats), 1);
    end_with(c, 0, 1);
}

static void a_snapshot_voids_the_proof(void **state)
{
    struct peer *old = begin();
    struct peer *sender = other(old, 1);
    const struct member_client *c = member_put(&sender->w, 1);
    member_raft_outputs(&sender->w);
    sender->cut = true;
    put_many(old, 45);
    sender->cut = false;
    ticks(ELECTION_TICKS);
    assert_int_equal(sender->installs, 1);
    move_to(other(old, 0));
    end_with(c, E_TIMEOUT_DUE_TO_LEADER_FAIL, 46);
}

static void a_change_of_members_is_neither_marked_nor_repeated(void **state)
{
    struct peer *old = begin();
    struct peer *sender = other(old, 1);
    struct member_client *c = client_free(&sender->w);
    const struct pb_conf_change cc = {c->waiter.request_id, PB_REMOVE_NODE, 99, BYTES_EMPTY};
    struct rcbuf *data = rcbuf_new(&sender->w.heap.alloc, pb_conf_change_size(&cc));
    const struct node_request req = {
        .kind = NODE_REQUEST_CONF_CHANGE, .data = data, .waiter = &c->waiter};
    const unsigned before = sender->proposals_forwarded;
    (void)pb_conf_change_write(&cc, data->data);
    assert_int_equal(node_raft_propose(sender->w.raft, &req), 0);
    rcbuf_unref(data);
    (void)lose_put(sender);
    assert_int_equal(sender->proposals_forwarded, before + 2);
    move_to(other(old, 0));
    end_with(c, E_TIMEOUT_DUE_TO_LEADER_FAIL, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_write_survives_a_frozen_leader),
        cmocka_unit_test(a_replaced_leader_repeats_the_write_of_its_own_client),
        cmocka_unit_test(a_write_that_arrives_during_a_transfer_is_applied_once),
        cmocka_unit_test(a_sender_that_applies_two_new_terms_at_once_repeats_once),
        cmocka_unit_test(a_canceled_write_is_not_repeated),
        cmocka_unit_test(a_canceled_write_does_not_wait_for_a_leader),
        cmocka_unit_test(a_write_waits_briefly_for_a_stream_and_then_leaves_without_proof),
        cmocka_unit_test(a_repeat_to_a_leader_without_the_promise_is_the_last),
        cmocka_unit_test(a_snapshot_voids_the_proof),
        cmocka_unit_test(a_change_of_members_is_neither_marked_nor_repeated),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
