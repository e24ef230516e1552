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
