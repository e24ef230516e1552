/* The store's memory map: its size within the process's limits, its growth, and locking it. */
#include <inttypes.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "backend/backend_int.h"
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"

enum {
    STEP_BYTES = 64 << 20, /* the least that a map has beyond its file */
    SHARES = 3,            /* of the address space: the map, a defragmentation's map, the heap */
    FULL_WAIT_MS = 50,     /* that reads wait for a full map to grow */
    HALF_WAIT_MS = 2,      /* and for one that is only half full */
};

uint64_t backend_map_bytes(uint64_t quota_bytes)
{
    uint64_t most = (BACKEND_MAP_BYTES_MAX - BACKEND_MAP_BYTES_SLACK) / 2;
    return 2 * (quota_bytes < most ? quota_bytes : most) + BACKEND_MAP_BYTES_SLACK;
}

static uint64_t limit_of(int resource)
{
    struct rlimit limit = {0, 0};
    (void)getrlimit((__rlimit_resource_t)resource, &limit);
    return limit.rlim_cur;
}

static bool can_map(uint64_t bytes)
{
    void *at = mmap(NULL, bytes, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    return at != MAP_FAILED && munmap(at, bytes) == 0;
}

/* Returns an amount from `least` to `wanted` that leaves room for others, or 0 when not even
 * `least` can be mapped. */
static uint64_t affordable(uint64_t least, uint64_t wanted)
{
    for (uint64_t bytes = wanted; bytes > least; bytes = bytes / 2 / STEP_BYTES * STEP_BYTES) {
        if (can_map(SHARES * bytes)) return bytes;
    }
    return can_map(least) ? least : 0;
}

int backend__map_fit(const char *path, uint64_t used_bytes, uint64_t wanted_bytes, size_t *out,
                     struct errmsg *em)
{
    uint64_t least = used_bytes + STEP_BYTES;
    if (least > wanted_bytes) least = wanted_bytes;
    *out = (size_t)affordable(least, wanted_bytes);
    if (*out > 0) return 0;
    errmsg_set(em,
               "cannot map %" PRIu64 " bytes for %s: the address space limit is %" PRIu64
               " bytes; raise it (ulimit -v, LimitAS)",
               least, path, limit_of(RLIMIT_AS));
    return E_NOMEM;
}

/* Returns the bytes up to the last used page; `*map_bytes` is the size of the map. */
static uint64_t used_bytes_of(MDB_env *env, uint64_t *map_bytes)
{
    MDB_envinfo info = {0};
    MDB_stat stat = {0};
    (void)mdb_env_info(env, &info); /* these fail for NULL arguments only */
    (void)mdb_env_stat(env, &stat);
    *map_bytes = info.me_mapsize;
    return ((uint64_t)info.me_last_pgno + 1) * stat.ms_psize;
}

uint64_t backend__used_bytes(MDB_env *env)
{
    uint64_t map_bytes = 0;
    return used_bytes_of(env, &map_bytes);
}

static int remap(struct backend_lmdb *b, void *arg)
{
    const uint64_t *bytes = arg;
    backend__unlock_memory(b);
    return mdb_env_set_mapsize(b->env, (size_t)*bytes) == 0 ? 0 : E_IO;
}

/* Errors: E_BUSY reads are open; E_IO. */
static int grow_if_due(struct backend_lmdb *b, struct errmsg *em)
{
    ASSERT(b->tx.rows.txn == NULL);
    uint64_t bytes = 0;
    bool full = b->map_full;
    b->map_full = false;
    uint64_t used = used_bytes_of(b->env, &bytes);
    if (b->map_fixed || (!full && used <= bytes / 2) || bytes >= BACKEND_MAP_BYTES_MAX) return 0;
    if (!full && !can_map(SHARES * bytes)) return 0; /* under a limit it grows only when it must */
    uint64_t more = affordable(STEP_BYTES, bytes);
    if (more == 0) return 0;
    bytes += more;
    int rc = backend__without_readers(b, full ? FULL_WAIT_MS : HALF_WAIT_MS, remap, &bytes);
    if (rc == 0) backend__map_locate(b);
    if (rc == E_IO) errmsg_set(em, "cannot map %" PRIu64 " bytes for %s", bytes, b->path);
    return rc;
}

int backend__map_grow(struct backend_lmdb *b, struct errmsg *em)
{
    const int rc = grow_if_due(b, em);
    if (b->map_blocked != NULL) *b->map_blocked = rc == E_BUSY;
    return rc == E_BUSY ? 0 : rc;
}

int backend__map_full(const struct backend_lmdb *b, struct errmsg *em)
{
    uint64_t bytes = 0;
    uint64_t limit = limit_of(RLIMIT_AS);
    (void)used_bytes_of(b->env, &bytes);
    if (limit == RLIM_INFINITY) {
        errmsg_set(em, "the store's map of %" PRIu64 " bytes is full", bytes);
    } else {
        errmsg_set(em,
                   "the store's map of %" PRIu64 " bytes is full and the address space limit is "
                   "%" PRIu64 " bytes; raise it (ulimit -v, LimitAS)",
                   bytes, limit);
    }
    return E_NOSPACE;
}

/* LMDB does not report where its map is. A key lies in a page, which starts with its number. */
struct bytes backend__map_around(MDB_env *env, const void *key)
{
    MDB_stat stat = {0};
    uint64_t map_bytes = 0;
    (void)mdb_env_stat(env, &stat);
    const uint8_t *page = (const uint8_t *)key - (uintptr_t)key % stat.ms_psize;
    const uintptr_t start = (uintptr_t)page - endian_load_le64(page) * stat.ms_psize;
    return bytes_of((const void *)start, used_bytes_of(env, &map_bytes));
}

/* It uses the reader slot that is kept for the writer. */
void backend__map_locate(struct backend_lmdb *b)
{
    MDB_txn *txn = NULL;
    MDB_val key = backend__val(bytes_str(table_name(TABLE_KEY)));
    MDB_val value = {0, NULL};
    const bool found = mdb_txn_begin(b->env, NULL, MDB_RDONLY, &txn) == 0 &&
                       mdb_get(txn, BACKEND_MAIN_DBI, &key, &value) == 0;
    b->map = found ? backend__map_around(b->env, value.mv_data).data : NULL;
    if (txn != NULL) mdb_txn_abort(txn);
}

/* --- locking ---------------------------------------------------------------------------------- */

int backend_lmdb_lock_memory(struct backend_lmdb *b, struct errmsg *em)
{
    uint64_t map_bytes = 0;
    uint64_t used = used_bytes_of(b->env, &map_bytes);
    if (used <= b->locked_bytes) return 0;
    if (b->map != NULL &&
        mlock2(b->map + b->locked_bytes, used - b->locked_bytes, MLOCK_ONFAULT) == 0) {
        b->locked_bytes = used;
        return 0;
    }
    errmsg_set(em,
               "cannot lock %" PRIu64 " bytes of %s (--memory-mlock): the limit is %" PRIu64
               " bytes; raise it (ulimit -l, LimitMEMLOCK)",
               used, b->path, limit_of(RLIMIT_MEMLOCK));
    return E_NOMEM;
}

void backend__unlock_memory(struct backend_lmdb *b)
{
    if (b->locked_bytes > 0) (void)munlock(b->map, b->locked_bytes);
    b->locked_bytes = 0;
}
