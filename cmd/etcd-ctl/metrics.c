/* Fetches /metrics by HTTP/1.0, and finds samples in it. */
#include "metrics.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "net/net.h"
#include "os/heap.h"
#include "tls/tls.h"

enum { RESPONSE_BYTES_MAX = 16 * 1024 * 1024, NS_PER_MS = 1000 * 1000 };

struct fetch {
    struct loop *loop;
    struct buf *response;
    int rc;
};

static void finish(struct fetch *f, int rc)
{
    if (f->rc == E_AGAIN) f->rc = rc;
    loop_stop(f->loop);
}

static void on_received(void *arg, struct bytes data)
{
    struct fetch *f = arg;
    int rc = buf_put_bytes(f->response, data);
    if (rc < 0) finish(f, rc);
}

static void on_closed(void *arg, int rc, const char *why)
{
    finish(arg, rc == E_EOF ? 0 : rc);
}

static void on_timeout(void *arg)
{
    finish(arg, E_DEADLINE_EXCEEDED);
}

/* Appends the whole response to GET /metrics, and a NUL. */
static int fetch(const struct net_dial_opts *opts, uint64_t timeout_ns, struct buf *out)
{
    static const struct net_handler handler = {.received = on_received, .closed = on_closed};
    struct fetch f = {.response = out, .rc = E_AGAIN};
    struct net *net = NULL;
    struct net_conn *conn = NULL;
    struct loop_timer *timer = NULL;
    char request[NET_PLACE_BYTES_MAX + 64];
    (void)snprintf(request, sizeof request, "GET /metrics HTTP/1.0\r\nHost: %s\r\n\r\n",
                   opts->address->unix_socket ? "localhost" : opts->address->place);
    int rc = loop_new(&os_heap, &f.loop, NULL);
    if (rc == 0) rc = net_new(f.loop, &os_heap, &net);
    if (rc == 0) rc = loop_timer_open(f.loop, on_timeout, &f, &timer);
    if (rc == 0) rc = net_dial(net, opts, &handler, &f, &conn);
    if (rc == 0) {
        (void)net_send(conn, bytes_str(request));
        loop_timer_start(timer, timeout_ns / NS_PER_MS, 0);
        loop_run(f.loop);
        rc = f.rc < 0 ? f.rc : buf_put_u8(out, 0);
    }
    net_close(conn);
    loop_timer_close(timer);
    net_free(net);
    loop_free(f.loop);
    return rc;
}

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
    struct net_dial_opts dial;
    struct tls_opts tls;
    int rc = 0;
    client_first_endpoint(c, &dial);
    (void)ctl_tls_settings(&ctl->globals, &tls);
    if (dial.address->tls && m->tls == NULL) rc = tls_context_new(&tls, &m->tls, NULL);
    dial.tls = m->tls;
    buf_reset(&m->text);
    if (rc == 0) rc = fetch(&dial, timeout_ns, &m->text);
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
