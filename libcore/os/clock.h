/* The system's clocks behind `struct clock`. */
#ifndef OS_CLOCK_H
#define OS_CLOCK_H

#include "env/clock.h"

/* CLOCK_MONOTONIC and CLOCK_REALTIME. Any thread. */
extern const struct clock os_clock;

/* Returns the CPU time that the calling thread has used. */
uint64_t os_thread_cpu_ns(void);

#endif
