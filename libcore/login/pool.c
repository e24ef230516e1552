/* A round-robin list of sources, each with its own list of jobs. A job takes tens of milliseconds,
 * so one mutex and a linear search for the source are cheap enough. */
#include "login/pool.h"

#include "base/assert.h"
#include "base/err.h"
#include "os/thread.h"

enum { HOST_BYTES_MAX = 64 };

struct source {
    struct list link; /* first */
    struct list jobs; /* never empty while the source is listed */
    size_t job_count;
    size_t host_len;
    uint8_t host[HOST_BYTES_MAX];
};

struct login_pool {
    const struct alloc *alloc;
    struct mutex mutex;
    struct cond filled;
    struct list sources; /* the next turn is the first one's */
    size_t job_count;
    bool stopping;
    unsigned idle_count;
    unsigned thread_count;
    unsigned thread_count_max;
    struct thread threads[LOGIN_THREADS_MAX];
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

static struct login_job *next_job(struct login_pool *p)
{
    struct login_job *job = NULL;
    mutex_lock(&p->mutex);
    p->idle_count++;
    while (p->job_count == 0 && !p->stopping) {
        cond_wait(&p->filled, &p->mutex);
    }
    p->idle_count--;
    if (p->job_count > 0) {
        struct source *s = (struct source *)list_pop_front(&p->sources);
        list_push_back(&p->sources, &s->link);
        job = take(p, s, s->jobs.next);
    }
    mutex_unlock(&p->mutex);
    return job;
}

static void work(void *arg)
{
    thread_give_way();
    for (struct login_job *job = next_job(arg); job != NULL; job = next_job(arg)) {
        job->run(job, 0);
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
    cond_init(&p->filled);
    list_init(&p->sources);
    *out = p;
    return 0;
}

void login_pool_free(struct login_pool *p)
{
    if (p == NULL) return;
    mutex_lock(&p->mutex);
    p->stopping = true;
    cond_broadcast(&p->filled);
    mutex_unlock(&p->mutex);
    for (unsigned i = 0; i < p->thread_count; i++) {
        thread_join(&p->threads[i]);
    }
    ASSERT(p->job_count == 0);
    cond_deinit(&p->filled);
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
static int provide_thread(struct login_pool *p)
{
    if (p->idle_count > p->job_count || p->thread_count == p->thread_count_max) return 0;
    int rc = thread_start(&p->threads[p->thread_count], "password", work, p, NULL);
    if (rc == 0) p->thread_count++;
    return p->thread_count > 0 ? 0 : rc;
}

void login_pool_put(struct login_pool *p, struct bytes address, struct login_job *job)
{
    struct login_job *refused = job;
    mutex_lock(&p->mutex);
    int rc = provide_thread(p);
    struct source *s = rc < 0 ? NULL : source_of(p, host_of(address));
    if (s != NULL) {
        list_push_back(&s->jobs, &job->link);
        s->job_count++;
        p->job_count++;
        refused = p->job_count > LOGIN_QUEUE_MAX ? evict(p, s) : NULL;
        rc = E_TOO_MANY_REQUESTS;
        cond_signal(&p->filled);
    }
    mutex_unlock(&p->mutex);
    if (refused != NULL) refused->run(refused, rc < 0 ? rc : E_NOMEM);
}
