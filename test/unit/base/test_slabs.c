/* Slabs keep blocks apart, and shrink to what their blocks need without growing first. */
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include "base/slabs.h"
#include "planted.h"
#include "test_heap.h"

#include <cmocka.h>

#if POISON_ON
#define assert_poisoned(at) assert_true(__asan_address_is_poisoned(at))
#else
#define assert_poisoned(at) ((void)0)
#endif

enum { BLOCKS = 6000, SIZES = 3 };

static struct {
    struct test_heap heap;
    struct slabs slabs;
    uint8_t *blocks[BLOCKS];
} w;

static size_t bytes_of_block(size_t i)
{
    static const size_t BYTES[SIZES] = {54, 55, 1022};
    return BYTES[i % SIZES];
}

static void make(size_t i)
{
    w.blocks[i] = alloc_new(&w.slabs.alloc, bytes_of_block(i));
    assert_non_null(w.blocks[i]);
    assert_int_equal((uintptr_t)w.blocks[i] % SLAB_STEP_BYTES, 0);
    assert_poisoned(w.blocks[i] + bytes_of_block(i));
    memset(w.blocks[i], (uint8_t)i, bytes_of_block(i));
}

static void drop(size_t i)
{
    for (size_t at = 0; w.blocks[i] != NULL && at < bytes_of_block(i); at++)
        assert_true(w.blocks[i][at] == (uint8_t)i);
    alloc_free(&w.slabs.alloc, w.blocks[i], bytes_of_block(i));
    if (w.blocks[i] != NULL) assert_poisoned(w.blocks[i]);
    w.blocks[i] = NULL;
}

/* Leaves every `kept`-th block. */
static void begin(size_t kept)
{
    test_heap_init(&w.heap);
    slabs_init(&w.slabs, &w.heap.alloc);
    for (size_t i = 0; i < BLOCKS; i++)
        make(i);
    for (size_t i = 0; i < BLOCKS; i++) {
        if (i % kept != 0) drop(i);
    }
}

static void end(void)
{
    for (size_t i = 0; i < BLOCKS; i++)
        drop(i);
    assert_int_equal(w.slabs.bytes + w.slabs.used_bytes, 0);
    test_heap_check_empty(&w.heap);
}

static void shrinking_closes_the_holes_without_a_new_slab(void **state)
{
    for (size_t kept = 2; kept <= 20; kept += 9) {
        begin(kept);
        w.heap.fail_at = w.heap.allocation_count + 1;
        slabs_shrink_begin(&w.slabs);
        for (size_t i = 0; i < BLOCKS; i += kept) {
            uint8_t *old = w.blocks[i];
            if (!slabs_is_leaving(old, bytes_of_block(i))) continue;
            make(i);
            alloc_free(&w.slabs.alloc, old, bytes_of_block(i));
        }
        assert_true(list_empty(&w.slabs.leaving));
        assert_int_equal(w.heap.live_bytes, w.slabs.bytes);
        assert_in_range(w.slabs.bytes, 1,
                        w.slabs.used_bytes / 30 * 31 + (size_t)SIZES * SLAB_BYTES);
        end();
    }
}

static void slabs_that_were_not_emptied_are_used_again(void **state)
{
    begin(2);
    w.heap.fail_at = w.heap.allocation_count + 1;
    slabs_shrink_begin(&w.slabs);
    slabs_shrink_end(&w.slabs);
    for (size_t i = 1; i < BLOCKS; i += 2) {
        make(i);
        assert_false(slabs_is_leaving(w.blocks[i], bytes_of_block(i)));
    }
    end();
}

static void slabs_hide_no_error_from_asan(void **state)
{
    begin(1);
    const uint8_t *freed = w.blocks[0];
    assert_read_is_reported(freed + bytes_of_block(0));
    drop(0);
    assert_read_is_reported(freed);
    end();
}

static void grow(struct test_heap *h, void *arg)
{
    struct slabs s;
    slabs_init(&s, &h->alloc);
    char *block = NULL;
    size_t bytes = 0;
    for (size_t next = 1; next < 3000; next = next * 2 + 1) {
        char *grown = s.alloc.resize(s.alloc.arg, block, bytes, next);
        if (grown == NULL) break;
        if (block == NULL) grown[0] = 'a';
        assert_int_equal(grown[0], 'a');
        assert_int_equal(s.bytes, h->live_bytes);
        block = grown;
        bytes = next;
    }
    alloc_free(&s.alloc, block, bytes);
}

static void a_block_grows_into_the_heap_or_stays_as_it_is(void **state)
{
    assert_true(test_heap_every_failure(grow, NULL) > 5);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(shrinking_closes_the_holes_without_a_new_slab),
        cmocka_unit_test(slabs_hide_no_error_from_asan),
        cmocka_unit_test(slabs_that_were_not_emptied_are_used_again),
        cmocka_unit_test(a_block_grows_into_the_heap_or_stays_as_it_is)};
    return cmocka_run_group_tests_name("base/slabs", tests, NULL, NULL);
}
