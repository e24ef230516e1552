/* When the backend commits, compacts and is snapshotted.
 *
 * One commit is open at a time: a frozen run, a portion of a compaction, or both. Rules 3 to 5 of the design are
 * decided here; the backend thread only does what it is handed.
 *
 * Only a commit needs the end of an entry, and each entry's end offers one. Compactions and
 * snapshots concern sealed entries only, and proceed while a later one is paused: under a backlog
 * of long entries, hardly any slice ends between two of them. */
#include "alarm/alarm.h"
#include "env/failpoint.h"
#include "node/node_apply_int.h"

/* A run of this size is committed at once. The next ones then reuse its memory and LMDB's pages,
 * whereas faulting in more is a fifth of the cost of large puts. */
enum { EARLY_COMMIT_BYTES = 3 * 1024 * 1024 };

/* Of rare commits (doc/decisions/load.md). */
#define IDLE_NS INT64_C(5000000000) /* without a write, after which the next one is prompt */
enum {
    /* The quota counts the runs uncompressed. This is more than both hold between two commits. */
    NEAR_QUOTA_BYTES = 16 * 1024 * 1024,
    /* So much is committed as soon as the writes pause, for a script that then reads the size.
     * Less is not worth the ten requests of a commit while writes trickle in. */
    BURST_BYTES = 64 * 1024
};

/* Upstream shortens its log after this many entries, with or without a snapshot on disk. */
enum { UPSTREAM_COMPACTION_ENTRIES = 100 };

static size_t early_commit_bytes(const struct node_apply *n)
{
    ASSERT(n->mvcc != NULL);
    const size_t half = (n->opts.run_bytes_max == 0 ? RUN_BYTES_MAX : n->opts.run_bytes_max) / 2;
    return half < EARLY_COMMIT_BYTES ? half : EARLY_COMMIT_BYTES;
}

/* A sole founder listens before its election, so its first entry waits for the next ones. A commit
 * of its own would add three free pages to a new store. */
static int64_t founding_delay_ns(const struct node_apply *n)
{
    const bool first = n->durable == 0 && n->commit.entries == 1;
    const bool alone = atomic_load(&n->opts.status->health.lineage.alone);
    return first && alone ? n->opts.tick_ns * n->opts.election_ticks : 0;
}

/* Only a steady flow of writes is committed rarely. */
static void choose_interval(struct node_apply *n, const struct apply_output *out)
{
    struct node__commit *c = &n->commit;
    const uintptr_t auth = (uintptr_t)apply_auth(n->core);
    const bool idle = c->written_ns == 0 || n->now_ns - c->written_ns >= IDLE_NS;
    c->prompt |= idle || out->members_changed || out->alarms_changed || auth != c->auth;
    c->auth = auth;
    if (idle) c->flow_since_ns = n->now_ns;
    if (out->published_to != 0) c->written_ns = n->now_ns;
}

/* The flow must have lasted, so that a script's few writes do not wait long. A small entry may
 * delete many keys, so the run counts too. */
static bool is_trickle(const struct node_apply *n)
{
    const struct node__commit *c = &n->commit;
    ASSERT(c->dirty_since_ns >= 0);
    return n->opts.trickle_commit_interval_ns != 0 &&
           c->dirty_since_ns - c->flow_since_ns >= n->opts.trickle_commit_interval_ns &&
           c->bytes < BURST_BYTES && mvcc_active_bytes(n->mvcc) < BURST_BYTES;
}

static bool is_rare(const struct node_apply *n)
{
    ASSERT(n->core != NULL);
    return n->opts.rare_commit_interval_ns != 0 && !n->commit.prompt && n->space == NODE_SPACE_OK &&
           apply_quota_has_room(n->core, NEAR_QUOTA_BYTES);
}

static int64_t interval_ns(const struct node_apply *n)
{
    ASSERT(n->commit.dirty_since_ns >= 0);
    if (!is_rare(n)) return n->opts.commit_interval_ns;
    return is_trickle(n) ? n->opts.trickle_commit_interval_ns : n->opts.rare_commit_interval_ns;
}

int64_t node__commit_deadline(const struct node_apply *n)
{
    ASSERT(n->commit.dirty_since_ns >= 0);
    return n->commit.dirty_since_ns + interval_ns(n);
}

/* A tick notices this. As a deadline, it would move the driver's timer with every write. */
static bool burst_has_ended(const struct node_apply *n)
{
    ASSERT(n->commit.dirty_since_ns >= 0);
    return n->opts.rare_commit_interval_ns != 0 && n->commit.bytes >= BURST_BYTES &&
           n->now_ns - n->commit.written_ns >= n->opts.commit_interval_ns &&
           n->now_ns - n->commit.dirty_since_ns >= n->opts.commit_interval_ns;
}

/* For the raft half, which then spares the WAL a write after each entry. */
static void publish_trickle(const struct node_apply *n)
{
    ASSERT(n->opts.status != NULL);
    const bool trickles = n->commit.dirty_since_ns >= 0 && is_trickle(n) && is_rare(n);
    if (atomic_load(&n->opts.status->trickles) != trickles)
        atomic_store(&n->opts.status->trickles, trickles);
}

void node__sealed(struct node_apply *n, const struct apply_output *out, size_t entry_bytes)
{
    ASSERT(out->index == n->applied);
    choose_interval(n, out);
    n->commit.entries++;
    n->commit.bytes += entry_bytes;
    n->snapshot_bytes += entry_bytes;
    if (n->commit.dirty_since_ns > n->now_ns) n->commit.dirty_since_ns = n->now_ns;
    /* Rule 4: index and term alone start no timer. */
    if (n->commit.dirty_since_ns < 0 && !mvcc_active_is_trivial(n->mvcc))
        n->commit.dirty_since_ns = n->now_ns + founding_delay_ns(n);
    if (n->commit.dirty_since_ns < 0 && n->commit.bytes > NODE__TRIVIAL_BYTES)
        n->commit.wanted = true;
    if (out->compacted) {
        FAILPOINT("compactBeforeCommitScheduledCompact");
        n->commit.wanted = true;
    }
    if (out->force_snapshot) node__raise_barrier(n);
    if (n->opts.commit_limit != 0 && n->commit.entries >= n->opts.commit_limit)
        n->commit.wanted = true;
    if (mvcc_active_bytes(n->mvcc) >= early_commit_bytes(n)) n->commit.wanted = true;
    publish_trickle(n);
}

/* Returns the portion that a commit takes along. The copy of a defragmentation would have to remove
 * its rows again, so the portion waits for that while the quota has space to spare. */
static struct mvcc_portion *portion_due(const struct node_apply *n)
{
    ASSERT(n->compaction.state != NODE__COMPACTION_COMMITTING);
    if (n->defrag.running != NULL && !apply_quota_is_half_used(n->core)) return NULL;
    return n->compaction.portion;
}

static bool commit_due(const struct node_apply *n)
{
    ASSERT(!n->commit.open);
    if (n->commit.wanted || portion_due(n) != NULL) return true;
    if (n->commit.dirty_since_ns < 0) return false;
    return n->now_ns >= node__commit_deadline(n) || burst_has_ended(n);
}

/* Rule 3: the store is never ahead of the WAL. The run is frozen first and waits then, since under
 * load a slow WAL never has all that is applied. One output must have room. */
static void hand_out_commit(struct node_apply *n, struct mvcc_run *run)
{
    ASSERT(n->commit.open);
    n->commit.held_run = run != NULL && mvcc_run_index(run) > n->wal_durable ? run : NULL;
    if (n->commit.held_run != NULL) return;
    struct node_apply_output o = {.kind = NODE_APPLY_COMMIT};
    o.u.commit.run = run;
    o.u.commit.portion = n->compaction.state == NODE__COMPACTION_COMMITTING ? n->compaction.portion
                                                                            : NULL;
    node__apply_out(n, o);
}

void node__commit_step(struct node_apply *n)
{
    ASSERT(n->mvcc != NULL);
    if (n->commit.held_run != NULL && node__apply_reserve(n, 1) == 0)
        hand_out_commit(n, n->commit.held_run);
    if (n->commit.open || node__in_entry(n) || node__store_is_leaving(n) || !commit_due(n)) return;
    if (node__apply_reserve(n, 1) < 0) return;
    struct mvcc_run *run = NULL;
    if (mvcc_run_swap(n->mvcc, &run) < 0) return; /* no memory: at the next step */
    n->commit.wanted = n->commit.prompt = false;
    n->commit.dirty_since_ns = -1;
    n->commit.entries = 0;
    n->commit.bytes = 0;
    struct mvcc_portion *portion = portion_due(n);
    if (run == NULL && portion == NULL) return;
    n->commit.open = true;
    if (portion != NULL) node__compaction_move(n, NODE__COMPACTION_COMMITTING);
    hand_out_commit(n, run);
}

/* --- compaction ---------------------------------------------------------------------------------- */

static void hand_out_job(struct node_apply *n)
{
    ASSERT(n->compaction.job != NULL);
    if (n->compaction.state != NODE__COMPACTION_READY) return;
    if (node__apply_reserve(n, 1) < 0) return;
    node__compaction_move(n, NODE__COMPACTION_LISTING);
    node__apply_out(
        n, (struct node_apply_output){.kind = NODE_APPLY_COMPACT, .u.job = n->compaction.job});
}

static void begin_job(struct node_apply *n)
{
    ASSERT(n->compaction.job == NULL);
    if (n->stopping || !mvcc_compact_pending(n->mvcc)) return;
    if (mvcc_compact_begin(n->mvcc, &n->compaction.job) < 0 || n->compaction.job == NULL) return;
    FAILPOINT("compactAfterCommitScheduledCompact");
    node__compaction_move(n, NODE__COMPACTION_READY);
    n->compaction.prune_longest_ns = 0;
}

static void end_job(struct node_apply *n)
{
    ASSERT(n->compaction.job != NULL);
    mvcc_compact_end(n->compaction.job);
    n->compaction.job = NULL;
    node__compaction_move(n, NODE__COMPACTION_IDLE);
}

void node__drop_compaction(struct node_apply *n, enum node__compaction_state to)
{
    struct node__compaction *c = &n->compaction;
    ASSERT(c->job != NULL);
    mvcc_portion_free(c->portion);
    mvcc_compact_abandon(c->job);
    *c = (struct node__compaction){.state = c->state};
    node__compaction_move(n, to);
}

static int64_t clock_ns(const struct node_apply *n)
{
    const struct node_apply_observer *o = n->opts.observer;
    return o == NULL ? 0 : (int64_t)o->clock->mono_ns(o->clock->arg);
}

/* True when there is more to prune. */
static bool prune(struct node_apply *n)
{
    ASSERT(n->compaction.pruning);
    int64_t start_ns = clock_ns(n);
    int rc = mvcc_compact_prune(n->compaction.job, n->slice_steps);
    int64_t took_ns = clock_ns(n) - start_ns;
    if (took_ns > n->compaction.prune_longest_ns) n->compaction.prune_longest_ns = took_ns;
    n->compaction.pruning = rc != 0;
    if (rc == 0 && n->opts.observer != NULL)
        n->opts.observer->pruned(n->opts.observer->arg, n->compaction.prune_longest_ns);
    return rc > 0;
}

bool node__background_step(struct node_apply *n)
{
    ASSERT(n->leases != NULL);
    bool more = false;
    if (n->promoting) {
        n->promoting = !lease_promote_step(n->leases, n->slice_steps);
        more |= n->promoting;
    }
    if (node__store_is_leaving(n) || n->compaction.state == NODE__COMPACTION_STUCK) return more;
    if (n->compaction.state == NODE__COMPACTION_IDLE) begin_job(n);
    if (n->compaction.state == NODE__COMPACTION_IDLE) return more;
    if (!n->stopping) hand_out_job(n);
    if (n->compaction.pruning) more |= prune(n);
    if (n->compaction.state != NODE__COMPACTION_REMOVED || n->compaction.pruning) return more;
    end_job(n);
    return more || node__awaits_compaction(n);
}

void node_apply_portion(struct node_apply *n, struct mvcc_portion *portion)
{
    n->compaction.pruning = mvcc_portion_is_last(portion);
    n->compaction.portion = portion;
    node__compaction_move(n, NODE__COMPACTION_LISTED);
    node__commit_step(n);
}

static void portion_committed(struct node_apply *n, struct mvcc_portion *portion)
{
    ASSERT(n->compaction.portion == portion);
    const bool last = mvcc_portion_is_last(portion);
    mvcc_portion_free(portion);
    n->compaction.portion = NULL;
    node__compaction_move(n, last ? NODE__COMPACTION_REMOVED : NODE__COMPACTION_READY);
}

void node_apply_committed(struct node_apply *n, struct mvcc_run *run, struct mvcc_portion *portion,
                          uint64_t store_bytes)
{
    ASSERT(n->commit.open);
    ASSERT(run != NULL || portion != NULL);
    n->commit.open = false;
    if (n->entry == NODE__ENTRY_AWAITS_COMMIT) node__entry_move(n, NODE__ENTRY_RUNNING);
    if (run != NULL) {
        ASSERT(mvcc_run_index(run) >= n->durable);
        n->durable = mvcc_run_index(run);
        mvcc_run_retire(n->mvcc, run);
    }
    apply_set_store_bytes(n->core, store_bytes);
    if (portion != NULL) portion_committed(n, portion);
    node__snapshot_step(n);
    node__commit_step(n);
}

void node_apply_flush(struct node_apply *n)
{
    ASSERT(n->mvcc != NULL);
    n->commit.wanted = true;
    node__commit_step(n);
}

void node_apply_no_space(struct node_apply *n)
{
    ASSERT(n->core != NULL);
    /* A wish that outlived the alarm would raise it again right after it is disarmed. */
    const struct pb_alarm own = {.member_id = n->opts.apply.member_id, .type = ALARM_NOSPACE};
    n->nospace_wanted = !alarm_find(apply_alarms(n->core), own);
}

/* --- snapshots ----------------------------------------------------------------------------------- */

void node__raise_barrier(struct node_apply *n)
{
    ASSERT(n->applied > 0);
    n->snapshot_owed = n->barrier_due = n->applied;
}

static bool snapshot_due(const struct node_apply *n)
{
    ASSERT(n->snapshot.index <= n->applied);
    /* Behind the newest snapshot while a lost store is built anew from the whole log. */
    if (n->applied < n->snapshot_last) return false;
    if (n->stopping || n->snapshot.index != 0) return false;
    uint64_t since = n->applied - n->snapshot_last;
    bool wanted = n->snapshot_last < n->snapshot_wanted && n->snapshot_wanted <= n->applied;
    bool owed = n->snapshot_owed != 0 && n->snapshot_owed <= n->applied;
    bool early = owed || wanted || n->snapshot_bytes > NODE__SNAPSHOT_BYTES;
    return since > n->opts.snapshot_count || (early && since > 0);
}

/* What the file must say is as of this index; the store commits at least up to it before the file is made. */
static void begin_snapshot(struct node_apply *n)
{
    ASSERT(n->snapshot.index == 0);
    struct membership *members = apply_members(n->core);
    struct raft_conf_state *conf = alloc_new(n->alloc, sizeof *conf);
    if (conf == NULL) return;
    if (node_conf_of_members(members, conf) < 0) {
        alloc_free(n->alloc, conf, sizeof *conf);
        return;
    }
    n->snapshot = (struct node__snapshot){.index = n->applied,
                                          .term = apply_term(n->core),
                                          .conf = conf,
                                          .members = membership_ref(members)};
    n->snapshot_bytes = 0;
    if (n->durable < n->applied) n->commit.wanted = true;
}

void node__snapshot_step(struct node_apply *n)
{
    ASSERT(n->core != NULL);
    if (node__store_is_leaving(n)) return;
    if (snapshot_due(n)) begin_snapshot(n);
    struct node__snapshot *s = &n->snapshot;
    if (s->index == 0 || s->handed_out || n->durable < s->index) return;
    if (node__apply_reserve(n, 1) < 0) return;
    struct node_apply_output o = {.kind = NODE_APPLY_SNAPSHOT};
    o.u.snapshot.index = s->index;
    o.u.snapshot.term = s->term;
    o.u.snapshot.conf = s->conf;
    o.u.snapshot.members = s->members;
    s->conf = NULL;
    s->members = NULL;
    s->handed_out = true;
    node__apply_out(n, o);
}

void node_apply_snapshot_soon(struct node_apply *n, raft_index index)
{
    ASSERT(index > 0);
    if (n->snapshot_wanted <= n->snapshot_last) n->snapshot_wanted = index;
}

void node_apply_snapshot_done(struct node_apply *n, raft_index index, bool ok)
{
    ASSERT(n->snapshot.handed_out && n->snapshot.index == index);
    n->snapshot = (struct node__snapshot){0};
    if (ok && index >= n->snapshot_owed) n->snapshot_owed = 0;
    /* After a failure the next one is tried when as many entries have come again; one that is owed,
     * with the next entry. */
    n->floor_due = ok;
    if (ok)
        n->snapshot_last = index;
    else
        n->snapshot_last = n->applied;
    node__snapshot_step(n);
}

void node_conf_free(struct raft_conf_state *conf, const struct alloc *alloc)
{
    ASSERT(alloc != NULL);
    alloc_free(alloc, conf, sizeof *conf);
}

/* Followers are sent entries down to --snapshot-catchup-entries below the newest snapshot. Returns
 * the index that raft has yet to be told, or 0. */
static raft_index floor_due(const struct node_apply *n)
{
    const uint64_t kept = n->opts.catchup_entries;
    if (n->snapshot_last > kept) return n->floor_due ? n->snapshot_last - kept : 0;
    /* An empty log gets the store as early as from upstream, even before the first snapshot. */
    const bool long_log = n->applied > kept && n->applied - kept > UPSTREAM_COMPACTION_ENTRIES;
    return long_log && !n->start_dropped ? 1 : 0;
}

void node__compact_log_step(struct node_apply *n)
{
    ASSERT(n->applied_told <= n->applied);
    if (n->barrier_due != 0 && node__apply_reserve(n, 1) == 0) {
        node__apply_note(n, (struct node_to_raft){.kind = NODE_BARRIER, .index = n->barrier_due});
        n->barrier_due = 0;
    }
    const raft_index floor = floor_due(n);
    if (floor == 0 || node__apply_reserve(n, 1) < 0) return;
    n->floor_due = false;
    n->start_dropped = true;
    node__apply_note(n, (struct node_to_raft){.kind = NODE_COMPACT_LOG, .index = floor});
}
