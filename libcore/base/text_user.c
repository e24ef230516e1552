/* Text that came from a user: trimming it, and making it safe to show. */
#include "base/text.h"

/* unicode.IsSpace of Go. */
static bool is_space(uint32_t rune)
{
    static const uint32_t RANGES[][2] = {
        {'\t', '\r'},     {' ', ' '},       {0x85, 0x85},     {0xA0, 0xA0},     {0x1680, 0x1680},
        {0x2000, 0x200A}, {0x2028, 0x2029}, {0x202F, 0x202F}, {0x205F, 0x205F}, {0x3000, 0x3000}};
    for (size_t i = 0; i < sizeof RANGES / sizeof *RANGES && rune >= RANGES[i][0]; i++) {
        if (rune <= RANGES[i][1]) return true;
    }
    return false;
}

static bool is_ascii_graph(uint8_t c)
{
    return c > ' ' && c <= '~';
}

struct bytes text_trim(struct bytes s)
{
    if (s.len > 0 && is_ascii_graph(s.data[0]) && is_ascii_graph(s.data[s.len - 1])) return s;
    size_t first = 0;
    size_t end = 0;
    size_t size = 0;
    for (size_t at = 0; at < s.len; at += size) {
        if (is_space(text_rune(bytes_of(s.data + at, s.len - at), &size))) continue;
        if (end == 0) first = at;
        end = at + size;
    }
    return end == 0 ? bytes_of(s.data, 0) : bytes_of(s.data + first, end - first);
}

bool text_rune_is_control(uint32_t rune)
{
    if (rune <= 0x9F) return rune < ' ' || rune >= 0x7F;
    /* Unicode's property Bidi_Control, and the separators of lines and paragraphs. */
    return rune == 0x061C || rune == 0x200E || rune == 0x200F ||
           (rune >= 0x2028 && rune <= 0x202E) || (rune >= 0x2066 && rune <= 0x2069);
}

/* Returns the length of the longest prefix of `s` that is UTF-8 without control characters. */
static size_t visible_run(struct bytes s)
{
    size_t at = 0;
    size_t size = 0;
    for (; at < s.len; at += size) {
        uint32_t rune = text_rune(bytes_of(s.data + at, s.len - at), &size);
        if (text_rune_is_control(rune) || (rune == TEXT_RUNE_BAD && size == 1)) break;
    }
    return at;
}

static int put_escape(struct buf *b, uint8_t byte)
{
    if (byte == '\n') return buf_put_str(b, "\\n");
    if (byte == '\r') return buf_put_str(b, "\\r");
    if (byte == '\t') return buf_put_str(b, "\\t");
    return buf_printf(b, "\\x%02x", byte);
}

int text_put_visible(struct buf *b, struct bytes s)
{
    int rc = 0;
    while (s.len > 0 && rc == 0) {
        size_t n = visible_run(s);
        rc = n > 0 ? buf_put(b, s.data, n) : put_escape(b, s.data[n++]);
        s = bytes_of(s.data + n, s.len - n);
    }
    return rc;
}

size_t text_visible_width(struct bytes s)
{
    size_t width = 0;
    while (s.len > 0) {
        size_t size = 1;
        (void)text_rune(s, &size);
        if (visible_run(bytes_of(s.data, size)) > 0) {
            width++;
        } else {
            size = 1;
            width += s.data[0] == '\n' || s.data[0] == '\r' || s.data[0] == '\t' ? 2 : 4;
        }
        s = bytes_of(s.data + size, s.len - size);
    }
    return width;
}
