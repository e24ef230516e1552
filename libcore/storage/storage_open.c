/* Opening the store and the WAL in the right order (storage/start.h).
 *
 * Everything that can refuse a start is checked before anything is changed. A lost or damaged store
 * is rebuilt if the WAL provably holds all of it: every entry from index 1 on, no snapshot before
 * the first normal entry, as in a restored or joined directory, none that a leader has sent, and
 * no change that a tool has made to the store (storage/sendable.h).
 * Otherwise a member of a cluster starts without it, and gets another (node/node_repair.h). */
#include "base/assert.h"
#include "base/err.h"
#include "node/node_repair.h"
#include "pb/raftpb.h"
#include "snap/marker.h"
#include "storage/start.h"
#include "wal/wal_fs.h"
#include "wal/wal_log.h"

/* --- rebuilding a lost store ------------------------------------------------------------------ */

struct whole {
    raft_index snapshot; /* the index of the last record of the member's own snapshots */
    bool normal;         /* a normal entry was met */
};

/* Returns 1 if the step shows that the WAL lacks some entries. */
static int lacks_entries(void *arg, const struct wal_step *s, struct errmsg *em)
{
    struct whole *w = arg;
    if (s->hole || s->installs != 0) return 1;
    if (s->record.type == WAL_ENTRY)
        w->normal |= s->entry.type == PB_ENTRY_NORMAL && s->entry.data.len > 0;
    if (s->record.type != WAL_SNAPSHOT || s->snapshot.index == 0 || s->received) return 0;
    const bool changed = s->snapshot.index == w->snapshot;
    w->snapshot = s->snapshot.index;
    return changed || !w->normal;
}

/* A WAL without any entry counts as whole, since there is nothing to lose. */
static int wal_is_whole(const struct storage *s, bool *whole, struct errmsg *em)
{
    struct wal_log_reader r;
    struct whole w = {.normal = false};
    int rc = wal_log_open_partial(&r, s->opts, s->dir->wal, 0, em);
    if (rc == 0) rc = wal_log_scan(&r, lacks_entries, &w, em);
    *whole = rc == 0 && r.log.received.index == 0;
    wal_log_close(&r);
    const bool has_gap = rc == E_WAL_SEQUENCE || rc == E_WAL_CRC;
    return rc > 0 || has_gap || rc == E_CORRUPT || rc == E_EOF ? 0 : rc;
}

/* Gives the next step, which must fit into a message beside the cause. */
static struct errmsg advise_on_loss(struct storage_start *st)
{
    enum { NAMED_PATHS_BYTES_MAX = 200 };
    const struct storage *s = &st->storage;
    const bool fits = strlen(s->dir->root) + strlen(s->dir->wal) <= NAMED_PATHS_BYTES_MAX;
    struct errmsg next = {"if other members serve, replace this one; otherwise keep the data "
                          "directory, and restore a backup"};
    struct disk_stat ignored;
    st->advice_code = "keep,replace,restore";
    if (s->opts->disk->stat(s->opts->disk->arg, s->dir->db, &ignored) >= 0) {
        st->advice_code = "keep,replace,rescue";
        errmsg_set(&next,
                   "%s, or the intact rows, which `etcd-utl snapshot save FILE --skip-damaged "
                   "--data-dir %s --wal-dir %s` saves",
                   next.text, fits ? s->dir->root : "DIR", fits ? s->dir->wal : "WAL_DIR");
    }
    errmsg_set(&next, "%s; see \"A damaged WAL or store\" in recovery.md", next.text);
    return next;
}

static int refuse_lost(struct storage_start *st, const char *why, struct errmsg *em)
{
    const struct datadir *d = st->storage.dir;
    const struct errmsg next = advise_on_loss(st);
    errmsg_set(em,
               "the store %s is missing or damaged (%s) and the WAL in %s is not complete "
               "enough to rebuild it",
               d->db, why[0] != '\0' ? why : "no such file", d->wal);
    errmsg_set(em, "%.*s; %s", (int)(ERRMSG_BYTES_MAX - sizeof "; " - strlen(next.text)), em->text,
               next.text);
    return E_CORRUPT;
}

/* A sole voter has nobody to ask. */
static int serve_intact_keys(struct storage_start *st, const struct storage_open_opts *o,
                             const char *why, struct errmsg *em)
{
    const struct storage *s = &st->storage;
    if (o->open_damaged == NULL || o->open_damaged(o->arg, em) < 0) return refuse_lost(st, why, em);
    LOG(s->opts->log, LOG_ERROR, "the store is damaged; serving the intact keys",
        LOGF_STR("reason", why), LOGF_STR("advice", HEALTH_SOLE_DAMAGE_ADVICE),
        LOGF_STR("advice-code", HEALTH_SOLE_DAMAGE_CODE));
    st->damaged = true;
    const raft_index index = o->state->consistent_index;
    if (st->wal == NULL) return storage_survey(st, index, em);
    return storage_check_reach(s->dir->db, index, wal_last_index(st->wal), st->floor, em);
}

/* If no donor is found, the intact keys of the damaged store are better than none. */
static int open_until_repair(struct storage_start *st, const struct storage_open_opts *o,
                             struct errmsg *em)
{
    ASSERT(st->wal != NULL); /* its lock keeps a second server away from the damaged store */
    st->damaged = o->open_damaged != NULL && o->open_damaged(o->arg, em) == 0;
    if (!st->damaged) return o->open_stand_in(o->arg, em);
    st->damaged_index = o->state->consistent_index;
    return storage_check_reach(st->storage.dir->db, st->damaged_index, st->survey.last_index, 0,
                               em);
}

/* Returns true if the WAL continues the damaged store, whose members are the committed ones. */
static bool can_go_on(const struct storage_start *st)
{
    const struct wal_contents *c = &st->contents;
    for (size_t i = 0; i < c->entry_count; i++) {
        const struct raft_entry *e = &c->entries[i];
        if (e->index > st->damaged_index && e->type != RAFT_ENTRY_NORMAL) return false;
    }
    return st->damaged_index != 0 && st->damaged_index >= st->snapshot.index;
}

/* The damaged file stays where it is, so that every start comes here until it is replaced. */
static int await_repair(struct storage_start *st, const struct storage_open_opts *o,
                        const char *why, struct errmsg *em)
{
    const struct storage *s = &st->storage;
    struct membership *members = NULL;
    if (o->open_stand_in == NULL) return serve_intact_keys(st, o, why, em);
    int rc = storage_survey(st, 0, em);
    if (rc == 0) rc = storage_open_wal(st, st->snapshot.index, em);
    if (rc < 0) return rc;
    rc = storage_members_of_wal(st, &members, em);
    if (rc < 0) return rc == E_NOMEM || rc == E_IO ? rc : serve_intact_keys(st, o, why, em);
    rc = open_until_repair(st, o, em);
    if (rc < 0) {
        membership_unref(members);
        return rc;
    }
    LOG(s->opts->log, LOG_ERROR,
        "the store is missing or damaged; repairing it from another member",
        LOGF_STR("path", s->dir->db), LOGF_STR("reason", why));
    if (can_go_on(st)) {
        membership_unref(members);
        return 0;
    }
    o->state->consistent_term = 0;
    membership_unref(o->state->members);
    o->state->members = members;
    o->state->consistent_index = st->snapshot.index;
    st->awaits_repair = true;
    return 0;
}

void storage_end_rebuild(const struct storage *s)
{
    (void)snap_marker_remove(s->opts->disk, s->dir->member, SNAP_MARKER_REBUILDING, NULL);
}

static int rebuild_store(struct storage_start *st, const struct storage_open_opts *o,
                         const char *why, struct errmsg *em)
{
    ASSERT(!st->read_only); /* a tool's inspection must not move the store */
    ASSERT(st->wal == NULL);
    const struct storage *s = &st->storage;
    bool whole = false;
    int rc = wal_is_whole(s, &whole, em);
    if (rc < 0) return rc;
    if (!whole) return await_repair(st, o, why, em);
    rc = snap_marker_write(s->opts->disk, s->dir->member, SNAP_MARKER_REBUILDING, BYTES_EMPTY, em);
    if (rc == 0) rc = storage_keep_broken(s, em);
    if (rc < 0) return rc;
    LOG(s->opts->log, LOG_WARN, "the store is missing or damaged; rebuilding it from the WAL",
        LOGF_STR("path", s->dir->db), LOGF_STR("reason", why));
    st->rebuilds = true;
    st->rebuilt_at = st->survey.last_index + 1;
    /* The first survey may have left out the entries that the damaged store claimed to hold. */
    rc = storage_survey(st, 0, em);
    return rc < 0 ? rc : o->open_store(o->arg, true, NULL, NULL, em);
}

/* A rebuild that was cut short has left its mark, and maybe a store that is older than the newest
 * snapshot. Without the mark, nothing shows that such a store belongs to this WAL. */
static int resume_rebuild(struct storage_start *st, const struct storage_state *state,
                          struct errmsg *em)
{
    const struct storage *s = &st->storage;
    bool marked = snap_marker_exists(s->opts->disk, s->dir->member, SNAP_MARKER_REBUILDING);
    bool whole = false;
    if (marked) st->rebuilt_at = st->survey.last_index + 1;
    if (state->consistent_index >= st->snapshot.index) return 0;
    int rc = wal_is_whole(s, &whole, em);
    if (rc < 0 || !whole) return rc;
    if (!marked) {
        errmsg_set(em,
                   STORAGE_NO_SNAPSHOT_FILE ": %s is older than the newest snapshot; the WAL is "
                                            "complete, so move the store away to have it rebuilt",
                   s->dir->db);
        return E_NOENT;
    }
    LOG(s->opts->log, LOG_WARN,
        "the store is older than its snapshot; rebuilding the rest from the WAL",
        LOGF_STR("path", s->dir->db));
    st->rebuilds = true;
    return storage_survey(st, 0, em);
}

/* --- the store -------------------------------------------------------------------------------- */

static int prepare_directory(const struct storage *s, struct errmsg *em)
{
    const struct snap_opts o = storage_snap_opts(s);
    return datadir_prepare(s->dir, &o, em);
}

/* A store without a WAL may be used only if it is empty, as after a crash in the first start. */
static int accept_new_store(const struct storage *s, const struct storage_state *state,
                            struct errmsg *em)
{
    bool used = state->consistent_index > 0 || state->has_keys ||
                membership_count(state->members) > 0;
    return used ? storage_refuse_without_wal(s, em) : 0;
}

static int accept_old_store(struct storage_start *st, const struct storage_state *state,
                            struct errmsg *em)
{
    int rc = storage_check_restored(st, state, em);
    return rc < 0 ? rc : resume_rebuild(st, state, em);
}

static int open_new_store(const struct storage *s, const struct storage_open_opts *o,
                          struct errmsg *em)
{
    int rc = prepare_directory(s, em);
    if (rc == 0) rc = o->open_store(o->arg, true, NULL, NULL, em);
    return rc < 0 ? rc : accept_new_store(s, o->state, em);
}

/* The survey of the WAL, which is done once whatever becomes of the store. */
struct scan {
    struct storage_start *st;
    const struct storage_state *state;
    bool done;
    int rc;
    struct errmsg em;
};

static int scan_wal(void *arg)
{
    struct scan *scan = arg;
    if (!scan->done) scan->rc = storage_survey(scan->st, scan->state->consistent_index, &scan->em);
    scan->done = true;
    return scan->rc;
}

/* Damage to the WAL is reported before damage to the store. */
static int open_old_store(struct storage_start *st, const struct storage_open_opts *o,
                          struct errmsg *em)
{
    struct scan scan = {.st = st, .state = o->state};
    int store_rc = o->open_store(o->arg, false, scan_wal, &scan, em);
    int rc = scan_wal(&scan);
    if (rc < 0) {
        *em = scan.em;
        return rc;
    }
    bool lost = store_rc == E_NOENT || store_rc == E_EOF || store_rc == E_CORRUPT;
    if (store_rc < 0 && !lost) return store_rc;
    const struct errmsg why = *em;
    rc = prepare_directory(&st->storage, em);
    if (rc < 0) return rc;
    return lost ? rebuild_store(st, o, why.text, em) : accept_old_store(st, o->state, em);
}

int storage_open(struct storage_start *st, const struct storage_open_opts *o, struct errmsg *em)
{
    ASSERT(!st->read_only);
    ASSERT(st->wal == NULL);
    int rc = o->wal_exists ? open_old_store(st, o, em) : open_new_store(&st->storage, o, em);
    if (rc == 0) rc = storage_state_check(o->state, em);
    if (rc < 0) return rc;
    if (!o->wal_exists) rc = storage_create_wal(st, o->member_id, o->cluster_id, em);
    if (rc == 0 && st->wal == NULL) rc = storage_open_wal(st, o->state->consistent_index, em);
    if (rc < 0) return rc;
    ASSERT(st->wal != NULL); /* only the holder of its lock may write member/log-floor */
    storage_sendable_open(&st->sendable, &st->storage, st->newest_snapshot, !o->wal_exists);
    return 0;
}

int storage_inspect(struct storage_start *st, const struct storage_state *state, bool wal_exists,
                    struct errmsg *em)
{
    ASSERT(st->wal == NULL);
    st->read_only = true;
    int rc = wal_exists ? storage_survey(st, state->consistent_index, em)
                        : accept_new_store(&st->storage, state, em);
    if (rc == 0 && wal_exists) rc = accept_old_store(st, state, em);
    if (rc == 0) rc = storage_state_check(state, em);
    if (rc < 0 || !wal_exists) return rc;
    rc = storage_open_wal(st, state->consistent_index, em);
    return rc < 0 ? rc : storage_check_entries(st, state, em);
}
