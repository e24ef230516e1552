/* The WAL thread of a host, with the workers' part of local snapshots. A batch is written in one
 * run of the lane and synced in the next, so that time passes, and a crash can come, in between. */
#include "sim.h"

static struct storage_snapshot snapshot_of(const struct job *job)
{
    const struct node_apply_output *o = &job->u.output;
    return (struct storage_snapshot){o->u.snapshot.index, o->u.snapshot.term, o->u.snapshot.conf,
                                     o->u.snapshot.members};
}

static struct job *enqueue(struct host *h)
{
    struct job *job = alloc_zero(&h->region.alloc, sizeof *job);
    list_push_back(&h->p->unwritten, &job->link);
    host_wake(h, LANE_WAL);
    return job;
}

void host_persist(struct host *h, const struct node_persist *p)
{
    enqueue(h)->u.persist = *p;
}

/* --- local snapshots -------------------------------------------------------------------------- */

static void step_snapshot_done(struct host *h, struct job *job)
{
    node_apply_snapshot_done(h->p->apply, job->u.output.u.snapshot.index, job->ok);
    node_conf_free(job->u.output.u.snapshot.conf, &h->region.alloc);
    membership_unref(job->u.output.u.snapshot.members);
}

static void purge(struct host *h, struct job *job)
{
    storage_purge_snaps(&h->p->storage, 2);
    catch_up_purge(h);
    storage_drop_received(&h->p->storage, job->u.output.u.snapshot.index);
    h->sim->counts[COUNT_SNAPSHOTS]++;
    h->p->last_snapshot = job->u.output.u.snapshot.index;
    struct job *done = host_post(h, LANE_APPLY, step_snapshot_done);
    done->u = job->u;
    done->ok = true;
}

static void write_snap_file(struct host *h, struct job *job)
{
    const struct storage_snapshot snap = snapshot_of(job);
    int rc = storage_write_snap_file(&h->p->writer, &snap, &h->region.alloc, NULL);
    struct job *next = rc < 0 ? host_post(h, LANE_APPLY, step_snapshot_done) : enqueue(h);
    next->u = job->u;
    next->is_record = true;
}

void host_save_snapshot(struct host *h, const struct node_apply_output *o)
{
    durability_check_own(h, "takes a snapshot at", o->u.snapshot.index);
    host_post(h, LANE_WORKER, write_snap_file)->u.output = *o;
}

/* --- batches ---------------------------------------------------------------------------------- */

static void step_persisted(struct host *h, struct job *job)
{
    (void)node_raft_persisted(h->p->raft, job->u.number);
}

static void finish(struct host *h, struct job *job)
{
    struct storage_writer *writer = &h->p->writer;
    struct node_persist *p = &job->u.persist;
    bool frugal = world_chance(&h->sim->world, 50);
    if (job->is_record) {
        storage_release(writer, job->u.output.u.snapshot.index, frugal);
        host_post(h, LANE_WORKER, purge)->u = job->u;
    } else {
        durability_synced(h, p->entries, p->entry_count);
        if (p->snapshot != NULL) durability_snapshot(h, p->snapshot->meta.index);
        if (p->snapshot != NULL) storage_release(writer, p->snapshot->meta.index, frugal);
        host_post(h, LANE_RAFT, step_persisted)->u.number = p->seq;
        node_persist_deinit(p, &h->region.alloc);
    }
    alloc_free(&h->region.alloc, job, sizeof *job);
}

static void sync_batch(struct host *h)
{
    struct process *p = h->p;
    struct errmsg em = {""};
    if (storage_sync_due(&p->writer)) {
        int rc = storage_sync(&p->writer, &em);
        if (rc == 0 && h->id % 2 == 1)
            rc = wal_zero_ahead(p->writer.wal, h->id == 3, &em); /* all ways */
        if (rc < 0) {
            host_fail(h, "sync the WAL", rc, &em);
            return;
        }
        p->synced_commit = p->written_commit;
        if (p->written > h->synced) h->synced = p->written;
        world_note(&h->sim->world, "synced", h->id, wal_last_index(p->writer.wal), 0);
    }
    while (!list_empty(&p->unsynced))
        finish(h, (struct job *)list_pop_front(&p->unsynced));
}

/* Only such a write can be torn. */
static bool spans_sectors(const struct node_persist *p)
{
    return p->entry_count > 0 && rcbuf_bytes(p->entries[0].data).len > SIMDISK_SECTOR_BYTES;
}

/* Returns after how many entries the process is to be killed in this write, or 0. */
static size_t tear_after(struct host *h, const struct node_persist *p)
{
    struct sim *s = h->sim;
    if (p->entry_count == 0 || p->snapshot != NULL) return 0;
    const bool planned = (s->plan.faults & 1U << FAULT_CRASH_IN_IO) != 0 && !s->healing;
    if (!planned || p->entry_count == 1 || !world_chance(&s->world, 2)) return missed_tear(h, p);
    return 1 + world_below(&s->world, p->entry_count);
}

/* A large batch takes several calls, and its hard state comes last. Returns true after a kill. */
static bool tears(struct host *h, const struct node_persist *p)
{
    const size_t count = tear_after(h, p);
    if (count == 0) return false;
    world_note(&h->sim->world, "tears a write", h->id, p->entries[count - 1].index, 0);
    h->sim->counts[COUNT_TORN_BATCHES]++;
    if (wal_save(h->p->writer.wal, NULL, p->entries, count, NULL) == 0)
        (void)wal_sync(h->p->writer.wal, NULL);
    h->dying = true;
    return true;
}

static void write_batch(struct host *h)
{
    struct process *p = h->p;
    struct errmsg em = {""};
    while (!list_empty(&p->unwritten)) {
        struct job *job = (struct job *)p->unwritten.next;
        const struct storage_snapshot snap = snapshot_of(job);
        if (!job->is_record && tears(h, &job->u.persist)) return;
        int rc = job->is_record ? storage_write_snap_record(&p->writer, &snap, &em)
                                : storage_write(&p->writer, &job->u.persist, &em);
        if (rc == E_AGAIN) return;
        if (rc < 0) {
            host_fail(h, "write the WAL", rc, &em);
            return;
        }
        if (!job->is_record && spans_sectors(&job->u.persist)) host_crash_soon(h, 4, 2);
        if (!job->is_record && job->u.persist.hard_state.commit > p->written_commit)
            p->written_commit = job->u.persist.hard_state.commit;
        if (wal_last_index(p->writer.wal) > p->written) p->written = wal_last_index(p->writer.wal);
        list_push_back(&p->unsynced, list_pop_front(&p->unwritten));
    }
}

static int64_t sync_us(const struct host *h)
{
    size_t bytes = 0;
    for (const struct list *at = h->p->unsynced.next; at != &h->p->unsynced; at = at->next) {
        const struct job *job = (const struct job *)at;
        for (size_t i = 0; !job->is_record && i < job->u.persist.entry_count; i++)
            bytes += rcbuf_bytes(job->u.persist.entries[i].data).len;
    }
    return h->wal_sync_us + (int64_t)bytes * h->wal_byte_ns / 1000;
}

void host_wal_flush(struct host *h)
{
    struct process *p = h->p;
    struct world *w = &h->sim->world;
    host_disk_leave(h, &p->wal_calls);
    if (!list_empty(&p->unsynced)) sync_batch(h);
    if (!h->dying && !h->wal_full) write_batch(h);
    bool stalled = !list_empty(&p->unwritten);
    /* The server reports a stall after a delay; any delay is tried here. */
    if (stalled != p->stalled && (!stalled || world_chance(w, 30))) {
        p->stalled = stalled;
        h->sim->counts[COUNT_FULL_WALS] += stalled;
        host_space_changed(h);
    }
    if (!list_empty(&p->unsynced)) host_disk_enter(h, &p->wal_calls);
    if (h->wal_sync_us != 0 && !list_empty(&p->unsynced) && storage_sync_due(&p->writer))
        host_wake_in(h, LANE_WAL, sync_us(h));
    if (!list_empty(&p->unsynced))
        host_wake(h, LANE_WAL);
    else if (stalled)
        host_retry(h, LANE_WAL);
}

/* --- reading back ----------------------------------------------------------------------------- */

static void step_loaded(struct host *h, struct job *job)
{
    (void)node_raft_loaded(h->p->raft, &job->u.load.request, job->u.load.rc, job->u.load.entries,
                           job->u.load.count);
}

static void read_entries(struct host *h, struct job *job)
{
    const struct raft_load *load = &job->u.load.request;
    struct job *done = host_post(h, LANE_RAFT, step_loaded);
    /* As if the first entry filled a message. */
    size_t bytes_max = world_chance(&h->sim->world, 50) ? 1 : load->bytes_max;
    struct wal_place place = wal_places_find(&h->p->places, load->lo);
    done->u.load.request = *load;
    done->u.load.entries = NULL;
    done->u.load.count = 0;
    done->u.load.rc = wal_read_entries(&h->p->wal_opts, h->dir.wal, load->lo, load->hi, bytes_max,
                                       &place, &done->u.load.entries, &done->u.load.count, NULL);
    wal_places_add(&h->p->places, place);
    h->sim->counts[COUNT_READ_BACKS] += done->u.load.rc == 0;
}

void host_read_back(struct host *h, const struct raft_load *load)
{
    host_post(h, LANE_WORKER, read_entries)->u.load.request = *load;
}
