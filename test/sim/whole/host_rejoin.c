/* The lobby of a machine, and the questions that it asks (rejoin.h). A round lasts for a random
 * time, and answers that come later are lost. */
#include <inttypes.h>

#include "node/node_health.h"
#include "sim.h"
#include "storage/rejoin.h"

enum { CLUSTER_ID = 1 };

/* A question and then its answer. */
struct exchange {
    struct machine *from, *to;
    uint64_t round;
    struct health_rejoin_question question;
    struct health_rejoin_answer answer;
};

static size_t peer_number(const struct machine *asker, const struct machine *peer)
{
    return (size_t)(peer - asker->sim->rejoins.machines) - (peer > asker);
}

/* --- a running member ------------------------------------------------------------------------- */

static struct health_rejoin_view view_of(const struct host *h)
{
    return (struct health_rejoin_view){
        .members = apply_members(node_apply_core(h->p->apply)),
        .cluster_id = CLUSTER_ID,
        .lineage = health_lineage_id(health_lineage(&h->p->status.health)),
        .learners_max = h->p->learners_max,
        .voter_step = h->sim->plan.founders,
        .now_ns = host_now_ns(h)};
}

static bool is_settled(const struct host *h)
{
    return raft_may_change_conf(node_raft_core(h->p->raft));
}

/* The leader has just proposed a step. */
static void aim_at_leader(struct host *h)
{
    host_crash_soon(h, 30, world_between(&h->sim->world, 0, 6));
    faults_aim(h, FAULT_PARTITION, 10);
    faults_aim(h, FAULT_TRANSFER, 20);
}

void rejoin_tick(struct host *h)
{
    const struct health_rejoin_view view = view_of(h);
    bool was_settled = is_settled(h);
    node_raft_rejoin_tick(h->p->raft, &view);
    if (was_settled && !is_settled(h)) aim_at_leader(h);
}

/* --- the network ------------------------------------------------------------------------------ */

/* Delivers `x` after the link's delay, or loses it. Its memory goes with the run. */
static void transmit(const struct machine *from, const struct machine *to, world_fn arrive,
                     struct exchange *x)
{
    struct sim *s = from->sim;
    const struct net_weather *weather = &s->net.weather;
    raft_id a = from->host->id;
    raft_id b = to->host->id;
    if (s->net.cut[a][b] || world_chance(&s->world, weather->loss_percent)) return;
    int64_t delay_us = world_between(&s->world, weather->delay_low_us, weather->delay_high_us);
    world_at(&s->world, delay_us + s->net.slow_us[a][b],
             (struct world_event){.fn = arrive, .arg = x});
}

static void answer_arrives(void *arg, uint64_t life, void *payload)
{
    struct exchange *x = arg;
    if (x->from->round == x->round)
        health_lobby_hear(&x->from->lobby, peer_number(x->from, x->to), &x->answer);
    alloc_free(&x->from->sim->region.alloc, x, sizeof *x);
}

static void step_question(struct host *h, struct job *job)
{
    struct exchange *x = job->u.object;
    const struct health_rejoin_view view = view_of(h);
    bool was_settled = is_settled(h);
    x->answer = node_raft_rejoin(h->p->raft, &view, &x->question);
    bool proposed = was_settled && !is_settled(h);
    h->sim->counts[COUNT_TICKETS_AFTER_REMOVAL] += proposed && x->answer.listed.id == 0;
    if (proposed) aim_at_leader(h);
    transmit(x->to, x->from, answer_arrives, x);
}

static void question_arrives(void *arg, uint64_t life, void *payload)
{
    struct exchange *x = arg;
    if (x->to->host->p != NULL) {
        host_post(x->to->host, LANE_RAFT, step_question)->u.object = x;
    } else if (x->to->waits) {
        x->answer = health_lobby_answer(&x->to->lobby, peer_number(x->to, x->from), &x->question);
        transmit(x->to, x->from, answer_arrives, x);
    }
}

/* --- the lobby -------------------------------------------------------------------------------- */

static struct wal_opts disk_of(const struct host *h)
{
    return (struct wal_opts){.disk = simdisk_face(h->disk), .alloc = &h->sim->region.alloc};
}

void rejoin_crash(struct machine *m, bool power_loss)
{
    struct host *h = m->host;
    struct world *w = &m->sim->world;
    host_crash(h, power_loss);
    m->resumed = false;
    if (!m->waits) return;
    world_note(w, "leaves the lobby", h->id, power_loss, 0);
    m->waits = false;
    m->round++;
    if (power_loss) {
        struct simdisk *left = simdisk_crash(h->disk, simdisk_op_count(h->disk),
                                             (enum simdisk_loss)world_below(w, 3),
                                             prng_next(&w->prng));
        simdisk_free(h->disk);
        h->disk = left;
    }
    host_start_in(h, world_scale(w, 2 * WORLD_MS, 2 * WORLD_S));
}

static bool crashes(struct sim *s, uint64_t percent)
{
    return !s->healing && (s->plan.faults & 1U << FAULT_CRASH_IN_IO) != 0 &&
           world_chance(&s->world, percent);
}

/* Writes the ticket, or without one sets the old data aside. The process may end at any operation
 * on the disk, or just after the last. Returns true if it lives on. */
static bool change_files(struct machine *m, const struct health_ticket *ticket)
{
    struct sim *s = m->sim;
    struct host *h = m->host;
    const struct wal_opts opts = disk_of(h);
    const struct storage storage = {&h->dir, &opts};
    bool dies = crashes(s, 30);
    const struct simdisk_fault fault = {
        .nth = dies ? 1 + world_below(&s->world, 10) : 0, .rc = E_IO, .forever = true};
    simdisk_set_fault(h->disk, fault);
    int rc = ticket != NULL ? storage_write_ticket(&storage, *ticket, NULL)
                            : storage_rejoin_set_aside(&storage, NULL, NULL);
    simdisk_set_fault(h->disk, (struct simdisk_fault){0});
    if (rc < 0 && !dies) world_fail(&s->world, "exit: the lobby fails with %s", err_symbol(rc));
    s->counts[COUNT_REQUESTER_CRASHES] += dies;
    if (dies) rejoin_crash(m, world_chance(&s->world, 60));
    return !dies;
}

static void take_ticket(struct machine *m, struct health_ticket ticket)
{
    world_note(&m->sim->world, "ticket", m->host->id, ticket.id, ticket.voter);
    m->sim->rejoins.ticketed |= model_bit(ticket.id);
    if (!change_files(m, &ticket)) return;
    m->has_files = true;
    m->lobby.question.ticket = ticket;
}

static void admit(struct machine *m, raft_id id)
{
    struct sim *s = m->sim;
    struct host *old = m->host;
    struct host *h = &s->hosts[id];
    if (m->has_files && !change_files(m, NULL)) return;
    world_note(&s->world, "is admitted", old->id, id, 0);
    rejoin_check_start(m, id);
    s->counts[COUNT_REJOINS] += h != old;
    s->counts[COUNT_DAMAGED_WALS] += m->damaged;
    if (h != old) {
        h->disk = old->disk;
        h->dir = old->dir;
        h->used = old->retired = true;
        old->disk = NULL;
        m->host = h;
        rejoin_aim(m);
    }
    m->waits = m->lost = m->damaged = m->resumed = false;
    m->admitted = true;
    host_start(h);
}

static void begin_round(struct machine *m);

static void end_round(void *arg, uint64_t round, void *payload)
{
    struct machine *m = arg;
    struct sim *s = m->sim;
    if (m->round != round) return;
    m->round++;
    const struct health_lobby_step step = health_lobby_decide(&m->lobby, host_now_ns(m->host));
    if (step.is_news)
        world_note(&s->world, health_lobby_reason(step.reason)->name, m->host->id, 0, 0);
    s->counts[COUNT_BACK_OFFS] += step.is_news && step.reason == HEALTH_REJOIN_BACKS_OFF;
    s->counts[COUNT_KEPT_OUT] += step.action == HEALTH_LOBBY_STOP && m->doomed;
    switch (step.action) {
    case HEALTH_LOBBY_WAIT:
        if (crashes(s, step.reason == HEALTH_REJOIN_WORKING ? 25 : 1)) rejoin_crash(m, true);
        break;
    case HEALTH_LOBBY_FOUND: admit(m, m->lobby.opts.member_id); break;
    case HEALTH_LOBBY_TICKET: take_ticket(m, step.member); break;
    case HEALTH_LOBBY_JOIN: admit(m, step.member.id); break;
    case HEALTH_LOBBY_STOP: rejoin_crash(m, false); break;
    }
    if (m->waits) begin_round(m);
}

static void begin_round(struct machine *m)
{
    struct sim *s = m->sim;
    for (struct machine *to = s->rejoins.machines; to < s->rejoins.machines + s->plan.founders;
         to++) {
        if (to == m) continue;
        struct exchange *x = alloc_new(&s->region.alloc, sizeof *x);
        *x = (struct exchange){
            m, to, m->round, m->lobby.question, {.verdict = HEALTH_REJOIN_SILENT}};
        transmit(m, to, question_arrives, x);
    }
    world_at(&s->world, world_scale(&s->world, 20 * WORLD_MS, 500 * WORLD_MS),
             (struct world_event){.fn = end_round, .arg = m, .life = m->round});
}

bool rejoin_holds_back(struct host *h)
{
    struct machine *m = rejoin_machine(h);
    const struct wal_opts opts = disk_of(h);
    const struct storage storage = {&h->dir, &opts};
    struct health_rejoin_question q = {
        .who = {.name = bytes_str("m"), .peer_urls = &m->url, .peer_url_count = 1}};
    bool has_wal = false;
    bool admitted = m->admitted;
    m->admitted = false;
    if (m->waits || admitted) return m->waits;
    (void)wal_exists(&opts, h->dir.wal, &has_wal, NULL);
    m->has_files = storage_read_ticket(&storage, &q.ticket, NULL) == 0 || m->resumed;
    if (has_wal && !m->has_files) return false;
    if (m->has_files) storage_read_identity(&storage, &q);
    const struct health_lobby_opts lobby = {.peer_count = h->sim->plan.founders - 1,
                                            .member_id = (h->id - 1) % h->sim->plan.founders + 1,
                                            .cluster_id = CLUSTER_ID,
                                            .has_data = m->has_files};
    health_lobby_init(&m->lobby, &lobby, &q);
    m->waits = true;
    begin_round(m);
    return true;
}

bool rejoin_takes_over(struct host *h, const struct storage_start *st, int rc)
{
    if (!h->sim->plan.rejoins) return false;
    struct machine *m = rejoin_machine(h);
    m->resumed = m->damaged && storage_is_beyond_repair(st, rc);
    return m->resumed;
}
