/* While an archiver follows the WAL, runs a linearizable read at each tick and publishes its index
 * (os/pulse.h). A quiet WAL alone does not show that the cluster is quiet. On the control loop. */
#include "server/role.h"
#include "server/server_int.h"

static void on_read(struct task *t)
{
    struct server *s = LIST_OBJECT(t, struct server, control.pulse_read.task);
    struct control *c = &s->control;
    const struct pulse_beat beat = {
        .mono_ms = c->pulse_read_ms,
        .index = atomic_load(&s->status.applied),
        .lineage_id = health_lineage_id(health_lineage(&s->status.health))};
    if (c->pulse_read.rc == 0) pulse_publish(&c->pulse, beat);
    c->pulse_read_ms = 0;
}

void server__pulse_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct control *c = &s->control;
    const bool can_read = atomic_load(&s->phase) == SERVER_SERVING &&
                          atomic_load(&s->status.lead) != 0 &&
                          !health_condition(&s->status.health).refuses;
    if (!can_read || c->pulse_read_ms != 0 || !c->archiver.follows) return;
    c->pulse_read_ms = (int64_t)(s->clock.mono_ns(s->clock.arg) / 1000000);
    c->pulse_read = (struct rpc_wait){.task = {.run = on_read},
                                      .loop = c->loop,
                                      .ask = RPC_ASK_READ,
                                      .waiter = {.request_id = node_ids_next(&s->ids)}};
    s->face.member.submit(s->face.member.arg, &c->pulse_read);
}
