/* Paging by windows through a model of upstream, which counts the whole range of each request. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/prng.h"
#include "client/window.h"
#include "test_heap.h"

enum { KEYS = 400 * 1000, ROWS = 2000, KEY_BYTES_MAX = 63 };

struct key {
    uint8_t len;
    char data[KEY_BYTES_MAX];
};

static struct bytes span(const struct key *k)
{
    return bytes_of(k->data, k->len);
}

static int by_bytes(const void *a, const void *b)
{
    return bytes_cmp(span(a), span(b));
}

static size_t count_below(const struct key *keys, struct bytes key)
{
    size_t low = 0;
    for (size_t high = KEYS; low < high;) {
        const size_t mid = (low + high) / 2;
        if (bytes_cmp(span(&keys[mid]), key) < 0) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    return low;
}

/* Takes `keys`. Without windows, the server would count each key 100 times. */
static void expect_linear(struct key *keys, struct bytes end)
{
    struct test_heap heap;
    struct client_window w;
    struct buf from;
    size_t read = 0, counted = 0, requests = 0;
    qsort(keys, KEYS, sizeof *keys, by_bytes);
    test_heap_init(&heap);
    client_window_init(&w, &heap.alloc, end);
    buf_init(&from, &heap.alloc, KEY_BYTES_MAX + 1);
    assert_int_equal(buf_put_u8(&from, 0), 0);
    for (bool more = true; more; requests++) {
        struct bytes until;
        assert_int_equal(client_window_place(&w, buf_bytes(&from), &until), 0);
        assert_int_equal(count_below(keys, buf_bytes(&from)), read);
        const bool is_open = bytes_eq(until, bytes_of("", 1));
        const size_t count = (is_open ? KEYS : count_below(keys, until)) - read;
        counted += count;
        read += count < ROWS ? count : ROWS;
        more = count > ROWS || client_window_has_next(&w);
        if (count > ROWS) {
            const struct bytes last = span(&keys[read - 1]);
            client_window_note_page(&w, span(&keys[read - ROWS]), last, (int64_t)count);
            buf_reset(&from);
            assert_int_equal(buf_put_bytes(&from, last) + buf_put_u8(&from, 0), 0);
        } else if (more) {
            assert_int_equal(client_window_advance(&w, &from), 0);
        }
    }
    assert_int_equal(read, end.len == 1 ? KEYS : count_below(keys, end));
    assert_in_range(counted / KEYS, 0, 15);
    assert_in_range(requests, 1, 3 * KEYS / ROWS);
    buf_deinit(&from);
    client_window_deinit(&w);
    test_heap_check_empty(&heap);
    free(keys);
}

static struct key *keys_of(int (*name)(char *out, unsigned n, uint64_t random))
{
    struct prng g;
    struct key *keys = calloc(KEYS, sizeof *keys);
    assert_non_null(keys);
    prng_init(&g, 1);
    for (unsigned n = 0; n < KEYS; n++)
        keys[n].len = (uint8_t)name(keys[n].data, n, prng_below(&g, UINT64_MAX));
    return keys;
}

static int decimal(char *out, unsigned n, uint64_t random)
{
    return snprintf(out, KEY_BYTES_MAX, "/a/long/prefix/of/all/keys/%u", n);
}

static int binary(char *out, unsigned n, uint64_t random)
{
    memset(out, 0xFF, n % 2);
    memcpy(out + n % 2, &random, sizeof random);
    return (int)(n % 2 + sizeof random);
}

static int object(char *out, unsigned n, uint64_t random)
{
    static const char *const KINDS[] = {"events", "leases", "pods", "pods", "secrets"};
    return snprintf(out, KEY_BYTES_MAX, "/registry/%s/team-%u/deployment-%llx", KINDS[n % 5],
                    n / 5 % (1 + n % 97), (unsigned long long)random);
}

static void numbered_keys_are_counted_a_few_times(void **state)
{
    expect_linear(keys_of(decimal), bytes_str("/a0"));
}

static void binary_keys_are_counted_a_few_times(void **state)
{
    expect_linear(keys_of(binary), bytes_of("", 1));
}

static void nested_keys_are_counted_a_few_times(void **state)
{
    expect_linear(keys_of(object), bytes_str("/registry0"));
}

static void no_window_exceeds_the_range(void **state)
{
    expect_linear(keys_of(decimal), bytes_str("/a/long/prefix/of/all/keys/31234"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(numbered_keys_are_counted_a_few_times),
        cmocka_unit_test(binary_keys_are_counted_a_few_times),
        cmocka_unit_test(nested_keys_are_counted_a_few_times),
        cmocka_unit_test(no_window_exceeds_the_range),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
