/* The pools of workers: their sizes, and that requests do not hold up the member's own jobs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "os/heap.h"
#include "os/thread.h"
#include "server/worker.h"

enum { JOBS = 40 };

static struct mutex mutex;
static struct cond changed;
static unsigned begun;
static bool released;

static void block(struct work *w)
{
    mutex_lock(&mutex);
    begun++;
    cond_broadcast(&changed);
    while (!released)
        cond_wait(&changed, &mutex);
    mutex_unlock(&mutex);
}

static void expect_begun(unsigned count)
{
    while (begun < count)
        assert_true(cond_wait_for(&changed, &mutex, UINT64_C(60000000000)));
    assert_int_equal(begun, count);
}

static void expect_pools(unsigned cores, unsigned for_requests, unsigned for_member)
{
    struct work jobs[2 * JOBS];
    struct workers *w = NULL;
    begun = 0;
    released = false;
    assert_int_equal(workers_start(&os_heap, cores, &w, NULL), 0);
    mutex_lock(&mutex);
    for (size_t i = 0; i < JOBS; i++) {
        jobs[i].run = jobs[JOBS + i].run = block;
        workers_put_request(w, &jobs[i]);
    }
    expect_begun(for_requests);
    for (size_t i = 0; i < JOBS; i++)
        workers_put(w, &jobs[JOBS + i]);
    expect_begun(for_requests + for_member);
    released = true;
    cond_broadcast(&changed);
    mutex_unlock(&mutex);
    workers_stop(w);
    assert_int_equal(begun, 2 * JOBS);
    workers_put(w, &jobs[0]);
    workers_put_request(w, &jobs[1]);
    assert_false(workers_idle(w));
    workers_run_late(w);
    assert_true(workers_idle(w));
    assert_int_equal(begun, 2 * JOBS + 2);
    workers_free(w);
}

static void each_pool_grows_with_the_cores(void **state)
{
    mutex_init(&mutex);
    cond_init(&changed);
    expect_pools(0, 2, 2);
    expect_pools(8, 8, 4);
    expect_pools(256, 16, 16);
    cond_deinit(&changed);
    mutex_deinit(&mutex);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(each_pool_grows_with_the_cores)};
    return cmocka_run_group_tests_name("server/worker", tests, NULL, NULL);
}
