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

static bool is_earlier(const struct descendants *d, pid_t pid)
{
    for (size_t i = 0; i < d->earlier_count; i++) {
        if (d->earlier[i] == pid) return true;
    }
    return false;
}

static bool is_descendant(const struct descendants *d, pid_t pid, pid_t self)
{
    for (int depth = 0; depth < DEPTH_MAX && pid > 1 && !is_earlier(d, pid); depth++) {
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

static size_t find(const struct descendants *d, pid_t out[DESCENDANTS_PIDS_MAX])
{
    const pid_t self = getpid();
    DIR *proc = proc_is_ours(self) ? opendir("/proc") : NULL;
    if (proc == NULL) return 0;
    size_t count = 0;
    for (struct dirent *e = readdir(proc); e != NULL && count < DESCENDANTS_PIDS_MAX;
         e = readdir(proc)) {
        pid_t pid = (pid_t)strtol(e->d_name, NULL, 10);
        if (is_descendant(d, pid, self)) out[count++] = pid;
    }
    (void)closedir(proc);
    return count;
}

void descendants_init(struct descendants *d)
{
    siginfo_t info;
    *d = (struct descendants){0};
    bool has_children = waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0;
    if (has_children) d->earlier_count = find(d, d->earlier);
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

bool descendants_signal(const struct descendants *d, int number)
{
    /* The search comes first, so that what a signal handler starts to clean up is not hit. */
    pid_t pids[DESCENDANTS_PIDS_MAX];
    size_t count = find(d, pids);
    bool any = d->command != 0 && kill(d->command, number) == 0;
    for (size_t i = 0; i < count; i++) {
        if (pids[i] != d->command && kill(pids[i], number) == 0) any = true;
    }
    return any;
}
