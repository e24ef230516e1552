/* Lasting faults in which a member is silent. */
#include "sim.h"

/* SIGSTOP: its connections stay open. */
static uint32_t freeze(struct sim *s, struct host *victim)
{
    host_pause(victim, true);
    return model_bit(victim->id);
}

static uint32_t kill_for_good(struct sim *s, struct host *victim)
{
    victim->stays_down = true;
    host_crash(victim, world_chance(&s->world, 50));
    return model_bit(victim->id);
}

static uint32_t cut_off(struct sim *s, struct host *victim)
{
    net_partition(&s->net, model_bit(victim->id));
    return model_bit(victim->id);
}

const struct lasting_kind lasting_frozen = {
    .name = "FROZEN", .begin = freeze, .keeps_leader = true};
const struct lasting_kind lasting_dead = {
    .name = "DEAD", .begin = kill_for_good, .keeps_leader = true};
const struct lasting_kind lasting_cut_off = {
    .name = "CUT OFF", .begin = cut_off, .keeps_leader = true};

/* Of three voters, the other two then commit nothing until the snapshot has been sent again. */
static void plan_transfer(struct plan *p, struct world *w)
{
    p->founders = 3;
    p->occasion = LASTING_IN_TRANSFER;
}

static uint32_t freeze_leader(struct sim *s, struct host *victim)
{
    return freeze(s, sim_leader(s) != NULL ? sim_leader(s) : victim);
}

const struct lasting_kind lasting_frozen_sender = {
    .name = "A FROZEN SENDER", .plan = plan_transfer, .begin = freeze_leader, .keeps_leader = true};

static uint32_t freeze_subject(struct sim *s, struct host *victim)
{
    struct host *subject = &s->hosts[s->lasting.subject];
    return freeze(s, subject->p != NULL ? subject : victim);
}

const struct lasting_kind lasting_frozen_receiver = {.name = "A FROZEN RECEIVER",
                                                     .plan = plan_transfer,
                                                     .begin = freeze_subject,
                                                     .keeps_leader = true};
