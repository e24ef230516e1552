/* Verifies a WAL archive, also while its archiver runs. Thread: any. */
#ifndef OFFLINE_ARCHIVE_CHECK_H
#define OFFLINE_ARCHIVE_CHECK_H

#include "backup/catalog.h"
#include "offline/db_file.h"

/* Checks every record, and that the segments have all that the archiver has recorded as copied.
 * Errors: E_CORRUPT; E_NOMEM; those of the disk. */
int offline_archive_check(const struct backup_dir *archive, struct errmsg *em);

/* Checks that a replay can begin at the newest backup that may be of the archive's history, and
 * meets no gap. `c` lists the directory `backups`. Of a filtered backup, only the manifest counts.
 * An archive that is merely behind or in doubt passes, with a remark in `em`.
 * Errors: E_CORRUPT a replay would be refused; E_NOMEM; those of the disk. */
int offline_archive_continues(const struct offline_opts *o, const char *archive,
                              const char *backups, const struct backup_catalog *c,
                              struct errmsg *em);

#endif
