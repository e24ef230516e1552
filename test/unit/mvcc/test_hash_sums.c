/* A hash uses the checksums that the backend has computed to verify its rows. */
#include "mvcc_kit.h"

#include "base/crc32c.h"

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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_hash_does_not_depend_on_who_has_summed_a_row),
        cmocka_unit_test(a_row_of_some_length_is_not_summed_again),
    };
    return cmocka_run_group_tests_name("mvcc_hash_sums", tests, NULL, NULL);
}
