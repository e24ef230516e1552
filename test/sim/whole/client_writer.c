/* A client that puts, deletes, reads, runs transactions and lists leases. */
#include "draw.h"
#include "sim.h"

void writer_read_at(struct host *h)
{
    if (health_is_closed(health_condition(&h->p->status.health))) return;
    struct client *c = &h->sim->clients[SIM_CLIENTS_MAX - 1]; /* no plan has so many */
    *c = (struct client){.sim = h->sim, .user = AUTH_ROOT, .host = h, .life = h->life};
    call_read(c, draw_read(c), true, NULL);
}

/* A compaction at a deletion has a row to keep that no range can show. */
static void deleted(struct client *c, int error, const struct apply_result *result)
{
    if (error < 0 || !c->sim->plan.compacts || !world_chance(&c->sim->world, 20)) return;
    Etcdserverpb__CompactionRequest q = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    q.revision = result->revision;
    call_propose(c, FIELD_COMPACTION, client_encode(c, &q.base), NULL);
}

void writer_step(struct client *c)
{
    struct sim *s = c->sim;
    struct world *w = &s->world;
    if (c->served) return;
    if ((!client_is_connected(c) || world_chance(w, 30)) && !client_connect(c)) return;
    uint64_t pick = world_below(w, 100);
    if (s->healing) pick = c->wrote ? 60 : 0;
    if (pick < 30)
        call_propose(c, FIELD_PUT, draw_request(c, FIELD_PUT), NULL);
    else if (pick < 38)
        call_propose(c, FIELD_DELETE_RANGE, draw_request(c, FIELD_DELETE_RANGE), deleted);
    else if (pick < 59)
        call_propose(c, FIELD_TXN, draw_request(c, FIELD_TXN), NULL);
    else if (pick < 60) /* as etcd 3.0 did with a linearizable read */
        call_propose(c, FIELD_RANGE, draw_request(c, FIELD_RANGE), NULL);
    else if (pick < (s->plan.keys_per_area > CLIENT_KEYS_FEW ? 70 : 62) && !s->healing)
        call_list(c, world_chance(w, 80) ? s->last_lease : 0);
    else
        call_read(c, draw_read(c), pick >= 92, NULL);
}
