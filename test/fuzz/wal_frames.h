/* WAL records with frames and a right CRC chain, so that a fuzzer reaches their content. */
#ifndef TEST_FUZZ_WAL_FRAMES_H
#define TEST_FUZZ_WAL_FRAMES_H

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "pb/raftpb.h"
#include "pb_put.h"
#include "wal/wal.h"

enum { ALIGN = 8 };

static inline void must(int rc)
{
    ASSERT(rc == 0);
}

static inline void put_record(struct buf *out, int64_t type, struct bytes data, uint32_t *crc)
{
    static const uint8_t zeros[ALIGN] = {0};
    if (type != WAL_CRC) *crc = crc32c_update(*crc, data.data, data.len);
    const struct pb_wal_record r = {type, *crc, data};
    size_t n = pb_wal_record_size(&r);
    size_t pad = (ALIGN - n % ALIGN) % ALIGN;
    uint8_t word[ALIGN];
    endian_store_le64(word, pad == 0 ? n : n | (uint64_t)(0x80 | pad) << 56);
    must(buf_put(out, word, sizeof word));
    must(pb_wal_record_put(&r, out));
    must(buf_put(out, zeros, pad));
}

#endif
