/* Decides which backups may be deleted; the functions change no file. Any thread.
 *
 * A backup is "suspect" if the cluster has shrunk so much that it may have been wiped. The backups
 * before a suspect one may be the only copies of the data, so they stay until the user runs a
 * backup with --accept-shrink. */
#ifndef BACKUP_RETENTION_H
#define BACKUP_RETENTION_H

#include "backup/catalog.h"

/* A backup stays if either rule keeps it. Without any rule, all stay. */
struct backup_retention {
    int64_t count;  /* of the newest backups that are present and not suspect; 0: no rule */
    int64_t age_ms; /* backups younger than this stay; 0: no rule */
};

/* Returns the backup that makes `m` suspect, or NULL. `m` is compared with the newest backup of the
 * `lineage` that it continues, and with its cluster's since. Without such a backup it is compared
 * with all, since a wipe may change both IDs. Suspect backups do not count, so a wiped cluster
 * stays suspect however often it is saved. */
const struct backup_manifest *backup_shrunk_since(const struct backup_catalog *c, size_t lineage,
                                                  const struct backup_manifest *m);

/* Returns whether only the keys without a lease count, since the others may simply have expired. */
bool backup_compares_unleased(const struct backup_content *before,
                              const struct backup_content *now);

/* Returns whether the revision has fallen, or the number of the keys that count has halved. */
bool backup_has_shrunk(const struct backup_content *before, const struct backup_content *now);

/* Returns the last backup that is suspect, or may be since its manifest is unreadable, and that no
 * backup with --accept-shrink follows. Returns NULL if there is none. `lineage` 0 stands for all,
 * among which the order is less sure than within one. */
const struct backup_entry *backup_unaccepted(const struct backup_catalog *c, size_t lineage);

/* Sets `expired` in the entries that `r` does not keep, now that the entry `newest` has been taken.
 * Only other backups of its lineage expire, and none unless it is present and not suspect. A backup
 * whose file has changed does not expire.
 *
 * Returns how many stay only because they do not follow backup_unaccepted(). */
size_t backup_retention_mark(struct backup_catalog *c, const struct backup_entry *newest,
                             struct backup_retention r);

#endif
