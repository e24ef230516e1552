/* Times of backups and archives: milliseconds since the Unix epoch, and RFC 3339. Any thread. */
#ifndef BACKUP_TIME_H
#define BACKUP_TIME_H

#include <stdint.h>

#include "os/rfc3339.h"

int64_t backup_time_now_ms(void);

/* Returns when the file at `path` was last written, or 0 if that cannot be read. */
int64_t backup_time_modified_ms(const char *path);

/* Returns the time in UTC, as 2026-03-01T12:30:00.250Z. */
struct rfc3339_text backup_time_text(int64_t ms);

/* As rfc3339_parse(), for times from 1970 on. Errors: E_INVAL. */
int backup_time_parse(struct bytes text, int64_t *out_ms);

#endif
