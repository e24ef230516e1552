/* Finds samples in Prometheus's text format. Searching for the name is much faster than reading
 * each line, which counts because callers look up each pair of members. */
#include "base/prom_read.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

/* Callers convert values to integers. */
static const double VALUE_MAX = (double)(INT64_MAX / 2);

static const char *last_brace(const char *line, size_t len)
{
    while (len > 0 && line[len - 1] != '}')
        len--;
    return len > 0 ? line + len - 1 : NULL;
}

static bool contains(struct bytes s, struct bytes part)
{
    for (size_t at = 0; at + part.len <= s.len; at++) {
        if (memcmp(s.data + at, part.data, part.len) == 0) return true;
    }
    return false;
}

bool prom_next(struct bytes text, const char *name, size_t *at, struct prom_sample *out)
{
    size_t name_len = strlen(name);
    while (*at < text.len) {
        const char *start = (const char *)text.data + *at;
        const char *line = strstr(start, name);
        if (line == NULL) break;
        size_t len = strcspn(line, "\n");
        *at += (size_t)(line - start) + len + 1;
        if (line != start && line[-1] != '\n') continue;
        const char *rest = line + name_len;
        const char *brace = *rest == '{' ? last_brace(line, len) : NULL;
        if (brace == NULL && *rest != ' ') continue;
        out->labels = bytes_of(rest + 1, brace == NULL ? 0 : (size_t)(brace - rest - 1));
        out->value = strtod(brace == NULL ? rest : brace + 1, NULL);
        if (out->value > -VALUE_MAX && out->value < VALUE_MAX) return true;
    }
    return false;
}

double prom_sum(struct bytes text, const char *name, const char *part)
{
    struct prom_sample s;
    double sum = 0;
    for (size_t at = 0; prom_next(text, name, &at, &s);) {
        if (contains(s.labels, bytes_str(part))) sum += s.value;
    }
    return sum;
}

double prom_at_rank(struct bytes text, const char *buckets, double rank)
{
    static const char BOUND[] = "le=\"";
    struct prom_sample s;
    double lower = 0;
    double below = 0; /* observations up to `lower` */
    for (size_t at = 0; prom_next(text, buckets, &at, &s);) {
        const char *labels = (const char *)s.labels.data;
        if (strncmp(labels, BOUND, strlen(BOUND)) != 0) continue;
        double upper = strtod(labels + strlen(BOUND), NULL);
        if (!isfinite(upper)) break;
        if (s.value >= rank && s.value > below)
            return lower + (upper - lower) * (rank - below) / (s.value - below);
        lower = upper;
        below = s.value;
    }
    return lower;
}
