/* The apply half: notes in, entries through `apply` in slices, answers out. */
#include "node/node_apply.h"

#include "alarm/alarm.h"
#include "env/failpoint.h"
#include "health/lineage.h"
#include "node/node_apply_int.h"
#include "node/node_apply_repeat_int.h"
#include "node/node_repair.h"

/* --- outputs ------------------------------------------------------------------------------------- */

int node__apply_reserve(struct node_apply *n, size_t more)
{
    void *v = n->out;
    int rc = node__reserve(n->alloc, &v, &n->out_at, more, sizeof *n->out);
    n->out = v;
    return rc;
}

void node__apply_out(struct node_apply *n, struct node_apply_output o)
{
    ASSERT(n->out_at.end < n->out_at.cap);
    n->out[n->out_at.end++] = o;
}

void node__apply_note(struct node_apply *n, struct node_to_raft note)
{
    ASSERT(n->out_at.end < n->out_at.cap);
    node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_NOTE, .u.note = note});
}

void node__apply_reply(struct node_apply *n, struct node_waiter *w, int error,
                       struct apply_result *result)
{
    ASSERT(w != NULL);
    node__apply_out(
        n, (struct node_apply_output){.kind = NODE_APPLY_REPLY, .u.reply = {w, error, result}});
}

/* --- notes --------------------------------------------------------------------------------------- */

static int put_span(struct node_apply *n, struct node__span span, raft_index durable)
{
    ASSERT(span.count > 0 || span.snapshot_index == durable);
    void *v = n->spans;
    int rc = node__reserve(n->alloc, &v, &n->span_at, 1, sizeof *n->spans);
    n->spans = v;
    if (rc < 0) return rc;
    node__synced(n, durable);
    n->spans[n->span_at.end++] = span;
    return 0;
}

static int on_span(struct node_apply *n, const struct node_to_apply *note)
{
    ASSERT(note->entry_count > 0);
    return put_span(n, (struct node__span){.entries = note->entries, .count = note->entry_count},
                    note->index);
}

static void on_lost(struct node_apply *n)
{
    ASSERT(n->leases != NULL);
    n->lead_term = 0;
    n->primary = false;
    n->promoting = false;
    n->unconfirmed = false;
    node__lease_lost(n);
}

static void on_lead(struct node_apply *n, raft_id lead, bool early)
{
    ASSERT(n->now_ns >= n->lead_elected_ns);
    n->lead = lead;
    n->elected_early = early;
    if (lead != 0) n->lead_elected_ns = n->now_ns;
}

static struct pb_ids ids_of(const raft_id *ids, uint32_t count)
{
    ASSERT(count <= RAFT_MEMBERS_MAX);
    return (struct pb_ids){ids, count};
}

static void on_conf_done(struct node_apply *n, const struct raft_conf_state *cs)
{
    ASSERT(n->entry == NODE__ENTRY_AWAITS_RAFT);
    const struct pb_conf_state now = {
        .voters = ids_of(cs->voters, cs->voter_count),
        .learners = ids_of(cs->learners, cs->learner_count),
        .voters_outgoing = ids_of(cs->voters_outgoing, cs->voter_outgoing_count),
        .learners_next = ids_of(cs->learners_next, cs->learner_next_count),
        .auto_leave = cs->auto_leave,
    };
    apply_conf_done(n->core, &now);
    node__entry_move(n, NODE__ENTRY_RUNNING);
}

static void on_read_ok(struct node_apply *n, const struct node_to_apply *note)
{
    ASSERT(note->kind == NODE_READ_OK);
    if (note->confirm) node__lease_confirmed(n);
    node__reads_wait(n, note->waiter, note->index);
}

static void on_stopping(struct node_apply *n)
{
    ASSERT(n->opts.status != NULL);
    n->stopping = true;
    n->commit.wanted = true;
    on_lost(n);
}

static int take_note(struct node_apply *n, struct node_to_apply *note)
{
    ASSERT(note != NULL);
    switch (note->kind) {
    case NODE_SPAN: return on_span(n, note);
    case NODE_SYNCED: node__synced(n, note->index); return 0;
    case NODE_INSTALL:
        return put_span(n, (struct node__span){.snapshot_index = note->index}, note->index);
    case NODE_REPAIR: n->damage.store_index = note->index; return 0;
    case NODE_REGISTER:
        note->waiter->entry = note->data;
        node__register(n, note->waiter);
        return 0;
    case NODE_UNMARKED: node__void_proof(map_u64_get(&n->waiters, note->id)); return 0;
    case NODE_GO_ON: node__go_on(n); return 0;
    case NODE_HALT: n->damage.tolerated = false; return 0;
    case NODE_LEADER: n->lead_term = note->term; return 0;
    case NODE_LOST: on_lost(n); return 0;
    case NODE_LEAD: on_lead(n, note->id, note->early); return 0;
    case NODE_READ_OK: on_read_ok(n, note); return 0;
    case NODE_CONF_DONE:
        on_conf_done(n, note->conf);
        node_conf_free(note->conf, n->alloc);
        return 0;
    case NODE_NOTED: node__answer_noted(n, note->index); return 0;
    case NODE_NO_SPACE: node_apply_no_space(n); return 0;
    case NODE_STOPPING: on_stopping(n); return 0;
    }
    return 0;
}

int node_apply_note(struct node_apply *n, struct node_to_apply *note)
{
    ASSERT(note != NULL);
    int rc = node__apply_reserve(n, 1);
    if (rc == 0) rc = take_note(n, note);
    if (rc == 0) *note = (struct node_to_apply){.kind = note->kind};
    return rc;
}

/* --- entries ------------------------------------------------------------------------------------- */

static void be_fatal(struct node_apply *n, const struct apply_output *out)
{
    ASSERT(out->fatal != NULL);
    if (n->fatal.text[0] != '\0') return;
    errmsg_set(&n->fatal, "%s%s", out->fatal, out->damaged ? "; " HEALTH_RESTART_ADVICE : "");
}

/* Keeps the answer for what must come first, or gives it. */
static void answer_waiter(struct node_apply *n, struct node_waiter *w,
                          const struct apply_output *out, struct apply_result *result, bool conf)
{
    ASSERT(w->held == NULL);
    if (conf) {
        /* Answered when raft has noted it, or its next change might be refused as pending. */
        w->read_index = out->index;
        node__hold(&n->noted, w, result);
    } else if (out->compact_physical && result != NULL && result->error == 0) {
        w->read_index = (uint64_t)mvcc_compacted(n->mvcc);
        node__hold(&n->compacting, w, result);
    } else {
        node__apply_reply(n, w, result == NULL ? E_STOPPED : result->error, result);
    }
}

/* Up to two outputs, which have room. */
static void answer(struct node_apply *n, struct apply_output *out, bool conf)
{
    ASSERT(!out->replayed || out->result == NULL);
    struct apply_result *result = out->result;
    out->result = NULL;
    /* Over the quota: the request took effect, each member asks for the alarm, and the answer comes after it. */
    uint64_t alarm_id = out->raise_nospace ? node__raise_nospace(n) : 0;
    struct node_waiter *w = node__unregister(n, out->request_id);
    if (w == NULL) {
        apply_result_free(result);
        return;
    }
    if (w->held != NULL) {
        /* This entry was the alarm that the answer waited for. */
        apply_result_free(result);
        result = w->held;
        w->held = NULL;
    }
    if (alarm_id == 0) {
        answer_waiter(n, w, out, result, conf);
        return;
    }
    w->request_id = alarm_id;
    w->held = result;
    node__register(n, w);
}

static void tell_versions(struct node_apply *n, const struct apply_output *out)
{
    ASSERT(n->core != NULL);
    struct node_apply_output o;
    if (out->members_changed) {
        node_ids_avoid(n->opts.ids, n->opts.apply.member_id, apply_members(n->core));
        o = (struct node_apply_output){.kind = NODE_APPLY_MEMBERS};
        o.u.members = membership_ref(apply_members(n->core));
        node__apply_out(n, o);
        n->storage_version_due = true;
    }
    if (out->alarms_changed || out->nospace_of != 0) node__note_alarm(n, out);
    if (out->alarms_changed) {
        o = (struct node_apply_output){.kind = NODE_APPLY_ALARMS};
        o.u.alarms = alarm_ref(apply_alarms(n->core));
        node__apply_out(n, o);
    }
    if (out->peer_action != APPLY_PEER_NONE) {
        o = (struct node_apply_output){.kind = NODE_APPLY_PEER};
        o.u.peer.action = out->peer_action;
        o.u.peer.id = out->peer_id;
        node__apply_out(n, o);
    }
    if (out->removed_self)
        node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_REMOVED});
}

void node__tell_tables(struct node_apply *n)
{
    ASSERT(!node__in_entry(n));
    tell_versions(n, &(struct apply_output){.members_changed = true, .alarms_changed = true});
}

/* A live former leader passes on the unmarked proposals that it still gets, so they get an election
 * timeout more. One whose process has ended cannot. */
static void note_term(struct node_apply *n, raft_term term)
{
    ASSERT(term > n->newest_term);
    n->newest_term = term;
    n->older_due_ns = n->now_ns + (n->elected_early ? 0 : node__election_ns(n));
    node__repeat_lost(n, term);
}

/* Time for the observer, who alone has a clock: one look serves an entry's end and the next one's begin. */
static int64_t look_at_clock(struct node_apply *n)
{
    const struct node_apply_observer *o = n->opts.observer;
    ASSERT(o != NULL);
    n->clock_ns = (int64_t)o->clock->mono_ns(o->clock->arg);
    return n->clock_ns;
}

static bool is_own(const struct node_apply *n, const struct apply_output *out)
{
    ASSERT(!out->replayed);
    if (out->error != 0 || !node_ids_gave(n->opts.ids, out->request_id)) return false;
    const struct node_waiter *w = map_u64_get(&n->waiters, out->request_id);
    /* A waiter with a held result waits for the alarm that its request has caused. */
    return w == NULL || !w->audited || w->held != NULL;
}

static void tell_observer(struct node_apply *n, const struct raft_entry *e,
                          const struct apply_output *out)
{
    ASSERT(out->index == e->index);
    const struct node_apply_observer *o = n->opts.observer;
    if (o == NULL || out->replayed) return;
    if (o->own != NULL && is_own(n, out))
        o->own(o->arg, e->type != RAFT_ENTRY_NORMAL, rcbuf_bytes(e->data), out->alarms_changed);
    if (out->kind < 0) return;
    const struct node_apply_seen seen = {.kind = out->kind,
                                         .error = out->error,
                                         .took_ns = look_at_clock(n) - n->entry_begun_ns,
                                         .request = rcbuf_bytes(e->data),
                                         .result = out->result};
    o->seen(o->arg, &seen);
}

static void entry_done(struct node_apply *n, struct apply_output *out)
{
    struct node__span *s = &n->spans[n->span_at.head];
    const struct raft_entry *e = &s->entries[s->at];
    ASSERT(out->index == e->index && e->index == n->applied + 1);
    node__entry_move(n, NODE__ENTRY_NONE);
    n->applied = e->index;
    if (e->term > n->newest_term) note_term(n, e->term);
    bool conf = e->type != RAFT_ENTRY_NORMAL;
    if (conf) n->applied_ack = true;
    if (!out->replayed) health_sample_put(&n->opts.status->health, e->index, mvcc_digest(n->mvcc));
    node__holding_publish(n);
    /* The revision is published; from here on others may name it. */
    atomic_store(&n->opts.status->applied, n->applied);
    tell_observer(n, e, out);
    if (!out->replayed) node__sealed(n, out, rcbuf_bytes(e->data).len);
    tell_versions(n, out);
    answer(n, out, conf);
    node__own_applied(n, out);
    if (++s->at < s->count) return;
    raft_entries_free(n->alloc, s->entries, s->count);
    node__drop_first(&n->span_at);
}

/* An entry's bytes have left the cache while it waited for the disk and the peers. Its length is
 * one of them, so this asks for as many as a small put has. */
static void prefetch_entry(const struct raft_entry *e)
{
    enum { LINE_BYTES = 64, AHEAD_BYTES = 6 * LINE_BYTES };
    if (e->data == NULL) return;
#pragma GCC unroll 6
    for (uintptr_t at = 0; at < AHEAD_BYTES; at += LINE_BYTES)
        __builtin_prefetch((const void *)((uintptr_t)e->data + at));
}

/* False: nothing to begin now. */
static bool begin_entry(struct node_apply *n)
{
    ASSERT(!node__in_entry(n));
    if (n->span_at.head == n->span_at.end || n->stopping) return false;
    if (n->spans[n->span_at.head].snapshot_index != 0) {
        if (!node__is_installing(n->store)) node__store_move(n, NODE__STORE_DRAINING);
        return false;
    }
    if (mvcc_run_full(n->mvcc)) {
        /* Rule 6: both runs are full, so entries wait; nothing else does. */
        n->commit.wanted = true;
        return false;
    }
    const struct node__span *s = &n->spans[n->span_at.head];
    const struct raft_entry *e = &s->entries[s->at];
    if (!node__admit_growth(n, e) || !node__admit_unsynced(n, e)) return false;
    if (e->type == RAFT_ENTRY_CONF_CHANGE && !node__admit_conf_change(n, e)) return false;
    if (s->at + 1 < s->count) prefetch_entry(e + 1);
    const struct apply_entry entry = {e->index, e->term, (int32_t)e->type, rcbuf_bytes(e->data)};
    if (e->type == RAFT_ENTRY_NORMAL) {
        FAILPOINT("beforeApplyOneEntryNormal");
    } else {
        FAILPOINT("beforeApplyOneConfChange");
    }
    apply_begin(n->core, &entry);
    if (n->opts.observer != NULL)
        n->entry_begun_ns = n->clock_ns != 0 ? n->clock_ns : look_at_clock(n);
    node__entry_move(n, NODE__ENTRY_RUNNING);
    return true;
}

static void ask_conf_change(struct node_apply *n, const struct apply_output *out)
{
    node__entry_move(n, NODE__ENTRY_AWAITS_RAFT);
    const struct raft_conf_single conf = {(enum raft_conf_change_type)out->conf.type,
                                          out->conf.node_id};
    node__apply_note(
        n, (struct node_to_raft){.kind = NODE_CONF_CHANGE, .index = out->index, .conf = conf});
}

/* One step of the entry in progress. False: no more can be done for now. */
static bool step_entry(struct node_apply *n, uint32_t *budget)
{
    ASSERT(n->entry == NODE__ENTRY_RUNNING);
    struct apply_output out;
    const uint32_t before = *budget;
    const enum apply_state state = apply_step(n->core, n->now_ns, budget, &out);
    n->listings.debt -= n->listings.debt < before - *budget ? n->listings.debt : before - *budget;
    switch (state) {
    case APPLY_DONE:
        entry_done(n, &out);
        return !n->damage.found || n->damage.tolerated || !node__halt(n);
    case APPLY_MORE: return true;
    case APPLY_PAUSED: node__entry_move(n, NODE__ENTRY_AWAITS_COMMIT); return false;
    case APPLY_CONF: ask_conf_change(n, &out); return false;
    case APPLY_FATAL:
        n->damage.found |= out.damaged;
        if (!out.damaged || !node__halt(n)) be_fatal(n, &out);
        return false;
    }
    return false;
}

/* True: the budget, a promotion or a listing ended it, and more can be done. */
static bool work_on_entries(struct node_apply *n, uint32_t budget)
{
    ASSERT(budget > 0);
    n->clock_ns = 0;
    if (node__is_halted(n->store)) return false;
    if (n->entry == NODE__ENTRY_AWAITS_RAFT || n->entry == NODE__ENTRY_AWAITS_COMMIT) return false;
    while (n->fatal.text[0] == '\0') {
        /* The lease table must not change while it is being promoted or listed. */
        if (n->promoting || node__listing_has_turn(n)) return true;
        if (budget == 0) return node__in_entry(n) || n->span_at.head < n->span_at.end;
        /* Whatever a step makes has room before it begins. */
        if (node__apply_reserve(n, NODE__OUTPUTS_PER_STEP) < 0) return false;
        if (!node__in_entry(n) && !begin_entry(n)) return false;
        if (!step_entry(n, &budget)) return false;
        if (!node__in_entry(n)) node__commit_step(n);
    }
    return false;
}

/* Told once per run, so that raft is not woken for each entry. */
static void tell_applied(struct node_apply *n)
{
    ASSERT(n->applied_told <= n->applied);
    if (n->applied_told == n->applied || node__apply_reserve(n, 1) < 0) return;
    node__apply_note(
        n, (struct node_to_raft){.kind = NODE_APPLIED, .index = n->applied, .ack = n->applied_ack});
    n->applied_told = n->applied;
    n->applied_ack = false;
}

static bool nobody_waits(const struct node_apply *n)
{
    ASSERT(n->stopping);
    return list_empty(&n->limited) && list_empty(&n->reads) && list_empty(&n->noted) &&
           list_empty(&n->compacting) && list_empty(&n->committing) &&
           list_empty(&n->defrag.waiting);
}

/* Everybody is answered, what is applied is committed, nothing is lent out: the end. */
static void stop_step(struct node_apply *n)
{
    ASSERT(n->stopping);
    node__answer_all(n, E_STOPPED);
    if (node__in_entry(n) || n->stopped_told || !nobody_waits(n)) return;
    if (node__store_is_busy(n) || node__is_installing(n->store)) return;
    if (n->durable < n->applied && !node__store_is_leaving(n)) {
        n->commit.wanted = true;
        node__commit_step(n);
        return;
    }
    if (node__apply_reserve(n, 1) < 0) return;
    n->stopped_told = true;
    node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_STOPPED});
}

bool node_apply_run(struct node_apply *n, int64_t now_ns, uint32_t budget)
{
    /* A sole voter serves before its first tick, and its compactions must not seem overdue then. */
    if (n->now_ns == 0) mvcc_tick(n->mvcc, now_ns / 1000000);
    if (now_ns > n->now_ns) n->now_ns = now_ns;
    ASSERT(budget > 0);
    if (n->fatal.text[0] != '\0') return false;
    if (n->damage.found) node__damage_step(n);
    if (!node__is_halted(n->store)) node__own_start(n);
    n->slice_steps = budget < NODE__SLICE_STEPS ? budget : NODE__SLICE_STEPS;
    bool more = work_on_entries(n, budget);
    if (!more) n->listings.debt = 0;
    if (n->damage.found) node__damage_step(n);
    if (node__is_draining(n->store)) node__install_step(n);
    more |= node__background_step(n);
    node__snapshot_step(n);
    node__store_waits_step(n);
    node__commit_step(n);
    if (!n->damage.found) node__storage_version_step(n);
    tell_applied(n);
    node__compact_log_step(n);
    node__reads_release(n);
    if (n->elected_early) node__expire(n);
    more |= node__lease_answer(n);
    if (n->stopping) stop_step(n);
    node__assert_rests(n);
    return more && n->fatal.text[0] == '\0';
}

void node_apply_tick(struct node_apply *n, int64_t now_ns)
{
    ASSERT(n->mvcc != NULL);
    if (now_ns > n->now_ns) n->now_ns = now_ns;
    if (n->fatal.text[0] != '\0') return;
    mvcc_tick(n->mvcc, n->now_ns / 1000000);
    node__expire(n);
    /* Renewals that came before are served before it is judged what has run out. */
    (void)node__lease_answer(n);
    if (!node__is_halted(n->store)) node__own_tick(n);
    node__commit_step(n);
}

int64_t node_apply_deadline(const struct node_apply *n)
{
    ASSERT(n != NULL);
    if (n->commit.dirty_since_ns < 0 || n->commit.open || node__store_is_leaving(n))
        return INT64_MAX;
    return node__commit_deadline(n);
}

int node_apply_take(struct node_apply *n, struct node_apply_output *out)
{
    ASSERT(n->out_at.head <= n->out_at.end);
    if (n->out_at.head < n->out_at.end) {
        *out = n->out[n->out_at.head];
        node__drop_first(&n->out_at);
        return 1;
    }
    if (n->fatal.text[0] == '\0' || n->fatal_told) return 0;
    n->fatal_told = true;
    *out = (struct node_apply_output){.kind = NODE_APPLY_FATAL, .u.fatal = &n->fatal};
    return 1;
}

raft_index node_apply_durable(const struct node_apply *n)
{
    ASSERT(n != NULL);
    return n->durable;
}

struct apply *node_apply_core(const struct node_apply *n)
{
    ASSERT(n->core != NULL);
    return n->core;
}

/* --- birth and death ----------------------------------------------------------------------------- */

static void init_lists(struct node_apply *n)
{
    ASSERT(n->alloc != NULL);
    map_u64_init(&n->waiters, n->alloc, n->opts.apply.member_id);
    list_init(&n->limited);
    list_init(&n->reads);
    list_init(&n->noted);
    list_init(&n->compacting);
    list_init(&n->committing);
    list_init(&n->defrag.waiting);
    list_init(&n->questions);
    list_init(&n->waiting);
    list_init(&n->answers);
    list_init(&n->listings.queue);
}

int node_apply_new(const struct node_apply_opts *opts, const struct apply_start *start,
                   struct node_apply **out, struct errmsg *em)
{
    const struct alloc *alloc = opts->apply.alloc;
    ASSERT(opts->ids != NULL && opts->status != NULL);
    struct node_apply *n = alloc_zero(alloc, sizeof *n);
    if (n == NULL) return E_NOMEM;
    n->opts = *opts;
    n->alloc = alloc;
    n->mvcc = opts->apply.mvcc;
    n->leases = opts->apply.leases;
    n->timeout_ns = node__timeout_ns(opts->timeout_ns, opts->election_ticks, opts->tick_ns);
    n->slice_steps = NODE__SLICE_STEPS;
    n->commit.dirty_since_ns = -1;
    n->durable = start->consistent_index;
    n->applied = opts->replay_index;
    n->applied_told = opts->replay_index;
    n->storage_version = opts->storage_version;
    n->storage_version_due = true;
    n->snapshot_last = opts->snapshot_index;
    n->published = n->ready = opts->ready;
    n->damage.found = opts->damaged;
    init_lists(n);
    n->opts.apply.waits = node__waits;
    n->opts.apply.waits_arg = n;
    int rc = apply_new(&n->opts.apply, start, &n->core, em);
    if (rc < 0) {
        node_apply_free(n);
        return rc;
    }
    node_ids_avoid(opts->ids, opts->apply.member_id, start->members);
    /* The member may have stopped before the snapshot that a barrier asked for. The store of 3.4
     * has no term, so the snapshot is of a later entry. */
    const etcd_version version = node__cluster_version(n);
    if (opts->has_hazard || (version != 0 && version < n->storage_version))
        n->snapshot_owed = start->consistent_index + 1;
    node__holding_publish(n);
    *out = n;
    return 0;
}

static void free_output(struct node_apply *n, struct node_apply_output *o)
{
    ASSERT(o->kind != NODE_APPLY_REPLY);
    switch (o->kind) {
    case NODE_APPLY_NOTE: node_to_raft_deinit(&o->u.note); break;
    case NODE_APPLY_SNAPSHOT:
        node_conf_free(o->u.snapshot.conf, n->alloc);
        membership_unref(o->u.snapshot.members);
        break;
    case NODE_APPLY_ASK_VERSIONS:
    case NODE_APPLY_MEMBERS: membership_unref(o->u.members); break;
    case NODE_APPLY_ALARMS: alarm_unref(o->u.alarms); break;
    case NODE_APPLY_COMMIT: mvcc_portion_free(o->u.commit.portion); break;
    case NODE_APPLY_REPLY:
    case NODE_APPLY_COMPACT:
    case NODE_APPLY_PEER:
    case NODE_APPLY_ASK_LEARNER:
    case NODE_APPLY_INSTALL:
    case NODE_APPLY_DEFRAGMENT:
    case NODE_APPLY_CANCEL_DEFRAGMENT:
    case NODE_APPLY_STORAGE_VERSION:
    case NODE_APPLY_READY:
    case NODE_APPLY_STOPPED:
    case NODE_APPLY_REMOVED:
    case NODE_APPLY_FATAL: break;
    }
}

static void free_spans(struct node_apply *n)
{
    ASSERT(n->span_at.head <= n->span_at.end);
    for (size_t i = n->span_at.head; i < n->span_at.end; i++)
        raft_entries_free(n->alloc, n->spans[i].entries, n->spans[i].count);
    alloc_free(n->alloc, n->spans, n->span_at.cap * sizeof *n->spans);
}

static void drop_held_commit(struct node_apply *n)
{
    ASSERT(n->commit.open);
    mvcc_run_retire(n->mvcc, n->commit.held_run);
    if (n->compaction.state == NODE__COMPACTION_COMMITTING)
        mvcc_portion_free(n->compaction.portion);
}

void node_apply_free(struct node_apply *n)
{
    if (n == NULL) return;
    /* After a fatal line nobody is answered any more. */
    ASSERT(n->fatal.text[0] != '\0' || (n->waiters.count == 0 && list_empty(&n->reads)));
    for (size_t i = n->out_at.head; i < n->out_at.end; i++)
        free_output(n, &n->out[i]);
    alloc_free(n->alloc, n->out, n->out_at.cap * sizeof *n->out);
    free_spans(n);
    if (n->compaction.state == NODE__COMPACTION_LISTED) mvcc_portion_free(n->compaction.portion);
    if (n->commit.held_run != NULL) drop_held_commit(n);
    mvcc_compact_abandon(n->compaction.job);
    alloc_free(n->alloc, n->snapshot.conf, sizeof *n->snapshot.conf);
    membership_unref(n->snapshot.members);
    node__void_proofs(n);
    map_u64_deinit(&n->waiters);
    apply_free(n->core);
    alloc_free(n->alloc, n, sizeof *n);
}
