/* A thread that stands still in a mark is noticed; one that works, or is outside, is not. */
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <time.h>

#include <cmocka.h>

#include "os/stall.h"
#include "os/thread.h"

static struct stall mark;

static void wait_in_the_mark(void *arg)
{
    stall_enter(&mark);
    latch_wait(arg);
    stall_leave(&mark);
}

static void a_thread_that_waits_is_a_stall_unless_it_is_excused(void **state)
{
    struct thread t;
    struct latch end;
    latch_init(&end);
    assert_int_equal(thread_start(&t, "waits", wait_in_the_mark, &end, NULL), 0);
    while (stall_look(&mark) < 3)
        (void)sched_yield();
    stall_excuse(1);
    assert_int_equal(stall_look(&mark), 0);
    stall_excuse(-1);
    while (stall_look(&mark) < 3)
        (void)sched_yield();
    latch_open(&end);
    thread_join(&t);
    latch_deinit(&end);
    for (int i = 0; i < 3; i++)
        assert_int_equal(stall_look(&mark), 0);
}

/* On a virtual machine, a thread's clock may stand still for a moment of work. */
static void work_measurably(void)
{
    struct timespec before, now;
    assert_int_equal(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &before), 0);
    do {
        assert_int_equal(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now), 0);
    } while (now.tv_sec == before.tv_sec && now.tv_nsec == before.tv_nsec);
}

static void a_thread_that_works_is_no_stall(void **state)
{
    stall_enter(&mark);
    for (int i = 0; i < 1000; i++) {
        work_measurably();
        assert_int_equal(stall_look(&mark), 0);
    }
    stall_leave(&mark);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_thread_that_waits_is_a_stall_unless_it_is_excused),
        cmocka_unit_test(a_thread_that_works_is_no_stall),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
