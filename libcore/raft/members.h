/* Queries about the members of the configuration that is in force. Thread: as raft/raft.h. */
#ifndef RAFT_MEMBERS_H
#define RAFT_MEMBERS_H

#include "raft/raft.h"

enum { RAFT_FOLLOWERS_MAX = 2 * RAFT_MEMBERS_MAX }; /* voters and learners */

/* Returns true if member `id` is a voter. */
bool raft_is_voter(const struct raft *r, raft_id id);

/* Returns the number of voters and learners, less one for this member. */
size_t raft_follower_count(const struct raft *r);

/* Writes the progress of every other member into `out`, and returns their number. */
size_t raft_followers(const struct raft *r, struct raft_progress_status out[RAFT_FOLLOWERS_MAX]);

#endif
