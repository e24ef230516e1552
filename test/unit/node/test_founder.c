/* A sole founder, and the peers of another cluster that has its IDs. */
#include "cluster.h"
#include "health/verdict.h"
#include "node/node_health.h"

enum { E = ELECTION_TICKS, ORIGIN = 5, NOW_MS = 1000000, E_MS = E * MEMBER_TICK_NS / 1000000 };

static const struct health_contact FOLLOWER = {
    .id = 8, .lineage = {ORIGIN, 9}, .holding = {7, 3, true}};
static const struct health_contact LEADER = {
    .id = 9, .lineage = {ORIGIN, 9}, .holding = {7, 3, true}, .claims = true};

static struct member_world *const w = &peers[0].w;
static struct health_marks disk;

static void pass(int count)
{
    for (; count > 0; count--) {
        member_tick(w, MEMBER_TICK_NS);
        member_settle(w);
        if (node_raft_next_marks(w->raft, &disk)) node_raft_marks_saved(w->raft, true);
    }
}

static void start(struct health_lineage_start how)
{
    struct errmsg em = {""};
    assert_int_equal(member_up(w, &em), 0);
    how.marks = disk;
    how.wall_ms += NOW_MS;
    how.origin = node_raft_past(w->raft) == HEALTH_PAST_BEGINNING ? ORIGIN : 0;
    node_raft_start_lineage(w->raft, &how);
}

static void restart(struct health_lineage_start how)
{
    member_stop(w);
    member_down(w);
    start(how);
    pass(1);
}

static int found(void **state)
{
    member_world_init(w, 1);
    disk = (struct health_marks){.founded_ms = 0};
    start((struct health_lineage_start){.listens = true});
    pass(1);
    return 0;
}

static int end(void **state)
{
    member_stop(w);
    member_down(w);
    member_world_deinit(w);
    return 0;
}

static bool leads(void)
{
    return atomic_load(&w->status.leader);
}

static void write_a_key(void)
{
    pass(E);
    const struct member_client *c = member_put(w, 0);
    member_settle(w);
    assert_true(c->state == CLIENT_DONE && c->error == 0);
}

static bool yields_to(const struct health_contact *contact)
{
    node_raft_contact(w->raft, contact);
    pass(1);
    assert_int_equal(disk.divergence, health_divergence(&w->status.health));
    return disk.divergence == HEALTH_DIVERGED_REFOUNDED;
}

static void only_the_founding_start_listens(void **state)
{
    pass(1);
    assert_false(leads());
    pass(1);
    assert_true(leads());
    restart((struct health_lineage_start){.listens = true});
    assert_true(leads());
}

static void it_listens_until_a_caller_has_left(void **state)
{
    w->status.health.lineage.callers = 1;
    pass(E);
    w->status.health.lineage.callers = 0;
    pass(1);
    assert_false(leads());
    pass(1);
    assert_true(leads());
}

static void a_silent_caller_delays_only_the_founding_and_only_for_a_time(void **state)
{
    w->status.health.lineage.callers = 1;
    pass(2 * E);
    assert_false(leads());
    pass(1);
    assert_true(leads());
    restart((struct health_lineage_start){.listens = true});
    assert_true(leads());
}

static void another_cluster_stops_it_only_while_it_is_empty(void **state)
{
    const struct health_contact caller = {.id = 8, .other_cluster = 3};
    node_raft_contact(w->raft, &caller);
    assert_int_equal(atomic_load(&w->status.health.lineage.cause), HEALTH_CALLED);
    restart((struct health_lineage_start){.listens = false}); /* the default peer URL */
    node_raft_contact(w->raft, &caller);
    assert_int_equal(atomic_load(&w->status.health.lineage.cause), HEALTH_NO_CAUSE);
    write_a_key();
    restart((struct health_lineage_start){.listens = true});
    node_raft_contact(w->raft, &caller);
    assert_int_equal(atomic_load(&w->status.health.lineage.cause), HEALTH_NO_CAUSE);
}

/* Upstream's members tell neither a lineage nor their data. */
static void a_follower_stops_an_empty_founder_while_it_calls(void **state)
{
    const struct health_contact callers[] = {FOLLOWER, {.id = 8}};
    for (size_t i = 0; i < sizeof callers / sizeof *callers; i++) {
        for (int tick = 0; tick < 70 * E; tick++) {
            node_raft_contact(w->raft, &callers[i]);
            assert_int_equal(health_divergence(&w->status.health), HEALTH_DIVERGED_EMPTY);
            pass(1);
        }
        assert_int_equal(atomic_load(&w->status.health.lineage.cause), HEALTH_CALLED);
        assert_int_equal(disk.divergence, HEALTH_NOT_DIVERGED);
        pass(55 * E); /* it may be restarting */
        assert_int_equal(health_divergence(&w->status.health), HEALTH_DIVERGED_EMPTY);
        pass(8 * E);
        assert_int_equal(health_divergence(&w->status.health), HEALTH_NOT_DIVERGED);
        assert_true(leads());
    }
    write_a_key();
    assert_false(yields_to(&FOLLOWER));
    assert_int_equal(atomic_load(&w->status.health.lineage.foreign_peers), 1);
}

static void a_leader_stops_it_until_it_is_forced(void **state)
{
    assert_false(node_admits(&w->status, &LEADER));
    assert_true(yields_to(&LEADER));
    restart((struct health_lineage_start){.listens = true});
    pass(10 * E);
    assert_false(leads());
    restart((struct health_lineage_start){.forced = true});
    restart((struct health_lineage_start){.listens = true});
    assert_false(yields_to(&LEADER));
    assert_true(leads());
}

static void without_a_write_it_yields_at_any_age(void **state)
{
    pass(61 * E);
    assert_true(yields_to(&LEADER));
}

static void with_a_write_it_yields_while_it_is_young(void **state)
{
    write_a_key();
    restart((struct health_lineage_start){.wall_ms = INT64_C(59) * E_MS});
    assert_true(yields_to(&LEADER));
}

static void once_established_it_yields_only_to_its_own_lineage(void **state)
{
    write_a_key();
    restart((struct health_lineage_start){.wall_ms = INT64_C(59) * E_MS});
    pass(E);
    assert_false(yields_to(&LEADER));
    assert_int_equal(atomic_load(&w->status.health.lineage.cause), HEALTH_CLAIMED);
    restart((struct health_lineage_start){.wall_ms = -1});
    assert_false(yields_to(&LEADER));
    assert_true(
        yields_to(&(struct health_contact){.id = 9, .lineage = disk.lineage, .claims = true}));
}

static void a_member_that_has_had_others_never_yields(void **state)
{
    pass(E);
    restart((struct health_lineage_start){.had_others = true});
    assert_false(yields_to(&LEADER));
    assert_int_equal(disk.founded_ms, 0);
}

static void only_forced_data_without_a_lineage_tells_another_one_of_a_removal(void **state)
{
    struct health_contact removed = FOLLOWER;
    removed.removed = true;
    pass(E);
    const struct health_lineage kept = disk.lineage;
    disk.lineage = (struct health_lineage){0, 0};
    restart((struct health_lineage_start){.forced = true});
    assert_false(node_admits(&w->status, &removed));
    write_a_key();
    assert_true(node_admits(&w->status, &removed));
    assert_false(node_admits(&w->status, &FOLLOWER));
    disk.lineage = kept;
    restart((struct health_lineage_start){.forced = true});
    assert_false(node_admits(&w->status, &removed));
}

static void a_sole_voter_tells_a_lineage_that_has_not_begun_of_a_removal(void **state)
{
    struct health_contact restored = {
        .id = 8, .lineage = {ORIGIN + 1, 0}, .holding = FOLLOWER.holding, .removed = true};
    atomic_store(&w->status.sole_voter, true);
    assert_false(node_admits(&w->status, &restored));
    write_a_key();
    assert_true(node_admits(&w->status, &restored));
    restored.lineage.branch = 9;
    assert_false(node_admits(&w->status, &restored));
}

static void one_of_several_voters_tells_it_only_under_a_leader(void **state)
{
    const struct health_contact restored = {.id = 8, .lineage = {ORIGIN + 1, 0}, .removed = true};
    write_a_key();
    atomic_store(&w->status.sole_voter, false);
    assert_true(node_admits(&w->status, &restored));
    atomic_store(&w->status.lead, 0);
    assert_false(node_admits(&w->status, &restored));
}

static void a_sole_voter_that_has_lost_its_lineage_still_tells_of_a_removal(void **state)
{
    struct health_contact removed = FOLLOWER;
    removed.removed = true;
    write_a_key();
    disk.lineage = (struct health_lineage){0, 0};
    restart((struct health_lineage_start){.had_others = true});
    pass(E);
    assert_false(node_admits(&w->status, &FOLLOWER));
    assert_true(node_admits(&w->status, &removed));
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, found, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(only_the_founding_start_listens),
        CASE(it_listens_until_a_caller_has_left),
        CASE(a_silent_caller_delays_only_the_founding_and_only_for_a_time),
        CASE(another_cluster_stops_it_only_while_it_is_empty),
        CASE(a_follower_stops_an_empty_founder_while_it_calls),
        CASE(a_sole_voter_tells_a_lineage_that_has_not_begun_of_a_removal),
        CASE(one_of_several_voters_tells_it_only_under_a_leader),
        CASE(a_sole_voter_that_has_lost_its_lineage_still_tells_of_a_removal),
        CASE(a_leader_stops_it_until_it_is_forced),
        CASE(without_a_write_it_yields_at_any_age),
        CASE(with_a_write_it_yields_while_it_is_young),
        CASE(once_established_it_yields_only_to_its_own_lineage),
        CASE(a_member_that_has_had_others_never_yields),
        CASE(only_forced_data_without_a_lineage_tells_another_one_of_a_removal)};
    return cmocka_run_group_tests_name("founder", tests, NULL, NULL);
}
