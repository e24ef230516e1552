/* The n-th allocation fails, for every n of every kind of request: its client gets the whole answer or an error, never another
 * answer, and nothing is left behind. The member behind the requests has memory of its own. */
#include "wire.h"

enum { ANSWER_BYTES_MAX = 16384 };

struct request {
    const char *path;
    enum grpc_kind kind;
    const char *bytes;
    size_t len;
};

#define REQUEST(path, kind, bytes)                                                                 \
    {                                                                                              \
        path, kind, bytes, sizeof(bytes) - 1                                                       \
    }
#define ALL_KEYS "\x0a\x01\0\x12\x01\0"

static const struct request REQUESTS[] = {
    REQUEST("/etcdserverpb.KV/Range", GRPC_UNARY, ALL_KEYS),
    REQUEST("/etcdserverpb.KV/Range", GRPC_UNARY,
            ALL_KEYS "\x28\x02\x30\x04\x38\x01"), /* by value */
    REQUEST("/etcdserverpb.KV/RangeStream", GRPC_SERVER_STREAM, ALL_KEYS),
    REQUEST("/etcdserverpb.KV/Put", GRPC_UNARY, "\x0a\x01k\x12\x03new\x20\x01"),
    REQUEST("/etcdserverpb.KV/DeleteRange", GRPC_UNARY, ALL_KEYS "\x18\x01"),
    REQUEST("/etcdserverpb.KV/Txn", GRPC_UNARY, "\x12\x08\x0a\x06" ALL_KEYS),
    REQUEST("/etcdserverpb.KV/Txn", GRPC_UNARY,
            "\x12\x08\x12\x06\x0a\x01z\x12\x01v\x12\x08\x0a\x06" ALL_KEYS),
    REQUEST("/etcdserverpb.KV/Compact", GRPC_UNARY, "\x08\x03"),
    REQUEST("/etcdserverpb.Lease/LeaseGrant", GRPC_UNARY, "\x08\x3c\x10\x08"),
    REQUEST("/etcdserverpb.Lease/LeaseRevoke", GRPC_UNARY, "\x08\x07"),
    REQUEST("/etcdserverpb.Maintenance/Alarm", GRPC_UNARY, "\x08\x01\x10\x09\x18\x01"),
    REQUEST("/etcdserverpb.Maintenance/Status", GRPC_UNARY, ""),
    REQUEST("/etcdserverpb.Maintenance/HashKV", GRPC_UNARY, ""),
    REQUEST("/etcdserverpb.Maintenance/Hash", GRPC_UNARY, ""),
    REQUEST("/etcdserverpb.Cluster/MemberList", GRPC_UNARY, "\x08\x01"),
    REQUEST("/grpc.health.v1.Health/Check", GRPC_UNARY, ""),
    REQUEST("/etcdserverpb.Watch/Watch", GRPC_BIDI, "\x0a\x08" ALL_KEYS "\x18\x01"),
};

/* What the client was told. */
struct told {
    struct grpc_client_call *call;
    uint8_t bytes[ANSWER_BYTES_MAX];
    size_t len;
    bool over;
    enum grpc_code code;
};

struct world {
    struct test_heap heap; /* of the request side */
    struct test_heap rest;
    struct clock clock;
    struct rpc_fixture f;
    unsigned readings_to_limit; /* of the clock, until the memory limit is reached; 0: never */
    bool promoted;
    struct wire wire;
    struct told told;
};

/* --- the member ---------------------------------------------------------------------------------------- */

static uint64_t mono_ns(void *arg)
{
    struct world *w = arg;
    if (w->readings_to_limit > 0 && --w->readings_to_limit == 0) w->f.shed = RPC_SHED_LARGE;
    return 1;
}

static int64_t wall_ns(void *arg)
{
    (void)arg;
    return 1;
}

/* By entries as the log would hold them: three keys, a lease and, for who asks about its upkeep, an alarm. */
static void fill(struct world *w, const struct request *r)
{
    static const struct {
        const char *bytes;
        size_t len;
    } entries[] = {{"\x08\x01\x22\x06\x0a\x01k\x12\x01v", 10},
                   {"\x08\x01\x22\x06\x0a\x01l\x12\x01u", 10},
                   {"\x08\x01\x22\x06\x0a\x01m\x12\x01t", 10},
                   {"\x08\x01\x42\x04\x08\x3c\x10\x07", 8},
                   {"\x08\x01\x52\x06\x08\x01\x10\x09\x18\x01", 10}};
    size_t count = sizeof entries / sizeof *entries - (strstr(r->path, "Maintenance") == NULL);
    for (size_t i = 0; i < count; i++)
        apply_result_free(rpc_fixture_apply(&w->f, bytes_of(entries[i].bytes, entries[i].len)));
}

/* --- the wire ------------------------------------------------------------------------------------------ */

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct told *t = arg;
    (void)call;
    assert_in_range(msg.len, 0, sizeof t->bytes - t->len);
    if (msg.len > 0) memcpy(t->bytes + t->len, msg.data, msg.len);
    t->len += msg.len;
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    struct told *t = arg;
    (void)call;
    t->call = NULL;
    t->over = true;
    t->code = st->code;
}

static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};

static void ask(struct world *w, const struct request *r)
{
    const struct grpc_client_call_opts o = {.path = r->path,
                                            .deadline_ns = GRPC_NEVER,
                                            .kind = r->kind,
                                            .events = &EVENTS,
                                            .arg = &w->told};
    assert_int_equal(grpc_client_start(w->wire.client, &o, 1, &w->told.call), 0);
    assert_int_equal(grpc_client_send(w->told.call, bytes_of(r->bytes, r->len)), 0);
    if (r->kind != GRPC_BIDI) grpc_client_half_close(w->told.call);
    if (!wire_exchange(&w->wire, true)) grpc_client_conn_lost(w->wire.client, "closed");
}

/* --- the world ------------------------------------------------------------------------------------------- */

static void begin(struct world *w, const struct request *r)
{
    memset(w, 0, sizeof *w);
    test_heap_init(&w->heap);
    test_heap_init(&w->rest);
    rpc_fixture_init(&w->f, &w->rest.alloc);
    w->clock = (struct clock){.arg = w, .mono_ns = mono_ns, .wall_ns = wall_ns};
    w->f.member.clock = &w->clock;
    fill(w, r);
    wire_begin(&w->wire, &w->f.member, &w->heap.alloc, &w->rest.alloc);
}

static void end(struct world *w)
{
    wire_cut(&w->wire);
    wire_end(&w->wire);
    rpc_fixture_deinit(&w->f);
    test_heap_check_empty(&w->heap);
    test_heap_check_empty(&w->rest);
}

/* A watch goes on, and may tell the rest later; all others end. */
static void check_told(const struct request *r, const struct told *whole, const struct told *seen)
{
    if (seen->over && seen->code != GRPC_OK) return;
    if (seen->over != whole->over) fail_msg("%s does not end", r->path);
    bool same = seen->len <= whole->len && memcmp(seen->bytes, whole->bytes, seen->len) == 0;
    if (!same || (seen->over && seen->len < whole->len)) fail_msg("%s: another answer", r->path);
}

static void an_answer_is_whole_or_an_error(void **state)
{
    (void)state;
    static struct world w; /* large */
    static struct told whole;
    for (size_t i = 0; i < sizeof REQUESTS / sizeof *REQUESTS; i++) {
        const struct request *r = &REQUESTS[i];
        begin(&w, r);
        ask(&w, r);
        whole = w.told;
        if (r->kind != GRPC_BIDI) assert_true(whole.over);
        if (whole.code != GRPC_OK) fail_msg("%s: code %d", r->path, (int)whole.code);
        assert_true(whole.len > 0);
        end(&w);
        bool failed = true;
        for (size_t n = 1; failed; n++) {
            begin(&w, r);
            w.heap.fail_at = w.heap.allocation_count + n;
            ask(&w, r);
            failed = w.heap.failure_count > 0;
            check_told(r, &whole, &w.told);
            end(&w);
        }
    }
}

static void a_write_that_was_applied_does_not_fail_as_if_refused(void **state)
{
    static const struct request DELETION =
        REQUEST("/etcdserverpb.KV/DeleteRange", GRPC_UNARY, ALL_KEYS "\x18\x01");
    static struct world w; /* large */
    size_t reported = 0;
    bool failed = true;
    for (size_t n = 1; failed; n++) {
        begin(&w, &DELETION);
        w.heap.fail_at = w.heap.allocation_count + n;
        ask(&w, &DELETION);
        failed = w.heap.failure_count > 0;
        if (mvcc_key_count(w.f.member.mvcc) == 0)
            assert_int_not_equal(w.told.code, GRPC_RESOURCE_EXHAUSTED);
        reported += w.told.code == GRPC_UNKNOWN;
        end(&w);
    }
    assert_true(reported > 0);
}

/* The leader makes the change for this member, whose next read then fails. */
static void submit_to_the_leader(void *arg, struct rpc_wait *chain)
{
    struct world *w = LIST_OBJECT(arg, struct world, f);
    for (struct rpc_wait *next = NULL; chain != NULL; chain = next) {
        next = chain->next;
        chain->rc = w->promoted ? E_NOMEM : 0;
        if (chain->ask == RPC_ASK_PROMOTE) {
            rcbuf_unref(chain->entry);
            w->promoted = true;
        }
        loop_post(chain->loop, &chain->task);
    }
}

static void a_promotion_that_was_made_does_not_fail_as_if_refused(void **state)
{
    static const struct request PROMOTION =
        REQUEST("/etcdserverpb.Cluster/MemberPromote", GRPC_UNARY, "\x08\x03");
    static struct world w; /* large */
    begin(&w, &PROMOTION);
    w.f.member.submit = submit_to_the_leader;
    ask(&w, &PROMOTION);
    assert_true(w.promoted);
    assert_int_equal(w.told.code, GRPC_UNAVAILABLE);
    end(&w);
}

/* Both calls open a watch of their own, which may be refused as a stream or as a watcher. A Lock
 * call has its place in the queue by then, and keeps it. */
static void the_memory_limit_refuses_the_watch_of_observe_but_not_of_a_lock(void **state)
{
    static const char HOLDER[] = "\x08\x01\x22\x05\x0a\x03l/1";
    static const struct request WAITS[] = {
        REQUEST("/v3lockpb.Lock/Lock", GRPC_UNARY, "\x0a\x01l\x10\x07"),
        REQUEST("/v3electionpb.Election/Observe", GRPC_SERVER_STREAM, "\x0a\x01l")};
    static struct world w;
    for (const struct request *r = WAITS; r < WAITS + sizeof WAITS / sizeof *WAITS; r++) {
        bool reached = true;
        for (unsigned n = 1; reached; n++) {
            begin(&w, r);
            apply_result_free(rpc_fixture_apply(&w.f, bytes_str(HOLDER)));
            w.readings_to_limit = n;
            ask(&w, r);
            reached = w.readings_to_limit == 0;
            const bool is_lock = r == WAITS;
            if (is_lock || n == 1) assert_int_equal(w.told.over, !is_lock);
            assert_int_equal(w.told.over, w.f.sheds > 0);
            assert_int_equal(w.told.over, w.told.code != GRPC_OK);
            end(&w);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_answer_is_whole_or_an_error),
        cmocka_unit_test(a_write_that_was_applied_does_not_fail_as_if_refused),
        cmocka_unit_test(a_promotion_that_was_made_does_not_fail_as_if_refused),
        cmocka_unit_test(the_memory_limit_refuses_the_watch_of_observe_but_not_of_a_lock),
    };
    return cmocka_run_group_tests_name("rpc_memory", tests, NULL, NULL);
}
