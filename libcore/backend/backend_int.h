/* Inside of the LMDB store: the handle, its write transaction and its pool of readers. */
#ifndef BACKEND_BACKEND_INT_H
#define BACKEND_BACKEND_INT_H

#include <lmdb.h>
#include <stdatomic.h>
#include <sys/types.h>

#include "backend/backend.h"
#include "backend/extents.h"
#include "backend/read_ahead.h"
#include "backend/repack.h"
#include "backend/row_cursor.h"
#include "backend/row_tx.h"
#include "backend/scrub.h"

/* 0.9.90 and later are previews of 1.0, with another data format. */
#define BACKEND_LMDB_FITS(major, minor, patch) ((major) == 0 && (minor) == 9 && (patch) < 90)
#if !BACKEND_LMDB_FITS(MDB_VERSION_MAJOR, MDB_VERSION_MINOR, MDB_VERSION_PATCH)
#error "LMDB 0.9.x with data format 1 is required"
#endif

/* Paths of the store: what the caller gave plus the longest suffix. */
enum { BACKEND_PATH_BYTES_MAX = 4096 };
#define BACKEND_FILE_MODE 0600

enum { BACKEND_PARKED_MAX = 16, BACKEND_CACHE_LINE_BYTES = 64 };

/* LMDB's own two tables. */
enum { BACKEND_FREE_DBI = 0, BACKEND_MAIN_DBI = 1 };

/* What mdb_cursor_get() has returned. */
struct lmdb_move {
    int rc;
    MDB_val key, value;
};

struct backend_cursor {
    struct backend_read *read;
    MDB_cursor *mdb;
    bool has_peeked; /* `mdb` is one record further, and `peeked` has that move */
    struct lmdb_move peeked;
    struct read_ahead ahead;
    struct extents *extents; /* while it scans all revisions; else NULL */
    uint8_t from[32];        /* the key of the last seek; one that is longer counts as empty */
    size_t from_bytes;
    uint64_t steps; /* since that seek */
    struct row_cursor rows;
};

/* One read transaction of the pool. It keeps its LMDB transaction (reset) and one cursor per table for the
 * next time, since making those is what costs. */
struct backend_read {
    struct backend_lmdb *store;
    MDB_txn *txn;              /* NULL until first used */
    MDB_env *_Atomic env;      /* the one that it may touch, see backend_compact.c; NULL: none */
    atomic_uint_fast32_t next; /* in the free list: index + 1, 0 = last */
    struct backend_read *next_taken; /* while the writer refreshes it */
    unsigned cursor_count;           /* open ones */
    atomic_bool open;                /* between begin and end, for counting */
    _Atomic uint64_t decompressed_bytes;
    /* By table. One block holds both, made on first use: most readers are never used. */
    struct backend_cursor **spare;
    struct backend_cursor **getter; /* of get() */
    uint32_t bound;       /* getters that belong to the present transaction: bits 1 << enum table */
    bool met_damage;      /* LMDB may then refuse all further look-ups of this transaction */
    struct errmsg *doubt; /* during a read: takes the damage, which is not reported yet */
    struct errmsg *fault; /* the first damage that this transaction has met, or NULL */
};

/* The one write transaction; `rows.txn` is NULL while there is none. */
struct backend_tx {
    struct backend_lmdb *store;
    struct row_tx rows;
    struct repack repack;
    bool compacts;         /* it has deleted from TABLE_KEY */
    uint64_t bytes;        /* put so far, for the question whether the disk is full */
    uint64_t changed_rows; /* put or deleted so far, but for new revisions */
    bool failed;           /* an operation failed; only abort is left */
    struct table_tally
        scrubbed; /* by how much it has changed the rows that the scrubber has read */
};

struct backend_scrub {
    struct backend_scrub_place place;
    struct table_tally seen; /* of the rows before `place` in its table, as they are now */
    bool lacks_rows;         /* `seen` does not have all of them */
};

struct backend_lmdb {
    struct alloc alloc;
    const struct disk *disk;
    struct disk_file *file; /* holds the lock; a second view of the file's sync errors */
    MDB_env *_Atomic env;   /* changed by the writer only */
    MDB_env
        *retired; /* the one before the last compaction, while readers may touch it; the writer's */
    MDB_env *retired_auto; /* likewise, before the last automatic one */
    char path[BACKEND_PATH_BYTES_MAX];
    MDB_dbi dbi[TABLE_COUNT];
    pid_t pid; /* of the opener: LMDB does not survive fork() */
    struct backend_tx tx;
    struct backend_scrub scrub;
    enum backend_compression compression;
    void (*damaged)(void *arg, const char *what);
    void *damaged_arg;
    const struct log *log;
    _Atomic bool *pages_freed, *map_blocked;
    /* For messages on other threads: the name at the opening, or `path` after the one rename. */
    const char *_Atomic shown_path;
    char opened_as[BACKEND_PATH_BYTES_MAX];
    struct backend_quota quota;
    uint64_t dense_bytes, roomy_bytes;
    bool map_fixed;
    bool lengthens;
    uint64_t length_bytes;      /* of `file`, as last synced; 0: unknown, or a write has failed */
    uint64_t used_bytes;        /* after the last commit */
    bool map_full;              /* the last write transaction has met the end of the map */
    unsigned short_writes;      /* in a row, that a full disk could not be proved to have caused */
    const uint8_t *_Atomic map; /* the start of that of `env`; NULL: unknown */
    uint64_t locked_bytes;      /* of `map`, in memory */

    unsigned reader_count;
    struct backend_read *readers;
    atomic_bool collecting;            /* the writer has taken free readers out for a moment */
    atomic_uint_fast64_t free_readers; /* head of a stack: change count << 32 | index + 1 */
    struct {
        char apart[BACKEND_CACHE_LINE_BYTES - sizeof(void *)];
        struct backend_read *_Atomic reader; /* free, with its transaction; or NULL */
    } parked[BACKEND_PARKED_MAX];            /* by processor */

    /* The last answer of size(), under `size_busy`. */
    atomic_flag size_busy;
    uint64_t size_txn_id;
    struct backend_size size;
};

/* --- backend_lmdb.c ------------------------------------------------------------------------------ */

/* Maps what LMDB returned (0, an errno or MDB_...) to 0 or an E_...; puts LMDB's words and `what` in `em`. */
int backend__error(int mdb_rc, const char *what, struct errmsg *em);

int backend__env_open(const struct backend_lmdb *b, const char *path, size_t map_bytes,
                      unsigned reader_count, MDB_env **out, struct errmsg *em);
/* The format belongs to the environment: a read from before a conversion goes on in the old one. */
void backend__env_set_format(MDB_env *env, unsigned format);
unsigned backend__env_format(MDB_env *env);
/* Handles of all tables; those that a file lacks are made. Writes nothing when none is lacking. */
int backend__tables_open(MDB_env *env, MDB_dbi *dbi, const char *path, struct errmsg *em);
int backend__path_join(char *out, const char *path, const char *suffix, struct errmsg *em);
/* True when the file system of `path` is known to have less than `bytes` free. */
bool backend__free_below(const struct disk *disk, const char *path, uint64_t bytes);
int backend__sync_folder_of(const struct disk *disk, const char *path, struct errmsg *em);

/* LMDB takes spans as non-const and does not write to them. */
static inline MDB_val backend__val(struct bytes s)
{
    return (MDB_val){.mv_size = s.len, .mv_data = (void *)(uintptr_t)s.data};
}

static inline struct bytes backend__bytes(const MDB_val *v)
{
    return bytes_of(v->mv_data, v->mv_size);
}

/* --- backend_tx.c, backend_read.c, backend_cursor.c, backend_size.c: the contract's functions ------- */

int backend__begin(void *arg, struct backend_tx **out, struct errmsg *em);
int backend__put(struct backend_tx *tx, enum table t, struct bytes key, struct bytes value,
                 struct errmsg *em);
int backend__del(struct backend_tx *tx, enum table t, struct bytes key, struct errmsg *em);
int backend__commit(struct backend_tx *tx, struct errmsg *em);
void backend__abort(struct backend_tx *tx);

int backend__readers_init(struct backend_lmdb *b, unsigned count);
void backend__readers_deinit(struct backend_lmdb *b);
/* Ends the transactions of parked readers, which keep pages from being reused. Any thread. */
void backend__readers_unpark(struct backend_lmdb *b);
/* Lets every reader that is free now forget the environment of before. The writer only. */
void backend__readers_refresh(struct backend_lmdb *b);
/* Keeps new reads waiting until those that are open have ended, for `wait_ms` at most, and then
 * calls `fn`. Returns what `fn` returns, or E_BUSY. The writer only. */
int backend__without_readers(struct backend_lmdb *b, unsigned wait_ms,
                             int (*fn)(struct backend_lmdb *b, void *arg), void *arg);
int backend__read_begin(void *arg, struct backend_read **out, struct errmsg *em);
void backend__read_end(struct backend_read *r);
int backend__get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value);
int backend__get_brief(struct backend_read *r, struct bytes key, enum backend_need need,
                       struct backend_brief *out);
int backend__get_part(struct backend_read *r, struct bytes key, size_t offset,
                      struct backend_part *part);

/* --- backend_pages.c --- */

void backend__ask(struct backend_read *r, struct bytes key, enum backend_ask what);
bool backend__is_cached(struct backend_read *r, struct bytes key);
const char *backend__fault(struct backend_read *r);
/* Notes damage in the transaction, and reports it to the store's owner. */
void backend__read_damaged(struct backend_read *r, const char *what);
/* Reads the tally of a store in format 2. Errors: E_CORRUPT. */
int backend__read_tally(struct backend_read *r, struct tally *out);

void backend__cursor_free(struct backend_cursor *c); /* NULL is allowed */
void backend__cursor_brief(struct backend_cursor *c, enum backend_need need,
                           const struct backend_brief **current);
int backend__cursor_whole(struct backend_cursor *c, uint8_t *to);
int backend__cursor_open(struct backend_read *r, enum table t, struct backend_cursor **out);
void backend__cursor_close(struct backend_cursor *c);
int backend__seek(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v);
int backend__next(struct backend_cursor *c, struct bytes *k, struct bytes *v);

int backend__size(void *arg, struct backend_size *out);
/* Sets `*pages` to those that are not free in the state of `txn`. Returns an error of LMDB. */
int backend__count_used(MDB_txn *txn, const MDB_dbi dbi[TABLE_COUNT], uint64_t *pages);
/* The file was exchanged: transaction ids begin anew. */
void backend__size_forget(struct backend_lmdb *b);

/* --- backend_scrub.c -------------------------------------------------------------------------- */

/* The row of `key` was put or deleted. `before` is what the tally of its table was. */
void backend__scrub_changed(struct backend_tx *tx, enum table t, struct bytes key,
                            const struct table_tally *before);
void backend__scrub_committed(struct backend_tx *tx);

/* --- backend_length.c: the writer only -------------------------------------------------------- */

/* Makes the file durably long enough for the commit of `tx`, if it can. Errors: E_IO. */
int backend__lengthen(struct backend_tx *tx, struct errmsg *em);
/* Cuts off what was added and is not used. Does nothing after a failed write, since the meta page
 * on the device may then name later pages, or if the meta page is not that of the last commit. */
void backend__shorten(struct backend_lmdb *b);

/* --- backend_map.c ---------------------------------------------------------------------------- */

/* Finds the size of map for the file `path` of `used_bytes`: `wanted_bytes` if that leaves enough
 * address space. Errors: E_NOMEM, `em` names the amount and the limit. */
int backend__map_fit(const char *path, uint64_t used_bytes, uint64_t wanted_bytes, size_t *out,
                     struct errmsg *em);
/* Returns the bytes up to the last page that a commit has used. */
uint64_t backend__used_bytes(MDB_env *env);
/* Enlarges a map that is half full, if it can. Errors: E_IO the map is lost. The writer only. */
int backend__map_grow(struct backend_lmdb *b, struct errmsg *em);
/* Returns E_NOSPACE with a message that names the size of the map and the limit. */
int backend__map_full(const struct backend_lmdb *b, struct errmsg *em);

/* Returns the used pages of the map, given a key that a read transaction has found in it. Damage to
 * the header of that key's page makes the address wrong. */
struct bytes backend__map_around(MDB_env *env, const void *key);
/* Sets `map` after it has moved, while its main table is freshly verified or written. The writer
 * only. */
void backend__map_locate(struct backend_lmdb *b);
void backend__unlock_memory(struct backend_lmdb *b);

/* --- backend_compact.c ---------------------------------------------------------------------------- */

/* Closes the retired environment if no reader touches it any more. The writer only. */
void backend__retired_close(struct backend_lmdb *b);

/* Closes `env`, unless it is NULL, and sets `pages_freed`. */
void backend__env_close(const struct backend_lmdb *b, MDB_env *env);
/* Moves the table of readers of the environment just opened at `store` into memory. If that fails,
 * as without /proc, the table stays in its file, and `log` gets a warning. */
void backend__lock_detach(const char *store, const struct log *log);

/* Gives the copy and its lock file the store's names. Errors: as before, unless `*must_end`. */
int backend__take_place(struct backend_lmdb *b, const char *copy, const char *copy_lock,
                        bool *must_end, struct errmsg *em);
/* From here on the store is `env` on `file`, which are taken. The writer only, with none retired. */
void backend__switch_to(struct backend_lmdb *b, MDB_env *env, struct disk_file *file,
                        bool automatic);

#endif
