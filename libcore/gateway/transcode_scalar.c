/* Integers are parsed digit by digit: a double would lose the low bits of a lease or member ID. */
#include "gateway/transcode_scalar.h"

#include "base/err.h"
#include "base/json.h"
#include "base/text.h"

/* Larger than any number of digits in a request, so that clamping to it changes no result. */
#define EXPONENT_MAX ((int64_t)1 << 40)

static bool is_json_number(struct bytes text)
{
    struct json_reader r;
    struct json_token token;
    json_init(&r, text);
    return json_next(&r, &token) == 0 && token.kind == JSON_NUMBER && token.text.len == text.len;
}

/* Returns the exponent of a valid number and removes it from `text`. */
static int64_t take_exponent(struct bytes *text)
{
    size_t at = 0;
    while (at < text->len && (text->data[at] | 0x20U) != 'e')
        at++;
    int64_t exponent = 0;
    bool negative = false;
    for (size_t i = at + 1; i < text->len; i++) {
        uint8_t c = text->data[i];
        negative = negative || c == '-';
        if (c >= '0' && exponent < EXPONENT_MAX) exponent = exponent * 10 + (c - '0');
    }
    text->len = at;
    return negative ? -exponent : exponent;
}

static bool append_digit(uint64_t *value, unsigned digit)
{
    return !__builtin_mul_overflow(*value, 10, value) &&
           !__builtin_add_overflow(*value, digit, value);
}

/* Parses a valid number without a sign. Returns false if it is not integral or is above 64 bits. */
static bool parse_magnitude(struct bytes text, uint64_t *out)
{
    int64_t exponent = take_exponent(&text);
    const uint8_t *point = memchr(text.data, '.', text.len);
    int64_t whole_digits = (point == NULL ? (int64_t)text.len : point - text.data) + exponent;
    *out = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '.') continue;
        unsigned digit = text.data[i] - (unsigned)'0';
        if (whole_digits-- > 0 ? !append_digit(out, digit) : digit != 0) return false;
    }
    for (; whole_digits > 0 && *out != 0; whole_digits--) {
        if (!append_digit(out, 0)) return false;
    }
    return true;
}

int transcode__integer(struct bytes text, ProtobufCType type, uint64_t *out)
{
    if (!is_json_number(text)) return E_INVAL;
    bool negative = text.data[0] == '-';
    uint64_t magnitude = 0;
    if (!parse_magnitude(bytes_of(text.data + negative, text.len - negative), &magnitude)) {
        return E_INVAL;
    }
    bool wide = type == PROTOBUF_C_TYPE_INT64 || type == PROTOBUF_C_TYPE_UINT64;
    uint64_t limit = wide ? UINT64_MAX : UINT32_MAX;
    if (type != PROTOBUF_C_TYPE_UINT64 && type != PROTOBUF_C_TYPE_UINT32) {
        limit = limit / 2 + negative;
    } else if (negative) {
        limit = 0;
    }
    if (magnitude > limit) return E_INVAL;
    *out = negative ? 0 - magnitude : magnitude;
    return 0;
}

int transcode__base64(struct bytes text, struct buf *out, struct buf *scratch)
{
    /* Nearly every client sends the standard form, which needs no copy. */
    int rc = text_get_base64(out, text);
    if (rc != E_INVAL) return rc;
    buf_reset(scratch);
    rc = json_unquote(text, scratch);
    size_t digits = 0;
    bool padded = false;
    for (size_t i = 0; i < scratch->len; i++) {
        uint8_t *c = &scratch->data[i];
        if (*c == '-') *c = '+';
        if (*c == '_') *c = '/';
        padded = padded || *c == '=';
        digits += *c != '\r' && *c != '\n';
    }
    for (; rc == 0 && !padded && digits % 4 != 0; digits++)
        rc = buf_put_u8(scratch, '=');
    return rc < 0 ? rc : text_get_base64(out, buf_bytes(scratch));
}
