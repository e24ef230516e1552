/* Inside trace: the tracer, which spans use. */
#ifndef TRACE_TRACE_INT_H
#define TRACE_TRACE_INT_H

#include <stdatomic.h>

#include "os/thread.h"
#include "trace/trace.h"

struct tracer {
    struct tracer_opts opts;
    _Atomic uint64_t id_count;
    struct mutex mutex; /* for all below */
    struct cond due;
    struct buf queue;
    size_t span_count;
    bool closed;
    struct tracer_counts counts;
};

/* Queues an encoded Span, or counts it as dropped. */
void trace__queue(struct tracer *t, struct bytes span);

#endif
