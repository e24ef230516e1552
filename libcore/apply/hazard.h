/* Entries that this server applies, but on which upstream's panics whenever it reads them: in its
 * own WAL at a start, or from a leader. Once the state no longer has the hazard, a member takes a
 * snapshot and stops sending such an entry (doc/decisions/raft.md). While it runs,
 * `force_snapshot` of apply.h causes that; a start finds the entries with the functions below.
 *
 * Thread: any. */
#ifndef APPLY_HAZARD_H
#define APPLY_HAZARD_H

#include <stdbool.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "pb/raftpb.h"

struct apply_hazard {
    bool always;          /* a v2 request */
    struct bytes version; /* that it sets for the cluster, and older servers refuse; or empty */
    bool only_puts;       /* it is a put, and needs no further check */
};

/* Returns the hazard of `e`, into whose data the result points. An entry that does not parse has
 * none: apply reports it. */
struct apply_hazard apply_hazard_of(const struct pb_entry *e);

/* Returns whether `e` is a txn that may delete from a key onwards, and then put inside that range
 * with ignore_value or ignore_lease. Which branches ran is not known, so all count. Without memory,
 * a txn that may have such a deletion counts. */
bool apply_may_keep_deleted(const struct pb_entry *e, const struct alloc *alloc);

#endif
