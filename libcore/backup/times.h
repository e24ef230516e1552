/* When the archiver saw each entry of a WAL, and when its member was current: one file for each
 * segment, in the archive's subdirectory `times`. Format: doc/formats/backup.md.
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

/* The numbers are on disk. */
enum backup_check_kind {
    BACKUP_CHECK_CURRENT = 1, /* the cluster had acknowledged no write after the index */
    /* With the others, the index is only the end of the member's WAL. */
    BACKUP_CHECK_SILENT = 2, /* the member ran, but does not report whether it is current */
    BACKUP_CHECK_ONCE = 3,   /* the archiver ran without --follow */
    BACKUP_CHECK_CLOCK = 4   /* it began to follow, or the clock was set */
};

/* Checks that are further apart show nothing about the time between them. */
enum { BACKUP_CHECK_PAUSE_MS_MAX = 10000 };

/* What held at `at_ms`. Checks of this kind have succeeded without a pause since `from_ms`. */
struct backup_check {
    enum backup_check_kind kind;
    int64_t from_ms, at_ms;
    uint64_t index;
};

/* Creates the subdirectory, if it is missing. Errors: those of the disk. */
int backup_times_create(const struct backup_dir *archive, struct errmsg *em);

/* Records entries of the segment with this name. Errors: those of the disk. */
int backup_times_append(const struct backup_dir *archive, const char *segment,
                        struct backup_sighting s, struct errmsg *em);

/* Records a check. One that only extends the file's last record replaces it, so that the times of
 * an idle member do not grow. Errors: those of the disk. */
int backup_times_check(const struct backup_dir *archive, const char *segment, struct backup_check c,
                       struct errmsg *em);

/* The functions borrow the record. */
struct backup_times_reader {
    void (*sighting)(void *arg, const struct backup_sighting *s);
    void (*check)(void *arg, const struct backup_check *c);
    void *arg;
    /* The archive's last index; 0: no limit. Records that claim more are skipped, since the times
     * of a copy may be newer than its segments. */
    uint64_t end;
};

/* Reads the valid records in the order of their writing. Errors: E_NOMEM, those of the disk. */
int backup_times_read(const struct backup_dir *archive, const struct backup_times_reader *reader,
                      struct errmsg *em);

/* Deletes the times of the segments before the archive's first. Errors: E_NOMEM, of the disk. */
int backup_times_prune(const struct backup_dir *archive, const char *first_segment,
                       struct errmsg *em);

#endif
