/* Limits the rate of one kind of log line, so that no client or peer can flood the log.
 * Any thread; it owns nothing. */
#ifndef BASE_LOG_LIMIT_H
#define BASE_LOG_LIMIT_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* All zero at first. For a burst of 1, `paid_until_ns` may start as the time of the first line. */
struct log_limit {
    _Atomic uint64_t paid_until_ns; /* every line moves this on by one interval */
    _Atomic uint64_t suppressed;
};

/* Returns true if a line may be written now: `burst` lines at once, and one per interval after
 * that. Otherwise counts it as suppressed. */
bool log_limit_admit(struct log_limit *l, uint64_t now_ns, uint64_t interval_ns, unsigned burst);

/* Returns how many lines were suppressed since the last call. */
uint64_t log_limit_take_suppressed(struct log_limit *l);

#endif
