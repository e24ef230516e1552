/* Formatting and parsing of times; see clock.h. */
#include "backup/clock.h"

#include <stdio.h>
#include <sys/stat.h>
#include <time.h>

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

struct backup_time_text backup_time_text(int64_t ms)
{
    struct backup_time_text out = {""};
    const time_t seconds = (time_t)(ms / 1000);
    struct tm parts = {0};
    (void)gmtime_r(&seconds, &parts);
    size_t len = strftime(out.text, sizeof out.text, "%Y-%m-%dT%H:%M:%S", &parts);
    (void)snprintf(out.text + len, sizeof out.text - len, ".%03dZ", (int)(ms % 1000));
    return out;
}

/* Reads the fraction of a second at `at`, if there is one, and returns what follows it. */
static const char *read_fraction(const char *at, int *ms)
{
    *ms = 0;
    if (*at != '.' && *at != ',') return at;
    at++;
    for (int weight = 100; *at >= '0' && *at <= '9'; weight /= 10)
        *ms += (*at++ - '0') * weight;
    return at;
}

int backup_time_parse(struct bytes text, int64_t *out_ms)
{
    char copy[64] = "";
    struct tm parts = {0};
    struct tm zone = {0};
    int ms = 0;
    if (text.len == 0 || text.len >= sizeof copy) return E_INVAL;
    memcpy(copy, text.data, text.len);
    const char *at = strptime(copy, "%Y-%m-%d", &parts);
    if (at == NULL || (*at != 'T' && *at != ' ')) return E_INVAL;
    at = strptime(at + 1, "%H:%M:%S", &parts);
    if (at != NULL) at = strptime(read_fraction(at, &ms), "%z", &zone);
    if (at != copy + text.len) return E_INVAL;
    const int day = parts.tm_mday;
    const int64_t seconds = (int64_t)timegm(&parts) - zone.tm_gmtoff;
    if (seconds < 0 || parts.tm_mday != day) return E_INVAL;
    *out_ms = seconds * 1000 + ms;
    return 0;
}
