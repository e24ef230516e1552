/* Our frames beside libzstd: it reads them all, and its own fast ones are hardly smaller. */
#include "rows.h"

#include <zstd.h>

#include "backend/light_frame.h"
#include "backend/row.h"

static struct test_heap heap;
static uint8_t text[LIGHT_PLAIN_BYTES_MAX];
static uint8_t other[2 * LIGHT_PLAIN_BYTES_MAX];

/* Returns the frame's length. The copy lets a sanitizer see a read beyond the input. */
static size_t round_trip(struct bytes plain, size_t first_bytes)
{
    struct light_writer *w = light_writer_new(&heap.alloc);
    uint8_t *exact = memcpy(malloc(plain.len), plain.data, plain.len);
    struct buf frame;
    buf_init(&frame, &heap.alloc, SIZE_MAX);
    assert_int_equal(light_frame_put(w, bytes_of(exact, plain.len), first_bytes, &frame), 0);
    const size_t len = frame.len;
    assert_int_equal(ZSTD_getFrameContentSize(frame.data, len), plain.len);
    assert_int_equal(ZSTD_decompress(other, plain.len, frame.data, len), plain.len);
    assert_true(bytes_eq(bytes_of(other, plain.len), plain));
    assert_in_range(len, 1, plain.len + 13);
    buf_deinit(&frame);
    free(exact);
    light_writer_free(w);
    test_heap_check_empty(&heap);
    return len;
}

/* Returns 1 to 2^bits, with every magnitude equally likely. */
static size_t any_size(struct prng *p, size_t bits)
{
    return 1 + prng_below(p, (size_t)1 << prng_below(p, bits + 1));
}

static void literals_matches_and_distances_of_any_size_read_back(void **state)
{
    struct prng p;
    prng_init(&p, 1);
    for (size_t round = 0; round < 1500; round++) {
        const size_t len = round % 7 == 0 ? sizeof text : any_size(&p, 16);
        const size_t bits = 3 + prng_below(&p, 14);
        const size_t letters = round % 3 == 0 ? 3 : 256;
        for (size_t at = 0; at < len;) {
            const size_t distance = any_size(&p, 16);
            const bool repeats = distance <= at && prng_below(&p, 3) > 0;
            for (size_t n = any_size(&p, bits); n > 0 && at < len; n--, at++)
                text[at] = repeats ? text[at - distance] : (uint8_t)prng_below(&p, letters);
        }
        (void)round_trip(bytes_of(text, len), round % 2 * prng_below(&p, len));
    }
}

static void a_run_of_any_length_is_one_match(void **state)
{
    memset(text, 0, sizeof text);
    for (size_t len = 1; len <= sizeof text; len += len < 512 ? 1 : len)
        assert_in_range(round_trip(bytes_of(text, len), 0), 1, 24);
}

static size_t write_json(size_t len)
{
    struct prng p;
    size_t at = 0;
    prng_init(&p, 1);
    while (at < len) {
        const unsigned n = (unsigned)prng_below(&p, UINT32_MAX);
        at += (size_t)snprintf((char *)text + at, sizeof text - at,
                               "{\"uid\":\"%x\",\"ready\":%s,\"labels\":{\"tier\":%u}},", n,
                               n % 2 ? "true" : "false", n % 13);
    }
    return at;
}

static void json_is_nearly_as_small_as_at_a_fast_level(void **state)
{
    for (size_t len = 600; len <= 60000; len *= 10) {
        const struct bytes json = bytes_of(text, write_json(len));
        const size_t theirs = ZSTD_compress(other, sizeof other, json.data, json.len, -1);
        assert_in_range(round_trip(json, 0), 1, theirs + theirs / 6);
    }
}

static void the_blocks_of_a_row_describe_no_table(void **state)
{
    enum { FRAME_HEAD_BYTES = 7, HEAD_BYTES = 3 };
    struct row_writer w;
    struct row_head head;
    struct buf body;
    const struct pb_kv kv = {.key = bytes_str("k"), .value = bytes_of(text, write_json(20000))};
    const struct bytes row = bytes_of(other, (size_t)(pb_kv_write(&kv, other) - other));
    row_writer_init(&w, &heap.alloc, BACKEND_ZSTD);
    buf_init(&body, &heap.alloc, SIZE_MAX);
    assert_int_equal(row_pack(&w, row, &head, &body), 0);
    assert_in_range(body.len, 1, row.len / 2);
    const uint8_t *block = body.data + head.front_bytes + FRAME_HEAD_BYTES;
    for (int i = 0; i < 2; i++) {
        const uint8_t *literals = block + HEAD_BYTES;
        assert_int_equal(*literals & 0xf, 0xc); /* raw */
        const uint8_t *count = literals + HEAD_BYTES + (endian_load_le32(literals) << 8 >> 12);
        assert_int_equal(count[*count < 0x80 ? 1 : 2], 0); /* the modes of the tables */
        block = literals + (endian_load_le32(block) << 8 >> 11);
    }
    assert_ptr_equal(block, body.data + body.len);
    buf_deinit(&body);
    row_writer_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(literals_matches_and_distances_of_any_size_read_back),
        cmocka_unit_test(a_run_of_any_length_is_one_match),
        cmocka_unit_test(json_is_nearly_as_small_as_at_a_fast_level),
        cmocka_unit_test(the_blocks_of_a_row_describe_no_table),
    };
    test_heap_init(&heap);
    return cmocka_run_group_tests_name("backend/light_frame", tests, NULL, NULL);
}
