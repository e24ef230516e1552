/* Decides who the members of upstream's store really are. The server and all tools ask here.
 *
 * etcd 3.5 and older take their members from the .snap files and the WAL, and never read the rows
 * of members in their store. Those rows can therefore be wrong. A restore by 3.4 keeps the old
 * cluster's rows. Releases 3.5.1 to 3.5.19 never update a row, so a promoted member stays a learner
 * there. This server reads only the rows, and would count the wrong voters.
 *
 * A correction has the real members at the store's consistent index, and the rows that a copy of
 * the store needs in order to list them. For a data directory they come from the .snap file and the
 * WAL, and for a store that a leader has sent, from the raft snapshot that came with it.
 *
 * Thread: any that may block. */
#ifndef V2_CORRECTION_H
#define V2_CORRECTION_H

#include "convert/convert.h"
#include "v2/legacy.h"

struct v2_correction {
    struct membership *members; /* the store's own, until a correction has succeeded */
    raft_index index;           /* of the members; at first the store's consistent index */
    struct bbolt_overlay *rows; /* sorted as a copy needs them; none if the store is right */
    size_t row_count;
    struct arena arena; /* private */
};

/* Returns whether the cluster version allows that etcd 3.5 or older has written these members. */
bool v2_members_are_old(const struct membership *stored);

/* Begins with the members of a store at `index`. Takes a reference of its own. */
void v2_correction_init(struct v2_correction *c, const struct alloc *alloc,
                        struct membership *stored, raft_index index);

/* Begins with those of the file `path`. Call v2_correction_deinit() also after an error.
 * Errors: those of convert_peek() and membership_load(). */
int v2_correction_read(struct v2_correction *c, const struct convert_opts *o, const char *path,
                       struct errmsg *em);

/* A zeroed `c` is allowed. */
void v2_correction_deinit(struct v2_correction *c);

/* Corrects old members by the files of `dir`, and leaves other members as they are.
 * Errors: those of v2_legacy_members(). */
int v2_correct_by_wal(struct v2_correction *c, const struct v2_legacy_dir *dir, struct errmsg *em);

/* Corrects the members by the ConfState of `snapshot`, if that is at the store's index.
 * Errors: E_AGAIN the members are old, and the store is ahead of it; E_NOMEM, E_TOOBIG. */
int v2_correct_by_snapshot(struct v2_correction *c, const struct raft_snapshot *snapshot,
                           struct errmsg *em);

/* Returns `o`, which has no overlay, for a copy with the corrected rows. It borrows from `c`. */
struct convert_opts v2_corrected(const struct v2_correction *c, struct convert_opts o);

#endif
