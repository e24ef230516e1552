/* Inside of the scrubber. */
#ifndef SCRUB_SCRUB_INT_H
#define SCRUB_SCRUB_INT_H

#include "scrub/scrub.h"

enum { SCRUB__SLICE_BYTES = 256 * 1024 }; /* a commit may have to wait for one */

/* Reads member/scrub into `s`. Returns true if it names a pass that is not complete. */
bool scrub__load(struct scrub *s);

/* Verifies a slice of the WAL, and sets `*progress` within the WAL, of MAINTENANCE_SCRUB_WHOLE.
 * Errors: those of wal/wal_read.h; the rest of that segment is then left out. */
int scrub__wal(struct scrub *s, raft_index synced, uint32_t *progress, struct errmsg *em);

#endif
