/* A row stream, whole and in pieces. Both ways must end alike, and a stream that passes must have
 * become a store that the walk of a start accepts.
 *
 * The first byte is the size of a piece, and chooses the receiver's compression. If it is odd, the
 * frames get valid checksums, so that the fuzzer reaches what lies behind them. Built with
 * PLANT_OVERFLOW it holds a bug to be found. */
#include <stdlib.h>

#include "backend/walk.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "convert/convert_stream.h"
#include "os/heap.h"
#include "simdisk.h"

enum { TAG_AT = 8, CHECKSUM_AT = 9, VALUE_BYTES_AT = 1, VALUE_BYTES_MAX = 1 << 20 };

struct source {
    struct bytes rest;
    size_t piece_bytes;
};

#ifdef PLANT_OVERFLOW
/* The bug: a key is taken to be at most a tombstone's. */
static void planted(struct bytes key)
{
    uint8_t copy[ROW_REVISION_BYTES + 1];
    memcpy(copy, key.data, key.len);
    ASSERT(key.len == 0 || copy[0] == key.data[0]);
}
#else
static void planted(struct bytes key)
{
}
#endif

/* A head may also claim a value of 2 GiB, which is allowed, but too slow to allocate here. */
static void seal(uint8_t *stream, size_t len)
{
    for (size_t at = ROW_STREAM_HEAD_BYTES; at + ROW_STREAM_FRAME_BYTES <= len;) {
        uint8_t *frame = stream + at;
        const struct bytes key = bytes_of(frame + ROW_STREAM_FRAME_BYTES, endian_load_le32(frame));
        const size_t payload_bytes = endian_load_le32(frame + 4);
        at += ROW_STREAM_FRAME_BYTES + key.len + payload_bytes;
        if (at > len) return;
        uint8_t *payload = stream + at - payload_bytes;
        if (frame[TAG_AT] == row_tag(TABLE_KEY, ROW_FIRST) && payload_bytes >= ROW_HEAD_BYTES) {
            uint8_t *field = payload + VALUE_BYTES_AT;
            if (endian_load_le32(field) <= INT32_MAX)
                endian_store_le32(field, endian_load_le32(field) % VALUE_BYTES_MAX);
        }
        planted(key);
        const uint32_t crc = crc32c(bytes_of(payload, payload_bytes));
        endian_store_le32(frame + CHECKSUM_AT, row_checksum(crc, frame[TAG_AT], key));
    }
}

static int next_piece(void *arg, uint64_t unwritten_bytes, struct bytes *piece)
{
    struct source *s = arg;
    *piece = bytes_of(s->rest.data, s->rest.len < s->piece_bytes ? s->rest.len : s->piece_bytes);
    s->rest = bytes_of(s->rest.data + piece->len, s->rest.len - piece->len);
    return 0;
}

static int receive(struct source source, enum backend_compression own)
{
    struct simdisk *disk = simdisk_new();
    struct errmsg em = {""};
    const struct convert_opts o = {.disk = simdisk_face(disk),
                                   .alloc = &os_heap,
                                   .arg = &source,
                                   .compression = own,
                                   .dense_bytes = UINT64_MAX};
    const int rc = convert_rows_to_lmdb(&o, "db", &em, next_piece);
    const int walked = backend_walk(o.disk, "db", o.alloc, &(struct walk_opts){0}, NULL, &em);
    ASSERT(rc == 0 || rc == E_CORRUPT || rc == E_PROTO);
    ASSERT((rc == 0) == (walked == 0));
    simdisk_free(disk);
    return rc;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) return 0;
    uint8_t *stream = memcpy(malloc(size - 1), data + 1, size - 1);
    if (data[0] % 2 == 1) seal(stream, size - 1);
    const enum backend_compression own = data[0] / 2 % (BACKEND_COMPRESSION_NONE + 1);
    const int whole = receive((struct source){bytes_of(stream, size - 1), size}, own);
    ASSERT(whole == receive((struct source){bytes_of(stream, size - 1), data[0] / 2U + 1}, own));
    free(stream);
    return 0;
}
