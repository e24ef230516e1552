/* Quoted strings as Go's strconv, encoding/json and zap write them. */
#include "base/text.h"

#include "base/digits.h"
#include "base/err.h"
#include "base/text_print_table.h"
#include "base/unzeroed.h"
#include "base/utf8.h"

/* --- runes ------------------------------------------------------------------------------------ */

uint32_t text_rune(struct bytes s, size_t *size)
{
    uint32_t rune = TEXT_RUNE_BAD;
    const size_t len = utf8_decode(s, &rune);
    *size = len > 0 ? len : 1;
    return rune;
}

bool text_rune_printable(uint32_t rune)
{
    if (rune < 0x80) return rune >= ' ' && rune != 0x7F;
    size_t low = 0;
    size_t high = sizeof text_printable / sizeof *text_printable;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (rune > text_printable[mid].last) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    return low < sizeof text_printable / sizeof *text_printable &&
           rune >= text_printable[low].first;
}

/* --- writing ---------------------------------------------------------------------------------- */

/* The letter behind the backslash for the control characters that have one in Go, else 0. */
static char control_letter(uint32_t rune)
{
    static const char letters[] = "abtnvfr"; /* from 0x07 on */
    return rune >= 0x07 && rune <= 0x0D ? letters[rune - 0x07] : 0;
}

/* The writers of runes write at most RUNE_BYTES_MAX bytes at `at`, and return their end. */
enum { RUNE_BYTES_MAX = sizeof "\\U0010ffff" - 1 };
typedef uint8_t *(*write_rune_fn)(uint8_t *at, uint32_t rune, struct bytes raw);

static uint8_t *write_escape(uint8_t *at, char letter)
{
    at[0] = '\\';
    at[1] = (uint8_t)letter;
    return at + 2;
}

static uint8_t *write_code(uint8_t *at, char letter, unsigned digits, uint32_t code)
{
    at = write_escape(at, letter);
    while (digits-- > 0)
        *at++ = digits_one(code >> 4 * digits & 15);
    return at;
}

static uint8_t *write_raw(uint8_t *at, struct bytes raw)
{
    for (size_t i = 0; i < raw.len; i++)
        *at++ = raw.data[i];
    return at;
}

/* One rune of strconv.Quote; `raw` are its bytes. */
static uint8_t *write_quoted_rune(uint8_t *at, uint32_t rune, struct bytes raw)
{
    if (rune == TEXT_RUNE_BAD && raw.len == 1) return write_code(at, 'x', 2, raw.data[0]);
    if (rune == '"' || rune == '\\') return write_escape(at, (char)rune);
    if (text_rune_printable(rune)) return write_raw(at, raw);
    char letter = control_letter(rune);
    if (letter != 0) return write_escape(at, letter);
    if (rune < ' ' || rune == 0x7F) return write_code(at, 'x', 2, rune);
    return rune < 0x10000 ? write_code(at, 'u', 4, rune) : write_code(at, 'U', 8, rune);
}

/* For one byte, or for a vector of them. */
#define IS_SPECIAL(c)                                                                              \
    (((c) < ' ') | ((c) >= 0x7F) | ((c) == '"') | ((c) == '\\') | ((c) == '<') | ((c) == '>') |    \
     ((c) == '&'))

enum { BLOCK_BYTES = 16 };

static bool block_is_plain(const uint8_t *at)
{
    uint8_t block __attribute__((vector_size(BLOCK_BYTES)));
    uint64_t halves[2];
    memcpy(&block, at, sizeof block);
    block = (__typeof__(block))IS_SPECIAL(block);
    memcpy(halves, &block, sizeof halves);
    return (halves[0] | halves[1]) == 0;
}

/* Bytes at the start of `s` that every writer here leaves as they are: printable ASCII that no quoting knows. Most
 * of most strings is that, and is copied at once. */
static size_t plain_run(struct bytes s)
{
    size_t n = 0;
    while (s.len - n >= BLOCK_BYTES && block_is_plain(s.data + n))
        n += BLOCK_BYTES;
    while (n < s.len && !IS_SPECIAL(s.data[n]))
        n++;
    return n;
}

enum { PIECE_BYTES = 512 };

/* Appends a start of `*s`, which is not empty, and removes that from `*s`. Binary data is gathered
 * first, since an append for each of its bytes would take most of the time. */
static inline int put_piece(struct buf *b, struct bytes *s, write_rune_fn write_rune)
{
    uint8_t piece[PIECE_BYTES + RUNE_BYTES_MAX] UNZEROED;
    const size_t plain = plain_run(*s);
    size_t used = plain;
    uint8_t *at = piece;
    for (size_t size = 1; used < s->len && at < piece + PIECE_BYTES; used += size) {
        const struct bytes rest = bytes_of(s->data + used, s->len - used);
        if (IS_SPECIAL(rest.data[0])) {
            const uint32_t rune = text_rune(rest, &size);
            at = write_rune(at, rune, bytes_of(rest.data, size));
        } else if (rest.len >= BLOCK_BYTES && block_is_plain(rest.data)) {
            break;
        } else {
            *at++ = rest.data[0];
            size = 1;
        }
    }
    const int rc = buf_put(b, s->data, plain);
    *s = bytes_of(s->data + used, s->len - used);
    return rc < 0 || at == piece ? rc : buf_put(b, piece, (size_t)(at - piece));
}

/* Quotes around all runes of `s`; a failure takes back what was put. */
static inline int put_string(struct buf *b, struct bytes s, write_rune_fn write_rune)
{
    size_t start = b->len;
    int rc = buf_put_u8(b, '"');
    while (s.len > 0 && rc == 0)
        rc = put_piece(b, &s, write_rune);
    if (rc == 0) rc = buf_put_u8(b, '"');
    if (rc < 0) b->len = start;
    return rc;
}

int text_put_quoted(struct buf *b, struct bytes s)
{
    return put_string(b, s, write_quoted_rune);
}

/* What zap writes: the control characters with a letter are \n \r \t only. */
static uint8_t *write_plain_rune(uint8_t *at, uint32_t rune, struct bytes raw)
{
    if (rune == TEXT_RUNE_BAD && raw.len == 1) return write_code(at, 'u', 4, rune);
    if (rune == '"' || rune == '\\') return write_escape(at, (char)rune);
    if (rune >= ' ') return write_raw(at, raw);
    if (rune == '\n') return write_escape(at, 'n');
    if (rune == '\r') return write_escape(at, 'r');
    if (rune == '\t') return write_escape(at, 't');
    return write_code(at, 'u', 4, rune);
}

/* What encoding/json writes: \b and \f have letters too, and what HTML or JavaScript would trip
 * over is escaped. */
static uint8_t *write_json_rune(uint8_t *at, uint32_t rune, struct bytes raw)
{
    bool html = rune == '<' || rune == '>' || rune == '&' || rune == 0x2028 || rune == 0x2029;
    if (html) return write_code(at, 'u', 4, rune);
    if (rune == '\b') return write_escape(at, 'b');
    if (rune == '\f') return write_escape(at, 'f');
    return write_plain_rune(at, rune, raw);
}

static uint8_t *write_visible_rune(uint8_t *at, uint32_t rune, struct bytes raw)
{
    if (rune >= ' ' && text_rune_is_control(rune)) return write_code(at, 'u', 4, rune);
    return write_plain_rune(at, rune, raw);
}

int text_put_json_visible(struct buf *b, struct bytes s)
{
    return put_string(b, s, write_visible_rune);
}

int text_put_json(struct buf *b, struct bytes s)
{
    return put_string(b, s, write_json_rune);
}

int text_put_json_plain(struct buf *b, struct bytes s)
{
    return put_string(b, s, write_plain_rune);
}
