/* The store thread: the one write transaction of the backend.
 *
 * A commit that finds no space is tried again in a new transaction from the same run, with space
 * from the reserves (upkeep/space.h); any other failure ends the process (design, rule 8). */
#include "server/defragment.h"
#include "server/server_int.h"

#include "base/err.h"
#include "base/err_kind.h"
#include "base/pace.h"
#include "base/text.h"
#include "node/node_repair.h"
#include "os/clock.h"
#include "os/fault.h"
#include "os/proc.h"
#include "os/steps.h"
#include "server/role.h"

enum {
    READERS_MS = 2000, /* between two checks for readers whose process has died */
    RETRY_MS = 200     /* between two tries while the disk is full */
};

static struct store_item *item_of(struct list *link)
{
    return (struct store_item *)(void *)((char *)link - offsetof(struct store_item, link));
}

static uint64_t now_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg);
}

/* Where the time of a commit goes. */
struct commit_times {
    uint64_t deleted_ns, put_ns, written_ns;
};

static int write_item(struct server *s, const struct store_item *item, struct backend_tx *tx,
                      struct commit_times *times, struct errmsg *em)
{
    const struct backend *b = &s->store.backend;
    uint64_t start_ns = now_ns(s);
    int rc = 0;
    if (item->storage_version != 0) {
        char version[ETCD_VERSION_TEXT_BYTES];
        etcd_version_text(item->storage_version, version);
        rc = b->put(tx, TABLE_META, bytes_str("storageVersion"), bytes_str(version), em);
    }
    if (rc == 0 && item->run != NULL) rc = mvcc_run_write(item->run, b, tx, em);
    uint64_t put_ns = now_ns(s);
    if (rc == 0 && item->portion != NULL) rc = mvcc_portion_write(item->portion, b, tx, em);
    times->put_ns = put_ns - start_ns;
    times->deleted_ns = item->portion != NULL ? now_ns(s) - put_ns : 0;
    return rc;
}

/* A compaction's last portion carries its mark of being finished. */
static void before_portion(const struct store_item *item)
{
    if (item->portion == NULL) return;
    if (mvcc_portion_is_last(item->portion)) {
        FAILPOINT("compactBeforeSetFinishedCompact");
    } else {
        FAILPOINT("compactBeforeCommitBatch");
    }
}

static void after_portion(const struct store_item *item)
{
    if (item->portion == NULL) return;
    if (mvcc_portion_is_last(item->portion)) {
        FAILPOINT("compactAfterSetFinishedCompact");
    } else {
        FAILPOINT("compactAfterCommitBatch");
    }
}

/* LMDB does not report how many pages it holds in memory, but a commit writes all of them. */
static int commit_pages(struct server *s, struct backend_tx *tx, struct errmsg *em)
{
    const uint64_t before = steps_written_bytes();
    const int rc = s->store.backend.commit(tx, em);
    const uint64_t bytes = steps_written_bytes() - before;
    if (bytes > atomic_load(&s->pressure.lmdb_bytes)) atomic_store(&s->pressure.lmdb_bytes, bytes);
    return rc;
}

static int commit_once(struct server *s, const struct store_item *item, struct commit_times *times,
                       struct errmsg *em)
{
    struct backend_tx *tx = NULL;
    FAILPOINT("beforeStartDBTxn");
    int rc = s->store.backend.begin(s->store.backend.arg, &tx, em);
    FAILPOINT("afterStartDBTxn");
    if (rc < 0) return rc;
    if (item->portion != NULL) FAILPOINT("compactAfterAcquiredBatchTxLock");
    FAILPOINT("commitBeforePreCommitHook");
    rc = write_item(s, item, tx, times, em);
    FAILPOINT("commitAfterPreCommitHook");
    if (rc < 0) {
        s->store.backend.abort(tx);
        return rc;
    }
    before_portion(item);
    FAILPOINT("beforeCommit");
    uint64_t start_ns = now_ns(s);
    rc = commit_pages(s, tx, em);
    times->written_ns = now_ns(s) - start_ns;
    FAILPOINT("afterCommit");
    after_portion(item);
    return rc;
}

struct backend_size server__store_measure(struct server *s)
{
    struct backend_size size = {0};
    (void)s->store.backend.size(s->store.backend.arg, &size);
    atomic_store(&s->store.db_bytes, size.total_bytes);
    atomic_store(&s->store.db_in_use_bytes, size.in_use_bytes);
    atomic_store(&s->store.plain_bytes, size.plain_bytes);
    atomic_store(&s->store.format, backend_lmdb_format(s->store.lmdb));
    return size;
}

void server__note_size(struct server *s, struct store_item *item)
{
    ASSERT(server__has_role(ROLE_STORE));
    const struct backend_size size = server__store_measure(s);
    item->store_bytes = size.in_use_bytes;
    server__note_quota(s, item->store_bytes);
    struct errmsg em = {""};
    if (server__store_lock(s, &em) == 0) return;
    s->store.locks_memory = false;
    LOG(s->log, LOG_WARN, "no longer locking new pages of the store", LOGF_STR("error", em.text));
}

int server__store_lock(struct server *s, struct errmsg *em)
{
    ASSERT(server__has_role(ROLE_STORE | ROLE_CONTROL));
    return s->store.locks_memory ? backend_lmdb_lock_memory(s->store.lmdb, em) : 0;
}

/* A defragmentation that has stopped for the sake of a commit gives its space back. */
static bool drop_copy(struct list *more)
{
    for (struct list *at = more->next; at != more; at = at->next) {
        struct store_item *item = item_of(at);
        if (item->copy == NULL) continue;
        backend_defrag_drop(item->copy);
        item->copy = NULL;
        item->rc = E_NOSPACE;
        errmsg_set(&item->em, "%s: commits need the space of the copy", err_text(E_NOSPACE));
        return true;
    }
    return false;
}

/* Finds space for another try of a commit, or waits for some. False: the member is stopping. */
static bool find_space(struct server *s, struct list *more, struct old_store *old,
                       const struct errmsg *why)
{
    bool closed = false;
    if (old->file != NULL) {
        server__old_store_drop(s, old);
        return true;
    }
    bool reported = atomic_load(&s->space.store_stalled);
    if (server__space_release(s) || drop_copy(more)) return true;
    if (!reported) {
        LOG(s->log, LOG_WARN, "no space to commit the store, trying again",
            LOGF_STR("error", why->text));
    }
    (void)backend_lmdb_clear_stale_readers(s->store.lmdb);
    (void)thread_queue_take_for(&s->store.queue, RETRY_MS * 1000000ULL, more, &closed);
    return !closed;
}

/* Alerts take a long commit for a bad disk, so the time that it has yielded is left out. */
static void count_commit(struct server *s, uint64_t took_ns, uint64_t yielded_ns,
                         const struct commit_times *times)
{
    struct server_counts *c = &s->counts;
    histogram_add_own(&c->commit, &HISTOGRAM_1MS_14, took_ns - yielded_ns);
    histogram_add_own(&c->commit_rebalance, &HISTOGRAM_1MS_14, times->deleted_ns);
    histogram_add_own(&c->commit_spill, &HISTOGRAM_1MS_14, times->put_ns);
    histogram_add_own(&c->commit_write, &HISTOGRAM_1MS_14, times->written_ns);
}

/* A portion is durable; with the last one its compaction is done. */
static void count_portion(struct server *s, const struct store_item *item,
                          const struct commit_times *times)
{
    struct server_counts *c = &s->counts;
    histogram_add_own(&c->compact_pause, &HISTOGRAM_IN_MS_1_13, times->deleted_ns);
    counter_add_own(&c->compact_keys, mvcc_portion_rows(item->portion));
    if (!mvcc_portion_is_last(item->portion)) return;
    s->store.recheck.due_ns = server__store_is_damaged(s) ? now_ns(s) : 0;
    s->store.recheck.begun = false;
    uint64_t took_ns = now_ns(s) - item->compaction.start_ns;
    histogram_add_own(&c->compact_total, &HISTOGRAM_IN_MS_100_14, took_ns);
    atomic_store(&c->compact_last_s, (uint64_t)(s->clock.wall_ns(s->clock.arg) / 1000000000));
    const struct mvcc_compact_sum sum = mvcc_portion_sum(item->portion);
    uint64_t bytes = atomic_load(&s->store.db_bytes);
    uint64_t in_use_bytes = atomic_load(&s->store.db_in_use_bytes);
    char size[TEXT_SIZE_BYTES_MAX];
    char in_use[TEXT_SIZE_BYTES_MAX];
    text_size(bytes, size);
    text_size(in_use_bytes, in_use);
    LOG(s->log, LOG_INFO, "finished scheduled compaction",
        LOGF_INT("compact-revision", item->compaction.rev), LOGF_DURATION("took", (int64_t)took_ns),
        LOGF_UINT("number-of-keys-compacted", sum.rows), LOGF_UINT("hash", sum.hash),
        LOGF_UINT("current-db-size-bytes", bytes), LOGF_STR("current-db-size", size),
        LOGF_UINT("current-db-size-in-use-bytes", in_use_bytes),
        LOGF_STR("current-db-size-in-use", in_use),
        LOGF_DURATION("paused", (int64_t)item->compaction.paused_ns));
}

static void end_rebuild_if_due(struct server *s)
{
    if (s->store.rebuilt_at == 0 || s->store.synced_index < s->store.rebuilt_at) return;
    const struct storage storage = server__storage(s);
    storage_end_rebuild(&storage);
    s->store.rebuilt_at = 0;
}

static bool commit(struct server *s, struct store_item *item, struct list *more,
                   struct old_store *old)
{
    struct errmsg em = {""};
    struct commit_times times = {0, 0, 0};
    const uint64_t queued_ns = item->portion != NULL ? proc_thread_queued_ns() : 0;
    for (uint64_t tries = 0;; tries++) {
        uint64_t start_ns = now_ns(s);
        struct server_job job;
        server__job_begin(s, &job, &s->store.calls);
        job.bulk = item->run != NULL && item->portion == NULL &&
                   mvcc_run_is_bulk(item->run, PACE_UNIT_BYTES);
        server__space_record_alarm(s);
        int rc = commit_once(s, item, &times, &em);
        server__disk_synced(&s->store.calls, (uint64_t)server__disk_running_ns(s, &s->store.calls));
        server__job_end(&job);
        count_commit(s, now_ns(s) - start_ns, job.yielded_ns, &times);
        if (rc == 0) break;
        if (rc == E_CORRUPT) {
            server__store_damaged(s->store.tables, em.text);
            errmsg_set(&item->em, "cannot commit the store %s: %s", s->dir.db, em.text);
            item->rc = rc;
            return true;
        }
        if (err_kind(rc) != E_NOSPACE) {
            errmsg_prefix(&em, "cannot commit the store %s", s->dir.db);
            server__fatal(s, &em);
            return false;
        }
        /* The second try has a larger map, if that was what lacked. */
        if (tries > 0 && !find_space(s, more, old, &em)) return false;
    }
    server__note_size(s, item);
    server__space_committed(s, item->run != NULL ? mvcc_run_index(item->run) : 0);
    if (item->run != NULL) s->store.synced_index = mvcc_run_index(item->run);
    end_rebuild_if_due(s);
    if (item->portion != NULL) {
        server__compact_note_wait(s, queued_ns);
        count_portion(s, item, &times);
    }
    if (item->storage_version != 0) atomic_store(&s->store.storage_version, item->storage_version);
    return true;
}

/* --- the thread ----------------------------------------------------------------------------------------- */

static enum store_next work_on(struct server *s, struct store_item *item, struct list *more,
                               struct old_store *old)
{
    if (!item->installs && !item->defragments)
        return commit(s, item, more, old) ? STORE_GIVES : STORE_ENDS;
    const enum store_next next = item->installs ? server__install_step(s, item, old)
                                                : server__defragment_step(s, item, old);
    if (next == STORE_GIVES && item->rc == 0) atomic_store(&s->pressure.lmdb_bytes, 0);
    return next;
}

static void clear_stale_readers(struct server *s)
{
    if (now_ns(s) < s->store.readers_due_ns) return;
    s->store.readers_due_ns = now_ns(s) + READERS_MS * 1000000ULL;
    /* server__old_store_drop() may have come before the last read of a replaced store ended. */
    (void)backend_defrag_close_old(s->store.lmdb);
    unsigned count = backend_lmdb_clear_stale_readers(s->store.lmdb);
    if (count > 0)
        LOG(s->log, LOG_WARN, "cleared store readers of dead processes", LOGF_UINT("count", count));
}

#define RECHECK_PAUSE_NS_MIN UINT64_C(1000000000)
#define RECHECK_PAUSE_NS_MAX (600 * RECHECK_PAUSE_NS_MIN)

/* The scrubber cannot tell damage from a device that fails its reads for a while. */
static void recheck_later(struct server *s, uint64_t pause_ns)
{
    struct store_thread *t = &s->store;
    t->recheck.pause_ns = pause_ns < RECHECK_PAUSE_NS_MAX ? pause_ns : RECHECK_PAUSE_NS_MAX;
    t->recheck.due_ns = pause_ns != 0 ? now_ns(s) + t->recheck.pause_ns : 0;
    t->recheck.begun = false;
}

/* A compaction may have deleted all damaged rows, or the device may have recovered. Returns when
 * the next slice is due. */
static uint64_t recheck(struct server *s)
{
    struct store_thread *t = &s->store;
    const uint64_t start_ns = now_ns(s);
    if (node_repairs(&s->status) && !health_condition(&s->status.health).goes_on) {
        t->recheck.begun = false; /* it may get another store */
        return UINT64_MAX;
    }
    if (t->recheck.due_ns != 0 && start_ns >= t->recheck.due_ns) {
        server__disk_enter(s, &t->calls);
        const int rc = scrub_recheck(&t->scrub, t->lmdb, !t->recheck.begun);
        server__disk_leave(&t->calls);
        t->recheck.begun = true;
        t->recheck.due_ns = now_ns(s) + pace_pause_ns(PACE_CHECK, now_ns(s) - start_ns);
        if (rc <= 0) recheck_later(s, rc < 0 ? 2 * t->recheck.pause_ns : 0);
        if (rc == 0) server__store_intact(s);
    }
    return t->recheck.due_ns != 0 ? t->recheck.due_ns : UINT64_MAX;
}

/* Verifies a slice if one is due, and returns when the next one is. */
static uint64_t scrub(struct server *s)
{
    struct store_thread *t = &s->store;
    struct errmsg em = {""};
    if (atomic_load(&s->phase) != SERVER_SERVING) return UINT64_MAX;
    if (disk_guard_is_gone(&s->guard)) return UINT64_MAX;
    if (server__store_is_damaged(s)) return recheck(s);
    if (now_ns(s) < (uint64_t)scrub_due_ns(&t->scrub)) return (uint64_t)scrub_due_ns(&t->scrub);
    /* A read that hangs holds up the commits, as a write does. */
    server__disk_enter(s, &t->calls);
    int rc = scrub_step(&t->scrub, t->lmdb, t->synced_index, &em);
    server__disk_leave(&t->calls);
    recheck_later(s, rc < 0 ? RECHECK_PAUSE_NS_MIN : 0);
    if (rc < 0) server__store_damaged(t->tables, em.text);
    return rc < 0 ? t->recheck.due_ns : (uint64_t)scrub_due_ns(&t->scrub);
}

/* Waits until `batch` has something; false at the end. */
static bool take(struct server *s, struct list *batch, struct old_store *old)
{
    bool closed = false;
    while (list_empty(batch) && !closed) {
        clear_stale_readers(s);
        server__old_store_step(s, old);
        uint64_t due = old->file != NULL ? old->due_ns : s->store.readers_due_ns;
        const uint64_t scrub_due = scrub(s);
        if (scrub_due < due) due = scrub_due;
        uint64_t now = now_ns(s);
        (void)thread_queue_take_for(&s->store.queue, due > now ? due - now : 0, batch, &closed);
    }
    return !list_empty(batch);
}

static void run(void *arg)
{
    (void)server__set_role(ROLE_STORE);
    struct server *s = arg;
    struct list batch;
    struct old_store old = {0};
    bool failed = false;
    list_init(&batch);
    thread_give_way();
    while (take(s, &batch, &old)) {
        struct store_item *item = item_of(list_pop_front(&batch));
        enum store_next next = failed ? STORE_ENDS : work_on(s, item, &batch, &old);
        switch (next) {
        case STORE_GIVES: server__apply_post(s, &item->input, APPLY_IN_COMMITTED, false); break;
        case STORE_KEEPS: break;
        case STORE_ENDS:
            failed = true;
            backend_defrag_drop(item->copy);
            alloc_free(s->alloc, item, sizeof *item);
            break;
        }
    }
    server__old_store_drop(s, &old);
    scrub_save(&s->store.scrub);
}

int server__store_start(struct server *s, struct errmsg *em)
{
    const struct scrub_opts o = {.interval_ns = s->config->scrub_interval,
                                 .dir = &s->dir,
                                 .wal = &s->wal.opts,
                                 .reads = &s->guard.uncached};
    scrub_init(&s->store.scrub, &o, s->store.lmdb);
    fault_explain(s->dir.db);
    int rc = thread_start(&s->store.thread, "store", run, s, em);
    s->store.started = rc == 0;
    return rc;
}

void server__store_stop(struct server *s)
{
    if (!s->store.started) return;
    thread_queue_close(&s->store.queue);
    thread_join(&s->store.thread);
    s->store.started = false;
}
