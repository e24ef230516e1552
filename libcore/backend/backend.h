/* The LMDB implementation of `struct backend` (env/backend.h): the member's store on disk.
 *
 * One file, `<data dir>/member/snap/db`, opened with MDB_NOSUBDIR and MDB_NOTLS; the name is upstream's on
 * purpose, so that upstream started on such a folder refuses instead of starting empty. LMDB puts its lock
 * table beside it as `db-lock`; that file holds nothing worth keeping.
 *
 * The order at every start: lock the file, walk it (backend/walk.h) because LMDB trusts what it maps, then
 * hand it to LMDB. A new store is built under `db.tmp.new` and renamed when it is durable, so `db`
 * is either absent or whole; upstream's own start-up removes names that begin with `db.tmp`. */
#ifndef BACKEND_BACKEND_H
#define BACKEND_BACKEND_H

#include <stdbool.h>
#include <stdint.h>

#include "backend/encoding.h"
#include "backend/quota.h"
#include "backend/walk.h"
#include "base/alloc.h"
#include "base/errmsg.h"
#include "base/log.h"
#include "env/backend.h"
#include "env/disk.h"

/* The map is address space, not memory. It starts at twice the quota or the file, less when the
 * address space limit requires it, and doubles when it is half full and no read is open. */
#define BACKEND_MAP_BYTES_SLACK ((uint64_t)256 << 20) /* beyond those two, for small stores */
#define BACKEND_MAP_BYTES_MAX   ((uint64_t)16 << 40)  /* an eighth of what a process can address */
/* Read transactions at once: io threads, workers and snapshot streams stay far below. Each costs a cache
 * line in the lock table; above it read_begin() answers E_BUSY. */
#define BACKEND_READERS_DEFAULT 1024

struct backend_lmdb;

struct backend_lmdb_opts {
    const struct alloc *alloc; /* used from any thread; outlives the store */
    const struct disk *disk;   /* of real files, LMDB opens `path` by itself; outlives the store */
    const char *path;          /* of the db file; its folder must exist */
    bool create;               /* make a new store when there is no file */
    uint64_t map_bytes;        /* to start with; 0: as the file needs */
    /* Limits only the growth by a defragmentation. */
    struct backend_quota quota;
    /* While the revisions take more, new ones are compressed densely (row.h). 0: never. */
    uint64_t dense_bytes;
    /* Until they take so much, short and long values are not compressed. */
    uint64_t roomy_bytes;
    bool map_fixed;            /* a full map is E_NOSPACE for good */
    bool lengthens;            /* the file is kept longer than its pages, until it is closed */
    unsigned reader_count_max; /* 0: BACKEND_READERS_DEFAULT */
    struct walk_opts walk;     /* what the start-up walk shall hand out; zero: it only validates */
    /* The format of a store that is created, and the compression of new rows. */
    struct backend_encoding encoding;
    /* Called on the reader's thread whenever a read finds damage. May be NULL. */
    void (*damaged)(void *arg, const char *what);
    void *damaged_arg;
    /* Set whenever LMDB has freed the pages that it kept for a file, which are not from `alloc`.
     * Outlives the store; may be NULL. */
    _Atomic bool *pages_freed;
    /* True while open reads keep the map from growing. Outlives the store; may be NULL. */
    _Atomic bool *map_blocked;
    const struct log *log; /* outlives the store; may be NULL */
};

/* Checks that the LMDB library is a 0.9.x with data format 1, whose pages we read and write
 * ourselves. Errors: E_UNSUPPORTED. Any thread. */
int backend_check_library(struct errmsg *em);

/* Returns the size of map for a quota. */
uint64_t backend_map_bytes(uint64_t quota_bytes);

/* Opens the store, after the walk.
 *
 * Owner:   gives `*out`, for backend_lmdb_close(); borrows `o` for the call.
 * Thread:  any one. A file is opened once at a time in all processes; a store does not survive fork().
 * Errors:  E_NOENT no file and not `create`; E_LOCKED open elsewhere; those of backend_walk(); E_NOMEM,
 *          E_NOSPACE, E_IO. The file is as before. */
int backend_lmdb_open(const struct backend_lmdb_opts *o, struct backend_lmdb **out,
                      struct errmsg *em);

/* Closes; no transaction may be open. A NULL `b` is allowed. */
void backend_lmdb_close(struct backend_lmdb *b);

/* The functions over `b`, valid until it is closed.
 *
 * Beyond the contract: a key of more than 510 bytes, or an empty one, is stored under a stand-in (see
 * backend_key.h); callers never see it, and cursors give such keys in their right place. read_begin() costs less
 * than 1 us, takes no lock and makes no system call once as many transactions were open before.
 * A look-up fails with E_INTR, and reports no damage, if a new transaction finds the row intact. */
struct backend backend_lmdb_face(struct backend_lmdb *b);

/* Returns the store's format. Thread: the writer's. */
unsigned backend_lmdb_format(const struct backend_lmdb *b);

/* Returns true if nothing has been committed since the file was built. Thread: the writer's. */
bool backend_lmdb_is_as_built(const struct backend_lmdb *b);

/* Renames the store, whose name is `from` by now, and its lock file to `path`, over any that are
 * there, and syncs the directory.
 * Thread: the writer's. Errors: those of the disk; the rename may have happened. */
int backend_lmdb_rename(struct backend_lmdb *b, const char *from, const char *path,
                        struct errmsg *em);

/* Frees the reader slots of processes that have died, which would stop the reuse of pages for good.
 * Returns their number. Thread: the writer's. */
unsigned backend_lmdb_clear_stale_readers(struct backend_lmdb *b);

/* Locks the used part of the store into memory; call it again when the store has grown.
 * Thread: the writer's. Errors: E_NOMEM, `em` names the amount and RLIMIT_MEMLOCK. */
int backend_lmdb_lock_memory(struct backend_lmdb *b, struct errmsg *em);

/* Read transactions that are open now. Any thread. */
unsigned backend_lmdb_open_reads(const struct backend_lmdb *b);
/* Returns the bytes that reads have decompressed since the store was opened. Any thread. */
uint64_t backend_lmdb_decompressed_bytes(const struct backend_lmdb *b);

/* Moves the store into a new file without free pages, at once; backend/defrag.h does it while the store goes on.
 *
 * Thread:  the writer's, between two write transactions. Reads go on; the space of the old file comes back when those
 *          have ended that began before.
 * Errors:  E_BUSY such reads of an earlier call are still open; E_TOOBIG (backend/quota.h);
 *          E_NOSPACE, E_IO, E_CORRUPT, E_NOMEM: the store is as before, unless `*must_end`:
 *          then the exchange may not survive a power cut and the process must end. */
int backend_lmdb_compact(struct backend_lmdb *b, bool *must_end, struct errmsg *em);

/* The smallest piece in which the ballast is allocated. btrfs frees only whole pieces. */
enum { BACKEND_BALLAST_PIECE_BYTES = 512 * 1024 };

/* Sets the size of the ballast: disk space that is kept for the day the disk is full. `path` should
 * be `<data dir>/member/ballast`; upstream reads the directories in `member`, not `member` itself.
 *
 * Errors: E_NOSPACE, E_IO, E_ACCES; the file keeps the size that it had. */
int backend_ballast_resize(const struct disk *disk, const char *path, uint64_t bytes,
                           struct errmsg *em);

#endif
