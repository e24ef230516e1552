/* The leader's side of a rejoin, and the messages. The lost member is cut off, and its successors
 * exist only as the messages that a case makes up. */
#include "cluster.h"
#include "health/condition.h"
#include "health/rejoin.h"
#include "node/node_health.h"
#include "node/node_repair.h"

enum {
    STEP = 10,
    CLUSTER_ID = 7,
    LINEAGE = 9,
    SILENCE = HEALTH_REJOIN_SILENCE * ELECTION_TICKS + 1
};

static struct peer *lead, *lost;
static size_t learners_max;
static struct health_rejoin_question question;
static struct bytes url;

static bool raft_hook(struct member_world *w, struct node_raft_output *o)
{
    bool sends = o->kind == NODE_RAFT_SEND || o->kind == NODE_RAFT_SEND_SNAPSHOT;
    return sends && o->u.message.to > CLUSTER_SIZE ? false : cluster_raft_hook(w, o);
}

static bool apply_hook(struct member_world *w, struct node_apply_output *o)
{
    const etcd_version unknown[2 * CLUSTER_SIZE] = {0};
    if (o->kind == NODE_APPLY_ASK_VERSIONS) node_apply_versions(w->apply, o->u.members, unknown);
    return false;
}

static const struct membership *members_of(const struct peer *p)
{
    return apply_members(node_apply_core(p->w.apply));
}

static struct health_rejoin_view view_of(const struct peer *p)
{
    return (struct health_rejoin_view){members_of(p), CLUSTER_ID, LINEAGE,
                                       learners_max,  STEP,       p->w.now_ns};
}

static void pass(int count)
{
    for (; count > 0; count--) {
        ticks(1);
        for (size_t i = 0; i < CLUSTER_SIZE; i++) {
            const struct health_rejoin_view view = view_of(&peers[i]);
            node_raft_rejoin_tick(peers[i].w.raft, &view);
        }
        settle();
    }
}

static struct health_rejoin_answer ask_at(struct peer *p)
{
    const struct health_rejoin_view view = view_of(p);
    const struct health_rejoin_answer a = node_raft_rejoin(p->w.raft, &view, &question);
    settle();
    return a;
}

static enum health_rejoin_verdict ask(void)
{
    return ask_at(lead).verdict;
}

static int lose_a_follower(void **state)
{
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        peers[i].w.raft_hook = raft_hook;
        peers[i].w.apply_hook = apply_hook;
    }
    learners_max = 1;
    lead = cluster_start();
    lost = other(lead, 0);
    pass(2);
    lost->cut = true;
    const struct member *m = membership_find(members_of(lost), lost->w.id);
    static char text[64];
    (void)snprintf(text, sizeof text, "%.*s", (int)m->peer_urls[0].len, m->peer_urls[0].data);
    url = bytes_str(text);
    question = (struct health_rejoin_question){
        .who = {.name = bytes_str("default"), .peer_urls = &url, .peer_url_count = 1}};
    return 0;
}

static int end(void **state)
{
    cluster_end();
    return 0;
}

/* Takes the ticket that the leader offers, and has the old ID removed. */
static void remove_old(void)
{
    const struct health_rejoin_answer a = ask_at(lead);
    assert_int_equal(a.verdict, HEALTH_REJOIN_TICKET);
    assert_true(a.listed.voter);
    question.ticket = a.listed;
    assert_int_equal(ask(), HEALTH_REJOIN_WORKING);
    assert_true(membership_is_removed(members_of(lead), a.listed.id));
}

static void no_step_is_taken_for_a_process_that_is_not_at_the_url(void **state)
{
    pass(SILENCE);
    question.unconfirmed = true;
    assert_int_equal(ask(), HEALTH_REJOIN_ELSEWHERE);
    question.ticket = (struct health_ticket){lost->w.id, true};
    assert_int_equal(ask(), HEALTH_REJOIN_ELSEWHERE);
    assert_non_null(membership_find(members_of(lead), lost->w.id));
    question.unconfirmed = false;
    assert_int_equal(ask(), HEALTH_REJOIN_WORKING);
    pass(2);
    question = (struct health_rejoin_question){.who = question.who, .unconfirmed = true};
    assert_int_equal(ask(), HEALTH_REJOIN_ELSEWHERE);
    question.unconfirmed = false;
    assert_int_equal(ask(), HEALTH_REJOIN_JOIN);
}

static void acknowledge(raft_id from, raft_index applied)
{
    const struct raft_message m = {.type = RAFT_MSG_APP_RESP,
                                   .from = from,
                                   .to = lead->w.id,
                                   .term = atomic_load(&lead->w.status.term),
                                   .index = atomic_load(&lead->w.status.last)};
    assert_int_equal(node_raft_message(lead->w.raft, &m), 0);
    node_raft_report(lead->w.raft,
                     &(struct health_report){.from = from, .to = lead->w.id, .applied = applied});
}

static void a_voter_is_removed_added_and_promoted_once_it_has_applied(void **state)
{
    const raft_id successor = lost->w.id + STEP;
    pass(SILENCE);
    remove_old();
    pass(ELECTION_TICKS + 1);
    assert_true(health_rejoin_stands_in(members_of(lead), successor, STEP));
    assert_true(bytes_eq(membership_find(members_of(lead), successor)->name, question.who.name));
    assert_int_equal(ask(), HEALTH_REJOIN_JOIN);
    acknowledge(successor, 1);
    pass(2);
    assert_true(membership_find(members_of(lead), successor)->is_learner);
    acknowledge(successor, atomic_load(&lead->w.status.commit));
    pass(1);
    assert_false(membership_find(members_of(lead), successor)->is_learner);
}

static void ask_as_newcomer(const char *peer_url)
{
    url = bytes_str(peer_url);
    question.newcomer = true;
}

static void newcomers_are_added_and_promoted_one_at_a_time(void **state)
{
    lost->cut = false;
    learners_max = 2;
    url = bytes_str("https://pod-3:2380");
    assert_int_equal(ask(), HEALTH_REJOIN_UNLISTED);
    ask_as_newcomer("https://pod-3:2380");
    question.unconfirmed = true;
    assert_int_equal(ask(), HEALTH_REJOIN_ELSEWHERE);
    question.unconfirmed = false;
    assert_int_equal(ask(), HEALTH_REJOIN_WORKING);
    pass(ELECTION_TICKS + 1);
    const struct health_rejoin_answer a = ask_at(lead);
    assert_int_equal(a.verdict, HEALTH_REJOIN_JOIN);
    assert_true(membership_find(members_of(lead), a.listed.id)->is_learner);
    ask_as_newcomer("https://pod-4:2380");
    assert_int_equal(ask(), HEALTH_REJOIN_BUSY);
    acknowledge(a.listed.id, atomic_load(&lead->w.status.commit));
    pass(1);
    assert_false(membership_find(members_of(lead), a.listed.id)->is_learner);
    assert_int_equal(ask(), HEALTH_REJOIN_WORKING);
}

static void nothing_changes_before_the_silence_or_without_a_ticket(void **state)
{
    const raft_index last = atomic_load(&lead->w.status.last);
    question.ticket = (struct health_ticket){lost->w.id, true};
    pass(SILENCE - 3);
    assert_int_equal(ask(), HEALTH_REJOIN_ALIVE);
    pass(3);
    question.ticket.voter = false;
    assert_int_equal(ask(), HEALTH_REJOIN_TICKET);
    assert_int_equal(ask_at(other(lead, 1)).verdict, HEALTH_REJOIN_FOLLOWS);
    assert_int_equal(atomic_load(&lead->w.status.last), last);
}

static void a_pause_of_the_leader_is_not_the_silence_of_a_member(void **state)
{
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].w.now_ns += SILENCE * MEMBER_TICK_NS;
    pass(2);
    assert_int_equal(ask(), HEALTH_REJOIN_ALIVE);
}

static void the_other_voters_must_be_a_healthy_majority(void **state)
{
    struct health_report report = {
        .from = other(lead, 1)->w.id, .to = lead->w.id, .reasons = 1U << HEALTH_STORE_HUNG};
    pass(SILENCE);
    node_raft_report(lead->w.raft, &report);
    assert_int_equal(ask(), HEALTH_REJOIN_UNHEALTHY);
    report.reasons = 0;
    node_raft_report(lead->w.raft, &report);
    assert_int_equal(ask(), HEALTH_REJOIN_TICKET);
    lead->w.now_ns += (ELECTION_TICKS + 1) * MEMBER_TICK_NS; /* as after a freeze */
    assert_int_equal(ask(), HEALTH_REJOIN_UNHEALTHY);
}

static void a_leader_without_sound_data_promises_no_progress(void **state)
{
    pass(SILENCE);
    question.ticket = ask_at(lead).listed;
    other(lead, 1)->cut = true;
    assert_int_equal(ask(), HEALTH_REJOIN_WORKING);
    assert_int_equal(ask(), HEALTH_REJOIN_WORKING);
    node_apply_damaged(lead->w.apply);
    pass(1);
    assert_int_equal(ask(), HEALTH_REJOIN_UNHEALTHY);
}

static void the_learner_limit_is_checked_before_the_removal(void **state)
{
    pass(SILENCE);
    learners_max = 0;
    question.ticket = (struct health_ticket){lost->w.id, true};
    assert_int_equal(ask(), HEALTH_REJOIN_LEARNERS);
    assert_non_null(membership_find(members_of(lead), lost->w.id));
}

static void data_of_another_cluster_or_lineage_is_refused(void **state)
{
    pass(SILENCE);
    question.lineage = LINEAGE + 1;
    assert_int_equal(ask(), HEALTH_REJOIN_FOREIGN);
    question.lineage = LINEAGE;
    question.cluster_id = CLUSTER_ID + 1;
    assert_int_equal(ask(), HEALTH_REJOIN_FOREIGN);
    question.cluster_id = CLUSTER_ID;
    assert_int_equal(ask(), HEALTH_REJOIN_TICKET);
}

static void move_leadership(void)
{
    struct peer *next = other(lead, other(lead, 0) == lost);
    struct member_client *c = client_free(&lead->w);
    c->maintenance = true;
    assert_int_equal(node_raft_move_leader(lead->w.raft, next->w.id, &c->waiter), 0);
    settle();
    lead = next;
    pass(2);
    assert_ptr_equal(leader(), lead);
}

static void a_new_leader_adds_only_the_holder_of_the_ticket(void **state)
{
    pass(SILENCE);
    remove_old();
    move_leadership();
    const struct health_ticket ticket = question.ticket;
    question.ticket.id = 0;
    assert_int_equal(ask(), HEALTH_REJOIN_UNLISTED);
    question.ticket = ticket;
    assert_int_equal(ask(), HEALTH_REJOIN_WORKING);
    assert_int_equal(ask(), HEALTH_REJOIN_JOIN);
}

static void the_pause_doubles_and_outlasts_the_leader(void **state)
{
    pass(SILENCE);
    for (int pause = HEALTH_REJOIN_PAUSE_MIN; pause <= 4 * HEALTH_REJOIN_PAUSE_MIN; pause *= 2) {
        remove_old();
        pass(2);
        question.ran_id = ask_at(lead).listed.id;
        move_leadership();
        pass((pause - 1) * ELECTION_TICKS);
        assert_int_equal(ask(), HEALTH_REJOIN_BACKS_OFF);
        pass(ELECTION_TICKS);
    }
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].w.now_ns += MEMBER_TICK_NS * ELECTION_TICKS * HEALTH_REJOIN_FORGIVEN;
    pass(2);
    remove_old();
    pass(2);
    question.ran_id = ask_at(lead).listed.id;
    pass(HEALTH_REJOIN_PAUSE_MIN * ELECTION_TICKS);
    assert_int_equal(ask(), HEALTH_REJOIN_TICKET);
}

static void pass_with(raft_id successor, int count)
{
    for (; count > 0; count--) {
        acknowledge(successor, atomic_load(&lead->w.status.commit));
        pass(1);
    }
}

static void a_second_empty_voter_waits_for_late_volumes(void **state)
{
    const raft_id successor = lost->w.id + STEP;
    struct peer *second = other(lead, 1);
    pass(SILENCE);
    remove_old();
    pass(2);
    pass_with(successor, ELECTION_TICKS);
    second->cut = true;
    question.who = *membership_find(members_of(second), second->w.id);
    pass_with(successor, 58 * ELECTION_TICKS);
    assert_int_equal(ask(), HEALTH_REJOIN_BACKS_OFF);
    question.cluster_id = CLUSTER_ID; /* it has its volume */
    assert_int_equal(ask(), HEALTH_REJOIN_TICKET);
    question.cluster_id = 0;
    pass_with(successor, 2 * ELECTION_TICKS);
    assert_int_equal(ask(), HEALTH_REJOIN_TICKET);
}

static int decode_with_url(const char *text, struct health_rejoin_question *out,
                           struct arena *arena)
{
    struct buf wire;
    url = bytes_str(text);
    buf_init(&wire, &lead->w.heap.alloc, 1024);
    assert_int_equal(health_rejoin_question_put(&question, &wire), 0);
    int rc = health_rejoin_question_decode(arena_copy(arena, buf_bytes(&wire)), arena, out);
    buf_deinit(&wire);
    return rc;
}

static void a_question_keeps_its_fields_and_needs_valid_urls_and_a_nonce(void **state)
{
    struct health_rejoin_question q;
    struct arena arena;
    arena_init(&arena, &lead->w.heap.alloc, 1 << 20);
    question = (struct health_rejoin_question){
        question.who, {UINT64_MAX, true}, 2, 3, 4, true, true, 5, false};
    assert_int_equal(decode_with_url("http://a:1", &q, &arena), 0);
    assert_true(q.ticket.id == UINT64_MAX && q.ticket.voter && q.lost && q.newcomer);
    assert_true(q.ran_id == 2 && q.cluster_id == 3 && q.lineage == 4);
    assert_true(q.nonce == 5 && q.unconfirmed);
    assert_true(bytes_eq(q.who.name, question.who.name) && bytes_eq(q.who.peer_urls[0], url));
    assert_int_equal(decode_with_url("a:1", &q, &arena), E_PROTO);
    question.nonce = 0;
    assert_int_equal(decode_with_url("http://a:1", &q, &arena), E_PROTO);
    assert_int_equal(health_rejoin_question_decode(BYTES_EMPTY, &arena, &q), E_PROTO);
    arena_deinit(&arena);
}

static void an_answer_keeps_its_fields_and_needs_an_id_to_act_on(void **state)
{
    struct health_rejoin_answer a = {
        HEALTH_REJOIN_JOIN, {1, true}, true, true, true, true, 6, 2, 3, 4, 5};
    struct health_rejoin_answer b;
    uint8_t wire[HEALTH_REJOIN_ANSWER_BYTES_MAX];
    assert_int_equal(health_rejoin_answer_decode(health_rejoin_answer_encode(&a, wire), &b), 0);
    assert_true(b.verdict == a.verdict && b.listed.id == 1 && b.listed.voter && b.named && b.ran);
    assert_true(b.cluster_ran && b.cluster_id == 2 && b.lead == 3 && b.term == 4 && b.wait_ns == 5);
    assert_true(b.restored && b.other_voters == 6);
    a.listed.id = 0;
    assert_int_equal(health_rejoin_answer_decode(health_rejoin_answer_encode(&a, wire), &b),
                     E_PROTO);
    assert_int_equal(health_rejoin_answer_decode(bytes_str("\x08\x7f"), &b), 0);
    assert_int_equal(b.verdict, HEALTH_REJOIN_WORKING);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, lose_a_follower, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_voter_is_removed_added_and_promoted_once_it_has_applied),
        CASE(newcomers_are_added_and_promoted_one_at_a_time),
        CASE(nothing_changes_before_the_silence_or_without_a_ticket),
        CASE(no_step_is_taken_for_a_process_that_is_not_at_the_url),
        CASE(a_pause_of_the_leader_is_not_the_silence_of_a_member),
        CASE(the_other_voters_must_be_a_healthy_majority),
        CASE(a_leader_without_sound_data_promises_no_progress),
        CASE(the_learner_limit_is_checked_before_the_removal),
        CASE(data_of_another_cluster_or_lineage_is_refused),
        CASE(a_new_leader_adds_only_the_holder_of_the_ticket),
        CASE(the_pause_doubles_and_outlasts_the_leader),
        CASE(a_second_empty_voter_waits_for_late_volumes),
        CASE(a_question_keeps_its_fields_and_needs_valid_urls_and_a_nonce),
        CASE(an_answer_keeps_its_fields_and_needs_an_id_to_act_on)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
