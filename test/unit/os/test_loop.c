/* The event loop: tasks from any thread, sockets, timers. */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "assert_failed.h"
#include "base/err.h"
#include "base/list.h"
#include "base/poison.h"
#include "os/clock.h"
#include "os/heap.h"
#include "os/loop.h"
#include "os/thread.h"
#include "test_heap.h"

struct order {
    struct loop *loop;
    int seen[8];
    unsigned count;
};

struct numbered {
    struct task task;
    struct order *order;
    int number;
};

static void note(struct task *t)
{
    struct numbered *n = LIST_OBJECT(t, struct numbered, task);
    n->order->seen[n->order->count++] = n->number;
}

static struct loop *loop_ok(void)
{
    struct loop *l = NULL;
    assert_int_equal(loop_new(&os_heap, &l, NULL), 0);
    return l;
}

static void tasks_run_in_order(void **state)
{
    (void)state;
    struct order o = {.loop = loop_ok()};
    struct numbered n[3];
    for (int i = 0; i < 3; i++) {
        n[i] = (struct numbered){.task.run = note, .order = &o, .number = i};
        loop_post(o.loop, &n[i].task);
    }
    assert_int_equal(o.count, 0);
    loop_run_once(o.loop);
    assert_int_equal(o.count, 3);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(o.seen[i], i);
    }
    loop_free(o.loop);
}

static void a_batch_arrives_whole_and_in_order(void **state)
{
    (void)state;
    struct order o = {.loop = loop_ok()};
    struct loop *other = loop_ok();
    struct loop_batch batch = {0};
    struct numbered n[5];
    for (int i = 0; i < 5; i++)
        n[i] = (struct numbered){.task.run = note, .order = &o, .number = i};
    loop_batch_add(&batch, o.loop, &n[1].task);
    loop_batch_add(&batch, o.loop, &n[2].task);
    loop_run_once(o.loop);
    assert_int_equal(o.count, 0);
    loop_post(o.loop, &n[0].task);
    loop_batch_add(&batch, o.loop, &n[3].task);
    loop_batch_add(&batch, other, &n[4].task);
    loop_run_once(other);
    loop_run_once(o.loop);
    assert_int_equal(o.count, 4);
    loop_batch_post(&batch);
    loop_batch_post(&batch);
    loop_run_once(other);
    assert_int_equal(o.count, 5);
    for (int i = 0; i < 5; i++)
        assert_int_equal(o.seen[i], i);
    loop_free(other);
    loop_free(o.loop);
}

static void post_again(struct task *t)
{
    struct numbered *n = LIST_OBJECT(t, struct numbered, task);
    n->order->count++;
    loop_post(n->order->loop, t);
}

static void a_task_posted_by_a_task_waits_for_the_next_round(void **state)
{
    (void)state;
    struct order o = {.loop = loop_ok()};
    struct numbered n = {.task.run = post_again, .order = &o};
    loop_post(o.loop, &n.task);
    for (unsigned i = 1; i <= 3; i++) {
        loop_run_once(o.loop);
        assert_int_equal(o.count, i);
    }
    loop_free(o.loop);
}

static void post_to_end(struct task *t)
{
    struct numbered *n = LIST_OBJECT(t, struct numbered, task);
    note(t);
    loop_post_end(n->order->loop, &n[2].task); /* the one behind the next */
}

static void the_end_of_a_round_is_behind_its_tasks(void **state)
{
    (void)state;
    struct order o = {.loop = loop_ok()};
    struct numbered n[4];
    for (int i = 0; i < 4; i++)
        n[i] = (struct numbered){.task.run = i < 2 ? post_to_end : note, .order = &o, .number = i};
    loop_post(o.loop, &n[0].task);
    loop_post(o.loop, &n[1].task);
    loop_run_once(o.loop);
    assert_int_equal(o.count, 2); /* the end of a round is where the next would wait */
    loop_run_once(o.loop);
    assert_int_equal(o.count, 4);
    for (int i = 0; i < 4; i++)
        assert_int_equal(o.seen[i], i);
    loop_free(o.loop);
}

static void stop_now(struct task *t)
{
    struct numbered *n = LIST_OBJECT(t, struct numbered, task);
    assert_true(loop_is_current(n->order->loop));
    n->order->count++;
    loop_stop(n->order->loop);
}

static void end_then_stop(struct task *t)
{
    struct numbered *n = LIST_OBJECT(t, struct numbered, task);
    n->order->count++;
    if (n->number > 0) {
        loop_post_end(n->order->loop, t);
        n->number--;
    } else {
        loop_post(n->order->loop, &n[1].task);
    }
}

/* Nobody rings for what the loop's own tasks post: it must not wait with one of them left. */
static void a_loop_does_not_wait_with_something_left(void **state)
{
    (void)state;
    struct order o = {.loop = loop_ok()};
    struct numbered n[2] = {{.task.run = end_then_stop, .order = &o, .number = 3},
                            {.task.run = stop_now, .order = &o}};
    loop_post_end(o.loop, &n[0].task);
    loop_run(o.loop);
    assert_int_equal(o.count, 5);
    loop_free(o.loop);
}

static void a_loop_can_be_stopped_and_run_again(void **state)
{
    (void)state;
    struct order o = {.loop = loop_ok()};
    struct numbered n = {.task.run = stop_now, .order = &o};
    for (unsigned i = 1; i <= 2; i++) {
        loop_post(o.loop, &n.task);
        loop_run(o.loop);
        assert_int_equal(o.count, i);
    }
    assert_false(loop_is_current(o.loop));
    loop_stop(o.loop); /* before it runs: it returns at once */
    loop_run(o.loop);
    loop_free(o.loop);
}

static void run_loop(void *arg)
{
    loop_run(arg);
}

static void borrow_own_loop(struct task *t)
{
    struct numbered *n = LIST_OBJECT(t, struct numbered, task);
    n->order->seen[0] = loop_borrow(n->order->loop);
    note(t);
    loop_stop(n->order->loop);
}

static void a_loop_is_lent_only_while_it_waits(void **state)
{
    struct order o = {.loop = loop_ok(), .count = 1};
    struct numbered n = {.task.run = borrow_own_loop, .order = &o, .number = 7};
    struct thread thread;
    assert_false(loop_borrow(o.loop));
    assert_int_equal(thread_start(&thread, "loop", run_loop, o.loop, NULL), 0);
    while (!loop_borrow(o.loop))
        thread_pause(100000);
    loop_post(o.loop, &n.task);
    thread_pause(10000000);
    assert_int_equal(o.count, 1);
    loop_give_back(o.loop, false);
    thread_join(&thread);
    assert_int_equal(o.seen[0], false);
    assert_int_equal(o.seen[1], 7);
    loop_free(o.loop);
}

static void what_a_borrower_leaves_runs_once_it_wakes_the_loop(void **state)
{
    struct order o = {.loop = loop_ok()};
    struct numbered n = {.task.run = stop_now, .order = &o};
    struct thread thread;
    assert_int_equal(thread_start(&thread, "loop", run_loop, o.loop, NULL), 0);
    while (!loop_borrow(o.loop))
        thread_pause(100000);
    loop_post_end(o.loop, &n.task);
    loop_give_back(o.loop, true);
    thread_join(&thread);
    assert_int_equal(o.count, 1);
    loop_free(o.loop);
}

enum { POSTS = 2000, THREADS = 3 };

struct counter {
    struct loop *loop;
    struct task tasks[THREADS][POSTS];
    unsigned thread_count;
    unsigned seen;
};

static struct counter counter;

static void count_task(struct task *t)
{
    (void)t;
    counter.seen++;
    if (counter.seen == THREADS * POSTS) loop_stop(counter.loop);
}

static void post_tasks(void *arg)
{
    struct task *tasks = arg;
    for (unsigned i = 0; i < POSTS; i++) {
        tasks[i].run = count_task;
        loop_post(counter.loop, &tasks[i]);
    }
}

static void posts_from_many_threads_all_arrive(void **state)
{
    (void)state;
    struct thread threads[THREADS];
    counter.loop = loop_ok();
    for (unsigned i = 0; i < THREADS; i++) {
        assert_int_equal(thread_start(&threads[i], "poster", post_tasks, counter.tasks[i], NULL),
                         0);
    }
    loop_run(counter.loop);
    for (unsigned i = 0; i < THREADS; i++) {
        thread_join(&threads[i]);
    }
    assert_int_equal(counter.seen, THREADS * POSTS);
    loop_free(counter.loop);
}

/* --- sockets ---------------------------------------------------------------------------------- */

struct watched {
    struct loop_watch *watch;
    int fd;
    unsigned events;
    unsigned calls;
    bool close;
};

static void on_events(void *arg, unsigned events)
{
    struct watched *w = arg;
    w->events |= events;
    w->calls++;
    if (w->close) loop_watch_close(w->watch);
}

static void pair(int fds[2])
{
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
}

static void a_watch_tells_what_a_socket_can_do(void **state)
{
    (void)state;
    int fds[2];
    struct watched w = {0};
    struct loop *l = loop_ok();
    pair(fds);
    assert_int_equal(loop_watch_open(l, fds[0], on_events, &w, &w.watch), 0);
    loop_run_once(l);
    assert_int_equal(w.calls, 0); /* nothing was asked for */
    loop_watch_set(w.watch, LOOP_READABLE);
    loop_run_once(l);
    assert_int_equal(w.calls, 0);
    assert_int_equal(write(fds[1], "x", 1), 1);
    loop_run_once(l);
    loop_run_once(l);
    assert_int_equal(w.calls, 2); /* level-triggered */
    assert_int_equal(w.events, LOOP_READABLE);
    loop_watch_set(w.watch, LOOP_WRITABLE);
    w.events = 0;
    loop_run_once(l);
    assert_int_equal(w.events, LOOP_WRITABLE);
    loop_watch_set(w.watch, 0);
    w.calls = 0;
    loop_run_once(l);
    assert_int_equal(w.calls, 0);
    loop_watch_close(w.watch);
    (void)close(fds[0]);
    (void)close(fds[1]);
    loop_free(l);
}

static void a_watch_sees_the_other_side_close(void **state)
{
    (void)state;
    int fds[2];
    struct watched w = {0};
    struct loop *l = loop_ok();
    pair(fds);
    assert_int_equal(loop_watch_open(l, fds[0], on_events, &w, &w.watch), 0);
    loop_watch_set(w.watch, LOOP_READABLE | LOOP_HANGUP);
    (void)close(fds[1]);
    loop_run_once(l);
    assert_int_equal(w.events, LOOP_READABLE | LOOP_HANGUP);
    loop_watch_close(w.watch);
    (void)close(fds[0]);
    loop_free(l);
}

static void a_watch_may_be_closed_in_its_own_call(void **state)
{
    (void)state;
    int fds[2];
    struct watched w = {.close = true};
    struct loop *l = loop_ok();
    pair(fds);
    assert_int_equal(loop_watch_open(l, fds[0], on_events, &w, &w.watch), 0);
    loop_watch_set(w.watch, LOOP_WRITABLE);
    loop_run_once(l);
    loop_run_once(l);
    assert_int_equal(w.calls, 1);
    (void)close(fds[0]);
    (void)close(fds[1]);
    loop_free(l);
}

/* --- timers ----------------------------------------------------------------------------------- */

struct ticking {
    struct loop *loop;
    struct loop_timer *timer;
    unsigned ticks;
    unsigned stop_at;
};

static void on_tick(void *arg)
{
    struct ticking *t = arg;
    t->ticks++;
    if (t->ticks == t->stop_at) loop_stop(t->loop);
}

static void a_timer_ticks_until_stopped(void **state)
{
    (void)state;
    struct ticking t = {.loop = loop_ok(), .stop_at = 3};
    assert_int_equal(loop_timer_open(t.loop, on_tick, &t, &t.timer), 0);
    uint64_t before = loop_now_ns(t.loop);
    loop_timer_start(t.timer, 1, 2);
    loop_run(t.loop);
    assert_int_equal(t.ticks, 3);
    assert_true(loop_now_ns(t.loop) - before >= 4000000);
    loop_timer_stop(t.timer);
    loop_run_once(t.loop);
    assert_int_equal(t.ticks, 3);
    loop_timer_close(t.timer);
    loop_free(t.loop);
}

static void a_pause_counts_as_one_step_of_awake_time(void **state)
{
    enum { DELAY_MS = 2 * LOOP_AWAKE_STEP_MS, ROUNDING_MS = 20 };
    struct ticking t = {.loop = loop_ok(), .stop_at = 1};
    assert_int_equal(loop_timer_open(t.loop, on_tick, &t, &t.timer), 0);
    loop_timer_start_awake(t.timer, DELAY_MS);
    (void)usleep(DELAY_MS * 1000); /* the pause itself */
    const uint64_t resumed_ns = os_clock.mono_ns(os_clock.arg);
    loop_run(t.loop);
    const uint64_t waited_ms = (os_clock.mono_ns(os_clock.arg) - resumed_ns) / 1000000;
    assert_true(waited_ms + ROUNDING_MS >= DELAY_MS - LOOP_AWAKE_STEP_MS);
    loop_timer_close(t.timer);
    loop_free(t.loop);
}

static void set_up_and_down(struct test_heap *h, void *arg)
{
    (void)arg;
    struct loop *l = NULL;
    struct loop_timer *timer = NULL;
    struct loop_watch *watch = NULL;
    struct ticking t = {0};
    int fds[2];
    pair(fds);
    if (loop_new(&h->alloc, &l, NULL) == 0) {
        if (loop_timer_open(l, on_tick, &t, &timer) == 0) loop_timer_close(timer);
        if (loop_watch_open(l, fds[0], on_events, NULL, &watch) == 0) loop_watch_close(watch);
        loop_free(l);
    }
    (void)close(fds[0]);
    (void)close(fds[1]);
}

static void every_failing_allocation_is_answered(void **state)
{
    (void)state;
    assert_true(test_heap_every_failure(set_up_and_down, NULL) >= 4);
}

#if POISON_ON
static struct thread_queue leave;

static void post_and_stay(void *arg)
{
    struct numbered *n = arg;
    struct list none;
    list_init(&none);
    loop_post(n->order->loop, &n->task);
    (void)thread_queue_take(&leave, &none);
}

static void a_loop_is_not_freed_before_a_thread_that_has_posted(void **state)
{
    struct order o = {.loop = loop_ok()};
    struct numbered n = {.task.run = stop_now, .order = &o};
    struct thread thread;
    thread_queue_init(&leave);
    assert_int_equal(thread_start(&thread, "poster", post_and_stay, &n, NULL), 0);
    loop_run(o.loop);
    EXPECT_ASSERT(loop_free(o.loop));
    thread_queue_close(&leave);
    thread_join(&thread);
    thread_queue_deinit(&leave);
    loop_free(o.loop);
}
#endif

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(tasks_run_in_order),
        cmocka_unit_test(a_batch_arrives_whole_and_in_order),
        cmocka_unit_test(a_task_posted_by_a_task_waits_for_the_next_round),
        cmocka_unit_test(the_end_of_a_round_is_behind_its_tasks),
        cmocka_unit_test(a_loop_does_not_wait_with_something_left),
        cmocka_unit_test(a_loop_can_be_stopped_and_run_again),
        cmocka_unit_test(a_loop_is_lent_only_while_it_waits),
        cmocka_unit_test(what_a_borrower_leaves_runs_once_it_wakes_the_loop),
        cmocka_unit_test(posts_from_many_threads_all_arrive),
#if POISON_ON
        cmocka_unit_test(a_loop_is_not_freed_before_a_thread_that_has_posted),
#endif
        cmocka_unit_test(a_watch_tells_what_a_socket_can_do),
        cmocka_unit_test(a_watch_sees_the_other_side_close),
        cmocka_unit_test(a_watch_may_be_closed_in_its_own_call),
        cmocka_unit_test(a_timer_ticks_until_stopped),
        cmocka_unit_test(a_pause_counts_as_one_step_of_awake_time),
        cmocka_unit_test(every_failing_allocation_is_answered),
    };
    return cmocka_run_group_tests_name("os/loop", tests, NULL, NULL);
}
