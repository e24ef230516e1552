/* A lower cluster version, offline; see downgrade.h. */
#include "offline/downgrade.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "node/node.h"
#include "offline/db_replace.h"
#include "offline/db_rows.h"
#include "offline/wal_store.h"
#include "snap/datadir.h"
#include "snap/snap.h"
#include "snap/snap_v2.h"
#include "wal/wal_read.h"

enum { VERSION_BYTES = 32 };

struct downgrade {
    const struct offline_opts *o;
    const struct datadir *dir;
    struct offline__target store;
    struct membership *members;
    struct membership_change change;
    struct wal_snapshot applied;
};

/* --- looking ------------------------------------------------------------------------------------------------ */

static int read_store(struct downgrade *d, struct errmsg *em)
{
    const struct backend *b = offline_db_face(d->store.db);
    struct backend_read *r = NULL;
    int rc = offline__meta_u64(d->store.db, "consistent_index", &d->applied.index, em);
    if (rc == 0) rc = offline__meta_u64(d->store.db, "term", &d->applied.term, em);
    if (rc == 0) rc = b->read_begin(b->arg, &r, em);
    if (rc < 0) return rc;
    rc = membership_load(d->o->alloc, b, r, &d->members, em);
    b->read_end(r);
    return rc;
}

static int check_backlog(const struct downgrade *d, struct errmsg *em)
{
    struct offline_backlog backlog;
    int rc = offline_log_backlog(d->o, d->dir->wal, d->applied.index, &backlog, em);
    if (rc < 0 || !backlog.sets_version) return rc;
    errmsg_set(em,
               "the WAL in %s has a version change that is not applied yet: start and stop the "
               "member once",
               d->dir->wal);
    return E_UNSUPPORTED;
}

static bool is_above(struct bytes version, struct convert_version to)
{
    struct convert_version now;
    return convert_version_parse(version, &now) && convert_version_below(to, now);
}

/* --- writing ------------------------------------------------------------------------------------------------ */

static int write_snap_file(const struct offline_opts *opts, const struct datadir *dir,
                           const struct membership *members, struct snap_content content,
                           struct errmsg *em)
{
    const struct snap_opts o = {.disk = opts->disk, .alloc = opts->alloc};
    struct buf json;
    buf_init(&json, opts->alloc, SNAP_FILE_BYTES_MAX);
    int rc = snap_v2_encode_membership(members, &json);
    content.data = buf_bytes(&json);
    if (rc == 0) rc = snap_write(&o, dir->snap, &content, em);
    buf_deinit(&json);
    return rc;
}

/* File, commit index and record, in the order of a server. */
int offline_raft_snapshot(const struct offline_opts *opts, const struct datadir *dir,
                          const struct membership *members, struct wal_snapshot applied,
                          struct errmsg *em)
{
    const struct wal_opts o = {.disk = opts->disk, .alloc = opts->alloc};
    struct wal_contents contents = WAL_CONTENTS_EMPTY;
    struct raft_conf_state conf = {.auto_leave = false};
    struct wal *w = NULL;
    int rc = node_conf_of_members(members, &conf);
    if (rc == 0) rc = wal_open_repair(&o, dir->wal, applied, &contents, NULL, &w, em);
    if (rc == 0 && contents.last_index < applied.index && !contents.start_found) {
        errmsg_set(em, "the WAL in %s ends before the last entry that the store has applied",
                   dir->wal);
        rc = E_CORRUPT;
    }
    const struct snap_content content = {
        .index = applied.index, .term = applied.term, .conf = &conf};
    if (rc == 0) rc = write_snap_file(opts, dir, members, content, em);
    if (rc == 0) rc = wal_save_commit(w, applied.index, em);
    if (rc == 0) rc = wal_save_snapshot(w, applied, &conf, em);
    wal_contents_deinit(&contents);
    int closed = wal_close(w, rc == 0 ? em : NULL);
    return rc < 0 ? rc : closed;
}

static int write_store(struct downgrade *d, struct errmsg *em)
{
    ASSERT(d->change.row_count == 1);
    const struct membership_row *row = &d->change.rows[0];
    const struct bbolt_overlay overlay = {row->table, row->key, row->value};
    struct convert_copy copy = offline__target_copy(&d->store);
    copy.overlay = &overlay;
    copy.overlay_count = 1;
    return offline__target_replace(&d->store, &copy, "migrate", NULL, em);
}

static int lower(struct downgrade *d, struct convert_version to, bool dry_run, struct errmsg *em)
{
    char text[VERSION_BYTES];
    if (membership_count(d->members) > 1) {
        errmsg_set(em,
                   "%s belongs to a cluster of %zu members, which share one version: downgrade the "
                   "running cluster (etcdctl downgrade)",
                   d->store.path, membership_count(d->members));
        return E_UNSUPPORTED;
    }
    (void)snprintf(text, sizeof text, "%u.%u.0", to.major, to.minor);
    int rc = offline__target_check(&d->store, &(struct convert_scan){.row = NULL}, em);
    if (rc == 0) rc = membership_set_version(d->members, bytes_str(text), &d->change);
    if (rc < 0 || dry_run) return rc;
    rc = offline_raft_snapshot(d->o, d->dir, d->change.next, d->applied, em);
    return rc < 0 ? rc : write_store(d, em);
}

int offline_downgrade(const struct offline_opts *o, const struct datadir *dir,
                      struct convert_version to, bool dry_run, struct errmsg *em)
{
    struct downgrade d = {.o = o, .dir = dir};
    int rc = offline__target_open(o, dir->db, &d.store, em);
    if (rc == 0) rc = read_store(&d, em);
    if (rc == 0) rc = check_backlog(&d, em);
    if (rc == 0 && is_above(membership_version(d.members), to)) rc = lower(&d, to, dry_run, em);
    if (rc == E_NOMEM) errmsg_set(em, "%s", err_text(rc));
    membership_unref(d.change.next);
    membership_unref(d.members);
    offline__target_close(&d.store);
    return rc;
}
