/* What a hash sums up in each step, and how it uses the checksums that the backend has. */
#include "mvcc_kit.h"

#include "base/crc32c.h"
#include "test_heap.h"

enum sums { UNKNOWN, RIGHT, WRONG };

static struct {
    struct backend inner;
    struct backend_brief brief;
    enum sums sums;
} store;

static int describe(int rc, const struct bytes *v)
{
    if (rc < 0 || v == NULL) return rc;
    store.brief = backend_brief_of(*v);
    if (store.sums != UNKNOWN) store.brief.whole_crc = crc32c(*v) + (store.sums == WRONG);
    return rc;
}

static int seek(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v)
{
    return describe(store.inner.seek(c, key, k, v), v);
}

static int next(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    return describe(store.inner.next(c, k, v), v);
}

static void be_brief(struct backend_cursor *c, enum backend_need need,
                     const struct backend_brief **current)
{
    *current = &store.brief;
}

static uint32_t hash_with(size_t value_bytes, enum sums sums)
{
    static char value[10000];
    struct kit k;
    struct mvcc_hash_answer answer = {0};
    memset(value, 'v', value_bytes);
    value[value_bytes] = '\0';
    kit_init(&k);
    (void)kit_put(&k, "a", value);
    (void)kit_put(&k, "b", value);
    kit_commit(&k);
    struct backend *b = &k.backend.face;
    store.inner = *b;
    store.sums = sums;
    b->seek = seek;
    b->next = next;
    b->cursor_brief = be_brief;
    assert_int_equal(kit_hash(&k, 0, &answer), 0);
    kit_deinit(&k);
    return answer.hash;
}

static void the_hash_does_not_depend_on_who_has_summed_a_row(void **state)
{
    for (size_t bytes = 9; bytes < 10000; bytes *= 3)
        assert_int_equal(hash_with(bytes, RIGHT), hash_with(bytes, UNKNOWN));
}

static void a_row_of_some_length_is_not_summed_again(void **state)
{
    assert_int_not_equal(hash_with(1000, WRONG), hash_with(1000, RIGHT));
}

static size_t hash_steps(struct kit *k, size_t rows_max)
{
    struct mvcc_hash h;
    size_t steps = 1;
    assert_int_equal(mvcc_hash_open(k->m, 0, &h), 0);
    while (mvcc_hash_step(&h, rows_max, NULL) == 1)
        steps++;
    mvcc_hash_close(&h);
    return steps;
}

/* HashKV reads batches of 64 rows. */
static void a_step_counts_each_row_and_each_kib(void **state)
{
    static char value[1025];
    struct test_heap heap;
    struct kit k;
    test_heap_init(&heap);
    kit_prepare(&k);
    k.alloc = heap.alloc;
    kit_open(&k);
    for (int i = 0; i < 130; i++) {
        if (i == 64) memset(value, 'v', sizeof value - 1);
        (void)kit_put(&k, (char[]){(char)(1 + i), '\0'}, value);
    }
    kit_commit(&k);
    assert_true(hash_steps(&k, 64) == 3 && hash_steps(&k, 65) == 2);
    assert_true(hash_steps(&k, 192) == 2 && hash_steps(&k, 193) == 1);

    struct mvcc_hash_all all = {.backend = &k.backend.face};
    size_t steps = 1;
    assert_int_equal(all.backend->read_begin(&k.backend, &all.read, NULL), 0);
    while (mvcc_hash_all_step(&all, 2) == 1)
        steps++;
    all.backend->read_end(all.read);
    assert_int_equal(steps, 64 / 2 + 66 + 1 + 1); /* and the index and term, and the end */

    mvcc_entry_begin(k.m);
    (void)kit_erase(&k, ALL_KEYS, S("\x0c"));
    kit_seal(&k);
    assert_int_equal(kit_compact(&k, 0), 0);
    assert_int_equal(hash_steps(&k, 1), 11 + 3); /* first past the deleted keys */
    assert_int_equal(kit_compact(&k, kit_put(&k, "z", "").mod), 0);
    kit_commit(&k);
    assert_true(kit_work(&k) && kit_work(&k));
    kit_deinit(&k);
    test_heap_check_empty(&heap);
}

static void the_hash_of_all_tables_supplies_the_first_auth_revision(void **state)
{
    static const char ALL[] = "alarmauth" MVCC_AUTH_REVISION_KEY MVCC_AUTH_REVISION_FIRST
                              "authRolesauthUsersclusterkeyleasemembersmembers_removedmeta";
    struct fake_backend b;
    struct mvcc_hash_all all = {.backend = &b.face};
    fake_backend_init(&b);
    assert_int_equal(b.face.read_begin(&b, &all.read, NULL), 0);
    assert_int_equal(mvcc_hash_all_step(&all, 1), 0);
    assert_int_equal(all.crc, crc32c(bytes_of(ALL, sizeof ALL - 1)));
    b.face.read_end(all.read);
    fake_backend_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_hash_does_not_depend_on_who_has_summed_a_row),
        cmocka_unit_test(a_row_of_some_length_is_not_summed_again),
        cmocka_unit_test(a_step_counts_each_row_and_each_kib),
        cmocka_unit_test(the_hash_of_all_tables_supplies_the_first_auth_revision),
    };
    return cmocka_run_group_tests_name("mvcc_hash_sums", tests, NULL, NULL);
}
