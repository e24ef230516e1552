/* Choosing the backup of a directory that a restore begins with. Thread: one at a time. */
#ifndef BACKUP_CHOOSE_H
#define BACKUP_CHOOSE_H

#include "backup/catalog.h"

struct backup_wish {
    const struct backup_dir *archive; /* that will be replayed; NULL: none */
    int64_t revision, index;          /* the backup must not be later; 0: no limit */
    /* Reports a newer backup that is skipped for a reason that the user would not expect. */
    void (*warn)(void *arg, const char *text);
    void *warn_arg;
};

/* Finds the newest backup that fits the wish, is not suspect, and has its checksum.
 *
 * Errors: E_NOTFOUND there is none; E_UNSUPPORTED that backup is filtered; E_INVAL the archive may
 *         continue backups of several histories; those of backup_catalog_read(). */
int backup_choose(const struct backup_dir *d, const struct backup_wish *wish,
                  struct backup_manifest *out, struct errmsg *em);

#endif
