/* Finding one wrong byte of a record by its checksum. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "backend/row.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/prng.h"

enum { LEN = 300 };

static uint8_t key[ROW_REVISION_BYTES], good[LEN], bad[LEN], out[ROW_PAGE_ROOM];
static struct prng prng;

static int make_record(void **state)
{
    prng_init(&prng, 1);
    for (size_t i = 0; i < LEN; i++)
        good[i] = key[i % sizeof key] = (uint8_t)prng_below(&prng, 256);
    uint32_t crc = crc32c_update(crc32c_update(0, good, LEN - 4), key, sizeof key);
    endian_store_le32(good + LEN - 4, crc);
    memcpy(bad, good, LEN);
    return 0;
}

static bool fixes(void)
{
    return row_fix_byte((struct record){bytes_of(key, sizeof key), bytes_of(bad, LEN)}, out);
}

static void spoil(uint8_t *byte)
{
    *byte ^= (uint8_t)(1 + prng_below(&prng, 255));
}

static void any_one_byte_is_found(void **state)
{
    assert_false(fixes());
    for (size_t at = 0; at < LEN; at++) {
        spoil(&bad[at]);
        assert_true(fixes());
        assert_memory_equal(out, good, LEN);
        bad[at] = good[at];
    }
}

static void two_bytes_are_not_taken_for_one(void **state)
{
    for (size_t at = 1; at < LEN; at++) {
        spoil(&bad[at]);
        spoil(&bad[at / 2]);
        assert_false(fixes());
        memcpy(bad, good, LEN);
    }
}

static void a_wrong_revision_is_not_fixed(void **state)
{
    spoil(&key[3]);
    assert_false(fixes());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(any_one_byte_is_found, make_record),
        cmocka_unit_test_setup(two_bytes_are_not_taken_for_one, make_record),
        cmocka_unit_test_setup(a_wrong_revision_is_not_fixed, make_record),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
