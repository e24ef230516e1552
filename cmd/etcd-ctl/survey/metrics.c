/* Fetches /metrics by HTTP/1.0, and finds samples in it. */
#include "metrics.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/text.h"
#include "net/blocking.h"
#include "os/heap.h"
#include "tls/tls.h"

enum { RESPONSE_BYTES_MAX = 16 * 1024 * 1024, NS_PER_MS = 1000 * 1000 };

void metrics_init(struct metrics *m)
{
    m->tls = NULL;
    buf_init(&m->text, &os_heap, RESPONSE_BYTES_MAX);
}

void metrics_deinit(struct metrics *m)
{
    tls_context_free(m->tls);
    buf_deinit(&m->text);
}

int metrics_fetch(struct metrics *m, const struct ctl *ctl, const struct client *c,
                  uint64_t timeout_ns)
{
    struct net_visit v = {.path = "/metrics", .response = &m->text};
    struct tls_opts tls;
    int rc = 0;
    client_first_endpoint(c, &v.dial);
    (void)ctl_tls_settings(&ctl->globals, &tls);
    if (v.dial.address->tls && m->tls == NULL) rc = tls_context_new(&tls, &m->tls, NULL);
    v.dial.tls = m->tls;
    buf_reset(&m->text);
    if (rc == 0) rc = net_visit(&os_heap, &v, timeout_ns / NS_PER_MS);
    if (rc == 0) rc = buf_put_u8(&m->text, 0);
    const char *status = rc < 0 ? NULL : strchr((const char *)m->text.data, ' ');
    if (rc == 0 && (status == NULL || strncmp(status, " 200", 4) != 0)) rc = E_NOTFOUND;
    if (rc < 0) buf_reset(&m->text);
    return rc;
}

bool metrics_next(const struct metrics *m, const char *name, size_t *at, struct metrics_sample *out)
{
    size_t name_len = strlen(name);
    while (*at < m->text.len) {
        const char *line = (const char *)m->text.data + *at;
        size_t len = strcspn(line, "\n");
        *at += len + 1;
        if (strncmp(line, name, name_len) != 0) continue;
        const char *rest = line + name_len;
        const char *brace = *rest == '{' ? memrchr(line, '}', len) : NULL;
        if (brace == NULL && *rest != ' ') continue;
        out->labels = bytes_of(rest + 1, brace == NULL ? 0 : (size_t)(brace - rest - 1));
        out->value = strtod(brace == NULL ? rest : brace + 1, NULL);
        /* Callers convert values to integers. */
        if (fabs(out->value) < (double)(INT64_MAX / 2)) return true;
    }
    return false;
}

struct metrics_build metrics_build(const struct metrics *m)
{
    struct metrics_build b = {"", ""};
    struct metrics_sample s;
    size_t at = 0;
    if (!metrics_next(m, "etcd_server_build_info", &at, &s)) return b;
    int found = sscanf((const char *)s.labels.data,
                       "commit=\"%47[-+.0-9A-Za-z]\",release=\"%31[-+.~0-9A-Za-z]", b.commit,
                       b.release);
    return found == 2 ? b : (struct metrics_build){"", ""};
}

void metrics_build_text(const struct metrics_build *b, char out[METRICS_BUILD_TEXT_BYTES])
{
    (void)snprintf(out, METRICS_BUILD_TEXT_BYTES, "%s (%s)", b->release, b->commit);
    if (b->release[0] == '\0') (void)snprintf(out, METRICS_BUILD_TEXT_BYTES, "unknown");
}

double metrics_sum(const struct metrics *m, const char *name, const char *part)
{
    struct metrics_sample s;
    double sum = 0;
    for (size_t at = 0; metrics_next(m, name, &at, &s);) {
        if (memmem(s.labels.data, s.labels.len, part, strlen(part)) != NULL) sum += s.value;
    }
    return sum;
}

double metrics_at_rank(const struct metrics *m, const char *buckets, double rank)
{
    static const char BOUND[] = "le=\"";
    struct metrics_sample s;
    double lower = 0;
    double below = 0; /* observations up to `lower` */
    for (size_t at = 0; metrics_next(m, buckets, &at, &s);) {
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

void memory_use_text(const struct metrics *m, char out[MEMORY_USE_TEXT_BYTES])
{
    const double resident = metrics_sum(m, "etcd_server_memory_resident_bytes", "");
    const double in_use = metrics_sum(m, "etcd_server_memory_in_use_bytes", "");
    const double index = metrics_sum(m, "etcd_server_memory_index_bytes", "");
    const double parts[] = {resident, index, in_use - index, resident - in_use};
    char sizes[sizeof parts / sizeof *parts][TEXT_SIZE_BYTES_MAX];
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        text_size(parts[i] > 0 && parts[i] < (double)INT64_MAX ? (uint64_t)parts[i] : 0, sizes[i]);
    (void)snprintf(out, MEMORY_USE_TEXT_BYTES,
                   "uses %s: %s for the index of %.0f keys; %s for %.0f watchers, leases, "
                   "connections and requests; %s for libraries or not yet returned",
                   sizes[0], sizes[1], metrics_sum(m, "etcd_debugging_mvcc_keys_total", ""),
                   sizes[2], metrics_sum(m, "etcd_debugging_mvcc_watcher_total", ""), sizes[3]);
}
