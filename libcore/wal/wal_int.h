/* Shared inside the WAL module. */
#ifndef WAL_WAL_INT_H
#define WAL_WAL_INT_H

#include "base/buf.h"
#include "pb/raftpb.h"
#include "wal/wal.h"
#include "wal/wal_fs.h"
#include "wal/wal_log.h"
#include "wal/wal_read.h"

enum {
    WAL__SECTOR_BYTES = 512, /* what a disk writes whole; the torn-write test goes by it */
    WAL__PAGE_BYTES = 4096,  /* what an overflowing buffer is cut to */
    WAL__BUFFER_BYTES = 128 * 1024,
    /* One page each for alignment, a repeated block, an overflow, and the zeros of a last block. */
    WAL__MEMORY_BYTES = WAL__BUFFER_BYTES + 4 * WAL__PAGE_BYTES,
    WAL__NAME_BYTES_MAX = 64,
    WAL__FRAME_BYTES = 8 /* the length word */
};

/* ---- names and segments (wal_name.c) ---- */

struct wal__segment {
    uint64_t seq;
    raft_index first; /* index of the first entry that may be inside */
    char name[WAL__NAME_BYTES_MAX];
    struct disk_file *file; /* NULL while closed */
};

struct wal__segments {
    const struct alloc *alloc;
    struct wal__segment *v; /* by name, oldest first */
    size_t count;
    size_t cap;
};

/* SEQ-INDEX.wal; `text` is kept as it is. False when it is none. */
bool wal__name_parse(const char *text, struct wal__segment *out);
void wal__name_format(uint64_t seq, raft_index first, char out[WAL__NAME_BYTES_MAX]);

/* The folder's segments; other names get a warning. */
int wal__segments_list(const struct wal_opts *o, const char *dir, struct wal__segments *out,
                       struct errmsg *em);
/* Drops those in front of the last one with first <= `from`, and checks that numbers rise by one. */
int wal__segments_select(struct wal__segments *s, raft_index from, struct errmsg *em);
int wal__segments_reserve(struct wal__segments *s);
/* Closes all open files. */
void wal__segments_close(struct wal__segments *s, const struct disk *d);
void wal__segments_deinit(struct wal__segments *s);
/* Drops the first `n`, closing their files. */
void wal__segments_drop(struct wal__segments *s, const struct disk *d, size_t n);

/* ---- frames (wal_frame.c) ---- */

struct wal__frame {
    uint64_t record_bytes; /* the Record message */
    uint64_t pad_bytes;
};

/* The length word of a record of `record_bytes`. */
uint64_t wal__frame_encode(uint64_t record_bytes, uint64_t *pad_bytes);
struct wal__frame wal__frame_decode(uint64_t word);
/* True when a sector's piece of the bytes behind a length word is all zero; `offset` is theirs in the file. */
bool wal__torn(struct bytes behind, uint64_t offset);

/* ---- reader (wal_reader.c) ---- */

struct wal_reader {
    struct wal_opts o;
    struct wal_path dir;
    struct wal__segments segs;
    bool borrowed;          /* the files are a writer's, open already */
    size_t at;              /* segment being read */
    struct disk_file *file; /* NULL before the first read of it */
    uint64_t size_bytes;
    bool sized;      /* size_bytes is known */
    uint64_t offset; /* behind the last good record */
    uint32_t crc;
    uint64_t offset_before; /* of the last record asked for, and the crc before it */
    uint32_t crc_before;
    struct buf window; /* bytes of the file from `window_at` on */
    uint64_t window_at;
    char cause[128]; /* see wal_reader_cause() */
};

/* A reader over the open files of `segs`, which it copies; it closes none. */
int wal__reader_over(const struct wal_opts *o, const char *dir, const struct wal__segments *segs,
                     struct wal_reader **out);

/* Describes what is wrong with a record, and where it is. Returns `rc`. */
int wal__record_fault(const struct wal_view *v, int rc, const char *what, struct errmsg *em);

/* ---- the raft log (wal_log.c) ---- */

/* Consecutive entries with one term. A run may also begin with an installed snapshot. */
struct wal__run {
    raft_index first;
    raft_term term;
    uint64_t ordinal; /* of the record that began it */
};

static inline size_t wal__run_count(const struct wal_log *log)
{
    return log->runs.len / sizeof(struct wal__run);
}

static inline const struct wal__run *wal__run(const struct wal_log *log, size_t i)
{
    return (const struct wal__run *)(const void *)log->runs.data + i;
}

/* Begins a log at the segment that `r` is in. */
static inline void wal__log_init_at(struct wal_log *log, const struct wal_reader *r)
{
    wal_log_init(log, r->o.alloc, r->segs.v[r->at].first);
}

/* Reads, judges and applies the next record. Errors: those of the three. */
int wal__log_step(struct wal_log *log, struct wal_reader *r, struct wal_step *out,
                  struct errmsg *em);

/* ---- what a reader's records amount to (wal_contents.c) ---- */

/* Adds the step that was just read. */
int wal__collect_step(const struct wal_reader *r, const struct wal_step *s,
                      struct wal_snapshot start, struct wal_contents *c, struct errmsg *em);
/* Reads to the end. 0 at a clean end, else what ended it. */
int wal__collect(struct wal_reader *r, struct wal_snapshot start, struct wal_contents *c,
                 struct errmsg *em);
/* If the segments that were collected have no metadata, adds that of an earlier one, if any. */
int wal__collect_metadata(const struct wal_opts *o, const char *dir, struct wal_contents *c,
                          struct errmsg *em);
/* Moves `r` to the metadata of the newest segment that has any. Errors: as wal_read_owner(). */
int wal__find_metadata(struct wal_reader *r, struct wal_view *out, struct errmsg *em);

/* ---- writer (wal_write.c, wal_cut.c, wal_open.c) ---- */

struct wal {
    struct wal_opts o;
    struct wal_path dir;
    struct wal__segments segs; /* those whose locks are held; the last one is being written */
    uint8_t *memory;           /* WAL__MEMORY_BYTES */
    uint8_t *blocks;           /* the first page boundary in it */
    uint8_t *buffer;           /* WAL__BUFFER_BYTES + WAL__PAGE_BYTES, starting in that page */
    size_t buffered;
    uint64_t offset;    /* of the file, behind what was handed to the disk */
    uint64_t allocated; /* length of the file; `offset` passes it when nothing was reserved */
    uint32_t crc;
    uint8_t *metadata;
    size_t metadata_len;
    struct raft_hard_state state; /* last one in the log */
    raft_index last_index;
    struct disk_file *next; /* the prepared segment, locked, or NULL */
    uint64_t next_bytes;    /* its length */
    uint64_t next_limit;    /* of that length; 0: none */
    unsigned next_count;    /* prepared so far; its parity names the file */
    uint64_t written_bytes;
    uint64_t synced_bytes; /* `written_bytes` at the last sync */
    uint64_t batch_bytes;  /* of the last sync */
    uint64_t recent_bytes; /* a decaying sum of the bytes of each sync */
    uint64_t zeroed;       /* the end of the zeros that were written ahead, or 0 */
    size_t block_bytes;    /* of direct writes */
    bool direct;           /* the buffer is ready for them (wal_direct.c) */
    bool cached;           /* the page cache has records that are waiting for a sync */
    bool sync_due;         /* see wal_sync_due() */
    bool unsynced;         /* something was handed to the disk or the buffer since the last sync */
    bool put_off;          /* there was no room for the next segment */
    bool failed;           /* takes no more */
};

/* Behind the last record of the last segment. */
struct wal__end {
    uint64_t offset;
    uint32_t crc;
    raft_index start; /* of the snapshot that reading began at */
};

/* Opens and locks the segments from the one that has `from` on, without waiting. Close and deinit `*segs` in any case. */
int wal__lock_from(const struct wal_opts *o, const char *dir, raft_index from,
                   struct wal__segments *segs, struct errmsg *em);
/* A handle that appends to `segs`, which hold `c` and were read to `end`; they move into it. */
int wal__resume(const struct wal_opts *o, const char *dir, struct wal__segments *segs,
                struct wal_contents *c, struct wal__end end, struct wal **out, struct errmsg *em);
/* Allocates a handle without files; `metadata` is copied. */
int wal__new(const struct wal_opts *o, const char *dir, struct bytes metadata, struct wal **out);
/* Frees it; files are closed, nothing is written. */
void wal__free(struct wal *w);
struct wal__segment *wal__tail(struct wal *w);
/* Marks `w` as failed, says so, and returns `rc`. */
int wal__fail(struct wal *w, int rc, const char *what, struct errmsg *em);
/* Appends one record whose data is `a` then `b`. */
int wal__put_record(struct wal *w, enum wal_type type, struct bytes a, struct bytes b,
                    struct errmsg *em);
int wal__put_state(struct wal *w, struct raft_hard_state s, struct errmsg *em);
int wal__flush(struct wal *w, struct errmsg *em);
/* crc, metadata, and the last state if there is one. */
int wal__put_head(struct wal *w, struct errmsg *em);
int wal__cut(struct wal *w, struct errmsg *em);
/* Makes or reuses `path` as an empty, locked, preallocated file with the owner of `dir`. */
int wal__make_segment(const struct wal_opts *o, const char *dir, const char *path, uint64_t bytes,
                      struct disk_file **out, struct errmsg *em);
/* Deletes a file of `dir` if it can. */
void wal__remove(const struct wal_opts *o, const char *dir, const char *name);
/* Deletes prepared segments that a crash has left. */
void wal__remove_prepared(const struct wal_opts *o, const char *dir);
/* True when the file system of `dir` is known to have less than `bytes` free. */
bool wal__lacks_space(const struct wal_opts *o, const char *dir, uint64_t bytes);
/* Makes everything after `w->offset` read as zeros, durably. */
int wal__zero_tail(struct wal *w, struct errmsg *em);
/* Deletes the prepared segment, if any. */
void wal__drop_next(struct wal *w);

/* ---- direct writes (wal_direct.c) ---- */

/* Returns true if the buffer is to be written by wal__write_direct(). */
bool wal__is_direct(const struct wal *w);
/* Writes the buffer; the caller then advances `offset` and empties it. Errors: of the disk. */
int wal__write_direct(struct wal *w);
/* Counts a sync into the average size of a batch. */
void wal__note_batch(struct wal *w);

static inline bool wal__all_zero(const uint8_t *p, size_t n)
{
    return n == 0 || (p[0] == 0 && memcmp(p, p + 1, n - 1) == 0);
}

uint64_t wal__segment_bytes(const struct wal_opts *o);

#endif
