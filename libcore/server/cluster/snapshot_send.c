/* Sending a snapshot to a follower, on a job thread. raft only asks for one; its index, term and
 * members are read from the same transaction as the rows. The outcome always reaches raft.
 *
 * The body is a row stream if the follower accepts one, and otherwise a bbolt file. */
#include "backend/row_stream.h"
#include "base/err.h"
#include "rpc/store_image.h"
#include "server/cluster/peer_call.h"
#include "server/role.h"
#include "server/server_int.h"
#include "server/upkeep/store_format.h"

enum { PLAN_ROWS = 16384, PIECE_BYTES = 128 * 1024 };

struct sender {
    struct server *s;
    struct raft_message message;
    struct store_image image;
    struct row_stream_writer *rows; /* NULL: the image is sent */
    struct node_pace pace;
    struct rpc_store_space space; /* when the image was opened */
    unsigned defragmentations;    /* likewise */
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

static struct row_stream_settings row_settings(const struct server *s)
{
    return (struct row_stream_settings){server__store_compression(s), server__dense_bytes(s)};
}

/* Asks before each transfer, since the member may have restarted as another program. */
static bool accepts_rows(struct server *s, raft_id id)
{
    char url[PEERS_URL_BYTES_MAX];
    char cluster[MEMBER_ID_TEXT_BYTES];
    uint8_t head[ROW_STREAM_HEAD_BYTES];
    if (atomic_load(&s->store.format) != ROW_STREAM_FORMAT ||
        !peer_url_of(s->peers.transport, id, url, sizeof url))
        return false;
    const struct bytes urls[] = {bytes_str(url)};
    const struct member to = {.id = id, .peer_urls = urls, .peer_url_count = 1};
    const struct http1_field field = server__cluster_field(s, cluster);
    const struct peer_request offer = {.method = "POST",
                                       .path = PEERS_ROWS_PATH,
                                       .fields = &field,
                                       .field_count = 1,
                                       .body = row_stream_head(row_settings(s), head),
                                       .timeout_ms = 1000 + 2 * s->config->election_timeout};
    struct peer_reply reply = server__peer_call(s, &to, offer);
    const bool accepts = reply.status == 200 &&
                         bytes_eq(buf_bytes(&reply.body), bytes_str(PEERS_ROWS_ACCEPTED));
    buf_deinit(&reply.body);
    return accepts;
}

static int prepare(struct sender *x)
{
    struct server *s = x->s;
    const bool as_rows = accepts_rows(s, x->message.to);
    int rc = server__await(s, RPC_ASK_COMMIT, NULL, 0);
    if (rc == E_STEPPED_ASIDE)
        errmsg_set(&x->em, "this member has stepped aside; run `etcd-ctl doctor` for it");
    if (rc == 0) rc = store_image_open(&x->image, s->mvcc, s->alloc, &x->em);
    if (rc < 0) return rc;
    x->space = s->space.readers.measure(s);
    x->defragmentations = atomic_load(&s->space.readers.defragmentations);
    rc = storage_describe(x->image.hold.backend, x->image.read, s->alloc, &x->message, &x->em);
    if (rc == 0 && as_rows)
        return row_stream_writer_new(s->alloc, x->image.read, row_settings(s), &x->rows, &x->em);
    for (rc = rc < 0 ? rc : 1; rc > 0;) {
        server__pace(s, &x->pace);
        bool stopping = atomic_load(&s->phase) >= SERVER_STOPPING;
        rc = stopping ? E_STOPPED
                      : bbolt_writer_plan(store_image_writer(&x->image), PLAN_ROWS, &x->em);
    }
    return rc;
}

static int next_piece(struct sender *x, struct bytes *piece)
{
    if (x->rows != NULL) return row_stream_write(x->rows, piece, &x->em);
    *piece = bytes_of(x->piece, 0);
    return bbolt_writer_read(store_image_writer(&x->image), x->piece, sizeof x->piece, &piece->len,
                             &x->em);
}

/* Like a client's snapshot, the image keeps freed pages from being used again. */
static int check_growth(struct sender *x)
{
    const struct rpc_readers *readers = &x->s->space.readers;
    const struct rpc_store_space now = readers->measure(x->s);
    if (!rpc_store_is_overgrown(&x->space, &now)) return 0;
    if (x->defragmentations != atomic_load(&readers->defragmentations)) return 0;
    errmsg_set(&x->em, "the writes during the transfer have made the store's file too large; "
                       "defragment this member, or give it more disk space and quota");
    return E_NOSPACE;
}

static int write_file(struct sender *x, struct peer_snapshot_out *out)
{
    for (;;) {
        struct bytes piece;
        int rc = next_piece(x, &piece);
        if (rc < 0 || piece.len == 0) return rc;
        rc = check_growth(x);
        if (rc == 0) rc = peer_snapshot_write(out, piece);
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
    row_stream_writer_free(x->rows);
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
    const char *path = x->rows != NULL ? PEER_OWN_SNAPSHOT_PATH : PEER_SNAPSHOT_PATH;
    if (rc == 0) rc = peer_snapshot_send(s->peers.transport, &x->message, path, &out, report, s);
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
