/* The streams that carry marked proposals (doc/decisions/raft.md).
 *
 * A stream belongs to one process at each end. Its writer learns late that the reader has ended,
 * and its raft half later still. */
#include "sim.h"

static void step_promise(struct host *h, struct job *job)
{
    node_raft_promise(h->p->raft, job->u.number, job->ok);
}

static void set_stream(struct host *h, raft_id peer, bool open)
{
    if (h->p->streams[peer].open == open) return;
    h->p->streams[peer] = (struct host_stream){open, h->sim->hosts[peer].life};
    struct job *job = host_post(h, LANE_RAFT, step_promise);
    job->u.number = peer;
    job->ok = open;
}

void host_close_stream(struct host *h, raft_id peer)
{
    set_stream(h, peer, false);
}

/* Returns true if the process stands for another program, which knows no marks. */
static bool ignores_marks(const struct host *h)
{
    const struct sim *s = h->sim;
    if (!s->plan.swaps) return (s->plan.strangers & model_bit(h->id)) != 0;
    return world_mix(world_mix(s->world.seed, h->id), h->life) % 3 == 0;
}

void host_tend_streams(struct host *h)
{
    struct sim *s = h->sim;
    if (ignores_marks(h)) return;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        if (id == h->id || !sim_connected(s, h->id, id)) continue;
        if (h->p->streams[id].reader_life != s->hosts[id].life) set_stream(h, id, false);
        set_stream(h, id, !ignores_marks(&s->hosts[id]));
    }
}

static bool is_marked(const struct raft_message *m)
{
    return m->type == RAFT_MSG_PROP && m->log_term != 0;
}

/* A proposal has no use for `reject_hint`, so that names the stream's reader. */
bool host_stream_write(const struct host *h, struct raft_message *m)
{
    if (!is_marked(m)) return true;
    m->reject_hint = h->p->streams[m->to].reader_life;
    return h->p->streams[m->to].open;
}

bool host_stream_read(const struct host *h, const struct raft_message *m)
{
    return !is_marked(m) || m->reject_hint == h->life;
}
