/* The write-ahead log: append records, make them durable, cut segments, let old ones go.
 *
 * One handle writes one folder; it holds a lock on every segment that it may still need. Records go
 * to a buffer and from there to the disk in whole pages; only wal_sync() makes them durable, one fdatasync
 * for all that was appended before it. After the first failed write or sync a handle takes no more: every
 * later call is E_IO, nothing is retried, and wal_open() tells what survived.
 *
 * Format: doc/formats/wal.md (byte-compatible with etcd 3.6 and 3.7). Reading: wal/wal_read.h.
 * Thread: a handle belongs to one thread at a time (the WAL thread). */
#ifndef WAL_WAL_H
#define WAL_WAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "base/log.h"
#include "env/clock.h"
#include "env/disk.h"
#include "raft/raft_types.h"

/* A segment's preallocated length, as upstream: decimal, not 64 MiB. */
#define WAL_SEGMENT_BYTES 64000000
/* The first segment is allocated in steps of this size. */
#define WAL_STEP_BYTES 12000000
/* Entries that one restart may hold in memory: 10,000 of the largest default request. */
#define WAL_CONTENTS_BYTES_MAX ((uint64_t)16 * 1024 * 1024 * 1024)
/* Of entries that are applied already, about this much is kept when the WAL is read. */
#define WAL_APPLIED_BYTES_MAX ((uint64_t)4 * 1024 * 1024)
/* Upstream's default for --max-wals. */
#define WAL_FILES_MAX_DEFAULT 5

enum wal_type { WAL_METADATA = 1, WAL_ENTRY = 2, WAL_STATE = 3, WAL_CRC = 4, WAL_SNAPSHOT = 5 };

/* A record as it is handed to the writer, already encoded. */
struct wal_record {
    enum wal_type type; /* not WAL_CRC or WAL_METADATA: heads are the writer's own affair */
    struct bytes data;
};

/* What a snapshot record names. */
struct wal_snapshot {
    raft_index index;
    raft_term term;
};

struct wal_step; /* wal/wal_log.h */

/* Is shown what each record does to the raft log, in their order. */
struct wal_observer {
    void (*step)(void *arg, const struct wal_step *step);
    /* The earlier records do not count: the log begins at the segment with this first index. */
    void (*restart)(void *arg, raft_index first);
    void *arg;
};

/* Borrowed for the call, its members for the life of the handle. */
struct wal_opts {
    const struct disk *disk;
    const struct alloc *alloc;   /* usable from any thread: entries are shared */
    const struct log *log;       /* may be NULL */
    const struct clock *clock;   /* may be NULL; times lines of progress */
    uint64_t segment_bytes;      /* 0: WAL_SEGMENT_BYTES */
    uint64_t contents_bytes_max; /* 0: WAL_CONTENTS_BYTES_MAX */
    raft_index applied;          /* entries up to it need not be kept in wal_contents; see there */
    bool unsafe_no_sync;         /* --unsafe-no-fsync: wal_sync() only flushes */
    const struct wal_observer *observer; /* of wal_survey(), during the call; may be NULL */
};

struct wal;
struct wal_contents; /* wal/wal_read.h */

/* Creates a WAL inside `dir`, which is created (0700) if it is absent. The first segment holds the
 * records crc(0), metadata, snapshot (0,0), and gets its name when it is durable. It has space for
 * WAL_STEP_BYTES; see wal_extend().
 *
 * Owner:   borrows metadata; gives `*out` (wal_close()).
 * Errors:  E_EXIST `dir` has segments, or a visible file other than lost+found and leftovers of a
 *          WAL, and nothing was changed; E_NOMEM; those of the disk. Nothing new is left then. */
int wal_create(const struct wal_opts *o, const char *dir, struct bytes metadata, struct wal **out,
               struct errmsg *em);

/* Checks that wal_create() will accept the existing `dir` once its segments are gone, changing
 * nothing. Errors: E_EXIST as wal_create(); E_NOMEM; those of the disk. */
int wal_check_reusable(const struct wal_opts *o, const char *dir, struct errmsg *em);
/* Checks that the file system of `dir` has space for a segment. Errors: E_NOSPACE. */
int wal_check_space(const struct wal_opts *o, const char *dir, struct errmsg *em);

/* Opens the log for writing at the snapshot `start` ((0,0): from the beginning): locks its segments without waiting,
 * reads them as wal_read() does, rewrites the records that `o->applied` does not prove
 * synced (wal_rewrite()), zeroes what lies behind the last one, and stands ready to append there.
 * A start snapshot without record is no error here (contents->start_found tells).
 *
 * Owner:   gives `*contents` (wal_contents_deinit()) and `*out` (wal_close()).
 * Errors:  E_EOF the last record is torn: wal_repair() once, then again; E_LOCKED; and those of wal_read(). */
int wal_open(const struct wal_opts *o, const char *dir, struct wal_snapshot start,
             struct wal_contents *contents, struct wal **out, struct errmsg *em);

/* wal_open(), and once wal_repair() and wal_open() again when that says E_EOF. `*repaired` (may be NULL) tells. */
int wal_open_repair(const struct wal_opts *o, const char *dir, struct wal_snapshot start,
                    struct wal_contents *contents, bool *repaired, struct wal **out,
                    struct errmsg *em);

/* Appends `n` records to the buffer; they are durable when the next wal_sync() returns 0.
 *
 * Owner:   borrows `rec` for the call.
 * Errors:  E_TOOBIG a record is over WAL_RECORD_BYTES_MAX, E_CORRUPT one does not parse: nothing was written;
 *          E_NOSPACE, E_IO, ...: `w` takes no more, wal_open() tells what survived. */
int wal_append(struct wal *w, const struct wal_record *rec, size_t n, struct errmsg *em);

/* What one raft batch persists: the entries in order, then `state` when it is not empty (NULL: none). Cuts the
 * segment when it is full, which also makes everything before durable; without space for the next one the cut is put
 * off and the segment grows.
 *
 * Owner:   borrows all for the call.   Errors: as wal_append(). */
int wal_save(struct wal *w, const struct raft_hard_state *state, const struct raft_entry *entries,
             size_t n, struct errmsg *em);

/* Appends the last state again, with this commit index, unless it has it already or there is none. For a snapshot: a start
 * takes what the store holds for committed, and may snapshot it, though the last state in the log says less after a power
 * cut; the next start would not use such a snapshot.
 * Errors: as wal_append(). */
int wal_save_commit(struct wal *w, raft_index commit, struct errmsg *em);

/* Appends a snapshot record; `conf` is NULL only for index 0. Asks for a sync; no cut.
 * Errors: as wal_append(); E_NOMEM nothing was written. */
int wal_save_snapshot(struct wal *w, struct wal_snapshot snap, const struct raft_conf_state *conf,
                      struct errmsg *em);

/* True when something appended since the last sync must be durable before anyone hears of it: an entry, a
 * snapshot, another term or vote. A moved commit index alone does not ask. */
bool wal_sync_due(const struct wal *w);

/* Writes the buffered records to the file, where readers see them, without a sync. Errors: as
 * wal_sync(). */
int wal_flush(struct wal *w, struct errmsg *em);

/* Makes everything appended so far durable. Errors: E_NOSPACE, E_IO; `w` takes no more. */
int wal_sync(struct wal *w, struct errmsg *em);

/* Allocates the next segment ahead of time, so that a cut is short; nothing to do when it is there. For idle
 * moments of the WAL thread. Errors: E_NOSPACE and others of the disk; `w` is as before. */
int wal_prepare_next(struct wal *w, struct errmsg *em);

/* Writes zeros after the last record if recent batches were small, so that the next ones can bypass
 * the page cache. Usually does nothing. For idle moments of the WAL thread; on a `slow` disk,
 * where the zeros pay for larger batches too, for any moment between two batches.
 * Errors: E_IO; `w` takes no more. A full disk is not an error. */
int wal_zero_ahead(struct wal *w, bool slow, struct errmsg *em);

/* ---- disk space: a full disk is met here, where it leaves the handle usable ---- */

/* Makes sure that records with `data_bytes` in all, `record_count` of them, can be written without
 * more disk space. Errors: E_NOSPACE and others of the disk; `w` is as before. */
int wal_reserve(struct wal *w, uint64_t data_bytes, size_t record_count, struct errmsg *em);

/* Returns what wal_extend() would allocate: up to WAL_STEP_BYTES, or 0 if the current segment has
 * its whole length or preallocation is limited. */
uint64_t wal_extension_bytes(const struct wal *w);
/* Allocates that much more, between two batches. Errors: as wal_reserve(). */
int wal_extend(struct wal *w, struct errmsg *em);

/* Bytes that are allocated and not written yet, in the current segment and in the next. */
uint64_t wal_room(const struct wal *w);
/* Returns the current segment's file, and its name in `*name`; borrowed until the next save. */
const struct disk_file *wal_tail_file(const struct wal *w, const char **name);

/* Returns the next segment to the file system, and all but `keep_bytes` of the unwritten part of
 * the current one. */
void wal_shrink(struct wal *w, uint64_t keep_bytes);

/* Sets the size of segments from now on (0: WAL_SEGMENT_BYTES), and rotates the current one if it
 * is that long. Errors: as wal_save(). */
int wal_set_segment_bytes(struct wal *w, uint64_t bytes, struct errmsg *em);

/* From now on, allocates only the first `bytes` of a new segment; wal_reserve() adds the rest. */
void wal_limit_preallocation(struct wal *w, uint64_t bytes);

/* The index from which a snapshot lets wal_release() drop a segment; 0: only one is held. */
raft_index wal_release_index(const struct wal *w);

/* Drops the locks of segments in front of the last one whose first index is < `index`, so that wal_purge() may take
 * them. Called when a snapshot record with `index` is durable. */
void wal_release(struct wal *w, raft_index index);

/* The index of the last entry written, or of a later snapshot record. */
raft_index wal_last_index(const struct wal *w);
/* The offset behind the last record, buffered ones included, in the current segment. */
uint64_t wal_offset(const struct wal *w);
/* Sequence number of the current segment. */
uint64_t wal_segment_seq(const struct wal *w);
/* Bytes handed to the disk since the handle was opened. */
uint64_t wal_written_bytes(const struct wal *w);
/* Returns how many of them the last sync covered. A sync without new records does not count. */
uint64_t wal_batch_bytes(const struct wal *w);

/* Syncs what is buffered (unless the handle has failed), removes the unused next segment, drops all locks and frees
 * `w` in any case. A NULL `w` is allowed. Errors: E_IO, E_NOSPACE from the last sync. */
int wal_close(struct wal *w, struct errmsg *em);

/* Frees `w` as a crash would: nothing is flushed or removed. */
void wal_abandon(struct wal *w);

/* True when `dir` holds at least one name that ends in ".wal". Errors: of the disk; no `dir` is no log. */
int wal_exists(const struct wal_opts *o, const char *dir, bool *exists, struct errmsg *em);

/* Looks at the last segment only and cuts off a torn record at its end, keeping a copy NAME.broken. Nothing to do
 * is success; `*repaired` (may be NULL) tells. Not while the log is open. Errors: E_LOCKED; E_WAL_CRC, E_CORRUPT what cannot
 * be repaired, nothing was changed. */
int wal_repair(const struct wal_opts *o, const char *dir, bool *repaired, struct errmsg *em);

/* What wal_repair() does to a torn segment, for tools that look for themselves: keeps a copy of the file `path` of folder `dir`,
 * PATH.broken (one that is there is replaced), then cuts `f`, that file open and locked, off at `offset`. All is synced;
 * after a crash the file is as before, or cut and the copy whole.
 *
 * On a nearly full disk the copy holds only the bytes from `offset` on. When even those do not fit,
 * a `torn` write, which was never acknowledged, is cut off without a copy.
 *
 * Owner: borrows `f`.   Errors: of the disk; the file may be cut all the same when the last sync failed. */
int wal_cut_off(const struct wal_opts *o, const char *dir, const char *path, struct disk_file *f,
                uint64_t offset, bool torn, struct errmsg *em);

/* Gives the last segment its header, if it has none, and syncs it. Reads the whole log, which must
 * not be open. Errors: those of wal_open(). */
int wal_complete_head(const struct wal_opts *o, const char *dir, struct errmsg *em);

/* Deletes the oldest segments while there are more than `keep` (0: none), stopping at the first that is locked.
 * `*removed` (may be NULL) counts. Any thread; the log may be open. */
int wal_purge(const struct wal_opts *o, const char *dir, size_t keep, size_t *removed,
              struct errmsg *em);

/* Likewise, but the segments with the entries from `from` on (0: none) stay. Returns 1 if that has
 * kept one, else 0 or an error. */
int wal_purge_before(const struct wal_opts *o, const char *dir, size_t keep, raft_index from,
                     size_t *removed, struct errmsg *em);

/* The segments that a purge leaves. */
struct wal_keep {
    size_t count;    /* the newest ones; 0: all */
    raft_index from; /* those with the entries from here on; 0: none */
    /* Those from this number on, as far as the newest of them fit into so many bytes. */
    uint64_t seq, seq_bytes_max;
};

enum { WAL_KEPT_BY_INDEX = 1, WAL_KEPT_BY_SEQ = 2 };

/* The general purge. Returns which of those rules would keep more than `count`, or an error. */
int wal_purge_except(const struct wal_opts *o, const char *dir, struct wal_keep keep,
                     size_t *removed, struct errmsg *em);

#endif
