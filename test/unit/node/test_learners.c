/* Whose --max-learners decides about a learner, and reads beside one. The member's own is 1. */
#include "node/node_removal.h"
#include "node_member.h"
#include "pb/raftpb.h"

enum { NO_LIMIT = -1 };

static struct member_world w; /* large */
static uint64_t asked_id;

static bool note_question(struct member_world *world, struct node_apply_output *o)
{
    if (o->kind == NODE_APPLY_ASK_LEARNER) asked_id = o->u.peer.id;
    return false;
}

static struct member_client *add_learner(uint64_t id, int limit)
{
    struct member_client *c = client_free(&w);
    char text[32];
    (void)snprintf(text, sizeof text, "http://l:%d", (int)id);
    const struct bytes url = bytes_str(text);
    const struct member_context context = {
        .member = {.id = id, .peer_urls = &url, .peer_url_count = 1, .is_learner = true},
        .has_limit = limit != NO_LIMIT,
        .learners_max = (uint64_t)limit};
    struct buf json;
    buf_init(&json, &w.heap.alloc, 1024);
    assert_int_equal(member_put_context(&context, &json), 0);
    const struct pb_conf_change cc = {.id = c->waiter.request_id,
                                      .type = PB_ADD_LEARNER_NODE,
                                      .node_id = id,
                                      .context = buf_bytes(&json)};
    struct rcbuf *data = rcbuf_new(&w.heap.alloc, pb_conf_change_size(&cc));
    (void)pb_conf_change_write(&cc, data->data);
    c->maintenance = true;
    const struct node_request req = {NODE_REQUEST_CONF_CHANGE, data, &c->waiter, 0};
    assert_int_equal(node_raft_propose(w.raft, &req), 0);
    rcbuf_unref(data);
    buf_deinit(&json);
    asked_id = 0;
    member_settle(&w);
    return c;
}

static int with_one_learner(void **state)
{
    struct errmsg em = {""};
    member_world_init(&w, 1);
    w.apply_hook = note_question;
    assert_int_equal(member_up(&w, &em), 0);
    member_recover(&w);
    assert_int_equal(add_learner(1, NO_LIMIT)->state, CLIENT_DONE);
    assert_int_equal(asked_id, 0);
    return 0;
}

static int end(void **state)
{
    member_stop(&w);
    member_world_deinit(&w);
    return 0;
}

static void an_entry_is_judged_by_the_limit_that_it_names(void **state)
{
    assert_int_equal(add_learner(2, 2)->error, 0);
    assert_int_equal(add_learner(3, 2)->error, E_TOO_MANY_LEARNERS);
    assert_int_equal(asked_id, 0);
    assert_int_equal(raft_conf(node_raft_core(w.raft))->learner_count, 2);
}

static int outcome_of(uint64_t id, enum node_learner verdict)
{
    const struct member_client *c = add_learner(id, NO_LIMIT);
    assert_int_equal(asked_id, id);
    assert_int_equal(c->state, CLIENT_WAITS);
    node_apply_learner(w.apply, verdict);
    member_settle(&w);
    assert_int_equal(c->state, CLIENT_DONE);
    return c->error;
}

static void one_without_a_limit_follows_the_others_and_else_the_flag(void **state)
{
    assert_int_equal(outcome_of(2, NODE_LEARNER_REFUSED), E_TOO_MANY_LEARNERS);
    assert_int_equal(outcome_of(3, NODE_LEARNER_ACCEPTED), 0);
    assert_int_equal(outcome_of(4, NODE_LEARNER_UNKNOWN), E_TOO_MANY_LEARNERS);
}

static void a_sole_voter_with_a_learner_waits_for_what_is_committed(void **state)
{
    assert_false(atomic_load(&w.status.reads_alone));
    const struct member_client *put = member_put(&w, 0);
    member_raft_outputs(&w);
    member_wal_write(&w);
    member_wal_sync(&w);
    const struct member_client *read = member_read(&w, 0);
    member_raft_outputs(&w);
    member_apply_outputs(&w);
    assert_int_equal(read->state, CLIENT_DONE);
    assert_int_equal(put->state, CLIENT_DONE);
}

static void only_a_voters_refusal_stops_a_removed_member(void **state)
{
    const struct membership *members = apply_members(node_apply_core(w.apply));
    assert_true(node_removal_is_safe_with(members, MEMBER_ID));
    assert_false(node_removal_is_safe_with(members, 1));
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, with_one_learner, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(an_entry_is_judged_by_the_limit_that_it_names),
        CASE(one_without_a_limit_follows_the_others_and_else_the_flag),
        CASE(a_sole_voter_with_a_learner_waits_for_what_is_committed),
        CASE(only_a_voters_refusal_stops_a_removed_member),
    };
    return cmocka_run_group_tests_name("node learners", tests, NULL, NULL);
}
