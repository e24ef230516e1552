/* Inside of module raft: what the changes of members in a log prove (raft_infer.c). */
#ifndef RAFT_INFER_INT_H
#define RAFT_INFER_INT_H

#include "raft/raft.h"

/* Returns true if one of the message's entries is a change of members. */
bool raft__has_conf_change(const struct raft_message *m);

/* Returns false for the changes that a bootstrap, a restore or a forced start writes. */
bool raft__change_was_proposed(const struct raft_entry *e);

/* Raises a follower's commit index, and its term, as far as the changes in its log prove. */
void raft__infer_commit(struct raft *r);

#endif
