/* Many calls at once. */
#include "kit.h"

enum { CALLS = 200 };

struct tally {
    struct client *c;
    int ended, good, unprocessed;
    int last_rc;
    struct client_status last;
    int chained; /* further calls that each answer starts */
    char answer[32];
};

static void on_done(void *arg, const struct client_result *r);

static int start(struct tally *t, const char *path, struct bytes body, uint64_t timeout_ns)
{
    struct client_status st;
    const struct client_request req = {.path = path, .body = body, .timeout_ns = timeout_ns};
    return client_start(t->c, &req, on_done, t, &st);
}

static void on_done(void *arg, const struct client_result *r)
{
    struct tally *t = arg;
    t->ended++;
    t->good += r->rc == 0;
    t->unprocessed += r->unprocessed;
    t->last_rc = r->rc;
    t->last = r->st;
    snprintf(t->answer, sizeof t->answer, "%.*s", (int)r->answer.len,
             r->answer.len == 0 ? "" : (const char *)r->answer.data);
    if (t->chained > 0) {
        t->chained--;
        assert_int_equal(start(t, "/t.T/Echo", bytes_str("next"), 0), 0);
    }
}

static void all_are_answered(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct tally t = {.c = k->c};
    for (int i = 0; i < CALLS; i++)
        assert_int_equal(start(&t, "/t.T/Echo", bytes_str("x"), 0), 0);
    assert_int_equal(t.ended, 0);
    while (t.ended < CALLS)
        assert_true(client_run(k->c, 0) > 0);
    assert_int_equal(t.good, CALLS);
    assert_string_equal(t.answer, "x");
    assert_int_equal(atomic_load(&f->accepted), 1);
    kit_free(k);
    fake_stop(f);
}

static void an_answer_may_start_the_next(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct tally t = {.c = k->c, .chained = 5};
    assert_int_equal(start(&t, "/t.T/Echo", bytes_str("first"), 0), 0);
    while (t.ended < 6)
        assert_true(client_run(k->c, 0) > 0);
    assert_string_equal(t.answer, "next");
    /* Calls of both kinds share the connection. */
    kit_echo(k, "one by one");
    assert_int_equal(client_run(k->c, 20 * MS), E_AGAIN);
    kit_free(k);
    fake_stop(f);
}

static void each_ends_as_its_server_says(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct tally t = {.c = k->c};
    kit_echo(k, "connected");
    assert_int_equal(start(&t, "/t.T/Hang", bytes_str("x"), 50 * MS), 0);
    assert_true(client_run(k->c, 0) > 0);
    assert_int_equal(t.last.code, GRPC_DEADLINE_EXCEEDED);
    assert_int_equal(start(&t, "/t.T/None", bytes_str("x"), 0), 0);
    assert_true(client_run(k->c, 0) > 0);
    assert_int_equal(t.last.code, GRPC_UNIMPLEMENTED);
    assert_int_equal(t.good, 0);
    assert_int_equal(start(&t, "/t.T/Drop", bytes_str("x"), 0), 0);
    assert_true(client_run(k->c, 0) > 0);
    assert_int_equal(t.last.code, GRPC_UNAVAILABLE);
    assert_int_equal(t.unprocessed, 0);
    kit_free(k);
    fake_stop(f);
}

static void what_is_under_way_may_be_left(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct tally t = {.c = k->c};
    for (int i = 0; i < 3; i++)
        assert_int_equal(start(&t, "/t.T/Hang", bytes_str("x"), 0), 0);
    assert_int_equal(start(&t, "/t.T/Echo", bytes_str("x"), 0), 0);
    kit_free(k);
    assert_int_equal(t.ended, 0);
    fake_stop(f);
}

static void without_a_connection_nothing_is_started(void **state)
{
    struct kit *k = kit_of("127.0.0.1:1");
    struct tally t = {.c = k->c};
    assert_int_equal(start(&t, "/t.T/Echo", bytes_str("x"), 30 * MS), E_DEADLINE_EXCEEDED);
    assert_int_equal(client_run(k->c, 10 * MS), E_AGAIN);
    assert_int_equal(t.ended, 0);
    kit_free(k);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_are_answered),
        cmocka_unit_test(an_answer_may_start_the_next),
        cmocka_unit_test(each_ends_as_its_server_says),
        cmocka_unit_test(what_is_under_way_may_be_left),
        cmocka_unit_test(without_a_connection_nothing_is_started),
    };
    return cmocka_run_group_tests_name("client, many calls", tests, NULL, NULL);
}
