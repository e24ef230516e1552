/* Reads bbolt files: the store of upstream etcd, and what `snapshot save` writes.
 *
 * Three ways in, all over `struct disk`, all read-only, none of which believes the file:
 *   bbolt_walk()   every bucket and row once, in order, with the whole consistency check; constant memory
 *   bbolt_face()   `struct backend` (read side), so that whatever works on our own store works on this one
 *   bbolt_info()   the meta pages
 *
 * bbolt_open() looks at the meta pages only. Behind it every page is checked by itself when it is read (number,
 * kind, bounds, order of keys), and a descent never goes deeper than BBOLT_DEPTH_MAX; that a page is used twice, or is
 * lost, only the walk can see.
 *
 * What follows behind the last page of the file (free space, the SHA-256 of a snapshot) is not looked at.
 * Format: doc/formats/bbolt.md. */
#ifndef BBOLT_BBOLT_H
#define BBOLT_BBOLT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "env/backend.h"
#include "env/disk.h"

struct bbolt;

enum {
    BBOLT_PAGE_BYTES_MIN = 1024,
    BBOLT_PAGE_BYTES_MAX = 65536,
    BBOLT_DEPTH_MAX = 64,        /* bbolt itself stays below 10 */
    BBOLT_KEY_BYTES_MAX = 32768, /* bbolt's own bound */
    BBOLT_SHA256_BYTES = 32,     /* what `snapshot save` puts behind the file */
    BBOLT_TRAILER_MODULO =
        512 /* a file with that trailer has 32 bytes more than a multiple of this */
};

struct bbolt_meta {
    bool valid; /* magic, version and checksum are right; else the rest is as found */
    uint32_t page_bytes;
    uint64_t root;       /* page of the root bucket */
    uint64_t free_list;  /* page, or BBOLT_NO_FREE_LIST */
    uint64_t page_count; /* the high water mark */
    uint64_t txn_id;
};

#define BBOLT_NO_FREE_LIST UINT64_MAX

struct bbolt_info {
    struct bbolt_meta meta[2];
    unsigned current;     /* which of the two counts */
    uint32_t page_bytes;  /* of the current one, as are the next two */
    uint64_t total_bytes; /* page_count * page_bytes: dbSize, "total size" */
    uint64_t txn_id;
    uint64_t file_bytes; /* what the file system says; never below total_bytes */
};

struct bbolt_opts {
    const struct alloc *alloc; /* used from any thread that uses the face; outlives the handle */
    const struct disk *disk;   /* outlives the handle */
    const char *path;          /* to open, or for texts only when `file` is given; copied */
    struct disk_file *file;    /* an open file that stays the caller's, or NULL */
    /* Of the face: spans of a cursor are valid until that cursor moves, not until read_end(). Memory is then a few
     * pages a cursor; otherwise each page that was touched is held until read_end(). get() is not affected. */
    bool short_spans;
};

/* Opens a file after a look at both meta pages.
 *
 * Owner:   borrows `o` for the call, its alloc and disk until bbolt_close(); gives `*out`.
 * Thread:  any. The file must not change while it is open.
 * Errors:  E_NOENT; E_EOF the file is empty; E_UNSUPPORTED it is no bbolt file (an LMDB one is named as such);
 *          E_CORRUPT neither meta page is valid, or the file is shorter than its pages; E_NOMEM, E_IO, ... */
int bbolt_open(const struct bbolt_opts *o, struct bbolt **out, struct errmsg *em);

/* No transaction of the face may be open. A NULL `b` is allowed. */
void bbolt_close(struct bbolt *b);

/* Valid until the file is closed. */
const struct bbolt_info *bbolt_info(const struct bbolt *b);

/* Changes the transaction number in the meta page at `page`, and its checksum. */
void bbolt_renumber(uint8_t *page, uint64_t txn_id);

/* --- the walk ----------------------------------------------------------------------------------- */

struct bbolt_walk_opts {
    /* A bucket begins, empty ones too; `name` may be one that is none of upstream's. NULL: not told. */
    int (*bucket)(void *arg, struct bytes name);
    /* A row of the bucket that began last. Spans are valid for the call. NULL: not told. */
    int (*row)(void *arg, struct bytes name, struct bytes key, struct bytes value);
    /* A fault. NULL: the first one ends the walk with E_CORRUPT. Otherwise the walk goes on beside the damage, and
     * ends with E_CORRUPT at its end; rows of damaged parts are left out. `why` is valid for the call. */
    int (*fault)(void *arg, uint64_t page, const char *why);
    /* Called now and then with bytes of pages seen so far, at most bbolt_info()->total_bytes. NULL: not told. */
    int (*progress)(void *arg, uint64_t done_bytes);
    void *arg;
    bool key_last; /* bucket "key" after all others, not in its place */
};

struct bbolt_stats {
    uint64_t bucket_count;
    uint64_t row_count[TABLE_COUNT]; /* of upstream's buckets */
    uint64_t other_row_count;
    bool bucket_met[TABLE_COUNT];
    uint64_t free_count;  /* pages that nothing uses, named by a stored free list or not */
    uint64_t fault_count; /* that were told to `fault` */
    /* Branches with one child, which releases up to 0.3.0 could write. They are readable, but
     * upstream panics when it deletes rows below one. */
    uint64_t lone_branch_count;
};

/* Goes through the whole file: every page of every bucket once, in key order, buckets in name order; pages used twice,
 * out of range, of a wrong kind, unreachable but not free, keys out of order or outside what the branch above says.
 * Buckets inside of buckets, which etcd never makes, are a fault.
 *
 * Memory: one bit a page, a page a level, some read windows, and the largest run of pages.
 * Errors: E_CORRUPT, with page and reason in `em` (of the first fault); E_NOMEM, E_IO; what a function of `o` returned other than 0.
 *         `stats` (may be NULL) is filled as far as the walk came. */
int bbolt_walk(struct bbolt *b, const struct bbolt_walk_opts *o, struct bbolt_stats *stats,
               struct errmsg *em);

/* Whether `name` is one of upstream's ten. */
bool bbolt_table_of(struct bytes name, enum table *out);

/* --- the face ----------------------------------------------------------------------------------- */

/* The functions over `b`, valid until it is closed. read_begin(), get() and cursors work as env/backend.h says (but see
 * short_spans); a bucket that is missing is an empty table. Damage met on the way is E_CORRUPT; what exactly is in
 * bbolt_fault(). begin() is E_UNSUPPORTED and the rest of the write side is never to be called. size(): pages in use are
 * known once a walk has ended well, until then all count as used. */
struct backend bbolt_face(struct bbolt *b);

/* The first damage that a read transaction met, "" if none; valid until read_end(). */
const char *bbolt_fault(const struct backend_read *r);

#endif
