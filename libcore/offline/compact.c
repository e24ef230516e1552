/* Offline compaction; see compact.h.
 *
 * The first pass marks all rows at or below the revision as dropped, the sort by key takes the mark from the newest of each key
 * (unless that is a deletion from before the revision), and the copy leaves out what is still marked: the keep set of
 * bbolt-format.md 11 in the variant of a compaction. */
#include "offline/compact.h"

#include <stdio.h>

#include "base/err.h"
#include "offline/db_rows.h"
#include "offline/dir/backups.h"
#include "offline/dir/dir.h"
#include "v2/legacy.h"
#include "v2/takeover.h"

struct compact {
    struct offline_dir *dir; /* NULL: the file is no member's store */
    int64_t revision, last;
    uint64_t rows, old_rows; /* old: at or below the revision, which come first */
    uint8_t *drop;
    size_t drop_bytes;
    uint64_t dropped;
    struct offline__newest newest;
    struct errmsg *em;
};

static int note_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct compact *c = arg;
    struct offline__rev rev;
    struct pb_kv kv;
    (void)t;
    int rc = offline__row(key, value, &rev, &kv, c->em);
    if (rc < 0) return rc;
    c->last = rev.main;
    uint64_t row = c->rows++;
    if (rev.main > c->revision) return 0;
    c->old_rows = c->rows;
    return offline__newest_put(&c->newest, kv.key, row, rev.tomb,
                               rev.tomb && rev.main == c->revision, c->em);
}

static int keep_row(void *arg, uint64_t row, bool deleted, bool ended)
{
    struct compact *c = arg;
    if (deleted && !ended) return 0;
    c->drop[row / 8] &= (uint8_t) ~(1U << row % 8);
    c->dropped--;
    return 0;
}

static int mark_rows(struct compact *c, const struct alloc *a)
{
    c->drop_bytes = (size_t)(c->old_rows / 8 + 1);
    c->drop = alloc_new(a, c->drop_bytes);
    if (c->drop == NULL) {
        errmsg_set(c->em, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    memset(c->drop, 0xFF, c->drop_bytes);
    c->dropped = c->old_rows;
    return offline__newest_each(&c->newest, keep_row, c, c->em);
}

/* --- whether it may be done ---------------------------------------------------------------------------------- */

static int check_alone(const char *path, size_t members, struct errmsg *em)
{
    if (members <= 1) return 0;
    errmsg_set(em,
               "%s belongs to a cluster of %zu members, and compacting one store would make them "
               "differ; compact the running cluster (etcdctl compaction)",
               path, members);
    return E_UNSUPPORTED;
}

static int check_file(struct offline__target *t, struct errmsg *em)
{
    struct storage_state state = {.members = NULL};
    if (offline_db_info(t->db)->has_trailer) return 0; /* a snapshot, nobody's store */
    int rc = offline_dir_read_state(t->db, &state, em);
    if (rc == 0) rc = check_alone(t->path, membership_count(state.members), em);
    storage_state_deinit(&state);
    return rc;
}

/* The v2 store of etcd 3.5 and older lives in the .snap files, and the new one would lack it. */
static int check_v2_store(const struct offline_dir *d, struct errmsg *em)
{
    const struct v2_legacy_dir dir = {d->o->disk, d->o->alloc, &d->paths};
    struct v2_legacy old;
    struct errmsg why = {""};
    if (offline_db_info(d->store.db)->kind != OFFLINE_BBOLT) return 0;
    const bool is_old =
        v2_takeover_is_old(d->state.storage_version, membership_version(d->state.members));
    int rc = v2_legacy_scan(&dir, is_old, d->stored.index, &old, &why);
    const bool any = rc == 0 && (old.node_count > 0 || old.has_users);
    v2_legacy_deinit(&old);
    if (rc < 0 && is_old) {
        errmsg_set(em, "cannot tell whether %s holds v2 keys: %s", d->paths.root, why.text);
        return rc;
    }
    if (!any) return 0;
    errmsg_set(em,
               "%s holds v2 keys or users, which an offline compaction would lose; start the "
               "member, and run `etcdctl compaction`",
               d->paths.root);
    return E_UNSUPPORTED;
}

static int check_dir(struct offline_dir *d, struct errmsg *em)
{
    int rc = d->has_wal ? check_v2_store(d, em) : 0;
    if (rc == 0) rc = offline_dir_prepare(d, (struct offline_catch_up){.skips_v2 = false}, em);
    if (rc == E_INTR || d->members == NULL) return rc;
    /* No other step would help a member of a cluster. */
    if (check_alone(d->store.path, offline_dir_member_count(d), em) < 0) return E_UNSUPPORTED;
    if (rc == 0) offline_dir_warn_of_marks(d);
    return rc;
}

static int check_revision(struct offline__target *t, int64_t revision, struct errmsg *em)
{
    struct offline__marks marks;
    int rc = offline__marks_read(t->db, &marks, em);
    if (rc < 0) return rc;
    if (revision < 1) {
        errmsg_set(em, "--rev must be 1 or more");
        return E_INVAL;
    }
    if (revision > marks.finished && revision >= marks.scheduled) return 0;
    errmsg_set(em, "mvcc: required revision has been compacted");
    return E_COMPACTED;
}

/* --- in order --------------------------------------------------------------------------------------------------- */

static int write_compacted(struct offline__target *t, const struct compact *c, uint64_t *bytes,
                           struct errmsg *em)
{
    uint8_t raw[OFFLINE_REV_TOMB_BYTES];
    const struct offline__rev rev = {.main = c->revision};
    struct bytes mark = offline__rev_key(&rev, raw);
    const struct bbolt_overlay marks[] = {
        {TABLE_META, bytes_str("finishedCompactRev"), mark},
        {TABLE_META, bytes_str("scheduledCompactRev"), mark},
    };
    struct convert_copy copy = offline__target_copy(c->dir != NULL ? &c->dir->store : t);
    copy.from = offline_db_source(t->db);
    copy.overlay = marks;
    copy.overlay_count = 2;
    copy.drop = c->drop;
    copy.drop_rows = c->old_rows;
    if (c->dir == NULL) return offline__target_replace(t, &copy, "compact", bytes, em);
    const struct offline_change change = {
        copy, c->dir->members, "compact", {.compacted = c->revision}};
    return offline_dir_change(c->dir, &change, bytes, em);
}

static int run(struct offline__target *t, struct compact *c, bool dry_run,
               struct offline_compact_result *out, struct errmsg *em)
{
    const struct offline_opts *o = offline_db_opts(t->db);
    const struct convert_scan scan = {.row = note_row, .arg = c, .tables = 1U << TABLE_KEY};
    struct offline_db *before = c->dir != NULL ? c->dir->store.db : t->db;
    int rc = check_revision(t, c->revision, em);
    if (rc == 0) rc = offline__newest_init(&c->newest, o, em);
    if (rc == 0) rc = offline__target_check(t, &scan, em);
    if (rc == 0 && c->revision > (c->last > 1 ? c->last : 1)) {
        errmsg_set(em, "mvcc: required revision is a future revision");
        rc = E_FUTURE_REV;
    }
    if (rc == 0) rc = mark_rows(c, o->alloc);
    offline__newest_deinit(&c->newest);
    if (rc < 0) return rc;
    *out = (struct offline_compact_result){.revision = c->revision,
                                           .rows = c->rows,
                                           .dropped_rows = c->dropped,
                                           .before_bytes = offline_db_info(before)->file_bytes};
    out->after_bytes = out->before_bytes;
    return dry_run ? 0 : write_compacted(t, c, &out->after_bytes, em);
}

/* Without its WAL and its markers, a change would not reach the members that join. Nothing in or
 * beside a store shows whether a link in a data directory leads to it. */
static int check_copy(const struct offline__target *t, struct errmsg *em)
{
    if (offline_db_info(t->db)->has_trailer &&
        !offline_is_members_store(offline_db_opts(t->db)->disk, t->path))
        return 0;
    errmsg_set(em,
               "%s may be a member's store; name its data directory, or if it is a copy, run "
               "`etcd-utl snapshot save NEW %s` and compact NEW",
               t->path, t->path);
    return E_UNSUPPORTED;
}

static int compact_file(const struct offline_opts *o, const char *file, struct compact *c,
                        bool dry_run, struct offline_compact_result *out)
{
    struct offline__target t;
    int rc = offline__target_open(o, file, &t, c->em);
    if (rc == 0) rc = offline_check_no_wal_dir(file, o->wal_dir, c->em);
    if (rc == 0) rc = check_file(&t, c->em);
    if (rc == 0) rc = check_copy(&t, c->em);
    if (rc == 0) rc = run(&t, c, dry_run, out, c->em);
    offline__target_close(&t);
    return rc;
}

static int compact_dir(const struct offline_opts *o, const char *root, struct compact *c,
                       bool dry_run, struct offline_compact_result *out)
{
    struct offline_dir d;
    int rc = offline_dir_open(&d, o, root, o->wal_dir, OFFLINE_DIR_WRITE, c->em);
    const bool as_file = rc == 0 && !d.has_wal && d.tail_error.rc == 0 &&
                         offline_dir_is_unused_restore(&d);
    if (rc == 0) rc = as_file ? check_file(&d.store, c->em) : check_dir(&d, c->em);
    if (rc == 0 && as_file) {
        rc = run(&d.store, c, dry_run, out, c->em);
    } else if (rc == 0) {
        struct offline__target current = {.db = d.current, .path = d.store.path};
        c->dir = &d;
        rc = run(&current, c, dry_run, out, c->em);
        c->dir = NULL;
    }
    offline_dir_close(&d);
    return rc;
}

int offline_compact(const struct offline_opts *o, const char *file, int64_t revision, bool dry_run,
                    struct offline_compact_result *out, struct errmsg *em)
{
    struct compact c = {.revision = revision, .em = em};
    struct offline_compact_result r;
    char root[DATADIR_PATH_BYTES_MAX];
    int rc = offline_check_unmixed(o, file, em);
    if (rc < 0) return rc;
    rc = offline_dir_of(o->disk, file, root) ? compact_dir(o, root, &c, dry_run, &r)
                                             : compact_file(o, file, &c, dry_run, &r);
    alloc_free(o->alloc, c.drop, c.drop_bytes);
    if (rc == 0) *out = r;
    return rc;
}
