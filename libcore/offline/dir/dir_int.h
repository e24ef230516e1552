/* What the parts of dir.h share. Inside of the module. */
#ifndef OFFLINE_DIR_INT_H
#define OFFLINE_DIR_INT_H

#include "offline/dir/dir.h"

#define OFFLINE__START_ONCE "start and stop the member once, and repeat the command"
#define OFFLINE__DIVERGED                                                                          \
    "the member is marked as diverged, so its data may differ from its cluster's"
#define OFFLINE__REJOINING                                                                         \
    "the member has begun to rejoin its cluster, so a start with --auto-rejoin discards this data"

/* Asserts that `d` was opened with its WAL, and has not been moved or unlocked since. */
void offline__dir_assert_with_wal(const struct offline_dir *d);

/* Sets the tail or `tail_error` once the start is inspected. A missing WAL is an error if its
 * directory was `named`. */
void offline__dir_find_tail(struct offline_dir *d, bool named);

/* Errors: E_NOENT there is no member/wal, and no other directory was named. */
int offline__dir_need_wal(const struct offline_dir *d, struct errmsg *em);

/* Sets `current`, `members` and `applied` to those of the store alone. */
void offline__dir_use_store(struct offline_dir *d);

/* After a catch-up: warns of what `current` may lack, and if the server would not start. */
void offline__dir_warn_of_rest(const struct offline_dir *d);

#endif
