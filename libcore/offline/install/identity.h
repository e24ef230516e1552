/* Identifies the data that `snapshot install` moves: the restored member, the member in place, and
 * the generations that earlier installations have set aside (swap.h).
 *
 * The IDs and the last index come from the WAL, and the name, the members and the revisions from
 * the store. A file that cannot be read is not an error, since damaged data must stay replaceable.
 *
 * Thread: one at a time. */
#ifndef OFFLINE_INSTALL_IDENTITY_H
#define OFFLINE_INSTALL_IDENTITY_H

#include "offline/install/install.h"
#include "pb/raftpb.h"

enum { OFFLINE__NAME_BYTES = 256 };

/* The facts about one member. A field that cannot be read is zero. */
struct offline__identity {
    struct pb_metadata ids;
    int64_t wal_end;
    bool has_voted; /* since a founding or restore; only read if the WAL is as short as theirs */
    bool has_store;
    char name[OFFLINE__NAME_BYTES];
    uint64_t applied, applied_term, member_count;
    int64_t compacted, revision;
};

/* Reads a store and a WAL directory. `members` is given for a restored member, whose rows must be
 * right as they are: they replace `*members`, which is NULL or a reference of the caller's. Any
 * other store's members are corrected (v2/correction.h). */
struct offline__identity offline__identify(const struct offline_opts *o, const char *store,
                                           const char *wal, struct membership **members);

/* Reads the files that are set aside as `generation`. */
struct offline__identity offline__identify_aside(const struct offline_opts *o,
                                                 const struct offline_swap *s, unsigned generation);

/* Returns whether an undo with the directories of `s` can bring `generation` back. */
bool offline__can_undo(const struct offline_swap *s, unsigned generation);

/* Fills `out->generations` with the generations that an undo can bring back.
 * Errors: those of offline_swap_last(). */
int offline__list_generations(const struct offline_opts *o, struct offline_installed *out,
                              struct errmsg *em);

/* Sets `out->in_place` for the member `id`, whose files are in place. */
void offline__name_in_place(struct offline_installed *out, const struct offline__identity *id);

#endif
