/* Counts the rows and bytes that a step of an I/O thread or an actor reads from the store, and
 * aborts above the limits of meter.def. A long step delays every other client of that thread.
 *
 * This needs no clock, so any suite that runs a metered build searches for such steps. Builds with
 * AddressSanitizer or failpoints are metered; in the others these functions are empty.
 *
 * Thread: any; each has its own counts. */
#ifndef OS_METER_H
#define OS_METER_H

#include <stddef.h>

#include "base/poison.h"

#if POISON_ON || defined(FAILPOINTS)
#define METER_ON 1
#else
#define METER_ON 0
#endif

struct backend;

enum meter_kind {
    METER_NONE, /* a worker, which may read for as long as it likes */
#define METER(name, rows, bytes) METER_##name,
#include "os/meter.def"
#undef METER
};

struct meter {
    enum meter_kind kind;
    size_t rows, bytes;
};

#if METER_ON

/* Makes `b` count its reads. All backends that a process wraps must have the same functions. */
void meter_wrap(struct backend *b);

/* Begins a step of that kind. Returns the step that it interrupts, for meter_leave(). */
struct meter meter_enter(enum meter_kind kind);
void meter_leave(struct meter outer);

/* Begins the next step of the same kind. Only for places at which other work could have run. */
void meter_step(void);

#else

static inline void meter_wrap(struct backend *b)
{
}

static inline struct meter meter_enter(enum meter_kind kind)
{
    return (struct meter){.kind = METER_NONE};
}

static inline void meter_leave(struct meter outer)
{
}

static inline void meter_step(void)
{
}

#endif

#endif
