/* For LD_PRELOAD: gives a program another wall clock and boot ID, from two files in the directory
 * $TEST_MACHINE. `offset` has the milliseconds to add, and `boot_id` the ID. */
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))

static FILE *open_real(const char *path, const char *mode)
{
    FILE *(*real)(const char *, const char *) = NULL;
    void *symbol = dlsym(RTLD_NEXT, "fopen");
    memcpy(&real, &symbol, sizeof real);
    return real(path, mode);
}

static FILE *open_setting(const char *name)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", getenv("TEST_MACHINE"), name);
    return open_real(path, "re");
}

EXPORTED FILE *fopen(const char *filename, const char *modes)
{
    if (strcmp(filename, "/proc/sys/kernel/random/boot_id") == 0) return open_setting("boot_id");
    return open_real(filename, modes);
}

EXPORTED int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    const long long second_ns = 1000000000;
    char text[32];
    const int rc = (int)syscall(SYS_clock_gettime, clock_id, tp);
    if (rc < 0 || clock_id != CLOCK_REALTIME) return rc;
    FILE *file = open_setting("offset");
    if (file == NULL || fgets(text, sizeof text, file) == NULL) abort();
    (void)fclose(file);
    const long long ns = tp->tv_sec * second_ns + tp->tv_nsec + strtoll(text, NULL, 10) * 1000000;
    *tp = (struct timespec){ns / second_ns, ns % second_ns};
    return 0;
}
