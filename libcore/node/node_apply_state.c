/* The moves that the apply half's states may make, and what holds on arrival. */
#include "node/node_apply_int.h"

#define TO(state) (1U << NODE__##state)

static const unsigned store_moves[] = {
    [NODE__STORE_IN_USE] = TO(STORE_UNWRITABLE) | TO(STORE_DRAINING) | TO(STORE_HALTED),
    [NODE__STORE_UNWRITABLE] = TO(STORE_DRAINING) | TO(STORE_HALTED),
    [NODE__STORE_DRAINING] = TO(STORE_SWITCHING),
    [NODE__STORE_SWITCHING] = TO(STORE_IN_USE),
    [NODE__STORE_HALTED] = TO(STORE_HALTED_DRAINING) | TO(STORE_IN_USE),
    [NODE__STORE_HALTED_DRAINING] = TO(STORE_HALTED_SWITCHING),
    [NODE__STORE_HALTED_SWITCHING] = TO(STORE_IN_USE),
};

/* An install drops a compaction in any state in which no other thread has a part of it. */
static const unsigned compaction_moves[] = {
    [NODE__COMPACTION_IDLE] = TO(COMPACTION_READY),
    [NODE__COMPACTION_READY] = TO(COMPACTION_LISTING) | TO(COMPACTION_IDLE),
    [NODE__COMPACTION_LISTING] = TO(COMPACTION_LISTED) | TO(COMPACTION_STUCK),
    [NODE__COMPACTION_LISTED] = TO(COMPACTION_COMMITTING) | TO(COMPACTION_IDLE),
    [NODE__COMPACTION_COMMITTING] = TO(COMPACTION_READY) | TO(COMPACTION_REMOVED) |
                                    TO(COMPACTION_STUCK),
    [NODE__COMPACTION_REMOVED] = TO(COMPACTION_IDLE),
    [NODE__COMPACTION_STUCK] = TO(COMPACTION_IDLE),
};

/* A halt abandons an entry, unless raft may have switched for it. */
static const unsigned entry_moves[] = {
    [NODE__ENTRY_NONE] = TO(ENTRY_RUNNING),
    [NODE__ENTRY_RUNNING] = TO(ENTRY_NONE) | TO(ENTRY_AWAITS_RAFT) | TO(ENTRY_AWAITS_COMMIT),
    [NODE__ENTRY_AWAITS_RAFT] = TO(ENTRY_RUNNING),
    [NODE__ENTRY_AWAITS_COMMIT] = TO(ENTRY_RUNNING) | TO(ENTRY_NONE),
};

void node__store_move(struct node_apply *n, enum node__store_phase to)
{
    ASSERT(store_moves[n->store] & (1U << to));
    ASSERT(to == NODE__STORE_UNWRITABLE || !node__in_entry(n));
    ASSERT(!node__is_switching(to) || !node__store_is_busy(n));
    n->store = to;
}

void node__compaction_move(struct node_apply *n, enum node__compaction_state to)
{
    struct node__compaction *c = &n->compaction;
    const bool has_portion = to == NODE__COMPACTION_LISTED || to == NODE__COMPACTION_COMMITTING;
    ASSERT(compaction_moves[c->state] & (1U << to));
    ASSERT((c->job == NULL) == (to == NODE__COMPACTION_IDLE || to == NODE__COMPACTION_STUCK));
    ASSERT((c->portion != NULL) == has_portion);
    c->state = to;
    atomic_store(&n->opts.status->compaction_stuck, to == NODE__COMPACTION_STUCK);
}

void node__entry_move(struct node_apply *n, enum node__entry_state to)
{
    ASSERT(entry_moves[n->entry] & (1U << to));
    ASSERT(n->store == NODE__STORE_IN_USE || n->store == NODE__STORE_UNWRITABLE);
    n->entry = to;
}
