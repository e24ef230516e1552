/* Receiving a snapshot: steps 1 and 2 of server/cluster/install.h, on a job thread. All that can
 * fail is done before raft sees the message. The raft actor owns the transfer, and lends it to the
 * job thread.
 *
 * A row stream becomes the store while it arrives. A bbolt file is saved first, since its pages
 * come in no order. */
#include "base/err.h"
#include "convert/convert_stream.h"
#include "os/disk.h"
#include "os/parallel.h"
#include "server/role.h"
#include "server/server_int.h"
#include "server/upkeep/store_format.h"
#include "v2/correction.h"

enum {
    SHRINK_BYTES = 4 << 20,                         /* of a discarded file, in one step */
    HEAD_BYTES_MAX = 8 * PEER_SNAPSHOT_WINDOW_BYTES /* more than any piece */
};

struct receiver {
    struct call_item call; /* first */
    struct node_arrival arrival;
    struct server *s;
    struct peer_snapshot_in *in;
    struct buf head; /* the first pieces, which tell the kind of the body */
    bool head_used;
    uint64_t written_ns; /* when the last piece was written, and the sync began */
    struct latch offered;
    bool accepted;
    _Atomic(const char *) aborted; /* why, or NULL */
    struct node_pace pace;
    int rc;
    struct errmsg em;
};

static uint64_t now_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg);
}

static int read_piece(struct receiver *r, struct bytes *piece)
{
    server__pace(r->s, &r->pace);
    int rc = peer_snapshot_read(r->in, piece);
    r->written_ns = now_ns(r->s);
    if (rc < 0) return rc;
    atomic_fetch_add(&r->arrival.received_bytes, piece->len);
    atomic_store(&r->arrival.whole, piece->len == 0);
    return 0;
}

static int read_head(struct receiver *r)
{
    int rc = 0;
    while (rc == 0 && r->head.len < ROW_STREAM_HEAD_BYTES && !atomic_load(&r->arrival.whole)) {
        struct bytes piece;
        rc = read_piece(r, &piece);
        if (rc == 0) rc = buf_put_bytes(&r->head, piece);
    }
    return rc;
}

/* `unconverted_bytes` of the earlier pieces are not in the store yet: all, if the body is saved. */
static int next_piece(void *arg, uint64_t unconverted_bytes, struct bytes *piece)
{
    struct receiver *r = arg;
    *piece = buf_bytes(&r->head);
    int rc = r->head_used ? read_piece(r, piece) : 0;
    r->head_used = true;
    if (rc < 0 || piece->len == 0) return rc;
    /* The piece may be written twice, or take twice its size in whole pages. */
    return server__space_takes_snapshot(r->s, unconverted_bytes + 2 * piece->len) ? 0 : E_NOSPACE;
}

static int on_converted(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct receiver *r = arg;
    server__pace(r->s, &r->pace);
    return atomic_load(&r->aborted) != NULL ? E_CANCELED : 0;
}

/* Our leaders derive the ConfState from the store, so only upstream's can disagree with it. */
static int convert_saved(struct receiver *r, const struct convert_opts *o)
{
    const struct storage_incoming *files = &r->s->install.files;
    struct v2_correction c;
    int rc = v2_correction_read(&c, o, files->body, &r->em);
    if (rc == 0) rc = v2_correct_by_snapshot(&c, peer_snapshot_message(r->in)->snapshot, &r->em);
    const struct convert_opts corrected = v2_corrected(&c, *o);
    if (rc == 0) rc = convert_to_lmdb(&corrected, files->body, files->store, NULL, &r->em);
    v2_correction_deinit(&c);
    return rc;
}

static bool takes_rows(struct server *s, struct bytes head)
{
    return !atomic_load(&s->install.refuses_rows) && row_stream_is_known(head);
}

void server__serve_rows(struct server *s, struct peer_exchange *x, const struct http1_request *req)
{
    if (takes_rows(s, req->body)) {
        server__respond(s, x, 0, "text/plain", bytes_str(PEERS_ROWS_ACCEPTED));
    } else {
        server__respond_error(s, x, 409, "send a bbolt file");
    }
}

/* The sender does not decompress these rows, and so may not know that one is damaged. It finds that
 * out when it next has to write a bbolt file, and then has its own store repaired. Damage on the
 * way is no reason for that form, whose values have no checksums. */
static int convert_rows(struct receiver *r, struct convert_opts o)
{
    struct install *install = &r->s->install;
    if (!takes_rows(r->s, buf_bytes(&r->head))) {
        errmsg_set(&r->em, "this member needs a bbolt file");
        return E_UNSUPPORTED;
    }
    o.parallel = &os_parallel;
    const int rc = convert_rows_to_lmdb(&o, install->files.store, &r->em, next_piece);
    if (rc == E_CORRUPT) atomic_store(&install->refuses_rows, true);
    return rc;
}

static int build_store(struct receiver *r)
{
    struct server *s = r->s;
    const struct convert_opts o = {.disk = s->disk,
                                   .alloc = s->alloc,
                                   .paced = s->install.files.paced,
                                   .progress = on_converted,
                                   .arg = r,
                                   .compression = server__store_compression(s),
                                   .dense_bytes = server__dense_bytes(s)};
    struct storage_incoming *files = &s->install.files;
    const bool rows = row_stream_begins(buf_bytes(&r->head));
    const int rc = rows ? convert_rows(r, o) : storage_incoming_save(files, next_piece, r, &r->em);
    if (rc < 0) return rc;
    histogram_add(&s->counts.snap_db_fsync, &HISTOGRAM_1MS_14, now_ns(s) - r->written_ns);
    return rows ? 0 : convert_saved(r, &o);
}

static int load_store(struct receiver *r)
{
    struct server *s = r->s;
    struct raft_message *m = peer_snapshot_message(r->in);
    struct storage_incoming *files = &s->install.files;
    int rc = server__store_load(s, files->store, &s->install.store, &r->em);
    return rc < 0 ? rc : storage_incoming_keep(files, &s->install.store.state, m, &r->em);
}

static void step_snapshot(struct server *s, struct call_item *call)
{
    struct receiver *r = (struct receiver *)(void *)call;
    r->accepted = node_raft_snapshot(s->raft.node, peer_snapshot_message(r->in));
    latch_open(&r->offered);
}

/* Freeing a large file at once stalls every sync on its file system. */
static void delete_in_steps(struct receiver *r, const char *path)
{
    const struct disk *d = r->s->disk;
    struct disk_file *file = NULL;
    if (d->open(d->arg, path, DISK_WRITE, 0, &file) < 0) return;
    (void)d->unlink(d->arg, path);
    while (os_disk_shrink_orphan(file, SHRINK_BYTES) == 1)
        server__pace(r->s, &r->pace);
    d->close(d->arg, file);
}

static void discard(struct receiver *r)
{
    struct install *install = &r->s->install;
    server__store_start_deinit(&install->store);
    delete_in_steps(r, install->files.body);
    delete_in_steps(r, install->files.store);
    storage_incoming_discard(&install->files);
}

/* Responds, with a refusal unless `why` is NULL, and frees `r`. */
static void finish(struct receiver *r, const char *why)
{
    struct errmsg em = {""};
    if (why != NULL) {
        errmsg_set(&em, "failed to save KV snapshot (%s)", why);
        LOG(r->s->log, LOG_WARN, "failed to save incoming database snapshot",
            LOGF_HEX("remote-snapshot-sender-id", peer_snapshot_message(r->in)->from),
            LOGF_STR("error", why));
    }
    peer_snapshot_in_finish(r->in, why == NULL ? 204 : 500, em.text);
    alloc_free(r->s->alloc, r, sizeof *r);
}

static void step_end(struct server *s, struct call_item *call)
{
    struct receiver *r = (struct receiver *)(void *)call;
    const char *why = atomic_load(&r->aborted);
    if (why == NULL) why = r->em.text[0] != '\0' ? r->em.text : err_text(r->rc);
    node_raft_arrival_end(s->raft.node, &r->arrival);
    finish(r, r->rc < 0 ? why : NULL);
}

static void receive(void *arg)
{
    struct receiver *r = arg;
    struct server *s = r->s;
    const struct storage storage = server__storage(s);
    uint64_t start_ns = now_ns(s);
    server__pace_init(s, &r->pace);
    storage_incoming_begin(&s->install.files, &storage);
    s->install.files.paced =
        node_pace_by_device(&peer_snapshot_message(r->in)->snapshot->meta.conf, s->member_id);
    if (s->install.files.paced) thread_give_way();
    buf_init(&r->head, s->alloc, HEAD_BYTES_MAX);
    struct server_job job;
    server__job_begin(s, &job, NULL);
    r->rc = read_head(r);
    if (r->rc == 0) r->rc = build_store(r);
    buf_deinit(&r->head);
    if (r->rc == 0) r->rc = load_store(r);
    server__job_end(&job);
    if (r->rc == 0) {
        atomic_store(&s->install.refuses_rows, false);
        histogram_add(&s->counts.snap_db_save, &HISTOGRAM_100MS_10, now_ns(s) - start_ns);
        LOG(s->log, LOG_INFO, "saved database snapshot to disk",
            LOGF_STR("path", s->install.files.store));
        latch_init(&r->offered);
        server__raft_call(s, &r->call, step_snapshot);
        latch_wait(&r->offered);
        latch_deinit(&r->offered);
    }
    if (!r->accepted) discard(r);
    server__raft_call(s, &r->call, step_end);
}

static void begin(struct receiver *r)
{
    int rc = job_threads_start(&r->s->job_threads, "snapshot-in", receive, r);
    if (rc == 0) return;
    r->rc = rc;
    step_end(r->s, &r->call);
}

static void abort_receiver(struct receiver *r, const char *why)
{
    atomic_store(&r->aborted, why);
    peer_snapshot_in_abort(r->in);
}

void server__transfer(struct server *s, const struct node_transfer *t)
{
    ASSERT(server__has_role(ROLE_RAFT));
    struct receiver *r = LIST_OBJECT(t->arrival, struct receiver, arrival);
    switch (t->kind) {
    case NODE_TRANSFER_RECEIVE: begin(r); break;
    case NODE_TRANSFER_REFUSE: finish(r, t->why); break;
    case NODE_TRANSFER_ABORT: abort_receiver(r, t->why); break;
    case NODE_TRANSFER_CANCEL: (void)peer_snapshot_cancel(s->peers.transport, t->to, t->why); break;
    }
}

static void step_arrival(struct server *s, struct call_item *call)
{
    node_raft_arrival(s->raft.node, &((struct receiver *)(void *)call)->arrival);
}

void server__on_snapshot(void *arg, struct peer_snapshot_in *in)
{
    struct server *s = arg;
    struct receiver *r = server__need(s, sizeof *r);
    r->s = s;
    r->in = in;
    r->arrival.term = peer_snapshot_message(in)->term;
    server__raft_call(s, &r->call, step_arrival);
}
