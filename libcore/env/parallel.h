/* Threads for a job that can use all cores. Without them, the job runs on its own thread. */
#ifndef ENV_PARALLEL_H
#define ENV_PARALLEL_H

#include "base/alloc.h"

struct parallel {
    const struct alloc *alloc; /* any thread may use it */
    unsigned (*cores)(void);   /* that the process may use; 0 if that is unknown */
    /* Starts `run(arg)`, and gives a handle for join(). Returns NULL if no thread could start. */
    void *(*start)(void (*run)(void *arg), void *arg);
    void (*join)(void *handle); /* takes the handle; on the thread that called start() */
};

#endif
