/* Two results that depend on upstream's algorithms, and must be equal in a mixed cluster. The
 * checksums are those of the same inputs under Go 1.26's sort.Sort and etcd 3.7.5's pkg/adt. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "auth/auth_int.h"
#include "base/crc32c.h"
#include "test_heap.h"

enum { PERMS_MAX = 200 };

/* A generator that is one line in any language. */
static unsigned draw(uint32_t *seed, unsigned below)
{
    *seed = *seed * 1664525 + 1013904223;
    return (*seed >> 16) % below;
}

/* The shapes are those that the sort treats specially: ties, nearly sorted, descending, peaked. */
static unsigned key_of(uint32_t *seed, unsigned shape, unsigned i, unsigned n)
{
    switch (shape) {
    case 0: return draw(seed, 3);
    case 1: return draw(seed, n / 2 + 1);
    case 2: return i == n - 1 ? draw(seed, n / 3 + 1) : i / 3;
    case 3: return draw(seed, 24) == 0 ? draw(seed, n / 3 + 1) : i / 3;
    case 4: return draw(seed, 64) == 0 ? draw(seed, n) : n - i;
    case 5: return i < n / 2 ? i : n - i;
    case 6: return draw(seed, 8) == 0 ? draw(seed, n) : n / 2;
    default: return i % (n / 4 + 1);
    }
}

/* Sorts permissions with these keys, and adds their former positions to the checksum. */
static uint32_t add_order(uint32_t crc, struct bytes keys)
{
    struct auth_perm perms[PERMS_MAX];
    for (size_t i = 0; i < keys.len; i++)
        perms[i] = (struct auth_perm){.key = bytes_of(keys.data + i, 1)};
    auth__sort_perms(perms, keys.len);
    for (size_t i = 0; i < keys.len; i++)
        crc = crc32c_update(crc, &(uint8_t){(uint8_t)(perms[i].key.data - keys.data)}, 1);
    return crc;
}

static void test_equal_keys_end_in_the_order_of_go(void **state)
{
    static const uint32_t BY_SHAPE[] = {0x4d4801ec, 0x56239357, 0xfd6d0b23, 0x3cb355a2,
                                        0x4a53d695, 0x28fbb3af, 0xc5d40e0d, 0x4c9a83bd};
    for (unsigned shape = 0; shape < sizeof BY_SHAPE / sizeof *BY_SHAPE; shape++) {
        uint32_t seed = 1;
        uint32_t crc = 0;
        for (unsigned n = 0; n <= PERMS_MAX; n++) {
            uint8_t keys[PERMS_MAX];
            for (unsigned i = 0; i < n; i++)
                keys[i] = (uint8_t)key_of(&seed, shape, i, n);
            crc = add_order(crc, bytes_of(keys, n));
        }
        assert_int_equal(crc, BY_SHAPE[shape]);
    }
}

static void test_so_they_do_when_bad_pivots_lead_to_heapsort(void **state)
{
    const char *keys = "CDEFGHIJKLMYANZWY[XZWYOQBRYUXZPTSXZWY[VZWY[XZWY[";
    assert_int_equal(add_order(0, bytes_str(keys)), 0x062cd767);
    keys = "CDEFKHMJKLBYANZWY[XZWYOQBRYUXWPTSXZWY[VZWY[XZWY[";
    assert_int_equal(add_order(0, bytes_str(keys)), 0x58ec9aaf);
    keys = "CDEFKHMJKLJYANXWY[XZWYOQBRYUXWPTSXZWY[VZWY[XZWY[";
    assert_int_equal(add_order(0, bytes_str(keys)), 0xa4cfb838);
}

static void change(struct auth **a, struct auth_change c)
{
    struct auth *before = *a;
    assert_int_equal(auth_change(before, &c, a), 0);
    auth_unref(before);
}

/* Gives a version in which "u" has one role for each of `count` permissions. */
static struct auth *with_permissions(struct test_heap *heap, uint32_t *seed, unsigned count)
{
    const struct bytes u = bytes_str("u");
    struct auth *a = NULL;
    assert_int_equal(auth_new(&heap->alloc, &a), 0);
    change(&a, (struct auth_change){AUTH_USER_ADD, .user = AUTH_ROOT});
    change(&a, (struct auth_change){AUTH_USER_GRANT_ROLE, AUTH_ROOT, .role = AUTH_ROOT});
    change(&a, (struct auth_change){AUTH_USER_ADD, .user = u});
    change(&a, (struct auth_change){.kind = AUTH_ENABLE});
    for (uint8_t name = 1; name <= (uint8_t)count; name++) {
        const struct bytes role = bytes_of(&name, 1);
        const uint8_t key = (uint8_t)('b' + draw(seed, 20));
        const uint8_t end = (uint8_t)(key + draw(seed, 3));
        const struct auth_perm perm = {AUTH_READ, bytes_of(&key, 1), bytes_of(&end, end > key)};
        change(&a, (struct auth_change){AUTH_ROLE_ADD, .role = role});
        change(&a, (struct auth_change){AUTH_ROLE_GRANT, .role = role, .perm = &perm});
        change(&a, (struct auth_change){AUTH_USER_GRANT_ROLE, u, .role = role});
    }
    return a;
}

static void test_inverted_ranges_get_the_verdicts_of_upstreams_tree(void **state)
{
    struct test_heap heap;
    uint32_t seed = 1;
    uint32_t crc = 0;
    test_heap_init(&heap);
    for (unsigned round = 0; round < 40; round++) {
        struct auth *a = with_permissions(&heap, &seed, round / 2 + 1);
        const struct auth_caller who = {bytes_str("u"), auth_revision(a)};
        for (uint8_t key = 'b'; key <= (uint8_t)'w'; key++) {
            for (uint8_t end = 'a'; end < key; end++) {
                int rc = auth_check_range(a, &who, AUTH_READ, bytes_of(&key, 1), bytes_of(&end, 1));
                assert_true(rc == 0 || rc == E_PERMISSION_DENIED);
                crc = crc32c_update(crc, &(uint8_t){rc == 0}, 1);
            }
        }
        auth_unref(a);
    }
    assert_int_equal(crc, 0xa3e6d91b);
    test_heap_check_empty(&heap);
}

static void test_equal_keys_end_as_in_go_when_a_later_span_descends(void **state)
{
    const char *keys = "NOPQR0TUVWXYZ[\\]^_`abcdefghijklmnopqrstuvw"
                       "GGFFEEDDCCBB0123456789:;<=>?s<=>?@ABCDEFGHIJKLMNO";
    assert_int_equal(add_order(0, bytes_str(keys)), 0x4bcc0acb);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_equal_keys_end_in_the_order_of_go),
        cmocka_unit_test(test_so_they_do_when_bad_pivots_lead_to_heapsort),
        cmocka_unit_test(test_inverted_ranges_get_the_verdicts_of_upstreams_tree),
        cmocka_unit_test(test_equal_keys_end_as_in_go_when_a_later_span_descends),
    };
    return cmocka_run_group_tests_name("auth: as upstream orders", tests, NULL, NULL);
}
