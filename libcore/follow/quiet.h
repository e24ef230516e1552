/* Shows by reads alone that a range has no change between two revisions. A watcher that must end
 * needs that where no progress notice can be trusted: upstream's proxy sends none on request, and
 * older releases of upstream 3.4 and 3.5 send them too early.
 *
 * If the range has changed after the watcher's position, then either it has a newer key at the last
 * revision, or its number of keys has differed at some revision in between. So one read finds the
 * newest key, and transactions count the keys at each revision.
 *
 * These functions only decide. Any thread. */
#ifndef FOLLOW_QUIET_H
#define FOLLOW_QUIET_H

#include "base/bytes.h"
#include "etcdserverpb.pb-c.h"

enum { FOLLOW_QUIET_READS_MAX = 128 /* servers accept as many operations by default */ };

/* The caller sets the first three fields, which it lends, and zeroes the rest. */
struct follow_quiet {
    struct bytes key, end;
    int64_t last; /* revision */
    /* private */
    bool knows_newest;
    int64_t awaited;  /* a revision that is known to have a change */
    int64_t position; /* of the watcher, when the counting began */
    int64_t next;     /* the revision to count at */
    int64_t count;    /* at `position` */
    size_t width, width_max;
    Etcdserverpb__TxnRequest txn;
    Etcdserverpb__RequestOp *list[FOLLOW_QUIET_READS_MAX], ops[FOLLOW_QUIET_READS_MAX];
    Etcdserverpb__RangeRequest reads[FOLLOW_QUIET_READS_MAX];
};

/* Returns the next request, valid until the next call, for a watcher that has received all changes
 * up to `position`, which is below `last`. Returns NULL while a known change is on its way. */
const Etcdserverpb__TxnRequest *follow_quiet_request(struct follow_quiet *q, int64_t position);

/* Takes the response to that request. Requests grow until one `was_slow`.
 * Returns 1 if no change follows the position, and otherwise 0. Errors: E_PROTO. */
int follow_quiet_response(struct follow_quiet *q, const Etcdserverpb__TxnResponse *r,
                          bool was_slow);

/* Call it if the request had too many operations. Returns whether the next one has fewer. */
bool follow_quiet_narrow(struct follow_quiet *q);

#endif
