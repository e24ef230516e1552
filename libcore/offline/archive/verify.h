/* Verifies a WAL archive, also while its archiver runs. Thread: any. */
#ifndef OFFLINE_ARCHIVE_VERIFY_H
#define OFFLINE_ARCHIVE_VERIFY_H

#include "backup/catalog.h"
#include "offline/db_file.h"

/* Checks every record, and that the segments have all that the archiver has recorded as copied.
 * Errors: E_CORRUPT; E_NOMEM; those of the disk. */
int offline_archive_check(const struct backup_dir *archive, struct errmsg *em);

/* Checks that a replay can begin at the newest backup that may be of the archive's lineage, and
 * meets no gap. `c` lists the directory `backups`. Of a filtered backup, only the manifest counts.
 * An archive that is merely behind or in doubt passes, with a remark in `em`.
 * Errors: E_CORRUPT a replay would be refused; E_NOMEM; those of the disk. */
int offline_archive_continues(const struct offline_opts *o, const char *archive,
                              const char *backups, const struct backup_catalog *c,
                              struct errmsg *em);

/* --- inside of the module: whether an archive has lost its end -------------------------------- */

/* Reads the index up to which the archiver has recorded the entries as copied; 0: none. Call it
 * before the segments are read. Errors: E_NOMEM; those of the disk. */
int offline__archive_copied(const struct backup_dir *archive, uint64_t *out, struct errmsg *em);

struct offline__archive_end {
    uint64_t copied;
    uint64_t last;    /* of the last entry, or of a later snapshot */
    uint64_t highest; /* of any entry, also one that was replaced */
    const char *torn; /* the segment that ends inside a record while no archiver runs, or NULL */
};

/* Returns true if it has, and then describes that in `em`. */
bool offline__archive_is_cut(const struct offline__archive_end *end, struct errmsg *em);

#endif
