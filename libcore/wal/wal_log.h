/* The raft log that the records of a WAL amount to.
 *
 * A WAL only grows, so the raft log is what remains under these rules:
 *
 *   - An entry replaces the one at its index, and makes all later ones void.
 *   - A snapshot of an entry that the log lacks, or has with another term, was received from a
 *     leader. A conflicting entry and all later ones are void at once.
 *   - A received snapshot replaces the whole log when the next entry follows it, or a state commits
 *     it. After a crash before that, the member continues its old log.
 *
 * The log is kept as runs of entries with one term, so memory grows only with the number of leader
 * changes. Thread: one at a time for each object. */
#ifndef WAL_WAL_LOG_H
#define WAL_WAL_LOG_H

#include "base/buf.h"
#include "wal/wal_read.h"

/* --- one record after the other (wal_log.c) --------------------------------------------------- */

/* What one record does to the log. Its spans are borrowed from the reader of that record. */
struct wal_step {
    struct wal_view record;
    struct pb_entry entry;        /* of WAL_ENTRY */
    struct raft_hard_state state; /* of WAL_STATE */
    struct wal_snapshot snapshot; /* of WAL_SNAPSHOT */
    const char *fault;            /* static; unless NULL, the record cannot be decoded */

    /* The log's term at the index before the entry, or at that of the snapshot; 0: unknown. */
    raft_term known_term;
    raft_index void_from;     /* the log loses its entries from here on; 0: none */
    raft_term remaining_term; /* at the index before that; 0: unknown */
    raft_index installs;      /* the received snapshot at this index replaces the log; 0: none */
    bool received;            /* the snapshot is not one of this log */
    bool hole;                /* the entry follows neither the log nor a received snapshot */
};

/* Callers only read the public fields. */
struct wal_log {
    raft_index first, last;       /* of the entries that have a record; `first` > `last`: none */
    struct wal_snapshot received; /* has not replaced the log yet; index 0: none */

    /* private */
    struct buf runs;
    uint64_t records; /* that were applied */
    bool cut;         /* a snapshot has shortened the last run */
};

/* Begins at a segment whose name has the index `first`. Borrows `alloc` until wal_log_deinit(),
 * which also accepts a zeroed log. */
void wal_log_init(struct wal_log *log, const struct alloc *alloc, raft_index first);
void wal_log_deinit(struct wal_log *log);

/* Decodes a record and finds its effect, without changing the log.
 * Errors: E_CORRUPT it does not parse or has an unknown type; `out->fault` is set. */
int wal_log_judge(const struct wal_log *log, const struct wal_view *record, struct wal_step *out,
                  struct errmsg *em);

/* Applies the step that was judged last. After a hole the log begins again at that entry.
 * Errors: E_NOMEM, E_TOOBIG; the log is unchanged. */
int wal_log_apply(struct wal_log *log, const struct wal_step *step);

/* Returns the term at `index`, or 0 if the log does not know it. */
raft_term wal_log_term(const struct wal_log *log, raft_index index);

/* Returns the index of the last entry, or that of a later received snapshot. */
raft_index wal_log_reach(const struct wal_log *log);

/* Returns whether the step leaves out entries that come after `start`. */
bool wal_step_is_gap(const struct wal_step *step, raft_index start);

/* --- the entries that remain, in two passes (wal_log_reader.c) -------------------------------- */

/* In the caller's storage. Callers only read the public fields. */
struct wal_log_reader {
    struct wal_log log;
    /* Where wal_log_scan() has ended. The name lives until wal_log_close(). */
    const char *segment;
    uint64_t offset;
    bool torn; /* an incomplete record begins there */

    /* private */
    struct wal_reader *records;
    raft_index start;
    size_t first_segment;
    size_t run;       /* that has the entry after `given` */
    uint64_t ordinal; /* of the next record */
    raft_index given; /* the last entry that was returned */
};

/* Opens the WAL in `dir`, without locks, at the last segment that begins at or before `start`.
 *
 * Owner:  call wal_log_close() in any case.
 * Errors: as wal_reader_open(). */
int wal_log_open(struct wal_log_reader *r, const struct wal_opts *o, const char *dir,
                 raft_index start, struct errmsg *em);

/* The same, but missing segments are only reported when wal_log_scan() reaches them. */
int wal_log_open_partial(struct wal_log_reader *r, const struct wal_opts *o, const char *dir,
                         raft_index start, struct errmsg *em);

void wal_log_close(struct wal_log_reader *r);

/* Sees a step before it is applied. Anything but 0 ends the scan with that value. */
typedef int (*wal_step_fn)(void *arg, const struct wal_step *step, struct errmsg *em);

/* The first pass, which is made once: resolves the log up to its end, which may be a torn write.
 * A gap after `start` is shown to `each`, which may be NULL, but is never applied. After an error,
 * the log is that of the records before it.
 *
 * Errors: E_EOF a segment before the last ends inside a record; E_WAL_SEQUENCE a segment is
 *         missing; those of wal_reader_next(), wal_log_judge() and wal_log_apply(). */
int wal_log_scan(struct wal_log_reader *r, wal_step_fn each, void *arg, struct errmsg *em);

/* After a scan that returned 0, and before a rewind: returns whether a record has been appended. */
bool wal_log_has_grown(struct wal_log_reader *r);

/* Begins another pass after the scan, with the entry that follows `after`. */
void wal_log_rewind(struct wal_log_reader *r, raft_index after);

/* Returns the next entry of the resolved log, and its record unless `record` is NULL. Both are
 * valid until the next call. Records that were appended after the scan are ignored.
 * Errors: E_NOTFOUND the log lacks it; E_IO the WAL has changed; those of wal_reader_next(). */
int wal_log_next(struct wal_log_reader *r, struct pb_entry *out, struct wal_view *record,
                 struct errmsg *em);

#endif
