/* Threads for a job that can use all cores. A job without a crew works alone. */
#ifndef ENV_CREW_H
#define ENV_CREW_H

#include "base/alloc.h"

struct crew {
    const struct alloc *alloc; /* any thread may use it */
    unsigned (*cores)(void);   /* that the process may use; 0 if that is unknown */
    /* Starts `run(arg)`, and gives a handle for join(). Returns NULL if no thread could start. */
    void *(*start)(void (*run)(void *arg), void *arg);
    void (*join)(void *handle); /* takes the handle; on the thread that called start() */
};

#endif
