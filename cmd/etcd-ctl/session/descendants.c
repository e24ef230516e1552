/* Finds descendants by following each process's chain of parents in /proc. */
#include "descendants.h"

#include <dirent.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { DEPTH_MAX = 256, STAT_BYTES_MAX = 256 /* reaches beyond the parent's field */ };

/* Returns 0 for a process that is gone. */
static pid_t parent_of(pid_t pid)
{
    char text[STAT_BYTES_MAX];
    (void)snprintf(text, sizeof text, "/proc/%d/stat", (int)pid);
    FILE *file = fopen(text, "re");
    if (file == NULL) return 0;
    text[fread(text, 1, sizeof text - 1, file)] = '\0';
    (void)fclose(file);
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

/* Appends the descendants of `roots` to `out`, without those in or below `known`. */
static void find(const struct pids *roots, const struct pids *known, struct pids *out)
{
    DIR *proc = proc_is_ours(getpid()) ? opendir("/proc") : NULL;
    if (proc == NULL) return;
    for (struct dirent *e = readdir(proc); e != NULL && out->count < DESCENDANTS_PIDS_MAX;
         e = readdir(proc)) {
        pid_t pid = (pid_t)strtol(e->d_name, NULL, 10);
        if (is_below(roots, known, pid)) out->items[out->count++] = pid;
    }
    (void)closedir(proc);
}

static struct pids find_ours(const struct descendants *d)
{
    struct pids found = {.count = 0};
    find(&(struct pids){{getpid()}, 1}, &d->earlier, &found);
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

void descendants_signal_others(struct pids *pids, int number)
{
    struct pids all = *pids;
    find(pids, pids, &all);
    pids->count = 0;
    for (size_t i = 0; i < all.count; i++) {
        if (kill(all.items[i], number) == 0) pids->items[pids->count++] = all.items[i];
    }
}
