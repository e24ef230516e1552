/* What a tool or a forced start has done to the store outside the log, as more fields of a snapshot
 * record. Servers, ours and upstream's, skip them. */
#ifndef WAL_WAL_CHANGE_H
#define WAL_WAL_CHANGE_H

#include "wal/wal.h"

/* A field that is 0 is not written. */
struct wal_change {
    int64_t compacted; /* the store was compacted at this revision */
    int64_t imported;  /* keys were written, up to this revision */
    int64_t raised;    /* the revision was raised to this one (mvcc/raise.h) */
};

/* As wal_save_snapshot(), with the change that follows the snapshot's entry. */
int wal_save_change(struct wal *w, struct wal_snapshot snap, const struct raft_conf_state *conf,
                    struct wal_change change, struct errmsg *em);

/* Returns the change in the data of a snapshot record; all zero if it has none. Any thread. */
struct wal_change wal_change_of(struct bytes record);

#endif
