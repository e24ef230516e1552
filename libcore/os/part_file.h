/* A file that gets its name only when it is complete, also beside other writers to that name.
 *
 * It grows as PATH.part, or as PATH.part.N while other processes hold the lock of those before.
 * What a killed writer has left is replaced. Thread: one at a time. */
#ifndef OS_PART_FILE_H
#define OS_PART_FILE_H

#include <limits.h>

#include "base/errmsg.h"
#include "env/disk.h"

enum { PART_FILE_WRITERS_MAX = 16 };

struct part_file {
    char name[PATH_MAX]; /* while it grows */
    /* private */
    const struct disk *disk;
    const char *path;
    struct disk_file *file;
    uint64_t bytes;
    uint32_t crc;
};

/* Creates the file with mode 0600. Borrows `path`, and `disk`, whose handles are those of
 * os_disk(), until part_file_close(). After an error there is nothing to close.
 * Errors: E_LOCKED there are too many writers; E_TOOBIG the path is; those of the disk. */
int part_file_open(struct part_file *p, const struct disk *disk, const char *path,
                   struct errmsg *em);

/* Errors: those of the disk. */
int part_file_append(struct part_file *p, struct bytes data);

/* Reads the file back, and gives it its name durably if it holds what was appended. In a directory
 * that cannot be read or synced, the name is as durable as the file system makes it.
 * Errors: E_CORRUPT it was changed, replaced or deleted; those of the disk. */
int part_file_commit(struct part_file *p, struct errmsg *em);

/* Deletes the file, unless it has got its name. */
void part_file_close(struct part_file *p);

#endif
