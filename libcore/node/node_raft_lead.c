/* Changes of leadership that the leader brings about: transfers, and the handover at a stop. */
#include <inttypes.h>

#include "node/node_raft_int.h"

/* --- followers -------------------------------------------------------------------------------- */

size_t node__follower_count(const struct node_raft *n)
{
    const struct raft_conf_state *conf = raft_conf(n->core);
    size_t count = (size_t)conf->voter_count + conf->learner_count;
    ASSERT(count <= NODE__FOLLOWERS_MAX);
    return count > 0 ? count - 1 : 0;
}

size_t node__followers(const struct node_raft *n, struct raft_progress_status *out)
{
    const struct raft_conf_state *conf = raft_conf(n->core);
    size_t count = 0;
    for (uint32_t i = 0; i < conf->voter_count + conf->learner_count; i++) {
        raft_id id = i < conf->voter_count ? conf->voters[i]
                                           : conf->learners[i - conf->voter_count];
        if (id != n->opts.id && raft_progress(n->core, id, &out[count]) == 0) count++;
    }
    ASSERT(count <= NODE__FOLLOWERS_MAX);
    return count;
}

int node__may_promote(const struct node_raft *n, raft_id id)
{
    struct raft_status st;
    struct raft_progress_status learner;
    raft_status(n->core, &st);
    ASSERT(st.stable <= st.last);
    if (st.state != RAFT_LEADER) return E_NOT_LEADER;
    if (raft_progress(n->core, id, &learner) < 0) return E_MEMBER_NOT_FOUND;
    if (!learner.learner) return E_MEMBER_NOT_LEARNER;
    if (!node__standing_of(n, id).votes) return E_LEARNER_NOT_READY;
    /* Upstream's threshold: 90 % of the leader's log. */
    return learner.match >= st.stable - st.stable / 10 ? 0 : E_LEARNER_NOT_READY;
}

/* --- MoveLeader ------------------------------------------------------------------------------- */

bool node__is_voter(const struct node_raft *n, raft_id id)
{
    const struct raft_conf_state *conf = raft_conf(n->core);
    ASSERT(conf->voter_count <= RAFT_MEMBERS_MAX);
    for (uint32_t i = 0; i < conf->voter_count; i++) {
        if (conf->voters[i] == id) return true;
    }
    return false;
}

int node_raft_move_leader(struct node_raft *n, raft_id to, struct node_waiter *waiter)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(waiter != NULL);
    if (n->stopping) return E_STOPPED;
    if (st.state != RAFT_LEADER) return E_NOT_LEADER;
    if (!node__is_voter(n, to) || (to != st.id && !node__standing_of(n, to).votes))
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

/* Returns the voter with the longest log among those that replicate and have responded lately, or
 * 0. With `sound`, it must have no reason to step aside. `*any` is false if no voter replicates. */
static raft_id best_successor(const struct node_raft *n, bool sound, bool *any)
{
    struct raft_progress_status followers[NODE__FOLLOWERS_MAX];
    size_t count = node__followers(n, followers);
    const struct raft_progress_status *best = NULL;
    ASSERT(any != NULL);
    *any = false;
    for (size_t i = 0; i < count; i++) {
        const struct raft_progress_status *f = &followers[i];
        if (f->learner || f->state != RAFT_REPLICATE) continue;
        *any = true;
        if (sound && node__reasons_of(n, f->id) != 0) continue;
        if (f->recent_active && (best == NULL || f->match > best->match)) best = f;
    }
    return best == NULL ? 0 : best->id;
}

raft_id node__sound_successor(const struct node_raft *n)
{
    bool any = false;
    return best_successor(n, true, &any);
}

void node_raft_hand_over(struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(n->opts.election_ticks > 0);
    n->leaving = true;
    n->failover_ticks = 0;
    n->handover_ticks = st.state == RAFT_LEADER ? n->opts.election_ticks : 0;
}

/* The member stays until another one leads, since its vote may be needed. */
static void handover_step(struct node_raft *n, const struct raft_status *st)
{
    ASSERT(n->leaving);
    bool any = st->lead == 0 || st->transferee != 0;
    if (n->handover_ticks > 0 && st->state == RAFT_LEADER && st->transferee == 0) {
        raft_id to = best_successor(n, true, &any);
        /* A sound voter may only seem inactive, until its next response. */
        bool waited = n->handover_ticks + 2 <= n->opts.election_ticks;
        if (to == 0 && waited) to = best_successor(n, false, &any);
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
