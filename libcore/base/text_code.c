/* Hex and base64, by libcrypto. libsodium's base64 takes constant time, and ten times as long. */
#include <limits.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>

#include "base/digits.h"
#include "base/err.h"
#include "base/text.h"

int text_put_hex(struct buf *b, struct bytes s)
{
    if (s.len > SIZE_MAX / 2) return E_TOOBIG;
    int rc = buf_reserve(b, 2 * s.len);
    if (rc < 0) return rc;
    for (size_t i = 0; i < s.len; i++, b->len += 2)
        digits_of_byte(b->data + b->len, s.data[i]);
    return 0;
}

int text_get_hex(struct buf *b, struct bytes text)
{
    if (text.len % 2 != 0) return E_INVAL;
    int rc = buf_reserve(b, text.len / 2);
    if (rc < 0) return rc;
    size_t start = b->len;
    for (size_t i = 0; i < text.len; i += 2) {
        int high = OPENSSL_hexchar2int(text.data[i]);
        int low = OPENSSL_hexchar2int(text.data[i + 1]);
        if (high < 0 || low < 0) {
            b->len = start;
            return E_INVAL;
        }
        b->data[b->len++] = (uint8_t)(high << 4 | low);
    }
    return 0;
}

enum { GROUP_BYTES = 3, GROUP_DIGITS = 4 };

int text_put_base64(struct buf *b, struct bytes s)
{
    if (s.len > INT_MAX / GROUP_DIGITS * GROUP_BYTES) return E_TOOBIG;
    int rc = buf_reserve(b, (s.len + 2) / GROUP_BYTES * GROUP_DIGITS);
    if (rc < 0 || s.len == 0) return rc;
    /* OpenSSL appends a NUL, which might exceed the limit of `b`, so the last group is copied. */
    uint8_t last[GROUP_DIGITS + 1];
    const size_t head = (s.len - 1) / GROUP_BYTES * GROUP_BYTES;
    b->len += (size_t)EVP_EncodeBlock(b->data + b->len, s.data, (int)head);
    (void)EVP_EncodeBlock(last, s.data + head, (int)(s.len - head));
    return buf_put(b, last, GROUP_DIGITS);
}

/* Decodes text without line ends into reserved space. Unlike Go, OpenSSL takes '=' for a digit in
 * any place, and trims white space, which shows in a shorter result. */
static bool decode_groups(struct buf *b, struct bytes text)
{
    if (text.len % GROUP_DIGITS != 0 || text.len > INT_MAX) return false;
    if (text.len == 0) return true;
    const size_t padding = text.data[text.len - 1] != '=' ? 0
                                                          : 1 + (text.data[text.len - 2] == '=');
    if (memchr(text.data, '=', text.len - padding) != NULL) return false;
    const int len = (int)text.len / GROUP_DIGITS * GROUP_BYTES;
    if (EVP_DecodeBlock(b->data + b->len, text.data, (int)text.len) != len) return false;
    b->len += (size_t)len - padding;
    return true;
}

static bool decode_lines(struct buf *b, struct bytes text)
{
    uint8_t group[GROUP_DIGITS] = {0};
    size_t count = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '\r' || text.data[i] == '\n') continue;
        if (group[GROUP_DIGITS - 1] == '=') return false; /* a padded group is the last */
        group[count] = text.data[i];
        count = (count + 1) % GROUP_DIGITS;
        if (count == 0 && !decode_groups(b, bytes_of(group, sizeof group))) return false;
    }
    return count == 0;
}

int text_get_base64(struct buf *b, struct bytes text)
{
    int rc = buf_reserve(b, text.len / GROUP_DIGITS * GROUP_BYTES);
    if (rc < 0) return rc;
    const size_t start = b->len;
    if (decode_groups(b, text) || decode_lines(b, text)) return 0;
    b->len = start;
    return E_INVAL;
}
