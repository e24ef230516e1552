/* What a host tells its member about the disks, and the transport of the members' reports. */
#include "node/node_health.h"
#include "node/node_space.h"
#include "sim.h"

/* --- the disks -------------------------------------------------------------------------------- */

void host_disk_enter(struct host *h, struct host_calls *calls)
{
    if (calls->began_ns == 0) calls->began_ns = host_now_ns(h);
}

void host_disk_leave(struct host *h, struct host_calls *calls)
{
    if (calls->began_ns == 0) return;
    calls->ended.count++;
    calls->ended.total_ns += host_now_ns(h) - calls->began_ns;
    calls->began_ns = 0;
}

static struct health_disk_calls calls_of(const struct host *h, const struct host_calls *calls)
{
    struct health_disk_calls seen = calls->ended;
    if (calls->began_ns != 0) seen.running_ns = host_now_ns(h) - calls->began_ns;
    return seen;
}

struct node_space_facts host_space(const struct host *h)
{
    int64_t free_bytes = h->free_bytes > h->taken_bytes ? h->free_bytes - h->taken_bytes : 0;
    return (struct node_space_facts){.store_free = h->store_full ? 0 : free_bytes,
                                     .wal_free = h->wal_full ? 0 : free_bytes,
                                     .ballast = NODE_BALLAST_BYTES,
                                     .wal_room = NODE_WAL_FLOOR_BYTES};
}

void host_tell_disks(struct host *h)
{
    const struct process *p = h->p;
    const struct node_space_facts f = host_space(h);
    const struct health_disks disks = {.wal = calls_of(h, &p->wal_calls),
                                       .store = calls_of(h, &p->store_calls),
                                       .room = node_space_room(&f),
                                       .ample = node_space_ample(&f),
                                       .wal_stalled = p->stalled,
                                       .store_stalled = p->store_stalled};
    node_raft_disks(p->raft, &disks);
}

static void step_space(struct host *h, struct job *job)
{
    host_tell_disks(h);
}

void host_space_changed(struct host *h)
{
    (void)host_post(h, LANE_RAFT, step_space);
}

/* --- reports ---------------------------------------------------------------------------------- */

static void step_report(struct host *h, struct job *job)
{
    node_raft_report(h->p->raft, &job->u.report);
}

static void step_delivered(struct host *h, struct job *job)
{
    node_raft_report_sent(h->p->raft, job->u.number,
                          job->ok ? HEALTH_REPORT_DELIVERED : HEALTH_REPORT_UNKNOWN);
}

static void step_lost(struct host *h, struct job *job)
{
    node_raft_report_sent(h->p->raft, job->u.number, HEALTH_REPORT_LOST);
}

static void arrive(void *arg, uint64_t life, void *payload)
{
    struct host *from = arg;
    struct sim *s = from->sim;
    const struct health_report report = *(struct health_report *)payload;
    struct host *to = &s->hosts[report.to];
    bool reaches = to->p != NULL && !s->net.cut[from->id][to->id] &&
                   !world_chance(&s->world, s->net.weather.loss_percent);
    alloc_free(&s->region.alloc, payload, sizeof report);
    if (reaches && !to->lacks_reports) host_post(to, LANE_RAFT, step_report)->u.report = report;
    if (from->life != life) return;
    bool responds = reaches && !to->paused && !s->net.cut[to->id][from->id];
    struct job *job = host_post(from, LANE_RAFT, responds ? step_delivered : step_lost);
    job->u.number = to->id;
    job->ok = !to->lacks_reports;
}

static void count_reasons(struct host *h)
{
    const struct health_condition c = health_condition(&h->p->status.health);
    uint64_t *counts = h->sim->counts;
    counts[COUNT_SLOW_TICKS] += health_has_reason(c, HEALTH_DISK_SLOW);
    counts[COUNT_HUNG_WAL_TICKS] += health_has_reason(c, HEALTH_WAL_HUNG);
    counts[COUNT_HUNG_STORE_TICKS] += health_has_reason(c, HEALTH_STORE_HUNG);
    counts[COUNT_CONSENTED_TICKS] += health_has_reason(c, HEALTH_DISK_FULL) && c.consent;
    counts[COUNT_REFUSING_TICKS] += c.refuses;
}

void host_send_reports(struct host *h)
{
    struct sim *s = h->sim;
    const struct net_weather *weather = &s->net.weather;
    struct health_report report;
    count_reasons(h);
    while (!h->lacks_reports && node_raft_next_report(h->p->raft, &report)) {
        struct health_report *copy = alloc_new(&s->region.alloc, sizeof *copy);
        *copy = report;
        lasting_saw_yield(h, report.yield.term);
        int64_t delay_us = world_between(&s->world, weather->delay_low_us, weather->delay_high_us);
        world_at(&s->world, delay_us + s->net.slow_us[h->id][report.to],
                 (struct world_event){.fn = arrive, .arg = h, .life = h->life, .payload = copy});
    }
}
