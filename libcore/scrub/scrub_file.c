/* The file member/scrub (doc/formats/snap.md). It is never synced: a start that finds it missing or
 * torn begins a new pass. */
#include "base/crc32c.h"
#include "base/endian.h"
#include "scrub/scrub_int.h"
#include "snap/marker.h"

enum number {
    BEGAN_S,
    CLEAN_S,
    FLAGS,
    PROGRESS,
    TABLE,
    KEY_BYTES,
    ROWS,
    SEQ,
    OFFSET,
    CRC,
    NUMBERS
};
enum flag { RUNNING = 1, DIRTY = 2, WAL_DIRTY = 4, WAL_DAMAGED = 8 };
enum {
    KEY_AT = 8 * NUMBERS,
    SUM_AT = KEY_AT + BACKEND_SCRUB_KEY_BYTES_MAX,
    FILE_BYTES = SUM_AT + 4
};

bool scrub__load(struct scrub *s)
{
    const struct disk *d = s->opts.wal->disk;
    uint8_t raw[FILE_BYTES];
    uint64_t v[NUMBERS];
    int got = snap_marker_read(d, s->opts.dir->member, SNAP_MARKER_SCRUB, raw, sizeof raw, NULL);
    if (got != FILE_BYTES) return false;
    if (crc32c(bytes_of(raw, SUM_AT)) != endian_load_le32(raw + SUM_AT)) return false;
    for (size_t i = 0; i < NUMBERS; i++)
        v[i] = endian_load_le64(raw + 8 * i);
    atomic_store(&s->status.began_s, (int64_t)v[BEGAN_S]);
    atomic_store(&s->status.clean_s, (int64_t)v[CLEAN_S]);
    atomic_store(&s->status.progress, (uint32_t)v[PROGRESS]);
    atomic_store(&s->status.wal_damaged, (v[FLAGS] & WAL_DAMAGED) != 0);
    s->dirty = (v[FLAGS] & DIRTY) != 0;
    s->wal_dirty = (v[FLAGS] & WAL_DIRTY) != 0;
    s->store = (struct backend_scrub_place){
        .table = (uint8_t)v[TABLE], .key_bytes = (uint8_t)v[KEY_BYTES], .rows = v[ROWS]};
    memcpy(s->store.key, raw + KEY_AT, sizeof s->store.key);
    s->wal = (struct scrub_wal_place){v[SEQ], v[OFFSET], (uint32_t)v[CRC]};
    return (v[FLAGS] & RUNNING) != 0;
}

static uint64_t flags_of(const struct scrub *s)
{
    return (s->schedule.running ? RUNNING : 0U) | (s->dirty ? DIRTY : 0U) |
           (s->wal_dirty ? WAL_DIRTY : 0U) |
           (atomic_load(&s->status.wal_damaged) ? WAL_DAMAGED : 0U);
}

void scrub_save(struct scrub *s)
{
    if (!s->schedule.sliced) return;
    const struct disk *d = s->opts.wal->disk;
    const uint64_t v[NUMBERS] = {[BEGAN_S] = (uint64_t)atomic_load(&s->status.began_s),
                                 [CLEAN_S] = (uint64_t)atomic_load(&s->status.clean_s),
                                 [FLAGS] = flags_of(s),
                                 [PROGRESS] = atomic_load(&s->status.progress),
                                 [TABLE] = s->store.table,
                                 [KEY_BYTES] = s->store.key_bytes,
                                 [ROWS] = s->store.rows,
                                 [SEQ] = s->wal.seq,
                                 [OFFSET] = s->wal.offset,
                                 [CRC] = s->wal.crc};
    uint8_t raw[FILE_BYTES];
    for (size_t i = 0; i < NUMBERS; i++)
        endian_store_le64(raw + 8 * i, v[i]);
    memcpy(raw + KEY_AT, s->store.key, sizeof s->store.key);
    endian_store_le32(raw + SUM_AT, crc32c(bytes_of(raw, SUM_AT)));
    (void)snap_marker_write(d, s->opts.dir->member, SNAP_MARKER_SCRUB, bytes_of(raw, sizeof raw),
                            NULL);
}
