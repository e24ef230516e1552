/* The recipe for locks and elections on top of keys, leases and watches.
 *
 * A contender puts the key NAME/LEASE, attached to the contender's lease. The key with the lowest
 * create revision owns the lock. Every other contender watches only the preceding key, so a release
 * wakes one waiter. The keys are the same as in clientv3's concurrency package, so the two
 * implementations exclude each other. A key with a further slash, NAME/OTHER/LEASE, belongs to
 * another name; where a response has such a key, the caller searches past it (lock/search.h).
 *
 * A call and its retries use the same lease, and therefore share one key. An abandoned call must
 * not delete the key after a retry was granted the lock, or two clients could hold the lock. Three
 * rules prevent that (doc/decisions/raft.md):
 *   1. A claim owns the lock only if the claim has created the key and the key was not written
 *      since, or if the claim adopts the key at the head of the queue by writing the key again.
 *   2. A claim withdraws the key only if the latest write is the claim's own, or was made while an
 *      older contender existed.
 *   3. A claim that has adopted the key at the head of the queue never withdraws the key.
 *
 * This module builds the requests and reads the responses; the Lock and Election services and
 * etcd-ctl send the requests. Each lock_put_... function appends an encoded request to `out`, and
 * fails as buf_put(). The functions do no I/O, and any thread may call them. */
#ifndef LOCK_LOCK_H
#define LOCK_LOCK_H

#include "base/arena.h"
#include "base/buf.h"
#include "etcdserverpb.pb-c.h"

/* One contender's place in the queue. */
struct lock_claim {
    struct bytes prefix;     /* NAME/ */
    struct bytes prefix_end; /* NAME0 */
    struct bytes key;        /* followed by a zero byte */
    int64_t lease;
    int64_t revision; /* the key's create revision; 0 while unknown */
    /* The mod revision at which the claim may withdraw the key. 0: none. Negative: the claim has
     * written the key, but only a search can show whether it may withdraw it. */
    int64_t written;
    bool shared; /* during a search: the state is LOCK_SHARED if no contender is older */
};

enum lock_state {
    LOCK_OWNED,
    LOCK_WAITING,
    LOCK_SHARED,  /* another call has written the key, which the claim must adopt */
    LOCK_EXPIRED, /* the claim's key is gone, usually with its lease */
    LOCK_HIDDEN   /* a key of another name is in the way; see lock_read_search() */
};

/* Fills a claim; its keys live in `arena`. Errors: E_NOMEM. */
int lock_claim_init(struct lock_claim *claim, struct bytes name, int64_t lease,
                    struct arena *arena);

/* Returns whether a key of the claim's range belongs to the claim's name. */
bool lock_contends(const struct lock_claim *claim, const Mvccpb__KeyValue *kv);

/* Return a request for the oldest key of the claim's range, or without its value for the youngest
 * that is older than the claim's. Either may belong to another name. They borrow from `claim`. */
Etcdserverpb__RangeRequest lock_oldest(const struct lock_claim *claim);
Etcdserverpb__RangeRequest lock__youngest_before(const struct lock_claim *claim);

/* Builds a transaction that creates the key with `value` unless the key exists, and finds the
 * owner. The transaction is safe to repeat. */
int lock_put_enqueue(const struct lock_claim *claim, struct bytes value, struct buf *out);

/* Reads the response to lock_put_enqueue(), and sets the claim's revisions. Returns LOCK_OWNED,
 * LOCK_WAITING, LOCK_HIDDEN, LOCK_SHARED if the key existed, or E_PROTO if it is malformed. */
int lock_read_enqueue(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response);

/* Builds a transaction that writes the existing key again, and finds the owner. With a NULL
 * `value`, the key keeps its value and lease. */
int lock_put_adopt(const struct lock_claim *claim, const struct bytes *value, struct buf *out);

/* Reads the response to lock_put_adopt(), and updates the claim. Returns LOCK_OWNED, LOCK_WAITING,
 * LOCK_HIDDEN, LOCK_EXPIRED or E_PROTO. */
int lock_read_adopt(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response);

/* Builds a read-only transaction that finds the claim's state. The key and the owner are read at
 * one revision, so a lock is never granted to a lease that has been revoked. */
int lock_put_check(const struct lock_claim *claim, struct buf *out);

/* Reads the response to lock_put_check(). Returns an enum lock_state or E_PROTO. With LOCK_WAITING,
 * `*predecessor` is the key to wait for, borrowed from the response. */
int lock_read_check(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response,
                    struct bytes *predecessor);

/* After LOCK_HIDDEN, the caller runs lock_search_predecessor() at the revision of that response.
 * Given the key that was found, or none, this returns the state at that revision: LOCK_WAITING,
 * LOCK_OWNED or LOCK_SHARED. If the revision is compacted, the caller checks again instead. */
int lock_read_search(const struct lock_claim *claim, struct bytes predecessor);

/* Builds a watch request for the deletion of `key` after `revision`. */
int lock_put_watch_delete(struct bytes key, int64_t revision, struct buf *out);

/* Builds a watch request for all changes to the claim's range after `revision`. */
int lock_put_watch_all(const struct lock_claim *claim, int64_t revision, struct buf *out);

/* Builds a transaction that deletes a waiter's key if its mod revision is `claim->written`. After
 * a later write, a retry may hold the lock. */
int lock_put_withdraw(const struct lock_claim *claim, struct buf *out);

/* Reads the response to lock_put_withdraw(). Returns the key's mod revision if the key was kept,
 * otherwise 0. If a search finds a predecessor at that revision or a later one, that write cannot
 * have won the lock, and may be withdrawn (rule 2). */
int64_t lock_read_withdraw(const struct lock_claim *claim,
                           const Etcdserverpb__TxnResponse *response);

/* Build a transaction that deletes the key or sets its value, provided that the key's create
 * revision is still `claim->revision`, which must be positive. Only the claim's key, lease and
 * revision are used. With lease 0, the key keeps its lease. */
int lock_put_resign(const struct lock_claim *claim, struct buf *out);
int lock_put_proclaim(const struct lock_claim *claim, struct bytes value, struct buf *out);

#endif
