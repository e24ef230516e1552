/* The exporter of spans: a thread that sends them in batches to an OpenTelemetry collector, by OTLP
 * over gRPC. A batch that the collector does not accept in time is dropped and counted.
 *
 * Thread: one thread starts and stops an exporter. */
#ifndef OTLP_OTLP_H
#define OTLP_OTLP_H

#include "base/errmsg.h"
#include "base/log.h"
#include "trace/trace.h"

struct otlp;

/* All of it must outlive the exporter. */
struct otlp_opts {
    const char *address; /* host:port, or a URL as for any endpoint */
    const char *service_name;
    const char *instance_id;   /* may be empty */
    uint32_t rate_per_million; /* at most TRACE_RATE_MAX */
    const struct log *log;
};

/* Gives an exporter, which otlp_stop() ends. It connects when it has spans. Call os_rand_init()
 * first. Errors: E_CONFIG a name is not UTF-8; E_NOMEM; those of client_new(), thread_start(). */
int otlp_start(const struct otlp_opts *opts, struct otlp **out, struct errmsg *em);

/* Returns the tracer whose spans are exported, or NULL for a NULL `o`. Any thread. */
struct tracer *otlp_tracer(const struct otlp *o);

/* Sends the queued spans, waiting a few seconds at most, and frees the exporter and its tracer. No
 * span may be open. NULL is allowed. */
void otlp_stop(struct otlp *o);

#endif
