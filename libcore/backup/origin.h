/* The cluster and lineage that a WAL archive is of. Format: doc/formats/backup.md.
 * Thread: one at a time. */
#ifndef BACKUP_ORIGIN_H
#define BACKUP_ORIGIN_H

#include "backup/catalog.h"

enum { BACKUP_ORIGIN_IDS_MAX = 8 };

struct backup_origin {
    uint64_t cluster_id; /* 0: unknown */
    /* There are several if the member got another one while its WAL went on. */
    uint64_t lineage_ids[BACKUP_ORIGIN_IDS_MAX];
    size_t count;
};

/* Returns what the archive records. What is missing or damaged is unknown. */
struct backup_origin backup_origin_read(const struct backup_dir *archive);

/* Adds a lineage ID durably, unless the archive has it. Errors: those of the disk. */
int backup_origin_record(const struct backup_dir *archive, uint64_t lineage_id, struct errmsg *em);

enum backup_match { BACKUP_MATCH_NO, BACKUP_MATCH_UNKNOWN, BACKUP_MATCH_YES };

/* Returns whether a backup has the archive's IDs. */
enum backup_match backup_origin_match(const struct backup_origin *o,
                                      const struct backup_manifest *m);

#endif
