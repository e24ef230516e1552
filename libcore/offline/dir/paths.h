/* Where a member's files are, given the path that a user has named. Changes nothing.
 * Thread: any that may block. */
#ifndef OFFLINE_DIR_PATHS_H
#define OFFLINE_DIR_PATHS_H

#include "snap/datadir.h"

/* As datadir_init(), but `given` may also be what a data directory calls member, under any name.
 * For member.replaced.N, the parts that an installation has set aside on other volumes are found
 * too; its WAL is wal.replaced.N in `wal_dir`, never `wal_dir`'s own. Errors: E_TOOBIG. */
int offline_dir_paths(const struct disk *disk, const char *given, const char *wal_dir,
                      struct datadir *out, struct errmsg *em);

/* Returns true if `path` is a directory, or the store of a member whose directory can be found,
 * and then names that directory in `root`, for offline_dir_paths(). */
bool offline_dir_of(const struct disk *disk, const char *path, char root[DATADIR_PATH_BYTES_MAX]);

/* If `path` is member.replaced.N/snap/db and `wal_dir` is given, returns `root`, which then names
 * that directory. Otherwise returns `path`. */
const char *offline_generation_or_file(const char *path, const char *wal_dir,
                                       char root[DATADIR_PATH_BYTES_MAX]);

/* Returns whether the file is a member's store. That includes one whose directory cannot be found,
 * as on a volume that member/snap links to; a lock file or a .snap file beside it shows that. */
bool offline_is_members_store(const struct disk *disk, const char *file);

#endif
