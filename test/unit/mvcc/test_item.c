/* A key that is put once and deleted has no array of revisions, and answers as if it had. */
#include "mvcc_kit.h"

#include "mvcc/mvcc_index_int.h"
#include "test_heap.h"

static void change(struct test_heap *h, struct mvcc_item *it, int64_t main, uint32_t sub, bool tomb)
{
    struct mvcc_item_change ch;
    assert_int_equal(mvcc__item_prepare(&h->alloc, it, main, tomb, &ch), 0);
    mvcc__item_store(it, &ch, main, sub, tomb);
    mvcc__item_settle(&h->alloc, &ch);
}

/* Put at (5, 3), as the fourth version of what was made at 2 and compacted since. */
static struct mvcc_item *put_and_deleted(struct test_heap *h, int64_t deleted)
{
    test_heap_init(h);
    struct mvcc_item *it = mvcc__item_new(&h->alloc, S("a"));
    change(h, it, 5, 3, false);
    it->create = 2;
    it->version = 4;
    change(h, it, deleted, 1, true);
    return it;
}

static void check_and_free(struct test_heap *h, struct mvcc_item *it, int64_t deleted)
{
    struct mvcc_row row;
    assert_false(mvcc__item_at(it, 4, &row));
    assert_false(mvcc__item_at(it, deleted, &row));
    assert_true(mvcc__item_tomb_at(it, deleted));
    assert_false(mvcc__item_tomb_at(it, 5));
    assert_true(mvcc__item_is_newest(it, 5, 5, 3));
    assert_true(mvcc__item_at(it, deleted - 1, &row));
    assert_int_equal(row.mod, 5);
    assert_int_equal(row.create, 2);
    assert_int_equal(row.version, 4);
    mvcc__item_free(&h->alloc, it);
    test_heap_check_empty(h);
}

static void its_deletion_takes_no_memory(void **state)
{
    struct test_heap h;
    struct mvcc_item *it = put_and_deleted(&h, 9);
    assert_int_equal(h.allocation_count, 1);
    check_and_free(&h, it, 9);
}

static void billions_of_revisions_may_lie_between(void **state)
{
    for (int64_t deleted = INT64_C(4) + UINT32_MAX; deleted < INT64_C(8) + UINT32_MAX; deleted++) {
        struct test_heap h;
        check_and_free(&h, put_and_deleted(&h, deleted), deleted);
    }
}

static void a_second_life_keeps_the_first(void **state)
{
    struct test_heap h;
    struct mvcc_item *it = put_and_deleted(&h, 9);
    change(&h, it, 12, 0, false);
    assert_int_equal(it->create, 12);
    assert_int_equal(it->version, 1);
    check_and_free(&h, it, 9);
}

static void the_newest_lease_survives_each_change_of_form(void **state)
{
    struct test_heap h;
    struct mvcc_item_change ch;
    test_heap_init(&h);
    struct mvcc_item *it = mvcc__item_new(&h.alloc, S("a"));
    for (int64_t main = 2; main < 10; main++) {
        change(&h, it, main, 0, false);
        assert_int_equal(mvcc__item_lease(it), 0);
        mvcc__item_set_lease(it, -main);
        assert_int_equal(mvcc__item_lease(it), -main);
    }
    for (int64_t rev = 5; rev < 10; rev += 4) {
        assert_int_equal(mvcc__item_prune_plan(&h.alloc, it, rev, &ch), 1);
        mvcc__item_prune_store(it, &ch);
        mvcc__item_settle(&h.alloc, &ch);
        struct mvcc_item *copy = mvcc__item_copy(&h.alloc, it);
        assert_int_equal(mvcc__item_lease(copy), -9);
        mvcc__item_free(&h.alloc, copy);
    }
    assert_int_equal(mvcc__item_prune_plan(&h.alloc, it, 10, &ch), 0);
    change(&h, it, 11, 0, true);
    assert_true(it->brief);
    assert_int_equal(mvcc__item_lease(it), 0);
    mvcc__item_free(&h.alloc, it);
    test_heap_check_empty(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(its_deletion_takes_no_memory),
        cmocka_unit_test(billions_of_revisions_may_lie_between),
        cmocka_unit_test(a_second_life_keeps_the_first),
        cmocka_unit_test(the_newest_lease_survives_each_change_of_form),
    };
    return cmocka_run_group_tests_name("mvcc item", tests, NULL, NULL);
}
