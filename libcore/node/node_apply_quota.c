/* Keeps history that the cluster has compacted from raising NOSPACE (doc/decisions/raft.md).
 *
 * The quota counts the pages in use and the runs. Both shrink by themselves: the first while a
 * compaction is pending, and the second at a commit. So instead of raising the alarm, an entry
 * waits for these if the store is beyond its bound.
 *
 * For a member that keeps up, that bound is the quota. It is lower for a backlog, which is entries
 * that were all committed before the first of them was applied. A backlog has no client that waits
 * for it, and would otherwise fill the quota's reserve. */
#include "alarm/alarm.h"
#include "node/node_apply_int.h"

/* The parts of what is left of the quota that each may take. */
enum { RUNS_SHARE = 2, BACKLOG_SHARE = 4 };

static uint64_t quota_bytes(const struct node_apply *n)
{
    ASSERT(n->opts.apply.quota_bytes >= 0);
    return (uint64_t)apply_quota_bytes(n->opts.apply.quota_bytes);
}

/* The quota counts the runs uncompressed, so a commit may shrink them. */
static bool awaits_commit(const struct node_apply *n, size_t entry_bytes)
{
    const uint64_t runs = mvcc_run_bytes(n->mvcc);
    const uint64_t stored = apply_store_bytes(n->core) - runs;
    const uint64_t quota = quota_bytes(n);
    return runs > 0 && stored < quota && runs + entry_bytes > (quota - stored) / RUNS_SHARE;
}

static raft_index known_commit(const struct node_apply *n)
{
    const raft_index own = atomic_load(&n->opts.status->commit);
    const raft_index leaders = atomic_load(&n->opts.status->health.leader_commit);
    return own > leaders ? own : leaders;
}

static uint64_t bound_from_here(const struct node_apply *n)
{
    const uint64_t quota = quota_bytes(n);
    const uint64_t bytes = apply_store_bytes(n->core);
    const uint64_t from = bytes > quota / 2 ? bytes : quota / 2;
    return from < quota ? from + (quota - from) / BACKLOG_SHARE : quota;
}

/* A compaction extends the backlog, but does not raise its bound: each of many compactions would
 * otherwise bring the store nearer to the quota. */
static void follow_backlog(struct node_apply *n, raft_index index)
{
    struct node__backlog *b = &n->backlog;
    const bool begins = index > b->last_index;
    const bool was_compacting = b->compacting;
    b->compacting = mvcc_compact_pending(n->mvcc);
    if (!begins && (was_compacting || !b->compacting)) return;
    const uint64_t bound = bound_from_here(n);
    if (begins || bound < b->bytes_max) b->bytes_max = bound;
    b->last_index = known_commit(n);
}

/* Under NOSPACE no entry grows the store, and on a low disk the store may not advance. */
static bool may_wait(const struct node_apply *n)
{
    return n->space == NODE_SPACE_OK && !node__store_is_leaving(n) &&
           !alarm_has(apply_alarms(n->core), ALARM_NOSPACE);
}

bool node__follow_compaction(struct node_apply *n)
{
    ASSERT(n->core != NULL);
    const bool advances = mvcc_compact_pending(n->mvcc) &&
                          n->compaction.state != NODE__COMPACTION_STUCK && may_wait(n);
    apply_set_compacting(n->core, advances);
    return advances;
}

static uint64_t bound_of(const struct node_apply *n, raft_index index)
{
    ASSERT(index > 0);
    return index < n->backlog.last_index ? n->backlog.bytes_max : quota_bytes(n);
}

bool node__admit_growth(struct node_apply *n, const struct raft_entry *e)
{
    ASSERT(!node__in_entry(n));
    if (n->opts.apply.quota_bytes < 0) return true;
    follow_backlog(n, e->index);
    const bool beyond = node__follow_compaction(n) &&
                        apply_store_bytes(n->core) > bound_of(n, e->index);
    n->backlog.waiting_index = beyond ? e->index : 0;
    const bool waits = beyond || (awaits_commit(n, rcbuf_bytes(e->data).len) && may_wait(n));
    if (waits) n->commit.wanted |= n->commit.entries > 0;
    return !waits;
}

bool node__awaits_compaction(const struct node_apply *n)
{
    ASSERT(n->core != NULL);
    return n->backlog.waiting_index > n->applied && !n->stopping && !node__store_is_leaving(n);
}
