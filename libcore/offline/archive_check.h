/* Verifies a WAL archive, also while its archiver runs. Thread: any. */
#ifndef OFFLINE_ARCHIVE_CHECK_H
#define OFFLINE_ARCHIVE_CHECK_H

#include "backup/catalog.h"

/* Checks every record, and that the segments have all that the archiver has recorded as copied.
 * Errors: E_CORRUPT; E_NOMEM; those of the disk. */
int offline_archive_check(const struct backup_dir *archive, struct errmsg *em);

#endif
