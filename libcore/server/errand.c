/* Errands (server/errand.h). A finished thread is joined when its slot is needed or on stop. */
#include "server/errand.h"

#include "base/err.h"
#include "server/server_int.h"

#define FATAL_POLL_NS UINT64_C(1000000000)

void errands_init(struct errands *e)
{
    *e = (struct errands){.closed = false};
    mutex_init(&e->mutex);
}

void errands_deinit(struct errands *e)
{
    mutex_deinit(&e->mutex);
}

static void run_errand(void *arg)
{
    struct errand *errand = arg;
    thread_give_way();
    errand->run(errand->arg);
    atomic_store(&errand->finished, true);
}

static struct errand *free_slot(struct errands *e)
{
    for (size_t i = 0; i < ERRANDS_MAX; i++) {
        struct errand *slot = &e->slots[i];
        if (slot->run != NULL && atomic_load(&slot->finished)) {
            thread_join(&slot->thread);
            slot->run = NULL;
        }
        if (slot->run == NULL) return slot;
    }
    return NULL;
}

int errands_start(struct errands *e, const char *name, void (*run)(void *arg), void *arg)
{
    mutex_lock(&e->mutex);
    struct errand *slot = e->closed ? NULL : free_slot(e);
    int rc = e->closed ? E_STOPPED : E_BUSY;
    if (slot != NULL) {
        slot->run = run;
        slot->arg = arg;
        atomic_store(&slot->finished, false);
        rc = thread_start(&slot->thread, name, run_errand, slot, NULL);
        if (rc < 0) slot->run = NULL;
    }
    mutex_unlock(&e->mutex);
    return rc;
}

void errands_stop(struct errands *e)
{
    mutex_lock(&e->mutex);
    e->closed = true;
    mutex_unlock(&e->mutex);
    for (size_t i = 0; i < ERRANDS_MAX; i++) {
        if (e->slots[i].run != NULL) thread_join(&e->slots[i].thread);
        e->slots[i].run = NULL;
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
