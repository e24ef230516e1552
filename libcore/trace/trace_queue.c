/* The queue of finished spans. It is one buffer of encoded spans, which the exporter exchanges for
 * an empty one, so the lock is held only for a copy. */
#include "base/assert.h"
#include "base/err.h"
#include "pb/wire.h"
#include "trace/trace_int.h"

enum { SCOPE_SPANS_SPANS = 2 }; /* the field's number in OTLP's trace.proto */

int tracer_new(const struct tracer_opts *opts, struct tracer **out)
{
    ASSERT(opts->rate_per_million <= TRACE_RATE_MAX);
    struct tracer *t = alloc_zero(opts->alloc, sizeof *t);
    if (t == NULL) return E_NOMEM;
    t->opts = *opts;
    mutex_init(&t->mutex);
    cond_init(&t->due);
    buf_init(&t->queue, opts->alloc, TRACE_QUEUE_BYTES_MAX);
    *out = t;
    return 0;
}

void tracer_free(struct tracer *t)
{
    if (t == NULL) return;
    buf_deinit(&t->queue);
    cond_deinit(&t->due);
    mutex_deinit(&t->mutex);
    alloc_free(t->opts.alloc, t, sizeof *t);
}

void trace__queue(struct tracer *t, struct bytes span)
{
    mutex_lock(&t->mutex);
    if (buf_reserve(&t->queue, pb_len_size(SCOPE_SPANS_SPANS, span.len)) < 0) {
        t->counts.dropped++;
    } else {
        uint8_t *end = pb_write_bytes(t->queue.data + t->queue.len, SCOPE_SPANS_SPANS, span);
        t->queue.len = (size_t)(end - t->queue.data);
        if (++t->span_count == TRACE_BATCH_SPANS) cond_signal(&t->due);
    }
    mutex_unlock(&t->mutex);
}

size_t tracer_take(struct tracer *t, uint64_t timeout_ns, struct buf *spans, bool *closed)
{
    ASSERT(spans->bytes_max == TRACE_QUEUE_BYTES_MAX);
    struct buf empty = *spans;
    buf_reset(&empty);
    mutex_lock(&t->mutex);
    /* A spurious wake-up only sends a batch early. */
    if (!t->closed && t->span_count < TRACE_BATCH_SPANS && timeout_ns > 0)
        (void)cond_wait_for(&t->due, &t->mutex, timeout_ns);
    size_t count = t->span_count;
    *spans = t->queue;
    *closed = t->closed;
    t->queue = empty;
    t->span_count = 0;
    mutex_unlock(&t->mutex);
    return count;
}

void tracer_close(struct tracer *t)
{
    mutex_lock(&t->mutex);
    t->closed = true;
    cond_signal(&t->due);
    mutex_unlock(&t->mutex);
}

void tracer_count(struct tracer *t, struct tracer_counts more)
{
    mutex_lock(&t->mutex);
    t->counts.exported += more.exported;
    t->counts.dropped += more.dropped;
    mutex_unlock(&t->mutex);
}

struct tracer_counts tracer_counts(struct tracer *t)
{
    mutex_lock(&t->mutex);
    struct tracer_counts counts = t->counts;
    mutex_unlock(&t->mutex);
    return counts;
}
