/* Whatever a peer sends, nothing but an answer comes of it: no assertion, no memory lost. Every message is made by dice, of
 * parts that are near to what the member has or far beyond anything. */
#include "net.h"

#include "form.h"

#define RUNS form_pick(500, 3000)

enum { STEPS = 200, PENDING_MAX = 8 };

struct target {
    struct test_heap heap;
    struct prng prng;
    struct raft *r;
    struct raft_persist writes[PENDING_MAX]; /* not done yet */
    size_t write_count;
    uint64_t accepted; /* messages that were not refused */
};

static uint64_t below(struct target *t, uint64_t n)
{
    return prng_below(&t->prng, n);
}

/* --- a member ------------------------------------------------------------------------------------ */

static void write_done(struct target *t)
{
    if (t->write_count == 0) return;
    struct raft_persist p = t->writes[0];
    memmove(&t->writes[0], &t->writes[1], --t->write_count * sizeof p);
    assert_int_equal(raft_persisted(t->r, p.acks, p.ack_count), 0);
    p.acks = NULL;
    p.ack_count = 0;
    struct raft_obligation o = {.kind = RAFT_PERSIST, .u.persist = p};
    raft_obligation_deinit(&o, &t->heap.alloc);
}

static void apply(struct target *t, const struct raft_apply *a)
{
    struct raft_status st;
    struct raft_conf_change cc;
    struct raft_conf_state now;
    struct errmsg em = {""};
    for (size_t i = 0; i < a->entry_count; i++) {
        const struct raft_entry *e = &a->entries[i];
        raft_status(t->r, &st);
        if (e->type == RAFT_ENTRY_NORMAL || e->index < st.first) continue;
        if (raft_conf_change_decode(e, &cc) == 0)
            (void)raft_apply_conf_change(t->r, &cc, &now, &em);
    }
    assert_int_equal(raft_applied(t->r, a->entries[a->entry_count - 1].index), 0);
}

static void drain(struct target *t)
{
    struct raft_obligation o;
    while (raft_has_work(t->r)) {
        while (raft_take(t->r, &o) > 0) {
            if (o.kind == RAFT_PERSIST) {
                while (t->write_count == PENDING_MAX)
                    write_done(t);
                t->writes[t->write_count++] = o.u.persist;
                continue;
            }
            if (o.kind == RAFT_APPLY) apply(t, &o.u.apply);
            if (o.kind == RAFT_LOAD)
                assert_int_equal(raft_loaded(t->r, &o.u.load, E_IO, NULL, 0), 0);
            raft_obligation_deinit(&o, &t->heap.alloc);
        }
    }
}

static void begin(struct target *t)
{
    struct raft_restored in = {
        .snapshot = {.index = 5,
                     .term = 2,
                     .conf = {{1, 2, 3}, .voter_count = 3, .learners = {4}, .learner_count = 1}},
        .hard_state = {2, 0, 5}};
    const struct raft_opts o = {.id = 1,
                                .election_tick = 3,
                                .heartbeat_tick = 1,
                                .pre_vote = below(t, 2) == 0,
                                .check_quorum = below(t, 2) == 0,
                                .step_down_on_removal = below(t, 2) == 0,
                                .message_bytes_max = below(t, 2) == 0 ? 0 : 100,
                                .inflight_count_max = 1 + (uint32_t)below(t, 4),
                                .inflight_bytes_max = below(t, 2) == 0 ? 0 : 40,
                                .uncommitted_bytes_max = below(t, 2) == 0 ? 0 : 40,
                                .applying_bytes_max = below(t, 2) == 0 ? 0 : 40,
                                .seed = below(t, UINT64_MAX),
                                .alloc = &t->heap.alloc};
    struct errmsg em = {""};
    assert_int_equal(raft_new(&o, &in, &t->r, &em), 0);
}

static void end(struct target *t)
{
    while (t->write_count > 0)
        write_done(t);
    drain(t);
    while (t->write_count > 0)
        write_done(t);
    raft_free(t->r);
    test_heap_check_empty(&t->heap);
}

/* --- dice ---------------------------------------------------------------------------------------- */

static raft_index some_index(struct target *t, const struct raft_status *st)
{
    const raft_index near[] = {
        0, 1, st->hard_state.commit, st->applied, st->last, st->first, st->stable, st->floor};
    if (below(t, 40) == 0) return UINT64_MAX - below(t, 3);
    if (below(t, 40) == 0) return UINT64_MAX / 2;
    return near[below(t, 8)] + below(t, 4) - (below(t, 3) == 0 ? 1 : 0);
}

static raft_term some_term(struct target *t, const struct raft_status *st)
{
    raft_term now = st->hard_state.term;
    if (below(t, 1500) == 0) return UINT64_MAX - below(t, 6);
    if (below(t, 12) == 0) return now + 1 + below(t, 3);
    if (below(t, 12) == 0) return now == 0 ? 0 : now - 1;
    return below(t, 30) == 0 ? 0 : now;
}

/* A term that the log has at `i`, mostly. */
static raft_term term_at(struct target *t, const struct raft_status *st, raft_index i)
{
    raft_term term = raft_term_of(t->r, i);
    return term != 0 && below(t, 8) != 0 ? term : some_term(t, st);
}

static struct rcbuf *some_data(struct target *t)
{
    static const uint8_t changes[][4] = {{0x10, 0x00, 0x18, 0x02}, {0x10, 0x01, 0x18, 0x02},
                                         {0x10, 0x01, 0x18, 0x01}, {0x10, 0x03, 0x18, 0x03},
                                         {0x10, 0x00, 0x18, 0x05}, {0xff, 0xff, 0xff, 0xff}};
    if (below(t, 6) == 0) return NULL;
    return rcbuf_copy(&t->heap.alloc, bytes_of(changes[below(t, 6)], 1 + below(t, 4)));
}

static void draw_entries(struct target *t, const struct raft_status *st, struct raft_message *m)
{
    struct raft_entry es[4] = {0};
    size_t count = below(t, 5);
    raft_term term = m->log_term;
    for (size_t i = 0; i < count; i++) {
        if (below(t, 4) == 0) term = some_term(t, st);
        es[i] = (struct raft_entry){
            .term = term,
            .index = m->index + 1 + i,
            .type = (enum raft_entry_type)(below(t, 40) == 0 ? 7 : below(t, 8) % 3),
            .data = some_data(t)};
        if (below(t, 40) == 0) es[i].index = some_index(t, st);
    }
    assert_int_equal(raft_entries_copy(&t->heap.alloc, es, count, &m->entries), 0);
    m->entry_count = count;
    for (size_t i = 0; i < count; i++)
        rcbuf_unref(es[i].data);
}

static void draw_snapshot(struct target *t, const struct raft_status *st, struct raft_snapshot *s)
{
    *s = (struct raft_snapshot){0};
    s->meta.index = some_index(t, st);
    s->meta.term = some_term(t, st);
    struct raft_conf_state *cs = &s->meta.conf;
    for (raft_id id = below(t, 2); id < 6; id++) {
        if (below(t, 2) == 0) cs->voters[cs->voter_count++] = id;
        if (below(t, 8) == 0) cs->learners[cs->learner_count++] = id;
        if (below(t, 12) == 0) cs->voters_outgoing[cs->voter_outgoing_count++] = id;
        if (below(t, 20) == 0) cs->learners_next[cs->learner_next_count++] = id;
    }
    cs->auto_leave = below(t, 8) == 0;
}

static void hostile_message(struct target *t)
{
    static const raft_id senders[] = {
        2, 2, 3, 3, 4, 1, 9, 0, RAFT_ID_APPEND_THREAD, RAFT_ID_APPLY_THREAD};
    struct raft_status st;
    struct raft_snapshot s;
    raft_status(t->r, &st);
    struct raft_message m = {.type = (enum raft_message_type)below(t, RAFT_MSG_COUNT + 1),
                             .to = below(t, 20) == 0 ? 2 : 1,
                             .from = senders[below(t, 10)],
                             .term = some_term(t, &st),
                             .index = some_index(t, &st),
                             .commit = some_index(t, &st),
                             .reject_hint = some_index(t, &st),
                             .vote = below(t, 4),
                             .reject = below(t, 3) == 0};
    m.log_term = term_at(t, &st, m.index);
    m.context_len = below(t, 3) == 0 ? (uint8_t)below(t, RAFT_CONTEXT_BYTES_MAX + 2) : 0;
    for (size_t i = 0; i < m.context_len && i < RAFT_CONTEXT_BYTES_MAX; i++)
        m.context[i] = (uint8_t)below(t, 2);
    bool forwarded = m.type == RAFT_MSG_PROP || m.type == RAFT_MSG_READ_INDEX;
    if (forwarded && below(t, 8) != 0) m.term = 0;
    draw_entries(t, &st, &m);
    draw_snapshot(t, &st, &s);
    if ((m.type == RAFT_MSG_SNAP || m.type == RAFT_MSG_STORAGE_APPEND_RESP) && below(t, 8) != 0)
        m.snapshot = &s;
    t->accepted += raft_step(t->r, &m) == 0;
    m.snapshot = NULL;
    raft_message_deinit(&m, &t->heap.alloc);
}

static void own_step(struct target *t)
{
    struct raft_entry e = {.type = RAFT_ENTRY_NORMAL, .data = some_data(t)};
    switch (below(t, 6)) {
    case 0: (void)raft_propose(t->r, &e, 1); break;
    case 1: (void)raft_campaign(t->r); break;
    case 2:
        if (e.data != NULL) (void)raft_read_index(t->r, e.data);
        break;
    case 3: (void)raft_transfer_leader(t->r, 1 + below(t, 5)); break;
    default: assert_int_equal(raft_tick(t->r), 0); break;
    }
    rcbuf_unref(e.data);
}

static void nothing_a_peer_sends_is_an_assertion(void **state)
{
    static struct target t; /* large */
    (void)state;
    uint64_t accepted = 0;
    for (uint64_t run = 1; run <= RUNS; run++) {
        memset(&t, 0, sizeof t);
        test_heap_init(&t.heap);
        prng_init(&t.prng, run);
        begin(&t);
        for (int i = 0; i < STEPS; i++) {
            if (below(&t, 5) == 0)
                own_step(&t);
            else
                hostile_message(&t);
            if (below(&t, 2) == 0) write_done(&t);
            drain(&t);
        }
        accepted += t.accepted;
        end(&t);
    }
    assert_true(accepted > RUNS * STEPS / 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nothing_a_peer_sends_is_an_assertion),
    };
    return cmocka_run_group_tests_name("raft hostile", tests, NULL, NULL);
}
