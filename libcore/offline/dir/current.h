/* The current content of a data directory: its store plus the entries that only its WAL holds, as
 * a crash leaves them. Those that are not known to be committed count too (replay/replay.h), so
 * that every reader sees what a restore would keep.
 *
 * When there are such entries, they are applied to a temporary copy of the store in `temp_dir`. The
 * directory itself is never changed.
 *
 * A file always means only that file, even if it is a member's store, because a copy of it must
 * give the same data on another machine. The user is warned if the member's WAL has more.
 * Thread: one at a time. */
#ifndef OFFLINE_DIR_CURRENT_H
#define OFFLINE_DIR_CURRENT_H

#include "offline/db_file.h"

/* Opens FILE as offline_db_open() does. For a data directory, unless `o->store_only`, the result
 * includes the tail of the WAL in `o->wal_dir` or member/wal (dir.h). These are reported
 * to `o->warn`: a missing member/wal, entries that are not known to be committed, a member that has
 * diverged, and a directory that the server refuses. A directory of backups stands for one of them
 * (backups.h).
 *
 * Owner:   borrows `o` until offline_db_close(); gives `*out`.
 * Errors:  those of backups.h, offline_dir_open() and offline_dir_catch_up(). */
int offline_db_open_current(const struct offline_opts *o, const char *path, struct offline_db **out,
                            struct errmsg *em);

/* Opens the data directory `root` in the same way, as the source of a restore. Sets
 * `*knows_members` if the rows of members in `*out` can be trusted. If the restore `replays`
 * another WAL, that one decides on the entries that are not known to be committed.
 * Errors: also E_NOENT there is no member/wal, unless it `replays`. */
int offline_db_open_member(const struct offline_opts *o, const char *root, bool replays,
                           struct offline_db **out, bool *knows_members, struct errmsg *em);

/* If `file` is a member's store, tells `o->warn` that the member's WAL has later writes or cannot
 * be read, and names the directory. */
void offline_warn_of_wal(const struct offline_opts *o, const char *file);

#endif
