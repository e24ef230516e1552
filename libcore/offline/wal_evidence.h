/* What the content of a WAL's entries shows, where indexes, terms and times do not.
 * Thread: any that may block. */
#ifndef OFFLINE_WAL_EVIDENCE_H
#define OFFLINE_WAL_EVIDENCE_H

#include "offline/db_file.h"
#include "wal/wal.h"

/* Returns true if the WAL in `dir` has the entries after `from` up to `to`, and none of them
 * changes what a restore keeps: they are those of elections, starts and membership changes. */
bool offline_wal_is_quiet(const struct wal_opts *o, const char *dir, raft_index from,
                          raft_index to);

/* Returns true if the WAL's last write up to `index` is a put that cannot have failed, and is not
 * the last revision, `latest`, of the snapshot that was saved there. False proves nothing. */
bool offline_wal_contradicts(const char *dir, struct offline_db *snapshot, raft_index index,
                             int64_t latest);

#endif
