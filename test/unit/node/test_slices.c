/* Work that is sliced, and what happens between its slices. */
#include "slices.h"

static int begin(void **state)
{
    open_member();
    return 0;
}

static int end(void **state)
{
    close_member();
    return 0;
}

/* --- entries --- */

static void a_txn_finds_the_rows_of_a_run_that_is_retired_meanwhile(void **state)
{
    put_keys(0, 2, LEASE_NONE);
    begin_commit();
    member_commit(&w);
    put_keys(2, 4, LEASE_NONE);
    begin_commit();
    w.budget = 1;
    const size_t before = mvcc_active_bytes(w.mvcc);
    struct member_client *c = submit(RAFT_REQUEST(.txn = keeping_puts(0, 4)));
    while (mvcc_active_bytes(w.mvcc) == before)
        step();
    assert_int_equal(w.store.open_reads, 0);
    member_commit(&w);
    finish(c);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_txn_finds_the_rows_of_a_run_that_is_retired_meanwhile),
    };
    return cmocka_run_group_tests_name("node slices", tests, NULL, NULL);
}
