/* Snapshot transfers (node/node_transfer.h). */
#include "node/node_raft_int.h"

enum { PAUSE_FIRST_TICKS = 4, PAUSE_ELECTIONS_MAX = 16, NS_PER_MS = 1000 * 1000 };

static uint32_t patience_ticks(const struct node_raft *n)
{
    ASSERT(n->timeout_ns > 0);
    return (uint32_t)(n->timeout_ns / n->opts.tick_ns);
}

/* --- receiving -------------------------------------------------------------------------------- */

static struct node_arrival *arrival_at(struct list *link)
{
    return LIST_OBJECT(link, struct node_arrival, link);
}

static void give_up(struct node_arrival *a, const char *why)
{
    ASSERT(why != NULL);
    if (a->why == NULL) a->why = why;
}

/* A leader that starts again while its last attempt still flows has mistaken another outcome for
 * that attempt's. To cancel it would give that leader one more failure to mistake, without end. */
static bool replaces(const struct node_raft *n, const struct node_arrival *a,
                     const struct node_arrival *old)
{
    ASSERT(a != old);
    if (a->term != old->term) return a->term > old->term;
    return old->silent_ticks >= n->opts.election_ticks;
}

void node_raft_arrival(struct node_raft *n, struct node_arrival *a)
{
    struct list *at;
    ASSERT(a->state == NODE_ARRIVAL_WAITS);
    LIST_EACH(&n->transfers.arrivals, at)
    {
        struct node_arrival *old = arrival_at(at);
        if (replaces(n, a, old)) give_up(old, "a newer snapshot has replaced it");
        if (old->why == NULL) give_up(a, "another snapshot is being received");
    }
    list_push_back(&n->transfers.arrivals, &a->link);
}

void node_raft_arrival_end(struct node_raft *n, struct node_arrival *a)
{
    ASSERT(a->state != NODE_ARRIVAL_WAITS);
    ASSERT(n->transfers.arrivals.next == &a->link);
    list_remove(&a->link);
}

static void arrival_tick(const struct node_raft *n, struct node_arrival *a)
{
    uint64_t bytes = atomic_load(&a->received_bytes);
    ASSERT(bytes >= a->seen_bytes);
    bool moves = bytes > a->seen_bytes || atomic_load(&a->whole);
    a->seen_bytes = bytes;
    a->silent_ticks = moves ? 0 : a->silent_ticks + 1;
    if (a->silent_ticks < patience_ticks(n)) return;
    give_up(a, a->state == NODE_ARRIVAL_WAITS ? "another snapshot is being installed"
                                              : "the transfer has stalled");
}

/* These are the snapshots that raft would ignore after all the work. */
static void check_wanted(const struct node_raft *n, const struct raft_status *st,
                         struct node_arrival *a)
{
    ASSERT(st->id == n->opts.id);
    if (n->stopping) give_up(a, "the member is stopping");
    if (n->disk_full) give_up(a, "the disk is full");
    if (health_abstains(n->health)) give_up(a, "the member has stepped aside");
    if (a->term < st->hard_state.term) give_up(a, "its sender is no longer the leader");
}

static bool installs(const struct node_raft *n)
{
    return n->transfers.installing != 0 || health_repair_index(n->health) != 0;
}

bool node__transfer_arrives(const struct node_raft *n)
{
    return !list_empty(&n->transfers.arrivals) || n->transfers.installing != 0;
}

bool node__transfer_progresses(const struct node_raft *n)
{
    const struct node__transfers *t = &n->transfers;
    if (list_empty(&t->arrivals)) return t->installing != 0;
    return arrival_at(t->arrivals.next)->silent_ticks < n->opts.election_ticks;
}

static bool take_arrival(struct node_raft *n, struct node_arrival *a, struct node_transfer *out)
{
    struct node__transfers *t = &n->transfers;
    struct raft_status st;
    raft_status(n->core, &st);
    check_wanted(n, &st, a);
    bool slot_free = t->arrivals.next == &a->link && !installs(n);
    enum node_transfer_kind kind = NODE_TRANSFER_RECEIVE;
    if (a->state == NODE_ARRIVAL_WAITS && a->why != NULL) {
        kind = NODE_TRANSFER_REFUSE;
        list_remove(&a->link);
    } else if (a->state == NODE_ARRIVAL_HOLDS && a->why != NULL) {
        kind = NODE_TRANSFER_ABORT;
        a->state = NODE_ARRIVAL_ABORTED;
    } else if (a->state == NODE_ARRIVAL_WAITS && slot_free) {
        a->state = NODE_ARRIVAL_HOLDS;
        a->silent_ticks = 0;
    } else {
        return false;
    }
    *out = (struct node_transfer){.kind = kind, .arrival = a, .why = a->why};
    return true;
}

/* --- sending ---------------------------------------------------------------------------------- */

static struct node__receiver *receiver_find(struct node_raft *n, raft_id id)
{
    struct node__transfers *t = &n->transfers;
    ASSERT(id != 0);
    for (size_t i = 0; i < t->receiver_count; i++) {
        if (t->receivers[i].id == id) return &t->receivers[i];
    }
    return NULL;
}

static uint64_t tick_ms(const struct node_raft *n)
{
    ASSERT(n->opts.tick_ns > 0);
    return (uint64_t)(n->opts.tick_ns + NS_PER_MS - 1) / NS_PER_MS;
}

static struct node__receiver *receiver_add(struct node_raft *n, raft_id id)
{
    struct node__transfers *t = &n->transfers;
    if (t->receiver_count == sizeof t->receivers / sizeof *t->receivers) return NULL;
    struct node__receiver *r = &t->receivers[t->receiver_count++];
    *r = (struct node__receiver){.id = id};
    backoff_init(&r->backoff, PAUSE_FIRST_TICKS * tick_ms(n),
                 tick_ms(n) * PAUSE_ELECTIONS_MAX * n->opts.election_ticks,
                 n->opts.seed ^ id ^ (uint64_t)n->now_ns);
    return r;
}

bool node__transfer_begins(struct node_raft *n, raft_id to)
{
    struct node__receiver *r = receiver_find(n, to);
    struct raft_status st;
    if (r == NULL) r = receiver_add(n, to);
    if (r == NULL) raft_report_snapshot(n->core, to, false);
    /* Raft takes the outcome of the one that is in flight for this one's. */
    if (r == NULL || r->sending) return false;
    raft_status(n->core, &st);
    r->term = st.hard_state.term;
    r->sending = true;
    r->pausing = r->donates = false;
    r->silent_ticks = 0;
    return true;
}

bool node__donation_begins(struct node_raft *n, raft_id to)
{
    if (!node__transfer_begins(n, to)) return false;
    receiver_find(n, to)->donates = true;
    return true;
}

bool node__transfer_runs(struct node_raft *n, raft_id to)
{
    const struct node__receiver *r = receiver_find(n, to);
    return r != NULL && r->sending;
}

void node__transfer_ended(struct node_raft *n, raft_id to, bool ok)
{
    struct node__receiver *r = receiver_find(n, to);
    ASSERT(r != NULL);
    ASSERT(r->sending);
    r->sending = false;
    r->cancel_why = NULL;
    r->pausing = !ok;
    r->paused_ticks = 0;
    if (ok) {
        raft_report_snapshot(n->core, to, true);
    } else {
        r->pause_ticks = (uint32_t)(backoff_next_ms(&r->backoff) / tick_ms(n));
    }
}

/* The pause is short while nothing commits, since the quorum may depend on this member. */
static void pause_tick(struct node_raft *n, struct node__receiver *r, bool stuck)
{
    ASSERT(!r->sending);
    r->paused_ticks++;
    bool urgent = stuck && r->paused_ticks >= n->opts.election_ticks;
    if (r->paused_ticks < r->pause_ticks && !urgent) return;
    r->pausing = false;
    raft_report_snapshot(n->core, r->id, false);
}

/* Returns false if the member needs its place no longer. */
static bool receiver_tick(struct node_raft *n, const struct raft_status *st,
                          struct node__receiver *r)
{
    struct raft_progress_status pr = {.recent_active = false};
    bool leads = st->state == RAFT_LEADER && raft_progress(n->core, r->id, &pr) == 0;
    r->silent_ticks = pr.recent_active ? 0 : r->silent_ticks + 1;
    if (r->sending && r->donates) {
        const struct health_condition theirs = {
            .reasons = health_reported_reasons(n->health, r->id)};
        if (!health_has_reason(theirs, HEALTH_STORE_DAMAGED))
            r->cancel_why = "the member no longer asks for it";
        return true;
    }
    if (r->sending) {
        /* The image that is being sent keeps the store from reusing its pages. */
        if (r->silent_ticks >= patience_ticks(n)) r->cancel_why = "the member does not respond";
        if (!leads || r->term != st->hard_state.term) r->cancel_why = "leadership has changed";
        return true;
    }
    /* Raft sends nothing to a silent member, and one that returns deserves a fresh start. */
    if (r->silent_ticks >= n->opts.election_ticks) {
        backoff_reset(&r->backoff);
        r->pause_ticks = 0;
    }
    bool stuck = st->hard_state.commit == n->transfers.commit_at_tick &&
                 st->hard_state.commit < st->last;
    if (r->pausing) pause_tick(n, r, stuck);
    return leads && pr.state != RAFT_REPLICATE;
}

/* --- both ------------------------------------------------------------------------------------- */

void node__transfers_tick(struct node_raft *n)
{
    struct node__transfers *t = &n->transfers;
    struct raft_status st;
    struct list *at;
    LIST_EACH(&t->arrivals, at)
    {
        arrival_tick(n, arrival_at(at));
    }
    raft_status(n->core, &st);
    ASSERT(t->commit_at_tick <= st.hard_state.commit);
    for (size_t i = t->receiver_count; i > 0; i--) {
        if (!receiver_tick(n, &st, &t->receivers[i - 1]))
            t->receivers[i - 1] = t->receivers[--t->receiver_count];
    }
    t->commit_at_tick = st.hard_state.commit;
}

bool node__transfers_take(struct node_raft *n, struct node_transfer *out)
{
    struct node__transfers *t = &n->transfers;
    struct list *at;
    LIST_EACH(&t->arrivals, at)
    {
        if (take_arrival(n, arrival_at(at), out)) return true;
    }
    for (size_t i = 0; i < t->receiver_count; i++) {
        struct node__receiver *r = &t->receivers[i];
        if (r->cancel_why == NULL) continue;
        ASSERT(r->sending);
        *out =
            (struct node_transfer){.kind = NODE_TRANSFER_CANCEL, .to = r->id, .why = r->cancel_why};
        r->cancel_why = NULL;
        return true;
    }
    return false;
}
