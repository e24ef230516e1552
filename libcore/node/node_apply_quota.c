/* Keeps a member that catches up within the quota (doc/decisions/raft.md).
 *
 * The other members had time to commit and compact between the entries that this one gets all at
 * once. If it applied them at full speed, its runs and the history that it has yet to remove would
 * exceed the quota, and it would raise NOSPACE for the whole cluster. So an entry waits while the
 * runs or the backlog have taken too much of what was left of the quota, and space is still to come
 * back: from a commit, from a compaction, or from a read that keeps pages from being used again.
 *
 * The last two can take minutes, so only a backlog waits for them: entries that were all committed
 * before the first of them was applied. A member that keeps up has only the writes in flight. */
#include "alarm/alarm.h"
#include "node/node_apply_int.h"

/* The parts of what is left of the quota that each may take. */
enum { RUNS_SHARE = 2, BACKLOG_SHARE = 4 };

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

static raft_index known_commit(const struct node_apply *n)
{
    const raft_index own = atomic_load(&n->opts.status->commit);
    const raft_index leaders = atomic_load(&n->opts.status->health.leader_commit);
    return own > leaders ? own : leaders;
}

/* A store that is already beyond the quota gains nothing by waiting. */
static uint64_t bound_from_here(const struct node_apply *n)
{
    const uint64_t quota = quota_bytes(n);
    const uint64_t bytes = apply_store_bytes(n->core);
    const uint64_t from = bytes > quota / 2 ? bytes : quota / 2;
    return from < quota ? from + (quota - from) / BACKLOG_SHARE : UINT64_MAX;
}

/* A compaction extends the backlog, but does not raise its bound: a file keeps its size, so each of
 * many compactions would bring it nearer to the quota. */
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

static enum node__wait decide_wait(const struct node_apply *n, raft_index index)
{
    const struct node__backlog *b = &n->backlog;
    if (index >= b->last_index || apply_store_bytes(n->core) <= b->bytes_max || !may_wait(n))
        return NODE__WAITS_NOT;
    if (n->opts.has_old_reads(n->opts.old_reads_arg)) return NODE__WAITS_FOR_READS;
    const bool advances = b->compacting && n->compaction.state != NODE__COMPACTION_STUCK;
    return advances ? NODE__WAITS_FOR_COMPACTION : NODE__WAITS_NOT;
}

bool node__admit_growth(struct node_apply *n, const struct raft_entry *e)
{
    ASSERT(!node__in_entry(n));
    if (n->opts.has_old_reads == NULL || n->opts.apply.quota_bytes < 0) return true;
    follow_backlog(n, e->index);
    n->backlog.wait = decide_wait(n, e->index);
    n->backlog.waiting_index = e->index;
    const bool waits = n->backlog.wait != NODE__WAITS_NOT ||
                       (awaits_commit(n, rcbuf_bytes(e->data).len) && may_wait(n));
    if (waits) n->commit.wanted |= n->commit.entries > 0;
    return !waits;
}

enum node__wait node__backlog_wait(const struct node_apply *n)
{
    ASSERT(n->core != NULL);
    const struct node__backlog *b = &n->backlog;
    const bool is_next = b->waiting_index > n->applied && !n->stopping;
    return is_next && !node__store_is_leaving(n) ? b->wait : NODE__WAITS_NOT;
}
