/* The recipe for locks and elections on top of keys, leases and watches.
 *
 * A contender puts the key NAME/LEASE, attached to the contender's lease. The key with the lowest
 * create revision owns the lock. Every other contender watches only the preceding key, so a release
 * wakes one waiter. The keys are the same as in clientv3's concurrency package, so the two
 * implementations exclude each other.
 *
 * A call and its retries use the same lease, and therefore share one key. An abandoned call must
 * not delete the key after a retry was granted the lock, or two clients could hold the lock. Three
 * rules prevent that (doc/decisions/repeated-locks.md):
 *   1. A claim owns the lock only if the claim has created the key and the key was not written
 *      since, or if the claim adopts the key at the head of the queue by writing the key again.
 *   2. A claim withdraws the key only if the latest write is the claim's own, or was made while an
 *      older key existed.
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
    int64_t written;  /* the mod revision at which the claim may withdraw the key; 0: none */
};

enum lock_state {
    LOCK_OWNED,
    LOCK_WAITING,
    LOCK_SHARED, /* another call has written the key, which the claim must adopt */
    LOCK_EXPIRED /* the claim's key is gone, usually with its lease */
};

/* Fills a claim; its keys live in `arena`. Errors: E_NOMEM. */
int lock_claim_init(struct lock_claim *claim, struct bytes name, int64_t lease,
                    struct arena *arena);

/* Builds a transaction that creates the key with `value` unless the key exists, and finds the
 * owner. The transaction is safe to repeat. */
int lock_put_enqueue(const struct lock_claim *claim, struct bytes value, struct buf *out);

/* Reads the response to lock_put_enqueue(), and sets the claim's revisions. Returns LOCK_OWNED,
 * LOCK_WAITING, LOCK_SHARED if the key existed, or E_PROTO for a malformed response. */
int lock_read_enqueue(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response);

/* Builds a transaction that writes the existing key again, and finds the owner. With a NULL
 * `value`, the key keeps its value and lease. */
int lock_put_adopt(const struct lock_claim *claim, const struct bytes *value, struct buf *out);

/* Reads the response to lock_put_adopt(), and updates the claim. Returns LOCK_OWNED, LOCK_WAITING,
 * LOCK_EXPIRED or E_PROTO. */
int lock_read_adopt(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response);

/* Builds a read-only transaction that finds the claim's state. The key and the owner are read at
 * one revision, so a lock is never granted to a lease that has been revoked. */
int lock_put_check(const struct lock_claim *claim, struct buf *out);

/* Reads the response to lock_put_check(). Returns an enum lock_state or E_PROTO. With LOCK_WAITING,
 * `*predecessor` is the key to wait for, borrowed from the response. */
int lock_read_check(const struct lock_claim *claim, const Etcdserverpb__TxnResponse *response,
                    struct bytes *predecessor);

/* Builds a watch request for the deletion of `key` after `revision`. */
int lock_put_watch_delete(struct bytes key, int64_t revision, struct buf *out);

/* Builds a watch request for all changes to contenders' keys after `revision`. */
int lock_put_watch_all(const struct lock_claim *claim, int64_t revision, struct buf *out);

/* Builds a range request for the owner's key. */
int lock_put_owner(const struct lock_claim *claim, struct buf *out);

/* Builds a transaction that deletes a waiter's key. A key at the head of the queue is deleted only
 * if its mod revision is `claim->written`, because a retry may hold the lock by now. */
int lock_put_withdraw(const struct lock_claim *claim, struct buf *out);

/* Reads the response to lock_put_withdraw(). Returns the key's mod revision if the key was kept,
 * otherwise 0. */
int64_t lock_read_withdraw(const struct lock_claim *claim,
                           const Etcdserverpb__TxnResponse *response);

/* Builds a range request for a key that was ahead of the claim's key at `revision`. If such a key
 * existed, the write at `revision` cannot have won the lock, and may be withdrawn (rule 2). */
int lock_put_older(const struct lock_claim *claim, int64_t revision, struct buf *out);

/* Build a transaction that deletes the key or sets its value, provided that the key's create
 * revision is still `claim->revision`. Only the claim's key, lease and revision are used. With
 * lease 0, the key keeps its lease. */
int lock_put_resign(const struct lock_claim *claim, struct buf *out);
int lock_put_proclaim(const struct lock_claim *claim, struct bytes value, struct buf *out);

#endif
