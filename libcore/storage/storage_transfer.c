/* Sending and receiving snapshots (storage/transfer.h). A start removes the temporary files, since
 * their names begin with "db.tmp". */
#include "storage/transfer.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "env/failpoint.h"
#include "snap/snap_v2.h"
#include "storage/start.h"
#include "wal/wal_fs.h"
#include "wal/wal_read.h"

enum { FILE_MODE = 0600 };

#define CONVERTED_SUFFIX ".tmp.received"

/* --- sending ---------------------------------------------------------------------------------- */

static uint64_t meta_number(const struct backend *b, struct backend_read *read, const char *name)
{
    struct bytes value;
    int rc = b->get(read, TABLE_META, bytes_str(name), &value);
    return rc == 0 && value.len == 8 ? endian_load_be64(value.data) : 0;
}

int storage_describe(const struct backend *b, struct backend_read *read, const struct alloc *alloc,
                     struct raft_message *m, struct errmsg *em)
{
    struct raft_snapshot *snapshot = m->snapshot;
    raft_index index = meta_number(b, read, "consistent_index");
    /* This member was elected while it still installs a snapshot itself. */
    if (index < snapshot->meta.index) return E_AGAIN;
    /* It has been deposed since. Upstream would take the snapshot, and have a log that ends in a
     * later term than its own. */
    const raft_term term = meta_number(b, read, "term");
    if (term > m->term) return E_AGAIN;
    snapshot->meta.index = index;
    snapshot->meta.term = term;
    struct membership *members = NULL;
    struct buf json;
    buf_init(&json, alloc, SNAP_JSON_BYTES_MAX);
    int rc = membership_load(alloc, b, read, &members, em);
    if (rc == 0) rc = node_conf_of_members(members, &snapshot->meta.conf);
    if (rc == 0) rc = snap_v2_encode_membership(members, &json);
    if (rc == 0) {
        rcbuf_unref(snapshot->data);
        snapshot->data = rcbuf_copy(alloc, buf_bytes(&json));
        if (snapshot->data == NULL) rc = E_NOMEM;
    }
    membership_unref(members);
    buf_deinit(&json);
    return rc;
}

/* --- receiving -------------------------------------------------------------------------------- */

static void converted_path(const struct storage *s, char out[STORAGE_PATH_BYTES_MAX])
{
    (void)snprintf(out, STORAGE_PATH_BYTES_MAX, "%s" CONVERTED_SUFFIX, s->dir->db);
}

/* Each step has one predecessor. storage_incoming_discard() is the only shortcut. */
static void advance(struct storage_incoming *in, enum storage_incoming_step from,
                    enum storage_incoming_step to)
{
    const enum storage_incoming_step was = atomic_exchange(&in->step, to);
    ASSERT(was == from);
}

void storage_incoming_begin(struct storage_incoming *in, const struct storage *s)
{
    advance(in, STORAGE_INCOMING_IDLE, STORAGE_INCOMING_RECEIVING);
    in->storage = *s;
    (void)snprintf(in->body, sizeof in->body, "%s.tmp.incoming", s->dir->db);
    converted_path(s, in->store);
}

static int copy_body(const struct disk *d, struct disk_file *file, storage_piece_fn next, void *arg)
{
    struct bytes piece;
    uint64_t offset = 0;
    int rc;
    while ((rc = next(arg, offset, &piece)) == 0 && piece.len > 0) {
        rc = d->write(d->arg, file, offset, piece);
        if (rc < 0) return rc;
        offset += piece.len;
    }
    return rc < 0 ? rc : d->datasync(d->arg, file);
}

int storage_incoming_save(struct storage_incoming *in, storage_piece_fn next, void *arg,
                          struct errmsg *em)
{
    ASSERT(atomic_load(&in->step) == STORAGE_INCOMING_RECEIVING);
    const struct disk *d = in->storage.opts->disk;
    struct disk_file *file = NULL;
    unsigned flags = DISK_WRITE | DISK_CREATE | DISK_TRUNCATE | DISK_STREAM;
    if (in->paced) flags |= DISK_PACED;
    int rc = d->open(d->arg, in->body, flags, FILE_MODE, &file);
    if (rc == 0) {
        rc = copy_body(d, file, next, arg);
        d->close(d->arg, file);
    }
    if (rc < 0) errmsg_set(em, "%s: %s", in->body, err_text(rc));
    return rc;
}

int storage_incoming_keep(struct storage_incoming *in, const struct storage_state *state,
                          struct raft_message *m, struct errmsg *em)
{
    const struct disk *d = in->storage.opts->disk;
    const char *dir = in->storage.dir->snap;
    const struct apply_start start = storage_apply_start(state);
    char path[STORAGE_PATH_BYTES_MAX];
    int rc = storage_state_check(state, em);
    if (rc == 0) rc = node_snapshot_check(&m->snapshot->meta, m->term, &start, em);
    if (rc < 0) return rc;
    /* After a crash, a start finds the file by the index in the WAL's record. */
    ASSERT(m->snapshot->meta.index == state->consistent_index);
    rc = snap_db_path(dir, state->consistent_index, path, sizeof path);
    if (rc == 0) rc = d->rename(d->arg, in->store, path);
    if (rc == 0) memcpy(in->store, path, sizeof path);
    if (rc == 0) FAILPOINT("snapDBRenameBeforeDirSync");
    const char *injected = rc == 0 ? FAILPOINT_TEXT("snapDBDirSyncError") : NULL;
    if (rc == 0) rc = injected != NULL ? E_IO : d->sync_dir(d->arg, dir);
    if (rc < 0) errmsg_set(em, "%s: %s", in->store, injected != NULL ? injected : err_text(rc));
    if (rc == 0) advance(in, STORAGE_INCOMING_RECEIVING, STORAGE_INCOMING_KEPT);
    return rc;
}

void storage_incoming_discard(struct storage_incoming *in)
{
    const enum storage_incoming_step step = atomic_load(&in->step);
    ASSERT(step == STORAGE_INCOMING_RECEIVING || step == STORAGE_INCOMING_KEPT);
    const struct disk *d = in->storage.opts->disk;
    char lock[STORAGE_PATH_BYTES_MAX];
    (void)snprintf(lock, sizeof lock, "%s" CONVERTED_SUFFIX "-lock", in->storage.dir->db);
    (void)d->unlink(d->arg, in->body);
    (void)d->unlink(d->arg, in->store);
    (void)d->unlink(d->arg, lock);
    advance(in, step, STORAGE_INCOMING_IDLE);
}

void storage_drop_received(const struct storage *s, raft_index index)
{
    const struct snap_opts o = storage_snap_opts(s);
    struct errmsg em = {""};
    if (snap_db_release(&o, s->dir->snap, index, &em) < 0)
        LOG(o.log, LOG_WARN, "failed to remove a .snap.db file", LOGF_STR("error", em.text));
}

void storage_incoming_placed(struct storage_incoming *in, raft_index index)
{
    advance(in, STORAGE_INCOMING_KEPT, STORAGE_INCOMING_PLACED);
    const struct disk *d = in->storage.opts->disk;
    (void)d->unlink(d->arg, in->body);
    storage_drop_received(&in->storage, index + 1);
}

void storage_incoming_end(struct storage_incoming *in)
{
    advance(in, STORAGE_INCOMING_PLACED, STORAGE_INCOMING_IDLE);
}

/* --- after a crash ---------------------------------------------------------------------------- */

static int found_one(void *arg, raft_index index, const char *name)
{
    *(bool *)arg = true;
    return 1;
}

int storage_has_received(const struct storage *s, bool *out)
{
    const struct snap_opts o = storage_snap_opts(s);
    *out = false;
    int rc = snap_db_each(&o, s->dir->snap, found_one, out);
    return *out || rc == E_NOENT ? 0 : rc;
}

static int newest_snapshot(const struct storage *s, raft_index *out, struct errmsg *em)
{
    struct wal_survey survey;
    int rc = wal_survey(s->opts, s->dir->wal, NULL, &survey, em);
    if (rc < 0) {
        errmsg_prefix(em, "cannot read the WAL in %s", s->dir->wal);
        return rc;
    }
    *out = 0;
    for (size_t i = 0; i < survey.snapshot_count; i++) {
        if (survey.snapshots[i].index > *out) *out = survey.snapshots[i].index;
    }
    wal_survey_deinit(&survey);
    return 0;
}

static int rewrite_segment(const struct storage *s, const char *name, struct errmsg *em)
{
    const struct disk *d = s->opts->disk;
    struct wal_rewrite all = {.file = NULL};
    struct wal_path path;
    int rc = wal_fs_join(s->dir->wal, name, &path, em);
    if (rc < 0) return rc;
    rc = d->open(d->arg, path.text, DISK_WRITE, FILE_MODE, &all.file);
    if (rc < 0) return wal_fs_fail(em, rc, "open", path.text);
    rc = wal_rewrite(s->opts, s->dir->wal, &all, em);
    const int synced = rc == 0 ? d->datasync(d->arg, all.file) : 0;
    d->close(d->arg, all.file);
    return synced < 0 ? wal_fs_fail(em, synced, "sync", path.text) : rc;
}

/* If the process was killed, or its sync failed, the snapshot's record may be in the page cache
 * only. A power loss must not leave the new store without it. */
static int sync_wal(const struct storage *s, struct errmsg *em)
{
    struct wal_reader *r = NULL;
    int rc = wal_reader_open(s->opts, s->dir->wal, UINT64_MAX, &r, em);
    if (rc == 0) rc = rewrite_segment(s, wal_reader_segment(r, 0).name, em);
    wal_reader_close(r);
    return rc < 0 ? rc : storage_sync_files(s, em);
}

/* The body is deleted last. If that fails it is not newer than the store, and never used again. */
static int put_in_place(const struct storage *s, const struct storage_format *format,
                        const char *body, struct errmsg *em)
{
    ASSERT(strcmp(body, s->dir->db) != 0); /* the body is deleted */
    const struct disk *d = s->opts->disk;
    char temp[STORAGE_PATH_BYTES_MAX];
    converted_path(s, temp);
    int rc = d->unlink(d->arg, temp);
    if (rc == 0 || rc == E_NOENT) rc = format->convert(format->arg, body, temp, em);
    if (rc < 0) return rc;
    const char *store = rc == 0 ? temp : body;
    rc = d->rename(d->arg, store, s->dir->db);
    if (rc == 0) rc = d->sync_dir(d->arg, s->dir->snap);
    if (rc < 0) {
        errmsg_set(em, "cannot rename %s to %s: %s", store, s->dir->db, err_text(rc));
        return rc;
    }
    LOG(s->opts->log, LOG_INFO, "installed the store received from the leader",
        LOGF_STR("from", body), LOGF_STR("path", s->dir->db));
    (void)d->unlink(d->arg, body);
    return 0;
}

/* The rename that put the store in place may not be durable yet. A newer body stays: its record may
 * be in the WAL, and count once a later commit index covers it. */
static void drop_left_over(const struct storage *s, raft_index applied)
{
    const struct disk *d = s->opts->disk;
    bool damaged = applied == UINT64_MAX;
    if (!damaged && d->sync_dir(d->arg, s->dir->snap) == 0) storage_drop_received(s, applied + 1);
}

/* Without the body, storage_open_wal() refuses the start. */
static int find_body(const struct storage *s, raft_index wanted, char body[STORAGE_PATH_BYTES_MAX])
{
    const struct disk *d = s->opts->disk;
    struct disk_stat st;
    int rc = snap_db_path(s->dir->snap, wanted, body, STORAGE_PATH_BYTES_MAX);
    if (rc == 0) rc = d->stat(d->arg, body, &st);
    if (rc == 0) return 1;
    return rc == E_NOENT ? 0 : rc;
}

int storage_find_received(const struct storage *s, raft_index applied,
                          char body[STORAGE_PATH_BYTES_MAX], struct errmsg *em)
{
    raft_index wanted = 0;
    bool any = false;
    int rc = storage_has_received(s, &any);
    if (any) rc = newest_snapshot(s, &wanted, em);
    return rc < 0 || wanted <= applied ? rc : find_body(s, wanted, body);
}

int storage_finish_install(const struct storage *s, const struct storage_format *format,
                           struct errmsg *em)
{
    char body[STORAGE_PATH_BYTES_MAX];
    raft_index applied = 0;
    raft_index wanted = 0;
    bool any = false;
    int rc = storage_has_received(s, &any);
    if (!any) return rc;
    rc = format->applied(format->arg, &applied, em);
    if (rc == 0) rc = newest_snapshot(s, &wanted, em);
    if (rc < 0) return rc;
    if (wanted <= applied) {
        drop_left_over(s, applied);
        return 0;
    }
    rc = find_body(s, wanted, body);
    if (rc == 0) return 0;
    if (rc > 0) rc = sync_wal(s, em);
    if (rc == 0) {
        LOG(s->opts->log, LOG_INFO, "Recovering from snapshot backend",
            LOGF_UINT("snapshot-index", wanted));
        rc = put_in_place(s, format, body, em);
    }
    if (rc < 0) errmsg_prefix(em, "cannot use the store received from the leader, %s", body);
    return rc;
}
