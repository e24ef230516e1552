/* Adding and deleting backups, so that a crash at any step leaves each one whole or absent once
 * backup_recover() has run. change.c has the steps.
 *
 * The caller holds the lock. All functions return the errors of the disk, with the path in `em`.
 * Thread: one at a time. */
#ifndef BACKUP_CHANGE_H
#define BACKUP_CHANGE_H

#include "backup/catalog.h"
#include "wal/wal_fs.h"

/* Locks the directory against other writers. Gives `*lock`; closing that file releases it.
 * Errors: E_LOCKED. */
int backup_lock(const struct backup_dir *d, struct disk_file **lock, struct errmsg *em);

/* Completes or undoes the change of a writer that was interrupted. Call it before any other
 * change. */
int backup_recover(const struct backup_dir *d, struct errmsg *em);

/* Returns the temporary name under which the caller writes the backup's file. */
struct backup_name backup_part_name(const struct backup_manifest *m);

/* Writes the manifest, and renames the backup's file from backup_part_name() to `m->file`. The
 * caller has synced that file. On success, the file and the manifest are durable. */
int backup_publish(const struct backup_dir *d, const struct backup_manifest *m, struct errmsg *em);

/* Deletes the file, if it is there, and the manifest. */
int backup_delete(const struct backup_dir *d, const struct backup_manifest *m, struct errmsg *em);

#endif
