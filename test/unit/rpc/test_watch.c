/* Watch streams on an io thread: on a member that loses its leader, and behind many small revisions. */
#include "rpc/rpc_count.h"
#include "rpc/rpc_hub.h"
#include "rpc/rpc_watch_int.h"
#include "wire.h"

struct world {
    struct test_heap heap;
    struct fake_backend store;
    struct rpc_member member;
    struct wire wire;
    const char *leads; /* whether there is a leader, a digit for each look; the last one lasts */
};

/* What a client was told. */
struct told {
    struct grpc_client_call *call;
    size_t messages;
    bool over;
    enum grpc_code code;
    char text[64];
};

static void status(void *arg, struct rpc_status *out)
{
    struct world *w = arg;
    rpc_fixture_status(NULL, out);
    if (*w->leads == '0') out->leader = 0;
    if (w->leads[1] != '\0') w->leads++;
}

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    (void)call, (void)msg;
    ((struct told *)arg)->messages++;
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    struct told *t = arg;
    (void)call;
    t->over = true;
    t->code = st->code;
    assert_in_range(st->text.len, 0, sizeof t->text - 1);
    memcpy(t->text, st->text.data, st->text.len);
}

static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};

/* A stream with one watcher. */
static void watch(struct world *w, struct told *t, bool wants_leader)
{
    static const uint8_t CREATE[] = {0x0a, 5, 0x0a, 3, 'a', '/', 'k'};
    const struct grpc_field wish = {bytes_str("hasleader"), bytes_str("true")};
    const struct grpc_client_call_opts o = {.path = "/etcdserverpb.Watch/Watch",
                                            .fields = &wish,
                                            .field_count = wants_leader ? 1 : 0,
                                            .deadline_ns = GRPC_NEVER,
                                            .kind = GRPC_BIDI,
                                            .events = &EVENTS,
                                            .arg = t};
    memset(t, 0, sizeof *t);
    assert_int_equal(grpc_client_start(w->wire.client, &o, 1, &t->call), 0);
    assert_int_equal(grpc_client_send(t->call, bytes_of(CREATE, sizeof CREATE)), 0);
    assert_true(wire_exchange(&w->wire, false));
}

static void begin(struct world *w, const char *leads)
{
    memset(w, 0, sizeof *w);
    w->leads = leads;
    test_heap_init(&w->heap);
    fake_backend_init(&w->store);
    rpc_fixture_open(&w->member, w, &w->heap.alloc, &w->store.face);
    w->member.status = status;
    wire_begin(&w->wire, &w->member, &w->heap.alloc, &w->heap.alloc);
}

static void end(struct world *w)
{
    wire_cut(&w->wire);
    wire_end(&w->wire);
    rpc_fixture_close(&w->member);
    fake_backend_deinit(&w->store);
    test_heap_check_empty(&w->heap);
}

static void without_a_leader_it_does_not_begin(void **state)
{
    (void)state;
    struct world w;
    struct told wishes, does_not;
    begin(&w, "0");
    watch(&w, &wishes, true);
    watch(&w, &does_not, false);
    assert_true(wishes.over);
    assert_string_equal(wishes.text, "etcdserver: no leader");
    assert_int_equal(wishes.messages, 0);
    assert_int_equal(does_not.messages, 1);
    end(&w);
}

static void put(struct world *w, const char *key)
{
    const uint64_t index = (uint64_t)mvcc_revision(w->member.mvcc);
    mvcc_entry_begin(w->member.mvcc);
    assert_int_equal(mvcc_write_put(w->member.mvcc, bytes_str(key), bytes_str("v"), 0, NULL), 0);
    mvcc_entry_seal(w->member.mvcc, index, 2);
}

static void one_round_catches_up_with_many_revisions(void **state)
{
    (void)state;
    enum { REVISIONS = 50 };
    struct world w;
    struct told told;
    struct rpc_watch_counts counts = {0};
    begin(&w, "1");
    watch(&w, &told, false);
    for (uint64_t index = 1; index <= REVISIONS; index++) {
        put(&w, "a/k");
        rpc_hub_publish(w.member.hub, &(struct loop_batch){0});
    }
    loop_run_once(w.wire.loop);
    rpc_thread_watches(w.wire.thread, &counts);
    assert_int_equal(counts.events, REVISIONS);
    end(&w);
}

/* Returns whether the thread was woken. */
static bool publish(struct world *w)
{
    rpc_hub_publish(w->member.hub, &(struct loop_batch){0});
    bool woken = atomic_load(&w->wire.thread->watch->posted);
    loop_run_once(w->wire.loop);
    assert_true(wire_exchange(&w->wire, false));
    return woken;
}

static void revisions_of_other_directories_seldom_wake_the_thread(void **state)
{
    struct world w;
    struct told told;
    unsigned wakes = 0;
    begin(&w, "1");
    watch(&w, &told, false);
    for (int i = 0; i < 100; i++) {
        put(&w, "b/k");
        wakes += publish(&w);
    }
    assert_int_equal(wakes, 3);
    put(&w, "a/k");
    assert_true(publish(&w));
    assert_int_equal(told.messages, 2);
    end(&w);
}

/* Kubernetes' consistent reads wait for this response. */
static void progress_is_reported_of_revisions_that_would_not_wake_the_thread(void **state)
{
    static const uint8_t PROGRESS[] = {0x1a, 0};
    struct world w;
    struct told told;
    begin(&w, "1");
    watch(&w, &told, false);
    put(&w, "b/k");
    assert_false(publish(&w));
    assert_int_equal(grpc_client_send(told.call, bytes_of(PROGRESS, sizeof PROGRESS)), 0);
    assert_true(wire_exchange(&w.wire, false));
    assert_int_equal(told.messages, 2);
    put(&w, "b/k"); /* applied, but not yet passed on */
    assert_int_equal(grpc_client_send(told.call, bytes_of(PROGRESS, sizeof PROGRESS)), 0);
    assert_true(wire_exchange(&w.wire, false));
    assert_int_equal(told.messages, 2);
    assert_true(publish(&w));
    assert_int_equal(told.messages, 3);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_round_catches_up_with_many_revisions),
        cmocka_unit_test(revisions_of_other_directories_seldom_wake_the_thread),
        cmocka_unit_test(progress_is_reported_of_revisions_that_would_not_wake_the_thread),
        cmocka_unit_test(without_a_leader_it_does_not_begin),
    };
    return cmocka_run_group_tests_name("rpc/watch", tests, NULL, NULL);
}
