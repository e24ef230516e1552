/* Applies raft entries to a store file with the server's own apply code. Inside of the module. */
#ifndef OFFLINE_DB_REPLAY_H
#define OFFLINE_DB_REPLAY_H

#include "offline/db_file.h"
#include "raft/raft_types.h"

struct offline__replay {
    const struct raft_entry *entries; /* borrowed; the first follows the consistent index */
    size_t entry_count;
    raft_index commit;  /* the last commit index in the WAL */
    uint64_t member_id; /* of the member that wrote the WAL */
};

/* Applies the committed entries to the LMDB store at `path` and returns their number in `*count`.
 * An entry is committed when it is at or below the commit index, or when the member is the sole
 * voter at that point: the commit index is not synced, and a sole voter commits what it writes.
 *
 * Errors: those of backend_lmdb_open(); E_CORRUPT an entry cannot be applied; E_NOSPACE, E_NOMEM,
 *         E_IO. The file then holds only part of the entries. */
int offline__replay(const struct offline_opts *o, const char *path, const struct offline__replay *r,
                    size_t *count, struct errmsg *em);

#endif
