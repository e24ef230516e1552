/* The output of a connection: direct writes, and the queue behind them. */
#include "base/err.h"
#include "net/net_int.h"

/* Written per turn, so that one fast reader does not hold the loop. */
enum { TURN_BYTES_MAX = 1024 * 1024 };

static bool has_failed(const struct net_conn *c)
{
    return c->error != 0 || c->state == NET_ENDED;
}

size_t net__transmit(struct net_conn *c, const struct bytes *parts, size_t count)
{
    size_t done = 0;
    int rc = count == 1 ? sock_write(c->fd, parts[0], &done)
                        : sock_write_parts(c->fd, parts, count, &done);
    if (rc < 0 && rc != E_AGAIN) (void)net__fail(c, rc, NULL);
    return done;
}

static size_t sealed_bytes(const struct net_conn *c)
{
    return c->tls != NULL ? c->tls->sealed.bytes : 0;
}

/* Sends plain text, through TLS if the connection has it; returns how many bytes were taken. */
static size_t write_plain(struct net_conn *c, const struct bytes *parts, size_t count)
{
    if (c->tls == NULL) return net__transmit(c, parts, count);
    return sealed_bytes(c) > 0 ? 0 : net__tls_write(c, parts, count);
}

static void flush_queue(struct net_conn *c, struct net_queue *q,
                        size_t (*write)(struct net_conn *, const struct bytes *, size_t))
{
    struct bytes parts[SOCK_PARTS_MAX];
    size_t written = 0;
    while (q->bytes > 0 && written < TURN_BYTES_MAX && !has_failed(c)) {
        size_t done = write(c, parts, net__queue_peek(q, parts));
        if (done == 0) break;
        net__queue_drop(q, c->net->alloc, done);
        written += done;
    }
}

void net__flush(struct net_conn *c)
{
    bool open = c->state == NET_OPEN;
    if (c->tls != NULL) flush_queue(c, &c->tls->sealed, net__transmit);
    if (open) flush_queue(c, &c->queue, write_plain);
    c->blocked = (open ? net_queued(c) : sealed_bytes(c)) > 0;
}

int net_send_shared(struct net_conn *c, struct rcbuf *owner, struct bytes data)
{
    if (has_failed(c)) return E_CLOSED;
    int rc = net__queue_put(&c->queue, c->net->alloc, owner, data);
    if (rc < 0) return net__fail(c, rc, NULL);
    if (c->state == NET_OPEN && !c->blocked) net__schedule(c);
    return 0;
}

int net_send(struct net_conn *c, struct bytes data)
{
    return net_send_shared(c, NULL, data);
}

int net_write(struct net_conn *c, struct bytes data)
{
    if (has_failed(c)) return E_CLOSED;
    if (c->state != NET_OPEN || net_queued(c) > 0) return net_send(c, data);
    for (size_t done = 1; data.len > 0 && done > 0;) {
        done = write_plain(c, &data, 1);
        if (has_failed(c)) return E_CLOSED;
        data = bytes_of(data.data + done, data.len - done);
    }
    if (data.len == 0 && sealed_bytes(c) == 0) return 0;
    c->blocked = true;
    net__arm(c);
    return net_send(c, data);
}

bool net_flush(struct net_conn *c)
{
    if (c->state == NET_OPEN && !has_failed(c) && !c->blocked) net__flush(c);
    return net_queued(c) == 0 && !has_failed(c);
}

size_t net_queued(const struct net_conn *c)
{
    return c->queue.bytes + sealed_bytes(c);
}
