/* One member is given inputs that the network of net.h seldom or never makes. transcript.txt has
 * each input, and after it the whole response: the result, the log lines, the obligations, and
 * what has changed. */
#include "scene.h"

static void elections(void)
{
    begin("an election with pre-votes", (struct raft_opts){.pre_vote = true, .check_quorum = true});
    TELL(raft_skip_ticks(r, 1));
    TELL(raft_skip_ticks(r, 9));
    TELL(raft_set_election_timeout(r, 3));
    DO(ticks(1));
    MSG(PRE_VOTE_RESP, .from = 2, .term = 2, .reject = true);
    MSG(PRE_VOTE_RESP, .from = 3, .term = 3);
    DO(put("a"));
    MSG(TIMEOUT_NOW, .from = 2, .term = 3);
    MSG(VOTE_RESP, .from = 3, .term = 3);
    DO(raft_campaign(r));
    MSG(VOTE, .from = 2, .term = 4, .log_term = 3, .index = 3);
    MSG(HEARTBEAT, .from = 2, .term = 2);
    MSG(APP_RESP, .from = 2, .term = 2);
    DO(ticks(3));
    MSG(VOTE, .from = 2, .term = 4, .log_term = 2, .index = 2);
    MSG(VOTE, .from = 3, .term = 4, .log_term = 3, .index = 3);
    MSG(PRE_VOTE, .from = 2, .term = 3, .log_term = 3, .index = 3);
    MSG(STORAGE_APPLY, .from = 2, .term = 4);
    MSG(HUP, .from = 2, .term = 4);
    MSG(BEAT, .from = 2, .term = 4);
    MSG(UNREACHABLE, .from = 2, .term = 4);
    MSG(SNAP_STATUS, .from = 2, .term = 4);
    MSG(CHECK_QUORUM, .from = 2, .term = 4);
    MSG(FORGET_LEADER, .from = 2, .term = 4);
}

static void following(void)
{
    begin("a follower", (struct raft_opts){0});
    DO(put("a"));
    DO(raft_read_index(r, blob));
    DO(raft_transfer_leader(r, 3));
    MSG(APP, .from = 2, .term = 3, .log_term = 3, .index = 2);
    MSG(APP, .from = 2, .term = 3, .log_term = 1, .index = 1, .entries = entry(3, 2),
        .entry_count = 1);
    MSG(HEARTBEAT, .from = 2, .term = 3, .commit = 3);
    DO(raft_propose_marked(r, entry(0, 0), 1));
    DO(put("a"));
    DO(raft_transfer_leader(r, 3));
    TELL(raft_learn_commit(r, 2, 3, 3));
    DO(raft_forget_leader(r));
    DO(raft_forget_leader(r));
    MSG(TIMEOUT_NOW, .from = 2, .term = 3);
    begin("with a lease, and without forwarding",
          (struct raft_opts){.check_quorum = true,
                             .lease_based_reads = true,
                             .disable_proposal_forwarding = true});
    MSG(HEARTBEAT, .from = 2, .term = 2);
    DO(put("a"));
    DO(raft_forget_leader(r));
    DO(ticks(1));
    MSG(PRE_VOTE, .from = 3, .term = 3, .log_term = 2, .index = 2);
    MSG(APP, .from = 3, .term = 3, .log_term = 3, .index = 9);
}

static void slow_disk(void)
{
    begin("entries are replaced before they are written", (struct raft_opts){0});
    disk_waits = true;
    MSG(APP, .from = 2, .term = 2, .log_term = 2, .index = 2, .entries = entry(2, 3),
        .entry_count = 1);
    MSG(APP, .from = 2, .term = 2, .log_term = 2, .index = 3, .entries = entry(2, 4),
        .entry_count = 1);
    MSG(APP, .from = 3, .term = 3, .log_term = 2, .index = 3, .entries = entry(3, 4),
        .entry_count = 1);
    TELL(disk_waits = false);
}

static void received_snapshots(void)
{
    begin("snapshots arrive", (struct raft_opts){0});
    MSG(SNAP, .from = 2, .term = 2, .snapshot = snapshot(1, 1, 1));
    MSG(SNAP, .from = 2, .term = 2, .snapshot = snapshot(2, 2, 1));
    MSG(SNAP, .from = 2, .term = 2, .snapshot = snapshot(2, 9, 5));
    struct raft_snapshot twice = *snapshot(2, 9, 1);
    twice.meta.conf.voters[2] = 2;
    MSG(SNAP, .from = 2, .term = 2, .snapshot = &twice);
    assert_int_equal(
        step(&(struct raft_message){RAFT_MSG_SNAP, 1, 2, 2, .snapshot = snapshot(2, 10, 1)}), 0);
    MSG(SNAP, .from = 2, .term = 2, .snapshot = snapshot(2, 11, 1));
    DO(raft_replace_conf(r, &(struct raft_conf_state){.learners = {1}, .learner_count = 1}, &em));
    DO(raft_campaign(r));
    DO(raft_replace_conf(r, &snapshot(0, 0, 5)->meta.conf, &em));
    DO(raft_campaign(r));
}

static void catching_up(void)
{
    lead("a follower lags", (struct raft_opts){0});
    MSG(VOTE_RESP, .from = 3, .term = 3);
    MSG(APP_RESP, .from = 3, .term = 3, .index = 9);
    TELL(raft_report_unreachable(r, 2));
    TELL(raft_report_unreachable(r, 9));
    TELL(raft_evict(r, 2));
    MSG(APP_RESP, .from = 3, .term = 3, .index = 2, .reject = true);
    DO(raft_loaded(r, &last_load, E_IO, NULL, 0));
    TELL(raft_compact(r, 2));
    DO(raft_set_snapshot(r, 3, raft_conf(r), blob));
    MSG(HEARTBEAT_RESP, .from = 3, .term = 3);
    TELL(raft_report_snapshot(r, 3, false));
    MSG(HEARTBEAT_RESP, .from = 3, .term = 3);
    MSG(APP_RESP, .from = 3, .term = 3, .index = 1);
    MSG(APP_RESP, .from = 3, .term = 3, .index = 2);
    TELL(raft_report_snapshot(r, 3, true));
    MSG(APP_RESP, .from = 4, .term = 3, .index = 2, .reject = true);
    TELL(raft_report_snapshot(r, 4, true));

    const struct raft_entry two_terms[] = {{.term = 1, .index = 1}, {.term = 2, .index = 2}};
    lead("a loaded slice begins in an older term", (struct raft_opts){0});
    TELL(raft_evict(r, 2));
    MSG(APP_RESP, .from = 3, .term = 3, .index = 2, .reject = true, .reject_hint = 1);
    DO(loaded(two_terms, 2));
}

static void transfers(void)
{
    lead("leadership is transferred", (struct raft_opts){.uncommitted_bytes_max = 2});
    DO(raft_transfer_leader(r, 4));
    DO(raft_transfer_leader(r, 9));
    DO(raft_transfer_leader(r, 1));
    DO(raft_transfer_leader(r, 2));
    DO(raft_transfer_leader(r, 2));
    DO(put("a"));
    DO(raft_transfer_leader(r, 3));
    MSG(APP_RESP, .from = 3, .term = 3, .index = 3);
    DO(ticks(2));
    DO(ticks(1));
    DO(put("ab"));
    DO(put("c"));
    DO(raft_transfer_leader(r, 2));
    DO(raft_transfer_leader(r, 1));
    DO(raft_step_down(r, 2));
}

/* The entries remove member 1; and add voter 5 while they make voter 3 a learner. */
#define REMOVAL BYTES("\x08\x07\x10\x01\x18\x01\x22\x01x")
#define JOINT   BYTES("\x12\x04\x08\x00\x10\x05\x12\x04\x08\x03\x10\x03")

static void changes(void)
{
    lead("a joint configuration ends by itself", (struct raft_opts){0});
    DO(propose(RAFT_ENTRY_CONF_CHANGE_V2, BYTES_EMPTY));
    DO(propose(RAFT_ENTRY_CONF_CHANGE_V2, JOINT));
    DO(propose(RAFT_ENTRY_CONF_CHANGE_V2, JOINT));
    MSG(APP_RESP, .from = 2, .term = 3, .index = 6);
    MSG(APP_RESP, .from = 2, .term = 3, .index = 7);
    lead("a joint configuration that is left explicitly", (struct raft_opts){0});
    DO(propose(RAFT_ENTRY_CONF_CHANGE_V2, BYTES("\x08\x02\x12\x04\x08\x00\x10\x04")));
    MSG(APP_RESP, .from = 2, .term = 3, .index = 4);
    DO(propose(RAFT_ENTRY_CONF_CHANGE, REMOVAL));

    lead("the leader is removed", (struct raft_opts){.step_down_on_removal = true});
    DO(propose(RAFT_ENTRY_CONF_CHANGE, REMOVAL));
    apply_waits = true;
    MSG(APP_RESP, .from = 2, .term = 3, .index = 4);
    TELL(apply(raft_entries(r, 4, 5)));
    lead("a change is not applied yet", (struct raft_opts){0});
    DO(propose(RAFT_ENTRY_CONF_CHANGE, REMOVAL));
    apply_waits = true;
    MSG(APP, .from = 2, .term = 4, .log_term = 3, .index = 4, .commit = 4);
    DO(raft_campaign(r));
}

/* Responses to the leader of term 3, and a proposal of a ConfChange. */
#define ACK(id, at) MSG(APP_RESP, .from = id, .term = 3, .index = at)
#define REJECT(id, at, hint)                                                                       \
    MSG(APP_RESP, .from = id, .term = 3, .index = at, .reject = true, .reject_hint = hint)
#define ECHO(id, token)                                                                            \
    MSG(HEARTBEAT_RESP, .from = id, .term = 3, .context_len = 8, .context = {token})
#define CHANGE(literal) DO(propose(RAFT_ENTRY_CONF_CHANGE, BYTES(literal)))

static void votes(void)
{
    begin("a campaign is lost", (struct raft_opts){.pre_vote = true});
    MSG(HEARTBEAT, .from = 2, .term = 2);
    MSG(VOTE, .from = 3, .term = 2, .log_term = 2, .index = 2);
    MSG(PRE_VOTE, .from = 3, .term = 2, .log_term = 2, .index = 2);
    MSG(PRE_VOTE, .from = 3, .term = 3, .log_term = 2, .index = 2);
    MSG(APP, .from = 3, .term = 1);
    DO(raft_campaign(r));
    DO(raft_read_index(r, blob));
    MSG(VOTE_RESP, .from = 2, .term = 2);
    MSG(PRE_VOTE_RESP, .from = 2, .term = 2, .reject = true);
    MSG(PRE_VOTE_RESP, .from = 2, .term = 3);
    MSG(PRE_VOTE_RESP, .from = 3, .term = 2, .reject = true);
    DO(raft_campaign(r));
    MSG(PRE_VOTE_RESP, .from = 3, .term = 5, .reject = true);
    MSG(TIMEOUT_NOW, .from = 2, .term = 5);
    DO(raft_read_index(r, blob));
    MSG(SNAP, .from = 3, .term = 7, .snapshot = snapshot(1, 1, 1));

    begin("with upstream's votes", (struct raft_opts){.upstream_votes = true});
    MSG(VOTE, .from = 3, .term = 1);
    MSG(HEARTBEAT, .from = 3, .term = 1);
    DO(raft_campaign(r));
    MSG(VOTE_RESP, .from = 2, .term = 3);
    ACK(2, 0);
}

static void reads(void)
{
    begin("reads at a leader", (struct raft_opts){0});
    DO(raft_campaign(r));
    MSG(VOTE_RESP, .from = 2, .term = 3);
    DO(raft_read_index(r, blob));
    MSG(READ_INDEX, .from = 3, .entries = entry(0, 0), .entry_count = 1);
    ACK(2, 3);
    ECHO(4, 2);
    ECHO(2, 1);
    DO(ticks(2));
    ECHO(2, 9);
    ECHO(3, 9);
    DO(ticks(2));
    DO(raft_read_index(r, blob));
    DO(raft_step_down(r, 2));
    DO(raft_campaign(r));
    MSG(VOTE_RESP, .from = 2, .term = 4);
    DO(raft_read_index(r, blob));
    DO(raft_step_down(r, 2));
    DO(raft_campaign(r));
    MSG(VOTE_RESP, .from = 2, .term = 5);
    MSG(APP_RESP, .from = 2, .term = 5, .index = 5);
    DO(raft_read_index(r, blob));
    MSG(HEARTBEAT_RESP, .from = 3, .term = 5, .context_len = 8);

    lead("reads under a lease",
         (struct raft_opts){.check_quorum = true, .lease_based_reads = true});
    DO(raft_read_index(r, blob));
    MSG(READ_INDEX, .from = 3, .entries = entry(0, 0), .entry_count = 1);
    begin("reads at a follower", (struct raft_opts){0});
    MSG(HEARTBEAT, .from = 2, .term = 2, .context_len = 8, .context = {7});
    DO(raft_read_index(r, blob));
    MSG(READ_INDEX_RESP, .from = 2, .term = 2, .index = 7, .entries = entry(0, 0),
        .entry_count = 1);
    MSG(PROP, .from = 3, .entries = entry(0, 0), .entry_count = 1);
}

static void windows(void)
{
    lead("a window of two appends", (struct raft_opts){.message_bytes_max = 14});
    for (int i = 0; i < 5; i++)
        DO(put("a"));
    MSG(HEARTBEAT_RESP, .from = 2, .term = 3);
    REJECT(2, 3, 0);
    ACK(2, 4);
    ACK(2, 4);
    REJECT(2, 7, 5);
    ACK(2, 4);
    ACK(2, 8);
    REJECT(3, 1, 0);
    MSG(APP_RESP, .from = 3, .term = 3, .index = 2, .reject = true, .reject_hint = 2,
        .log_term = 1);
    ACK(3, 3);
    ACK(3, 8);
    TELL(raft_report_unreachable(r, 3));
    REJECT(3, 5, 0);
    REJECT(3, 8, 0);
    MSG(HEARTBEAT_RESP, .from = 3, .term = 3);
    MSG(HEARTBEAT_RESP, .from = 2, .term = 3);
    ACK(3, 7);
    ACK(3, 8);

    lead("a window of one byte", (struct raft_opts){.inflight_bytes_max = 1});
    DO(raft_propose(r, &(struct raft_entry){0}, 1));
    ACK(2, 4);
    DO(put("a"));
    MSG(HEARTBEAT_RESP, .from = 2, .term = 3);
}

/* The leader has the entries 1 to 8 only in storage, and member 3 has asked for all of them. */
static void lead_with_storage(const char *scene, struct raft_opts opts)
{
    lead(scene, opts);
    const size_t before = said.len;
    for (int i = 0; i < 5; i++)
        DO(put("b"));
    ACK(2, 8);
    TELL(raft_evict(r, 8));
    said.len = before;
    REJECT(3, 2, 0);
}

/* Answers the last load with `count` entries of that leader's log. */
static int slice(raft_index first, size_t count)
{
    struct raft_entry entries[9];
    for (raft_index i = first; i < first + count; i++)
        entries[i - first] = (struct raft_entry){i < 3 ? i : 3, i, .data = i > 3 ? blob : NULL};
    return loaded(entries, count);
}

static void loads(void)
{
    lead_with_storage("slices fill a window", (struct raft_opts){.message_bytes_max = 14});
    MSG(HEARTBEAT_RESP, .from = 3, .term = 3);
    DO(slice(1, 8));
    DO(slice(1, 8));
    ACK(3, 3);
    DO(slice(4, 1));
    TELL(raft_compact(r, 4));
    DO(slice(5, 4));
    MSG(HEARTBEAT_RESP, .from = 3, .term = 3);
    ACK(3, 4);
    DO(raft_loaded(r, &last_load, E_NOMEM, NULL, 0));
    DO(slice(7, 2));
    MSG(HEARTBEAT_RESP, .from = 3, .term = 3);
    DO(slice(7, 2));
    ACK(3, 8);

    lead_with_storage("slices fill a window of bytes", (struct raft_opts){.inflight_bytes_max = 2});
    DO(slice(1, 1));
    ACK(3, 1);
    DO(slice(2, 2));
    ACK(3, 3);
    DO(slice(4, 1));
    DO(slice(5, 2));
    ACK(3, 4);
}

static void small_loads(void)
{
    lead_with_storage("a slice has one entry at least", (struct raft_opts){.message_bytes_max = 1});
    DO(slice(1, 2));
    lead_with_storage("a load is outdated before it is handed out", (struct raft_opts){0});
    DO(raft_loaded(r, &last_load, E_NOMEM, NULL, 0));
    assert_int_equal(
        step(&(struct raft_message){RAFT_MSG_HEARTBEAT_RESP, .to = 1, .from = 3, .term = 3}), 0);
    TELL(raft_compact(r, 2));
    ACK(3, 4);
    DO(slice(4, 5));
}

static void late_loads(void)
{
    lead_with_storage("a slice comes too late", (struct raft_opts){0});
    DO(raft_set_snapshot(r, 7, raft_conf(r), blob));
    DO(raft_set_snapshot(r, 8, raft_conf(r), blob));
    DO(raft_set_snapshot(r, 8, raft_conf(r), blob));
    ACK(3, 4);
    DO(slice(1, 8));
    TELL(raft_compact(r, 4));
    DO(slice(4, 5));
    REJECT(4, 2, 0);
    TELL(raft_report_snapshot(r, 4, true));

    lead_with_storage("a slice is not what was asked for", (struct raft_opts){0});
    const struct raft_entry BAD[][2] = {{{.term = 1, .index = 1}, {.term = 1, .index = 3}},
                                        {{.term = 2, .index = 1}, {.term = 1, .index = 2}},
                                        {{.term = 0, .index = 1}, {.term = 1, .index = 2}},
                                        {{.term = 1, .index = 2}, {.term = 1, .index = 2}}};
    for (size_t i = 0; i < 6; i++) {
        DO(i < 4 ? loaded(BAD[i], 2) : slice(1, 9 * (i - 4)));
        MSG(HEARTBEAT_RESP, .from = 3, .term = 3);
    }
    DO(raft_step_down(r, 2));
    DO(slice(1, 8));
}

static void late_writes(void)
{
    begin("writes are acknowledged twice, and too late",
          (struct raft_opts){.tell_repeated_acks = true});
    disk_waits = true;
    MSG(APP, .from = 2, .term = 2, .log_term = 2, .index = 2, .entries = entry(2, 3),
        .entry_count = 1);
    MSG(HEARTBEAT, .from = 2, .term = 2, .commit = 2);
    TELL(disk_waits = false);
    disk_waits = true;
    MSG(APP, .from = 2, .term = 2, .log_term = 2, .index = 3, .entries = entry(2, 4),
        .entry_count = 1);
    MSG(APP, .from = 3, .term = 3, .log_term = 2, .index = 3, .entries = entry(3, 4),
        .entry_count = 1);
    TELL(disk_waits = false);

    begin("what is being written is replaced in the same term", (struct raft_opts){0});
    disk_waits = true;
    MSG(APP, .from = 2, .term = 3, .log_term = 2, .index = 2, .entries = entry(2, 3),
        .entry_count = 1);
    MSG(APP, .from = 2, .term = 3, .log_term = 2, .index = 2, .entries = entry(3, 3),
        .entry_count = 1);
    TELL(disk_waits = false);
    disk_waits = true;
    MSG(APP, .from = 2, .term = 3, .log_term = 3, .index = 3, .entries = entry(3, 4),
        .entry_count = 1);
    MSG(SNAP, .from = 2, .term = 3, .snapshot = snapshot(2, 4, 1));
    TELL(disk_waits = false);

    begin("a snapshot is written in an earlier term", (struct raft_opts){0});
    disk_waits = true;
    MSG(SNAP, .from = 2, .term = 2, .snapshot = snapshot(2, 9, 1));
    MSG(SNAP, .from = 2, .term = 2, .snapshot = snapshot(2, 10, 1));
    DO(raft_campaign(r));
    MSG(APP, .from = 3, .term = 3, .log_term = 2, .index = 10, .commit = 11,
        .entries = entry(3, 11), .entry_count = 1);
    TELL(disk_waits = false);
}

static void applying(void)
{
    lead("bytes that are being applied",
         (struct raft_opts){.applying_bytes_max = 14, .uncommitted_bytes_max = 5});
    apply_waits = true;
    for (int i = 0; i < 6; i++)
        DO(put("a"));
    ACK(2, 8);
    DO(raft_applied(r, 3));
    DO(raft_applied(r, 4));
    DO(put("aa"));
    DO(raft_applied(r, 6));
    DO(put("aaa"));
    DO(put("a"));

    begin("entries are applied before they are written",
          (struct raft_opts){.apply_unstable = true});
    disk_waits = true;
    MSG(APP, .from = 2, .term = 2, .log_term = 2, .index = 2, .commit = 9, .entries = entry(2, 3),
        .entry_count = 1);
}

static void leaving(void)
{
    lead("the target of a transfer is removed", (struct raft_opts){0});
    CHANGE("\x10\x01\x18\x03");
    MSG(HEARTBEAT_RESP, .from = 4, .term = 3);
    DO(raft_transfer_leader(r, 3));
    ACK(2, 4);
    MSG(APP_RESP, .from = 3, .term = 3, .index = 4);
    CHANGE("\x10\x01\x18\x01");
    ACK(2, 5);
    DO(put("a"));

    lead("the leader becomes a learner", (struct raft_opts){.step_down_on_removal = true});
    CHANGE("\x10\x03\x18\x01");
    ACK(2, 4);
    DO(ticks(9));

    lead("a smaller quorum commits more",
         (struct raft_opts){.upstream_votes = true, .inflight_count_max = 9});
    ACK(4, 3);
    CHANGE("\x10\x01\x18\x03");
    ACK(2, 4);
    CHANGE("\x10\x01\x18\x02");
    DO(put("a"));
    ACK(2, 5);
    CHANGE("\x10\x01\x18\x01");
}

static void refused_changes(void)
{
    lead("a transfer holds a joint configuration up", (struct raft_opts){0});
    CHANGE("\x10");
    DO(propose(RAFT_ENTRY_CONF_CHANGE_V2, JOINT));
    DO(raft_transfer_leader(r, 2));
    ACK(2, 5);
    lead("changes are not checked", (struct raft_opts){.disable_conf_change_checks = true});
    DO(propose(RAFT_ENTRY_CONF_CHANGE_V2, BYTES_EMPTY));
    ACK(2, 4);
}

static void appends(void)
{
    struct raft_entry two[] = {{.term = 2, .index = 2}, {.term = 2, .index = 3}};
    begin("appends overlap the log", (struct raft_opts){.applying_bytes_max = 8});
    MSG(APP, .from = 2, .term = 2, .log_term = 1, .index = 1, .entries = two, .entry_count = 2);
    MSG(APP, .from = 2, .term = 2, .log_term = 1, .index = 1, .entries = two, .entry_count = 2,
        .commit = 2);
    MSG(APP, .from = 2, .term = 2, .log_term = 1, .index = 1);
    MSG(APP, .from = 2, .term = 2, .log_term = 1, .index = 2);
    MSG(SNAP, .from = 2, .term = 2, .snapshot = snapshot(2, 9, 1));
    two[0].index = 10;
    two[1].index = 11;
    MSG(APP, .from = 2, .term = 2, .log_term = 2, .index = 9, .entries = two, .entry_count = 2);
    MSG(APP, .from = 2, .term = 2, .log_term = 1, .index = 11);
    MSG(HEARTBEAT, .from = 2, .term = 2, .commit = 11);
}

static void batches(void)
{
    lead("two entries at once",
         (struct raft_opts){.uncommitted_bytes_max = 2, .inflight_bytes_max = 2});
    struct raft_entry two[] = {{.data = blob}, {.data = blob}};
    DO(raft_propose(r, two, 2));
    DO(put("a"));
    two[0] = (struct raft_entry){0};
    two[1] = (struct raft_entry){.type = RAFT_ENTRY_CONF_CHANGE};
    DO(raft_propose(r, two, 2));

    lead("limits that no two entries fit",
         (struct raft_opts){.uncommitted_bytes_max = 1, .applying_bytes_max = 10});
    apply_waits = true;
    DO(put("a"));
    DO(put("a"));
    DO(raft_propose(r, two, 1));
    ACK(2, 5);
    DO(raft_applied(r, 4));
    DO(put("a"));
}

static void later_members(void)
{
    begin("the member is not the first", (struct raft_opts){.id = 3, .pre_vote = true});
    DO(raft_campaign(r));
    MSG(PRE_VOTE_RESP, .from = 1, .term = 2, .reject = true);
    DO(raft_campaign(r));
    MSG(PRE_VOTE_RESP, .from = 1, .term = 3);
    MSG(VOTE_RESP, .from = 1, .term = 3);
    ACK(1, 3);
    DO(put("a"));
    TELL(raft_learn_commit(r, 4, 3, 3));
    DO(raft_step_down(r, 1));
    MSG(TIMEOUT_NOW, .from = 1, .term = 3);
    MSG(VOTE_RESP, .from = 2, .term = 4);
    MSG(APP_RESP, .from = 1, .term = 4, .index = 4, .reject = true, .reject_hint = 3,
        .log_term = 1);
    MSG(APP_RESP, .from = 2, .term = 4, .index = 4, .reject = true, .reject_hint = 3);
    TELL(raft_evict(r, 3));
    MSG(HEARTBEAT_RESP, .from = 1, .term = 4);
}

static void first_member_leaves(void)
{
    lead("the first member leaves and returns", (struct raft_opts){.id = 3});
    ACK(1, 3);
    CHANGE("\x10\x01\x18\x01");
    DO(put("a"));
    DO(raft_transfer_leader(r, 1));
    apply_waits = true;
    ACK(1, 4);
    ACK(1, 5);
    TELL(apply(raft_entries(r, 4, 5)));
    apply_waits = false;
    CHANGE("\x10\x00\x18\x01");
    ACK(2, 6);

    lead("an update of a voter holds nothing up", (struct raft_opts){0});
    CHANGE("\x10\x02\x18\x02");
    DO(put("a"));
    ACK(2, 5);
}

static void inferred_commits(void)
{
    struct raft_entry two[] = {{2, 3, .type = RAFT_ENTRY_CONF_CHANGE_V2},
                               {2, 4, .type = RAFT_ENTRY_CONF_CHANGE_V2}};
    for (int unchecked = 0; unchecked < 2; unchecked++) {
        begin(unchecked ? "unless changes are not checked" : "a change proves the one before it",
              (struct raft_opts){.disable_conf_change_checks = unchecked});
        apply_waits = true;
        MSG(APP, .from = 2, .term = 2, .log_term = 2, .index = 2, .entries = two, .entry_count = 2);
    }
}

static void silence(void)
{
    lead("a silent member gets no snapshot", (struct raft_opts){.check_quorum = true});
    TELL(raft_compact(r, 3));
    MSG(HEARTBEAT_RESP, .from = 4, .term = 3);
    DO(ticks(3));
    DO(put("a"));
}

static const struct {
    void (*play)(void);
    bool quiet;
} SCENES[] = {{elections, false},
              {following, false},
              {slow_disk, false},
              {received_snapshots, false},
              {catching_up, false},
              {transfers, false},
              {changes, false},
              {refused_changes, false},
              {late_writes, false},
              {inferred_commits, false},
              {silence, false},
              {later_members, true},
              {first_member_leaves, true},
              {appends, true},
              {batches, true},
              {small_loads, true},
              {votes, true},
              {reads, true},
              {windows, true},
              {loads, true},
              {late_loads, true},
              {applying, true},
              {leaving, true}};

static void test_each_input_gets_the_recorded_response(void **state)
{
    test_heap_init(&heap);
    log_lines_init(&said);
    for (size_t i = 0; i < sizeof SCENES / sizeof *SCENES; i++) {
        quiet = SCENES[i].quiet;
        SCENES[i].play();
    }
    end();
    log_lines_expect_file(&said, "test/unit/raft/transcript.txt");
}

static void play_failing(void (*play)(void), size_t nth)
{
    test_heap_init(&heap);
    log_lines_init(&said);
    heap.fail_at = nth;
    repeat_count = 0;
    play();
    end();
}

/* Where raft does not report the failure, it has lost a message, and must only not leak. */
static void test_an_input_without_memory_can_be_given_again(void **state)
{
    static char expected[sizeof said.text];
    quiet = true;
    for (size_t i = 0; i < sizeof SCENES / sizeof *SCENES; i++) {
        play_failing(SCENES[i].play, 0);
        memcpy(expected, said.text, said.len + 1);
        for (size_t nth = heap.allocation_count; nth > 0; nth--) {
            play_failing(SCENES[i].play, nth);
            if (repeat_count > 0) assert_string_equal(said.text, expected);
        }
    }
}

static void test_a_snapshot_without_memory_is_ignored_and_the_old_commit_acknowledged(void **state)
{
    size_t ignored = 0;
    quiet = false;
    for (size_t nth = 1, failed = 1; failed > 0; nth++) {
        test_heap_init(&heap);
        log_lines_init(&said);
        begin("", (struct raft_opts){0});
        MSG(SNAP, .from = 2, .term = 2, .snapshot = snapshot(2, 2, 1));
        log_lines_init(&said);
        heap.fail_at = heap.allocation_count + nth;
        finish(step(&(struct raft_message){RAFT_MSG_SNAP, 1, 2, 2, .snapshot = snapshot(2, 9, 1)}));
        if (status().hard_state.commit != 9) {
            ignored++;
            assert_string_equal(said.text,
                                "warn: 1 cannot restore snapshot: out of memory\n"
                                "info: 1 [commit: 2] ignored snapshot [index: 9, term: 2]\n"
                                "send MsgAppResp to 2: term 2, log 0/2, commit 0\n");
        }
        failed = heap.failure_count;
        end();
    }
    assert_true(ignored >= 2); /* for the members, and for the copy */
}

static int decode(enum raft_entry_type type, struct bytes data, struct raft_conf_change *out)
{
    const struct raft_entry e = {.type = type, .data = rcbuf_copy(&heap.alloc, data)};
    const int rc = raft_conf_change_decode(&e, out);
    rcbuf_unref(e.data);
    return rc;
}

static void test_a_change_may_have_unknown_fields_but_no_broken_ones(void **state)
{
    /* Unknown ones of each wire type, a known number with another type, and then the real ones. */
    const struct bytes whole = BYTES("\x79xxxxxxxx\x7dxxxx\x7a\x01x\x78\x80\x01\x0a\x01\x09\x10\x01"
                                     "\x08\x02\x12\x07\x0a\x00\x08\x03\x10\x80\x01");
    static const size_t ENDS[] = {0, 9, 14, 17, 20, 23, 25, 27, 36};
    uint8_t many[2 * RAFT_CONF_CHANGES_MAX + 2] = {0};
    struct raft_conf_change cc;
    test_heap_init(&heap);
    for (size_t len = 0, next = 0; len <= whole.len; len++) {
        const int rc = decode(RAFT_ENTRY_CONF_CHANGE_V2, bytes_of(whole.data, len), &cc);
        assert_int_equal(rc, len == ENDS[next] ? 0 : E_PROTO);
        next += rc == 0;
    }
    assert_true(cc.transition == RAFT_CONF_JOINT_EXPLICIT && cc.change_count == 1);
    assert_true(cc.changes[0].type == RAFT_CONF_ADD_LEARNER && cc.changes[0].node_id == 128);
    assert_int_equal(decode(RAFT_ENTRY_CONF_CHANGE_V2, BYTES("\x08\x03"), &cc), E_PROTO);
    assert_int_equal(decode(RAFT_ENTRY_CONF_CHANGE_V2, BYTES("\x12\x02\x08\x04"), &cc), E_PROTO);
    for (size_t i = 0; i < sizeof many; i += 2)
        many[i] = 0x12;
    assert_int_equal(decode(RAFT_ENTRY_CONF_CHANGE_V2, bytes_of(many, sizeof many - 2), &cc), 0);
    assert_int_equal(decode(RAFT_ENTRY_CONF_CHANGE_V2, bytes_of(many, sizeof many), &cc), E_TOOBIG);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_input_gets_the_recorded_response),
        cmocka_unit_test(test_a_change_may_have_unknown_fields_but_no_broken_ones),
        cmocka_unit_test(test_an_input_without_memory_can_be_given_again),
        cmocka_unit_test(test_a_snapshot_without_memory_is_ignored_and_the_old_commit_acknowledged),
    };
    return cmocka_run_group_tests_name("raft: transcript", tests, NULL, NULL);
}
