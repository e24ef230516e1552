/* What the clients of an isolated member are told, and when. The test is the member. */
#include "health/health_int.h"
#include "rpc/admit/away.h"
#include "rpc/rpc_hub.h"
#include "rpc/rpc_int.h"
#include "wire.h"

#define MS         INT64_C(1000000)
#define DELETE     "/etcdserverpb.KV/DeleteRange"
#define RANGE      "/etcdserverpb.KV/Range"
#define SNAPSHOT   "/etcdserverpb.Maintenance/Snapshot"
#define WATCH      "/etcdserverpb.Watch/Watch"
#define KEEP_ALIVE "/etcdserverpb.Lease/LeaseKeepAlive"

enum { GO = 1, WANTS_LEADER = 2, TOKEN = 4, PLAIN_GRPC_GO = 8, RECONNECTS = 16 };
enum { QUEUED = 64 }; /* the call leaves at the next settle() */
enum { HOLD_MS = 70, E_MS = 1000 };

static struct {
    struct test_heap heap;
    struct fake_backend store;
    struct node_status node;
    struct rpc_member member;
    struct wire wire;
    struct rpc_wait *asked;
    struct rpc_tries tries;
    int64_t now_ns;
    bool leaderless;
    bool may_close; /* the connection */
} w;

struct call {
    struct grpc_client_call *grpc;
    char text[96]; /* of its error */
    bool unprocessed;
};

static uint64_t now(void *arg)
{
    return (uint64_t)w.now_ns;
}

static void status(void *arg, struct rpc_status *out)
{
    *out = (struct rpc_status){.leader = w.leaderless ? 0 : 9};
}

static void submit(void *arg, struct rpc_wait *wait)
{
    assert_null(w.asked);
    rcbuf_unref(wait->entry);
    wait->entry = NULL;
    w.asked = wait;
}

static void settle(void)
{
    for (int i = 0; i < 4; i++)
        assert_true(wire_exchange(&w.wire, false) || w.may_close);
}

static void answer(int rc)
{
    struct rpc_wait *wait = w.asked;
    assert_non_null(wait);
    w.asked = NULL;
    wait->rc = rc;
    if (wait->ask == RPC_ASK_LEASE) wait->lease->done = rc == 0;
    loop_post(wait->loop, &wait->task);
    settle();
}

/* Moves the clock, and fires the thread's timer if it runs. */
static void pass_ms(int64_t ms)
{
    w.now_ns += ms * MS;
    if (w.wire.thread->failover.armed) rpc__failover_check(w.wire.thread);
    settle();
}

static void isolate(struct health_isolation i)
{
    health__isolation_publish(&w.node.health, i);
    rpc_thread_health_changed(w.wire.thread);
}

static const struct health_isolation ISOLATED = {.isolated = true};
static const struct health_isolation STARVED = {.isolated = true, .starved = true};
static const struct health_isolation LEFT_OUT = {
    .isolated = true, .others_led = true, .starved = true};

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    /* Only the end of a call matters. */
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    struct call *c = arg;
    c->unprocessed = st->unprocessed;
    (void)snprintf(c->text, sizeof c->text, "%.*s", (int)st->text.len, (const char *)st->text.data);
}

static void say(const struct call *c, const char *request)
{
    assert_int_equal(grpc_client_send(c->grpc, bytes_str(request)), 0);
    settle();
}

static struct call *start(const char *path, unsigned traits, const char *request)
{
    static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};
    static struct call calls[8];
    static size_t turn;
    struct call *c = &calls[turn++ % 8];
    const struct grpc_field fields[] = {
        {bytes_str(traits & RECONNECTS ? GRPC_FAILOVER_FIELD : "other"), bytes_str("false")},
        {bytes_str("user-agent"),
         bytes_str(traits & (GO | PLAIN_GRPC_GO) ? "app grpc-go/1.8" : "grpc-java/1.8")},
        {bytes_str(traits & PLAIN_GRPC_GO ? "other" : "client-api-version"), bytes_str("3.7")},
        {bytes_str("hasleader"), bytes_str(traits & WANTS_LEADER ? "true" : "false")},
        {bytes_str(traits & TOKEN ? "token" : "other"), bytes_str("t")}};
    const struct grpc_client_call_opts o = {.path = path,
                                            .fields = fields,
                                            .field_count = 5,
                                            .deadline_ns = GRPC_NEVER,
                                            .kind = GRPC_BIDI,
                                            .events = &EVENTS,
                                            .arg = c};
    *c = (struct call){0};
    assert_int_equal(grpc_client_start(w.wire.client, &o, 1, &c->grpc), 0);
    if (request != NULL) assert_int_equal(grpc_client_send(c->grpc, bytes_str(request)), 0);
    if (!(traits & QUEUED)) settle();
    return c;
}

static int begin(void **state)
{
    static const struct clock CLOCK = {.mono_ns = now};
    memset(&w, 0, sizeof w);
    w.now_ns = E_MS * MS;
    test_heap_init(&w.heap);
    fake_backend_init(&w.store);
    rpc_fixture_open(&w.member, NULL, &w.heap.alloc, &w.store.face);
    w.member.clock = &CLOCK;
    w.member.node = &w.node;
    w.member.tries = &w.tries;
    w.member.status = status;
    w.member.submit = submit;
    w.member.election_ns = E_MS * MS;
    w.member.timeout_ms = UINT64_C(100) * HOLD_MS;
    wire_begin(&w.wire, &w.member, &w.heap.alloc, &w.heap.alloc);
    return 0;
}

static int end(void **state)
{
    wire_cut(&w.wire);
    wire_end(&w.wire);
    rpc_fixture_close(&w.member);
    fake_backend_deinit(&w.store);
    test_heap_check_empty(&w.heap);
    return 0;
}

/* Requests, as protobuf. */
static const char KEY[] = "\n\1k";
static const char SERIALIZABLE[] = "\n\1k\70\1";
static const char LEASE[] = "\10\2";
static const char WATCH_KEY[] = "\n\3\n\1k";
static const char WATCH_QUIET_KEY[] = "\n\3\n\1q";

static void a_refusal_is_held(void **state)
{
    isolate(ISOLATED);
    const struct call *c = start(DELETE, GO, KEY);
    answer(E_STEPPED_ASIDE);
    pass_ms(HOLD_MS - 1);
    assert_string_equal(c->text, "");
    pass_ms(1);
    assert_string_equal(c->text, "there is no connection available");
}

static void a_held_call_is_served_when_the_isolation_ends(void **state)
{
    isolate(ISOLATED);
    const struct call *c = start(DELETE, GO, KEY);
    answer(E_STEPPED_ASIDE);
    isolate((struct health_isolation){0});
    pass_ms(1);
    answer(E_PERMISSION_DENIED);
    assert_string_equal(c->text, err_text(E_PERMISSION_DENIED));
}

static void a_write_that_raft_has_had_is_not_repeated(void **state)
{
    isolate(ISOLATED);
    const struct call *c = start(DELETE, GO, KEY);
    w.asked->waiter.term = 2;
    answer(E_STEPPED_ASIDE);
    assert_string_equal(c->text, err_text(E_STEPPED_ASIDE));
}

static void a_list_of_leases_ends_when_the_member_stops(void **state)
{
    const struct call *c = start("/etcdserverpb.Lease/LeaseLeases", GO, "");
    answer(E_STOPPED);
    assert_string_equal(c->text, err_text(E_STOPPED));
}

static void other_clients_do_not_move(void **state)
{
    isolate(ISOLATED);
    for (unsigned traits = 0; traits <= PLAIN_GRPC_GO; traits += PLAIN_GRPC_GO) {
        const struct call *c = start(DELETE, traits, KEY);
        assert_false(w.asked->waiter.moves);
        answer(E_STEPPED_ASIDE);
        assert_string_equal(c->text, err_text(E_STEPPED_ASIDE));
    }
}

static void a_call_that_keeps_coming_back_waits_here(void **state)
{
    isolate(ISOLATED);
    for (int tries = 0; tries < 100; tries++) {
        (void)start(DELETE, GO, KEY);
        const bool moves = w.asked->waiter.moves;
        assert_int_equal(moves, tries < 19);
        answer(moves ? E_STEPPED_ASIDE : E_DEADLINE_EXCEEDED);
        pass_ms(25 + (moves ? HOLD_MS : 100 * HOLD_MS));
    }
    (void)start(DELETE, GO, "\n\1z");
    assert_true(w.asked->waiter.moves);
    answer(E_STOPPED);
}

static void a_slow_member_holds_only_the_first_try_of_a_client_with_one_endpoint(void **state)
{
    isolate((struct health_isolation){.isolated = true, .slow = true});
    for (int tries = 0; tries < 8; tries++) {
        const struct call *c = start(DELETE, GO, KEY);
        answer(E_STEPPED_ASIDE);
        assert_string_equal(c->text, tries == 0 ? "" : "there is no connection available");
        pass_ms(25 + (tries == 0 ? HOLD_MS : 0));
    }
    (void)start(DELETE, GO, KEY);
    assert_false(w.asked->waiter.moves);
    answer(E_STOPPED);
}

static void every_stream_that_requires_a_leader_ends_without_one(void **state)
{
    const struct call *calls[] = {start(WATCH, WANTS_LEADER, WATCH_KEY),
                                  start(WATCH, WANTS_LEADER, NULL),
                                  start(KEEP_ALIVE, GO | WANTS_LEADER, NULL)};
    const struct call *plain = start(KEEP_ALIVE, GO, NULL);
    w.leaderless = true;
    isolate(ISOLATED);
    pass_ms(E_MS);
    assert_string_equal(calls[0]->text, "");
    isolate(STARVED);
    pass_ms(HOLD_MS);
    for (size_t i = 0; i < 3; i++)
        assert_string_equal(calls[i]->text, err_text(E_NO_LEADER));
    assert_string_equal(plain->text, "");
}

static void renewals_move_unless_the_leader_answers_them(void **state)
{
    isolate(LEFT_OUT);
    for (int round = 0; round < 3; round++) {
        const bool answered = round == 1; /* earlier answers do not count once it leads itself */
        atomic_store(&w.node.leader, round == 2);
        const struct call *c = start(KEEP_ALIVE, GO | WANTS_LEADER, LEASE);
        pass_ms(E_MS);
        pass_ms(E_MS);
        assert_string_equal(c->text, answered ? "" : err_text(E_STEPPED_ASIDE));
        answer(0);
    }
}

static void renewals_with_a_token_stay_while_a_leader_is_known(void **state)
{
    isolate(LEFT_OUT);
    const struct call *c = start(KEEP_ALIVE, GO | WANTS_LEADER | TOKEN, LEASE);
    pass_ms(E_MS);
    pass_ms(E_MS);
    assert_string_equal(c->text, "");
    answer(0);
}

/* The outcome does not matter, and this member has no users. */
static void log_in(void)
{
    assert_string_not_equal(start("/etcdserverpb.Auth/Authenticate", GO, "\n")->text, "");
}

static void a_login_outlasts_two_changes_of_the_leader(void **state)
{
    const struct call *c = start("/etcdserverpb.Auth/Authenticate", GO, "\n\1u");
    for (int changes = 0; changes < 3; changes++) {
        assert_string_equal(c->text, "");
        answer(E_LEADER_CHANGED);
    }
    assert_string_equal(c->text, err_text(E_LEADER_CHANGED));
}

static void renewals_after_a_login_move_only_to_a_known_leader(void **state)
{
    log_in();
    const struct call *c = start(KEEP_ALIVE, GO | WANTS_LEADER, LEASE);
    w.leaderless = true;
    isolate(ISOLATED);
    pass_ms(E_MS);
    pass_ms(E_MS);
    assert_string_equal(c->text, "");
    isolate((struct health_isolation){.isolated = true, .others_led = true});
    pass_ms(E_MS);
    pass_ms(E_MS);
    assert_string_equal(c->text, err_text(E_STEPPED_ASIDE));
    answer(0);
}

static void other_renewals_move_without_any_leader(void **state)
{
    const struct call *c = start(KEEP_ALIVE, GO | WANTS_LEADER, LEASE);
    w.leaderless = true;
    isolate(ISOLATED);
    pass_ms(E_MS);
    pass_ms(E_MS);
    assert_string_equal(c->text, err_text(E_STEPPED_ASIDE));
    answer(E_NO_LEADER);
}

static void a_watch_stays_after_a_login_that_gave_no_token(void **state)
{
    log_in();
    const struct call *c = start(WATCH, GO, WATCH_KEY);
    isolate(LEFT_OUT);
    pass_ms(E_MS);
    assert_string_equal(c->text, "");
}

static void put_key(raft_index index)
{
    mvcc_entry_begin(w.member.mvcc);
    assert_int_equal(mvcc_write_put(w.member.mvcc, bytes_str("k"), bytes_str("v"), 0, NULL), 0);
    mvcc_entry_seal(w.member.mvcc, index, 2);
    rpc_hub_publish(w.member.hub, &(struct loop_batch){0});
}

static void a_watch_stays_if_it_would_resume_with_an_event_from_before_its_start(void **state)
{
    put_key(1);
    const struct call *stay[] = {start(WATCH, GO, WATCH_KEY), start(WATCH, GO, "\n\6\n\1a\22\1l")};
    const struct call *move[] = {start(WATCH, GO, WATCH_QUIET_KEY),
                                 start(WATCH, GO, "\n\6\n\1a\22\1k")};
    isolate(LEFT_OUT);
    pass_ms(E_MS);
    for (size_t i = 0; i < 2; i++) {
        assert_string_equal(stay[i]->text, "");
        assert_string_equal(move[i]->text, err_text(E_STEPPED_ASIDE));
    }
    put_key(2);
    say(stay[0], WATCH_QUIET_KEY); /* lets the thread deliver the event */
    pass_ms(E_MS);
    assert_string_equal(stay[0]->text, err_text(E_STEPPED_ASIDE));
}

static void the_revisions_of_many_watchers_are_read_in_several_checks(void **state)
{
    put_key(1);
    const struct call *c = start(WATCH, GO, WATCH_QUIET_KEY);
    for (int i = 0; i < 300; i++)
        say(c, WATCH_QUIET_KEY);
    isolate(LEFT_OUT);
    /* The loop must not run between the two checks, or its real timer may start the second. */
    w.now_ns += E_MS * MS;
    rpc__failover_check(w.wire.thread);
    assert_false(list_empty(&w.wire.thread->failover.watched));
    pass_ms(0);
    assert_string_equal(c->text, err_text(E_STEPPED_ASIDE));
}

static void a_plain_watch_moves_only_if_it_can_resume(void **state)
{
    const struct call *busy = start(WATCH, GO, WATCH_KEY);
    const struct call *quiet = start(WATCH, GO, WATCH_KEY);
    const struct call *others[] = {start(WATCH, 0, WATCH_KEY), start(WATCH, GO | TOKEN, WATCH_KEY)};
    say(quiet, WATCH_QUIET_KEY);
    put_key(1);
    atomic_store(&w.node.health.others_compacted, 2);
    isolate(STARVED);
    pass_ms(E_MS);
    assert_string_equal(busy->text, "");
    isolate(LEFT_OUT);
    pass_ms(E_MS);
    assert_string_equal(busy->text, err_text(E_STEPPED_ASIDE));
    assert_string_equal(quiet->text, "");
    assert_int_equal(grpc_client_send(quiet->grpc, bytes_of("\x1a", 2)), 0); /* progress */
    settle();
    pass_ms(E_MS);
    assert_string_equal(quiet->text, err_text(E_STEPPED_ASIDE));
    assert_string_equal(others[0]->text, "");
    assert_string_equal(others[1]->text, "");
}

static void step_aside(bool led_elsewhere)
{
    health__condition_publish(&w.node.health,
                              (struct health_condition){1 << HEALTH_DISK_FULL, .refuses = true});
    isolate((struct health_isolation){.led_elsewhere = led_elsewhere});
    w.may_close = led_elsewhere;
}

/* The new connection belongs to another I/O thread. */
static void reconnect_after_ms(int64_t ms)
{
    wire_cut(&w.wire);
    wire_end(&w.wire);
    wire_begin(&w.wire, &w.member, &w.heap.alloc, &w.heap.alloc);
    w.now_ns += ms * MS;
}

static void old_data_is_left_to_the_members_with_a_leader(void **state)
{
    static const char *const CALLS[][2] = {{RANGE, KEY},
                                           {RANGE, SERIALIZABLE},
                                           {"/etcdserverpb.KV/RangeStream", SERIALIZABLE},
                                           {"/etcdserverpb.KV/Txn", "\22\7\n\5\n\1k\70\1"},
                                           {SNAPSHOT, ""}};
    step_aside(true);
    for (size_t i = 0; i < sizeof CALLS / sizeof *CALLS; i++) {
        assert_true(start(CALLS[i][0], 0, CALLS[i][1])->unprocessed);
        assert_null(w.asked);
        reconnect_after_ms(0);
    }
}

static void the_last_copy_stays_readable(void **state)
{
    step_aside(false);
    assert_string_equal(start(RANGE, 0, SERIALIZABLE)->text, "");
    assert_false(grpc_client_conn_draining(w.wire.client));
}

static void nobody_is_turned_away_without_a_leader_elsewhere(void **state)
{
    step_aside(false);
    const struct call *c = start(DELETE, 0, KEY);
    answer(E_STEPPED_ASIDE);
    assert_string_equal(c->text, err_text(E_STEPPED_ASIDE));
    assert_false(grpc_client_conn_draining(w.wire.client));
}

static void a_write_from_before_the_member_stepped_aside_is_not_turned_away(void **state)
{
    const struct call *earlier = start(DELETE, 0, KEY);
    step_aside(true);
    assert_true(start(DELETE, 0, NULL)->unprocessed);
    answer(E_STEPPED_ASIDE);
    assert_string_equal(earlier->text, err_text(E_STEPPED_ASIDE));
    assert_false(earlier->unprocessed);
}

static void go_leaves_with_its_retry_text_until_it_has_shown_to_have_no_choice(void **state)
{
    step_aside(true);
    for (int tries = 1; tries <= 7; tries++) {
        const struct call *c = start(DELETE, GO, KEY);
        assert_string_equal(c->text,
                            tries == 6 ? err_text(E_STEPPED_ASIDE) : GRPC_FAILOVER_GO_TEXT);
        assert_int_equal(grpc_client_conn_draining(w.wire.client), tries != 6);
        reconnect_after_ms(530);
    }
}

static void equal_calls_at_another_pace_are_not_tries_of_one(void **state)
{
    step_aside(true);
    for (int calls = 0; calls < 10; calls++) {
        assert_string_equal(start(DELETE, GO, KEY)->text, GRPC_FAILOVER_GO_TEXT);
        reconnect_after_ms(600);
    }
}

/* A busy client has them on their way before the first GOAWAY arrives. */
static void equal_calls_at_one_time_are_not_tries_of_one(void **state)
{
    enum { CALLS = 8 };
    struct call *calls[CALLS];
    step_aside(true);
    for (int i = 0; i < CALLS; i++)
        calls[i] = start(DELETE, GO | QUEUED, KEY);
    settle();
    for (int i = 0; i < CALLS; i++)
        assert_string_equal(calls[i]->text, GRPC_FAILOVER_GO_TEXT);
}

/* Returns the milliseconds until the call ends, but at most three election timeouts. */
static int ms_until_end(const struct call *c)
{
    enum { TIMER_MS = 18 };
    int ms = 0;
    for (; c->text[0] == '\0' && ms < 3 * E_MS; ms += TIMER_MS)
        pass_ms(TIMER_MS);
    return ms;
}

static void expect_dismissal(unsigned traits, int least_ms, int most_ms)
{
    const struct call *c = start(KEEP_ALIVE, traits, LEASE);
    assert_in_range(ms_until_end(c), least_ms, most_ms);
    assert_string_equal(c->text, err_text(E_STEPPED_ASIDE));
    assert_true(grpc_client_conn_draining(w.wire.client));
}

static void a_member_that_has_stepped_aside_holds_no_renewal(void **state)
{
    static const unsigned CLIENTS[] = {0, GO, GO | TOKEN, RECONNECTS};
    step_aside(true);
    for (size_t i = 0; i < sizeof CLIENTS / sizeof *CLIENTS; i++) {
        expect_dismissal(CLIENTS[i], E_MS * 3 / 4, E_MS);
        answer(E_TIMEOUT);
        reconnect_after_ms(0);
    }
}

/* Applies an entry whose `field` of InternalRaftRequest is the encoded `request`. */
static void apply(struct rpc_fixture *f, uint32_t field, const char *request)
{
    uint8_t entry[64];
    uint8_t *end = pb_write_bytes(entry, field, bytes_str(request));
    end = pb_write_bytes(end, 100, bytes_str("\10\1"));
    apply_result_free(rpc_fixture_apply(f, bytes_of(entry, (size_t)(end - entry))));
}

static void renewals_leave_at_once_if_the_users_may_be_outdated(void **state)
{
    enum { FIELD_AUTH_ENABLE = 1000, FIELD_USER_ADD = 1100, FIELD_USER_GRANT_ROLE = 1104 };
    static struct rpc_fixture users;
    rpc_fixture_init(&users, &w.heap.alloc);
    w.member.auth = &users.auth;
    const struct call *open = start(KEEP_ALIVE, GO, NULL);
    step_aside(true);
    pass_ms(E_MS);
    assert_string_equal(open->text, "");
    apply(&users, FIELD_USER_ADD, "\n\4root\32\2\10\1");
    apply(&users, FIELD_USER_GRANT_ROLE, "\n\4root\22\4root");
    apply(&users, FIELD_AUTH_ENABLE, "");
    step_aside(false);
    pass_ms(E_MS);
    assert_string_equal(open->text, "");
    step_aside(true);
    pass_ms(HOLD_MS);
    assert_string_equal(open->text, err_text(E_STEPPED_ASIDE));
    reconnect_after_ms(0);
    assert_true(start(KEEP_ALIVE, 0, LEASE)->unprocessed);
    reconnect_after_ms(0);
    rpc_fixture_deinit(&users);
}

static void renewals_leave_sooner_until_the_leader_answers_one(void **state)
{
    struct call *calls[3];
    step_aside(true);
    for (size_t i = 0; i < 3; i++)
        calls[i] = start(KEEP_ALIVE, GO, NULL);
    for (size_t i = 0; i < 3; i++) {
        say(calls[i], LEASE);
        assert_int_equal(ms_until_end(calls[i]) < E_MS / 4, i == 1);
        answer(i == 0 ? E_TIMEOUT : 0);
    }
}

static void renewals_that_a_distant_leader_answers_stay(void **state)
{
    const struct call *c = start(KEEP_ALIVE, GO, NULL);
    step_aside(true);
    rpc_thread_drain(w.wire.thread);
    for (int renewals = 0; renewals < 3; renewals++) {
        say(c, LEASE);
        for (int ms = 0; ms < E_MS * 3 / 4; ms += HOLD_MS)
            pass_ms(HOLD_MS);
        answer(0);
        assert_true(ms_until_end(c) >= 3 * E_MS);
    }
}

/* Returns a stream that was answered before the stop began, and now waits for its next answer. */
static const struct call *renew_across_a_stop(bool led_elsewhere)
{
    const struct call *c = start(KEEP_ALIVE, GO, LEASE);
    answer(0);
    isolate((struct health_isolation){.led_elsewhere = led_elsewhere});
    rpc_thread_drain(w.wire.thread);
    say(c, LEASE);
    return c;
}

static void a_leader_that_answers_gets_half_the_request_timeout(void **state)
{
    const struct call *c = renew_across_a_stop(true);
    assert_true(ms_until_end(c) >= 3 * E_MS);
    assert_in_range(ms_until_end(c), 1, E_MS / 2);
    answer(E_STOPPED);
}

static void the_answers_of_a_lost_leader_keep_no_renewal(void **state)
{
    assert_in_range(ms_until_end(renew_across_a_stop(false)), E_MS * 3 / 4, E_MS);
    answer(E_STOPPED);
}

static void a_renewal_stays_while_its_client_could_log_in_nowhere(void **state)
{
    const struct call *c = start(KEEP_ALIVE, GO | TOKEN, LEASE);
    step_aside(false);
    assert_true(ms_until_end(c) >= 3 * E_MS);
    step_aside(true);
    assert_in_range(ms_until_end(c), E_MS * 3 / 4, E_MS);
    answer(0);
}

/* The peers report a dead leader for a while, and a new one must have time to answer. */
static void a_rare_renewal_outlasts_the_death_of_the_leader(void **state)
{
    const struct call *c = start(KEEP_ALIVE, GO | TOKEN, LEASE);
    answer(0);
    w.now_ns += 20000 * MS;
    step_aside(true);
    say(c, LEASE);
    assert_true(ms_until_end(c) >= 3 * E_MS);
    step_aside(false);
    pass_ms(E_MS);
    step_aside(true);
    assert_true(ms_until_end(c) >= 2 * E_MS);
    answer(0);
}

static void renewals_that_require_a_missing_leader_lose_their_connection(void **state)
{
    w.leaderless = true;
    for (int aside = 0; aside < 2; aside++) {
        if (aside) step_aside(false);
        w.may_close = aside;
        const struct call *c = start(KEEP_ALIVE, GO | WANTS_LEADER, NULL);
        assert_string_equal(c->text, err_text(E_NO_LEADER));
        assert_int_equal(grpc_client_conn_draining(w.wire.client), aside);
    }
}

static void an_early_election_refuses_no_call_that_requires_a_leader(void **state)
{
    w.leaderless = true;
    isolate((struct health_isolation){.follows = true});
    assert_string_equal(start(WATCH, GO | WANTS_LEADER, WATCH_KEY)->text, "");
    isolate((struct health_isolation){0});
    assert_string_equal(start(WATCH, GO | WANTS_LEADER, WATCH_KEY)->text, err_text(E_NO_LEADER));
}

static void stall(bool hangs)
{
    health__condition_publish(
        &w.node.health, (struct health_condition){hangs << HEALTH_WAL_HUNG, .refuses = hangs});
    isolate((struct health_isolation){.led_elsewhere = true});
}

static void a_watch_that_would_not_resume_outlasts_a_stall_but_no_full_disk(void **state)
{
    const struct call *moving = start(WATCH, GO, WATCH_KEY);
    const struct call *c = start(WATCH, 0, WATCH_KEY);
    for (int stalls = 0; stalls < 2; stalls++) {
        stall(false);
        stall(true);
        pass_ms(100 * HOLD_MS - 1);
        assert_string_equal(moving->text, err_text(E_STEPPED_ASIDE));
        assert_string_equal(c->text, "");
    }
    pass_ms(1);
    assert_string_equal(c->text, err_text(E_STEPPED_ASIDE));
    stall(false);
    c = start(WATCH, 0, WATCH_KEY);
    step_aside(true);
    settle();
    assert_string_equal(c->text, err_text(E_STEPPED_ASIDE));
}

static void a_sole_voter_keeps_its_renewals(void **state)
{
    const struct call *c = start(KEEP_ALIVE, GO, LEASE);
    atomic_store(&w.node.sole_voter, true);
    step_aside(false);
    rpc_thread_drain(w.wire.thread);
    assert_true(ms_until_end(c) >= 3 * E_MS);
    answer(0);
}

static void a_stopping_member_holds_no_renewal(void **state)
{
    const struct call *c = start(KEEP_ALIVE, GO | TOKEN, LEASE);
    assert_true(ms_until_end(c) >= 3 * E_MS);
    rpc_thread_drain(w.wire.thread);
    assert_in_range(ms_until_end(c), E_MS * 3 / 4, E_MS);
    assert_string_equal(c->text, err_text(E_STOPPED));
    answer(E_STOPPED);
}

static void a_removed_member_ends_its_streams_and_turns_calls_away(void **state)
{
    static const atomic_bool REMOVED = true;
    const struct call *calls[] = {start(KEEP_ALIVE, GO | TOKEN, LEASE), start(KEEP_ALIVE, 0, NULL),
                                  start(WATCH, GO, WATCH_KEY)};
    w.member.removed = &REMOVED;
    w.may_close = true;
    rpc_thread_health_changed(w.wire.thread);
    pass_ms(HOLD_MS);
    for (size_t i = 0; i < 3; i++)
        assert_string_equal(calls[i]->text, err_text(E_STEPPED_ASIDE));
    answer(E_STOPPED);
    assert_false(rpc_is_healthy(&w.member));
    reconnect_after_ms(0);
    assert_true(start(RANGE, 0, KEY)->unprocessed);
}

static void new_writes_leave_as_soon_as_the_wal_waits_for_space(void **state)
{
    static const atomic_bool WAITS = true;
    w.member.wal_waits = &WAITS;
    w.may_close = true;
    health__condition_publish(&w.node.health,
                              (struct health_condition){1 << HEALTH_DISK_FULL, .consent = true});
    const struct call *without_a_choice = start(DELETE, 0, KEY);
    isolate((struct health_isolation){.led_elsewhere = true});
    assert_true(start(DELETE, 0, KEY)->unprocessed);
    assert_string_equal(without_a_choice->text, "");
    answer(E_TIMEOUT);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)
    const struct CMUnitTest tests[] = {
        CASE(a_refusal_is_held),
        CASE(new_writes_leave_as_soon_as_the_wal_waits_for_space),
        CASE(a_member_that_has_stepped_aside_holds_no_renewal),
        CASE(renewals_leave_at_once_if_the_users_may_be_outdated),
        CASE(renewals_leave_sooner_until_the_leader_answers_one),
        CASE(renewals_that_a_distant_leader_answers_stay),
        CASE(a_renewal_stays_while_its_client_could_log_in_nowhere),
        CASE(a_rare_renewal_outlasts_the_death_of_the_leader),
        CASE(renewals_that_require_a_missing_leader_lose_their_connection),
        CASE(a_leader_that_answers_gets_half_the_request_timeout),
        CASE(the_answers_of_a_lost_leader_keep_no_renewal),
        CASE(an_early_election_refuses_no_call_that_requires_a_leader),
        CASE(a_watch_that_would_not_resume_outlasts_a_stall_but_no_full_disk),
        CASE(a_sole_voter_keeps_its_renewals),
        CASE(a_stopping_member_holds_no_renewal),
        CASE(a_removed_member_ends_its_streams_and_turns_calls_away),
        CASE(a_held_call_is_served_when_the_isolation_ends),
        CASE(a_write_that_raft_has_had_is_not_repeated),
        CASE(a_list_of_leases_ends_when_the_member_stops),
        CASE(other_clients_do_not_move),
        CASE(a_call_that_keeps_coming_back_waits_here),
        CASE(a_slow_member_holds_only_the_first_try_of_a_client_with_one_endpoint),
        CASE(every_stream_that_requires_a_leader_ends_without_one),
        CASE(renewals_move_unless_the_leader_answers_them),
        CASE(renewals_with_a_token_stay_while_a_leader_is_known),
        CASE(a_login_outlasts_two_changes_of_the_leader),
        CASE(renewals_after_a_login_move_only_to_a_known_leader),
        CASE(other_renewals_move_without_any_leader),
        CASE(a_watch_stays_after_a_login_that_gave_no_token),
        CASE(a_watch_stays_if_it_would_resume_with_an_event_from_before_its_start),
        CASE(the_revisions_of_many_watchers_are_read_in_several_checks),
        CASE(a_plain_watch_moves_only_if_it_can_resume),
        CASE(old_data_is_left_to_the_members_with_a_leader),
        CASE(the_last_copy_stays_readable),
        CASE(nobody_is_turned_away_without_a_leader_elsewhere),
        CASE(a_write_from_before_the_member_stepped_aside_is_not_turned_away),
        CASE(go_leaves_with_its_retry_text_until_it_has_shown_to_have_no_choice),
        CASE(equal_calls_at_another_pace_are_not_tries_of_one),
        CASE(equal_calls_at_one_time_are_not_tries_of_one),
    };
    return cmocka_run_group_tests_name("rpc/failover", tests, NULL, NULL);
}
