/* A blank member: a member that founds or joins a cluster, and whose log has no entry of any
 * leader.
 *
 * Such a member may be new or late, or it may have lost its directory and with that its votes. Only
 * a peer can tell these cases apart, because a member publishes its client URLs once it is no
 * longer blank. So before a blank member takes a message from a peer that has had a leader, it asks
 * that peer whether its own ID has run (doc/decisions/lineage.md).
 *
 * - A member publishes its own URLs only once it is no longer blank, so its own first run cannot be
 *   taken for an earlier one. Its term would not do as the sign: without pre-vote, a member raises
 *   its term alone.
 * - A member that finds its URLs records that in a file. The peer that knew may be gone at its next
 *   start, and the next peer may not know.
 * - Members work together even if only one of them can dial the other. So a blank member whose
 *   queries keep failing eventually follows a leader.
 * - Upstream publishes a member's URLs as soon as it hears a leader, which may be long before its
 *   snapshot has arrived. So a blank member disregards its URLs if it starts with a leader's term.
 */
#include "health/health_int.h"

/* When to stop asking a peer that does not answer. Raft works with a peer that cannot be dialed,
 * and upstream's founder would follow or elect that peer. A vote can lose writes, so a vote waits
 * for longer than resolvers cache a missing name. */
enum { FAILURES_MAX = 3, CAMPAIGNS_MAX = 30 };

/* A member has client URLs from its first start on. */
bool health_id_has_run(const struct member *listed, size_t count, uint64_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (listed[i].id == id) return listed[i].client_url_count > 0;
    }
    return false;
}

/* A list can lag behind the log, as after a crash, and a restore leaves no client URLs. */
enum health_answer health_answer_of(const struct member *listed, size_t count, bool has_log,
                                    uint64_t id)
{
    if (health_id_has_run(listed, count, id)) return HEALTH_HAS_RUN;
    if (has_log) return HEALTH_HAS_NOT_RUN;
    for (size_t i = 0; i < count; i++) {
        if (listed[i].client_url_count > 0) return HEALTH_HAS_NOT_RUN;
    }
    return HEALTH_NONE_HAS_RUN;
}

bool health_is_blank(const struct health *h)
{
    return h->lineage.blank.is;
}

/* Returns true for a member that joins, and so does not know the voters yet. */
static bool joins(const struct health *h)
{
    return health_past(h) == HEALTH_PAST_NONE;
}

/* Ends the blank state once an entry of a leader is synced. Raft counts a received snapshot as
 * stable too early, so the state lasts until the snapshot is applied. An emptied member remains
 * blank, since its verdict depends on that. */
bool health_poll_blank(struct health *h)
{
    struct raft_status st;
    if (!health_is_blank(h) || h->lineage.verdict.mark == HEALTH_DIVERGED_EMPTIED) return false;
    raft_status(h->raft, &st);
    if (st.applied + 1 < st.first || raft_term_of(h->raft, st.stable) <= 1) return false;
    h->lineage.blank = (struct health__blank){.is = false};
    atomic_store(&h->opts.status->lineage.blank, false);
    health__judge(h, h->lineage.verdict.mark);
    return true;
}

/* --- questions -------------------------------------------------------------------------------- */

static size_t place_of(const struct health__blank *b, raft_id id)
{
    size_t i = 0;
    while (i < b->count && b->questions[i].id != id)
        i++;
    return i;
}

/* Queues the question for a peer, unless it is open or answered. Returns NULL if there are too many
 * peers. */
static struct health__question *ask(struct health__blank *b, raft_id id)
{
    const size_t i = place_of(b, id);
    if (i == RAFT_MEMBERS_MAX) return NULL;
    if (i == b->count) b->questions[b->count++] = (struct health__question){.id = id};
    struct health__question *q = &b->questions[i];
    if (q->state == HEALTH__UNASKED) q->state = HEALTH__TO_ASK;
    return q;
}

/* A restored member has a snapshot, and is not blank. A member that joins asks its peers at once: a
 * cluster that grows to two needs its vote, and a dropped request for that vote is repeated only
 * after an election timeout. */
void health__blank_start(struct health *h, const struct health_lineage_start *start)
{
    struct health__blank *b = &h->lineage.blank;
    struct raft_status st;
    raft_status(h->raft, &st);
    const bool founds = start->origin != 0 && !health_founds_alone(h);
    b->is = (founds || joins(h)) && !start->forced && st.floor == 0 &&
            raft_term_of(h->raft, st.last) <= 1;
    atomic_store(&h->opts.status->lineage.blank, b->is);
    b->has_followed = st.hard_state.term > 1 && st.hard_state.vote == 0;
    if (b->is && founds && start->awaits_founders) health__bootstrap_start(h, start->stored);
    for (size_t i = 0; b->is && start->joined != NULL && i < membership_count(start->joined); i++) {
        const raft_id id = membership_at(start->joined, i)->id;
        if (id != h->opts.id) (void)ask(b, id);
    }
}

bool health__is_asked(const struct health *h, raft_id id)
{
    const struct health__blank *b = &h->lineage.blank;
    const size_t i = place_of(b, id);
    return i < b->count && b->questions[i].state == HEALTH__ASKED;
}

/* An answer names only its peer, so a peer never has both a question and a poll in flight. */
raft_id health_next_question(struct health *h)
{
    struct health__blank *b = &h->lineage.blank;
    if (!b->is || b->id_has_run) return 0;
    for (struct health__question *q = b->questions; q < b->questions + b->count; q++) {
        if (q->state != HEALTH__TO_ASK || health__bootstrap_polls(h, q->id)) continue;
        q->state = HEALTH__ASKED;
        return q->id;
    }
    return health__bootstrap_next_poll(h);
}

static void end_question(struct health *h, struct health__question *q, enum health_answer answer)
{
    ASSERT(q->state == HEALTH__ASKED);
    const bool gives_up = answer == HEALTH_NO_ANSWER &&
                          (joins(h) || raft_is_voter(h->raft, q->id)) &&
                          ++q->failures >= FAILURES_MAX &&
                          (q->has_led || q->campaigns >= CAMPAIGNS_MAX);
    /* HEALTH_HAS_RUN clears the peer too, since the verdict then stops this member. */
    q->state = answer != HEALTH_NO_ANSWER || gives_up ? HEALTH__CLEARED : HEALTH__UNASKED;
}

/* An answer that arrives after the first entry may describe this very process, and is ignored. */
void health_hear_answer(struct health *h, raft_id from, enum health_answer answer)
{
    struct health__blank *b = &h->lineage.blank;
    if (health__bootstrap_polls(h, from)) {
        health__bootstrap_end_poll(h, from);
    } else if (health__is_asked(h, from)) {
        end_question(h, &b->questions[place_of(b, from)], answer);
    } else {
        return;
    }
    if (answer == HEALTH_NONE_HAS_RUN) health__bootstrap_is_empty(h, from);
    b->id_has_run |= answer == HEALTH_HAS_RUN && !b->has_followed;
    health__judge(h, h->lineage.verdict.mark);
}

bool health__is_cleared_by(const struct health *h, raft_id id)
{
    const struct health__blank *b = &h->lineage.blank;
    const size_t i = place_of(b, id);
    return i < b->count && b->questions[i].state == HEALTH__CLEARED && !b->id_has_run;
}

/* --- what the peers show ---------------------------------------------------------------------- */

void health__blank_contact(struct health *h, const struct health_contact *contact)
{
    if (!health_is_blank(h) || !contact->holding.written ||
        health_lineages_differ(h->lineage.own, contact->lineage))
        return;
    h->lineage.blank.heard_of_data = true;
    (void)ask(&h->lineage.blank, contact->id);
}

/* Only a leader may give a blank member a term without a vote, or `has_followed` would be wrong
 * after a restart. */
static bool raises_term(const struct raft_status *st, const struct raft_message *m)
{
    return m->term > st->hard_state.term && (m->type != RAFT_MSG_PRE_VOTE_RESP || m->reject);
}

/* A candidate whose log ends in term 1 has seen no leader, and cannot know that an ID has run. The
 * same holds once this member's vote has elected it. So neither is asked, and such a request
 * stands for the poll of a founder that cannot be dialed. */
bool health_admits_message_if_blank(struct health *h, const struct raft_message *m)
{
    struct raft_status st;
    if (!health_is_blank(h)) return true;
    /* The mark must reach the disk before a leader's term, which would set `has_followed`. */
    if (h->lineage.verdict.mark == HEALTH_DIVERGED_EMPTIED)
        return h->lineage.saved.divergence == HEALTH_DIVERGED_EMPTIED;
    const bool campaigns = m->type == RAFT_MSG_VOTE || m->type == RAFT_MSG_PRE_VOTE;
    const bool leads = m->type == RAFT_MSG_APP || m->type == RAFT_MSG_HEARTBEAT ||
                       m->type == RAFT_MSG_SNAP || m->type == RAFT_MSG_TIMEOUT_NOW;
    if (campaigns && m->log_term <= 1) {
        health__bootstrap_is_empty(h, m->from);
        return health_may(h, HEALTH_MAY_CAMPAIGN);
    }
    raft_status(h->raft, &st);
    if (!campaigns && !leads) return !raises_term(&st, m);
    if (m->term == st.hard_state.term && m->from == st.hard_state.vote) return true;
    struct health__question *q = ask(&h->lineage.blank, m->from);
    if (q == NULL) return false;
    q->campaigns += campaigns;
    q->has_led |= leads;
    return q->state == HEALTH__CLEARED;
}

void health__blank_facts(const struct health *h, struct health_facts *f)
{
    f->blank = health_is_blank(h);
    f->id_has_run = h->lineage.blank.id_has_run;
    f->heard_of_data = h->lineage.blank.heard_of_data;
    health__bootstrap_facts(h, f);
}
