/* LD_PRELOAD shim: kills the process before the KILL_AT_RENAME-th rename of a file in a directory
 * named snap. */
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static atomic_long count;

__attribute__((visibility("default"))) int rename(const char *from, const char *to)
{
    const char *at = getenv("KILL_AT_RENAME");
    if (at != NULL && strstr(from, "/snap/") != NULL && ++count == strtol(at, NULL, 10))
        (void)kill(getpid(), SIGKILL);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}
