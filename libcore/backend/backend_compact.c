/* The exchange that ends a defragmentation: the copy becomes the store.
 *
 * Reads do not wait. A read transaction belongs to the environment that it began in and goes on there; each reader says in
 * `env` which one it may use (a hazard pointer: written first, then the store is asked again whether it still is the
 * one). The old environment, whose file has no name any more, is closed by a later write transaction once no reader names
 * it. Rejected: one lock around all reads, which would make the thread wait that holds a read transaction itself. */
#include "backend/backend_int.h"
#include "backend/defrag.h"
#include "base/assert.h"
#include "base/err.h"

/* Rows looked at in one go where nobody waits. */
enum { STEP_ROWS = 4096 };

/* --- the old environment --------------------------------------------------------------------------- */

static void close_if_unused(struct backend_lmdb *b, MDB_env **env)
{
    if (*env == NULL) return;
    for (unsigned i = 0; i < b->reader_count; i++) {
        if (b->readers[i].env == *env) return;
    }
    backend__env_close(b, *env);
    *env = NULL;
}

void backend__retired_close(struct backend_lmdb *b)
{
    ASSERT(b->pid != 0);
    close_if_unused(b, &b->retired);
    close_if_unused(b, &b->retired_auto);
}

/* A read that ended at the very moment of the exchange may lie in the pool and still name the old one. */
bool backend_defrag_close_old(struct backend_lmdb *b)
{
    ASSERT(b->tx.rows.txn == NULL);
    if (b->retired != NULL || b->retired_auto != NULL) backend__readers_refresh(b);
    backend__retired_close(b);
    return b->retired == NULL && b->retired_auto == NULL;
}

/* --- the exchange ------------------------------------------------------------------------------------ */

/* The lock file gets the name that belongs to it too, so that LMDB's tools are refused. */
int backend__take_place(struct backend_lmdb *b, const char *copy, const char *copy_lock,
                        bool *must_end, struct errmsg *em)
{
    char lock[BACKEND_PATH_BYTES_MAX];
    int rc = backend__path_join(lock, b->path, "-lock", em);
    if (rc < 0) return rc;
    rc = b->disk->rename(b->disk->arg, copy, b->path);
    if (rc < 0) {
        errmsg_set(em, "%s: %s", copy, err_text(rc));
        return rc;
    }
    (void)b->disk->rename(b->disk->arg, copy_lock, lock);
    rc = backend__sync_folder_of(b->disk, b->path, em);
    *must_end = rc < 0;
    return rc;
}

int backend_lmdb_rename(struct backend_lmdb *b, const char *from, const char *path,
                        struct errmsg *em)
{
    char from_lock[BACKEND_PATH_BYTES_MAX];
    bool unsynced = false;
    b->shown_path = b->opened_as;
    ASSERT(b->tx.rows.txn == NULL);
    int rc = backend__path_join(from_lock, b->path, "-lock", em);
    if (rc == 0) rc = backend__path_join(b->path, path, "", em);
    if (rc == 0) b->shown_path = b->path;
    return rc < 0 ? rc : backend__take_place(b, from, from_lock, &unsynced, em);
}

void backend__switch_to(struct backend_lmdb *b, MDB_env *env, struct disk_file *file,
                        bool automatic)
{
    MDB_env **retired = automatic ? &b->retired_auto : &b->retired;
    ASSERT(*retired == NULL && b->tx.rows.txn == NULL);
    backend__unlock_memory(b);
    *retired = b->env;
    b->env = env;
    backend__map_locate(b);
    b->disk->close(b->disk->arg, b->file);
    b->file = file;
    b->length_bytes = 0;
    backend__size_forget(b);
    backend__readers_refresh(b);
    backend__retired_close(b);
}

/* --- all at once --------------------------------------------------------------------------------------- */

int backend_lmdb_compact(struct backend_lmdb *b, bool *must_end, struct errmsg *em)
{
    struct backend_defrag *d = NULL;
    *must_end = false;
    int rc = backend_defrag_begin(b, NULL, &d, em);
    if (rc < 0) return rc;
    rc = 1;
    while (rc == 1)
        rc = backend_defrag_step(d, STEP_ROWS, em);
    if (rc == 0) return backend_defrag_swap(d, must_end, em);
    backend_defrag_drop(d);
    return rc;
}
