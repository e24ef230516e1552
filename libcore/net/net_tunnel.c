/* A connection through an HTTP proxy, by CONNECT (RFC 9110, section 9.3.6).
 *
 * The response is read byte by byte, so that what the target sends after it stays in the socket. */
#include "base/err.h"
#include "base/text.h"
#include "net/route_int.h"

enum { MESSAGE_BYTES_MAX = 16 * 1024, STATUS_AT = sizeof "HTTP/1.1 " - 1 };

/* Gives the socket, or -1. */
static int release(struct net_tunnel *t)
{
    int fd = t->watch != NULL ? t->fd : -1;
    net__connector_close(&t->connector);
    loop_watch_close(t->watch);
    loop_timer_close(t->timer);
    buf_deinit(&t->request);
    t->watch = NULL;
    t->timer = NULL;
    return fd;
}

void net__tunnel_close(struct net_tunnel *t)
{
    sock_close(release(t));
}

static void fail(struct net_tunnel *t, int rc, const char *why)
{
    net__tunnel_close(t);
    t->done(t->arg, rc, why);
}

static void conclude(struct net_tunnel *t)
{
    struct errmsg em;
    bool is_http = strncmp(t->status, "HTTP/1.", strlen("HTTP/1.")) == 0;
    if (is_http && t->status[STATUS_AT] == '2') {
        t->done(t->arg, release(t), "");
        return;
    }
    size_t len = 0;
    while (t->status[len] >= ' ' && t->status[len] <= '~')
        len++;
    errmsg_set(&em, "the response to CONNECT is \"%.*s\"", (int)len, t->status);
    fail(t, E_IO, em.text);
}

/* Returns 0 after the empty line that ends the response. */
static int read_response(struct net_tunnel *t)
{
    for (;;) {
        char byte = 0;
        size_t got = 0;
        if (t->received_bytes == MESSAGE_BYTES_MAX) return E_TOOBIG;
        int rc = sock_read(t->fd, &byte, 1, &got);
        if (rc < 0) return rc;
        if (t->received_bytes + 1 < sizeof t->status) t->status[t->received_bytes] = byte;
        t->received_bytes++;
        if (byte == '\n' && t->line_bytes == 0) return 0;
        if (byte != '\r') t->line_bytes = byte == '\n' ? 0 : t->line_bytes + 1;
    }
}

static int write_request(struct net_tunnel *t)
{
    size_t done = 0;
    int rc = sock_write(
        t->fd, bytes_of(t->request.data + t->sent_bytes, t->request.len - t->sent_bytes), &done);
    t->sent_bytes += done;
    return rc < 0 ? rc : E_AGAIN;
}

static void on_event(void *arg, unsigned events)
{
    struct net_tunnel *t = arg;
    struct errmsg em;
    int rc = t->sent_bytes < t->request.len ? write_request(t) : read_response(t);
    if (rc == E_AGAIN) {
        loop_watch_set(t->watch, t->sent_bytes < t->request.len ? LOOP_WRITABLE : LOOP_READABLE);
    } else if (rc == 0) {
        conclude(t);
    } else {
        errmsg_set(&em, "no complete response to CONNECT: %s", err_text(rc));
        fail(t, E_IO, em.text);
    }
}

static void on_timeout(void *arg)
{
    fail(arg, E_DEADLINE_EXCEEDED, "no response to CONNECT");
}

static void on_connected(void *arg, int result, const char *why)
{
    struct net_tunnel *t = arg;
    if (result < 0) {
        fail(t, result, why);
        return;
    }
    t->fd = result;
    int rc = loop_watch_open(t->net->loop, t->fd, on_event, t, &t->watch);
    if (rc < 0) {
        sock_close(t->fd);
        fail(t, rc, err_text(rc));
        return;
    }
    loop_watch_set(t->watch, LOOP_WRITABLE);
    loop_timer_start_awake(t->timer, t->timeout_ms);
}

static int make_request(struct net_tunnel *t, const char *place)
{
    struct buf *out = &t->request;
    for (const char *c = place; *c != '\0'; c++) {
        if ((unsigned char)*c <= ' ') return E_INVAL; /* it would end the line or the word */
    }
    buf_init(out, t->net->alloc, MESSAGE_BYTES_MAX);
    int rc = buf_printf(out, "CONNECT %s HTTP/1.1\r\nHost: %s\r\n", place, place);
    if (rc == 0 && t->proxy.login_len > 0) {
        rc = buf_put_str(out, "Proxy-Authorization: Basic ");
        if (rc == 0) rc = text_put_base64(out, bytes_of(t->proxy.login, t->proxy.login_len));
        if (rc == 0) rc = buf_put_str(out, "\r\n");
    }
    return rc < 0 ? rc : buf_put_str(out, "\r\n");
}

int net__tunnel_start(struct net_tunnel *t, const char *url, const struct net_address *target,
                      struct errmsg *em)
{
    int rc = net__proxy_parse(url, target->proxy, &t->proxy, em);
    if (rc < 0) return rc;
    rc = make_request(t, target->place);
    if (rc == 0) rc = loop_timer_open(t->net->loop, on_timeout, t, &t->timer);
    if (rc < 0) {
        errmsg_set(em, "cannot make the CONNECT request: %s", err_text(rc));
        return rc;
    }
    t->connector = (struct net_connector){
        .net = t->net, .timeout_ms = t->timeout_ms, .done = on_connected, .arg = t};
    rc = net__connector_start(&t->connector, &t->proxy.address);
    if (rc < 0) *em = t->connector.found.em;
    return rc;
}
