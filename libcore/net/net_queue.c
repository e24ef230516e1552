/* The output queue of a connection. Small writes are packed into one block; large shared buffers
 * are referenced, so that an entry is not copied once per follower. */
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "net/net_int.h"

enum {
    BLOCK_BYTES_MIN = 4000, /* with its header, a block fits in a page */
    SHARED_BYTES_MIN = 512  /* below this a copy is cheaper than a piece of its own */
};

struct piece {
    struct list link;
    struct rcbuf *owner; /* NULL: the bytes are in `block` */
    struct bytes unsent;
    size_t block_bytes, block_used;
    uint8_t block[];
};

static struct piece *piece_of(const struct list *link)
{
    return LIST_OBJECT(link, struct piece, link);
}

void net__queue_init(struct net_queue *q)
{
    list_init(&q->pieces);
    q->bytes = 0;
}

static struct piece *piece_append(struct net_queue *q, const struct alloc *alloc,
                                  size_t block_bytes)
{
    struct piece *p = alloc_new(alloc, sizeof *p + block_bytes);
    if (p == NULL) return NULL;
    *p = (struct piece){.unsent = {p->block, 0}, .block_bytes = block_bytes};
    list_push_back(&q->pieces, &p->link);
    return p;
}

static int put_copy(struct net_queue *q, const struct alloc *alloc, struct bytes data)
{
    struct piece *p = list_empty(&q->pieces) ? NULL : piece_of(q->pieces.prev);
    if (p == NULL || p->block_bytes - p->block_used < data.len) {
        p = piece_append(q, alloc, data.len > BLOCK_BYTES_MIN ? data.len : BLOCK_BYTES_MIN);
        if (p == NULL) return E_NOMEM;
    }
    memcpy(p->block + p->block_used, data.data, data.len);
    p->block_used += data.len;
    p->unsent.len += data.len;
    return 0;
}

static int put_shared(struct net_queue *q, const struct alloc *alloc, struct rcbuf *owner,
                      struct bytes data)
{
    ASSERT(data.data >= owner->data);
    ASSERT(data.data + data.len <= owner->data + owner->len);
    struct piece *p = piece_append(q, alloc, 0);
    if (p == NULL) return E_NOMEM;
    p->owner = rcbuf_ref(owner);
    p->unsent = data;
    return 0;
}

int net__queue_put(struct net_queue *q, const struct alloc *alloc, struct rcbuf *owner,
                   struct bytes data)
{
    if (data.len == 0) return 0;
    if (data.len > NET_QUEUE_BYTES_MAX - q->bytes) return E_TOOBIG;
    bool share = owner != NULL && data.len >= SHARED_BYTES_MIN;
    int rc = share ? put_shared(q, alloc, owner, data) : put_copy(q, alloc, data);
    if (rc == 0) q->bytes += data.len;
    return rc;
}

size_t net__queue_peek(const struct net_queue *q, struct bytes parts[SOCK_PARTS_MAX])
{
    size_t count = 0;
    for (const struct list *at = q->pieces.next; at != &q->pieces && count < SOCK_PARTS_MAX;
         at = at->next) {
        parts[count++] = piece_of(at)->unsent;
    }
    return count;
}

void net__queue_drop(struct net_queue *q, const struct alloc *alloc, size_t bytes)
{
    ASSERT(bytes <= q->bytes);
    q->bytes -= bytes;
    while (bytes > 0) {
        struct piece *p = piece_of(q->pieces.next);
        if (bytes < p->unsent.len) {
            p->unsent = bytes_of(p->unsent.data + bytes, p->unsent.len - bytes);
            return;
        }
        bytes -= p->unsent.len;
        list_remove(&p->link);
        rcbuf_unref(p->owner);
        alloc_free(alloc, p, sizeof *p + p->block_bytes);
    }
}
