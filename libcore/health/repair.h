/* The repair of a damaged store, and the advice for damage that cannot be repaired
 * (doc/decisions/lineage.md).
 *
 * A member replaces its damaged store by the store of a healthy member, the donor. The member keeps
 * its ID and its WAL, so it can vote and acknowledge entries meanwhile.
 *
 *   1. apply    halts, and names the lowest index that a new store must have (node/node_repair.h)
 *   2. health   steps aside, and asks a donor in a report (health/report.h)
 *   3. donor    sends its store like a snapshot: HEALTH_DO_SEND_STORE
 *   4. health   accepts the store if the log has the store's index. The log then stays, and the
 *               store's list of members takes effect once the WAL has synced that commit index.
 *               Any other store is an ordinary snapshot, which only the leader can send.
 *   5. apply    drops the entries that the store contains, and installs the store
 *
 * A sole voter has no donor, so it keeps applying, and compactions delete the damaged rows that
 * were superseded. If most voters are damaged, they all do the same (HEALTH_DO_RESUME_APPLY), until
 * a donor appears or an entry needs a damaged row. */
#ifndef HEALTH_REPAIR_H
#define HEALTH_REPAIR_H

#include <stdbool.h>

#include "raft/raft_types.h"

/* What apply knows when it halts. */
struct health_damage {
    raft_index index; /* a new store must be at this index or later */
    bool abandoned;   /* apply has halted inside an entry */
    bool unusable;    /* apply cannot continue with the damaged store */
};

#define HEALTH_RESCUE_ADVICE                                                                       \
    "keep the data directory, and restore a backup, or what `etcd-utl snapshot save "              \
    "--skip-damaged` can rescue; see \"A damaged WAL or store\" in recovery.md"
/* For a member that has halted inside an entry. The read may succeed after a restart. */
#define HEALTH_RESTART_ADVICE                                                                      \
    "restart the member; if it stops at that entry again, run `etcd-utl check` on its data "       \
    "directory, and only if that finds damage, " HEALTH_RESCUE_ADVICE
#define HEALTH_SOLE_DAMAGE_ADVICE                                                                  \
    "put or delete that key if the row is its newest, then compact; if the damage "                \
    "remains, " HEALTH_RESCUE_ADVICE
#define HEALTH_SOLE_DAMAGE_CODE "keep,compact,rescue"

#endif
