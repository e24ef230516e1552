/* Tells a deliberate --force-new-cluster from one that was left in the settings
 * (doc/decisions/verdict.md).
 *
 * member/last-start is empty if the member's last start lacked the flag, and has the word "forced"
 * if that start had the flag. Upstream, releases up to 0.7.0 and restores leave no such file.
 *
 * Thread: the one that starts the member. Arguments are borrowed. */
#ifndef STORAGE_FORCE_H
#define STORAGE_FORCE_H

#include "node/node.h"
#include "storage/storage.h"

struct storage_identity {
    uint64_t cluster_id, member_id;
    struct bytes token; /* --initial-cluster-token */
};

/* Checks a forced start that would remove other members. `members` are those of the store, and
 * `disk` has its consistent term and the WAL's entries. Writes nothing.
 * Errors: E_EXIST the flag may be left over, with the remedies in `em`. */
int storage_check_force(const struct storage *s, struct storage_identity self,
                        const struct membership *members, const struct node_disk_state *disk,
                        struct errmsg *em);

/* Records whether this start has the flag. To be called once the removals of a forced start are
 * synced, so that an interrupted one can be repeated, and before the member serves.
 * Errors: those of the disk, only if `forced`. Another start goes on with a warning. */
int storage_note_start(const struct storage *s, bool forced, struct errmsg *em);

#endif
