/* Proposals that raft has not taken yet: of clients, of the member itself, and of other members. */
#include "node/node_raft_int.h"
#include "node/node_reconfig.h"

/* What a WAL record holds, less the frame around the entry. */
enum { FORWARDED_ENTRY_BYTES_MAX = WAL_RECORD_BYTES_MAX - 1024 };
/* Enough for a leader to dial again, or to be found dead. */
enum { PROMISE_AWAITED_TICKS = 2 };

static int enqueue(struct node_raft *n, struct node__waiting w)
{
    ASSERT(w.waiter == NULL || w.data != NULL);
    if (n->waiting_at.end - n->waiting_at.head >= NODE_WAITING_MAX) return E_TOO_MANY_REQUESTS;
    if (!health_admits_proposal(n->health, rcbuf_bytes(w.data).len)) return E_TOO_MANY_REQUESTS;
    void *v = n->waiting;
    int rc = node__reserve(n->alloc, &v, &n->waiting_at, 1, sizeof *n->waiting);
    n->waiting = v;
    if (rc < 0) return rc;
    w.start_ns = n->real_ns;
    if (w.type != RAFT_ENTRY_NORMAL) {
        struct raft_status st;
        raft_status(n->core, &st);
        w.commit = st.hard_state.commit;
    }
    n->waiting[n->waiting_at.end++] = w;
    n->waiting_bytes += rcbuf_bytes(w.data).len;
    (void)rcbuf_ref(w.data);
    return 0;
}

static bool is_conf_change(enum node_request_kind kind)
{
    return kind == NODE_REQUEST_CONF_CHANGE || kind == NODE_REQUEST_PROMOTE;
}

/* Rule 6: the one refusal is upstream's. */
static bool backlog_full(const struct node_raft *n, enum node_request_kind kind)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(st.applied <= st.hard_state.commit);
    uint64_t max = kind == NODE_REQUEST_LEASE_REVOKE ? APPLY_BACKLOG_LEASE_REVOKE_MAX
                                                     : APPLY_BACKLOG_MAX;
    return !is_conf_change(kind) && st.hard_state.commit - st.applied > max;
}

int node_raft_propose(struct node_raft *n, const struct node_request *req)
{
    ASSERT(req->waiter != NULL && req->waiter->request_id != 0);
    if (n->stopping) return E_STOPPED;
    if (health_refuses(n->health, req->waiter->moves)) return E_STEPPED_ASIDE;
    if (n->disk_full) return E_QUOTA;
    if (backlog_full(n, req->kind)) return E_TOO_MANY_REQUESTS;
    enum raft_entry_type type = is_conf_change(req->kind) ? RAFT_ENTRY_CONF_CHANGE
                                                          : RAFT_ENTRY_NORMAL;
    int rc = req->kind == NODE_REQUEST_PROMOTE ? node__may_promote(n, req->learner) : 0;
    if (rc == 0)
        rc = enqueue(
            n, (struct node__waiting){.type = type, .data = req->data, .waiter = req->waiter});
    if (rc < 0) return rc;
    req->waiter->start_ns = n->real_ns;
    req->waiter->read = false;
    req->waiter->held = NULL;
    return 0;
}

/* Its caller may cancel unseen, so a repeat does not wait for a leader. */
static bool is_stranded(const struct node_raft *n, const struct node__waiting *w)
{
    if (w->repeat_id == 0) return false;
    struct raft_status st;
    raft_status(n->core, &st);
    return st.lead == 0;
}

int node__own_proposal(struct node_raft *n, struct node_to_raft *note)
{
    ASSERT(note->data != NULL);
    const struct node__waiting w = {.data = note->data, .repeat_id = note->id, .term = note->term};
    /* A full queue drops it: whatever the member asks of itself, it asks again, and a repeated
     * write times out. */
    if (!n->stopping && !is_stranded(n, &w) && enqueue(n, w) == E_NOMEM) return E_NOMEM;
    node_to_raft_deinit(note);
    return 0;
}

/* They join the local ones: the leader writes both together, and a member that is handing over its
 * leadership passes them on afterwards instead of dropping them, unless they are marked. */
int node__forwarded_proposal(struct node_raft *n, const struct raft_message *m)
{
    ASSERT(m->type == RAFT_MSG_PROP);
    if (m->term != 0) return E_INVAL;
    if (n->stopping || n->waiting_bytes > NODE__WAITING_BYTES_MAX) return E_AGAIN;
    for (size_t i = 0; i < m->entry_count; i++) {
        const struct raft_entry *e = &m->entries[i];
        /* Every member would stop at an entry that it cannot write or apply. */
        if (e->type != RAFT_ENTRY_NORMAL && e->type != RAFT_ENTRY_CONF_CHANGE) return E_INVAL;
        if (rcbuf_bytes(e->data).len > FORWARDED_ENTRY_BYTES_MAX) return E_INVAL;
        const struct node__waiting w = {.type = e->type, .data = e->data, .term = m->log_term};
        int rc = enqueue(n, w);
        if (rc < 0) return rc == E_NOMEM ? rc : E_AGAIN;
    }
    return 0;
}

static void release(struct node_raft *n, const struct node__waiting *w)
{
    ASSERT(n->waiting_bytes >= rcbuf_bytes(w->data).len);
    n->waiting_bytes -= rcbuf_bytes(w->data).len;
    rcbuf_unref(w->data);
}

void node__fail_waiting(struct node_raft *n, int error)
{
    ASSERT(error < 0);
    while (n->waiting_at.head < n->waiting_at.end) {
        node__out_error(n, n->waiting[n->waiting_at.head].waiter, error);
        release(n, &n->waiting[n->waiting_at.head]);
        node__drop_first(&n->waiting_at);
    }
}

static size_t promise_place(const struct node__promises *p, raft_id id)
{
    size_t i = 0;
    while (i < p->count && p->ids[i] != id)
        i++;
    return i;
}

void node_raft_promise(struct node_raft *n, raft_id id, bool open)
{
    struct node__promises *p = &n->promises;
    const size_t i = promise_place(p, id);
    ASSERT(id != 0);
    if (open) {
        if (i == p->count && i < sizeof p->ids / sizeof *p->ids) p->ids[p->count++] = id;
        if (id == p->lost_id) p->lost_id = 0;
    } else if (i < p->count) {
        p->ids[i] = p->ids[--p->count];
        if (id != n->lead_told) return;
        p->lost_id = id;
        p->lost_until_ns = n->now_ns + PROMISE_AWAITED_TICKS * n->opts.tick_ns;
    }
}

static bool is_repeatable(const struct node__waiting *w)
{
    if (w->repeat_id != 0) return true;
    return w->type == RAFT_ENTRY_NORMAL && w->waiter != NULL;
}

static bool has_lapsed(const struct node__waiting *w, const struct raft_status *st)
{
    if (w->term == 0) return false;
    return w->term != st->hard_state.term || (st->state != RAFT_LEADER && w->repeat_id == 0);
}

/* Its proposer may have counted before an earlier removal. No member could apply it. */
static bool removes_only_voter(const struct node_raft *n, const struct node__waiting *w)
{
    if (w->type == RAFT_ENTRY_NORMAL || !raft_is_sole_voter(n->core)) return false;
    struct raft_conf_change cc;
    const struct raft_entry e = {.type = w->type, .data = w->data};
    return raft_conf_change_decode(&e, &cc) == 0 && cc.changes[0].type == RAFT_CONF_REMOVE_NODE &&
           cc.changes[0].node_id == n->opts.id;
}

/* The front of the queue, as raft takes it at once. */
struct batch {
    size_t covered; /* items */
    size_t count;   /* of those, the ones that are proposed */
    bool marked;
};

/* Fills `entries` from the items before `end`. A leader takes all, as one write; a follower as many
 * as fit one message, which has one mark. */
static struct batch gather(const struct node_raft *n, const struct raft_status *st, size_t end,
                           struct raft_entry *entries)
{
    const bool leads = st->state == RAFT_LEADER;
    const bool promised = !leads && promise_place(&n->promises, st->lead) < n->promises.count;
    struct batch b = {.covered = 0};
    size_t bytes = 0;
    for (; n->waiting_at.head + b.covered < end; b.covered++) {
        const struct node__waiting *w = &n->waiting[n->waiting_at.head + b.covered];
        if (has_lapsed(w, st) || removes_only_voter(n, w)) continue;
        const bool marked = promised && is_repeatable(w);
        bytes += rcbuf_bytes(w->data).len;
        if (!leads && b.count > 0 && (bytes > NODE__MESSAGE_BYTES_MAX || marked != b.marked)) break;
        b.marked = marked;
        entries[b.count++] = (struct raft_entry){.type = w->type, .data = w->data};
    }
    ASSERT(b.covered > 0);
    return b;
}

static int propose_batch(struct node_raft *n, const struct batch *b,
                         const struct raft_entry *entries)
{
    if (b->count == 0) return 0;
    return b->marked ? raft_propose_marked(n->core, entries, b->count)
                     : raft_propose(n->core, entries, b->count);
}

/* The first item is raft's now, or has lapsed. The note precedes every entry that is committed from
 * now on. */
static void hand_on(struct node_raft *n, const struct raft_status *st, bool marked)
{
    const struct node__waiting *w = &n->waiting[n->waiting_at.head];
    const bool in_term = marked || st->state == RAFT_LEADER;
    if (w->waiter != NULL) {
        struct node_to_apply note = {.kind = NODE_REGISTER, .waiter = w->waiter};
        if (in_term && is_repeatable(w)) note.data = rcbuf_ref(w->data);
        w->waiter->term = st->hard_state.term;
        node__out_note(n, note);
    } else if (w->repeat_id != 0 && !has_lapsed(w, st)) {
        const struct node_to_apply note = {.kind = NODE_UNMARKED, .id = w->repeat_id};
        if (!in_term) node__out_note(n, note);
        atomic_fetch_add_explicit(&n->opts.status->repeats, 1, memory_order_relaxed);
    }
    release(n, w);
    node__drop_first(&n->waiting_at);
}

static int recount(const struct node_raft *n, const struct node__waiting *w)
{
    if (w->type == RAFT_ENTRY_NORMAL) return 0;
    struct membership *members = n->opts.members(n->opts.members_arg);
    const int rc = node_recount(members, rcbuf_bytes(w->data));
    membership_unref(members);
    return rc;
}

/* Two changes that are safe one by one can together cost the quorum, and only the leader sees both.
 * Drops those that fail the count; a forwarded one then times out. Returns true if one must wait
 * instead, because its proposer may have applied more than this leader, such as a start. */
static bool refuse_unsafe_changes(struct node_raft *n, const struct raft_status *st)
{
    size_t kept = n->waiting_at.head;
    bool waits = false;
    if (st->state != RAFT_LEADER || n->opts.members == NULL) return false;
    for (size_t i = n->waiting_at.head; i < n->waiting_at.end; i++) {
        const struct node__waiting *w = &n->waiting[i];
        const int error = recount(n, w);
        if (error == 0 || st->applied < w->commit) {
            waits |= error != 0;
            n->waiting[kept++] = *w;
            continue;
        }
        LOG(n->opts.log, LOG_WARN, "rejected a membership change",
            LOGF_STR("error", err_text(error)), LOGF_STR("remedy", "make one change at a time"));
        node__out_error(n, w->waiter, error);
        release(n, w);
    }
    n->waiting_at.end = kept;
    return waits;
}

/* A follower may confirm a change of members before the leader has applied it, and raft would drop
 * its client's next one. Raft does drop one that a client of the leader had checked before the last
 * was in force. */
static bool awaits_conf(const struct node_raft *n, const struct raft_status *st,
                        const struct node__waiting *w)
{
    const bool outdated = w->waiter != NULL && n->switched_index <= st->applied;
    return !outdated && raft_applies_conf(n->core);
}

/* Moves the items that wait for the leader's apply after the others, and returns their number. */
static size_t defer(struct node_raft *n, const struct raft_status *st)
{
    const bool uncounted = refuse_unsafe_changes(n, st);
    size_t others_end = n->waiting_at.head;
    if (st->state != RAFT_LEADER) return 0;
    for (size_t i = others_end; i < n->waiting_at.end; i++) {
        struct node__waiting *item = &n->waiting[i];
        const bool waits = item->type == RAFT_ENTRY_NORMAL ? !node__logins_admit(n, st, item)
                                                           : uncounted || awaits_conf(n, st, item);
        if (waits) continue;
        const struct node__waiting w = *item;
        n->waiting[i] = n->waiting[others_end];
        n->waiting[others_end++] = w;
    }
    return n->waiting_at.end - others_end;
}

void node__propose_waiting(struct node_raft *n)
{
    size_t total = n->waiting_at.end - n->waiting_at.head;
    ASSERT(n->waiting_at.head <= n->waiting_at.end);
    /* The first proposal publishes the member's URLs, which tell the others that it has run. */
    if (total == 0 || health_is_blank(n->health)) return;
    struct raft_status st;
    raft_status(n->core, &st);
    if (st.lead == 0 || st.transferee != 0 || node__out_reserve(n, total) < 0) return;
    if (st.lead == n->promises.lost_id && n->now_ns < n->promises.lost_until_ns) return;
    struct raft_entry *entries = alloc_new(n->alloc, total * sizeof *entries);
    const size_t deferred = defer(n, &st);
    while (entries != NULL && n->waiting_at.head + deferred < n->waiting_at.end) {
        const struct batch b = gather(n, &st, n->waiting_at.end - deferred, entries);
        /* No leader after all, or no memory: they wait on. */
        if (propose_batch(n, &b, entries) < 0) break;
        for (size_t i = 0; i < b.covered; i++)
            hand_on(n, &st, b.marked);
    }
    node__logins_proposed(n);
    alloc_free(n->alloc, entries, total * sizeof *entries);
}

/* Returns the error that ends the item's wait, or 0. "Not accepted by raft (no leader):
 * DeadlineExceeded after T." */
static int end_of_wait(const struct node_raft *n, const struct node__waiting *w)
{
    if (w->waiter != NULL && w->waiter->moves && health_is_isolated(n->health))
        return E_STEPPED_ASIDE;
    if (w->waiter != NULL && n->lead_told == 0 && node__is_unwanted(w->waiter)) return E_CANCELED;
    return n->real_ns - w->start_ns >= n->timeout_ns || is_stranded(n, w) ? E_DEADLINE_EXCEEDED : 0;
}

void node__waiting_tick(struct node_raft *n, bool first)
{
    size_t kept = n->waiting_at.head;
    ASSERT(n->timeout_ns > 0);
    for (size_t i = n->waiting_at.head; i < n->waiting_at.end; i++) {
        struct node__waiting *w = &n->waiting[i];
        /* What came before the first tick has waited since now. */
        if (first) w->start_ns = n->real_ns;
        if (first && w->waiter != NULL) w->waiter->start_ns = n->real_ns;
        const int error = end_of_wait(n, w);
        if (error == 0 || node__out_reserve(n, 1) < 0) {
            n->waiting[kept++] = *w;
            continue;
        }
        node__out_error(n, w->waiter, error);
        release(n, w);
    }
    n->waiting_at.end = kept;
}
