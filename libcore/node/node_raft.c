/* The raft half: queues around the core, and the loop that moves work through it. */
#include "node/node_raft.h"

#include <inttypes.h>

#include "node/node_raft_int.h"

/* --- outputs ------------------------------------------------------------------------------------- */

int node__out_reserve(struct node_raft *n, size_t more)
{
    void *v = n->out;
    int rc = node__reserve(n->alloc, &v, &n->out_at, more, sizeof *n->out);
    n->out = v;
    return rc;
}

void node__out(struct node_raft *n, struct node_raft_output o)
{
    ASSERT(n->out_at.end < n->out_at.cap);
    n->out[n->out_at.end++] = o;
}

void node__out_note(struct node_raft *n, struct node_to_apply note)
{
    ASSERT(n->out_at.end < n->out_at.cap);
    node__out(n, (struct node_raft_output){.kind = NODE_RAFT_NOTE, .u.note = note});
}

void node__out_error(struct node_raft *n, struct node_waiter *w, int error)
{
    ASSERT(error < 0);
    if (w == NULL) return;
    node__out(n, (struct node_raft_output){.kind = NODE_RAFT_REPLY,
                                           .u.reply = {.waiter = w, .error = error}});
}

static void be_fatal(struct node_raft *n, const char *what, const struct errmsg *why)
{
    ASSERT(what != NULL);
    if (n->fatal.text[0] == '\0') errmsg_set(&n->fatal, "%s: %s", what, why->text);
}

/* --- what others see ----------------------------------------------------------------------------- */

static void publish(struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(st.applied <= st.hard_state.commit);
    struct node_status *s = n->opts.status;
    /* A learner, or a member that was just removed, may have shown entries that are not applied
     * here yet. */
    bool alone = raft_reads_alone(n->core) && raft_conf(n->core)->learner_count == 0 &&
                 st.applied >= n->shared_index;
    /* First what forbids, last what allows. */
    if (!alone) atomic_store(&s->reads_alone, false);
    atomic_store(&s->term, st.hard_state.term);
    atomic_store(&s->lead, st.lead);
    atomic_store(&s->commit, st.hard_state.commit);
    atomic_store(&s->leader, st.state == RAFT_LEADER);
    atomic_store_explicit(&s->vote, st.hard_state.vote, memory_order_relaxed);
    atomic_store_explicit(&s->last, st.last, memory_order_relaxed);
    atomic_store_explicit(&s->state, (int)st.state, memory_order_relaxed);
    const struct raft_conf_state *cs = raft_conf(n->core);
    bool learner = false;
    for (uint32_t i = 0; i < cs->learner_count; i++)
        learner |= cs->learners[i] == n->opts.id;
    atomic_store(&s->learner, learner);
    atomic_store_explicit(&s->sole_voter, raft_is_sole_voter(n->core), memory_order_relaxed);
    if (alone) atomic_store(&s->reads_alone, true);
}

/* Changes of leadership go to the apply half before anything that was committed under them. */
static int tell_roles(struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(st.id == n->opts.id);
    int rc = node__out_reserve(n, 3 + n->read_count);
    if (rc < 0) return rc;
    bool leads = st.state == RAFT_LEADER;
    raft_term term = st.hard_state.term;
    bool early = n->failed_lead != 0 && term != n->failed_term;
    if (n->leading && (!leads || term != n->led_term)) {
        node__out_note(n, (struct node_to_apply){.kind = NODE_LOST, .term = n->led_term});
        n->leading = false;
    }
    if (leads && !n->leading) {
        node__out_note(n, (struct node_to_apply){.kind = NODE_LEADER, .term = term});
        n->leading = true;
        n->led_term = term;
        node__log_step(n);
    }
    if (st.lead != 0) n->failed_lead = 0;
    if (st.lead == n->lead_told) return 0;
    node__out_note(n, (struct node_to_apply){.kind = NODE_LEAD, .id = st.lead, .early = early});
    n->lead_told = st.lead;
    if (st.lead == 0) return 0;
    if (n->had_leader) node__reads_leader_changed(n);
    n->round_resend = true;
    n->had_leader = true;
    return 0;
}

/* --- obligations --------------------------------------------------------------------------------- */

static int ticket_reserve(struct node_raft *n)
{
    void *v = n->tickets;
    int rc = node__reserve(n->alloc, &v, &n->ticket_at, 1, sizeof *n->tickets);
    n->tickets = v;
    return rc;
}

/* Hands out the next write, with the hard state that has been waiting for one. */
static void out_write(struct node_raft *n, struct node_persist write)
{
    ASSERT(raft_hard_state_empty(write.hard_state));
    write.seq = n->seq_next++;
    write.hard_state = n->unwritten;
    n->unwritten = (struct raft_hard_state){0};
    n->rest_since_ns = 0;
    node__election_write(n, &write);
    node__terms_write(n, &write);
    node__out(n, (struct node_raft_output){.kind = NODE_RAFT_PERSIST, .u.persist = write});
}

/* A new commit index needs no sync, and so no write of its own: that would wake the WAL's thread
 * twice for each entry. Acknowledgements wait for the latest write, whichever that is. */
static void on_persist(struct node_raft *n, struct raft_persist *p)
{
    ASSERT(n->ticket_at.end < n->ticket_at.cap);
    ASSERT(p->must_sync || (p->entry_count == 0 && p->snapshot == NULL));
    if (!raft_hard_state_empty(p->hard_state)) n->unwritten = p->hard_state;
    if (p->must_sync || n->stopping) {
        out_write(n, (struct node_persist){.entries = p->entries,
                                           .entry_count = p->entry_count,
                                           .snapshot = p->snapshot,
                                           .must_sync = p->must_sync});
    }
    if (p->ack_count == 0) return;
    size_t bytes = 0;
    for (size_t i = 0; i < p->entry_count; i++) {
        bytes += rcbuf_bytes(p->entries[i].data).len;
        health_entry_appended(n->health, rcbuf_bytes(p->entries[i].data).len);
    }
    n->tickets[n->ticket_at.end++] =
        (struct node__ticket){.seq = n->seq_next - 1,
                              .acks = p->acks,
                              .ack_count = p->ack_count,
                              .entry_bytes = bytes,
                              .snapshot_index = p->snapshot ? p->snapshot->meta.index : 0};
}

/* Returns the last committed entry that the WAL has. A new leader may replace later ones, and raft
 * then lowers `stable`, so only up to here does an index stand for one term. A received snapshot
 * counts as stable too early, and is reported by NODE_INSTALL instead. */
static raft_index synced_index(const struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(n->synced_told <= st.hard_state.commit);
    if (st.applied + 1 < st.first) return n->synced_told;
    return st.stable < st.hard_state.commit ? st.stable : st.hard_state.commit;
}

/* A sync that precedes its commit is told with the span, and wakes nobody. */
static void tell_synced(struct node_raft *n)
{
    ASSERT(n->core != NULL);
    if (n->synced_told >= n->handed_index) return;
    raft_index index = synced_index(n);
    if (index <= n->synced_told || node__out_reserve(n, 1) < 0) return;
    n->synced_told = index;
    node__out_note(n, (struct node_to_apply){.kind = NODE_SYNCED, .index = index});
    node__log_applied(n);
}

static void on_apply(struct node_raft *n, struct raft_apply *a)
{
    ASSERT(a->entries[0].index > n->handed_index);
    n->handed_index = a->entries[a->entry_count - 1].index;
    n->synced_told = synced_index(n);
    health_entries_committed(n->health, a->entries, a->entry_count);
    node__terms_committed(n, a->entries, a->entry_count);
    /* A leader's first entry is in force: rounds that could not begin before can now. */
    for (size_t i = 0; i < a->entry_count; i++)
        if (a->entries[i].type == RAFT_ENTRY_NORMAL && rcbuf_bytes(a->entries[i].data).len == 0)
            n->round_resend = true;
    node__out_note(n, (struct node_to_apply){.kind = NODE_SPAN,
                                             .index = n->synced_told,
                                             .entries = a->entries,
                                             .entry_count = a->entry_count});
}

/* Returns true if `next` makes `last`, which has not left yet, redundant. */
static bool supersedes(const struct raft_message *next, const struct raft_message *last)
{
    ASSERT(next->to != 0);
    return next->type == RAFT_MSG_APP_RESP && last->type == RAFT_MSG_APP_RESP && !next->reject &&
           !last->reject && next->to == last->to && next->term == last->term &&
           next->index >= last->index;
}

/* Returns true if `m` only answers the news of a commit, by repeating the last acknowledgement. A
 * leader that has missed that one asks again after a heartbeat, and then has no news. */
static bool repeats_ack(struct node_raft *n, const struct raft_message *m)
{
    if (m->type != RAFT_MSG_APP_RESP || m->reject) return false;
    struct raft_status st;
    raft_status(n->core, &st);
    const struct node__acked last = n->acked;
    ASSERT(last.commit <= st.hard_state.commit);
    n->acked = (struct node__acked){m->term, m->index, st.hard_state.commit};
    return m->term == last.term && m->index == last.index && st.hard_state.commit > last.commit;
}

/* Completes the message of a snapshot. Returns false if it is not to be sent now. */
static bool snapshot_leaves(struct node_raft *n, struct raft_message *m)
{
    ASSERT(m->type == RAFT_MSG_SNAP);
    if (!node__transfer_begins(n, m->to)) return false;
    if (node__terms_attach(n, m) == 0) return true;
    node__transfer_ended(n, m->to, false);
    return false;
}

static void on_send(struct node_raft *n, struct raft_message *m)
{
    ASSERT(m->to != n->opts.id);
    if (!health_may_send(n->health, m)) {
        raft_message_deinit(m, n->alloc);
        return;
    }
    if (repeats_ack(n, m) || node__grant_is_stale(n, m)) return;
    if (m->type == RAFT_MSG_SNAP && !snapshot_leaves(n, m)) {
        raft_message_deinit(m, n->alloc);
        return;
    }
    node__removal_tell(n, m);
    health_mark_response(n->health, m);
    struct node_raft_output *last = n->out_at.end > n->out_at.head ? &n->out[n->out_at.end - 1]
                                                                   : NULL;
    if (last != NULL && last->kind == NODE_RAFT_SEND && supersedes(m, &last->u.message)) {
        last->u.message.index = m->index;
        return;
    }
    enum node_raft_output_kind kind = m->type == RAFT_MSG_SNAP ? NODE_RAFT_SEND_SNAPSHOT
                                                               : NODE_RAFT_SEND;
    node__out(n, (struct node_raft_output){.kind = kind, .u.message = *m});
}

static void on_obligation(struct node_raft *n, struct raft_obligation *o)
{
    ASSERT(n->out_at.end < n->out_at.cap);
    switch (o->kind) {
    case RAFT_SEND: on_send(n, &o->u.message); break;
    case RAFT_PERSIST: on_persist(n, &o->u.persist); break;
    case RAFT_APPLY: on_apply(n, &o->u.apply); break;
    case RAFT_READ_OK:
        node__reads_answered(n, &o->u.read);
        health_read_answered(n->health, &o->u.read);
        rcbuf_unref(o->u.read.context);
        break;
    case RAFT_LOAD:
        node__out(n, (struct node_raft_output){.kind = NODE_RAFT_LOAD, .u.load = o->u.load});
        break;
    }
}

/* False: no memory, or nothing left. */
static bool drain_one(struct node_raft *n)
{
    ASSERT(n->core != NULL);
    struct raft_obligation o;
    if (!raft_has_work(n->core)) return false;
    if (node__out_reserve(n, 1) < 0 || ticket_reserve(n) < 0) return false;
    int rc = raft_take(n->core, &o);
    if (rc > 0) on_obligation(n, &o);
    return rc >= 0;
}

/* A sole voter has nobody to wait for: it campaigns as soon as it may. */
static void campaign_alone(struct node_raft *n)
{
    struct raft_status st;
    if (!n->campaign_wanted) return;
    raft_status(n->core, &st);
    ASSERT(st.applied <= st.hard_state.commit);
    /* A member that joins replays old configurations, and must not act on them. */
    if (st.lead != 0 || health_is_diverged(n->health)) n->campaign_wanted = false;
    if (!n->campaign_wanted || !raft_is_sole_voter(n->core)) return;
    if (!health_may(n->health, HEALTH_MAY_CAMPAIGN)) return;
    if (st.applied < st.hard_state.commit) return;
    if (st.state == RAFT_FOLLOWER && raft_campaign(n->core) < 0) return;
    n->campaign_wanted = false;
}

/* As for a change of members, the commit index is synced before the store's members take effect. */
static void sync_for_repair(struct node_raft *n)
{
    if (health_repair_index(n->health) == 0) return;
    if (node__out_reserve(n, 1) < 0 || ticket_reserve(n) < 0) return;
    if (!health_repair_needs_sync(n->health)) return;
    n->tickets[n->ticket_at.end++] = (struct node__ticket){.seq = n->seq_next, .repairs = true};
    out_write(n, (struct node_persist){.must_sync = true});
}

static void pump_once(struct node_raft *n)
{
    ASSERT(n->core != NULL);
    if (n->fatal.text[0] != '\0') return;
    if (health_poll_blank(n->health)) node__health_act(n);
    campaign_alone(n);
    node__election_pump(n);
    node__propose_waiting(n);
    /* The flag goes down before a conf change just appended is sent or persisted. */
    publish(n);
    const int rc = tell_roles(n);
    node__health_observe(n);
    if (rc < 0) return;
    node__lead_pump(n);
    tell_synced(n);
    node__reads_pump(n);
    if (health_poll_isolation(n->health)) node__health_act(n);
    while (drain_one(n)) {}
    sync_for_repair(n);
}

/* Returns true if acknowledgements were waiting for a write that had already completed. */
static bool release_acks(struct node_raft *n)
{
    ASSERT(n->seq_done < n->seq_next);
    bool any = n->ticket_at.head < n->ticket_at.end;
    return any && n->tickets[n->ticket_at.head].seq <= n->seq_done &&
           node_raft_persisted(n, n->seq_done) == 0;
}

static void pump(struct node_raft *n)
{
    ASSERT(n->core != NULL);
    do {
        pump_once(n);
    } while (release_acks(n));
}

static int take_fatal(struct node_raft *n, struct node_raft_output *out)
{
    ASSERT(n->out_at.head == n->out_at.end || n->fatal.text[0] != '\0');
    if (n->fatal.text[0] == '\0' || n->fatal_told) return 0;
    n->fatal_told = true;
    *out = (struct node_raft_output){.kind = NODE_RAFT_FATAL, .u.fatal = &n->fatal};
    return 1;
}

int node_raft_take(struct node_raft *n, struct node_raft_output *out)
{
    ASSERT(out != NULL);
    if (n->out_at.head == n->out_at.end) pump(n);
    if (n->out_at.head == n->out_at.end) {
        out->kind = NODE_RAFT_TRANSFER;
        return node__transfers_take(n, &out->u.transfer) ? 1 : take_fatal(n, out);
    }
    *out = n->out[n->out_at.head];
    node__drop_first(&n->out_at);
    return 1;
}

/* --- other inputs -------------------------------------------------------------------------------- */

/* When no entry has followed for a while, the commit index gets a write of its own, so that a
 * reader of the WAL can tell that the last entry is committed. It still needs no sync. A sole
 * voter's can wait, since readers take all its entries for committed (offline/replay/replay.h). */
static void write_commit_at_rest(struct node_raft *n)
{
    ASSERT(n->rest_since_ns <= n->now_ns);
    if (raft_hard_state_empty(n->unwritten) || n->disk_full) return;
    if (n->rest_since_ns == 0) n->rest_since_ns = n->now_ns;
    const struct node_status *s = n->opts.status;
    const bool patient = raft_is_sole_voter(n->core) && atomic_load(&s->trickles) &&
                         !atomic_load(&s->archived);
    const int64_t rest_ns = patient ? NODE__TRICKLE_REST_NS : NODE__REST_NS;
    if (n->now_ns - n->rest_since_ns >= rest_ns && node__out_reserve(n, 1) == 0)
        out_write(n, (struct node_persist){0});
}

void node_raft_set_time(struct node_raft *n, int64_t now_ns)
{
    ASSERT(now_ns >= n->real_ns);
    if (n->real_ns != 0) n->real_ns = now_ns; /* timeouts begin with the first tick */
    node__health_observe(n);
}

int node_raft_tick(struct node_raft *n, int64_t now_ns)
{
    ASSERT(now_ns >= n->real_ns);
    bool first = n->now_ns == 0;
    if (first) n->round_start_ns = n->round_sent_ns = now_ns;
    n->real_ns = now_ns;
    n->now_ns = first ? now_ns : n->now_ns + n->opts.tick_ns;
    node__health_tick(n);
    int rc = node__election_waits(n) || health_holds_back(n->health) ? 0 : raft_tick(n->core);
    node__lead_tick(n);
    node__transfers_tick(n);
    node__health_tick_repair(n);
    node__election_tick(n);
    node__log_step(n);
    node__early_tick(n);
    node__health_tick_isolation(n);
    node__waiting_tick(n, first);
    node__reads_tick(n);
    write_commit_at_rest(n);
    return rc;
}

void node_raft_advance(struct node_raft *n, uint32_t ticks)
{
    ASSERT(n->core != NULL);
    raft_skip_ticks(n->core, ticks);
}

/* A leader only names as committed what this member has acknowledged. Voting with a log that has
 * lost such entries could lose them for the whole cluster. */
static void check_heartbeat(struct node_raft *n, const struct raft_message *m)
{
    struct raft_status st;
    struct errmsg why = {""};
    raft_status(n->core, &st);
    ASSERT(m->type == RAFT_MSG_HEARTBEAT);
    if (m->commit <= st.last || m->term != st.hard_state.term || st.lead != m->from) return;
    errmsg_set(&why,
               "the leader knows it to have index %" PRIu64 ", but its WAL ends at %" PRIu64
               "; run `etcd-ctl member remove` and `member add` for it, then start it with an "
               "empty data directory; see \"One member has lost its data\" in recovery.md",
               m->commit, st.last);
    atomic_store(&n->opts.status->lost_log, true);
    be_fatal(n, "this member has lost data", &why);
}

/* True for a message that would have to be written before it is answered, or asks for a vote. */
static bool needs_disk(const struct raft_message *m)
{
    ASSERT(m != NULL);
    return m->type == RAFT_MSG_APP || m->type == RAFT_MSG_PROP || m->type == RAFT_MSG_VOTE ||
           m->type == RAFT_MSG_PRE_VOTE || m->type == RAFT_MSG_TIMEOUT_NOW;
}

/* Returns true if `m` would make a member that joins commit only entries of term 1. Those add the
 * first members one by one, and a part of them is a configuration that the cluster never had: the
 * member could elect itself in it. Any later entry follows all of them. */
static bool commits_part_of_bootstrap(const struct node_raft *n, const struct raft_message *m)
{
    ASSERT(m != NULL);
    if (m->type != RAFT_MSG_APP && m->type != RAFT_MSG_HEARTBEAT) return false;
    if (atomic_load_explicit(&n->opts.status->commit, memory_order_relaxed) != 0) return false;
    raft_index index = m->commit;
    if (m->type == RAFT_MSG_APP && index > m->index + m->entry_count)
        index = m->index + m->entry_count;
    if (m->entry_count > 0 && index > m->index) return m->entries[index - m->index - 1].term == 1;
    return raft_term_of(n->core, index) == 1;
}

/* A heartbeat without its commit index only says who leads. */
static int step_abstaining(struct node_raft *n, const struct raft_message *m)
{
    if (m->type != RAFT_MSG_HEARTBEAT) return 0;
    struct raft_message bare = *m;
    bare.commit = 0;
    health_hear(n->health, m);
    return raft_step(n->core, &bare);
}

/* `rc` is what raft has returned for the message. */
static void examine(struct node_raft *n, const struct raft_message *m, int rc)
{
    if (m->type == RAFT_MSG_HEARTBEAT && rc == E_INVAL) check_heartbeat(n, m);
    if (m->type != RAFT_MSG_HEARTBEAT && m->type != RAFT_MSG_APP) return;
    if (health_compare_logs(n->health, m)) node__health_act(n);
}

static int step_message(struct node_raft *n, const struct raft_message *m)
{
    ASSERT(m != NULL);
    /* A snapshot comes with its database, through node_raft_snapshot(). */
    if (m->type == RAFT_MSG_SNAP) return E_INVAL;
    node__election_hear(n, m);
    health_hear(n->health, m);
    if (n->disk_full && needs_disk(m)) return 0;
    if (m->type == RAFT_MSG_APP && !node__log_admits(n, m)) return 0;
    if (m->type == RAFT_MSG_APP) node__early_keep(n, m);
    if (m->type == RAFT_MSG_PROP) return node__forwarded_proposal(n, m);
    if (m->type == RAFT_MSG_TIMEOUT_NOW && n->leaving) return 0;
    if (commits_part_of_bootstrap(n, m)) {
        struct raft_message uncommitted = *m;
        uncommitted.commit = 0;
        return raft_step(n->core, &uncommitted);
    }
    int rc = raft_step(n->core, m);
    if (rc == 0) node__removal_hear(n, m);
    examine(n, m, rc);
    return rc;
}

int node_raft_message(struct node_raft *n, const struct raft_message *m)
{
    struct raft_message early;
    if (!health_admits_message(n->health, m)) return 0;
    if (health_abstains(n->health)) return step_abstaining(n, m);
    int rc = step_message(n, m);
    if (rc < 0 || m->type != RAFT_MSG_APP) return rc;
    while (node__early_take(n, &early)) {
        (void)step_message(n, &early); /* the leader repeats what fails */
        raft_message_deinit(&early, n->alloc);
    }
    return 0;
}

void node_raft_unreachable(struct node_raft *n, raft_id id)
{
    ASSERT(id != 0);
    raft_report_unreachable(n->core, id);
}

/* Errors: as raft_apply_conf_change(). */
static int switch_conf(struct node_raft *n, const struct node__ticket *t,
                       struct raft_conf_state *now, struct errmsg *em)
{
    ASSERT(t->conf_index > 0);
    struct raft_conf_change cc = {.change_count = 1};
    struct raft_status st;
    raft_status(n->core, &st);
    cc.changes[0] = t->conf;
    if (t->conf.type == RAFT_CONF_REMOVE_NODE) n->shared_index = st.hard_state.commit;
    if (t->conf_index >= st.first) return raft_apply_conf_change(n->core, &cc, now, em);
    /* A snapshot was received since the entry was handed out, and its configuration has this change and later ones. */
    *now = *raft_conf(n->core);
    return 0;
}

static int on_conf_synced(struct node_raft *n, const struct node__ticket *t)
{
    ASSERT(t->conf_index > 0);
    struct raft_conf_state *now = alloc_new(n->alloc, sizeof *now);
    if (now == NULL) return E_NOMEM;
    struct errmsg em = {""};
    int rc = switch_conf(n, t, now, &em);
    if (rc < 0) {
        alloc_free(n->alloc, now, sizeof *now);
        if (rc == E_NOMEM) return rc;
        be_fatal(n, "cannot apply a committed configuration change", &em);
        return 0;
    }
    n->switched_index = t->conf_index;
    node__out_note(
        n, (struct node_to_apply){.kind = NODE_CONF_DONE, .index = t->conf_index, .conf = now});
    if (t->conf.type == RAFT_CONF_REMOVE_NODE && t->conf.node_id != 0)
        node__election_removed(n, t->conf.node_id);
    return 0;
}

/* The commit index is synced before the change takes effect. Otherwise a restart could bring back a
 * configuration that is two changes old, whose majorities need not overlap with today's. */
static int on_conf_change(struct node_raft *n, const struct node_to_raft *note)
{
    ASSERT(note->index > 0);
    int rc = ticket_reserve(n);
    if (rc < 0) return rc;
    n->tickets[n->ticket_at.end++] =
        (struct node__ticket){.seq = n->seq_next, .conf_index = note->index, .conf = note->conf};
    out_write(n, (struct node_persist){.must_sync = true});
    return 0;
}

static int on_repair_synced(struct node_raft *n)
{
    struct errmsg em = {""};
    int rc = node__repair_synced(n, &em);
    if (rc == E_INVAL) be_fatal(n, "cannot use the members of a donor's store", &em);
    return rc == E_NOMEM ? rc : 0;
}

static int on_ticket(struct node_raft *n, const struct node__ticket *t)
{
    ASSERT(t->seq < n->seq_next);
    int rc = node__out_reserve(n, 1);
    if (rc < 0) return rc;
    if (t->conf_index != 0) return on_conf_synced(n, t);
    if (t->repairs) return on_repair_synced(n);
    rc = raft_persisted(n->core, t->acks, t->ack_count);
    if (t->snapshot_index != 0) health_entries_skipped(n->health);
    if (rc == 0 && t->snapshot_index != 0)
        node__out_note(n, (struct node_to_apply){.kind = NODE_INSTALL, .index = t->snapshot_index});
    return rc;
}

int node_raft_persisted(struct node_raft *n, uint64_t seq)
{
    ASSERT(seq < n->seq_next);
    while (n->ticket_at.head < n->ticket_at.end && n->tickets[n->ticket_at.head].seq <= seq) {
        int rc = on_ticket(n, &n->tickets[n->ticket_at.head]);
        if (rc < 0) return rc;
        health_entries_synced(n->health, n->tickets[n->ticket_at.head].entry_bytes);
        node__drop_first(&n->ticket_at);
    }
    n->seq_done = seq;
    return 0;
}

static int on_applied(struct node_raft *n, const struct node_to_raft *note)
{
    ASSERT(note->index > 0);
    int rc = raft_applied(n->core, note->index);
    if (rc == 0) node__log_applied(n);
    if (rc == 0 && note->index >= n->transfers.installing) n->transfers.installing = 0;
    if (rc == 0 && note->ack) node__log_step(n); /* the members may have changed */
    if (rc == 0 && note->ack)
        node__out_note(n, (struct node_to_apply){.kind = NODE_NOTED, .index = note->index});
    return rc;
}

int node_raft_note(struct node_raft *n, struct node_to_raft *note)
{
    ASSERT(note != NULL);
    int rc = node__out_reserve(n, 1);
    if (rc < 0) return rc;
    switch (note->kind) {
    case NODE_APPLIED: return on_applied(n, note);
    case NODE_CONF_CHANGE: node__log_conf_change(n, note); return on_conf_change(n, note);
    case NODE_PROPOSE:
    case NODE_REPEAT: return node__own_proposal(n, note);
    case NODE_CONFIRM: n->confirm_wanted = true; return 0;
    case NODE_DAMAGED: node__repair_begin(n, note); return 0;
    case NODE_REPAIRED: node__repair_end(n); return 0;
    case NODE_COMPACT_LOG:
        n->floor_wanted = note->index;
        node__log_step(n);
        return 0;
    case NODE_BARRIER: node__log_barrier(n, note->index); return 0;
    }
    return 0;
}

int node_raft_stop(struct node_raft *n)
{
    ASSERT(n->core != NULL);
    if (n->stopping) return 0;
    int rc = node__out_reserve(n, n->waiting_at.end - n->waiting_at.head + n->read_count + 2);
    if (rc < 0) return rc;
    n->stopping = true;
    node__health_observe(n);
    if (!raft_hard_state_empty(n->unwritten)) out_write(n, (struct node_persist){0});
    node__fail_waiting(n, E_STOPPED);
    node__reads_fail_list(n, &n->round, E_STOPPED);
    node__reads_fail_list(n, &n->next_round, E_STOPPED);
    node__out_note(n, (struct node_to_apply){.kind = NODE_STOPPING});
    atomic_store(&n->opts.status->stopped, true);
    return 0;
}

/* --- birth and death ----------------------------------------------------------------------------- */

static int make_core(struct node_raft *n, const struct raft_restored *restored,
                     const struct raft_entry *first, size_t first_count, struct errmsg *em)
{
    ASSERT(n->core == NULL);
    const struct raft_opts ro = {
        .id = n->opts.id,
        .election_tick = n->opts.election_ticks,
        .heartbeat_tick = 1,
        .pre_vote = n->opts.pre_vote,
        .check_quorum = true,
        .message_bytes_max = NODE__MESSAGE_BYTES_MAX,
        .inflight_bytes_max = NODE__INFLIGHT_BYTES_MAX,
        .inflight_count_max = n->opts.appends_max ? n->opts.appends_max : NODE__INFLIGHT_COUNT_MAX,
        .apply_unstable = true,
        .applying_bytes_max = NODE__APPLYING_BYTES_MAX,
        .seed = n->opts.seed,
        .alloc = n->opts.alloc,
        .log = n->opts.log,
    };
    int rc = raft_new(&ro, restored, &n->core, em);
    if (rc < 0) return rc;
    return first_count == 0 ? 0 : raft_bootstrap(n->core, first, first_count);
}

int node_raft_new(const struct node_raft_opts *opts, const struct raft_restored *restored,
                  const struct raft_entry *first, size_t first_count, struct node_raft **out,
                  struct errmsg *em)
{
    ASSERT(opts->ids != NULL && opts->status != NULL);
    ASSERT(opts->tick_ns > 0);
    struct node_raft *n = alloc_zero(opts->alloc, sizeof *n);
    if (n == NULL) return E_NOMEM;
    n->opts = *opts;
    n->alloc = opts->alloc;
    n->timeout_ns = node__timeout_ns(opts->timeout_ns, opts->election_ticks, opts->tick_ns);
    n->seq_next = 1;
    n->campaign_wanted = true;
    list_init(&n->round);
    list_init(&n->next_round);
    list_init(&n->moves);
    list_init(&n->transfers.arrivals);
    node__log_init(n, restored);
    node__terms_init(n, restored);
    int rc = make_core(n, restored, first, first_count, em);
    if (rc == 0) rc = node__health_new(n);
    if (rc < 0) {
        node_raft_free(n);
        return rc;
    }
    publish(n);
    node__health_observe(n);
    *out = n;
    return 0;
}

static void free_output(struct node_raft *n, struct node_raft_output *o)
{
    ASSERT(o->kind != NODE_RAFT_REPLY);
    switch (o->kind) {
    case NODE_RAFT_PERSIST: node_persist_deinit(&o->u.persist, n->alloc); break;
    case NODE_RAFT_SEND:
    case NODE_RAFT_SEND_SNAPSHOT: raft_message_deinit(&o->u.message, n->alloc); break;
    case NODE_RAFT_NOTE: node_to_apply_deinit(&o->u.note, n->alloc); break;
    case NODE_RAFT_TRANSFER:
    case NODE_RAFT_LOAD:
    case NODE_RAFT_REPLY:
    case NODE_RAFT_FATAL: break;
    }
}

void node_raft_free(struct node_raft *n)
{
    if (n == NULL) return;
    ASSERT(list_empty(&n->round) && list_empty(&n->next_round));
    for (size_t i = n->out_at.head; i < n->out_at.end; i++)
        free_output(n, &n->out[i]);
    for (size_t i = n->waiting_at.head; i < n->waiting_at.end; i++)
        rcbuf_unref(n->waiting[i].data);
    for (size_t i = n->ticket_at.head; i < n->ticket_at.end; i++)
        raft_messages_free(n->alloc, n->tickets[i].acks, n->tickets[i].ack_count);
    alloc_free(n->alloc, n->out, n->out_at.cap * sizeof *n->out);
    alloc_free(n->alloc, n->waiting, n->waiting_at.cap * sizeof *n->waiting);
    alloc_free(n->alloc, n->tickets, n->ticket_at.cap * sizeof *n->tickets);
    node__early_clear(n);
    health_free(n->health);
    raft_free(n->core);
    alloc_free(n->alloc, n, sizeof *n);
}

void node_persist_deinit(struct node_persist *p, const struct alloc *alloc)
{
    ASSERT(p != NULL);
    raft_entries_free(alloc, p->entries, p->entry_count);
    rcbuf_unref(p->terms);
    if (p->snapshot != NULL) {
        rcbuf_unref(p->snapshot->data);
        alloc_free(alloc, p->snapshot, sizeof *p->snapshot);
    }
    *p = (struct node_persist){.seq = p->seq};
}

const struct raft *node_raft_core(const struct node_raft *n)
{
    ASSERT(n->core != NULL);
    return n->core;
}
