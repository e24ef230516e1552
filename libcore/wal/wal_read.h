/* Reading a write-ahead log: a stream of records in constant memory, and what a restart or a tool makes of it.
 *
 * Error kinds, each told apart by its code:
 *   E_EOF                     unexpected end: the log stops inside a record (torn write)
 *   E_WAL_CRC                 crc mismatch
 *   E_WAL_SNAPSHOT_NOT_FOUND  no record for the start snapshot
 *   E_WAL_SNAPSHOT_MISMATCH   a record with the start's index and another term
 *   E_WAL_HOLE                an entry behind a hole ("slice bounds out of range")
 *   E_WAL_METADATA            conflicting metadata
 *   E_WAL_FILE_NOT_FOUND      no segment starts at or before the start snapshot
 *   E_WAL_SEQUENCE            a segment in the middle is missing
 *   E_CORRUPT                 a record that is whole but does not parse, or of unknown type
 *   E_TOOBIG                  a record over WAL_RECORD_BYTES_MAX, or more entries than the options allow
 * and what the disk and the allocator say. The message names file and offset.
 *
 * What the records hold is read with pb/raftpb.h. */
#ifndef WAL_WAL_READ_H
#define WAL_WAL_READ_H

#include "pb/raftpb.h"
#include "wal/wal.h"

/* ---- the stream ---- */

struct wal_reader;

struct wal_view {
    int64_t type;        /* an enum wal_type, or what the log holds instead */
    uint32_t crc;        /* as stored */
    struct bytes data;   /* borrowed until the next call with the reader */
    const char *segment; /* file name; lives as long as the reader */
    uint64_t seq;        /* of that segment */
    uint64_t offset;     /* of the record in it */
    uint64_t end_offset; /* behind the record and its padding */
};

/* Opens the segments from the last one that starts at or before `from` on, read-only, without locks.
 *
 * Owner:   gives `*out` (wal_reader_close()).
 * Errors:  E_WAL_FILE_NOT_FOUND, E_WAL_SEQUENCE, E_NOENT no such folder. */
int wal_reader_open(const struct wal_opts *o, const char *dir, raft_index from,
                    struct wal_reader **out, struct errmsg *em);

/* All segments that are there, whatever their numbers. Errors: E_WAL_FILE_NOT_FOUND when there is none. */
int wal_reader_open_all(const struct wal_opts *o, const char *dir, struct wal_reader **out,
                        struct errmsg *em);

/* The next record; crcs and the chain are checked. E_NOTFOUND at the clean end; calling again looks whether the last
 * segment has grown. On E_WAL_CRC `*out` is filled all the same and the reader stands behind the record with the
 * stored crc as its own, so a tool may go on. After any other error only close. */
int wal_reader_next(struct wal_reader *r, struct wal_view *out, struct errmsg *em);

/* Returns why wal_reader_next() last failed on a record: its message without file and position. */
const char *wal_reader_cause(const struct wal_reader *r);

/* Where the last good record ended: offset in, and number of, the segment being read; and the running crc. */
uint64_t wal_reader_offset(const struct wal_reader *r);
uint64_t wal_reader_seq(const struct wal_reader *r);
uint32_t wal_reader_crc(const struct wal_reader *r);
size_t wal_reader_segment_count(const struct wal_reader *r);
/* Which of the segments, in the order of their names, is being read. */
size_t wal_reader_at(const struct wal_reader *r);

/* A segment by its place; the name lives as long as the reader. */
struct wal_segment_info {
    const char *name;
    uint64_t seq;
    raft_index first; /* of the first entry that may be inside, as the name says */
};
struct wal_segment_info wal_reader_segment(const struct wal_reader *r, size_t i);

/* Moves a reader of a directory to `offset` of its segment `i`, where the running crc is `crc`.
 * The start of a segment is (0, 0). */
void wal_reader_seek(struct wal_reader *r, size_t i, uint64_t offset, uint32_t crc);

/* Returns the bytes that the record of the last successful wal_reader_next() has in its file. They
 * are borrowed until the next call with the reader. */
struct bytes wal_reader_frame(const struct wal_reader *r);

/* For who follows a log that is being written. Behind an error of wal_reader_next() in the last segment, which may have been
 * met while a record was only half written: the reader stands before that record again. */
void wal_reader_again(struct wal_reader *r);
/* Takes in the segments that came since the reader was opened. Call it at the clean end only, and read on before
 * it is believed that the old last segment holds no more. Names handed out before are gone. `*count` is how many came. Errors: E_WAL_SEQUENCE, of the disk. */
int wal_reader_more(struct wal_reader *r, size_t *count, struct errmsg *em);

void wal_reader_close(struct wal_reader *r); /* NULL is allowed */

/* Reads the member and the cluster that wrote the last segment. If it has records but no metadata,
 * the segment before it tells. Errors: E_NOTFOUND there is no metadata; those of the reader. */
int wal_read_owner(const struct wal_opts *o, const char *dir, struct pb_metadata *out);

/* The same of the first segment, for a WAL whose end may be damaged. */
int wal_read_first_owner(const struct wal_opts *o, const char *dir, struct pb_metadata *out);

/* Where the record of a committed entry is. All zero: nowhere. */
struct wal_place {
    raft_index index;
    uint64_t seq, offset;
    uint32_t crc; /* before the record */
};

struct wal_rewrite {
    struct disk_file *file; /* the last segment, open for writing */
    struct wal_place start; /* reading begins here if it is in that segment, or else at its head */
    uint64_t confirmed;     /* records that end at or before this offset are only read */
    uint64_t end;           /* where the caller has seen the records end; 0: it has not looked */
};

/* Verifies the records at the end of the log in `dir`, and writes them again in place. A program
 * that continues a log calls this for all that no sync is known to have covered, and then syncs.
 * A sync alone does not write pages whose write has failed in an earlier process.
 *
 * Owner:   borrows all for the call.
 * Errors:  E_IO the records no longer reach `end`; those of the reader, and of the disk except
 *          E_NOSPACE, so that a log on a full disk still opens. */
int wal_rewrite(const struct wal_opts *o, const char *dir, const struct wal_rewrite *job,
                struct errmsg *em);

/* ---- all at once ---- */

struct wal_contents {
    const struct alloc *alloc;
    uint8_t *metadata; /* NULL while none was met */
    size_t metadata_len;
    struct raft_hard_state hard_state; /* the last one; zeros when there is none */
    struct raft_entry *entries;        /* those behind the start snapshot, without holes */
    /* When entries up to `applied` of the options were too many to keep: the last one left out.
     * `entries` then follow it instead of the start snapshot. Index 0: none. */
    struct wal_snapshot skipped;
    size_t entry_count;
    size_t entry_cap;
    uint64_t entry_bytes;  /* of all entries' data */
    raft_index last_index; /* of the last entry record met, also one at or below the start */
    /* The last entry up to `applied` of the options. It was synced before the store took it. */
    struct wal_place applied;
    bool start_found; /* the start snapshot's record was met */
    bool has_head;    /* the last segment with records has a metadata record */
    bool torn;        /* read-only: the log ended inside a record */
};

#define WAL_CONTENTS_EMPTY ((struct wal_contents){0})

void wal_contents_deinit(struct wal_contents *c);

/* Reads the log from the snapshot `start`, read-only, as a tool does: a torn end is fine.
 *
 * Owner:   gives `*out` (wal_contents_deinit()); on error it holds what was read up to E_WAL_HOLE, and the whole on
 *          E_WAL_SNAPSHOT_NOT_FOUND; else it is empty. Deinit in any case. */
int wal_read(const struct wal_opts *o, const char *dir, struct wal_snapshot start,
             struct wal_contents *out, struct errmsg *em);

enum { WAL_PLACES_MAX = 16 };

/* Where the latest slices ended, so that the next one need not read its segment from the start.
 * Begins zeroed, and belongs to one thread at a time. */
struct wal_places {
    struct wal_place v[WAL_PLACES_MAX];
    size_t next;
};

/* Returns the place that is nearest to `index` and not after it, or none. */
struct wal_place wal_places_find(const struct wal_places *p, raft_index index);
void wal_places_add(struct wal_places *p, struct wal_place place);

/* Reads committed entries lo <= index < hi back, those that raft dropped from memory; a writer may be at work on the log, but what is
 * asked for must be on disk. As many as fit `bytes_max` of data, but two at least when there are two; from the segment
 * that has `lo` up to the state record that commits them. Unless `place` is NULL, reading may
 * begin there, and on success it is moved to the last entry.
 *
 * Owner:   gives `*out`, an array of `*n` > 0 (raft_entries_free() with o->alloc).
 * Errors:  E_NOTFOUND the log does not have them any more, or not all; E_NOMEM, and those of the reader. */
int wal_read_entries(const struct wal_opts *o, const char *dir, raft_index lo, raft_index hi,
                     uint64_t bytes_max, struct wal_place *place, struct raft_entry **out,
                     size_t *n, struct errmsg *em);

/* The snapshot records of the whole log with index <= the commit index of its last state record, in log order.
 *
 * Owner:   gives `*out`, an array of `*n` (wal_snapshots_free()). */
int wal_snapshots(const struct wal_opts *o, const char *dir, struct wal_snapshot **out, size_t *n,
                  struct errmsg *em);
void wal_snapshots_free(const struct wal_opts *o, struct wal_snapshot *list, size_t n);

/* ---- a start that reads each segment once ---- */

struct wal_survey {
    struct wal_snapshot *snapshots; /* as of wal_snapshots() */
    size_t snapshot_count;
    raft_index last_index; /* of the last entry, or of a later snapshot */
    bool repaired;         /* wal_survey_open() has cut off a torn end */
    size_t stray_segments; /* before a gap; the log begins after them */
    /* private */
    struct wal_opts opts;
    const char *dir;
    struct wal_gathered *gathered;
};

/* Reads the whole log and changes nothing. With a `guess` (may be NULL) of the snapshot that it will be opened at, the segments
 * from there on are locked, if they can be, and their entries kept.
 *
 * A purged segment can come back, whole or in part, as after a second rsync. So the log begins
 * after the last gap between segments, if the later ones reach back to the newest snapshot.
 *
 * Owner:   borrows `dir` until wal_survey_deinit(), for which it gives `*out`.
 * Errors:  of the reader; a torn end is none. If they do not reach back: E_WAL_SEQUENCE a segment
 *          is missing; E_WAL_CRC a segment does not continue the one before. */
int wal_survey(const struct wal_opts *o, const char *dir, const struct wal_snapshot *guess,
               struct wal_survey *out, struct errmsg *em);

/* As wal_open_repair(); when the guess was `start` and the log is sound, nothing is read again. */
int wal_survey_open(struct wal_survey *s, struct wal_snapshot start, struct wal_contents *contents,
                    struct wal **out, struct errmsg *em);

/* A zeroed survey is allowed. */
void wal_survey_deinit(struct wal_survey *s);

#endif
