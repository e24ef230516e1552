/* A GOAWAY in place of a response, and SETTINGS that come late. */
#include "grpc/grpc_away.h"
#include "rig.h"

#define WHY "its disk is full"

static uint8_t room[64];

/* Opens a call without a message. */
static struct grpc_call *begun(struct rig *r, const char *path)
{
    wire_call(r, path, NULL, NULL, BYTES_EMPTY, false);
    rig_run(r);
    rig_forget(&r->seen);
    return r->last;
}

static void say(struct rig *r, int32_t stream_id)
{
    wire_more(r, stream_id, framed(room, 0, "a", 1), true);
    rig_run(r);
}

static void earlier_calls_finish(void **state)
{
    struct rig *r = rig_new();
    struct grpc_call *earlier = begun(r, "/t.S/Later");
    grpc_call_turn_away(begun(r, "/t.S/Later"), bytes_str(WHY));
    rig_run(r);
    EXPECT_LOG(&r->frames, "GOAWAY 1 0 " WHY "\n");
    say(r, 1);
    EXPECT_LOG(&r->seen, "msg Later a\n");
    assert_false(grpc_conn_done(r->conn));
    grpc_call_finish(earlier, GRPC_OK, BYTES_EMPTY);
    rig_run(r);
    assert_true(grpc_conn_done(r->conn));
    rig_free(r);
}

static void its_own_message_does_not_keep_a_call(void **state)
{
    struct rig *r = rig_new();
    struct grpc_call *call = begun(r, "/t.S/Later");
    say(r, 1);
    grpc_call_turn_away(call, bytes_str(WHY));
    rig_run(r);
    EXPECT_LOG(&r->frames, "GOAWAY 0 0 " WHY "\n");
    assert_true(grpc_conn_done(r->conn));
    rig_free(r);
}

static void later_calls_get_no_message_before_the_goaway_has_left(void **state)
{
    struct rig *r = rig_new();
    struct grpc_call *call = begun(r, "/t.S/Later");
    (void)begun(r, "/t.S/Later");
    r->deaf = true;
    grpc_call_turn_away(call, bytes_str(WHY));
    say(r, 3);
    wire_call(r, "/t.S/Echo", NULL, NULL, framed(room + 32, 0, "b", 1), true);
    rig_run(r);
    EXPECT_LOG(&r->seen, "");
    r->deaf = false;
    rig_run(r);
    EXPECT_LOG(&r->frames, "GOAWAY 0 0 " WHY "\n");
    EXPECT_LOG(&r->seen, "cancel Later peer\n");
    rig_free(r);
}

static void a_later_call_with_a_message_is_never_declared_unprocessed(void **state)
{
    for (int own_message = 0; own_message < 2; own_message++) {
        struct rig *r = rig_new();
        struct grpc_call *call = begun(r, "/t.S/Later");
        struct grpc_call *later = begun(r, "/t.S/Later");
        say(r, 3);
        if (own_message) say(r, 1);
        grpc_call_turn_away(call, bytes_str(WHY));
        rig_run(r);
        EXPECT_LOG(&r->frames, "GOAWAY 3 0 " WHY "\nRST 1 7\n");
        grpc_call_turn_away(later, bytes_str(WHY));
        rig_run(r);
        EXPECT_LOG(&r->frames, "GOAWAY 1 0 " WHY "\n");
        rig_free(r);
    }
}

static void no_goaway_names_a_higher_stream_than_the_one_before(void **state)
{
    struct rig *r = rig_new();
    struct grpc_call *first = begun(r, "/t.S/Later");
    struct grpc_call *second = begun(r, "/t.S/Later");
    r->deaf = true;
    say(r, 3);
    grpc_call_turn_away(second, bytes_str(WHY));
    say(r, 1);
    grpc_call_turn_away(first, bytes_str(WHY));
    r->deaf = false;
    rig_run(r);
    EXPECT_LOG(&r->frames, "GOAWAY 1 0 " WHY "\nGOAWAY 0 0 " WHY "\n");
    rig_free(r);
}

static void settings_wait_for_their_time(void **state)
{
    struct rig *r = malloc(sizeof *r);
    rig_init_opts(r);
    rig_open(r);
    grpc_conn_delay_settings(r->conn, RIG_SECOND);
    r->now_ns += RIG_SECOND - 1;
    rig_run(r);
    EXPECT_LOG(&r->frames, "");
    assert_false(grpc_conn_want_write(r->conn));
    assert_true(grpc_conn_tick(r->conn, r->now_ns) == r->now_ns + 1);
    r->now_ns++;
    rig_run(r);
    EXPECT_LOG(&r->frames, "SETTINGS\n  5=16384\nSETTINGS ack\n");
    assert_true(grpc_conn_tick(r->conn, r->now_ns) > r->now_ns);
    rig_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        RIG_TEST(earlier_calls_finish),
        RIG_TEST(its_own_message_does_not_keep_a_call),
        RIG_TEST(later_calls_get_no_message_before_the_goaway_has_left),
        RIG_TEST(a_later_call_with_a_message_is_never_declared_unprocessed),
        RIG_TEST(no_goaway_names_a_higher_stream_than_the_one_before),
        RIG_TEST(settings_wait_for_their_time),
    };
    return cmocka_run_group_tests_name("grpc/away", tests, NULL, NULL);
}
