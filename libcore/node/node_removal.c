/* What a removed member still does for the others (node/node_removal.h).
 *
 * It cannot campaign, and it refuses its vote to a member with a shorter log. If that member needs
 * the vote, no leader can tell it of the removal. So the refusal itself names the last committed
 * entry, in two fields that upstream ignores in this message. */
#include "node/node_removal.h"

#include "node/node_raft_int.h"

bool node_removal_ends(int64_t since_ns, bool refused, int64_t election_timeout_ns)
{
    ASSERT(since_ns >= 0);
    if (since_ns < NODE_REMOVAL_GRACE_NS) return false;
    return refused || since_ns / NODE_REMOVAL_ELECTIONS_MAX >= election_timeout_ns;
}

static bool refuses_vote(const struct raft_message *m)
{
    ASSERT(m != NULL);
    return m->reject && (m->type == RAFT_MSG_VOTE_RESP || m->type == RAFT_MSG_PRE_VOTE_RESP);
}

void node__removal_tell(const struct node_raft *n, struct raft_message *m)
{
    ASSERT(m->to != n->opts.id);
    if (!refuses_vote(m) || node__is_voter(n, n->opts.id)) return;
    struct raft_status st;
    raft_status(n->core, &st);
    m->commit = st.hard_state.commit;
    m->log_term = raft_term_of(n->core, m->commit);
}

void node__removal_hear(struct node_raft *n, const struct raft_message *m)
{
    ASSERT(n->core != NULL);
    /* Entries of term 1 add the first members, and a part of them is no real configuration. */
    if (refuses_vote(m) && m->log_term > 1) raft_learn_commit(n->core, m->commit, m->log_term);
}
