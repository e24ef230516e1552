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

static bool is_stranger(const struct family *f, pid_t pid)
{
    for (size_t i = 0; i < f->stranger_count; i++) {
        if (f->strangers[i] == pid) return true;
    }
    return false;
}

static bool is_descendant(const struct family *f, pid_t pid, pid_t self)
{
    for (int depth = 0; depth < DEPTH_MAX && pid > 1 && !is_stranger(f, pid); depth++) {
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

static size_t find(const struct family *f, pid_t out[FAMILY_PIDS_MAX])
{
    const pid_t self = getpid();
    DIR *proc = proc_is_ours(self) ? opendir("/proc") : NULL;
    if (proc == NULL) return 0;
    size_t count = 0;
    for (struct dirent *e = readdir(proc); e != NULL && count < FAMILY_PIDS_MAX;
         e = readdir(proc)) {
        pid_t pid = (pid_t)strtol(e->d_name, NULL, 10);
        if (is_descendant(f, pid, self)) out[count++] = pid;
    }
    (void)closedir(proc);
    return count;
}

void family_init(struct family *f)
{
    siginfo_t info;
    *f = (struct family){0};
    bool has_children = waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0;
    if (has_children) f->stranger_count = find(f, f->strangers);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1); /* if it fails, orphans are not found */
}

bool family_reap(struct family *f)
{
    for (;;) {
        int status = 0;
        pid_t pid = waitpid(-1, &status, WNOHANG);
        if (pid <= 0) return f->command != 0;
        if (pid != f->command) continue;
        f->command = 0;
        f->status = status;
    }
}

bool family_signal(const struct family *f, int number)
{
    /* The search comes first, so that what a signal handler starts to clean up is not hit. */
    pid_t pids[FAMILY_PIDS_MAX];
    size_t count = find(f, pids);
    bool any = f->command != 0 && kill(f->command, number) == 0;
    for (size_t i = 0; i < count; i++) {
        if (pids[i] != f->command && kill(pids[i], number) == 0) any = true;
    }
    return any;
}
