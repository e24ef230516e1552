/* The recipe for locks and elections on top of keys, leases and watches.
 *
 * A contender puts the key NAME/LEASE, attached to its lease. The key with the lowest create
 * revision owns the lock. Every other contender watches only the key just before its own, so a
 * release wakes one waiter. The keys are those of clientv3's concurrency package, and the two
 * exclude each other.
 *
 * A call and its repeats share one key. Three rules keep an abandoned call from deleting the key
 * that another was told it holds (doc/decisions/repeated-locks.md):
 *   1. A claim owns the lock only if it has created the key and nobody has written it since, or if
 *      it adopts the key at the head of the queue, by writing it again.
 *   2. A claim withdraws the key only if the latest write is its own, or was made while an older
 *      key existed.
 *   3. A claim that has adopted the key at the head of the queue never withdraws it.
 *
 * This module builds the requests and reads the responses; the Lock and Election services and
 * etcd-ctl send them. Each lock_put_... function appends an encoded request to `out` and fails as
 * buf_put(). Pure; any thread. */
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
    int64_t revision; /* at which the key was created; 0 before that is known */
    int64_t written;  /* the mod revision that it may withdraw; 0: none */
};

enum lock_state {
    LOCK_OWNED,
    LOCK_WAITING,
    LOCK_SHARED, /* the key has more writes than the claim's first; adopt it */
    LOCK_EXPIRED /* the claim's key is gone, usually with its lease */
};

/* Fills a claim; its keys live in `arena`. Errors: E_NOMEM. */
int lock_claim_init(struct lock_claim *claim, struct bytes name, int64_t lease,
                    struct arena *arena);

/* A transaction that creates the key with `value` unless it exists, and finds the owner. It can be
 * repeated safely. */
int lock_put_enqueue(const struct lock_claim *claim, struct bytes value, struct buf *out);

/* Reads the response to that and sets the claim's revisions. Returns LOCK_OWNED, LOCK_WAITING,
 * LOCK_SHARED if the key existed, or E_PROTO for a response of another shape. */
int lock_read_enqueue(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response);

/* A transaction that writes the existing key again, and finds the owner. With a NULL `value` the
 * key keeps its value and its lease. */
int lock_put_adopt(const struct lock_claim *claim, const struct bytes *value, struct buf *out);

/* Reads the response to that and updates the claim. Returns LOCK_OWNED, LOCK_WAITING, LOCK_EXPIRED
 * or E_PROTO. */
int lock_read_adopt(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response);

/* A read-only transaction that finds the claim's state. The key and the owner are read at one
 * revision, so a lock is never granted to a lease that has been revoked. */
int lock_put_check(const struct lock_claim *claim, struct buf *out);

/* Reads the response to that. Returns an enum lock_state or E_PROTO. With LOCK_WAITING,
 * `*predecessor` is the key to wait for, borrowed from the response. */
int lock_read_check(const struct lock_claim *claim, const Etcdserverpb__TxnResponse *response,
                    struct bytes *predecessor);

/* A watch request for the deletion of `key` after `revision`. */
int lock_put_watch_delete(struct bytes key, int64_t revision, struct buf *out);

/* A watch request for all changes to contenders' keys after `revision`. */
int lock_put_watch_all(const struct lock_claim *claim, int64_t revision, struct buf *out);

/* A range request for the owner's key. */
int lock_put_owner(const struct lock_claim *claim, struct buf *out);

/* A transaction that deletes a waiter's key, unless that is at the head of the queue and its mod
 * revision is not `written`. */
int lock_put_withdraw(const struct lock_claim *claim, struct buf *out);

/* Reads the response to that. Returns the mod revision of a key that has stayed, or 0. */
int64_t lock_read_withdraw(const struct lock_claim *claim,
                           const Etcdserverpb__TxnResponse *response);

/* A range request for a key that was ahead of the claim's at `revision`. If there is one, the write
 * of that revision may be withdrawn. */
int lock_put_older(const struct lock_claim *claim, int64_t revision, struct buf *out);

/* Transactions that delete the key, or set its value, if it is still the one created at the claim's
 * revision. They use only key, lease and revision; with lease 0 the key keeps its lease. */
int lock_put_resign(const struct lock_claim *claim, struct buf *out);
int lock_put_proclaim(const struct lock_claim *claim, struct bytes value, struct buf *out);

#endif
