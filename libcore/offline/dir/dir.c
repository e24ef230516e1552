/* Opening a data directory, in the order of a server's start; see dir.h. */
#include "offline/dir/dir.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "offline/db_rows.h"
#include "offline/dir/dir_int.h"
#include "snap/marker.h"

/* --- the store -------------------------------------------------------------------------------- */

static bool has_keys(const struct backend *b, struct backend_read *read)
{
    struct backend_cursor *c = NULL;
    if (b->cursor_open(read, TABLE_KEY, &c) < 0) return true;
    int rc = b->seek(c, BYTES_EMPTY, NULL, NULL);
    b->cursor_close(c);
    return rc != E_NOTFOUND;
}

int offline_dir_read_state(struct offline_db *db, struct storage_state *out, struct errmsg *em)
{
    const struct backend *b = offline_db_face(db);
    struct backend_read *read = NULL;
    struct bytes version;
    int rc = offline__meta_u64(db, "consistent_index", &out->consistent_index, em);
    if (rc == 0) rc = offline__meta_u64(db, "term", &out->consistent_term, em);
    if (rc == 0) rc = b->read_begin(b->arg, &read, em);
    if (rc < 0) return rc;
    if (b->get(read, TABLE_META, bytes_str("storageVersion"), &version) == 0) {
        (void)snprintf(out->storage_version, sizeof out->storage_version, "%.*s", (int)version.len,
                       (const char *)version.data);
    }
    rc = membership_load(offline_db_opts(db)->alloc, b, read, &out->members, em);
    out->has_keys = has_keys(b, read);
    b->read_end(read);
    if (rc < 0 && em->text[0] == '\0')
        errmsg_set(em, "cannot read the members in %s: %s", offline_db_info(db)->path,
                   err_text(rc));
    return rc;
}

/* A WAL that cannot be read is reported later. */
static void find_received(struct offline_dir *d, const struct convert_opts *reading)
{
    char body[STORAGE_PATH_BYTES_MAX];
    struct errmsg ignored = {""};
    raft_index applied = 0;
    bool any = false;
    if (storage_has_received(&d->start.storage, &any) < 0 || !any) return;
    if (convert_applied(reading, d->store_path, &applied, &ignored) < 0) return;
    if (storage_find_received(&d->start.storage, applied, body, &ignored) <= 0) return;
    memcpy(d->store_path, body, sizeof body);
    d->work = OFFLINE_DIR_INSTALLING;
}

static int find_store(struct offline_dir *d, struct errmsg *em)
{
    const struct disk *disk = d->o->disk;
    const struct convert_dir_opts o = {.base = {.disk = disk, .alloc = d->o->alloc},
                                       .dir = &d->paths};
    struct disk_stat st;
    if (disk->stat(disk->arg, d->paths.snap, &st) < 0 || !st.is_dir) return 0;
    int rc = offline_db_wait(d->o, d->paths.db, em);
    if (rc == 0) rc = convert_dir_takes_leftover(&o, em);
    if (rc < 0) return rc;
    if (rc > 0) {
        (void)snprintf(d->store_path, sizeof d->store_path, "%s.upstream", d->paths.db);
        d->work = OFFLINE_DIR_CONVERTING;
    }
    find_received(d, &o.base);
    return 0;
}

static bool has_segments(const struct offline_dir *d)
{
    struct errmsg ignored = {""};
    bool exists = false;
    return wal_exists(&d->wal, d->paths.wal, &exists, &ignored) == 0 && exists;
}

static int open_store(struct offline_dir *d, enum offline_dir_use use, struct errmsg *em)
{
    d->store.path = d->store_path;
    const bool locks = use == OFFLINE_DIR_WRITE || use == OFFLINE_DIR_REWRITE;
    int rc = locks ? offline__target_open(d->o, d->store_path, &d->store, em)
                   : offline_db_open(d->o, d->store_path, &d->store.db, em);
    if (rc == E_NOENT && snap_marker_exists(d->o->disk, d->paths.member, SNAP_MARKER_REBUILDING)) {
        d->work = OFFLINE_DIR_REBUILDING;
        errmsg_set(em, "%s: %s; " OFFLINE__START_ONCE, d->paths.root, offline_dir_work_text(d));
    } else if (rc == E_NOENT && has_segments(d)) {
        errmsg_advise(em, rc,
                      "only the WAL is there; mount the store's volume, or if the store is "
                      "lost, " OFFLINE__START_ONCE);
    }
    return rc;
}

/* --- the start -------------------------------------------------------------------------------- */

static int inspect(struct offline_dir *d, struct errmsg *em)
{
    const struct snap_opts quiet = storage_snap_opts(&d->start.storage);
    int rc = wal_exists(&d->wal, d->paths.wal, &d->has_wal, em);
    if (rc < 0) d->tail_error = (struct offline_dir_error){rc, *em};
    if (rc == 0 && d->state.members == NULL) return d->refusal.rc;
    if (rc == 0) rc = storage_inspect(&d->start, &d->state, d->has_wal, em);
    /* A reader may be unable to list a directory that the member can. */
    struct errmsg why = {""};
    if (rc == 0 && datadir_look(&d->paths, &quiet, &why) == E_UNSUPPORTED) {
        *em = why;
        rc = E_UNSUPPORTED;
    }
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    if (d->start.rebuilds) d->work = OFFLINE_DIR_REBUILDING;
    return rc;
}

static int correct_members(struct offline_dir *d, struct errmsg *em)
{
    const struct v2_legacy_dir dir = {d->o->disk, d->o->alloc, &d->paths};
    *em = d->tail_error.em;
    int rc = d->tail_error.rc < 0 ? d->tail_error.rc : offline__dir_need_wal(d, em);
    v2_correction_init(&d->correction, d->o->alloc, d->state.members, d->stored.index);
    if (rc == 0) rc = v2_correct_by_wal(&d->correction, &dir, em);
    if (rc < 0) errmsg_prefix(em, "etcd 3.5 and older keep their members in the WAL");
    membership_unref(d->state.members);
    d->state.members = membership_ref(d->correction.members);
    return rc;
}

int offline_dir_open(struct offline_dir *d, const struct offline_opts *o, const char *root,
                     const char *wal_dir, enum offline_dir_use use, struct errmsg *em)
{
    *d = (struct offline_dir){.o = o,
                              .use = use,
                              .store.lock = FILELOCK_NONE,
                              .wal = {.disk = o->disk, .alloc = o->alloc},
                              .start.storage = {&d->paths, &d->wal}};
    if (offline_dir_paths(o->disk, root, wal_dir, &d->paths, em) < 0) return E_TOOBIG;
    (void)snprintf(d->store_path, sizeof d->store_path, "%s", d->paths.db);
    d->diverged = snap_marker_exists(o->disk, d->paths.member, SNAP_MARKER_DIVERGED) ||
                  snap_marker_exists(o->disk, d->paths.member, SNAP_MARKER_EMPTIED);
    d->rejoining = snap_marker_exists(o->disk, d->paths.member, SNAP_MARKER_REJOIN);
    int rc = datadir_check_restored(&d->paths, o->disk, em);
    if (rc == 0) rc = snap_markers_check(o->disk, d->paths.member, em);
    if (rc == 0 && use != OFFLINE_DIR_REWRITE) rc = find_store(d, em);
    if (rc == 0) rc = open_store(d, use, em);
    if (rc < 0) return rc;
    d->refusal.rc = offline_dir_read_state(d->store.db, &d->state, &d->refusal.em);
    d->is_old = offline_db_info(d->store.db)->kind == OFFLINE_BBOLT && d->state.members != NULL &&
                v2_members_are_old(d->state.members);
    if (use == OFFLINE_DIR_READ || use == OFFLINE_DIR_WRITE) {
        d->refusal.rc = inspect(d, &d->refusal.em);
        offline__dir_find_tail(d, wal_dir != NULL && wal_dir[0] != '\0');
        if (d->is_old) d->members_error.rc = correct_members(d, &d->members_error.em);
    }
    return offline_db_outcome(d->store.db, 0, em);
}

void offline_dir_unlock(struct offline_dir *d)
{
    offline__target_unlock(&d->store);
    d->unlocked = true;
}

void offline__dir_assert_with_wal(const struct offline_dir *d)
{
    ASSERT(d->start.storage.dir == &d->paths);
    ASSERT(d->use == OFFLINE_DIR_READ || d->use == OFFLINE_DIR_WRITE);
    ASSERT(!d->unlocked);
}

void offline_dir_close(struct offline_dir *d)
{
    if (d->current != d->store.db) offline_db_close(d->current);
    offline__target_close(&d->store);
    membership_unref(d->members);
    storage_state_deinit(&d->state);
    storage_start_deinit(&d->start);
    v2_correction_deinit(&d->correction);
    d->current = NULL;
    d->members = NULL;
}

/* Upstream leaves no trace of a start that was killed before its first commit. */
bool offline_dir_is_unused_restore(const struct offline_dir *d)
{
    return offline_db_info(d->store.db)->kind == OFFLINE_LMDB && d->state.members != NULL &&
           storage_is_unused_restore(&d->start.storage, &d->state);
}

/* --- messages --------------------------------------------------------------------------------- */

const char *offline_dir_work_text(const struct offline_dir *d)
{
    static const char *const TEXTS[] = {
        [OFFLINE_DIR_CONVERTING] = "the conversion of upstream's store was interrupted",
        [OFFLINE_DIR_INSTALLING] = "a store from the leader is not installed yet",
        [OFFLINE_DIR_REBUILDING] = "the rebuild of the store from the WAL was interrupted"};
    ASSERT(d->work != OFFLINE_DIR_SETTLED);
    return TEXTS[d->work];
}

void offline_dir_warn(const struct offline_dir *d, const char *format, ...)
{
    char text[ERRMSG_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (d->o->warn != NULL) d->o->warn(d->o->warn_arg, text);
}

void offline_dir_warn_of_marks(const struct offline_dir *d)
{
    if (d->diverged) offline_dir_warn(d, "%s: " OFFLINE__DIVERGED, d->paths.root);
    if (d->rejoining) offline_dir_warn(d, "%s: " OFFLINE__REJOINING, d->paths.root);
}
