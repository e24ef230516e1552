/* Times of backups and archives: milliseconds since the Unix epoch, and RFC 3339. Any thread. */
#ifndef BACKUP_TIME_H
#define BACKUP_TIME_H

#include <stdint.h>

#include "base/bytes.h"

struct backup_time_text {
    char text[48];
};

int64_t backup_time_now_ms(void);

/* Returns when the file at `path` was last written, or 0 if that cannot be read. */
int64_t backup_time_modified_ms(const char *path);

/* Returns the time in UTC, as 2026-03-01T12:30:00.250Z. */
struct backup_time_text backup_time_text(int64_t ms);

/* Reads a date and time from 1970 on, with T or a space between them, an optional fraction, and Z
 * or an offset. Errors: E_INVAL. */
int backup_time_parse(struct bytes text, int64_t *out_ms);

#endif
