/* A compaction that leaves holes in the index closes them, also under an open view. */
#include "mvcc_kit.h"

#include "mvcc/mvcc_int.h"
#include "test_heap.h"

enum { KEYS = 30000, KEPT_EVERY = 5, KEY_BYTES = 8, LARGE_BYTES = 16 << 20 };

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

static void expect_dense(const struct kit *k)
{
    assert_in_range(mvcc_index_bytes(k->m), 1, k->m->slabs.used_bytes + (size_t)4 * SLAB_BYTES);
}

static void a_compaction_repacks_under_a_range(void **state)
{
    struct test_heap heap;
    struct kit k;
    struct mvcc_view view;
    struct mvcc_range range;
    char name[KEY_BYTES];
    thin_out(&k, &heap);
    assert_int_equal(mvcc_view_open(k.m, 0, &view), 0);
    mvcc_range_init(&range, &view,
                    &(struct mvcc_range_opts){.key = bytes_str("0"), .end = bytes_str("a")});
    while (mvcc_range_step(&range, MVCC_SLICE_KEYS, NULL) == 1) {}
    assert_true(kit_work(&k));
    expect_dense(&k);

    assert_int_equal(range.row_count, KEYS / KEPT_EVERY);
    assert_int_equal(mvcc_view_lock_keys(&view), 0);
    for (unsigned n = 0; n < range.row_count; n++) {
        const struct mvcc_row *row = mvcc_range_row(&range, n);
        struct bytes key = BYTES_EMPTY;
        assert_int_equal(mvcc_view_key(&view, row, &key), 0);
        assert_ptr_not_equal(key.data, row->key);
        assert_true(bytes_eq(key, bytes_str(key_of(n * KEPT_EVERY, name))));
    }
    mvcc_view_unlock_keys(&view);
    mvcc_range_deinit(&range);
    mvcc_view_close(&view);
    check_and_end(&k, &heap);
}

static void a_pass_that_lacks_memory_is_completed_by_the_next(void **state)
{
    struct test_heap heap;
    struct kit k;
    thin_out(&k, &heap);
    /* A large block makes the holes too small a share for the compaction's own pass. */
    void *large = alloc_new(k.m->tree.alloc, LARGE_BYTES);
    assert_true(kit_work(&k));
    assert_int_equal(k.m->moves, 0);
    alloc_free(k.m->tree.alloc, large, LARGE_BYTES);
    const size_t used = k.m->slabs.used_bytes;
    const size_t used_at_most = 8 * (mvcc_index_bytes(k.m) - used - (1 << 20));
    for (size_t bytes = used_at_most - used; bytes <= used_at_most - used + 8; bytes += 8) {
        large = alloc_new(k.m->tree.alloc, bytes);
        mvcc__repack_begin(k.m);
        assert_int_equal(k.m->repack.moving, used + bytes == used_at_most);
        mvcc__repack_end(k.m);
        assert_true(list_empty(&k.m->slabs.leaving));
        alloc_free(k.m->tree.alloc, large, bytes);
    }

    heap.fail_at = heap.allocation_count + 1;
    mvcc__repack_begin(k.m);
    assert_false(mvcc__repack_step(k.m, SIZE_MAX));
    assert_int_equal(heap.failure_count, 1);
    mvcc__repack_begin(k.m);
    assert_true(mvcc__repack_step(k.m, 100));
    mvcc__repack_end(k.m);
    mvcc__repack_begin(k.m);
    size_t steps = 0;
    while (mvcc__repack_step(k.m, 1000))
        steps++;
    assert_in_range(steps, 1, KEYS / KEPT_EVERY / 1000);
    assert_true(!k.m->repack.moving && k.m->repack.key == NULL);
    expect_dense(&k);
    check_and_end(&k, &heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_compaction_repacks_under_a_range),
        cmocka_unit_test(a_pass_that_lacks_memory_is_completed_by_the_next)};
    return cmocka_run_group_tests_name("mvcc repack", tests, NULL, NULL);
}
