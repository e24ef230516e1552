/* A round-robin list of sources, each with its own list of jobs. A job takes tens of milliseconds,
 * so one mutex and a linear search for the source are cheap enough.
 *
 * A thread cannot regain its priority, so each priority has its own threads: a lane. */
#include "login/pool.h"

#include "base/assert.h"
#include "base/err.h"
#include "os/priority.h"
#include "os/thread.h"

enum { HOST_BYTES_MAX = 64 };

struct source {
    struct list link; /* first */
    struct list jobs; /* never empty while the source is listed */
    size_t job_count;
    bool flooding;
    size_t host_len;
    uint8_t host[HOST_BYTES_MAX];
};

struct lane {
    struct login_pool *pool;
    unsigned busy_count;
    unsigned thread_count;
    struct thread threads[LOGIN_THREADS_MAX];
};

struct login_pool {
    const struct alloc *alloc;
    struct mutex mutex;
    struct cond changed;
    struct list sources; /* the next turn is the first one's */
    size_t job_count;
    bool stopping;
    unsigned thread_count_max; /* of each lane */
    struct lane normal;
    struct lane lowest; /* for the sources that flood */
};

/* Takes a job out of its source's queue; frees the source with its last job. */
static struct login_job *take(struct login_pool *p, struct source *s, struct list *job)
{
    list_remove(job);
    p->job_count--;
    if (--s->job_count == 0) {
        list_remove(&s->link);
        alloc_free(p->alloc, s, sizeof *s);
    }
    return (struct login_job *)job;
}

/* Returns the source that `lane` serves next, or NULL if it must wait. The normal lane never waits
 * for the lowest, which a busy machine may starve. */
static struct source *next_source(struct login_pool *p, const struct lane *lane)
{
    struct source *flood = NULL;
    for (struct list *at = p->sources.next; at != &p->sources; at = at->next) {
        struct source *s = (struct source *)at;
        if (!s->flooding) return lane == &p->normal ? s : NULL;
        if (flood == NULL) flood = s;
    }
    bool floods_here = p->stopping ? lane == &p->normal : lane == &p->lowest;
    bool room = p->normal.busy_count + p->lowest.busy_count < p->thread_count_max;
    return floods_here && (room || p->stopping) ? flood : NULL;
}

static void work(void *arg)
{
    struct lane *lane = arg;
    struct login_pool *p = lane->pool;
    if (lane == &p->lowest) {
        priority_set_lowest();
    } else {
        thread_give_way();
    }
    mutex_lock(&p->mutex);
    for (;;) {
        struct source *s = next_source(p, lane);
        if (s == NULL && p->stopping) break;
        if (s == NULL) {
            cond_wait(&p->changed, &p->mutex);
            continue;
        }
        list_remove(&s->link);
        list_push_back(&p->sources, &s->link);
        struct login_job *job = take(p, s, s->jobs.next);
        lane->busy_count++;
        mutex_unlock(&p->mutex);
        job->run(job, 0);
        mutex_lock(&p->mutex);
        lane->busy_count--;
        if (p->job_count > 0) cond_broadcast(&p->changed);
    }
    mutex_unlock(&p->mutex);
}

static void join_lane(struct lane *lane)
{
    for (unsigned i = 0; i < lane->thread_count; i++) {
        thread_join(&lane->threads[i]);
    }
}

int login_pool_new(const struct alloc *alloc, unsigned thread_count, struct login_pool **out)
{
    ASSERT(thread_count > 0);
    struct login_pool *p = alloc_zero(alloc, sizeof *p);
    if (p == NULL) return E_NOMEM;
    p->alloc = alloc;
    p->thread_count_max = thread_count < LOGIN_THREADS_MAX ? thread_count : LOGIN_THREADS_MAX;
    mutex_init(&p->mutex);
    cond_init(&p->changed);
    p->normal.pool = p;
    p->lowest.pool = p;
    list_init(&p->sources);
    *out = p;
    return 0;
}

void login_pool_free(struct login_pool *p)
{
    if (p == NULL) return;
    mutex_lock(&p->mutex);
    p->stopping = true;
    cond_broadcast(&p->changed);
    mutex_unlock(&p->mutex);
    join_lane(&p->normal);
    join_lane(&p->lowest);
    ASSERT(p->job_count == 0);
    cond_deinit(&p->changed);
    mutex_deinit(&p->mutex);
    alloc_free(p->alloc, p, sizeof *p);
}

static struct bytes host_of(struct bytes address)
{
    const uint8_t *colon = address.len == 0 ? NULL : memrchr(address.data, ':', address.len);
    if (colon != NULL) address.len = (size_t)(colon - address.data);
    if (address.len > HOST_BYTES_MAX) address.len = HOST_BYTES_MAX;
    return address;
}

/* Returns the listed source of `host`, a new one if need be; NULL without memory. */
static struct source *source_of(struct login_pool *p, struct bytes host)
{
    for (struct list *at = p->sources.next; at != &p->sources; at = at->next) {
        struct source *s = (struct source *)at;
        if (bytes_eq(host, bytes_of(s->host, s->host_len))) return s;
    }
    struct source *s = alloc_zero(p->alloc, sizeof *s);
    if (s == NULL) return NULL;
    list_init(&s->jobs);
    s->host_len = host.len;
    if (host.len > 0) memcpy(s->host, host.data, host.len);
    list_push_back(&p->sources, &s->link);
    return s;
}

/* Takes the newest job of the longest queue, which on a tie is that of `newcomer`. */
static struct login_job *evict(struct login_pool *p, struct source *newcomer)
{
    struct source *longest = newcomer;
    for (struct list *at = p->sources.next; at != &p->sources; at = at->next) {
        struct source *s = (struct source *)at;
        if (s->job_count > longest->job_count) longest = s;
    }
    return take(p, longest, longest->jobs.prev);
}

/* Starts a thread if all are busy and the limit allows. Fails only when there is none at all. */
static int provide_thread(struct lane *lane)
{
    const struct login_pool *p = lane->pool;
    unsigned idle_count = lane->thread_count - lane->busy_count;
    if (idle_count > p->job_count || lane->thread_count == p->thread_count_max) return 0;
    int rc = thread_start(&lane->threads[lane->thread_count], "password", work, lane, NULL);
    if (rc == 0) lane->thread_count++;
    return lane->thread_count > 0 ? 0 : rc;
}

void login_pool_put(struct login_pool *p, struct bytes address, struct login_job *job)
{
    struct login_job *refused = job;
    mutex_lock(&p->mutex);
    int rc = provide_thread(&p->normal);
    struct source *s = rc < 0 ? NULL : source_of(p, host_of(address));
    if (s != NULL) {
        list_push_back(&s->jobs, &job->link);
        s->job_count++;
        p->job_count++;
        if (s->job_count > LOGIN_BACKLOG_MAX && provide_thread(&p->lowest) == 0) s->flooding = true;
        refused = p->job_count > LOGIN_QUEUE_MAX ? evict(p, s) : NULL;
        rc = E_TOO_MANY_REQUESTS;
        cond_broadcast(&p->changed);
    }
    mutex_unlock(&p->mutex);
    if (refused != NULL) refused->run(refused, rc < 0 ? rc : E_NOMEM);
}
