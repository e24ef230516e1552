/* A member that has been alone since it was founded empty.
 *
 * A cluster that was grown from one member keeps the IDs of that founding. So its first member,
 * started on an empty directory, founds a second cluster with the same IDs, and has nobody to ask.
 * Only the requests of the others can tell it (doc/decisions/divergence.md). */
#include "node/node_raft_int.h"
#include "pb/raftpb.h"

enum {
    LISTEN_TICKS = 3,      /* the first comes at once, so two heartbeat intervals pass */
    ESTABLISHED_AFTER = 60 /* election timeouts */
};

bool node__is_alone(const struct node_raft *n)
{
    return n->history.wanted.founded_ms != 0;
}

static bool listens(const struct node_raft *n)
{
    return n->history.founder.listens > 0;
}

static void set_founded(struct node_raft *n, int64_t founded_ms)
{
    n->history.wanted.founded_ms = founded_ms;
    atomic_store(&n->opts.status->history.alone, founded_ms != 0);
}

/* The log of a founder has one entry of term 1 for each member, and a restored one a snapshot. */
bool node_raft_founds_alone(const struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    return node_raft_past(n) == NODE_PAST_BEGINNING && st.hard_state.commit == 1 && st.floor == 0;
}

/* If the clock has gone back, the age is not known, and the member counts as established. */
void node__founder_start(struct node_raft *n, const struct node_history_start *start)
{
    struct node__founder *f = &n->history.founder;
    int64_t founded_ms = start->marks.founded_ms;
    ASSERT(start->wall_ms > 0);
    if (founded_ms == 0 && node_raft_founds_alone(n)) founded_ms = start->wall_ms;
    set_founded(n, start->forced || start->had_others ? 0 : founded_ms);
    if (!node__is_alone(n)) return;
    const uint64_t age_ms = (uint64_t)(start->wall_ms - founded_ms);
    f->age = age_ms > UINT32_MAX ? UINT32_MAX : age_ms * 1000000 / (uint64_t)n->opts.tick_ns;
    if (start->listens && node_raft_founds_alone(n)) f->listens = LISTEN_TICKS;
}

void node__founder_tick(struct node_raft *n)
{
    n->history.founder.age++;
    n->history.founder.listens -= listens(n);
}

void node__founder_committed(struct node_raft *n, const struct raft_entry *entries, size_t count)
{
    for (size_t i = 0; i < count && node__is_alone(n); i++) {
        struct pb_conf_change cc;
        if (entries[i].type == RAFT_ENTRY_NORMAL) continue;
        if (pb_conf_change_decode(rcbuf_bytes(entries[i].data), &cc) < 0 ||
            (cc.node_id != n->opts.id && cc.type != PB_REMOVE_NODE && cc.type != PB_UPDATE_NODE))
            set_founded(n, 0);
    }
}

bool node__founder_heeds_calls(const struct node_raft *n)
{
    if (!node__is_alone(n)) return false;
    const struct node_facts if_called = {
        .alone = true, .listens = listens(n), .unwritten = node__is_unwritten(n), .called = true};
    return !node_permits(node_judge(&if_called), NODE_MAY_SERVE);
}

bool node__founder_is_claimed(const struct node_raft *n, const struct node_contact *contact)
{
    struct raft_status st;
    raft_status(n->core, &st);
    /* After a crash, the entry that adds this very peer may be yet to come. */
    const bool replayed = n->had_leader || st.applied >= st.hard_state.commit;
    return contact->claims && node__is_alone(n) && replayed;
}

void node__founder_facts(const struct node_raft *n, struct node_facts *f)
{
    const struct node__history *h = &n->history;
    const uint64_t own = node_history_id(h->own);
    f->alone = node__is_alone(n);
    f->young = h->founder.age < (uint64_t)ESTABLISHED_AFTER * n->opts.election_ticks;
    f->listens = listens(n);
    f->called = h->stranger.id != 0;
    f->claimed = h->stranger.claims;
    f->claimed_by_own = own != 0 && own == node_history_id(h->stranger.history);
}
