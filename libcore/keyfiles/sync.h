/* The files and directories that export has changed and not yet synced. A few are synced one by
 * one, which does not wait for the data of other programs. Of many, each file system is synced as a
 * whole, which flushes its device once instead of once for each. One thread at a time. */
#ifndef KEYFILES_SYNC_H
#define KEYFILES_SYNC_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

enum { KEYFILES_SYNC_HELD_MAX = 256 /* descriptors; at most a quarter of the process's limit */ };

/* All members are private. */
struct keyfiles_sync {
    struct keyfiles_held {
        int fd;
        dev_t device;
        ino_t inode;
    } held[KEYFILES_SYNC_HELD_MAX];
    size_t count, count_max;
    bool by_device;      /* each held descriptor stands for its file system */
    bool has_unreadable; /* a directory that we may write but not read, which takes sync() */
};

void keyfiles_sync_init(struct keyfiles_sync *s);
/* Forgets what has been added, and closes its descriptors. The set may be used again. */
void keyfiles_sync_reset(struct keyfiles_sync *s);

/* Adds a file or a directory after its change; the latter may be open with O_PATH. The caller keeps
 * `fd`. Errors: those of the system. */
int keyfiles_sync_add(struct keyfiles_sync *s, int fd);

/* Makes all that has been added durable, and resets the set. Errors: those of the system. */
int keyfiles_sync_run(struct keyfiles_sync *s);

#endif
