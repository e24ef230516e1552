/* The one decoder and encoder of UTF-8. Both are inline, since they run for each character. Any
 * thread. */
#ifndef BASE_UTF8_H
#define BASE_UTF8_H

#include "base/bytes.h"

enum { UTF8_BYTES_MAX = 4, UTF8_RUNE_MAX = 0x10FFFF };

/* Returns whether `rune` has an encoding: it is in Unicode's range, and is not a surrogate. */
static inline bool utf8_can_encode(uint32_t rune)
{
    return rune <= UTF8_RUNE_MAX && (rune < 0xD800 || rune > 0xDFFF);
}

/* Returns the length of the shortest encoding, which is the only valid one. */
static inline size_t utf8_length(uint32_t rune)
{
    return rune < 0x80 ? 1 : rune < 0x800 ? 2 : rune < 0x10000 ? 3 : 4;
}

/* Decodes the rune at the start of `s`, which is not empty, and returns its length. For an invalid
 * sequence it returns 0, and leaves `*out` as it is. */
static inline size_t utf8_decode(struct bytes s, uint32_t *out)
{
    uint32_t rune = s.data[0];
    if (rune < 0x80) {
        *out = rune;
        return 1;
    }
    const size_t len = rune < 0xE0 ? 2 : rune < 0xF0 ? 3 : 4;
    if (rune < 0xC0 || rune > 0xF4 || len > s.len) return 0;
    rune &= 0x7FU >> len;
    for (size_t i = 1; i < len; i++) {
        if ((s.data[i] & 0xC0U) != 0x80) return 0;
        rune = rune << 6 | (s.data[i] & 0x3FU);
    }
    if (utf8_length(rune) != len || !utf8_can_encode(rune)) return 0;
    *out = rune;
    return len;
}

/* Writes a rune that has an encoding, and returns its length, at most UTF8_BYTES_MAX. */
static inline size_t utf8_encode(uint32_t rune, uint8_t *out)
{
    const size_t len = utf8_length(rune);
    for (size_t i = len - 1; i > 0; i--, rune >>= 6)
        out[i] = (uint8_t)(0x80 | (rune & 0x3F));
    out[0] = (uint8_t)(len == 1 ? rune : 0xF00U >> len | rune);
    return len;
}

#endif
