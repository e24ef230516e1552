/* The recent terms of a committed log: which entries each has, and its first request.
 *
 * All committed logs of a cluster are prefixes of one log. After most volumes were rolled back,
 * that no longer holds, and a snapshot would replace the only copy of the other branch. So a
 * leader's snapshot carries its terms, and the receiver compares them with its own
 * (doc/decisions/lineage.md). A request's ID holds a time, which tells two branches apart even
 * if a term begins at the same index in both. The snapshot records of the WAL keep the terms whose
 * entries are purged.
 *
 * Thread: one at a time. The structure owns nothing, and begins zeroed. */
#ifndef NODE_NODE_TERMS_H
#define NODE_NODE_TERMS_H

#include "base/bytes.h"
#include "raft/raft_types.h"

enum {
    NODE_TERMS_MAX = 64, /* older ones are forgotten */
    NODE_TERM_BYTES = 40,
    NODE_TERMS_BYTES_MAX = NODE_TERMS_MAX * NODE_TERM_BYTES
};

struct node_term {
    raft_term term;
    raft_index first, last; /* the entries that are known to have it */
    raft_index request;     /* the term's first normal entry with data; 0: unknown */
    uint32_t request_crc;
    bool unbroken; /* every entry from the term's beginning to `last` was seen */
};

struct node_terms {
    struct node_term v[NODE_TERMS_MAX]; /* ascending */
    size_t count;
};

/* Notes an entry, unless a later one is known. `request` is the data of a normal entry, and empty
 * for a change of members. */
void node_terms_add(struct node_terms *t, raft_index index, raft_term term, struct bytes request);

/* Forgets the entries from `index` on. */
void node_terms_cut(struct node_terms *t, raft_index index);

/* Adds what `older` knows of the same log. */
void node_terms_merge(struct node_terms *t, const struct node_terms *older);

/* Returns the term that has the log's first request, or the newest term if there is no request yet.
 * Returns NULL if that is unknown, or if the member's entries, which begin behind `floor`, no
 * longer follow term 1. The result points into `t`. */
const struct node_term *node_terms_first_request(const struct node_terms *t, raft_index floor);

/* Gives the terms in at most NODE_TERMS_BYTES_MAX bytes, or NULL without memory. */
struct rcbuf *node_terms_encode(const struct node_terms *t, const struct alloc *alloc);

/* Replaces `*out`. Malformed data holds no terms. */
void node_terms_decode(struct bytes data, struct node_terms *out);

/* A place at which two logs differ. The terms are equal if only the requests differ. */
struct node_fork {
    raft_index index; /* 0: the logs agree as far as both are known */
    raft_term term, remote_term;
};

/* Returns the first difference that the terms of two committed logs prove. */
struct node_fork node_terms_compare(const struct node_terms *own, const struct node_terms *remote);

#endif
