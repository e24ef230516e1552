/* Watchers that start too far ahead, and the linearizable reads that confirm it. */
#include "rpc/rpc_watch_int.h"
#include "watch/ahead.h"
#include "wire.h"

enum { START_FIELD = 3, COMPACTED_FIELD = 5 };

static struct {
    struct rpc_fixture f; /* first */
    struct test_heap heap;
    struct wire wire;
    struct grpc_client_call *call;
    struct rpc_wait *read; /* that the member has not answered */
    size_t responses, canceled;
    uint64_t compacted;
} w;

static void hold_read(void *arg, struct rpc_wait *chain)
{
    assert_true(w.read == NULL && chain->ask == RPC_ASK_READ && chain->next == NULL);
    w.read = chain;
}

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct pb_reader r = pb_reader_of(msg);
    struct pb_field field;
    w.responses++;
    while (pb_next(&r, &field) == 1) {
        if (field.number != COMPACTED_FIELD) continue;
        w.compacted = field.value;
        w.canceled++;
    }
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    w.call = NULL;
}

static int begin(void **state)
{
    static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};
    const struct grpc_client_call_opts o = {.path = "/etcdserverpb.Watch/Watch",
                                            .deadline_ns = GRPC_NEVER,
                                            .kind = GRPC_BIDI,
                                            .events = &EVENTS};
    memset(&w, 0, sizeof w);
    test_heap_init(&w.heap);
    rpc_fixture_init(&w.f, &w.heap.alloc);
    w.f.member.submit = hold_read;
    wire_begin(&w.wire, &w.f.member, &w.heap.alloc, &w.heap.alloc);
    return grpc_client_start(w.wire.client, &o, 1, &w.call);
}

static int end(void **state)
{
    wire_cut(&w.wire);
    wire_end(&w.wire);
    rpc_fixture_deinit(&w.f);
    test_heap_check_empty(&w.heap);
    return 0;
}

static void request(struct bytes msg)
{
    const size_t before = w.responses;
    assert_int_equal(grpc_client_send(w.call, msg), 0);
    assert_true(wire_exchange(&w.wire, false));
    assert_int_equal(w.responses, before + 1);
}

static void watch_from(int64_t start)
{
    uint8_t room[32];
    uint8_t *at = pb_write_len(room, 1, pb_uint_size(START_FIELD, (uint64_t)start));
    at = pb_write_uint(at, START_FIELD, (uint64_t)start);
    request(bytes_of(room, (size_t)(at - room)));
}

static void answer_read(int rc)
{
    struct rpc_wait *read = w.read;
    assert_non_null(read);
    w.read = NULL;
    read->rc = rc;
    loop_post(read->loop, &read->task);
    for (int round = 0; round < 3; round++)
        assert_true(wire_exchange(&w.wire, false));
}

static void only_two_kinds_are_too_far_ahead(void **state)
{
    assert_false(watch_is_too_far_ahead(7 + WATCH_AHEAD_REVISIONS - 1, 7, false));
    assert_true(watch_is_too_far_ahead(7 + WATCH_AHEAD_REVISIONS, 7, false));
    assert_false(watch_is_too_far_ahead(8, 7, true));
    assert_true(watch_is_too_far_ahead(9, 7, true));
    assert_true(watch_is_too_far_ahead(WATCH_NEVER_REVISION - 1, 7, false));
    assert_false(watch_is_too_far_ahead(WATCH_NEVER_REVISION, 7, true));
    watch_from(INT64_MAX - 2);
    watch_from(3);
    assert_null(w.read);
}

static void each_is_canceled_after_a_read_that_began_later(void **state)
{
    for (int i = 0; i < 3; i++)
        watch_from(2 * WATCH_AHEAD_REVISIONS);
    assert_int_equal(w.canceled, 0);
    answer_read(0);
    assert_int_equal(w.canceled, 1);
    answer_read(0);
    assert_int_equal(w.canceled, 3);
    assert_int_equal(w.compacted, 1);
    assert_null(w.read);
}

static void a_member_that_only_lags_cancels_nothing(void **state)
{
    struct mvcc *m = w.f.member.mvcc;
    atomic_store(&w.f.node.health.lineage.restored_ms, 1);
    watch_from(3);
    mvcc_entry_begin(m);
    assert_int_equal(mvcc_write_put(m, bytes_str("k"), bytes_str("v"), 0, NULL), 0);
    mvcc_entry_seal(m, 1, 2);
    answer_read(0);
    assert_int_equal(w.canceled, 0);
}

static void a_failed_read_is_repeated(void **state)
{
    watch_from(2 * WATCH_AHEAD_REVISIONS);
    answer_read(E_TIMEOUT);
    assert_int_equal(w.canceled, 0);
    while (w.read == NULL)
        loop_run_once(w.wire.loop);
    answer_read(0);
    assert_int_equal(w.canceled, 1);
}

static void the_client_may_cancel_during_the_read(void **state)
{
    static const uint8_t CANCEL[] = {0x12, 0};
    watch_from(2 * WATCH_AHEAD_REVISIONS);
    request(bytes_of(CANCEL, sizeof CANCEL));
    answer_read(0);
    assert_int_equal(w.responses, 2);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {CASE(only_two_kinds_are_too_far_ahead),
                                       CASE(each_is_canceled_after_a_read_that_began_later),
                                       CASE(a_member_that_only_lags_cancels_nothing),
                                       CASE(a_failed_read_is_repeated),
                                       CASE(the_client_may_cancel_during_the_read)};
    return cmocka_run_group_tests_name("rpc/watch_ahead", tests, NULL, NULL);
}
