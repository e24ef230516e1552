/* Elections on slow disks, and after false reports of the leader's end. */
#include "cluster.h"

static struct peer *begin(void)
{
    cluster_init();
    return cluster_start();
}

static uint64_t term_of(const struct peer *p)
{
    return atomic_load(&p->w.status.term);
}

/* Each write of member i completes `sync_ticks[i]` after the first tick that sees it. */
static void elect_slowly(const int *sync_ticks)
{
    int waited[CLUSTER_SIZE] = {0};
    for (int tick = 0; tick < 60 * ELECTION_TICKS && leader() == NULL; tick++) {
        for (size_t i = 0; i < CLUSTER_SIZE; i++) {
            struct peer *p = &peers[i];
            p->disk_stuck = true;
            if (p->w.persist_count == 0 || waited[i]++ < sync_ticks[i]) continue;
            member_wal_write(&p->w);
            member_wal_sync(&p->w);
            waited[i] = 0;
        }
        ticks(1);
    }
    assert_non_null(leader());
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].disk_stuck = false;
    settle();
}

static void report_gone(const struct peer *p)
{
    node_raft_peer_gone(other(p, 0)->w.raft, p->w.id);
    node_raft_peer_gone(other(p, 1)->w.raft, p->w.id);
}

static void one_ballot_is_enough_however_slow_all_disks_are(void **state)
{
    for (int sync = 12; sync <= 48; sync *= 2) {
        struct peer *old = begin();
        old->frozen = true;
        report_gone(old);
        other(old, 0)->disk_stuck = other(old, 1)->disk_stuck = true;
        settle(); /* the pre-vote needs no sync */
        elect_slowly((int[]){sync, sync, sync});
        assert_int_equal(term_of(leader()), term_of(old) + 1);
        cluster_end();
    }
}

static void syncs_that_are_under_way_do_not_split_the_vote(void **state)
{
    for (size_t first = 0; first < 2; first++) {
        struct peer *old = begin();
        other(old, 0)->disk_stuck = other(old, 1)->disk_stuck = true;
        (void)member_put(&old->w, 0);
        settle();
        old->frozen = true;
        report_gone(old);
        ticks(3);
        other(old, first)->disk_stuck = false;
        settle();
        elect_slowly((int[]){12, 12, 12});
        assert_int_equal(term_of(leader()), term_of(old) + 1);
        cluster_end();
    }
}

static void a_grant_that_the_own_candidacy_has_overtaken_is_not_sent(void **state)
{
    struct peer *old = begin();
    struct peer *first = other(old, other(old, 0)->w.id > other(old, 1)->w.id);
    struct peer *second = other(old, other(old, 0) == first);
    old->frozen = first->disk_stuck = second->disk_stuck = true;
    report_gone(old);
    member_raft_outputs(&first->w);
    assert_int_equal(node_raft_tick(second->w.raft, second->w.now_ns), 0); /* its turn */
    member_raft_outputs(&second->w); /* the first gets a request and a grant together */
    settle();
    elect_slowly((int[]){12, 12, 12});
    assert_int_equal(term_of(leader()), term_of(old) + 1);
    cluster_end();
}

static void a_quick_candidate_learns_to_wait_for_a_slow_voter(void **state)
{
    struct peer *old = begin();
    struct peer *quick = other(old, 0);
    int sync_ticks[CLUSTER_SIZE] = {0};
    other(old, 1)->cut = true;
    put_many(old, 1); /* only the quick one can win */
    other(old, 1)->cut = false;
    old->frozen = true;
    sync_ticks[other(old, 1) - peers] = 3 * ELECTION_TICKS;
    elect_slowly(sync_ticks);
    assert_ptr_equal(leader(), quick);
    cluster_end();
}

/* Returns true if the leader was replaced. */
static bool flap(void)
{
    struct peer *p = leader();
    uint64_t term = term_of(p);
    p->cut = true;
    report_gone(p);
    settle();
    p->cut = false;
    ticks(2 * ELECTION_TICKS);
    return term_of(leader()) > term;
}

static void repeated_false_reports_cost_one_election(void **state)
{
    (void)begin();
    assert_true(flap());
    for (int i = 0; i < 40; i++)
        assert_false(flap());
    cluster_end();
}

static void a_wary_member_believes_a_report_after_half_an_election_timeout(void **state)
{
    struct peer *first = begin();
    assert_true(flap());
    struct peer *old = leader();
    struct peer *wary = other(old, other(old, 0) == first);
    old->frozen = true;
    node_raft_peer_gone(wary->w.raft, old->w.id);
    ticks(1); /* so that their turns do not fall on the same tick */
    node_raft_peer_gone(first->w.raft, old->w.id);
    ticks(ELECTION_TICKS / 2 - 2);
    assert_null(leader());
    ticks(3);
    assert_non_null(leader());
    cluster_end();
}

static void wariness_ends(void **state)
{
    (void)begin();
    assert_true(flap());
    ticks(60 * ELECTION_TICKS);
    assert_true(flap());
    cluster_end();
}

static void leaders_that_crash_and_restart_at_once_make_nobody_wary(void **state)
{
    struct errmsg em = {""};
    (void)begin();
    for (int i = 0; i < 6; i++) {
        struct peer *old = leader();
        old->cut = true;
        member_stop(&old->w);
        assert_int_equal(member_up(&old->w, &em), 0);
        report_gone(old);
        settle();
        assert_non_null(leader());
        old->cut = false;
        ticks(3);
    }
    cluster_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_ballot_is_enough_however_slow_all_disks_are),
        cmocka_unit_test(syncs_that_are_under_way_do_not_split_the_vote),
        cmocka_unit_test(a_grant_that_the_own_candidacy_has_overtaken_is_not_sent),
        cmocka_unit_test(a_quick_candidate_learns_to_wait_for_a_slow_voter),
        cmocka_unit_test(repeated_false_reports_cost_one_election),
        cmocka_unit_test(a_wary_member_believes_a_report_after_half_an_election_timeout),
        cmocka_unit_test(wariness_ends),
        cmocka_unit_test(leaders_that_crash_and_restart_at_once_make_nobody_wary),
    };
    return cmocka_run_group_tests_name("node elections", tests, NULL, NULL);
}
