/* A blank member: one that founds or joins a cluster, and whose log has no entry of any leader.
 *
 * It may be new or late, or it may have lost its directory and with that its votes. It cannot tell,
 * but a peer can: a member publishes its URLs only once it is no longer blank. So it takes no
 * message from a peer that has had a leader before it has asked that peer whether its ID has run
 * (doc/decisions/verdict.md). */
#include "node/node_raft_int.h"

/* Raft works with a peer that cannot be dialed, and upstream's founder would follow or elect that
 * one. A vote can lose writes, so it waits for longer than resolvers cache a missing name. */
enum { FAILURES_MAX = 3, CAMPAIGNS_MAX = 30 };

/* A member has client URLs from its first start on. */
bool node_id_has_run(const struct member *listed, size_t count, uint64_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (listed[i].id == id) return listed[i].client_url_count > 0;
    }
    return false;
}

bool node__is_blank(const struct node_raft *n)
{
    return n->history.blank.is;
}

/* Such a member does not know the voters yet. */
static bool joins(const struct node_raft *n)
{
    return node_raft_past(n) == NODE_PAST_NONE;
}

/* A received snapshot counts as stable before it is. A member that has stopped remains blank. */
void node__blank_pump(struct node_raft *n)
{
    struct raft_status st;
    if (!node__is_blank(n) || n->history.verdict.mark == NODE_DIVERGED_EMPTIED) return;
    raft_status(n->core, &st);
    if (st.applied + 1 < st.first || raft_term_of(n->core, st.stable) <= 1) return;
    n->history.blank = (struct node__blank){.is = false};
    node__judge(n, n->history.verdict.mark);
}

/* --- questions -------------------------------------------------------------------------------- */

static size_t place_of(const struct node__blank *b, raft_id id)
{
    size_t i = 0;
    while (i < b->count && b->questions[i].id != id)
        i++;
    return i;
}

/* Has the peer asked, unless it has vouched for this member. Returns NULL if there are too many. */
static struct node__question *ask(struct node__blank *b, raft_id id)
{
    const size_t i = place_of(b, id);
    if (i == RAFT_MEMBERS_MAX) return NULL;
    if (i == b->count) b->questions[b->count++] = (struct node__question){.id = id};
    struct node__question *q = &b->questions[i];
    if (q->state == NODE__UNASKED) q->state = NODE__TO_ASK;
    return q;
}

/* A restored member has a snapshot. One that joins asks its peers at once: a cluster that grows to
 * two needs its vote, and a dropped request is repeated only after an election timeout. */
void node__blank_start(struct node_raft *n, const struct node_history_start *start)
{
    struct node__blank *b = &n->history.blank;
    struct raft_status st;
    raft_status(n->core, &st);
    const bool founds = start->origin != 0 && !node_raft_founds_alone(n);
    b->is = (founds || joins(n)) && !start->forced && st.floor == 0 &&
            raft_term_of(n->core, st.last) <= 1;
    b->has_followed = st.hard_state.term > 1 && st.hard_state.vote == 0;
    for (size_t i = 0; b->is && start->joined != NULL && i < membership_count(start->joined); i++) {
        const raft_id id = membership_at(start->joined, i)->id;
        if (id != n->opts.id) (void)ask(b, id);
    }
}

raft_id node_raft_next_question(struct node_raft *n)
{
    struct node__blank *b = &n->history.blank;
    for (struct node__question *q = b->questions; q < b->questions + b->count; q++) {
        if (q->state != NODE__TO_ASK || b->id_has_run) continue;
        q->state = NODE__ASKED;
        return q->id;
    }
    return 0;
}

/* An answer that comes after the first entry may be about this very run, and finds no question. */
void node_raft_answer(struct node_raft *n, raft_id from, enum node_answer answer)
{
    struct node__blank *b = &n->history.blank;
    const size_t i = place_of(b, from);
    if (i == b->count) return;
    struct node__question *q = &b->questions[i];
    ASSERT(q->state == NODE__ASKED);
    const bool gives_up = answer == NODE_NO_ANSWER && (joins(n) || node__is_voter(n, from)) &&
                          ++q->failures >= FAILURES_MAX &&
                          (q->has_led || q->campaigns >= CAMPAIGNS_MAX);
    /* What follows from a yes is up to the verdict. */
    q->state = answer != NODE_NO_ANSWER || gives_up ? NODE__VOUCHED : NODE__UNASKED;
    b->id_has_run |= answer == NODE_HAS_RUN && !b->has_followed;
    node__judge(n, n->history.verdict.mark);
}

bool node__has_vouched(const struct node_raft *n, raft_id id)
{
    const struct node__blank *b = &n->history.blank;
    const size_t i = place_of(b, id);
    return i < b->count && b->questions[i].state == NODE__VOUCHED && !b->id_has_run;
}

/* --- what the peers show ---------------------------------------------------------------------- */

void node__blank_contact(struct node_raft *n, const struct node_contact *contact)
{
    if (!node__is_blank(n) || !contact->holding.written ||
        node_histories_differ(n->history.own, contact->history))
        return;
    n->history.blank.heard_of_data = true;
    (void)ask(&n->history.blank, contact->id);
}

/* Only a leader may give a blank member a term without a vote: see has_followed. */
static bool raises_term(const struct raft_status *st, const struct raft_message *m)
{
    return m->term > st->hard_state.term && (m->type != RAFT_MSG_PRE_VOTE_RESP || m->reject);
}

/* A candidate whose log ends in term 1 knows nothing, and neither does the leader that it becomes
 * with this member's vote. So a founding asks no question. */
bool node__blank_admits(struct node_raft *n, const struct raft_message *m)
{
    struct raft_status st;
    if (!node__is_blank(n)) return true;
    /* A leader's term must not reach the disk before the mark. */
    if (n->history.verdict.mark == NODE_DIVERGED_EMPTIED)
        return n->history.saved.divergence == NODE_DIVERGED_EMPTIED;
    const bool campaigns = m->type == RAFT_MSG_VOTE || m->type == RAFT_MSG_PRE_VOTE;
    const bool leads = m->type == RAFT_MSG_APP || m->type == RAFT_MSG_HEARTBEAT ||
                       m->type == RAFT_MSG_SNAP || m->type == RAFT_MSG_TIMEOUT_NOW;
    if (campaigns && m->log_term <= 1) return node__may(n, NODE_MAY_CAMPAIGN);
    raft_status(n->core, &st);
    if (!campaigns && !leads) return !raises_term(&st, m);
    if (m->term == st.hard_state.term && m->from == st.hard_state.vote) return true;
    struct node__question *q = ask(&n->history.blank, m->from);
    if (q == NULL) return false;
    q->campaigns += campaigns;
    q->has_led |= leads;
    return q->state == NODE__VOUCHED;
}

void node__blank_facts(const struct node_raft *n, struct node_facts *f)
{
    f->blank = node__is_blank(n);
    f->id_has_run = n->history.blank.id_has_run;
    f->heard_of_data = n->history.blank.heard_of_data;
}
