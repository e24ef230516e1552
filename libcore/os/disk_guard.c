/* A disk that checks whose files its paths lead to (os/disk_guard.h). */
#include "os/disk_guard.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/err.h"
#include "os/disk.h"
#include "os/nocow.h"

#define SEGMENT_SUFFIX ".wal"

/* --- checking --------------------------------------------------------------------------------- */

static int identify(const char *path, struct disk_identity *out)
{
    struct stat st = {0};
    if (stat(path, &st) != 0 && errno != ENOENT && errno != ENOTDIR) return err_from_errno(errno);
    *out = (struct disk_identity){st.st_dev, st.st_ino};
    return 0;
}

static void check(struct disk_guard *g, struct disk_watched *w)
{
    char path[PATH_MAX];
    struct disk_identity seen = {0, 0};
    mutex_lock(&g->mutex);
    const uint64_t renames = w->renames;
    (void)snprintf(path, sizeof path, "%s", w->path);
    mutex_unlock(&g->mutex);
    if (path[0] == '\0' || renames % 2 != 0 || identify(path, &seen) < 0) return;
    mutex_lock(&g->mutex);
    if (w->renames == renames)
        atomic_store(&w->gone, seen.device != w->own.device || seen.inode != w->own.inode);
    mutex_unlock(&g->mutex);
}

bool disk_guard_is_gone(const struct disk_guard *g)
{
    return atomic_load(&g->store.gone) || atomic_load(&g->segment.gone);
}

bool disk_guard_check(struct disk_guard *g)
{
    check(g, &g->store);
    check(g, &g->segment);
    return disk_guard_is_gone(g);
}

/* --- renaming --------------------------------------------------------------------------------- */

static bool is_segment(const char *path)
{
    const char *suffix = strrchr(path, '.');
    return suffix != NULL && strcmp(suffix, SEGMENT_SUFFIX) == 0;
}

/* After the rename, the watched path must name the file `own`. */
static int rename_watched(struct disk_guard *g, struct disk_watched *w, const char *from,
                          const char *to, struct disk_identity own)
{
    mutex_lock(&g->mutex);
    ASSERT(w->renames % 2 == 0);
    w->renames++;
    mutex_unlock(&g->mutex);
    const int rc = os_disk()->rename(NULL, from, to);
    mutex_lock(&g->mutex);
    if (rc == 0) w->own = own;
    if (rc == 0 && w == &g->segment) (void)snprintf(w->path, sizeof w->path, "%s", to);
    w->renames++;
    mutex_unlock(&g->mutex);
    return rc;
}

static int guarded_rename(void *arg, const char *from, const char *to)
{
    struct disk_guard *g = arg;
    struct disk_identity moved = {0, 0};
    if (disk_guard_check(g)) return E_FILES_GONE;
    if (g->store.path[0] == '\0') return os_disk()->rename(NULL, from, to);
    if (strcmp(from, g->store.path) == 0) return rename_watched(g, &g->store, from, to, moved);
    const bool is_store = strcmp(to, g->store.path) == 0;
    if (!is_store && !is_segment(to)) return os_disk()->rename(NULL, from, to);
    const int rc = identify(from, &moved);
    return rc < 0 ? rc : rename_watched(g, is_store ? &g->store : &g->segment, from, to, moved);
}

/* --- the other calls by path ------------------------------------------------------------------ */

/* The first check keeps it from creating a file there, and the second from using one. */
static int open_on(const struct disk *d, struct disk_guard *g, const char *path, unsigned flags,
                   uint32_t mode, struct disk_file **out)
{
    struct disk_file *file = NULL;
    if (disk_guard_check(g)) return E_FILES_GONE;
    const int rc = d->open(d->arg, path, flags, mode, &file);
    if (disk_guard_check(g)) {
        d->close(d->arg, file);
        return E_FILES_GONE;
    }
    if (rc == 0) *out = file;
    return rc;
}

static int guarded_open(void *arg, const char *path, unsigned flags, uint32_t mode,
                        struct disk_file **out)
{
    return open_on(os_disk(), arg, path, flags, mode, out);
}

static int guarded_open_uncached(void *arg, const char *path, unsigned flags, uint32_t mode,
                                 struct disk_file **out)
{
    const struct disk uncached = os_disk_uncached();
    return open_on(&uncached, arg, path, flags, mode, out);
}

static int guarded_mkdir(void *arg, const char *path, uint32_t mode)
{
    struct disk_guard *g = arg;
    if (disk_guard_check(g)) return E_FILES_GONE;
    const int rc = os_disk()->mkdir(NULL, path, mode);
    if (rc == 0 && g->snap_dir != NULL) nocow_mark_if_empty(g->snap_dir);
    if (rc == 0 && g->wal_dir != NULL) nocow_mark_if_empty(g->wal_dir);
    return rc;
}

static int guarded_unlink(void *arg, const char *path)
{
    return disk_guard_check(arg) ? E_FILES_GONE : os_disk()->unlink(NULL, path);
}

static int guarded_rmdir(void *arg, const char *path)
{
    return disk_guard_check(arg) ? E_FILES_GONE : os_disk()->rmdir(NULL, path);
}

static int guarded_list(void *arg, const char *path, disk_list_fn fn, void *fn_arg)
{
    return disk_guard_check(arg) ? E_FILES_GONE : os_disk()->list(NULL, path, fn, fn_arg);
}

/* --- life ------------------------------------------------------------------------------------- */

void disk_guard_init(struct disk_guard *g)
{
    *g = (struct disk_guard){.disk = *os_disk()};
    mutex_init(&g->mutex);
    g->disk.arg = g;
    g->disk.open = guarded_open;
    g->disk.mkdir = guarded_mkdir;
    g->disk.rename = guarded_rename;
    g->disk.unlink = guarded_unlink;
    g->disk.rmdir = guarded_rmdir;
    g->disk.list = guarded_list;
    g->uncached = g->disk;
    g->uncached.open = guarded_open_uncached;
    g->uncached.read = os_disk_uncached().read;
}

void disk_guard_deinit(struct disk_guard *g)
{
    mutex_deinit(&g->mutex);
}

int disk_guard_watch(struct disk_guard *g, const char *store, const char *segment,
                     const struct disk_file *file)
{
    struct stat st;
    ASSERT(is_segment(segment));
    if (fstat(os_disk_fd(file), &st) != 0) return err_from_errno(errno);
    const int rc = identify(store, &g->store.own);
    if (rc < 0) return rc;
    g->segment.own = (struct disk_identity){st.st_dev, st.st_ino};
    (void)snprintf(g->store.path, sizeof g->store.path, "%s", store);
    (void)snprintf(g->segment.path, sizeof g->segment.path, "%s", segment);
    return 0;
}
