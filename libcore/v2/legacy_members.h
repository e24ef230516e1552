/* Inside v2: the members as etcd 3.5 and older know them, from the old store and the WAL.
 * Nothing here reads a file. Thread: any. */
#ifndef V2_LEGACY_MEMBERS_H
#define V2_LEGACY_MEMBERS_H

#include "membership/membership.h"
#include "v2/legacy_store.h"
#include "wal/wal_read.h"

/* Returns the ID in a path of the form DIR/ID or DIR/ID/NAME, or 0. */
uint64_t v2__id_below(struct bytes path, const char *dir);

/* Gives the members that `s` lists. Errors: those of membership_new(). */
int v2__members_of(const struct v2_store *s, struct membership **out);

/* Replaces `*members` by the result of the change and returns 1, or returns 0 if it is refused.
 * Errors: E_CORRUPT, E_NOMEM. */
int v2__members_change(struct membership **members, const struct pb_conf_change *cc,
                       size_t learners_max);

/* As v2__members_change(), for the promotion of a learner. */
int v2__members_promote(struct membership **members, uint64_t id);

/* Gives the members for a store that has applied `wal` up to `applied`, and lists `stored`. `first`
 * are those before the first entry. Borrows all. Errors: E_CORRUPT, E_NOMEM. */
int v2__members_at(struct membership *first, const struct wal_contents *wal,
                   const struct membership *stored, raft_index applied, struct membership **out);

/* Replaces `*members` by a version with the names and client URLs that they have published in `s`,
 * and in `wal` up to `applied`. Errors: E_NOMEM. */
int v2__members_publish(struct membership **members, const struct v2_store *s,
                        const struct wal_contents *wal, raft_index applied);

#endif
