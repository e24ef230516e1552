/* How the commit of a change of members spreads without a leader, and when a removed member stops
 * (node/node_removal.h).
 *
 * A member that has missed the commit counts votes by the old configuration, or does not know that
 * it may campaign. If it also has the longest log, it refuses everybody else, and no leader can
 * tell it. So every message of an election names its sender's last committed entry, in fields that
 * upstream ignores there: `commit`, and `log_term` in a response or `reject_hint` in a request. */
#include "node/node_removal.h"

#include "node/node_raft_int.h"

bool node_removal_is_safe_with(const struct membership *members, uint64_t id)
{
    ASSERT(members != NULL);
    const struct member *m = membership_find(members, id);
    return m != NULL && !m->is_learner;
}

bool node_removal_ends(int64_t since_ns, bool refused, int64_t election_timeout_ns)
{
    ASSERT(since_ns >= 0);
    if (since_ns < NODE_REMOVAL_GRACE_NS) return false;
    return refused || since_ns / NODE_REMOVAL_ELECTIONS_MAX >= election_timeout_ns;
}

static bool asks_vote(const struct raft_message *m)
{
    ASSERT(m != NULL);
    return m->type == RAFT_MSG_VOTE || m->type == RAFT_MSG_PRE_VOTE;
}

static bool of_election(const struct raft_message *m)
{
    ASSERT(m != NULL);
    return asks_vote(m) || m->type == RAFT_MSG_VOTE_RESP || m->type == RAFT_MSG_PRE_VOTE_RESP;
}

/* A pre-vote and its grant name the term after the asker's. */
static raft_term term_reached(const struct raft_message *m)
{
    ASSERT(m->term > 0);
    bool ahead = m->type == RAFT_MSG_PRE_VOTE || (m->type == RAFT_MSG_PRE_VOTE_RESP && !m->reject);
    return m->term - ahead;
}

void node__removal_tell(const struct node_raft *n, struct raft_message *m)
{
    ASSERT(m->to != n->opts.id);
    if (!of_election(m)) return;
    struct raft_status st;
    raft_status(n->core, &st);
    if (st.hard_state.term > term_reached(m)) return;
    m->commit = st.hard_state.commit;
    *(asks_vote(m) ? &m->reject_hint : &m->log_term) = raft_term_of(n->core, m->commit);
}

/* Other entries can wait for the next leader, and must not end a campaign. */
static bool commits_conf_change(const struct node_raft *n, raft_index index)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(st.hard_state.commit + 1 >= st.first);
    for (raft_index i = st.hard_state.commit + 1; i <= index && index <= st.last; i++) {
        if (raft_entries(n->core, i, i + 1)->type != RAFT_ENTRY_NORMAL) return true;
    }
    return false;
}

void node__removal_hear(struct node_raft *n, const struct raft_message *m)
{
    ASSERT(n->core != NULL);
    if (!of_election(m)) return;
    raft_term term = asks_vote(m) ? m->reject_hint : m->log_term;
    /* Entries of term 1 add the first members, and a part of them is no real configuration. */
    if (term > 1 && commits_conf_change(n, m->commit))
        raft_learn_commit(n->core, m->commit, term, term_reached(m));
}
