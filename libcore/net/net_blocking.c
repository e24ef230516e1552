/* Blocking dials and GETs (net/blocking.h). With HTTP/1.0 a response has no chunks and ends with
 * its connection, so it needs no parser. */
#include "base/err.h"
#include "net/blocking.h"
#include "net/source.h"

int net_blocking_open(struct net_blocking *b, const struct alloc *alloc,
                      const struct sock_addr *source, struct errmsg *em)
{
    *b = (struct net_blocking){NULL, NULL};
    int rc = loop_new(alloc, &b->loop, em);
    if (rc == 0) rc = net_new(b->loop, alloc, &b->net);
    if (rc == 0) net_set_source(b->net, source);
    return rc;
}

void net_blocking_close(struct net_blocking *b)
{
    net_free(b->net);
    loop_free(b->loop);
}

struct net__round {
    struct net_blocking own;
    size_t pending;
};

static void finish(struct net_visit *v, int rc, const char *why)
{
    v->rc = rc;
    errmsg_set(&v->why, "%s", why);
    net_close(v->conn);
    v->conn = NULL;
    if (--v->round->pending == 0 || rc == 0) loop_stop(v->round->own.loop);
}

static void on_opened(void *arg)
{
    struct net_visit *v = arg;
    const struct net_address *a = v->dial.address;
    v->opened = true;
    if (v->path == NULL) {
        finish(v, 0, "");
        return;
    }
    const char *host = a->unix_socket ? "localhost" : a->place;
    const char *const parts[] = {"GET ", v->path, " HTTP/1.0\r\nHost: ", host, "\r\n\r\n"};
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        (void)net_send(v->conn, bytes_str(parts[i])); /* on an error, closed() follows */
}

static void on_received(void *arg, struct bytes data)
{
    struct net_visit *v = arg;
    int rc = v->response == NULL ? 0 : buf_put_bytes(v->response, data);
    if (rc < 0 || v->response == NULL) finish(v, rc, err_text(rc));
}

static void on_closed(void *arg, int rc, const char *why)
{
    struct net_visit *v = arg;
    finish(v, rc == E_EOF && v->response != NULL ? 0 : rc, why);
}

static void on_timeout(void *loop)
{
    loop_stop(loop);
}

int net_visit_all(const struct net_visit_opts *o, struct net_visit *visits, size_t count,
                  struct errmsg *em)
{
    static const struct net_handler HANDLER = {
        .opened = on_opened, .received = on_received, .closed = on_closed};
    struct net__round r = {.pending = count};
    struct loop_timer *timer = NULL;
    int rc = net_blocking_open(&r.own, o->alloc, o->source, em);
    if (rc == 0) rc = loop_timer_open(r.own.loop, on_timeout, r.own.loop, &timer);
    for (struct net_visit *v = visits; v < visits + count; v++) {
        *v = (struct net_visit){v->dial, v->path, v->response, .rc = E_AGAIN, .round = &r};
        if (rc == 0) rc = net_dial(r.own.net, &v->dial, &HANDLER, v, &v->conn);
    }
    if (rc == 0 && count > 0) {
        if (o->timeout_ms != NET_VISIT_NO_TIMEOUT) loop_timer_start(timer, o->timeout_ms, 0);
        loop_run(r.own.loop);
    }
    for (struct net_visit *v = visits; v < visits + count; v++) {
        v->connected = v->conn != NULL && net_is_connected(v->conn);
        net_close(v->conn);
        v->conn = NULL;
        v->round = NULL;
    }
    loop_timer_close(timer);
    net_blocking_close(&r.own);
    return rc;
}

int net_visit(const struct alloc *alloc, struct net_visit *v, uint64_t timeout_ms)
{
    const struct net_visit_opts o = {.alloc = alloc, .timeout_ms = timeout_ms};
    int rc = net_visit_all(&o, v, 1, NULL);
    if (rc == 0 && v->rc != E_AGAIN) return v->rc;
    v->rc = rc < 0 ? rc : E_DEADLINE_EXCEEDED;
    errmsg_set(&v->why, "%s", err_text(v->rc));
    return v->rc;
}
