/* Decides whether the member is isolated (doc/decisions/isolation.md).
 *
 * A probe is separate from the clients' rounds of reads, so that a lost one delays no client. */
#include "base/endian.h"
#include "node/node_raft_int.h"

/* In quarters of an election timeout. */
enum {
    PROBE_IN_USE_EVERY = 1,
    PROBE_IDLE_EVERY = 6,
    PROBE_REPEAT_EVERY = 2,
    PROBE_OVERLAPS_AFTER = 2,
    QUICK_WITHIN = 4,
    ISOLATED_AFTER = 8,
    ELECTED_WITHIN = 10,
    DOUBTFUL_AFTER = 3,   /* of silence, a member no longer vouches for its leader */
    OTHERS_LED_AFTER = 2, /* the news of an election may come from a peer first */
    REPORT_COUNTS_FOR = 12,
    STARVED_AFTER = 12 /* upstream ends the streams that require a leader no later */
};

static uint64_t ticks_of(const struct node_raft *n, uint64_t quarters)
{
    return (quarters * n->opts.election_ticks + 3) / 4;
}

/* --- the probe -------------------------------------------------------------------------------- */

/* Without memory, the next repeat tries again. */
static void probe_send(struct node_raft *n, const struct node__probe *p)
{
    if (p->id == 0 || p->index != 0 || n->isolation.lead == 0) return;
    struct rcbuf *context = rcbuf_new(n->alloc, sizeof p->id);
    if (context == NULL) return;
    endian_store_be64(context->data, p->id);
    (void)raft_read_index(n->core, context);
    rcbuf_unref(context);
}

static void probe_begin(struct node_raft *n)
{
    ASSERT(n->isolation.probe.id == 0);
    n->isolation.probe = (struct node__probe){.id = node_ids_next(n->opts.ids)};
    n->isolation.in_use = false;
    probe_send(n, &n->isolation.probe);
}

void node__isolation_answered(struct node_raft *n, const struct raft_read *read)
{
    struct node__isolation *i = &n->isolation;
    const struct bytes context = rcbuf_bytes(read->context);
    if (context.len != sizeof i->probe.id) return;
    const uint64_t id = endian_load_be64(context.data);
    struct node__probe *p = id == i->next.id ? &i->next : &i->probe;
    if (p->index == 0 && id == p->id) p->index = read->index;
}

static void probe_end(struct node_raft *n)
{
    struct node__isolation *i = &n->isolation;
    i->probe.id = 0;
    if (i->probe.ticks < ticks_of(n, QUICK_WITHIN)) i->late = false;
    if (i->late) probe_begin(n);
    if (i->next.id != 0 && (i->next.index == 0 || i->next.index > i->commit)) i->probe = i->next;
    i->next = (struct node__probe){0};
}

/* A member that has stepped aside lags for a known reason. */
static bool has_use_for_probes(const struct node_raft *n)
{
    return !raft_is_sole_voter(n->core) && !n->condition.now.refuses && !n->stopping;
}

/* Follows the leader and the log. A new leader is not blamed for the last one, but a member that
 * has yielded for its own links must show that they work. */
static void observe(struct node_raft *n)
{
    struct node__isolation *i = &n->isolation;
    struct raft_status st;
    raft_status(n->core, &st);
    if ((st.lead != 0 && st.hard_state.term != i->term) || !has_use_for_probes(n)) {
        i->term = st.hard_state.term;
        i->probe = i->next = (struct node__probe){0};
        i->late = i->yielded && has_use_for_probes(n);
        i->yielded = false;
        if (i->late) probe_begin(n);
    }
    if (st.lead != i->lead) {
        i->lead = st.lead;
        probe_send(n, &i->probe);
    }
    if (st.hard_state.commit != i->commit) i->still_ticks = 0;
    i->commit = st.hard_state.commit;
    if (i->probe.id == 0 || i->probe.index == 0 || i->commit < i->probe.index) return;
    probe_end(n);
}

static bool receives_snapshot(const struct node_raft *n)
{
    const struct node__transfers *t = &n->transfers;
    if (list_empty(&t->arrivals)) return t->installing != 0;
    return LIST_OBJECT(t->arrivals.next, struct node_arrival, link)->silent_ticks <
           n->opts.election_ticks;
}

/* Raft itself makes an idle leader without a quorum step down. */
static bool probe_is_due(const struct node_raft *n)
{
    const struct node__isolation *i = &n->isolation;
    if (i->lead == 0 || !has_use_for_probes(n) || (n->leading && !i->in_use)) return false;
    return i->probe.ticks >= ticks_of(n, i->in_use ? PROBE_IN_USE_EVERY : PROBE_IDLE_EVERY);
}

static void next_probe_tick(struct node_raft *n)
{
    struct node__isolation *i = &n->isolation;
    if (i->late || i->probe.ticks < ticks_of(n, PROBE_OVERLAPS_AFTER)) {
        i->next = (struct node__probe){0};
    } else if (i->next.id != 0) {
        i->next.ticks++;
    } else {
        i->next = (struct node__probe){.id = node_ids_next(n->opts.ids)};
        probe_send(n, &i->next);
    }
}

static void probe_tick(struct node_raft *n)
{
    struct node__isolation *i = &n->isolation;
    i->probe.ticks++;
    if (i->probe.id == 0) {
        if (probe_is_due(n)) probe_begin(n);
        return;
    }
    if (i->probe.index != 0 && receives_snapshot(n)) i->probe.ticks = 0;
    if (i->probe.ticks >= ticks_of(n, ISOLATED_AFTER)) i->late = true;
    if (i->probe.ticks % ticks_of(n, PROBE_REPEAT_EVERY) == 0) probe_send(n, &i->probe);
    next_probe_tick(n);
}

/* --- the others ------------------------------------------------------------------------------- */

static bool leader_is_silent(const struct node_raft *n, uint64_t quarters)
{
    return n->isolation.lead != n->opts.id && n->condition.silent_ticks >= ticks_of(n, quarters);
}

enum node_led node__led(const struct node_raft *n)
{
    if (n->isolation.now.isolated) return NODE_ISOLATED;
    const bool led = n->isolation.lead != 0 && !leader_is_silent(n, DOUBTFUL_AFTER);
    return led && !n->condition.now.refuses ? NODE_LED : NODE_LED_UNKNOWN;
}

/* A report from before the isolation may be about the very leader that has failed. */
static void read_reports(struct node_raft *n)
{
    struct node__isolation *i = &n->isolation;
    const struct node__condition *c = &n->condition;
    const int64_t oldest_ns = n->now_ns - (int64_t)ticks_of(n, REPORT_COUNTS_FOR) * n->opts.tick_ns;
    int64_t compacted = i->compacted;
    bool led = false;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (r->heard.compacted > compacted) compacted = r->heard.compacted;
        led |= r->heard.led == NODE_LED && r->heard_ns >= i->since_ns && r->heard_ns >= oldest_ns;
    }
    i->led_ticks = led ? i->led_ticks + 1 : 0;
    atomic_store(&n->opts.status->others_compacted, compacted);
}

/* Upstream's members send no report, and a member of another history hears no leader. One that has
 * founded a cluster again lists nobody, but the real leader addresses it. */
static bool is_led_elsewhere(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    const raft_id lead = n->isolation.lead;
    const int64_t oldest_ns = n->now_ns - (int64_t)ticks_of(n, REPORT_COUNTS_FOR) * n->opts.tick_ns;
    if (n->history.stranger.claims) return true;
    if (lead != 0 && lead != n->opts.id && !leader_is_silent(n, DOUBTFUL_AFTER))
        return node__standing_of(n, lead).votes;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const bool of_another = r->witness.foreign || lead != n->opts.id;
        if (of_another && r->led_ns != 0 && r->led_ns >= oldest_ns) return true;
    }
    return false;
}

void node_raft_compacted(struct node_raft *n, int64_t revision)
{
    n->isolation.compacted = revision > 0 ? revision : 0;
}

/* --- the verdict ------------------------------------------------------------------------------ */

/* An election can begin just before ISOLATED_AFTER. With pre-vote, its term shows a quorum. */
static bool awaits_election(const struct node_raft *n)
{
    const struct node__isolation *i = &n->isolation;
    if (i->now.isolated || !n->opts.pre_vote || i->term == 0) return false;
    return i->lead == 0 && atomic_load(&n->opts.status->term) > i->term &&
           !leader_is_silent(n, ELECTED_WITHIN);
}

/* Returns NULL if the member is not isolated. */
static const char *cause(const struct node_raft *n)
{
    if (raft_is_sole_voter(n->core) || awaits_election(n)) return NULL;
    if (leader_is_silent(n, ISOLATED_AFTER)) return "it hears no leader";
    if (!n->isolation.late) return NULL;
    if (n->isolation.yielded) return "its links were too slow to lead";
    return n->isolation.probe.index == 0 ? "its reads get no answer"
                                         : "its log stays behind the leader's";
}

static void set_isolated(struct node_raft *n, const char *why)
{
    struct node__isolation *i = &n->isolation;
    if (i->now.isolated == (why != NULL)) return;
    i->now.isolated = why != NULL;
    i->since_ns = n->now_ns;
    i->ticks = i->led_ticks = 0;
    if (why == NULL) {
        LOG(n->opts.log, LOG_INFO, "this member is no longer isolated");
        return;
    }
    LOG(n->opts.log, LOG_WARN, "this member is isolated", LOGF_STR("cause", why),
        LOGF_STR("advice", "unless `etcd-ctl doctor` names another cause, check that the other "
                           "members run, and the links to them for loss, bandwidth and MTU; "
                           "if they serve but no longer list this member, set its data aside, "
                           "and add it again; "
                           "if half of the voters have lost their data, start the most recent "
                           "survivor once with --force-new-cluster, and add the others"),
        LOGF_STR("advice-code", "start-peers,add-again,force"));
}

static void judge(struct node_raft *n)
{
    struct node__isolation *i = &n->isolation;
    set_isolated(n, cause(n));
    i->now.slow = i->now.isolated && i->lead != 0 && !leader_is_silent(n, ISOLATED_AFTER);
    i->now.led_elsewhere = is_led_elsewhere(n);
    const uint64_t patience = ticks_of(n, STARVED_AFTER);
    const bool lasts = i->leaderless_ticks >= patience || i->ticks >= patience;
    i->now.others_led = i->led_ticks >= ticks_of(n, OTHERS_LED_AFTER);
    i->now.starved = i->now.isolated && i->still_ticks >= ticks_of(n, ISOLATED_AFTER) &&
                     (lasts || i->now.others_led);
    node__isolation_publish(n->opts.status, i->now);
}

void node__isolation_tick(struct node_raft *n)
{
    struct node__isolation *i = &n->isolation;
    i->ticks++;
    if (n->now_ns < n->yielding.rests_until_ns) i->late = i->yielded = true;
    i->still_ticks = receives_snapshot(n) ? 0 : i->still_ticks + 1;
    observe(n);
    i->leaderless_ticks = i->lead == 0 ? i->leaderless_ticks + 1 : 0;
    probe_tick(n);
    if (i->now.isolated) read_reports(n);
    judge(n);
    if (i->now.isolated) node__reads_send_away(n);
}

void node__isolation_pump(struct node_raft *n)
{
    if (!n->isolation.now.isolated) return;
    observe(n);
    judge(n);
}

bool node__isolation_refuses(struct node_raft *n, const struct node_waiter *w)
{
    n->isolation.in_use = true;
    return w->moves && n->isolation.now.isolated;
}
