/* A thread for each piece of work: pieces take milliseconds, so a pool would gain nothing. */
#include "os/parallel.h"

#include "os/heap.h"
#include "os/proc.h"
#include "os/thread.h"

static void *start(void (*run)(void *arg), void *arg)
{
    struct errmsg ignored;
    struct thread *t = alloc_new(&os_heap, sizeof *t);
    if (t == NULL || thread_start(t, "crew", run, arg, &ignored) == 0) return t;
    alloc_free(&os_heap, t, sizeof *t);
    return NULL;
}

static void join(void *handle)
{
    thread_join(handle);
    alloc_free(&os_heap, handle, sizeof(struct thread));
}

const struct parallel os_parallel = {&os_heap, proc_cpu_count, start, join};
