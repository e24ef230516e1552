/* Receiving a snapshot: steps 1 and 2 of server/install.h, as an errand. Everything that can fail
 * is done before raft sees the message. */
#include "base/err.h"
#include "convert/convert.h"
#include "server/server_int.h"

struct receiver {
    struct call_item offer; /* first */
    struct server *s;
    struct peer_snapshot_in *in;
    uint64_t written_ns; /* when the last piece was written, and the sync began */
    struct latch offered;
    bool accepted;
    struct errmsg em;
};

static uint64_t now_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg);
}

static int next_piece(void *arg, uint64_t offset, struct bytes *piece)
{
    struct receiver *r = arg;
    int rc = peer_snapshot_read(r->in, piece);
    r->written_ns = now_ns(r->s);
    if (rc < 0 || piece->len == 0) return rc;
    /* The piece, and the converted copy of the body up to its end. */
    return server__space_takes_snapshot(r->s, offset + 2 * piece->len) ? 0 : E_NOSPACE;
}

static int save_body(struct receiver *r)
{
    struct server *s = r->s;
    int rc = storage_incoming_save(&s->install.files, next_piece, r, &r->em);
    if (rc == 0)
        histogram_add(&s->counts.snap_db_fsync, &HISTOGRAM_1MS_14, now_ns(s) - r->written_ns);
    return rc;
}

static int give_up_at_stop(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    const struct server *s = arg;
    return atomic_load(&s->phase) >= SERVER_STOPPING ? E_STOPPED : 0;
}

static int load_store(struct receiver *r)
{
    struct server *s = r->s;
    struct raft_message *m = peer_snapshot_message(r->in);
    const struct convert_opts o = {
        .disk = s->disk, .alloc = s->alloc, .progress = give_up_at_stop, .arg = s};
    struct storage_incoming *files = &s->install.files;
    int rc = convert_to_lmdb(&o, files->body, files->store, NULL, &r->em);
    if (rc == 0) rc = server__store_load(s, files->store, &s->install.store, &r->em);
    return rc < 0 ? rc : storage_incoming_keep(files, &s->install.store.state, m, &r->em);
}

static void step_snapshot(struct server *s, struct call_item *call)
{
    struct receiver *r = (struct receiver *)(void *)call;
    r->accepted = node_raft_snapshot(s->raft.node, peer_snapshot_message(r->in));
    latch_open(&r->offered);
}

static void discard(struct server *s)
{
    server__store_start_deinit(&s->install.store);
    storage_incoming_discard(&s->install.files);
}

static void refuse(struct server *s, struct peer_snapshot_in *in, const char *why)
{
    struct errmsg em = {""};
    errmsg_set(&em, "failed to save KV snapshot (%s)", why);
    LOG(s->log, LOG_WARN, "failed to save incoming database snapshot",
        LOGF_HEX("remote-snapshot-sender-id", peer_snapshot_message(in)->from),
        LOGF_STR("error", why));
    peer_snapshot_in_finish(in, 500, em.text);
}

static void receive(void *arg)
{
    struct receiver *r = arg;
    struct server *s = r->s;
    uint64_t start_ns = now_ns(s);
    int rc = save_body(r);
    if (rc == 0) rc = load_store(r);
    if (rc == 0) {
        histogram_add(&s->counts.snap_db_save, &HISTOGRAM_100MS_10, now_ns(s) - start_ns);
        LOG(s->log, LOG_INFO, "saved database snapshot to disk",
            LOGF_STR("path", s->install.files.body));
        latch_init(&r->offered);
        server__raft_call(s, &r->offer, step_snapshot);
        latch_wait(&r->offered);
        latch_deinit(&r->offered);
    }
    if (!r->accepted) discard(s);
    if (rc < 0) refuse(s, r->in, r->em.text[0] != '\0' ? r->em.text : err_text(rc));
    if (rc == 0) peer_snapshot_in_finish(r->in, 204, NULL);
    alloc_free(s->alloc, r, sizeof *r);
}

void server__on_snapshot(void *arg, struct peer_snapshot_in *in)
{
    struct server *s = arg;
    const struct storage storage = server__storage(s);
    if (!storage_incoming_begin(&s->install.files, &storage)) {
        refuse(s, in, "another snapshot is being installed");
        return;
    }
    struct receiver *r = server__need(s, sizeof *r);
    r->s = s;
    r->in = in;
    int rc = errands_start(&s->errands, "snapshot-in", receive, r);
    if (rc == 0) return;
    alloc_free(s->alloc, r, sizeof *r);
    storage_incoming_end(&s->install.files);
    refuse(s, in, err_text(rc));
}
