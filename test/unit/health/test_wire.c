/* The field numbers of the messages between members, which released members read too. Each number
 * has its field's number as its value, and each flag one bit of it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "health/rejoin.h"
#include "health/report.h"
#include "pb/wire.h"
#include "test_heap.h"

enum { NUMBER_BITS = 5, WIRE_BYTES_MAX = 1024 };

#define FLAG(number) ((number) >> bit & 1)

static uint8_t *write_fields(uint8_t *at, const uint64_t *values, size_t count)
{
    for (uint32_t i = 0; i < count; i++)
        at = pb_write_uint(at, i + 1, values[i]);
    return at;
}

#define WIRE(room, values)                                                                         \
    bytes_of(room, (size_t)(write_fields(room, values, sizeof(values) / sizeof *(values)) - (room)))

static void check_report(unsigned bit)
{
    const uint64_t values[] = {1,  2,  3,  FLAG(4),  FLAG(5), FLAG(6), 7,  8,  9,
                               10, 11, 12, FLAG(13), 14,      15,      16, 17, HEALTH_ISOLATED,
                               19, 20, 21, 22,       23,      24,      25, 26, 27,
                               28, 29, 30, FLAG(31), 32};
    struct health_report r = {.from = 1,
                              .to = 2,
                              .reasons = 3,
                              .low = FLAG(4),
                              .ample = FLAG(5),
                              .consent = FLAG(6),
                              .wal_ns = 7,
                              .store_ns = 8,
                              .commit = 9,
                              .applied = 10,
                              .repair_serial = 11,
                              .repair_index = 12,
                              .disk_alarm = FLAG(13),
                              .term = 14,
                              .yield = {15, 16, 17},
                              .led = HEALTH_ISOLATED,
                              .compacted = 19,
                              .restored_ms = 32,
                              .evidence = {.lineage = {.origin = 20, .branch = 21},
                                           .round = 22,
                                           .asks = 23,
                                           .answers = 24,
                                           .digest = {25, 26, 27, 28},
                                           .holding = {29, 30, FLAG(31)}}};
    uint8_t room[WIRE_BYTES_MAX];
    uint8_t out[HEALTH_REPORT_BYTES_MAX];
    const struct bytes wire = WIRE(room, values);
    assert_true(bytes_eq(health_report_encode(&r, out), wire));
    r = (struct health_report){.from = 0};
    assert_int_equal(health_report_decode(wire, &r), 0);
    assert_true(bytes_eq(health_report_encode(&r, out), wire));
}

static void check_answer(unsigned bit)
{
    const uint64_t values[] = {
        HEALTH_REJOIN_JOIN, 2, FLAG(3), FLAG(4), FLAG(5), FLAG(6), 7, 8, 9, 10, FLAG(11), 12};
    struct health_rejoin_answer a = {.verdict = HEALTH_REJOIN_JOIN,
                                     .listed = {2, FLAG(3)},
                                     .named = FLAG(4),
                                     .ran = FLAG(5),
                                     .cluster_ran = FLAG(6),
                                     .cluster_id = 7,
                                     .lead = 8,
                                     .term = 9,
                                     .wait_ns = 10,
                                     .restored = FLAG(11),
                                     .other_voters = 12};
    uint8_t room[WIRE_BYTES_MAX];
    uint8_t out[HEALTH_REJOIN_ANSWER_BYTES_MAX];
    const struct bytes wire = WIRE(room, values);
    assert_true(bytes_eq(health_rejoin_answer_encode(&a, out), wire));
    a = (struct health_rejoin_answer){.term = 0};
    assert_int_equal(health_rejoin_answer_decode(wire, &a), 0);
    assert_true(bytes_eq(health_rejoin_answer_encode(&a, out), wire));
}

static void check_question(unsigned bit)
{
    const uint64_t values[] = {1, FLAG(2), 3, 4, 5, FLAG(6)};
    const struct health_rejoin_question q = {.ticket = {1, FLAG(2)},
                                             .ran_id = 3,
                                             .cluster_id = 4,
                                             .lineage = 5,
                                             .lost = FLAG(6),
                                             .nonce = 8,
                                             .newcomer = FLAG(9)};
    uint8_t room[WIRE_BYTES_MAX];
    struct test_heap heap;
    struct buf b;
    test_heap_init(&heap);
    buf_init(&b, &heap.alloc, WIRE_BYTES_MAX);
    assert_int_equal(member_put_json(&q.who, &b), 0);
    uint8_t *end = pb_write_bytes(room + WIRE(room, values).len, 7, buf_bytes(&b));
    end = pb_write_uint(pb_write_uint(end, 8, 8), 9, FLAG(9));
    buf_reset(&b);
    assert_int_equal(health_rejoin_question_put(&q, &b), 0);
    assert_true(bytes_eq(buf_bytes(&b), bytes_of(room, (size_t)(end - room))));
    buf_deinit(&b);
}

static void every_field_is_written_under_its_number_even_if_zero(void **state)
{
    for (unsigned bit = 0; bit < NUMBER_BITS; bit++) {
        check_report(bit);
        check_answer(bit);
        check_question(bit);
    }
}

static void the_largest_messages_fit_their_arrays(void **state)
{
    const size_t field_bytes_max = pb_uint_size(31, UINT64_MAX);
    uint8_t out[HEALTH_REPORT_BYTES_MAX];
    const struct bytes messages[] = {
        health_report_encode(&(struct health_report){.from = 0}, out),
        health_rejoin_answer_encode(&(struct health_rejoin_answer){.verdict = HEALTH_REJOIN_JOIN},
                                    (uint8_t[HEALTH_REJOIN_ANSWER_BYTES_MAX]){0})};
    const size_t limits[] = {HEALTH_REPORT_BYTES_MAX, HEALTH_REJOIN_ANSWER_BYTES_MAX};
    for (size_t i = 0; i < 2; i++) {
        struct pb_field f;
        size_t count = 0;
        for (struct pb_reader r = pb_reader_of(messages[i]); pb_next(&r, &f) > 0;)
            count++;
        assert_in_range(count * field_bytes_max, 1, limits[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_field_is_written_under_its_number_even_if_zero),
        cmocka_unit_test(the_largest_messages_fit_their_arrays),
    };
    return cmocka_run_group_tests_name("health/wire", tests, NULL, NULL);
}
