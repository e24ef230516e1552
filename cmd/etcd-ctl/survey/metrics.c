/* Fetches /metrics by HTTP/1.0. */
#include "metrics.h"

#include "base/err.h"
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
