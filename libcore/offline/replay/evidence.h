/* What the content of a WAL's entries shows, where indexes, terms and times do not.
 * Thread: any that may block. */
#ifndef OFFLINE_REPLAY_EVIDENCE_H
#define OFFLINE_REPLAY_EVIDENCE_H

#include "offline/db_file.h"
#include "wal/wal.h"

struct offline__replay_log;

/* Returns true if the WAL in `dir` has the entries after `from` up to `to`, and none of them
 * changes what a restore keeps: they are those of elections, starts and membership changes. */
bool offline_wal_is_quiet(const struct wal_opts *o, const char *dir, raft_index from,
                          raft_index to);

/* Returns true if a replay from `from` on meets a gap, damage, or an archive's cut. */
bool offline_wal_has_gap(const struct wal_opts *o, const char *dir, raft_index from);

/* Returns true if the entry is a transaction whose branch, or whose success as a whole, may depend
 * on the keys or the revision of the store. */
bool offline_wal_is_conditional(int64_t type, struct bytes data);

/* These three take the data of a normal entry. The user points into it, and may be empty. */
struct bytes offline_wal_user(struct bytes data);
bool offline_wal_ends_lease(struct bytes data);

/* Passes each deletion that the entry requests, in any branch, to `each`.
 * Errors: E_UNSUPPORTED its transactions are nested too deeply; what `each` returned. */
int offline_wal_deletions(struct bytes data,
                          int (*each)(void *arg, struct bytes key, struct bytes end), void *arg);

enum offline_wal_fit {
    OFFLINE_WAL_MAY_FIT,  /* which proves nothing */
    OFFLINE_WAL_DOUBTFUL, /* no entry has made that revision, so all of the puts must have failed */
    OFFLINE_WAL_DIFFERS   /* the snapshot lacks a put that cannot have failed */
};

/* Compares the last revision, `latest`, of a snapshot that was saved at `index` with the entries up
 * to there in `rl`, which was opened at that index and is rewound. What cannot be read may fit. */
enum offline_wal_fit offline_wal_fit(struct offline__replay_log *rl, struct offline_db *snapshot,
                                     raft_index index, int64_t latest);

#endif
