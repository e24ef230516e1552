/* A host's lanes, its ticks and its end. */
#include <inttypes.h>
#include <stdlib.h>

#include "mvcc/replace.h"
#include "node/node_health.h"
#include "sim.h"

int64_t host_now_ns(const struct host *h)
{
    /* Each machine's monotonic clock has its own origin. */
    return (h->sim->world.now_us + (int64_t)h->id * 100 * WORLD_S) * 1000;
}

/* --- lanes ------------------------------------------------------------------------------------ */

static void (*const flushes[LANE_COUNT])(struct host *h) = {[LANE_RAFT] = host_raft_flush,
                                                            [LANE_APPLY] = host_apply_flush,
                                                            [LANE_IO] = host_io_flush,
                                                            [LANE_WAL] = host_wal_flush};

static bool must_exit(struct host *h)
{
    return h->dying || (h->dies_at_fault && simdisk_fault_count(h->disk) > 0);
}

/* The store thread and the workers take one job at a time; the others take all that wait. */
static void run_lane(void *arg, uint64_t life, void *payload)
{
    struct host *h = arg;
    struct lane *lane = payload;
    if (h->life != life) return;
    enum lane_id id = (enum lane_id)(lane - h->p->lanes);
    lane->scheduled = false;
    if (h->paused || (h->hung[id] && (id != LANE_WAL || h->p->wal_calls.began_ns != 0))) return;
    if (id == LANE_STORE) host_disk_leave(h, &h->p->store_calls);
    const struct list *last = flushes[id] != NULL ? lane->jobs.prev : lane->jobs.next;
    for (bool more = !list_empty(&lane->jobs); more && !must_exit(h);) {
        struct job *job = (struct job *)list_pop_front(&lane->jobs);
        more = &job->link != last;
        job->run(h, job);
        alloc_free(&h->region.alloc, job, sizeof *job);
    }
    if (flushes[id] != NULL && !must_exit(h)) flushes[id](h);
    if (must_exit(h))
        host_crash(h, world_chance(&h->sim->world, 60));
    else if (!list_empty(&lane->jobs))
        host_wake(h, id);
}

static void schedule(struct host *h, struct lane *lane, int64_t delay_us)
{
    lane->scheduled = true;
    world_at(&h->sim->world, delay_us,
             (struct world_event){.fn = run_lane, .arg = h, .life = h->life, .payload = lane});
}

void host_wake(struct host *h, enum lane_id id)
{
    struct lane *lane = &h->p->lanes[id];
    if (lane->scheduled) return;
    if (id == LANE_STORE && !list_empty(&lane->jobs)) host_disk_enter(h, &h->p->store_calls);
    schedule(h, lane, world_between(&h->sim->world, 0, h->delay_us[id]));
}

void host_wake_in(struct host *h, enum lane_id id, int64_t delay_us)
{
    if (!h->p->lanes[id].scheduled) schedule(h, &h->p->lanes[id], delay_us);
}

void host_retry(struct host *h, enum lane_id id)
{
    host_wake_in(h, id, 100 * WORLD_MS);
}

struct job *host_post(struct host *h, enum lane_id lane, void (*run)(struct host *, struct job *))
{
    struct job *job = alloc_new(&h->region.alloc, sizeof *job);
    job->run = run;
    job->is_record = job->ok = false;
    list_push_back(&h->p->lanes[lane].jobs, &job->link);
    host_wake(h, lane);
    return job;
}

void host_pause(struct host *h, bool paused)
{
    bool resumes = h->paused && !paused;
    h->paused = paused;
    for (enum lane_id id = 0; resumes && id < LANE_COUNT; id++)
        host_wake(h, id);
}

/* --- waits ------------------------------------------------------------------------------------ */

void *host_wait_new(struct host *h, size_t bytes,
                    void (*replied)(struct host *h, const struct node_reply *reply))
{
    struct host_wait *wait = alloc_zero(&h->region.alloc, bytes);
    wait->replied = replied;
    h->p->open_waits++;
    return wait;
}

void host_wait_free(struct host *h, void *wait, size_t bytes)
{
    h->p->open_waits--;
    alloc_free(&h->region.alloc, wait, bytes);
}

void host_replied(struct host *h, const struct node_reply *reply)
{
    ((const struct host_wait *)reply->waiter)->replied(h, reply);
}

/* --- ticks ------------------------------------------------------------------------------------ */

static void tick_raft(struct host *h, struct job *job)
{
    struct process *p = h->p;
    p->raft_tick_queued = false;
    p->ticks++;
    host_tell_disks(h);
    node_raft_compacted(p->raft, mvcc_compacted(p->mvcc));
    (void)node_raft_tick(p->raft, host_now_ns(h));
    if (h->sim->plan.rejoins) rejoin_tick(h);
    catch_up_check(h);
    host_send_reports(h);
    host_tend_streams(h);
    host_check_lineage(h);
    if (p->leaving && atomic_load(&p->status.handed_over)) (void)node_raft_stop(p->raft);
}

static void tick_apply(struct host *h, struct job *job)
{
    h->p->apply_tick_queued = false;
    node_apply_tick(h->p->apply, host_now_ns(h));
    host_maintenance_tick(h);
    for (struct tables **at = &h->p->tables->older; *at != NULL;) {
        struct tables *old = *at;
        if (!mvcc_unused(old->mvcc)) {
            at = &old->older;
            continue;
        }
        mvcc_release(old->mvcc);
        lease_free(old->leases);
        *at = old->older;
    }
}

static void tick(void *arg, uint64_t life, void *payload)
{
    struct host *h = arg;
    if (h->life != life) return;
    if (!h->p->raft_tick_queued) (void)host_post(h, LANE_RAFT, tick_raft);
    if (!h->p->apply_tick_queued) (void)host_post(h, LANE_APPLY, tick_apply);
    h->p->raft_tick_queued = h->p->apply_tick_queued = true;
    world_at(&h->sim->world, h->tick_us, (struct world_event){.fn = tick, .arg = h, .life = life});
}

void host_begin_ticks(struct host *h)
{
    struct world *w = &h->sim->world;
    world_at(w, world_between(w, 0, h->tick_us),
             (struct world_event){.fn = tick, .arg = h, .life = h->life});
}

/* --- life ------------------------------------------------------------------------------------- */

static void end_disk_fault(struct host *h)
{
    h->disk_fault = h->dies_at_fault = false;
    if (h->disk != NULL) simdisk_set_fault(h->disk, (struct simdisk_fault){0});
}

void host_crash_soon(struct host *h, uint64_t percent, int64_t operations_max)
{
    struct sim *s = h->sim;
    struct world *w = &s->world;
    bool planned = (s->plan.faults & 1U << FAULT_CRASH_IN_IO) != 0 && !s->healing;
    if (!planned || !world_chance(w, percent)) return;
    if (operations_max == 0) {
        h->dying = true;
        return;
    }
    size_t nth = (size_t)world_between(w, 1, operations_max);
    h->disk_fault = h->dies_at_fault = true;
    simdisk_set_fault(h->disk, (struct simdisk_fault){.nth = nth, .rc = E_IO, .forever = true});
}

void host_recover(struct host *h)
{
    const struct plan *plan = &h->sim->plan;
    h->tick_us = plan->tick_us;
    h->budget = plan->budget;
    h->wal_sync_us = h->wal_byte_ns = 0;
    memcpy(h->delay_us, plan->delay_us, sizeof h->delay_us);
    h->wal_full = h->store_full = h->over_quota = false;
    h->free_bytes = INT64_C(1) << 40;
    h->taken_bytes = 0;
    for (enum lane_id id = 0; id < LANE_COUNT; id++) {
        if (h->hung[id] && h->p != NULL) host_wake(h, id);
        h->hung[id] = false;
    }
    h->stays_down = false;
    end_disk_fault(h);
    host_pause(h, false);
}

void host_init(struct host *h, struct sim *sim, raft_id id)
{
    h->sim = sim;
    h->id = id;
    h->joins = id <= sim->plan.joiners || id > sim->plan.founders;
    h->lacks_reports = (sim->plan.strangers & model_bit(id)) != 0;
    region_init(&h->region);
    map_u64_init(&h->synced_entries, &sim->region.alloc, 0);
    host_recover(h);
}

void host_deinit(struct host *h)
{
    region_reset(&h->region);
    simdisk_free(h->disk);
    free(h->stray.content);
}

void host_fail(struct host *h, const char *what, int rc, const struct errmsg *em)
{
    h->dying = true;
    if (h->disk_fault && simdisk_fault_count(h->disk) > 0 && rc != E_CORRUPT) {
        h->sim->counts[COUNT_DISK_ERRORS] += !h->dies_at_fault;
        return;
    }
    world_fail(&h->sim->world, "exit: member %" PRIu64 " cannot %s: %s: %s", h->id, what,
               err_symbol(rc), em != NULL ? em->text : "");
}

static void restart(void *arg, uint64_t life, void *payload)
{
    host_start(arg);
}

void host_start_in(struct host *h, int64_t delay_us)
{
    world_at(&h->sim->world, delay_us, (struct world_event){.fn = restart, .arg = h});
}

/* A live machine resets the connections of a dead process and refuses new ones. */
static void reset_connections(struct host *h)
{
    struct sim *s = h->sim;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        if (s->hosts[id].p != NULL && !s->net.cut[h->id][id])
            host_lose_peer(&s->hosts[id], h->id, true);
    }
}

void host_crash(struct host *h, bool power_loss)
{
    struct sim *s = h->sim;
    struct world *w = &s->world;
    if (h->p == NULL) return;
    world_note(w, power_loss ? "power loss" : "exits", h->id, 0, 0);
    s->counts[power_loss ? COUNT_POWER_LOSSES : COUNT_KILLS]++;
    wal_abandon(h->p->writer.wal);
    region_reset(&h->region);
    h->p = NULL;
    h->life++;
    h->lost_power = power_loss;
    h->dying = h->paused = false;
    end_disk_fault(h);
    if (power_loss) {
        enum simdisk_loss loss = world_chance(w, 40) ? SIMDISK_TORN
                                                     : (enum simdisk_loss)world_below(w, 3);
        struct simdisk *left =
            simdisk_crash(h->disk, simdisk_op_count(h->disk), loss, prng_next(&w->prng));
        simdisk_free(h->disk);
        h->disk = left;
    } else {
        reset_connections(h);
    }
    int64_t down_us = world_scale(w, 2 * WORLD_MS, s->healing ? WORLD_S : s->plan.fault_lasts_us);
    host_start_in(h, down_us);
}
