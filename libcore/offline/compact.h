/* Offline compaction: the history of keys up to a revision is dropped from a snapshot file, or from the stopped data directory of
 * a cluster's only member. */
#ifndef OFFLINE_COMPACT_H
#define OFFLINE_COMPACT_H

#include "offline/db_file.h"

struct offline_compact_result {
    int64_t revision;
    uint64_t rows, dropped_rows;
    uint64_t before_bytes, after_bytes;
};

/* Compacts at `revision`, as a server would that had finished: what is needed to see the keys as they were then, or later, stays. The
 * file is written anew, as offline_defrag() does it.
 *
 * A data directory, or the store in one, first gets the committed entries of its WAL (dir/dir.h).
 * The store of a member of a larger cluster is refused, since it would differ from the others' from then on.
 * Errors: E_COMPACTED, E_FUTURE_REV, E_INVAL a revision below 1; E_UNSUPPORTED more members than
 * one, or a store whose directory is unknown, since it may be a member's;
 * those of offline_defrag() and offline_dir_prepare(). */
int offline_compact(const struct offline_opts *o, const char *file, int64_t revision, bool dry_run,
                    struct offline_compact_result *out, struct errmsg *em);

#endif
