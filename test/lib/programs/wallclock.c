/* LD_PRELOAD shim: the process's wall clock is $WALL_CLOCK_OFFSET_S seconds ahead. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    const int rc = (int)syscall(SYS_clock_gettime, clock_id, tp);
    const char *offset = rc == 0 && clock_id == CLOCK_REALTIME ? getenv("WALL_CLOCK_OFFSET_S")
                                                               : "0";
    if (rc == 0 && offset != NULL) tp->tv_sec += strtol(offset, NULL, 10);
    return rc;
}
