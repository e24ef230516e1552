/* The text of /metrics: Prometheus 0.0.4, names and meanings as upstream's, from the table in metrics.def.
 *
 * Whoever works counts for itself, mostly without even an atomic addition; all is added up here, when somebody asks. */
#include "server/metrics_int.h"

#include "base/err.h"
#include "os/heap.h"

#define COUNTS      c->s->counts
#define COUNT(name) counter_get(&c->s->counts.name)
#define NEVER       (0 * c->sent_bytes) /* what it counts does not exist here */
#define QUOTA       server__quota_bytes(c->s)

#define NUMBER(name, type, help, value)                                                            \
    static double value_of_##name(const struct scrape *c)                                          \
    {                                                                                              \
        return (double)(value);                                                                    \
    }
#define TIMES(name, help, scale, where)                                                            \
    static const struct histogram *times_of_##name(const struct scrape *c)                         \
    {                                                                                              \
        return &(where);                                                                           \
    }
#define FAMILY(name, type, help, function)
#include "server/metrics.def"
#undef NUMBER
#undef TIMES
#undef FAMILY

/* One of the three is there. */
struct metric {
    const char *name, *type, *help;
    double (*value)(const struct scrape *c);
    const struct histogram *(*times)(const struct scrape *c);
    int (*family)(const struct scrape *c, const char *name, struct buf *out);
    const struct histogram_scale *scale; /* of `times` */
};

static const struct metric METRICS[] = {
#define NUMBER(name, type, help, expression) {#name, #type, help, .value = value_of_##name},
#define TIMES(name, help, scale_of, where)                                                         \
    {#name, "histogram", help, .times = times_of_##name, .scale = &(scale_of)},
#define FAMILY(name, type, help, function) {#name, #type, help, .family = function},
#include "server/metrics.def"
#undef NUMBER
#undef TIMES
#undef FAMILY
};

/* A family whose first sample has not come yet is not there at all, as with upstream's. */
static int put_family(const struct scrape *c, const struct metric *m, struct buf *out)
{
    size_t before = out->len;
    int rc = prom_put_head(out, m->name, m->type, m->help);
    size_t head = out->len;
    if (rc == 0) rc = m->family(c, m->name, out);
    if (rc == 0 && out->len == head) out->len = before;
    return rc;
}

static int put_metric(const struct scrape *c, const struct metric *m, struct buf *out)
{
    if (m->family != NULL) return put_family(c, m, out);
    int rc = prom_put_head(out, m->name, m->type, m->help);
    if (rc < 0) return rc;
    if (m->value != NULL) return prom_put_value(out, m->name, NULL, m->value(c));
    return prom_put_histogram(out, m->name, NULL, m->scale, m->times(c));
}

static void look(struct scrape *c)
{
    struct server *s = c->s;
    c->applied = apply_counts(node_apply_core(s->apply.node));
    for (unsigned i = 0; i < s->net.io_count; i++) {
        const struct rpc_thread *t = conn_set_rpc(s->net.io[i].conns);
        rpc_thread_bytes(t, &c->received_bytes, &c->sent_bytes);
        rpc_thread_watches(t, &c->watch);
        rpc_thread_times(t, &c->times);
    }
    (void)proc_stats_read(&c->process); /* what cannot be read is 0 */
    (void)server__memory_used(c->s, &c->anonymous_bytes);
}

int server__metrics(void *arg, struct buf *out)
{
    struct server *s = arg;
    struct scrape c = {.s = s};
    counter_add(&s->counts.scraping, 1);
    look(&c);
    int rc = 0;
    for (size_t i = 0; i < sizeof METRICS / sizeof *METRICS && rc == 0; i++)
        rc = put_metric(&c, &METRICS[i], out);
    if (rc == 0) rc = peer_put_metrics(s->peers.transport, out);
    atomic_fetch_sub_explicit(&s->counts.scraping, 1, memory_order_relaxed);
    counter_add(&s->counts.scrapes[rc == 0], 1);
    return rc;
}
