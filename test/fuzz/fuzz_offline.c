/* The jobs on logs and .snap files on any bytes: whatever a file holds, it is judged, shown, or refused with words.
 *
 * First byte: bit 0: the rest is a .snap file's content behind a crc that fits, else a log. Of a log, bit 1: it is a list of
 * records (type, length, data) that get frames and a right crc chain here, so that what lies behind the checks is reached, too; else
 * it is a segment as it is. Bit 2: a dump has an end. The other bits are the index at which a dump
 * and a replay start. Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <stdint.h>
#include <string.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "offline/replay/evidence.h"
#include "offline/replay/log.h"
#include "offline/snap_look.h"
#include "offline/wal_fix.h"
#include "os/heap.h"
#include "pb/raftpb.h"
#include "pb_put.h"
#include "simdisk.h"
#include "tool/wal_dump.h"
#include "wal_frames.h"

enum { SNAP = 1, FRAMED = 2, HAS_END = 4, START_SHIFT = 3, SHOWN_ENTRIES = 3 };

#define DIR     "wal"
#define SEGMENT DIR "/0000000000000000-0000000000000000.wal"
#define FILE    "0000000000000003-000000000000002a.snap"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* ---- logs ------------------------------------------------------------------------------------------- */

static void put_records(struct buf *out, struct bytes in)
{
    uint32_t crc = 0;
    put_record(out, WAL_CRC, BYTES_EMPTY, &crc);
    while (in.len >= 2) {
        size_t len = in.data[1];
        if (len > in.len - 2) len = in.len - 2;
        put_record(out, in.data[0] & 7, bytes_of(in.data + 2, len), &crc);
        in = bytes_of(in.data + 2 + len, in.len - 2 - len);
    }
}

static void dump(struct simdisk *d, uint8_t flags, bool raw, bool json)
{
    const uint64_t start = flags >> START_SHIFT;
    struct cli_out out;
    struct errmsg em = {""};
    cli_out_init(&out, &os_heap, -1);
    const struct offline_wal_dump o = {.disk = simdisk_face(d),
                                       .alloc = &os_heap,
                                       .wal_dir = DIR,
                                       .from_index = true,
                                       .start_index = start,
                                       .end_index = (flags & HAS_END) != 0 ? start + SHOWN_ENTRIES
                                                                           : UINT64_MAX,
                                       .raw = raw,
                                       .json = json,
                                       .line_end = '\n'};
    int rc = offline_wal_dump(&o, &out, &em);
    ASSERT(rc == 0 || em.text[0] != '\0');
    cli_out_deinit(&out);
}

/* The two passes of `restore --replay`, which also look into changes of members. */
static void replay(struct simdisk *d, raft_index start)
{
    const struct wal_opts wal = {.disk = simdisk_face(d), .alloc = &os_heap};
    struct offline__replay_log h;
    struct pb_entry e;
    struct errmsg em = {""};
    int rc = offline__replay_log_open(&h, &wal, DIR, start, &em);
    if (rc == 0) (void)offline__replay_log_has_started(&h, offline__replay_log_removal(&h, start));
    if (rc == 0) wal_log_rewind(&h.reader, start);
    while (rc == 0 && h.start_term != 0 && (rc = wal_log_next(&h.reader, &e, NULL, &em)) == 0) {
        ASSERT(e.index == ++start);
        (void)offline_wal_is_conditional(e.type, e.data);
    }
    offline__replay_log_close(&h);
}

static void repair(struct simdisk *d)
{
    const struct wal_opts wal = {.disk = simdisk_face(d), .alloc = &os_heap};
    const struct offline_wal_fix f = {.wal = &wal, .dir = DIR, .force = true};
    struct offline_wal_report before, after;
    enum offline_wal_fixed done;
    char kept[OFFLINE_WAL_NAME_BYTES];
    must(offline_wal_repair(&f, &before, &done, kept, NULL));
    must(offline_wal_check(&wal, DIR, 0, NULL, NULL, &after, NULL));
    /* What was cut is gone, and nothing that was good. */
    if (done == OFFLINE_WAL_CUT) ASSERT(after.all.records == before.all.records);
    /* A repair gives that name to any damage in the only header. */
    if (done != OFFLINE_WAL_CUT && before.fault != OFFLINE_WAL_HEAD)
        ASSERT(after.fault == before.fault);
}

static void on_log(struct bytes in, uint8_t flags)
{
    struct simdisk *d = simdisk_new();
    struct buf file;
    buf_init(&file, &os_heap, 1u << 26);
    if ((flags & FRAMED) != 0) {
        put_records(&file, in);
    } else {
        must(buf_put_bytes(&file, in));
    }
    simdisk_put_file(d, SEGMENT, buf_bytes(&file));
    dump(d, flags, false, false);
    dump(d, flags, true, false);
    dump(d, flags, true, true);
    replay(d, flags >> START_SHIFT);
    repair(d);
    buf_deinit(&file);
    simdisk_free(d);
}

/* ---- .snap files ------------------------------------------------------------------------------------ */

static void on_snap(struct bytes in)
{
    struct simdisk *d = simdisk_new();
    struct offline_snap s;
    struct errmsg em = {""};
    struct buf file;
    const struct pb_snap_file f = {crc32c(in), in};
    buf_init(&file, &os_heap, 1u << 26);
    must(pb_snap_file_put(&f, &file));
    simdisk_put_file(d, FILE, buf_bytes(&file));
    if (offline_snap_read(simdisk_face(d), &os_heap, FILE, &s, &em) == 0) {
        (void)offline_snap_named(&s, FILE);
        offline_snap_deinit(&s);
    } else {
        ASSERT(em.text[0] != '\0');
    }
    buf_deinit(&file);
    simdisk_free(d);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
#ifdef PLANT_OVERFLOW
    volatile uint8_t small[4] = {0};
    if (size > 4 && data[0] == FRAMED && data[1] == WAL_ENTRY) small[size % 64] = 1;
#endif
    struct bytes in = bytes_of(data + 1, size - 1);
    if ((data[0] & SNAP) != 0) {
        on_snap(in);
    } else {
        on_log(in, data[0]);
    }
    return 0;
}
