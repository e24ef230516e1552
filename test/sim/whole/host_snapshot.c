/* Snapshots between hosts, by the steps of storage/transfer.h. The body of a snapshot is the number
 * of a frozen copy of the sender's store. It travels in several pieces over a connection of its
 * own, which stands still while either end is frozen or the link is cut. */
#include <inttypes.h>

#include "peer/snapshot.h"
#include "sim.h"

enum { PIECES_MAX = 6, STALLED_POLL_US = 100 * WORLD_MS };

enum receiver_state {
    RECEIVER_UNAWARE,
    RECEIVER_ASKS, /* for the slot */
    RECEIVER_READS,
    RECEIVER_WORKS, /* on what it has read, or on deleting it */
    RECEIVER_DONE
};

/* It outlives both processes. */
struct transfer {
    struct node_arrival arrival; /* first */
    struct host *from, *to;
    uint64_t from_life, to_life;
    struct raft_message message;
    uint64_t body;
    uint64_t pieces_left;
    int64_t moved_us;    /* when it last got on */
    uint64_t moved_tick; /* of the sender, when the receiver last ran */
    bool closed;         /* by the sender */
    bool unreported;     /* the sender does not care about the outcome */
    enum receiver_state state;
    bool aborted;
    bool saved;
};

static struct transfer *dial(struct host *h, const struct raft_message *m, uint64_t body,
                             int64_t delay_us);
static void step_arrival(struct host *h, struct job *job);
static void stop_reading(struct transfer *t);

/* --- the connection --------------------------------------------------------------------------- */

static void step_sent(struct host *h, struct job *job)
{
    struct sending *s = &h->p->sending[job->u.number];
    s->failed_term = job->ok ? 0 : s->sent_term;
    s->failed_tick = h->p->ticks;
    node_raft_snapshot_sent(h->p->raft, job->u.number, job->ok);
}

static void report(struct host *h, raft_id to, bool ok)
{
    struct job *job = host_post(h, LANE_RAFT, step_sent);
    job->u.number = to;
    job->ok = ok;
}

static void close_sender(struct transfer *t, bool ok)
{
    t->closed = true;
    if (t->unreported) return;
    t->from->p->sending[t->to->id].transfer = NULL;
    report(t->from, t->to->id, ok);
}

/* A machine without power says nothing until it is back. */
static bool has_reset(const struct host *h, uint64_t life)
{
    return (h->life != life || h->p == NULL) && (h->p != NULL || !h->lost_power);
}

static bool runs(const struct host *h, uint64_t life)
{
    return h->life == life && h->p != NULL && !h->paused;
}

/* An upstream leader may have several in flight. */
static void repeat(const struct transfer *t)
{
    struct sim *s = t->from->sim;
    if (s->healing || t->unreported || !world_chance(&s->world, 4)) return;
    dial(t->from, &t->message, t->body, world_scale(&s->world, 10, 100 * WORLD_MS))->unreported =
        true;
}

static void aim_faults(struct transfer *t)
{
    struct host *h = world_chance(&t->to->sim->world, 60) ? t->from : t->to;
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    if (!runs(t->from, t->from_life) || !runs(t->to, t->to_life)) return;
    repeat(t);
    faults_aim(h, FAULT_PAUSE, 8);
}

/* The request names its sender's URLs. A defragmentation, or a watcher that is ahead, seldom meets
 * an install by chance. */
static void announce(struct transfer *t)
{
    struct host *h = t->to;
    t->state = (h->p->removed & model_bit(t->from->id)) != 0 ? RECEIVER_DONE : RECEIVER_ASKS;
    if (t->state == RECEIVER_DONE) return;
    h->p->peers |= model_bit(t->from->id);
    faults_aim(h, FAULT_DEFRAGMENT, 50);
    if (!h->sim->healing) watchers_move_to(h);
    host_post(h, LANE_RAFT, step_arrival)->u.object = t;
}

/* Returns true if something has reached the receiver. */
static bool flow_forward(struct transfer *t)
{
    if (!runs(t->to, t->to_life) || t->to->sim->net.cut[t->from->id][t->to->id]) return false;
    if (t->closed || has_reset(t->from, t->from_life)) {
        if (t->state == RECEIVER_UNAWARE) t->state = RECEIVER_DONE;
        stop_reading(t);
        return false;
    }
    if (!runs(t->from, t->from_life)) return false;
    if (t->state == RECEIVER_UNAWARE) {
        announce(t);
    } else if (t->state == RECEIVER_READS) {
        atomic_fetch_add(&t->arrival.received_bytes, 1);
        atomic_store(&t->arrival.whole, --t->pieces_left == 0);
        if (t->pieces_left == 0) stop_reading(t);
    } else {
        return false;
    }
    return true;
}

/* Each tick of waiting keeps the sender's store from reusing its pages. */
static void check_patience(struct transfer *t)
{
    struct sim *s = t->from->sim;
    uint64_t timeout_ticks = 5 * WORLD_S / s->plan.tick_us + 2 * (uint64_t)s->plan.election_ticks;
    if (!t->to->paused || t->unreported) t->moved_tick = t->from->p->ticks;
    /* In other runs, what the receiver said before it froze may be on its way for long. */
    if (s->plan.lasting == NULL) return;
    if (t->from->p->ticks - t->moved_tick < timeout_ticks + 2 * (uint64_t)s->plan.election_ticks)
        return;
    world_fail(&s->world, "transfer: member %" PRIu64 " keeps sending to a frozen member",
               t->from->id);
}

static void flow_back(struct transfer *t)
{
    struct sim *s = t->from->sim;
    if (t->closed || !runs(t->from, t->from_life)) return;
    bool responds = t->state == RECEIVER_DONE && runs(t->to, t->to_life);
    int64_t limit_ms = t->pieces_left > 0 ? PEER_SNAPSHOT_STALL_MS : PEER_SNAPSHOT_RESPONSE_MS;
    check_patience(t);
    if (!s->net.cut[t->to->id][t->from->id] && (responds || has_reset(t->to, t->to_life)))
        close_sender(t, responds && t->saved);
    else if (s->world.now_us - t->moved_us > limit_ms * WORLD_MS)
        close_sender(t, false);
}

static void flow(void *arg, uint64_t life, void *payload)
{
    struct transfer *t = arg;
    struct sim *s = t->from->sim;
    const struct net_weather *is = &s->net.weather;
    bool moved = flow_forward(t);
    if (moved) t->moved_us = s->world.now_us;
    if (moved) aim_faults(t);
    flow_back(t);
    bool sender_gone = t->closed || t->from->life != t->from_life;
    bool idle = t->state == RECEIVER_UNAWARE || t->state == RECEIVER_DONE;
    if (sender_gone && (idle || t->to->life != t->to_life)) return;
    int64_t delay_us =
        world_between(&s->world, is->delay_low_us, is->delay_high_us) / 2 +
        (s->world.now_us - t->moved_us < STALLED_POLL_US ? 5 * WORLD_MS : STALLED_POLL_US);
    world_at(&s->world, delay_us, (struct world_event){.fn = flow, .arg = t});
}

static struct transfer *dial(struct host *h, const struct raft_message *m, uint64_t body,
                             int64_t delay_us)
{
    struct sim *s = h->sim;
    struct transfer *t = alloc_zero(&s->region.alloc, sizeof *t);
    t->from = h;
    t->from_life = h->life;
    t->to = &s->hosts[m->to];
    t->to_life = t->to->life;
    t->message = *m;
    host_copy_entries(s, &t->message);
    t->message.snapshot = alloc_new(&s->region.alloc, sizeof *m->snapshot);
    *t->message.snapshot = *m->snapshot;
    t->message.snapshot->data = rcbuf_copy(&s->region.alloc, rcbuf_bytes(m->snapshot->data));
    t->arrival.term = m->term;
    t->body = body;
    t->pieces_left = 1 + world_below(&s->world, PIECES_MAX);
    /* That fault is meant to begin in the middle of the body. */
    if (s->plan.lasting == &lasting_frozen_sender) t->pieces_left += PIECES_MAX;
    t->moved_us = s->world.now_us;
    t->moved_tick = h->p->ticks;
    world_at(&s->world, delay_us, (struct world_event){.fn = flow, .arg = t});
    return t;
}

/* --- sending ---------------------------------------------------------------------------------- */

static void send_store(struct host *h, struct job *job)
{
    struct raft_message *m = &job->u.message;
    struct world *w = &h->sim->world;
    const struct tables *t = h->p->tables;
    struct backend_read *read = NULL;
    int rc = t->backend.read_begin(t->backend.arg, &read, NULL);
    if (rc == 0) rc = storage_describe(&t->backend, read, &h->region.alloc, m, NULL);
    t->backend.read_end(read);
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    if (rc == 0 && !damage_is_met(h, 100)) {
        uint64_t body = store_new(h->sim, t->store);
        world_note(w, "sends a snapshot", h->id, m->to, m->snapshot->meta.index);
        h->p->sending[m->to].transfer = dial(h, m, body, h->sim->net.slow_us[h->id][m->to]);
    } else {
        report(h, m->to, false);
    }
    raft_message_deinit(m, &h->region.alloc);
}

struct sender {
    struct host_wait wait; /* first */
    struct raft_message message;
};

static void committed(struct host *h, const struct node_reply *reply)
{
    struct sender *x = (struct sender *)reply->waiter;
    if (reply->error == 0)
        host_post(h, LANE_WORKER, send_store)->u.message = x->message;
    else
        report(h, x->message.to, false);
    host_wait_free(h, x, sizeof *x);
}

static void step_flush(struct host *h, struct job *job)
{
    struct sender *x = host_wait_new(h, sizeof *x, committed);
    x->message = job->u.message;
    node_apply_await_commit(h->p->apply, &x->wait.waiter);
}

void host_send_snapshot(struct host *h, const struct raft_message *m)
{
    const struct sending *s = &h->p->sending[m->to];
    struct raft_progress_status pr = {.match = 0};
    (void)raft_progress(node_raft_core(h->p->raft), m->to, &pr);
    if (!m->reject && s->failed_term == m->term && s->failed_tick == h->p->ticks &&
        s->match == pr.match) {
        world_fail(&h->sim->world, "transfer: member %" PRIu64 " does not back off", h->id);
    }
    h->p->sending[m->to].match = pr.match;
    h->p->sending[m->to].sent_term = m->term;
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    host_post(h, LANE_APPLY, step_flush)->u.message = *m;
}

/* --- receiving -------------------------------------------------------------------------------- */

static int next_piece(void *arg, uint64_t offset, struct bytes *piece)
{
    const struct transfer *t = arg;
    *piece = bytes_of(&t->body, offset == 0 ? sizeof t->body : 0);
    return offset > 0 && t->pieces_left > 0 ? E_CLOSED : 0;
}

static int convert(void *arg, const char *from, const char *to, struct errmsg *em)
{
    struct backend_memory *body = NULL;
    int rc = store_find(arg, from, &body);
    return rc < 0 ? rc : store_create(arg, to, body);
}

static void step_end(struct host *h, struct job *job)
{
    struct transfer *t = job->u.object;
    node_raft_arrival_end(h->p->raft, &t->arrival);
    t->state = RECEIVER_DONE;
}

static void discard(struct host *h, struct job *job)
{
    storage_incoming_discard(&h->p->incoming);
    host_post(h, LANE_RAFT, step_end)->u = job->u;
}

static void step_offer(struct host *h, struct job *job)
{
    struct transfer *t = job->u.object;
    bool accepted = node_raft_snapshot(h->p->raft, &t->message);
    world_note(&h->sim->world, "offered", h->id, t->message.snapshot->meta.index, accepted);
    t->saved = true;
    if (accepted) h->p->log_from = t->message.snapshot->meta.index;
    host_post(h, accepted ? LANE_RAFT : LANE_WORKER, accepted ? step_end : discard)->u = job->u;
    host_crash_soon(h, 30, 12);
    aim_faults(t);
}

static void receive(struct host *h, struct job *job)
{
    struct process *p = h->p;
    struct storage_incoming *in = &p->incoming;
    struct transfer *t = job->u.object;
    struct errmsg em = {""};
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    int rc = h->store_full ? E_NOSPACE : storage_incoming_save(in, next_piece, t, &em);
    if (rc == 0) rc = t->aborted ? E_CANCELED : convert(h, in->body, in->store, &em);
    if (rc == 0) rc = store_load(h, in->store, &p->received, &em);
    if (rc == 0) rc = storage_incoming_keep(in, &p->received->state, &t->message, &em);
    if (rc == E_CORRUPT) host_fail(h, "use a snapshot", rc, &em);
    if (rc < 0)
        discard(h, job);
    else
        host_post(h, LANE_RAFT, step_offer)->u.object = t;
}

static void stop_reading(struct transfer *t)
{
    if (t->state != RECEIVER_READS) return;
    t->state = RECEIVER_WORKS;
    host_post(t->to, LANE_WORKER, receive)->u.object = t;
}

static void step_arrival(struct host *h, struct job *job)
{
    node_raft_arrival(h->p->raft, job->u.object);
}

void host_transfer(struct host *h, const struct node_transfer *o)
{
    struct transfer *t = o->arrival != NULL ? (struct transfer *)o->arrival
                                            : h->p->sending[o->to].transfer;
    if (t == NULL) return; /* it is still being prepared */
    world_note(&h->sim->world, o->why != NULL ? o->why : "receives", h->id, t->from->id, t->to->id);
    switch (o->kind) {
    case NODE_TRANSFER_RECEIVE:
        storage_incoming_begin(&h->p->incoming, &h->p->storage);
        t->state = RECEIVER_READS;
        break;
    case NODE_TRANSFER_REFUSE:
        h->sim->counts[COUNT_REFUSED_SNAPSHOTS]++;
        t->state = RECEIVER_DONE;
        break;
    case NODE_TRANSFER_ABORT:
        h->sim->counts[COUNT_ABORTED_SNAPSHOTS]++;
        t->aborted = true;
        stop_reading(t);
        break;
    case NODE_TRANSFER_CANCEL:
        h->sim->counts[COUNT_CANCELED_SNAPSHOTS]++;
        close_sender(t, false);
        break;
    }
}

/* --- installing ------------------------------------------------------------------------------- */

static void step_installed(struct host *h, struct job *job)
{
    struct process *p = h->p;
    struct tables *t = p->received;
    const struct node_store store = {t->mvcc, t->leases, storage_apply_start(&t->state),
                                     storage_version(&t->state)};
    const struct node_peers peers = host_peers(h);
    (void)node_apply_installed(p->apply, &store);
    node_peers_reload(&peers, t->state.members);
    t->older = p->tables;
    p->tables = t;
    p->history.switching = false;
    storage_incoming_end(&p->incoming);
    world_note(&h->sim->world, "installed", h->id, t->state.consistent_index, 0);
    h->sim->counts[COUNT_INSTALLS]++;
    damage_repaired(h);
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    audit_all(h);
}

static void place(struct host *h, struct job *job)
{
    struct process *p = h->p;
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    if (p->defragmenting) world_fail(&h->sim->world, "defragmentation: a snapshot is installed");
    damage_set_aside(h);
    int rc = store_place(h, p->incoming.store);
    if (rc < 0) {
        host_fail(h, "install a snapshot", rc, NULL);
        return;
    }
    history_measure(h, p->received->store, true);
    storage_incoming_placed(&p->incoming, p->received->state.consistent_index);
    (void)host_post(h, LANE_APPLY, step_installed);
}

void host_install(struct host *h)
{
    writer_read_at(h); /* which may outlast the old store */
    h->p->history.switching = true;
    (void)host_post(h, LANE_STORE, place);
}

static int stored_index(void *arg, raft_index *out, struct errmsg *em)
{
    struct host *h = arg;
    struct tables *t = NULL;
    int rc = store_load(h, h->dir.db, &t, em);
    if (rc == 0) *out = t->state.consistent_index;
    if (h->damaged_store == NULL || (rc != E_CORRUPT && rc != E_NOENT)) return rc;
    *out = rc == E_NOENT ? 0 : UINT64_MAX;
    return 0;
}

static int convert_at_start(void *arg, const char *from, const char *to, struct errmsg *em)
{
    struct host *h = arg;
    /* Every other one stands for the bbolt file that an earlier release leaves. */
    const uint64_t turn = h->life + h->sim->counts[COUNT_FINISHED_INSTALLS]++;
    return turn % 2 == 0 ? 1 : convert(h, from, to, em);
}

int host_finish_install(struct host *h, struct errmsg *em)
{
    const struct storage_format format = {stored_index, convert_at_start, h};
    return storage_finish_install(&h->p->storage, &format, em);
}
