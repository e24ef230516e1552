/* Copies the WAL of a running or stopped member into an archive, which is itself a WAL directory.
 *
 * The archive's segments have the member's names and bytes, up to the last complete record. A
 * record is copied only after the member's segment has been synced. Otherwise a power loss could
 * make the member write other records than the archive has. The job may be interrupted at any
 * point, and resumes from the segments alone. The job takes no lock that could stall the member.
 *
 * Beside the segments, the job records the member's lineage (backup/origin.h), when each entry was
 * first seen, and when the member was current (backup/times.h).
 *
 * Thread: one at a time. The caller keeps other writers away from the archive. */
#ifndef OFFLINE_ARCHIVE_H
#define OFFLINE_ARCHIVE_H

#include <stdbool.h>
#include <stdint.h>

#include "env/clock.h"
#include "wal/wal_read.h"

struct offline_wal_archive {
    const struct wal_opts *wal; /* with the real disk */
    const struct clock *clock;
    const char *source;      /* the member's WAL directory */
    const char *destination; /* exists */
    bool follow;
    /* Reports a segment that was extended, when it is complete or the job ends. */
    void (*copied)(void *arg, const char *segment, uint64_t bytes, raft_index last_index);
    /* Reports the progress of a pass over the source, in bytes. May be NULL. */
    void (*progress)(void *arg, uint64_t done, uint64_t total);
    /* Pauses between two passes. Returns false to end `follow` after one more pass. */
    bool (*wait)(void *arg);
    void *arg;
};

/* Copies the records that the archive lacks. While it follows, it waits for a source that has gone.
 *
 * Errors: E_WAL_SEQUENCE records were purged before they were copied; E_WAL_METADATA the archive
 *         holds a different lineage; E_CORRUPT the source or the archive is damaged; E_LOCKED a
 *         member or another job uses the destination; E_FILES_GONE the archive was moved or
 *         replaced meanwhile, so another job must find its end; E_NOMEM; those of the disk. The
 *         archive stays valid. */
int offline_wal_archive(const struct offline_wal_archive *job, struct errmsg *em);

/* Returns the lineage ID of the member whose member/wal is `wal_dir`, or 0. */
uint64_t offline_wal_lineage_id(const struct disk *disk, const char *wal_dir);

#endif
