/* Decides whether the member is isolated (doc/decisions/health.md).
 *
 * A member is isolated if it has heard no leader for two election timeouts. But heartbeats can
 * still arrive over a link that is too slow for entries, or that works in one direction only. So
 * the member also sends probes. A probe is a ReadIndex request, and ends when the member's commit
 * index has reached the index in the response. If a probe lasts two election timeouts, the member
 * is isolated too, until a probe ends within one timeout or a new leader is elected. Probes are
 * separate from the clients' reads, so that a lost probe delays no client.
 *
 * An isolated member reads its peers' reports to learn whether they have a working leader, and thus
 * whether its clients would gain by moving. Each tick publishes the result in one atomic word,
 * which the I/O threads read.
 *
 * These cases remain:
 * - A member that hears no peer cannot tell whether the others have a leader. So it also ends the
 *   keepalive streams of clients without a password in a total outage. Go's client reopens its
 *   stream every 0.5 s, so its first renewal can come that long after the election, as on upstream.
 * - A member that was paused trusts a new term without a probe. If that term's leader has stepped
 *   down during the pause, the member can report it as working for three quarters of an election
 *   timeout.
 * - Probes are small. If only large packets towards the leader are lost, the isolation ends with
 *   each new connection, until the next large write.
 * - Identical calls with the same deadline or none, several a second, look like one call that keeps
 *   coming back, and so they wait. */
#include "base/endian.h"
#include "health/health_int.h"

/* In quarters of an election timeout. */
enum {
    PROBE_IN_USE_EVERY = 1,
    PROBE_IDLE_EVERY = 6,
    PROBE_REPEAT_EVERY = 2,
    PROBE_OVERLAPS_AFTER = 2,
    QUICK_WITHIN = 4,
    FOLLOWS_FOR = 4, /* upstream's followers forget a leader no sooner */
    ISOLATED_AFTER = 8,
    ELECTED_WITHIN = 10,
    DOUBTFUL_AFTER = 3,   /* of silence or a pause, a member no longer reports a working leader */
    OTHERS_LED_AFTER = 2, /* the news of an election may come from a peer first */
    REPORT_COUNTS_FOR = 12,
    STARVED_AFTER = 12 /* upstream ends the streams that require a leader no later */
};

static uint64_t ticks_of(const struct health *h, uint64_t quarters)
{
    return (quarters * h->opts.election_ticks + 3) / 4;
}

/* --- the probe -------------------------------------------------------------------------------- */

/* A probe that is lost, or gets no memory, is sent again after PROBE_REPEAT_EVERY. */
static void probe_send(struct health *h, const struct health__probe *p)
{
    if (p->id == 0 || p->index != 0 || h->isolation.lead == 0) return;
    health__act(h, (struct health_action){.kind = HEALTH_DO_PROBE, .probe = p->id}, NULL);
}

static void probe_begin(struct health *h)
{
    ASSERT(h->isolation.probe.id == 0);
    h->isolation.probe = (struct health__probe){.id = ids_next(h->opts.ids)};
    h->isolation.in_use = false;
    probe_send(h, &h->isolation.probe);
}

void health_read_answered(struct health *h, const struct raft_read *read)
{
    struct health__isolation *i = &h->isolation;
    const struct bytes context = rcbuf_bytes(read->context);
    if (context.len != sizeof i->probe.id) return;
    const uint64_t id = endian_load_be64(context.data);
    struct health__probe *p = id == i->next.id ? &i->next : &i->probe;
    if (p->index == 0 && id == p->id) p->index = read->index;
}

static void probe_end(struct health *h)
{
    struct health__isolation *i = &h->isolation;
    i->probe.id = 0;
    if (i->probe.ticks < ticks_of(h, QUICK_WITHIN)) i->late = false;
    if (i->late) probe_begin(h);
    if (i->next.id != 0 && (i->next.index == 0 || i->next.index > i->commit)) i->probe = i->next;
    i->next = (struct health__probe){0};
}

/* A sole voter cannot be isolated, and a member that has stepped aside lags for a known reason. */
static bool has_use_for_probes(const struct health *h)
{
    return !raft_is_sole_voter(h->raft) && !h->condition.now.refuses && !h->seen.stopping;
}

/* Reads the leader and the commit index from raft. A new leader resets the probes, since the delays
 * of the old leader prove nothing. But a member that has yielded for its own links stays late until
 * a probe is quick. */
static void observe(struct health *h)
{
    struct health__isolation *i = &h->isolation;
    struct raft_status st;
    raft_status(h->raft, &st);
    if ((st.lead != 0 && st.hard_state.term != i->term) || !has_use_for_probes(h)) {
        i->term = st.hard_state.term;
        i->probe = i->next = (struct health__probe){0};
        i->late = i->yielded && has_use_for_probes(h);
        i->yielded = i->doubts = false;
        if (i->late) probe_begin(h);
    }
    if (st.lead != 0) i->led_by_other = st.lead != h->opts.id;
    if (st.lead != i->lead) {
        i->lead = st.lead;
        probe_send(h, &i->probe);
    }
    if (st.hard_state.commit != i->commit) i->still_ticks = 0;
    i->commit = st.hard_state.commit;
    if (i->probe.id == 0 || i->probe.index == 0 || i->commit < i->probe.index) return;
    if (!i->probe.stale) i->doubts = false;
    probe_end(h);
}

/* An idle leader needs no probe, since raft makes it step down if it has no quorum. */
static bool probe_is_due(const struct health *h)
{
    const struct health__isolation *i = &h->isolation;
    if (i->lead == 0 || !has_use_for_probes(h)) return false;
    if (i->doubts) return true;
    if (h->seen.leading && !i->in_use) return false;
    return i->probe.ticks >= ticks_of(h, i->in_use ? PROBE_IN_USE_EVERY : PROBE_IDLE_EVERY);
}

static void next_probe_tick(struct health *h)
{
    struct health__isolation *i = &h->isolation;
    if (i->late || i->probe.ticks < ticks_of(h, PROBE_OVERLAPS_AFTER)) {
        i->next = (struct health__probe){0};
    } else if (i->next.id != 0) {
        i->next.ticks++;
    } else {
        i->next = (struct health__probe){.id = ids_next(h->opts.ids)};
        probe_send(h, &i->next);
    }
}

static void probe_tick(struct health *h, bool receives_snapshot)
{
    struct health__isolation *i = &h->isolation;
    i->probe.ticks++;
    if (i->probe.id == 0) {
        if (probe_is_due(h)) probe_begin(h);
        return;
    }
    if (i->probe.index != 0 && receives_snapshot) i->probe.ticks = 0;
    if (i->probe.ticks >= ticks_of(h, ISOLATED_AFTER)) i->late = true;
    if (i->probe.ticks % ticks_of(h, PROBE_REPEAT_EVERY) == 0) probe_send(h, &i->probe);
    next_probe_tick(h);
}

/* --- the others ------------------------------------------------------------------------------- */

static bool leader_is_silent(const struct health *h, uint64_t quarters)
{
    return h->isolation.lead != h->opts.id && h->condition.silent_ticks >= ticks_of(h, quarters);
}

/* Messages that follow a silence or a pause may have waited in a socket, while their sender has
 * stepped down. Only a later probe or a new term shows that the leader works. */
static void doubt_tick(struct health *h)
{
    struct health__isolation *i = &h->isolation;
    const int64_t pause_ns = (int64_t)ticks_of(h, DOUBTFUL_AFTER) * h->opts.tick_ns;
    if (h->seen.real_ns - i->ticked_ns >= pause_ns || leader_is_silent(h, DOUBTFUL_AFTER))
        i->doubts = i->probe.stale = i->next.stale = true;
    i->ticked_ns = h->seen.real_ns;
}

enum health_led health__led(const struct health *h)
{
    if (h->isolation.now.isolated) return HEALTH_ISOLATED;
    const bool led = h->isolation.lead != 0 && !h->isolation.doubts;
    return led && !h->condition.now.refuses ? HEALTH_LED : HEALTH_LED_UNKNOWN;
}

/* Only recent reports count: a report from before the isolation may describe the very leader that
 * has failed. */
static void read_reports(struct health *h)
{
    struct health__isolation *i = &h->isolation;
    const struct health__condition *c = &h->condition;
    const int64_t oldest_ns = h->seen.now_ns -
                              (int64_t)ticks_of(h, REPORT_COUNTS_FOR) * h->opts.tick_ns;
    int64_t compacted = i->compacted;
    bool led = false;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (r->heard.compacted > compacted) compacted = r->heard.compacted;
        led |= r->heard.led == HEALTH_LED && r->heard_ns >= i->since_ns && r->heard_ns >= oldest_ns;
    }
    i->led_ticks = led ? i->led_ticks + 1 : 0;
    atomic_store(&h->opts.status->others_compacted, compacted);
}

/* Returns true if other members have a working leader. Reports alone cannot show that, since
 * upstream's members send none, and the leader alone cannot, since a member of another lineage
 * hears no leader. A member that has founded a cluster again lists no peer, but the real leader
 * addresses it. */
static bool is_led_elsewhere(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    const raft_id lead = h->isolation.lead;
    const int64_t oldest_ns = h->seen.now_ns -
                              (int64_t)ticks_of(h, REPORT_COUNTS_FOR) * h->opts.tick_ns;
    if (h->lineage.stranger.claims) return true;
    if (lead != 0 && lead != h->opts.id && !leader_is_silent(h, DOUBTFUL_AFTER))
        return health_member_standing(h, lead).votes;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const bool of_another = r->witness.foreign || lead != h->opts.id;
        if (of_another && r->led_ns != 0 && r->led_ns >= oldest_ns) return true;
    }
    return false;
}

void health_observe_compacted(struct health *h, int64_t revision)
{
    h->isolation.compacted = revision > 0 ? revision : 0;
}

/* --- the verdict ------------------------------------------------------------------------------ */

/* An election can begin just before ISOLATED_AFTER, and gets a little longer. With pre-vote, a
 * higher term proves that a quorum is reachable. */
static bool awaits_election(const struct health *h)
{
    const struct health__isolation *i = &h->isolation;
    if (i->now.isolated || !h->opts.pre_vote || i->term == 0) return false;
    return i->lead == 0 && h->seen.term > i->term && !leader_is_silent(h, ELECTED_WITHIN);
}

/* Returns the cause for the log, or NULL if the member is not isolated. */
static const char *cause(const struct health *h)
{
    if (raft_is_sole_voter(h->raft) || awaits_election(h)) return NULL;
    if (leader_is_silent(h, ISOLATED_AFTER)) return "it hears no leader";
    if (!h->isolation.late) return NULL;
    if (h->isolation.yielded) return "its links were too slow to lead";
    return h->isolation.probe.index == 0 ? "its reads get no answer"
                                         : "its log stays behind the leader's";
}

static void set_isolated(struct health *h, const char *why)
{
    struct health__isolation *i = &h->isolation;
    if (i->now.isolated == (why != NULL)) return;
    i->now.isolated = why != NULL;
    i->since_ns = h->seen.now_ns;
    i->ticks = i->led_ticks = 0;
    if (why == NULL) {
        LOG(h->opts.log, LOG_INFO, "this member is no longer isolated");
        return;
    }
    /* A blank member has nothing to continue from, and its verdict has the further steps. */
    const char *code = health_is_blank(h) ? "start-peers,add-again" : "start-peers,add-again,force";
    LOG(h->opts.log, LOG_WARN, "this member is isolated", LOGF_STR("cause", why),
        LOGF_STR("advice", "check that the other members run, and the links to them for loss, "
                           "bandwidth and MTU; if they no longer list this member, stop it; see "
                           "\"A member is isolated\" in troubleshooting.md"),
        LOGF_STR("advice-code", code));
}

static void judge(struct health *h)
{
    struct health__isolation *i = &h->isolation;
    set_isolated(h, cause(h));
    i->now.slow = i->now.isolated && i->lead != 0 && !leader_is_silent(h, ISOLATED_AFTER);
    i->now.led_elsewhere = is_led_elsewhere(h);
    i->now.follows = i->led_by_other && !leader_is_silent(h, FOLLOWS_FOR);
    const uint64_t patience = ticks_of(h, STARVED_AFTER);
    const bool lasts = i->leaderless_ticks >= patience || i->ticks >= patience;
    i->now.others_led = i->led_ticks >= ticks_of(h, OTHERS_LED_AFTER);
    i->now.starved = i->now.isolated && i->still_ticks >= ticks_of(h, ISOLATED_AFTER) &&
                     (lasts || i->now.others_led);
    health__isolation_publish(h->opts.status, i->now);
}

void health_tick_isolation(struct health *h, bool receives_snapshot)
{
    struct health__isolation *i = &h->isolation;
    i->ticks++;
    if (h->seen.now_ns < h->yielding.no_campaign_until_ns) i->late = i->yielded = true;
    i->still_ticks = receives_snapshot ? 0 : i->still_ticks + 1;
    observe(h);
    doubt_tick(h);
    i->leaderless_ticks = i->lead == 0 ? i->leaderless_ticks + 1 : 0;
    probe_tick(h, receives_snapshot);
    if (i->now.isolated) read_reports(h);
    judge(h);
    if (i->now.isolated)
        health__act(h, (struct health_action){.kind = HEALTH_DO_REFUSE_MOVING_READS}, NULL);
}

bool health_poll_isolation(struct health *h)
{
    if (!h->isolation.now.isolated) return false;
    observe(h);
    judge(h);
    return true;
}

bool health_refuses(struct health *h, bool moves)
{
    if (h->condition.now.refuses) return true;
    h->isolation.in_use = true;
    return moves && h->isolation.now.isolated;
}

bool health_is_isolated(const struct health *h)
{
    return h->isolation.now.isolated;
}

/* --- in health_status: one word, so that a reader sees a whole state -------------------------- */

enum { ISOLATED = 1, OTHERS_LED = 2, STARVED = 4, SLOW = 8, LED_ELSEWHERE = 16, FOLLOWS = 32 };

void health__isolation_publish(struct health_status *status, struct health_isolation i)
{
    ASSERT(i.isolated || (!i.others_led && !i.starved && !i.slow));
    atomic_store(&status->isolation,
                 (i.isolated ? ISOLATED : 0U) | (i.others_led ? OTHERS_LED : 0U) |
                     (i.starved ? STARVED : 0U) | (i.slow ? SLOW : 0U) |
                     (i.led_elsewhere ? LED_ELSEWHERE : 0U) | (i.follows ? FOLLOWS : 0U));
}

struct health_isolation health_isolation(const struct health_status *status)
{
    const uint32_t word = atomic_load(&status->isolation);
    return (struct health_isolation){.isolated = (word & ISOLATED) != 0,
                                     .others_led = (word & OTHERS_LED) != 0,
                                     .starved = (word & STARVED) != 0,
                                     .slow = (word & SLOW) != 0,
                                     .led_elsewhere = (word & LED_ELSEWHERE) != 0,
                                     .follows = (word & FOLLOWS) != 0};
}

bool health_watcher_may_move(const struct health_status *status, int64_t revision)
{
    return health_isolation(status).others_led && revision > atomic_load(&status->others_compacted);
}
