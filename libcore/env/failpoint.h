/* Named places where the FAILPOINTS=1 build can be told to panic, sleep or return an error.
 *
 * A normal build compiles them to nothing. Names are upstream's. The registry and its HTTP face are in os. */
#ifndef ENV_FAILPOINT_H
#define ENV_FAILPOINT_H

#include <stdbool.h>
#include <stdint.h>

#ifdef FAILPOINTS
/* Does what was set for `name`; returns the text of a `return(...)` term, else NULL. Any thread. */
const char *failpoint_hit(const char *name);
/* Like failpoint_hit(), for a place where upstream's sleep pauses one request and not the member:
 * returns true instead of sleeping, and the caller tries again later. `*until_ns` belongs to the
 * request, starts as 0, and holds the end of the sleep. Any thread. */
bool failpoint_delays(const char *name, int64_t now_ns, int64_t *until_ns);
#define FAILPOINT(name)                          ((void)failpoint_hit(name))
#define FAILPOINT_TEXT(name)                     failpoint_hit(name)
#define FAILPOINT_DELAYS(name, now_ns, until_ns) failpoint_delays(name, now_ns, until_ns)
#else
#define FAILPOINT(name)                          ((void)0)
#define FAILPOINT_TEXT(name)                     ((const char *)0)
#define FAILPOINT_DELAYS(name, now_ns, until_ns) false
#endif

#endif
