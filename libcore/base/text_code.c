/* Hex and base64. */
#include "base/err.h"
#include "base/text.h"

static const char base64_digits[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

int text_put_hex(struct buf *b, struct bytes s)
{
    static const char digits[] = "0123456789abcdef";
    if (s.len > SIZE_MAX / 2) return E_TOOBIG;
    int rc = buf_reserve(b, 2 * s.len);
    if (rc < 0) return rc;
    for (size_t i = 0; i < s.len; i++) {
        b->data[b->len++] = (uint8_t)digits[s.data[i] >> 4];
        b->data[b->len++] = (uint8_t)digits[s.data[i] & 15];
    }
    return 0;
}

static int hex_value(uint8_t c)
{
    if (c >= '0' && c <= '9') return c - '0';
    if (c >= 'a' && c <= 'f') return c - 'a' + 10;
    if (c >= 'A' && c <= 'F') return c - 'A' + 10;
    return -1;
}

int text_get_hex(struct buf *b, struct bytes text)
{
    if (text.len % 2 != 0) return E_INVAL;
    int rc = buf_reserve(b, text.len / 2);
    if (rc < 0) return rc;
    size_t start = b->len;
    for (size_t i = 0; i < text.len; i += 2) {
        int high = hex_value(text.data[i]);
        int low = hex_value(text.data[i + 1]);
        if (high < 0 || low < 0) {
            b->len = start;
            return E_INVAL;
        }
        b->data[b->len++] = (uint8_t)(high << 4 | low);
    }
    return 0;
}

static uint8_t *base64_write(uint8_t *out, uint32_t group)
{
    out[0] = (uint8_t)base64_digits[group >> 18];
    out[1] = (uint8_t)base64_digits[group >> 12 & 63];
    out[2] = (uint8_t)base64_digits[group >> 6 & 63];
    out[3] = (uint8_t)base64_digits[group & 63];
    return out + 4;
}

int text_put_base64(struct buf *b, struct bytes s)
{
    if (s.len > SIZE_MAX / 4) return E_TOOBIG;
    int rc = buf_reserve(b, (s.len + 2) / 3 * 4);
    if (rc < 0) return rc;
    if (s.len == 0) return 0;
    uint8_t *out = b->data + b->len;
    size_t i = 0;
    for (; s.len - i >= 3; i += 3)
        out = base64_write(out, (uint32_t)s.data[i] << 16 | s.data[i + 1] << 8 | s.data[i + 2]);
    if (i < s.len) {
        bool two = s.len - i == 2;
        out = base64_write(out, (uint32_t)s.data[i] << 16 | (two ? s.data[i + 1] << 8 : 0));
        out[-1] = '=';
        if (!two) out[-2] = '=';
    }
    b->len = (size_t)(out - b->data);
    return 0;
}

/* Returns -1 for a byte that is no digit. A table, since the branches could not be predicted. */
static int base64_value(uint8_t c)
{
    /* clang-format off */
    static const uint8_t values_plus_1[256] = {
        ['A'] = 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13,
                14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26,
        ['a'] = 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39,
                40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52,
        ['0'] = 53, 54, 55, 56, 57, 58, 59, 60, 61, 62,
        ['+'] = 63, ['/'] = 64};
    /* clang-format on */
    return values_plus_1[c] - 1;
}

/* Decodes groups of four digits up to the first that has anything else; returns the digits used. */
static size_t base64_plain_groups(struct bytes text, uint8_t *out)
{
    size_t at = 0;
    for (; text.len - at >= 4; at += 4, out += 3) {
        const uint8_t *in = text.data + at;
        uint32_t v = (uint32_t)base64_value(in[0]) << 18 | (uint32_t)base64_value(in[1]) << 12 |
                     (uint32_t)base64_value(in[2]) << 6 | (uint32_t)base64_value(in[3]);
        if (v >> 24 != 0) break;
        out[0] = (uint8_t)(v >> 16);
        out[1] = (uint8_t)(v >> 8);
        out[2] = (uint8_t)v;
    }
    return at;
}

/* Takes one group of four digits that start at text[*at], line ends left out; `digits` gets how
 * many were no padding. 0 digits at the end of the text. */
static int base64_group(struct bytes text, size_t *at, uint32_t *value, size_t *digits)
{
    size_t seen = 0;
    *digits = 0;
    *value = 0;
    for (; *at < text.len && seen < 4; ++*at) {
        uint8_t c = text.data[*at];
        if (c == '\r' || c == '\n') continue;
        seen++;
        *value <<= 6;
        if (c == '=') {
            if (seen < 3) return E_INVAL;
            continue;
        }
        int v = base64_value(c);
        if (v < 0 || *digits + 1 != seen) return E_INVAL;
        *value |= (uint32_t)v;
        ++*digits;
    }
    return seen == 0 || seen == 4 ? 0 : E_INVAL;
}

int text_get_base64(struct buf *b, struct bytes text)
{
    int rc = buf_reserve(b, text.len / 4 * 3);
    if (rc < 0) return rc;
    size_t start = b->len;
    bool ended = false; /* a padded group is the last */
    size_t at = text.len < 4 ? 0 : base64_plain_groups(text, b->data + b->len);
    b->len += at / 4 * 3;
    while (at < text.len) {
        uint32_t v = 0;
        size_t digits = 0;
        rc = base64_group(text, &at, &v, &digits);
        if (rc == 0 && digits > 0 && ended) rc = E_INVAL;
        if (rc < 0) break;
        if (digits > 1) b->data[b->len++] = (uint8_t)(v >> 16);
        if (digits > 2) b->data[b->len++] = (uint8_t)(v >> 8);
        if (digits > 3) b->data[b->len++] = (uint8_t)v;
        ended = digits < 4;
    }
    if (rc < 0) b->len = start;
    return rc;
}
