/* The apply actor: committed entries and the store's word into node_apply; answers, commits and jobs out. */
#include "server/cluster/peer_call.h"
#include "server/defragment.h"
#include "server/server_int.h"

#include "alarm/alarm.h"
#include "base/assert.h"
#include "base/buf.h"
#include "base/err.h"
#include "etcdserverpb.pb-c.h"
#include "node/node_repair.h"
#include "os/meter.h"
#include "pb/describe.h"
#include "pb/wire.h"
#include "rpc/rpc_count.h"
#include "rpc/rpc_hub.h"

#include <stdio.h>

#include "server/role.h"

enum {
    SLOW_USER_BYTES_MAX = 128,
    SLOW_TEXT_BYTES_MAX = 4096, /* of a request in a line about it */
    STEPS_PER_RUN =
        256 /* keys looked at before the actor's other inputs have their turn: far below 200 us */
};

static int64_t now_ns(const struct server *s)
{
    return (int64_t)s->clock.mono_ns(s->clock.arg);
}

static void audit_own_defragmentation(struct server *s, const struct rpc_wait *w, int rc)
{
    if (s->face.audit == NULL || w->waiter.audited) return;
    audit_write(s->face.audit, &(struct audit_record){.method = "Defragment",
                                                      .outcome = rc < 0 ? AUDIT_FAILED : AUDIT_OK,
                                                      .error = err_text(rc),
                                                      .revision = mvcc_revision(s->mvcc)});
}

static int cause_of_timeout(struct server *s, const struct rpc_wait *w)
{
    bool cut_off = atomic_load(&s->status.lead) != 0 && !server__in_contact(s, w->waiter.start_ns);
    return cut_off ? E_TIMEOUT_DUE_TO_CONNECTION_LOST : E_TIMEOUT;
}

void server__answer_in(struct server *s, struct loop_batch *batch, struct rpc_wait *w, int rc,
                       struct apply_result *result)
{
    if (atomic_load(&s->fatal_set)) return; /* the process ends; the wait goes with it */
    if (w->ask == RPC_ASK_PROPOSE || w->ask == RPC_ASK_PROPOSE_REVOKE) {
        atomic_fetch_sub_explicit(&s->counts.proposals_pending, 1, memory_order_relaxed);
        /* Upstream counts what raft did not take or did not commit in time, not what was refused in applying it. */
        if (rc < 0 && result == NULL && rc != E_TOO_MANY_REQUESTS)
            counter_add(&s->counts.proposals_failed, 1);
        if (rc == E_TIMEOUT) rc = cause_of_timeout(s, w);
    } else if (w->ask == RPC_ASK_PROMOTE) {
        server__count_promotion(s, rc);
    } else if (w->ask == RPC_ASK_READ && rc < 0) {
        counter_add(rc == E_TIMEOUT ? &s->counts.reads_late : &s->counts.reads_failed, 1);
    } else if (w->ask == RPC_ASK_DEFRAGMENT) {
        audit_own_defragmentation(s, w, rc);
    }
    w->rc = rc;
    w->result = result;
    if (w->loop != NULL) {
        loop_batch_add(batch, w->loop, &w->task);
    } else {
        loop_batch_post(batch);
        w->task.run(&w->task);
    }
}

void server__answer(struct server *s, struct rpc_wait *w, int rc, struct apply_result *result)
{
    struct loop_batch batch = {0};
    server__answer_in(s, &batch, w, rc, result);
    loop_batch_post(&batch);
}

/* --- inputs --------------------------------------------------------------------------------------- */

static void release_run(struct work *w)
{
    struct store_item *item = LIST_OBJECT(w, struct store_item, release);
    mvcc_run_release(item->run);
    alloc_free(item->s->alloc, item, sizeof *item);
}

/* The run is retired here, but a worker frees it: that takes milliseconds when it is large. */
static void take_committed(struct server *s, struct store_item *item)
{
    if (item->defragments) {
        server__defragmented(s, item);
        return;
    }
    if (item->installs) {
        server__installed(s, item);
        return;
    }
    if (item->storage_version == 0 && item->rc == E_CORRUPT) {
        node_apply_commit_failed(s->apply.node, item->run, item->em.text);
    } else if (item->storage_version == 0) {
        node_apply_committed(s->apply.node, item->run, item->portion, item->store_bytes);
    }
    if (item->run == NULL) {
        alloc_free(s->alloc, item, sizeof *item);
        return;
    }
    item->release.run = release_run;
    workers_put(s->workers, &item->release);
}

/* Questions that came together are answered together. */
static void take_lease_questions(struct server *s, struct rpc_wait *w)
{
    while (w != NULL) {
        struct rpc_wait *next = w->next; /* the wait may be answered and gone */
        node_apply_ask(s->apply.node, w->lease);
        w = next;
    }
}

static void publish_lease_stats(struct server *s)
{
    struct lease_stats st;
    struct server_counts *c = &s->counts;
    lease_get_stats(s->apply.tables->leases, &st);
    atomic_store_explicit(&c->lease_granted, st.granted_total, memory_order_relaxed);
    atomic_store_explicit(&c->lease_renewed, st.renewed_total, memory_order_relaxed);
    atomic_store_explicit(&c->lease_revoked, st.revoked_total, memory_order_relaxed);
    atomic_store_explicit(&c->lease_expired, node_apply_leases_expired(s->apply.node),
                          memory_order_relaxed);
}

static void answer_lease_questions(struct server *s)
{
    struct node_lease_question *q;
    struct loop_batch replies = {0};
    while ((q = node_apply_answered(s->apply.node)) != NULL) {
        if (q->leader != 0) {
            server__forward_lease(s, q->arg);
        } else {
            server__answer_in(s, &replies, q->arg, q->error, NULL);
        }
    }
    loop_batch_post(&replies);
}

static void take_note(struct server *s, struct note_item *item)
{
    if (node_apply_note(s->apply.node, &item->note.to_apply) < 0) (void)server__need(s, SIZE_MAX);
    alloc_free(s->alloc, item, sizeof *item);
}

static void take_snapshot_done(struct server *s, struct snapshot_item *item)
{
    node_apply_snapshot_done(s->apply.node, item->index, item->ok);
    node_conf_free(item->conf, s->alloc);
    membership_unref(item->members);
    alloc_free(s->alloc, item, sizeof *item);
}

static void take_portion(struct server *s, struct compact_item *item)
{
    if (item->portion != NULL) {
        node_apply_portion(s->apply.node, item->portion);
    } else {
        node_apply_compact_failed(s->apply.node);
    }
    alloc_free(s->alloc, item, sizeof *item);
}

/* A tick may expire leases, so the renewals that are queued after it go first. */
static void take_tick(struct server *s, struct lone_input *tick)
{
    s->apply.tick_deferred = !s->apply.tick_deferred &&
                             actor_defer(&s->apply.actor, &tick->input.link);
    if (s->apply.tick_deferred) return;
    atomic_store(&tick->queued, false);
    node_apply_tick(s->apply.node, now_ns(s));
    server__release_replaced(s);
}

static void handle(void *arg, struct actor_input *link)
{
    struct server *s = arg;
    struct rpc_input *in = (struct rpc_input *)(void *)link;
    struct lone_input *lone = (struct lone_input *)(void *)in;
    switch ((enum apply_input)in->kind) {
    case APPLY_IN_NOTE: take_note(s, (struct note_item *)(void *)in); break;
    case APPLY_IN_TICK: take_tick(s, lone); break;
    case APPLY_IN_CONTINUE: atomic_store(&lone->queued, false); break;
    case APPLY_IN_COMMITTED: take_committed(s, (struct store_item *)(void *)in); break;
    case APPLY_IN_PORTION: take_portion(s, (struct compact_item *)(void *)in); break;
    case APPLY_IN_SNAPSHOT: take_snapshot_done(s, (struct snapshot_item *)(void *)in); break;
    case APPLY_IN_COMMIT:
        node_apply_await_commit(s->apply.node, &LIST_OBJECT(in, struct rpc_wait, input)->waiter);
        break;
    case APPLY_IN_DEFRAGMENT:
        node_apply_defragment(s->apply.node, &LIST_OBJECT(in, struct rpc_wait, input)->waiter);
        break;
    case APPLY_IN_CALL:
        ((struct call_item *)(void *)in)->run(s, (struct call_item *)(void *)in);
        break;
    case APPLY_IN_LEASES:
        take_lease_questions(
            s, (struct rpc_wait *)(void *)((char *)in - offsetof(struct rpc_wait, input)));
        break;
    }
}

/* --- what is seen of entries ------------------------------------------------------------------------ */

/* Writes the user that an entry's header names. */
static void find_user(struct bytes entry, char out[SLOW_USER_BYTES_MAX])
{
    enum { RAFT_HEADER = 100, HEADER_USER = 2 };
    const struct bytes user = pb_last(pb_first(entry, RAFT_HEADER).data, HEADER_USER);
    if (user.len > 0)
        snprintf(out, SLOW_USER_BYTES_MAX, "%.*s", (int)user.len, (const char *)user.data);
}

static void say_slow(struct server *s, const struct node_apply_seen *seen)
{
    char answer[48] = "";
    char user[SLOW_USER_BYTES_MAX] = "";
    find_user(seen->request, user);
    struct buf text;
    buf_init(&text, s->alloc, SLOW_TEXT_BYTES_MAX + 1024);
    int rc = pb_describe(&etcdserverpb__internal_raft_request__descriptor, seen->request,
                         SLOW_TEXT_BYTES_MAX, &text);
    if (rc < 0 || buf_put_u8(&text, 0) < 0) buf_reset(&text);
    const bool answers = seen->result != NULL && seen->error == 0;
    const size_t bytes = answers ? rpc_result_bytes(seen->result, s->alloc) : 0;
    if (bytes > 0) (void)snprintf(answer, sizeof answer, "size:%zu", bytes);
    const struct log_field fields[] = {
        LOGF_DURATION("took", seen->took_ns),
        LOGF_DURATION("expected-duration", s->config->warning_apply_duration),
        LOGF_STR("prefix", ""),
        LOGF_STR("request", text.len > 0 ? (const char *)text.data : ""),
        LOGF_STR("response", answer),
        LOGF_STR("user-name", user),
        LOGF_STR("error", err_text(seen->error))};
    size_t count = sizeof fields / sizeof *fields - (seen->error == 0);
    log_emit(s->log, &(struct log_event){LOG_WARN, __FILE__, __LINE__,
                                         "apply request took too long", fields, count});
    counter_add_own(&s->counts.slow_applies, 1);
    buf_deinit(&text);
}

static void on_seen(void *arg, const struct node_apply_seen *seen)
{
    struct server *s = arg;
    ASSERT(seen->kind >= 0 && seen->kind < COUNT_KINDS_MAX);
    bool success = seen->error == 0 || seen->error == E_COMPACTED;
    histogram_add_own(&s->counts.apply[seen->kind][success], &HISTOGRAM_100US_20,
                      seen->took_ns > 0 ? (uint64_t)seen->took_ns : 0);
    if (seen->took_ns > s->config->warning_apply_duration) say_slow(s, seen);
}

static void on_pruned(void *arg, int64_t longest_ns)
{
    struct server *s = arg;
    histogram_add_own(&s->counts.prune, &HISTOGRAM_IN_MS_HALF_14,
                      longest_ns > 0 ? (uint64_t)longest_ns : 0);
}

static void on_own(void *arg, bool conf_change, struct bytes entry, bool alarms_changed)
{
    struct server *s = arg;
    audit_write_own(s->face.audit, &(struct audit_own){entry, conf_change, alarms_changed,
                                                       mvcc_revision(s->mvcc)});
}

void server__observe(struct server *s)
{
    ASSERT(apply_kind_count() <= COUNT_KINDS_MAX);
    s->apply.observer = (struct node_apply_observer){
        .clock = &s->clock, .seen = on_seen, .pruned = on_pruned, .arg = s};
    if (s->face.audit != NULL) s->apply.observer.own = on_own;
}

/* --- outputs -------------------------------------------------------------------------------------- */

static void give_note(struct server *s, const struct node_to_raft *note)
{
    struct note_item *item = server__need(s, sizeof *item);
    item->note.to_raft = *note;
    server__raft_post(s, &item->input, RAFT_IN_NOTE, true);
}

static void give_commit(struct server *s, struct mvcc_run *run, struct mvcc_portion *portion)
{
    struct store_item *item = server__need(s, sizeof *item);
    *item = (struct store_item){
        .run = run, .portion = portion, .s = s, .compaction = s->apply.compaction};
    if (run != NULL) mvcc_run_hold(run);
    if (!thread_queue_put(&s->store.queue, &item->link)) alloc_free(s->alloc, item, sizeof *item);
}

static void give_storage_version(struct server *s, etcd_version version)
{
    struct store_item *item = server__need(s, sizeof *item);
    *item = (struct store_item){.storage_version = version};
    if (!thread_queue_put(&s->store.queue, &item->link)) alloc_free(s->alloc, item, sizeof *item);
}

/* A job is handed out once for each of its portions; the first time is its start. */
static bool note_compaction(struct server *s, const struct mvcc_compact *job)
{
    int64_t rev = mvcc_compact_rev(job);
    if (rev == s->apply.compaction.rev) return false;
    s->apply.compaction =
        (struct server_compaction){.rev = rev, .start_ns = s->clock.mono_ns(s->clock.arg)};
    return true;
}

static void give_snapshot(struct server *s, const struct node_apply_output *o)
{
    struct snapshot_item *item = server__need(s, sizeof *item);
    *item = (struct snapshot_item){.s = s,
                                   .index = o->u.snapshot.index,
                                   .term = o->u.snapshot.term,
                                   .conf = o->u.snapshot.conf,
                                   .members = o->u.snapshot.members};
    server__snapshot_begin(s, item);
}

static void give_peer(struct server *s, const struct node_apply_output *o)
{
    const struct node_peers peers = server__peers(s);
    node_peers_change(&peers, apply_members(node_apply_core(s->apply.node)), o->u.peer.action,
                      o->u.peer.id);
}

/* True when the actor must not go on. */
static bool give(struct server *s, struct node_apply_output *o, struct loop_batch *replies)
{
    if (o->kind != NODE_APPLY_REPLY && replies->loop != NULL)
        rpc_hub_publish(s->face.member.hub, replies);
    switch (o->kind) {
    case NODE_APPLY_REPLY:
        server__answer_in(s, replies, LIST_OBJECT(o->u.reply.waiter, struct rpc_wait, waiter),
                          o->u.reply.error, o->u.reply.result);
        break;
    case NODE_APPLY_NOTE: give_note(s, &o->u.note); break;
    case NODE_APPLY_COMMIT: give_commit(s, o->u.commit.run, o->u.commit.portion); break;
    case NODE_APPLY_COMPACT:
        server__compact_begin(s, o->u.job, note_compaction(s, o->u.job));
        break;
    case NODE_APPLY_SNAPSHOT: give_snapshot(s, o); break;
    case NODE_APPLY_MEMBERS: server__publish_members(s, o->u.members); break;
    case NODE_APPLY_ALARMS: server__publish_alarms(s, o->u.alarms); break;
    case NODE_APPLY_PEER: give_peer(s, o); break;
    case NODE_APPLY_INSTALL: server__install_begin(s); break;
    case NODE_APPLY_DEFRAGMENT:
        server__defragment(s, LIST_OBJECT(o->u.waiter, struct rpc_wait, waiter));
        break;
    case NODE_APPLY_CANCEL_DEFRAGMENT: atomic_store(&s->store.defrag_canceled, true); break;
    case NODE_APPLY_ASK_LEARNER: server__ask_learner(s, o->u.peer.id); break;
    case NODE_APPLY_ASK_VERSIONS: server__ask_versions(s, o->u.members); break;
    case NODE_APPLY_STORAGE_VERSION: give_storage_version(s, o->u.version); break;
    case NODE_APPLY_READY:
        server__auth_published(s);
        loop_post(s->control.loop, &s->control.ready_task);
        break;
    case NODE_APPLY_REMOVED: atomic_store(&s->peers.removed, true); break;
    case NODE_APPLY_STOPPED: loop_post(s->control.loop, &s->control.stopped_task); break;
    case NODE_APPLY_FATAL: server__fatal(s, o->u.fatal); return true;
    }
    return false;
}

/* The control loop's timer stands for when node_apply next wants a tick of its own. */
static void arm_deadline(struct server *s)
{
    int64_t deadline = node_apply_deadline(s->apply.node);
    if (deadline == atomic_load(&s->control.deadline_ns)) return;
    atomic_store(&s->control.deadline_ns, deadline);
    if (deadline != INT64_MAX && !atomic_exchange(&s->control.arm_queued, true)) {
        loop_post(s->control.loop, &s->control.arm_deadline);
    }
}

static enum node_space disk_space(const struct server *s)
{
    if (atomic_load(&s->space.wal_stalled) || atomic_load(&s->space.store_stalled))
        return NODE_SPACE_NONE;
    return atomic_load(&s->space.frugal) ? NODE_SPACE_LOW : NODE_SPACE_OK;
}

static void flush(void *arg)
{
    struct server *s = arg;
    struct node_apply_output o;
    if (atomic_load(&s->fatal_set)) return;
    node_apply_space(s->apply.node, disk_space(s));
    server__recall_leases(s);
    stall_enter(&s->apply.stall);
    bool more = node_apply_run(s->apply.node, now_ns(s), STEPS_PER_RUN);
    stall_leave(&s->apply.stall);
    server__cold_end_run(s);
    struct loop_batch replies = {0};
    while (node_apply_take(s->apply.node, &o) > 0) {
        if (give(s, &o, &replies)) return;
    }
    rpc_hub_publish(s->face.member.hub, &replies);
    answer_lease_questions(s);
    publish_lease_stats(s);
    arm_deadline(s);
    if (more) server__lone_post(s, &s->apply.resume, false, APPLY_IN_CONTINUE, false);
}

static void on_input(void *arg, struct actor_input *link)
{
    const enum server_role former = server__set_role(ROLE_APPLY);
    const struct meter outer = meter_enter(METER_APPLY);
    handle(arg, link);
    meter_leave(outer);
    (void)server__set_role(former);
}

static void on_flush(void *arg)
{
    const enum server_role former = server__set_role(ROLE_APPLY);
    const struct meter outer = meter_enter(METER_APPLY);
    flush(arg);
    meter_leave(outer);
    (void)server__set_role(former);
}

void server__apply_init(struct server *s)
{
    list_init(&s->apply.forwards);
    for (unsigned i = 0; i < s->net.io_regular; i++)
        s->apply.seats[i].loop = s->net.io[i].loop;
    actor_init(&s->apply.actor, &(struct actor_opts){.handle = on_input,
                                                     .flush = on_flush,
                                                     .arg = s,
                                                     .loop = s->net.io[s->net.io_count - 1].loop,
                                                     .clock = &s->clock,
                                                     .seats = s->apply.seats,
                                                     .seat_count = s->net.io_regular,
                                                     .post_aside = server__cold_post});
}

void server__apply_post(struct server *s, struct rpc_input *in, int kind, bool may_run)
{
    in->kind = kind;
    /* The control thread accepts the probes' connections, so it leaves reading the store to
     * others. */
    if (loop_is_current(s->control.loop))
        may_run &= atomic_load(&s->status.applied) >= atomic_load(&s->status.commit);
    actor_post(&s->apply.actor, &in->link, may_run);
}

void server__apply_call(struct server *s, struct call_item *call,
                        void (*run)(struct server *s, struct call_item *call))
{
    call->run = run;
    server__apply_post(s, &call->input, APPLY_IN_CALL, true);
}

void server__lone_post(struct server *s, struct lone_input *in, bool raft, int kind, bool may_run)
{
    if (atomic_exchange(&in->queued, true)) {
        actor_rescue(raft ? &s->raft.actor : &s->apply.actor);
    } else if (raft) {
        server__raft_post(s, &in->input, kind, may_run);
    } else {
        server__apply_post(s, &in->input, kind, may_run);
    }
}
