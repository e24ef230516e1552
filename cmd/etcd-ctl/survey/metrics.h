/* A member's /metrics, in Prometheus's text format. One thread at a time. */
#ifndef ETCD_CTL_SURVEY_METRICS_H
#define ETCD_CTL_SURVEY_METRICS_H

#include "../ctl.h"

struct metrics {
    struct buf text;         /* ends with NUL; empty if the last fetch failed */
    struct tls_context *tls; /* made at first use; unlike the client's, it does not offer HTTP/2 */
};

struct metrics_sample {
    struct bytes labels; /* between the braces; valid until the next fetch */
    double value;
};

void metrics_init(struct metrics *m);
void metrics_deinit(struct metrics *m);

/* Replaces the samples with those of the first endpoint of `c`. Errors: E_DEADLINE_EXCEEDED,
 * E_NOTFOUND the HTTP status is not 200, E_TOOBIG, E_NOMEM, and those of a connection. */
int metrics_fetch(struct metrics *m, const struct ctl *ctl, const struct client *c,
                  uint64_t timeout_ns);

/* Finds the next sample of the series `name` from the offset `*at`, which starts as 0. Returns
 * false if there is none. */
bool metrics_next(const struct metrics *m, const char *name, size_t *at,
                  struct metrics_sample *out);

/* Returns the sum of the samples of `name` whose labels contain `part`; 0 if there are none. */
double metrics_sum(const struct metrics *m, const char *name, const char *part);

/* What a member reports of itself; "" for upstream. */
struct metrics_build {
    char release[32], commit[48];
};
struct metrics_build metrics_build(const struct metrics *m);
/* Writes "0.4.0 (COMMIT)", or "unknown". */
enum { METRICS_BUILD_TEXT_BYTES = sizeof(struct metrics_build) + 4 };
void metrics_build_text(const struct metrics_build *b, char out[METRICS_BUILD_TEXT_BYTES]);

/* Estimates the value of rank `rank` among the observations of a histogram without other labels,
 * as Prometheus does. `buckets` is the name that ends in "_bucket". */
double metrics_at_rank(const struct metrics *m, const char *buckets, double rank);

enum { MEMORY_USE_TEXT_BYTES = 256 };

/* Writes what a member of ours uses its memory for, as a clause that begins with "uses". */
void memory_use_text(const struct metrics *m, char out[MEMORY_USE_TEXT_BYTES]);

#endif
