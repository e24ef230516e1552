/* A member's /metrics, in Prometheus's text format. One thread at a time. */
#ifndef ETCD_CTL_SURVEY_METRICS_H
#define ETCD_CTL_SURVEY_METRICS_H

#include "../ctl.h"
#include "base/prom_read.h"

struct metrics {
    struct buf text;         /* ends with NUL; empty if the last fetch failed */
    struct tls_context *tls; /* made at first use; unlike the client's, it does not offer HTTP/2 */
};

void metrics_init(struct metrics *m);
void metrics_deinit(struct metrics *m);

/* Replaces the samples with those of the first endpoint of `c`. Errors: E_DEADLINE_EXCEEDED,
 * E_NOTFOUND the HTTP status is not 200, E_TOOBIG, E_NOMEM, and those of a connection. */
int metrics_fetch(struct metrics *m, const struct ctl *ctl, const struct client *c,
                  uint64_t timeout_ns);

#endif
