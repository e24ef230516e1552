/* How large a copy of the store may be, and when a larger one is refused. */
#include "backend/backend_int.h"
#include "backend/defrag.h"
#include "backend/quota.h"
#include "base/err.h"
#include "rows.h"

static int check(struct backend_quota q, uint64_t now, uint64_t copy)
{
    return backend_quota_check(&q, now, copy, NULL);
}

static void a_copy_may_grow_until_it_would_stop_writes(void **state)
{
    const struct backend_quota plain = {.bytes = 1600};
    const struct backend_quota reserved = {.bytes = 1600, .reserve_bytes = 160};
    assert_int_equal(check((struct backend_quota){0}, 1, UINT64_MAX), 0);
    assert_int_equal(check(plain, 100, 1599), 0);
    assert_int_equal(check(plain, 1599, 1600), E_TOOBIG);
    assert_int_equal(check(reserved, 100, 1439), 0);
    assert_int_equal(check(reserved, 1439, 1440), E_TOOBIG);
    assert_int_equal(check(reserved, 1440, 1441), 0);
    assert_int_equal(check(reserved, 1519, 1520), E_TOOBIG);
    assert_int_equal(check(reserved, 1599, 1600), E_TOOBIG);
}

static void a_full_store_may_shrink_but_hardly_grow(void **state)
{
    const struct backend_quota q = {.bytes = 1600};
    assert_int_equal(check(q, 3000, 2000), 0);
    assert_int_equal(check(q, 1600, 1601), 0);
    assert_int_equal(check(q, 1600, 1700), E_TOOBIG);
}

/* The copy gets all rows first, and then their deletion. */
static void free_pages_count_neither_in_the_store_nor_in_its_copy(void **state)
{
    enum { ROWS = 50, ROW_BYTES = 12000 };
    struct store s;
    struct backend_defrag *d = NULL;
    struct backend_tx *tx = NULL;
    bool must_end = false;
    uint8_t key[17];
    store_init_as(&s, FORMAT_2);
    s.lmdb->quota = (struct backend_quota){.bytes = ROWS * ROW_BYTES / 2};
    for (uint64_t rev = 1; rev <= ROWS; rev++)
        put_one(&s, TABLE_KEY, revision(key, rev, 0), key_value(rev, ROW_BYTES, NOISE));
    assert_int_equal(backend_defrag_begin(s.lmdb, NULL, &d, &s.em), 0);
    assert_int_equal(s.face.begin(s.face.arg, &tx, &s.em), 0);
    for (uint64_t rev = 1; rev < ROWS; rev++)
        assert_int_equal(s.face.del(tx, TABLE_KEY, revision(key, rev, 0), &s.em), 0);
    assert_int_equal(s.face.commit(tx, &s.em), 0);
    int rc = 1;
    while (rc == 1)
        rc = backend_defrag_step(d, SIZE_MAX, &s.em);
    assert_int_equal(backend_defrag_swap(d, &must_end, &s.em), 0);
    store_deinit(&s);
}

/* Far below the quota, format 3 would store these dense rows with LZ4, which takes more. */
static void a_conversion_keeps_the_rows_that_are_smaller_already(void **state)
{
    struct store s;
    struct backend_defrag *d = NULL;
    struct backend_size before;
    uint8_t key[17];
    store_init_as(&s, FORMAT_2);
    s.lmdb->dense_bytes = 1;
    for (uint64_t rev = 1; rev <= 50; rev++)
        put_one(&s, TABLE_KEY, revision(key, rev, 0), key_value(rev, 12000, TEXT));
    s.lmdb->dense_bytes = UINT64_MAX;
    assert_int_equal(s.face.size(s.face.arg, &before), 0);
    assert_int_equal(backend_defrag_bytes(s.lmdb), before.in_use_bytes);
    const struct backend_defrag_opts o = {.converts = true};
    assert_int_equal(backend_defrag_begin(s.lmdb, &o, &d, &s.em), 0);
    int rc = 1;
    while (rc == 1)
        rc = backend_defrag_step(d, SIZE_MAX, &s.em);
    assert_int_equal(rc, 0);
    assert_in_range(backend_defrag_copy_bytes(d), 1, before.in_use_bytes);
    backend_defrag_drop(d);
    store_deinit(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_copy_may_grow_until_it_would_stop_writes),
        cmocka_unit_test(a_full_store_may_shrink_but_hardly_grow),
        cmocka_unit_test(free_pages_count_neither_in_the_store_nor_in_its_copy),
        cmocka_unit_test(a_conversion_keeps_the_rows_that_are_smaller_already)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
