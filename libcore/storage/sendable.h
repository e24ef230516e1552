/* Which of the WAL's old entries a member may send to others after a start.
 *
 * It may not send those at or below a snapshot that did not come from applying them: a restored,
 * installed or converted one. The first two show in the WAL. A conversion does not, so the file
 * member/log-floor names the index after which this program has written the WAL; without that file,
 * nothing below the newest snapshot is sent. See doc/decisions/catch-up.md.
 *
 * A tool that changes the store records its snapshot twice. That mark is in the WAL, so it outlasts
 * a move to upstream and back. Entries are neither sent nor replayed for a rebuild across it.
 *
 * Thread: the one that starts the member. */
#ifndef STORAGE_SENDABLE_H
#define STORAGE_SENDABLE_H

#include "node/node_log_sizes.h"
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
    raft_index dropped; /* the index of the last one that was */
};

/* Begins zeroed, and owns nothing. */
struct storage_sendable {
    const struct alloc *alloc;
    raft_index floor;                      /* entries up to it are never sent */
    raft_index snapshot;                   /* of the last snapshot record */
    bool has_request;                      /* a normal entry with data was met */
    struct storage_sendable_rows learners; /* the IDs that entries add */
    struct storage_sendable_rows hazards;  /* the version that a reader of each must have */
    struct node_log_sizes sizes;
};

/* Empties `h`, and returns what fills it during wal_survey(). Borrows `alloc` until that ends. */
struct wal_observer storage_sendable_observer(struct storage_sendable *h,
                                              const struct alloc *alloc);

/* With the WAL open: raises `h->floor` to what member/log-floor says. If that file is missing or
 * damaged, or the WAL is `created`, it is written to say `snapshot`. An error only costs entries
 * that could have been sent, and is ignored. */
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
