/* Chooses the codec of a value, and compresses it (backend/row.h).
 *
 * Short values and noise stay as they are. For the others, the format and the effort decide:
 *
 *                format 2        format 3
 *     fast       zstd, level -1  LZ4 with the dictionary, or level -1 if that saves a tenth
 *     tight      zstd, level 1   LZ4 with the dictionary, or level 1 if that is smaller
 *     dense      zstd, level 1   zstd, level 1, with the dictionary, or without if that is smaller
 *
 * Readers accept each codec of their format in any row, so these choices can change without a new
 * format. doc/decisions/store.md has the reasons for them.
 *
 * A store that is converted or restored gets zstd if it would otherwise be likely to exceed half
 * the quota, and one that is received uncompressed if that size exceeds it. If the result of an
 * offline tool fills more than half of a smaller quota, the member recompresses it before it
 * serves. These jobs always complete, even if the store then reaches the quota. */
#include <zstd.h>

#include "backend/dictionary.h"
#include "backend/row.h"
#include "backend/row_again.h"
#include "backend/row_lz4.h"
#include "base/assert.h"
#include "base/err.h"

enum {
    /* Negative levels leave out Huffman coding, which is half the cost of decompression, and all
     * that base64 would gain from. Longer matches are fewer to decode. */
    FAST_LEVEL = -1,
    DENSE_LEVEL = 1,
    MATCH_BYTES_MIN = 7,
    /* These lengths, which most of Kubernetes' objects have, are compressed even when there is
     * space to spare (doc/decisions/store.md). */
    MEDIUM_BYTES_MIN = 1024,
    MEDIUM_BYTES_MAX = 32 * 1024,
    /* Up to this length a sample decides. zstd itself skips quickly through longer noise. */
    SAMPLED_BYTES_MAX = 16 * 1024,
    SAMPLES = 256,
    PASSAGES = 8, /* of a value, in the sample that shows whether the dictionary suits it */
    PASSAGE_BYTES = 64,
    NOISE_DISTINCT_MIN = 140 /* 256 random bytes have 162 +- 5 distinct values */
};

void row_compress_deinit(struct row_writer *w)
{
    (void)ZSTD_freeCCtx(w->zstd);
    (void)ZSTD_freeCDict(w->zstd_dictionary);
    row_lz4_free(w->lz4);
    w->zstd = NULL;
    w->zstd_dictionary = NULL;
    w->lz4 = NULL;
}

/* --- zstd ------------------------------------------------------------------------------------- */

/* The first frame of a value begins with a short block, which is all that most comparisons
 * decompress. */
static bool add_fast_frame(struct row_writer *w, struct bytes plain, ZSTD_outBuffer *out)
{
    const bool glances = out->pos == 0 && plain.len > ROW_ONE_BLOCK_BYTES_MAX;
    ZSTD_inBuffer in = {plain.data, BACKEND_GLANCE_BYTES, 0};
    ASSERT(!glances || plain.len > in.size);
    (void)ZSTD_CCtx_reset(w->zstd, ZSTD_reset_session_only);
    (void)ZSTD_CCtx_setParameter(w->zstd, ZSTD_c_compressionLevel, FAST_LEVEL);
    (void)ZSTD_CCtx_setParameter(w->zstd, ZSTD_c_minMatch, MATCH_BYTES_MIN);
    (void)ZSTD_CCtx_setPledgedSrcSize(w->zstd, plain.len);
    if (glances && ZSTD_compressStream2(w->zstd, out, &in, ZSTD_e_flush) != 0) return false;
    in.size = plain.len;
    return ZSTD_compressStream2(w->zstd, out, &in, ZSTD_e_end) == 0;
}

static bool is_fast(const struct row_writer *w, enum row_codec codec)
{
    return codec == ROW_CODEC_ZSTD && w->effort == BACKEND_FAST;
}

/* Returns true if `out` had space for the frame. */
static bool add_frame(struct row_writer *w, enum row_codec codec, struct bytes plain,
                      ZSTD_outBuffer *out)
{
    if (is_fast(w, codec)) return add_fast_frame(w, plain, out);
    uint8_t *to = (uint8_t *)out->dst + out->pos;
    const size_t most = out->size - out->pos;
    const size_t n = codec == ROW_CODEC_ZSTD
                         ? ZSTD_compressCCtx(w->zstd, to, most, plain.data, plain.len, DENSE_LEVEL)
                         : ZSTD_compress_usingCDict(w->zstd, to, most, plain.data, plain.len,
                                                    w->zstd_dictionary);
    if (ZSTD_isError(n)) return false;
    out->pos += n;
    return true;
}

static int prepare_zstd(struct row_writer *w, enum row_codec codec)
{
    const struct bytes dictionary = backend__dictionary();
    if (w->zstd == NULL) w->zstd = ZSTD_createCCtx();
    if (w->zstd == NULL) return E_NOMEM;
    if (codec == ROW_CODEC_ZSTD || w->zstd_dictionary != NULL) return 0;
    w->zstd_dictionary = ZSTD_createCDict(dictionary.data, dictionary.len, DENSE_LEVEL);
    return w->zstd_dictionary == NULL ? E_NOMEM : 0;
}

/* One way to compress a value with zstd. */
struct attempt {
    enum row_codec codec;
    size_t frame_bytes; /* of the value in each frame */
    size_t most;        /* a longer result is dropped */
};

/* Replaces the result so far if the attempt succeeds. */
static int try_frames(struct row_writer *w, struct bytes middle, struct attempt a)
{
    /* zstd needs some space beyond its result. */
    const size_t capacity = a.most + BACKEND_SLACK_BYTES;
    if (w->packed.len + capacity > INT32_MAX) return 0;
    if (prepare_zstd(w, a.codec) < 0 || buf_reserve(&w->packed, capacity) < 0) return E_NOMEM;
    ZSTD_outBuffer out = {w->packed.data + w->packed.len, capacity, 0};
    for (size_t at = 0; at < middle.len; at += a.frame_bytes) {
        const size_t len = middle.len - at < a.frame_bytes ? middle.len - at : a.frame_bytes;
        if (!add_frame(w, a.codec, bytes_of(middle.data + at, len), &out)) return 0;
    }
    if (out.pos > a.most) return 0;
    memmove(w->packed.data, out.dst, out.pos);
    w->packed.len = out.pos;
    w->codec = a.codec;
    return 0;
}

static size_t seven_eighths(size_t len)
{
    return len - len / 8;
}

/* Tries a frame for each part, so that a reader can begin at any of them. Those cannot use what a
 * value repeats from far back, so a single frame replaces them if it saves an eighth. */
static int try_zstd(struct row_writer *w, enum row_codec codec, struct bytes middle)
{
    const size_t gain = is_fast(w, codec) ? w->packed.len / 10 : 1; /* LZ4 is faster to read */
    const size_t most = w->packed.len > 0 ? w->packed.len - gain : seven_eighths(middle.len);
    const int rc = try_frames(w, middle, (struct attempt){codec, BACKEND_PART_BYTES, most});
    if (rc < 0 || is_fast(w, codec) || middle.len <= BACKEND_PART_BYTES) return rc;
    const size_t stored = w->packed.len > 0 ? w->packed.len : middle.len;
    if (stored <= ROW_PAGE_ROOM - ROW_TRAILER_BYTES) return 0;
    return try_frames(w, middle, (struct attempt){codec, middle.len, seven_eighths(stored)});
}

/* --- LZ4 -------------------------------------------------------------------------------------- */

static int prepare_lz4(struct row_writer *w)
{
    if (w->lz4 == NULL) w->lz4 = row_lz4_new(w->packed.alloc);
    return w->lz4 == NULL ? E_NOMEM : 0;
}

static int try_lz4(struct row_writer *w, struct bytes middle)
{
    ASSERT(w->packed.len == 0);
    const size_t most = seven_eighths(middle.len);
    if (prepare_lz4(w) < 0 || buf_reserve(&w->packed, most) < 0) return E_NOMEM;
    w->packed.len = row_lz4_compress(w->lz4, middle, w->packed.data, most);
    if (w->packed.len > 0) w->codec = ROW_CODEC_LZ4;
    return 0;
}

/* Returns true if the dictionary has saved LZ4 so much that zstd without it is not worth a try,
 * which takes several times as long as LZ4. Without that help, LZ4 can take a third more than the
 * fast level, and 70 % more than level 1. */
static bool dictionary_suits(const struct row_writer *w, struct bytes lz4)
{
    const size_t lead = w->effort == BACKEND_FAST ? lz4.len / 3 : lz4.len / 10 * 7;
    return row_lz4_dictionary_saves(lz4, lead);
}

/* Returns true if the dictionary saves a quarter of a sample from all over the value. zstd does not
 * tell what it has saved, and LZ4 of the whole value would add a third to the cost of a pod. A
 * longer value may repeat such passages so often that they save little of the whole. */
static bool dictionary_suits_sample(struct row_writer *w, struct bytes middle)
{
    uint8_t sample[PASSAGES * PASSAGE_BYTES];
    uint8_t packed[sizeof sample];
    _Static_assert(sizeof sample <= ROW_COMPRESS_BYTES_MIN, "the passages do not overlap");
    if (middle.len > MEDIUM_BYTES_MAX) return false;
    for (size_t i = 0; i < PASSAGES; i++)
        memcpy(sample + i * PASSAGE_BYTES, middle.data + i * middle.len / PASSAGES, PASSAGE_BYTES);
    const size_t n =
        row_lz4_compress(w->lz4, bytes_of(sample, sizeof sample), packed, sizeof packed);
    return row_lz4_dictionary_saves(bytes_of(packed, n), sizeof sample / 4);
}

/* --- the choice ------------------------------------------------------------------------------- */

/* Recognizes encrypted and compressed values at a small part of what zstd needs to give up. */
static bool is_noise(struct bytes s)
{
    ASSERT(s.len >= SAMPLES);
    if (s.len > SAMPLED_BYTES_MAX) return false;
    uint8_t seen[256] = {0};
    for (size_t i = 0; i < SAMPLES; i++)
        seen[s.data[i * s.len / SAMPLES]] = 1;
    unsigned distinct = 0;
    for (size_t i = 0; i < sizeof seen; i++)
        distinct += seen[i];
    return distinct >= NOISE_DISTINCT_MIN;
}

/* Subtracts a value from the spare bytes. Returns true if it stays uncompressed. */
static bool take_spare(struct row_writer *w, size_t len)
{
    const bool fits = len <= w->spare_bytes;
    w->spare_bytes = fits ? w->spare_bytes - len : 0;
    return fits && (len < MEDIUM_BYTES_MIN || len > MEDIUM_BYTES_MAX);
}

static bool wants_zstd_dictionary(struct backend_encoding e, bool densely)
{
    return e.format >= 3 && (densely || e.compression == BACKEND_COMPRESSION_ZSTD);
}

static bool is_dense(const struct row_writer *w)
{
    return wants_zstd_dictionary(w->encoding, w->effort == BACKEND_DENSE);
}

/* With a dictionary, zstd looks for longer matches, and arrays of numbers take up to half more. */
static int compress_densely(struct row_writer *w, struct bytes middle)
{
    int rc = prepare_lz4(w);
    if (rc == 0 && !dictionary_suits_sample(w, middle)) rc = try_zstd(w, ROW_CODEC_ZSTD, middle);
    return rc < 0 ? rc : try_zstd(w, ROW_CODEC_ZSTD_DICTIONARY, middle);
}

bool row_effort_matters(struct backend_encoding e)
{
    return backend_encoding_compresses(e) &&
           wants_zstd_dictionary(e, true) != wants_zstd_dictionary(e, false);
}

int row_compress(struct row_writer *w, struct bytes middle)
{
    ASSERT(w->encoding.format != 0);
    w->codec = ROW_CODEC_NONE;
    buf_reset(&w->packed);
    if (!backend_encoding_compresses(w->encoding) || middle.len < ROW_COMPRESS_BYTES_MIN) return 0;
    if (take_spare(w, middle.len) || is_noise(middle)) return 0;
    if (w->encoding.format == 2) return try_zstd(w, ROW_CODEC_ZSTD, middle);
    if (is_dense(w)) return compress_densely(w, middle);
    const int rc = try_lz4(w, middle);
    if (rc < 0 || w->spare_bytes > 0 || dictionary_suits(w, buf_bytes(&w->packed))) return rc;
    return try_zstd(w, ROW_CODEC_ZSTD, middle);
}

bool row_settles_for_lz4(const struct row_writer *w, struct bytes packed)
{
    return !is_dense(w) && dictionary_suits(w, packed);
}

bool row_settles_for_zstd_dictionary(struct row_writer *w, struct bytes middle)
{
    return is_dense(w) && middle.len >= ROW_COMPRESS_BYTES_MIN && prepare_lz4(w) == 0 &&
           dictionary_suits_sample(w, middle);
}

unsigned row_kept_codecs(struct backend_encoding to)
{
    ASSERT(to.format != 0);
    if (!backend_encoding_compresses(to)) return 0;
    return to.format == 2 ? 1U << ROW_CODEC_ZSTD : ~(1U << ROW_CODEC_NONE);
}

unsigned row_retried_codecs(unsigned from_format, struct backend_encoding to, bool densely)
{
    const unsigned kept = row_kept_codecs(to);
    if (from_format != to.format) return kept;
    return wants_zstd_dictionary(to, densely) ? kept & ~(1U << ROW_CODEC_ZSTD_DICTIONARY) : 0;
}
