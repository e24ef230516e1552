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

static bool is_below(const struct pids *roots, const struct pids *known, pid_t pid)
{
    for (int depth = 0; depth < DEPTH_MAX && pid > 1 && !has(known, pid); depth++) {
        pid = parent_of(pid);
        if (has(roots, pid)) return true;
    }
    return false;
}

/* The /proc of another PID namespace has numbers that mean other processes here. */
static bool proc_is_ours(pid_t self)
{
    char text[STAT_BYTES_MAX] = "";
    return readlink("/proc/self", text, sizeof text - 1) > 0 && strtol(text, NULL, 10) == self;
}

static bool has_variable(pid_t pid, const char *variable)
{
    char text[STAT_BYTES_MAX];
    const char *rest = variable; /* NULL: the present entry is another one */
    bool found = false;
    (void)snprintf(text, sizeof text, "/proc/%d/environ", (int)pid);
    const int fd = open(text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return false;
    for (ssize_t len = 0; !found && (len = read(fd, text, sizeof text)) > 0;) {
        for (const char *c = text; c < text + len && !found; c++) {
            rest = rest != NULL && *rest == *c ? rest + 1 : NULL;
            if (*c != '\0') continue;
            found = rest != NULL;
            rest = variable;
        }
    }
    (void)close(fd);
    return found;
}

/* The processes that have `variable`, except those in `known`. Without one, the descendants of
 * `roots`, except those in or below `known`. */
struct search {
    const char *variable;
    bool in_our_session; /* only with `variable` */
    const struct pids *roots, *known;
};

static bool matches(struct search s, pid_t pid)
{
    if (s.variable == NULL) return is_below(s.roots, s.known, pid);
    if (s.in_our_session && getsid(pid) != getsid(0)) return false;
    return !has(s.known, pid) && has_variable(pid, s.variable);
}

/* Appends to `out`. */
static void find(struct search search, struct pids *out)
{
    struct dirent64 entries[ENTRIES_PER_READ]; /* packed, each of its own length */
    const int proc = proc_is_ours(getpid()) ? open("/proc", O_RDONLY | O_CLOEXEC) : -1;
    if (proc < 0) return;
    for (ssize_t len = 0; (len = getdents64(proc, entries, sizeof entries)) > 0;) {
        for (ssize_t at = 0; at < len && out->count < DESCENDANTS_PIDS_MAX;) {
            const struct dirent64 *e = (const void *)((const char *)entries + at);
            const pid_t pid = (pid_t)strtol(e->d_name, NULL, 10);
            if (matches(search, pid)) out->items[out->count++] = pid;
            at += e->d_reclen;
        }
    }
    (void)close(proc);
}

static struct pids find_ours(const struct descendants *d)
{
    struct pids found = {.count = 0};
    find((struct search){.roots = &(struct pids){{getpid()}, 1}, .known = &d->earlier}, &found);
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

void descendants_spare(struct descendants *d, pid_t pid)
{
    struct pids *earlier = &d->earlier;
    if (pid == 0) return;
    if (earlier->count < DESCENDANTS_PIDS_MAX) earlier->count++;
    earlier->items[earlier->count - 1] = pid;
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

bool descendants_signal(const struct descendants *d, int number)
{
    /* The search comes first, so that what a signal handler starts to clean up is not hit. */
    const struct pids pids = find_ours(d);
    bool any = d->command != 0 && kill(d->command, number) == 0;
    for (size_t i = 0; i < pids.count; i++) {
        if (pids.items[i] != d->command && kill(pids.items[i], number) == 0) any = true;
    }
    return any;
}

struct pids descendants_with(const char *variable)
{
    struct pids found = {.count = 0};
    find((struct search){.variable = variable, .known = &found}, &found);
    return found;
}

void descendants_add_orphans(struct pids *pids, const char *variable)
{
    find((struct search){.variable = variable, .in_our_session = true, .known = pids}, pids);
}

void descendants_signal_others(struct pids *pids, int number)
{
    struct pids all = *pids;
    find((struct search){.roots = pids, .known = pids}, &all);
    pids->count = 0;
    for (size_t i = 0; i < all.count; i++) {
        if (kill(all.items[i], number) == 0) pids->items[pids->count++] = all.items[i];
    }
}
