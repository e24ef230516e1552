/* Followers that lag, snapshots, versions and alarms in a cluster. */
#include "cluster.h"
#include "mvcc/replace.h"
#include "node/node_removal.h"

static struct peer *begin(uint64_t snapshot_count, uint64_t catchup_entries)
{
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        peers[i].w.snapshot_count = snapshot_count;
        peers[i].w.catchup_entries = catchup_entries;
    }
    return cluster_start();
}

static void rejoin(struct peer *lagging, struct peer *first)
{
    lagging->frozen = false;
    ticks(3);
    put_many(first, 1);
    assert_int_equal(mvcc_revision(lagging->w.mvcc), mvcc_revision(first->w.mvcc));
    assert_int_equal(member_get(&lagging->w, 0), first->w.acked[0]);
}

/* Proposes `count` requests of 512 KiB each. */
static void propose_large(struct peer *p, int count)
{
    static uint8_t key[512 * 1024];
    Etcdserverpb__DeleteRangeRequest del = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    del.key = (ProtobufCBinaryData){sizeof key, key};
    req.delete_range = &del;
    for (int i = 0; i < count; i++) {
        (void)propose(p, &req);
        settle();
    }
}

static raft_index last_written(const struct peer *p)
{
    size_t i = p->w.rec_count - 1;
    while (p->w.recs[i].kind != REC_ENTRY)
        i--;
    return p->w.recs[i].e.index;
}

static void a_follower_that_cannot_apply_stops_taking_entries(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *slow = other(first, 0);
    slow->apply_stuck = true;
    propose_large(first, 150);
    ticks(3);
    assert_in_range(last_written(first) - last_written(slow), 10, 25); /* at 64 MiB */
    slow->apply_stuck = false;
    rejoin(slow, first);
    assert_int_equal(last_written(slow), last_written(first));
    cluster_end();
}

static void a_torn_bootstrap_makes_no_cluster_of_one(void **state)
{
    struct errmsg em = {""};
    struct peer *torn = &peers[0];
    cluster_init();
    assert_int_equal(member_up(&torn->w, &em), 0);
    member_raft_outputs(&torn->w);
    member_wal_write(&torn->w);
    member_crash(&torn->w, 1); /* only the entry that adds this member is left */
    assert_int_equal(torn->w.rec_count, 1);
    put_many(cluster_start(), 1);
    assert_int_equal(membership_count(apply_members(node_apply_core(torn->w.apply))), CLUSTER_SIZE);
    assert_int_equal(mvcc_revision(torn->w.mvcc), 2);
    cluster_end();
}

static void a_joiner_that_has_only_the_entry_adding_itself_does_not_campaign(void **state)
{
    struct errmsg em = {""};
    struct raft_status st;
    struct peer *joiner = &peers[0];
    cluster_init();
    joiner->w.joins = true;
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        assert_int_equal(member_up(&peers[i].w, &em), 0);
    settle();
    assert_int_equal(peers[1].w.recs[0].kind, REC_ENTRY);
    struct raft_message first = {.type = RAFT_MSG_APP,
                                 .from = 2,
                                 .to = 1,
                                 .term = 2,
                                 .commit = 1,
                                 .entries = &peers[1].w.recs[0].e,
                                 .entry_count = 1};
    struct raft_message beat = {
        .type = RAFT_MSG_HEARTBEAT, .from = 2, .to = 1, .term = 2, .commit = 1};
    deliver(&peers[1], &first);
    deliver(&peers[1], &beat);
    joiner->cut = true;
    /* Neither when its leader falls silent, nor after a restart. */
    for (int life = 0; life < 2; life++) {
        ticks(3 * ELECTION_TICKS);
        raft_status(node_raft_core(joiner->w.raft), &st);
        assert_int_equal(st.last, 1);
        assert_int_equal(st.state, RAFT_FOLLOWER);
        assert_int_equal(st.hard_state.term, 2);
        member_crash(&joiner->w, 0);
        assert_int_equal(member_up(&joiner->w, &em), 0);
    }
    joiner->cut = false;
    ticks(3 * ELECTION_TICKS);
    assert_true(joiner->w.ready);
    cluster_end();
}

static void a_leader_that_is_left_alone_reads_what_the_removed_voter_has_answered(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *last = other(first, 1);
    struct member_world *w = &first->w;
    struct node_apply_output o;
    propose_removal(first, other(first, 0));
    settle();
    propose_removal(first, last);
    (void)member_put(w, 0);
    first->apply_stuck = true;
    settle();
    assert_true(mvcc_revision(last->w.mvcc) > mvcc_revision(w->mvcc));
    for (int i = 0; i < 20 && !atomic_load(&w->status.reads_alone); i++) {
        (void)node_apply_run(w->apply, w->now_ns, 1);
        while (node_apply_take(w->apply, &o) > 0)
            member_apply_output(w, &o);
        settle();
    }
    assert_true(atomic_load(&w->status.reads_alone));
    assert_int_equal(mvcc_revision(w->mvcc), mvcc_revision(last->w.mvcc));
    first->apply_stuck = false;
    cluster_end();
}

static void a_removed_member_with_the_longer_log_tells_of_its_removal(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *last = other(first, 1);
    propose_removal(first, other(first, 0));
    settle();
    other(first, 0)->frozen = true;
    propose_removal(first, first);
    peer_step(first);
    peer_step(last);
    member_raft_outputs(&last->w); /* its acknowledgement commits the removal */
    last->cut = true;
    (void)member_put(&first->w, 0);
    ticks(3 * ELECTION_TICKS);
    assert_true(last_written(first) > last_written(last));
    assert_true(atomic_load(&last->w.status.commit) < last_written(last));
    last->cut = false;
    ticks(6 * ELECTION_TICKS);
    assert_true(atomic_load(&last->w.status.leader));
    cluster_end();
}

/* With the commit but not the term, the member would acknowledge the committed entries to an
 * earlier leader that has different ones. */
static void a_commit_is_not_learned_from_a_message_that_raft_rejects(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *last = other(first, 1);
    struct raft_status st;
    propose_removal(first, other(first, 0));
    peer_step(first);
    raft_status(node_raft_core(last->w.raft), &st);
    const raft_index commit = st.hard_state.commit;
    assert_true(commit < st.last);
    struct raft_message refusal = {.type = RAFT_MSG_PRE_VOTE_RESP,
                                   .from = CLUSTER_SIZE + 1,
                                   .to = last->w.id,
                                   .term = st.hard_state.term + 1,
                                   .reject = true,
                                   .commit = st.last,
                                   .log_term = st.hard_state.term};
    assert_int_equal(node_raft_message(last->w.raft, &refusal), E_NOTFOUND);
    raft_status(node_raft_core(last->w.raft), &st);
    assert_int_equal(st.hard_state.commit, commit);
    refusal.from = other(first, 0)->w.id;
    assert_int_equal(node_raft_message(last->w.raft, &refusal), 0);
    raft_status(node_raft_core(last->w.raft), &st);
    assert_int_equal(st.hard_state.commit, refusal.commit);
    assert_int_equal(st.hard_state.term, refusal.term);
    cluster_end();
}

static void a_request_for_a_vote_tells_only_of_a_committed_change_of_members(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *last = other(first, 1);
    struct raft_status st;
    (void)member_put(&first->w, 0);
    propose_removal(first, first);
    peer_step(first);
    raft_status(node_raft_core(last->w.raft), &st);
    const struct raft_hard_state before = st.hard_state;
    struct raft_message ask = {.type = RAFT_MSG_PRE_VOTE,
                               .from = other(first, 0)->w.id,
                               .to = last->w.id,
                               .term = before.term + 2,
                               .commit = st.last - 1,
                               .reject_hint = before.term};
    assert_int_equal(node_raft_message(last->w.raft, &ask), 0);
    raft_status(node_raft_core(last->w.raft), &st);
    assert_true(raft_hard_state_eq(st.hard_state, before));
    ask.commit = st.last;
    assert_int_equal(node_raft_message(last->w.raft, &ask), 0);
    raft_status(node_raft_core(last->w.raft), &st);
    assert_int_equal(st.hard_state.commit, ask.commit);
    assert_int_equal(st.hard_state.term, before.term + 1); /* the asker's */
    cluster_end();
}

static void a_late_heartbeat_of_the_removed_leader_does_not_delay_the_election(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct raft_message beat = {.type = RAFT_MSG_HEARTBEAT,
                                .from = first->w.id,
                                .term = atomic_load(&first->w.status.term)};
    propose_removal(first, first);
    settle();
    for (size_t i = 0; i < 2; i++) {
        beat.to = other(first, i)->w.id;
        deliver(first, &beat);
    }
    first->frozen = true;
    ticks(3);
    assert_non_null(leader());
    cluster_end();
}

static void a_removed_member_runs_until_a_peer_refuses_it(void **state)
{
    const int64_t second = 1000000000;
    assert_false(node_removal_ends(second / 2 - 1, true, second));
    assert_true(node_removal_ends(second / 2, true, second));
    assert_false(node_removal_ends(30 * second - 1, false, second));
    assert_true(node_removal_ends(30 * second, false, second));
}

static void entries_that_left_memory_are_read_from_the_wal(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *lagging = other(first, 0);
    lagging->frozen = true;
    put_many(first, 1);
    propose_large(first, 40);
    lagging->frozen = false;
    ticks(3);
    assert_int_equal(mvcc_revision(lagging->w.mvcc), 2);
    assert_true(first->loads > 0);
    assert_int_equal(first->snapshots_sent, 0);
    cluster_end();
}

static void within_the_catch_up_entries_no_snapshot_is_sent(void **state)
{
    struct peer *first = begin(20, 50);
    other(first, 0)->frozen = true;
    put_many(first, 45);
    rejoin(other(first, 0), first);
    assert_int_equal(first->snapshots_sent, 0);
    cluster_end();
}

static void below_them_a_snapshot_is_installed_beside_a_reader(void **state)
{
    struct peer *first = begin(20, 5);
    struct peer *lagging = other(first, 0);
    struct mvcc_view view;
    struct mvcc_row row;
    put_many(first, 1);
    assert_int_equal(mvcc_view_open(lagging->w.mvcc, 0, &view), 0);
    lagging->frozen = true;
    put_many(first, 45);
    rejoin(lagging, first);
    assert_int_equal(lagging->installs, 1);
    assert_int_equal(mvcc_revision(lagging->replaced), 48); /* the first handle forwards */
    assert_int_equal(mvcc_view_get(&view, bytes_str("a"), &row), 0);
    assert_int_equal(row.mod, 2);
    assert_false(mvcc_unused(lagging->replaced));
    mvcc_view_close(&view);
    assert_true(mvcc_unused(lagging->replaced));
    mvcc_release(lagging->replaced);
    assert_int_equal(mvcc_view_open(lagging->replaced, 0, &view), 0);
    assert_int_equal(view.rev, 48);
    mvcc_view_close(&view);
    cluster_end();
}

static void an_install_cancels_a_defragmentation_and_waits_for_its_end(void **state)
{
    struct peer *first = begin(20, 5);
    struct peer *lagging = other(first, 0);
    struct member_world *w = &lagging->w;
    struct member_client *running = member_maintain(w, node_apply_defragment);
    struct member_client *queued = member_maintain(w, node_apply_defragment);
    settle();
    lagging->frozen = true;
    put_many(first, 45);
    lagging->frozen = false;
    ticks(3);
    assert_int_equal(w->defragment_cancels, 1);
    assert_int_equal(lagging->installs, 0);
    member_defragmented(w, E_CANCELED);
    settle();
    assert_int_equal(running->error, E_CANCELED);
    assert_int_equal(lagging->installs, 1);
    assert_ptr_equal(w->defragmenting, &queued->waiter);
    member_defragmented(w, 0);
    rejoin(lagging, first);
    assert_int_equal(w->defragment_cancels, 1);
    cluster_end();
}

static void an_installed_snapshot_is_passed_on_instead_of_older_entries(void **state)
{
    struct peer *first = begin(20, 5);
    struct peer *lagging = other(first, 0);
    struct raft_status st;
    lagging->frozen = true;
    put_many(first, 45);
    raft_index index = atomic_load(&first->w.status.applied);
    rejoin(lagging, first);
    raft_status(node_raft_core(lagging->w.raft), &st);
    assert_int_equal(st.floor, index);
    cluster_end();
}

static void a_snapshots_database_must_not_be_older_than_its_message(void **state)
{
    struct peer *first = begin(20, 5);
    struct errmsg em = {""};
    struct raft_snapshot_meta meta = {.index = 10, .term = 2};
    struct apply_start store = {.consistent_index = 9,
                                .consistent_term = 2,
                                .members = apply_members(node_apply_core(first->w.apply))};
    assert_int_equal(node_snapshot_check(&meta, 3, &store, &em), E_CORRUPT);
    store.consistent_index = 14;
    store.consistent_term = 4; /* above the sender's */
    assert_int_equal(node_snapshot_check(&meta, 3, &store, &em), E_CORRUPT);
    store.consistent_term = 3;
    assert_int_equal(node_snapshot_check(&meta, 3, &store, &em), 0);
    assert_int_equal(meta.index, 14);
    assert_int_equal(meta.term, 3);
    assert_int_equal(meta.conf.voter_count, CLUSTER_SIZE);
    cluster_end();
}

/* Returns how many entries a follower has taken of `count`, sent one by one from the last. */
static raft_index taken_in_reverse(size_t count, size_t entry_bytes, int ticks_before_first)
{
    struct peer *first = begin(10000, 5000);
    struct peer *follower = other(first, 0);
    struct raft_status before;
    struct raft_status after;
    struct rcbuf *data = rcbuf_new(&follower->w.heap.alloc, entry_bytes);
    raft_status(node_raft_core(follower->w.raft), &before);
    for (size_t i = count; i > 0; i--) {
        struct raft_entry e = {before.hard_state.term, before.last + i, RAFT_ENTRY_NORMAL, data};
        const struct raft_message m = {.type = RAFT_MSG_APP,
                                       .from = first->w.id,
                                       .to = follower->w.id,
                                       .term = e.term,
                                       .log_term = e.term,
                                       .index = e.index - 1,
                                       .entries = &e,
                                       .entry_count = 1};
        if (i == 1) ticks(ticks_before_first);
        assert_int_equal(node_raft_message(follower->w.raft, &m), 0);
    }
    raft_status(node_raft_core(follower->w.raft), &after);
    rcbuf_unref(data);
    cluster_end();
    return after.last - before.last;
}

static void appends_in_reverse_order_are_taken_within_bounds(void **state)
{
    assert_int_equal(taken_in_reverse(20, 10, 0), 20);
    assert_int_equal(taken_in_reverse(600, 10, 0), 513);
    assert_int_equal(taken_in_reverse(100, 1 << 20, 0), 64);
    assert_int_equal(taken_in_reverse(20, 10, 10 * ELECTION_TICKS), 1);
}

static void a_member_that_has_lost_entries_stops(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *follower = other(first, 0);
    const struct raft_message heartbeat = {.type = RAFT_MSG_HEARTBEAT,
                                           .from = first->w.id,
                                           .to = follower->w.id,
                                           .term = atomic_load(&first->w.status.term),
                                           .commit = 1000};
    struct node_raft_output o;
    assert_int_equal(node_raft_message(follower->w.raft, &heartbeat), E_INVAL);
    assert_int_equal(node_raft_take(follower->w.raft, &o), 1);
    assert_int_equal(o.kind, NODE_RAFT_FATAL);
    assert_non_null(strstr(o.u.fatal->text, "member remove"));
    cluster_end();
}

static etcd_version cluster_version(const struct peer *p)
{
    return etcd_version_parse(membership_version(apply_members(node_apply_core(p->w.apply))));
}

static void the_cluster_version_rises_to_the_lowest_server_version(void **state)
{
    cluster_init();
    peers[0].frozen = true;
    peers[0].version = ETCD_VERSION(3, 6);
    struct peer *first = cluster_start();
    assert_int_equal(cluster_version(first), ETCD_VERSION(3, 0));
    assert_int_equal(first->storage_version, 0);
    peers[0].frozen = false;
    ticks(45);
    assert_int_equal(cluster_version(first), ETCD_VERSION(3, 6));
    assert_int_equal(first->storage_version, ETCD_VERSION(3, 6));
    peers[0].version = ETCD_VERSION(3, 7);
    ticks(45);
    assert_int_equal(cluster_version(&peers[0]), ETCD_VERSION(3, 7));
    assert_int_equal(first->storage_version, ETCD_VERSION(3, 7));
    cluster_end();
}

static bool lose_all_after_their_versions(struct member_world *w, struct node_apply_output *o)
{
    const bool rc = cluster_apply_hook(w, o);
    for (size_t i = 0; i < CLUSTER_SIZE && o->kind == NODE_APPLY_ASK_VERSIONS; i++) {
        peers[i].disk_stuck = peers[i].version != 0; /* until the second question */
        peers[i].version = 0;
    }
    return rc;
}

static void the_fallback_does_not_follow_the_first_version(void **state)
{
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].w.apply_hook = lose_all_after_their_versions;
    struct peer *first = cluster_start();
    ticks(45);
    assert_int_equal(cluster_version(first), ETCD_VERSION(3, 7));
    cluster_end();
}

static bool has_snapshot_record(const struct peer *p)
{
    bool found = false;
    for (size_t i = 0; i < p->w.rec_count; i++)
        found |= p->w.recs[i].kind == REC_SNAPSHOT;
    return found;
}

static void a_downgrade_lowers_the_version_after_a_snapshot(void **state)
{
    struct peer *first = begin(10000, 5000);
    char target[] = "3.6.0";
    Membershippb__DowngradeInfoSetRequest set = MEMBERSHIPPB__DOWNGRADE_INFO_SET_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    set.enabled = true;
    set.ver = target;
    req.downgrade_info_set = &set;
    assert_false(has_snapshot_record(first));
    (void)propose(first, &req);
    ticks(39);
    assert_int_equal(cluster_version(first), ETCD_VERSION(3, 7));
    ticks(4);
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        assert_int_equal(cluster_version(&peers[i]), ETCD_VERSION(3, 6));
        assert_int_equal(peers[i].storage_version, ETCD_VERSION(3, 6));
        assert_true(has_snapshot_record(&peers[i]));
    }
    ticks(90); /* and it does not rise again */
    assert_int_equal(cluster_version(first), ETCD_VERSION(3, 6));
    cluster_end();
}

static void raise_alarm(struct peer *p, uint64_t member_id)
{
    struct member_client *c = client_free(&p->w);
    const struct pb_alarm alarm = {.member_id = member_id, .type = ALARM_NOSPACE};
    c->maintenance = true;
    (void)member_propose(&p->w, c, node_alarm_entry(&p->w.heap.alloc, alarm, c->waiter.request_id));
    settle();
}

static void remove_member(struct peer *p, raft_id id)
{
    struct member_client *c = client_free(&p->w);
    const struct pb_conf_change cc = {c->waiter.request_id, PB_REMOVE_NODE, id, BYTES_EMPTY};
    struct rcbuf *data = rcbuf_new(&p->w.heap.alloc, pb_conf_change_size(&cc));
    const struct node_request req = {NODE_REQUEST_CONF_CHANGE, data, &c->waiter, 0};
    c->maintenance = true;
    (void)pb_conf_change_write(&cc, data->data);
    assert_int_equal(node_raft_propose(p->w.raft, &req), 0);
    rcbuf_unref(data);
    settle();
}

static void the_leader_clears_only_the_alarms_of_removed_members(void **state)
{
    struct peer *first = begin(10000, 5000);
    raft_id removed = other(first, 0)->w.id;
    raise_alarm(first, 0);
    raise_alarm(first, 99); /* never a member */
    raise_alarm(first, removed);
    remove_member(first, removed);
    ticks(2);
    const struct alarms *alarms = apply_alarms(node_apply_core(other(first, 1)->w.apply));
    assert_int_equal(alarm_count(alarms), 2);
    assert_false(alarm_find(alarms, (struct pb_alarm){removed, ALARM_NOSPACE}));
    cluster_end();
}

static void the_commit_of_a_change_is_synced_before_it_takes_effect(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *follower = other(first, 0);
    raft_index synced_commit = 0;
    remove_member(first, other(first, 1)->w.id);
    assert_int_equal(raft_conf(node_raft_core(follower->w.raft))->voter_count, 2);
    for (size_t i = 0; i < follower->w.rec_synced; i++) {
        if (follower->w.recs[i].kind == REC_STATE) synced_commit = follower->w.recs[i].hs.commit;
    }
    assert_int_equal(synced_commit, atomic_load(&follower->w.status.applied));
    cluster_end();
}

static void an_entry_costs_each_member_one_write_and_one_acknowledgement(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *follower = other(first, 0);
    uint64_t first_writes = first->w.written_seq;
    uint64_t follower_writes = follower->w.written_seq;
    follower->acks_sent = 0;
    put_many(first, 10);
    assert_int_equal(mvcc_revision(follower->w.mvcc), mvcc_revision(first->w.mvcc));
    assert_int_equal(first->w.written_seq - first_writes, 10);
    assert_int_equal(follower->w.written_seq - follower_writes, 10);
    assert_int_equal(follower->acks_sent, 10);
    cluster_end();
}

static void a_lost_acknowledgement_is_repeated_after_a_heartbeat(void **state)
{
    struct peer *first = begin(10000, 5000);
    struct peer *follower = other(first, 0);
    struct raft_progress_status progress;
    follower->disk_stuck = true;
    put_many(first, 1);
    follower->disk_stuck = false;
    follower->cut = true;
    settle();
    follower->cut = false;
    assert_int_equal(raft_progress(node_raft_core(first->w.raft), follower->w.id, &progress), 0);
    assert_int_equal(progress.match, last_written(first) - 1);
    ticks(1);
    assert_int_equal(raft_progress(node_raft_core(first->w.raft), follower->w.id, &progress), 0);
    assert_int_equal(progress.match, last_written(first));
    cluster_end();
}

static bool lose_messages(struct member_world *w, struct node_raft_output *o)
{
    struct peer *p = (struct peer *)w;
    p->cut = true;
    bool taken = cluster_raft_hook(w, o);
    p->cut = false;
    return taken;
}

static void a_follower_whose_responses_are_lost_gets_one_window(void **state)
{
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].w.appends_max = 4;
    struct peer *first = cluster_start();
    struct peer *mute = other(first, 0);
    const raft_index before = last_written(mute);
    mute->w.raft_hook = lose_messages;
    put_many(first, 10);
    assert_int_equal(last_written(mute), before + 4);
    cluster_end();
}

static void a_stop_writes_the_last_commit_index(void **state)
{
    static struct raft_entry log[MEMBER_RECS_MAX + 1];
    struct node_disk_state disk = {.snapshot_index = 0};
    struct peer *first = begin(10000, 5000);
    put_many(first, 1);
    assert_int_equal(node_raft_stop(first->w.raft), 0);
    settle();
    (void)member_read_log(&first->w, &disk, log);
    assert_int_equal(disk.hard_state.commit, last_written(first));
    cluster_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_follower_that_cannot_apply_stops_taking_entries),
        cmocka_unit_test(a_torn_bootstrap_makes_no_cluster_of_one),
        cmocka_unit_test(a_joiner_that_has_only_the_entry_adding_itself_does_not_campaign),
        cmocka_unit_test(a_leader_that_is_left_alone_reads_what_the_removed_voter_has_answered),
        cmocka_unit_test(a_removed_member_with_the_longer_log_tells_of_its_removal),
        cmocka_unit_test(a_commit_is_not_learned_from_a_message_that_raft_rejects),
        cmocka_unit_test(a_request_for_a_vote_tells_only_of_a_committed_change_of_members),
        cmocka_unit_test(a_late_heartbeat_of_the_removed_leader_does_not_delay_the_election),
        cmocka_unit_test(a_removed_member_runs_until_a_peer_refuses_it),
        cmocka_unit_test(entries_that_left_memory_are_read_from_the_wal),
        cmocka_unit_test(within_the_catch_up_entries_no_snapshot_is_sent),
        cmocka_unit_test(below_them_a_snapshot_is_installed_beside_a_reader),
        cmocka_unit_test(an_install_cancels_a_defragmentation_and_waits_for_its_end),
        cmocka_unit_test(an_installed_snapshot_is_passed_on_instead_of_older_entries),
        cmocka_unit_test(a_snapshots_database_must_not_be_older_than_its_message),
        cmocka_unit_test(appends_in_reverse_order_are_taken_within_bounds),
        cmocka_unit_test(a_member_that_has_lost_entries_stops),
        cmocka_unit_test(the_fallback_does_not_follow_the_first_version),
        cmocka_unit_test(the_cluster_version_rises_to_the_lowest_server_version),
        cmocka_unit_test(a_downgrade_lowers_the_version_after_a_snapshot),
        cmocka_unit_test(the_leader_clears_only_the_alarms_of_removed_members),
        cmocka_unit_test(the_commit_of_a_change_is_synced_before_it_takes_effect),
        cmocka_unit_test(an_entry_costs_each_member_one_write_and_one_acknowledgement),
        cmocka_unit_test(a_lost_acknowledgement_is_repeated_after_a_heartbeat),
        cmocka_unit_test(a_follower_whose_responses_are_lost_gets_one_window),
        cmocka_unit_test(a_stop_writes_the_last_commit_index),
    };
    return cmocka_run_group_tests_name("node replication", tests, NULL, NULL);
}
