/* The pool spares the heap, within its bound, and gives no block to two at once. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "base/prng.h"
#include "os/heap.h"
#include "os/pool.h"
#include "os/thread.h"
#include "planted.h"
#include "test_heap.h"

enum { BLOCKS = 1000, THREADS = 4 };

static void the_pool_hides_no_error_from_asan(void **state)
{
    struct pool *p = NULL;
    assert_int_equal(pool_new(&os_heap, &p), 0);
    pool_tick(p, SIZE_MAX);
    const size_t sizes[] = {30, POOL_LARGE_BYTES_MIN + 1};
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        uint8_t *block = alloc_new(pool_alloc(p), sizes[i]);
        assert_read_is_reported(block + sizes[i]);
        alloc_free(pool_alloc(p), block, sizes[i]);
        assert_read_is_reported(block);
    }
    pool_free(p);
}

#if !POISON_ON
struct blocks {
    const struct alloc *alloc;
    size_t bytes;
    void *of[BLOCKS];
};

static void take_all(struct blocks *b)
{
    for (size_t i = 0; i < BLOCKS; i++)
        b->of[i] = alloc_new(b->alloc, b->bytes);
}

static void give_all(void *arg)
{
    struct blocks *b = arg;
    for (size_t i = 0; i < BLOCKS; i++)
        alloc_free(b->alloc, b->of[i], b->bytes);
}

static void what_another_thread_gives_back_is_used_again(void **state)
{
    struct test_heap h;
    struct pool *p;
    struct thread other;
    test_heap_init(&h);
    assert_int_equal(pool_new(&h.alloc, &p), 0);
    struct blocks b = {.alloc = pool_alloc(p), .bytes = 300};
    take_all(&b);
    assert_int_equal(thread_start(&other, "other", give_all, &b, NULL), 0);
    thread_join(&other);
    size_t before = h.allocation_count;
    take_all(&b);
    assert_in_range(h.allocation_count - before, 0, BLOCKS / 20);
    give_all(&b);
    pool_free(p);
    test_heap_check_empty(&h);
}

static void large_blocks_are_used_again_for_a_few_ticks(void **state)
{
    struct test_heap h;
    struct pool *p = NULL;
    test_heap_init(&h);
    assert_int_equal(pool_new(&h.alloc, &p), 0);
    const struct alloc *a = pool_alloc(p);
    const size_t empty_bytes = h.live_bytes;
    for (size_t bytes = 200000; bytes < 200100; bytes++) {
        pool_tick(p, SIZE_MAX);
        uint8_t *block = alloc_new(a, bytes);
        block[bytes - 1] = (uint8_t)bytes;
        block = a->resize(a->arg, block, bytes, 2 * bytes);
        assert_int_equal(block[bytes - 1], (uint8_t)bytes);
        alloc_free(a, block, 2 * bytes);
    }
    assert_in_range(h.allocation_count, 1, 4);
    for (size_t bytes = POOL_LARGE_BYTES_MIN; bytes < POOL_LARGE_BYTES_MAX / 4; bytes += bytes / 8)
        alloc_free(a, alloc_new(a, bytes), bytes);
    assert_in_range(h.live_bytes - empty_bytes, POOL_LARGE_BYTES_MAX / 2, POOL_LARGE_BYTES_MAX);
    for (int i = 0; i < POOL_LARGE_TICKS_MAX; i++)
        pool_tick(p, SIZE_MAX);
    assert_int_equal(h.live_bytes, empty_bytes);
    pool_free(p);
    test_heap_check_empty(&h);
}

static void idle_blocks_are_bounded(void **state)
{
    struct test_heap h;
    struct pool *p;
    test_heap_init(&h);
    assert_int_equal(pool_new(&h.alloc, &p), 0);
    for (struct blocks b = {.alloc = pool_alloc(p), .bytes = 1}; b.bytes < 1100; b.bytes += 7) {
        take_all(&b);
        give_all(&b);
    }
    size_t before = h.live_bytes;
    pool_trim(p);
    assert_in_range(before - h.live_bytes, POOL_SHARED_BYTES_MAX / 2, POOL_SHARED_BYTES_MAX);
    assert_in_range(h.live_bytes, 0, POOL_SHARED_BYTES_MAX / 4);
    alloc_free(pool_alloc(p), alloc_new(pool_alloc(p), 1), 1);
    assert_in_range(h.live_bytes, 0, 8192); /* the thread's own have gone too */
    pool_free(p);
    test_heap_check_empty(&h);
}
#endif

/* Takes, resizes and gives back by dice; each block is filled with its number, and must keep it. */
static void churn(const struct alloc *a, unsigned turns)
{
    uint8_t *of[256] = {NULL};
    size_t bytes[256] = {0};
    struct prng dice;
    prng_init(&dice, turns);
    while (turns-- > 0) {
        uint8_t i = (uint8_t)prng_below(&dice, 256);
        size_t want = 1 + prng_below(&dice, turns % 8 == 0 ? 2 * POOL_BLOCK_BYTES_MAX : 60);
        if (of[i] != NULL && turns / 1000 % 2 == 1) want = 0;
        if (of[i] != NULL && (of[i][0] != i || of[i][bytes[i] - 1] != i)) fail();
        uint8_t *now = a->resize(a->arg, of[i], bytes[i], want);
        if (now == NULL && want > 0) continue;
        if (want > bytes[i]) memset(now + bytes[i], i, want - bytes[i]);
        of[i] = now;
        bytes[i] = want;
    }
    for (size_t i = 0; i < 256; i++)
        alloc_free(a, of[i], bytes[i]);
}

static void churn_long(void *pool)
{
    churn(pool_alloc(pool), 50000);
}

static void threads_share_no_block(void **state)
{
    struct pool *p;
    struct thread threads[THREADS];
    assert_int_equal(pool_new(&os_heap, &p), 0);
    for (size_t i = 0; i < THREADS; i++)
        assert_int_equal(thread_start(&threads[i], "churn", churn_long, p, NULL), 0);
    for (size_t i = 0; i < THREADS; i++) {
        pool_trim(p);
        thread_join(&threads[i]);
    }
    pool_free(p);
}

static void churn_briefly(struct test_heap *h, void *arg)
{
    struct pool *p;
    if (pool_new(&h->alloc, &p) < 0) return;
    churn(pool_alloc(p), 300);
    pool_free(p);
}

static void any_allocation_may_fail(void **state)
{
    assert_true(test_heap_every_failure(churn_briefly, NULL) > 100);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_pool_hides_no_error_from_asan),
#if !POISON_ON
        cmocka_unit_test(what_another_thread_gives_back_is_used_again),
        cmocka_unit_test(large_blocks_are_used_again_for_a_few_ticks),
        cmocka_unit_test(idle_blocks_are_bounded),
#endif
        cmocka_unit_test(threads_share_no_block),
        cmocka_unit_test(any_allocation_may_fail),
    };
    return cmocka_run_group_tests_name("pool", tests, NULL, NULL);
}
