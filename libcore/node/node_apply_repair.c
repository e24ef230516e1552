/* The apply half's part of a repair (node/node_repair.h). */
#include "node/node_apply_int.h"
#include "node/node_repair.h"

bool node_is_sole_voter(const struct membership *members, raft_id id)
{
    const struct member *self = membership_find(members, id);
    return self != NULL && !self->is_learner && membership_voter_count(members) == 1;
}

static bool is_alone(const struct node_apply *n)
{
    ASSERT(n->core != NULL);
    return node_is_sole_voter(apply_members(n->core), n->opts.apply.member_id);
}

/* Needs room for a note. */
static void end_damage(struct node_apply *n)
{
    if (n->damage.reported) node__apply_note(n, (struct node_to_raft){.kind = NODE_REPAIRED});
    n->damage = (struct node__damage){.found = false};
    atomic_store(&n->opts.status->damaged, false);
}

/* --- inputs ----------------------------------------------------------------------------------- */

void node_apply_damaged(struct node_apply *n)
{
    ASSERT(n != NULL);
    n->damage.found = true;
}

bool node_apply_intact(struct node_apply *n)
{
    if (!n->damage.found || node__store_is_leaving(n)) return false;
    if (n->compaction.state == NODE__COMPACTION_STUCK) return false;
    if (node__apply_reserve(n, 1) < 0) return false;
    end_damage(n);
    return true;
}

/* Rows that were removed already are below the compacted revision, so no read needs them. */
static void give_up_compaction(struct node_apply *n)
{
    node__drop_compaction(n, NODE__COMPACTION_STUCK);
    n->damage.found = true;
}

void node_apply_compact_failed(struct node_apply *n)
{
    ASSERT(n->compaction.state == NODE__COMPACTION_LISTING);
    give_up_compaction(n);
}

void node_apply_commit_failed(struct node_apply *n, struct mvcc_run *run, const char *why)
{
    ASSERT(n->commit.open);
    const bool compacted = n->compaction.state == NODE__COMPACTION_COMMITTING;
    n->damage.found = true;
    if (compacted) give_up_compaction(n);
    /* The run may commit without the portion. */
    if (compacted && run != NULL) {
        n->commit.held_run = run;
        return;
    }
    n->commit.open = false;
    if (run == NULL) return;
    n->damage.unusable = true;
    n->damage.tolerated = false;
    if (n->store == NODE__STORE_IN_USE) node__store_move(n, NODE__STORE_UNWRITABLE);
    if (is_alone(n)) errmsg_set(&n->fatal, "%s", why);
}

/* --- halting ---------------------------------------------------------------------------------- */

/* A change of members is finished first, since raft may have switched already. */
static bool changes_members(const struct node_apply *n)
{
    if (!node__in_entry(n) || n->entry == NODE__ENTRY_AWAITS_COMMIT) return false;
    const struct node__span *s = &n->spans[n->span_at.head];
    return s->entries[s->at].type != RAFT_ENTRY_NORMAL;
}

static void report_halt(struct node_apply *n)
{
    raft_index index = apply_index(n->core);
    if (index < n->snapshot_last) index = n->snapshot_last;
    n->damage.reported = true;
    node__apply_note(n, (struct node_to_raft){.kind = NODE_DAMAGED,
                                              .index = index,
                                              .unusable = n->damage.unusable,
                                              .abandoned = n->damage.abandoned});
}

bool node__halt(struct node_apply *n)
{
    ASSERT(n->damage.found);
    if (is_alone(n) || node__is_installing(n->store) || changes_members(n)) return false;
    if (node__apply_reserve(n, 1) < 0) return false;
    if (node__in_entry(n)) {
        apply_abandon(n->core);
        n->damage.unusable = n->damage.abandoned = true;
        node__entry_move(n, NODE__ENTRY_NONE);
    }
    node__store_move(n, NODE__STORE_HALTED);
    n->primary = n->promoting = false;
    n->unsynced = (struct node__unsynced){.mark = 0};
    node__lease_lost(n);
    report_halt(n);
    return true;
}

/* --- while halted ----------------------------------------------------------------------------- */

void node__go_on(struct node_apply *n)
{
    ASSERT(n->damage.found);
    ASSERT(n->damage.store_index == 0);
    if (n->damage.unusable) {
        report_halt(n);
        return;
    }
    n->damage.tolerated = n->damage.reported = true;
    if (n->store != NODE__STORE_HALTED) return; /* it has not run since the start */
    node__store_move(n, NODE__STORE_IN_USE);
    /* A leader that has applied the first entry of its term takes the leases up again. */
    const struct apply_output first = {.index = n->applied, .term = n->newest_term, .empty = true};
    if (first.index != 0) node__own_applied(n, &first);
}

static void drop_span(struct node_apply *n)
{
    const struct node__span *s = &n->spans[n->span_at.head];
    ASSERT(s->snapshot_index == 0);
    raft_entries_free(n->alloc, s->entries, s->count);
    node__drop_first(&n->span_at);
}

static bool snapshot_waits(const struct node_apply *n)
{
    for (size_t i = n->span_at.head; i < n->span_at.end; i++) {
        if (n->spans[i].snapshot_index != 0) return true;
    }
    return false;
}

/* raft hands out more entries only as these are reported to be applied. */
static void drop_entries(struct node_apply *n, raft_index index)
{
    ASSERT(n->applied <= index);
    while (n->applied < index && n->span_at.head < n->span_at.end) {
        struct node__span *s = &n->spans[n->span_at.head];
        ASSERT(s->entries[s->at].index == n->applied + 1);
        n->applied++;
        n->applied_ack = true;
        if (++s->at == s->count) drop_span(n);
    }
}

static void await_store(struct node_apply *n)
{
    ASSERT(!node__in_entry(n));
    if (node__is_installing(n->store) || n->stopping) return;
    if (n->damage.store_index != 0) {
        drop_entries(n, n->damage.store_index);
        if (n->applied == n->damage.store_index) node__store_move(n, NODE__STORE_HALTED_DRAINING);
    } else if (snapshot_waits(n)) {
        while (n->spans[n->span_at.head].snapshot_index == 0)
            drop_span(n);
        node__store_move(n, NODE__STORE_HALTED_DRAINING);
    }
}

void node__damage_step(struct node_apply *n)
{
    ASSERT(n->damage.found);
    atomic_store(&n->opts.status->damaged, true);
    /* With half an entry applied, the member could not go on if there is no donor. */
    const bool finishes = n->entry == NODE__ENTRY_RUNNING && !n->damage.unusable;
    if (!node__is_halted(n->store) && !n->damage.tolerated && !finishes) (void)node__halt(n);
    if (node__is_halted(n->store)) {
        node__refuse_all(n);
        await_store(n);
    } else if (n->compaction.state == NODE__COMPACTION_STUCK) {
        node__refuse_store_waits(n, E_CORRUPT);
    }
}

void node__repaired(struct node_apply *n)
{
    ASSERT(node__is_switching(n->store));
    end_damage(n);
    if (n->compaction.state == NODE__COMPACTION_STUCK)
        node__compaction_move(n, NODE__COMPACTION_IDLE);
}
