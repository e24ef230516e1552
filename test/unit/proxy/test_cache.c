/* The limits of the cache, and reads that a write or a compaction has overtaken. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proxy/cache.h"
#include "test_heap.h"

static const uint8_t AT_REVISION_5[] = {HEADER_FIELD << 3 | PB_WIRE_LEN, 2, HEADER_REVISION << 3,
                                        5};
#define RESPONSE bytes_of(AT_REVISION_5, sizeof AT_REVISION_5)

struct fixture {
    struct test_heap heap;
    struct cache cache;
};

static int set_up(void **state)
{
    static struct fixture f;
    test_heap_init(&f.heap);
    proxy__cache_init(&f.cache, &f.heap.alloc, 1);
    *state = &f.cache;
    return 0;
}

static int tear_down(void **state)
{
    proxy__cache_deinit(*state);
    test_heap_check_empty(&LIST_OBJECT(*state, struct fixture, cache)->heap);
    return 0;
}

/* Returns whether the request for the key `key` is cached after `response`, if any, was stored. */
static bool has(struct cache *c, uint32_t key, struct bytes response)
{
    const struct range_request q = {.range.key = bytes_of(&key, sizeof key)};
    if (response.len > 0) (void)proxy__cache_put(c, &q, response);
    return proxy__cache_get(c, &q) != NULL;
}

static void test_the_least_recently_used_entry_is_evicted(void **state)
{
    for (uint32_t key = 0; key < CACHE_ENTRIES_MAX; key++)
        assert_true(has(*state, key, RESPONSE));
    assert_true(has(*state, 0, BYTES_EMPTY));
    assert_true(has(*state, CACHE_ENTRIES_MAX, RESPONSE));
    assert_true(has(*state, 0, BYTES_EMPTY));
    assert_false(has(*state, 1, BYTES_EMPTY));
}

static void test_bytes_are_limited(void **state)
{
    static uint8_t large[CACHE_ENTRY_BYTES_MAX];
    struct cache *c = *state;
    for (uint32_t key = 0; key < 40; key++)
        assert_true(has(c, key, bytes_of(large, sizeof large / 2)));
    assert_true(c->bytes <= CACHE_BYTES_MAX);
    assert_false(has(c, 0, BYTES_EMPTY));
    assert_false(has(c, 39, bytes_of(large, sizeof large)));
}

static void test_a_response_from_before_a_write_is_not_stored(void **state)
{
    struct cache *c = *state;
    c->written_revision = 5;
    assert_true(has(c, 0, RESPONSE));
    c->written_revision = 6;
    assert_false(has(c, 0, RESPONSE));
}

static void test_a_compacted_revision_is_not_stored(void **state)
{
    const struct range_request q = {.range.key = bytes_str("k"), .numbers[RANGE_REVISION] = 3};
    proxy__cache_compact(*state, 3);
    assert_non_null(proxy__cache_put(*state, &q, RESPONSE));
    proxy__cache_compact(*state, 4);
    assert_null(proxy__cache_get(*state, &q));
    assert_null(proxy__cache_put(*state, &q, RESPONSE));
}

static void test_key_and_end_are_told_apart(void **state)
{
    const struct range_request one = {.range = {bytes_str("ab"), BYTES_EMPTY}};
    const struct range_request many = {.range = {bytes_str("a"), bytes_str("b")}};
    assert_non_null(proxy__cache_put(*state, &one, RESPONSE));
    assert_null(proxy__cache_get(*state, &many));
}

static void fill(struct test_heap *heap, void *arg)
{
    static struct cache c;
    size_t stored = 0;
    proxy__cache_init(&c, &heap->alloc, 1);
    for (uint32_t key = 0; key < 20; key++)
        stored += has(&c, key, RESPONSE);
    assert_int_equal(stored, 20 - heap->failure_count);
    proxy__cache_deinit(&c);
}

static void test_an_entry_without_memory_is_a_miss(void **state)
{
    assert_true(test_heap_every_failure(fill, NULL) > 20);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_the_least_recently_used_entry_is_evicted),
        CASE(test_bytes_are_limited),
        CASE(test_a_response_from_before_a_write_is_not_stored),
        CASE(test_a_compacted_revision_is_not_stored),
        CASE(test_key_and_end_are_told_apart),
        cmocka_unit_test(test_an_entry_without_memory_is_a_miss),
    };
    return cmocka_run_group_tests_name("proxy: cache", tests, NULL, NULL);
}
