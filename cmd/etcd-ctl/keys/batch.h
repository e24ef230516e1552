/* Reads of single keys that share one round trip, as a transaction. One thread.
 *
 * The transaction is only a shortcut. Where it gives no response, the caller makes the request by
 * itself, and so gets that request's own error. */
#ifndef ETCD_CTL_KEYS_BATCH_H
#define ETCD_CTL_KEYS_BATCH_H

#include "../ctl.h"

enum { KEY_BATCH_MAX = 128 /* the default of --max-txn-ops */ };

struct key_batch {
    struct arena keys; /* for the caller, who keeps in it what the requests point to */
    Etcdserverpb__RangeRequest requests[KEY_BATCH_MAX];
    const Etcdserverpb__RangeResponse *responses[KEY_BATCH_MAX]; /* NULL: not read */
    size_t count;
    /* private */
    struct arena arena; /* of the responses */
    size_t key_bytes;
    size_t size, size_max; /* requests in this batch, and in any */
};

void key_batch_init(struct key_batch *b);
void key_batch_deinit(struct key_batch *b);

/* Adds `requests[count]`, which the caller has filled in. Returns whether the batch is full, and
 * must be reset before the next request. A request for a range ends its batch. */
bool key_batch_add(struct key_batch *b);

/* Tries to fill in `responses`, which are valid until the reset. */
void key_batch_read(struct key_batch *b, struct ctl *ctl);

/* Empties the batch and `keys`. */
void key_batch_reset(struct key_batch *b);

#endif
