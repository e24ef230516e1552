/* The C library does all but the fraction of a second; see rfc3339.h. */
#include "os/rfc3339.h"

#include <stdio.h>

#include "base/err.h"

struct rfc3339_text rfc3339_text(int64_t time, enum rfc3339_unit unit)
{
    const int64_t per_s = unit == RFC3339_MS ? 1000 : unit == RFC3339_US ? 1000000 : 1000000000;
    const time_t seconds = (time_t)(time / per_s);
    struct rfc3339_text out = {""};
    struct tm parts = {0};
    (void)gmtime_r(&seconds, &parts);
    const size_t len = strftime(out.text, sizeof out.text, "%FT%T", &parts);
    (void)snprintf(out.text + len, sizeof out.text - len, ".%0*dZ", (int)unit, (int)(time % per_s));
    return out;
}

/* Adds the fraction of a second at `at`, if there is one, to `*ns`. Returns what follows it. */
static const char *read_fraction(const char *at, long *ns)
{
    if (*at != '.' && *at != ',') return at;
    at++;
    for (long weight = 100000000; *at >= '0' && *at <= '9'; weight /= 10)
        *ns += (*at++ - '0') * weight;
    return at;
}

int rfc3339_parse(struct bytes text, struct timespec *out)
{
    char copy[64] = "";
    struct tm parts = {0};
    struct tm zone = {0};
    long ns = 0;
    if (text.len == 0 || text.len >= sizeof copy) return E_INVAL;
    memcpy(copy, text.data, text.len);
    const char *at = strptime(copy, "%Y-%m-%d", &parts);
    if (at == NULL || (*at != 'T' && *at != ' ')) return E_INVAL;
    at = strptime(at + 1, "%H:%M:%S", &parts);
    if (at != NULL) at = strptime(read_fraction(at, &ns), "%z", &zone);
    if (at != copy + text.len) return E_INVAL;
    const int day = parts.tm_mday;
    const time_t seconds = timegm(&parts) - zone.tm_gmtoff;
    if (parts.tm_mday != day) return E_INVAL;
    *out = (struct timespec){.tv_sec = seconds, .tv_nsec = ns};
    return 0;
}
