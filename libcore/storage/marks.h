/* A member's lineage and its mark of divergence, between the disk (snap/marks.h) and the raft half
 * (health/lineage.h). */
#ifndef STORAGE_MARKS_H
#define STORAGE_MARKS_H

#include "health/lineage.h"
#include "storage/storage.h"
#include "storage/tables.h"

/* The loaded store of a start, which is borrowed, and the kind of start. */
struct storage_loaded {
    const struct storage_state *state;
    const struct mvcc *mvcc;
    const struct backend *backend;
    bool fresh;   /* storage_is_fresh() */
    bool new_wal; /* this start has created the WAL */
    /* As in struct health_lineage_start. */
    bool forced, listens, awaits_founders;
    int64_t wall_ms;
    const struct membership *joined;
};

/* Gives a new raft half its lineage: the one on disk, or at a beginning one that is derived from
 * the store, and saved unless that is empty. Marks that an earlier member has left are removed. The
 * thread that starts the member. Errors: those of the disk and of the backend. */
int storage_open_marks(const struct storage *s, const struct storage_loaded *store,
                       struct node_raft *raft, struct errmsg *em);

/* Makes `marks` durable. Any thread, one at a time; blocks. Errors: those of the disk. */
int storage_save_marks(const struct storage *s, struct health_marks marks, struct errmsg *em);

#endif
