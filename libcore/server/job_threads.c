/* See server/job_threads.h. A finished thread is joined when its slot is needed, or on stop. */
#include "server/job_threads.h"

#include "base/err.h"
#include "server/server_int.h"

#define FATAL_POLL_NS UINT64_C(1000000000)

void job_threads_init(struct job_threads *jobs)
{
    *jobs = (struct job_threads){.closed = false};
    mutex_init(&jobs->mutex);
}

void job_threads_deinit(struct job_threads *jobs)
{
    mutex_deinit(&jobs->mutex);
}

static void run_job(void *arg)
{
    struct job_thread *job = arg;
    thread_give_way();
    job->run(job->arg);
    atomic_store(&job->finished, true);
}

static struct job_thread *free_slot(struct job_threads *jobs)
{
    for (size_t i = 0; i < JOB_THREADS_MAX; i++) {
        struct job_thread *slot = &jobs->slots[i];
        if (slot->run != NULL && atomic_load(&slot->finished)) {
            thread_join(&slot->thread);
            slot->run = NULL;
        }
        if (slot->run == NULL) return slot;
    }
    return NULL;
}

int job_threads_start(struct job_threads *jobs, const char *name, void (*run)(void *arg), void *arg)
{
    mutex_lock(&jobs->mutex);
    struct job_thread *slot = jobs->closed ? NULL : free_slot(jobs);
    int rc = jobs->closed ? E_STOPPED : E_BUSY;
    if (slot != NULL) {
        slot->run = run;
        slot->arg = arg;
        atomic_store(&slot->finished, false);
        rc = thread_start(&slot->thread, name, run_job, slot, NULL);
        if (rc < 0) slot->run = NULL;
    }
    mutex_unlock(&jobs->mutex);
    return rc;
}

void job_threads_stop(struct job_threads *jobs)
{
    mutex_lock(&jobs->mutex);
    jobs->closed = true;
    mutex_unlock(&jobs->mutex);
    for (size_t i = 0; i < JOB_THREADS_MAX; i++) {
        if (jobs->slots[i].run != NULL) thread_join(&jobs->slots[i].thread);
        jobs->slots[i].run = NULL;
    }
}

struct awaited {
    struct rpc_wait wait; /* first */
    struct latch answered;
};

static void on_answer(struct task *t)
{
    struct awaited *a = (struct awaited *)(void *)t;
    latch_open(&a->answered);
}

int server__await(struct server *s, enum rpc_ask ask, struct rcbuf *entry, uint64_t request_id)
{
    struct awaited *a = server__need(s, sizeof *a);
    a->wait = (struct rpc_wait){.task = {.run = on_answer}, .ask = ask, .entry = entry};
    a->wait.waiter.request_id = request_id != 0 ? request_id : node_ids_next(&s->ids);
    a->wait.waiter.gives_way = ask == RPC_ASK_DEFRAGMENT; /* no client has asked for it */
    latch_init(&a->answered);
    s->face.member.submit(s, &a->wait);
    while (!latch_wait_for(&a->answered, FATAL_POLL_NS)) {
        /* The process ends without an answer, and the member keeps the wait. */
        if (atomic_load(&s->fatal_set)) return E_STOPPED;
    }
    int rc = a->wait.rc;
    apply_result_free(a->wait.result);
    latch_deinit(&a->answered);
    alloc_free(s->alloc, a, sizeof *a);
    return rc;
}
