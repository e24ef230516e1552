/* The object of health/health.h: its life, its queue of actions, and the inputs that concern
 * several of its parts. */
#include "health/health_int.h"

int health_new(const struct health_opts *opts, const struct raft *raft, struct health **out)
{
    ASSERT(opts->ids != NULL && opts->status != NULL);
    ASSERT(opts->tick_ns > 0 && opts->timeout_ns > 0);
    struct health *h = alloc_zero(opts->alloc, sizeof *h);
    if (h == NULL) return E_NOMEM;
    h->opts = *opts;
    h->raft = raft;
    atomic_store(&opts->status->stand_in, opts->stand_in);
    *out = h;
    return 0;
}

void health_free(struct health *h)
{
    if (h == NULL) return;
    ASSERT(h->pending_end == 0);
    rcbuf_unref(h->rejoin.addition);
    alloc_free(h->opts.alloc, h, sizeof *h);
}

/* --- actions ---------------------------------------------------------------------------------- */

void health__act(struct health *h, struct health_action action, health__done_fn *done)
{
    ASSERT(h->pending_end < HEALTH__ACTIONS_MAX);
    h->pending[h->pending_end++] = (struct health__pending){action, done};
}

const struct health_action *health_next_action(const struct health *h)
{
    return h->pending_head < h->pending_end ? &h->pending[h->pending_head].action : NULL;
}

void health_action_done(struct health *h, int rc)
{
    ASSERT(h->pending_head < h->pending_end);
    const struct health__pending *p = &h->pending[h->pending_head++];
    if (p->done != NULL) p->done(h, &p->action, rc);
    rcbuf_unref(p->action.entry);
    if (h->pending_head == h->pending_end) h->pending_head = h->pending_end = 0;
}

/* --- inputs ----------------------------------------------------------------------------------- */

void health_observe(struct health *h, const struct health_observation *seen)
{
    ASSERT(h->pending_end == 0); /* an action that waited would rest on outdated observations */
    h->seen = *seen;
}

void health_tick_lineage(struct health *h, raft_index applied)
{
    health__lineage_tick(h);
    health__compare_tick(h, applied);
}

/* A member that has been alone since its founding has never had a peer, so any sender belongs to
 * another cluster. */
bool health_admits_message(struct health *h, const struct raft_message *m)
{
    if (health__is_foreign(h, m->from) || health__is_alone(h)) return false;
    health__rejoin_hear(h, m->from);
    return health_admits_message_if_blank(h, m);
}

/* A member that abstains must still be able to hand its leadership over. Unless its data has
 * diverged, it also forwards the proposals that it had accepted. */
bool health_may_send(const struct health *h, const struct raft_message *m)
{
    if (!health_abstains(h) || m->type == RAFT_MSG_TIMEOUT_NOW) return true;
    return m->type == RAFT_MSG_PROP && !health_is_diverged(h);
}
