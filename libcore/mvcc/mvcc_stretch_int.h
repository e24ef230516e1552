/* What a compaction leaves for the next one, so that it need not read the rows that stay.
 *
 * Upstream's hash of a compaction is one CRC over the store's rows, and CRCs can be joined. So the
 * rows that stay are summed up in stretches of consecutive revisions. The next compaction finds in
 * the index which stretches lose a row, reads only those, and takes the others' sums for their
 * rows. The sums are in memory only: the first compaction after a start reads all rows.
 *
 * Thread: the one that has the compaction's job. */
#ifndef MVCC_MVCC_STRETCH_INT_H
#define MVCC_MVCC_STRETCH_INT_H

#include "base/buf.h"
#include "mvcc/mvcc_index_int.h"

/* It begins where the one before it ends. */
struct mvcc_stretch {
    struct mvcc_rev end; /* just after its last row */
    uint64_t bytes;      /* that the hash takes of its rows */
    uint32_t crc;        /* of those bytes */
    uint16_t rows;
    bool stale; /* the sum is of no use */
};

/* All zero is empty. */
struct mvcc_stretches {
    struct buf all; /* of struct mvcc_stretch */
    int64_t rev;    /* of their compaction; keys unchanged since before it have nothing to remove */
    size_t at;      /* the first that the next compaction has not passed */
    /* While they are made: the last one, which is not in `all` yet, and the hash before it. */
    struct mvcc_stretch open;
    uint32_t open_crc;
    bool lost; /* for lack of memory; the next compaction then reads all rows */
};

void mvcc__stretches_init(struct mvcc_stretches *s, const struct alloc *alloc, int64_t rev,
                          uint32_t crc);
void mvcc__stretches_deinit(struct mvcc_stretches *s);

/* Adds a row or a stretch that stays, whose own `crc` is not used. `crc` is the hash before it. */
void mvcc__stretches_add(struct mvcc_stretches *s, struct mvcc_stretch more, uint32_t crc);
/* Ends the open stretch at the hash `crc`. */
void mvcc__stretches_close(struct mvcc_stretches *s, uint32_t crc);

/* Marks the stretch, if any, from which a compaction at `rev` removes a row of this key. */
void mvcc__stretches_mark(struct mvcc_stretches *s, const struct mvcc_item *it, int64_t rev);
/* Returns the stretch that begins at `next`, or NULL if there is none or it is stale. `next` never
 * decreases from call to call. */
const struct mvcc_stretch *mvcc__stretches_at(struct mvcc_stretches *s, struct mvcc_rev next);

#endif
