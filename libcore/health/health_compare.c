/* Compares the member's data with the data of the other members, in rounds.
 *
 * Each member asks the others for their digest at one index that it has applied, and judges only
 * itself. Questions and answers travel in the reports. A member that does not answer, or no longer
 * has that digest, takes no part in the round. */
#include "health/health_int.h"

enum {
    ROUND_EVERY = 5, /* election timeouts */
    STRIKES_MAX = 3  /* a finding and two confirmations */
};

#define ROUND_NS_MAX INT64_C(5000000000)

static int64_t round_ns(const struct health *h)
{
    const int64_t ns = ROUND_EVERY * health__election_ns(h);
    return ns < ROUND_NS_MAX ? ns : ROUND_NS_MAX;
}

/* A damaged store is repaired, not compared, since its digest covers only the rows that loaded. */
static bool takes_part(uint32_t reasons)
{
    return health_standing(reasons).sound;
}

/* An operator may have compacted a stopped member, which is harmless. So old revisions count only
 * if both sides have the same compacted revision. */
static bool differ(const struct mvcc_digest *a, const struct mvcc_digest *b)
{
    return a->revision != b->revision || a->live != b->live ||
           (a->compacted == b->compacted && a->changes != b->changes);
}

/* --- reports ---------------------------------------------------------------------------------- */

struct health_evidence health__evidence_for(const struct health *h,
                                            const struct health__reporter *r)
{
    ASSERT(r->id != h->opts.id);
    /* A lineage that is still being saved is reported too. Otherwise the peers would conclude that
     * the cluster has none, and would adopt the inherited lineage. */
    const struct health__lineage *l = &h->lineage;
    return (struct health_evidence){.lineage = l->own.origin != 0 ? l->own : l->wanted.lineage,
                                    .holding = health_holding(&h->opts.status->lineage.holding),
                                    .round = h->comparison.round,
                                    .asks = h->comparison.open ? h->comparison.index : 0,
                                    .answers = r->witness.answers,
                                    .digest = r->witness.digest};
}

bool health__evidence_is_news(const struct health_evidence *now, const struct health_evidence *told)
{
    return now->round != told->round || now->answers != told->answers ||
           now->holding.written != told->holding.written ||
           now->lineage.origin != told->lineage.origin ||
           now->lineage.branch != told->lineage.branch;
}

static void answer(struct health *h, struct health__reporter *r)
{
    const struct health_evidence *e = &r->heard.evidence;
    if (r->heard.from == 0 || r->witness.answers == e->round) return;
    if (health__sample_get(h->opts.status, e->asks, &r->witness.digest))
        r->witness.answers = e->round;
}

/* Returns the member's answer in the present round, or NULL. */
static const struct mvcc_digest *answer_of(const struct health *h, const struct health__reporter *r)
{
    ASSERT(h->comparison.open);
    const struct health_evidence *e = &r->heard.evidence;
    bool counts = r->heard.from != 0 && takes_part(r->heard.reasons);
    return counts && e->answers == h->comparison.round ? &e->digest : NULL;
}

/* --- the verdict ------------------------------------------------------------------------------ */

/* Counts the other voters whose answer is exactly `digest`. */
static size_t votes_for(const struct health *h, const struct mvcc_digest *digest)
{
    const struct health__condition *c = &h->condition;
    size_t votes = 0;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct mvcc_digest *d = r->voter ? answer_of(h, r) : NULL;
        votes += d != NULL && d->compacted == digest->compacted && !differ(d, digest);
    }
    return votes;
}

/* The only voter of a cluster is a majority, but one member's digest is too little to stop another
 * member. */
static bool is_majority(const struct health *h, size_t votes)
{
    return votes >= 2 && votes > raft_conf(h->raft)->voter_count / 2;
}

static void log_difference(const struct health *h, const struct health__reporter *r,
                           const char *text, const char *advice, const char *code)
{
    const struct health__comparison *k = &h->comparison;
    LOG(h->opts.log, LOG_ERROR, text, LOGF_HEX("remote-peer-id", r->id),
        LOGF_UINT("applied-index", k->index), LOGF_INT("revision", k->digest.revision),
        LOGF_INT("remote-peer-revision", r->heard.evidence.digest.revision),
        LOGF_STR("advice", advice), LOGF_STR("advice-code", code));
}

static void report(const struct health *h, const struct health__reporter *r, bool outvoted)
{
    const size_t allies = votes_for(h, &h->comparison.digest) + raft_is_voter(h->raft, h->opts.id);
    if (outvoted) {
        log_difference(h, r, "this member's data differs from that of a majority",
                       "it steps aside if further comparisons agree; then replace it, and keep "
                       "its data",
                       "keep,replace");
    } else if (is_majority(h, allies)) {
        log_difference(h, r, "a peer's data differs from that of a majority",
                       "the peer steps aside if further comparisons agree; then replace it, and "
                       "keep its data",
                       "keep,replace-peer");
    } else {
        log_difference(h, r, "a peer's data differs, and no majority says which is right",
                       "compare `etcd-ctl endpoint hashkv --cluster`, save a snapshot of each "
                       "member, then replace those "
                       "that have the unwanted data",
                       "keep,replace,replace-peer");
    }
}

static bool is_outvoted(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct mvcc_digest *d = answer_of(h, r);
        if (d != NULL && differ(d, &h->comparison.digest) && is_majority(h, votes_for(h, d)))
            return true;
    }
    return false;
}

/* A round in which too few have answered neither confirms a finding nor refutes it. */
static void end_round(struct health *h)
{
    struct health__condition *c = &h->condition;
    struct health__comparison *k = &h->comparison;
    struct health_lineage_status *status = &h->opts.status->lineage;
    const bool outvoted = is_outvoted(h);
    const bool remind = h->seen.now_ns >= k->remind_ns;
    bool compared = false;
    bool agreed = false;
    if (remind) k->remind_ns = h->seen.now_ns + HEALTH__REMIND_AFTER * health__election_ns(h);
    for (struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct mvcc_digest *d = answer_of(h, r);
        if (d == NULL) continue;
        const bool differs = differ(d, &k->digest);
        if (differs && (remind || !r->witness.differs)) report(h, r, outvoted);
        r->witness.differs = differs;
        compared = true;
        agreed |= !differs;
    }
    atomic_fetch_add(&status->comparisons, compared);
    if (agreed && !outvoted) atomic_store(&status->agreed_index, k->index);
    k->strikes = outvoted ? k->strikes + 1 : agreed ? 0 : k->strikes;
    k->open = false;
    if (outvoted) k->due_ns = h->seen.now_ns + round_ns(h) / ROUND_EVERY;
    if (k->strikes >= STRIKES_MAX) health__judge(h, HEALTH_DIVERGED_DATA);
}

/* Returns the conflict that an append shows below the commit index, if any. Raft acknowledges such
 * an append without comparing its terms. */
static struct health__conflict conflict_in(const struct health *h, const struct raft_message *m,
                                           raft_index commit)
{
    if (m->type != RAFT_MSG_APP || m->index > commit) return (struct health__conflict){0};
    const size_t count = commit - m->index < m->entry_count ? commit - m->index : m->entry_count;
    const raft_term remote = count == 0 ? m->log_term : m->entries[count - 1].term;
    const raft_term own = raft_term_of(h->raft, m->index + count);
    if (own == 0 || remote == 0 || own == remote) return (struct health__conflict){0};
    return (struct health__conflict){m->term, own, remote, m->index + count};
}

/* A member with a conflicting committed entry never catches up, so no round would judge it. The
 * leader's commit index proves that a majority has the other entry. */
bool health_compare_logs(struct health *h, const struct raft_message *m)
{
    struct raft_status st;
    struct health__conflict *c = &h->comparison.conflict;
    ASSERT(m->type == RAFT_MSG_APP || m->type == RAFT_MSG_HEARTBEAT);
    raft_status(h->raft, &st);
    if (m->from != st.lead || m->term != st.hard_state.term) return false;
    if (c->leader_term != m->term) *c = conflict_in(h, m, st.hard_state.commit);
    if (c->index == 0 || m->commit < c->index) return false;
    health_logs_differ(h, m->from, c->index, c->term, c->remote_term);
    return true;
}

void health_logs_differ(struct health *h, raft_id leader, raft_index index, raft_term term,
                        raft_term remote_term)
{
    ASSERT(index > 0);
    LOG(h->opts.log, LOG_ERROR, "this member's data differs from that of a majority",
        LOGF_HEX("remote-peer-id", leader), LOGF_UINT("commit-index", index),
        LOGF_UINT("term", term), LOGF_UINT("remote-peer-term", remote_term),
        LOGF_STR("cause", "they have committed different entries, as after volumes were rolled "
                          "back"),
        LOGF_STR("advice", "stop it and run `etcd-utl snapshot save`, since it may have writes "
                           "that the others have lost; then replace it"),
        LOGF_STR("advice-code", "keep,replace"));
    health__judge(h, HEALTH_DIVERGED_DATA);
}

void health_log_replaced(struct health *h)
{
    h->comparison.conflict = (struct health__conflict){0};
}

/* --- rounds ----------------------------------------------------------------------------------- */

static bool all_answered(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    bool any = false;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const bool answered = answer_of(h, r) != NULL;
        if (!answered && !r->witness.lacks) return false;
        any |= answered;
    }
    return any;
}

/* The numbers of the rounds begin at random, so that no answer outlives a restart. */
static void begin_round(struct health *h, raft_index applied)
{
    struct health__comparison *k = &h->comparison;
    ASSERT(!k->open);
    const raft_index index =
        health__sample_pick(h->opts.status, k->round == 0 ? applied : k->applied);
    if (!health__sample_get(h->opts.status, index, &k->digest)) return;
    k->round = k->round == 0 ? health__lineage_mix(h->opts.seed, index) / 2 + 1 : k->round + 1;
    k->index = index;
    k->applied = applied;
    k->open = true;
    k->due_ns = h->seen.now_ns + round_ns(h);
}

void health__compare_tick(struct health *h, raft_index applied)
{
    struct health__condition *c = &h->condition;
    struct health__comparison *k = &h->comparison;
    const bool active = takes_part(c->now.reasons);
    if (!active) {
        k->open = false;
        k->strikes = 0;
    }
    if (k->open && (h->seen.now_ns >= k->due_ns || all_answered(h))) end_round(h);
    bool differs = h->lineage.verdict.mark == HEALTH_DIVERGED_DATA;
    for (struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (active) answer(h, r);
        if (!active || r->heard.from == 0 || !takes_part(r->heard.reasons))
            r->witness.differs = false;
        differs |= r->witness.differs;
    }
    atomic_store(&h->opts.status->lineage.differs, differs);
    bool due = !k->open && h->seen.now_ns >= k->due_ns && c->other_count > 0;
    if (active && due && health__is_current(h)) begin_round(h, applied);
}
