/* The mark of the last event: which reads it needs, how they are judged, and its line of text. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/crc32c.h"
#include "follow/mark.h"
#include "os/heap.h"
#include "pb/pack.h"

static const char FIRST_LINE[] = "first\n";

static Mvccpb__KeyValue sample(void)
{
    return (Mvccpb__KeyValue){PB_BASE(mvccpb__key_value),
                              .key = pb_binary(bytes_of("k\n\0", 3)),
                              .value = pb_binary(bytes_str("value")),
                              .create_revision = 3,
                              .mod_revision = 9,
                              .version = 2,
                              .lease = 7};
}

static struct follow_mark mark_of(Mvccpb__KeyValue kv, Mvccpb__Event__EventType type)
{
    struct follow_mark m = {0};
    Mvccpb__Event *event = &(Mvccpb__Event){PB_BASE(mvccpb__event), .type = type, .kv = &kv};
    follow_mark_events(&m, &event, 1);
    return m;
}

static bool agrees(const struct follow_mark *m, unsigned step, Mvccpb__KeyValue *kv)
{
    const Etcdserverpb__RangeResponse r = {PB_BASE(etcdserverpb__range_response), .kvs = &kv,
                                           .n_kvs = kv != NULL, .count = kv != NULL};
    return follow_mark_agrees(m, step, &r);
}

static void a_put_must_be_the_same_in_every_field(void **state)
{
    Mvccpb__KeyValue same = sample();
    Mvccpb__KeyValue others[] = {same, same, same, same, same};
    const struct follow_mark m = mark_of(same, MVCCPB__EVENT__EVENT_TYPE__PUT);
    Etcdserverpb__RangeRequest request;
    assert_true(follow_mark_read(&m, 0, &request));
    assert_int_equal(request.revision, 9);
    assert_false(request.count_only);
    assert_true(bytes_eq(bytes_of(request.key.data, request.key.len), bytes_of("k\n\0", 3)));
    assert_false(follow_mark_read(&m, 1, &request));
    assert_true(agrees(&m, 0, &same));
    assert_false(agrees(&m, 0, NULL));
    others[0].value = pb_binary(bytes_str("other"));
    others[1].create_revision++;
    others[2].mod_revision--;
    others[3].version++;
    others[4].lease = 0;
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        assert_false(agrees(&m, 0, &others[i]));
}

static void a_deleted_key_must_vanish_at_that_revision(void **state)
{
    Mvccpb__KeyValue kv = sample();
    const struct follow_mark m = mark_of(kv, MVCCPB__EVENT__EVENT_TYPE__DELETE);
    Etcdserverpb__RangeRequest request;
    for (unsigned step = 0; step < FOLLOW_MARK_READS_MAX; step++) {
        assert_true(follow_mark_read(&m, step, &request));
        assert_int_equal(request.revision, 9 - step);
        assert_int_equal(agrees(&m, step, &kv), step == 1);
        assert_int_equal(agrees(&m, step, NULL), step == 0);
    }
    assert_false(follow_mark_read(&m, FOLLOW_MARK_READS_MAX, &request));
    assert_false(follow_mark_read(&(struct follow_mark){0}, 0, &request));
}

static void a_key_above_the_limit_keeps_the_earlier_mark(void **state)
{
    static const uint8_t KEY[FOLLOW_MARK_KEY_BYTES_MAX + 1];
    struct follow_mark m = {0};
    struct pb_kv kv = {.key = bytes_of(KEY, sizeof KEY - 1), .mod_revision = 5};
    follow_mark_set(&m, &kv, false);
    kv = (struct pb_kv){.key = bytes_of(KEY, sizeof KEY), .mod_revision = 6};
    follow_mark_set(&m, &kv, false);
    assert_int_equal(m.revision, 5);
}

static void a_key_that_one_transaction_puts_and_deletes_keeps_the_earlier_mark(void **state)
{
    Mvccpb__KeyValue kvs[] = {sample(), sample(), sample()};
    Mvccpb__Event *events[] = {&(Mvccpb__Event){PB_BASE(mvccpb__event), .kv = &kvs[0]},
                               &(Mvccpb__Event){PB_BASE(mvccpb__event), .kv = &kvs[1]},
                               &(Mvccpb__Event){PB_BASE(mvccpb__event), .kv = &kvs[2]}};
    struct follow_mark m = {.revision = 5};
    kvs[1].key = pb_binary(bytes_str("other"));
    events[2]->type = MVCCPB__EVENT__EVENT_TYPE__DELETE;
    follow_mark_events(&m, events, 3);
    assert_int_equal(m.revision, 5);
    kvs[0].mod_revision--;
    follow_mark_events(&m, events, 3);
    assert_int_equal(m.revision, 9);
    assert_true(m.deleted);
    events[0] = NULL; /* the search ends at the first event of another revision */
    kvs[1].mod_revision--;
    m.revision = 5;
    follow_mark_events(&m, events, 3);
    assert_int_equal(m.revision, 9);
}

static void behind_a_filter_the_transaction_may_have_undone_the_event(void **state)
{
    Mvccpb__KeyValue kv = sample();
    Mvccpb__KeyValue older = kv;
    Mvccpb__KeyValue other = kv;
    struct follow_mark marks[] = {mark_of(kv, MVCCPB__EVENT__EVENT_TYPE__PUT),
                                  mark_of(kv, MVCCPB__EVENT__EVENT_TYPE__DELETE)};
    older.mod_revision--;
    other.version++;
    for (struct follow_mark *m = marks; m < marks + 2; m++) {
        Etcdserverpb__RangeRequest request;
        m->filtered = true;
        assert_true(follow_mark_read(m, 0, &request));
        assert_false(request.count_only);
        assert_false(follow_mark_read(m, 1, &request));
        assert_true(agrees(m, 0, NULL));
        assert_true(agrees(m, 0, &kv));
        assert_false(agrees(m, 0, &older));
        assert_int_equal(agrees(m, 0, &other), m->deleted);
    }
}

static struct buf text_of(const struct follow_mark *m)
{
    struct buf text;
    buf_init(&text, &os_heap, sizeof FIRST_LINE + FOLLOW_MARK_TEXT_BYTES_MAX);
    assert_int_equal(buf_put_str(&text, FIRST_LINE), 0);
    assert_int_equal(follow_mark_put(&text, m), 0);
    return text;
}

static void the_line_gives_the_mark_back(void **state)
{
    const struct follow_mark marks[] = {
        mark_of(sample(), MVCCPB__EVENT__EVENT_TYPE__PUT),
        mark_of(sample(), MVCCPB__EVENT__EVENT_TYPE__DELETE),
        {.revision = INT64_MAX, .digest = UINT32_MAX, .key_len = FOLLOW_MARK_KEY_BYTES_MAX},
        {.revision = 1, .key_len = 1},
        {.revision = 0}};
    for (const struct follow_mark *m = marks; m < marks + sizeof marks / sizeof *marks; m++) {
        struct follow_mark got = {.revision = 2, .filtered = true};
        struct buf text = text_of(m);
        assert_int_equal(text.len == strlen(FIRST_LINE), m->revision == 0);
        assert_int_equal(buf_put_str(&text, "old tail\n"), 0);
        follow_mark_get(buf_bytes(&text), &got);
        assert_int_equal(got.revision, m->revision);
        assert_true(got.revision == 0 || !got.filtered);
        assert_int_equal(got.deleted, m->deleted);
        assert_int_equal(got.digest, m->digest);
        assert_true(bytes_eq(bytes_of(got.key, got.key_len), bytes_of(m->key, m->key_len)));
        buf_deinit(&text);
    }
}

static void a_changed_or_truncated_file_has_no_mark(void **state)
{
    const struct follow_mark m = mark_of(sample(), MVCCPB__EVENT__EVENT_TYPE__PUT);
    struct buf text = text_of(&m);
    for (size_t i = 0; i < text.len; i++) {
        struct follow_mark got = m;
        follow_mark_get(bytes_of(text.data, i), &got);
        assert_int_equal(got.revision, 0);
        got = m;
        text.data[i] ^= 1;
        follow_mark_get(buf_bytes(&text), &got);
        text.data[i] ^= 1;
        assert_int_equal(got.revision, 0);
    }
    buf_deinit(&text);
}

static void a_line_needs_all_of_its_fields(void **state)
{
    static const char FIELDS[] = "0000000000000009"
                                 "1"
                                 "00000000"
                                 "6b0a00";
    const struct follow_mark m = mark_of(sample(), MVCCPB__EVENT__EVENT_TYPE__DELETE);
    struct buf text = text_of(&m);
    assert_memory_equal(text.data + strlen(FIRST_LINE), FIELDS, strlen(FIELDS));
    for (size_t cut = strlen("6b0a00"); cut <= strlen(FIELDS); cut++) {
        struct follow_mark got = m;
        text.len = strlen(FIRST_LINE) + strlen(FIELDS) - cut;
        assert_int_equal(buf_printf(&text, "%08x\n", (unsigned)crc32c(buf_bytes(&text))), 0);
        follow_mark_get(buf_bytes(&text), &got);
        assert_int_equal(got.revision, 0);
    }
    buf_deinit(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_put_must_be_the_same_in_every_field),
        cmocka_unit_test(a_deleted_key_must_vanish_at_that_revision),
        cmocka_unit_test(a_key_above_the_limit_keeps_the_earlier_mark),
        cmocka_unit_test(a_key_that_one_transaction_puts_and_deletes_keeps_the_earlier_mark),
        cmocka_unit_test(behind_a_filter_the_transaction_may_have_undone_the_event),
        cmocka_unit_test(the_line_gives_the_mark_back),
        cmocka_unit_test(a_changed_or_truncated_file_has_no_mark),
        cmocka_unit_test(a_line_needs_all_of_its_fields),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
