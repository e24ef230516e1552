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

/* --- inputs ----------------------------------------------------------------------------------- */

void node_apply_damaged(struct node_apply *n)
{
    ASSERT(n != NULL);
    n->damage.found = true;
}

bool node_apply_intact(struct node_apply *n)
{
    if (!n->damage.found || node__store_is_leaving(n)) return false;
    if (atomic_load(&n->opts.status->compaction_stuck)) return false;
    n->damage.found = false;
    atomic_store(&n->opts.status->damaged, false);
    return true;
}

/* Rows that were removed already are below the compacted revision, so no read needs them. */
static void give_up_compaction(struct node_apply *n)
{
    ASSERT(!n->job_listing && !n->portion_open);
    mvcc_portion_free(n->portion);
    mvcc_compact_abandon(n->job);
    n->portion = NULL;
    n->job = NULL;
    n->damage.found = true;
    atomic_store(&n->opts.status->compaction_stuck, true);
}

void node_apply_compact_failed(struct node_apply *n)
{
    ASSERT(n->job_listing);
    n->job_listing = false;
    give_up_compaction(n);
}

void node_apply_commit_failed(struct node_apply *n, struct mvcc_run *run, const char *why)
{
    ASSERT(n->commit_open);
    const bool compacted = n->portion_open;
    n->portion_open = false;
    n->damage.found = true;
    if (compacted) give_up_compaction(n);
    /* The run may commit without the portion. */
    if (compacted && run != NULL) {
        n->held_run = run;
        return;
    }
    n->commit_open = false;
    if (run == NULL) return;
    n->damage.cannot_commit = true;
    if (is_alone(n)) errmsg_set(&n->fatal, "%s", why);
}

/* --- halting ---------------------------------------------------------------------------------- */

/* A change of members is finished first, since raft may have switched already. */
static bool changes_members(const struct node_apply *n)
{
    if (!n->entry_open || n->paused) return false;
    const struct node__span *s = &n->spans[n->span_at.head];
    return s->entries[s->at].type != RAFT_ENTRY_NORMAL;
}

bool node__halt(struct node_apply *n)
{
    struct node__damage *d = &n->damage;
    ASSERT(d->found && !d->halted);
    if (is_alone(n) || n->installing || changes_members(n)) return false;
    if (node__apply_reserve(n, 1) < 0) return false;
    if (n->entry_open) apply_abandon(n->core);
    d->halted = true;
    n->entry_open = n->paused = n->primary = n->promoting = false;
    n->unsynced = (struct node__unsynced){.mark = 0};
    node__lease_lost(n);
    raft_index index = apply_index(n->core);
    if (index < n->snapshot_last) index = n->snapshot_last;
    node__apply_note(n, (struct node_to_raft){.kind = NODE_DAMAGED, .index = index});
    return true;
}

/* --- while halted ----------------------------------------------------------------------------- */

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
    ASSERT(!n->entry_open);
    if (n->installing || n->stopping) return;
    if (n->damage.store_index != 0) {
        drop_entries(n, n->damage.store_index);
        n->installing = n->applied == n->damage.store_index;
    } else if (snapshot_waits(n)) {
        while (n->spans[n->span_at.head].snapshot_index == 0)
            drop_span(n);
        n->installing = true;
    }
}

void node__damage_step(struct node_apply *n)
{
    const struct node__damage *d = &n->damage;
    ASSERT(d->found);
    atomic_store(&n->opts.status->damaged, true);
    if (!d->halted) (void)node__halt(n);
    if (d->halted) {
        node__refuse_all(n);
        await_store(n);
    } else if (atomic_load(&n->opts.status->compaction_stuck)) {
        node__refuse_store_waits(n, E_CORRUPT);
    }
}

void node__repaired(struct node_apply *n)
{
    ASSERT(n->install_handed_out);
    if (n->damage.halted) node__apply_note(n, (struct node_to_raft){.kind = NODE_REPAIRED});
    n->damage = (struct node__damage){.found = false};
    atomic_store(&n->opts.status->damaged, false);
    atomic_store(&n->opts.status->compaction_stuck, false);
}
