/* The output of a connection: direct writes, and the queue behind them. */
#include "base/err.h"
#include "net/net_int.h"

/* Written per turn, so that one fast reader does not hold the loop. */
enum { TURN_BYTES_MAX = 1024 * 1024 };

static bool has_failed(const struct net_conn *c)
{
    return c->error != 0 || c->state == NET_ENDED;
}

/* Hands parts to the socket and returns how many bytes it took. */
static size_t transmit(struct net_conn *c, const struct bytes *parts, size_t count)
{
    size_t done = 0;
    int rc = count == 1 ? sock_write(c->fd, parts[0], &done)
                        : sock_write_parts(c->fd, parts, count, &done);
    if (rc < 0 && rc != E_AGAIN) (void)net__fail(c, rc, NULL);
    return done;
}

void net__flush(struct net_conn *c)
{
    struct bytes parts[SOCK_PARTS_MAX];
    size_t written = 0;
    while (c->queue.bytes > 0 && written < TURN_BYTES_MAX && !has_failed(c)) {
        size_t done = transmit(c, parts, net__queue_peek(&c->queue, parts));
        if (done == 0) break;
        net__queue_drop(&c->queue, c->net->alloc, done);
        written += done;
    }
    c->blocked = net_queued(c) > 0;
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
    if (data.len == 0) return 0;
    size_t done = transmit(c, &data, 1);
    if (has_failed(c)) return E_CLOSED;
    if (done == data.len) return 0;
    c->blocked = true;
    net__arm(c);
    return net_send(c, bytes_of(data.data + done, data.len - done));
}

size_t net_queued(const struct net_conn *c)
{
    return c->queue.bytes;
}
