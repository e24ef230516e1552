/* Streams: order, back-pressure, both directions, and ends of every kind. */
#include "client/watch.h"
#include "kit.h"

static struct client_stream *open_stream(struct kit *k, const char *path, struct bytes body,
                                         bool send_body)
{
    struct client_request r = {.path = path, .body = body};
    struct client_stream *s = NULL;
    int rc = client_stream_open(k->c, &r, send_body, &s, &k->st);
    if (rc < 0) fail_msg("%s: %s", err_text(rc), k->st.text);
    return s;
}

static struct bytes count_request(uint8_t out[12], uint64_t count, uint32_t size)
{
    memcpy(out, &count, sizeof count);
    memcpy(out + sizeof count, &size, sizeof size);
    return bytes_of(out, 12);
}

static void expect_next(struct kit *k, struct client_stream *s, uint64_t number, size_t size)
{
    uint64_t seen = 0;
    assert_int_equal(client_stream_next(s, 0, &k->answer, &k->st), 1);
    assert_int_equal(k->answer.len, size);
    memcpy(&seen, k->answer.data, sizeof seen);
    assert_int_equal(seen, number);
}

static void messages_come_in_order_and_then_the_end(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    uint8_t body[12];
    struct client_stream *s = open_stream(k, "/t.T/Count", count_request(body, 1000, 16), true);
    for (uint64_t i = 1000; i > 0; i--)
        expect_next(k, s, i, 16);
    assert_int_equal(client_stream_next(s, 0, &k->answer, &k->st), 0);
    assert_int_equal(client_stream_next(s, 0, &k->answer, &k->st), 0);
    client_stream_close(s);
    kit_free(k);
    fake_stop(f);
}

/* 64 MiB in all, of which only some MiB may wait here while nobody reads. */
static void a_slow_reader_holds_the_server_back(void **state)
{
    enum { COUNT = 64, BYTES = 1024 * 1024 };
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    uint8_t body[12];
    struct client_stream *s = open_stream(k, "/t.T/Count", count_request(body, COUNT, BYTES), true);
    expect_next(k, s, COUNT, BYTES);
    /* Other calls on the same connection go on. */
    for (int i = 0; i < 50; i++)
        kit_echo(k, "meanwhile");
    for (uint64_t i = COUNT - 1; i > 0; i--)
        expect_next(k, s, i, BYTES);
    assert_int_equal(client_stream_next(s, 0, &k->answer, &k->st), 0);
    client_stream_close(s);
    kit_free(k);
    fake_stop(f);
}

/* A message whose buffer is used again has nothing of the one before; who asks with memory of its own, or for small ones only, gets a
 * copy. */
static void messages_of_any_size_and_any_buffer(void **state)
{
    static const uint32_t SIZES[] = {1024 * 1024, 8, 300000, 5 * 1024 * 1024, 9};
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct alloc other = os_heap;
    uint8_t body[12];
    for (size_t i = 0; i < 2 * sizeof SIZES / sizeof *SIZES; i++) {
        uint32_t size = SIZES[i / 2];
        struct client_stream *s = open_stream(k, "/t.T/Count", count_request(body, 6, size), true);
        buf_deinit(&k->answer);
        buf_init(&k->answer, i % 2 == 0 ? &os_heap : &other, size);
        for (uint64_t left = 6; left > 0; left--)
            expect_next(k, s, left, size);
        assert_int_equal(client_stream_next(s, 0, &k->answer, &k->st), 0);
        assert_int_equal(client_stream_send(s, bytes_str("late")), E_CLOSED);
        client_stream_close(s);
    }
    kit_free(k);
    fake_stop(f);
}

static void both_sides_talk(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct client_stream *s = open_stream(k, "/t.T/Chat", BYTES_EMPTY, false);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(client_stream_send(s, bytes_of(&i, sizeof i)), 0);
        assert_int_equal(client_stream_next(s, 0, &k->answer, &k->st), 1);
        assert_memory_equal(k->answer.data, &i, sizeof i);
    }
    client_stream_close(s);
    kit_free(k);
    fake_stop(f);
}

static void nothing_within_the_time_is_told(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct client_stream *s = open_stream(k, "/t.T/Chat", BYTES_EMPTY, false);
    assert_int_equal(client_stream_next(s, 20 * MS, &k->answer, &k->st), E_AGAIN);
    assert_int_equal(client_stream_send(s, bytes_str("x")), 0);
    assert_int_equal(client_stream_next(s, 10000 * MS, &k->answer, &k->st), 1);
    client_stream_close(s);
    kit_free(k);
    fake_stop(f);
}

static void an_error_ends_it_with_words(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct client_stream *s =
        open_stream(k, "/t.T/FailStream",
                    bytes_str("\13etcdserver: mvcc: required revision has been compacted"), true);
    assert_int_equal(client_stream_next(s, 0, &k->answer, &k->st), E_COMPACTED);
    assert_string_equal(k->st.text, "etcdserver: mvcc: required revision has been compacted");
    client_stream_close(s);
    kit_free(k);
    fake_stop(f);
}

static void closing_in_the_middle_leaves_nothing(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    uint8_t body[12];
    for (int i = 0; i < 5; i++) {
        struct client_stream *s =
            open_stream(k, "/t.T/Count", count_request(body, 1000000, 1000), true);
        expect_next(k, s, 1000000, 1000);
        client_stream_close(s);
        kit_echo(k, "after");
    }
    assert_int_equal(atomic_load(&f->accepted), 1);
    kit_free(k);
    fake_stop(f);
}

static void a_server_that_goes_ends_it(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct client_stream *s = open_stream(k, "/t.T/Chat", BYTES_EMPTY, false);
    assert_int_equal(client_stream_send(s, bytes_str("x")), 0);
    assert_int_equal(client_stream_next(s, 0, &k->answer, &k->st), 1);
    fake_stop(f);
    assert_true(client_stream_next(s, 0, &k->answer, &k->st) < 0);
    assert_int_equal(k->st.code, GRPC_UNAVAILABLE);
    client_stream_close(s);
    kit_free(k);
}

static void without_a_server_none_opens(void **state)
{
    struct kit *k = kit_of("unix:/no/such/socket");
    struct client_request r = {.path = "/t.T/Chat", .timeout_ns = 50 * MS};
    struct client_stream *s = NULL;
    assert_int_equal(client_stream_open(k->c, &r, false, &s, &k->st), E_DEADLINE_EXCEEDED);
    assert_null(s);
    kit_free(k);
}

static void a_watch_continues_after_its_last_event(void **state)
{
    static const int64_t NEXT[] = {5, 10, 6};
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct client_watcher watcher = {.key = bytes_str("k"), .next = 5};
    struct client_watch watch;
    client_watch_init(&watch, k->c);
    client_watch_add(&watch, &watcher);
    for (size_t i = 0; i < sizeof NEXT / sizeof *NEXT; i++) {
        assert_int_equal(client_watch_next(&watch, 0, &k->st), 0);
        assert_int_equal(watcher.next, NEXT[i]);
    }
    client_watch_deinit(&watch);
    kit_free(k);
    fake_stop(f);
}

static void a_slow_caller_causes_no_progress_request(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct client_watcher watcher = {.key = bytes_str("k"), .next = 5};
    struct client_watch watch;
    client_watch_init(&watch, k->c);
    watch.progress_interval_ns = 3600 * UINT64_C(1000000000);
    client_watch_add(&watch, &watcher);
    do {
        assert_int_equal(client_watch_next(&watch, 0, &k->st), 0);
    } while (watch.response->n_events == 0);
    watch.progress_due_ns = 0; /* as if the event had taken an hour */
    assert_int_equal(client_watch_next(&watch, 1, &k->st), E_AGAIN);
    assert_int_equal(watch.ignored_requests, 0);
    client_watch_deinit(&watch);
    kit_free(k);
    fake_stop(f);
}

static void a_notice_of_a_hasty_server_moves_no_watcher(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct client_watcher watcher = {.key = bytes_str("k"), .next = 5};
    struct client_watch watch;
    client_watch_init(&watch, k->c);
    client_watch_add(&watch, &watcher);
    watch.tests_progress = watch.wants_progress = true;
    do {
        assert_int_equal(client_watch_next(&watch, 0, &k->st), 0);
    } while (watch.response->watch_id != -1);
    assert_int_equal(watcher.next, 6);
    client_watch_deinit(&watch);
    kit_free(k);
    fake_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_come_in_order_and_then_the_end),
        cmocka_unit_test(a_slow_reader_holds_the_server_back),
        cmocka_unit_test(messages_of_any_size_and_any_buffer),
        cmocka_unit_test(both_sides_talk),
        cmocka_unit_test(nothing_within_the_time_is_told),
        cmocka_unit_test(an_error_ends_it_with_words),
        cmocka_unit_test(closing_in_the_middle_leaves_nothing),
        cmocka_unit_test(a_server_that_goes_ends_it),
        cmocka_unit_test(without_a_server_none_opens),
        cmocka_unit_test(a_watch_continues_after_its_last_event),
        cmocka_unit_test(a_slow_caller_causes_no_progress_request),
        cmocka_unit_test(a_notice_of_a_hasty_server_moves_no_watcher),
    };
    return cmocka_run_group_tests_name("client streams", tests, NULL, NULL);
}
