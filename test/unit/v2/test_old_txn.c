/* Which transactions an older etcd has checked less. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "os/heap.h"
#include "pb/wire.h"
#include "v2/old_txn.h"

/* Returns the verdict on a txn of `user` whose `branch` has the encoded RequestOp `op`. */
static bool is_old(const char *user, uint32_t branch, const char *op)
{
    enum { BYTES_MAX = 256, HEADER = 100, USER = 2, TXN = 6 };
    struct buf part;
    struct buf entry;
    buf_init(&part, &os_heap, BYTES_MAX);
    buf_init(&entry, &os_heap, BYTES_MAX);
    assert_int_equal(pb_put_bytes(&part, branch, bytes_str(op)), 0);
    assert_int_equal(pb_put_bytes(&entry, TXN, buf_bytes(&part)), 0);
    buf_reset(&part);
    assert_int_equal(pb_put_bytes(&part, USER, bytes_str(user)), 0);
    assert_int_equal(pb_put_bytes(&entry, HEADER, buf_bytes(&part)), 0);
    const bool verdict = v2_is_old_txn(buf_bytes(&entry));
    buf_deinit(&part);
    buf_deinit(&entry);
    return verdict;
}

enum { SUCCESS = 2, FAILURE = 3 };

static const char PUT[] = "\x12\x03\x0a\x01k";
static const char PUT_WITH_LEASE[] = "\x12\x05\x0a\x01k\x18\x07";
static const char PUT_WITH_PREV_KV[] = "\x12\x05\x0a\x01k\x20\x01";
static const char NESTED_PUT[] = "\x22\x07\x12\x05\x12\x03\x0a\x01k";

static void three_requests_were_checked_less(void **state)
{
    assert_true(is_old("alice", SUCCESS, PUT_WITH_LEASE));
    assert_true(is_old("alice", FAILURE, PUT_WITH_PREV_KV));
    assert_true(is_old("alice", SUCCESS, NESTED_PUT));
    assert_false(is_old("alice", SUCCESS, PUT));
}

static void root_and_nobody_fare_as_before(void **state)
{
    assert_false(is_old("root", SUCCESS, PUT_WITH_LEASE));
    assert_false(is_old("", SUCCESS, PUT_WITH_LEASE));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(three_requests_were_checked_less),
                                       cmocka_unit_test(root_and_nobody_fare_as_before)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
