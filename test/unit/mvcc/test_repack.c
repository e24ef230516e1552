/* A compaction that removes most of the index moves the rest, except under an open view. */
#include "mvcc_kit.h"

#include "mvcc/mvcc_int.h"
#include "test_heap.h"

enum { KEYS = 20000, KEPT_EVERY = 5, KEY_BYTES = 8 };

static const char *key_of(unsigned n, char out[KEY_BYTES])
{
    (void)snprintf(out, KEY_BYTES, "%05u", n % 100000);
    return out;
}

/* Leaves a compaction to be worked on. One key has a history that outlasts it. */
static void thin_out(struct kit *k, struct test_heap *heap)
{
    char key[KEY_BYTES], end[KEY_BYTES];
    test_heap_init(heap);
    kit_prepare(k);
    k->opts.alloc = &heap->alloc;
    kit_open(k);
    mvcc_entry_begin(k->m);
    for (unsigned n = 0; n < KEYS; n++)
        (void)kit_write(k, key_of(n, key), "v");
    kit_seal(k);
    mvcc_entry_begin(k->m);
    for (unsigned n = 0; n < KEYS; n += KEPT_EVERY)
        (void)kit_erase(k, bytes_str(key_of(n + 1, key)), bytes_str(key_of(n + KEPT_EVERY, end)));
    kit_seal(k);
    assert_int_equal(kit_compact(k, kit_put(k, "00000", "second").mod), 0);
    (void)kit_put(k, "00000", "third");
    kit_commit(k);
}

static uintptr_t place_of(const struct kit *k, const char *key)
{
    return (uintptr_t)mvcc__tree_get(&k->m->tree, bytes_str(key));
}

static void check_and_end(struct kit *k, const struct test_heap *heap)
{
    char key[KEY_BYTES];
    struct mvcc_path p;
    struct mvcc_row row;
    mvcc__tree_seek(&k->m->tree, BYTES_EMPTY, &p);
    assert_true(mvcc__item_at(p.leaf->items[0], mvcc_compacted(k->m), &row));
    assert_int_equal(row.version, 2);
    for (unsigned n = 0; n < KEYS; n += KEPT_EVERY, p.slot++) {
        const struct mvcc_item *it = mvcc__tree_item(&p.leaf, &p.slot);
        assert_non_null(it);
        assert_int_equal((uintptr_t)it, place_of(k, key_of(n, key)));
    }
    assert_null(mvcc__tree_item(&p.leaf, &p.slot));
    kit_deinit(k);
    test_heap_check_empty(heap);
}

static void what_is_left_moves_once_no_view_is_open(void **state)
{
    struct test_heap heap;
    struct kit k;
    struct mvcc_view view;
    thin_out(&k, &heap);
    const uintptr_t before = place_of(&k, "10000");
    assert_int_equal(mvcc_view_open(k.m, 0, &view), 0);
    assert_true(kit_work(&k));
    assert_int_equal(place_of(&k, "10000"), before);
    mvcc_view_close(&view);

    for (size_t n = 1; n < 60; n++) { /* abandoned early, and without memory for one block */
        heap.fail_at = heap.allocation_count + n;
        mvcc__repack_begin(k.m);
        (void)mvcc__repack_step(k.m, 100);
        mvcc__repack_end(k.m);
    }
    heap.fail_at = 0;
    mvcc__repack_begin(k.m);
    while (mvcc__repack_step(k.m, 100)) {}
    mvcc__repack_end(k.m);
    assert_int_not_equal(place_of(&k, "10000"), before);
    mvcc__repack_begin(k.m);
    assert_false(mvcc__repack_step(k.m, 1));
    check_and_end(&k, &heap);
}

static void a_compaction_repacks(void **state)
{
    struct test_heap heap;
    struct kit k;
    thin_out(&k, &heap);
    const uintptr_t before = place_of(&k, "10000");
    assert_true(kit_work(&k));
    assert_int_not_equal(place_of(&k, "10000"), before);
    check_and_end(&k, &heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_compaction_repacks),
                                       cmocka_unit_test(what_is_left_moves_once_no_view_is_open)};
    return cmocka_run_group_tests_name("mvcc repack", tests, NULL, NULL);
}
