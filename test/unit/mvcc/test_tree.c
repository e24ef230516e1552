/* The index with thousands of keys that come and go: leaves and branches split, share, merge and vanish, and after each
 * round the keys, their order and the counts are those of a plain array. */
#include "mvcc/mvcc_int.h"
#include "mvcc_kit.h"
#include "test_heap.h"

enum { KEYS = 6000, ROUNDS = 60 };

struct world {
    struct kit k;
    bool now[KEYS];
    bool before[KEYS]; /* at revision `old` */
    int64_t old;
    uint64_t rand;
};

static uint64_t draw(struct world *w, uint64_t below)
{
    w->rand ^= w->rand << 13;
    w->rand ^= w->rand >> 7;
    w->rand ^= w->rand << 17;
    return (w->rand >> 11) % below;
}

static const char *key_of(int i, char out[16])
{
    snprintf(out, 16, "key%06d", i);
    return out;
}

/* Keys from `from` on, in order, and how many; once with rows and once without. */
static void check(struct world *w, int64_t rev, const bool *has, int from)
{
    struct mvcc_view v;
    struct mvcc_range r;
    char key[16];
    assert_int_equal(mvcc_view_open(w->k.m, rev, &v), 0);
    struct mvcc_range_opts o = {.key = bytes_str(key_of(from, key)), .end = ALL_KEYS};
    mvcc_range_init(&r, &v, &o);
    kit_range_run(&w->k, &r, 100);
    size_t n = 0;
    for (int i = from; i < KEYS; i++) {
        char name[16];
        struct mvcc_row one;
        if (!has[i]) continue;
        assert_true(n < r.row_count);
        assert_int_equal(mvcc_view_get(&v, bytes_str(key_of(i, name)), &one), 0);
        assert_int_equal(mvcc_range_row(&r, n)->mod, one.mod);
        assert_int_equal(mvcc_range_row(&r, n)->sub, one.sub);
        n++;
    }
    assert_int_equal(n, r.row_count);
    mvcc_range_deinit(&r);
    o.limit = 3;
    o.count_only = draw(w, 2) == 0;
    mvcc_range_init(&r, &v, &o);
    kit_range_run(&w->k, &r, 100);
    assert_int_equal(n, r.count);
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
}

/* Each node's sum is that of what is below it. Returns it. */
static struct mvcc_sum check_sums(const void *node, uint32_t below)
{
    const struct mvcc_sum *told = node;
    struct mvcc_sum seen = {0};
    const struct mvcc_leaf *leaf = below == 0 ? node : NULL;
    const struct mvcc_branch *branch = below == 0 ? NULL : node;
    for (uint32_t i = 0; leaf != NULL && i < leaf->count; i++) {
        seen.live += !leaf->items[i]->tomb;
        if (leaf->items[i]->mod > seen.mod_max) seen.mod_max = leaf->items[i]->mod;
    }
    for (uint32_t i = 0; branch != NULL && i < branch->count; i++) {
        struct mvcc_sum child = check_sums(branch->child[i], below - 1);
        seen.live += child.live;
        if (child.mod_max > seen.mod_max) seen.mod_max = child.mod_max;
    }
    assert_int_equal(told->live, seen.live);
    assert_true(told->mod_max >= seen.mod_max); /* the newest of them may be gone */
    return seen;
}

static void check_tree(const struct world *w)
{
    const struct mvcc_tree *t = &w->k.m->tree;
    if (t->root != NULL) check_sums(t->root, t->depth);
}

/* `share` of 100 draws puts; the others delete stretches. */
static void change(struct world *w, uint64_t share)
{
    char key[16], end[16];
    mvcc_entry_begin(w->k.m);
    for (int i = 0; i < 500; i++) {
        int at = (int)draw(w, KEYS);
        if (draw(w, 100) < share) {
            kit_write(&w->k, key_of(at, key), "v");
            w->now[at] = true;
            continue;
        }
        int to = at + (int)draw(w, 60);
        if (to > KEYS) to = KEYS;
        kit_erase(&w->k, bytes_str(key_of(at, key)), bytes_str(key_of(to, end)));
        for (; at < to; at++) {
            w->now[at] = false;
        }
    }
    kit_seal(&w->k);
}

static void compact(struct world *w)
{
    kit_put(&w->k, "key", "below all others"); /* so that deletions are below the mark */
    assert_int_equal(kit_compact(&w->k, mvcc_revision(w->k.m)), 0);
    kit_commit(&w->k);
    assert_true(kit_work(&w->k));
    w->old = mvcc_revision(w->k.m);
    memcpy(w->before, w->now, sizeof w->now);
    size_t live = 1;
    for (int i = 0; i < KEYS; i++) {
        live += w->now[i];
    }
    assert_int_equal(mvcc_key_count(w->k.m), live);
}

/* To the last leaf, and to an empty tree. */
static void erase_all(struct world *w)
{
    char key[16];
    mvcc_entry_begin(w->k.m);
    kit_erase(&w->k, bytes_str(key_of(0, key)), ALL_KEYS);
    kit_seal(&w->k);
    memset(w->now, 0, sizeof w->now);
    compact(w);
    check_tree(w);
    check(w, 0, w->now, 0);
    kit_del(&w->k, "key");
    mvcc_entry_begin(w->k.m);
    kit_seal(&w->k);
    kit_compact(&w->k, mvcc_revision(w->k.m));
    kit_commit(&w->k);
    assert_true(kit_work(&w->k));
    assert_int_equal(mvcc_key_count(w->k.m), 1); /* a deletion at the mark stays */
    kit_put(&w->k, "zzz", "");
    kit_del(&w->k, "zzz");
    kit_compact(&w->k, mvcc_revision(w->k.m) - 1);
    kit_commit(&w->k);
    assert_true(kit_work(&w->k));
    kit_put(&w->k, "zzz", "1");
    assert_int_equal(mvcc_key_count(w->k.m), 1);
}

static void keys_come_and_go(void **state)
{
    (void)state;
    struct world *w = calloc(1, sizeof *w);
    kit_init(&w->k);
    w->rand = 88172645463325252u;
    w->old = 1;
    for (int round = 0; round < ROUNDS; round++) {
        change(w, round % 20 < 12 ? 98 : 20); /* grows, then shrinks */
        if (round % 3 == 0) compact(w);
        int from = (int)draw(w, KEYS);
        check_tree(w);
        check(w, 0, w->now, from);
        check(w, w->old, w->before, from);
        if (round % 10 == 9) kit_commit(&w->k);
        if (round % 10 == 9) kit_crash(&w->k);
    }
    erase_all(w);
    kit_deinit(&w->k);
    free(w);
}

/* Looks at the index that a count of [from, to) takes; `limit` > 0 asks for rows, too. */
static size_t looks(struct world *w, int64_t rev, int from, int to, int64_t limit)
{
    struct mvcc_view v;
    struct mvcc_range r;
    char key[16], end[16];
    size_t n = 1;
    assert_int_equal(mvcc_view_open(w->k.m, rev, &v), 0);
    const struct mvcc_range_opts o = {.key = bytes_str(key_of(from, key)),
                                      .end = bytes_str(key_of(to, end)),
                                      .limit = limit,
                                      .count_only = limit == 0};
    mvcc_range_init(&r, &v, &o);
    while (mvcc_range_step(&r, 1, &w->k.em) == 1) {
        n++;
    }
    assert_int_equal(r.count, to - from);
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
    return n;
}

/* A hundred thousand keys, put in no order: ten times as many may cost no more than another level. */
static void a_count_costs_the_logarithm(void **state)
{
    (void)state;
    enum { MANY = 100000, PRIME = 7919, LOOKS_MAX = 400 };
    struct world *w = calloc(1, sizeof *w);
    char key[16];
    kit_init(&w->k);
    w->rand = 42;
    for (int i = 0; i < MANY; i++)
        kit_put(&w->k, key_of((int)((int64_t)i * PRIME % MANY), key), "v");
    check_tree(w);
    assert_true(looks(w, 0, 0, MANY, 0) < LOOKS_MAX);
    int64_t old = mvcc_revision(w->k.m);
    for (int i = 0; i < 200; i++) {
        int from = (int)draw(w, MANY), to = from + (int)draw(w, (uint64_t)(MANY - from));
        assert_true(looks(w, 0, from, to, 0) < LOOKS_MAX);
        assert_true(looks(w, 0, from, to, 10) < LOOKS_MAX + 10);
    }
    /* What has changed since is looked at; the rest is still stepped over. */
    kit_put(&w->k, key_of(MANY / 2, key), "w");
    kit_del(&w->k, key_of(MANY / 3, key));
    assert_true(looks(w, old, 0, MANY, 0) < LOOKS_MAX + 4 * LEAF_MAX);
    kit_deinit(&w->k);
    free(w);
}

/* --- the shape of a tree without a store --- */

static struct test_heap heap;
static struct mvcc_tree tree;

static struct mvcc_path path_to(int number)
{
    struct mvcc_path p;
    char key[16];
    mvcc__tree_seek(&tree, bytes_str(key_of(number, key)), &p);
    return p;
}

static struct mvcc_item *new_item(int number)
{
    char key[16];
    struct mvcc_item *it = mvcc__item_new(&heap.alloc, bytes_str(key_of(number, key)));
    it->mod = 1;
    it->tomb = number % 3 == 0;
    return it;
}

/* Checks that each leaf is linked, and known to the branches above it. Returns the counts of the
 * leaves, such as "32 33 ". In a larger tree, it returns those of their parents. */
static const char *shape(void)
{
    static char text[256];
    size_t len = 0;
    uint64_t count = 0;
    struct mvcc_path p;
    mvcc__tree_seek(&tree, BYTES_EMPTY, &p);
    check_sums(tree.root, tree.depth);
    for (const struct mvcc_leaf *leaf = p.leaf; leaf != NULL; leaf = leaf->next) {
        assert_ptr_equal(p.leaf, leaf);
        assert_ptr_equal(mvcc__tree_get(&tree, mvcc__item_key(leaf->items[0])), leaf->items[0]);
        for (uint32_t level = tree.depth; level-- > 0;) {
            assert_ptr_equal(p.branch[level]->low[p.at[level]], leaf->items[0]);
            if (p.at[level] > 0) break;
        }
        const bool few = tree.count <= 3 * (uint64_t)LEAF_MAX;
        if (few || p.at[tree.depth - 1] == 0)
            len += (size_t)snprintf(text + len, sizeof text - len, "%u ",
                                    few ? leaf->count : p.branch[tree.depth - 1]->count);
        count += p.slot = leaf->count;
        (void)mvcc__path_item(&tree, &p);
    }
    assert_null(p.leaf);
    assert_int_equal(tree.count, count);
    return text;
}

/* The keys count from 0. With `failing`, each allocation fails once. */
static void build(int count, bool failing)
{
    static struct mvcc_sort_ref refs[3 * NODE_FILL * NODE_FILL];
    test_heap_init(&heap);
    tree = (struct mvcc_tree){.alloc = &heap.alloc};
    for (int i = 0; i < count; i++)
        refs[i].item = new_item(i);
    for (size_t nth = 1;; nth++) {
        heap.fail_at = failing ? heap.allocation_count + nth : 0;
        if (mvcc__tree_build(&tree, refs, (size_t)count) == 0) break;
        assert_true(tree.root == NULL && tree.count == 0 && heap.live_blocks == (size_t)count);
    }
    heap.fail_at = 0;
}

static void expect_shape_and_free(const char *expected)
{
    assert_string_equal(shape(), expected);
    mvcc__tree_free(&tree);
    test_heap_check_empty(&heap);
}

/* Each allocation fails once. */
static void insert(int number)
{
    struct mvcc_path p = path_to(number);
    struct mvcc_spare spare;
    const size_t blocks = heap.live_blocks;
    for (size_t nth = 1;; nth++) {
        heap.fail_at = heap.allocation_count + nth;
        if (mvcc__tree_reserve(&tree, &p, &spare) == 0) break;
        assert_int_equal(heap.live_blocks, blocks);
    }
    heap.fail_at = 0;
    mvcc__spare_free(&tree, &spare);
    assert_int_equal(mvcc__tree_reserve(&tree, &p, &spare), 0);
    mvcc__tree_insert(&tree, &p, &spare, new_item(number));
}

static void take(int number)
{
    struct mvcc_path p = path_to(number);
    struct mvcc_item *it = p.leaf->items[p.slot];
    mvcc__tree_remove(&tree, &p);
    mvcc__item_free(&heap.alloc, it);
}

static void a_bulk_build_fills_its_nodes_evenly(void **state)
{
    static const struct {
        int keys;
        const char *shape;
    } CASES[] = {{1, "1 "},
                 {56, "56 "},
                 {57, "29 28 "},
                 {112, "56 56 "},
                 {113, "38 38 37 "},
                 {56 * 56, "56 "},
                 {112 * 56 + 1, "38 38 37 "}};
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        build(CASES[i].keys, true);
        expect_shape_and_free(CASES[i].shape);
    }
}

static void full_nodes_split_in_halves_except_the_leaf_at_the_end(void **state)
{
    static const struct {
        int keys, added; /* the keys are 2, 4, 6 and so on */
        const char *shape;
    } CASES[] = {{63, 1, "64 "},      {65, 1, "33 32 1 "},    {64, 65, "33 32 "},
                 {64, 67, "32 33 "},  {64, 129, "64 1 "},     {65, 129, "32 33 1 "},
                 {4096, 1, "33 32 "}, {4096, 4001, "33 32 "}, {4096, 4101, "32 33 "}};
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        build(0, false);
        for (int n = 1; n <= CASES[i].keys; n++)
            insert(2 * n);
        insert(CASES[i].added);
        expect_shape_and_free(CASES[i].shape);
    }
}

static void the_branches_learn_of_a_new_first_key(void **state)
{
    build(57, false);
    insert(-1);
    expect_shape_and_free("30 28 ");
}

/* Takes keys from one end until the root's other child is drawn in. */
static void a_node_that_is_too_small_is_merged_or_evened_out(void **state)
{
    static const struct {
        int children;
        bool from_left;
        const char *shape;
    } CASES[] = {
        {82, false, "56 "}, {83, false, "28 29 "}, {83, true, "56 "}, {84, true, "28 29 "}};
    for (size_t i = 0; i < 2 * sizeof CASES / sizeof *CASES; i++) {
        const bool from_left = CASES[i / 2].from_left;
        const int keys = CASES[i / 2].children * (i % 2 == 0 ? 1 : NODE_FILL);
        build(keys, false);
        const struct mvcc_branch *root = tree.root;
        const struct mvcc_item *border = root->low[1];
        for (int n = 0; tree.root == root && root->low[1] == border; n++)
            take(from_left ? n : keys - 1 - n);
        expect_shape_and_free(CASES[i / 2].shape);
    }
}

static void a_tree_without_keys_holds_no_memory(void **state)
{
    build(2, false);
    take(0);
    assert_string_equal(shape(), "1 ");
    take(1);
    assert_null(tree.root);
    test_heap_check_empty(&heap);
}

static void any_leaf_can_be_replaced_by_a_copy(void **state)
{
    for (int leaves = 1; leaves <= 60; leaves += 59) {
        build(leaves * NODE_FILL, false);
        for (int i = 0; i < leaves; i++) {
            struct mvcc_path p = path_to(i * NODE_FILL);
            struct mvcc_leaf *old = p.leaf;
            struct mvcc_leaf *copy = alloc_new(&heap.alloc, sizeof *copy);
            *copy = *old;
            copy->items[0] = mvcc__item_copy(&heap.alloc, old->items[0]);
            mvcc__tree_replace_leaf(&tree, &p, copy);
            mvcc__item_free(&heap.alloc, old->items[0]);
            alloc_free(&heap.alloc, old, sizeof *old);
        }
        expect_shape_and_free(leaves == 1 ? "56 " : "30 30 ");
    }
}

/* The end 0 is none. Revision 2 has changed the key `changed`. */
static void expect_largest_subtree(int first, int end, int64_t rev, int changed)
{
    static const int SIZES[] = {60 * NODE_FILL, 30 * NODE_FILL, NODE_FILL};
    char key[16];
    uint32_t expected = 0;
    uint32_t level = 3;
    for (; expected < 3; expected++) {
        const int after = first + SIZES[expected];
        const bool is_old = rev > 1 || changed < first || changed >= after;
        if (first % SIZES[expected] == 0 && (end == 0 || after <= end) && is_old) break;
    }
    struct mvcc_path p = path_to(first);
    const struct bytes until = end == 0 ? BYTES_EMPTY : bytes_str(key_of(end, key));
    assert_int_equal(mvcc__path_subtree(&tree, &p, until, rev, &level), expected < 3);
    assert_int_equal(level, expected);
    if (expected == 3) return;
    const int after = first + SIZES[level];
    assert_int_equal(mvcc__path_step_over(&tree, &p, level), after * 2 / 3 - first * 2 / 3);
    assert_ptr_equal(p.leaf, after == SIZES[0] ? NULL : path_to(after).leaf);
}

static void a_count_steps_over_the_largest_subtree_that_it_may(void **state)
{
    static const int LEAVES[] = {0, 1, 2, 28, 29, 30, 31, 32, 58, 59, 60};
    enum { CHANGED = 31 * NODE_FILL + 5, COUNT = sizeof LEAVES / sizeof *LEAVES };
    build(60 * NODE_FILL, false);
    const struct mvcc_path p = path_to(CHANGED);
    mvcc__tree_changed(&tree, &p, 2, 0, 0);
    for (int n = 0; n < (COUNT - 1) * COUNT * 8; n++) {
        const int end = LEAVES[n / 8 % COUNT] * NODE_FILL - n / 2 % 2;
        expect_largest_subtree(LEAVES[n / 8 / COUNT] * NODE_FILL + n / 4 % 2, end < 0 ? 1 : end,
                               1 + n % 2, CHANGED);
    }
    expect_shape_and_free("30 30 ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_come_and_go),
        cmocka_unit_test(a_count_costs_the_logarithm),
        cmocka_unit_test(a_bulk_build_fills_its_nodes_evenly),
        cmocka_unit_test(full_nodes_split_in_halves_except_the_leaf_at_the_end),
        cmocka_unit_test(a_node_that_is_too_small_is_merged_or_evened_out),
        cmocka_unit_test(any_leaf_can_be_replaced_by_a_copy),
        cmocka_unit_test(a_count_steps_over_the_largest_subtree_that_it_may),
        cmocka_unit_test(a_tree_without_keys_holds_no_memory),
        cmocka_unit_test(the_branches_learn_of_a_new_first_key),
    };
    return cmocka_run_group_tests_name("mvcc tree", tests, NULL, NULL);
}
