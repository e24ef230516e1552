/* Loading and saving a member's marks (storage/marks.h). */
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "mvcc/raise.h"
#include "node/node_health.h"
#include "snap/marker.h"
#include "snap/marks.h"
#include "storage/marks.h"

_Static_assert((int)SNAP_DIVERGED_DATA == HEALTH_DIVERGED_DATA, "the enums are cast to each other");
_Static_assert((int)SNAP_DIVERGED_LINEAGE == HEALTH_DIVERGED_LINEAGE, "likewise");
_Static_assert((int)SNAP_DIVERGED_REFOUNDED == HEALTH_DIVERGED_REFOUNDED, "likewise");

/* Returns 1 if the table has a row, else 0 or an error. */
static int hash_keys(const struct backend *b, struct backend_read *r, enum table t, uint32_t *crc)
{
    struct backend_cursor *c = NULL;
    struct bytes key;
    int rc = b->cursor_open(r, t, &c);
    if (rc < 0) return rc;
    rc = b->seek(c, BYTES_EMPTY, &key, NULL);
    const bool has_rows = rc == 0;
    for (; rc == 0; rc = b->next(c, &key, NULL))
        *crc = crc32c_update(crc32c_update(*crc, key.data, key.len), "", 1);
    b->cursor_close(c);
    return rc == E_NOTFOUND ? has_rows : rc;
}

/* Only what is equal in the backups of all members at one index counts, upstream's included: the
 * leases' IDs, the alarms, and the revision that every change of users and roles raises. */
static int find_origin(const struct storage_loaded *store, struct health_lineage_start *out,
                       struct errmsg *em)
{
    const struct backend *b = store->backend;
    const struct auth *auth = store->state->auth;
    struct backend_read *r = NULL;
    uint8_t auth_state[8];
    endian_store_be64(auth_state, auth_revision(auth) << 1 | auth_enabled(auth));
    uint32_t crc = crc32c(bytes_of(auth_state, sizeof auth_state));
    int rc = b->read_begin(b->arg, &r, em);
    if (rc < 0) return rc;
    rc = hash_keys(b, r, TABLE_LEASE, &crc);
    const bool has_leases = rc > 0;
    if (rc >= 0) rc = hash_keys(b, r, TABLE_ALARM, &crc);
    if (rc < 0) (void)backend_read_failed(b, r, rc, em);
    if (rc >= 0) out->raised = mvcc_is_freshly_raised(b, r, mvcc_revision(store->mvcc));
    b->read_end(r);
    const struct mvcc_digest keys = mvcc_digest(store->mvcc);
    if (rc < 0) return rc;
    out->origin = health_lineage_origin(&keys, crc);
    out->restored = health_is_written(keys.revision, has_leases, auth_revision(auth));
    return 0;
}

static struct health_marks read_marks(const struct storage *s)
{
    const struct snap_lineage h = snap_lineage_read(s->opts->disk, s->dir->member);
    return (struct health_marks){
        .lineage = {h.origin, h.branch},
        .founded_ms = snap_time_read(s->opts->disk, s->dir->member, SNAP_MARKER_FOUNDED),
        .restored_ms = snap_time_read(s->opts->disk, s->dir->member, SNAP_MARKER_RESTORED),
        .divergence = (enum health_divergence)snap_divergence_read(s->opts->disk, s->dir->member)};
}

/* Before its first leader, a member can have marks of its own only as an emptied one or as a sole
 * founder. The WAL of an emptied one that joins may still be empty. `out` has what was read. */
static int open_marks(const struct storage *s, const struct storage_loaded *store,
                      const struct node_raft *raft, struct health_marks *out, struct errmsg *em)
{
    const bool emptied = snap_marker_exists(s->opts->disk, s->dir->member, SNAP_MARKER_EMPTIED);
    if (emptied && out->divergence == HEALTH_NOT_DIVERGED)
        out->divergence = HEALTH_DIVERGED_EMPTIED;
    if (node_raft_past(raft) == HEALTH_PAST_RAN) return 0;
    if (!store->new_wal && emptied) {
        *out = (struct health_marks){.divergence = HEALTH_DIVERGED_EMPTIED};
        return 0;
    }
    if (!store->fresh && node_raft_founds_alone(raft) && out->founded_ms != 0) {
        out->lineage = (struct health_lineage){0, 0};
        return 0;
    }
    *out = (struct health_marks){.divergence = HEALTH_NOT_DIVERGED};
    return snap_markers_end(s->opts->disk, s->dir->member, SNAP_AT_NEW_WAL, em);
}

/* The first start on a raised store finishes the compaction that reveals the raise. Until the first
 * leader, only the marks of that start tell: it has saved the origin, and no time of a restore. */
static bool was_found_raised(struct health_marks earlier, uint64_t origin)
{
    return earlier.lineage.origin == origin && earlier.lineage.branch == 0 &&
           earlier.restored_ms == 0;
}

int storage_open_marks(const struct storage *s, const struct storage_loaded *store,
                       struct node_raft *raft, struct errmsg *em)
{
    const struct membership *members = store->state->members;
    const struct health_marks earlier = read_marks(s);
    struct health_lineage_start start = {
        .marks = earlier,
        .had_others = membership_count(members) + membership_removed_count(members) > 1,
        .forced = store->forced && !store->fresh, /* an empty directory has nothing to force */
        .listens = store->listens,
        .awaits_founders = store->awaits_founders,
        .wall_ms = store->wall_ms > 0 ? store->wall_ms : 1,
        .stored = members,
        .joined = store->joined};
    int rc = open_marks(s, store, raft, &start.marks, em);
    if (rc == 0 && node_raft_past(raft) == HEALTH_PAST_BEGINNING)
        rc = find_origin(store, &start, em);
    if (rc < 0) return rc;
    start.raised |= start.restored && was_found_raised(earlier, start.origin);
    node_raft_start_lineage(raft, &start);
    /* The origin must be durable before a leader commits. The raft actor repeats a failed save,
     * and reports its error. */
    struct health_marks marks;
    if (start.restored && node_raft_next_marks(raft, &marks))
        node_raft_marks_saved(raft, storage_save_marks(s, marks, NULL) == 0);
    return 0;
}

int storage_save_marks(const struct storage *s, struct health_marks marks, struct errmsg *em)
{
    const struct disk *d = s->opts->disk;
    const struct snap_lineage h = {marks.lineage.origin, marks.lineage.branch};
    const bool emptied = marks.divergence == HEALTH_DIVERGED_EMPTIED;
    const enum snap_divergence mark = emptied ? SNAP_NOT_DIVERGED
                                              : (enum snap_divergence)marks.divergence;
    int rc = emptied ? snap_marker_write(d, s->dir->member, SNAP_MARKER_EMPTIED, BYTES_EMPTY, em)
                     : snap_marker_remove(d, s->dir->member, SNAP_MARKER_EMPTIED, em);
    if (rc == 0) rc = snap_time_write(d, s->dir->member, SNAP_MARKER_FOUNDED, marks.founded_ms, em);
    if (rc == 0)
        rc = snap_time_write(d, s->dir->member, SNAP_MARKER_RESTORED, marks.restored_ms, em);
    if (rc == 0) rc = snap_divergence_write(d, s->dir->member, mark, em);
    return rc < 0 ? rc : snap_lineage_write(d, s->dir->member, h, em);
}
