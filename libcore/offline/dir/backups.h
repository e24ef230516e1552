/* Decides what a path means that a user has given to a reader: a member's data, or a backup out of
 * a directory of backups. Changes nothing. Thread: one at a time. */
#ifndef OFFLINE_DIR_BACKUPS_H
#define OFFLINE_DIR_BACKUPS_H

#include "offline/db_file.h"
#include "wal/wal_fs.h"

/* Checks that `path` does not have both a directory `member` and backups, be they those of
 * `etcd-ctl backup` or plain snapshots. It passes with `o->names_member`.
 * Errors: E_INVAL, and `em` says how to name either. */
int offline_check_unmixed(const struct offline_opts *o, const char *path, struct errmsg *em);

/* Returns whether the directory `path` has a member's data. One such as member.replaced.N counts
 * too, unless it also holds backups of `etcd-ctl backup`. */
bool offline_is_data_dir(const struct offline_opts *o, const char *path);

/* If `path` is a directory of backups, names in `out` the backup that a restore would take, or with
 * `o->takes_newest` the newest in any state, reports it to `o->note`, and returns 1. Returns 0 for
 * any other path.
 *
 * Errors: E_INVAL the path is a WAL archive; those of offline_check_unmixed(), backup_choose() and
 *         backup_newest(). */
int offline_find_backup(const struct offline_opts *o, const char *path, struct wal_path *out,
                        struct errmsg *em);

/* Checks that no `wal_dir` is given with `file`, which has no WAL. Errors: E_INVAL. */
int offline_check_no_wal_dir(const char *file, const char *wal_dir, struct errmsg *em);

#endif
