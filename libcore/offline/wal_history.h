/* The raft log that a WAL of any length amounts to, from an index on. Inside of the module.
 *
 * Opening reads the WAL once to learn which records were replaced later and where the log stops
 * being continuous. The entries are then read in a second pass, so memory grows only with the
 * number of leader changes. Records that are appended after the first pass are ignored.
 *
 * Thread: one at a time. */
#ifndef OFFLINE_WAL_HISTORY_H
#define OFFLINE_WAL_HISTORY_H

#include "apply/apply.h"
#include "base/buf.h"
#include "wal/wal_change.h"
#include "wal/wal_read.h"

struct offline__history {
    uint64_t member_id;   /* 0: no metadata was read */
    raft_term start_term; /* of the entry at the start index; 0: the log does not have it */
    uint64_t removed;     /* the member that this entry removes, or 0 */
    raft_index last;      /* the entries after the start are continuous up to here */
    raft_index commit;    /* the last commit index that refers to these entries */
    /* Why the log cannot be followed past `last` although it goes on: missing segments, an
     * installed snapshot, or damage. Empty when `last` is the end of the WAL. */
    struct errmsg gap;

    /* private */
    struct wal_opts opts;
    struct wal_reader *reader;
    struct buf spans;
    struct buf changes;
    struct buf started; /* member IDs */
    size_t span_at;
    uint64_t ordinal; /* of the next record */
    raft_index given; /* the last entry returned */
};

/* Reads the WAL in `dir` from the entry `start` on. A gap is not an error.
 *
 * Owner:  call offline__history_close() in any case.
 * Errors: E_WAL_FILE_NOT_FOUND there is no segment; E_NOMEM; those of the disk. */
int offline__history_open(struct offline__history *h, const struct wal_opts *o, const char *dir,
                          raft_index start, struct errmsg *em);
void offline__history_close(struct offline__history *h);

/* Returns the next entry after the start, valid until the next call, or E_NOTFOUND after `last`.
 * Needs `start_term` to be set. Errors: E_IO the WAL has changed; those of wal_reader_next(). */
int offline__history_next(struct offline__history *h, struct apply_entry *out, struct errmsg *em);

/* Returns the sum of the offline changes that follow the entries from the start up to `index`. */
struct wal_change offline__history_changes(const struct offline__history *h, raft_index index);

/* Returns whether an entry that was read announces this member, as each does at its start. */
bool offline__history_has_started(const struct offline__history *h, uint64_t member_id);

/* Returns whether an error of wal_reader_next() is about the content of a segment. */
bool offline__wal_is_damage(int rc);

#endif
