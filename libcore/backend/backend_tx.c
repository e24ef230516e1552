/* The write side of the LMDB store: one transaction, and the question what a failure of it means.
 *
 * LMDB commits in three steps: pages (pwrite, writev), fdatasync, meta page (pwrite through an O_DSYNC
 * descriptor). Until the meta page is written nothing has happened, so a full disk in the first step may be tried
 * again. A failed sync or meta page may not: the kernel may have dropped the pages and says so only once. LMDB
 * returns the same errno for all three, so commit_failed() finds out which it was:
 *
 *   meta page   LMDB marks its environment and answers MDB_PANIC from then on;
 *   fdatasync   Linux reports a file's write-back error once to every descriptor that was open, so a sync through
 *               ours, which nobody else syncs, fails too;
 *   pages       what is left. A disk that fills up in the middle of a write makes the write short, and LMDB
 *               calls that EIO; then we try to reserve as much space ourselves, and believe ENOSPC only.
 *
 * Rejected: MDB_NOSYNC with syncs of our own, since LMDB has no step between pages and meta page. */
#include <errno.h>
#include <unistd.h>

#include "backend/backend_int.h"
#include "backend/backend_key.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/err_kind.h"

/* Added to what was put when the disk is asked for room: branch pages, the list of free pages. */
#define PROBE_SLACK_BYTES ((uint64_t)1 << 20)
enum { SHORT_WRITES_MAX = 3, NEARLY_FULL_BYTES = 512 << 20 };

/* --- what a failure means -------------------------------------------------------------------------- */

/* One reader slot is kept for this; not getting it for any reason counts as dead, the safe side. */
static bool env_is_dead(struct backend_lmdb *b)
{
    MDB_txn *txn = NULL;
    int rc = mdb_txn_begin(b->env, NULL, MDB_RDONLY, &txn);
    if (rc == 0) mdb_txn_abort(txn);
    return rc != 0;
}

/* Whether the disk has no room for `bytes` more. The probe fills the hole at the end of the file,
 * so the file is then cut after its last committed page. */
static bool disk_is_full(struct backend_lmdb *b, uint64_t bytes)
{
    struct disk_stat st;
    if (b->disk->file_stat(b->disk->arg, b->file, &st) < 0) return false;
    int rc = b->disk->allocate(b->disk->arg, b->file, st.size_bytes + bytes);
    const uint64_t keep = b->lengthens ? backend__used_bytes(b->env) : st.size_bytes;
    if (b->disk->truncate(b->disk->arg, b->file, keep) < 0) return false;
    return err_kind(rc) == E_NOSPACE;
}

/* Space may have come back between the write and the probe. Another try is safe, because the sync
 * has succeeded; a disk that really fails does so again. */
static bool was_perhaps_full(struct backend_lmdb *b)
{
    return b->short_writes++ < SHORT_WRITES_MAX &&
           backend__free_below(b->disk, b->path, NEARLY_FULL_BYTES);
}

/* Decides about an error of writing pages, see the top. */
static int write_failed(struct backend_lmdb *b, uint64_t bytes, int mdb_rc, const char *what,
                        struct errmsg *em)
{
    int rc = backend__error(mdb_rc, what, em);
    ASSERT(rc < 0);
    b->length_bytes = 0;
    b->map_full = mdb_rc == MDB_MAP_FULL;
    if (b->map_full) return backend__map_full(b, em);
    bool may_be_retried = err_kind(rc) == E_NOSPACE || rc == E_NOMEM;
    bool may_be_full = mdb_rc == EIO || mdb_rc == EFBIG;
    if (!may_be_retried && !may_be_full) return rc;
    if (env_is_dead(b) || b->disk->datasync(b->disk->arg, b->file) < 0) {
        errmsg_set(em, "%s: a sync or a write of the meta page failed: %s", what,
                   mdb_strerror(mdb_rc));
        return E_IO;
    }
    if (may_be_retried) return rc;
    if (!disk_is_full(b, 2 * bytes + PROBE_SLACK_BYTES) && !was_perhaps_full(b)) return E_IO;
    errmsg_set(em, "%s: no space left on device", what);
    return E_NOSPACE;
}

static int op_failed(struct backend_tx *tx, int mdb_rc, const char *what, struct errmsg *em)
{
    tx->failed = true;
    if (mdb_rc != MDB_CORRUPTED || tx->rows.damage.text[0] == '\0')
        return write_failed(tx->store, tx->bytes, mdb_rc, what, em);
    errmsg_set(em, "%s is damaged: %s", tx->store->path, tx->rows.damage.text);
    return E_CORRUPT;
}

/* --- the contract's functions ---------------------------------------------------------------------- */

static void choose_compression(struct backend_lmdb *b)
{
    struct row_writer *w = &b->tx.rows.writer;
    MDB_stat s = {0};
    if (mdb_stat(b->tx.rows.txn, b->dbi[TABLE_KEY], &s) != 0) return; /* the last choice stays */
    const uint64_t bytes = (uint64_t)(s.ms_leaf_pages + s.ms_overflow_pages) * s.ms_psize;
    w->effort = b->dense_bytes != 0 && bytes > b->dense_bytes ? BACKEND_DENSE : BACKEND_FAST;
    w->spare_bytes = bytes < b->roomy_bytes ? b->roomy_bytes - bytes : 0;
}

int backend__begin(void *arg, struct backend_tx **out, struct errmsg *em)
{
    struct backend_lmdb *b = arg;
    ASSERT(b->tx.rows.txn == NULL);
    ASSERT(b->pid == getpid());
    backend__readers_unpark(b);
    backend__retired_close(b);
    int rc = backend__map_grow(b, em);
    if (rc < 0) return rc;
    b->tx.bytes = b->tx.changed_rows = 0;
    b->tx.compacts = false;
    repack_begin(&b->tx.repack, &b->alloc);
    b->tx.scrubbed = (struct table_tally){0, 0, 0};
    rc = row_tx_begin(&b->tx.rows, b->env, b->dbi, b->compression);
    if (rc == MDB_CORRUPTED) return op_failed(&b->tx, rc, "backend begin", em);
    if (rc != 0) return backend__error(rc, "backend begin", em);
    b->tx.failed = false;
    choose_compression(b);
    *out = &b->tx;
    return 0;
}

static int put_stand_in(struct backend_tx *tx, enum table t, struct record row)
{
    struct stored_key s;
    struct buf value;
    backend__key_store(&s, row.key);
    buf_init(&value, &tx->store->alloc, SIZE_MAX);
    int rc = backend__key_wrap(&value, row.key, row.bytes) < 0
                 ? ENOMEM
                 : row_tx_put(&tx->rows, t, (struct record){s.key, buf_bytes(&value)});
    buf_deinit(&value);
    return rc;
}

int backend__put(struct backend_tx *tx, enum table t, struct bytes key, struct bytes value,
                 struct errmsg *em)
{
    ASSERT(tx->rows.txn != NULL && !tx->failed);
    ASSERT((unsigned)t < TABLE_COUNT);
    const struct record row = {key, value};
    if (key.len > INT32_MAX || value.len > INT32_MAX) return E_TOOBIG;
    tx->bytes += key.len + value.len;
    tx->changed_rows += t != TABLE_KEY;
    const struct table_tally before = tx->rows.tally.table[t];
    int rc = t == TABLE_KEY ? repack_finish(&tx->repack, &tx->rows) : 0;
    if (rc == 0)
        rc = backend__needs_stand_in(key.len) ? put_stand_in(tx, t, row)
                                              : row_tx_put(&tx->rows, t, row);
    backend__scrub_changed(tx, t, key, &before);
    return rc == 0 ? 0 : op_failed(tx, rc, "backend put", em);
}

/* On a disk that is nearly full, a compaction writes no more pages than it must. */
static int del_revision(struct backend_tx *tx, struct bytes key)
{
    const struct backend_lmdb *b = tx->store;
    if (!tx->compacts && backend__free_below(b->disk, b->path, NEARLY_FULL_BYTES))
        repack_skip(&tx->repack);
    tx->compacts = true;
    return repack_del(&tx->repack, &tx->rows, key);
}

static int del_stored(struct backend_tx *tx, enum table t, struct bytes key)
{
    return t == TABLE_KEY ? del_revision(tx, key) : row_tx_del(&tx->rows, t, key);
}

static int del_stand_in(struct backend_tx *tx, enum table t, struct bytes key)
{
    struct stored_key s;
    backend__key_store(&s, key);
    return del_stored(tx, t, s.key);
}

int backend__del(struct backend_tx *tx, enum table t, struct bytes key, struct errmsg *em)
{
    ASSERT(tx->rows.txn != NULL && !tx->failed);
    ASSERT((unsigned)t < TABLE_COUNT);
    tx->changed_rows++;
    const struct table_tally before = tx->rows.tally.table[t];
    int rc = backend__needs_stand_in(key.len) ? del_stand_in(tx, t, key) : del_stored(tx, t, key);
    backend__scrub_changed(tx, t, key, &before);
    return rc == 0 || rc == MDB_NOTFOUND ? 0 : op_failed(tx, rc, "backend delete", em);
}

int backend__commit(struct backend_tx *tx, struct errmsg *em)
{
    ASSERT(tx->rows.txn != NULL && !tx->failed);
    ASSERT(tx->store->pid == getpid());
    int rc = repack_finish(&tx->repack, &tx->rows);
    if (rc != 0) {
        row_tx_abort(&tx->rows);
        return op_failed(tx, rc, "backend commit", em);
    }
    rc = backend__lengthen(tx, em);
    if (rc < 0) {
        row_tx_abort(&tx->rows);
        return rc;
    }
    rc = row_tx_commit(&tx->rows);
    if (rc != 0) return write_failed(tx->store, tx->bytes, rc, "backend commit", em);
    tx->store->short_writes = 0;
    tx->store->used_bytes = backend__used_bytes(tx->store->env);
    backend__scrub_committed(tx);
    return 0;
}

void backend__abort(struct backend_tx *tx)
{
    row_tx_abort(&tx->rows);
}
