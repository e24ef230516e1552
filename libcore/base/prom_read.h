/* Finds samples in Prometheus's text format.
 *
 * `text` is empty, or its last byte is NUL. Lines that are not samples are skipped, so it may have
 * an HTTP head. The functions borrow it, and none fails. Thread: any. */
#ifndef BASE_PROM_READ_H
#define BASE_PROM_READ_H

#include "base/bytes.h"

struct prom_sample {
    struct bytes labels; /* between the braces; a part of the text */
    double value;        /* fits an int64_t; other samples are skipped */
};

/* Finds the next sample of the series `name` from the offset `*at`, which starts as 0. Returns
 * false if there is none. */
bool prom_next(struct bytes text, const char *name, size_t *at, struct prom_sample *out);

/* Returns the sum of the samples of `name` whose labels contain `part`; 0 if there are none. */
double prom_sum(struct bytes text, const char *name, const char *part);

/* Estimates the value of rank `rank` among the observations of a histogram without other labels,
 * as Prometheus does. `buckets` is the name that ends in "_bucket". */
double prom_at_rank(struct bytes text, const char *buckets, double rank);

#endif
