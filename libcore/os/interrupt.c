/* Signals that wait for the next write; see interrupt.h. No handler runs: they are blocked, and looked for where a job would go on. */
#include "os/interrupt.h"

#include "base/err.h"
#include "os/disk.h"
#include "os/signal.h"

static void hold_back(void)
{
    (void)signals_mask(SIG_BLOCK, signals_not_ignored(SIGNALS(SIGNALS_STOP)));
}

int interrupt_check(void)
{
    const sigset_t stop = SIGNALS(SIGNALS_STOP);
    sigset_t waiting = {0};
    (void)sigpending(&waiting);
    (void)sigandset(&waiting, &waiting, &stop);
    return sigisemptyset(&waiting) ? 0 : E_INTR;
}

static int disk_open(void *arg, const char *path, unsigned flags, uint32_t mode,
                     struct disk_file **out)
{
    if ((flags & DISK_CREATE) == 0) return os_disk()->open(arg, path, flags, mode, out);
    hold_back();
    int rc = interrupt_check();
    return rc < 0 ? rc : os_disk()->open(arg, path, flags, mode, out);
}

static int disk_mkdir(void *arg, const char *path, uint32_t mode)
{
    hold_back();
    int rc = interrupt_check();
    return rc < 0 ? rc : os_disk()->mkdir(arg, path, mode);
}

static int disk_read(void *arg, struct disk_file *f, uint64_t offset, void *data, size_t len,
                     size_t *got)
{
    int rc = interrupt_check();
    return rc < 0 ? rc : os_disk()->read(arg, f, offset, data, len, got);
}

static int disk_write(void *arg, struct disk_file *f, uint64_t offset, struct bytes data)
{
    int rc = interrupt_check();
    return rc < 0 ? rc : os_disk()->write(arg, f, offset, data);
}

static int disk_allocate(void *arg, struct disk_file *f, uint64_t size_bytes)
{
    int rc = interrupt_check();
    return rc < 0 ? rc : os_disk()->allocate(arg, f, size_bytes);
}

void interrupt_disk(struct disk *out)
{
    *out = *os_disk();
    out->open = disk_open;
    out->mkdir = disk_mkdir;
    out->read = disk_read;
    out->write = disk_write;
    out->allocate = disk_allocate;
}

void interrupt_end(void)
{
    (void)signals_mask(SIG_UNBLOCK, SIGNALS(SIGNALS_STOP));
}
