/* A key that is put once and deleted has no array of revisions, and answers as if it had. */
#include "mvcc_kit.h"

#include "base/prng.h"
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
        struct mvcc_item *it = put_and_deleted(&h, deleted);
        assert_int_equal(h.allocation_count, deleted - 5 > UINT32_MAX ? 2 : 1);
        check_and_free(&h, it, deleted);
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

/* --- against a plain list --- */

enum { CHANGES = 6 };

/* The revisions of one key. A deletion has version 0. */
struct plain {
    struct mvcc_row rows[CHANGES];
    size_t first, end;
};

static void expect_at(const struct mvcc_item *it, const struct plain *p, int64_t rev)
{
    struct mvcc_row row;
    struct mvcc_ent e;
    size_t n = p->first;
    while (n < p->end && p->rows[n].mod <= rev)
        n++;
    const struct mvcc_row *last = n > p->first ? &p->rows[n - 1] : NULL;
    const bool lives = last != NULL && last->version > 0;
    assert_int_equal(mvcc__item_count_to(it, rev), n - p->first);
    assert_int_equal(mvcc__item_tomb_at(it, rev), last != NULL && !lives && last->mod == rev);
    assert_int_equal(mvcc__item_at(it, rev, &row), lives);
    if (lives)
        assert_true(row.mod == last->mod && row.sub == last->sub && row.create == last->create &&
                    row.version == last->version);
    for (uint32_t sub = 0; sub < 3; sub++) {
        for (n = p->first; n < p->end && mvcc__rev_less(p->rows[n].mod, p->rows[n].sub, rev, sub);)
            n++;
        assert_int_equal(mvcc__item_from(it, (struct mvcc_rev){rev, sub}, &e), n < p->end);
        if (n < p->end)
            assert_true(e.main == p->rows[n].mod && e.sub == p->rows[n].sub &&
                        e.tomb == (p->rows[n].version == 0));
    }
}

/* The bits of `choices` ask for a deletion, and for the transaction of the change before. */
static void change_by_choice(struct test_heap *h, struct mvcc_item *it, struct plain *p,
                             uint64_t choices)
{
    const struct mvcc_row last = p->end > 0 ? p->rows[p->end - 1] : (struct mvcc_row){.mod = -1};
    const bool tomb = (choices & 1) != 0 && last.version > 0;
    const bool same = (choices & 2) != 0 && p->end > 0;
    struct mvcc_row *row = &p->rows[p->end++];
    *row = (struct mvcc_row){.mod = last.mod + (same ? 0 : 2), .sub = same ? last.sub + 1 : 0};
    row->version = tomb ? 0 : last.version + 1;
    row->create = last.version > 0 ? last.create : row->mod;
    change(h, it, row->mod, row->sub, tomb);
}

/* Returns false if nothing is left. */
static bool prune(struct test_heap *h, struct mvcc_item *it, struct plain *p, int64_t rev)
{
    struct mvcc_item_change ch;
    const size_t first = p->first;
    while (p->first + 1 < p->end && p->rows[p->first + 1].mod <= rev)
        p->first++;
    p->first += p->rows[p->first].version == 0 && p->rows[p->first].mod < rev;
    const size_t allocations = h->allocation_count;
    const int rc = mvcc__item_prune_plan(&h->alloc, it, rev, &ch);
    assert_int_equal(rc, p->first == p->end ? 2 : p->first > first);
    assert_int_equal(h->allocation_count - allocations, rc == 1 && p->end - p->first > 1);
    if (rc == 1) mvcc__item_prune_store(it, &ch);
    mvcc__item_settle(&h->alloc, &ch);
    if (rc == 1) assert_int_equal(mvcc__item_prune_plan(&h->alloc, it, rev, &ch), 0);
    return rc < 2;
}

static void an_item_answers_as_a_list_of_its_revisions_does(void **state)
{
    struct prng dice;
    prng_init(&dice, 1);
    for (int round = 0; round < 600; round++) {
        struct test_heap h;
        struct plain p = {.first = 0};
        test_heap_init(&h);
        struct mvcc_item *it = mvcc__item_new(&h.alloc, S("a"));
        while (p.end < CHANGES) {
            if (p.end == 0 || prng_below(&dice, 4) > 0) {
                change_by_choice(&h, it, &p, prng_below(&dice, 4));
            } else if (!prune(&h, it, &p, (int64_t)prng_below(&dice, 2 * p.end + 1))) {
                break;
            }
            for (int64_t rev = 0; rev <= it->mod + 1; rev++)
                expect_at(it, &p, rev);
        }
        mvcc__item_free(&h.alloc, it);
        test_heap_check_empty(&h);
    }
}

static void copy_with_history(struct test_heap *h, void *arg)
{
    struct mvcc_item *copy = mvcc__item_copy(&h->alloc, arg);
    assert_int_equal(copy == NULL, h->failure_count > 0);
    mvcc__item_free(&h->alloc, copy);
}

static void a_history_grows_by_half_when_it_is_full_and_is_copied_whole(void **state)
{
    struct test_heap h;
    test_heap_init(&h);
    struct mvcc_item *it = mvcc__item_new(&h.alloc, S("a"));
    for (int64_t n = 1; n <= 12; n++) {
        change(&h, it, n, 0, false);
        assert_int_equal(h.allocation_count, 1 + (n > 1) + (n > 4) + (n > 7) + (n > 11));
    }
    assert_int_equal(test_heap_every_failure(copy_with_history, it), 3);
    mvcc__item_free(&h.alloc, it);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(its_deletion_takes_no_memory),
        cmocka_unit_test(billions_of_revisions_may_lie_between),
        cmocka_unit_test(a_second_life_keeps_the_first),
        cmocka_unit_test(the_newest_lease_survives_each_change_of_form),
        cmocka_unit_test(an_item_answers_as_a_list_of_its_revisions_does),
        cmocka_unit_test(a_history_grows_by_half_when_it_is_full_and_is_copied_whole),
    };
    return cmocka_run_group_tests_name("mvcc item", tests, NULL, NULL);
}
