/* Changes of leadership that the leader brings about: transfers, and the handover at a stop. */
#include <inttypes.h>

#include "node/node_raft_int.h"

/* --- followers -------------------------------------------------------------------------------- */

int node__may_promote(const struct node_raft *n, raft_id id)
{
    struct raft_status st;
    struct raft_progress_status learner;
    raft_status(n->core, &st);
    ASSERT(st.stable <= st.last);
    if (st.state != RAFT_LEADER) return E_NOT_LEADER;
    if (raft_progress(n->core, id, &learner) < 0) return E_MEMBER_NOT_FOUND;
    if (!learner.learner) return E_MEMBER_NOT_LEARNER;
    if (!health_member_standing(n->health, id).votes) return E_LEARNER_NOT_READY;
    /* Upstream's threshold: 90 % of the leader's log. */
    return learner.match >= st.stable - st.stable / 10 ? 0 : E_LEARNER_NOT_READY;
}

/* --- MoveLeader ------------------------------------------------------------------------------- */

int node_raft_move_leader(struct node_raft *n, raft_id to, struct node_waiter *waiter)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(waiter != NULL);
    if (n->stopping) return E_STOPPED;
    if (st.state != RAFT_LEADER) return E_NOT_LEADER;
    if (!raft_is_voter(n->core, to) ||
        (to != st.id && !health_member_standing(n->health, to).votes))
        return E_BAD_LEADER_TRANSFEREE;
    if (n->move_count >= NODE_WAITING_MAX) return E_TOO_MANY_REQUESTS;
    int rc = raft_transfer_leader(n->core, to);
    if (rc < 0) return rc;
    waiter->start_ns = n->real_ns;
    waiter->transferee = to;
    list_push_back(&n->moves, &waiter->link);
    n->move_count++;
    return 0;
}

static void answer_moves(struct node_raft *n, raft_id lead)
{
    ASSERT(n->move_count > 0);
    if (node__out_reserve(n, n->move_count) < 0) return;
    for (struct list *at = n->moves.next; at != &n->moves;) {
        struct node_waiter *w = node__waiter_of(at);
        at = at->next;
        bool late = n->real_ns - w->start_ns >= n->timeout_ns;
        if (w->transferee != lead && !late && !n->stopping) continue;
        list_remove(&w->link);
        n->move_count--;
        int error = late ? E_LEADER_TRANSFER_TIMEOUT : E_STOPPED;
        const struct node_reply reply = {.waiter = w, .error = w->transferee == lead ? 0 : error};
        node__out(n, (struct node_raft_output){.kind = NODE_RAFT_REPLY, .u.reply = reply});
    }
}

/* --- handing over ----------------------------------------------------------------------------- */

void node_raft_hand_over(struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(n->opts.election_ticks > 0);
    n->leaving = true;
    node__health_observe(n);
    n->failover_ticks = 0;
    n->handover_ticks = st.state == RAFT_LEADER ? n->opts.election_ticks : 0;
}

/* The member stays until another one leads, since its vote may be needed. */
static void handover_step(struct node_raft *n, const struct raft_status *st)
{
    ASSERT(n->leaving);
    bool any = st->lead == 0 || st->transferee != 0;
    if (n->handover_ticks > 0 && st->state == RAFT_LEADER && st->transferee == 0) {
        raft_id to = health_successor(n->health, true, &any);
        /* A sound voter may only seem inactive, until its next response. */
        bool waited = n->handover_ticks + 2 <= n->opts.election_ticks;
        if (to == 0 && waited) to = health_successor(n->health, false, &any);
        if (to != 0) (void)raft_transfer_leader(n->core, to);
    }
    if (!any) n->handover_ticks = 0;
    if (n->handover_ticks == 0) atomic_store(&n->opts.status->handed_over, true);
}

/* --- the whole -------------------------------------------------------------------------------- */

void node__lead_tick(struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(st.id == n->opts.id);
    if (n->handover_ticks > 0) n->handover_ticks--;
}

void node__lead_pump(struct node_raft *n)
{
    ASSERT(n->core != NULL);
    if (!n->leaving && n->move_count == 0) return;
    struct raft_status st;
    raft_status(n->core, &st);
    if (n->leaving) handover_step(n, &st);
    if (n->move_count > 0) answer_moves(n, st.lead);
}
