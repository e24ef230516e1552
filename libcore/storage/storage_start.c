/* From the files of a member to its node (storage/start.h; test/spec/walkthroughs.md, 1 and 3). */
#include "storage/start.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/err.h"
#include "node/node_version.h"
#include "pb/raftpb.h"
#include "snap/marker.h"
#include "wal/wal_fs.h"

enum { METADATA_BYTES_MAX = 64 };

void storage_start_deinit(struct storage_start *st)
{
    wal_survey_deinit(&st->survey);
    wal_contents_deinit(&st->contents);
}

/* --- the WAL ---------------------------------------------------------------------------------- */

/* A snapshot's file is written just before its record, so the newest file nearly always names where
 * the raft log begins. */
static struct wal_snapshot guess_snapshot(const struct storage *s)
{
    const struct snap_opts o = {.disk = s->opts->disk, .alloc = s->opts->alloc};
    struct wal_snapshot guess = {0, 0};
    struct snap_list files;
    if (snap_list(&o, s->dir->snap, &files, NULL) < 0) return guess;
    if (files.count > 0) guess = (struct wal_snapshot){files.names[0].index, files.names[0].term};
    snap_list_deinit(&files);
    return guess;
}

int storage_survey(struct storage_start *st, raft_index consistent_index, struct errmsg *em)
{
    ASSERT(st->wal == NULL); /* the entries of an open WAL begin after the old `snapshot` */
    const struct storage *s = &st->storage;
    const struct wal_snapshot guess = guess_snapshot(s);
    struct wal_survey *survey = &st->survey;
    struct wal_opts opts = *s->opts;
    opts.applied = st->rebuilds ? 0 : consistent_index;
    const struct wal_observer observer =
        storage_sendable_observer(&st->sendable, st->storage.opts->alloc);
    opts.observer = &observer;
    wal_survey_deinit(survey);
    int rc = wal_survey(&opts, s->dir->wal, st->read_only ? NULL : &guess, survey, em);
    st->unreadable = rc < 0;
    if (rc < 0) {
        errmsg_prefix(em, "cannot read the WAL in %s", s->dir->wal);
        return rc;
    }
    if (survey->snapshot_count > 0) st->snapshot = survey->snapshots[survey->snapshot_count - 1];
    st->newest_snapshot = st->snapshot.index;
    if (st->rebuilds) st->snapshot = (struct wal_snapshot){0, 0};
    return 0;
}

int storage_check_reach(const char *path, raft_index consistent_index, raft_index last,
                        raft_index snapshot, struct errmsg *em)
{
    if (last < consistent_index) {
        errmsg_set(em,
                   "the write-ahead log ends at index %" PRIu64
                   " but the store has applied index %" PRIu64 ": the end of the WAL is missing",
                   last, consistent_index);
        return E_CORRUPT;
    }
    if (snapshot <= consistent_index) return 0;
    errmsg_set(em,
               STORAGE_NO_SNAPSHOT_FILE ": %s is "
                                        "at index %" PRIu64
                                        " but the WAL starts at the snapshot at index %" PRIu64,
               path, consistent_index, snapshot);
    return E_NOENT;
}

int storage_sync_dirs(const struct disk *d, const char *dir, size_t above, struct errmsg *em)
{
    struct wal_path at;
    struct wal_path next;
    int rc = wal_fs_join(dir, ".", &at, em);
    for (size_t i = 0; rc == 0 && i <= above; i++) {
        rc = wal_fs_parent(at.text, &next, em);
        if (rc < 0 || strcmp(at.text, next.text) == 0) break;
        at = next;
        if (d->sync_dir(d->arg, at.text) == E_IO)
            rc = wal_fs_fail(em, E_IO, "sync directory", at.text);
    }
    return rc;
}

/* Closing LMDB's lock file would release its locks. */
static bool is_relied_on(const char *name)
{
    for (enum snap_marker m = 0; m < SNAP_MARKERS; m++) {
        if (strcmp(name, snap_marker_name(m)) == 0) return true;
    }
    return strcmp(name, "db") == 0 || wal_fs_has_suffix(name, ".snap") ||
           wal_fs_has_suffix(name, ".wal");
}

/* A file that cannot be opened is left to its reader. */
static int sync_file(const struct disk *d, const char *dir, const char *name, struct errmsg *em)
{
    struct disk_file *f = NULL;
    struct wal_path path;
    int rc = wal_fs_join(dir, name, &path, em);
    if (rc < 0 || d->open(d->arg, path.text, DISK_READ, 0, &f) < 0) return rc;
    rc = d->datasync(d->arg, f);
    d->close(d->arg, f);
    return rc < 0 ? wal_fs_fail(em, rc, "sync", path.text) : 0;
}

static int sync_files_in(const struct wal_opts *o, const char *dir, struct errmsg *em)
{
    struct wal_fs_names names = {0};
    int rc = wal_fs_list(o->disk, o->alloc, dir, &names, em);
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        if (is_relied_on(names.v[i])) rc = sync_file(o->disk, dir, names.v[i], em);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

int storage_sync_files(const struct storage *s, struct errmsg *em)
{
    enum { TO_PARENT_OF_ROOT = 3 };
    int rc = sync_files_in(s->opts, s->dir->wal, em);
    if (rc == 0) rc = sync_files_in(s->opts, s->dir->snap, em);
    if (rc == 0) rc = sync_files_in(s->opts, s->dir->member, em);
    if (rc == 0) rc = storage_sync_dirs(s->opts->disk, s->dir->wal, 1, em);
    return rc < 0 ? rc : storage_sync_dirs(s->opts->disk, s->dir->snap, TO_PARENT_OF_ROOT, em);
}

/* A process that was killed before a sync, or one that has copied or unpacked the directory, leaves
 * files and names in the page cache only. raft takes them for stable. */
static int sync_found(const struct storage_start *st, struct errmsg *em)
{
    ASSERT(!st->read_only);
    int rc = wal_sync(st->wal, em);
    return rc < 0 ? rc : storage_sync_files(&st->storage, em);
}

static int read_ids(struct storage_start *st, struct errmsg *em)
{
    struct pb_metadata meta;
    const struct bytes record = bytes_of(st->contents.metadata, st->contents.metadata_len);
    if (record.len == 0 || pb_metadata_decode(record, &meta) < 0) {
        errmsg_set(em,
                   "the WAL in %s has no readable metadata; replace the member, or restore what "
                   "`etcd-utl snapshot save --store-only` saves",
                   st->storage.dir->wal);
        return E_CORRUPT;
    }
    st->member_id = meta.node_id;
    st->cluster_id = meta.cluster_id;
    return 0;
}

/* As for a start, the snapshot's record may be in a segment that is not read. */
static int read_wal(struct storage_start *st, raft_index consistent_index, struct errmsg *em)
{
    struct wal_opts opts = *st->storage.opts;
    opts.applied = consistent_index;
    int rc = wal_read(&opts, st->storage.dir->wal, st->snapshot, &st->contents, em);
    return rc == E_WAL_SNAPSHOT_NOT_FOUND ? 0 : rc;
}

int storage_open_wal(struct storage_start *st, raft_index consistent_index, struct errmsg *em)
{
    ASSERT(st->wal == NULL);
    const struct datadir *dir = st->storage.dir;
    int rc = storage_check_reach(dir->db, consistent_index, st->survey.last_index,
                                 st->snapshot.index, em);
    if (rc < 0) return rc;
    rc = st->read_only ? read_wal(st, consistent_index, em)
                       : wal_survey_open(&st->survey, st->snapshot, &st->contents, &st->wal, em);
    if (rc == E_LOCKED) {
        errmsg_set(em, "%s is in use by another process; stop it, or use another --data-dir",
                   dir->wal);
    }
    if (rc < 0) return rc;
    if (st->survey.repaired)
        LOG(st->storage.opts->log, LOG_INFO, "repaired WAL", LOGF_STR("path", dir->wal));
    if (st->survey.stray_segments > 0) {
        LOG(st->storage.opts->log, LOG_WARN,
            "ignoring old WAL segments before a gap; the later ones suffice",
            LOGF_STR("path", dir->wal), LOGF_UINT("segments", st->survey.stray_segments));
    }
    st->floor = st->snapshot.index;
    if (st->contents.skipped.index != 0) st->snapshot = st->contents.skipped;
    rc = read_ids(st, em);
    return rc < 0 || st->read_only ? rc : sync_found(st, em);
}

int storage_create_wal(struct storage_start *st, uint64_t member_id, uint64_t cluster_id,
                       struct errmsg *em)
{
    ASSERT(!st->read_only);
    ASSERT(st->wal == NULL);
    const struct pb_metadata meta = {.node_id = member_id, .cluster_id = cluster_id};
    uint8_t bytes[METADATA_BYTES_MAX];
    struct bytes data = bytes_of(bytes, (size_t)(pb_metadata_write(&meta, bytes) - bytes));
    st->member_id = member_id;
    st->cluster_id = cluster_id;
    const struct storage *s = &st->storage;
    /* The start may have created any directory on the way. */
    int rc = storage_sync_dirs(s->opts->disk, s->dir->snap, SIZE_MAX, em);
    return rc < 0 ? rc : wal_create(s->opts, s->dir->wal, data, &st->wal, em);
}

/* --- the node --------------------------------------------------------------------------------- */

/* etcd 3.4 never writes the term, and keeps the one in a later version's backup or snapshot. */
static raft_term term_of_store(const struct storage_state *state)
{
    etcd_version cluster = etcd_version_parse(membership_version(state->members));
    return cluster == ETCD_VERSION(3, 4) ? 0 : state->consistent_term;
}

struct node_disk_state storage_disk_state(const struct storage_start *st,
                                          const struct storage_state *state)
{
    return (struct node_disk_state){.hard_state = st->contents.hard_state,
                                    .snapshot_index = st->snapshot.index,
                                    .snapshot_term = st->snapshot.term,
                                    .entries = st->contents.entries,
                                    .entry_count = st->contents.entry_count,
                                    .consistent_index = state->consistent_index,
                                    .consistent_term = term_of_store(state)};
}

bool storage_is_fresh(const struct storage_start *st, const struct storage_state *state)
{
    const struct node_disk_state disk = storage_disk_state(st, state);
    return node_never_started(&disk);
}

static raft_index last_hazard(const struct storage_start *st, const struct storage_state *state)
{
    return storage_sendable_hazard(&st->sendable, state->members, state->consistent_index);
}

static raft_index barrier(const struct storage_start *st, const struct storage_state *state)
{
    const raft_index hazard = last_hazard(st, state);
    const raft_index refusal =
        storage_sendable_refusal(&st->sendable, state->members, state->consistent_index);
    return hazard > refusal ? hazard : refusal;
}

int storage_check_entries(struct storage_start *st, const struct storage_state *state,
                          struct errmsg *em)
{
    struct raft_conf_state conf;
    struct raft_restored restored;
    struct node_disk_state disk = storage_disk_state(st, state);
    disk.conf = &conf;
    int rc = node_conf_of_members(state->members, &conf);
    if (rc == 0) rc = node_restore(&disk, &restored, em);
    st->foreign = rc == E_CORRUPT;
    return rc;
}

/* A member that joins has no first entries: it gets the whole raft log, or a snapshot. */
static int bootstrap(const struct storage_raft_opts *o, struct node_raft **out, struct errmsg *em)
{
    const struct raft_restored empty = {.entry_count = 0};
    struct raft_entry *first = NULL;
    size_t count = o->first_count;
    int rc = count > 0 ? node_first_entries(o->node.alloc, o->first, count, &first) : 0;
    if (rc < 0) return rc;
    rc = node_raft_new(&o->node, &empty, first, count, out, em);
    raft_entries_free(o->node.alloc, first, count);
    return rc;
}

int storage_new_raft(const struct storage_start *st, const struct storage_state *state,
                     const struct storage_raft_opts *opts, struct node_raft **out,
                     struct errmsg *em)
{
    if (storage_is_fresh(st, state)) return bootstrap(opts, out, em);
    struct raft_conf_state conf;
    struct raft_restored restored;
    struct node_raft_opts node = opts->node;
    struct node_disk_state disk = storage_disk_state(st, state);
    disk.conf = &conf;
    int rc = node_conf_of_members(state->members, &conf);
    if (rc == 0) rc = node_restore(&disk, &restored, em);
    if (rc < 0) return rc;
    restored.loadable = true;
    restored.floor = st->floor;
    /* It applies nothing, but may have the longest log and must then campaign. */
    if (st->awaits_repair) restored.conf_index = st->contents.hard_state.commit;
    if (node.floor_by_size && st->sendable.floor < st->floor) restored.floor = st->sendable.floor;
    node.stand_in = st->awaits_repair && !st->damaged;
    node.floor_wanted = st->floor;
    node.barrier_index = barrier(st, state);
    node.sizes = &st->sendable.sizes;
    node.terms = &st->sendable.terms;
    rc = node_raft_new(&node, &restored, NULL, 0, out, em);
    if (rc == 0 && (st->awaits_repair || st->damaged_index != 0)) {
        /* Clients may have seen every committed entry. */
        struct node_to_raft damaged = {.kind = NODE_DAMAGED,
                                       .index = restored.hard_state.commit,
                                       .unusable = st->awaits_repair};
        if (damaged.index < st->damaged_index) damaged.index = st->damaged_index;
        rc = node_raft_note(*out, &damaged);
    }
    return rc;
}

int storage_new_apply(const struct storage_start *st, const struct storage_state *state,
                      const struct node_apply_opts *opts, struct node_apply **out,
                      struct errmsg *em)
{
    const struct apply_start start = storage_apply_start(state);
    struct node_apply_opts o = *opts;
    o.snapshot_index = st->newest_snapshot;
    o.damaged = st->awaits_repair || st->damaged;
    o.replay_index = st->snapshot.index;
    o.storage_version = storage_version(state);
    o.has_hazard = last_hazard(st, state) != 0;
    return node_apply_new(&o, &start, out, em);
}
