/* Which backups may be deleted. These functions only decide. Any thread. */
#ifndef BACKUP_RETENTION_H
#define BACKUP_RETENTION_H

#include "backup/catalog.h"

/* A backup stays if either rule keeps it. Without any rule, all stay. */
struct backup_retention {
    int64_t count;  /* the newest so many that are present and not suspect; 0: no such rule */
    int64_t age_ms; /* those that are younger; 0: no such rule */
};

/* Returns the backup that `m` must be compared with: the newest one of its cluster, in any history,
 * that is not suspect itself. A wiped cluster thus stays suspect however often it is saved. Returns
 * NULL if there is none. */
const struct backup_manifest *backup_baseline(const struct backup_catalog *c,
                                              const struct backup_manifest *m);

/* Returns whether the revision has fallen, or the number of keys has halved. */
bool backup_has_shrunk(const struct backup_content *before, const struct backup_content *now);

/* Returns whether two backups are of the same cluster and history. */
bool backup_same_history(const struct backup_manifest *a, const struct backup_manifest *b);

/* Sets `expired` in the entries that `r` does not keep, now that `newest` has been taken. Only
 * older backups of its cluster and history expire, and none unless `newest` is in `c`, present and
 * not suspect. A backup whose file has changed does not expire. */
void backup_retention_mark(struct backup_catalog *c, const struct backup_manifest *newest,
                           struct backup_retention r);

#endif
