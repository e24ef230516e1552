/* Finds descendants by following each process's chain of parents in /proc. Nothing here allocates,
 * since the warden is forked while another thread may hold a lock of the allocator. */
#include "descendants.h"

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../ctl.h"

#define KILL_DELAY_NS (5 * UINT64_C(1000000000)) /* from SIGTERM to SIGKILL */

enum { DEPTH_MAX = 256, STAT_BYTES_MAX = 256 /* reaches beyond the parent's field */ };
enum { ENTRIES_PER_READ = 32 };

/* Returns 0 for a process that is gone. */
static pid_t parent_of(pid_t pid)
{
    char text[STAT_BYTES_MAX];
    (void)snprintf(text, sizeof text, "/proc/%d/stat", (int)pid);
    const int fd = open(text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return 0;
    const ssize_t len = read(fd, text, sizeof text - 1);
    (void)close(fd);
    text[len > 0 ? len : 0] = '\0';
    /* "PID (NAME) STATE PARENT ...", where the name may contain anything. */
    const char *rest = strrchr(text, ')');
    const size_t skipped = strlen(") S ");
    return rest == NULL || strlen(rest) <= skipped ? 0 : (pid_t)strtol(rest + skipped, NULL, 10);
}

static bool has(const struct pids *pids, pid_t pid)
{
    for (size_t i = 0; i < pids->count; i++) {
        if (pids->items[i] == pid) return true;
    }
    return false;
}

/* Returns whether `pid` descends from `self`, and is neither in nor below `earlier`. */
static bool is_below(pid_t self, const struct pids *earlier, pid_t pid)
{
    for (int depth = 0; depth < DEPTH_MAX && pid > 1 && !has(earlier, pid); depth++) {
        pid = parent_of(pid);
        if (pid == self) return true;
    }
    return false;
}

/* The /proc of another PID namespace has numbers that mean other processes here. */
static bool proc_is_ours(pid_t self)
{
    char text[STAT_BYTES_MAX] = "";
    return readlink("/proc/self", text, sizeof text - 1) > 0 && strtol(text, NULL, 10) == self;
}

static struct pids find_ours(const struct descendants *d)
{
    struct dirent64 entries[ENTRIES_PER_READ]; /* packed, each of its own length */
    struct pids found = {.count = 0};
    const pid_t self = getpid();
    const int proc = proc_is_ours(self) ? open("/proc", O_RDONLY | O_CLOEXEC) : -1;
    if (proc < 0) return found;
    for (ssize_t len = 0; (len = getdents64(proc, entries, sizeof entries)) > 0;) {
        for (ssize_t at = 0; at < len && found.count < DESCENDANTS_PIDS_MAX;) {
            const struct dirent64 *e = (const void *)((const char *)entries + at);
            const pid_t pid = (pid_t)strtol(e->d_name, NULL, 10);
            if (pid != d->warden && is_below(self, &d->earlier, pid))
                found.items[found.count++] = pid;
            at += e->d_reclen;
        }
    }
    (void)close(proc);
    return found;
}

void descendants_init(struct descendants *d)
{
    siginfo_t info;
    *d = (struct descendants){0};
    bool has_children = waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0;
    if (has_children) d->earlier = find_ours(d);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1); /* if it fails, orphans are not found */
}

bool descendants_reap(struct descendants *d)
{
    for (;;) {
        int status = 0;
        pid_t pid = waitpid(-1, &status, WNOHANG);
        if (pid <= 0) return d->command != 0;
        if (pid != d->command) continue;
        d->command = 0;
        d->status = status;
    }
}

/* Returns whether there was a process that we may signal. */
static bool signal_all(const struct descendants *d, int number)
{
    /* The search comes first, so that what a signal handler starts to clean up is not hit. */
    const struct pids pids = find_ours(d);
    bool any = d->command != 0 && kill(d->command, number) == 0;
    for (size_t i = 0; i < pids.count; i++) {
        if (pids.items[i] != d->command && kill(pids.items[i], number) == 0) any = true;
    }
    return any;
}

uint64_t descendants_begin_end(const struct descendants *d)
{
    (void)signal_all(d, SIGTERM);
    return ctl_now_ns() + KILL_DELAY_NS;
}

bool descendants_remain(const struct descendants *d, uint64_t kill_ns)
{
    return signal_all(d, ctl_now_ns() < kill_ns ? 0 : SIGKILL) || d->command != 0;
}
