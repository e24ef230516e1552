/* Passes a large response on while it arrives, so that it is never in memory as a whole. In a
 * stream, the next response waits until this one has left.
 *
 * The client's connection owns the pipe, because it may still be sending after the call ended. */
#include "proxy/proxy_int.h"

struct pipe {
    const struct alloc *alloc;
    struct call *call; /* NULL: it has ended */
    struct buf bytes;
    size_t sent; /* of `bytes` */
    bool blocks; /* it has all of its response, and keeps the rest of the stream on hold */
};

static int pull(void *arg, uint8_t *out, size_t cap)
{
    struct pipe *pipe = arg;
    size_t left = pipe->bytes.len - pipe->sent;
    if (left == 0) return pipe->call != NULL ? E_AGAIN : E_IO;
    size_t n = left < cap ? left : cap;
    memcpy(out, pipe->bytes.data + pipe->sent, n);
    pipe->sent += n;
    if (pipe->call != NULL && !pipe->blocks && left - n < PROXY_CALL_QUEUE_BYTES / 2)
        proxy__forward_hold(pipe->call->forward, false);
    return (int)n;
}

static void release(void *arg)
{
    struct pipe *pipe = arg;
    if (pipe->call != NULL) pipe->call->pipe = NULL;
    if (pipe->call != NULL && pipe->blocks) proxy__forward_hold(pipe->call->forward, false);
    buf_deinit(&pipe->bytes);
    alloc_free(pipe->alloc, pipe, sizeof *pipe);
}

static int pipe_open(struct call *c, uint64_t len)
{
    struct pipe *pipe = alloc_new(c->p->alloc, sizeof *pipe);
    if (pipe == NULL) return E_NOMEM;
    *pipe = (struct pipe){.alloc = c->p->alloc, .call = c};
    buf_init(&pipe->bytes, pipe->alloc, UINT32_MAX); /* holding the server bounds it */
    c->pipe = pipe;
    c->method->sent++;
    int rc = grpc_call_send_source(c->grpc, &(struct grpc_source){len, pull, release, pipe});
    if (rc < 0) release(pipe);
    return rc;
}

static int pipe_put(struct pipe *pipe, struct bytes piece)
{
    if (pipe->sent >= pipe->bytes.len / 2) {
        if (pipe->sent > 0) buf_consume(&pipe->bytes, pipe->sent);
        pipe->sent = 0;
    }
    return buf_put_bytes(&pipe->bytes, piece);
}

void proxy__pipe_piece(void *call, uint64_t len, uint64_t at, struct bytes piece)
{
    struct call *c = call;
    int rc = at == 0 && c->pipe == NULL ? pipe_open(c, len) : 0;
    if (rc == 0) rc = c->pipe != NULL ? pipe_put(c->pipe, piece) : E_CLOSED;
    if (rc < 0) {
        proxy__fail(c, rc);
        return;
    }
    c->pipe->blocks = at + piece.len == len && c->method->kind != GRPC_UNARY;
    if (c->pipe->blocks || c->pipe->bytes.len - c->pipe->sent > PROXY_CALL_QUEUE_BYTES)
        proxy__forward_hold(c->forward, true);
    grpc_call_resume(c->grpc);
    proxy__flush_call(c->grpc);
}

void proxy__pipe_detach(struct call *c)
{
    if (c->pipe != NULL) c->pipe->call = NULL;
    c->pipe = NULL;
}
