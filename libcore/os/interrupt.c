/* Signals that wait for the next write; see interrupt.h. No handler runs: they are blocked, and looked for where a job would go on. */
#include "os/interrupt.h"

#include <pthread.h>
#include <signal.h>

#include "base/err.h"
#include "os/disk.h"

static const int SIGNALS[] = {SIGHUP, SIGINT, SIGTERM};
enum { SIGNAL_COUNT = sizeof SIGNALS / sizeof SIGNALS[0] };

/* Not those that are ignored (nohup, a shell's background job): blocked they would wait as well. */
static void hold_back(void)
{
    sigset_t set;
    (void)sigemptyset(&set);
    for (unsigned i = 0; i < SIGNAL_COUNT; i++) {
        struct sigaction old;
        if (sigaction(SIGNALS[i], NULL, &old) == 0 && old.sa_handler != SIG_IGN)
            (void)sigaddset(&set, SIGNALS[i]);
    }
    (void)pthread_sigmask(SIG_BLOCK, &set, NULL);
}

static int go_on(void)
{
    sigset_t waiting;
    if (sigpending(&waiting) < 0) return 0;
    for (unsigned i = 0; i < SIGNAL_COUNT; i++) {
        if (sigismember(&waiting, SIGNALS[i]) == 1) return E_INTR;
    }
    return 0;
}

static int disk_open(void *arg, const char *path, unsigned flags, uint32_t mode,
                     struct disk_file **out)
{
    if ((flags & DISK_CREATE) == 0) return os_disk()->open(arg, path, flags, mode, out);
    hold_back();
    int rc = go_on();
    return rc < 0 ? rc : os_disk()->open(arg, path, flags, mode, out);
}

static int disk_mkdir(void *arg, const char *path, uint32_t mode)
{
    hold_back();
    int rc = go_on();
    return rc < 0 ? rc : os_disk()->mkdir(arg, path, mode);
}

static int disk_read(void *arg, struct disk_file *f, uint64_t offset, void *data, size_t len,
                     size_t *got)
{
    int rc = go_on();
    return rc < 0 ? rc : os_disk()->read(arg, f, offset, data, len, got);
}

static int disk_write(void *arg, struct disk_file *f, uint64_t offset, struct bytes data)
{
    int rc = go_on();
    return rc < 0 ? rc : os_disk()->write(arg, f, offset, data);
}

static int disk_allocate(void *arg, struct disk_file *f, uint64_t size_bytes)
{
    int rc = go_on();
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
    sigset_t set;
    (void)sigemptyset(&set);
    for (unsigned i = 0; i < SIGNAL_COUNT; i++)
        (void)sigaddset(&set, SIGNALS[i]);
    (void)pthread_sigmask(SIG_UNBLOCK, &set, NULL);
}

int interrupt_check(void)
{
    return go_on();
}
