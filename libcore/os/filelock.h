/* Locks by which the processes of a store keep out of each other's way: ours and upstream's.
 *
 * Ours takes an open-file-description lock on the whole file, upstream's bbolt takes flock(). The two do not see each
 * other, so both are looked at and both are taken. */
#ifndef OS_FILELOCK_H
#define OS_FILELOCK_H

#include <stdbool.h>
#include <stdint.h>

struct filelock {
    int fd;         /* -1: holds nothing */
    bool had_links; /* when it was taken; some network file systems never report any */
};

#define FILELOCK_NONE ((struct filelock){.fd = -1})

/* Whether some process has the file open for writing; takes nothing. 0 no, or the file is not there; E_LOCKED yes; E_ACCES, E_IO. */
int filelock_test(const char *path);

/* filelock_test() until it is free, or `wait_ns` have passed (0: once, < 0: for ever). */
int filelock_wait(const char *path, int64_t wait_ns);

/* Takes both locks for writing, at once. E_LOCKED, E_NOENT, E_ACCES, E_IO: `*out` holds nothing. */
int filelock_take(const char *path, struct filelock *out);

/* As filelock_take(), but also locks a file that may only be read, which a rename can replace. */
int filelock_take_readable(const char *path, struct filelock *out);

/* Locks a directory against other callers. If the file system cannot, `*out` protects nothing.
 * Errors: E_LOCKED, and those of opening it. */
int filelock_take_dir(const char *path, struct filelock *out);

void filelock_drop(struct filelock *l);

/* Drops the lock on a bbolt file that may have been replaced. bbolt opens its file and then waits
 * for the lock, so a server that started meanwhile would run on the old file and lose what it
 * writes. A file that was unlinked therefore loses its meta pages, and that server exits. */
void filelock_drop_bbolt(struct filelock *l);

#endif
