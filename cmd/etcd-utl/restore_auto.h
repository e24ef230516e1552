/* The token, the members and the revision that `snapshot restore` chooses for a new history. */
#ifndef ETCD_UTL_RESTORE_AUTO_H
#define ETCD_UTL_RESTORE_AUTO_H

#include "membership/membership.h"
#include "restore_source.h"

/* Returns a token that no cluster has had, in the run's arena; its data is NULL without memory. */
struct bytes restore_auto_token(struct utl *u);

/* Sets `*out` to an --initial-cluster with the voters that have started, in the run's arena.
 * Errors: E_CONFIG their names do not allow that; E_NOMEM. */
int restore_auto_members(struct utl *u, const struct membership *members, struct bytes *out,
                         struct errmsg *em);

/* Chooses a revision above `latest` and above all that the old cluster can have reached.
 * Errors: E_INVAL that would be 10^14 or more, or 2^53 or more if the cluster has passed 10^14. */
int restore_auto_revision(const struct restore_source *s, int64_t latest, int64_t *out,
                          struct errmsg *em);

/* Chooses a revision above `latest` and the other backups without the clock, where
 * restore_auto_revision() has failed. Warns, and clears `em`.
 * Errors: E_INVAL no higher one is left. */
int restore_next_revision(const struct restore_source *s, int64_t latest, int64_t *out,
                          struct errmsg *em);

/* Warns if a backup beside the restored one has a higher revision than `revision`. */
void restore_warn_of_low_revision(const struct restore_source *s, int64_t revision);

/* Writes restore.json into `dir`. Errors: E_NOMEM; those of the disk. */
int restore_auto_receipt(struct utl *u, const char *dir, const struct config_cluster *c,
                         int64_t revision, struct errmsg *em);

#endif
