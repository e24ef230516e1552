/* Inside of the reader of LMDB files: pages through a cache, and a position in a tree. */
#ifndef BACKEND_FILE_INT_H
#define BACKEND_FILE_INT_H

#include "backend/extents.h"
#include "backend/file.h"
#include "backend/row.h"
#include "backend/walk_int.h"
#include "base/buf.h"

enum { FILE_PATH_BYTES_MAX = 4096 };

/* What a value, or a key in its row, may weigh: LMDB's own bound. */
#define FILE_VALUE_BYTES_MAX ((size_t)1 << 32)

struct backend_file {
    const struct alloc *alloc;
    const struct disk *disk;
    struct disk_file *file;
    bool own_file;
    bool salvages; /* as the option; only in format 2 */
    char path[FILE_PATH_BYTES_MAX];
    struct errmsg fault;
    struct walk_meta meta;
    struct walk_record table[TABLE_COUNT]; /* those that are lacking are empty */
    struct backend_file_info info;
    struct tally tally; /* format 2 */
    uint64_t pages_in_file;
    uint8_t *cache;       /* page n lies in slot n % BACKEND_FILE_CACHE_PAGES */
    uint64_t read_until;  /* the page behind the last read */
    uint64_t *cache_page; /* which page a slot holds, 0: none (page 0 is never asked for) */
    bool scans;           /* a cursor has begun at the first revision */
    struct extents extents;
    unsigned reads; /* open transactions */
};

/* Where a walk through a tree stands. */
struct file_level {
    uint64_t page;
    unsigned at, count; /* node in it */
};

struct file_tree {
    struct backend_file *f;
    const struct walk_record *record;
    struct file_level level[WALK_DEPTH_MAX];
    uint8_t *leaf;  /* a copy of the lowest level's page */
    bool behind;    /* behind the last row, or not placed yet */
    struct buf run; /* the value of the row, where it lies in an overflow run */
};

/* Page `number`, checked to be a sound one of `kind`; valid until the next call. E_CORRUPT, E_IO. */
int file__page(struct backend_file *f, uint64_t number, uint16_t kind, const uint8_t **out);

/* The value of a row that lies in a run of pages of its own, read into `run`. E_CORRUPT, E_IO, E_NOMEM. */
int file__run(struct backend_file *f, const struct walk_node *n, struct buf *run,
              struct bytes *value);

/* E_NOMEM. */
int file__tree_init(struct file_tree *t, struct backend_file *f, const struct walk_record *record);
void file__tree_deinit(struct file_tree *t);
/* To the first row whose stored key is >= `key` (empty: the first). E_NOTFOUND behind the last. */
int file__tree_seek(struct file_tree *t, struct bytes key);
int file__tree_next(struct file_tree *t);
/* The row as it is stored; valid until the tree moves. */
int file__tree_row(struct file_tree *t, struct bytes *key, struct bytes *value, uint16_t *flags);

/* Both note damage and return E_CORRUPT. */
int file__damaged(struct backend_file *f, const char *what);
int file__bad(struct backend_file *f, uint64_t page, const char *why);

/* --- file_cursor.c: the contract's functions -------------------------------------------------------- */

int file__read_begin(void *arg, struct backend_read **out, struct errmsg *em);
void file__read_end(struct backend_read *r);
int file__get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value);
/* Like get(), but key and value are the stored ones of backend_key.h. */
int file__find(struct backend_read *r, enum table t, struct bytes stored_key, struct bytes *value);
/* Verifies all tables but TABLE_KEY. A stale page has rows with valid checksums, so a look-up would
 * not notice it. A revision never changes, and cannot be stale. */
int file__scan_small_tables(struct backend_file *f);
const char *file__fault(struct backend_read *r);
void file__cursor_brief(struct backend_cursor *c, enum backend_need need,
                        const struct backend_brief **current);
int file__cursor_open(struct backend_read *r, enum table t, struct backend_cursor **out);
void file__cursor_close(struct backend_cursor *c);
struct row_cursor *file__cursor_rows(struct backend_cursor *c);
int file__seek(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v);
int file__next(struct backend_cursor *c, struct bytes *k, struct bytes *v);

#endif
