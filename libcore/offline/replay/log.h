/* The part of a WAL that a replay can use: the entries of the raft log (wal/wal_log.h) from a start
 * index up to the first gap or damage, and the changes that offline tools and forced starts have
 * made between those entries. Internal to the module.
 *
 * Thread: one at a time. */
#ifndef OFFLINE_REPLAY_LOG_H
#define OFFLINE_REPLAY_LOG_H

#include "base/buf.h"
#include "wal/wal_change.h"
#include "wal/wal_log.h"

struct offline__replay_log {
    uint64_t member_id;   /* 0: no metadata was read */
    raft_term start_term; /* of the entry at the start index; 0: the log does not have it */
    raft_index snapshot;  /* the newest snapshot at or before the start index */
    raft_index last;      /* the entries after the start are continuous up to here */
    raft_index commit;    /* the last commit index that refers to these entries */
    /* Why the WAL's entries after `last` cannot be used: missing segments, an installed snapshot,
     * damage, or a truncated archive. Empty if `last` is the end of the WAL. */
    struct errmsg gap;

    struct wal_log_reader reader; /* returns the entries */

    /* private */
    struct buf changes;
    struct buf started; /* member IDs */
};

/* Reads the WAL in `dir` from the entry `start` on. A gap is not an error.
 *
 * Owner:  call offline__replay_log_close() in any case.
 * Errors: E_WAL_FILE_NOT_FOUND there is no segment; E_NOMEM; those of the disk. */
int offline__replay_log_open(struct offline__replay_log *rl, const struct wal_opts *o,
                             const char *dir, raft_index start, struct errmsg *em);
void offline__replay_log_close(struct offline__replay_log *rl);

/* Returns the member that the entry at `index` removes, or 0. Rewinds the reader. */
uint64_t offline__replay_log_removal(struct offline__replay_log *rl, raft_index index);

/* Returns the sum of the offline changes that follow the entries from the start up to `index`. */
struct wal_change offline__replay_log_changes(const struct offline__replay_log *rl,
                                              raft_index index);

/* Returns whether the member `member_id` is known to have run. Every start proposes an entry with
 * the member's name and client URLs. */
bool offline__replay_log_has_started(const struct offline__replay_log *rl, uint64_t member_id);

/* Returns whether an error of wal_reader_next() is about the content of a segment. */
bool offline__wal_is_damage(int rc);

#endif
