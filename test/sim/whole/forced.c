/* Forced starts beside watchers (forced.h). */
#include "forced.h"

#include <inttypes.h>
#include <stdio.h>

#include "sim.h"
#include "storage/force.h"
#include "storage/raise.h"

enum { POLLS_PER_START = 15, SEGMENT_BYTES = 8 * 1024, MARGIN = 1000000, OPERATIONS_MAX = 24 };

struct survivor {
    struct host host; /* has only a disk and memory */
    struct wal_opts wal;
    struct storage_start files;
    struct tables *tables;
    struct storage_state state;
    struct errmsg em;
    uint64_t commits_left; /* before the store fails with `fault`; 0: it does not */
    int fault;
    bool lacked_space;
    raft_index held; /* the last committed entry that a forced start keeps */
    bool holds_more; /* it also keeps some that were never committed */
};

static void violate(struct survivor *v, const char *what)
{
    world_fail(&v->host.sim->world, "force: member %" PRIu64 " %s", v->host.id, what);
}

/* --- starts ----------------------------------------------------------------------------------- */

static int fail_commit(void *arg, enum backend_memory_op op)
{
    struct survivor *v = arg;
    if (op != BACKEND_MEMORY_COMMIT || v->commits_left == 0 || --v->commits_left > 0) return 0;
    v->lacked_space |= v->fault == E_NOSPACE;
    return v->fault;
}

static int open_store(void *arg, bool create, int (*walked)(void *walked_arg), void *walked_arg,
                      struct errmsg *em)
{
    struct survivor *v = arg;
    const int rc = store_load(&v->host, v->host.dir.db, &v->tables, em);
    if (rc == 0) v->state = v->tables->state;
    return rc;
}

static void close_files(struct survivor *v)
{
    wal_abandon(v->files.wal);
    region_reset(&v->host.region);
    v->wal = (struct wal_opts){.disk = simdisk_face(v->host.disk),
                               .alloc = &v->host.region.alloc,
                               .segment_bytes = SEGMENT_BYTES};
    v->files = (struct storage_start){.storage = {&v->host.dir, &v->wal}};
}

static int open_files(struct survivor *v)
{
    const struct storage_open_opts o = {
        .wal_exists = true, .open_store = open_store, .arg = v, .state = &v->state};
    close_files(v);
    return storage_open(&v->files, &o, &v->em);
}

static struct storage_applier_opts store_of(struct survivor *v)
{
    return (struct storage_applier_opts){.alloc = &v->host.region.alloc,
                                         .backend = &v->tables->backend,
                                         .mvcc = v->tables->mvcc,
                                         .leases = v->tables->leases,
                                         .state = &v->state,
                                         .member_id = v->host.id};
}

static int64_t choose(void *arg, int64_t highest)
{
    return highest + MARGIN;
}

static void set_fault(struct survivor *v)
{
    struct world *w = &v->host.sim->world;
    v->fault = world_chance(w, 80) ? E_IO : E_NOSPACE;
    if (world_chance(w, 20)) {
        v->commits_left = 1 + world_below(w, 2);
        backend_memory_set_fault(v->tables->store, fail_commit, v);
        return;
    }
    const unsigned grows = 1U << SIMDISK_WRITE | 1U << SIMDISK_ALLOCATE;
    const bool full = v->fault == E_NOSPACE;
    const size_t nth = 1 + world_below(w, full ? 2 : OPERATIONS_MAX);
    simdisk_set_fault(v->host.disk,
                      (struct simdisk_fault){nth, v->fault, !full, .kinds = full ? grows : 0});
}

static void end_fault(struct survivor *v)
{
    v->lacked_space |= v->fault == E_NOSPACE && simdisk_fault_count(v->host.disk) > 0;
    v->commits_left = 0;
    v->fault = 0;
    backend_memory_set_fault(v->tables->store, NULL, NULL);
    simdisk_set_fault(v->host.disk, (struct simdisk_fault){0});
}

static struct simdisk *after_power_loss(struct world *w, struct simdisk *disk)
{
    const enum simdisk_loss loss = (enum simdisk_loss)world_below(w, 3);
    return simdisk_crash(disk, simdisk_op_count(disk), loss, prng_next(&w->prng));
}

static void crash(struct survivor *v)
{
    struct simdisk *old = v->host.disk;
    close_files(v);
    v->host.disk = after_power_loss(&v->host.sim->world, old);
    simdisk_free(old);
    v->host.sim->counts[COUNT_INTERRUPTED_FORCED_STARTS]++;
}

/* Takes the server's steps. The files are open after a success. */
static int start(struct survivor *v, bool forced, bool with_fault)
{
    struct storage_raise left = {0, 0};
    int rc = open_files(v);
    if (rc < 0) return rc;
    const struct storage_force_opts o = {
        .forced = forced, .revision = mvcc_revision(v->tables->mvcc), .choose = choose};
    const struct storage_applier_opts store = store_of(v);
    if (with_fault) set_fault(v);
    rc = storage_force(&v->files, &v->state, &o, &v->em);
    if (rc >= 0) rc = storage_raise(&v->files, &store, &v->em);
    end_fault(v);
    v->host.sim->counts[COUNT_CONTINUED_FORCED_STARTS] += rc > 0 && !forced;
    if (rc > 0) rc = open_files(v);
    if (rc == 0) rc = storage_raise_read(&v->files.storage, &left, &v->em);
    if (left.index != 0) violate(v, "serves before it has finished a forced start");
    return rc;
}

/* A start without the flag does nothing if the first one has ended too early. */
static int force(struct survivor *v)
{
    struct world *w = &v->host.sim->world;
    int rc = start(v, true, world_chance(w, 80));
    for (bool with_fault = true; rc == E_IO || rc == E_NOSPACE; with_fault = false) {
        crash(v);
        rc = start(v, world_chance(w, 30), with_fault && world_chance(w, 50));
        if (!with_fault) break;
    }
    return rc < 0 ? rc : start(v, true, false);
}

/* A sole voter commits all that it has. */
static int apply_the_rest(struct survivor *v)
{
    const struct storage_applier_opts store = store_of(v);
    const struct wal_contents *c = &v->files.contents;
    struct storage_applier a;
    int rc = storage_applier_open(&a, &store, &v->em);
    for (size_t i = 0; rc == 0 && i < c->entry_count; i++) {
        const struct raft_entry *e = &c->entries[i];
        const struct apply_entry next = {e->index, e->term, (int32_t)e->type, rcbuf_bytes(e->data)};
        if (e->index > v->state.consistent_index) rc = storage_applier_step(&a, &next, &v->em);
    }
    if (rc == 0) rc = storage_applier_commit(&a, &v->em);
    storage_applier_close(&a);
    return rc;
}

/* --- checks ----------------------------------------------------------------------------------- */

static void note_what_it_holds(struct survivor *v)
{
    const struct sim *s = v->host.sim;
    const struct wal_contents *c = &v->files.contents;
    v->held = v->state.consistent_index;
    for (size_t i = 0; i < c->entry_count; i++) {
        const struct raft_entry *e = &c->entries[i];
        if (e->index <= v->held) continue;
        v->holds_more = true;
        if (e->type != RAFT_ENTRY_NORMAL && e->index > c->hard_state.commit) return;
        if (e->index > s->ref.index || s->check.slots[e->index].committed != e->term) return;
        v->holds_more = false;
        v->held = e->index;
    }
}

static void check_keys(struct survivor *v)
{
    const struct ref *r = &v->host.sim->ref;
    struct mvcc_view view;
    if (v->holds_more || mvcc_view_open(v->tables->mvcc, 0, &view) < 0) return;
    for (size_t i = 0; i < r->key_count; i++) {
        const struct ref_change *c = ref_get(r, &r->keys[i], r->states[v->held].revision);
        struct mvcc_row row;
        struct bytes kv = BYTES_EMPTY;
        int rc = mvcc_view_get(&view, bytes_of(r->keys[i].name, r->keys[i].len), &row);
        if (rc == 0) rc = mvcc_view_kv(&view, &row, &kv, NULL);
        if (c == NULL ? rc != E_NOTFOUND : !ref_change_is(c, kv)) violate(v, "has the wrong keys");
    }
    mvcc_view_close(&view);
}

static bool is_writable(void *arg, struct watch_stream *stream)
{
    return true;
}

static int on_events(void *arg, struct watch_watcher *w, const struct watch_out *out)
{
    return 0;
}

static int on_overtaken(void *canceled, struct watch_watcher *w, int64_t compacted)
{
    *(bool *)canceled = true;
    return 0;
}

static bool is_canceled(struct survivor *v, const struct client_watch *cw)
{
    bool canceled = false;
    const struct watch_opts o = {.mvcc = v->tables->mvcc,
                                 .alloc = &v->host.region.alloc,
                                 .sink = {&canceled, is_writable, on_events, on_overtaken}};
    struct watch_watcher w = {.key = cw->watcher.key, .end = cw->watcher.end, .start = cw->next};
    struct watch_shard *shard = NULL;
    struct watch_stream stream;
    int64_t current = 0;
    if (watch_shard_new(&o, &shard) < 0) return false;
    watch_stream_open(&stream, shard);
    if (watch_add(&w, &stream, &current) == 0) {
        while (watch_shard_step(shard) > 0) {}
    }
    return canceled;
}

/* The survivor gives the revisions that it lacks to other writes. */
static void check_watchers(struct survivor *v)
{
    struct sim *s = v->host.sim;
    const int64_t shared = s->ref.states[v->held].revision;
    for (const struct client *c = s->clients; c < s->clients + s->client_count; c++) {
        for (const struct client_watch *cw = c->watches; cw < c->watches + CLIENT_WATCHES; cw++) {
            if (!cw->added || cw->next - 1 <= shared || cw->next - 1 > s->ref.now.revision)
                continue;
            s->counts[COUNT_WATCHERS_AHEAD_OF_A_SURVIVOR]++;
            if (!is_canceled(v, cw)) violate(v, "resumes a watch of the abandoned history");
        }
    }
}

static void judge(struct survivor *v)
{
    struct sim *s = v->host.sim;
    const bool raised = mvcc_compacted(v->tables->mvcc) > MARGIN;
    s->counts[raised ? COUNT_RAISED_FORCED_STARTS : COUNT_UNRAISED_FORCED_STARTS]++;
    check_keys(v);
    if (raised && v->files.sendable.floor < v->state.consistent_index)
        violate(v, "would send its entries to a joiner, in place of its raised store");
    if (!raised && v->lacked_space) return;
    check_watchers(v);
    if (!raised && s->ref.states[v->held].revision < s->ref.now.revision)
        violate(v, "gives the revisions of committed writes to others");
}

/* --- the moment ------------------------------------------------------------------------------- */

/* The copy gets a store of its own. A member that is still empty has nothing to force. */
static bool take_copy(struct survivor *v)
{
    struct backend_memory *store = NULL;
    char temp[STORAGE_PATH_BYTES_MAX];
    bool has_wal = false;
    bool installs = true;
    close_files(v);
    (void)snprintf(temp, sizeof temp, "%s.tmp.copy", v->host.dir.db);
    if (wal_exists(&v->wal, v->host.dir.wal, &has_wal, NULL) < 0 || !has_wal ||
        storage_has_received(&v->files.storage, &installs) < 0 || installs ||
        store_find(&v->host, v->host.dir.db, &store) < 0)
        return false;
    return store_create(&v->host, temp, store) == 0 && store_place(&v->host, temp) == 0 &&
           open_files(v) == 0 && !storage_is_fresh(&v->files, &v->state);
}

static void force_a_copy(const struct host *h)
{
    struct sim *s = h->sim;
    struct survivor v = {.host = {.sim = s, .id = h->id, .dir = h->dir}};
    v.host.disk = after_power_loss(&s->world, h->disk);
    region_init(&v.host.region);
    if (take_copy(&v)) {
        note_what_it_holds(&v);
        int rc = force(&v);
        if (rc == 0) rc = apply_the_rest(&v);
        if (rc == 0) judge(&v);
        if (rc < 0 && rc != E_CONFIG) violate(&v, v.em.text); /* E_CONFIG: it is not a voter */
    }
    close_files(&v);
    simdisk_free(v.host.disk);
}

/* The draws come from a generator of their own, so that the rest of the run keeps its course. */
void forced_poll(struct sim *s)
{
    struct world *w = &s->world;
    const struct plan *plan = &s->plan;
    if (plan->watchers == 0 || plan->rejoins || plan->damages || plan->lasting != NULL) return;
    const struct prng of_run = w->prng;
    prng_init(&w->prng, world_mix(w->seed, (uint64_t)w->now_us));
    const struct host *h = &s->hosts[1 + world_below(w, plan->founders + 1)];
    if (h->used && !h->retired && world_below(w, POLLS_PER_START) == 0) force_a_copy(h);
    w->prng = of_run;
}
