/* Connects the exporter of spans to the flags, to requests and to /metrics. */

#include "otlp/otlp.h"
#include "server/metrics_int.h"

int server__tracing_start(struct server *s, struct errmsg *em)
{
    const struct config *c = s->config;
    if (!c->enable_distributed_tracing) return 0;
    const struct otlp_opts opts = {
        .address = c->distributed_tracing_address,
        .service_name = c->distributed_tracing_service_name,
        .instance_id = c->distributed_tracing_instance_id,
        .rate_per_million = (uint32_t)c->distributed_tracing_sampling_rate,
        .log = s->log};
    int rc = otlp_start(&opts, &s->face.exporter, em);
    if (rc < 0) return rc;
    LOG(s->log, LOG_INFO, "distributed tracing setup enabled", LOGF_STR("address", opts.address),
        LOGF_UINT("sampling-rate", opts.rate_per_million));
    return 0;
}

void server__tracing_stop(struct server *s)
{
    otlp_stop(s->face.exporter);
}

int server__put_spans(const struct scrape *c, const char *name_of, struct buf *out)
{
    struct tracer *tracer = c->s->face.member.tracer;
    if (tracer == NULL) return 0;
    const struct tracer_counts counts = tracer_counts(tracer);
    int rc = prom_put_count(out, name_of, PROM_LABELS("result", "dropped"), counts.dropped);
    if (rc < 0) return rc;
    return prom_put_count(out, name_of, PROM_LABELS("result", "exported"), counts.exported);
}
