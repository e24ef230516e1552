/* The real file system behind `struct disk`. */
#ifndef OS_DISK_H
#define OS_DISK_H

#include "env/disk.h"

/* Stateless, static storage; handles may be used by one thread at a time. */
const struct disk *os_disk(void);

/* The same, but files that are opened for reading are read from the device, and leave the page
 * cache as it is. On a file system without O_DIRECT they are read through the cache. */
struct disk os_disk_uncached(void);

/* True when the directory at `path` cannot simply be removed and created again: it is a mount point
 * or a symbolic link, or its parent is not writable. */
bool os_disk_dir_is_fixed(const char *path);

/* The file descriptor below a handle of os_disk(), for mmap and sendfile; it stays the handle's. */
int os_disk_fd(const struct disk_file *f);

/* Returns true if allocating space in `f` means writing zeros, for lack of fallocate. `f` is open
 * for writing, and not empty. */
bool os_disk_allocates_slowly(const struct disk_file *f);

/* Gives the last `bytes` of a file that was deleted back to the file system; all at once, as its last close would do it, holds up
 * the syncs of others. `f` is open for writing. Returns 1 while something is left, then 0.
 * Errors, with nothing cut: E_EXIST it still has a name; E_BUSY anybody else has it open or mapped; E_UNSUPPORTED that cannot be told; E_IO. */
int os_disk_shrink_orphan(struct disk_file *f, uint64_t bytes);

#endif
