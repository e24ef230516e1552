/* Decides which of the WAL's old entries a member may send to its peers after a start.
 *
 * A restored, installed or converted store is not the result of applying this WAL's entries. A peer
 * that replayed the entries up to such a snapshot would get other data, so it must get the store
 * instead. The "floor" is the last index that is never sent. A restore and an installation show in
 * the WAL, but a conversion does not. So the file member/log-floor names the index after which this
 * program has written the WAL. Without that file, the floor is the newest snapshot. See
 * doc/decisions/raft.md.
 *
 * A tool that changes the store records its snapshot twice. That mark is in the WAL, so it survives
 * a move to upstream and back. Entries before the mark are neither sent nor replayed to rebuild a
 * store.
 *
 * Thread: the one that starts the member. */
#ifndef STORAGE_SENDABLE_H
#define STORAGE_SENDABLE_H

#include "node/node_log_sizes.h"
#include "node/node_terms.h"
#include "storage/storage.h"
#include "wal/wal_change.h"
#include "wal/wal_read.h"

enum { STORAGE_SENDABLE_ROWS_MAX = 64 };

/* The newest rows of a list by index; older ones are dropped. */
struct storage_sendable_rows {
    struct {
        raft_index index;
        uint64_t value;
    } v[STORAGE_SENDABLE_ROWS_MAX];
    size_t count;
    raft_index dropped; /* the index of the last row that was dropped */
};

/* Begins zeroed, and owns nothing. */
struct storage_sendable {
    const struct alloc *alloc;
    raft_index floor;                      /* entries up to it are never sent */
    raft_index snapshot;                   /* of the last snapshot record */
    bool has_request;                      /* the WAL has a normal entry with data */
    struct storage_sendable_rows learners; /* the IDs of the learners that entries add */
    struct storage_sendable_rows hazards;  /* the version that upstream needs for each entry */
    struct node_log_sizes sizes;
    struct node_terms terms;          /* of the log, with its uncommitted end */
    struct node_terms received_terms; /* of the last snapshot from a leader */
};

/* Empties `h`, and returns the observer that fills `h` during wal_survey(). Borrows `alloc` until
 * the survey ends. */
struct wal_observer storage_sendable_observer(struct storage_sendable *h,
                                              const struct alloc *alloc);

/* Raises `h->floor` to the index in member/log-floor. The WAL must be open. If the file is missing
 * or damaged, or the WAL was just `created`, the file is written with `snapshot`. Errors are
 * ignored, since they only make the member send its store where entries would have done. */
void storage_sendable_open(struct storage_sendable *h, const struct storage *s, raft_index snapshot,
                           bool created);

/* For a tool that is about to put a changed store in place: writes the .snap file of `snap`, which
 * is at the store's consistent index, marks it in the WAL with `change`, and syncs both.
 * Errors: those of snap_write(), of the WAL and of the disk. */
int storage_sendable_cut(const struct storage *s, struct storage_writer *w,
                         const struct storage_snapshot *snap, struct wal_change change,
                         struct errmsg *em);

/* Returns the last entry up to `applied` that adds a learner whom `members` has never had, or 0. */
raft_index storage_sendable_refusal(const struct storage_sendable *h,
                                    const struct membership *members, raft_index applied);

/* Returns the last entry up to `applied` on which upstream would panic, at the cluster version of
 * `members` (apply/hazard.h), or 0. */
raft_index storage_sendable_hazard(const struct storage_sendable *h,
                                   const struct membership *members, raft_index applied);

#endif
