/* Three members go through the events of a cluster's life. transcript.txt has each event, and after
 * it, by tick and member, the outputs of both halves, the changes of the status, and the log. */
#include "disks.h"
#include "log_lines.h"
#include "message.h"
#include "node/node_terms.h"

#define SAY(...)        log_lines_add(&said, __VA_ARGS__)
#define DO(call, count) (SAY("> %s\n", #call), (void)(call), observe(count))
#define REQUEST(p, ...)                                                                            \
    propose(p, NEW(Etcdserverpb__InternalRaftRequest, etcdserverpb__internal_raft_request,         \
                   __VA_ARGS__))

enum { WORDS_MAX = 48, FIELDS = 19 };

/* What a member has done in the present tick. */
static struct seen {
    struct word {
        char text[48];
        unsigned count;
    } words[WORDS_MAX];
    uint64_t status[FIELDS];
} seen[CLUSTER_SIZE];

static struct log_lines said;
static struct peer *a, *b, *c; /* the first leader and the others */

static void note(struct member_world *w, const char *text, const char *detail)
{
    struct word next = {.count = 0};
    struct word *at = seen[w->id - 1].words;
    (void)snprintf(next.text, sizeof next.text, "%s%s", text, detail);
    while (at->count > 0 && strcmp(at->text, next.text) != 0)
        at++;
    assert_true(at < seen[w->id - 1].words + WORDS_MAX - 1);
    next.count = at->count + 1;
    *at = next;
}

static void note_reply(struct member_world *w, const struct node_reply *r)
{
    note(w, "reply:", r->error != 0 ? err_symbol(r->error) : "ok");
}

static void note_write(struct member_world *w, const struct node_persist *p)
{
    char terms[32] = "";
    if (p->terms != NULL)
        (void)snprintf(terms, sizeof terms, "+%zuterms", p->terms->len / NODE_TERM_BYTES);
    note(w, p->must_sync ? "sync" : "write", terms);
}

static bool is_routine(enum raft_message_type type)
{
    return type == RAFT_MSG_HEARTBEAT || type == RAFT_MSG_HEARTBEAT_RESP ||
           type == RAFT_MSG_READ_INDEX_RESP;
}

static bool on_raft(struct member_world *w, struct node_raft_output *o)
{
    static const char *const NOTES[NODE_STOPPING + 1] = {
        [NODE_INSTALL] = "install", [NODE_LEADER] = "elected",  [NODE_LOST] = "deposed",
        [NODE_LEAD] = "new-leader", [NODE_READ_OK] = "read-ok", [NODE_STOPPING] = "stopping"};
    const bool sends = o->kind == NODE_RAFT_SEND || o->kind == NODE_RAFT_SEND_SNAPSHOT;
    if (sends && !is_routine(o->u.message.type)) note(w, raft_message_name(o->u.message.type), "");
    if (o->kind == NODE_RAFT_PERSIST) note_write(w, &o->u.persist);
    if (o->kind == NODE_RAFT_LOAD) note(w, "load", "");
    if (o->kind == NODE_RAFT_TRANSFER) note(w, "transfer", "");
    if (o->kind == NODE_RAFT_REPLY) note_reply(w, &o->u.reply);
    if (o->kind == NODE_RAFT_NOTE && NOTES[o->u.note.kind] != NULL)
        note(w, NOTES[o->u.note.kind], o->u.note.early ? "-early" : "");
    return cluster_raft_hook(w, o);
}

static bool on_apply(struct member_world *w, struct node_apply_output *o)
{
    static const char *const KINDS[NODE_APPLY_FATAL + 1] = {
        NULL,      NULL,           "commit",      "compact",         "snapshot",
        "members", "alarms",       "peer",        "installed",       "defragment",
        "cancel",  "ask-versions", "ask-learner", "storage-version", "ready",
        "stopped", "removed",      "fatal"};
    static const char *const NOTES[NODE_BARRIER + 1] = {[NODE_PROPOSE] = "propose",
                                                        [NODE_REPEAT] = "repeat",
                                                        [NODE_CONFIRM] = "confirm",
                                                        [NODE_COMPACT_LOG] = "compact-log",
                                                        [NODE_BARRIER] = "barrier"};
    const char *name = o->kind == NODE_APPLY_NOTE ? NOTES[o->u.note.kind] : KINDS[o->kind];
    if (name != NULL) note(w, name, "");
    if (o->kind == NODE_APPLY_REPLY) note_reply(w, &o->u.reply);
    return cluster_apply_hook(w, o);
}

/* The lines of raft itself, which have no fields, are in its own transcript. */
static void on_log(void *arg, const struct log_event *e)
{
    if (e->field_count > 0 || strncmp(e->msg, "the ", 4) == 0) log_lines_emit(arg, e);
}

static const struct log FILTER = {.emit = on_log, .arg = &said};

static void note_status(struct member_world *w)
{
    static const char *const NAMES[FIELDS] = {
        "term",    "lead",        "vote",     "state",   "last",   "commit",  "applied",
        "leader",  "learner",     "alone",    "sole",    "needed", "repeats", "awaited",
        "stopped", "handed-over", "trickles", "reasons", "first"};
    const struct node_status *s = &w->status;
    struct raft_status st;
    raft_status(node_raft_core(w->raft), &st);
    const uint64_t now[FIELDS] = {s->term,       s->lead,
                                  s->vote,       (uint64_t)s->state,
                                  s->last,       s->commit,
                                  s->applied,    s->leader,
                                  s->learner,    s->reads_alone,
                                  s->sole_voter, s->needed_from,
                                  s->repeats,    s->compaction_awaited,
                                  s->stopped,    s->handed_over,
                                  s->trickles,   health_condition(&s->health).reasons,
                                  st.first};
    for (size_t i = 0; i < FIELDS; i++) {
        char value[24];
        (void)snprintf(value, sizeof value, "=%" PRIu64, now[i]);
        if (now[i] != seen[w->id - 1].status[i]) note(w, NAMES[i], value);
        seen[w->id - 1].status[i] = now[i];
    }
}

static void note_answers(struct member_world *w)
{
    for (struct node_lease_question *q; (q = node_apply_answered(w->apply)) != NULL;) {
        char text[40];
        (void)snprintf(text, sizeof text, "%s/to-%d/%ds/%zuB",
                       q->error != 0 ? err_symbol(q->error) : "ok", (int)q->leader,
                       (int)(q->done > 0 ? q->renewals->ttl_s : q->left_s), q->list.len);
        note(w, "answer:", text);
        buf_deinit(&q->list);
    }
}

static void observe(int count)
{
    for (int tick = 0; tick <= count; tick++) {
        tick == 0 ? settle() : pass(1);
        for (size_t i = 0; i < CLUSTER_SIZE; i++) {
            note_answers(&peers[i].w);
            note_status(&peers[i].w);
            if (seen[i].words[0].count == 0) continue;
            SAY("%4d %zu:", tick, i + 1);
            for (const struct word *at = seen[i].words; at->count > 0; at++)
                SAY(" %s%s%.0u", at->text, at->count > 1 ? "*" : "", at->count > 1 ? at->count : 0);
            SAY("\n");
            memset(seen[i].words, 0, sizeof seen[i].words);
        }
    }
}

static void scene(const char *name, void (*set)(struct member_world *w))
{
    struct errmsg em = {""};
    const size_t before = said.len;
    cluster_init();
    memset(seen, 0, sizeof seen);
    for (struct peer *p = peers; p < peers + CLUSTER_SIZE; p++) {
        p->w.raft_hook = on_raft;
        p->w.apply_hook = on_apply;
        p->w.raft_log = &FILTER;
        p->w.snapshot_count = 12;
        p->w.catchup_entries = 2;
        if (set != NULL) set(&p->w);
        *sight(p) =
            (struct sight){.disks = {.room = 1024 * NODE_MIB, .ample = true}, .sync_ns = MS};
        assert_int_equal(member_up(&p->w, &em), 0);
    }
    observe(25);
    a = leader();
    b = other(a, 0);
    c = other(a, 1);
    if (before > 0) said.len = before; /* the first scene shows the start */
    SAY("\n== %s; a is %d\n", name, (int)a->w.id);
}

static void put(struct peer *p, int count)
{
    for (; count > 0; count--)
        (void)member_put(&p->w, 0);
}

static void read_punctually(struct peer *p)
{
    member_read(&p->w, 0)->waiter.punctual = true;
}

static void move_leader(struct peer *from, const struct peer *to)
{
    struct member_client *client = client_free(&from->w);
    client->maintenance = true;
    assert_int_equal(node_raft_move_leader(from->w.raft, to->w.id, &client->waiter), 0);
}

static void set_alarm(struct peer *p, int action, uint64_t of)
{
    (void)REQUEST(p, .alarm = NEW(Etcdserverpb__AlarmRequest, etcdserverpb__alarm_request, action,
                                  of, ETCDSERVERPB__ALARM_TYPE__NOSPACE));
}

static void grant(struct peer *p, int64_t id, int64_t ttl_s)
{
    (void)REQUEST(p, .lease_grant = NEW(Etcdserverpb__LeaseGrantRequest,
                                        etcdserverpb__lease_grant_request, ttl_s, id));
}

static void downgrade(struct peer *p)
{
    static char version[] = "3.6.0";
    (void)REQUEST(p, .downgrade_info_set = NEW(Membershippb__DowngradeInfoSetRequest,
                                               membershippb__downgrade_info_set_request, true,
                                               version));
}

static void report_gone(const struct peer *p)
{
    node_raft_peer_gone(other(p, 0)->w.raft, p->w.id);
    node_raft_peer_gone(other(p, 1)->w.raft, p->w.id);
}

static void ask(struct peer *p, enum node_lease_ask what, lease_id id)
{
    static struct node_lease_question questions[32];
    static struct node_renewal renewals[32];
    static size_t next;
    struct node_lease_question *q = &questions[next];
    renewals[next] = (struct node_renewal){.id = id};
    *q = (struct node_lease_question){.ask = what,
                                      .renewals = &renewals[next],
                                      .count = what == NODE_LEASE_RENEW,
                                      .id = id,
                                      .keys = true};
    next = (next + 1) % 32;
    buf_init(&q->list, &p->w.heap.alloc, 4096);
    node_apply_ask(p->w.apply, q);
}

static void ask_all(struct peer *p)
{
    ask(p, NODE_LEASE_RENEW, 1);
    ask(p, NODE_LEASE_LEFT, 1);
    ask(p, NODE_LEASE_LIST, 0);
}

static void attach(struct peer *p, const char *key)
{
    (void)REQUEST(p, .put = NEW(Etcdserverpb__PutRequest, etcdserverpb__put_request,
                                .key = pb_binary(bytes_str(key)), .lease = 1));
}

static void restart(struct peer *p)
{
    struct errmsg em = {""};
    member_crash(&p->w, 0);
    assert_int_equal(member_up(&p->w, &em), 0);
}

static void promise(const struct peer *p, bool open)
{
    node_raft_promise(other(p, 0)->w.raft, p->w.id, open);
    node_raft_promise(other(p, 1)->w.raft, p->w.id, open);
}

static void requests(void)
{
    scene("requests", NULL);
    DO(put(a, 1), 3);
    DO(put(b, 3), 3);
    DO(member_read(&b->w, 0), 0);
    DO(member_compaction(&a->w, 3), 3);
    DO(member_maintain(&b->w, node_apply_defragment), 1);
    DO(member_defragmented(&b->w, 0), 0);
    DO((grant(a, 1, 1), grant(a, 2, 2)), 30);
    DO(c->cut = true, 0);
    DO((put(c, 1), member_read(&c->w, 0), read_punctually(c)), 4);
    DO(read_punctually(c), 4);
    DO(put(a, 14), 90);
    DO(c->cut = false, 6);
    DO((b->cut = true, put(b, 70), member_read(&b->w, 0)), 0);
    DO((member_read(&b->w, 0), node_raft_stop(b->w.raft)), 1);
    cluster_end();
}

static void leaders(void)
{
    scene("changes of the leader", NULL);
    DO(grant(a, 1, 4), 1);
    DO(move_leader(a, b), 2);
    DO((c->cut = true, move_leader(b, c)), 80);
    DO(c->cut = false, 2);
    DO(node_raft_hand_over(b->w.raft), 4);
    struct peer *first = leader();
    DO((first->cut = true, member_read(&other(first, 0)->w, 0), report_gone(first)), 25);
    DO(first->cut = false, 2);
    DO(report_gone(leader()), 12);
    cluster_end();
    scene("a member misses a term, and a ballot fails", NULL);
    DO((c->cut = true, set_alarm(a, 1, a->w.id)), 0);
    DO(move_leader(a, b), 1);
    DO(put(b, 14), 1);
    DO(c->cut = false, 2);
    DO(b->frozen = a->disk_stuck = true, 50);
    cluster_end();
}

static void members(void)
{
    scene("versions, alarms and members", NULL);
    DO(downgrade(a), 45);
    DO((set_alarm(a, 1, b->w.id), set_alarm(a, 1, c->w.id)), 1);
    DO(propose_removal(a, c), 0);
    DO(c->frozen = true, 45);
    DO(set_alarm(a, 2, b->w.id), 1);
    DO(propose_removal(a, b), 0);
    DO((b->frozen = true, propose_removal(a, a)), 75);
    cluster_end();
}

static void with_checkpoints(struct member_world *w)
{
    w->checkpoint_interval_ns = 2000 * MS;
    w->snapshot_count = 1000;
}

static void leases(void)
{
    scene("leases with checkpoints", with_checkpoints);
    DO((grant(a, 1, 9), attach(a, "x"), attach(a, "yy")), 0);
    DO((ask_all(a), ask_all(b), ask(a, NODE_LEASE_RENEW, 2), ask(a, NODE_LEASE_LEFT, 2)), 27);
    DO(ask_all(a), 1);
    DO((a->frozen = true, grant(b, 2, 1)), 5);
    DO((a->frozen = false, ask_all(a)), 2);
    DO(a->cut = true, 6);
    DO(ask_all(a), 20);
    DO(a->cut = false, 2);
    cluster_end();
}

static void with_rare_commits(struct member_world *w)
{
    w->rare_commit_interval_ns = 500 * MS;
    w->trickle_commit_interval_ns = 1500 * MS;
    w->snapshot_count = 1000;
    w->floor_by_size = true;
}

static void failures(void)
{
    scene("failures, with rare commits", with_rare_commits);
    for (int i = 0; i < 6; i++)
        DO(put(a, 1), 4);
    DO(node_apply_space(b->w.apply, NODE_SPACE_LOW), 1);
    DO((node_apply_flush(a->w.apply), node_apply_snapshot_soon(c->w.apply, 15)), 1);
    DO(restart(b), 4);
    DO((promise(a, true), a->throttled = true, put(b, 2), put(c, 1)), 1);
    DO((a->cut = true, promise(a, false), report_gone(a)), 20);
    DO(a->cut = a->throttled = false, 2);
    DO(node_apply_no_space(c->w.apply), 2);
    cluster_end();
}

static void disks(void)
{
    scene("disks", NULL);
    DO((b->disk_stuck = true, sight(b)->sync_ns = 99000 * MS), 0);
    DO((put(a, 1), put(b, 1), member_maintain(&b->w, node_apply_await_commit)), 22);
    DO((member_read(&b->w, 0), node_raft_hand_over(a->w.raft)), 3);
    DO((b->disk_stuck = false, sight(b)->sync_ns = MS), 3);
    struct peer *second = leader();
    DO((other(second, 0)->cut = second->throttled = true, put(second, 1)), 2);
    DO(node_raft_hand_over(second->w.raft), 12);
    cluster_end();
    scene("the only successor has a slow disk", NULL);
    DO(sight(b)->sync_ns = 500 * MS, 30);
    DO(c->frozen = true, 12);
    DO(node_raft_hand_over(a->w.raft), 4);
    cluster_end();
}

static void test_each_event_has_the_recorded_effects(void **state)
{
    log_lines_init(&said);
    requests();
    leaders();
    members();
    leases();
    failures();
    disks();
    log_lines_expect_file(&said, "test/unit/node/transcript.txt");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_each_event_has_the_recorded_effects)};
    return cmocka_run_group_tests_name("node: transcript", tests, NULL, NULL);
}
