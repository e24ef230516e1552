/* The entries after a voter's removal need a quorum of the voters that remain. The member under
 * test is the first, and the test plays its followers. */
#include "net.h"

enum { TERM = 3, REMOVAL = 2, WRITE = 3, NO_OP = 4 };

static struct net n;
static struct raft *r;

static raft_index commit(void)
{
    return net_status(&n, 0).hard_state.commit;
}

/* Syncs all that is to be written, and applies nothing. Returns the number of answered reads. */
static size_t drain(void)
{
    struct raft_obligation o;
    size_t reads = 0;
    while (raft_has_work(r)) {
        while (raft_take(r, &o) > 0) {
            reads += o.kind == RAFT_READ_OK;
            if (o.kind == RAFT_PERSIST) {
                assert_int_equal(raft_persisted(r, o.u.persist.acks, o.u.persist.ack_count), 0);
                o.u.persist.acks = NULL;
                o.u.persist.ack_count = 0;
            }
            raft_obligation_deinit(&o, &n.heap.alloc);
        }
    }
    return reads;
}

static size_t receive(struct raft_message m)
{
    m.term = TERM;
    assert_int_equal(raft_step(r, &m), 0);
    return drain();
}

static void acknowledge(raft_id from, raft_index index)
{
    (void)receive((struct raft_message){.type = RAFT_MSG_APP_RESP, .from = from, .index = index});
}

/* Elects the first of three voters, beside one learner, with the entries of an earlier term. */
static void lead(const struct raft_entry *entries, size_t count)
{
    struct raft_restored in = {
        .hard_state = {.term = TERM - 1}, .entries = entries, .entry_count = count};
    struct raft_opts o = n.opts;
    o.id = 1;
    o.alloc = &n.heap.alloc;
    net_conf(&n, &in.snapshot.conf);
    assert_int_equal(raft_new(&o, &in, &n.peers[0].r, NULL), 0);
    r = n.peers[0].r;
    assert_int_equal(raft_campaign(r), 0);
    (void)drain();
    (void)receive((struct raft_message){.type = RAFT_MSG_VOTE_RESP, .from = 2});
    assert_int_equal(net_status(&n, 0).state, RAFT_LEADER);
}

static struct raft_entry removal_of(uint8_t id)
{
    const uint8_t change[] = {1 << 3, 1, 2 << 3, RAFT_CONF_REMOVE_NODE, 3 << 3, id};
    return (struct raft_entry){.term = 1,
                               .index = REMOVAL,
                               .type = RAFT_ENTRY_CONF_CHANGE,
                               .data = rcbuf_copy(&n.heap.alloc, bytes_of(change, sizeof change))};
}

static void propose_removal_and_write(uint8_t id)
{
    net_init(&n, 3, 1, 1);
    lead(NULL, 0);
    const struct raft_entry entries[] = {removal_of(id), {.type = RAFT_ENTRY_NORMAL}};
    assert_int_equal(raft_propose(r, entries, 2), 0);
    rcbuf_unref(entries[0].data);
    (void)drain();
}

static void the_leaving_voter_commits_only_its_removal(void **state)
{
    propose_removal_and_write(3);
    acknowledge(3, WRITE);
    assert_int_equal(commit(), REMOVAL);
    acknowledge(2, REMOVAL);
    assert_int_equal(commit(), REMOVAL);
    acknowledge(2, WRITE);
    assert_int_equal(commit(), WRITE);
    net_deinit(&n);
}

static void a_leader_that_removes_itself_needs_both_others(void **state)
{
    propose_removal_and_write(1);
    acknowledge(2, WRITE);
    assert_int_equal(commit(), REMOVAL);
    acknowledge(3, WRITE);
    assert_int_equal(commit(), WRITE);
    net_deinit(&n);
}

static void the_removal_of_a_dead_voter_or_a_learner_delays_nothing(void **state)
{
    for (uint8_t id = 3; id <= 4; id++) {
        propose_removal_and_write(id);
        acknowledge(2, WRITE);
        assert_int_equal(commit(), WRITE);
        net_deinit(&n);
    }
}

static void a_dropped_removal_limits_nothing(void **state)
{
    net_init(&n, 3, 1, 1);
    n.opts.uncommitted_bytes_max = 1;
    lead(NULL, 0);
    const struct raft_entry entries[] = {{.data = net_value(&n, 1)}, removal_of(3)};
    assert_int_equal(raft_propose(r, &entries[0], 1), 0);
    assert_int_equal(raft_propose(r, &entries[1], 1), E_AGAIN);
    rcbuf_unref(entries[0].data);
    rcbuf_unref(entries[1].data);
    (void)drain();
    const raft_index last = net_status(&n, 0).last;
    acknowledge(3, last);
    assert_int_equal(commit(), last);
    net_deinit(&n);
}

static void inherit_removal_and_write(void)
{
    net_init(&n, 3, 1, 1);
    const struct raft_entry entries[] = {
        {.term = 1, .index = 1}, removal_of(3), {.term = 1, .index = WRITE}};
    lead(entries, 3);
    rcbuf_unref(entries[1].data);
}

static void a_new_leader_commits_an_inherited_removal_and_stops_there(void **state)
{
    inherit_removal_and_write();
    acknowledge(3, WRITE);
    assert_int_equal(commit(), 0);
    acknowledge(3, NO_OP);
    assert_int_equal(commit(), REMOVAL);
    acknowledge(2, NO_OP);
    assert_int_equal(commit(), NO_OP);
    net_deinit(&n);
}

/* The former leader may have committed the write. */
static void a_new_leader_answers_no_read_at_the_removal(void **state)
{
    const struct raft_message beat = {
        .type = RAFT_MSG_HEARTBEAT_RESP, .from = 3, .context = {1}, .context_len = 8};
    inherit_removal_and_write();
    struct rcbuf *context = net_value(&n, 1);
    assert_int_equal(raft_read_index(r, context), 0);
    rcbuf_unref(context);
    acknowledge(3, NO_OP);
    assert_int_equal(receive(beat), 0);
    acknowledge(2, NO_OP);
    assert_int_equal(receive(beat), 1);
    net_deinit(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_leaving_voter_commits_only_its_removal),
        cmocka_unit_test(a_leader_that_removes_itself_needs_both_others),
        cmocka_unit_test(the_removal_of_a_dead_voter_or_a_learner_delays_nothing),
        cmocka_unit_test(a_dropped_removal_limits_nothing),
        cmocka_unit_test(a_new_leader_commits_an_inherited_removal_and_stops_there),
        cmocka_unit_test(a_new_leader_answers_no_read_at_the_removal),
    };
    return cmocka_run_group_tests_name("raft removal of a voter", tests, NULL, NULL);
}
