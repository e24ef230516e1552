/* gzip for a response that comes from a source.
 *
 * A message begins with its length, so all of it is compressed into memory before its first byte
 * leaves. That starts when the call has its turn, and takes one step in each pull, so that other
 * calls continue. When the thread's budget runs out, the rest of the message follows in stored
 * blocks (RFC 1951, 3.2.4), whose length is known beforehand. Without any budget it is sent as it
 * is, which gRPC allows for any message.
 *
 * One event reaches many streams at once, whose deflaters alone would fill the budget. So the
 * message of a stream waits until few are running, for as long as those make progress. */
#include "grpc/grpc_conn_int.h"

#include <zlib.h>

#include "base/assert.h"
#include "base/endian.h"

enum {
    STEP_BYTES = 32 * 1024, /* under a millisecond */
    STORED_HEAD_BYTES = 5,
    STORED_BYTES_MAX = UINT16_MAX,
    TRAILER_BYTES = 8,
    START_SHARE = 4,        /* a stream's message begins while this part of the budget has room */
    IDLE_LOOKS_MAX = 64,    /* at a budget that nobody works on: more than the pulls of one turn */
    WAITED_STEPS_MAX = 2048 /* of other messages: about two seconds */
};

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
    /* What is sent next: the message's prefix, the head of a stored block, or gzip's trailer. */
    uint8_t mark[TRAILER_BYTES];
    struct bytes unsent;
    bool stores;
    size_t block_left;
    uint32_t crc;
    /* While a stream's message waits to begin. */
    unsigned idle_looks;
    uint64_t seen_steps, last_step; /* of the pool */
};

/* Returns true if the budget covers a deflater beside the output so far. */
static bool reserve(struct grpc__zipper *z)
{
    const size_t more = GRPC_DEFLATER_BYTES + z->zipped.bytes - z->reserved;
    if (!grpc__pool_reserve(z->pool, more, z->call->conn->opts.gzip_bytes_max)) return false;
    z->reserved += more;
    return true;
}

static bool waits(struct grpc__zipper *z)
{
    if (z->call->kind != GRPC_BIDI) return false;
    const size_t most = z->call->conn->opts.gzip_bytes_max / START_SHARE;
    if (grpc__pool_reserve(z->pool, GRPC_DEFLATER_BYTES, most)) {
        z->reserved = GRPC_DEFLATER_BYTES;
        return false;
    }
    const uint64_t steps = grpc__pool_zip_steps(z->pool, 0);
    if (z->last_step == 0) z->last_step = steps + WAITED_STEPS_MAX;
    z->idle_looks = steps == z->seen_steps ? z->idle_looks + 1 : 0;
    z->seen_steps = steps;
    return z->idle_looks < IDLE_LOOKS_MAX && steps < z->last_step;
}

static void begin(struct grpc__zipper *z)
{
    if (waits(z)) return;
    grpc__prefix_make(z->mark, 0, (size_t)z->left);
    z->unsent = bytes_of(z->mark, GRPC_PREFIX_BYTES);
    z->stage = STAGE_SENDING;
    if (!reserve(z)) return;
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

static uint64_t stored_bytes(uint64_t plain)
{
    const uint64_t blocks = (plain + STORED_BYTES_MAX - 1) / STORED_BYTES_MAX;
    return plain == 0 ? 0 : plain + blocks * STORED_HEAD_BYTES + TRAILER_BYTES;
}

static int pull_mark(struct grpc__zipper *z, uint8_t *out)
{
    *out = *z->unsent.data++;
    z->unsent.len--;
    return 1;
}

/* Begins the next stored block, or after the last one the trailer. */
static void next_mark(struct grpc__zipper *z)
{
    z->block_left = z->left < STORED_BYTES_MAX ? (size_t)z->left : STORED_BYTES_MAX;
    z->unsent = bytes_of(z->mark, z->left == 0 ? TRAILER_BYTES : STORED_HEAD_BYTES);
    if (z->left == 0) {
        endian_store_le64(z->mark, (uint64_t)z->plain.len << 32 | z->crc);
    } else {
        z->mark[0] = z->block_left == z->left;
        endian_store_le32(z->mark + 1, (uint32_t)(~z->block_left << 16 | z->block_left));
    }
}

static int pull_stored(struct grpc__zipper *z, uint8_t *out, size_t cap)
{
    if (z->block_left == 0) {
        next_mark(z);
        return pull_mark(z, out);
    }
    if (cap > z->block_left) cap = z->block_left;
    int n = z->plain.pull(z->plain.arg, out, cap);
    if (n < 0) return n;
    if ((size_t)n > cap) return E_IO;
    z->crc = (uint32_t)crc32(z->crc, out, (uInt)n);
    z->block_left -= (size_t)n;
    z->left -= (size_t)n;
    return n;
}

static int pull(void *arg, uint8_t *out, size_t cap)
{
    struct grpc__zipper *z = arg;
    struct grpc_call *call = z->call;
    if (z->stage == STAGE_NEW) begin(z);
    if (z->failure < 0) return z->failure;
    if (z->stage != STAGE_SENDING) {
        call->zipper = z;
        if (list_empty(&call->zip_link)) list_push_back(&call->conn->zipping, &call->zip_link);
        return E_AGAIN;
    }
    if (z->unsent.len > 0) return pull_mark(z, out);
    stop(z, z->zipped.bytes); /* what was sent returns to the budget */
    if (z->zipped.bytes > 0) return grpc__queue_read(&z->zipped, z->pool, out, cap);
    return z->stores ? pull_stored(z, out, cap) : z->plain.pull(z->plain.arg, out, cap);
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

/* A message that was at hand, as a source. */
struct held {
    struct grpc__queue queue;
    struct grpc_pool *pool;
};

static int pull_held(void *arg, uint8_t *out, size_t cap)
{
    struct held *h = arg;
    return grpc__queue_read(&h->queue, h->pool, out, cap);
}

static void release_held(void *arg)
{
    struct held *h = arg;
    grpc__queue_deinit(&h->queue, h->pool);
    grpc_pool_put(h->pool, h, sizeof *h);
}

int grpc__zip_put_parts(struct grpc_call *call, const struct grpc_part *parts, size_t count,
                        size_t len)
{
    struct grpc_pool *pool = call->conn->opts.pool;
    struct held *h = grpc_pool_get(pool, sizeof *h);
    uint8_t prefix[GRPC_PREFIX_BYTES];
    if (h == NULL) return E_NOMEM;
    *h = (struct held){.pool = pool};
    int rc = grpc__queue_put_message(&h->queue, pool, 0, parts, count, len);
    if (rc == 0) {
        (void)pull_held(h, prefix, sizeof prefix); /* the zipper makes its own */
        rc = grpc__zip_put_source(call, &(struct grpc_source){len, pull_held, release_held, h});
    }
    if (rc < 0) release_held(h);
    return rc;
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
    if (z->stage == STAGE_NEW) {
        begin(z);
        grpc__call_moved(call); /* it waits for its turn, not for its client */
        if (z->stage == STAGE_SENDING) {
            grpc_call_resume(call);
        } else {
            list_push_back(&c->zipping, link);
        }
        return;
    }
    int rc = compress_more(z);
    if (rc == E_AGAIN) return; /* grpc_call_resume() leads to the next pull() */
    (void)grpc__pool_zip_steps(z->pool, 1);
    grpc__call_moved(call);
    if (rc == 0 && z->left > 0 && reserve(z)) {
        list_push_back(&c->zipping, link);
        return;
    }
    z->stores = rc == 0 && z->left > 0;
    z->failure = z->stores ? grpc__deflater_break(z->deflater, z->pool, &z->zipped, &z->crc) : rc;
    const size_t len = z->zipped.bytes + (size_t)stored_bytes(z->left);
    grpc__prefix_make(z->mark, 1, len);
    *z->framed_len = GRPC_PREFIX_BYTES + len;
    stop(z, z->zipped.bytes);
    grpc_call_resume(call);
}
