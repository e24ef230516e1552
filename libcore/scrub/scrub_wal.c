/* The scrubber's slices of the WAL. Each opens the directory again, so that no segment is kept open
 * after it has been purged. */
#include "base/err.h"
#include "pb/raftpb.h"
#include "scrub/scrub_int.h"
#include "wal/wal_read.h"

enum { SEGMENT_BYTES = 64 * 1000 * 1000 /* about; only for showing progress */ };

/* Returns true if records after `v` may be half written. A snapshot's record may stand for entries
 * that were never written, and is rare enough to be decoded in full. */
static bool reaches(const struct scrub *s, const struct wal_view *v, raft_index synced)
{
    struct pb_entry entry;
    struct pb_wal_snapshot snapshot;
    struct arena arena;
    if (v->type == WAL_ENTRY) return pb_entry_decode(v->data, &entry) < 0 || entry.index >= synced;
    if (v->type != WAL_SNAPSHOT) return false;
    arena_init(&arena, s->opts.wal->alloc, SCRUB__SLICE_BYTES);
    bool ends = pb_wal_snapshot_decode(v->data, &arena, &snapshot) < 0 || snapshot.index >= synced;
    arena_deinit(&arena);
    return ends;
}

/* Returns 0 if it has paused in segment `i`, and E_NOTFOUND at its end. */
static int read_segment(struct scrub *s, struct wal_reader *r, size_t i, raft_index synced,
                        struct errmsg *em)
{
    const bool grows = i + 1 == wal_reader_segment_count(r);
    const uint64_t end = s->wal.offset + SCRUB__SLICE_BYTES;
    struct wal_view v;
    if (grows && wal_reader_segment(r, i).first > synced) return E_NOTFOUND;
    wal_reader_seek(r, i, s->wal.offset, s->wal.crc);
    while (s->wal.offset < end) {
        int rc = wal_reader_next(r, &v, em);
        /* The reader has gone on to the next segment, which gets its own turn. */
        if (wal_reader_at(r) != i) return E_NOTFOUND;
        if (rc < 0) return rc;
        if (grows && reaches(s, &v, synced)) return E_NOTFOUND;
        s->wal.offset = v.end_offset;
        s->wal.crc = wal_reader_crc(r);
    }
    return 0;
}

static uint32_t progress_at(const struct scrub *s, size_t i, size_t count)
{
    const uint64_t offset = s->wal.offset < SEGMENT_BYTES ? s->wal.offset : SEGMENT_BYTES - 1;
    return (uint32_t)((i * SEGMENT_BYTES + offset) / count /
                      (SEGMENT_BYTES / MAINTENANCE_SCRUB_WHOLE));
}

int scrub__wal(struct scrub *s, raft_index synced, uint32_t *progress, struct errmsg *em)
{
    struct wal_opts opts = *s->opts.wal;
    struct wal_reader *r = NULL;
    opts.disk = s->opts.reads;
    opts.log = NULL; /* the start has warned of stray files */
    *progress = MAINTENANCE_SCRUB_WHOLE;
    int rc = wal_reader_open_all(&opts, s->opts.dir->wal, &r, em);
    if (rc < 0) return rc;
    const size_t count = wal_reader_segment_count(r);
    size_t i = 0;
    while (i < count && wal_reader_segment(r, i).seq < s->wal.seq)
        i++;
    if (i < count) {
        const uint64_t seq = wal_reader_segment(r, i).seq;
        if (seq != s->wal.seq) s->wal = (struct scrub_wal_place){.seq = seq};
        rc = read_segment(s, r, i, synced, em);
        if (rc < 0) s->wal = (struct scrub_wal_place){.seq = seq + 1};
        *progress = progress_at(s, rc < 0 ? i + 1 : i, count);
    }
    wal_reader_close(r);
    /* E_NOENT: it was purged meanwhile. */
    return rc == E_NOTFOUND || rc == E_NOENT ? 0 : rc;
}
