/* A digest of the store's logical key data, kept up to date with each change.
 *
 * Members that have applied the same entries have the same digest, however far each has got with
 * its compactions, and whatever format its file has. It costs a CRC-32C per row that is written,
 * four bytes per key, and no read. */
#ifndef MVCC_DIGEST_H
#define MVCC_DIGEST_H

#include "mvcc/mvcc.h"

struct mvcc_digest {
    int64_t revision;
    int64_t compacted;
    uint64_t live; /* of the newest KeyValue of each key that exists */
    /* Of every change after `compacted`, except up to 63 revisions that follow it directly.
     * Comparable only at equal `compacted`. */
    uint64_t changes;
};

/* Returns the digest as of the last sealed entry. Apply actor, between entries. */
struct mvcc_digest mvcc_digest(const struct mvcc *m);

#endif
