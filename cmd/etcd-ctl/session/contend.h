/* What `lock` and `elect` share: waiting for a turn, and holding it until a signal. */
#ifndef ETCD_CTL_SESSION_CONTEND_H
#define ETCD_CTL_SESSION_CONTEND_H

#include "lock/search.h"
#include "session.h"

/* The exit code of --wait-timeout. */
enum { CONTEND_TIMED_OUT = 9 };

struct contender {
    struct bytes name;
    const struct bytes *proposal; /* the key's value; NULL for a lock */
    int64_t ttl_s;
    int64_t wait_timeout_ns; /* 0 or less: no limit */
    bool only_tries;         /* fail with exit code 9 instead of waiting for another holder */
    bool shows_key;          /* print the key, as `get` does, once it owns the lock */

    struct lock_claim claim;
    int64_t revision; /* at which it was seen to own the lock: the fencing token */
    bool key_is_gone; /* after it owned the lock; belongs to the job while one runs */
    struct backoff pause;
    struct errmsg guard_error;
};

/* Runs a search that has begun, in a job. Returns its last response, until the next call, or NULL.
 * Then `*compacted` tells whether its revision is gone, which is not an error in `em`. */
const Etcdserverpb__RangeResponse *contend_search(struct ctl *ctl, struct lock_search *search,
                                                  bool *compacted, struct errmsg *em);

/* Grants the session's lease and waits until the contender owns the lock. Returns an exit code. */
int contend_acquire(struct session *s, struct contender *c, struct errmsg *em);

/* Watches the owner's key until the session is closed. Once the key is deleted, alone or with its
 * lease, the next holder has the lock, so the session is lost. A watch that fails is repeated. */
void contend_guard(struct session *s, struct contender *c);

/* Ends the watch and checks the key once more, so that the result of a command that ends just after
 * a deletion does not depend on how fast the watch was. */
void contend_confirm(struct session *s, struct contender *c);

/* Waits for a signal. Returns an exit code, which is an error if the lock is lost first. */
int contend_hold(struct session *s, struct contender *c, struct errmsg *em);

/* Closes the session, which releases the lock, and deletes the key in case it has lost its lease.
 * Returns `status`, or if that is CLI_OK the result of the release. */
int contend_release(struct session *s, struct contender *c, int status, struct errmsg *em);

#endif
