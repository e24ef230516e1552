/* The raft half of member 1 alone. A case plays its peers, its disk and its apply half, and
 * compares the outputs as text, such as "App>2:10+1 sync:11+1 span:11+1". */
#ifndef TEST_UNIT_NODE_RAFT_HALF_H
#define TEST_UNIT_NODE_RAFT_HALF_H

#include "log_lines.h"
#include "node/node_health.h"
#include "node/node_raft_int.h"
#include "test_heap.h"

#define TICK_NS INT64_C(100000000)
#define MIB     ((size_t)1024 * 1024)

/* An election timeout and a request's timeout in ticks, and the state at the start. */
enum { E = 10, T = 70, TERM = 2, START = 10, WAITERS_MAX = 40 };

#define SAY(...)            log_lines_add(&said, __VA_ARGS__)
#define EXPECT(input, text) ((void)(input), assert_string_equal(outputs(), text))
#define DO(input)           ((void)(input), (void)outputs())

#define HEAR(kind, ...) hear((struct raft_message){.type = RAFT_MSG_##kind, .from = __VA_ARGS__})
#define NOTE(...)       outcome(node_raft_note(h.n, &(struct node_to_raft){.kind = __VA_ARGS__}))
#define CASE(f)         cmocka_unit_test_setup_teardown(f, set_up, tear_down)

static struct half {
    struct test_heap heap;
    struct node_ids ids;
    struct node_status status;
    struct node_raft_opts opts; /* a case may change these two before it starts the half */
    struct raft_restored restored;
    struct node_raft *n;
    int64_t now_ns;
    bool disk_stuck, apply_stuck;
    bool heard[4];              /* at each tick, by a heartbeat or its response */
    uint64_t seq;               /* of the last write */
    raft_index handed, applied; /* the last entries that apply was given, and has reported */
    struct raft_message sent;   /* the last message, without entries and snapshot */
    struct node_terms terms;    /* the last that a write had */
    struct node_waiter waiters[WAITERS_MAX];
    size_t waiter_count;
} h;

static struct log_lines said, logged;

static inline int outcome(int rc)
{
    assert_true(rc <= 0);
    return rc;
}

static inline struct raft_status now(void)
{
    struct raft_status st;
    raft_status(node_raft_core(h.n), &st);
    return st;
}

static inline void say_write(struct node_persist *p)
{
    SAY(p->must_sync ? "sync" : "write");
    if (p->entry_count > 0) SAY(":%d+%zu", (int)p->entries->index, p->entry_count);
    if (p->snapshot != NULL) SAY("+snapshot");
    if (p->terms != NULL) {
        node_terms_decode(rcbuf_bytes(p->terms), &h.terms);
        SAY("+%zuterms", h.terms.count);
    }
    assert_int_equal(p->seq, ++h.seq);
    node_persist_deinit(p, &h.heap.alloc);
}

static inline void say_message(struct raft_message *m)
{
    SAY("%s>%d%s", raft_message_name(m->type) + strlen("Msg"), (int)m->to, m->reject ? "!" : "");
    if (m->type == RAFT_MSG_APP || m->type == RAFT_MSG_APP_RESP) SAY(":%d", (int)m->index);
    if (m->snapshot != NULL) SAY(":%d", (int)m->snapshot->meta.index);
    if (m->entry_count > 0 && m->type != RAFT_MSG_READ_INDEX) SAY("+%zu", m->entry_count);
    if (m->type == RAFT_MSG_PROP && m->log_term != 0) SAY("/marked");
    h.sent = *m;
    h.sent.entries = NULL;
    h.sent.snapshot = NULL;
    raft_message_deinit(m, &h.heap.alloc);
}

static inline void say_note(struct node_to_apply *note)
{
    static const char *const NAMES[] = {
        "span",   "synced", "install", "repair",  "go-on",     "halt",  "register", "unmarked",
        "leader", "lost",   "lead",    "read-ok", "conf-done", "noted", "no-space", "stopping"};
    const uint64_t number = note->index | note->term | note->id;
    SAY("%s", NAMES[note->kind]);
    if (note->kind == NODE_SPAN) {
        SAY(":%d+%zu", (int)note->entries->index, note->entry_count);
        h.handed = note->entries[note->entry_count - 1].index;
    } else if (number != 0) {
        SAY(":%d", (int)number);
    }
    if (note->kind == NODE_INSTALL || note->kind == NODE_REPAIR) h.handed = note->index;
    SAY("%s%s%s", note->data != NULL ? "/repeatable" : "", note->early ? "/early" : "",
        note->confirm ? "/confirm" : "");
    node_to_apply_deinit(note, &h.heap.alloc);
}

static inline void say_output(struct node_raft_output *o)
{
    static const char *const TRANSFERS[] = {"receive", "refuse", "abort", "cancel"};
    if (said.len > 0) SAY(" ");
    switch (o->kind) {
    case NODE_RAFT_PERSIST: say_write(&o->u.persist); break;
    case NODE_RAFT_SEND:
    case NODE_RAFT_SEND_SNAPSHOT: say_message(&o->u.message); break;
    case NODE_RAFT_TRANSFER:
        SAY("%s", TRANSFERS[o->u.transfer.kind]);
        if (o->u.transfer.why != NULL) SAY("(%s)", o->u.transfer.why);
        break;
    case NODE_RAFT_LOAD: SAY("load:%d", (int)o->u.load.lo); break;
    case NODE_RAFT_NOTE: say_note(&o->u.note); break;
    case NODE_RAFT_REPLY:
        SAY("%s", o->u.reply.error != 0 ? err_symbol(o->u.reply.error) : "ok");
        break;
    case NODE_RAFT_FATAL:
        SAY("fatal(%.*s)", (int)strcspn(o->u.fatal->text, ":"), o->u.fatal->text);
        break;
    }
}

/* Frees a queue that is empty, so that the next input has to reserve what it needs. */
static inline void *trim(void *v, struct node__window *at, size_t item_bytes)
{
    if (at->head < at->end) return v;
    alloc_free(&h.heap.alloc, v, at->cap * item_bytes);
    *at = (struct node__window){.cap = 0};
    return NULL;
}

/* Takes all outputs, with those that follow from syncing and applying. */
static inline const char *outputs(void)
{
    struct node_raft_output o;
    log_lines_init(&said);
    for (;;) {
        while (node_raft_take(h.n, &o) > 0)
            say_output(&o);
        h.n->out = trim(h.n->out, &h.n->out_at, sizeof *h.n->out);
        h.n->tickets = trim(h.n->tickets, &h.n->ticket_at, sizeof *h.n->tickets);
        h.n->waiting = trim(h.n->waiting, &h.n->waiting_at, sizeof *h.n->waiting);
        if (!h.disk_stuck && h.n->seq_done < h.seq) {
            assert_int_equal(node_raft_persisted(h.n, h.seq), 0);
        } else if (!h.apply_stuck && h.applied < h.handed) {
            assert_int_equal(NOTE(NODE_APPLIED, h.applied = h.handed), 0);
        } else {
            return said.text;
        }
    }
}

/* Makes the n-th allocation from now fail, and all later ones. 0 ends that. */
static inline void starve(size_t nth)
{
    h.heap.fail_at = nth == 0 ? 0 : h.heap.allocation_count + nth;
    h.heap.fail_on = nth != 0;
}

/* The term is the present one, unless the message has one or its type has none. */
static inline int hear(struct raft_message m)
{
    m.to = h.opts.id;
    if (m.term == 0 && m.type != RAFT_MSG_PROP) m.term = now().hard_state.term;
    return outcome(node_raft_message(h.n, &m));
}

static inline void tick(void)
{
    assert_int_equal(node_raft_tick(h.n, h.now_ns += TICK_NS), 0);
    for (raft_id id = 2; id <= 3; id++) {
        const enum raft_message_type type = now().state == RAFT_LEADER ? RAFT_MSG_HEARTBEAT_RESP
                                                                       : RAFT_MSG_HEARTBEAT;
        if (h.heard[id]) (void)hear((struct raft_message){.type = type, .from = id});
    }
}

/* Returns the number of the first tick whose outputs contain `text`, or 0 after `limit` ticks. */
static inline int ticks_until(const char *text, int limit)
{
    for (int count = 1; count <= limit; count++) {
        tick();
        if (strstr(outputs(), text) != NULL) return count;
    }
    return 0;
}

static inline void ticks(int count)
{
    assert_int_equal(ticks_until("fatal", count), 0);
}

static inline struct rcbuf *zeros(size_t bytes)
{
    struct rcbuf *data = rcbuf_new(&h.heap.alloc, bytes);
    memset(data->data, 0, bytes);
    return data;
}

static inline struct node_waiter *waiter(void)
{
    assert_true(h.waiter_count < WAITERS_MAX);
    h.waiters[h.waiter_count].request_id = node_ids_next(&h.ids);
    return &h.waiters[h.waiter_count++];
}

/* Takes `data`. */
static inline int request(enum node_request_kind kind, struct rcbuf *data, raft_id learner)
{
    const int rc = node_raft_propose(h.n, &(struct node_request){kind, data, waiter(), learner});
    rcbuf_unref(data);
    return rc;
}

static inline int put(size_t bytes)
{
    return request(NODE_REQUEST_NORMAL, zeros(bytes), 0);
}

/* Member 2 sends `count` entries of `bytes` each, which follow `index`. */
static inline int append(raft_index index, size_t count, size_t bytes, raft_index commit)
{
    struct raft_entry *v = calloc(count + 1, sizeof *v);
    struct rcbuf *data = zeros(bytes);
    const raft_term term = now().hard_state.term;
    const raft_term before = index <= now().last ? raft_term_of(h.n->core, index) : term;
    for (size_t i = 0; i < count; i++)
        v[i] = (struct raft_entry){term, index + 1 + i, RAFT_ENTRY_NORMAL, data};
    const int rc = HEAR(APP, 2, .log_term = before, .index = index, .commit = commit, .entries = v,
                        .entry_count = count);
    rcbuf_unref(data);
    free(v);
    return rc;
}

static inline int ack(raft_id from)
{
    return HEAR(APP_RESP, from, .index = now().last);
}

static inline void fill_disk(bool full)
{
    node_raft_disks(h.n, &(struct health_disks){.room = 1 << 30, .wal_stalled = full});
}

/* The apply half has reached a change of members at `index`. */
static inline int change(raft_index index, enum raft_conf_change_type type, raft_id id)
{
    return NOTE(NODE_CONF_CHANGE, index, .conf = {type, id});
}

/* Member 2 sends its store, as the leader or as a donor. */
static inline bool snapshot(raft_index index, bool donated)
{
    const raft_term term = now().hard_state.term;
    struct raft_snapshot s = {.meta = {index, term, h.restored.snapshot.conf}};
    return node_raft_snapshot(
        h.n, &(struct raft_message){RAFT_MSG_SNAP, 1, 2, term, .reject = donated, .snapshot = &s});
}

/* Raft's own lines have no fields. */
static inline void log_own(void *arg, const struct log_event *e)
{
    if (e->field_count > 0) log_lines_emit(arg, e);
}

static inline int set_up(void **state)
{
    static const struct log LOG_FACE = {.emit = log_own, .arg = &logged};
    memset(&h, 0, sizeof h);
    test_heap_init(&h.heap);
    log_lines_init(&logged);
    node_ids_init(&h.ids, 1, 1);
    h.now_ns = 1000 * TICK_NS;
    h.opts = (struct node_raft_opts){.id = 1,
                                     .election_ticks = E,
                                     .tick_ns = TICK_NS,
                                     .pre_vote = true,
                                     .ids = &h.ids,
                                     .status = &h.status,
                                     .alloc = &h.heap.alloc,
                                     .log = &LOG_FACE};
    h.restored =
        (struct raft_restored){.hard_state = {TERM, 0, START},
                               .snapshot = {START, TERM, {.voters = {1, 2, 3}, .voter_count = 3}}};
    return 0;
}

/* Frees the half with whatever it holds, except for waiters. */
static inline int tear_down(void **state)
{
    starve(0);
    if (h.waiter_count > 0) {
        DO(node_raft_stop(h.n));
        assert_int_equal(h.n->waiting_bytes + h.n->read_count + h.n->move_count, 0);
    }
    node_raft_free(h.n);
    test_heap_check_empty(&h.heap);
    return 0;
}

static inline void start_over(void)
{
    (void)tear_down(NULL);
    (void)set_up(NULL);
}

static inline void start(void)
{
    assert_int_equal(node_raft_new(&h.opts, &h.restored, NULL, 0, &h.n, &(struct errmsg){""}), 0);
}

/* Starts as a follower of member 2. */
static inline void follow(void)
{
    start();
    h.heard[2] = true;
    ticks(1);
}

/* Wins the next term, and commits its first entry with member 2. */
static inline void win(void)
{
    DO(HEAR(TIMEOUT_NOW, 2));
    DO(HEAR(VOTE_RESP, 2));
    DO(ack(2));
    assert_int_equal(now().state, RAFT_LEADER);
}

/* Starts as the leader of TERM + 1, whose entry START + 1 both followers have. */
static inline void lead(void)
{
    follow();
    win();
    DO(ack(3));
    h.heard[3] = true;
}

#endif
