/* The real file system, for a process that must not use its paths once they lead to other files.
 *
 * The guard watches two files, the store and the newest WAL segment. Whatever happens to a
 * directory above them shows there too. While either path names another inode or none, each call
 * that opens, lists or changes something by path fails with E_FILES_GONE. Open files stay usable.
 * A rename through the guard is the process's own, and the guard follows it.
 *
 * Thread: any, but for init, watch and deinit. No lock is held during a system call. */
#ifndef OS_DISK_GUARD_H
#define OS_DISK_GUARD_H

#include <limits.h>
#include <stdatomic.h>

#include "env/disk.h"
#include "os/thread.h"

/* All zero: there is no file. */
struct disk_identity {
    uint64_t device, inode;
};

struct disk_watched {
    char path[PATH_MAX]; /* "": nothing is watched */
    struct disk_identity own;
    uint64_t renames; /* counts beginnings and ends, so it is odd during one */
    atomic_bool gone;
};

struct disk_guard {
    struct disk disk, uncached; /* as os_disk() and os_disk_uncached() */
    struct mutex mutex;
    struct disk_watched store, segment;
    /* Borrowed, or NULL. After each mkdir, these two are marked as in nocow.h if they are empty. */
    const char *snap_dir, *wal_dir;
};

/* Until disk_guard_watch(), the disks refuse nothing. `g` must not move. */
void disk_guard_init(struct disk_guard *g);
void disk_guard_deinit(struct disk_guard *g);

/* Begins to watch. `store` may be missing, and must then stay so; `segment` is open as `file`.
 * Borrows all for the call. Errors: those of stat(). */
int disk_guard_watch(struct disk_guard *g, const char *store, const char *segment,
                     const struct disk_file *file);

/* Checks both paths, and returns disk_guard_is_gone(). An I/O error changes nothing. Blocks. */
bool disk_guard_check(struct disk_guard *g);

/* Returns true if the last check found that a file is gone. Makes no system call. */
bool disk_guard_is_gone(const struct disk_guard *g);

#endif
