/* Changing a member's store outside its log (dir.h).
 *
 * The WAL's entries have their results only on the store that they were written for. So the steps
 * are these, and a start after any of them finds the old data or the new:
 *
 *   1. The WAL is synced, and the store is replaced by one with all committed entries.
 *   2. The changed store is written under a temporary name, and checked.
 *   3. A raft snapshot is recorded, so that a joiner gets the store and not the entries.
 *   4. The changed store gets its name. */
#include "base/assert.h"
#include "base/err.h"
#include "node/node_version.h"
#include "offline/dir/dir_int.h"

/* --- before ----------------------------------------------------------------------------------- */

int offline__dir_need_wal(const struct offline_dir *d, struct errmsg *em)
{
    if (d->has_wal || d->tail_error.rc < 0) return 0;
    errmsg_set(em, "no WAL found in %s; name its directory with --wal-dir", d->paths.wal);
    return E_NOENT;
}

static int check_start(const struct offline_dir *d, struct errmsg *em)
{
    if (offline__dir_need_wal(d, em) < 0) return E_NOENT;
    const struct offline_dir_error *e = d->has_wal ? &d->refusal : &d->tail_error;
    if (e->rc == 0) e = &d->members_error;
    if (e->rc < 0) {
        *em = e->em;
        return e->rc;
    }
    if (d->work == OFFLINE_DIR_SETTLED) return 0;
    errmsg_set(em, "%s: %s; " OFFLINE__START_ONCE, d->paths.root, offline_dir_work_text(d));
    return E_UNSUPPORTED;
}

/* Whether a learner was accepted can depend on the member's flags, or on its peers. */
static bool gains_learner(const struct offline_dir *d)
{
    for (size_t i = 0; i < membership_count(d->members); i++) {
        const struct member *m = membership_at(d->members, i);
        if (m->is_learner && membership_find(d->state.members, m->id) == NULL) return true;
    }
    return false;
}

int offline_dir_prepare(struct offline_dir *d, struct offline_catch_up how, struct errmsg *em)
{
    offline__dir_assert_with_wal(d);
    how.corrects = true;
    int rc = check_start(d, em);
    if (rc == 0) rc = offline_dir_catch_up(d, how, em);
    if (rc == 0 && gains_learner(d)) {
        errmsg_set(em, "the WAL in %s adds a learner that the store lacks; " OFFLINE__START_ONCE,
                   d->paths.wal);
        rc = E_UNSUPPORTED;
    }
    if (rc < 0) offline__dir_use_store(d);
    return rc;
}

/* --- the steps -------------------------------------------------------------------------------- */

/* The WAL is opened at its first use, and then keeps servers out in place of the locked store. */
struct changing {
    struct offline_dir *d;
    const struct membership *members;
    struct wal_change what;
    struct storage_writer writer;
};

static int write_snap(void *arg, const struct snap_content *content, struct errmsg *em)
{
    const struct offline_dir *d = arg;
    const struct snap_opts o = storage_snap_opts(&d->start.storage);
    return snap_write(&o, d->paths.snap, content, em);
}

static int open_wal(struct changing *c, struct wal_snapshot at, struct errmsg *em)
{
    struct offline_dir *d = c->d;
    struct wal_contents contents = WAL_CONTENTS_EMPTY;
    if (c->writer.wal != NULL) return 0;
    c->writer = (struct storage_writer){.write_snap = write_snap, .arg = d};
    int rc = wal_open_repair(&d->wal, d->paths.wal, at, &contents, NULL, &c->writer.wal, em);
    if (rc == 0 && !contents.start_found)
        rc = storage_check_reach(d->paths.db, at.index, contents.last_index, 0, em);
    wal_contents_deinit(&contents);
    return rc;
}

static int close_wal(struct changing *c, int rc, struct errmsg *em)
{
    int closed = wal_close(c->writer.wal, rc == 0 ? em : NULL);
    return rc < 0 ? rc : closed;
}

static int apply(struct changing *c, struct errmsg *em)
{
    struct offline_dir *d = c->d;
    offline__dir_assert_with_wal(d);
    ASSERT(d->current != NULL); /* offline_dir_prepare() comes first */
    if (d->applied.index == d->stored.index) return 0;
    ASSERT(d->tail_error.rc == 0);
    ASSERT(d->applied.index > d->stored.index);
    struct convert_copy copy = offline__target_copy(&d->store);
    copy.from = offline_db_source(d->current);
    copy.intent = convert_intent_of(d->applied.index, d->members);
    int rc = open_wal(c, c->d->applied, em);
    if (rc == 0) rc = wal_save_commit(c->writer.wal, d->applied.index, em);
    if (rc == 0) rc = wal_sync(c->writer.wal, em);
    if (rc == 0) rc = storage_sync_dirs(d->o->disk, d->paths.wal, 0, em);
    if (rc < 0) return rc;
    /* After a power loss, a start would refuse a store that is ahead of the WAL. */
    ASSERT(!wal_sync_due(c->writer.wal));
    return offline__target_replace(&d->store, &copy, "apply", NULL, em);
}

static int record_snapshot(void *arg, struct errmsg *em)
{
    struct changing *c = arg;
    struct raft_conf_state conf;
    const struct storage_snapshot snap = {c->d->applied.index, c->d->applied.term, &conf,
                                          c->members};
    int rc = node_conf_of_members(c->members, &conf);
    if (rc == 0) rc = open_wal(c, c->d->applied, em);
    return rc < 0 ? rc : storage_sendable_cut(&c->d->start.storage, &c->writer, &snap, c->what, em);
}

int offline_dir_change(struct offline_dir *d, const struct offline_change *change, uint64_t *bytes,
                       struct errmsg *em)
{
    ASSERT(change->members != NULL);
    ASSERT(change->copy.ready == NULL); /* step 3 needs that hook */
    struct changing c = {.d = d, .members = change->members, .what = change->what};
    struct convert_copy copy = change->copy;
    copy.intent = convert_intent_of(d->applied.index, change->members);
    copy.ready = record_snapshot;
    copy.ready_arg = &c;
    int rc = apply(&c, em);
    if (rc == 0) rc = offline__target_replace(&d->store, &copy, change->name, bytes, em);
    ASSERT(rc < 0 || !storage_sync_due(&c.writer)); /* the snapshot's record is durable */
    return close_wal(&c, rc, em);
}

/* --- a snapshot that the member owes ---------------------------------------------------------- */

static bool starts_as_it_is(const struct offline_dir *d)
{
    if (!d->has_wal || d->refusal.rc < 0 || d->tail_error.rc < 0) return false;
    return d->work == OFFLINE_DIR_SETTLED;
}

/* Servers before 3.6 need their v2 requests, and no snapshot of ours can replace those. */
static bool replays_hazard(const struct offline_dir *d, const struct membership *members,
                           raft_index index)
{
    if (!starts_as_it_is(d) || members == NULL) return false;
    if (etcd_version_parse(membership_version(members)) < ETCD_VERSION(3, 6)) return false;
    return storage_sendable_hazard(&d->start.sendable, members, index) > d->start.newest_snapshot;
}

/* The store on disk is at `at`, and has `c->members`. */
static int cover_hazards(struct changing *c, struct wal_snapshot at, struct errmsg *em)
{
    if (!replays_hazard(c->d, c->members, at.index)) return 0;
    ASSERT(at.index > c->d->start.newest_snapshot); /* a start takes the last record as newest */
    struct raft_conf_state conf;
    const struct storage_snapshot snap = {at.index, at.term, &conf, c->members};
    int rc = node_conf_of_members(snap.members, &conf);
    if (rc == 0) rc = open_wal(c, at, em);
    if (rc == 0) rc = storage_write_snap_file(&c->writer, &snap, c->d->o->alloc, em);
    if (rc == 0) rc = storage_write_snap_record(&c->writer, &snap, em);
    if (rc == 0) rc = storage_sync(&c->writer, em);
    if (rc == 0) c->d->start.newest_snapshot = at.index;
    return rc;
}

/* An interrupted repair, or one of release 0.3.0, can leave the last segment without its header.
 * Opening the WAL completes it. Upstream does not, and cannot start from a snapshot there.
 * wal_complete_head() would fail at a torn write, which opening repairs. */
static bool lacks_header(const struct offline_dir *d)
{
    struct pb_metadata owner;
    return !d->start.contents.has_head ||
           wal_read_owner(&d->wal, d->paths.wal, &owner) == E_NOTFOUND;
}

int offline_dir_cover_hazards(struct offline_dir *d, struct errmsg *em)
{
    offline__dir_assert_with_wal(d);
    struct changing c = {.d = d, .members = d->state.members};
    const int rc = starts_as_it_is(d) && lacks_header(d) ? open_wal(&c, d->stored, em) : 0;
    return close_wal(&c, rc < 0 ? rc : cover_hazards(&c, d->stored, em), em);
}

int offline_dir_record_commit(struct offline_dir *d, struct errmsg *em)
{
    struct changing c = {.d = d};
    ASSERT(d->in_doubt == 0);
    if (!starts_as_it_is(d) || d->applied.index <= d->start.contents.hard_state.commit ||
        offline_db_info(d->store.db)->kind != OFFLINE_LMDB)
        return 0;
    int rc = open_wal(&c, d->applied, em);
    if (rc == 0) rc = wal_save_commit(c.writer.wal, d->applied.index, em);
    if (rc == 0) rc = wal_sync(c.writer.wal, em);
    return close_wal(&c, rc, em);
}

int offline_dir_apply(struct offline_dir *d, struct errmsg *em)
{
    struct changing c = {.d = d, .members = d->members};
    int rc = apply(&c, em);
    return close_wal(&c, rc < 0 ? rc : cover_hazards(&c, d->applied, em), em);
}
