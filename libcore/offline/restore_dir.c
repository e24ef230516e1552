/* One member's directory while it is restored; see restore.h for the order of steps. */
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "node/node.h"
#include "offline/restore_int.h"
#include "os/nocow.h"
#include "pb/raftpb.h"
#include "raft/raft.h"
#include "snap/snap.h"
#include "snap/snap_v2.h"
#include "wal/wal_conf.h"
#include "wal/wal_fs.h"

enum { RESTORE_TERM = 1, CONF_BYTES_MAX = 64 * 1024 };

/* --- places ---------------------------------------------------------------------------------------------- */

/* Slashes at the end of `dir` are left out. */
static bool name(char out[DATADIR_PATH_BYTES_MAX], const char *dir, const char *rest)
{
    size_t len = strnlen(dir, DATADIR_PATH_BYTES_MAX);
    while (len > 1 && dir[len - 1] == '/')
        len--;
    int n = snprintf(out, DATADIR_PATH_BYTES_MAX, "%.*s%s", (int)len, dir, rest);
    return n > 0 && n < DATADIR_PATH_BYTES_MAX;
}

/* A log that is asked for inside `member` grows, and gets its name, with it. */
static bool name_log(struct offline__restore_dir *d, const char *wal_dir)
{
    char given[DATADIR_PATH_BYTES_MAX];
    size_t len = strlen(d->member);
    if (wal_dir == NULL || wal_dir[0] == '\0') return name(d->wal, d->building, "/wal");
    if (!name(given, wal_dir, "")) return false;
    if (strncmp(given, d->member, len) == 0 && given[len] == '/')
        return name(d->wal, d->building, given + len);
    return name(d->wal, given, "/" OFFLINE__WAL_RESTORING) && name(d->wal_final, given, "");
}

int offline__restore_dir_init(struct offline__restore_dir *d, const struct offline_opts *o,
                              const struct offline_restore_target *t, struct errmsg *em)
{
    *d = (struct offline__restore_dir){.o = o};
    bool fits = name(d->root, t->data_dir, "") && name(d->member, t->data_dir, "/member") &&
                name(d->building, t->data_dir, "/" DATADIR_RESTORING) &&
                name(d->snap, d->building, "/snap") && name(d->db, d->snap, "/db") &&
                name_log(d, t->wal_dir);
    if (fits) return 0;
    errmsg_set(em, "the path is too long: %s", t->data_dir);
    return E_TOOBIG;
}

static bool exists(const struct disk *disk, const char *path)
{
    struct disk_stat st;
    return disk->stat(disk->arg, path, &st) == 0;
}

/* The length of the shortest part of `path` that is not there; 0: all of it is. */
static size_t first_missing(const struct disk *disk, const char *path)
{
    char part[DATADIR_PATH_BYTES_MAX];
    size_t len = strlen(path);
    memcpy(part, path, len + 1);
    for (size_t i = 1; i <= len; i++) {
        if (part[i] != '/' && part[i] != '\0') continue;
        part[i] = '\0';
        if (!exists(disk, part)) return i;
        part[i] = path[i];
    }
    return 0;
}

static int sync_parent(const struct disk *disk, const char *path, struct errmsg *em)
{
    struct wal_path parent;
    int rc = wal_fs_parent(path, &parent, em);
    if (rc < 0) return rc;
    rc = disk->sync_dir(disk->arg, parent.text);
    return rc < 0 ? wal_fs_fail(em, rc, "sync directory", parent.text) : 0;
}

static int is_foreign(void *arg, const char *file)
{
    return !wal_fs_has_suffix(file, ".wal") && !wal_fs_has_suffix(file, ".tmp");
}

static int sweep_log(const struct offline_opts *o, const char *dir, struct errmsg *em)
{
    if (o->disk->list(o->disk->arg, dir, is_foreign, NULL) <= 0)
        return wal_fs_remove_dir(o->disk, o->alloc, dir, em);
    errmsg_set(em, "\"%s\" already exists and contains more than a WAL: move it away", dir);
    return E_EXIST;
}

/* What an earlier run left when it was killed. */
static int sweep(const struct offline__restore_dir *d, struct errmsg *em)
{
    const struct disk *disk = d->o->disk;
    struct wal_path path;
    if (d->was_marked && d->wal_final[0] != '\0' && exists(disk, d->wal) &&
        wal_fs_join(d->wal_final, OFFLINE__FIRST_SEGMENT, &path, NULL) == 0)
        (void)disk->unlink(disk->arg, path.text);
    int rc = sweep_log(d->o, d->wal, em);
    if (rc == 0) rc = wal_fs_remove_dir(disk, d->o->alloc, d->snap, em);
    /* `building` stays, since a server may be watching it. */
    if (rc == 0) rc = wal_fs_join(d->building, "wal", &path, em);
    return rc < 0 ? rc : sweep_log(d->o, path.text, em);
}

static void unmark(const struct offline__restore_dir *d);

/* Without the lock, a second restore would sweep away the files of one that is still running. */
static int claim(struct offline__restore_dir *d, struct errmsg *em)
{
    int rc = wal_fs_mkdir_all(d->o->disk, d->building, em);
    if (rc < 0) return rc;
    rc = filelock_take_dir(d->building, &d->lock);
    if (rc == E_LOCKED) {
        errmsg_set(em, "another restore into \"%s\" is running; wait for it, or end it", d->root);
        return rc;
    }
    if (rc < 0) return wal_fs_fail(em, rc, "open", d->building);
    rc = sweep(d, em);
    if (rc < 0) filelock_drop(&d->lock);
    return rc;
}

int offline__restore_dir_begin(struct offline__restore_dir *d, struct errmsg *em)
{
    const struct disk *disk = d->o->disk;
    d->was_marked = exists(disk, d->building);
    d->made_from = first_missing(disk, d->root);
    int rc = claim(d, em);
    if (rc < 0 && rc != E_LOCKED) unmark(d);
    if (rc < 0) return rc;
    d->begun = true;
    nocow_mark_if_empty(d->building);
    rc = wal_fs_mkdir_all(disk, d->snap, em);
    if (rc == 0) rc = sync_parent(disk, d->building, em);
    if (rc == 0 && d->made_from > 0) rc = sync_parent(disk, d->root, em);
    if (rc < 0 || d->wal_final[0] == '\0') return rc;
    d->wal_made_from = first_missing(disk, d->wal_final);
    rc = wal_fs_mkdir_all(disk, d->wal_final, em);
    if (rc == 0) nocow_mark_if_empty(d->wal_final);
    return rc;
}

/* --- log and .snap file --------------------------------------------------------------------------------------- */

static int put_snapshot_record(struct wal *w, const struct raft_conf_state *conf, raft_index index,
                               const struct alloc *alloc, struct errmsg *em)
{
    struct pb_wal_snapshot s = {.index = index, .term = RESTORE_TERM, .has_conf_state = true};
    struct buf data;
    s.conf_state = wal_conf_view(conf);
    s.conf_state.auto_leave_unset = true; /* as upstream's restore leaves it */
    buf_init(&data, alloc, CONF_BYTES_MAX);
    int rc = pb_wal_snapshot_put(&s, &data);
    const struct wal_record record = {WAL_SNAPSHOT, buf_bytes(&data)};
    if (rc == 0) rc = wal_append(w, &record, 1, em);
    if (rc == 0) rc = wal_sync(w, em);
    buf_deinit(&data);
    return rc;
}

static int put_snap_file(struct offline__restore_dir *d, const struct membership *m,
                         const struct raft_conf_state *conf, raft_index index, struct errmsg *em)
{
    const struct snap_opts o = {.disk = d->o->disk, .alloc = d->o->alloc};
    struct buf json;
    buf_init(&json, d->o->alloc, SNAP_FILE_BYTES_MAX);
    int rc = snap_v2_encode_membership(m, &json);
    const struct snap_content content = {.index = index,
                                         .term = RESTORE_TERM,
                                         .conf = conf,
                                         .bare_conf = true,
                                         .data = buf_bytes(&json)};
    if (rc == 0) rc = snap_write(&o, d->snap, &content, em);
    buf_deinit(&json);
    return rc;
}

/* Entries and state, the .snap file, and then its record, as upstream writes them. */
static int fill_log(struct offline__restore_dir *d, struct wal *w, const struct config_cluster *c,
                    const struct membership *m, struct errmsg *em)
{
    struct raft_entry *first = NULL;
    struct raft_conf_state conf = {.auto_leave = false};
    const struct raft_hard_state state = {
        .term = RESTORE_TERM, .vote = c->members[0].id, .commit = c->count};
    int rc = node_conf_of_members(m, &conf);
    if (rc == 0) rc = node_first_entries(d->o->alloc, c->members, c->count, &first);
    if (rc < 0) return rc;
    rc = wal_save(w, &state, first, c->count, em);
    if (rc == 0) rc = wal_sync(w, em);
    raft_entries_free(d->o->alloc, first, c->count);
    if (rc == 0) rc = put_snap_file(d, m, &conf, c->count, em);
    if (rc == 0) rc = put_snapshot_record(w, &conf, c->count, d->o->alloc, em);
    return rc;
}

int offline__restore_dir_log(struct offline__restore_dir *d, const struct config_cluster *c,
                             const struct member *member, struct errmsg *em)
{
    const struct wal_opts o = {.disk = d->o->disk, .alloc = d->o->alloc};
    const struct membership_content content = {.members = c->members, .member_count = c->count};
    const struct pb_metadata meta = {.node_id = member->id, .cluster_id = c->id};
    uint8_t raw[64];
    struct bytes metadata = bytes_of(raw, (size_t)(pb_metadata_write(&meta, raw) - raw));
    struct membership *m = NULL;
    struct wal *w = NULL;
    int rc = membership_new(d->o->alloc, &content, &m);
    if (rc == 0) rc = wal_create(&o, d->wal, metadata, &w, em);
    if (rc == 0) rc = fill_log(d, w, c, m, em);
    struct errmsg ignored;
    int closed = wal_close(w, rc == 0 ? em : &ignored);
    membership_unref(m);
    return rc < 0 ? rc : closed;
}

/* --- names -------------------------------------------------------------------------------------------------------- */

static int move(const struct disk *disk, const char *from, const char *to, struct errmsg *em)
{
    int rc = disk->rename(disk->arg, from, to);
    return rc < 0 ? wal_fs_fail(em, rc, "rename", from) : 0;
}

static int give_to_owner(const struct offline__restore_dir *d, const char *path, struct errmsg *em)
{
    const struct disk *disk = d->o->disk;
    int rc = disk->own_tree_like == NULL ? 0 : disk->own_tree_like(disk->arg, path, d->root);
    return rc < 0 ? wal_fs_fail(em, rc, "set the owner of", path) : 0;
}

/* Moves the one segment up into the directory that was given, which may be a mount point. */
static int place_log(struct offline__restore_dir *d, struct errmsg *em)
{
    const struct disk *disk = d->o->disk;
    struct wal_path from;
    struct wal_path to;
    int rc = wal_fs_join(d->wal, OFFLINE__FIRST_SEGMENT, &from, em);
    if (rc == 0) rc = wal_fs_join(d->wal_final, OFFLINE__FIRST_SEGMENT, &to, em);
    if (rc == 0) rc = give_to_owner(d, d->wal_made_from > 0 ? d->wal_final : d->wal, em);
    if (rc == 0) rc = move(disk, from.text, to.text, em);
    if (rc < 0) return rc;
    d->wal_placed = true;
    rc = sync_parent(disk, to.text, em);
    return rc == 0 && d->wal_made_from > 0 ? sync_parent(disk, d->wal_final, em) : rc;
}

int offline__restore_dir_place(struct offline__restore_dir *d, struct errmsg *em)
{
    const struct disk *disk = d->o->disk;
    int rc = disk->sync_dir(disk->arg, d->snap);
    if (rc == 0) rc = disk->sync_dir(disk->arg, d->building);
    if (rc < 0) return wal_fs_fail(em, rc, "sync directory", d->building);
    rc = give_to_owner(d, d->building, em);
    if (rc == 0 && d->wal_final[0] != '\0') rc = place_log(d, em);
    if (rc == 0) rc = move(disk, d->building, d->member, em);
    if (rc < 0) return rc;
    d->placed = true;
    rc = sync_parent(disk, d->member, em);
    if (rc < 0 || !d->wal_placed) return rc;
    /* Until now it has shown a later run that the segment beside it is this restore's. */
    (void)disk->rmdir(disk->arg, d->wal);
    return sync_parent(disk, d->wal, em);
}

static void remove_folders(const struct offline__restore_dir *d, const char *dir)
{
    struct wal_fs_names names = {0};
    if (wal_fs_list(d->o->disk, d->o->alloc, dir, &names, NULL) < 0) return;
    for (size_t i = 0; i < names.count; i++) {
        struct wal_path path;
        if (wal_fs_join(dir, names.v[i], &path, NULL) == 0)
            (void)wal_fs_remove_dir(d->o->disk, d->o->alloc, path.text, NULL);
    }
    wal_fs_names_deinit(&names);
}

/* Removes `folder` and those above it, as far as they were made here: down to a length of `made_from` (0: none was). */
static void unmake(const struct disk *disk, const char *folder, size_t made_from)
{
    char path[DATADIR_PATH_BYTES_MAX];
    size_t len = strlen(folder);
    memcpy(path, folder, len + 1);
    while (made_from > 0 && len >= made_from) {
        path[len] = '\0';
        if (disk->rmdir(disk->arg, path) < 0) break;
        while (len > 0 && path[len - 1] != '/')
            len--;
        while (len > 0 && path[len - 1] == '/')
            len--;
    }
}

/* Takes a log of its own folder away, under whichever name it is. */
static void remove_log(const struct offline__restore_dir *d)
{
    const struct disk *disk = d->o->disk;
    struct wal_path placed;
    if (d->wal_final[0] == '\0') return;
    if (d->wal_placed && wal_fs_join(d->wal_final, OFFLINE__FIRST_SEGMENT, &placed, NULL) == 0)
        (void)disk->unlink(disk->arg, placed.text);
    (void)sweep_log(d->o, d->wal, NULL);
    unmake(disk, d->wal_final, d->wal_made_from);
}

static void unmark(const struct offline__restore_dir *d)
{
    const struct disk *disk = d->o->disk;
    if (d->placed || !d->was_marked)
        (void)disk->rmdir(disk->arg, d->placed ? d->member : d->building);
    unmake(disk, d->root, d->made_from);
}

void offline__restore_dir_end(struct offline__restore_dir *d, bool undo)
{
    if (!d->begun) return;
    if (undo) {
        remove_log(d);
        remove_folders(d, d->placed ? d->member : d->building);
        unmark(d);
    }
    filelock_drop(&d->lock);
    d->begun = false;
}
