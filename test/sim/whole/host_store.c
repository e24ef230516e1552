/* The store of a host: its file, commits, compaction and defragmentation. */
#include <stdio.h>

#include "base/assert.h"
#include "node/node_repair.h"
#include "overload.h"
#include "sim.h"

enum { COMPACT_LIST_ROWS = 16 };

/* --- stores and their files ------------------------------------------------------------------- */

typedef int (*row_fn)(void *arg, enum table t, struct bytes key, struct bytes value,
                      struct errmsg *em);

static int each_row(struct backend_memory *store, row_fn fn, void *arg, struct errmsg *em)
{
    const struct backend b = backend_memory_face(store);
    struct backend_read *read = NULL;
    int rc = b.read_begin(b.arg, &read, em);
    ASSERT(rc == 0);
    for (enum table t = 0; t < TABLE_COUNT && rc == 0; t++) {
        struct backend_cursor *c = NULL;
        struct bytes key;
        struct bytes value;
        (void)b.cursor_open(read, t, &c);
        int at = b.seek(c, BYTES_EMPTY, &key, &value);
        for (; at == 0 && rc == 0; at = b.next(c, &key, &value))
            rc = fn(arg, t, key, value, em);
        b.cursor_close(c);
    }
    b.read_end(read);
    return rc;
}

struct copy {
    struct backend to;
    struct backend_tx *tx;
};

static int copy_row(void *arg, enum table t, struct bytes key, struct bytes value,
                    struct errmsg *em)
{
    const struct copy *c = arg;
    return c->to.put(c->tx, t, key, value, em);
}

uint64_t store_new(struct sim *s, struct backend_memory *copy_of)
{
    const struct alloc *alloc = &s->region.alloc;
    size_t bytes = s->store_count * sizeof *s->stores;
    s->stores = alloc->resize(alloc->arg, s->stores, bytes, bytes + sizeof *s->stores);
    s->stores[s->store_count] = backend_memory_new(alloc);
    struct copy c = {.to = backend_memory_face(s->stores[s->store_count])};
    int rc = c.to.begin(c.to.arg, &c.tx, NULL);
    if (rc == 0 && copy_of != NULL) rc = each_row(copy_of, copy_row, &c, NULL);
    if (rc == 0) rc = c.to.commit(c.tx, NULL);
    ASSERT(rc == 0);
    return s->store_count++;
}

int store_create(struct host *h, const char *path, struct backend_memory *copy_of)
{
    const struct disk *d = simdisk_face(h->disk);
    struct disk_file *file = NULL;
    uint64_t number = store_new(h->sim, copy_of);
    int rc = d->open(d->arg, path, DISK_WRITE | DISK_CREATE | DISK_TRUNCATE, 0600, &file);
    if (rc < 0) return rc;
    rc = d->write(d->arg, file, 0, bytes_of(&number, sizeof number));
    if (rc == 0) rc = d->datasync(d->arg, file);
    d->close(d->arg, file);
    return rc;
}

int store_find(struct host *h, const char *path, struct backend_memory **out)
{
    const struct disk *d = simdisk_face(h->disk);
    struct disk_file *file = NULL;
    uint64_t number = 0;
    size_t got = 0;
    int rc = d->open(d->arg, path, DISK_READ, 0, &file);
    if (rc < 0) return rc;
    rc = d->read(d->arg, file, 0, &number, sizeof number, &got);
    d->close(d->arg, file);
    if (rc < 0 || got < sizeof number) return rc < 0 ? rc : E_CORRUPT;
    *out = h->sim->stores[number];
    return 0;
}

int store_place(struct host *h, const char *from)
{
    const struct disk *d = simdisk_face(h->disk);
    int rc = d->rename(d->arg, from, h->dir.db);
    return rc < 0 ? rc : d->sync_dir(d->arg, h->dir.snap);
}

static int load_row(void *arg, enum table t, struct bytes key, struct bytes value,
                    struct errmsg *em)
{
    return storage_load_row(arg, t, key, value, em);
}

int store_load(struct host *h, const char *path, struct tables **out, struct errmsg *em)
{
    const struct plan *plan = &h->sim->plan;
    struct tables *t = alloc_zero(&h->region.alloc, sizeof *t);
    struct storage_load load;
    int rc = store_find(h, path, &t->store);
    if (rc < 0) return rc;
    if (damage_is_in(h, t->store)) return E_CORRUPT;
    t->backend = backend_memory_face(t->store);
    uint64_t tick_ms = (uint64_t)plan->tick_us / WORLD_MS;
    const struct storage_load_opts o = {
        .mvcc = {.alloc = &h->region.alloc,
                 .index_lock = &host_lock,
                 .backend = &t->backend,
                 .run_bytes_max = plan->run_bytes_max,
                 .portion_rows = plan->portion_rows},
        .leases = {.checkpoint_interval_ns = plan->checkpoint_us * 1000},
        .heartbeat_ms = tick_ms,
        .election_ms = tick_ms * plan->election_ticks};
    rc = storage_load_begin(&load, &o, &t->state);
    if (rc == 0) rc = each_row(t->store, load_row, &load, em);
    if (rc == 0) rc = storage_load_end(&load, em);
    storage_load_deinit(&load);
    t->mvcc = load.mvcc;
    t->leases = load.leases;
    *out = t;
    return rc;
}

uint64_t store_bytes(const struct host *h)
{
    if (h->file_bytes > 0) return (uint64_t)h->p->history.in_use_bytes;
    if (h->bloated && h->sim->plan.reserve_bytes > 0) return overload_store_bytes(h->sim);
    return h->over_quota ? APPLY_QUOTA_BYTES_DEFAULT : 4096;
}

/* --- commits ---------------------------------------------------------------------------------- */

static void step_committed(struct host *h, struct job *job)
{
    const struct node_apply_output *o = &job->u.output;
    node_apply_committed(h->p->apply, o->u.commit.run, o->u.commit.portion, store_bytes(h));
}

static void step_commit_failed(struct host *h, struct job *job)
{
    node_apply_commit_failed(h->p->apply, job->u.output.u.commit.run, "a row is damaged");
}

static int write_output(const struct node_apply_output *o, const struct backend *b,
                        struct backend_tx *tx, struct errmsg *em)
{
    if (o->kind == NODE_APPLY_STORAGE_VERSION) {
        char text[ETCD_VERSION_TEXT_BYTES];
        etcd_version_text(o->u.version, text);
        return b->put(tx, TABLE_META, bytes_str("storageVersion"), bytes_str(text), em);
    }
    int rc = o->u.commit.run != NULL ? mvcc_run_write(o->u.commit.run, b, tx, em) : 0;
    if (rc < 0 || o->u.commit.portion == NULL) return rc;
    return mvcc_portion_write(o->u.commit.portion, b, tx, em);
}

static void commit(struct host *h, struct job *job);

/* The job returns to the front of its lane. */
static void commit_later(struct host *h, const struct job *job)
{
    host_retry(h, LANE_STORE);
    struct job *again = host_post(h, LANE_STORE, commit);
    again->u = job->u;
    again->ok = true;
    list_remove(&again->link);
    list_push_front(&h->p->lanes[LANE_STORE].jobs, &again->link);
    if (job->ok) return;
    h->sim->counts[COUNT_FULL_STORES]++;
    h->p->store_stalled = true;
    host_space_changed(h);
}

static void commit(struct host *h, struct job *job)
{
    const struct backend *b = &h->p->tables->backend;
    struct backend_tx *tx = NULL;
    struct errmsg em = {""};
    if (job->u.output.kind == NODE_APPLY_COMMIT && damage_is_met(h, 15)) {
        h->p->store_stalled = false;
        host_post(h, LANE_APPLY, step_commit_failed)->u = job->u;
        return;
    }
    int rc = b->begin(b->arg, &tx, &em);
    if (rc == 0) rc = write_output(&job->u.output, b, tx, &em);
    if (rc == 0 && h->store_full) {
        b->abort(tx);
        commit_later(h, job);
        return;
    }
    h->p->store_stalled = false;
    if (rc == 0) rc = b->commit(tx, &em);
    if (rc < 0) host_fail(h, "commit the store", rc, &em);
    if (job->u.output.kind != NODE_APPLY_COMMIT) return;
    history_measure(h, h->p->tables->store, false);
    host_post(h, LANE_APPLY, step_committed)->u = job->u;
    if (h->p->defragmenting && job->u.output.u.commit.portion != NULL &&
        !apply_quota_is_half_used(node_apply_core(h->p->apply)))
        world_fail(&h->sim->world, "defragmentation: a compaction removes rows during the copy");
    if (h->p->defragmenting) host_crash_soon(h, 30, 0);
    if (job->u.output.u.commit.portion != NULL) host_crash_soon(h, 3, 0);
}

void host_commit(struct host *h, const struct node_apply_output *o)
{
    if (o->kind == NODE_APPLY_COMMIT && o->u.commit.run != NULL)
        durability_check_own(h, "commits the store at", mvcc_run_index(o->u.commit.run));
    host_post(h, LANE_STORE, commit)->u.output = *o;
}

/* --- compaction ------------------------------------------------------------------------------- */

static void step_portion(struct host *h, struct job *job)
{
    node_apply_portion(h->p->apply, job->u.object);
}

static void step_compact_failed(struct host *h, struct job *job)
{
    node_apply_compact_failed(h->p->apply);
}

static void list_portion(struct host *h, struct job *job)
{
    struct mvcc_portion *portion = NULL;
    struct errmsg em = {""};
    if (damage_is_met(h, 50)) {
        (void)host_post(h, LANE_APPLY, step_compact_failed);
        return;
    }
    int rc = mvcc_compact_list(job->u.object, COMPACT_LIST_ROWS, &portion, &em);
    if (rc < 0)
        host_fail(h, "compact", rc, &em);
    else if (portion == NULL)
        host_compact(h, job->u.object);
    else
        host_post(h, LANE_APPLY, step_portion)->u.object = portion;
}

void host_compact(struct host *h, struct mvcc_compact *job)
{
    h->p->history.growth.running = mvcc_compact_rev(job);
    host_post(h, LANE_WORKER, list_portion)->u.object = job;
}

/* --- defragmentation -------------------------------------------------------------------------- */

static void step_defragmented(struct host *h, struct job *job)
{
    h->p->defragment_canceled = false;
    if (job->ok) apply_set_store_bytes(node_apply_core(h->p->apply), store_bytes(h));
    node_apply_defragmented(h->p->apply, job->ok ? 0 : E_CANCELED);
}

/* Open read transactions go on with the old store, as they do with the old file. */
static void swap_store(struct host *h, struct job *job)
{
    struct tables *t = h->p->tables;
    struct job *done = host_post(h, LANE_APPLY, step_defragmented);
    char temp[STORAGE_PATH_BYTES_MAX];
    (void)snprintf(temp, sizeof temp, "%s.tmp.defrag", h->dir.db);
    h->p->defragmenting = false;
    h->sim->counts[h->p->defragment_gives_way ? COUNT_YIELDED_DEFRAGMENTATIONS
                                              : COUNT_CANCELED_DEFRAGMENTATIONS] +=
        h->p->defragment_canceled;
    if (damage_is_met(h, 100)) return;
    if (h->p->defragment_canceled || h->store_full || store_create(h, temp, t->store) < 0) return;
    int rc = store_place(h, temp);
    if (rc == 0) rc = store_find(h, h->dir.db, &t->store);
    if (rc < 0) host_fail(h, "defragment", rc, NULL);
    t->backend = backend_memory_face(t->store);
    done->ok = true;
    history_measure(h, t->store, true);
    h->bloated = h->bloated && h->over_quota;
    h->sim->counts[COUNT_DEFRAGMENTATIONS]++;
}

/* The copy takes several turns of a worker, while commits continue. */
static void copy_store(struct host *h, struct job *job)
{
    bool done = h->p->defragment_canceled || world_chance(&h->sim->world, 15);
    (void)host_post(h, done ? LANE_STORE : LANE_WORKER, done ? swap_store : copy_store);
}

static void begin_copy(struct host *h, struct job *job)
{
    if (h->p->defragmenting) world_fail(&h->sim->world, "defragmentation: a second one begins");
    h->p->defragmenting = true;
    copy_store(h, job);
}

void host_defragment(struct host *h)
{
    (void)host_post(h, LANE_STORE, begin_copy);
}

static void defragmented(struct host *h, const struct node_reply *reply)
{
    host_wait_free(h, reply->waiter, sizeof(struct host_wait));
}

static void step_defragment(struct host *h, struct job *job)
{
    struct host_wait *wait = host_wait_new(h, sizeof *wait, defragmented);
    node_apply_defragment(h->p->apply, &wait->waiter);
}

void host_request_defragment(struct host *h)
{
    (void)host_post(h, LANE_APPLY, step_defragment);
}
