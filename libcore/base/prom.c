/* See prom.h. */
#include "base/prom.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/text.h"

enum {
    NUMBER_BYTES_MAX = 40,
    DIGITS_MAX = 17,
    EXPONENT_MIN = -4, /* Go's client writes an exponent below 1e-04, and from 1e+06 on */
    EXPONENT_MAX = 6
};

/* The part of a sample before its value. */
struct series {
    const char *name;
    const char *suffix;
    const char *const *labels;
    const char *le; /* the bound of a bucket, or NULL */
};

struct prom_number prom_hex(uint64_t number)
{
    struct prom_number n;
    (void)snprintf(n.text, sizeof n.text, "%" PRIx64, number);
    return n;
}

struct prom_number prom_decimal(uint64_t number)
{
    struct prom_number n;
    (void)snprintf(n.text, sizeof n.text, "%" PRIu64, number);
    return n;
}

/* Returns the fewest digits that read back as `v`, as Go's strconv 'g'; they may be in `out`. */
static const char *number_text(double v, char out[NUMBER_BYTES_MAX])
{
    if (isnan(v)) return "NaN";
    if (isinf(v)) return v > 0 ? "+Inf" : "-Inf";
    int digits = 1;
    do {
        (void)snprintf(out, NUMBER_BYTES_MAX, "%.*e", digits - 1, v);
    } while (strtod(out, NULL) != v && ++digits <= DIGITS_MAX);
    int exponent = (int)strtoll(strchr(out, 'e') + 1, NULL, 10);
    if (exponent < EXPONENT_MIN || exponent >= EXPONENT_MAX) return out;
    int decimals = digits - 1 - exponent;
    int len = snprintf(out, NUMBER_BYTES_MAX, "%.*f", decimals > 0 ? decimals : 0, v);
    ASSERT(len < NUMBER_BYTES_MAX);
    return out;
}

/* Quotation marks are escaped in a label value, and must not be in a help text. */
static int put_escaped(struct buf *out, const char *text, bool quoted)
{
    const struct bytes all = bytes_of(text, strnlen(text, PROM_VALUE_BYTES_MAX));
    int rc = 0;
    size_t size = 0;
    for (size_t at = 0; at < all.len && rc == 0; at += size) {
        const uint32_t rune = text_rune(bytes_of(all.data + at, all.len - at), &size);
        if (rune == TEXT_RUNE_BAD && size == 1) {
            rc = buf_printf(out, "\\\\x%02x", all.data[at]);
        } else if (rune == '\n' || rune == '\\' || (rune == '"' && quoted)) {
            rc = buf_printf(out, "\\%c", rune == '\n' ? 'n' : (int)rune);
        } else {
            rc = buf_put(out, all.data + at, size);
        }
    }
    return rc;
}

static int put_label(struct buf *out, bool first, const char *name, const char *value)
{
    ASSERT(value != NULL);
    int rc = buf_put_u8(out, first ? '{' : ',');
    if (rc == 0) rc = buf_put_str(out, name);
    if (rc == 0) rc = buf_put_str(out, "=\"");
    if (rc == 0) rc = put_escaped(out, value, true);
    return rc < 0 ? rc : buf_put_u8(out, '"');
}

static int put_sample(struct buf *out, const struct series *s, const char *value)
{
    int rc = buf_put_str(out, s->name);
    if (rc == 0) rc = buf_put_str(out, s->suffix);
    size_t at = 0;
    for (; rc == 0 && s->labels != NULL && s->labels[at] != NULL; at += 2)
        rc = put_label(out, at == 0, s->labels[at], s->labels[at + 1]);
    if (rc == 0 && s->le != NULL) rc = put_label(out, at == 0, "le", s->le);
    return rc < 0 ? rc : buf_printf(out, "%s %s\n", at > 0 || s->le != NULL ? "}" : "", value);
}

int prom_put_head(struct buf *out, const char *name, const char *type, const char *help)
{
    int rc = buf_printf(out, "# HELP %s ", name);
    if (rc == 0) rc = put_escaped(out, help, false);
    return rc < 0 ? rc : buf_printf(out, "\n# TYPE %s %s\n", name, type);
}

int prom_put_count(struct buf *out, const char *name, const char *const labels[], uint64_t count)
{
    return put_sample(out, &(struct series){name, "", labels, NULL}, prom_decimal(count).text);
}

int prom_put_value(struct buf *out, const char *name, const char *const labels[], double value)
{
    char text[NUMBER_BYTES_MAX];
    return put_sample(out, &(struct series){name, "", labels, NULL}, number_text(value, text));
}

int prom_put_histogram(struct buf *out, const char *name, const char *const labels[],
                       const struct histogram_scale *scale, const struct histogram *h)
{
    const double unit = (double)scale->unit;
    char text[NUMBER_BYTES_MAX];
    uint64_t count = 0;
    int rc = 0;
    for (unsigned i = 0; i <= scale->count && rc == 0; i++) {
        const double bound = i < scale->count ? (double)histogram_bound(scale, i) / unit : HUGE_VAL;
        count += counter_get(&h->bucket[i]);
        rc = put_sample(out, &(struct series){name, "_bucket", labels, number_text(bound, text)},
                        prom_decimal(count).text);
    }
    if (rc == 0) {
        rc = put_sample(out, &(struct series){name, "_sum", labels, NULL},
                        number_text((double)counter_get(&h->sum) / unit, text));
    }
    if (rc < 0) return rc;
    return put_sample(out, &(struct series){name, "_count", labels, NULL},
                      prom_decimal(count).text);
}
