/* Syncs a file on another thread while it is still being written.
 *
 * A device with a large write cache, such as a virtual disk, stores nothing until it is flushed.
 * Early syncs let it work beside the writer, and leave little for the last one.
 * Thread: one at a time. */
#ifndef OS_FLUSHER_H
#define OS_FLUSHER_H

#include <stdatomic.h>

#include "os/thread.h"

enum { FLUSHER_STEP_BYTES = 16 * 1024 * 1024 };

/* Private. All zeros is idle. */
struct flusher {
    struct thread thread;
    uint64_t begun_bytes;
    atomic_bool busy;
    bool started;
    int fd, rc;
};

/* Notes that `fd` has `bytes`, and begins a sync if a step is complete and none is running. Borrows
 * `fd` until flusher_wait(). Errors: that of an earlier sync. */
int flusher_note(struct flusher *f, int fd, uint64_t bytes);

/* Returns true while a sync is running. */
bool flusher_is_busy(struct flusher *f);

/* Waits for the running sync. Errors: that of any earlier sync, since Linux reports it once. */
int flusher_wait(struct flusher *f);

#endif
