/* Discovery of a new member's cluster, before the server starts. Main thread only. */
#ifndef ETCD_SERVER_DISCOVER_H
#define ETCD_SERVER_DISCOVER_H

#include "base/log.h"
#include "config/config.h"

/* Returns whether the member has no WAL. The start itself reports a directory that cannot be
 * read. */
bool is_new_member(const struct config *c);

/* If `c` asks for discovery and the member has no WAL, or `rejoins`, finds the first members and
 * sets --initial-cluster and the settings that go with it. May block until the other members start.
 * Errors: those of discovery_peers_find() and discovery_registry_join(). */
int discover_cluster(struct config *c, bool rejoins, const struct log *log, struct errmsg *em);

/* Checks the settings and files of a new member's discovery, and contacts nobody.
 * Errors: those that discover_cluster() returns before its first request. */
int discover_check(struct config *c, const struct log *log, struct errmsg *em);

#endif
