/* A lookup is shared by its thread and its loop; the last of the two frees it. The thread reports
 * through an eventfd rather than loop_post(), because the loop may be gone by then. */
#include "os/sock_lookup.h"

#include <errno.h>
#include <stdalign.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/err.h"
#include "os/clock.h"
#include "os/heap.h"
#include "os/thread.h"

struct sock_lookup {
    atomic_uint refs;
    atomic_bool finished; /* publishes the job's results */
    int event_fd;
    struct loop_watch *watch;
    struct sock_lookup_opts opts;
    alignas(max_align_t) uint8_t job[];
};

/* Process-wide, because abandoned threads outlive every handle. */
static atomic_uint lookup_count;

/* --- slow results ----------------------------------------------------------------------------- */

enum { MEMORIES_MAX = 64 }; /* then the oldest is replaced */

struct memory {
    struct sock_lookup_opts opts; /* `job` is owned, and NULL in an unused slot */
    uint64_t until_ms;
};

static struct mutex memory_lock = {PTHREAD_MUTEX_INITIALIZER};
static struct memory memories[MEMORIES_MAX];

static uint64_t now_ms(void)
{
    return os_clock.mono_ns(os_clock.arg) / 1000000;
}

/* Returns the slot of the same query, or NULL. Needs the lock. */
static struct memory *memory_of(const struct sock_lookup *l)
{
    for (struct memory *m = memories; m < memories + MEMORIES_MAX; m++) {
        if (m->opts.work == l->opts.work && m->opts.job_bytes == l->opts.job_bytes &&
            memcmp(m->opts.job, l->job, l->opts.query_bytes) == 0)
            return m;
    }
    return NULL;
}

static struct memory *oldest_memory(void)
{
    struct memory *oldest = memories;
    for (struct memory *m = memories; m < memories + MEMORIES_MAX; m++) {
        if (m->until_ms < oldest->until_ms) oldest = m;
    }
    return oldest;
}

static void remember(const struct sock_lookup *l)
{
    void *job = alloc_new(&os_heap, l->opts.job_bytes);
    if (job == NULL) return;
    memcpy(job, l->job, l->opts.job_bytes);
    mutex_lock(&memory_lock);
    struct memory *m = memory_of(l);
    if (m == NULL) m = oldest_memory();
    alloc_free(&os_heap, (void *)(uintptr_t)m->opts.job, m->opts.job_bytes);
    *m = (struct memory){l->opts, now_ms() + SOCK_LOOKUP_KEPT_MS};
    m->opts.job = job;
    mutex_unlock(&memory_lock);
}

static bool recall(struct sock_lookup *l)
{
    mutex_lock(&memory_lock);
    const struct memory *m = memory_of(l);
    bool found = m != NULL && now_ms() < m->until_ms;
    if (found) memcpy(l->job, m->opts.job, l->opts.job_bytes);
    mutex_unlock(&memory_lock);
    return found;
}

/* --- lookups ---------------------------------------------------------------------------------- */

static void lookup_unref(struct sock_lookup *l)
{
    if (atomic_fetch_sub(&l->refs, 1) != 1) return;
    sock_close(l->event_fd);
    alloc_free(&os_heap, l, sizeof *l + l->opts.job_bytes);
    atomic_fetch_sub(&lookup_count, 1);
}

static void lookup_run(void *arg)
{
    struct sock_lookup *l = arg;
    uint64_t began_ms = now_ms();
    if (!recall(l) && l->opts.work(l->job) && now_ms() - began_ms >= SOCK_LOOKUP_SLOW_MS)
        remember(l);
    atomic_store(&l->finished, true);
    (void)eventfd_write(l->event_fd, 1);
    lookup_unref(l);
}

static void on_finished(void *arg, unsigned events)
{
    struct sock_lookup *l = arg;
    if (!atomic_load(&l->finished)) return;
    loop_watch_set(l->watch, 0);
    l->opts.done(l->opts.arg, l->job);
}

static int lookup_launch(struct sock_lookup *l, struct loop *loop)
{
    struct thread thread;
    if (atomic_fetch_add(&lookup_count, 1) >= SOCK_LOOKUPS_MAX) return E_BUSY;
    l->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (l->event_fd < 0) return err_from_errno(errno);
    int rc = loop_watch_open(loop, l->event_fd, on_finished, l, &l->watch);
    if (rc < 0) return rc;
    loop_watch_set(l->watch, LOOP_READABLE);
    atomic_store(&l->refs, 2);
    rc = thread_start(&thread, "lookup", lookup_run, l, NULL);
    if (rc == 0) (void)pthread_detach(thread.id);
    if (rc < 0) atomic_store(&l->refs, 1);
    return rc;
}

int sock_lookup_start(struct loop *loop, const struct sock_lookup_opts *opts,
                      struct sock_lookup **out)
{
    struct sock_lookup *l = alloc_zero(&os_heap, sizeof *l + opts->job_bytes);
    if (l == NULL) return E_NOMEM;
    atomic_init(&l->refs, 1);
    l->event_fd = -1;
    l->opts = *opts;
    memcpy(l->job, opts->job, opts->job_bytes);
    int rc = lookup_launch(l, loop);
    if (rc < 0) {
        sock_lookup_close(l);
        return rc;
    }
    *out = l;
    return 0;
}

void sock_lookup_close(struct sock_lookup *l)
{
    if (l == NULL) return;
    loop_watch_close(l->watch);
    lookup_unref(l);
}
