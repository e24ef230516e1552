/* The verdicts of the corruption checks (test/spec/walkthroughs.md, section 11). Pure; any thread.
 *
 * Hashes can only be compared at equal revision and equal compact revision. A member that did not
 * respond is left out of `peers`. */
#ifndef NODE_NODE_CORRUPT_H
#define NODE_NODE_CORRUPT_H

#include "mvcc/compact.h"

struct node_hash {
    uint64_t member_id;
    struct mvcc_hash_answer answer;
};

/* At a start: returns the first peer whose hash differs from `own`, or NULL. */
const struct node_hash *node_hash_mismatch(const struct node_hash *own,
                                           const struct node_hash *peers, size_t count);

enum node_agreement { NODE_HASH_AGREES, NODE_HASH_DIFFERS, NODE_HASH_UNKNOWN };

/* Before a store gets checksums: do most of the comparable hashes, `own` included, equal `own`?
 * Without any other, only a sole voter's data counts as right. */
enum node_agreement node_hash_agreement(const struct node_hash *own, const struct node_hash *peers,
                                        size_t count, bool sole_voter);

/* The leader's periodic check. `own` was taken before the peers' hashes and `later` after them and
 * after a linearizable read. Fills `blamed` as node_compact_verdict() does, and returns how
 * many it names. */
size_t node_periodic_verdict(const struct node_hash *own, const struct mvcc_hash_answer *later,
                             const struct node_hash *peers, size_t count, size_t member_count,
                             uint64_t *blamed);

enum node_compact_verdict {
    NODE_HASHES_EQUAL,      /* on every member */
    NODE_HASHES_INCOMPLETE, /* equal, but not every member could be compared */
    NODE_HASHES_DIFFER
};

/* The leader's check of one compaction's hash, in a cluster of `member_count`. With
 * NODE_HASHES_DIFFER it fills `blamed` (capacity `member_count`) with the members outside the
 * majority, or with the single ID 0 if there is no majority. */
enum node_compact_verdict node_compact_verdict(const struct node_hash *own,
                                               const struct node_hash *peers, size_t count,
                                               size_t member_count, uint64_t *blamed,
                                               size_t *blamed_count);

#endif
