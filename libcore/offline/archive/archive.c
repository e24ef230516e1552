/* Archiving a WAL; see archive.h.
 *
 * A member only appends to its WAL: an entry that replaces an uncommitted one is a new record. So
 * the archive is a prefix of the member's records, and the running CRC of its last record covers
 * all of it. Each pass opens the source by name, finds that record again and copies what follows.
 * An open file would not notice that the data directory has been replaced. */
#include "offline/archive/archive.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

#include "backup/archive.h"
#include "backup/origin.h"
#include "backup/witness.h"
#include "base/assert.h"
#include "base/err.h"
#include "health/lineage.h"
#include "offline/replay/log.h"
#include "offline/wal_check_int.h"
#include "os/disk.h"
#include "os/filelock.h"
#include "pb/raftpb.h"
#include "snap/marks.h"
#include "wal/wal_fs.h"

enum { BATCH_BYTES = 4 << 20, LAST_PASSES_MAX = 10 };

/* A record that is invalid for this long is damaged, and not in the middle of being written. */
#define SETTLE_NS UINT64_C(2000000000)

/* A segment gets its name when it has its header records. */
static const char UNNAMED[] = "segment.partial";

/* The last record of the archive, including the batch. */
struct position {
    char name[OFFLINE_WAL_NAME_BYTES]; /* of its segment; "": the archive is empty */
    uint64_t seq;
    uint64_t offset, end;
    uint32_t crc_before, crc;
    raft_index last_index; /* of the last entry, or of a later snapshot */
    raft_index commit;
};

struct archive {
    const struct offline_wal_archive *job;
    const struct disk *disk;
    struct position at;
    struct disk_file *file;          /* of at.name; NULL until its first batch */
    struct buf batch;                /* records that end at at.end and are not written yet */
    bool extended;                   /* this job has written to `file` */
    bool stopping;                   /* `wait` has asked for the end */
    bool trimmed;                    /* `file` has nothing after its last record */
    bool flush_failed;               /* `at` is ahead of the archive, so the job must end */
    struct backup_sighting sighting; /* of the batch; `first` is 0 while it has no entry */
    struct arena arena;
    struct pulse pulse;
    struct backup_witness witness;
    uint64_t lineage_id; /* that this job has recorded */
    /* Of the last pass: */
    bool advanced;
    bool source_gone; /* as in the middle of a rejoin or a restore */
    int stopped_by;   /* E_NOTFOUND, or what the reader made of an incomplete last record */
    struct errmsg stopped_why;
};

/* --- refusals --------------------------------------------------------------------------------- */

static int differs(const struct archive *a, struct errmsg *em)
{
    errmsg_set(em,
               "%s holds a different lineage: %s does not have its record at offset %" PRIu64
               " of %s; archive into a new directory, and take a new snapshot",
               a->job->destination, a->job->source, a->at.offset, a->at.name);
    return E_WAL_METADATA;
}

static int purged(const struct archive *a, struct errmsg *em)
{
    errmsg_set(em,
               "a segment of %s was purged before it was copied, so %s ends at index %" PRIu64
               "; archive into a new directory, and take a new snapshot",
               a->job->source, a->job->destination, a->at.last_index);
    return E_WAL_SEQUENCE;
}

static int damaged(const char *dir, const char *cause, struct errmsg *em)
{
    errmsg_set(em, "the WAL in %s is damaged: %s; check it with `etcd-wal verify`", dir, cause);
    return E_CORRUPT;
}

/* --- the position ----------------------------------------------------------------------------- */

static void enter_segment(struct archive *a, struct wal_segment_info segment)
{
    /* The previous segment is written and closed. */
    ASSERT(a->batch.len == 0);
    ASSERT(a->file == NULL);
    (void)snprintf(a->at.name, sizeof a->at.name, "%s", segment.name);
    a->at.seq = segment.seq;
    a->at.offset = a->at.end = 0;
    a->at.last_index = segment.first > 0 ? segment.first - 1 : 0;
}

static void note_record(struct archive *a, const struct wal_view *v)
{
    struct position *at = &a->at;
    struct pb_entry entry;
    struct pb_hard_state state;
    struct pb_wal_snapshot snapshot;
    at->offset = v->offset;
    at->end = v->end_offset;
    at->crc_before = at->crc;
    at->crc = v->crc;
    if (v->type == WAL_ENTRY && pb_entry_decode(v->data, &entry) == 0) {
        at->last_index = entry.index;
        if (a->sighting.first == 0 || entry.index < a->sighting.first)
            a->sighting.first = entry.index;
    }
    if (v->type == WAL_STATE && pb_hard_state_decode(v->data, &state) == 0)
        at->commit = state.commit;
    if (v->type != WAL_SNAPSHOT) return;
    if (pb_wal_snapshot_decode(v->data, &a->arena, &snapshot) == 0 &&
        snapshot.index > at->last_index)
        at->last_index = snapshot.index;
    arena_reset(&a->arena);
}

/* --- writing ---------------------------------------------------------------------------------- */

/* The segment is written through its descriptor, but the times by their path. So that both stay
 * together, the path must still name that file, with all that has been written to it. */
static int check_destination(const struct archive *a, struct errmsg *em)
{
    struct wal_path path;
    struct stat named;
    struct stat open;
    if (a->file == NULL) return 0;
    int rc = wal_fs_join(a->job->destination, a->at.name, &path, em);
    if (rc < 0) return rc;
    if (stat(path.text, &named) == 0 && fstat(os_disk_fd(a->file), &open) == 0 &&
        named.st_dev == open.st_dev && named.st_ino == open.st_ino &&
        (uint64_t)named.st_size >= a->at.end - a->batch.len)
        return 0;
    errmsg_set(em, "%s was moved, replaced or truncated", path.text);
    return E_FILES_GONE;
}

/* Makes durable what has been read of the source. A purged segment was synced long ago, and a
 * read-only file system has nothing to sync. */
static int sync_source(const struct archive *a, struct errmsg *em)
{
    const struct disk *d = a->disk;
    struct disk_file *f = NULL;
    struct wal_path path;
    int rc = wal_fs_join(a->job->source, a->at.name, &path, em);
    if (rc == 0) rc = d->open(d->arg, path.text, DISK_READ, 0, &f);
    if (rc == 0) {
        rc = d->datasync(d->arg, f);
        d->close(d->arg, f);
    }
    if (rc == 0 && a->file == NULL) rc = d->sync_dir(d->arg, a->job->source);
    if (rc == 0 || rc == E_NOENT || rc == E_READ_ONLY || rc == E_INVAL) return 0;
    return wal_fs_fail(em, rc, "sync", path.text);
}

static int write_batch(struct archive *a, const char *path)
{
    const struct disk *d = a->disk;
    ASSERT(a->batch.len > 0);
    ASSERT(a->batch.len <= a->at.end);
    const uint64_t offset = a->at.end - a->batch.len;
    /* A new segment is written from its start, and what a killed job has left is truncated. */
    ASSERT(a->file != NULL || offset == 0);
    ASSERT(a->file != NULL || !a->trimmed);
    int rc = 0;
    if (a->file == NULL) {
        rc = d->open(d->arg, path, DISK_WRITE | DISK_CREATE, 0600, &a->file);
        if (rc == 0 && d->lock(d->arg, a->file, false) == E_LOCKED) rc = E_LOCKED;
    }
    if (rc == 0 && !a->trimmed) rc = d->truncate(d->arg, a->file, offset);
    if (rc == 0) rc = d->write(d->arg, a->file, offset, buf_bytes(&a->batch));
    return rc == 0 ? d->datasync(d->arg, a->file) : rc;
}

static struct backup_dir dir_of(const struct archive *a, const char *path)
{
    return (struct backup_dir){a->disk, a->job->wal->alloc, path};
}

static int64_t now_ms(const struct archive *a)
{
    return a->job->clock->wall_ns(a->job->clock->arg) / 1000000;
}

/* Records that the entries of the batch exist by now. */
static int write_time(struct archive *a, struct errmsg *em)
{
    const struct backup_dir archive = dir_of(a, a->job->destination);
    struct backup_sighting s = a->sighting;
    if (s.first == 0) return 0;
    s.seen_ms = now_ms(a);
    s.last = a->at.last_index;
    a->sighting.first = 0;
    int rc = backup_times_create(&archive, em);
    return rc < 0 ? rc : backup_times_append(&archive, a->at.name, s, em);
}

static int flush(struct archive *a, struct errmsg *em)
{
    const struct disk *d = a->disk;
    const bool is_new = a->file == NULL;
    struct wal_path unnamed;
    struct wal_path path;
    int rc = check_destination(a, em);
    if (rc < 0 || a->batch.len == 0) return rc;
    rc = wal_fs_join(a->job->destination, UNNAMED, &unnamed, em);
    if (rc == 0) rc = wal_fs_join(a->job->destination, a->at.name, &path, em);
    if (rc == 0) rc = write_time(a, em);
    if (rc == 0) rc = sync_source(a, em);
    if (rc < 0) return rc;
    rc = write_batch(a, unnamed.text);
    if (rc == 0 && is_new) rc = d->rename(d->arg, unnamed.text, path.text);
    if (rc == 0 && is_new) rc = d->sync_dir(d->arg, a->job->destination);
    buf_reset(&a->batch);
    a->extended = a->trimmed = rc == 0;
    return rc < 0 ? wal_fs_fail(em, rc, "write", path.text) : 0;
}

static void close_segment(struct archive *a)
{
    ASSERT(a->file != NULL || !a->extended);
    if (a->extended) a->job->copied(a->job->arg, a->at.name, a->at.end, a->at.last_index);
    if (a->file != NULL) a->disk->close(a->disk->arg, a->file);
    a->file = NULL;
    a->extended = a->trimmed = false;
}

/* --- one pass over the source ----------------------------------------------------------------- */

static bool continues_chain(const struct archive *a, const struct wal_view *v)
{
    return v->seq == a->at.seq + 1 && v->type == WAL_CRC && v->crc == a->at.crc;
}

static int copy_record(struct archive *a, const struct wal_reader *r, const struct wal_view *v,
                       struct errmsg *em)
{
    const struct offline_wal_archive *job = a->job;
    if (v->offset == 0 && a->at.name[0] != '\0' && !continues_chain(a, v)) return purged(a, em);
    int rc = v->offset == 0 || a->batch.len >= BATCH_BYTES ? flush(a, em) : 0;
    a->flush_failed = rc < 0;
    if (rc < 0) return rc;
    if (v->offset == 0) {
        close_segment(a);
        enter_segment(a, wal_reader_segment(r, wal_reader_at(r)));
    }
    if (a->batch.len == 0 && job->progress != NULL)
        job->progress(job->arg, wal_reader_at(r) * (uint64_t)WAL_SEGMENT_BYTES + v->offset,
                      wal_reader_segment_count(r) * (uint64_t)WAL_SEGMENT_BYTES);
    rc = buf_put_bytes(&a->batch, wal_reader_frame(r));
    if (rc == 0) note_record(a, v);
    a->advanced = true;
    return rc;
}

/* Moves `r` past the last record of the archive, or to a later segment if that one is purged. */
static int find_position(const struct archive *a, struct wal_reader *r, struct errmsg *em)
{
    const size_t count = wal_reader_segment_count(r);
    struct wal_view v;
    size_t i = 0;
    if (a->at.name[0] == '\0') return 0;
    while (i < count && wal_reader_segment(r, i).seq < a->at.seq)
        i++;
    if (i == count) return differs(a, em);
    if (wal_reader_segment(r, i).seq > a->at.seq) {
        wal_reader_seek(r, i, 0, 0);
        return 0;
    }
    wal_reader_seek(r, i, a->at.offset, a->at.crc_before);
    int rc = wal_reader_next(r, &v, em);
    if (rc == E_NOENT) return E_AGAIN;
    if (rc < 0 && rc != E_NOTFOUND && !offline__wal_is_damage(rc)) return rc;
    bool same = rc == 0 && strcmp(v.segment, a->at.name) == 0 && v.end_offset == a->at.end &&
                v.crc == a->at.crc;
    return same ? 0 : differs(a, em);
}

/* Decides what `rc`, with which the reader stopped, means for the pass. */
static int end_pass(struct archive *a, const struct wal_reader *r, int rc, struct errmsg *em)
{
    a->stopped_by = rc;
    if (rc == E_NOENT) return E_AGAIN;
    if (a->at.name[0] != '\0' && wal_reader_seq(r) > a->at.seq + 1) return purged(a, em);
    if (rc == E_NOTFOUND) return 0;
    if (!offline__wal_is_damage(rc)) {
        *em = a->stopped_why;
        return rc;
    }
    bool in_last = wal_reader_at(r) + 1 == wal_reader_segment_count(r);
    return in_last ? 0 : damaged(a->job->source, a->stopped_why.text, em);
}

static int copy_records(struct archive *a, struct wal_reader *r, struct errmsg *em)
{
    int rc = find_position(a, r, em);
    while (rc == 0) {
        struct wal_view v;
        rc = wal_reader_next(r, &v, &a->stopped_why);
        if (rc < 0) return end_pass(a, r, rc, em);
        rc = copy_record(a, r, &v, em);
    }
    return rc;
}

/* Copies what the source has now. A segment that is purged after the listing makes it list again.
 */
static int copy_all(struct archive *a, struct errmsg *em)
{
    ASSERT(!a->flush_failed); /* another pass would leave a hole in the archive */
    enum { LISTINGS_MAX = 16 };
    const int64_t start_ms = now_ms(a);
    int rc = E_AGAIN;
    a->advanced = false;
    for (int i = 0; i < LISTINGS_MAX && rc == E_AGAIN; i++) {
        struct wal_reader *r = NULL;
        rc = wal_reader_open_all(a->job->wal, a->job->source, &r, em);
        a->source_gone = rc == E_NOENT || rc == E_WAL_FILE_NOT_FOUND;
        if (rc == 0) rc = copy_records(a, r, em);
        wal_reader_close(r);
        if (a->flush_failed) return rc;
    }
    if (rc == E_AGAIN) rc = purged(a, em);
    int flushed = flush(a, em);
    if (rc == 0) a->sighting.since_ms = start_ms;
    if (flushed < 0) a->source_gone = false;
    return flushed < 0 ? flushed : rc;
}

/* --- what a pass shows about the member ------------------------------------------------------- */

uint64_t offline_wal_lineage_id(const struct disk *disk, const char *wal_dir)
{
    struct wal_path member;
    if (wal_fs_join(wal_dir, "..", &member, NULL) < 0) return 0;
    const struct snap_lineage h = snap_lineage_read(disk, member.text);
    return health_lineage_id((struct health_lineage){.origin = h.origin, .branch = h.branch});
}

static int64_t mono_ms(const struct archive *a)
{
    return (int64_t)(a->job->clock->mono_ns(a->job->clock->arg) / 1000000);
}

static struct backup_pass observe(struct archive *a)
{
    if (a->job->follow) pulse_want(&a->pulse, a->job->source, a->at.seq);
    struct backup_pass p = {.interval_ms = pulse_interval_ms(&a->pulse),
                            .beat = pulse_read(&a->pulse)};
    if (p.interval_ms == 0) pulse_close(&a->pulse); /* a stopped member's disk can be unmounted */
    if (p.beat.lineage_id == 0) p.beat.lineage_id = offline_wal_lineage_id(a->disk, a->job->source);
    p.mono_before_ms = mono_ms(a);
    p.wall_ms = now_ms(a);
    p.mono_ms = mono_ms(a);
    return p;
}

/* The ID is read before and after the copying, since the directory may be replaced at any time. */
static int write_lineage(struct archive *a, uint64_t id, struct errmsg *em)
{
    const struct backup_dir archive = dir_of(a, a->job->destination);
    if (id == 0 || id == a->lineage_id || observe(a).beat.lineage_id != id) return 0;
    a->lineage_id = id;
    return backup_origin_record(&archive, id, em);
}

static int write_checks(struct archive *a, struct backup_pass *p, struct errmsg *em)
{
    const struct backup_dir archive = dir_of(a, a->job->destination);
    struct backup_check checks[BACKUP_WITNESS_CHECKS_MAX] = {
        {BACKUP_CHECK_ONCE, p->wall_ms, p->wall_ms, a->at.last_index}};
    struct wal_path segment;
    p->last = a->at.last_index;
    p->commit = a->at.commit < p->last ? a->at.commit : p->last;
    p->locked = a->job->follow && p->interval_ms == 0 &&
                wal_fs_join(a->job->source, a->at.name, &segment, NULL) == 0 &&
                filelock_test(segment.text) == E_LOCKED;
    const size_t count = a->job->follow ? backup_witness_pass(&a->witness, p, checks) : 1;
    ASSERT(count <= BACKUP_WITNESS_CHECKS_MAX);
    int rc = count > 0 ? backup_times_create(&archive, em) : 0;
    for (size_t i = 0; i < count && rc == 0; i++)
        rc = backup_times_check(&archive, a->at.name, checks[i], em);
    return rc;
}

static int pass(struct archive *a, struct errmsg *em)
{
    struct backup_pass seen = observe(a);
    int rc = copy_all(a, em);
    if (rc < 0 || a->at.name[0] == '\0') return rc;
    rc = write_lineage(a, seen.beat.lineage_id, em);
    return rc < 0 ? rc : write_checks(a, &seen, em);
}

/* --- the end of the source -------------------------------------------------------------------- */

/* Checks that the source really ends where a pass has stopped. A torn write is such an end. An
 * invalid record, or later records that commit more entries, are damage unless the member is
 * writing them right now. */
static int check_end(struct archive *a, struct errmsg *em)
{
    const struct offline_wal_archive *job = a->job;
    const uint64_t since_ns = job->clock->mono_ns(job->clock->arg);
    struct offline_wal_report after = {.committed_index = 0};
    if (a->at.name[0] == '\0') return damaged(job->source, "it has no valid record", em);
    int rc = offline__behind(job->wal, job->source, a->at.name, a->at.end, &after, em);
    if (rc < 0 && rc != E_NOENT) return rc;
    bool plausible = a->stopped_by == E_NOTFOUND || a->stopped_by == E_EOF;
    if (plausible && after.committed_index <= a->at.last_index) return 0;
    while (job->clock->mono_ns(job->clock->arg) - since_ns < SETTLE_NS) {
        rc = pass(a, em);
        if (rc < 0 || a->advanced) return rc;
        if (!job->wait(job->arg)) a->stopping = true;
    }
    rc = pass(a, em);
    if (rc < 0 || a->advanced) return rc;
    if (plausible)
        errmsg_set(&a->stopped_why, "committed entries after offset %" PRIu64 " of %s are hidden",
                   a->at.end, a->at.name);
    return damaged(job->source, a->stopped_why.text, em);
}

/* --- resuming --------------------------------------------------------------------------------- */

static int check_owner(const struct archive *a, struct errmsg *em)
{
    const struct backup_dir archive = dir_of(a, a->job->destination);
    const struct backup_dir wal = dir_of(a, a->job->source);
    const struct pb_metadata held = backup_archive_owner(&archive);
    const struct pb_metadata source = backup_archive_owner(&wal);
    if (held.node_id == 0 || source.node_id == 0) return 0; /* the CRC chain decides */
    if (held.node_id == source.node_id && held.cluster_id == source.cluster_id) return 0;
    errmsg_set(em,
               "%s holds the WAL of member %" PRIx64 " of cluster %" PRIx64
               ", not of member %" PRIx64 " of cluster %" PRIx64 "; archive into a new directory",
               a->job->destination, held.node_id, held.cluster_id, source.node_id,
               source.cluster_id);
    return E_WAL_METADATA;
}

/* Opens the last segment of the archive for writing. Its lock comes before the check of its owner,
 * because a WAL that a member or another job is writing must not be set aside. The last job may
 * have ended before its last batch, or the segment's name, was synced. */
static int open_last(struct archive *a, struct errmsg *em)
{
    ASSERT(a->file == NULL);
    ASSERT(a->at.end > 0); /* the first batch truncates the segment to there */
    const struct disk *d = a->disk;
    struct wal_path path;
    int rc = wal_fs_join(a->job->destination, a->at.name, &path, em);
    if (rc < 0) return rc;
    rc = d->open(d->arg, path.text, DISK_WRITE, 0, &a->file);
    if (rc == 0) rc = d->lock(d->arg, a->file, false);
    if (rc == E_LOCKED) {
        errmsg_set(em, "%s is locked by a member or another archiver; name another directory",
                   a->job->destination);
        return rc;
    }
    if (rc < 0) return wal_fs_fail(em, rc, "open", path.text);
    const struct wal_rewrite batch = {
        .file = a->file,
        .confirmed = a->at.offset > BATCH_BYTES ? a->at.offset - BATCH_BYTES : 0,
        .end = a->at.end};
    rc = check_owner(a, em);
    if (rc == 0) rc = wal_rewrite(a->job->wal, a->job->destination, &batch, em);
    if (rc < 0) return rc;
    rc = d->datasync(d->arg, a->file);
    if (rc == 0) rc = d->sync_dir(d->arg, a->job->destination);
    return rc < 0 ? wal_fs_fail(em, rc, "sync", path.text) : 0;
}

/* Finds the last record of the archive. An interrupted job may have left part of one after it. */
static int resume(struct archive *a, struct errmsg *em)
{
    struct wal_reader *r = NULL;
    struct wal_view v;
    struct errmsg why = {"its last segment is empty"};
    int rc = wal_reader_open(a->job->wal, a->job->destination, UINT64_MAX, &r, em);
    if (rc < 0) return rc == E_WAL_FILE_NOT_FOUND ? 0 : rc;
    enter_segment(a, wal_reader_segment(r, 0));
    while ((rc = wal_reader_next(r, &v, &why)) == 0)
        note_record(a, &v);
    wal_reader_close(r);
    a->sighting.first = 0;
    if (rc != E_NOTFOUND && !offline__wal_is_damage(rc)) {
        *em = why;
        return rc;
    }
    if ((rc != E_NOTFOUND && rc != E_EOF) || a->at.end == 0)
        return damaged(a->job->destination, why.text, em);
    return open_last(a, em);
}

/* --- the job ---------------------------------------------------------------------------------- */

/* Waits briefly for the member to confirm the moment at which the job was told to end. */
static int finish(struct archive *a, struct errmsg *em)
{
    const int64_t end_ms = now_ms(a);
    int rc = 0;
    for (int i = 0; i < LAST_PASSES_MAX && rc == 0; i++) {
        if (pulse_interval_ms(&a->pulse) == 0 || a->witness.last.at_ms > end_ms) break;
        (void)a->job->wait(a->job->arg);
        rc = pass(a, em);
    }
    return a->source_gone ? 0 : rc;
}

static int follow(struct archive *a, struct errmsg *em)
{
    bool checked = true; /* the end at this position */
    bool more = true;
    int rc = 0;
    while ((rc == 0 || a->source_gone) && more) {
        more = !a->stopping && a->job->wait(a->job->arg);
        rc = pass(a, em);
        if (a->advanced) checked = false;
        if (rc < 0 || a->advanced || a->stopped_by == E_NOTFOUND) continue;
        if (!checked || a->stopped_by != E_EOF) rc = check_end(a, em);
        checked = true;
    }
    return rc == 0 || a->source_gone ? finish(a, em) : rc;
}

int offline_wal_archive(const struct offline_wal_archive *job, struct errmsg *em)
{
    struct archive a = {.job = job, .disk = job->wal->disk};
    buf_init(&a.batch, job->wal->alloc, SIZE_MAX / 2); /* BATCH_BYTES and one record */
    arena_init(&a.arena, job->wal->alloc, SIZE_MAX / 2);
    int rc = resume(&a, em);
    if (rc == 0) errmsg_set(em, "%s", "");
    if (rc == 0) rc = pass(&a, em);
    if (rc == 0) rc = check_end(&a, em);
    if (rc == 0 && job->follow) rc = follow(&a, em);
    a.sighting.first = a.at.last_index + 1; /* there were no more until the last pass */
    if (rc == 0) rc = write_time(&a, em);
    close_segment(&a);
    pulse_close(&a.pulse);
    arena_deinit(&a.arena);
    buf_deinit(&a.batch);
    return rc;
}
