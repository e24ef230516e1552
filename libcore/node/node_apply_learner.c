/* Judging the addition of a learner whose entry names no limit (doc/decisions/raft.md).
 *
 * Upstream and our earlier releases propose such entries, and accept or refuse them by the
 * --max-learners that they have when they apply them. This member's flag may be another, so where
 * the flag could matter it follows a member that has applied the entry already. */
#include "node/node_apply_int.h"

void node_apply_learner(struct node_apply *n, enum node_learner verdict)
{
    ASSERT(n->learner.state == NODE__LEARNER_ASKED);
    n->learner.state = NODE__LEARNER_ANSWERED;
    n->learner.verdict = verdict;
}

static void ask(struct node_apply *n, uint64_t id)
{
    ASSERT(n->learner.state != NODE__LEARNER_ANSWERED);
    if (n->learner.state == NODE__LEARNER_ASKED || n->now_ns < n->learner.again_ns) return;
    n->learner.state = NODE__LEARNER_ASKED;
    node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_ASK_LEARNER, .u.peer.id = id});
}

static void ask_later(struct node_apply *n, uint64_t id)
{
    ASSERT(n->learner.verdict == NODE_LEARNER_UNKNOWN);
    LOG(n->opts.apply.log, LOG_WARN,
        "waiting for another member to tell whether --max-learners allowed an earlier learner",
        LOGF_HEX("member-id", id),
        LOGF_STR("advice", "list the running members in --initial-cluster"));
    n->learner = (struct node__learner){.again_ns = n->now_ns + node__election_ns(n)};
}

static bool judge_by(struct node_apply *n, size_t learners_max)
{
    ASSERT(n->learner.state != NODE__LEARNER_ASKED);
    n->learner = (struct node__learner){.state = NODE__LEARNER_UNASKED};
    apply_set_learners_max(n->core, learners_max);
    return true;
}

/* If nobody can tell, all may be waiting at this entry, and the flag decides as upstream's does.
 * But a member that joins is reading history, about which its flag says nothing. */
static bool judge_by_peers(struct node_apply *n, uint64_t id, bool joins, bool first)
{
    ASSERT(id != n->opts.apply.member_id);
    if (n->learner.state != NODE__LEARNER_ANSWERED) {
        ask(n, id);
        return false;
    }
    if (n->learner.verdict == NODE_LEARNER_REFUSED) return judge_by(n, 0);
    if (n->learner.verdict == NODE_LEARNER_ACCEPTED || (joins && first))
        return judge_by(n, SIZE_MAX);
    if (!joins) return judge_by(n, n->opts.apply.learners_max);
    ask_later(n, id);
    return false;
}

bool node__admit_conf_change(struct node_apply *n, const struct raft_entry *e)
{
    const struct membership *members = apply_members(n->core);
    size_t flag = n->opts.apply.learners_max;
    struct pb_conf_change cc;
    bool by_limit = false;
    ASSERT(e->type == RAFT_ENTRY_CONF_CHANGE);
    if (n->learner.state == NODE__LEARNER_ASKED) return false;
    if (e->index <= apply_index(n->core) || pb_conf_change_decode(rcbuf_bytes(e->data), &cc) < 0)
        return judge_by(n, flag);
    if (membership_check_change(members, &cc, flag, &by_limit) == E_NOMEM) return false;
    if (!by_limit || cc.node_id == n->opts.apply.member_id) return judge_by(n, SIZE_MAX);
    bool joins = membership_find(members, n->opts.apply.member_id) == NULL;
    bool first = membership_count(members) == membership_voter_count(members);
    if (first && flag > 0 && !joins) return judge_by(n, flag);
    return judge_by_peers(n, cc.node_id, joins, first);
}
