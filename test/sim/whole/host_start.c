/* Starting a member: the plan's settings, passed through the steps of storage/start.h. */
#include <stdio.h>

#include "sim.h"

enum { SEGMENT_BYTES = 8 * 1024, CLUSTER_ID = 1 };

static void no_lock(void *arg)
{
}

const struct rwlock host_lock = {no_lock, no_lock, no_lock, no_lock, NULL};

static int write_snap(void *arg, const struct snap_content *content, struct errmsg *em)
{
    struct host *h = arg;
    const struct snap_opts o = storage_snap_opts(&h->p->storage);
    return snap_write(&o, h->dir.snap, content, em);
}

static uint64_t read_clock(void *arg)
{
    return (uint64_t)host_now_ns(arg);
}

static void on_entry(void *arg, const struct node_apply_seen *seen)
{
    struct host *h = arg;
    const struct plan *plan = &h->sim->plan;
    if (seen->took_ns > plan->election_ticks * plan->tick_us * 1000)
        h->sim->counts[COUNT_LONG_TXNS] += strcmp(apply_kind_name((size_t)seen->kind), "txn") == 0;
    h->sim->counts[COUNT_UNSYNCED_APPLIES] += host_index(h) > h->synced;
    audit_entry(h);
}

static void on_pruned(void *arg, int64_t longest_ns)
{
}

static void process_new(struct host *h)
{
    struct world *w = &h->sim->world;
    struct process *p = alloc_zero(&h->region.alloc, sizeof *p);
    for (size_t i = 0; i < LANE_COUNT; i++)
        list_init(&p->lanes[i].jobs);
    list_init(&p->unwritten);
    list_init(&p->unsynced);
    p->wal_opts = (struct wal_opts){.disk = simdisk_face(h->disk),
                                    .alloc = &h->region.alloc,
                                    .log = w->tracing ? &w->log : NULL,
                                    .segment_bytes = SEGMENT_BYTES};
    p->storage = (struct storage){&h->dir, &p->wal_opts};
    p->writer = (struct storage_writer){.write_snap = write_snap, .arg = h};
    p->clock = (struct clock){.mono_ns = read_clock, .arg = h};
    p->observer = (struct node_apply_observer){
        .clock = &p->clock, .seen = on_entry, .pruned = on_pruned, .arg = h};
    p->learners_max = world_below(w, 4) + h->sim->plan.rejoins;
    node_ids_init(&p->ids, h->id, (uint64_t)w->now_us / WORLD_MS);
    h->p = p;
}

static int create_store(struct host *h)
{
    char temp[STORAGE_PATH_BYTES_MAX];
    if (simdisk_exists(h->disk, h->dir.db)) return 0;
    (void)snprintf(temp, sizeof temp, "%s.tmp.new", h->dir.db);
    int rc = store_create(h, temp, NULL);
    return rc < 0 ? rc : store_place(h, temp);
}

struct opener {
    struct host *host;
    struct storage_state state;
};

static int open_store(void *arg, bool create, int (*walked)(void *walked_arg), void *walked_arg,
                      struct errmsg *em)
{
    struct opener *o = arg;
    struct host *h = o->host;
    int rc = create ? create_store(h) : 0;
    if (rc == 0) rc = store_load(h, h->dir.db, &h->p->tables, em);
    if (rc < 0) return rc;
    o->state = h->p->tables->state;
    h->p->mvcc = h->p->tables->mvcc;
    return 0;
}

static int open_stand_in(void *arg, struct errmsg *em)
{
    struct opener *o = arg;
    struct host *h = o->host;
    char path[STORAGE_PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s.tmp.empty", h->dir.db);
    int rc = store_create(h, path, NULL);
    if (rc == 0) rc = store_load(h, path, &h->p->tables, em);
    if (rc < 0) return rc;
    o->state = h->p->tables->state;
    h->p->mvcc = h->p->tables->mvcc;
    return 0;
}

static int open_files(struct host *h, struct storage_start *st, struct errmsg *em)
{
    struct opener opener = {.host = h};
    struct storage_open_opts o = {.member_id = h->id,
                                  .cluster_id = CLUSTER_ID,
                                  .open_store = open_store,
                                  .open_stand_in = open_stand_in,
                                  .arg = &opener,
                                  .state = &opener.state};
    int rc = wal_exists(&h->p->wal_opts, h->dir.wal, &o.wal_exists, em);
    if (rc == 0 && o.wal_exists) rc = host_finish_install(h, em);
    if (rc == 0) rc = storage_open(st, &o, em);
    if (rc == 0) h->p->tables->state = opener.state;
    damage_started(h, st);
    return rc;
}

static int new_raft(struct host *h, const struct storage_start *st, struct errmsg *em)
{
    const struct plan *plan = &h->sim->plan;
    struct process *p = h->p;
    struct member first[SIM_MEMBERS_MAX];
    struct bytes urls[SIM_MEMBERS_MAX];
    for (size_t i = 0; i < plan->founders; i++) {
        urls[i] = sim_peer_url(i + 1);
        first[i] = (struct member){.id = i + 1, .peer_urls = &urls[i], .peer_url_count = 1};
        if (plan->rejoins) first[i].name = bytes_str("m");
    }
    const struct storage_raft_opts o = {.node = {.id = h->id,
                                                 .election_ticks = plan->election_ticks,
                                                 .tick_ns = plan->tick_us * 1000,
                                                 .pre_vote = plan->pre_vote,
                                                 .floor_by_size = plan->transfer_bytes != 0,
                                                 .seed = prng_next(&h->sim->world.prng),
                                                 .ids = &p->ids,
                                                 .status = &p->status,
                                                 .alloc = &h->region.alloc,
                                                 .log = p->wal_opts.log},
                                        .first = first,
                                        .first_count = h->joins ? 0 : plan->founders};
    return storage_new_raft(st, &p->tables->state, &o, &p->raft, em);
}

static int new_apply(struct host *h, const struct storage_start *st, struct errmsg *em)
{
    const struct plan *plan = &h->sim->plan;
    struct process *p = h->p;
    static const struct bytes client_url = {(const uint8_t *)"http://c:2", 10};
    const struct auth_live_opts live = {.alloc = &h->region.alloc, .lock = &host_lock};
    int rc = auth_live_new(&live, &p->auth);
    const struct node_apply_opts o = {.apply = {.member_id = h->id,
                                                .mvcc = p->mvcc,
                                                .leases = p->tables->leases,
                                                .learners_max = p->learners_max,
                                                .auth_live = p->auth,
                                                .alloc = &h->region.alloc},
                                      .tick_ns = plan->tick_us * 1000,
                                      .election_ticks = plan->election_ticks,
                                      .commit_interval_ns = plan->commit_interval_us * 500,
                                      .rare_commit_interval_ns = plan->commit_interval_us * 1000,
                                      .run_bytes_max = plan->run_bytes_max,
                                      .expired_per_scan = plan->expired_per_scan,
                                      .snapshot_count = plan->snapshot_count,
                                      .catchup_entries = plan->catchup_entries,
                                      .name = bytes_str("m"),
                                      .client_urls = &client_url,
                                      .client_url_count = 1,
                                      .ids = &p->ids,
                                      .status = &p->status,
                                      .observer = &p->observer};
    return rc < 0 ? rc : storage_new_apply(st, &p->tables->state, &o, &p->apply, em);
}

static void come_up(struct host *h, const struct storage_start *st)
{
    struct sim *s = h->sim;
    const struct node_peers peers = host_peers(h);
    node_peers_start(&peers, h->p->tables->state.members);
    world_note(&s->world, "starts", h->id, host_index(h), wal_last_index(st->wal));
    s->counts[COUNT_TORN_WALS] += st->survey.repaired;
    s->counts[COUNT_STRAY_SEGMENTS] += st->survey.stray_segments > 0;
    s->counts[COUNT_RESUMED_COMPACTIONS] += mvcc_compact_pending(h->p->mvcc);
    bool durable = h->lost_power || !wal_sync_due(st->wal);
    if (durable && wal_last_index(st->wal) > h->synced) h->synced = wal_last_index(st->wal);
    if (durable) durability_synced(h, st->contents.entries, st->contents.entry_count);
    if (durable) durability_snapshot(h, st->snapshot.index);
    h->p->written_commit = h->p->synced_commit = atomic_load(&h->p->status.commit);
    if (storage_is_fresh(st, &h->p->tables->state)) h->p->synced_commit = 0;
    h->p->log_from = wal_last_index(st->wal);
    node_raft_store_bytes(h->p->raft, s->plan.transfer_bytes);
    if (!st->awaits_repair) damage_repaired(h);
    if (!st->awaits_repair) audit_all(h);
    if (world_chance(&s->world, 50)) node_raft_advance(h->p->raft, s->plan.election_ticks - 2);
    stray_copy(h);
    host_maintenance_start(h);
    host_begin_ticks(h);
    host_wake(h, LANE_RAFT);
    host_wake(h, LANE_APPLY);
}

void host_start(struct host *h)
{
    struct errmsg em = {""};
    if (h->p != NULL || h->retired || h->stays_down) return;
    if (!h->used) {
        h->used = true;
        h->disk = simdisk_new();
        h->sim->counts[COUNT_JOINS] += h->joins;
        (void)datadir_init(&h->dir, "d", NULL);
    }
    if (h->sim->plan.rejoins && rejoin_holds_back(h)) return;
    stray_return(h);
    host_crash_soon(h, 20, 24);
    process_new(h);
    struct storage_start st = {.storage = h->p->storage};
    int rc = open_files(h, &st, &em);
    h->p->writer.wal = st.wal;
    if (rc == 0) rc = new_raft(h, &st, &em);
    if (rc == 0) rc = host_open_marks(h, &em);
    if (rc == 0) rc = new_apply(h, &st, &em);
    if (rc == 0) rc = host_start_watches(h);
    if (rc == 0) come_up(h, &st);
    storage_start_deinit(&st);
    if (rc == 0) return;
    if (!rejoin_takes_over(h, &st, rc)) host_fail(h, "start", rc, &em);
    host_crash(h, world_chance(&h->sim->world, 50));
}
