/* Early syncs of a growing file; see flusher.h. */
#include "os/flusher.h"

#include <errno.h>
#include <unistd.h>

#include "base/err.h"

static void run(void *arg)
{
    struct flusher *f = arg;
    if (fdatasync(f->fd) != 0) f->rc = err_from_errno(errno);
    atomic_store(&f->busy, false);
}

bool flusher_is_busy(struct flusher *f)
{
    return f->started && atomic_load(&f->busy);
}

int flusher_wait(struct flusher *f)
{
    if (f->started) thread_join(&f->thread);
    f->started = false;
    return f->rc;
}

int flusher_note(struct flusher *f, int fd, uint64_t bytes)
{
    if (bytes < f->begun_bytes + FLUSHER_STEP_BYTES || flusher_is_busy(f)) return 0;
    if (flusher_wait(f) < 0) return f->rc;
    struct errmsg ignored = {""};
    f->fd = fd;
    f->begun_bytes = bytes;
    atomic_store(&f->busy, true);
    /* Without a thread, the last sync does it all. */
    f->started = thread_start(&f->thread, "flusher", run, f, &ignored) == 0;
    return 0;
}
