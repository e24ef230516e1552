/* A leader that still works, but slowly, yields its leadership (doc/decisions/health.md).
 *
 * Each election restarts all leases, and the next leader may be no better. So the members tell
 * each other of the last yield, and the next one needs a longer pause and more evidence.
 *
 * If all links are equally slow, the first election gains nothing. If the successor's links are
 * slow too, it stays, even if a third member's links are fast. A leader yields for its links only
 * if the voters that report a good disk are a quorum, so upstream's members do not count.
 *
 * Rejected:
 * - Yielding again on equally saturated links. The repeated writes then fill the links, the quorum
 *   check deposes one leader after another, and leases are lost.
 * - Never yielding for links. The first leader cannot know that the others are as slow, and if they
 *   are not, its yield ends the fault.
 * - An ordinary transfer for slow links. It first sends the waiting entries over those links.
 * - Stepping down without naming a successor. The entries that are still on their way would keep
 *   resetting the followers' election timers. */
#include "health/health_int.h"

enum {
    /* In election timeouts. The first two double with each yield in a series. */
    PAUSE = 60,
    HELD_FOR = 1,
    STANDS_STILL_FOR = 2,
    NO_CAMPAIGN_FOR = 5,

    DOUBLINGS_MAX = 4,
    SERIES_ENDS_AFTER = 3 /* pauses */
};

/* --- the cluster's last yield ----------------------------------------------------------------- */

struct health_yield health__last_yield(const struct health *h)
{
    struct health_yield last = h->yielding.last;
    if (last.term != 0) last.age_ns += h->seen.now_ns - h->yielding.known_ns;
    return last;
}

void health__yield_hear(struct health *h, struct health_yield yield)
{
    struct health__yielding *y = &h->yielding;
    if (yield.term <= y->last.term || yield.count == 0) return;
    y->last = yield;
    y->known_ns = h->seen.now_ns;
}

static int64_t doubled_ns(const struct health *h, int64_t timeouts, uint32_t doublings)
{
    return timeouts * health__election_ns(h)
           << (doublings < DOUBLINGS_MAX ? doublings : DOUBLINGS_MAX);
}

static bool pauses_have_passed(const struct health *h, int64_t pauses)
{
    const struct health_yield last = health__last_yield(h);
    return last.term == 0 || last.age_ns >= pauses * doubled_ns(h, PAUSE, last.count - 1);
}

static uint32_t series_length(const struct health *h)
{
    return pauses_have_passed(h, SERIES_ENDS_AFTER) ? 0 : h->yielding.last.count;
}

static void record_yield(struct health *h)
{
    struct health__yielding *y = &h->yielding;
    ASSERT(y->slowness.term != 0);
    y->last = (struct health_yield){.term = y->slowness.term, .count = series_length(h) + 1};
    y->known_ns = h->seen.now_ns;
}

/* --- a slow disk ------------------------------------------------------------------------------ */

static void watch_disk(struct health *h)
{
    const struct health__condition *c = &h->condition;
    struct health__slowness *t = &h->yielding.slowness;
    if (!health_has_reason(c->now, HEALTH_DISK_SLOW)) {
        t->held_ns = 0;
    } else if (c->behind && (c->slow_spent_ns > 0 || c->slow_seen_ns == h->seen.now_ns)) {
        t->held_ns += h->opts.tick_ns;
    }
}

static void yielded_for_disk(struct health *h, const struct health_action *a, int rc)
{
    health__stepped_aside(h, a, rc);
    if (rc >= 0) record_yield(h);
}

/* Slow syncs alone delay no write, since any majority commits an entry. */
static void yield_for_disk(struct health *h)
{
    const struct health__slowness *t = &h->yielding.slowness;
    if (h->condition.slow_seen_ns != h->seen.now_ns) return;
    const bool holds_up = t->held_ns >= doubled_ns(h, HELD_FOR, series_length(h));
    if (holds_up) health__step_aside(h, yielded_for_disk);
}

/* --- slow links ------------------------------------------------------------------------------- */

static void watch_commit(struct health *h, const struct raft_status *st)
{
    struct health__slowness *t = &h->yielding.slowness;
    if (st->hard_state.commit != t->commit || t->count == 0) t->moved_ns = h->seen.now_ns;
    t->commit = st->hard_state.commit;
    for (; t->count > 0 && t->ends[t->first].index <= t->commit; t->count--)
        t->first = (t->first + 1) % HEALTH__LOG_ENDS;
    if (st->last == t->commit || t->count == HEALTH__LOG_ENDS) return;
    const size_t next = (t->first + t->count) % HEALTH__LOG_ENDS;
    const int64_t newest_ns = t->ends[(next + HEALTH__LOG_ENDS - 1) % HEALTH__LOG_ENDS].at_ns;
    if (t->count > 0 && h->seen.now_ns - newest_ns < h->opts.timeout_ns / 2 / HEALTH__LOG_ENDS)
        return;
    t->ends[next] = (struct health__log_end){st->last, h->seen.now_ns};
    t->count++;
}

enum { LINK_BYTE_NS = 7000 }; /* the time that a link may take for each byte: 1 Mbit/s */

/* One large entry stops the commit index even on links that are fast enough for the load. An
 * election would discard the part that was sent, and the entry's write would time out. So a large
 * entry gets more time. */
void health__yield_allow(struct health *h, size_t bytes)
{
    struct health__yielding *y = &h->yielding;
    const int64_t needed_ns = (int64_t)bytes * LINK_BYTE_NS;
    const int64_t allowed_ns = needed_ns < h->opts.timeout_ns ? needed_ns : h->opts.timeout_ns;
    if (allowed_ns < y->allowed_ns / 2 && h->seen.now_ns < y->allowed_until_ns) return;
    if (allowed_ns > y->allowed_ns || h->seen.now_ns >= y->allowed_until_ns)
        y->allowed_ns = allowed_ns;
    y->allowed_until_ns = h->seen.now_ns + h->opts.timeout_ns;
}

static bool is_stuck(const struct health *h)
{
    const struct health__slowness *t = &h->yielding.slowness;
    if (t->count == 0 || h->seen.now_ns - t->ends[t->first].at_ns < h->yielding.allowed_ns)
        return false;
    return h->seen.now_ns - t->moved_ns >= STANDS_STILL_FOR * health__election_ns(h) ||
           h->seen.now_ns - t->ends[t->first].at_ns >= h->opts.timeout_ns / 2;
}

/* If the successor of a yielding leader is stuck from the start, all links are equally saturated,
 * and each election would only add repeated writes. That is assumed until the successor has not
 * been stuck for one PAUSE. */
static void watch_saturation(struct health *h)
{
    struct health__slowness *t = &h->yielding.slowness;
    const struct health_yield last = health__last_yield(h);
    const bool succeeds = last.term != 0 && last.age_ns < 2 * h->opts.timeout_ns;
    if ((succeeds || h->seen.now_ns < t->saturated_until_ns) && is_stuck(h))
        t->saturated_until_ns = h->seen.now_ns + doubled_ns(h, PAUSE, 0);
}

/* Returns true if another leader would be no faster. That is never assumed of a leader that commits
 * nothing, since an election then costs nothing. */
static bool does_as_well_as_any(const struct health *h)
{
    const struct health__slowness *t = &h->yielding.slowness;
    return h->seen.now_ns < t->saturated_until_ns &&
           h->seen.now_ns - t->moved_ns < h->opts.timeout_ns;
}

/* Returns true if the voter's disk cannot be the cause, by a report that came while the entries
 * waited. A report of an earlier term does not count, since it may lack the last yield. */
static bool is_blameless(const struct health *h, const struct health__reporter *r)
{
    const struct health__slowness *t = &h->yielding.slowness;
    ASSERT(t->count > 0);
    if (!r->voter || r->heard.from == 0 || r->heard_ns <= t->ends[t->first].at_ns) return false;
    if (r->heard.term != t->term) return false;
    return r->heard.reasons == 0 && r->heard.wal_ns < health__election_ns(h) / 2;
}

/* Returns the blameless voter with the longest log, or 0 unless a majority is blameless. */
static raft_id blameless_successor(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    struct raft_progress_status best = {.id = 0};
    uint32_t count = 0;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        struct raft_progress_status p;
        if (!is_blameless(h, r) || raft_progress(h->raft, r->id, &p) < 0) continue;
        if (p.state == RAFT_SNAPSHOT) continue; /* this voter would lag under any leader */
        if (count++ == 0 || p.match > best.match) best = p;
    }
    return count > raft_conf(h->raft)->voter_count / 2 ? best.id : 0;
}

static void yielded_for_links(struct health *h, const struct health_action *a, int rc)
{
    if (rc < 0) return;
    h->yielding.slowness.heir = 0;
    record_yield(h);
    /* This member has the longest log, and would win the next election again. */
    h->yielding.no_campaign_until_ns = h->seen.now_ns + NO_CAMPAIGN_FOR * health__election_ns(h);
    LOG(h->opts.log, LOG_WARN, "entries do not reach the followers in time; stepping down",
        LOGF_HEX("successor-member-id", a->member),
        LOGF_STR("advice", "check the bandwidth, packet loss and MTU of this member's links"));
}

/* The leader steps down, since a transfer would first send the waiting entries over the same slow
 * links. */
static void yield_for_links(struct health *h)
{
    const struct health_action a = {.kind = HEALTH_DO_STEP_DOWN, .member = blameless_successor(h)};
    if (a.member != 0 && !does_as_well_as_any(h)) health__act(h, a, yielded_for_links);
}

/* Returns the voter without a reason that has the longest log, if the others are a majority. */
static raft_id choose_heir(const struct health *h)
{
    struct raft_progress_status followers[RAFT_FOLLOWERS_MAX];
    const size_t count = raft_followers(h->raft, followers);
    const struct raft_progress_status *best = NULL;
    for (const struct raft_progress_status *f = followers; f < followers + count; f++) {
        if (f->learner || health_reported_reasons(h, f->id) != 0) continue;
        if (best == NULL || f->match > best->match) best = f;
    }
    return best != NULL && raft_conf(h->raft)->voter_count > 2 ? best->id : 0;
}

/* Tells the heir to campaign after raft's quorum check has deposed this leader, as happens when
 * responses are stuck behind forwarded writes. The followers would not notice for as long as the
 * leader's last entries keep arriving. */
static void tell_heir(struct health *h, const struct raft_status *st)
{
    struct health__slowness *t = &h->yielding.slowness;
    const struct health_action a = {.kind = HEALTH_DO_SEND_TIMEOUT_NOW, .member = t->heir};
    ASSERT(st->state != RAFT_LEADER);
    t->heir = 0;
    if (a.member != 0 && t->term == st->hard_state.term) health__act(h, a, NULL);
}

/* --- the followers of the next leader --------------------------------------------------------- */

/* A backlog begins only right after a yield. A link that fails later is left to the quorum
 * check. */
static void watch_backlog(struct health *h)
{
    struct health__yielding *y = &h->yielding;
    const bool begins = health__last_yield(h).age_ns < h->opts.timeout_ns;
    y->backlog = !pauses_have_passed(h, 1) && (begins || (y->backlog && h->isolation.late));
}

/* If all links are slow, the responses to heartbeats would wait behind the repeated writes. The new
 * leader could confirm no read or renewal, and the quorum check would depose it. Only every second
 * response is marked to overtake, since the stream of entries may be the one that is stuck. */
void health_mark_response(struct health *h, struct raft_message *m)
{
    struct health__yielding *y = &h->yielding;
    if (m->type != RAFT_MSG_HEARTBEAT_RESP || !y->backlog) return;
    y->marked = !y->marked;
    if (y->marked) m->log_term = m->term;
}

/* --- the whole -------------------------------------------------------------------------------- */

void health_tick_yield(struct health *h)
{
    struct health__slowness *t = &h->yielding.slowness;
    struct raft_status st;
    raft_status(h->raft, &st);
    watch_backlog(h);
    if (st.lead != 0) h->yielding.no_campaign_until_ns = 0;
    if (st.state != RAFT_LEADER) {
        tell_heir(h, &st);
        return;
    }
    if (t->term != st.hard_state.term) *t = (struct health__slowness){.term = st.hard_state.term};
    watch_disk(h);
    watch_saturation(h);
    watch_commit(h, &st);
    t->heir = t->count > 0 ? choose_heir(h) : 0;
    if (st.transferee != 0 || h->seen.leaving || !pauses_have_passed(h, 1)) return;
    if (is_stuck(h)) {
        yield_for_links(h);
    } else {
        yield_for_disk(h);
    }
}
