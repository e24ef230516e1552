/* gzip for a response that comes from a source.
 *
 * A message begins with its length, so all of it is compressed into memory before its first byte
 * leaves. That starts when the call has its turn, and takes one step in each pull, so that other
 * calls continue. A message that might exceed the thread's budget is sent as it is, which gRPC
 * allows for any message. */
#include "grpc/grpc_conn_int.h"

#include "base/assert.h"

enum { STEP_BYTES = 32 * 1024 }; /* under a millisecond */

enum stage { STAGE_NEW, STAGE_ZIPPING, STAGE_SENDING };

struct grpc__zipper {
    struct grpc_call *call;
    struct grpc_pool *pool;
    struct grpc_source plain;
    enum stage stage;
    int failure;
    uint64_t left; /* of `plain` */
    struct grpc__deflater *deflater;
    struct grpc__queue zipped;
    size_t reserved;    /* of the budget */
    size_t *framed_len; /* in the call's queue */
    uint8_t prefix[GRPC_PREFIX_BYTES];
    size_t prefix_sent;
};

static void begin(struct grpc__zipper *z)
{
    size_t worst = (size_t)z->left + GRPC_DEFLATER_BYTES;
    grpc__prefix_make(z->prefix, 0, (size_t)z->left);
    z->stage = STAGE_SENDING;
    if (!grpc__pool_reserve(z->pool, worst, z->call->conn->opts.gzip_bytes_max)) return;
    z->reserved = worst;
    z->deflater = grpc__deflater_new(z->pool);
    if (z->deflater != NULL) z->stage = STAGE_ZIPPING;
}

/* Ends the compression, and keeps `bytes` of the budget. */
static void stop(struct grpc__zipper *z, size_t bytes)
{
    grpc__deflater_free(z->deflater, z->pool);
    z->deflater = NULL;
    z->stage = STAGE_SENDING;
    if (bytes >= z->reserved) return;
    grpc__pool_unreserve(z->pool, z->reserved - bytes);
    z->reserved = bytes;
}

static int pull(void *arg, uint8_t *out, size_t cap)
{
    struct grpc__zipper *z = arg;
    struct grpc_call *call = z->call;
    if (z->stage == STAGE_NEW) begin(z);
    if (z->failure < 0) return z->failure;
    if (z->stage == STAGE_ZIPPING) {
        call->zipper = z;
        if (list_empty(&call->zip_link)) list_push_back(&call->conn->zipping, &call->zip_link);
        return E_AGAIN;
    }
    if (z->prefix_sent < sizeof z->prefix) {
        *out = z->prefix[z->prefix_sent++];
        return 1;
    }
    if (z->left > 0) return z->plain.pull(z->plain.arg, out, cap);
    return grpc__queue_read(&z->zipped, z->pool, out, cap);
}

static void release(void *arg)
{
    struct grpc__zipper *z = arg;
    list_remove(&z->call->zip_link);
    stop(z, 0);
    grpc__queue_deinit(&z->zipped, z->pool);
    if (z->plain.release != NULL) z->plain.release(z->plain.arg);
    grpc_pool_put(z->pool, z, sizeof *z);
}

int grpc__zip_put_source(struct grpc_call *call, const struct grpc_source *source)
{
    ASSERT(source->len > 0);
    struct grpc_pool *pool = call->conn->opts.pool;
    struct grpc__zipper *z = grpc_pool_get(pool, sizeof *z);
    if (z == NULL) return E_NOMEM;
    *z = (struct grpc__zipper){.call = call, .pool = pool, .plain = *source, .left = source->len};
    const struct grpc_source framed = {GRPC_PREFIX_BYTES + source->len, pull, release, z};
    z->framed_len = grpc__queue_put_framed(&call->out, pool, &framed);
    if (z->framed_len != NULL) return 0;
    grpc_pool_put(pool, z, sizeof *z);
    return E_NOMEM;
}

static int compress_more(struct grpc__zipper *z)
{
    uint8_t piece[STEP_BYTES];
    size_t cap = z->left < sizeof piece ? (size_t)z->left : sizeof piece;
    int n = z->plain.pull(z->plain.arg, piece, cap);
    if (n < 0) return n;
    if (n == 0 || (size_t)n > cap) return E_IO;
    z->left -= (size_t)n;
    return grpc__deflater_put(z->deflater, z->pool, bytes_of(piece, (size_t)n), z->left == 0,
                              &z->zipped);
}

void grpc__zip_step(struct grpc_conn *c)
{
    struct list *link = list_pop_front(&c->zipping);
    if (link == NULL) return;
    struct grpc_call *call = LIST_OBJECT(link, struct grpc_call, zip_link);
    struct grpc__zipper *z = call->zipper;
    int rc = compress_more(z);
    if (rc == E_AGAIN) return; /* grpc_call_resume() leads to the next pull() */
    grpc__call_moved(call);
    if (rc == 0 && z->left > 0) {
        list_push_back(&c->zipping, link);
        return;
    }
    z->failure = rc;
    grpc__prefix_make(z->prefix, 1, z->zipped.bytes);
    *z->framed_len = GRPC_PREFIX_BYTES + z->zipped.bytes;
    stop(z, z->zipped.bytes);
    grpc_call_resume(call);
}
