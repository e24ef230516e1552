/* Threads, locks and the blocking queue over pthreads. Lock calls that fail are programmers'
 * errors: asserted. */
#include "os/thread.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "os/fault.h"
#include "os/heap.h"
#include "os/optional.h"

/* ThreadSanitizer keeps its state for a thread on that thread's stack. */
#ifdef __SANITIZE_THREAD__
enum { SANITIZER_BYTES = 1024 * 1024 };
#else
enum { SANITIZER_BYTES = 0 };
#endif

enum { NS_PER_S = 1000000000, LONG_SLICE_NS = 8 * 1000 * 1000 };

/* --- threads ---------------------------------------------------------------------------------- */

struct start {
    void (*run)(void *arg);
    void *arg;
    char name[THREAD_NAME_BYTES_MAX + 1];
};

static void *thread_main(void *arg)
{
    struct start s = *(struct start *)arg;
    alloc_free(&os_heap, arg, sizeof s);
    (void)pthread_setname_np(pthread_self(), s.name);
    void *stack = fault_stack_new();
    s.run(s.arg);
    fault_stack_free(stack);
    return NULL;
}

/* A new thread inherits the mask: signals go to the thread that waits for them, faults stay where
 * they happen. */
static void block_signals(sigset_t *before)
{
    static const int faults[] = {SIGSEGV, SIGBUS,  SIGFPE, SIGILL,
                                 SIGABRT, SIGTRAP, SIGSYS, SIGPROF};
    sigset_t all;
    (void)sigfillset(&all);
    for (size_t i = 0; i < sizeof faults / sizeof *faults; i++) {
        (void)sigdelset(&all, faults[i]);
    }
    int rc = pthread_sigmask(SIG_SETMASK, &all, before);
    ASSERT(rc == 0);
}

int thread_start(struct thread *t, const char *name, void (*run)(void *arg), void *arg,
                 struct errmsg *em)
{
    pthread_attr_t attr;
    sigset_t before;
    struct start *s = alloc_zero(&os_heap, sizeof *s);
    if (s == NULL) return E_NOMEM;
    s->run = run;
    s->arg = arg;
    memcpy(s->name, name, strnlen(name, THREAD_NAME_BYTES_MAX));
    int rc = pthread_attr_init(&attr);
    ASSERT(rc == 0);
    (void)pthread_attr_setstacksize(&attr, THREAD_STACK_BYTES + SANITIZER_BYTES);
    block_signals(&before);
    rc = pthread_create(&t->id, &attr, thread_main, s);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    (void)pthread_attr_destroy(&attr);
    if (rc == 0) return 0;
    alloc_free(&os_heap, s, sizeof *s);
    errmsg_set(em,
               "cannot start thread \"%s\": %s; raise the limit of tasks (ulimit -u, TasksMax) or "
               "of memory",
               name, strerror(rc));
    return rc == ENOMEM ? E_NOMEM : E_BUSY;
}

void thread_pause(uint64_t ns)
{
    struct timespec left = {.tv_sec = (time_t)(ns / 1000000000),
                            .tv_nsec = (long)(ns % 1000000000)};
    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) {}
}

/* sched_setattr(2), which glibc 2.36 lacks. */
struct schedule {
    uint32_t size, policy;
    uint64_t flags;
    int32_t nice;
    uint32_t priority;
    uint64_t slice_ns, deadline_ns, period_ns;
};

/* From Linux 6.12 on a thread with a shorter slice preempts one with a longer; the usual one is 3 ms at most. A policy that
 * the operator has chosen stays. Rejected: nice and SCHED_IDLE, under which a holder of the index lock may wait for long. */
void thread_give_way(void)
{
    struct schedule s = {0};
    if (!optional_is_safe(OPTIONAL_SCHEDULING)) return;
    if (syscall(SYS_sched_getattr, 0, &s, sizeof s, 0) < 0 || s.policy != SCHED_OTHER) return;
    s.policy = SCHED_BATCH;
    s.slice_ns = LONG_SLICE_NS;
    (void)syscall(SYS_sched_setattr, 0, &s, 0);
}

uint64_t thread_page_waits(void)
{
    struct rusage usage;
    if (!optional_is_safe(OPTIONAL_GETRUSAGE)) return 0;
    return getrusage(RUSAGE_THREAD, &usage) == 0 ? (uint64_t)usage.ru_majflt : 0;
}

void thread_join(struct thread *t)
{
    int rc = pthread_join(t->id, NULL);
    ASSERT(rc == 0);
}

/* --- locks ------------------------------------------------------------------------------------ */

void mutex_init(struct mutex *m)
{
    int rc = pthread_mutex_init(&m->m, NULL);
    ASSERT(rc == 0);
}

void mutex_deinit(struct mutex *m)
{
    int rc = pthread_mutex_destroy(&m->m);
    ASSERT(rc == 0);
}

void mutex_lock(struct mutex *m)
{
    int rc = pthread_mutex_lock(&m->m);
    ASSERT(rc == 0);
}

void mutex_unlock(struct mutex *m)
{
    int rc = pthread_mutex_unlock(&m->m);
    ASSERT(rc == 0);
}

void cond_init(struct cond *c)
{
    pthread_condattr_t attr;
    int rc = pthread_condattr_init(&attr);
    ASSERT(rc == 0);
    rc = pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
    ASSERT(rc == 0);
    rc = pthread_cond_init(&c->c, &attr);
    ASSERT(rc == 0);
    (void)pthread_condattr_destroy(&attr);
}

void cond_deinit(struct cond *c)
{
    int rc = pthread_cond_destroy(&c->c);
    ASSERT(rc == 0);
}

void cond_wait(struct cond *c, struct mutex *m)
{
    int rc = pthread_cond_wait(&c->c, &m->m);
    ASSERT(rc == 0);
}

static struct timespec deadline(uint64_t timeout_ns)
{
    struct timespec ts;
    (void)clock_gettime(CLOCK_MONOTONIC, &ts);
    uint64_t ns = (uint64_t)ts.tv_nsec + timeout_ns % NS_PER_S;
    ts.tv_sec += (time_t)(timeout_ns / NS_PER_S + ns / NS_PER_S);
    ts.tv_nsec = (long)(ns % NS_PER_S);
    return ts;
}

bool cond_wait_for(struct cond *c, struct mutex *m, uint64_t timeout_ns)
{
    struct timespec until = deadline(timeout_ns);
    int rc = pthread_cond_timedwait(&c->c, &m->m, &until);
    ASSERT(rc == 0 || rc == ETIMEDOUT);
    return rc == 0;
}

void cond_signal(struct cond *c)
{
    int rc = pthread_cond_signal(&c->c);
    ASSERT(rc == 0);
}

void cond_broadcast(struct cond *c)
{
    int rc = pthread_cond_broadcast(&c->c);
    ASSERT(rc == 0);
}

void latch_init(struct latch *l)
{
    mutex_init(&l->mutex);
    cond_init(&l->opened);
    l->open = false;
}

void latch_deinit(struct latch *l)
{
    cond_deinit(&l->opened);
    mutex_deinit(&l->mutex);
}

void latch_open(struct latch *l)
{
    mutex_lock(&l->mutex);
    l->open = true;
    cond_broadcast(&l->opened);
    mutex_unlock(&l->mutex);
}

void latch_wait(struct latch *l)
{
    mutex_lock(&l->mutex);
    while (!l->open)
        cond_wait(&l->opened, &l->mutex);
    mutex_unlock(&l->mutex);
}

bool latch_wait_for(struct latch *l, uint64_t timeout_ns)
{
    mutex_lock(&l->mutex);
    if (!l->open) (void)cond_wait_for(&l->opened, &l->mutex, timeout_ns);
    bool open = l->open;
    mutex_unlock(&l->mutex);
    return open;
}

/* --- queue ------------------------------------------------------------------------------------ */

void thread_queue_init(struct thread_queue *q)
{
    *q = (struct thread_queue){.count = 0};
    mutex_init(&q->mutex);
    cond_init(&q->filled);
    list_init(&q->items);
}

void thread_queue_deinit(struct thread_queue *q)
{
    ASSERT(list_empty(&q->items));
    cond_deinit(&q->filled);
    mutex_deinit(&q->mutex);
}

bool thread_queue_put(struct thread_queue *q, struct list *item)
{
    mutex_lock(&q->mutex);
    bool open = !q->closed;
    if (open) {
        list_push_back(&q->items, item);
        q->count++;
    }
    bool wake = open && q->asleep;
    q->asleep = q->asleep && !wake; /* one wake-up serves all puts until the consumer looks */
    mutex_unlock(&q->mutex);
    if (wake) cond_signal(&q->filled);
    return open;
}

static size_t take_locked(struct thread_queue *q, struct list *out)
{
    size_t n = q->count;
    list_splice_back(out, &q->items);
    q->count = 0;
    return n;
}

size_t thread_queue_take(struct thread_queue *q, struct list *out)
{
    mutex_lock(&q->mutex);
    while (q->count == 0 && !q->closed) {
        q->asleep = true;
        cond_wait(&q->filled, &q->mutex);
    }
    q->asleep = false;
    size_t n = take_locked(q, out);
    mutex_unlock(&q->mutex);
    return n;
}

static uint64_t mono_ns(void)
{
    struct timespec ts = deadline(0);
    return (uint64_t)ts.tv_sec * NS_PER_S + (uint64_t)ts.tv_nsec;
}

size_t thread_queue_take_for(struct thread_queue *q, uint64_t timeout_ns, struct list *out,
                             bool *closed)
{
    uint64_t start = timeout_ns == 0 ? 0 : mono_ns();
    uint64_t waited = 0;
    mutex_lock(&q->mutex);
    while (q->count == 0 && !q->closed && waited < timeout_ns) {
        q->asleep = true;
        (void)cond_wait_for(&q->filled, &q->mutex, timeout_ns - waited);
        waited = mono_ns() - start;
    }
    q->asleep = false;
    size_t n = take_locked(q, out);
    *closed = q->closed;
    mutex_unlock(&q->mutex);
    return n;
}

void thread_queue_close(struct thread_queue *q)
{
    mutex_lock(&q->mutex);
    q->closed = true;
    mutex_unlock(&q->mutex);
    cond_broadcast(&q->filled);
}

size_t thread_queue_count(struct thread_queue *q)
{
    mutex_lock(&q->mutex);
    size_t n = q->count;
    mutex_unlock(&q->mutex);
    return n;
}
