/* Point-in-time recovery: checks that a WAL continues a snapshot, and applies it to a copy.
 *
 * A WAL does not continue a snapshot if its member is not in the snapshot; if its entry at the
 * snapshot's consistent index has another term, is missing, or removes a member that the snapshot
 * has; if its lineage is not the manifest's; or if its writes before the snapshot do not lead to
 * the snapshot's last revision. If all of those writes may have failed, a snapshot that the user
 * has named is replayed with a warning. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/err_kind.h"
#include "membership/membership.h"
#include "offline/db_rows.h"
#include "offline/replay/evidence.h"
#include "offline/replay/log.h"
#include "offline/replay/replay.h"
#include "offline/restore_int.h"
#include "pb/wire.h"

enum { ENTRIES_PER_PROGRESS = 1024 };
enum { RAFT_ID = 1, RAFT_COMPACTION = 7, COMPACTION_REVISION = 1 }; /* fields of the request */
enum { COMPACTION_BYTES_MAX = 16 };

struct recovery {
    struct offline_restore_replay *replay;
    const struct offline_opts *o;
    struct offline_db *snapshot;
    raft_term term; /* of the snapshot's consistent index */
    struct offline__replay_log log;
    struct offline__replayed done;
    struct offline__observer observer;
    int64_t compacted; /* the snapshot's compacted revision */
    int64_t repeated;  /* that of the last offline compaction that was repeated, or 0 */
    uint8_t compaction[COMPACTION_BYTES_MAX];
};

/* Completes the cause in `em` with what can be restored instead. */
static int refuse(const struct recovery *c, struct errmsg *em)
{
    struct offline_restore_replay *r = c->replay;
    const struct errmsg cause = *em;
    r->meets_gap = c->log.gap.text[0] != '\0';
    r->index = c->done.index;
    if (c->observer.made != NULL) { /* it is not a restore */
        errmsg_set(em, "cannot replay %s: %s", r->wal_dir, cause.text);
    } else if (c->done.revision == 0) {
        errmsg_set(em,
                   "cannot replay %s: %s; only revision %" PRId64 " (index %" PRIu64
                   ") can be restored, without --replay",
                   r->wal_dir, cause.text, r->from_revision, r->from_index);
    } else {
        errmsg_set(em,
                   "cannot replay %s: %s; revisions %" PRId64 " to %" PRId64 " (indexes %" PRIu64
                   " to %" PRIu64 ") can be restored with --to-revision",
                   r->wal_dir, cause.text, r->from_revision, c->done.revision, r->from_index,
                   c->done.index);
    }
    return E_INVAL;
}

/* --- whether the WAL continues the snapshot --------------------------------------------------- */

static int read_position(struct recovery *c, int64_t latest, struct errmsg *em)
{
    struct offline__marks marks;
    int rc = offline__marks_read(c->snapshot, &marks, em);
    if (rc == 0) rc = offline__meta_u64(c->snapshot, "term", &c->term, em);
    if (rc == 0)
        rc = offline__meta_u64(c->snapshot, "consistent_index", &c->replay->from_index, em);
    if (rc < 0) return rc;
    c->compacted = marks.compacted;
    c->replay->from_revision = offline__revision(&marks, latest);
    return 0;
}

/* --force-new-cluster writes its removals in the old term, in place of entries that other members,
 * and so a snapshot, may have. */
static int check_member(struct recovery *c, struct errmsg *em)
{
    const struct backend *b = offline_db_face(c->snapshot);
    const uint64_t id = c->log.member_id;
    const uint64_t removed = offline__replay_log_removal(&c->log, c->replay->from_index);
    struct backend_read *read = NULL;
    struct membership *members = NULL;
    int rc = b->read_begin(b->arg, &read, em);
    if (rc < 0) return rc;
    rc = membership_load(c->o->alloc, b, read, &members, em);
    b->read_end(read);
    if (rc == 0 && membership_find(members, id) == NULL) {
        errmsg_set(em, "the WAL is that of member %" PRIx64 ", which is not in the snapshot", id);
        rc = refuse(c, em);
    } else if (rc == 0 && membership_find(members, removed) != NULL) {
        errmsg_set(em,
                   "the lineages differ: entry %" PRIu64 " removes a member that the snapshot "
                   "has, as after --force-new-cluster, which only an earlier snapshot can cross",
                   c->replay->from_index);
        rc = refuse(c, em);
    }
    membership_unref(members);
    return rc;
}

static int check_start(struct recovery *c, struct errmsg *em)
{
    const struct offline__replay_log *rl = &c->log;
    const raft_index index = c->replay->from_index;
    bool has_gap = rl->gap.text[0] != '\0';
    int rc = rl->member_id != 0 || !has_gap ? check_member(c, em) : 0;
    if (rc < 0 || (c->term != 0 && rl->start_term == c->term)) return rc;
    if (c->term == 0) {
        errmsg_set(em, "the snapshot records no term to compare, as those before etcd 3.5");
    } else if (has_gap && rl->commit < index) {
        errmsg_set(em, "%s, and the snapshot is at index %" PRIu64, rl->gap.text, index);
    } else if (rl->start_term == 0) {
        errmsg_set(em, "the WAL ends at index %" PRIu64 ", before the snapshot", rl->last);
    } else {
        errmsg_set(em,
                   "the lineages differ: entry %" PRIu64 " has term %" PRIu64
                   " in the WAL and term %" PRIu64 " in the snapshot",
                   index, rl->start_term, c->term);
    }
    return refuse(c, em);
}

/* Two lineages of one member ID often have the same terms, and a volume that was rolled back even
 * keeps its lineage ID. */
static int check_content(struct recovery *c, struct errmsg *em)
{
    struct offline_restore_replay *r = c->replay;
    struct errmsg text;
    /* No entry has made the revisions of an import. */
    if (offline__replay_log_changes(&c->log, r->from_index).imported == r->from_revision) return 0;
    const enum offline_wal_fit fit =
        offline_wal_fit(&c->log, c->snapshot, r->from_index, r->from_revision);
    if (fit == OFFLINE_WAL_MAY_FIT) return 0;
    if (fit == OFFLINE_WAL_DIFFERS) {
        errmsg_set(em,
                   "the lineages differ: the WAL's last write up to index %" PRIu64
                   " is not the snapshot's",
                   r->from_index);
        return refuse(c, em);
    }
    errmsg_set(&text,
               "the lineages probably differ, as after a restore or a volume's rollback: up to "
               "index %" PRIu64 ", %s has other writes than the snapshot's last",
               r->from_index, r->wal_dir);
    if (r->refuses_doubt) {
        r->doubted = true;
        *em = text;
        return E_INVAL;
    }
    if (c->o->warn != NULL) c->o->warn(c->o->warn_arg, text.text);
    return 0;
}

/* Call offline__replay_log_close() in any case. */
static int open_log(struct recovery *c, int64_t latest, struct errmsg *em)
{
    const struct offline_restore_replay *r = c->replay;
    const struct wal_opts wal = {.disk = c->o->disk, .alloc = c->o->alloc};
    int rc = read_position(c, latest, em);
    if (rc == 0) rc = offline__replay_log_open(&c->log, &wal, r->wal_dir, r->from_index, em);
    if (rc == 0) rc = check_start(c, em);
    return rc < 0 ? rc : check_content(c, em);
}

int offline__replay_check(const char *wal_dir, struct offline_db *db, int64_t latest,
                          struct errmsg *em)
{
    struct offline_restore_replay replay = {.wal_dir = wal_dir, .refuses_doubt = true};
    struct recovery c = {.replay = &replay, .o = offline_db_opts(db), .snapshot = db};
    const int rc = open_log(&c, latest, em);
    offline__replay_log_close(&c.log);
    return replay.doubted ? 1 : rc;
}

/* --- applying --------------------------------------------------------------------------------- */

/* An offline compaction takes the place of the empty entry with which the next start begins. */
static void repeat_compaction(struct recovery *c, int64_t revision, struct apply_entry *e)
{
    if (revision <= c->compacted || revision <= c->repeated || e->data.len > 0) return;
    uint8_t *at = pb_write_uint(c->compaction, RAFT_ID, 1);
    at = pb_write_len(at, RAFT_COMPACTION, pb_uint_size(COMPACTION_REVISION, (uint64_t)revision));
    at = pb_write_uint(at, COMPACTION_REVISION, (uint64_t)revision);
    e->data = bytes_of(c->compaction, (size_t)(at - c->compaction));
    c->repeated = revision;
}

static int next_entry(void *arg, struct apply_entry *out, struct errmsg *em)
{
    struct recovery *c = arg;
    const raft_index from = c->replay->from_index;
    const struct wal_change change = offline__replay_log_changes(&c->log, c->done.index);
    if (change.imported > c->done.revision) {
        errmsg_set(em,
                   "the keys that `etcd-utl import-v2` wrote after index %" PRIu64
                   " are only in snapshots that were saved after it",
                   c->done.index);
        return E_CORRUPT;
    }
    struct pb_entry e;
    if (c->done.index >= c->log.last) return E_NOTFOUND;
    const int rc = wal_log_next(&c->log.reader, &e, NULL, em);
    if (rc < 0) return rc;
    *out = (struct apply_entry){e.index, e.term, e.type, e.data};
    repeat_compaction(c, change.compacted, out);
    if (c->o->progress != NULL && e.index % ENTRIES_PER_PROGRESS == 0)
        c->o->progress(c->o->progress_arg, e.index - from, c->log.last - from);
    return 0;
}

static void rewind_log(void *arg)
{
    struct recovery *c = arg;
    c->repeated = 0;
    wal_log_rewind(&c->log.reader, c->replay->from_index);
}

static bool has_started(void *arg, uint64_t member_id)
{
    const struct recovery *c = arg;
    return offline__replay_log_has_started(&c->log, member_id);
}

static int64_t raised(void *arg, raft_index index)
{
    const struct recovery *c = arg;
    return offline__replay_log_changes(&c->log, index).raised;
}

/* A target names a point of the old cluster's history, and an observer reports that history.
 * What a gap hides may have replaced the uncommitted entries before it. */
static bool takes_all(const struct recovery *c)
{
    const struct offline_restore_replay *r = c->replay;
    return r->to_revision == 0 && r->to_index == 0 && c->observer.made == NULL &&
           c->log.gap.text[0] == '\0';
}

static int apply(struct recovery *c, struct offline_db **out, struct errmsg *em)
{
    const struct offline_restore_replay *r = c->replay;
    /* A target before the snapshot is refused later; the whole replay finds the possible range. */
    const struct offline__replay replay = {
        .next = next_entry,
        .rewind = rewind_log,
        .has_started = has_started,
        .raised = raised,
        .arg = c,
        .observer = c->observer,
        .commit = c->log.commit,
        .member_id = c->log.member_id,
        .to_revision = r->to_revision >= r->from_revision ? r->to_revision : 0,
        .to_index = r->to_index >= r->from_index ? r->to_index : 0,
        .takes_all = takes_all(c),
        .compact = c->observer.made == NULL};
    rewind_log(c);
    int rc = offline__replay(c->snapshot, &replay, &c->done, out, em);
    if (rc == 0 || rc == E_INTR) return rc;
    if (rc == E_CORRUPT && c->done.revision > 0) return refuse(c, em);
    const struct errmsg cause = *em;
    bool wrong_place = !c->done.copied || err_kind(rc) == E_NOSPACE;
    errmsg_set(em, "cannot replay %s on a temporary copy of the snapshot: %s%s", r->wal_dir,
               cause.text, wrong_place ? "; set TMPDIR to a directory with enough space" : "");
    return rc;
}

static const char *why_not_reached(const struct recovery *c)
{
    if (offline__replay_log_changes(&c->log, c->done.index).raised > c->done.revision)
        return "--force-new-cluster has skipped it";
    return c->log.gap.text[0] != '\0' ? c->log.gap.text : "the committed entries end before it";
}

static int check_target(const struct recovery *c, struct errmsg *em)
{
    const struct offline_restore_replay *r = c->replay;
    const char *gap = c->log.gap.text;
    bool by_index = r->to_index > 0;
    uint64_t wanted = by_index ? r->to_index : (uint64_t)r->to_revision;
    uint64_t reached = by_index ? c->done.index : (uint64_t)c->done.revision;
    if (r->wants_end && gap[0] != '\0') wanted = 0;
    if (wanted == 0 ? gap[0] == '\0' || r->ends_at_gap : wanted == reached) return 0;
    if (r->or_less && reached < wanted && gap[0] == '\0') return 0;
    const char *cause = why_not_reached(c);
    if (wanted == 0) {
        errmsg_set(em, "%s", gap);
    } else {
        errmsg_set(em, "%s %" PRIu64 " is out of reach: %s", by_index ? "index" : "revision",
                   wanted, wanted < reached ? "it is older than the snapshot" : cause);
    }
    return refuse(c, em);
}

static void warn_of_uncommitted(const struct recovery *c)
{
    const struct offline_restore_replay *r = c->replay;
    raft_index end = c->log.last;
    if (r->to_index > 0 && r->to_index < end) end = r->to_index;
    const bool is_short = r->to_revision == 0 && c->done.index < end;
    offline__warn_of_uncommitted(c->o, r->wal_dir, c->done.in_doubt,
                                 is_short ? (size_t)(end - c->done.index) : 0);
}

/* The mark is written first, so it also remains of a compaction that failed at its last step. */
static void warn_of_change(const struct recovery *c)
{
    struct errmsg text;
    if (c->repeated == 0 || c->o->warn == NULL) return;
    errmsg_set(&text, "%s: the replay repeats an offline compaction at revision %" PRId64,
               c->replay->wal_dir, c->repeated);
    c->o->warn(c->o->warn_arg, text.text);
}

/* On success, closes `c->snapshot` and gives the result in `*out`. */
static int recover(struct recovery *c, int64_t latest, struct offline_db **out, struct errmsg *em)
{
    struct offline_db *result = NULL;
    int rc = open_log(c, latest, em);
    if (rc == 0) rc = apply(c, &result, em);
    if (rc == 0) rc = check_target(c, em);
    offline__replay_log_close(&c->log);
    offline_db_close(rc == 0 ? c->snapshot : result);
    if (rc < 0) return rc;
    warn_of_uncommitted(c);
    *out = result;
    return 0;
}

int offline__restore_replay(struct offline_restore_replay *replay, struct offline_db **db,
                            int64_t *latest, struct errmsg *em)
{
    struct recovery c = {.replay = replay, .o = offline_db_opts(*db), .snapshot = *db};
    const int rc = recover(&c, *latest, db, em);
    if (rc < 0) return rc;
    warn_of_change(&c);
    *latest = replay->revision = c.done.revision;
    replay->index = c.done.index;
    return 0;
}

int offline__replay_observed(const char *wal_dir, struct offline_db **db,
                             struct offline__observer observer, struct errmsg *em)
{
    struct offline_restore_replay replay = {
        .wal_dir = wal_dir, .ends_at_gap = true, .refuses_doubt = true};
    struct recovery c = {
        .replay = &replay, .o = offline_db_opts(*db), .snapshot = *db, .observer = observer};
    struct errmsg text;
    int64_t latest = 0;
    int rc = offline__scan_latest(*db, &latest, em);
    if (rc == 0) rc = recover(&c, latest, db, em);
    if (rc < 0 || c.log.gap.text[0] == '\0' || c.o->warn == NULL) return rc;
    errmsg_set(&text, "%s: the changes after revision %" PRId64 " are missing: %s", wal_dir,
               c.done.revision, c.log.gap.text);
    c.o->warn(c.o->warn_arg, text.text);
    return 0;
}
