/* libuv's loop with an eventfd as the door for other threads.
 *
 * A round is: timers, the tasks that end it, the wait for sockets, their callbacks, posted tasks. Tasks posted while
 * others run wait for the next round, so sockets and timers get their turn.
 *
 * A ring of the door costs a write here and a read and a round there, so it is left out where it can be. The loop says
 * that it will wait (`waits`) and then looks at its queue; who posts puts the task in and then looks whether the loop waits.
 * One of the two sees the other, so a task is never left lying, and a loop that is awake is not rung. Of those who
 * post to a loop that waits, only the one whose task is the first in the queue rings.
 *
 * While the loop waits, another thread may borrow it (`lending`). Every callback after a wait
 * passes that mutex first.
 *
 * Rejected: libuv's async handle. In libuv 1.44 the woken thread spins until the sender has
 * returned from its write, which on a busy machine is often the thread that it has just
 * preempted. */
#include "os/loop.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <uv.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/list.h"
#include "base/poison.h"
#include "base/prefetch.h"
#include "os/meter.h"
#include "os/stall.h"
#include "os/thread.h"

struct loop {
    const struct alloc *alloc;
    uv_loop_t uv;
    int door_fd;
    uv_poll_t door;
    uv_prepare_t before; /* before each wait */
    uv_check_t behind;   /* behind it, and behind the callbacks of sockets */
    uv_idle_t hurry;     /* active: the wait ends at once */
    struct mpsc tasks;
    struct mpsc ends; /* loop_post_end(); the loop's own thread only */
    atomic_bool waits;
    struct mutex lending; /* held by a borrower; `waits` is cleared only under it */
    atomic_bool stop;
    struct stall stall;       /* around callbacks and tasks */
    _Atomic pthread_t runner; /* valid while `running` */
    atomic_bool running;
    size_t open_count;   /* watches and timers whose memory is not yet freed */
    atomic_uint posters; /* see note_poster() */
};

struct loop_watch {
    struct loop *loop;
    uv_poll_t poll;
    loop_watch_fn fn;
    void *arg;
    unsigned events;
};

struct loop_timer {
    struct loop *loop;
    uv_timer_t timer;
    loop_timer_fn fn;
    void *arg;
    uint64_t left_ms; /* of loop_timer_start_awake(), after the step that runs */
};

static int from_uv(int uv_rc)
{
    return uv_rc >= 0 ? 0 : err_from_errno(-uv_rc);
}

/* --- who posts -------------------------------------------------------------------------------- */

/* A post still reads the loop when its task may have run, so a loop must outlive the threads that
 * post to it. A breach shows only if a thread is preempted just there. The build with
 * AddressSanitizer finds every one: it counts the living threads that have posted to each loop. */

enum { POSTED_LOOPS_MAX = 128 }; /* for one thread; a server has 64 I/O threads at most */

static _Thread_local struct loop *posted[POSTED_LOOPS_MAX];
static pthread_key_t poster_key;

static struct loop **posted_slot(const struct loop *l)
{
    for (size_t i = 0; i < POSTED_LOOPS_MAX; i++) {
        if (posted[i] == l) return &posted[i];
    }
    return NULL;
}

static void forget_poster(struct loop **slot)
{
    if (slot == NULL || *slot == NULL) return;
    atomic_fetch_sub(&(*slot)->posters, 1);
    *slot = NULL;
}

static void on_poster_end(void *arg)
{
    for (size_t i = 0; i < POSTED_LOOPS_MAX; i++)
        forget_poster(&posted[i]);
}

static void make_poster_key(void)
{
    const int rc = pthread_key_create(&poster_key, on_poster_end);
    ASSERT(rc == 0);
}

static void note_poster(struct loop *l)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    if (!POISON_ON || posted_slot(l) != NULL) return;
    struct loop **slot = posted_slot(NULL);
    ASSERT(slot != NULL);
    (void)pthread_once(&once, make_poster_key);
    (void)pthread_setspecific(poster_key, posted);
    *slot = l;
    atomic_fetch_add(&l->posters, 1);
}

/* --- life ------------------------------------------------------------------------------------- */

static void run_tasks(struct loop *l, struct mpsc *queue)
{
    enum { REQUEST_BYTES = 768 }; /* most tasks begin a request that another thread had last */
    struct mpsc_link *link = mpsc_take(queue);
    if (link == NULL) return;
    stall_enter(&l->stall);
    while (link != NULL) {
        struct mpsc_link *next = link->next; /* the task is free once it is called */
        struct task *t = LIST_OBJECT(link, struct task, link);
        if (next != NULL) prefetch_range(next, REQUEST_BYTES);
        meter_step();
        t->run(t);
        link = next;
    }
    stall_leave(&l->stall);
}

/* The write fails only if the counter is full, and then the loop is woken already. */
static void wake(const struct loop *l)
{
    (void)eventfd_write(l->door_fd, 1);
}

/* From here on the loop's thread has the loop to itself, and a post does not ring. */
static void end_wait(struct loop *l)
{
    if (!atomic_load_explicit(&l->waits, memory_order_relaxed)) return;
    mutex_lock(&l->lending);
    atomic_store(&l->waits, false);
    mutex_unlock(&l->lending);
}

static void on_door(uv_poll_t *door, int status, int uv_events)
{
    struct loop *l = door->data;
    eventfd_t count;
    end_wait(l);
    (void)eventfd_read(l->door_fd, &count);
    if (atomic_load(&l->stop)) uv_stop(&l->uv);
}

static void on_hurry(uv_idle_t *hurry)
{
    (void)hurry;
}

static void on_before(uv_prepare_t *before)
{
    struct loop *l = before->data;
    run_tasks(l, &l->ends);
    atomic_store(&l->waits, true);
    if (mpsc_empty(&l->tasks) && mpsc_empty(&l->ends)) return;
    end_wait(l);
    (void)uv_idle_start(&l->hurry, on_hurry);
}

static void on_behind(uv_check_t *behind)
{
    struct loop *l = behind->data;
    end_wait(l);
    (void)uv_idle_stop(&l->hurry);
    run_tasks(l, &l->tasks);
}

/* None of these can fail; libuv says so of each. */
static void start_round(struct loop *l)
{
    int rc = uv_prepare_init(&l->uv, &l->before);
    if (rc == 0) rc = uv_check_init(&l->uv, &l->behind);
    if (rc == 0) rc = uv_idle_init(&l->uv, &l->hurry);
    if (rc == 0) rc = uv_prepare_start(&l->before, on_before);
    if (rc == 0) rc = uv_check_start(&l->behind, on_behind);
    if (rc == 0) rc = uv_poll_start(&l->door, UV_READABLE, on_door);
    ASSERT(rc == 0);
    l->before.data = l;
    l->behind.data = l;
    l->hurry.data = l;
}

/* Returns 0 or an error of libuv. */
static int open_door(struct loop *l)
{
    l->door_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (l->door_fd < 0) return -errno;
    int uv_rc = uv_poll_init(&l->uv, &l->door, l->door_fd);
    if (uv_rc < 0) (void)close(l->door_fd);
    return uv_rc;
}

int loop_new(const struct alloc *alloc, struct loop **out, struct errmsg *em)
{
    struct loop *l = alloc_zero(alloc, sizeof *l);
    if (l == NULL) return E_NOMEM;
    l->alloc = alloc;
    mpsc_init(&l->tasks);
    mpsc_init(&l->ends);
    int uv_rc = uv_loop_init(&l->uv);
    if (uv_rc == 0) {
        uv_rc = open_door(l);
        if (uv_rc < 0) (void)uv_loop_close(&l->uv);
    }
    if (uv_rc < 0) {
        errmsg_set(em, "cannot create an event loop: %s", uv_strerror(uv_rc));
        alloc_free(alloc, l, sizeof *l);
        return from_uv(uv_rc);
    }
    l->door.data = l;
    mutex_init(&l->lending);
    start_round(l);
    *out = l;
    return 0;
}

void loop_free(struct loop *l)
{
    if (l == NULL) return;
    if (POISON_ON) forget_poster(posted_slot(l));
    ASSERT(atomic_load(&l->posters) == 0);
    uv_close((uv_handle_t *)&l->door, NULL);
    uv_close((uv_handle_t *)&l->before, NULL);
    uv_close((uv_handle_t *)&l->behind, NULL);
    uv_close((uv_handle_t *)&l->hurry, NULL);
    (void)uv_run(&l->uv, UV_RUN_DEFAULT); /* lets what was closed call back */
    ASSERT(l->open_count == 0);
    (void)close(l->door_fd);
    int uv_rc = uv_loop_close(&l->uv);
    ASSERT(uv_rc == 0);
    mutex_deinit(&l->lending);
    alloc_free(l->alloc, l, sizeof *l);
}

static void run(struct loop *l, uv_run_mode mode)
{
    atomic_store(&l->runner, pthread_self());
    atomic_store(&l->running, true);
    (void)uv_run(&l->uv, mode);
    atomic_store(&l->running, false);
}

void loop_run(struct loop *l)
{
    run(l, UV_RUN_DEFAULT);
    atomic_store(&l->stop, false);
}

void loop_run_once(struct loop *l)
{
    run(l, UV_RUN_NOWAIT);
}

void loop_stop(struct loop *l)
{
    atomic_store(&l->stop, true);
    wake(l);
}

uint64_t loop_now_ns(const struct loop *l)
{
    return uv_now(&l->uv) * 1000000;
}

bool loop_is_current(const struct loop *l)
{
    return atomic_load(&l->running) && pthread_equal(atomic_load(&l->runner), pthread_self()) != 0;
}

uint32_t loop_stall_look(struct loop *l)
{
    return stall_look(&l->stall);
}

void loop_post(struct loop *l, struct task *t)
{
    note_poster(l);
    bool first = mpsc_push(&l->tasks, &t->link);
    if (first && atomic_load(&l->waits)) wake(l);
}

void loop_batch_add(struct loop_batch *b, struct loop *l, struct task *t)
{
    if (b->loop != l) {
        loop_batch_post(b);
        *b = (struct loop_batch){.loop = l, .oldest = &t->link};
    }
    t->link.next = b->newest;
    b->newest = &t->link;
}

void loop_batch_post(struct loop_batch *b)
{
    struct loop *l = b->loop;
    if (l == NULL) return;
    note_poster(l);
    bool first = mpsc_push_chain(&l->tasks, b->oldest, b->newest);
    if (first && atomic_load(&l->waits)) wake(l);
    *b = (struct loop_batch){0};
}

void loop_post_end(struct loop *l, struct task *t)
{
    (void)mpsc_push(&l->ends, &t->link);
}

bool loop_borrow(struct loop *l)
{
    note_poster(l);
    if (!atomic_load(&l->waits)) return false;
    mutex_lock(&l->lending);
    if (atomic_load(&l->waits) && mpsc_empty(&l->tasks)) return true;
    mutex_unlock(&l->lending);
    return false;
}

void loop_give_back(struct loop *l, bool wakes)
{
    ASSERT(atomic_load(&l->waits));
    mutex_unlock(&l->lending);
    if (wakes) wake(l);
}

/* --- sockets ---------------------------------------------------------------------------------- */

static void on_poll(uv_poll_t *poll, int status, int uv_events)
{
    struct loop_watch *w = poll->data;
    unsigned events = 0;
    end_wait(w->loop);
    if (status < 0) {
        events = w->events; /* the caller's next read or write meets the error */
        w->events = 0;      /* libuv has stopped the handle */
    } else {
        if ((uv_events & UV_READABLE) != 0) events |= LOOP_READABLE;
        if ((uv_events & UV_WRITABLE) != 0) events |= LOOP_WRITABLE;
        if ((uv_events & UV_DISCONNECT) != 0) events |= LOOP_HANGUP;
    }
    struct loop *l = w->loop;
    stall_enter(&l->stall);
    meter_step();
    if (events != 0) w->fn(w->arg, events);
    stall_leave(&l->stall);
}

int loop_watch_open(struct loop *l, int fd, loop_watch_fn fn, void *arg, struct loop_watch **out)
{
    struct loop_watch *w = alloc_zero(l->alloc, sizeof *w);
    if (w == NULL) return E_NOMEM;
    *w = (struct loop_watch){.loop = l, .fn = fn, .arg = arg};
    int uv_rc = uv_poll_init(&l->uv, &w->poll, fd);
    if (uv_rc < 0) {
        alloc_free(l->alloc, w, sizeof *w);
        return from_uv(uv_rc);
    }
    w->poll.data = w;
    l->open_count++;
    *out = w;
    return 0;
}

void loop_watch_set(struct loop_watch *w, unsigned events)
{
    if (events == w->events) return;
    w->events = events;
    int uv_events = 0;
    if ((events & LOOP_READABLE) != 0) uv_events |= UV_READABLE;
    if ((events & LOOP_WRITABLE) != 0) uv_events |= UV_WRITABLE;
    if ((events & LOOP_HANGUP) != 0) uv_events |= UV_DISCONNECT;
    int uv_rc = uv_events == 0 ? uv_poll_stop(&w->poll)
                               : uv_poll_start(&w->poll, uv_events, on_poll);
    ASSERT(uv_rc == 0);
}

static void on_watch_closed(uv_handle_t *handle)
{
    struct loop_watch *w = handle->data;
    w->loop->open_count--;
    alloc_free(w->loop->alloc, w, sizeof *w);
}

void loop_watch_close(struct loop_watch *w)
{
    if (w == NULL) return;
    uv_close((uv_handle_t *)&w->poll, on_watch_closed);
}

/* --- timers ----------------------------------------------------------------------------------- */

static void on_timer(uv_timer_t *timer)
{
    struct loop_timer *t = timer->data;
    struct loop *l = t->loop;
    if (t->left_ms > 0) {
        loop_timer_start_awake(t, t->left_ms);
        return;
    }
    stall_enter(&l->stall);
    meter_step();
    t->fn(t->arg);
    stall_leave(&l->stall);
}

int loop_timer_open(struct loop *l, loop_timer_fn fn, void *arg, struct loop_timer **out)
{
    struct loop_timer *t = alloc_zero(l->alloc, sizeof *t);
    if (t == NULL) return E_NOMEM;
    *t = (struct loop_timer){.loop = l, .fn = fn, .arg = arg};
    int uv_rc = uv_timer_init(&l->uv, &t->timer);
    ASSERT(uv_rc == 0);
    t->timer.data = t;
    l->open_count++;
    *out = t;
    return 0;
}

void loop_timer_start(struct loop_timer *t, uint64_t delay_ms, uint64_t repeat_ms)
{
    int uv_rc = uv_timer_start(&t->timer, on_timer, delay_ms, repeat_ms);
    ASSERT(uv_rc == 0);
    t->left_ms = 0;
}

void loop_timer_start_awake(struct loop_timer *t, uint64_t delay_ms)
{
    const uint64_t step_ms = delay_ms < LOOP_AWAKE_STEP_MS ? delay_ms : LOOP_AWAKE_STEP_MS;
    loop_timer_start(t, step_ms, 0);
    t->left_ms = delay_ms - step_ms;
}

void loop_timer_stop(struct loop_timer *t)
{
    (void)uv_timer_stop(&t->timer);
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct loop_timer *t = handle->data;
    t->loop->open_count--;
    alloc_free(t->loop->alloc, t, sizeof *t);
}

void loop_timer_close(struct loop_timer *t)
{
    if (t == NULL) return;
    uv_close((uv_handle_t *)&t->timer, on_timer_closed);
}
