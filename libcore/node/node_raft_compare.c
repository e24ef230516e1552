/* Comparing data with the other members, round after round.
 *
 * Each member asks the others for their digest at one index that it has applied, and judges only
 * itself. Questions and answers travel in the reports. A member that does not answer, or no longer
 * has that digest, takes no part in the round. */
#include "node/node_raft_int.h"

enum {
    ROUND_EVERY = 5, /* election timeouts */
    STRIKES_MAX = 3  /* a finding and two confirmations */
};

#define ROUND_NS_MAX INT64_C(5000000000)

static int64_t round_ns(const struct node_raft *n)
{
    const int64_t ns = ROUND_EVERY * node__raft_election_ns(n);
    return ns < ROUND_NS_MAX ? ns : ROUND_NS_MAX;
}

/* A damaged store is repaired instead, and what could be loaded of it proves nothing. */
static bool takes_part(uint32_t reasons)
{
    return node_standing(reasons).sound;
}

/* An operator may have compacted a stopped member, which is harmless. */
static bool differ(const struct mvcc_digest *a, const struct mvcc_digest *b)
{
    return a->revision != b->revision || a->live != b->live ||
           (a->compacted == b->compacted && a->changes != b->changes);
}

/* --- reports ---------------------------------------------------------------------------------- */

struct node_evidence node__evidence_for(const struct node_raft *n, const struct node__reporter *r)
{
    ASSERT(r->id != n->opts.id);
    /* While it records a history, the others must not make one up for lack of any. */
    const struct node__history *h = &n->history;
    return (struct node_evidence){.history = h->own.origin != 0 ? h->own : h->wanted.history,
                                  .holding = node_holding(&n->opts.status->history.holding),
                                  .round = n->comparison.round,
                                  .asks = n->comparison.open ? n->comparison.index : 0,
                                  .answers = r->witness.answers,
                                  .digest = r->witness.digest};
}

bool node__evidence_is_news(const struct node_evidence *now, const struct node_evidence *told)
{
    return now->round != told->round || now->answers != told->answers ||
           now->holding.written != told->holding.written ||
           now->history.origin != told->history.origin ||
           now->history.branch != told->history.branch;
}

static void answer(struct node_raft *n, struct node__reporter *r)
{
    const struct node_evidence *e = &r->heard.evidence;
    if (r->heard.from == 0 || r->witness.answers == e->round) return;
    if (node__sample_get(n->opts.status, e->asks, &r->witness.digest))
        r->witness.answers = e->round;
}

/* Returns the member's answer in the present round, or NULL. */
static const struct mvcc_digest *answer_of(const struct node_raft *n,
                                           const struct node__reporter *r)
{
    ASSERT(n->comparison.open);
    const struct node_evidence *e = &r->heard.evidence;
    bool counts = r->heard.from != 0 && takes_part(r->heard.reasons);
    return counts && e->answers == n->comparison.round ? &e->digest : NULL;
}

/* --- the verdict ------------------------------------------------------------------------------ */

/* Counts the other voters whose answer is exactly `digest`. */
static size_t votes_for(const struct node_raft *n, const struct mvcc_digest *digest)
{
    const struct node__condition *c = &n->condition;
    size_t votes = 0;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct mvcc_digest *d = r->voter ? answer_of(n, r) : NULL;
        votes += d != NULL && d->compacted == digest->compacted && !differ(d, digest);
    }
    return votes;
}

/* The only voter of a cluster is a majority, but one member's word is not enough. */
static bool is_majority(const struct node_raft *n, size_t votes)
{
    return votes >= 2 && votes > raft_conf(n->core)->voter_count / 2;
}

static void log_difference(const struct node_raft *n, const struct node__reporter *r,
                           const char *text, const char *advice, const char *code)
{
    const struct node__comparison *k = &n->comparison;
    LOG(n->opts.log, LOG_ERROR, text, LOGF_HEX("remote-peer-id", r->id),
        LOGF_UINT("applied-index", k->index), LOGF_INT("revision", k->digest.revision),
        LOGF_INT("remote-peer-revision", r->heard.evidence.digest.revision),
        LOGF_STR("advice", advice), LOGF_STR("advice-code", code));
}

static void report(const struct node_raft *n, const struct node__reporter *r, bool outvoted)
{
    const size_t allies = votes_for(n, &n->comparison.digest) + node__is_voter(n, n->opts.id);
    if (outvoted) {
        log_difference(n, r, "this member's data differs from that of a majority",
                       "it steps aside once that is confirmed; then replace it", "replace");
    } else if (is_majority(n, allies)) {
        log_difference(n, r, "a peer's data differs from that of a majority",
                       "the peer steps aside once that is confirmed; then replace it",
                       "replace-peer");
    } else {
        log_difference(n, r, "a peer's data differs, and no majority says which is right",
                       "compare `etcd-ctl endpoint hashkv --cluster`, save a snapshot of each "
                       "member, then replace those "
                       "that have the unwanted data",
                       "keep,replace,replace-peer");
    }
}

static bool is_outvoted(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct mvcc_digest *d = answer_of(n, r);
        if (d != NULL && differ(d, &n->comparison.digest) && is_majority(n, votes_for(n, d)))
            return true;
    }
    return false;
}

/* A round in which too few have answered neither confirms a finding nor refutes it. */
static void end_round(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    struct node__comparison *k = &n->comparison;
    struct node_history_status *status = &n->opts.status->history;
    const bool outvoted = is_outvoted(n);
    const bool remind = n->now_ns >= k->remind_ns;
    bool compared = false;
    bool agreed = false;
    if (remind) k->remind_ns = n->now_ns + NODE__REMIND_AFTER * node__raft_election_ns(n);
    for (struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct mvcc_digest *d = answer_of(n, r);
        if (d == NULL) continue;
        const bool differs = differ(d, &k->digest);
        if (differs && (remind || !r->witness.differs)) report(n, r, outvoted);
        r->witness.differs = differs;
        compared = true;
        agreed |= !differs;
    }
    atomic_fetch_add(&status->comparisons, compared);
    if (agreed && !outvoted) atomic_store(&status->agreed_index, k->index);
    k->strikes = outvoted ? k->strikes + 1 : agreed ? 0 : k->strikes;
    k->open = false;
    if (outvoted) k->due_ns = n->now_ns + round_ns(n) / ROUND_EVERY;
    if (k->strikes >= STRIKES_MAX) node__judge(n, NODE_DIVERGED_DATA);
}

/* raft acknowledges an append below its commit index without looking at it. */
static struct node__conflict conflict_in(const struct node_raft *n, const struct raft_message *m,
                                         raft_index commit)
{
    if (m->type != RAFT_MSG_APP || m->index > commit) return (struct node__conflict){0};
    const size_t count = commit - m->index < m->entry_count ? commit - m->index : m->entry_count;
    const raft_term remote = count == 0 ? m->log_term : m->entries[count - 1].term;
    const raft_term own = raft_term_of(n->core, m->index + count);
    if (own == 0 || remote == 0 || own == remote) return (struct node__conflict){0};
    return (struct node__conflict){m->term, own, remote, m->index + count};
}

/* Such a member never catches up, so no round would judge it. The leader's commit index stands for
 * a majority that has the other entry. */
void node__compare_logs(struct node_raft *n, const struct raft_message *m)
{
    struct raft_status st;
    struct node__conflict *c = &n->comparison.conflict;
    ASSERT(m->type == RAFT_MSG_APP || m->type == RAFT_MSG_HEARTBEAT);
    raft_status(n->core, &st);
    if (m->from != st.lead || m->term != st.hard_state.term) return;
    if (c->leader_term != m->term) *c = conflict_in(n, m, st.hard_state.commit);
    if (c->index == 0 || m->commit < c->index) return;
    LOG(n->opts.log, LOG_ERROR, "this member's data differs from that of a majority",
        LOGF_HEX("remote-peer-id", m->from), LOGF_UINT("commit-index", c->index),
        LOGF_UINT("term", c->term), LOGF_UINT("remote-peer-term", c->remote_term),
        LOGF_STR("cause", "they have committed different entries, as after volumes were rolled "
                          "back"),
        LOGF_STR("advice", "stop it and run `etcd-utl snapshot save`, since it may have writes "
                           "that the others have lost; then replace it"),
        LOGF_STR("advice-code", "keep,replace"));
    node__judge(n, NODE_DIVERGED_DATA);
}

/* --- rounds ----------------------------------------------------------------------------------- */

static bool all_answered(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    bool any = false;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const bool answered = answer_of(n, r) != NULL;
        if (!answered && !r->witness.lacks) return false;
        any |= answered;
    }
    return any;
}

/* The numbers of the rounds begin at random, so that no answer outlives a restart. */
static void begin_round(struct node_raft *n)
{
    struct node__comparison *k = &n->comparison;
    ASSERT(!k->open);
    const raft_index applied = atomic_load(&n->opts.status->applied);
    const raft_index index =
        node__sample_pick(n->opts.status, k->round == 0 ? applied : k->applied);
    if (!node__sample_get(n->opts.status, index, &k->digest)) return;
    k->round = k->round == 0 ? node__history_mix(n->opts.seed, index) / 2 + 1 : k->round + 1;
    k->index = index;
    k->applied = applied;
    k->open = true;
    k->due_ns = n->now_ns + round_ns(n);
}

void node__compare_tick(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    struct node__comparison *k = &n->comparison;
    const bool active = takes_part(c->now.reasons);
    if (!active) {
        k->open = false;
        k->strikes = 0;
    }
    if (k->open && (n->now_ns >= k->due_ns || all_answered(n))) end_round(n);
    bool differs = n->history.verdict.mark == NODE_DIVERGED_DATA;
    for (struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (active) answer(n, r);
        if (!active || r->heard.from == 0 || !takes_part(r->heard.reasons))
            r->witness.differs = false;
        differs |= r->witness.differs;
    }
    atomic_store(&n->opts.status->history.differs, differs);
    bool due = !k->open && n->now_ns >= k->due_ns && c->other_count > 0;
    if (active && due && node__is_current(n)) begin_round(n);
}
