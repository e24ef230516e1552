/* LD_PRELOAD shim: the process seems to have 64 processors. */
#include <sched.h>
#include <string.h>

enum { CORES = 64 };

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int sched_getaffinity(pid_t pid, size_t bytes, cpu_set_t *set)
{
    (void)pid;
    memset(set, 0, bytes);
    memset(set, 0xff, bytes < CORES / 8 ? bytes : CORES / 8);
    return 0;
}
