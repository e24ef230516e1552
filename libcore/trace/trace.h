/* Spans of distributed traces: their context (W3C Trace Context), sampling, their encoding (the
 * Span message of OTLP), and the bounded queue in which finished spans wait for the exporter.
 *
 * Nothing here fails a request: a span that cannot be built or queued is dropped and counted.
 *
 * Thread: a tracer may be used by any thread; a span belongs to one. */
#ifndef TRACE_TRACE_H
#define TRACE_TRACE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "env/clock.h"
#include "pb/writer.h"

enum {
    TRACE_ID_BYTES = 16,
    TRACE_SPAN_ID_BYTES = 8,
    TRACE_PARENT_BYTES = 55,      /* "00-TRACEID-SPANID-FLAGS" */
    TRACE_VALUE_BYTES_MAX = 1024, /* longer attribute values, such as keys, are truncated */
    TRACE_BATCH_SPANS = 512,      /* this many queued spans wake the exporter early */
    TRACE_QUEUE_BYTES_MAX = 3 * 1024 * 1024, /* one export; collectors accept 4 MiB by default */
    TRACE_RATE_MAX = 1000000
};

/* --- context ---------------------------------------------------------------------------------- */

struct trace_context {
    uint8_t trace_id[TRACE_ID_BYTES];
    uint8_t span_id[TRACE_SPAN_ID_BYTES];
    bool sampled;
};

/* Parses the value of a traceparent header. Returns false, and leaves `out` unchanged, if it is not
 * valid; the request then begins a new trace. */
bool trace_context_parse(struct bytes text, struct trace_context *out);

/* Writes the value of a traceparent header, and returns it. */
struct bytes trace_context_format(const struct trace_context *c, char out[TRACE_PARENT_BYTES]);

/* --- the tracer ------------------------------------------------------------------------------- */

struct tracer;

struct tracer_opts {
    uint32_t rate_per_million; /* of the traces that begin here; at most TRACE_RATE_MAX */
    uint64_t seed[2];          /* of IDs */
    const struct clock *clock; /* both outlive the tracer */
    const struct alloc *alloc;
};

/* Gives a tracer, which tracer_free() frees. Errors: E_NOMEM. */
int tracer_new(const struct tracer_opts *opts, struct tracer **out);
void tracer_free(struct tracer *t);

/* Waits until a batch is full, `timeout_ns` has passed or the tracer is closed. Then empties
 * `spans`, and swaps that buffer with the queue. `spans` must use the tracer's allocator and the
 * limit TRACE_QUEUE_BYTES_MAX, and receives the repeated field `spans` of a ScopeSpans message.
 * Returns the number of spans, and sets `*closed`. Only one thread may call the function. */
size_t tracer_take(struct tracer *t, uint64_t timeout_ns, struct buf *spans, bool *closed);

/* Wakes tracer_take(), and makes later calls return without waiting. */
void tracer_close(struct tracer *t);

struct tracer_counts {
    uint64_t exported;
    uint64_t dropped;
};

/* Adds the numbers of exported and dropped spans to the totals, after tracer_take(). */
void tracer_count(struct tracer *t, struct tracer_counts more);
struct tracer_counts tracer_counts(struct tracer *t);

/* --- spans ------------------------------------------------------------------------------------ */

enum trace_kind { TRACE_INTERNAL = 1, TRACE_SERVER = 2 }; /* the values of OTLP's SpanKind */

struct trace_span {
    struct tracer *tracer;
    struct trace_context context;
    struct pb_writer fields; /* encoded so far */
    uint64_t start_wall_ns;
    uint64_t start_mono_ns;
};

/* Returns the context of a new span, which inherits the sampling decision of `parent`. With a NULL
 * `parent`, begins a new trace, which is sampled at the tracer's rate. */
struct trace_context trace_context_new(struct tracer *t, const struct trace_context *parent);

struct trace_span_opts {
    const char *name;
    enum trace_kind kind;
    struct trace_context context;       /* from trace_context_new(); sampled */
    const struct trace_context *parent; /* NULL: none */
};

/* Begins a span now; trace_span_end() must follow. Borrows `opts` for the call. */
void trace_span_begin(struct trace_span *s, struct tracer *t, const struct trace_span_opts *opts);

/* Add an attribute. In a text, bytes that are not UTF-8 become U+FFFD, as OTLP requires. */
void trace_span_text(struct trace_span *s, const char *key, struct bytes value);
void trace_span_int(struct trace_span *s, const char *key, int64_t value);
void trace_span_bool(struct trace_span *s, const char *key, bool value);

/* Adds an event at the current time. */
void trace_span_event(struct trace_span *s, const char *name);

/* Sets the status to "error", once. */
void trace_span_fail(struct trace_span *s, struct bytes message);

/* Ends the span now, queues it and frees its memory. */
void trace_span_end(struct trace_span *s);

#endif
