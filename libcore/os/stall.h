/* Notices a thread that has stopped in code that is not meant to block, as when it faults in a page
 * from a disk that hangs. The thread marks the code, and another thread looks at the mark from time
 * to time. A stall is judged by the thread's CPU time, so long work is none. */
#ifndef OS_STALL_H
#define OS_STALL_H

#include <stdatomic.h>
#include <stdint.h>

/* All zero is a mark that no thread is in. One thread at a time may be in it. */
struct stall {
    atomic_int clock; /* the CPU clock of the thread that is in it; 0: none */
    /* The looker's. */
    int seen_clock;
    uint64_t seen_cpu_ns;
    uint32_t looks;
};

/* The calling thread enters and leaves the marked code. Neither makes a system call. */
void stall_enter(struct stall *s);
void stall_leave(struct stall *s);

/* Returns how many looks in a row, up to this one, have found one thread in the mark that has not
 * run since the look before. Always called by the same thread. */
uint32_t stall_look(struct stall *s);

/* While `change` sums to more than 0, threads sleep on purpose, and no look finds a stall. For
 * failpoints. Any thread. */
void stall_excuse(int change);

#endif
