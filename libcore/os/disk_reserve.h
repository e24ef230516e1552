/* The blocks that ext4 reserves for root.
 *
 * No call tells how many of them a process may use: that depends on the size of a cluster, on the
 * mount options and on its capabilities. So they count only as far as an allocation has reached.
 * The result holds for the process. Any thread; it may wait for the disk. */
#ifndef OS_DISK_RESERVE_H
#define OS_DISK_RESERVE_H

#include <stdint.h>

#include "env/disk.h"

/* Fills `out` for the file system of `path`, a file or a directory. If fewer than `wanted_bytes`
 * are known to be free, it first tries to allocate more, in a file without a name that it frees at
 * once. Errors: those of stat(). */
int disk_reserve_space(const char *path, uint64_t wanted_bytes, struct disk_space *out);

#endif
