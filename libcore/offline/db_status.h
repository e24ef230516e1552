/* What a store holds in sum: `snapshot status` and `hashkv` (bbolt-format.md 11), in one pass over the file and in memory that
 * does not grow with it. */
#ifndef OFFLINE_DB_STATUS_H
#define OFFLINE_DB_STATUS_H

#include "offline/db_file.h"

enum { OFFLINE_VERSION_BYTES = 32 };

struct offline_status {
    uint32_t hash;                       /* of all tables: names, keys and values */
    int64_t revision;                    /* of the last row; 0: there is none */
    uint64_t total_keys;                 /* that are not deleted */
    uint64_t unleased_keys;              /* those of them without a lease */
    bool has_bump_mark;                  /* both include the empty key of `--bump-revision` */
    uint64_t total_bytes;                /* pages x page size */
    char version[OFFLINE_VERSION_BYTES]; /* of the storage, "3.7.0"; "" older than 3.6 */
    uint64_t row_count[TABLE_COUNT];
    int64_t compact_revision; /* finished; -1: never */
    uint64_t consistent_index, term;
};

/* Errors: those of offline_db_scan(); E_CORRUPT a row of `key` has no revision for its key, or no KeyValue. */
int offline_db_status(struct offline_db *db, struct offline_status *out, struct errmsg *em);

struct offline_hashkv {
    uint32_t hash;
    int64_t hash_revision;
    int64_t compact_revision; /* -1: never */
};

/* The hash of the history of keys at `revision`, 0: the latest, equal to that of a server over the same store. A
 * compaction that is scheduled but not finished counts as carried out; the file is left as it is.
 *
 * Errors: E_COMPACTED, E_FUTURE_REV (upstream's words without a prefix in `em`); those of offline_db_status(). */
int offline_db_hashkv(struct offline_db *db, int64_t revision, struct offline_hashkv *out,
                      struct errmsg *em);

#endif
