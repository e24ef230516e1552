/* See stall.h. Linux's CPU clocks of threads are negative, so 0 can stand for none. */
#include "os/stall.h"

#include <pthread.h>
#include <stdbool.h>
#include <time.h>

static atomic_int excuses;

void stall_enter(struct stall *s)
{
    static _Thread_local clockid_t own;
    if (own == 0) (void)pthread_getcpuclockid(pthread_self(), &own);
    atomic_store_explicit(&s->clock, own, memory_order_relaxed);
}

void stall_leave(struct stall *s)
{
    atomic_store_explicit(&s->clock, 0, memory_order_relaxed);
}

uint32_t stall_look(struct stall *s)
{
    struct timespec cpu = {0};
    int clock = atomic_load_explicit(&s->clock, memory_order_relaxed);
    if (clock != 0 && (atomic_load(&excuses) > 0 || clock_gettime(clock, &cpu) != 0)) clock = 0;
    uint64_t cpu_ns = (uint64_t)cpu.tv_sec * 1000000000 + (uint64_t)cpu.tv_nsec;
    bool stands = clock != 0 && clock == s->seen_clock && cpu_ns == s->seen_cpu_ns;
    s->seen_clock = clock;
    s->seen_cpu_ns = cpu_ns;
    s->looks = stands ? s->looks + (s->looks < UINT32_MAX) : 0;
    return s->looks;
}

void stall_excuse(int change)
{
    atomic_fetch_add(&excuses, change);
}
