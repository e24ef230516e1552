/* The arithmetic of disk space. */
#include "node/node_space.h"
#include "node_member.h"

enum { SEGMENT = 64000000 };

static struct node_space_facts one_disk(int64_t free_mib, int64_t wal_room_mib)
{
    return (struct node_space_facts){.same_disk = true,
                                     .store_free = free_mib * NODE_MIB,
                                     .wal_free = free_mib * NODE_MIB,
                                     .ballast = NODE_BALLAST_BYTES,
                                     .wal_room = wal_room_mib * NODE_MIB};
}

static void room_leaves_the_reserves_alone(void **state)
{
    struct node_space_facts f = one_disk(11, 60);
    assert_int_equal(node_space_room(&f), 10 * NODE_MIB);
    f.backlog = 4 * NODE_MIB;
    f.ballast -= 6 * NODE_MIB;
    assert_int_equal(node_space_room(&f), 0);
}

static void one_disk_pays_twice_beyond_the_allocated_wal(void **state)
{
    struct node_space_facts f = one_disk(41, 2);
    assert_int_equal(node_space_room(&f), 20 * NODE_MIB);
    f.same_disk = false;
    assert_int_equal(node_space_room(&f), 40 * NODE_MIB);
}

static void a_disk_is_not_ample_while_its_twin_is_low(void **state)
{
    const struct node_space_facts prepared = one_disk(0, 61 + 61);
    const struct node_space_facts twin = one_disk(61, 61);
    const struct node_space_facts larger = one_disk(100, 61);
    assert_true(node_space_room(&prepared) <= 0);
    assert_false(node_space_ample(&twin));
    assert_true(node_space_ample(&larger));
}

static void only_a_long_segment_on_the_stores_small_disk_is_shortened(void **state)
{
    struct node_space_facts small = one_disk(3, 61);
    const struct node_space_facts shortened = one_disk(3, 4);
    const struct node_space_facts larger = one_disk(40, 61);
    assert_true(node_space_cramped(&small));
    assert_false(node_space_cramped(&shortened));
    assert_false(node_space_cramped(&larger));
    small.same_disk = false;
    assert_false(node_space_cramped(&small));
}

static void a_member_is_frugal_from_a_shortage_until_there_is_plenty(void **state)
{
    const struct node_space_facts low = one_disk(0, 60);
    const struct node_space_facts middling = one_disk(300, 60);
    const struct node_space_facts plenty = one_disk(2000, 60);
    assert_true(node_space_frugal(&low, SEGMENT, false));
    assert_false(node_space_frugal(&middling, SEGMENT, false));
    assert_true(node_space_frugal(&middling, SEGMENT, true));
    assert_false(node_space_frugal(&plenty, SEGMENT, true));
}

static void what_does_not_fit_raises_the_alarm_only_without_consent(void **state)
{
    struct node_growth g = {.bytes = 10, .room = 10};
    assert_int_equal(node_space_admit(&g), NODE_ADMIT);
    g.room = 9;
    assert_int_equal(node_space_admit(&g), NODE_ADMIT_RAISE);
    g.consent = true;
    assert_int_equal(node_space_admit(&g), NODE_ADMIT);
    g.alarm = true;
    assert_int_equal(node_space_admit(&g), NODE_ADMIT_ALARM);
}

static void the_wal_keeps_as_much_ahead_as_the_member_holds(void **state)
{
    struct node_space_facts f = one_disk(1000, 9);
    assert_false(node_space_wal_grows(&f, NODE_MIB, true));
    f.store = 9 * NODE_MIB;
    assert_true(node_space_wal_grows(&f, NODE_MIB, true));
    f = one_disk(1000, 61);
    assert_true(node_space_wal_grows(&f, SEGMENT, true));
}

static void a_write_waits_for_an_allocation_only_if_the_wal_would_soon_end(void **state)
{
    struct node_space_facts f = one_disk(1000, 0);
    f.wal_room = 17 * NODE_MIB / 2;
    assert_false(node_space_wal_grows(&f, SEGMENT, false));
    f.wal_room--;
    assert_true(node_space_wal_grows(&f, 0, false));
}

static void each_bound_of_a_full_disk_is_exact(void **state)
{
    struct node_space_facts f = one_disk(21, 60);
    assert_int_equal(node_space_entry_bytes(80), 80 + 10 + 64 + 80);
    assert_int_equal(node_space_entry_bytes(8000), 8000 + 1000 + 64 + 4096);
    assert_true(node_space_takes_snapshot(&f, 19 * NODE_MIB - 1));
    assert_false(node_space_takes_snapshot(&f, 19 * NODE_MIB));
    assert_true(node_space_affords_segment(&f, 13 * NODE_MIB));
    assert_false(node_space_affords_segment(&f, 13 * NODE_MIB + 1));
    f.same_disk = false;
    assert_true(node_space_affords_segment(&f, 21 * NODE_MIB));
    f.wal_room = 15 * NODE_MIB / 2;
    assert_false(node_space_frugal(&f, SEGMENT, false));
    f.wal_room--;
    assert_true(node_space_frugal(&f, SEGMENT, false));
    assert_false(node_space_frugal(&f, 21 * NODE_MIB, false));
    f = one_disk(1, 60);
    assert_true(node_space_frugal(&f, SEGMENT, false));
    f.store_free++;
    assert_false(node_space_frugal(&f, SEGMENT, false));
    f = one_disk(513, 600);
    assert_false(node_space_frugal(&f, SEGMENT, true));
    f = one_disk(81, 0);
    assert_true(node_space_ample(&f));
    assert_true(
        node_disk_alarm_may_end(&(struct health_status){.disk_alarm = true}, NODE_BALLAST_BYTES));
}

static void free_pages_count_by_half_and_keys_need_their_tombstones(void **state)
{
    struct node_space_facts f = one_disk(1, 60);
    f.store_in_use = 10 * NODE_MIB;
    assert_int_equal(node_space_store_room(&f), 0);
    f.store = 14 * NODE_MIB;
    f.key_count = 1000;
    assert_int_equal(node_space_store_room(&f), 2 * NODE_MIB - 96000);
    f.store = 1000 * NODE_MIB;
    assert_int_equal(node_space_store_room(&f), NODE_BALLAST_BYTES / 2);
}

static void the_ballast_is_refilled_from_what_the_backlog_leaves(void **state)
{
    struct node_space_facts f = {.store_free = 5 * NODE_MIB, .ballast = NODE_MIB};
    for (f.backlog = 0; f.backlog <= 6 * NODE_MIB; f.backlog += 3 * NODE_MIB) {
        const int64_t rest = 6 * NODE_MIB - NODE_LEFT_FREE_BYTES - f.backlog;
        assert_int_equal(node_space_ballast_refill(&f), rest > 0 ? rest : f.ballast);
    }
    f.store_free = 99 * NODE_MIB;
    assert_int_equal(node_space_ballast_refill(&f), NODE_BALLAST_BYTES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(room_leaves_the_reserves_alone),
        cmocka_unit_test(one_disk_pays_twice_beyond_the_allocated_wal),
        cmocka_unit_test(a_disk_is_not_ample_while_its_twin_is_low),
        cmocka_unit_test(only_a_long_segment_on_the_stores_small_disk_is_shortened),
        cmocka_unit_test(a_member_is_frugal_from_a_shortage_until_there_is_plenty),
        cmocka_unit_test(the_wal_keeps_as_much_ahead_as_the_member_holds),
        cmocka_unit_test(a_write_waits_for_an_allocation_only_if_the_wal_would_soon_end),
        cmocka_unit_test(what_does_not_fit_raises_the_alarm_only_without_consent),
        cmocka_unit_test(each_bound_of_a_full_disk_is_exact),
        cmocka_unit_test(free_pages_count_by_half_and_keys_need_their_tombstones),
        cmocka_unit_test(the_ballast_is_refilled_from_what_the_backlog_leaves),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
