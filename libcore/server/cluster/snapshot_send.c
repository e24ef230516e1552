/* Sending a snapshot to a follower, on a job thread. raft only asks for one; its index, term and
 * members are read from the same transaction as the rows. The outcome always reaches raft. */
#include "base/err.h"
#include "rpc/store_image.h"
#include "server/role.h"
#include "server/server_int.h"

enum { PLAN_ROWS = 16384, PIECE_BYTES = 128 * 1024 };

struct sender {
    struct server *s;
    struct raft_message message;
    struct store_image image;
    struct node_pace pace;
    struct errmsg em;
    uint8_t piece[PIECE_BYTES];
};

struct outcome {
    struct call_item call; /* first */
    raft_id to;
    bool ok;
};

static struct node_syncs syncs_of(struct server *s)
{
    struct histogram *h = &s->counts.wal_fsync;
    struct node_syncs syncs = {.total_ns = atomic_load(&h->sum),
                               .commit = atomic_load(&s->status.commit)};
    for (size_t i = 0; i <= HISTOGRAM_BUCKETS_MAX; i++)
        syncs.count += atomic_load(&h->bucket[i]);
    return syncs;
}

void server__pace_init(struct server *s, struct node_pace *pace)
{
    node_pace_init(pace, s->clock.mono_ns(s->clock.arg), syncs_of(s));
}

void server__pace(struct server *s, struct node_pace *pace)
{
    const bool yielded = node_pace_yields(pace);
    uint64_t pause_ns = node_pace_pause_ns(pace, s->clock.mono_ns(s->clock.arg), syncs_of(s));
    if (!yielded && node_pace_yields(pace)) thread_give_way();
    if (pause_ns > 0) thread_pause(pause_ns);
}

static void step_outcome(struct server *s, struct call_item *call)
{
    struct outcome *o = (struct outcome *)(void *)call;
    node_raft_snapshot_sent(s->raft.node, o->to, o->ok);
    alloc_free(s->alloc, o, sizeof *o);
}

static void report(void *arg, raft_id to, int rc)
{
    struct server *s = arg;
    struct outcome *o = server__need(s, sizeof *o);
    *o = (struct outcome){.to = to, .ok = rc == 0};
    server__raft_call(s, &o->call, step_outcome);
}

static int prepare(struct sender *x)
{
    struct server *s = x->s;
    int rc = server__await(s, RPC_ASK_COMMIT, NULL, 0);
    if (rc == E_STEPPED_ASIDE)
        errmsg_set(&x->em, "this member has stepped aside; run `etcd-ctl doctor` for it");
    if (rc == 0) rc = store_image_open(&x->image, s->mvcc, s->alloc, &x->em);
    if (rc < 0) return rc;
    bbolt_writer_list_contents(x->image.writer);
    rc = storage_describe(x->image.hold.backend, x->image.read, s->alloc, &x->message, &x->em);
    for (rc = rc < 0 ? rc : 1; rc > 0;) {
        server__pace(s, &x->pace);
        bool stopping = atomic_load(&s->phase) >= SERVER_STOPPING;
        rc = stopping ? E_STOPPED
                      : bbolt_writer_plan(store_image_writer(&x->image), PLAN_ROWS, &x->em);
    }
    return rc;
}

static int write_file(struct sender *x, struct peer_snapshot_out *out)
{
    for (;;) {
        size_t got = 0;
        int rc = bbolt_writer_read(store_image_writer(&x->image), x->piece, sizeof x->piece, &got,
                                   &x->em);
        if (rc < 0 || got == 0) return rc;
        rc = peer_snapshot_write(out, bytes_of(x->piece, got));
        if (rc < 0) return rc;
        server__pace(x->s, &x->pace);
    }
}

static void sender_end(struct sender *x, int rc)
{
    struct server *s = x->s;
    /* The transport logs what goes wrong with the connection. */
    if (rc < 0 && rc != E_CLOSED && rc != E_STOPPED) {
        LOG(s->log, LOG_WARN, "failed to send database snapshot",
            LOGF_HEX("remote-peer-id", x->message.to),
            LOGF_STR("error", x->em.text[0] != '\0' ? x->em.text : err_text(rc)));
    }
    store_image_close(&x->image);
    raft_message_deinit(&x->message, s->alloc);
    alloc_free(s->alloc, x, sizeof *x);
}

static void send_snapshot(void *arg)
{
    struct sender *x = arg;
    struct server *s = x->s;
    struct peer_snapshot_out *out = NULL;
    struct server_job job;
    server__pace_init(s, &x->pace);
    server__job_begin(s, &job, NULL);
    int rc = prepare(x);
    if (rc == 0) rc = peer_snapshot_send(s->peers.transport, &x->message, &out, report, s);
    if (rc < 0) {
        report(s, x->message.to, rc);
    } else {
        rc = write_file(x, out);
        peer_snapshot_out_finish(out, rc);
    }
    server__job_end(&job);
    sender_end(x, rc);
}

void server__send_snapshot(struct server *s, struct raft_message *m)
{
    ASSERT(server__has_role(ROLE_RAFT));
    struct sender *x = server__need(s, sizeof *x);
    x->s = s;
    x->message = *m;
    int rc = job_threads_start(&s->job_threads, "snapshot-out", send_snapshot, x);
    if (rc == 0) return;
    report(s, m->to, rc);
    sender_end(x, rc);
}
