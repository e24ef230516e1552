/* The file system as a struct of functions, so that the same WAL runs on a real disk and on a simulated
 * one that loses, tears and refuses writes.
 *
 * Contract: EINTR is retried inside; a short write is continued inside (a failure after part of it was
 * written is an error all the same). Every function returns 0 or a negative E_... (E_NOENT, E_EXIST, E_ACCES,
 * E_NOSPACE, E_LOCKED, E_IO, ...). After a failed `datasync` the file's content is unknown: callers
 * never retry it. Functions block; they are for threads that may. */
#ifndef ENV_DISK_H
#define ENV_DISK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

struct disk_file; /* of the implementation */

enum { DISK_PAGE_BYTES = 4096 };

enum disk_open_flag {
    DISK_READ = 0,
    DISK_WRITE = 1,     /* read and write */
    DISK_CREATE = 2,    /* create when absent */
    DISK_EXCLUSIVE = 4, /* with DISK_CREATE: E_EXIST when present */
    DISK_TRUNCATE = 8,
    DISK_EXACT_MODE = 16, /* with DISK_EXCLUSIVE: `mode` as it is, whatever the umask */
    /* A large file, written front to back: the device gets it while it is written, not all at its sync, behind which the
     * syncs of others would wait. Nothing is durable any sooner. */
    DISK_STREAM = 32,
    /* With DISK_STREAM: writes also pause, so that the device has time left for others. */
    DISK_PACED = 64
};

struct disk_stat {
    uint64_t size_bytes;
    uint32_t mode; /* permission bits */
    bool is_dir;
    bool is_special; /* a device, a pipe or a socket */
};

/* The file system that holds a path. */
struct disk_space {
    uint64_t free_bytes; /* available to this process */
    uint64_t device;     /* equal for two paths on the same file system */
};

/* Called once per name in a folder, "." and ".." left out, in no order; non-zero stops with that value. */
typedef int (*disk_list_fn)(void *arg, const char *name);

struct disk {
    int (*open)(void *arg, const char *path, unsigned flags, uint32_t mode, struct disk_file **out);
    void (*close)(void *arg, struct disk_file *f); /* drops a lock held through `f` */
    /* Reads up to `len` bytes at `offset`; `*got` < len only at the end of the file. */
    int (*read)(void *arg, struct disk_file *f, uint64_t offset, void *data, size_t len,
                size_t *got);
    int (*write)(void *arg, struct disk_file *f, uint64_t offset, struct bytes data);
    int (*datasync)(void *arg, struct disk_file *f);
    int (*truncate)(void *arg, struct disk_file *f, uint64_t size_bytes);
    /* Makes the file `size_bytes` long with zeros, unless it is longer, and reserves the space for
     * all of it. After an error the file has its old length. */
    int (*allocate)(void *arg, struct disk_file *f, uint64_t size_bytes);
    int (*file_stat)(void *arg, struct disk_file *f, struct disk_stat *out);
    /* Gives the file owner and group of the one at `path`, as far as this process may; what it may not stays as it is. */
    int (*own_like)(void *arg, struct disk_file *f, const char *path);
    /* An exclusive lock over the whole file, of both kinds that upstream uses (F_OFD_SETLK and
     * flock). Without `wait` a held one is E_LOCKED. */
    int (*lock)(void *arg, struct disk_file *f, bool wait);

    int (*stat)(void *arg, const char *path, struct disk_stat *out);
    int (*mkdir)(void *arg, const char *path, uint32_t mode); /* one level */
    int (*rename)(void *arg, const char *from, const char *to);
    int (*unlink)(void *arg, const char *path);
    int (*rmdir)(void *arg, const char *path); /* an empty one */
    int (*list)(void *arg, const char *path, disk_list_fn fn, void *fn_arg);
    int (*sync_dir)(void *arg, const char *path);
    /* The next two may be NULL on a disk that is not real. */
    int (*space)(void *arg, const char *path, struct disk_space *out);
    /* When run by root, gives `path` and everything below it the owner and group of `like`. */
    int (*own_tree_like)(void *arg, const char *path, const char *like);
    /* Starts to read into the page cache, and does not wait. It may read less. May be NULL. */
    void (*prefetch)(void *arg, struct disk_file *f, uint64_t offset, size_t len);
    /* Returns the block size for `write_direct`, a power of two from 512 to DISK_PAGE_BYTES, or 0
     * if such writes are impossible for this file or gain nothing. Both may be NULL. */
    size_t (*direct_block)(void *arg, struct disk_file *f);
    /* As `write`, but bypasses the page cache. The offset, the length and the data's address are
     * multiples of the block size. The data is durable only after `datasync`. */
    int (*write_direct)(void *arg, struct disk_file *f, uint64_t offset, struct bytes data);
    void *arg;
};

#endif
