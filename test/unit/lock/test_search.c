/* The search for a contender, against a model of a server's ranges. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/err.h"
#include "lock/search.h"
#include "test_heap.h"

enum { KEYS_MAX = 4 * LOCK_SEARCH_PAGE_KEYS, KEY_BYTES_MAX = 24, REVISION = 9000 };

struct world {
    struct test_heap heap;
    struct lock_claim claim;
    struct lock_search search;
    Mvccpb__KeyValue kvs[KEYS_MAX]; /* in the order of keys */
    char keys[KEYS_MAX][KEY_BYTES_MAX];
    size_t count, requests;
};

static void add(struct world *w, const char *start, int number, const char *end, int64_t created)
{
    char *key = w->keys[w->count];
    const int len = snprintf(key, KEY_BYTES_MAX, "%s%04d%s", start, number, end);
    w->kvs[w->count++] =
        (Mvccpb__KeyValue){.key = {(size_t)len, (uint8_t *)key}, .create_revision = created};
}

static bool matches(const Etcdserverpb__RangeRequest *q, const Mvccpb__KeyValue *kv)
{
    const struct bytes key = bytes_of(kv->key.data, kv->key.len);
    const int from = bytes_cmp(key, bytes_of(q->key.data, q->key.len));
    if (q->max_create_revision != 0 && kv->create_revision > q->max_create_revision) return false;
    if (q->range_end.len == 0) return from == 0;
    return from >= 0 && bytes_cmp(key, bytes_of(q->range_end.data, q->range_end.len)) < 0;
}

/* Serves the next request. Of a sorted one, only the first key is right. */
static int serve(struct world *w)
{
    const Etcdserverpb__RangeRequest q = lock_search_request(&w->search);
    const int64_t sign = q.sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND ? -1 : 1;
    Mvccpb__KeyValue *found[KEYS_MAX];
    Etcdserverpb__ResponseHeader header = {.revision = REVISION + (int64_t)w->requests};
    Etcdserverpb__RangeResponse r = {.header = &header, .kvs = found};
    assert_int_equal(q.revision, w->requests++ == 0 ? 0 : REVISION);
    for (Mvccpb__KeyValue *kv = w->kvs; kv < w->kvs + w->count; kv++) {
        if (!matches(&q, kv)) continue;
        found[r.n_kvs++] = kv;
        if (q.sort_order != 0 && sign * (kv->create_revision - found[0]->create_revision) < 0)
            found[0] = kv;
    }
    r.more = q.limit > 0 && r.n_kvs > (size_t)q.limit;
    if (r.more) r.n_kvs = (size_t)q.limit;
    return lock_search_read(&w->search, &r);
}

/* Searches the predecessor of a key that was created at `before`, or with 0 the owner. */
static int search(struct world *w, int64_t before)
{
    int rc = 1;
    w->claim.revision = before;
    w->requests = 0;
    (before == 0 ? lock_search_owner : lock_search_predecessor)(&w->search, &w->claim, 0);
    while (rc == 1)
        rc = serve(w);
    return rc;
}

static void expect(struct world *w, int64_t before, const char *key, size_t requests)
{
    assert_int_equal(search(w, before), 0);
    assert_true(bytes_eq(buf_bytes(&w->search.key), bytes_str(key)));
    assert_int_equal(w->requests, requests);
}

static int setup(void **state)
{
    struct world *w = *state = test_calloc(1, sizeof *w);
    test_heap_init(&w->heap);
    w->claim = (struct lock_claim){.prefix = bytes_str("n/"), .prefix_end = bytes_str("n0")};
    lock_search_init(&w->search, &w->heap.alloc);
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;
    lock_search_deinit(&w->search);
    test_heap_check_empty(&w->heap);
    test_free(w);
    return 0;
}

static void test_one_request_suffices_without_another_name_in_the_way(void **state)
{
    struct world *w = *state;
    expect(w, 0, "", 1);
    add(w, "n/", 1, "", 5);
    add(w, "n/", 2, "/x", 6);
    add(w, "n/", 3, "", 7);
    expect(w, 0, "n/0001", 1);
    expect(w, 8, "n/0003", 1);
    expect(w, 5, "", 1);
}

static void test_contenders_are_found_on_every_page(void **state)
{
    struct world *w = *state;
    for (int i = 0; i < KEYS_MAX; i++) /* the other names all have one create revision */
        add(w, "n/", i, i % 255 == 0 ? "" : "/x", i % 255 == 0 ? 2000 - i : 2);
    expect(w, 0, "n/1020", 6);
    expect(w, 980, "", 5);
    w->kvs[1].create_revision = 1999;
    expect(w, 2000, "n/0255", 5);
}

static void test_the_rest_of_a_large_name_is_skipped(void **state)
{
    struct world *w = *state;
    for (int i = 0; i < KEYS_MAX - 1; i++)
        add(w, "n/a/", i, "", 2);
    add(w, "n/a", 0, "", 3);
    expect(w, 0, "n/a0000", 4);
}

static void test_each_allocation_may_fail(void **state)
{
    struct world *w = *state;
    add(w, "n/", 1, "/x", 2);
    add(w, "n/", 2, "", 3);
    for (size_t nth = 1; nth <= 2; nth++) {
        lock_search_deinit(&w->search);
        lock_search_init(&w->search, &w->heap.alloc);
        w->heap.fail_at = w->heap.allocation_count + nth;
        assert_int_equal(search(w, 0), E_NOMEM);
    }
    expect(w, 0, "n/0002", 3);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        CASE(test_one_request_suffices_without_another_name_in_the_way),
        CASE(test_contenders_are_found_on_every_page),
        CASE(test_the_rest_of_a_large_name_is_skipped),
        CASE(test_each_allocation_may_fail),
    };
    return cmocka_run_group_tests_name("lock search", tests, NULL, NULL);
}
