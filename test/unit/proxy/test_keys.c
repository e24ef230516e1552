/* Ranges, and the namespace inside encoded messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proxy/keys.h"
#include "proxy/registry.h"
#include "test_heap.h"

#define BYTES(literal)  bytes_of(literal, sizeof(literal) - 1)
#define RANGE(key, end) ((struct key_range){BYTES(key), BYTES(end)})

static void expect_rewrite(enum shape shape, struct bytes prefix, struct bytes in, struct bytes out)
{
    struct test_heap heap;
    test_heap_init(&heap);
    struct pb_writer w = proxy__writer(&heap.alloc);
    proxy__rewrite(&w, shape, in, prefix);
    assert_int_equal(w.rc, 0);
    assert_int_equal(w.buf.len, out.len);
    assert_true(bytes_eq(buf_bytes(&w.buf), out));
    buf_deinit(&w.buf);
}

static void test_ranges_overlap_only_where_they_share_a_key(void **state)
{
    assert_true(proxy__overlap(RANGE("b", ""), RANGE("b", "")));
    assert_true(proxy__overlap(RANGE("b", ""), RANGE("b", "c")));
    assert_true(proxy__overlap(RANGE("a", "\0"), RANGE("z", "")));
    assert_true(proxy__overlap(RANGE("a", "c"), RANGE("b", "\0")));
    assert_false(proxy__overlap(RANGE("b", ""), RANGE("b\0", "")));
    assert_false(proxy__overlap(RANGE("c", ""), RANGE("b", "c")));
    assert_false(proxy__overlap(RANGE("a", "b"), RANGE("b", "\0")));
}

static void test_an_open_end_becomes_the_end_of_the_namespace(void **state)
{
    const struct bytes all = BYTES("\n\1k\x12\1\0");
    expect_rewrite(SHAPE_RANGE, BYTES("n"), all, BYTES("\n\2nk\x12\1o"));
    expect_rewrite(SHAPE_RANGE, BYTES("n\xff"), all, BYTES("\n\3n\xffk\x12\1o"));
    expect_rewrite(SHAPE_RANGE, BYTES("\xff"), all, BYTES("\n\2\xffk\x12\1\0"));
}

static void test_a_repeated_key_does_not_escape(void **state)
{
    expect_rewrite(SHAPE_PUT, BYTES("n"), BYTES("\n\1x\x12\1v\n\1y"), BYTES("\n\2ny\x12\1v"));
    expect_rewrite(SHAPE_PUT, BYTES("n"), BYTES("\n\1x\n\0"), BYTES(""));
}

static void test_unknown_fields_are_kept(void **state)
{
    expect_rewrite(SHAPE_RANGE_RESPONSE, BYTES("n"), BYTES("\x12\7\n\2nk\xf8\1\7\x78\1"),
                   BYTES("\x12\6\n\1k\xf8\1\7\x78\1"));
}

/* Writes a put of `key` inside `depth` transactions. */
static void put_nested(struct pb_writer *w, size_t depth, const char *key)
{
    size_t marks[2 * KEYS_DEPTH_MAX];
    for (size_t i = 0; i < depth; i++) {
        marks[2 * i] = pb_begin(w, TXN_SUCCESS);
        marks[2 * i + 1] = pb_begin(w, i + 1 < depth ? OP_TXN : OP_PUT);
    }
    pb_add_bytes(w, KEY_FIELD, bytes_str(key));
    for (size_t i = 2 * depth; i-- > 0;)
        pb_end(w, marks[i]);
}

static void rewrite_nested(struct test_heap *heap, void *arg)
{
    struct pb_writer in = proxy__writer(&heap->alloc);
    struct pb_writer expected = proxy__writer(&heap->alloc);
    struct pb_writer out = proxy__writer(&heap->alloc);
    put_nested(&in, 100, "k");
    put_nested(&expected, 100, "namespace/k");
    if (in.rc == 0) proxy__rewrite(&out, SHAPE_TXN, buf_bytes(&in.buf), BYTES("namespace/"));
    if (heap->failure_count == 0) {
        assert_true(bytes_eq(buf_bytes(&out.buf), buf_bytes(&expected.buf)));
    } else {
        assert_true(in.rc == E_NOMEM || expected.rc == E_NOMEM || out.rc == E_NOMEM);
    }
    buf_deinit(&in.buf);
    buf_deinit(&expected.buf);
    buf_deinit(&out.buf);
}

static void test_nested_lengths_grow_with_their_keys(void **state)
{
    assert_true(test_heap_every_failure(rewrite_nested, NULL) > 3);
}

static void count_range(void *arg, enum shape shape, struct key_range range)
{
    ++*(int *)arg;
}

static void test_nesting_is_limited(void **state)
{
    struct test_heap heap;
    int count = 0;
    test_heap_init(&heap);
    struct pb_writer in = proxy__writer(&heap.alloc);
    struct pb_writer out = proxy__writer(&heap.alloc);
    put_nested(&in, KEYS_DEPTH_MAX, "k");
    proxy__rewrite(&out, SHAPE_TXN, buf_bytes(&in.buf), BYTES("n"));
    assert_int_equal(out.rc, E_TOOBIG);
    assert_int_equal(proxy__each_range(SHAPE_TXN, buf_bytes(&in.buf), count_range, &count),
                     E_TOOBIG);
    assert_int_equal(count, 0);
    buf_deinit(&in.buf);
    buf_deinit(&out.buf);
}

static void register_and_list(struct test_heap *heap, void *arg)
{
    struct pb_writer value = proxy__writer(&heap->alloc);
    struct pb_writer list = proxy__writer(&heap->alloc);
    proxy__put_registration(&value, "h:1", "a\"b");
    if (value.rc == 0) proxy__put_registered(&list, buf_bytes(&value.buf));
    if (heap->failure_count == 0) {
        assert_true(bytes_eq(buf_bytes(&list.buf), BYTES("\x12\n\x12\3a\"b\x22\3h:1")));
    } else {
        assert_true(value.rc == E_NOMEM || list.rc == E_NOMEM);
    }
    buf_deinit(&value.buf);
    buf_deinit(&list.buf);
}

static void test_a_registration_becomes_a_member(void **state)
{
    assert_true(test_heap_every_failure(register_and_list, NULL) > 3);
}

static void parse_watches(struct test_heap *heap, void *arg)
{
    struct watch_request q;
    /* A cancellation, then two parts of a creation with an unknown field and three filters. */
    int rc = proxy__watch_parse(BYTES("\x12\2\x08\7"
                                      "\n\x0c\n\1k\x18\5\x2a\2\1\2\x78\x81\1"
                                      "\n\x09\x12\1l\x20\1\x38\3\x28\1"),
                                &heap->alloc, &q);
    assert_int_equal(rc, heap->failure_count > 0 ? E_NOMEM : 0);
    if (rc < 0) return;
    assert_true(q.kind == WATCH_CREATE && q.id == 3 && q.start == 5 && q.filters == 2);
    assert_true(bytes_eq(q.range.key, BYTES("k")) && bytes_eq(q.range.end, BYTES("l")));
    assert_true(q.progress && !q.prev_kv && !q.fragment);
    rc = proxy__watch_parse(BYTES("\x12\2\x08\7"), &heap->alloc, &q);
    assert_true(rc == E_NOMEM || (q.kind == WATCH_CANCEL && q.id == 7));
    assert_int_equal(proxy__watch_parse(BYTES("\n\1\x18"), &heap->alloc, &q), E_PROTO);
}

static void test_a_watch_request_is_read_as_a_member_reads_it(void **state)
{
    assert_true(test_heap_every_failure(parse_watches, NULL) > 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ranges_overlap_only_where_they_share_a_key),
        cmocka_unit_test(test_an_open_end_becomes_the_end_of_the_namespace),
        cmocka_unit_test(test_a_repeated_key_does_not_escape),
        cmocka_unit_test(test_unknown_fields_are_kept),
        cmocka_unit_test(test_nested_lengths_grow_with_their_keys),
        cmocka_unit_test(test_nesting_is_limited),
        cmocka_unit_test(test_a_registration_becomes_a_member),
        cmocka_unit_test(test_a_watch_request_is_read_as_a_member_reads_it),
    };
    return cmocka_run_group_tests_name("proxy: keys", tests, NULL, NULL);
}
