/* One member is given inputs that the network of net.h seldom or never makes. transcript.txt has
 * each input, and after it the whole response: the result, the log lines and the obligations. */
#include "base/err.h"
#include "log_lines.h"
#include "raft/raft.h"
#include "test_heap.h"

#define SAY(...) log_lines_add(&said, __VA_ARGS__)
/* Makes a call of raft, and does all that follows from it. */
#define DO(call)   (SAY("> %s\n", #call), finish(call))
#define TELL(call) (SAY("> %s\n", #call), (call), finish(0))
#define MSG(kind, ...)                                                                             \
    (SAY("> %s %s\n", #kind, #__VA_ARGS__),                                                        \
     finish(raft_step(r, &(struct raft_message){RAFT_MSG_##kind, .to = 1, __VA_ARGS__})))
#define BYTES(literal) bytes_of(literal, sizeof(literal) - 1)

enum { WRITES_MAX = 4 };

static struct test_heap heap;
static struct log_lines said;
static struct errmsg em;
static struct raft *r;
static struct raft_load last_load;
static struct raft_persist writes[WRITES_MAX];
static size_t write_count;
static bool disk_waits, apply_waits;

static void say_message(const struct raft_message *m)
{
    SAY("send %s to %d: term %d, log %d/%d, commit %d", raft_message_name(m->type), (int)m->to,
        (int)m->term, (int)m->log_term, (int)m->index, (int)m->commit);
    if (m->entry_count > 0) SAY(", %zu entries", m->entry_count);
    if (m->reject) SAY(", rejected with hint %d", (int)m->reject_hint);
    if (m->context_len > 0) SAY(", context of %d", m->context_len);
    if (m->snapshot != NULL) SAY(", snapshot %d", (int)m->snapshot->meta.index);
    SAY("\n");
}

static void take_write(struct raft_persist *p)
{
    const struct raft_hard_state s = p->hard_state;
    if (p->must_sync) {
        SAY("sync %zu entries%s, state %d/%d/%d\n", p->entry_count,
            p->snapshot != NULL ? " and a snapshot" : "", (int)s.term, (int)s.vote, (int)s.commit);
    }
    assert_true(write_count < WRITES_MAX);
    writes[write_count++] = (struct raft_persist){.acks = p->acks, .ack_count = p->ack_count};
    p->acks = NULL;
    p->ack_count = 0;
}

static void apply(const struct raft_entry *e)
{
    struct raft_conf_change cc;
    struct raft_conf_state conf;
    if (raft_conf_change_decode(e, &cc) == 0 && raft_apply_conf_change(r, &cc, &conf, &em) < 0)
        SAY("refused: %s\n", em.text);
    assert_int_equal(raft_applied(r, e->index), 0);
}

static void perform(struct raft_obligation *o)
{
    switch (o->kind) {
    case RAFT_SEND: say_message(&o->u.message); break;
    case RAFT_PERSIST: take_write(&o->u.persist); break;
    case RAFT_READ_OK: SAY("read at %d\n", (int)o->u.read.index); break;
    case RAFT_LOAD:
        last_load = o->u.load;
        SAY("load %d to %d for %d\n", (int)last_load.lo, (int)last_load.hi, (int)last_load.to);
        break;
    case RAFT_APPLY:
        SAY("apply %zu from %d\n", o->u.apply.entry_count, (int)o->u.apply.entries->index);
        for (size_t i = 0; i < o->u.apply.entry_count && !apply_waits; i++)
            apply(&o->u.apply.entries[i]);
        break;
    }
    raft_obligation_deinit(o, &heap.alloc);
}

static void finish(int rc)
{
    struct raft_obligation o;
    if (rc != 0) SAY("%s\n", err_symbol(rc));
    while (raft_has_work(r) || (write_count > 0 && !disk_waits)) {
        while (raft_take(r, &o) > 0)
            perform(&o);
        for (size_t i = 0; i < write_count && !disk_waits; i++)
            assert_int_equal(raft_persisted(r, writes[i].acks, writes[i].ack_count), 0);
        if (!disk_waits) write_count = 0;
    }
}

static void end(void)
{
    for (; write_count > 0; write_count--)
        raft_messages_free(&heap.alloc, writes[write_count - 1].acks,
                           writes[write_count - 1].ack_count);
    raft_free(r);
    r = NULL;
    test_heap_check_empty(&heap);
}

/* Member 1 of the voters 1 to 3 and the learner 4. It is in term 2, and its log has the terms 1 and
 * 2, of which it has applied the first. */
static void begin(const char *scene, struct raft_opts opts)
{
    static const struct raft_entry LOG[] = {{.term = 1, .index = 1}, {.term = 2, .index = 2}};
    const struct raft_restored in = {.hard_state = {2, 0, 1},
                                     .snapshot.conf = {.voters = {1, 2, 3},
                                                       .voter_count = 3,
                                                       .learners = {4},
                                                       .learner_count = 1},
                                     .entries = LOG,
                                     .entry_count = 2,
                                     .applied = 1};
    end();
    opts.id = 1;
    opts.election_tick = 3;
    opts.heartbeat_tick = 2;
    opts.inflight_count_max = 2;
    opts.message_bytes_max = 100;
    opts.alloc = &heap.alloc;
    opts.log = &said.face;
    disk_waits = apply_waits = false;
    const size_t before = said.len;
    assert_int_equal(raft_new(&opts, &in, &r, &em), 0);
    if (before > 0) said.len = before; /* the first scene shows the start */
    SAY("\n== %s\n", scene);
}

/* The same as the leader of term 3. Member 2 has acknowledged its first entry, at index 3. */
static void lead(const char *scene, struct raft_opts opts)
{
    begin(scene, opts);
    const size_t before = said.len;
    DO(raft_campaign(r));
    MSG(VOTE_RESP, .from = 2, .term = 3);
    MSG(APP_RESP, .from = 2, .term = 3, .index = 3);
    said.len = before;
}

static int propose(enum raft_entry_type type, struct bytes data)
{
    const struct raft_entry e = {.type = type, .data = rcbuf_copy(&heap.alloc, data)};
    const int rc = raft_propose(r, &e, 1);
    rcbuf_unref(e.data);
    return rc;
}

static int put(const char *value)
{
    return propose(RAFT_ENTRY_NORMAL, bytes_str(value));
}

static int read_index(void)
{
    struct rcbuf *context = rcbuf_copy(&heap.alloc, bytes_str("r"));
    const int rc = raft_read_index(r, context);
    rcbuf_unref(context);
    return rc;
}

static int ticks(int count)
{
    for (; count > 0; count--)
        assert_int_equal(raft_tick(r), 0);
    return 0;
}

static struct raft_entry *entry(raft_term term, raft_index index)
{
    static struct raft_entry e;
    e = (struct raft_entry){.term = term, .index = index};
    return &e;
}

/* Its voters are `first` and the next two. */
static struct raft_snapshot *snapshot(raft_term term, raft_index index, raft_id first)
{
    static struct raft_snapshot s;
    s.meta = (struct raft_snapshot_meta){
        index, term, {.voters = {first, first + 1, first + 2}, .voter_count = 3}};
    return &s;
}

static int loaded(const struct raft_entry *entries, size_t count)
{
    struct raft_entry *copy = NULL;
    assert_int_equal(raft_entries_copy(&heap.alloc, entries, count, &copy), 0);
    return raft_loaded(r, &last_load, 0, copy, count);
}

static void say_state(void)
{
    struct raft_status st;
    raft_status(r, &st);
    SAY("state %d, leader %d, transferee %d, may change %d, applies a change %d\n", st.state,
        (int)st.lead, (int)st.transferee, raft_may_change_conf(r), raft_applies_conf(r));
}

/* ---- scenes ---- */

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
    DO(read_index());
    DO(raft_transfer_leader(r, 3));
    MSG(APP, .from = 2, .term = 3, .log_term = 3, .index = 2);
    MSG(APP, .from = 2, .term = 3, .log_term = 1, .index = 1, .entries = entry(3, 2),
        .entry_count = 1);
    MSG(HEARTBEAT, .from = 2, .term = 3, .commit = 3);
    DO(raft_propose_marked(r, entry(0, 0), 1));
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
    TELL(say_state());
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
    heap.fail_at = heap.allocation_count + 1;
    MSG(SNAP, .from = 2, .term = 2, .snapshot = snapshot(2, 9, 1));
    heap.fail_at = 0;
    assert_int_equal(raft_step(r, &(struct raft_message){RAFT_MSG_SNAP, 1, 2, 2,
                                                         .snapshot = snapshot(2, 10, 1)}),
                     0);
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
    DO(raft_set_snapshot(r, 3, raft_conf(r), NULL));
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
    DO(raft_transfer_leader(r, 1));
    DO(raft_transfer_leader(r, 2));
    DO(raft_transfer_leader(r, 2));
    DO(put("a"));
    DO(raft_transfer_leader(r, 3));
    MSG(APP_RESP, .from = 3, .term = 3, .index = 3);
    DO(ticks(2));
    TELL(say_state());
    DO(ticks(1));
    TELL(say_state());
    DO(put("ab"));
    DO(put("c"));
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
    TELL(say_state());
    MSG(APP_RESP, .from = 2, .term = 3, .index = 6);
    MSG(APP_RESP, .from = 2, .term = 3, .index = 7);
    TELL(say_state());
    lead("a joint configuration that is left explicitly", (struct raft_opts){0});
    DO(propose(RAFT_ENTRY_CONF_CHANGE_V2, BYTES("\x08\x02\x12\x04\x08\x00\x10\x04")));
    MSG(APP_RESP, .from = 2, .term = 3, .index = 4);
    DO(propose(RAFT_ENTRY_CONF_CHANGE, REMOVAL));

    lead("the leader is removed", (struct raft_opts){.step_down_on_removal = true});
    DO(propose(RAFT_ENTRY_CONF_CHANGE, REMOVAL));
    apply_waits = true;
    MSG(APP_RESP, .from = 2, .term = 3, .index = 4);
    TELL(say_state());
    TELL(apply(raft_entries(r, 4, 5)));
    lead("a change is not applied yet", (struct raft_opts){0});
    DO(propose(RAFT_ENTRY_CONF_CHANGE, REMOVAL));
    apply_waits = true;
    MSG(APP, .from = 2, .term = 4, .log_term = 3, .index = 4, .commit = 4);
    DO(raft_campaign(r));
}

static void test_each_input_gets_the_recorded_response(void **state)
{
    test_heap_init(&heap);
    log_lines_init(&said);
    elections();
    following();
    slow_disk();
    received_snapshots();
    catching_up();
    transfers();
    changes();
    end();
    log_lines_expect_file(&said, "test/unit/raft/transcript.txt");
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

static void test_no_failed_allocation_leaks_a_snapshot(void **state)
{
    for (size_t nth = 1, failed = 1; failed > 0; nth++) {
        test_heap_init(&heap);
        log_lines_init(&said);
        begin("", (struct raft_opts){0});
        heap.fail_at = heap.allocation_count + nth;
        (void)raft_step(
            r, &(struct raft_message){RAFT_MSG_SNAP, 1, 2, 2, .snapshot = snapshot(2, 9, 1)});
        for (struct raft_obligation o; raft_take(r, &o) > 0;)
            raft_obligation_deinit(&o, &heap.alloc);
        failed = heap.failure_count;
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_input_gets_the_recorded_response),
        cmocka_unit_test(test_a_change_may_have_unknown_fields_but_no_broken_ones),
        cmocka_unit_test(test_no_failed_allocation_leaks_a_snapshot),
    };
    return cmocka_run_group_tests_name("raft: transcript", tests, NULL, NULL);
}
