/* Pairs from JSON lines and back. */
#include "print/jsonl.h"

#include "../cli/kit.h"
#include "print/print.h"

struct line {
    struct kit *k;
    struct cli_jsonl j;
    struct cli_pair pair;
};

static struct line *line_new(void)
{
    struct line *l = calloc(1, sizeof *l);
    l->k = kit_new();
    buf_init(&l->j.scratch, &l->k->heap.alloc, 1 << 20);
    return l;
}

static void line_free(struct line *l)
{
    buf_deinit(&l->j.scratch);
    kit_free(l->k);
    free(l);
}

static void takes(struct line *l, const char *text, struct bytes key, struct bytes value)
{
    int rc = cli_jsonl_line(&l->j, bytes_str(text), &l->pair, &l->k->em);
    if (rc < 0) fail_msg("%s: %s", text, l->k->em.text);
    assert_true(bytes_eq(l->pair.key, key));
    assert_true(bytes_eq(l->pair.value, value));
    assert_int_equal(l->pair.has_value, value.data != NULL);
}

static void refuses(struct line *l, struct bytes text, const char *why)
{
    l->pair = (struct cli_pair){.lease = 77};
    assert_int_equal(cli_jsonl_line(&l->j, text, &l->pair, &l->k->em), E_INVAL);
    assert_string_equal(l->k->em.text, why);
    assert_int_equal(l->pair.lease, 77);
}

static void keys_and_values_in_both_forms(void **state)
{
    struct line *l = line_new();
    takes(l, "{\"key\":\"a\",\"value\":\"b\"}", bytes_str("a"), bytes_str("b"));
    assert_int_equal(l->pair.lease, 0);
    takes(l, " { \"value_b64\" : \"AP8=\", \"key_b64\":\"/w==\" } ", bytes_of("\xff", 1),
          bytes_of("\0\xff", 2));
    takes(l, "{\"key\":\"\\u00e9\\ud83d\\ude00\\n\",\"value\":\"\",\"lease\":\"ff\"}",
          bytes_str("\xc3\xa9\xf0\x9f\x98\x80\n"), bytes_str(""));
    assert_int_equal(l->pair.lease, 255);
    takes(l, "{\"key\":\"k\",\"version\":3,\"more\":{\"key\":[1,{\"value\":2}]}}", bytes_str("k"),
          BYTES_EMPTY);
    takes(l, "{\"key\":\"k\",\"lease\":\"ffffffffffffffff\"}", bytes_str("k"), BYTES_EMPTY);
    assert_true(l->pair.lease == -1);
    line_free(l);
}

static void what_would_lose_data_is_refused(void **state)
{
    struct line *l = line_new();
    refuses(l, bytes_str("{\"key\":\"\\ud800\"}"), "an unpaired surrogate in a string");
    refuses(l, bytes_str("{\"key\":\"\\\\ufffd\\udc00\"}"), "an unpaired surrogate in a string");
    refuses(l, bytes_str("{\"key\":\"\xff\"}"), "not UTF-8");
    refuses(l, bytes_str("{\"key\":\"a\",\"key_b64\":\"YQ==\"}"), "\"key_b64\" is given twice");
    refuses(l, bytes_str("{\"key\":\"a\",\"value\":\"1\",\"value\":\"2\"}"),
            "\"value\" is given twice");
    takes(l, "{\"key\":\"\\ufffd\\uFFFD\\n\"}", bytes_str("\xef\xbf\xbd\xef\xbf\xbd\n"),
          BYTES_EMPTY);
    takes(l, "{\"key\":\"\\\\ud800\"}", bytes_str("\\ud800"), BYTES_EMPTY);
    line_free(l);
}

static void what_is_no_pair_is_named(void **state)
{
    struct line *l = line_new();
    refuses(l, bytes_str("{}"), "no \"key\"");
    refuses(l, bytes_str("\"key\""), "not a JSON object");
    refuses(l, bytes_str("{\"key\":1}"), "\"key\" is not a string");
    refuses(l, bytes_str("{\"key_b64\":\"a\"}"), "bad base64");
    refuses(l, bytes_str("{\"key\":\"a\",\"lease\":\"xyz\"}"),
            "bad lease, expecting a hexadecimal ID");
    refuses(l, bytes_str("{\"key\":\"a\""), "invalid JSON at byte 10");
    refuses(l, bytes_str("{\"key\":\"a\"} x"), "invalid JSON at byte 12");
    line_free(l);
}

/* Each pair as `get -w jsonl` prints it is read back as it was. */
static void what_is_printed_is_read(void **state)
{
    static const char *const TEXTS[] = {"a",        "\"\\\n\t<&>",  "\xff\xfe",     "\xe2\x80\xa8",
                                        "\x01\x7f", "\xef\xbf\xbd", "\xed\xa0\x80", ""};
    struct line *l = line_new();
    for (size_t i = 0; i < sizeof TEXTS / sizeof *TEXTS; i++) {
        Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;
        struct bytes text = bytes_str(TEXTS[i]);
        kv.key.len = kv.value.len = text.len;
        kv.key.data = kv.value.data = (uint8_t *)(uintptr_t)text.data;
        kv.lease = INT64_MIN;
        cli_put_pair(&l->k->out, &kv, true);
        int rc = cli_jsonl_line(&l->j, buf_bytes(&l->k->out.buf), &l->pair, &l->k->em);
        if (rc < 0) fail_msg("%s", l->k->em.text);
        assert_true(bytes_eq(l->pair.key, text));
        assert_true(bytes_eq(l->pair.value, text));
        assert_true(l->pair.has_value);
        assert_true(l->pair.lease == INT64_MIN);
        buf_reset(&l->k->out.buf);
    }
    line_free(l);
}

static void read_in(struct test_heap *h, void *arg)
{
    struct cli_jsonl j = {.base64 = false};
    struct cli_pair pair;
    struct errmsg em;
    buf_init(&j.scratch, &h->alloc, 1000);
    int rc = cli_jsonl_line(&j, bytes_str("{\"key\":\"a\\n\",\"value\":\"b\"}"), &pair, &em);
    assert_true(rc == CLI_JSONL_PAIR || rc == E_NOMEM);
    buf_deinit(&j.scratch);
}

static void every_allocation_may_fail(void **state)
{
    assert_true(test_heap_every_failure(read_in, NULL) > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_and_values_in_both_forms),
        cmocka_unit_test(what_would_lose_data_is_refused),
        cmocka_unit_test(what_is_no_pair_is_named),
        cmocka_unit_test(what_is_printed_is_read),
        cmocka_unit_test(every_allocation_may_fail),
    };
    return cmocka_run_group_tests_name("cli json lines", tests, NULL, NULL);
}
