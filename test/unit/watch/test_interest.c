/* The summary of watched keys never misses one, and tells Kubernetes' resources apart. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "watch/interest.h"

enum { LETTERS = 4, LEN_MAX = 3, WORDS = 1 + 4 + 16 + 64 };

/* Returns the n-th string of the bytes 0, '.', '/' and '0', of which the last three adjoin. */
static struct bytes word(size_t n, uint8_t out[LEN_MAX])
{
    size_t len = 0;
    for (; n > 0; n = (n - 1) / LETTERS)
        out[len++] = (uint8_t) "\0./0"[(n - 1) % LETTERS];
    return bytes_of(out, len);
}

static bool covers(struct bytes key, struct bytes end, struct bytes other)
{
    if (end.len == 0) return bytes_eq(key, other);
    bool endless = end.len == 1 && end.data[0] == 0;
    return bytes_cmp(key, other) <= 0 && (endless || bytes_cmp(other, end) < 0);
}

static void every_key_of_every_range_is_claimed(void **state)
{
    static struct watch_interest in;
    uint8_t room[3][LEN_MAX];
    for (size_t range = WORDS; range < (size_t)WORDS * WORDS; range++) {
        const struct bytes key = word(range / WORDS, room[0]);
        const struct bytes end = word(range % WORDS, room[1]);
        watch_interest_add(&in, key, end);
        for (size_t i = 1; i < WORDS; i++) {
            const struct bytes other = word(i, room[2]);
            assert_true(watch_interest_has(&in, other) || !covers(key, end, other));
        }
        watch_interest_remove(&in, key, end);
        assert_false(watch_interest_has(&in, key));
    }
}

static void another_directory_is_not_claimed(void **state)
{
    static struct watch_interest in;
    watch_interest_add(&in, bytes_str("/registry/pods/"), bytes_str("/registry/pods0"));
    watch_interest_add(&in, bytes_str("/a/b/c/d/e/f"), BYTES_EMPTY);
    assert_true(watch_interest_has(&in, bytes_str("/registry/pods/default/web")));
    assert_true(watch_interest_has(&in, bytes_str("/a/b/c/d/e/f")));
    assert_false(watch_interest_has(&in, bytes_str("/registry/leases/kube-node-lease/a")));
    assert_false(watch_interest_has(&in, bytes_str("compact_rev_key")));
}

static void a_directory_counts_up_to_a_length(void **state)
{
    static struct watch_interest in;
    uint8_t key[129] = {0};
    for (size_t len = sizeof key - 1; len <= sizeof key; len++) {
        key[len - 1] = '/';
        watch_interest_add(&in, bytes_of(key, len), BYTES_EMPTY);
        assert_int_equal(watch_interest_has(&in, bytes_str("other")), len == sizeof key);
        key[len - 1] = 0;
    }
}

static void no_directory_shares_the_count_of_all_keys(void **state)
{
    static struct watch_interest in;
    for (unsigned i = 0; i < 8 * WATCH_INTEREST_SLOTS; i++) {
        const uint8_t key[] = {(uint8_t)(i % 128 + 128), (uint8_t)(i / 128 + 128), '/'};
        watch_interest_add(&in, bytes_of(key, sizeof key), BYTES_EMPTY);
    }
    assert_false(watch_interest_has(&in, bytes_str("other")));
    uint32_t sum = 0;
    for (size_t i = 1; i < WATCH_INTEREST_SLOTS; i++)
        sum += in.counts[i];
    assert_int_equal(sum, 8 * WATCH_INTEREST_SLOTS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_key_of_every_range_is_claimed),
        cmocka_unit_test(another_directory_is_not_claimed),
        cmocka_unit_test(a_directory_counts_up_to_a_length),
        cmocka_unit_test(no_directory_shares_the_count_of_all_keys),
    };
    return cmocka_run_group_tests_name("watch/interest", tests, NULL, NULL);
}
