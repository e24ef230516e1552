/* How many bytes the entries after an index take on the wire, in constant memory.
 *
 * Running totals are kept at some indexes, about 64 over the whole span, so an answer errs on the
 * side of more bytes by a few percent of that span. An entry that replaces another keeps the size
 * of the first. Thread: one at a time. It owns nothing, and begins zeroed. */
#ifndef NODE_NODE_LOG_SIZES_H
#define NODE_NODE_LOG_SIZES_H

#include "raft/raft_types.h"

enum { NODE_LOG_MARKS_MAX = 128 };

struct node_log_mark {
    raft_index index;
    uint64_t bytes; /* of all entries up to it */
};

struct node_log_sizes {
    struct node_log_mark marks[NODE_LOG_MARKS_MAX]; /* ascending */
    size_t count;
    struct node_log_mark last;
};

/* Forgets everything: the log now begins after `index`. */
void node_log_sizes_reset(struct node_log_sizes *s, raft_index index);

/* Counts an entry with that much data. After a gap, the log begins with this one. */
void node_log_sizes_add(struct node_log_sizes *s, raft_index index, size_t data_bytes);

/* Returns the lowest known index after which the entries are fewer than `bytes`, else the last. */
raft_index node_log_sizes_reach(const struct node_log_sizes *s, uint64_t bytes);

/* Forgets what is not needed for answers from `index` on, which makes those more exact. */
void node_log_sizes_drop(struct node_log_sizes *s, raft_index index);

#endif
