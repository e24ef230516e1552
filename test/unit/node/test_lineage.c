/* Lineages and comparisons in a cluster of three. */
#include "cluster.h"
#include "health/condition.h"
#include "node/node_health.h"

enum { E = ELECTION_TICKS };

static struct trait {
    bool mute;     /* it lacks the feature */
    uint64_t skew; /* others see this added to its digests, and it sees it taken from theirs */
    bool saves_fail;
    enum health_answer hears; /* from every peer that it reaches */
    unsigned questions;
    struct health_marks disk;
    struct log log;
    unsigned held_back;   /* how often it has logged that */
    int64_t seconds_left; /* in its last verdict; 0: none */
    enum log_level level; /* of that line */
} traits[CLUSTER_SIZE];

static void on_log(void *arg, const struct log_event *event)
{
    struct trait *t = arg;
    t->held_back += strstr(event->msg, "leaves the election") != NULL;
    for (const struct log_field *f = event->fields; f < event->fields + event->field_count; f++) {
        if (strcmp(f->name, "seconds-left") == 0) t->seconds_left = f->v.i;
        if (strcmp(f->name, "verdict") != 0) continue;
        t->seconds_left = 0;
        t->level = event->level;
    }
}

static struct trait *trait(const struct peer *p)
{
    return &traits[p - peers];
}

static void send_reports(struct peer *from)
{
    struct health_report report;
    uint8_t wire[HEALTH_REPORT_BYTES_MAX];
    while (node_raft_next_report(from->w.raft, &report)) {
        struct peer *to = peer_of(report.to);
        enum health_report_outcome outcome = trait(to)->mute ? HEALTH_REPORT_UNKNOWN
                                                             : HEALTH_REPORT_DELIVERED;
        if (!reaches(from, to)) outcome = HEALTH_REPORT_LOST;
        report.evidence.digest.live += trait(from)->skew - trait(to)->skew;
        assert_int_equal(health_report_decode(health_report_encode(&report, wire), &report), 0);
        if (outcome == HEALTH_REPORT_DELIVERED) node_raft_report(to->w.raft, &report);
        node_raft_report_sent(from->w.raft, report.to, outcome);
    }
}

static void answer_questions(struct peer *p)
{
    for (raft_id id; (id = node_raft_next_question(p->w.raft)) != 0; trait(p)->questions++) {
        const bool reached = id > CLUSTER_SIZE || reaches(p, peer_of(id));
        node_raft_answer(p->w.raft, id, reached ? trait(p)->hears : HEALTH_NO_ANSWER);
    }
}

static void pass(int count)
{
    for (; count > 0; count--) {
        ticks(1);
        for (struct peer *p = peers; p < peers + CLUSTER_SIZE; p++) {
            struct health_marks marks;
            answer_questions(p);
            if (trait(p)->mute) continue;
            send_reports(p);
            if (!node_raft_next_marks(p->w.raft, &marks)) continue;
            if (!trait(p)->saves_fail) trait(p)->disk = marks;
            node_raft_marks_saved(p->w.raft, !trait(p)->saves_fail);
        }
    }
}

/* An origin of 0 leaves the member without a lineage. */
static void begin(const uint64_t origins[CLUSTER_SIZE])
{
    struct errmsg em = {""};
    memset(traits, 0, sizeof traits);
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        traits[i].log = (struct log){.emit = on_log, .arg = &traits[i]};
        traits[i].hears = HEALTH_HAS_NOT_RUN;
        peers[i].w.raft_log = &traits[i].log;
        assert_int_equal(member_up(&peers[i].w, &em), 0);
        node_raft_start_lineage(peers[i].w.raft,
                                &(struct health_lineage_start){.origin = origins[i], .wall_ms = 1});
    }
}

static struct peer *begin_alike(void)
{
    begin((const uint64_t[]){5, 5, 5});
    pass(3 * E);
    put_many(elect(), 1);
    pass(11 * E);
    return leader();
}

static uint64_t id_of(const struct peer *p)
{
    return health_lineage_id(health_lineage(&p->w.status.health));
}

static enum health_divergence divergence(const struct peer *p)
{
    const enum health_divergence d = health_divergence(&p->w.status.health);
    assert_int_equal(health_has_reason(health_condition(&p->w.status.health), HEALTH_DIVERGED),
                     d != 0);
    assert_int_equal(trait(p)->disk.divergence, d);
    return d;
}

static uint64_t comparisons(const struct peer *p)
{
    return atomic_load(&p->w.status.health.lineage.comparisons);
}

static void pass_rounds(const struct peer *p, uint64_t count)
{
    const uint64_t goal = comparisons(p) + count;
    for (int i = 0; i < 100 * E && comparisons(p) < goal; i++)
        pass(1);
    assert_int_equal(comparisons(p), goal);
}

static void founders_agree_on_lineage_and_data(void **state)
{
    struct peer *first = begin_alike();
    assert_int_not_equal(id_of(first), 0);
    for (struct peer *p = peers; p < peers + CLUSTER_SIZE; p++) {
        assert_int_equal(id_of(p), id_of(first));
        assert_int_equal(atomic_load(&p->w.status.health.lineage.agreed_index),
                         atomic_load(&first->w.status.applied));
    }
    cluster_end();
}

static void a_lineage_is_told_only_when_it_is_on_disk(void **state)
{
    begin((const uint64_t[]){5, 5, 0});
    traits[0].saves_fail = traits[1].saves_fail = true;
    pass(3 * E);
    put_many(elect(), 1);
    pass(10 * E);
    assert_int_equal(id_of(&peers[0]) | id_of(&peers[1]) | id_of(&peers[2]), 0);
    traits[0].saves_fail = traits[1].saves_fail = false;
    pass(6 * E);
    assert_int_not_equal(id_of(&peers[0]), 0);
    assert_int_equal(id_of(&peers[2]), id_of(&peers[0]));
    cluster_end();
}

static void no_lineage_is_made_up_until_every_member_has_spoken(void **state)
{
    begin((const uint64_t[]){0, 0, 0});
    peers[2].cut = traits[2].mute = true;
    pass(20 * E);
    assert_int_equal(id_of(&peers[0]) | id_of(&peers[1]), 0);
    peers[2].cut = false;
    pass(10 * E);
    assert_int_equal(id_of(&peers[0]) | id_of(&peers[1]), 0);
    traits[2].mute = false;
    pass(5 * E);
    assert_int_not_equal(id_of(&peers[0]), 0);
    assert_int_equal(id_of(&peers[1]), id_of(&peers[0]));
    assert_int_equal(id_of(&peers[2]), id_of(&peers[0]));
    cluster_end();
}

static void no_lineage_is_made_up_while_one_cannot_be_saved(void **state)
{
    begin((const uint64_t[]){5, 0, 0});
    peers[1].cut = traits[2].saves_fail = true;
    pass(5 * E);
    put_many(elect(), 1);
    pass(3 * E);
    const uint64_t founders = id_of(&peers[0]);
    assert_int_not_equal(founders, 0);
    propose_removal(leader(), &peers[0]);
    settle();
    peers[0].frozen = peers[0].cut = true;
    peers[1].cut = false;
    pass(20 * E);
    traits[2].saves_fail = false;
    pass(8 * E);
    assert_int_equal(id_of(&peers[2]), founders);
    assert_int_equal(id_of(&peers[1]), founders);
    cluster_end();
}

static void a_member_that_cannot_save_is_no_ally_of_another_branch(void **state)
{
    begin((const uint64_t[]){5, 0, 0});
    traits[1].saves_fail = peers[2].cut = true;
    traits[2].disk =
        (struct health_marks){.lineage = {5, 6}, .divergence = HEALTH_DIVERGED_LINEAGE};
    node_raft_start_lineage(peers[2].w.raft,
                            &(struct health_lineage_start){.marks = traits[2].disk, .wall_ms = 1});
    pass(5 * E);
    put_many(elect(), 1);
    pass(3 * E);
    peers[0].cut = true;
    peers[2].cut = false;
    pass(10 * E);
    assert_int_equal(divergence(&peers[2]), HEALTH_DIVERGED_LINEAGE);
    cluster_end();
}

static void reports_from_before_a_removal_make_up_no_lineage(void **state)
{
    begin((const uint64_t[]){0, 0, 0});
    peers[2].cut = true;
    pass(5 * E);
    propose_removal(elect(), &peers[2]);
    pass(4 * E);
    assert_int_equal(id_of(&peers[0]) | id_of(&peers[1]), 0);
    pass(5 * E);
    assert_int_not_equal(id_of(&peers[0]), 0);
    assert_int_equal(id_of(&peers[1]), id_of(&peers[0]));
    cluster_end();
}

/* As after a conversion, which deletes only the lineage. */
static void a_marked_member_that_has_lost_its_lineage_stays_aside(void **state)
{
    begin((const uint64_t[]){5, 5, 0});
    traits[2].disk.divergence = HEALTH_DIVERGED_LINEAGE;
    node_raft_start_lineage(peers[2].w.raft,
                            &(struct health_lineage_start){.marks = traits[2].disk, .wall_ms = 1});
    pass(5 * E);
    put_many(elect(), 1);
    pass(10 * E);
    assert_int_equal(divergence(&peers[2]), HEALTH_DIVERGED_LINEAGE);
    assert_int_equal(id_of(&peers[2]), 0);
    cluster_end();
}

static void another_lineage_gets_no_entry_and_steps_aside(void **state)
{
    begin((const uint64_t[]){5, 5, 6});
    pass(5 * E);
    put_many(elect(), 1);
    assert_int_equal(divergence(&peers[2]), HEALTH_DIVERGED_LINEAGE);
    assert_int_equal(atomic_load(&peers[2].w.status.last), CLUSTER_SIZE);
    assert_int_equal(divergence(&peers[0]), HEALTH_NOT_DIVERGED);
    assert_int_equal(atomic_load(&peers[0].w.status.health.lineage.foreign_peers), 1);
    peers[2].cut = true;
    pass(10 * E);
    assert_int_equal(divergence(&peers[2]), HEALTH_DIVERGED_LINEAGE);
    cluster_end();
}

/* Returns how many of the first two members have stopped after a peer `id` has shown data. */
static int stopped_by(raft_id id)
{
    const struct health_contact contact = {.id = id, .lineage = {6, 6}, .holding = {7, 3, true}};
    int stopped = 0;
    for (struct peer *p = peers; p < peers + 2; p++) {
        node_raft_contact(p->w.raft, &contact);
        pass(1);
        stopped += health_divergence(&p->w.status.health) == HEALTH_DIVERGED_EMPTY;
        assert_int_equal(trait(p)->disk.divergence, HEALTH_NOT_DIVERGED);
    }
    return stopped;
}

static void call_all(struct health_contact caller)
{
    for (struct peer *p = peers; p < peers + CLUSTER_SIZE; p++) {
        if (p->w.id != caller.id) node_raft_contact(p->w.raft, &caller);
    }
}

static void empty_founders_do_not_elect_each_other_beside_one_with_data(void **state)
{
    begin((const uint64_t[]){5, 5, 5});
    peers[0].cut = true;
    for (int i = 0; i < 10 * E; i++) {
        call_all((struct health_contact){.id = 1, .lineage = {5, 6}, .holding = {7, 3, true}});
        pass(1);
        assert_null(leader());
    }
    assert_int_equal(traits[0].held_back, 0);
    assert_int_equal(traits[1].held_back, 1);
    assert_int_equal(traits[1].level, LOG_INFO);
    pass(75 * E); /* however long it is down */
    assert_int_equal(traits[1].level, LOG_WARN);
    assert_null(leader());
    cluster_end();
}

static void a_founding_asks_no_question(void **state)
{
    (void)begin_alike();
    assert_int_equal(traits[0].questions + traits[1].questions + traits[2].questions, 0);
    cluster_end();
}

/* Returns the third founder, which meets a survivor of the others with the answer `hears`. */
static struct peer *meet_a_survivor(enum health_answer hears)
{
    struct peer *blank = &peers[2];
    begin((const uint64_t[]){5, 5, 5});
    traits[0].mute = traits[1].mute = blank->cut = true;
    pass(6 * E);
    put_many(elect(), 1);
    leader()->cut = true;
    blank->cut = false;
    trait(blank)->hears = hears;
    pass(15 * E);
    return blank;
}

static void a_blank_founder_whose_id_has_run_does_not_vote(void **state)
{
    struct peer *blank = meet_a_survivor(HEALTH_HAS_RUN);
    assert_int_equal(divergence(blank), HEALTH_DIVERGED_EMPTIED);
    assert_int_equal(trait(blank)->questions, 1);
    assert_null(leader());
    peers[0].cut = peers[1].cut = false;
    pass(10 * E);
    assert_non_null(leader());
    assert_int_equal(atomic_load(&blank->w.status.last), CLUSTER_SIZE);
    cluster_end();
}

/* Its next start would take such a term for a leader's, and disregard what its peers know. */
static void a_blank_founder_takes_no_term_from_a_refusal(void **state)
{
    struct peer *blank = meet_a_survivor(HEALTH_NO_ANSWER);
    const struct raft_message refusal = {
        .type = RAFT_MSG_PRE_VOTE_RESP, .from = 1, .to = 3, .term = 9, .reject = true};
    assert_int_equal(node_raft_message(blank->w.raft, &refusal), 0);
    pass(1);
    assert_int_equal(atomic_load(&blank->w.status.term), 1);
    cluster_end();
}

static void a_blank_founder_votes_for_one_that_it_cannot_ask(void **state)
{
    (void)meet_a_survivor(HEALTH_NO_ANSWER);
    pass(15 * E);
    assert_null(leader()); /* its name may resolve yet */
    pass(40 * E);
    assert_non_null(leader());
    cluster_end();
}

static void a_founder_publishes_only_after_it_has_synced_an_entry_of_a_leader(void **state)
{
    struct peer *slow = &peers[2];
    begin((const uint64_t[]){5, 5, 5});
    settle();
    slow->disk_stuck = true;
    pass(10 * E);
    const struct apply *core = node_apply_core(elect()->w.apply);
    assert_int_equal(membership_find(apply_members(core), 3)->client_url_count, 0);
    slow->disk_stuck = false;
    pass(3 * E);
    assert_int_equal(membership_find(apply_members(core), 3)->client_url_count, 1);
    cluster_end();
}

static void empty_founders_stop_while_an_added_member_has_data(void **state)
{
    const struct health_contact added = {.id = 9, .lineage = {5, 6}, .holding = {7, 3, true}};
    begin((const uint64_t[]){5, 5, 5});
    call_all(added); /* before the first members are applied */
    pass(55 * E);
    call_all((struct health_contact){.id = 8, .lineage = {5, 6}, .holding = {6, 2, true}});
    pass(55 * E);
    assert_null(leader());
    assert_int_equal(health_divergence(&peers[0].w.status.health), HEALTH_DIVERGED_EMPTY);
    assert_int_equal(traits[0].seconds_left, 0); /* time would not let it campaign */
    pass(10 * E);
    assert_int_equal(health_divergence(&peers[0].w.status.health), HEALTH_NOT_DIVERGED);
    assert_null(leader());
    cluster_end();
}

static void a_stop_ends_after_the_seconds_that_it_logs(void **state)
{
    begin((const uint64_t[]){5, 5, 5});
    peers[0].cut = true;
    pass(E);
    node_raft_contact(peers[0].w.raft, &(struct health_contact){
                                           .id = 2, .lineage = {8, 6}, .holding = {7, 3, true}});
    assert_int_equal(traits[0].seconds_left, 60); /* E is a second */
    pass(60 * E);
    assert_int_equal(health_divergence(&peers[0].w.status.health), HEALTH_DIVERGED_EMPTY);
    pass(1);
    assert_int_equal(health_divergence(&peers[0].w.status.health), HEALTH_NOT_DIVERGED);
    cluster_end();
}

static void a_late_founder_follows_the_leader_in_spite_of_an_added_member(void **state)
{
    struct peer *late = &peers[2];
    begin((const uint64_t[]){5, 5, 5});
    late->cut = true;
    node_raft_contact(late->w.raft, &(struct health_contact){.id = 1, .holding = {7, 3, true}});
    assert_int_equal(health_divergence(&late->w.status.health), HEALTH_NOT_DIVERGED);
    pass(6 * E);
    put_many(elect(), 1);
    node_raft_contact(late->w.raft, &(struct health_contact){.id = 9, .holding = {7, 3, true}});
    assert_int_equal(health_divergence(&late->w.status.health), HEALTH_DIVERGED_EMPTY);
    traits[0].mute = traits[1].mute = true;
    late->cut = false;
    pass(E);
    assert_int_equal(health_divergence(&late->w.status.health), HEALTH_NOT_DIVERGED);
    assert_int_equal(atomic_load(&late->w.status.health.lineage.foreign_peers), 0);
    assert_int_equal(id_of(late), id_of(leader()));
    cluster_end();
}

static void a_late_founder_votes_for_one_that_reports_nothing(void **state)
{
    struct peer *late = &peers[2];
    const struct health_contact added = {.id = 9, .holding = {7, 3, true}};
    begin((const uint64_t[]){5, 5, 5});
    traits[0].mute = traits[1].mute = late->cut = true;
    pass(6 * E);
    struct peer *first = elect();
    put_many(first, 1);
    first->cut = true;
    node_raft_contact(late->w.raft, &added);
    assert_int_equal(health_divergence(&late->w.status.health), HEALTH_DIVERGED_EMPTY);
    late->cut = false;
    for (int i = 0; i < 10 * E; i++) {
        node_raft_contact(late->w.raft, &added);
        pass(1);
    }
    assert_int_equal(health_divergence(&late->w.status.health), HEALTH_NOT_DIVERGED);
    assert_ptr_equal(leader(), &peers[first == peers]);
    cluster_end();
}

static void an_empty_majority_stops_while_a_voter_has_data(void **state)
{
    begin((const uint64_t[]){5, 5, 6});
    peers[2].cut = true;
    pass(5 * E);
    assert_int_equal(stopped_by(CLUSTER_SIZE + 1), 0);
    assert_int_equal(stopped_by(CLUSTER_SIZE), 2);
    pass(55 * E); /* it may be restarting */
    assert_int_equal(health_divergence(&peers[0].w.status.health), HEALTH_DIVERGED_EMPTY);
    pass(10 * E);
    put_many(elect(), 1);
    assert_int_equal(stopped_by(CLUSTER_SIZE), 0);
    cluster_end();
}

static void an_entry_that_cannot_commit_keeps_no_empty_member_serving(void **state)
{
    const struct health_contact data = {.id = 3, .lineage = {6, 6}, .holding = {7, 3, true}};
    begin((const uint64_t[]){5, 5, 6});
    peers[2].cut = true;
    pass(5 * E);
    struct peer *leader = elect();
    node_raft_contact(peers[leader == peers].w.raft, &data);
    (void)member_put(&leader->w, 0);
    pass(1);
    assert_int_equal(stopped_by(data.id), 1);
    pass(3 * E);
    assert_int_equal(stopped_by(data.id), 2);
    cluster_end();
}

static void a_verdict_is_confirmed_twice_also_against_the_leader(void **state)
{
    struct peer *odd = begin_alike();
    pass_rounds(odd, 1);
    trait(odd)->skew = 1;
    pass_rounds(odd, 2);
    trait(odd)->skew = 0;
    pass_rounds(odd, 1);
    trait(odd)->skew = 1;
    pass_rounds(odd, 2);
    assert_int_equal(divergence(odd), HEALTH_NOT_DIVERGED);
    pass_rounds(odd, 1);
    assert_int_equal(divergence(odd), HEALTH_DIVERGED_DATA);
    pass(20 * E);
    assert_ptr_not_equal(leader(), odd);
    put_many(leader(), 1);
    assert_int_equal(divergence(other(odd, 0)) + divergence(other(odd, 1)), HEALTH_NOT_DIVERGED);
    assert_false(atomic_load(&leader()->w.status.health.lineage.differs));
    cluster_end();
}

static void assert_only_reported(struct peer *a, struct peer *b)
{
    pass_rounds(a, 6);
    assert_int_equal(divergence(a) + divergence(b), HEALTH_NOT_DIVERGED);
    assert_true(atomic_load(&a->w.status.health.lineage.differs));
    assert_true(atomic_load(&b->w.status.health.lineage.differs));
    put_many(leader(), 1);
    cluster_end();
}

static void the_leaders_word_alone_stops_nobody(void **state)
{
    struct peer *first = begin_alike();
    trait(other(first, 0))->skew = 1;
    trait(other(first, 1))->mute = true;
    assert_only_reported(other(first, 0), first);
}

static void three_kinds_of_data_stop_nobody(void **state)
{
    (void)begin_alike();
    traits[1].skew = 1;
    traits[2].skew = 2;
    assert_only_reported(&peers[0], &peers[1]);
}

static enum health_divergence after_refused(struct peer *p, const struct raft_message *m)
{
    assert_int_equal(node_raft_message(p->w.raft, m), E_INVAL);
    pass(1);
    return divergence(p);
}

static void another_committed_entry_of_its_leader_stops_a_follower(void **state)
{
    struct peer *odd = other(begin_alike(), 0);
    const raft_index commit = atomic_load(&odd->w.status.commit);
    const raft_term term = atomic_load(&odd->w.status.term);
    const struct raft_message append = {.type = RAFT_MSG_APP,
                                        .from = atomic_load(&odd->w.status.lead),
                                        .term = term,
                                        .index = commit,
                                        .log_term = term - 1,
                                        .commit = commit};
    struct raft_message uncommitted = append;
    struct raft_message stray = append;
    uncommitted.commit--;
    stray.from = 99;
    odd->cut = true; /* a heartbeat would report that index as committed */
    assert_int_equal(after_refused(odd, &uncommitted), HEALTH_NOT_DIVERGED);
    assert_int_equal(after_refused(odd, &stray), HEALTH_NOT_DIVERGED);
    assert_int_equal(after_refused(odd, &append), HEALTH_DIVERGED_DATA);
    cluster_end();
}

/* Returns the heartbeat that reports the conflicting entry as committed. */
static struct raft_message append_conflict_below_commit(struct peer *odd)
{
    const raft_index commit = atomic_load(&odd->w.status.commit);
    struct raft_entry entry = {.index = commit, .term = atomic_load(&odd->w.status.term) + 1};
    struct raft_message m = {.type = RAFT_MSG_APP,
                             .from = atomic_load(&odd->w.status.lead),
                             .term = entry.term,
                             .index = commit - 1,
                             .log_term = entry.term - 1,
                             .commit = commit - 1,
                             .entries = &entry,
                             .entry_count = 1};
    odd->cut = true;
    assert_int_equal(node_raft_message(odd->w.raft, &m), 0);
    pass(1);
    assert_int_equal(divergence(odd), HEALTH_NOT_DIVERGED);
    return (struct raft_message){
        .type = RAFT_MSG_HEARTBEAT, .from = m.from, .term = m.term, .commit = commit};
}

static void another_entry_below_its_commit_stops_a_follower_at_a_heartbeat(void **state)
{
    struct peer *odd = other(begin_alike(), 0);
    const struct raft_message m = append_conflict_below_commit(odd);
    assert_int_equal(node_raft_message(odd->w.raft, &m), 0);
    pass(1);
    assert_int_equal(divergence(odd), HEALTH_DIVERGED_DATA);
    cluster_end();
}

static void the_leaders_snapshot_ends_a_conflict(void **state)
{
    struct peer *odd = other(begin_alike(), 0);
    const struct raft_message heartbeat = append_conflict_below_commit(odd);
    struct raft_snapshot s = {
        .meta = {heartbeat.commit + 1, heartbeat.term, {.voters = {1, 2, 3}, .voter_count = 3}}};
    const struct raft_message m = {
        .type = RAFT_MSG_SNAP, .from = heartbeat.from, .term = heartbeat.term, .snapshot = &s};
    assert_true(node_raft_snapshot(odd->w.raft, &m));
    assert_int_equal(node_raft_message(odd->w.raft, &heartbeat), 0);
    assert_int_equal(health_divergence(&odd->w.status.health), HEALTH_NOT_DIVERGED);
    cluster_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(founders_agree_on_lineage_and_data),
        cmocka_unit_test(a_lineage_is_told_only_when_it_is_on_disk),
        cmocka_unit_test(no_lineage_is_made_up_until_every_member_has_spoken),
        cmocka_unit_test(no_lineage_is_made_up_while_one_cannot_be_saved),
        cmocka_unit_test(a_member_that_cannot_save_is_no_ally_of_another_branch),
        cmocka_unit_test(reports_from_before_a_removal_make_up_no_lineage),
        cmocka_unit_test(a_marked_member_that_has_lost_its_lineage_stays_aside),
        cmocka_unit_test(another_lineage_gets_no_entry_and_steps_aside),
        cmocka_unit_test(empty_founders_do_not_elect_each_other_beside_one_with_data),
        cmocka_unit_test(a_founding_asks_no_question),
        cmocka_unit_test(a_blank_founder_whose_id_has_run_does_not_vote),
        cmocka_unit_test(a_blank_founder_takes_no_term_from_a_refusal),
        cmocka_unit_test(a_blank_founder_votes_for_one_that_it_cannot_ask),
        cmocka_unit_test(a_founder_publishes_only_after_it_has_synced_an_entry_of_a_leader),
        cmocka_unit_test(empty_founders_stop_while_an_added_member_has_data),
        cmocka_unit_test(a_stop_ends_after_the_seconds_that_it_logs),
        cmocka_unit_test(a_late_founder_follows_the_leader_in_spite_of_an_added_member),
        cmocka_unit_test(a_late_founder_votes_for_one_that_reports_nothing),
        cmocka_unit_test(an_empty_majority_stops_while_a_voter_has_data),
        cmocka_unit_test(an_entry_that_cannot_commit_keeps_no_empty_member_serving),
        cmocka_unit_test(a_verdict_is_confirmed_twice_also_against_the_leader),
        cmocka_unit_test(another_entry_below_its_commit_stops_a_follower_at_a_heartbeat),
        cmocka_unit_test(another_committed_entry_of_its_leader_stops_a_follower),
        cmocka_unit_test(the_leaders_snapshot_ends_a_conflict),
        cmocka_unit_test(the_leaders_word_alone_stops_nobody),
        cmocka_unit_test(three_kinds_of_data_stop_nobody)};
    return cmocka_run_group_tests_name("history", tests, NULL, NULL);
}
