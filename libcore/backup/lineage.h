/* Which backups are of one lineage, and their order (rules: lineage.c). IDs alone do not tell:
 * upstream's clusters keep theirs through a restore. These functions only decide. Any thread. */
#ifndef BACKUP_LINEAGE_H
#define BACKUP_LINEAGE_H

#include "backup/catalog.h"

/* The lineage ID of every cluster that had none until it was upgraded or migrated: that of
 * INHERITED in health/health_lineage.c. */
#define BACKUP_LINEAGE_INHERITED UINT64_C(0xa0861502da3a6c19)

/* Returns the lineage ID, or BACKUP_LINEAGE_INHERITED for a backup without one. */
uint64_t backup_lineage_id(const struct backup_manifest *m);

/* Returns whether two backups have the same cluster ID, lineage ID and branch. */
bool backup_same_branch(const struct backup_manifest *a, const struct backup_manifest *b);

/* Returns whether a cluster can get from the state `a` to `b`. */
bool backup_leads_to(const struct backup_content *a, const struct backup_content *b);

/* Sets `lineage` in the entries and `lineage_count`, and sorts them as catalog.h describes. */
void backup_lineage_sort(struct backup_catalog *c);

/* Sets the branch of `m`, which has just been taken and is not in `c`. Returns the number of the
 * lineage that it continues, or 0. `*other` is set to a backup that has the same IDs and is not
 * continued by `m`, or to NULL. */
size_t backup_lineage_place(const struct backup_catalog *c, struct backup_manifest *m,
                            const struct backup_manifest **other);

/* Returns whether `a` came before `b`: by index within a lineage, and otherwise by the uptime of
 * one boot or by sequence number. */
bool backup_came_before(const struct backup_entry *a, const struct backup_entry *b);

/* Returns whether the clock and the sequence numbers both put `a` before `b`. */
bool backup_surely_before(const struct backup_manifest *a, const struct backup_manifest *b);

#endif
