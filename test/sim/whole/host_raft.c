/* The raft actor of a host and its transport. The checker of the raft rules listens here. */
#include <inttypes.h>

#include "sim.h"

/* --- the transport ---------------------------------------------------------------------------- */

static void set_peer(void *arg, const struct member *m)
{
    ((struct host *)arg)->p->peers |= model_bit(m->id);
}

static void remove_peer(void *arg, uint64_t id)
{
    ((struct host *)arg)->p->removed |= model_bit(id);
}

struct node_peers host_peers(struct host *h)
{
    return (struct node_peers){.set = set_peer, .remove = remove_peer, .arg = h};
}

static struct rcbuf *copy_data(const struct alloc *alloc, const struct rcbuf *data)
{
    return data == NULL ? NULL : rcbuf_copy(alloc, rcbuf_bytes(data));
}

void host_copy_entries(struct sim *s, struct raft_message *m)
{
    const struct alloc *alloc = &s->region.alloc;
    const struct raft_entry *entries = m->entries;
    m->entries = m->entry_count > 0 ? alloc_new(alloc, m->entry_count * sizeof *entries) : NULL;
    for (size_t i = 0; i < m->entry_count; i++) {
        m->entries[i] = entries[i];
        m->entries[i].data = copy_data(alloc, entries[i].data);
    }
}

/* Upstream's members neither name their commit index in an election, nor read another's. Some
 * clusters need that hint to make progress, so they get it when the faults end. */
static bool lacks_hint(const struct host *h, const struct raft_message *m)
{
    const bool elects = m->type == RAFT_MSG_VOTE || m->type == RAFT_MSG_VOTE_RESP ||
                        m->type == RAFT_MSG_PRE_VOTE || m->type == RAFT_MSG_PRE_VOTE_RESP;
    return elects && !h->sim->healing && (h->lacks_reports || h->sim->hosts[m->to].lacks_reports);
}

void host_send(struct host *h, const struct raft_message *m)
{
    struct sim *s = h->sim;
    struct raft_message copy = *m;
    if (lacks_hint(h, m)) copy.commit = 0;
    /* As if the first entries had filled the message, and the next message were lost. */
    if (m->type == RAFT_MSG_APP && m->index == 0 && m->entry_count > 1 && !s->healing)
        copy.entry_count = (size_t)world_scale(&s->world, 1, (int64_t)m->entry_count);
    bool aimed = s->lasting.phase == LASTING_STRUCK && s->plan.lasting->passes != NULL;
    if (aimed && !s->plan.lasting->passes(s, &copy)) return;
    if (!host_stream_write(h, &copy)) return;
    host_copy_entries(s, &copy);
    net_send(&s->net, &copy);
}

static void step_message(struct host *h, struct job *job)
{
    (void)node_raft_message(h->p->raft, &job->u.message);
    raft_message_deinit(&job->u.message, &h->sim->region.alloc);
}

void host_receive(struct host *h, struct raft_message *m)
{
    if (h->p == NULL || (h->p->removed & model_bit(m->from)) != 0 || !host_stream_read(h, m)) {
        raft_message_deinit(m, &h->sim->region.alloc);
        return;
    }
    h->p->peers |= model_bit(m->from); /* a request names its sender's URLs */
    host_post(h, LANE_RAFT, step_message)->u.message = *m;
}

static void step_lost_peer(struct host *h, struct job *job)
{
    node_raft_unreachable(h->p->raft, job->u.number);
    if (!job->ok) node_raft_peer_gone(h->p->raft, job->u.number);
}

void host_lose_peer(struct host *h, raft_id peer, bool refused)
{
    if (h->p == NULL) return;
    host_close_stream(h, peer);
    struct job *job = host_post(h, LANE_RAFT, step_lost_peer);
    job->u.number = peer;
    job->ok = !refused;
}

/* --- the operator ----------------------------------------------------------------------------- */

static void step_stop(struct host *h, struct job *job)
{
    if (!h->p->leaving) node_raft_hand_over(h->p->raft);
    h->p->leaving = true;
}

void host_stop(struct host *h)
{
    (void)host_post(h, LANE_RAFT, step_stop);
}

/* --- outputs ---------------------------------------------------------------------------------- */

static void check_unsynced(struct host *h, const char *act, raft_index index)
{
    if (index <= h->synced) return;
    world_fail(&h->sim->world,
               "durability: member %" PRIu64 " %s entry %" PRIu64 " before its sync", h->id, act,
               index);
}

static void send_message(struct host *h, struct raft_message *m)
{
    if (m->type == RAFT_MSG_VOTE_RESP && !m->reject)
        check_voted(&h->sim->check, h->id, m->to, m->term);
    /* Entries of a past term may be replaced before their write, as safely as after it. */
    bool current = m->term == atomic_load(&h->p->status.term);
    if (m->type == RAFT_MSG_APP_RESP && !m->reject && current)
        check_unsynced(h, "acknowledges", m->index);
    if ((h->p->peers & ~h->p->removed & model_bit(m->to)) != 0) host_send(h, m);
    if (m->type == RAFT_MSG_APP || m->type == RAFT_MSG_APP_RESP)
        lasting_step(h->sim, LASTING_IN_CHANGE);
    raft_message_deinit(m, &h->region.alloc);
}

static void check_span(struct host *h, const struct node_to_apply *span)
{
    struct sim *s = h->sim;
    raft_term term = atomic_load(&h->p->status.term);
    for (size_t i = 0; i < span->entry_count && !s->world.failed; i++) {
        const struct raft_entry *e = &span->entries[i];
        check_saw(&s->check, h->id, e, 0);
        bool first = check_committed(&s->check, h->id, term, e->index, e->term);
        if (first) durability_check_quorum(h, e);
        if (first) catch_up_committed(s, e);
        if (first && !s->world.failed) ref_apply(&s->ref, e);
    }
}

static void check_leader(struct host *h, raft_term term)
{
    struct sim *s = h->sim;
    const struct raft *core = node_raft_core(h->p->raft);
    raft_index must = check_must_have(&s->check, term);
    raft_term has = must > atomic_load(&h->p->status.last) ? UINT64_MAX : raft_term_of(core, must);
    world_note(&s->world, "leads", h->id, term, 0);
    s->counts[COUNT_ELECTIONS]++;
    check_voted(&s->check, h->id, h->id, term);
    check_leads(&s->check, h->id, term, model_of(raft_conf(core)), has);
    if (s->steady_term != 0 && term > s->steady_term)
        world_fail(&s->world, "failover: resets deposed a leader that a majority could reach");
}

static void step_note(struct host *h, struct job *job)
{
    (void)node_apply_note(h->p->apply, &job->u.to_apply);
}

static void give_note(struct host *h, struct node_to_apply *note)
{
    if (note->kind == NODE_SPAN) check_span(h, note);
    if (note->kind == NODE_SPAN && h->misapplies) lasting_misapply(h, note);
    /* A member that joins restarts with the first entries that it has got. */
    if (note->kind == NODE_CONF_DONE && note->index == 1 && h->joins) host_crash_soon(h, 80, 0);
    h->sim->counts[COUNT_REPAIRS_BESIDE_LOG] += note->kind == NODE_REPAIR;
    if (note->kind == NODE_REPAIR) durability_check_own(h, "takes a donor's store at", note->index);
    bool switches = note->kind == NODE_CONF_DONE || note->kind == NODE_REPAIR;
    if (switches && note->index > h->p->synced_commit) {
        world_fail(&h->sim->world,
                   "durability: member %" PRIu64 " changes members at entry %" PRIu64
                   " before the sync of its commit",
                   h->id, note->index);
    }
    h->sim->counts[COUNT_UNMARKED_REPEATS] += note->kind == NODE_UNMARKED;
    if (note->kind == NODE_LEADER) check_leader(h, note->term);
    if (note->kind == NODE_LEAD && note->id == h->id)
        h->sim->counts[COUNT_EARLY_ELECTIONS] += note->early;
    host_post(h, LANE_APPLY, step_note)->u.to_apply = *note;
}

void host_raft_flush(struct host *h)
{
    struct node_raft_output o;
    while (node_raft_take(h->p->raft, &o) > 0) {
        switch (o.kind) {
        case NODE_RAFT_PERSIST: host_persist(h, &o.u.persist); break;
        case NODE_RAFT_SEND: send_message(h, &o.u.message); break;
        case NODE_RAFT_SEND_SNAPSHOT: host_send_snapshot(h, &o.u.message); break;
        case NODE_RAFT_TRANSFER: host_transfer(h, &o.u.transfer); break;
        case NODE_RAFT_LOAD: host_read_back(h, &o.u.load); break;
        case NODE_RAFT_NOTE: give_note(h, &o.u.note); break;
        case NODE_RAFT_REPLY: host_replied(h, &o.u.reply); break;
        case NODE_RAFT_FATAL: host_fail(h, "run raft", E_CORRUPT, o.u.fatal); return;
        }
    }
    host_save_marks(h);
    host_ask_peers(h);
}
