/* The wait for another process that still uses the data directory, such as the previous server
 * while it stops. */
#include "base/err.h"
#include "os/filelock.h"
#include "server/boot.h"
#include "wal/wal_fs.h"

#define REMIND_NS INT64_C(10000000000)

/* Returns true if it had to wait. Errors other than the lock are left to the open. */
static bool await_file(const struct server *s, const char *path)
{
    if (filelock_test(path) != E_LOCKED) return false;
    do {
        LOG(s->log, LOG_WARN, "the data directory is in use by another process; waiting for it",
            LOGF_STR("path", path),
            LOGF_STR("advice", "if this lasts, stop that process, or use another --data-dir"));
    } while (filelock_wait(path, REMIND_NS) == E_LOCKED);
    return true;
}

/* The path is empty if there is no segment. */
static struct wal_path last_segment(const struct server *s)
{
    struct wal_fs_names names = {0};
    struct wal_path last = {""};
    (void)wal_fs_list(s->disk, s->alloc, s->dir.wal, &names, NULL);
    for (size_t i = 0; i < names.count; i++) {
        if (wal_fs_has_suffix(names.v[i], ".wal"))
            (void)wal_fs_join(s->dir.wal, names.v[i], &last, NULL);
    }
    wal_fs_names_deinit(&names);
    return last;
}

/* A process that ends releases its two locks one after the other, in either order. */
int server__boot_await_locks(const struct server *s, struct errmsg *em)
{
    bool waited = await_file(s, s->dir.db);
    const struct wal_path segment = last_segment(s);
    waited |= await_file(s, segment.text);
    if (!waited) return 0;
    LOG(s->log, LOG_INFO, "the other process has released the data directory");
    return datadir_check_restored(&s->dir, s->disk, em);
}
