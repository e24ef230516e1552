/* --force-new-cluster: removes the other members, unless the flag was left in the settings
 * (doc/decisions/lineage.md).
 *
 * Two or more other voters can commit writes without this member, while a single one cannot. Only
 * then can the flag split the cluster, or go back in its history. So only then is it checked, and
 * is the revision raised (storage/raise.h). A voter counts once the WAL has its addition, committed
 * or not, and until its removal is known to be committed. The revision is also raised if the start
 * drops writes, which it does after a change of members that is not known to be committed.
 *
 * member/last-start is empty if the member's last start lacked the flag, and has the word "forced"
 * if that start had the flag. Upstream, releases up to 0.7.0 and restores leave no such file.
 * A forced start is refused after a forced one. Without the file, it continues only if another
 * initial member is still a member, since a forced start would have removed that one.
 *
 * Thread: the one that starts the member. Arguments are borrowed. */
#ifndef STORAGE_FORCE_H
#define STORAGE_FORCE_H

#include "storage/start.h"

struct storage_identity {
    uint64_t cluster_id, member_id;
    struct bytes token; /* --initial-cluster-token */
};

struct storage_force_opts {
    bool forced;        /* this start has the flag */
    bool checks;        /* by storage_check_force(), before any member is removed */
    struct bytes token; /* for that check */
    int64_t revision;   /* of the store */
    /* Returns the revision of a new history that has reached at most `highest` here; 0: none. */
    int64_t (*choose)(void *arg, int64_t highest);
    void *arg;
};

/* Called at every start, after storage_open(). Removes the other members if the start is forced, or
 * continues a forced one that has planned to raise the revision. `st` then has the new entries.
 *
 * Returns 1 in either case, unless the directory is empty, and otherwise 0.
 * Errors: E_CONFIG the member is not a voter; as storage_check_force(); E_NOMEM, E_CORRUPT; those
 *         of the WAL and of the disk. */
int storage_force(struct storage_start *st, const struct storage_state *state,
                  const struct storage_force_opts *o, struct errmsg *em);

/* Checks a forced start. `members` are those of the store, and `disk` has its consistent index and
 * term, and the WAL's entries and hard state. Writes nothing.
 * Errors: E_EXIST the flag may be left over, with the remedies in `em`. */
int storage_check_force(const struct storage *s, struct storage_identity self,
                        const struct membership *members, const struct node_disk_state *disk,
                        struct errmsg *em);

/* Records whether this start has the flag. To be called once the removals of a forced start are
 * synced, so that an interrupted one can be repeated, and before the member serves.
 * Errors: those of the disk, only if `forced`. Another start goes on with a warning. */
int storage_note_start(const struct storage *s, bool forced, struct errmsg *em);

#endif
