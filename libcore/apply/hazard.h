/* Entries that this server applies, but on which upstream's panics whenever it reads them: in its
 * own WAL at a start, or from a leader. A member takes a snapshot after such an entry, and no longer
 * sends it (doc/decisions/catch-up.md).
 *
 * Thread: any. */
#ifndef APPLY_HAZARD_H
#define APPLY_HAZARD_H

#include <stdbool.h>

#include "base/bytes.h"
#include "pb/raftpb.h"

struct apply_hazard {
    bool always;          /* a v2 request */
    struct bytes version; /* the cluster version that it sets, which older servers refuse; or empty */
};

/* Looks only at the outer fields of `e`, into whose data the result points. An entry that does not
 * parse is not a hazard: apply reports it. */
struct apply_hazard apply_hazard_of(const struct pb_entry *e);

#endif
