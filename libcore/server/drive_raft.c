/* The raft actor: requests, ticks and the WAL's word into node_raft; what it says out to threads and the apply half. */
#include "server/server_int.h"

#include "base/assert.h"
#include "base/err.h"
#include "server/cluster/changes.h"
#include "server/cluster/peer_call.h"
#include "server/role.h"

static int64_t now_ns(const struct server *s)
{
    return (int64_t)s->clock.mono_ns(s->clock.arg);
}

/* --- inputs --------------------------------------------------------------------------------------- */

static int propose(struct server *s, struct rpc_wait *w)
{
    enum node_request_kind kind = w->ask == RPC_ASK_PROPOSE          ? NODE_REQUEST_NORMAL
                                  : w->ask == RPC_ASK_PROPOSE_REVOKE ? NODE_REQUEST_LEASE_REVOKE
                                  : w->ask == RPC_ASK_PROMOTE        ? NODE_REQUEST_PROMOTE
                                                                     : NODE_REQUEST_CONF_CHANGE;
    const struct node_request req = {kind, w->entry, &w->waiter, w->member};
    if (kind == NODE_REQUEST_NORMAL || kind == NODE_REQUEST_LEASE_REVOKE)
        atomic_fetch_add_explicit(&s->counts.proposals_pending, 1, memory_order_relaxed);
    int rc = node_raft_propose(s->raft.node, &req);
    rcbuf_unref(w->entry);
    w->entry = NULL;
    if (rc != E_NOT_LEADER) return rc;
    server__forward_promotion(s, w);
    return 0;
}

static void take_wait(struct server *s, struct rpc_wait *w)
{
    int rc = 0;
    if (w->ask == RPC_ASK_READ) {
        rc = node_raft_read(s->raft.node, &w->waiter);
    } else if (w->ask == RPC_ASK_MOVE_LEADER) {
        rc = node_raft_move_leader(s->raft.node, w->member, &w->waiter);
    } else {
        rc = propose(s, w);
    }
    if (rc < 0) server__answer(s, w, rc, NULL);
}

static void take_chain(struct server *s, struct rpc_wait *w)
{
    node_raft_set_time(s->raft.node, now_ns(s));
    while (w != NULL) {
        struct rpc_wait *next = w->next; /* the wait may be answered and gone */
        take_wait(s, w);
        w = next;
    }
}

static void take_persisted(struct server *s, struct wal_item *item)
{
    uint64_t seq = item->persist.seq;
    node_persist_deinit(&item->persist, s->alloc);
    alloc_free(s->alloc, item, sizeof *item);
    if (!atomic_load(&s->status.leader)) FAILPOINT("raftBeforeFollowerSend");
    FAILPOINT("raftBeforeAdvance");
    if (node_raft_persisted(s->raft.node, seq) < 0) (void)server__need(s, SIZE_MAX);
}

static void take_note(struct server *s, struct note_item *item)
{
    if (node_raft_note(s->raft.node, &item->note.to_raft) < 0) (void)server__need(s, SIZE_MAX);
    alloc_free(s->alloc, item, sizeof *item);
}

/* Counts how much more than the interval lies between this tick and the one before. */
static void count_tick(struct server *s, int64_t at_ns)
{
    struct server_counts *c = &s->counts;
    int64_t late_ns = at_ns - c->ticked_ns -
                      (int64_t)s->config->heartbeat_interval * INT64_C(1000000);
    if (c->ticked_ns != 0) {
        histogram_add_own(&c->tick_late, &HISTOGRAM_TICKS, late_ns > 0 ? (uint64_t)late_ns : 0);
    }
    /* As upstream: more than two intervals lie between two heartbeats. */
    bool late = c->ticked_ns != 0 && late_ns > (int64_t)s->config->heartbeat_interval * 1000000;
    if (late && atomic_load(&s->status.leader) && !atomic_load(&s->status.reads_alone))
        counter_add_own(&c->heartbeats_late, 1);
    c->ticked_ns = at_ns;
}

static void handle(void *arg, struct actor_input *link)
{
    struct server *s = arg;
    struct rpc_input *in = (struct rpc_input *)(void *)link;
    struct lone_input *lone = (struct lone_input *)(void *)in;
    switch ((enum raft_input)in->kind) {
    case RAFT_IN_CHAIN:
        take_chain(s, (struct rpc_wait *)(void *)((char *)in - offsetof(struct rpc_wait, input)));
        break;
    case RAFT_IN_TICK:
        atomic_store(&lone->queued, false);
        count_tick(s, now_ns(s));
        server__peers_tick(s);
        node_raft_store_bytes(s->raft.node, atomic_load(&s->store.plain_bytes));
        server__raft_tick(s);
        break;
    case RAFT_IN_PERSISTED: take_persisted(s, (struct wal_item *)(void *)in); break;
    case RAFT_IN_NOTE: take_note(s, (struct note_item *)(void *)in); break;
    case RAFT_IN_CALL:
        ((struct call_item *)(void *)in)->run(s, (struct call_item *)(void *)in);
        break;
    case RAFT_IN_HAND_OVER: node_raft_hand_over(s->raft.node); break;
    case RAFT_IN_STOP:
        if (node_raft_stop(s->raft.node) < 0) (void)server__need(s, SIZE_MAX);
        break;
    }
}

/* --- outputs -------------------------------------------------------------------------------------- */

static void give_persist(struct server *s, struct node_persist *p)
{
    struct wal_item *item = server__need(s, sizeof *item);
    *item = (struct wal_item){.persist = *p};
    if (thread_queue_put(&s->wal.queue, &item->link)) return;
    node_persist_deinit(&item->persist, s->alloc);
    alloc_free(s->alloc, item, sizeof *item);
}

static void give_note(struct server *s, const struct node_to_apply *note)
{
    struct note_item *item = server__need(s, sizeof *item);
    item->note.to_apply = *note;
    server__apply_post(s, &item->input, APPLY_IN_NOTE, true);
}

static void note_leader(struct server *s)
{
    uint64_t leader = atomic_load_explicit(&s->status.lead, memory_order_relaxed);
    if (leader == s->counts.leader) return;
    struct membership *members = s->face.member.members(s);
    server__log_leader(s->log, members, s->counts.leader, leader, atomic_load(&s->status.term));
    membership_unref(members);
    s->counts.leader = leader;
    if (leader != 0) atomic_fetch_add_explicit(&s->counts.leader_changes, 1, memory_order_relaxed);
}

static void flush(void *arg)
{
    struct server *s = arg;
    struct node_raft_output o;
    if (atomic_load(&s->fatal_set)) return;
    struct loop_batch replies = {0};
    note_leader(s);
    for (bool first = true; node_raft_take(s->raft.node, &o) > 0; first = false) {
        if (first && atomic_load(&s->status.leader)) FAILPOINT("raftBeforeLeaderSend");
        /* Messages leave before the WAL or apply gets its turn, which may be in this thread. */
        if (o.kind != NODE_RAFT_SEND) server__peers_flush(s);
        if (o.kind != NODE_RAFT_REPLY) loop_batch_post(&replies);
        switch (o.kind) {
        case NODE_RAFT_PERSIST: give_persist(s, &o.u.persist); break;
        case NODE_RAFT_LOAD: server__read_back(s, &o.u.load); break;
        case NODE_RAFT_SEND_SNAPSHOT: server__send_snapshot(s, &o.u.message); break;
        case NODE_RAFT_TRANSFER: server__transfer(s, &o.u.transfer); break;
        case NODE_RAFT_SEND: server__peers_send(s, &o.u.message); break;
        case NODE_RAFT_NOTE: give_note(s, &o.u.note); break;
        case NODE_RAFT_REPLY:
            server__answer_in(s, &replies, LIST_OBJECT(o.u.reply.waiter, struct rpc_wait, waiter),
                              o.u.reply.error, o.u.reply.result);
            break;
        case NODE_RAFT_FATAL: server__fatal(s, o.u.fatal); return;
        }
    }
    server__peers_flush(s);
    loop_batch_post(&replies);
    server__save_marks(s);
    server__ask_peers(s);
}

static void on_input(void *arg, struct actor_input *link)
{
    const enum server_role former = server__set_role(ROLE_RAFT);
    handle(arg, link);
    (void)server__set_role(former);
}

static void on_flush(void *arg)
{
    const enum server_role former = server__set_role(ROLE_RAFT);
    flush(arg);
    (void)server__set_role(former);
}

void server__raft_init(struct server *s)
{
    for (unsigned i = 0; i < s->net.io_regular; i++)
        s->raft.seats[i].loop = s->net.io[i].loop;
    actor_init(&s->raft.actor, &(struct actor_opts){.handle = on_input,
                                                    .flush = on_flush,
                                                    .arg = s,
                                                    .loop = s->net.io[0].loop,
                                                    .clock = &s->clock,
                                                    .seats = s->raft.seats,
                                                    .seat_count = s->net.io_regular});
}

void server__raft_post(struct server *s, struct rpc_input *in, int kind, bool may_run)
{
    in->kind = kind;
    actor_post(&s->raft.actor, &in->link, may_run);
}

void server__raft_call(struct server *s, struct call_item *call,
                       void (*run)(struct server *s, struct call_item *call))
{
    call->run = run;
    server__raft_post(s, &call->input, RAFT_IN_CALL, true);
}
