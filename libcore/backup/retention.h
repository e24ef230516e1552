/* Which backups may be deleted. These functions only decide. Any thread. */
#ifndef BACKUP_RETENTION_H
#define BACKUP_RETENTION_H

#include "backup/catalog.h"

/* The history ID of every cluster that had none until it was upgraded or migrated: that of
 * INHERITED in node/node_raft_history.c. */
#define BACKUP_HISTORY_INHERITED UINT64_C(0xa0861502da3a6c19)

/* A backup stays if either rule keeps it. Without any rule, all stay. */
struct backup_retention {
    int64_t count;  /* the newest so many that are present and not suspect; 0: no such rule */
    int64_t age_ms; /* those that are younger; 0: no such rule */
};

/* Returns the backup that makes `m` suspect, or NULL. `m` is compared with the newest backup of its
 * cluster, if that is of its history. Otherwise it is compared with all, since a wipe may change
 * both IDs. Suspect backups do not count, so a wiped cluster stays suspect however often it is
 * saved. */
const struct backup_manifest *backup_shrunk_since(const struct backup_catalog *c,
                                                  const struct backup_manifest *m);

/* Returns whether the revision has fallen, or the number of keys has halved. */
bool backup_has_shrunk(const struct backup_content *before, const struct backup_content *now);

/* Returns whether two backups are of the same cluster and history. One without a history ID belongs
 * to BACKUP_HISTORY_INHERITED. */
bool backup_same_history(const struct backup_manifest *a, const struct backup_manifest *b);

/* Sets `expired` in the entries that `r` does not keep, now that `newest` has been taken. Only
 * older backups of its cluster and history expire, and none unless `newest` is in `c`, present and
 * not suspect. A backup whose file has changed does not expire. */
void backup_retention_mark(struct backup_catalog *c, const struct backup_manifest *newest,
                           struct backup_retention r);

#endif
