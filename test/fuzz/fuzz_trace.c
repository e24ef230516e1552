/* What tracing takes from a client: the input is a traceparent header, and the value of an
 * attribute. A header that is accepted must survive being written, and a span must be valid UTF-8
 * where OTLP has strings.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "os/clock.h"
#include "os/heap.h"
#include "pb/wire.h"
#include "trace/trace.h"

static void read_parent(struct bytes input)
{
    struct trace_context c;
    struct trace_context again;
    char text[TRACE_PARENT_BYTES];
    if (!trace_context_parse(input, &c)) return;
#ifdef PLANT_OVERFLOW
    memcpy(text, input.data, input.len); /* The bug: a header is taken to have no more fields. */
#endif
    ASSERT(trace_context_parse(trace_context_format(&c, text), &again));
    ASSERT(memcmp(c.trace_id, again.trace_id, TRACE_ID_BYTES) == 0);
    ASSERT(memcmp(c.span_id, again.span_id, TRACE_SPAN_ID_BYTES) == 0);
    ASSERT(c.sampled == again.sampled);
}

static struct bytes field(struct bytes message, uint32_t number)
{
    struct pb_reader r = pb_reader_of(message);
    struct pb_field f = {0};
    while (f.number != number)
        ASSERT(pb_next(&r, &f) == 1);
    return f.data;
}

static void write_span(struct bytes input)
{
    const struct tracer_opts tracer_opts = {TRACE_RATE_MAX, {1, 2}, &os_clock, &os_heap};
    struct tracer *t = NULL;
    struct trace_span span;
    struct buf spans;
    bool closed = false;
    ASSERT(tracer_new(&tracer_opts, &t) == 0);
    const struct trace_span_opts opts = {"name", TRACE_SERVER, trace_context_new(t, NULL), NULL};
    trace_span_begin(&span, t, &opts);
    trace_span_text(&span, "key", input);
    trace_span_end(&span);
    buf_init(&spans, &os_heap, TRACE_QUEUE_BYTES_MAX);
    ASSERT(tracer_take(t, 0, &spans, &closed) == 1);
    /* ScopeSpans.spans, Span.attributes, KeyValue.value, AnyValue.string_value */
    struct bytes value = field(field(field(field(buf_bytes(&spans), 2), 9), 2), 1);
    ASSERT(pb_utf8_valid(value));
    ASSERT(!pb_utf8_valid(input) || input.len > TRACE_VALUE_BYTES_MAX || bytes_eq(value, input));
    buf_deinit(&spans);
    tracer_free(t);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    read_parent(bytes_of(data, size));
    write_span(bytes_of(data, size));
    return 0;
}
