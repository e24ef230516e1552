/* LZ4 frames with the dictionary (backend/row_lz4.h).
 *
 * Indexing the dictionary costs more than compressing a pod, so a compressor does it once, and
 * starts each block from a copy of that state. It also copies each part to the end of its own copy
 * of the dictionary, because liblz4 is faster when the two are adjacent. A reader likewise
 * decompresses a short value to the end of its own copy, which saves a quarter of a pod's time.
 *
 * liblz4 compresses and decompresses whole blocks. Two small jobs read a block's sequences here:
 * measuring what the dictionary has contributed, and decoding only a value's first bytes, which
 * liblz4 cannot do with a dictionary before version 1.9.4. A sequence is a token with two lengths
 * of four bits, some literal bytes, and the distance back to a match (LZ4's "Block Format"). */
#include "backend/row_lz4.h"

#include <lz4.h>

#include "backend/dictionary.h"
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "env/backend.h"

enum {
    PART_BYTES = 64 * 1024,
    DICTIONARY_BYTES = 64 * 1024,
    ADJACENT_BYTES_MAX = 32 * 1024, /* a longer value takes little of itself from the dictionary */
    LENGTH_BYTES = 4,
    DISTANCE_BYTES = 2,
    MATCH_BYTES_MIN = 4,
    LENGTH_CONTINUES = 15,
    /* Any text finds matches of this length in the dictionary, and they save next to nothing. */
    CHANCE_MATCH_BYTES = 8
};

_Static_assert((int)PART_BYTES == (int)BACKEND_PART_BYTES, "the format fixes the size of a part");

struct row_lz4 {
    const struct alloc *alloc;
    LZ4_stream_t loaded, working;
    char window[DICTIONARY_BYTES + PART_BYTES];
};

static size_t least(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Removes up to `n` bytes from the start of `*s`, and returns them. */
static struct bytes take(struct bytes *s, size_t n)
{
    const struct bytes taken = bytes_of(s->data, least(n, s->len));
    if (taken.len > 0) *s = bytes_of(s->data + taken.len, s->len - taken.len);
    return taken;
}

/* --- whole frames ----------------------------------------------------------------------------- */

struct row_lz4 *row_lz4_new(const struct alloc *alloc)
{
    const struct bytes dictionary = backend__dictionary();
    struct row_lz4 *z = alloc_new(alloc, sizeof *z);
    if (z == NULL) return NULL;
    z->alloc = alloc;
    LZ4_stream_t *loaded = LZ4_initStream(&z->loaded, sizeof z->loaded);
    ASSERT(loaded != NULL && dictionary.len == DICTIONARY_BYTES);
    memcpy(z->window, dictionary.data, DICTIONARY_BYTES);
    (void)LZ4_loadDict(loaded, z->window, DICTIONARY_BYTES);
    return z;
}

void row_lz4_free(struct row_lz4 *z)
{
    if (z != NULL) alloc_free(z->alloc, z, sizeof *z);
}

size_t row_lz4_compress(struct row_lz4 *z, struct bytes plain, uint8_t *to, size_t most)
{
    ASSERT(most <= INT32_MAX);
    size_t at = 0;
    while (plain.len > 0) {
        const struct bytes part = take(&plain, PART_BYTES);
        if (most - at <= LENGTH_BYTES) return 0;
        at += LENGTH_BYTES;
        z->working = z->loaded;
        const char *from = memcpy(z->window + DICTIONARY_BYTES, part.data, part.len);
        const int n = LZ4_compress_fast_continue(&z->working, from, (char *)to + at, (int)part.len,
                                                 (int)(most - at), 1);
        if (n <= 0) return 0;
        endian_store_le32(to + at - LENGTH_BYTES, (uint32_t)n);
        at += (size_t)n;
    }
    return at;
}

size_t row_lz4_frame_bytes(struct bytes packed)
{
    if (packed.len < LENGTH_BYTES) return 0;
    const size_t block = endian_load_le32(packed.data);
    return block <= packed.len - LENGTH_BYTES ? LENGTH_BYTES + block : 0;
}

/* Removes a frame from `*packed`, and returns as much of its block as is there. */
static struct bytes take_block(struct bytes *packed)
{
    const struct bytes length = take(packed, LENGTH_BYTES);
    return take(packed, length.len == LENGTH_BYTES ? endian_load_le32(length.data) : 0);
}

/* liblz4 is slower near the end of its buffer, which has `slack` more bytes. */
static int decompress(struct bytes dictionary, struct bytes packed, uint8_t *to, size_t len,
                      int slack)
{
    ASSERT(packed.len <= INT32_MAX);
    for (size_t at = 0; at < len; at += PART_BYTES) {
        if (row_lz4_frame_bytes(packed) == 0) return E_CORRUPT;
        const struct bytes block = take_block(&packed);
        const int part = (int)least(len - at, PART_BYTES);
        const int n = LZ4_decompress_safe_usingDict(
            (const char *)block.data, (char *)to + at, (int)block.len, part + slack,
            (const char *)dictionary.data, (int)dictionary.len);
        if (n != part) return E_CORRUPT;
    }
    return packed.len == 0 ? 0 : E_CORRUPT;
}

int row_lz4_decompress(struct buf *window, struct bytes packed, uint8_t *to, size_t len)
{
    const struct bytes dictionary = backend__dictionary();
    if (len > ADJACENT_BYTES_MAX) return decompress(dictionary, packed, to, len, 0);
    if (window->len == 0) {
        if (buf_reserve(window, dictionary.len + ADJACENT_BYTES_MAX + BACKEND_SLACK_BYTES) < 0)
            return E_NOMEM;
        (void)buf_put_bytes(window, dictionary);
    }
    ASSERT(window->len == dictionary.len);
    if (buf_reserve(window, len + BACKEND_SLACK_BYTES) < 0) return E_NOMEM;
    const int rc =
        decompress(buf_bytes(window), packed, window->data + window->len, len, BACKEND_SLACK_BYTES);
    if (rc == 0) memcpy(to, window->data + window->len, len);
    return rc;
}

/* --- sequences -------------------------------------------------------------------------------- */

struct sequence {
    struct bytes literals;
    size_t distance, match_bytes; /* both are 0 where the block ends */
};

/* Completes a length whose four bits are `n`. The result is too small if the block is cut short. */
static size_t take_length(struct bytes *block, size_t n)
{
    for (bool more = n == LENGTH_CONTINUES; more && block->len > 0;) {
        const uint8_t next = take(block, 1).data[0];
        n += next;
        more = next == UINT8_MAX;
    }
    return n;
}

static inline struct sequence take_sequence(struct bytes *block)
{
    ASSERT(block->len > 0);
    const uint8_t token = take(block, 1).data[0];
    struct sequence s = {.literals = take(block, take_length(block, token >> 4))};
    const struct bytes distance = take(block, DISTANCE_BYTES);
    if (distance.len < DISTANCE_BYTES) return s;
    s.distance = endian_load_le16(distance.data);
    s.match_bytes = MATCH_BYTES_MIN + take_length(block, token & LENGTH_CONTINUES);
    return s;
}

size_t row_lz4_decompress_start(struct bytes packed, uint8_t *to, size_t len)
{
    const struct bytes dictionary = backend__dictionary();
    ASSERT(dictionary.len > UINT16_MAX); /* no distance reaches beyond it */
    size_t at = 0;
    for (struct bytes block = take_block(&packed); block.len > 0 && at < len;) {
        const struct sequence s = take_sequence(&block);
        const size_t literals = least(s.literals.len, len - at);
        memcpy(to + at, s.literals.data, literals);
        at += literals;
        if (s.distance == 0) break;
        for (const size_t end = least(at + s.match_bytes, len); at < end;) {
            /* A match may overlap itself, or pass from the dictionary into the value. */
            const bool own = s.distance <= at;
            const size_t back = own ? s.distance : s.distance - at;
            const size_t n = least(end - at, back);
            memcpy(to + at, (own ? to + at : dictionary.data + dictionary.len) - back, n);
            at += n;
        }
    }
    return at;
}

bool row_lz4_dictionary_saves(struct bytes packed, size_t bytes)
{
    size_t at = 0;
    size_t gain = 0;
    for (struct bytes block = take_block(&packed); block.len > 0 && gain <= bytes;) {
        const struct sequence s = take_sequence(&block);
        const size_t saved = s.match_bytes - least(s.match_bytes, CHANCE_MATCH_BYTES);
        at += s.literals.len;
        gain += saved * (s.distance > at); /* a branch would often be mispredicted */
        at += s.match_bytes;
    }
    return gain > bytes;
}
