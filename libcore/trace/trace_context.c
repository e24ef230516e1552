/* The traceparent header (W3C Trace Context, section 3.2), new IDs, and sampling. */
#include <openssl/crypto.h>

#include "base/digits.h"
#include "trace/trace_int.h"

enum { TRACE_ID_AT = 3, SPAN_ID_AT = 36, FLAGS_AT = 53, VERSION_INVALID = 0xff, FLAG_SAMPLED = 1 };

/* Only lower case is valid. */
static int read_digit(uint8_t c)
{
    return c >= 'A' && c <= 'F' ? -1 : OPENSSL_hexchar2int(c);
}

static bool read_hex(const uint8_t *text, uint8_t *out, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const int high = read_digit(text[2 * i]);
        const int low = read_digit(text[2 * i + 1]);
        if (high < 0 || low < 0) return false;
        out[i] = (uint8_t)(high << 4 | low);
    }
    return true;
}

static bool read_id(const uint8_t *text, uint8_t *out, size_t count)
{
    static const uint8_t ZERO[TRACE_ID_BYTES];
    return text[-1] == '-' && read_hex(text, out, count) && memcmp(out, ZERO, count) != 0;
}

bool trace_context_parse(struct bytes text, struct trace_context *out)
{
    struct trace_context c;
    uint8_t version = 0;
    uint8_t flags = 0;
    if (text.len < TRACE_PARENT_BYTES || !read_hex(text.data, &version, 1)) return false;
    /* Later versions may append fields. */
    bool ends = text.len == TRACE_PARENT_BYTES ||
                (version > 0 && text.data[TRACE_PARENT_BYTES] == '-');
    if (!ends || version == VERSION_INVALID) return false;
    if (!read_id(text.data + TRACE_ID_AT, c.trace_id, TRACE_ID_BYTES)) return false;
    if (!read_id(text.data + SPAN_ID_AT, c.span_id, TRACE_SPAN_ID_BYTES)) return false;
    if (text.data[FLAGS_AT - 1] != '-' || !read_hex(text.data + FLAGS_AT, &flags, 1)) return false;
    c.sampled = (flags & FLAG_SAMPLED) != 0;
    *out = c;
    return true;
}

static void write_field(char *at, const uint8_t *data, size_t count)
{
    at[-1] = '-';
    for (size_t i = 0; i < count; i++)
        digits_of_byte((uint8_t *)at + 2 * i, data[i]);
}

struct bytes trace_context_format(const struct trace_context *c, char out[TRACE_PARENT_BYTES])
{
    const uint8_t flags = c->sampled ? FLAG_SAMPLED : 0;
    out[0] = out[1] = '0';
    write_field(out + TRACE_ID_AT, c->trace_id, TRACE_ID_BYTES);
    write_field(out + SPAN_ID_AT, c->span_id, TRACE_SPAN_ID_BYTES);
    write_field(out + FLAGS_AT, &flags, 1);
    return bytes_of(out, TRACE_PARENT_BYTES);
}

/* The `n`th value of SplitMix64 from `seed`. Unlike a struct prng, it needs no lock. */
static uint64_t mix(uint64_t seed, uint64_t n)
{
    uint64_t z = seed + n * 0x9e3779b97f4a7c15U;
    z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9U;
    z = (z ^ z >> 27) * 0x94d049bb133111ebU;
    z ^= z >> 31;
    return z != 0 ? z : 1; /* an ID of zero is not valid */
}

struct trace_context trace_context_new(struct tracer *t, const struct trace_context *parent)
{
    uint64_t n = atomic_fetch_add_explicit(&t->id_count, 2, memory_order_relaxed);
    const uint64_t trace_id[2] = {mix(t->opts.seed[0], n), mix(t->opts.seed[1], n)};
    const uint64_t span_id = mix(t->opts.seed[0], n + 1);
    struct trace_context c = {.sampled = trace_id[1] % TRACE_RATE_MAX < t->opts.rate_per_million};
    memcpy(c.trace_id, trace_id, TRACE_ID_BYTES);
    if (parent != NULL) c = *parent;
    memcpy(c.span_id, &span_id, TRACE_SPAN_ID_BYTES);
    return c;
}
