/* The JSON mapping: what input is accepted, what it encodes to, and how responses are written. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/err.h"
#include "etcdserverpb.pb-c.h"
#include "gateway/transcode.h"
#include "test_heap.h"

#define RANGE (&etcdserverpb__range_request__descriptor)
#define TXN   (&etcdserverpb__txn_request__descriptor)
#define WATCH (&etcdserverpb__watch_request__descriptor)

enum { BYTES_MAX = 1 << 20 };

struct row {
    const ProtobufCMessageDescriptor *type;
    const char *input;
    const char *output;
};

static int to_json(const ProtobufCMessageDescriptor *type, struct bytes wire, size_t piece_bytes,
                   struct buf *json)
{
    struct transcode_response r;
    struct json_writer w = json_writer_of(json, JSON_ESCAPE_PLAIN);
    transcode_response_init(&r, json->alloc);
    int rc = transcode_response_begin(&r, type, &w);
    for (size_t at = 0; rc == 0 && at < wire.len; at += piece_bytes) {
        size_t len = wire.len - at < piece_bytes ? wire.len - at : piece_bytes;
        rc = transcode_response_feed(&r, bytes_of(wire.data + at, len), &w);
    }
    if (rc == 0) rc = transcode_response_end(&r, &w);
    transcode_response_deinit(&r);
    return rc;
}

/* Encodes the row's input and writes it as JSON again; `text` gets that or the error message. */
static int round_trip(struct test_heap *heap, const struct row *row, size_t piece_bytes,
                      struct errmsg *text)
{
    struct buf wire;
    struct buf json;
    buf_init(&wire, &heap->alloc, BYTES_MAX);
    buf_init(&json, &heap->alloc, BYTES_MAX);
    int rc = transcode_request(row->type, bytes_str(row->input), &wire, &json, text);
    buf_reset(&json);
    if (rc == 0) rc = to_json(row->type, buf_bytes(&wire), piece_bytes, &json);
    if (rc == 0) errmsg_set(text, "%.*s", (int)json.len, (const char *)json.data);
    buf_deinit(&wire);
    buf_deinit(&json);
    return rc;
}

static void expect_rows(const struct row *rows, size_t count, int rc)
{
    static const size_t PIECES[] = {1, 3, BYTES_MAX};
    struct test_heap heap;
    test_heap_init(&heap);
    for (size_t i = 0; i < count * 3; i++) {
        struct errmsg text = {""};
        const struct row *row = &rows[i / 3];
        int seen = round_trip(&heap, row, PIECES[i % 3], &text);
        if (seen != rc || (rc == 0 ? strcmp(text.text, row->output) != 0
                                   : strstr(text.text, row->output) == NULL)) {
            fail_msg("%s\nexpected: %s\nseen:     %s", row->input, row->output, text.text);
        }
    }
    test_heap_check_empty(&heap);
}

static const struct row ACCEPTED[] = {
    {TXN,
     "{\"compare\":[{\"version\":0},{\"value\":\"\"}],\"success\":[{\"requestTxn\":{\"failure\":[{}"
     ",{\"request_put\":{\"k\\u0065y\":\"YQ\"}}]}}],\"failure\":[]}",
     "{\"compare\":[{\"version\":\"0\"},{\"value\":\"\"}],\"success\":[{\"request_txn\":{\"failure"
     "\":[{},{\"request_put\":{\"key\":\"YQ==\"}}]}}]}"},
    {RANGE, " {} trailing}", "{}"},
    {RANGE, "{\"Limit\":1,\"SORT_ORDER\":\"descend\",\"keysonly\":true}",
     "{\"limit\":\"1\",\"sort_order\":\"DESCEND\",\"keys_only\":true}"},
    {RANGE, "{\"x\":{\"y\":[1,{}]},\"key\":null,\"limits\":1,\"rangeEnd\":\"YQ==\"}",
     "{\"range_end\":\"YQ==\"}"},
    {RANGE, "{\"key\":\"-_8\",\"range_end\":\"+\\/8=\"}",
     "{\"key\":\"+/8=\",\"range_end\":\"+/8=\"}"},
    {RANGE, "{\"limit\":1.0,\"revision\":\"12e1\"}", "{\"limit\":\"1\",\"revision\":\"120\"}"},
    {RANGE, "{\"limit\":1500E-2,\"revision\":0e99999999999999999999}", "{\"limit\":\"15\"}"},
    {RANGE, "{\"limit\":-9223372036854775808,\"revision\":9223372036854775807}",
     "{\"limit\":\"-9223372036854775808\",\"revision\":\"9223372036854775807\"}"},
    {RANGE, "{\"sort_order\":2,\"keys_only\":true,\"count_only\":false}",
     "{\"sort_order\":\"DESCEND\",\"keys_only\":true}"},
    {RANGE, "{\"sort_order\":-7}", "{\"sort_order\":-7}"},
    {WATCH, "{\"cancel_request\":null,\"create_request\":{\"filters\":[\"NOPUT\",1]}}",
     "{\"create_request\":{\"filters\":[\"NOPUT\",\"NODELETE\"]}}"},
    {&etcdserverpb__member_update_request__descriptor,
     "{\"ID\":18446744073709551615,\"peerURLs\":[\"\",\"\\u00e9\\u0000<\"]}",
     "{\"ID\":\"18446744073709551615\",\"peerURLs\":[\"\",\"\xc3\xa9\\u0000<\"]}"},
    {&etcdserverpb__hash_response__descriptor, "{\"header\":{},\"hash\":\"4294967295\"}",
     "{\"header\":{},\"hash\":4294967295}"},
};

static void test_every_accepted_form_has_one_output(void **state)
{
    expect_rows(ACCEPTED, sizeof ACCEPTED / sizeof *ACCEPTED, 0);
}

static void test_bad_input_is_refused_with_cause_and_position(void **state)
{
    static const struct row ROWS[] = {
        {RANGE, "null", "(line 1:1): a request must be an object"},
        {RANGE, "{\n \"key\"", "(line 2:7): unexpected end of input"},
        {RANGE, "{\"x\":[1,]}", "(line 1:9): syntax error"},
        {RANGE, "{\"range_end\":null, \"rangeEnd\":\"\"}", "(line 1:20): field \"range_end\" app"},
        {RANGE, "{\"key\":\"Y\"}", "(line 1:8): field \"key\" must be a base64 string"},
        {RANGE, "{\"key\":\"YQ=\"}", "base64"},
        {RANGE, "{\"limit\":1.5}", "must be a 64-bit integer"},
        {RANGE, "{\"limit\":\" 1\"}", "must be a 64-bit integer"},
        {RANGE, "{\"limit\":\"\"}", "must be a 64-bit integer"},
        {RANGE, "{\"limit\":9223372036854775808}", "must be a 64-bit integer"},
        {RANGE, "{\"limit\":1e99999999999999999999}", "must be a 64-bit integer"},
        {RANGE, "{\"sort_order\":2147483648}", "must be an enum name or number"},
        {RANGE, "{\"sort_order\":\"NEW\"}", "(line 1:15): SortOrder has no value \"NEW\""},
        {RANGE, "{\"limit\":1,\"LIMIT\":2}", "field \"limit\" appears twice"},
        {RANGE, "{} {}", "(line 1:4): text follows the JSON object"},
        {RANGE, "{},\"limit\":1}", "text follows the JSON object"},
        {RANGE, "{\"keys_only\":\"true\"}", "must be true or false"},
        {TXN, "{\"compare\":{}}", "must be an array"},
        {TXN, "{\"compare\":[null]}", "must be an object"},
        {TXN, "{\"compare\":[[]]}", "must be an object"},
        {WATCH, "{\"cancel_request\":{},\"create_request\":{}}", "combined with cancel_request"},
        {&etcdserverpb__member_remove_request__descriptor, "{\"ID\":-1}", "unsigned"},
        {&etcdserverpb__auth_role_add_request__descriptor, "{\"name\":\"\xff\"}", "UTF-8"},
    };
    expect_rows(ROWS, sizeof ROWS / sizeof *ROWS, E_INVAL);
}

static void test_the_encoding_is_that_of_go(void **state)
{
    /* Zero values are left out, and 150 bytes need a length of two bytes at both levels. */
    static const uint8_t EXPECTED[6 + 150] = {0x0a, 0x99, 0x01, 0x0a, 0x96, 0x01};
    char json[400];
    struct test_heap heap;
    struct buf wire;
    struct buf scratch = BUF_EMPTY;
    char zeros[201] = "";
    memset(zeros, 'A', 200);
    snprintf(json, sizeof json,
             "{\"create_request\":{\"range_end\":\"\",\"key\":\"%s\",\"watch_id\":0}}", zeros);
    test_heap_init(&heap);
    buf_init(&wire, &heap.alloc, BYTES_MAX);
    assert_int_equal(0, transcode_request(WATCH, bytes_str(json), &wire, &scratch, NULL));
    assert_true(bytes_eq(buf_bytes(&wire), bytes_of(EXPECTED, sizeof EXPECTED)));
    buf_deinit(&wire);
}

static void test_malformed_responses_are_errors(void **state)
{
    /* Truncated twice, a child longer than its parent, and a header that is a number. */
    static const char *const WIRES[] = {"\x0a\x05\x08\x01", "\x20", "\x1a\x02\x0a\x05", "\x08\x01"};
    struct test_heap heap;
    struct buf json;
    test_heap_init(&heap);
    buf_init(&json, &heap.alloc, BYTES_MAX);
    for (size_t i = 0; i < sizeof WIRES / sizeof *WIRES; i++) {
        const struct bytes wire = bytes_str(WIRES[i]);
        assert_int_equal(E_PROTO, to_json(&etcdserverpb__txn_response__descriptor, wire, 1, &json));
    }
    buf_deinit(&json);
}

static void test_objects_are_split_at_their_end(void **state)
{
    const struct bytes input = bytes_str("{\"a\\\\\":\"}\\\"\",\"b\":{}}{");
    struct transcode_splitter s = {0};
    for (size_t len = 0; len < input.len - 1; len++)
        assert_int_equal(0, transcode_split(&s, bytes_of(input.data, len)));
    assert_int_equal(input.len - 1, transcode_split(&s, input));
    assert_int_equal(2, transcode_split(&s, bytes_str("[1")));
}

static void round_trip_or_fail(struct test_heap *heap, void *arg)
{
    struct errmsg text;
    int rc = round_trip(heap, &ACCEPTED[0], 1, &text);
    assert_int_equal(rc, heap->failure_count > 0 ? E_NOMEM : 0);
}

static void test_every_allocation_may_fail(void **state)
{
    assert_true(test_heap_every_failure(round_trip_or_fail, NULL) > 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_accepted_form_has_one_output),
        cmocka_unit_test(test_bad_input_is_refused_with_cause_and_position),
        cmocka_unit_test(test_the_encoding_is_that_of_go),
        cmocka_unit_test(test_malformed_responses_are_errors),
        cmocka_unit_test(test_objects_are_split_at_their_end),
        cmocka_unit_test(test_every_allocation_may_fail),
    };
    return cmocka_run_group_tests_name("gateway: transcode", tests, NULL, NULL);
}
