/* Format 3: the frozen dictionary, the layout of LZ4 frames, and which codec a value gets. */
#include <sodium.h>

#include "backend/backend_int.h"
#include "backend/dictionary.h"
#include "backend/row_lz4.h"
#include "rows.h"

enum { VALUE_BYTES = 6000 };

/* Stores depend on each byte. If this fails, restore the dictionary; never change the hash. */
static void the_dictionary_is_frozen(void **state)
{
    uint8_t hash[crypto_hash_sha256_BYTES];
    char hex[2 * sizeof hash + 1];
    const struct bytes dictionary = backend__dictionary();
    assert_int_equal(crypto_hash_sha256(hash, dictionary.data, dictionary.len), 0);
    assert_string_equal(sodium_bin2hex(hex, sizeof hex, hash, sizeof hash),
                        "2028ca9619482a850538eaf3ea64309af353ed77cd37568b3d687ae7e347a74c");
}

/* One literal, the dictionary's last 8 bytes, and 12 literals. */
static const uint8_t FRAME[] = "\21\0\0\0\24<\11\0\300twelve bytes";
enum { FRAME_BYTES = sizeof FRAME - 1, CONTENT_BYTES = 21 };

static int decompress(struct bytes packed, uint8_t *to, size_t len)
{
    struct test_heap heap;
    struct buf window;
    test_heap_init(&heap);
    buf_init(&window, &heap.alloc, INT32_MAX);
    const int rc = row_lz4_decompress(&window, packed, to, len);
    buf_deinit(&window);
    return rc;
}

static void a_frame_is_read_as_the_format_page_says(void **state)
{
    const struct bytes dictionary = backend__dictionary();
    uint8_t expected[] = "<........twelve bytes";
    uint8_t got[CONTENT_BYTES];
    memcpy(expected + 1, dictionary.data + dictionary.len - 8, 8);
    assert_int_equal(decompress(bytes_of(FRAME, FRAME_BYTES), got, sizeof got), 0);
    assert_memory_equal(got, expected, sizeof got);
}

static void a_frame_of_another_length_is_damage(void **state)
{
    uint8_t got[CONTENT_BYTES + 1];
    for (size_t stored = 0; stored <= FRAME_BYTES + 1; stored++) {
        for (size_t len = 1; len <= sizeof got; len++) {
            assert_int_equal(decompress(bytes_of(FRAME, stored), got, len),
                             stored == FRAME_BYTES && len == CONTENT_BYTES ? 0 : E_CORRUPT);
        }
    }
}

/* Returns a value that consists of the dictionary's passages, as a pod does. */
static struct bytes known_text(void)
{
    const struct bytes dictionary = backend__dictionary();
    return bytes_of(dictionary.data + dictionary.len - VALUE_BYTES, VALUE_BYTES);
}

static void every_beginning_of_a_frame_gives_a_beginning_of_the_value(void **state)
{
    static uint8_t value[VALUE_BYTES];
    static uint8_t packed[VALUE_BYTES];
    static uint8_t got[VALUE_BYTES];
    struct test_heap heap;
    test_heap_init(&heap);
    memcpy(value, known_text().data, sizeof value);
    fill(value + 1000, 600, NOISE, 1);
    fill(value + 2000, 600, ONE_LETTER, 1);
    struct row_lz4 *z = row_lz4_new(&heap.alloc);
    const size_t stored = row_lz4_compress(z, bytes_of(value, sizeof value), packed, sizeof packed);
    row_lz4_free(z);
    size_t len = 0;
    for (size_t cut = 0; cut <= stored; cut++) {
        len = row_lz4_decompress_start(bytes_of(packed, cut), got, sizeof got);
        assert_int_equal(memcmp(got, value, len), 0);
    }
    assert_int_equal(len, sizeof value);
}

static enum row_codec codec_of(struct backend_encoding e, enum backend_effort effort,
                               struct bytes value)
{
    struct test_heap heap;
    struct row_writer w;
    test_heap_init(&heap);
    row_writer_init(&w, &heap.alloc, e);
    w.effort = effort;
    assert_int_equal(row_compress(&w, value), 0);
    row_writer_deinit(&w);
    return w.codec;
}

/* The numbers are those of the format. */
static void format_and_effort_choose_the_codec(void **state)
{
    const struct backend_encoding zstd = {3, BACKEND_COMPRESSION_ZSTD};
    const struct bytes other_text = key_value(1, VALUE_BYTES, TEXT);
    for (enum backend_effort e = BACKEND_FAST; e <= BACKEND_DENSE; e++) {
        assert_int_equal(codec_of(UNCOMPRESSED, e, known_text()), 0);
        assert_int_equal(codec_of(FORMAT_2, e, known_text()), 1);
        assert_int_equal(codec_of(FORMAT_3, e, known_text()), e == BACKEND_DENSE ? 3 : 2);
        assert_int_equal(codec_of(zstd, e, known_text()), 3);
    }
    assert_int_equal(codec_of(FORMAT_3, BACKEND_FAST, other_text), 2);
    assert_int_equal(codec_of(FORMAT_3, BACKEND_TIGHT, other_text), 1);
}

static void format_2_has_no_row_with_the_dictionary(void **state)
{
    struct store s;
    uint8_t key[17];
    store_init_as(&s, FORMAT_2);
    struct backend_tx *tx = tx_begin(&s);
    tx->rows.writer.encoding = FORMAT_3;
    tx_put(&s, tx, TABLE_KEY, revision(key, 1, 0), key_value(1, VALUE_BYTES, TEXT));
    tx_commit(&s, tx);
    assert_int_equal(backend_walk(realdisk(), s.path, &s.heap.alloc, NULL, NULL, &s.em), E_CORRUPT);
    assert_non_null(strstr(s.em.text, "unknown codec"));
    store_deinit(&s);
}

static void a_later_format_is_not_taken_for_damage(void **state)
{
    struct tally t = {.format = BACKEND_FORMAT_MAX + 1};
    uint8_t record[TALLY_BYTES];
    tally_write(&t, 1, record);
    assert_int_equal(tally_read(bytes_of(record, sizeof record), 1, &t, NULL), E_UNSUPPORTED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_dictionary_is_frozen),
        cmocka_unit_test(a_frame_is_read_as_the_format_page_says),
        cmocka_unit_test(a_frame_of_another_length_is_damage),
        cmocka_unit_test(every_beginning_of_a_frame_gives_a_beginning_of_the_value),
        cmocka_unit_test(format_and_effort_choose_the_codec),
        cmocka_unit_test(format_2_has_no_row_with_the_dictionary),
        cmocka_unit_test(a_later_format_is_not_taken_for_damage)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
