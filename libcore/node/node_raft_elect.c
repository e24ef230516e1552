/* When an election begins: later than raft's timer says while disks are slow, and earlier when the
 * leader's process has ended. */
#include "node/node_raft_int.h"

enum {
    PATIENCE_TIMEOUTS_MAX = 16, /* added to the wait for the outcome of one ballot */
    WARY_TIMEOUTS = 60          /* after the last false report of a leader's end */
};

/* --- slow disks ------------------------------------------------------------------------------- */

static void add_patience(struct node_raft *n, uint64_t ticks)
{
    uint64_t max = (uint64_t)PATIENCE_TIMEOUTS_MAX * n->opts.election_ticks;
    ASSERT(n->ballot.patience_ticks <= max);
    ticks += n->ballot.patience_ticks;
    n->ballot.patience_ticks = ticks < max ? ticks : max;
}

/* With pre-vote, a majority was reachable just before each ballot. If none has made a leader, the
 * votes may be waiting for disks that are slower than this one. */
void node__election_write(struct node_raft *n, const struct node_persist *write)
{
    struct node__ballot *b = &n->ballot;
    ASSERT(write->seq > b->seq);
    if (write->hard_state.vote == 0 || write->hard_state.term == b->term) return;
    *b = (struct node__ballot){
        .seq = write->seq, .term = write->hard_state.term, .count = b->count + 1};
    if (n->opts.pre_vote) add_patience(n, (b->count - 1) * n->opts.election_ticks);
}

/* Neither a vote nor a request for one leaves before its sync, so the timer starts then. A voter
 * whose disk is as slow needs up to twice that time, since it may be in the middle of a sync. */
bool node__election_waits(struct node_raft *n)
{
    struct node__ballot *b = &n->ballot;
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(b->seq < n->seq_next);
    if (st.lead != 0) {
        b->count = b->patience_ticks = 0;
        return false;
    }
    if (n->seq_done < b->seq) {
        add_patience(n, 2);
        return true;
    }
    if (n->seq_done + 1 < n->seq_next) return true; /* as in node__election_pump() */
    if (b->patience_ticks == 0) return false;
    b->patience_ticks--;
    return true;
}

/* The grant may have waited behind the sync of a vote, and would now only raise a rival. */
bool node__grant_is_stale(const struct node_raft *n, const struct raft_message *m)
{
    ASSERT(m->to != 0);
    if (m->type != RAFT_MSG_PRE_VOTE_RESP || m->reject) return false;
    struct raft_status st;
    raft_status(n->core, &st);
    return st.hard_state.term >= m->term && st.hard_state.vote != 0 && st.hard_state.vote != m->to;
}

/* --- early election --------------------------------------------------------------------------- */

/* The remaining voters take turns, a tick each in the order of their IDs, so that they do not split
 * the vote. A pre-vote fails without effect unless a majority has lost the leader too. */
static void failover_turn(struct node_raft *n)
{
    const struct raft_conf_state *conf = raft_conf(n->core);
    uint32_t rank = 0;
    uint32_t count = 0;
    ASSERT(n->failover_ticks > 0);
    for (uint32_t i = 0; i < conf->voter_count; i++) {
        if (conf->voters[i] == n->failed_lead) continue;
        rank += conf->voters[i] < n->opts.id;
        count++;
    }
    uint32_t turn = n->opts.election_ticks - n->failover_ticks--;
    if (health_holds_back(n->health)) return;
    n->turn_due |= raft_is_voter(n->core, n->opts.id) && count > 0 && turn % count == rank;
}

/* A pre-vote counts only once the pending writes are done, and so do the grants to others. Asking
 * sooner would let two members collect each other's grants at once, and split the vote. */
void node__election_pump(struct node_raft *n)
{
    ASSERT(n->seq_done < n->seq_next);
    if (!n->turn_due || n->seq_done + 1 < n->seq_next) return;
    struct raft_status st;
    raft_status(n->core, &st);
    n->turn_due = false;
    if (st.lead == 0 && st.hard_state.term == n->failed_term && !n->leaving &&
        !health_abstains(n->health))
        (void)raft_campaign(n->core);
}

static bool may_give_up(const struct node_raft *n, raft_id id)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(id != 0);
    return st.lead == id && st.state == RAFT_FOLLOWER && n->opts.pre_vote;
}

static void give_up(struct node_raft *n, raft_id id)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(id != 0);
    if (!may_give_up(n, id) || raft_forget_leader(n->core) < 0) return;
    n->failed_lead = id;
    n->failed_term = st.hard_state.term;
    if (n->leaving) return;
    n->failover_ticks = n->opts.election_ticks;
    failover_turn(n);
}

void node_raft_peer_gone(struct node_raft *n, raft_id id)
{
    struct node__suspicion *s = &n->suspicion;
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(id != 0);
    if (!may_give_up(n, id) || s->wait_ticks > 0) return;
    s->id = id;
    s->term = st.hard_state.term;
    if (s->wary_ticks > 0) {
        s->wait_ticks = (n->opts.election_ticks + 1) / 2;
    } else {
        give_up(n, id);
    }
}

void node__election_removed(struct node_raft *n, raft_id id)
{
    ASSERT(id != 0);
    n->removed_id = id;
    give_up(n, id);
}

/* If a false report has cost an election, further ones must be confirmed by silence. */
static void refute(struct node_raft *n)
{
    struct node__suspicion *s = &n->suspicion;
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(s->id != 0);
    bool harmed = st.hard_state.term > s->term;
    if (harmed && s->wary_ticks == 0) {
        LOG(n->opts.log, LOG_WARN,
            "a leader that refused connections was still running; delaying early elections",
            LOGF_HEX("former-leader-id", s->id),
            LOGF_STR("advice", "check the proxy or firewall before its peer port"));
    }
    uint64_t wary_ticks = (uint64_t)WARY_TIMEOUTS * n->opts.election_ticks;
    *s = (struct node__suspicion){.wary_ticks = harmed || s->wary_ticks > 0 ? wary_ticks : 0};
}

/* To raft this is a heartbeat that was late. */
static void show_life(struct node_raft *n)
{
    const struct raft_conf_state *conf = raft_conf(n->core);
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(n->leading);
    if (st.state != RAFT_LEADER || node__out_reserve(n, conf->voter_count) < 0) return;
    for (uint32_t i = 0; i < conf->voter_count; i++) {
        const struct raft_message m = {
            .type = RAFT_MSG_HEARTBEAT, .from = st.id, .to = conf->voters[i], .term = n->led_term};
        if (m.to == st.id) continue;
        node__out(n, (struct node_raft_output){.kind = NODE_RAFT_SEND, .u.message = m});
    }
}

/* A process that was restarted never leads its old term again, so a leader's message of that term
 * proves a report false. A leader that hears of its successor first sends a last one. */
void node__election_hear(struct node_raft *n, const struct raft_message *m)
{
    ASSERT(m != NULL);
    if (m->type != RAFT_MSG_HEARTBEAT && m->type != RAFT_MSG_APP) return;
    if (n->leading && m->term > n->led_term) show_life(n);
    if (m->from != 0 && m->from == n->suspicion.id && m->term == n->suspicion.term) refute(n);
}

void node__election_tick(struct node_raft *n)
{
    struct node__suspicion *s = &n->suspicion;
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(s->wait_ticks == 0 || s->id != 0);
    /* A removed leader is heard until the transport refuses it, a moment after the removal. */
    if (st.lead != 0 && st.lead == n->removed_id) {
        give_up(n, st.lead);
        return;
    }
    if (st.lead != 0 || st.hard_state.term != n->failed_term) n->failover_ticks = 0;
    if (n->failover_ticks > 0) failover_turn(n);
    if (s->wary_ticks > 0) s->wary_ticks--;
    if (s->wait_ticks > 0 && --s->wait_ticks == 0 && st.hard_state.term == s->term)
        give_up(n, s->id);
}
