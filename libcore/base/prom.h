/* The writer of Prometheus' text format 0.0.4. Every metric of every program is written here,
 * because Prometheus drops a whole scrape for one malformed line.
 *
 * Names of metrics and labels are the programmer's; label values may be any text. Numbers look as
 * Go prints them, since dashboards compare `le` as text.
 *
 * All functions append to `out`, borrow their arguments, and may be called by any thread.
 * Errors: E_NOMEM, E_TOOBIG, as buf_put(); `out` may then end in an incomplete line. */
#ifndef BASE_PROM_H
#define BASE_PROM_H

#include <stdint.h>

#include "base/buf.h"
#include "base/histogram.h"

enum { PROM_VALUE_BYTES_MAX = 4096 }; /* a longer label value is truncated; a path fits */

/* Labels are an array of a name, its value, the next name, and so on, which ends with NULL. A NULL
 * array has no labels. A byte of a value that is not UTF-8 is shown as \xHH. */
#define PROM_LABELS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* A number as a label value: prom_hex(id).text is valid until the end of the full expression. */
struct prom_number {
    char text[sizeof "18446744073709551615"];
};
struct prom_number prom_hex(uint64_t number);
struct prom_number prom_decimal(uint64_t number);

/* Writes the HELP and TYPE lines of a family; `type` is "counter", "gauge" or "histogram". */
int prom_put_head(struct buf *out, const char *name, const char *type, const char *help);

/* Write one sample: a whole number with all its digits, or any number in its shortest form. */
int prom_put_count(struct buf *out, const char *name, const char *const labels[], uint64_t count);
int prom_put_value(struct buf *out, const char *name, const char *const labels[], double value);

/* Writes the buckets, the sum and the count of a histogram. */
int prom_put_histogram(struct buf *out, const char *name, const char *const labels[],
                       const struct histogram_scale *scale, const struct histogram *h);

#endif
