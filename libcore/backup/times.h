/* When the archiver saw each entry of a WAL: one file for each segment, in the archive's
 * subdirectory `times`. Format: doc/formats/backup.md.
 *
 * The files are not synced. A lost record only makes a result earlier and less precise.
 * Thread: one at a time. */
#ifndef BACKUP_TIMES_H
#define BACKUP_TIMES_H

#include "backup/catalog.h"

#define BACKUP_TIMES_DIR "times"

/* Entries from `first` to `last` reached the WAL after `since_ms` and before `seen_ms`. They
 * replace earlier entries from `first` on. If `first` is after `last`, there were none. */
struct backup_sighting {
    int64_t since_ms; /* 0: unknown */
    int64_t seen_ms;
    uint64_t first, last;
};

/* Creates the subdirectory, if it is missing. Errors: those of the disk. */
int backup_times_create(const struct backup_dir *archive, struct errmsg *em);

/* Records entries of the segment with this name. Errors: those of the disk. */
int backup_times_append(const struct backup_dir *archive, const char *segment,
                        struct backup_sighting s, struct errmsg *em);

/* Where a replay must stop so that it has no write from after a time. */
struct backup_cut {
    uint64_t index;
    int64_t complete_ms; /* every write before this time is included; 0: unknown */
    bool at_end;         /* the archive has seen nothing after the given time */
};

/* Errors: E_NOTFOUND the archive has no time that early; E_NOMEM; those of the disk. */
int backup_times_find(const struct backup_dir *archive, int64_t time_ms, struct backup_cut *out,
                      struct errmsg *em);

/* Deletes the times of the segments before the archive's first. Errors: E_NOMEM, of the disk. */
int backup_times_prune(const struct backup_dir *archive, const char *first_segment,
                       struct errmsg *em);

#endif
