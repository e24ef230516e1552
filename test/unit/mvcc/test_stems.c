/* The tree with keys that share beginnings of every length, also beyond what a branch remembers. */
#include "mvcc/mvcc_int.h"
#include "mvcc_kit.h"

enum { KEYS = 12000, KEY_BYTES_MAX = 2 * STEM_BYTES_MAX };

static uint64_t mix(uint64_t x)
{
    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    return (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb) >> 20;
}

/* A key begins with a run of one of six lengths. Some end in zeros, as a short key's head does. */
static struct bytes key_of(unsigned i, uint8_t out[KEY_BYTES_MAX])
{
    static const size_t STEMS[] = {0, 7, 30, STEM_BYTES_MAX - 3, STEM_BYTES_MAX, 150};
    static const uint8_t DIGITS[] = {0, 'a', 0xff};
    size_t len = STEMS[i % 6];
    memset(out, 'm', len);
    for (unsigned n = i / 6 + 1; n > 0; n = (n - 1) / 3)
        out[len++] = DIGITS[(n - 1) % 3];
    return bytes_of(out, len);
}

/* NOLINTNEXTLINE(misc-no-recursion): as deep as the tree */
static size_t longest_stem(const void *node, uint32_t below)
{
    const struct mvcc_branch *b = node;
    size_t longest = below == 0 ? 0 : b->stem.len;
    for (uint32_t i = 0; below > 0 && i < b->count; i++) {
        const size_t its = longest_stem(b->child[i], below - 1);
        if (its > longest) longest = its;
    }
    return longest;
}

/* A seek ends at the key, or between its neighbours. */
static void check(const struct mvcc_tree *t, const bool *has)
{
    uint8_t room[KEY_BYTES_MAX];
    for (unsigned i = 0; i < KEYS; i++) {
        const struct bytes key = key_of(i, room);
        struct mvcc_path p;
        mvcc__tree_seek(t, key, &p);
        if (p.slot > 0) assert_true(bytes_cmp(mvcc__item_key(p.leaf->items[p.slot - 1]), key) < 0);
        const struct mvcc_item *it = mvcc__path_item(t, &p);
        if (it != NULL) assert_true(bytes_cmp(mvcc__item_key(it), key) >= 0);
        assert_int_equal(it != NULL && bytes_eq(mvcc__item_key(it), key), has[i]);
    }
}

static void set(struct mvcc_tree *t, bool *has, unsigned i, bool wanted)
{
    uint8_t room[KEY_BYTES_MAX];
    struct mvcc_path p;
    struct mvcc_spare spare;
    if (has[i] == wanted) return;
    has[i] = wanted;
    mvcc__tree_seek(t, key_of(i, room), &p);
    if (wanted) {
        assert_int_equal(mvcc__tree_reserve(t, &p, &spare), 0);
        mvcc__tree_insert(t, &p, &spare, mvcc__item_new(t->alloc, key_of(i, room)));
        return;
    }
    struct mvcc_item *it = p.leaf->items[p.slot];
    mvcc__tree_remove(t, &p);
    mvcc__item_free(t->alloc, it);
}

static void families_come_and_go(void **state)
{
    static bool has[KEYS];
    struct kit k;
    kit_init(&k);
    struct mvcc_tree t = {.alloc = k.m->alloc};
    for (unsigned i = 5; i < KEYS; i += 6)
        set(&t, has, i, true);
    assert_int_equal(longest_stem(t.root, t.depth), STEM_BYTES_MAX);
    check(&t, has);
    for (uint64_t round = 1; round <= 40; round++) {
        const unsigned families = (unsigned)mix(round) % 64;
        for (uint64_t n = 0; n < 2 * (uint64_t)KEYS; n++) {
            const unsigned i = (unsigned)(mix(round << 32 | n) % KEYS);
            set(&t, has, i, (families >> i % 6 & 1) != 0);
        }
        check(&t, has);
    }
    mvcc__tree_free(&t);
    kit_deinit(&k);
}

static void a_loaded_tree_has_stems(void **state)
{
    struct kit k;
    char key[64];
    kit_init(&k);
    for (int i = 0; i < 200; i++) {
        (void)snprintf(key, sizeof key, "/registry/leases/%03d", i);
        kit_put(&k, key, "v");
    }
    kit_commit(&k);
    kit_crash(&k);
    assert_int_equal(longest_stem(k.m->tree.root, k.m->tree.depth), strlen("/registry/leases/"));
    kit_deinit(&k);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(families_come_and_go),
                                       cmocka_unit_test(a_loaded_tree_has_stems)};
    return cmocka_run_group_tests_name("mvcc stems", tests, NULL, NULL);
}
