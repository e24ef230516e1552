/* A query is the thread and its job; a lookup is one caller that waits for a query. The last of
 * them frees the query. The thread reports through an eventfd of each lookup rather than
 * loop_post(), because a caller's loop may be gone by then. */
#include "os/sock_lookup.h"

#include <errno.h>
#include <stdalign.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/list.h"
#include "os/clock.h"
#include "os/heap.h"
#include "os/thread.h"

struct query {
    struct list link;    /* in `running` until the job is done */
    struct list lookups; /* that wait for it */
    unsigned refs;
    uint64_t began_ms;
    struct sock_lookup_opts opts; /* `job` is a copy that the thread does not write */
    atomic_bool finished;         /* publishes the job's results */
    alignas(max_align_t) uint8_t job[];
};

struct sock_lookup {
    struct list link; /* in its query's `lookups` */
    struct query *query;
    int event_fd;
    struct loop_watch *watch;
    void (*done)(void *arg, const void *copy);
    void *arg;
};

/* Process-wide, because abandoned threads outlive every handle. The lock also protects the lists
 * and `refs` of each query. */
static struct mutex query_lock = {PTHREAD_MUTEX_INITIALIZER};
static struct list running = {&running, &running}; /* oldest first */
static unsigned running_count, lookup_count;

static bool is_same_query(const struct sock_lookup_opts *a, const struct sock_lookup_opts *b)
{
    return a->work == b->work && a->job_bytes == b->job_bytes &&
           memcmp(a->job, b->job, b->query_bytes) == 0;
}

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
static struct memory *memory_of(const struct query *q)
{
    for (struct memory *m = memories; m < memories + MEMORIES_MAX; m++) {
        if (is_same_query(&m->opts, &q->opts)) return m;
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

static void remember(const struct query *q)
{
    void *job = alloc_new(&os_heap, q->opts.job_bytes);
    if (job == NULL) return;
    memcpy(job, q->job, q->opts.job_bytes);
    mutex_lock(&memory_lock);
    struct memory *m = memory_of(q);
    if (m == NULL) m = oldest_memory();
    alloc_free(&os_heap, (void *)(uintptr_t)m->opts.job, m->opts.job_bytes);
    *m = (struct memory){q->opts, now_ms() + SOCK_LOOKUP_KEPT_MS};
    m->opts.job = job;
    mutex_unlock(&memory_lock);
}

static bool recall(struct query *q)
{
    mutex_lock(&memory_lock);
    const struct memory *m = memory_of(q);
    bool found = m != NULL && now_ms() < m->until_ms;
    if (found) memcpy(q->job, m->opts.job, q->opts.job_bytes);
    mutex_unlock(&memory_lock);
    return found;
}

/* --- queries; all but query_run() need `query_lock` ------------------------------------------- */

static size_t query_size(const struct sock_lookup_opts *opts)
{
    return sizeof(struct query) + opts->job_bytes + opts->query_bytes;
}

static void query_unref(struct query *q)
{
    ASSERT(q->refs > 0);
    if (--q->refs == 0) alloc_free(&os_heap, q, query_size(&q->opts));
}

static void query_run(void *arg)
{
    struct query *q = arg;
    struct list *at = NULL;
    if (!recall(q) && q->opts.work(q->job) && now_ms() - q->began_ms >= SOCK_LOOKUP_SLOW_MS)
        remember(q);
    mutex_lock(&query_lock);
    list_remove(&q->link);
    running_count--;
    atomic_store(&q->finished, true);
    LIST_EACH(&q->lookups, at)
    {
        (void)eventfd_write(LIST_OBJECT(at, struct sock_lookup, link)->event_fd, 1);
    }
    query_unref(q);
    mutex_unlock(&query_lock);
}

static int query_start(const struct sock_lookup_opts *opts, struct query **out)
{
    if (running_count == SOCK_LOOKUPS_MAX) return E_BUSY;
    struct query *q = alloc_zero(&os_heap, query_size(opts));
    if (q == NULL) return E_NOMEM;
    list_init(&q->lookups);
    q->refs = 1;
    q->began_ms = now_ms();
    q->opts = *opts;
    memcpy(q->job, opts->job, opts->job_bytes);
    q->opts.job = memcpy(q->job + opts->job_bytes, opts->job, opts->query_bytes);
    struct thread thread;
    int rc = thread_start(&thread, "lookup", query_run, q, NULL);
    if (rc < 0) {
        query_unref(q);
        return rc;
    }
    (void)pthread_detach(thread.id);
    list_push_back(&running, &q->link);
    running_count++;
    *out = q;
    return 0;
}

/* Returns the newest equal query, or NULL if a new one should start. An old query may wait for a
 * packet that was lost, while the name server works again. */
static struct query *query_to_share(const struct sock_lookup_opts *opts)
{
    struct query *newest = NULL;
    struct list *at = NULL;
    size_t count = 0;
    LIST_EACH(&running, at)
    {
        struct query *q = LIST_OBJECT(at, struct query, link);
        if (!is_same_query(&q->opts, opts)) continue;
        newest = q;
        count++;
    }
    if (newest == NULL || count == SOCK_LOOKUPS_EQUAL_MAX) return newest;
    return now_ms() - newest->began_ms < SOCK_LOOKUP_SHARED_MS ? newest : NULL;
}

/* --- lookups ---------------------------------------------------------------------------------- */

/* The extra reference keeps the job valid if `done` closes the lookup. */
static void on_finished(void *arg, unsigned events)
{
    struct sock_lookup *l = arg;
    struct query *q = l->query;
    if (!atomic_load(&q->finished)) return;
    loop_watch_set(l->watch, 0);
    mutex_lock(&query_lock);
    q->refs++;
    mutex_unlock(&query_lock);
    l->done(l->arg, q->job);
    mutex_lock(&query_lock);
    query_unref(q);
    mutex_unlock(&query_lock);
}

static int lookup_join(struct sock_lookup *l, const struct sock_lookup_opts *opts)
{
    mutex_lock(&query_lock);
    struct query *q = query_to_share(opts);
    int rc = lookup_count == SOCK_LOOKUPS_MAX ? E_BUSY : 0;
    if (rc == 0 && q == NULL) rc = query_start(opts, &q);
    if (rc == 0) {
        l->query = q;
        q->refs++;
        list_push_back(&q->lookups, &l->link);
        lookup_count++;
    }
    mutex_unlock(&query_lock);
    return rc;
}

int sock_lookup_start(struct loop *loop, const struct sock_lookup_opts *opts,
                      struct sock_lookup **out)
{
    ASSERT(opts->query_bytes <= opts->job_bytes);
    struct sock_lookup *l = alloc_new(&os_heap, sizeof *l);
    if (l == NULL) return E_NOMEM;
    *l = (struct sock_lookup){.done = opts->done, .arg = opts->arg};
    l->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    int rc = l->event_fd < 0 ? err_from_errno(errno) : 0;
    if (rc == 0) rc = loop_watch_open(loop, l->event_fd, on_finished, l, &l->watch);
    if (rc == 0) rc = lookup_join(l, opts);
    if (rc < 0) {
        sock_lookup_close(l);
        return rc;
    }
    loop_watch_set(l->watch, LOOP_READABLE);
    *out = l;
    return 0;
}

void sock_lookup_close(struct sock_lookup *l)
{
    if (l == NULL) return;
    if (l->query != NULL) {
        mutex_lock(&query_lock);
        list_remove(&l->link);
        lookup_count--;
        query_unref(l->query);
        mutex_unlock(&query_lock);
    }
    loop_watch_close(l->watch);
    sock_close(l->event_fd);
    alloc_free(&os_heap, l, sizeof *l);
}
