/* Encodes a span while it is built. Protobuf allows fields in any order, so each is appended when
 * it is known. The numbers are those of OTLP's trace.proto and common.proto. */
#include "base/assert.h"
#include "base/endian.h"
#include "base/text.h"
#include "pb/wire.h"
#include "trace/trace_int.h"

enum {
    SPAN_TRACE_ID = 1,
    SPAN_ID = 2,
    SPAN_PARENT_ID = 4,
    SPAN_NAME = 5,
    SPAN_KIND = 6,
    SPAN_START = 7,
    SPAN_END = 8,
    SPAN_ATTRIBUTE = 9,
    SPAN_EVENT = 11,
    SPAN_STATUS = 15
};
enum { ATTRIBUTE_KEY = 1, ATTRIBUTE_VALUE = 2, VALUE_STRING = 1, VALUE_BOOL = 2, VALUE_INT = 3 };
enum { EVENT_TIME = 1, EVENT_NAME = 2, STATUS_MESSAGE = 2, STATUS_CODE = 3, CODE_ERROR = 2 };

enum {
    SPAN_BYTES_USUAL = 512,
    SPAN_BYTES_MAX = 16 * 1024,
    TIME_FIELD_BYTES = 9,
    TEXT_FIELD_BYTES_MAX = TRACE_VALUE_BYTES_MAX + 2 * PB_VARINT_BYTES_MAX
};

/* Times after the start come from the monotonic clock, so that no span has a negative length. */
static uint64_t now_ns(const struct trace_span *s)
{
    const struct clock *clock = s->tracer->opts.clock;
    return s->start_wall_ns + (clock->mono_ns(clock->arg) - s->start_mono_ns);
}

static void put_time(struct trace_span *s, uint32_t number, uint64_t ns)
{
    uint8_t field[TIME_FIELD_BYTES];
    endian_store_le64(pb_write_tag(field, number, PB_WIRE_FIXED64), ns);
    pb_add_raw(&s->fields, bytes_of(field, sizeof field));
}

/* Writes a string field with as much of `text` as fits, in valid UTF-8. */
static struct bytes text_field(uint32_t number, struct bytes text,
                               uint8_t out[TEXT_FIELD_BYTES_MAX])
{
    uint8_t valid[TRACE_VALUE_BYTES_MAX];
    size_t len = 0;
    while (text.len > 0) {
        size_t size = 0;
        bool bad = text_rune(text, &size) == TEXT_RUNE_BAD;
        struct bytes rune = bad ? bytes_str("\xef\xbf\xbd") : bytes_of(text.data, size);
        if (len + rune.len > sizeof valid) break;
        memcpy(valid + len, rune.data, rune.len);
        len += rune.len;
        text = bytes_of(text.data + size, text.len - size);
    }
    return bytes_of(out, (size_t)(pb_write_bytes(out, number, bytes_of(valid, len)) - out));
}

void trace_span_begin(struct trace_span *s, struct tracer *t, const struct trace_span_opts *opts)
{
    ASSERT(opts->context.sampled);
    const struct clock *clock = t->opts.clock;
    *s = (struct trace_span){.tracer = t,
                             .context = opts->context,
                             .start_wall_ns = (uint64_t)clock->wall_ns(clock->arg),
                             .start_mono_ns = clock->mono_ns(clock->arg)};
    struct pb_writer *out = &s->fields;
    buf_init(&out->buf, t->opts.alloc, SPAN_BYTES_MAX);
    out->rc = buf_reserve(&out->buf, SPAN_BYTES_USUAL);
    pb_add_bytes(out, SPAN_TRACE_ID, bytes_of(s->context.trace_id, TRACE_ID_BYTES));
    pb_add_bytes(out, SPAN_ID, bytes_of(s->context.span_id, TRACE_SPAN_ID_BYTES));
    if (opts->parent != NULL) {
        struct bytes parent_id = bytes_of(opts->parent->span_id, TRACE_SPAN_ID_BYTES);
        pb_add_bytes(out, SPAN_PARENT_ID, parent_id);
    }
    pb_add_bytes(out, SPAN_NAME, bytes_str(opts->name));
    pb_add_number(out, SPAN_KIND, opts->kind);
    put_time(s, SPAN_START, s->start_wall_ns);
}

/* `value` is an encoded AnyValue. */
static void put_attribute(struct trace_span *s, const char *key, struct bytes value)
{
    const size_t mark = pb_begin(&s->fields, SPAN_ATTRIBUTE);
    pb_add_bytes(&s->fields, ATTRIBUTE_KEY, bytes_str(key));
    pb_add_bytes(&s->fields, ATTRIBUTE_VALUE, value);
    pb_end(&s->fields, mark);
}

static void put_number(struct trace_span *s, const char *key, uint32_t type, uint64_t value)
{
    uint8_t field[1 + PB_VARINT_BYTES_MAX];
    put_attribute(s, key, bytes_of(field, (size_t)(pb_write_uint(field, type, value) - field)));
}

void trace_span_text(struct trace_span *s, const char *key, struct bytes value)
{
    uint8_t field[TEXT_FIELD_BYTES_MAX];
    put_attribute(s, key, text_field(VALUE_STRING, value, field));
}

void trace_span_int(struct trace_span *s, const char *key, int64_t value)
{
    put_number(s, key, VALUE_INT, (uint64_t)value);
}

void trace_span_bool(struct trace_span *s, const char *key, bool value)
{
    put_number(s, key, VALUE_BOOL, value);
}

void trace_span_event(struct trace_span *s, const char *name)
{
    const size_t mark = pb_begin(&s->fields, SPAN_EVENT);
    put_time(s, EVENT_TIME, now_ns(s));
    pb_add_bytes(&s->fields, EVENT_NAME, bytes_str(name));
    pb_end(&s->fields, mark);
}

void trace_span_fail(struct trace_span *s, struct bytes message)
{
    uint8_t field[TEXT_FIELD_BYTES_MAX];
    struct bytes text = text_field(STATUS_MESSAGE, message, field);
    const size_t mark = pb_begin(&s->fields, SPAN_STATUS);
    pb_add_raw(&s->fields, text);
    pb_add_number(&s->fields, STATUS_CODE, CODE_ERROR);
    pb_end(&s->fields, mark);
}

void trace_span_end(struct trace_span *s)
{
    put_time(s, SPAN_END, now_ns(s));
    if (s->fields.rc < 0) {
        tracer_count(s->tracer, (struct tracer_counts){.dropped = 1});
    } else {
        trace__queue(s->tracer, buf_bytes(&s->fields.buf));
    }
    buf_deinit(&s->fields.buf);
}
