/* Receiving a snapshot: steps 1 and 2 of server/install.h, as an errand. Everything that can fail
 * is done before raft sees the message. A start removes files whose names begin with "db.tmp". */
#include <stdio.h>

#include "base/err.h"
#include "convert/convert.h"
#include "server/server_int.h"
#include "snap/snap.h"

enum { PATH_BYTES = DATADIR_PATH_BYTES_MAX + 32, FILE_MODE = 0600 };

struct receiver {
    struct call_item offer; /* first */
    struct server *s;
    struct peer_snapshot_in *in;
    char body[PATH_BYTES]; /* the bbolt file, under its temporary and then its final name */
    char store[PATH_BYTES];
    struct latch offered;
    bool accepted;
    struct errmsg em;
};

static uint64_t now_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg);
}

static int copy_body(struct receiver *r, struct disk_file *file)
{
    struct server *s = r->s;
    const struct disk *d = s->disk;
    struct bytes piece;
    uint64_t offset = 0;
    int rc;
    while ((rc = peer_snapshot_read(r->in, &piece)) == 0 && piece.len > 0) {
        /* The piece, and the converted copy of the body up to its end. */
        if (!server__space_takes_snapshot(s, offset + 2 * piece.len)) return E_NOSPACE;
        rc = d->write(d->arg, file, offset, piece);
        if (rc < 0) return rc;
        offset += piece.len;
    }
    if (rc < 0) return rc;
    uint64_t start_ns = now_ns(s);
    rc = d->datasync(d->arg, file);
    histogram_add(&s->counts.snap_db_fsync, &HISTOGRAM_1MS_14, now_ns(s) - start_ns);
    return rc;
}

static int save_body(struct receiver *r)
{
    const struct disk *d = r->s->disk;
    struct disk_file *file = NULL;
    unsigned flags = DISK_WRITE | DISK_CREATE | DISK_TRUNCATE | DISK_STREAM;
    int rc = d->open(d->arg, r->body, flags, FILE_MODE, &file);
    if (rc == 0) {
        rc = copy_body(r, file);
        d->close(d->arg, file);
    }
    if (rc < 0) errmsg_set(&r->em, "%s: %s", r->body, err_text(rc));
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
    int rc = convert_to_lmdb(&o, r->body, r->store, NULL, &r->em);
    if (rc == 0) rc = server__store_load(s, r->store, &s->install.store, &r->em);
    if (rc == 0) rc = server__check_versions(&s->install.store, &r->em);
    if (rc < 0) return rc;
    const struct apply_start start = server__apply_start(&s->install.store);
    return node_snapshot_check(&m->snapshot->meta, m->term, &start, &r->em);
}

static int name_body(struct receiver *r)
{
    struct server *s = r->s;
    const struct disk *d = s->disk;
    char path[PATH_BYTES];
    int rc = snap_db_path(s->dir.snap, s->install.store.consistent_index, path, sizeof path);
    if (rc == 0) rc = d->rename(d->arg, r->body, path);
    if (rc == 0) memcpy(r->body, path, sizeof path);
    if (rc == 0) rc = d->sync_dir(d->arg, s->dir.snap);
    if (rc < 0) errmsg_set(&r->em, "%s: %s", r->body, err_text(rc));
    return rc;
}

static void step_snapshot(struct server *s, struct call_item *call)
{
    struct receiver *r = (struct receiver *)(void *)call;
    r->accepted = node_raft_snapshot(s->raft.node, peer_snapshot_message(r->in));
    latch_open(&r->offered);
}

static void discard(struct receiver *r)
{
    struct server *s = r->s;
    const struct disk *d = s->disk;
    char lock[PATH_BYTES + 8];
    (void)snprintf(lock, sizeof lock, "%s-lock", r->store);
    server__store_start_deinit(&s->install.store);
    (void)d->unlink(d->arg, r->body);
    (void)d->unlink(d->arg, r->store);
    (void)d->unlink(d->arg, lock);
    atomic_store(&s->install.busy, false);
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
    if (rc == 0) rc = name_body(r);
    if (rc == 0) {
        histogram_add(&s->counts.snap_db_save, &HISTOGRAM_100MS_10, now_ns(s) - start_ns);
        LOG(s->log, LOG_INFO, "saved database snapshot to disk", LOGF_STR("path", r->body));
        latch_init(&r->offered);
        server__raft_call(s, &r->offer, step_snapshot);
        latch_wait(&r->offered);
        latch_deinit(&r->offered);
    }
    if (!r->accepted) discard(r);
    if (rc < 0) refuse(s, r->in, r->em.text[0] != '\0' ? r->em.text : err_text(rc));
    if (rc == 0) peer_snapshot_in_finish(r->in, 204, NULL);
    alloc_free(s->alloc, r, sizeof *r);
}

void server__on_snapshot(void *arg, struct peer_snapshot_in *in)
{
    struct server *s = arg;
    if (atomic_exchange(&s->install.busy, true)) {
        refuse(s, in, "another snapshot is being installed");
        return;
    }
    struct receiver *r = server__need(s, sizeof *r);
    r->s = s;
    r->in = in;
    (void)snprintf(r->body, sizeof r->body, "%s.tmp.incoming", s->dir.db);
    (void)snprintf(r->store, sizeof r->store, "%s.tmp.received", s->dir.db);
    int rc = errands_start(&s->errands, "snapshot-in", receive, r);
    if (rc == 0) return;
    alloc_free(s->alloc, r, sizeof *r);
    atomic_store(&s->install.busy, false);
    refuse(s, in, err_text(rc));
}
