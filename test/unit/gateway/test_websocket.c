/* WebSocket frames, with the examples of RFC 6455, 5.7. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "gateway/websocket.h"
#include "test_heap.h"

#define BYTES(literal) bytes_of(literal, sizeof(literal) - 1)
#define MASKED_HELLO   "\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58"

/* Reads `input` byte by byte and expects this result and this payload. */
static void expect_read(struct websocket_reader *r, struct bytes input, int rc, const char *payload)
{
    struct test_heap heap;
    struct buf data;
    int seen = 0;
    test_heap_init(&heap);
    buf_init(&data, &heap.alloc, 16);
    *r = (struct websocket_reader){.closed = false};
    for (size_t i = 0; i < input.len && seen == 0; i++)
        seen = websocket_read(r, bytes_of(input.data + i, 1), &data);
    assert_int_equal(rc, seen);
    assert_true(bytes_eq(buf_bytes(&data), bytes_str(payload)));
    buf_deinit(&data);
}

static void test_fragments_are_joined_around_control_frames(void **state)
{
    struct websocket_reader r;
    expect_read(&r, BYTES("\x01" MASKED_HELLO "\x89" MASKED_HELLO "\x80" MASKED_HELLO), 0,
                "HelloHello");
    assert_true(r.pinged);
    assert_true(bytes_eq(bytes_of(r.ping, r.ping_len), bytes_str("Hello")));
    assert_false(r.in_message);
}

static void test_input_after_a_close_is_ignored(void **state)
{
    struct websocket_reader r;
    expect_read(&r, BYTES("\x88\x80\0\0\0\0\x81" MASKED_HELLO), 0, "");
    assert_true(r.closed);
}

static void test_an_announced_length_reserves_nothing(void **state)
{
    struct websocket_reader r;
    expect_read(&r, BYTES("\x82\xff\x7f\xff\xff\xff\xff\xff\xff\xff\0\0\0\0xy"), 0, "xy");
}

static void test_invalid_frames_are_refused(void **state)
{
    const struct bytes frames[] = {
        BYTES("\x81\x05Hello"),     /* not masked */
        BYTES("\xc1" MASKED_HELLO), /* a reserved bit */
        BYTES("\x83" MASKED_HELLO), /* an unknown opcode */
        BYTES("\x80" MASKED_HELLO), /* a continuation of nothing */
        BYTES("\x09" MASKED_HELLO), /* a fragmented ping */
        BYTES("\x89\xfe"),          /* a long ping */
        BYTES("\x01\x80\0\0\0\0\x81\x80"),
        BYTES("\x82\xff\x80\0\0\0\0\0\0\0\0\0\0\0"),
    };
    struct websocket_reader r;
    for (size_t i = 0; i < sizeof frames / sizeof *frames; i++)
        expect_read(&r, frames[i], E_PROTO, "");
}

static void test_lengths_have_their_shortest_form(void **state)
{
    static const uint8_t PAYLOAD[65536];
    const struct {
        size_t len;
        struct bytes head;
    } rows[] = {{125, BYTES("\x82\x7d")},
                {126, BYTES("\x82\x7e\0\x7e")},
                {65535, BYTES("\x82\x7e\xff\xff")},
                {65536, BYTES("\x82\x7f\0\0\0\0\0\x01\0\0")}};
    struct test_heap heap;
    test_heap_init(&heap);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct buf out;
        buf_init(&out, &heap.alloc, SIZE_MAX);
        const struct bytes payload = bytes_of(PAYLOAD, rows[i].len);
        assert_int_equal(0, websocket_put_frame(&out, WEBSOCKET_BINARY, true, payload));
        assert_int_equal(rows[i].head.len + payload.len, out.len);
        assert_memory_equal(rows[i].head.data, out.data, rows[i].head.len);
        buf_deinit(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fragments_are_joined_around_control_frames),
        cmocka_unit_test(test_input_after_a_close_is_ignored),
        cmocka_unit_test(test_an_announced_length_reserves_nothing),
        cmocka_unit_test(test_invalid_frames_are_refused),
        cmocka_unit_test(test_lengths_have_their_shortest_form),
    };
    return cmocka_run_group_tests_name("gateway: websocket", tests, NULL, NULL);
}
