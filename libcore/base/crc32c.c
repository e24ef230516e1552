/* CRC-32C by the instructions of x86-64 or arm64 where they exist, else by eight tables. */
#include "base/crc32c.h"

#include "base/crc32c_table.h"
#include "base/endian.h"

#if defined(__x86_64__)
#include <nmmintrin.h>
#include <wmmintrin.h>
#elif defined(__aarch64__)
#include <sys/auxv.h>
#endif

uint32_t crc32c_update_table(uint32_t crc, const void *data, size_t len)
{
    const uint8_t *p = data;
    uint32_t c = ~crc;
    for (; len >= 8; len -= 8, p += 8) {
        uint64_t v = endian_load_le64(p) ^ c;
        c = crc32c_table[7][v & 255] ^ crc32c_table[6][v >> 8 & 255] ^
            crc32c_table[5][v >> 16 & 255] ^ crc32c_table[4][v >> 24 & 255] ^
            crc32c_table[3][v >> 32 & 255] ^ crc32c_table[2][v >> 40 & 255] ^
            crc32c_table[1][v >> 48 & 255] ^ crc32c_table[0][v >> 56];
    }
    for (; len > 0; len--, p++) {
        c = c >> 8 ^ crc32c_table[0][(c ^ *p) & 255];
    }
    return ~c;
}

#if defined(__x86_64__)
__attribute__((target("sse4.2"))) static uint32_t update_sse42(uint32_t crc, const uint8_t *p,
                                                               size_t len)
{
    uint64_t c = ~crc;
    for (; len >= 8; len -= 8, p += 8) {
        c = _mm_crc32_u64(c, endian_load_le64(p));
    }
    uint32_t c32 = (uint32_t)c;
    if (len >= 4) {
        c32 = _mm_crc32_u32(c32, endian_load_le32(p));
        len -= 4;
        p += 4;
    }
    for (; len > 0; len--, p++) {
        c32 = _mm_crc32_u8(c32, *p);
    }
    return ~c32;
}

/* The instruction takes three cycles, but one can start in each, so three lanes are summed at once.
 * A lane is moved past the n bytes after it by multiplying with x^(8n - 33) modulo the
 * polynomial. */
enum { LANE_BYTES = 80, BLOCK_BYTES = 3 * LANE_BYTES };
#define PAST_ONE_LANE  0x39D3B296
#define PAST_TWO_LANES 0x878A92A7
#define PAST_BLOCK     0x299847D5

__attribute__((target("sse4.2,pclmul"))) static uint32_t update_lanes(uint32_t crc,
                                                                      const uint8_t *p, size_t len)
{
    const __m128i factors = _mm_set_epi64x(PAST_ONE_LANE, PAST_TWO_LANES);
    uint64_t sum = ~crc; /* no lane starts from it, so none waits for the block before */
    for (; len >= BLOCK_BYTES; len -= BLOCK_BYTES, p += BLOCK_BYTES) {
        uint64_t a = 0, b = 0, c = 0;
#pragma GCC unroll 10
        for (size_t at = 0; at < LANE_BYTES; at += 8) {
            a = _mm_crc32_u64(a, endian_load_le64(p + at));
            b = _mm_crc32_u64(b, endian_load_le64(p + at + LANE_BYTES));
            c = _mm_crc32_u64(c, endian_load_le64(p + at + (size_t)2 * LANE_BYTES));
        }
        __m128i lanes = _mm_set_epi64x((int64_t)b, (int64_t)a);
        __m128i moved = _mm_xor_si128(_mm_clmulepi64_si128(lanes, factors, 0x00),
                                      _mm_clmulepi64_si128(lanes, factors, 0x11));
        moved = _mm_xor_si128(moved, _mm_clmulepi64_si128(_mm_cvtsi64_si128((int64_t)sum),
                                                          _mm_cvtsi64_si128(PAST_BLOCK), 0));
        sum = c ^ _mm_crc32_u64(0, (uint64_t)_mm_cvtsi128_si64(moved));
    }
    return update_sse42(~(uint32_t)sum, p, len);
}

/* The multiplier is almost idle in that loop. Here it takes half of the bytes. Four vectors stand
 * for all bytes so far. Each round moves their words on by ROUND_BYTES, and adds the bytes that it
 * finds there. The instruction sums the gap before those bytes, and that is added to the first. */
enum { VECTORS = 4, VECTORS_BYTES = 16 * VECTORS, GAP_BYTES = 64 };
enum { ROUND_BYTES = GAP_BYTES + VECTORS_BYTES, ROUNDS_FROM_BYTES = 512 };
#define PAST_ROUND          0x0D3B6092
#define PAST_ROUND_AND_WORD 0x6992CEA2

__attribute__((target("avx2,pclmul"))) static uint32_t update_rounds(uint32_t crc, const uint8_t *p,
                                                                     size_t len)
{
    const __m128i factors = _mm_set_epi64x(PAST_ROUND, PAST_ROUND_AND_WORD);
    __m128i v[VECTORS];
#pragma GCC unroll 4
    for (size_t i = 0; i < VECTORS; i++)
        v[i] = _mm_loadu_si128((const void *)(p + 16 * i));
    v[0] ^= _mm_cvtsi64_si128(~crc);
    p += VECTORS_BYTES;
    for (len -= VECTORS_BYTES; len >= ROUND_BYTES; len -= ROUND_BYTES, p += ROUND_BYTES) {
        uint64_t gap = 0;
#pragma GCC unroll 8
        for (size_t at = 0; at < GAP_BYTES; at += 8)
            gap = _mm_crc32_u64(gap, endian_load_le64(p + at));
#pragma GCC unroll 4
        for (size_t i = 0; i < VECTORS; i++) {
            __m128i next = _mm_loadu_si128((const void *)(p + GAP_BYTES + 16 * i));
            if (i == 0) next ^= _mm_cvtsi64_si128((int64_t)gap);
            v[i] = _mm_clmulepi64_si128(v[i], factors, 0x00) ^
                   _mm_clmulepi64_si128(v[i], factors, 0x11) ^ next;
        }
    }
    uint64_t sum = 0;
#pragma GCC unroll 4
    for (size_t i = 0; i < VECTORS; i++)
        sum = _mm_crc32_u64(_mm_crc32_u64(sum, (uint64_t)v[i][0]), (uint64_t)v[i][1]);
    return update_sse42(~(uint32_t)sum, p, len);
}
#elif defined(__aarch64__)
/* The instructions are optional in Armv8.0. gcc and clang disagree on how one function enables
 * their intrinsics, so the assembler is asked directly. */
static uint32_t update_arm64(uint32_t crc, const uint8_t *p, size_t len)
{
    uint32_t c = ~crc;
    for (; len >= 8; len -= 8, p += 8)
        __asm__ volatile(".arch_extension crc\ncrc32cx %w0, %w0, %x1"
                         : "+r"(c)
                         : "r"(endian_load_le64(p)));
    for (; len > 0; len--, p++)
        __asm__ volatile(".arch_extension crc\ncrc32cb %w0, %w0, %w1" : "+r"(c) : "r"(*p));
    return ~c;
}
#endif

uint32_t crc32c_update(uint32_t crc, const void *data, size_t len)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("sse4.2")) {
        bool lanes = len >= BLOCK_BYTES && __builtin_cpu_supports("pclmul");
        /* Processors from before AVX2 have a slow multiplier. */
        if (lanes && len >= ROUNDS_FROM_BYTES && __builtin_cpu_supports("avx2"))
            return update_rounds(crc, data, len);
        return lanes ? update_lanes(crc, data, len) : update_sse42(crc, data, len);
    }
#elif defined(__aarch64__)
    if ((getauxval(AT_HWCAP) & HWCAP_CRC32) != 0) return update_arm64(crc, data, len);
#endif
    return crc32c_update_table(crc, data, len);
}

/* --- combining ------------------------------------------------------------------------------------ */

/* The polynomial and its powers as they stand in a crc: the bit of x^0 is the highest. */
#define POLYNOMIAL 0x82F63B78U
#define X_TO_0     0x80000000U

/* Entry k is x^(8 * 2^k). After the last they repeat. */
enum { POWER_COUNT = 31 };
static const uint32_t POWERS[POWER_COUNT] = {
    0x00800000, 0x00008000, 0x82F63B78, 0x6EA2D55C, 0x18B8EA18, 0x510AC59A, 0xB82BE955, 0xB8FDB1E7,
    0x88E56F72, 0x74C360A4, 0xE4172B16, 0x0D65762A, 0x35D73A62, 0x28461564, 0xBF455269, 0xE2EA32DC,
    0xFE7740E6, 0xF946610B, 0x3C204F8F, 0x538586E3, 0x59726915, 0x734D5309, 0xBC1AC763, 0x7D0722CC,
    0xD289CABE, 0xE94CA9BC, 0x05B74F3F, 0xA51E1F42, 0x40000000, 0x20000000, 0x08000000};

#if defined(__x86_64__)
/* The crc instruction reduces the upper powers of the product, which are its low half. */
__attribute__((target("sse4.2,pclmul"))) static uint32_t multiply_clmul(uint32_t a, uint32_t b)
{
    __m128i product = _mm_clmulepi64_si128(_mm_cvtsi64_si128(a), _mm_cvtsi64_si128(b), 0);
    uint64_t wide = (uint64_t)_mm_cvtsi128_si64(product) << 1;
    return _mm_crc32_u32(0, (uint32_t)wide) ^ (uint32_t)(wide >> 32);
}
#endif

/* The product modulo the polynomial. */
static uint32_t multiply(uint32_t a, uint32_t b)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("sse4.2") && __builtin_cpu_supports("pclmul"))
        return multiply_clmul(a, b);
#endif
    uint32_t product = 0;
    for (; a != 0; a <<= 1) {
        if ((a & X_TO_0) != 0) product ^= b;
        b = (b >> 1) ^ ((b & 1) != 0 ? POLYNOMIAL : 0);
    }
    return product;
}

/* Zeros behind a span multiply its crc by x^8 each, and the crc of a sum is the sum of the crcs; what is complemented
 * before and after cancels out. */
uint32_t crc32c_combine(uint32_t crc_a, uint32_t crc_b, uint64_t b_len)
{
    for (; b_len != 0; b_len &= b_len - 1)
        crc_a = multiply(crc_a, POWERS[__builtin_ctzll(b_len) % POWER_COUNT]);
    return crc_a ^ crc_b;
}
