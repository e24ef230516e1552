/* Snapshots in a directory of backups that no manifest describes: files of `snapshot save`, and
 * backups that were copied without their manifests. None is ever chosen or deleted.
 * Thread: one at a time. */
#ifndef BACKUP_LOOSE_H
#define BACKUP_LOOSE_H

#include "backup/catalog.h"

enum backup_loose {
    BACKUP_NOT_LOOSE,
    BACKUP_LOOSE_PLAIN,   /* should be a snapshot, which may be zstd-compressed, or damaged */
    BACKUP_LOOSE_FILTERED /* has the name of a backup that only its filter can read */
};

/* Classifies the file `name` in `d`. A file that is still being written is not loose. */
enum backup_loose backup_loose_kind(const struct backup_dir *d, const char *name);

/* Returns the modification time of the file `name`, or 0 if it is gone. */
int64_t backup_loose_time_ms(const struct backup_dir *d, const char *name);

#endif
