/* One member that a test gives inputs by hand. `said` gets each input, and after it the whole
 * response: the result, the log lines, the obligations, and what has changed. */
#ifndef TEST_UNIT_RAFT_SCENE_H
#define TEST_UNIT_RAFT_SCENE_H

#include "base/err.h"
#include "log_lines.h"
#include "raft/members.h"
#include "test_heap.h"

#define SAY(...) log_lines_add(&said, __VA_ARGS__)
/* A call that finds no memory is made once more. */
#define TWICE(call) (lacks_memory(call) ? (call) : result)
/* Makes a call of raft, and does all that follows from it. */
#define DO(call)   (SAY("> %s\n", #call), finish(TWICE(call)))
#define TELL(call) (SAY("> %s\n", #call), (call), finish(0))
#define MSG(kind, ...)                                                                             \
    (SAY("> %s %s\n", #kind, #__VA_ARGS__),                                                        \
     finish(step(&(struct raft_message){RAFT_MSG_##kind, .to = status().id, __VA_ARGS__})))
#define BYTES(literal) bytes_of(literal, sizeof(literal) - 1)

enum { WRITES_MAX = 4, FACTS_MAX = 16, FACT_BYTES_MAX = 64 };

static struct test_heap heap;     /* the member's */
static struct test_heap own_heap; /* of the data that it is given */
static struct rcbuf *blob;
static int result;
static size_t repeat_count;
static struct log_lines said;
static struct errmsg em;
static struct raft *r;
static struct raft_load last_load;
static struct raft_persist writes[WRITES_MAX];
static size_t write_count;
static bool disk_waits, apply_waits;
static bool quiet; /* the next member has no log */
static char shown[FACTS_MAX][FACT_BYTES_MAX];
static size_t fact_count, change_count;

static inline struct raft_status status(void)
{
    struct raft_status st;
    raft_status(r, &st);
    return st;
}

static inline bool lacks_memory(int rc)
{
    result = rc;
    repeat_count += rc == E_NOMEM;
    return rc == E_NOMEM;
}

static inline int step(const struct raft_message *m)
{
    return TWICE(raft_step(r, m));
}

static inline void say_message(const struct raft_message *m)
{
    SAY("send %s to %d: term %d, log %d/%d, commit %d", raft_message_name(m->type), (int)m->to,
        (int)m->term, (int)m->log_term, (int)m->index, (int)m->commit);
    if (m->from != status().id) SAY(", from %d", (int)m->from);
    if (m->entry_count > 0) SAY(", %zu entries", m->entry_count);
    if (m->reject) SAY(", rejected with hint %d", (int)m->reject_hint);
    if (m->context_len > 0) SAY(", context %d of %d", m->context[0], m->context_len);
    if (m->snapshot != NULL) SAY(", snapshot %d", (int)m->snapshot->meta.index);
    SAY("\n");
}

static inline void take_write(struct raft_persist *p)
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

static inline void apply(const struct raft_entry *e)
{
    struct raft_conf_change cc;
    struct raft_conf_state conf;
    if (raft_conf_change_decode(e, &cc) == 0 &&
        TWICE(raft_apply_conf_change(r, &cc, &conf, &em)) != 0)
        SAY("refused: %s\n", em.text);
    assert_int_equal(TWICE(raft_applied(r, e->index)), 0);
}

static inline void perform(struct raft_obligation *o)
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

__attribute__((format(printf, 1, 2))) static inline void fact(const char *format, ...)
{
    char text[FACT_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    assert_true(fact_count < FACTS_MAX);
    if (strcmp(text, shown[fact_count]) != 0) SAY("%s%s", change_count++ ? ", " : "now ", text);
    memcpy(shown[fact_count++], text, sizeof text);
}

/* Says what has changed in the status, and in a leader's view of the others (match/next). */
static inline void say_changes(void)
{
    static const char *const ROLES[] = {"follower", "candidate", "leader", "pre-candidate"};
    static const char *const FLOWS[] = {"probe", "replicate", "snapshot"};
    struct raft_progress_status others[RAFT_FOLLOWERS_MAX];
    const struct raft_status st = status();
    fact_count = change_count = 0;
    fact("%s under %d", ROLES[st.state], (int)st.lead);
    fact("transferee %d", (int)st.transferee);
    fact("log %d:%d..%d", (int)st.floor, (int)st.first, (int)st.last);
    fact("unstable %d", (int)(st.last - st.stable));
    fact("applied %d of %d", (int)st.applied, (int)st.hard_state.commit);
    fact("%s", raft_may_change_conf(r) ? "may change" : "may not change");
    fact("%s a change", raft_applies_conf(r) ? "applies" : "has applied");
    const size_t count = st.state == RAFT_LEADER ? raft_followers(r, others) : 0;
    for (const struct raft_progress_status *p = others; p < others + count; p++) {
        fact("%d: %s %d/%d+%d%s%s", (int)p->id, FLOWS[p->state], (int)p->match, (int)p->next,
             (int)p->inflight_count, p->paused ? " paused" : "", p->recent_active ? "" : " silent");
    }
    if (change_count > 0) SAY("\n");
}

static inline void finish(int rc)
{
    struct raft_obligation o;
    assert_true(rc <= 0);
    if (rc < 0) SAY("%s\n", err_symbol(rc));
    while (raft_has_work(r) || (write_count > 0 && !disk_waits)) {
        while (TWICE(raft_take(r, &o)) > 0)
            perform(&o);
        for (size_t i = 0; i < write_count && !disk_waits; i++)
            assert_int_equal(TWICE(raft_persisted(r, writes[i].acks, writes[i].ack_count)), 0);
        if (!disk_waits) write_count = 0;
    }
    say_changes();
}

static inline void end(void)
{
    for (; write_count > 0; write_count--)
        raft_messages_free(&heap.alloc, writes[write_count - 1].acks,
                           writes[write_count - 1].ack_count);
    raft_free(r);
    r = NULL;
    rcbuf_unref(blob);
    blob = NULL;
    test_heap_check_empty(&heap);
    test_heap_check_empty(&own_heap);
}

/* Member 1 of the voters 1 to 3 and the learner 4. It is in term 2, and its log has the terms 1 and
 * 2, of which it has applied the first. */
static inline void begin(const char *scene, struct raft_opts opts)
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
    test_heap_init(&own_heap);
    blob = rcbuf_copy(&own_heap.alloc, BYTES("b"));
    if (opts.id == 0) opts.id = 1;
    opts.election_tick = 3;
    opts.heartbeat_tick = 2;
    if (opts.inflight_count_max == 0) opts.inflight_count_max = 2;
    if (opts.message_bytes_max == 0) opts.message_bytes_max = 100;
    opts.alloc = &heap.alloc;
    opts.log = quiet ? NULL : &said.face;
    disk_waits = apply_waits = false;
    const size_t before = said.len;
    assert_int_equal(TWICE(raft_new(&opts, &in, &r, &em)), 0);
    memset(shown, 0, sizeof shown);
    say_changes();
    if (before > 0) said.len = before; /* the first scene shows the start */
    SAY("\n== %s\n", scene);
}

/* The same as the leader of term 3. Member 2 has acknowledged its first entry, at index 3. */
static inline void lead(const char *scene, struct raft_opts opts)
{
    begin(scene, opts);
    const size_t before = said.len;
    DO(raft_campaign(r));
    MSG(VOTE_RESP, .from = 2, .term = 3);
    MSG(APP_RESP, .from = 2, .term = 3, .index = 3);
    said.len = before;
}

static inline int propose(enum raft_entry_type type, struct bytes data)
{
    const struct raft_entry e = {.type = type, .data = rcbuf_copy(&own_heap.alloc, data)};
    const int rc = raft_propose(r, &e, 1);
    rcbuf_unref(e.data);
    return rc;
}

static inline int put(const char *value)
{
    return propose(RAFT_ENTRY_NORMAL, bytes_str(value));
}

static inline int ticks(int count)
{
    for (; count > 0; count--)
        assert_int_equal(TWICE(raft_tick(r)), 0);
    return 0;
}

static inline struct raft_entry *entry(raft_term term, raft_index index)
{
    static struct raft_entry e;
    e = (struct raft_entry){.term = term, .index = index, .data = blob};
    return &e;
}

/* Its voters are `first` and the next two. */
static inline struct raft_snapshot *snapshot(raft_term term, raft_index index, raft_id first)
{
    static struct raft_snapshot s;
    s.meta = (struct raft_snapshot_meta){
        index, term, {.voters = {first, first + 1, first + 2}, .voter_count = 3}};
    s.data = blob;
    return &s;
}

static inline int loaded(const struct raft_entry *entries, size_t count)
{
    struct raft_entry *copy = NULL;
    assert_int_equal(TWICE(raft_entries_copy(&heap.alloc, entries, count, &copy)), 0);
    return TWICE(raft_loaded(r, &last_load, 0, copy, count));
}

/* For a case that looks at the member itself, and not at `said`. */
#define CASE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

static inline int setup(void **state)
{
    test_heap_init(&heap);
    log_lines_init(&said);
    quiet = true;
    begin("", (struct raft_opts){0});
    return 0;
}

static inline int teardown(void **state)
{
    end();
    return 0;
}

#endif
