/* No two members draw the same request ID or lease ID, however similar their own IDs are. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "node/node.h"
#include "test_heap.h"

enum { COUNT = 6, LEASE_PREFIX_MASK = 0x7fff };

/* The first three share a prefix, the third only in lease IDs. Each would next try the fourth's. */
static const struct member MEMBERS[COUNT] = {{.id = 0x100071234}, {.id = 0x200071234},
                                             {.id = 0x300079234}, {.id = 0x400000007},
                                             {.id = 0x50000abcd}, {.id = 0x2}};

/* Returns the prefix of the member's IDs, once it knows all members. */
static uint64_t prefix_of(uint64_t self)
{
    struct test_heap heap;
    struct membership *members = NULL;
    struct node_ids ids;
    test_heap_init(&heap);
    const struct membership_content content = {.members = MEMBERS, .member_count = COUNT};
    assert_int_equal(membership_new(&heap.alloc, &content, &members), 0);
    node_ids_init(&ids, self, 1);
    node_ids_avoid(&ids, self, members);
    membership_unref(members);
    test_heap_check_empty(&heap);
    const uint64_t id = node_ids_next(&ids);
    assert_true(node_ids_gave(&ids, id));
    assert_true(node_ids_is_for_disk(&ids, node_ids_for_disk(id)));
    return id >> IDS_LOW_BITS;
}

static void a_prefix_differs_from_that_of_each_other_member(void **state)
{
    for (size_t i = 0; i < COUNT; i++) {
        const uint64_t own = prefix_of(MEMBERS[i].id) & LEASE_PREFIX_MASK;
        for (size_t k = 0; k < COUNT; k++) {
            if (k == i) continue;
            assert_int_not_equal(own, prefix_of(MEMBERS[k].id) & LEASE_PREFIX_MASK);
            assert_int_not_equal(own, MEMBERS[k].id & LEASE_PREFIX_MASK); /* if it runs upstream */
        }
    }
}

static void an_ordinary_member_has_upstreams_prefix(void **state)
{
    assert_int_equal(prefix_of(MEMBERS[3].id), 0x0007);
    assert_int_equal(prefix_of(MEMBERS[4].id), 0xabcd);
}

/* Members of different releases must compute the same assignment. */
static void members_that_share_a_prefix_take_the_next_free_ones_in_order(void **state)
{
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(prefix_of(MEMBERS[i].id), 8 + i);
}

static void an_id_has_upstreams_layout_and_is_known_once_it_is_given(void **state)
{
    struct node_ids ids;
    memset(&ids, 0xff, sizeof ids);
    node_ids_init(&ids, 0x12345678, 0x7abcdef0123);
    const uint64_t id = node_ids_next(&ids);
    assert_int_equal(id, 0x5678abcdef012301);
    assert_true(node_ids_gave(&ids, id));
    assert_false(node_ids_gave(&ids, id - 1) || node_ids_gave(&ids, id + 1));
    assert_false(node_ids_gave(&ids, id ^ UINT64_C(1) << IDS_LOW_BITS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_prefix_differs_from_that_of_each_other_member),
        cmocka_unit_test(an_ordinary_member_has_upstreams_prefix),
        cmocka_unit_test(members_that_share_a_prefix_take_the_next_free_ones_in_order),
        cmocka_unit_test(an_id_has_upstreams_layout_and_is_known_once_it_is_given),
    };
    return cmocka_run_group_tests_name("node/ids", tests, NULL, NULL);
}
