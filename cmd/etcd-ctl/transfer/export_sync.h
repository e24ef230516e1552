/* The files and directories that export has changed and not yet synced. A few are synced one by
 * one, which does not wait for the data of other programs. Of many, each file system is synced as a
 * whole, which flushes its device once instead of once for each. One thread at a time. */
#ifndef ETCD_CTL_EXPORT_SYNC_H
#define ETCD_CTL_EXPORT_SYNC_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

enum { EXPORT_SYNC_HELD_MAX = 256 /* descriptors; at most a quarter of the process's limit */ };

/* All members are private. */
struct export_sync {
    struct export_held {
        int fd;
        dev_t device;
        ino_t inode;
    } held[EXPORT_SYNC_HELD_MAX];
    size_t count, count_max;
    bool by_device;      /* each held descriptor stands for its file system */
    bool has_unreadable; /* a directory that we may write but not read, which takes sync() */
};

void export_sync_init(struct export_sync *s);
/* Forgets what has been added, and closes its descriptors. The set may be used again. */
void export_sync_reset(struct export_sync *s);

/* Adds a file or a directory after its change; the latter may be open with O_PATH. The caller keeps
 * `fd`. Errors: those of the system. */
int export_sync_add(struct export_sync *s, int fd);

/* Makes all that has been added durable, and resets the set. Errors: those of the system. */
int export_sync_run(struct export_sync *s);

#endif
