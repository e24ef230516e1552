/* Times in the format of RFC 3339. Any thread. Arguments are borrowed. */
#ifndef OS_RFC3339_H
#define OS_RFC3339_H

#include <stdint.h>
#include <time.h>

#include "base/bytes.h"

/* The unit of a time, as the number of digits in its fraction. */
enum rfc3339_unit { RFC3339_MS = 3, RFC3339_US = 6, RFC3339_NS = 9 };

struct rfc3339_text {
    char text[48];
};

/* Returns a time since the Unix epoch in UTC, as 2026-03-01T12:30:00.250Z. */
struct rfc3339_text rfc3339_text(int64_t time, enum rfc3339_unit unit);

/* Reads a date and a time with T or a space between them, an optional fraction, and Z or an offset.
 * Errors: E_INVAL, also if the date does not exist or other text follows. */
int rfc3339_parse(struct bytes text, struct timespec *out);

#endif
