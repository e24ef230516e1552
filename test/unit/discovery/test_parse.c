/* DNS responses and registrations, as bytes. Nothing here sends a query. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "discovery/registry.h"
#include "discovery/srv.h"
#include "pb/wire.h"
#include "test_heap.h"

#define BYTES(literal) bytes_of(literal, sizeof(literal) - 1)

/* A response for the name "s", and an SRV record whose target is one label of three bytes. */
#define RESPONSE(count) "\0\0\201\200\0\1\0" count "\0\0\0\0\1s\0\0\41\0\1"
#define RECORD(priority, weight, target)                                                           \
    "\300\14\0\41\0\1\0\0\0\0\0\13\0" priority "\0" weight "\0\7\3" target "\0"

static void parse_records(struct test_heap *heap, void *arg)
{
    static const char FOUR[] = RESPONSE("\4") RECORD("\2", "\7", "low") RECORD("\1", "\1", "few")
        RECORD("\0", "\0", "a,b") RECORD("\1", "\2", "top");
    struct discovery_records records;
    struct arena arena;
    arena_init(&arena, &heap->alloc, SIZE_MAX / 2);
    int rc = discovery_srv_parse(BYTES(FOUR), &arena, &records);
    assert_int_equal(rc, heap->failure_count > 0 ? E_NOMEM : 0);
    if (rc == 0) {
        assert_int_equal(records.count, 3);
        assert_string_equal(records.items[0].host, "top");
        assert_string_equal(records.items[1].host, "few");
        assert_string_equal(records.items[2].host, "low");
        assert_int_equal(records.items[2].port, 7);
    }
    arena_deinit(&arena);
}

static void records_are_sorted_and_odd_targets_skipped(void **state)
{
    assert_true(test_heap_every_failure(parse_records, NULL) > 1);
}

static void empty_and_truncated_responses_are_errors(void **state)
{
    struct test_heap heap;
    struct discovery_records records;
    struct arena arena;
    test_heap_init(&heap);
    arena_init(&arena, &heap.alloc, SIZE_MAX / 2);
    assert_int_equal(discovery_srv_parse(BYTES(RESPONSE("\0")), &arena, &records), E_NOTFOUND);
    assert_int_equal(discovery_srv_parse(BYTES(RESPONSE("\1")), &arena, &records), E_PROTO);
    assert_int_equal(discovery_srv_parse(BYTES_EMPTY, &arena, &records), E_PROTO);
    arena_deinit(&arena);
}

/* Writes a RangeResponse of revision 9 with the keys "a" to "d". */
static struct bytes registrations(uint8_t *out)
{
    static const char *const VALUES[] = {"x=1", "junk", " y=2\n", "z=3"};
    uint8_t *at = pb_write_uint(pb_write_len(out, 1, 2), 3, 9);
    for (size_t i = 0; i < 4; i++) {
        at = pb_write_len(at, 2, 5 + strlen(VALUES[i]));
        at = pb_write_bytes(at, 1, bytes_of(&"abcd"[i], 1));
        at = pb_write_bytes(at, 5, bytes_str(VALUES[i]));
    }
    return bytes_of(out, (size_t)(at - out));
}

static void read_roster(struct test_heap *heap, void *own_key)
{
    uint8_t response[128];
    struct discovery_roster roster;
    struct buf cluster;
    buf_init(&cluster, &heap->alloc, sizeof response);
    int rc =
        discovery_roster_read(registrations(response), 2, bytes_str(own_key), &roster, &cluster);
    assert_int_equal(rc, heap->failure_count > 0 ? E_NOMEM : 0);
    if (rc == 0) {
        assert_true(bytes_eq(buf_bytes(&cluster), bytes_str("x=1,y=2")));
        assert_int_equal(roster.has_self, strcmp(own_key, "c") == 0);
        assert_int_equal(roster.invalid_count, 1);
        assert_int_equal(roster.revision, 9);
    }
    buf_deinit(&cluster);
}

static void the_first_valid_registrations_count(void **state)
{
    assert_true(test_heap_every_failure(read_roster, (char[]){"c"}) > 1);
    assert_true(test_heap_every_failure(read_roster, (char[]){"d"}) > 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_are_sorted_and_odd_targets_skipped),
        cmocka_unit_test(empty_and_truncated_responses_are_errors),
        cmocka_unit_test(the_first_valid_registrations_count),
    };
    return cmocka_run_group_tests_name("discovery: parsing", tests, NULL, NULL);
}
