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

/* The instruction takes three cycles, but one or more can start in each, so a block has lanes that
 * are summed at once. A sum is moved past the n bytes after it by multiplying with x^(8n - 33)
 * modulo the polynomial. Long blocks hide that step, and short ones take most of the rest. */
enum { LANES = 4, LANES_FROM_BYTES = 256 };

struct block {
    size_t lane_bytes;
    uint32_t past[LANES]; /* those factors for one lane, for two, and so on */
};

static const struct block LONG_BLOCK = {128, {0x0D3B6092, 0xB9E02B86, 0xD270F1A2, 0xDD7E3B0C}};
static const struct block SHORT_BLOCK = {64, {0x9E4ADDF8, 0x0D3B6092, 0xAB7AFF2A, 0xB9E02B86}};

__attribute__((target("pclmul"))) static inline __m128i product_of(uint64_t a, uint32_t b)
{
    return _mm_clmulepi64_si128(_mm_cvtsi64_si128((int64_t)a), _mm_cvtsi64_si128(b), 0);
}

/* No lane starts from `sum`, so none waits for the block before. */
__attribute__((target("sse4.2,pclmul"), always_inline)) static inline uint64_t
add_block(uint64_t sum, const uint8_t *p, const struct block *b)
{
    uint64_t lane[LANES] = {0};
#pragma GCC unroll 16
    for (size_t at = 0; at < b->lane_bytes; at += 8) {
#pragma GCC unroll 4
        for (size_t i = 0; i < LANES; i++)
            lane[i] = _mm_crc32_u64(lane[i], endian_load_le64(p + i * b->lane_bytes + at));
    }
    const __m128i moved = product_of(lane[2], b->past[0]) ^ product_of(lane[1], b->past[1]) ^
                          product_of(lane[0], b->past[2]) ^ product_of(sum, b->past[3]);
    return lane[3] ^ _mm_crc32_u64(0, (uint64_t)_mm_cvtsi128_si64(moved));
}

__attribute__((target("sse4.2,pclmul"))) static uint32_t update_lanes(uint32_t crc,
                                                                      const uint8_t *p, size_t len)
{
    uint64_t sum = ~crc;
    for (const size_t n = LANES * LONG_BLOCK.lane_bytes; len >= n; len -= n, p += n)
        sum = add_block(sum, p, &LONG_BLOCK);
    for (const size_t n = LANES * SHORT_BLOCK.lane_bytes; len >= n; len -= n, p += n)
        sum = add_block(sum, p, &SHORT_BLOCK);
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
        bool lanes = len >= LANES_FROM_BYTES && __builtin_cpu_supports("pclmul");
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
    uint64_t wide = (uint64_t)_mm_cvtsi128_si64(product_of(a, b)) << 1;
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
