/* Keeps a member that catches up within the quota (doc/decisions/catch-up.md).
 *
 * The other members had time to commit and compact between the entries that this one gets all at
 * once. If it applied them at full speed, its runs and the rows that it has yet to remove would
 * exceed the quota, and it would raise NOSPACE for the whole cluster. So an entry waits while the
 * runs, or the writes beside a compaction, have taken too much of what is left of the quota.
 *
 * A compaction can take minutes, so only a backlog waits for it: entries that were all committed
 * before the first of them was applied. A member that keeps up has only the writes in flight. */
#include "alarm/alarm.h"
#include "node/node_apply_int.h"

/* The parts of what is left of the quota that each may take. */
enum { RUNS_SHARE = 2, COMPACTION_SHARE = 4 };

static uint64_t quota_bytes(const struct node_apply *n)
{
    ASSERT(n->opts.apply.quota_bytes >= 0);
    return (uint64_t)apply_quota_bytes(n->opts.apply.quota_bytes);
}

/* The quota counts the runs uncompressed, and as if the file had no free pages for them. */
static bool awaits_commit(const struct node_apply *n, size_t entry_bytes)
{
    const uint64_t runs = mvcc_run_bytes(n->mvcc);
    const uint64_t stored = apply_store_bytes(n->core) - runs;
    const uint64_t quota = quota_bytes(n);
    return runs > 0 && stored < quota && runs + entry_bytes > (quota - stored) / RUNS_SHARE;
}

/* A compaction begins once its entry is committed to the store, which may take long on a slow disk.
 * After that only a slow reader delays it, but for up to a minute, which entries must not wait. */
static bool compaction_advances(struct node_apply *n)
{
    struct node__compaction *c = &n->compaction;
    if (c->state == NODE__COMPACTION_STUCK || n->defrag.running != NULL) return false;
    if (c->state != NODE__COMPACTION_IDLE) {
        c->idle_index = 0;
        return true;
    }
    if (c->idle_index == 0 || n->durable < c->idle_index) c->idle_ns = n->now_ns;
    if (c->idle_index == 0) c->idle_index = n->applied;
    return n->now_ns - c->idle_ns < node__election_ns(n);
}

static raft_index known_commit(const struct node_apply *n)
{
    const raft_index own = atomic_load(&n->opts.status->commit);
    const raft_index leaders = atomic_load(&n->opts.status->health.leader_commit);
    return own > leaders ? own : leaders;
}

/* The bound follows from the size at which the compaction or the backlog began. Pages that the
 * compaction frees let further entries pass before its end. A store that is already beyond the
 * quota gains nothing by waiting. */
static bool awaits_compaction(struct node_apply *n, raft_index index, size_t entry_bytes)
{
    struct node__compaction *c = &n->compaction;
    if (!mvcc_compact_pending(n->mvcc)) {
        c->bytes_max = 0;
        c->idle_index = 0;
        return false;
    }
    const uint64_t quota = quota_bytes(n);
    const uint64_t bytes = atomic_load(n->opts.in_use_bytes) + mvcc_run_bytes(n->mvcc);
    if (c->bytes_max == 0 || index > c->backlog_index) {
        const uint64_t from = bytes > quota / 2 ? bytes : quota / 2;
        c->bytes_max = from < quota ? from + (quota - from) / COMPACTION_SHARE : UINT64_MAX;
        c->backlog_index = known_commit(n);
    }
    const bool exceeds = index < c->backlog_index && bytes + entry_bytes > c->bytes_max;
    return compaction_advances(n) && exceeds;
}

/* Under NOSPACE no entry grows the store, and on a low disk the store may not advance. */
static bool may_wait(const struct node_apply *n)
{
    return n->space == NODE_SPACE_OK && !node__store_is_leaving(n) &&
           !alarm_has(apply_alarms(n->core), ALARM_NOSPACE);
}

bool node__admit_growth(struct node_apply *n, const struct raft_entry *e)
{
    ASSERT(!node__in_entry(n));
    if (n->opts.in_use_bytes == NULL || n->opts.apply.quota_bytes < 0) return true;
    const size_t entry_bytes = rcbuf_bytes(e->data).len;
    n->compaction.holds_entries = awaits_compaction(n, e->index, entry_bytes) && may_wait(n);
    if (!n->compaction.holds_entries && !(awaits_commit(n, entry_bytes) && may_wait(n)))
        return true;
    n->commit.wanted |= n->commit.entries > 0;
    return false;
}
