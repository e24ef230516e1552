/* Formatting and parsing of times; see clock.h. */
#include "backup/clock.h"

#include <sys/stat.h>

#include "base/err.h"
#include "os/clock.h"

int64_t backup_time_now_ms(void)
{
    return os_clock.wall_ns(os_clock.arg) / 1000000;
}

int64_t backup_time_modified_ms(const char *path)
{
    struct stat st;
    if (stat(path, &st) < 0) return 0;
    return (int64_t)st.st_mtim.tv_sec * 1000 + st.st_mtim.tv_nsec / 1000000;
}

struct rfc3339_text backup_time_text(int64_t ms)
{
    return rfc3339_text(ms, RFC3339_MS);
}

int backup_time_parse(struct bytes text, int64_t *out_ms)
{
    struct timespec time;
    if (rfc3339_parse(text, &time) < 0 || time.tv_sec < 0) return E_INVAL;
    *out_ms = (int64_t)time.tv_sec * 1000 + time.tv_nsec / 1000000;
    return 0;
}
