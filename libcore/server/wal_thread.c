/* The WAL thread: gathers all that waits, writes it, and lets one fdatasync stand for it.
 *
 * Only after that do the items go back to the raft actor, so no answer can leave before the sync that covers it. A failed
 * write or sync ends the process; nothing is tried again. Space is reserved before each write
 * (upkeep/space.h), and an item that finds none waits, with all that follow it. */
#include "server/server_int.h"

#include "base/assert.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/err_kind.h"
#include "server/role.h"
#include "snap/snap.h"

enum { RETRY_MS = 50 }; /* between two tries while the disk is full */

/* A shortage that a commit or a snapshot ends within this time is not reported. */
#define STALL_NS UINT64_C(500000000)

static void work_purge(struct work *w);
static int write_snap_file(void *arg, const struct snap_content *content, struct errmsg *em);

static struct wal_item *item_of(struct list *link)
{
    return (struct wal_item *)(void *)((char *)link - offsetof(struct wal_item, link));
}

static struct storage_snapshot described(const struct snapshot_item *item)
{
    return (struct storage_snapshot){item->index, item->term, item->conf, item->members};
}

/* Errors: E_AGAIN the disk has no space or no directory for the item; the WAL is as before. */
static int write_item(struct server *s, const struct wal_item *item, struct errmsg *em)
{
    if (item->persist.snapshot != NULL && disk_guard_check(&s->guard)) return E_AGAIN;
    int rc = server__space_reserve(s, item->snapshot != NULL ? NULL : &item->persist, em);
    if (rc < 0) return err_kind(rc) == E_NOSPACE || rc == E_FILES_GONE ? E_AGAIN : rc;
    if (item->snapshot == NULL) return storage_write(&s->wal.writer, &item->persist, em);
    const struct storage_snapshot snap = described(item->snapshot);
    return storage_write_snap_record(&s->wal.writer, &snap, em);
}

/* Moves the items that it writes from `waiting` to `batch`, as far as there is space. */
static int write_items(struct server *s, struct list *waiting, struct list *batch,
                       struct errmsg *em)
{
    while (!list_empty(waiting)) {
        const struct wal_item *item = item_of(waiting->next);
        int rc = write_item(s, item, em);
        if (rc < 0) return rc == E_AGAIN ? 0 : rc;
        list_push_back(batch, list_pop_front(waiting));
    }
    return 0;
}

static void note_sync(struct server *s, uint64_t start_ns)
{
    const uint64_t end_ns = s->clock.mono_ns(s->clock.arg);
    const raft_index commit = atomic_load(&s->status.commit);
    histogram_add_own(&s->counts.wal_fsync, &HISTOGRAM_1MS_14, end_ns - start_ns);
    recent_add(&s->counts.recent_wal_fsyncs, end_ns - start_ns);
    server__disk_synced(&s->wal.calls, end_ns - start_ns);
    pace_synced(&s->pace, end_ns,
                (struct pace_sync){.took_ns = end_ns - start_ns,
                                   .bytes = wal_batch_bytes(s->wal.writer.wal),
                                   .serves = commit > s->wal.commit_seen});
    s->wal.commit_seen = commit;
}

static int write_batch(struct server *s, struct list *waiting, struct list *batch,
                       struct errmsg *em)
{
    FAILPOINT("raftBeforeSave");
    uint64_t start_ns = s->clock.mono_ns(s->clock.arg);
    int rc = write_items(s, waiting, batch, em);
    uint64_t written_ns = s->clock.mono_ns(s->clock.arg);
    histogram_add_own(&s->counts.wal_write, &HISTOGRAM_1MS_14, written_ns - start_ns);
    if (rc < 0 || list_empty(batch) || !storage_sync_due(&s->wal.writer)) return rc;
    FAILPOINT("walBeforeSync");
    rc = storage_sync(&s->wal.writer, em);
    note_sync(s, written_ns);
    atomic_store_explicit(&s->counts.wal_bytes, wal_written_bytes(s->wal.writer.wal),
                          memory_order_relaxed);
    FAILPOINT("walAfterSync");
    return rc;
}

static void release(struct server *s, raft_index index)
{
    mutex_lock(&s->space.mutex);
    storage_release(&s->wal.writer, index, atomic_load(&s->space.frugal));
    mutex_unlock(&s->space.mutex);
}

/* The record is durable, so what is older may go. To remove a segment takes long: a worker does it. */
static void finish_snapshot(struct server *s, struct wal_item *item)
{
    struct snapshot_item *snapshot = item->snapshot;
    release(s, snapshot->index);
    alloc_free(s->alloc, item, sizeof *item);
    snapshot->ok = true;
    snapshot->work.run = work_purge;
    workers_put(s->workers, &snapshot->work);
}

/* The segments are removed with the next local snapshot. */
static void finish_received(struct server *s, raft_index index)
{
    FAILPOINT("raftBeforeApplySnap");
    FAILPOINT("raftAfterApplySnap");
    release(s, index);
    FAILPOINT("raftAfterWALRelease");
}

static void give_back(struct server *s, struct list *batch)
{
    while (!list_empty(batch)) {
        struct wal_item *item = item_of(list_pop_front(batch));
        bool last = list_empty(batch);
        if (item->snapshot != NULL) {
            finish_snapshot(s, item);
        } else {
            if (item->persist.snapshot != NULL)
                finish_received(s, item->persist.snapshot->meta.index);
            /* With nothing waiting this thread runs the actors itself: the answer is on its way without another hop. */
            bool idle = last && thread_queue_count(&s->wal.queue) == 0;
            server__raft_post(s, &item->input, RAFT_IN_PERSISTED, idle);
        }
    }
}

static void drop(struct server *s, struct list *batch)
{
    while (!list_empty(batch)) {
        struct wal_item *item = item_of(list_pop_front(batch));
        if (item->snapshot == NULL) node_persist_deinit(&item->persist, s->alloc);
        alloc_free(s->alloc, item, sizeof *item);
    }
}

static void fail(struct server *s, struct errmsg *em)
{
    errmsg_prefix(em,
                  "cannot write the WAL; stopping so that no unwritten request is acknowledged");
    server__fatal(s, em);
}

/* Writes what fits, returns it to its senders, and maintains the reserves. */
static int serve(struct server *s, struct list *waiting, struct list *batch, struct errmsg *em)
{
    struct server_job job;
    mutex_lock(&s->space.mutex);
    server__job_begin(s, &job, &s->wal.calls);
    int rc = list_empty(waiting) ? 0 : write_batch(s, waiting, batch, em);
    server__job_end(&job);
    mutex_unlock(&s->space.mutex);
    if (rc < 0) return rc;
    if (!list_empty(batch)) FAILPOINT("raftAfterSave");
    give_back(s, batch);
    bool idle = list_empty(waiting) && thread_queue_count(&s->wal.queue) == 0;
    mutex_lock(&s->space.mutex);
    server__disk_enter(s, &s->wal.calls);
    rc = server__space_tend(s, idle, em);
    const bool slow = pace_is_slow(&s->pace);
    if (rc == 0 && (idle || slow)) rc = wal_zero_ahead(s->wal.writer.wal, slow, em);
    server__disk_leave(&s->wal.calls);
    mutex_unlock(&s->space.mutex);
    return rc;
}

static void run(void *arg)
{
    (void)server__set_role(ROLE_WAL);
    struct server *s = arg;
    struct list waiting;
    struct list batch;
    uint64_t short_since_ns = 0; /* of space for the first item that waits; 0: it is not */
    bool failed = false;
    bool closed = false;
    list_init(&waiting);
    list_init(&batch);
    while (!closed || thread_queue_count(&s->wal.queue) > 0) {
        struct errmsg em = {""};
        uint64_t wait_ms = list_empty(&waiting) ? server__space_poll_ms(s) : RETRY_MS;
        (void)thread_queue_take_for(&s->wal.queue, wait_ms * 1000000, &waiting, &closed);
        const struct list *first = waiting.next;
        if (!failed && serve(s, &waiting, &batch, &em) < 0) {
            failed = true;
            fail(s, &em);
        }
        if (failed) {
            drop(s, &batch);
            drop(s, &waiting);
            continue;
        }
        uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
        if (list_empty(&waiting) || waiting.next != first || disk_guard_is_gone(&s->guard))
            short_since_ns = 0;
        if (!list_empty(&waiting) && short_since_ns == 0) short_since_ns = now_ns;
        atomic_store(&s->wal.lacks_space, !list_empty(&waiting));
        /* A stall lasts until all is written, even if some of it fits meanwhile. */
        bool stalled = atomic_load(&s->space.wal_stalled) || now_ns - short_since_ns > STALL_NS;
        server__space_stall(s, short_since_ns != 0 && stalled);
    }
    drop(s, &waiting);
}

int server__wal_start(struct server *s, struct errmsg *em)
{
    s->wal.writer.write_snap = write_snap_file;
    s->wal.writer.arg = s;
    int rc = thread_start(&s->wal.thread, "wal", run, s, em);
    s->wal.started = rc == 0;
    return rc;
}

void server__wal_stop(struct server *s)
{
    if (!s->wal.started) return;
    thread_queue_close(&s->wal.queue);
    thread_join(&s->wal.thread);
    s->wal.started = false;
}

/* --- local snapshots: the .snap file on a worker, its record here, old files on a worker again --------- */

static int write_snap_file(void *arg, const struct snap_content *content, struct errmsg *em)
{
    struct server *s = arg;
    struct snap_times times = {0, 0};
    struct snap_opts o = {s->disk, s->alloc, s->log, &s->clock, &times};
    uint64_t start_ns = s->clock.mono_ns(s->clock.arg);
    mutex_lock(&s->wal.snap_mutex);
    int rc = snap_write(&o, s->dir.snap, content, em);
    mutex_unlock(&s->wal.snap_mutex);
    histogram_add(&s->counts.snap_save, &HISTOGRAM_1MS_14,
                  s->clock.mono_ns(s->clock.arg) - start_ns);
    histogram_add(&s->counts.snap_encode, &HISTOGRAM_1MS_14, times.encode_ns);
    histogram_add(&s->counts.snap_fsync, &HISTOGRAM_1MS_14, times.sync_ns);
    return rc;
}

static struct snapshot_item *snapshot_of(struct work *w)
{
    return (struct snapshot_item *)(void *)((char *)w - offsetof(struct snapshot_item, work));
}

static void work_purge(struct work *w)
{
    struct snapshot_item *item = snapshot_of(w);
    struct server *s = item->s;
    const struct storage storage = server__storage(s);
    /* While there is space, the .snap files are left to upkeep/purge.c. */
    if (atomic_load(&s->space.frugal)) storage_purge_snaps(&storage, s->config->max_snapshots);
    server__purge_wal(s);
    storage_drop_received(&storage, item->index);
    server__apply_post(s, &item->input, APPLY_IN_SNAPSHOT, false);
}

static void work_snapshot(struct work *w)
{
    struct snapshot_item *item = snapshot_of(w);
    struct server *s = item->s;
    struct errmsg em = {""};
    const struct storage_snapshot snap = described(item);
    int rc = storage_write_snap_file(&s->wal.writer, &snap, s->alloc, &em);
    if (rc < 0) {
        LOG(s->log, LOG_WARN, "failed to save snapshot", LOGF_STR("error", em.text));
        server__apply_post(s, &item->input, APPLY_IN_SNAPSHOT, false);
        return;
    }
    LOG(s->log, LOG_INFO, "saved snapshot", LOGF_UINT("snapshot-index", item->index));
    struct wal_item *record = server__need(s, sizeof *record);
    *record = (struct wal_item){.snapshot = item};
    if (!thread_queue_put(&s->wal.queue, &record->link)) {
        alloc_free(s->alloc, record, sizeof *record);
        server__apply_post(s, &item->input, APPLY_IN_SNAPSHOT, false);
    }
}

void server__snapshot_begin(struct server *s, struct snapshot_item *item)
{
    ASSERT(server__has_role(ROLE_APPLY));
    item->work.run = work_snapshot;
    workers_put(s->workers, &item->work);
}
