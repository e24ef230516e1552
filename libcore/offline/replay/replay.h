/* Applies raft entries to a copy of a store with the server's own apply code. Inside of the module.
 */
#ifndef OFFLINE_REPLAY_H
#define OFFLINE_REPLAY_H

#include "apply/apply.h"
#include "offline/db_file.h"
#include "raft/raft_types.h"

/* Borrows each entry that has made a revision, for the call. An error ends the replay. */
struct offline__observer {
    int (*made)(void *arg, int64_t revision, const struct apply_entry *e, struct errmsg *em);
    void *arg;
};

struct offline__replay {
    /* Returns the next entry, valid until the next call, or E_NOTFOUND after the last. The first
     * one follows the consistent index. */
    int (*next)(void *arg, struct apply_entry *out, struct errmsg *em);
    /* Makes `next` begin again. Only `takes_all` needs it. */
    void (*rewind)(void *arg);
    /* Returns whether this learner is known to have run. If not, an entry that adds it and names no
     * limit is judged by upstream's default (doc/decisions/raft.md). NULL: all have. */
    bool (*has_started)(void *arg, uint64_t member_id);
    /* Returns the last revision to which a forced start has raised the store up to the entry at
     * `index`, or 0. The replay ends there if `to_revision` was skipped. May be NULL. */
    int64_t (*raised)(void *arg, raft_index index);
    void *arg;
    struct offline__observer observer;   /* may be zero */
    const struct bbolt_overlay *overlay; /* rows that the copy gets before the first entry */
    size_t overlay_count;
    raft_index commit;   /* the last commit index in the WAL */
    uint64_t member_id;  /* of the member that wrote the WAL */
    int64_t to_revision; /* stop when the store has this revision; 0: no limit */
    raft_index to_index; /* stop after this entry; 0: no limit */
    bool takes_all;      /* also the entries that are not known to be committed */
    bool compact;        /* run the compactions, so that a long replay stays as small as a member */
    bool keeps_kind;     /* the result has the store's kind; otherwise it is LMDB */
};

/* How far a replay came, also one that failed. */
struct offline__replayed {
    bool copied;         /* the temporary copy was made */
    int64_t revision;    /* 0: it was not loaded */
    raft_index index;    /* of the last entry that was applied */
    size_t in_doubt;     /* the last so many of them are not known to be committed */
    raft_index unusable; /* such an entry that could not be applied, or 0 */
};

/* Copies `store`, which has been scanned, to `temp_dir` and applies the committed entries to the
 * copy. An entry is committed when it is at or below the commit index, or when the member is the
 * sole voter at that point: the commit index is not synced, and a sole voter commits what it
 * writes.
 *
 * For the same reason, any later entry may have been acknowledged. `takes_all` applies those too,
 * as if the member had won the next election. That is safe if the result ends the cluster: a client
 * without a response must allow for either outcome. One that cannot be applied ends the replay,
 * with a warning.
 *
 * Owner:  gives `*out`, the copy, whose file has no name any more.
 * Errors: those of backend_lmdb_open() and `next`; E_CORRUPT an entry cannot be applied, or
 *         may depend on a row that the scan has skipped; E_NOSPACE, E_NOMEM, E_IO. */
int offline__replay(struct offline_db *store, const struct offline__replay *r,
                    struct offline__replayed *done, struct offline_db **out, struct errmsg *em);

/* Tells `o->warn` how many entries of the WAL in `path` that are not known to be committed were
 * included, and how many left out. */
void offline__warn_of_uncommitted(const struct offline_opts *o, const char *path, size_t included,
                                  size_t left_out);

/* Replaces `*db`, a snapshot, by a temporary copy with the entries of `wal_dir`, as a restore does
 * (point_in_time.c). It runs no compaction, and ends with a warning at a gap. On an error `*db` is
 * unchanged. Errors: E_INVAL the WAL does not continue the snapshot; those of offline__replay(). */
int offline__replay_observed(const char *wal_dir, struct offline_db **db,
                             struct offline__observer observer, struct errmsg *em);

#endif
