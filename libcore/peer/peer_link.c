/* One outgoing HTTP connection. A handler may close the link while its input is being parsed, so
 * the memory is freed only when that loop has ended. */
#include "base/assert.h"
#include "base/err.h"
#include "peer/client_int.h"

enum { BODY_KEPT_BYTES_MAX = 64 * 1024 /* a larger buffer is freed after its response */ };

struct peer_link {
    const struct alloc *alloc;
    const struct log *log;
    const struct peer_link_handler *handler;
    void *arg;
    struct net_address address;
    struct net_conn *net;
    struct loop_timer *timer;
    struct http1_reader *reader;
    struct buf body;
    uint64_t deadline_ms; /* the last argument of peer__link_deadline() */
    bool opened;
    bool awaiting; /* a request was sent and its response is not complete */
    bool responded;
    bool accepted; /* a response has shown that the peer accepts this connection */
    bool misrouted;
    bool streaming;
    bool reusable;
    bool parsing;
    bool closed;
};

static void link_free(struct peer_link *l)
{
    http1_reader_free(l->reader);
    buf_deinit(&l->body);
    alloc_free(l->alloc, l, sizeof *l);
}

void peer__link_close(struct peer_link *l)
{
    if (l == NULL) return;
    ASSERT(!l->closed);
    l->closed = true;
    net_close(l->net);
    if (l->timer != NULL) loop_timer_close(l->timer);
    if (!l->parsing) link_free(l);
}

static void fail(struct peer_link *l, int rc, const char *why)
{
    l->reusable = false;
    if (!l->accepted) l->misrouted = net_blame_route(l->net);
    l->handler->done(l->arg, &(struct peer_response){.rc = rc, .error = why});
}

static void complete(struct peer_link *l, bool reusable)
{
    const struct http1_response_head *h = http1_reader_head(l->reader);
    l->awaiting = false;
    if (!l->accepted) l->misrouted = net_blame_route(l->net);
    l->reusable = reusable && h->keep_alive && net_queued(l->net) == 0;
    l->handler->done(l->arg, &(struct peer_response){.error = "",
                                                     .status = h->status,
                                                     .fields = h->fields,
                                                     .field_count = h->field_count,
                                                     .body = buf_bytes(&l->body)});
}

static void got_head(struct peer_link *l)
{
    if (l->body.cap > BODY_KEPT_BYTES_MAX) {
        buf_deinit(&l->body);
        buf_init(&l->body, l->alloc, PEER_RESPONSE_BODY_BYTES_MAX);
    }
    buf_reset(&l->body);
    /* A member of ours explains with 400 that the address does not fit the certificate. */
    if (http1_reader_head(l->reader)->status != 400) l->accepted = true;
    l->streaming = l->handler->streaming != NULL && http1_reader_head(l->reader)->status == 200;
    if (l->streaming) l->handler->streaming(l->arg);
}

/* Handles the next event of the input. */
static int parse(struct peer_link *l, struct bytes *input)
{
    if (!l->awaiting) return E_PROTO;
    l->responded = true;
    struct bytes piece;
    int event = http1_reader_next(l->reader, input, &piece);
    if (event == HTTP1_READ_HEAD) got_head(l);
    if (event == HTTP1_READ_END) complete(l, input->len == 0);
    if (event != HTTP1_READ_PIECE) return event < 0 ? event : 0;
    if (!l->streaming) return buf_put_bytes(&l->body, piece);
    l->handler->piece(l->arg, piece);
    return 0;
}

static void on_received(void *arg, struct bytes data)
{
    struct peer_link *l = arg;
    int rc = 0;
    l->parsing = true;
    while (data.len > 0 && rc == 0 && !l->closed) {
        rc = parse(l, &data);
    }
    if (rc < 0) fail(l, rc, rc == E_PROTO ? "malformed HTTP response" : err_text(rc));
    if (!l->closed && l->handler->read_done != NULL) l->handler->read_done(l->arg);
    l->parsing = false;
    if (l->closed) link_free(l);
}

static void on_opened(void *arg)
{
    struct peer_link *l = arg;
    l->opened = true;
    peer__link_deadline(l, l->deadline_ms);
    if (l->handler->opened != NULL) l->handler->opened(l->arg);
}

static void on_drained(void *arg)
{
    struct peer_link *l = arg;
    if (l->handler->drained != NULL) l->handler->drained(l->arg);
}

static void on_closed(void *arg, int rc, const char *why)
{
    struct peer_link *l = arg;
    if (rc == E_EOF && l->awaiting && http1_reader_eof(l->reader)) {
        complete(l, false);
    } else {
        fail(l, rc, why);
    }
}

static void on_proxy_failed(void *arg, const char *proxy, const char *why)
{
    net_log_proxy_failure(((const struct peer_link *)arg)->log, proxy, why);
}

static void on_timer(void *arg)
{
    struct peer_link *l = arg;
    if (l->opened || !net_is_connected(l->net)) fail(l, E_DEADLINE_EXCEEDED, "i/o timeout");
}

int peer__link_open(const struct peer_dialer *d, const char *url,
                    const struct peer_link_handler *handler, void *arg, struct peer_link **out,
                    struct errmsg *em)
{
    static const struct net_handler EVENTS = {.opened = on_opened,
                                              .received = on_received,
                                              .drained = on_drained,
                                              .closed = on_closed,
                                              .proxy_failed = on_proxy_failed};
    errmsg_set(em, "%s", err_text(E_NOMEM));
    struct peer_link *l = alloc_new(d->alloc, sizeof *l);
    if (l == NULL) return E_NOMEM;
    *l = (struct peer_link){.alloc = d->alloc, .log = d->log, .handler = handler, .arg = arg};
    buf_init(&l->body, d->alloc, PEER_RESPONSE_BODY_BYTES_MAX);
    l->reader = http1_reader_new(d->alloc);
    const struct net_dial_opts opts = {
        .address = &l->address, .tls = d->tls, .timeout_ms = d->timeout_ms};
    int rc = l->reader == NULL ? E_NOMEM : net_address_parse(&l->address, url, em);
    l->address.proxy = NET_PROXY_HTTP;
    if (rc == 0) rc = loop_timer_open(d->loop, on_timer, l, &l->timer);
    if (rc == 0) rc = net_dial(d->net, &opts, &EVENTS, l, &l->net);
    if (rc == 0) {
        *out = l;
    } else {
        peer__link_close(l);
    }
    return rc;
}

int peer__link_request(struct peer_link *l, struct http1_request_head head)
{
    ASSERT(!l->awaiting);
    head.host = l->address.unix_socket ? "localhost" : l->address.place;
    struct buf text;
    buf_init(&text, l->alloc, HTTP1_RESPONSE_HEAD_BYTES_MAX);
    int rc = http1_put_request_head(&text, &head);
    if (rc == 0) (void)net_send(l->net, buf_bytes(&text));
    buf_deinit(&text);
    l->awaiting = rc == 0;
    l->responded = false;
    return rc;
}

struct net_conn *peer__link_net(const struct peer_link *l)
{
    return l->net;
}

void peer__link_deadline(struct peer_link *l, uint64_t ms)
{
    l->deadline_ms = ms;
    if (ms == 0) {
        loop_timer_stop(l->timer);
    } else {
        loop_timer_start_awake(l->timer, ms);
    }
}

bool peer__link_responded(const struct peer_link *l)
{
    return l->responded;
}

bool peer__link_misrouted(const struct peer_link *l)
{
    return l->misrouted;
}

bool peer__link_reusable(const struct peer_link *l)
{
    return l->reusable;
}
