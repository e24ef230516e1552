/* Writes bbolt files, front to back, from sorted rows.
 *
 * The meta pages come first in the file and name the root page and the number of pages, so the rows are walked twice: the
 * plan counts (it needs lengths only), then the bytes are pulled in order. A page is numbered when it is complete, a branch
 * right behind its last child, so that one open page a level is all that is ever held. Upstream opens the result and
 * its check finds nothing; all pages are as full as they can be, and none is free.
 *
 *     bbolt_writer_new -> bbolt_writer_plan until 0 -> bbolt_writer_bytes -> bbolt_writer_read until 0 bytes
 *
 * Thread: any, one at a time. Rejected: one pass with the meta pages last (no stream), levels of branches
 * behind all leaves (each costs a further pass over the keys). */
#ifndef BBOLT_BBOLT_WRITE_H
#define BBOLT_BBOLT_WRITE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "env/backend.h"
#include "env/disk.h"

/* Where rows come from. Each walk must give the same rows; keys rise strictly and are 1 to BBOLT_KEY_BYTES_MAX bytes. */
struct bbolt_source {
    size_t bucket_count;
    const struct bytes *names; /* rising; borrowed */
    /* To the start of a bucket. */
    int (*rewind)(void *arg, size_t bucket, struct errmsg *em);
    /* The next row of that bucket; E_NOTFOUND behind the last. Spans are valid until the next call. */
    int (*next)(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em);
    void *arg;
    /* May be NULL. The writer sets it before a rewind when values need only have their length, and
     * no data. */
    bool *lengths_only;
};

/* A row in place of (or beside) one of a store. */
struct bbolt_overlay {
    enum table table;
    struct bytes key;
    struct bytes value;
};

/* A source over one read transaction of any backend: its ten tables, under their names. In the caller's storage, not to be
 * moved. `overlay` and `overlay_count` may be set between init and first use. */
struct bbolt_tables {
    struct bbolt_source source; /* what to hand to the writer */
    const struct backend *backend;
    struct backend_read *read;
    struct bytes names[TABLE_COUNT];
    /* Sorted by table, then key; a NULL value.data takes the row out. Borrowed. */
    const struct bbolt_overlay *overlay;
    size_t overlay_count;

    /* where it stands */
    struct backend_cursor *cursor;     /* NULL: before the first rewind */
    const struct backend_brief *brief; /* of the cursor, while only lengths are wanted */
    bool lengths_only;
    enum table table;
    size_t overlay_at;
    bool begun; /* the cursor was sought */
    bool held;  /* a row of the store waits */
    struct bytes held_key, held_value;
};

/* Borrows both until bbolt_tables_deinit(), which must come before read_end(). */
void bbolt_tables_init(struct bbolt_tables *t, const struct backend *b, struct backend_read *r);
void bbolt_tables_deinit(struct bbolt_tables *t);

struct bbolt_writer_opts {
    const struct alloc *alloc;
    const struct bbolt_source *source;
    uint32_t page_bytes; /* 0: 4096 */
    uint64_t txn_id;     /* 0: 2; of meta page 0, page 1 has one less */
};

struct bbolt_writer;

/* Owner: borrows `source` and `alloc` until bbolt_writer_free(); gives `*out`. Errors: E_NOMEM. */
int bbolt_writer_new(const struct bbolt_writer_opts *o, struct bbolt_writer **out);
void bbolt_writer_free(struct bbolt_writer *w); /* NULL is allowed */

/* Plans on over at most `rows_max` rows. 1 while there is more, 0 at the end. Errors: of the source; E_CORRUPT its keys do
 * not rise, or are empty; E_TOOBIG one is too long; E_NOMEM. */
int bbolt_writer_plan(struct bbolt_writer *w, size_t rows_max, struct errmsg *em);

/* Size of the file; the plan is done. */
uint64_t bbolt_writer_bytes(const struct bbolt_writer *w);

/* The next bytes of the file into `data`: `*got` is `cap` but at the end, and 0 behind it. Errors: of the source; E_CORRUPT it gave
 * other rows than to the plan; E_NOMEM. */
int bbolt_writer_read(struct bbolt_writer *w, void *data, size_t cap, size_t *got,
                      struct errmsg *em);

/* Plans and writes all into `file` from offset 0: first the data, then a sync, then the meta pages, then a sync; so a file that
 * opens is whole. `progress` may be NULL; it gets bytes done and in all, non-zero ends the writing with that value. */
typedef int (*bbolt_progress_fn)(void *arg, uint64_t done_bytes, uint64_t total_bytes);
int bbolt_write_file(const struct bbolt_writer_opts *o, const struct disk *disk,
                     struct disk_file *file, bbolt_progress_fn progress, void *arg,
                     struct errmsg *em);

#endif
