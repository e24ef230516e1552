/* A leader that still works, but slowly, yields its leadership (doc/decisions/slow-leader.md).
 *
 * Each election restarts all leases, and the next leader may be no better. So the members tell
 * each other of the last yield, and the next one needs a longer pause and more evidence. */
#include "node/node_raft_int.h"

enum {
    /* In election timeouts. The first two double with each yield in a series. */
    PAUSE = 60,
    HELD_FOR = 1,
    STANDS_STILL_FOR = 2,
    REST_FOR = 5,

    DOUBLINGS_MAX = 4,
    SERIES_ENDS_AFTER = 3 /* pauses */
};

/* --- the cluster's last yield ----------------------------------------------------------------- */

struct node_yield node__last_yield(const struct node_raft *n)
{
    struct node_yield last = n->yielding.last;
    if (last.term != 0) last.age_ns += n->now_ns - n->yielding.known_ns;
    return last;
}

void node__yield_hear(struct node_raft *n, struct node_yield yield)
{
    struct node__yielding *y = &n->yielding;
    if (yield.term <= y->last.term || yield.count == 0) return;
    y->last = yield;
    y->known_ns = n->now_ns;
}

static int64_t doubled_ns(const struct node_raft *n, int64_t timeouts, uint32_t doublings)
{
    return timeouts * node__raft_election_ns(n)
           << (doublings < DOUBLINGS_MAX ? doublings : DOUBLINGS_MAX);
}

static bool pauses_have_passed(const struct node_raft *n, int64_t pauses)
{
    const struct node_yield last = node__last_yield(n);
    return last.term == 0 || last.age_ns >= pauses * doubled_ns(n, PAUSE, last.count - 1);
}

static uint32_t series_length(const struct node_raft *n)
{
    return pauses_have_passed(n, SERIES_ENDS_AFTER) ? 0 : n->yielding.last.count;
}

static void record_yield(struct node_raft *n)
{
    struct node__yielding *y = &n->yielding;
    ASSERT(y->seen.term != 0);
    y->last = (struct node_yield){.term = y->seen.term, .count = series_length(n) + 1};
    y->known_ns = n->now_ns;
}

/* --- a slow disk ------------------------------------------------------------------------------ */

static void watch_disk(struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    struct node__slowness *t = &n->yielding.seen;
    if (!node_has_reason(c->now, NODE_DISK_SLOW)) {
        t->held_ns = 0;
    } else if (c->behind && (c->slow_spent_ns > 0 || c->slow_seen_ns == n->now_ns)) {
        t->held_ns += n->opts.tick_ns;
    }
}

/* Slow syncs alone delay no write, since any majority commits an entry. */
static void yield_for_disk(struct node_raft *n)
{
    const struct node__slowness *t = &n->yielding.seen;
    if (n->condition.slow_seen_ns != n->now_ns) return;
    const bool holds_up = t->held_ns >= doubled_ns(n, HELD_FOR, series_length(n));
    if (holds_up && node__step_aside(n)) record_yield(n);
}

/* --- slow links ------------------------------------------------------------------------------- */

static void watch_commit(struct node_raft *n, const struct raft_status *st)
{
    struct node__slowness *t = &n->yielding.seen;
    if (st->hard_state.commit != t->commit || t->count == 0) t->moved_ns = n->now_ns;
    t->commit = st->hard_state.commit;
    for (; t->count > 0 && t->ends[t->first].index <= t->commit; t->count--)
        t->first = (t->first + 1) % NODE__LOG_ENDS;
    if (st->last == t->commit || t->count == NODE__LOG_ENDS) return;
    const size_t next = (t->first + t->count) % NODE__LOG_ENDS;
    const int64_t newest_ns = t->ends[(next + NODE__LOG_ENDS - 1) % NODE__LOG_ENDS].at_ns;
    if (t->count > 0 && n->now_ns - newest_ns < n->timeout_ns / 2 / NODE__LOG_ENDS) return;
    t->ends[next] = (struct node__log_end){st->last, n->now_ns};
    t->count++;
}

enum { LINK_BYTE_NS = 7000 }; /* that a link may take for each byte of one entry: about 1 Mbit/s */

/* One large entry stops the commit index on links that are fast enough for the load. An election
 * would discard the part that was sent, and its write would time out. */
void node__yield_allow(struct node_raft *n, size_t bytes)
{
    struct node__yielding *y = &n->yielding;
    const int64_t needed_ns = (int64_t)bytes * LINK_BYTE_NS;
    const int64_t allowed_ns = needed_ns < n->timeout_ns ? needed_ns : n->timeout_ns;
    if (allowed_ns < y->allowed_ns / 2 && n->now_ns < y->allowed_until_ns) return;
    if (allowed_ns > y->allowed_ns || n->now_ns >= y->allowed_until_ns) y->allowed_ns = allowed_ns;
    y->allowed_until_ns = n->now_ns + n->timeout_ns;
}

static bool is_stuck(const struct node_raft *n)
{
    const struct node__slowness *t = &n->yielding.seen;
    if (t->count == 0 || n->now_ns - t->ends[t->first].at_ns < n->yielding.allowed_ns) return false;
    return n->now_ns - t->moved_ns >= STANDS_STILL_FOR * node__raft_election_ns(n) ||
           n->now_ns - t->ends[t->first].at_ns >= n->timeout_ns / 2;
}

/* If the successor is stuck from the start, the links are equally saturated, and each election
 * would only add repeated writes to them. That holds until it has not been stuck for a pause. */
static void watch_saturation(struct node_raft *n)
{
    struct node__slowness *t = &n->yielding.seen;
    const struct node_yield last = node__last_yield(n);
    const bool succeeds = last.term != 0 && last.age_ns < 2 * n->timeout_ns;
    if ((succeeds || n->now_ns < t->saturated_until_ns) && is_stuck(n))
        t->saturated_until_ns = n->now_ns + doubled_ns(n, PAUSE, 0);
}

/* A leader that commits nothing has nothing to lose by an election. */
static bool does_as_well_as_any(const struct node_raft *n)
{
    const struct node__slowness *t = &n->yielding.seen;
    return n->now_ns < t->saturated_until_ns && n->now_ns - t->moved_ns < n->timeout_ns;
}

/* Returns true if the voter has reported, while the entries waited, a disk that cannot be the
 * cause. A report of an earlier term may lack the last yield; version 0.2.0 names neither. */
static bool is_blameless(const struct node_raft *n, const struct node__reporter *r)
{
    const struct node__slowness *t = &n->yielding.seen;
    ASSERT(t->count > 0);
    if (!r->voter || r->heard.from == 0 || r->heard_ns <= t->ends[t->first].at_ns) return false;
    if (r->heard.term != 0 && r->heard.term != t->term) return false;
    return r->heard.reasons == 0 && r->heard.wal_ns < node__raft_election_ns(n) / 2;
}

/* Returns the blameless voter with the longest log, or 0 unless they are a majority. */
static raft_id blameless_successor(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    struct raft_progress_status best = {.id = 0};
    uint32_t count = 0;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        struct raft_progress_status p;
        if (!is_blameless(n, r) || raft_progress(n->core, r->id, &p) < 0) continue;
        if (p.state == RAFT_SNAPSHOT) continue; /* it would wait under any leader */
        if (count++ == 0 || p.match > best.match) best = p;
    }
    return count > raft_conf(n->core)->voter_count / 2 ? best.id : 0;
}

/* A transfer would first send the waiting entries over the same links. */
static void yield_for_links(struct node_raft *n)
{
    const raft_id to = blameless_successor(n);
    if (to == 0 || does_as_well_as_any(n) || raft_step_down(n->core, to) < 0) return;
    n->yielding.seen.heir = 0;
    record_yield(n);
    /* It has the longest log, and would win again. */
    n->yielding.rests_until_ns = n->now_ns + REST_FOR * node__raft_election_ns(n);
    LOG(n->opts.log, LOG_WARN, "entries do not reach the followers in time; stepping down",
        LOGF_HEX("successor-member-id", to),
        LOGF_STR("advice", "check the bandwidth, packet loss and MTU of this member's links"));
}

/* Returns the voter without a reason that has the longest log, if the others are a majority. */
static raft_id choose_heir(const struct node_raft *n)
{
    struct raft_progress_status followers[NODE__FOLLOWERS_MAX];
    const size_t count = node__followers(n, followers);
    const struct raft_progress_status *best = NULL;
    for (const struct raft_progress_status *f = followers; f < followers + count; f++) {
        if (f->learner || node__reasons_of(n, f->id) != 0) continue;
        if (best == NULL || f->match > best->match) best = f;
    }
    return best != NULL && raft_conf(n->core)->voter_count > 2 ? best->id : 0;
}

/* Raft itself steps down if the responses are stuck behind forwarded writes. The followers would
 * not notice for as long as its last entries keep arriving. */
static void tell_heir(struct node_raft *n, const struct raft_status *st)
{
    struct node__slowness *t = &n->yielding.seen;
    const struct raft_message m = {
        .type = RAFT_MSG_TIMEOUT_NOW, .from = st->id, .to = t->heir, .term = t->term};
    ASSERT(st->state != RAFT_LEADER);
    t->heir = 0;
    if (m.to == 0 || m.term != st->hard_state.term || node__out_reserve(n, 1) < 0) return;
    node__out(n, (struct node_raft_output){.kind = NODE_RAFT_SEND, .u.message = m});
}

/* --- the followers of the next leader --------------------------------------------------------- */

/* A link that goes bad later is left to the quorum check. */
static void watch_backlog(struct node_raft *n)
{
    struct node__yielding *y = &n->yielding;
    const bool begins = node__last_yield(n).age_ns < n->timeout_ns;
    y->backlog = !pauses_have_passed(n, 1) && (begins || (y->backlog && n->isolation.late));
}

/* If all links are slow, the responses would wait behind the repeated writes. The new leader could
 * confirm no read or renewal, and the quorum check would depose it. Every other response keeps its
 * place, since the stream of entries may be the one that is stuck. */
void node__yield_mark_response(struct node_raft *n, struct raft_message *m)
{
    struct node__yielding *y = &n->yielding;
    if (m->type != RAFT_MSG_HEARTBEAT_RESP || !y->backlog) return;
    y->marked = !y->marked;
    if (y->marked) m->log_term = m->term;
}

/* --- the whole -------------------------------------------------------------------------------- */

void node__yield_tick(struct node_raft *n)
{
    struct node__slowness *t = &n->yielding.seen;
    struct raft_status st;
    raft_status(n->core, &st);
    watch_backlog(n);
    if (st.lead != 0) n->yielding.rests_until_ns = 0;
    if (st.state != RAFT_LEADER) {
        tell_heir(n, &st);
        return;
    }
    if (t->term != st.hard_state.term) *t = (struct node__slowness){.term = st.hard_state.term};
    watch_disk(n);
    watch_saturation(n);
    watch_commit(n, &st);
    t->heir = t->count > 0 ? choose_heir(n) : 0;
    if (st.transferee != 0 || n->leaving || !pauses_have_passed(n, 1)) return;
    if (is_stuck(n)) {
        yield_for_links(n);
    } else {
        yield_for_disk(n);
    }
}
