/* Finds the one byte by which a record differs from what its checksum says (backend/row.h).
 *
 * A CRC is linear, so the difference of the two checksums depends only on the wrong bits and on
 * their distance from the end. Running it backwards through the CRC's register leaves just those
 * bits, once it has come as far as their byte. */
#include "backend/row.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"

#define POLYNOMIAL UINT32_C(0x82f63b78)

static uint32_t one_byte_back(uint32_t crc)
{
    for (int bit = 0; bit < 8; bit++)
        crc = crc >> 31 != 0 ? (crc ^ POLYNOMIAL) << 1 | 1 : crc << 1;
    return crc;
}

static bool is_one_byte(uint32_t difference)
{
    while (difference != 0 && (difference & 0xff) == 0)
        difference >>= 8;
    return difference != 0 && difference <= 0xff;
}

bool row_fix_byte(struct record rec, uint8_t out[ROW_PAGE_ROOM])
{
    ASSERT(rec.key.len > 0);
    if (rec.bytes.len < ROW_TRAILER_BYTES || rec.bytes.len > ROW_PAGE_ROOM) return false;
    const size_t covered = rec.bytes.len - sizeof(uint32_t);
    memcpy(out, rec.bytes.data, rec.bytes.len);
    uint32_t crc = crc32c_update(crc32c_update(0, out, covered), rec.key.data, rec.key.len);
    uint32_t difference = crc ^ endian_load_le32(out + covered);
    if (difference == 0) return false;
    unsigned found = is_one_byte(difference);
    if (found > 0) endian_store_le32(out + covered, crc);
    for (size_t at = covered + rec.key.len; at-- > 0;) {
        difference = one_byte_back(difference);
        if (difference > 0xff) continue;
        if (at >= covered) return false;
        out[at] ^= (uint8_t)difference;
        found++;
    }
    return found == 1;
}
