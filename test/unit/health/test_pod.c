/* The decision of a pod, with reports that a case makes up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "health/pod.h"

#define SILENT   ((struct health_pod_report){.answered = false})
#define EMPTY(n) ((struct health_pod_report){.answered = true, .number = (n)})
#define HELD(n)  ((struct health_pod_report){.answered = true, .has_data = true, .number = (n)})
#define RUNS(n)                                                                                    \
    ((struct health_pod_report){.answered = true, .has_data = true, .runs = true, .number = (n)})

static struct health_pod_facts f;

static void three(size_t own, struct health_pod_report a, struct health_pod_report b,
                  struct health_pod_report c)
{
    f = (struct health_pod_facts){.reports = {a, b, c}, .count = 3, .own = own};
}

static void mark(uint64_t number)
{
    f.mark.exists = true;
    f.mark.number = number;
}

static void attempt(size_t pod, uint64_t id, uint64_t number)
{
    f.reports[pod].attempt_id = id;
    f.reports[pod].attempt_number = number;
}

#define expect_action(a) assert_int_equal(health_pod_decide(&f).action, HEALTH_POD_##a)
#define expect_cause(c)  assert_int_equal(health_pod_decide(&f).cause, HEALTH_POD_##c)
#define expect_wait(c)   (expect_action(WAIT), expect_cause(c))
#define expect_reset(n)  (expect_action(RESET), assert_int_equal(health_pod_decide(&f).number, n))

static void a_new_cluster_needs_every_pod_and_no_trace_of_an_old_one(void **state)
{
    three(1, EMPTY(0), EMPTY(0), SILENT);
    expect_wait(INCOMPLETE);
    f.reports[2] = EMPTY(0);
    expect_action(START);
    f.reports[2] = EMPTY(4);
    expect_wait(ALL_LOST);
    assert_int_equal(health_pod_decide(&f).number, 4);
    three(0, EMPTY(0), EMPTY(0), EMPTY(0));
    mark(0);
    expect_wait(ALL_LOST);
    f.count = 1;
    expect_wait(ALL_LOST);
    f.wanted = f.mark.number = 1;
    expect_wait(NO_SOURCE);
}

static void no_cluster_is_bootstrapped_with_an_outdated_list(void **state)
{
    three(0, EMPTY(0), RUNS(0), RUNS(0));
    f.count = 1;
    f.list_is_outdated = true;
    expect_wait(RESIZING);
    mark(0);
    f.consent = 1;
    expect_wait(RESIZING);
}

static void a_consent_is_recorded_by_all_and_works_once(void **state)
{
    three(0, EMPTY(0), EMPTY(0), SILENT);
    mark(4);
    f.consent = 5;
    expect_wait(INCOMPLETE);
    f.reports[2] = EMPTY(6);
    expect_wait(ALL_LOST);
    f.reports[2] = EMPTY(5);
    expect_reset(5);
    f.reports[0] = EMPTY(5);
    expect_wait(INCOMPLETE);
    f.reports[1] = EMPTY(5);
    expect_action(START);
    mark(5);
    expect_wait(ALL_LOST);
}

static void a_consent_replaces_no_data(void **state)
{
    three(0, EMPTY(0), HELD(0), EMPTY(0));
    f.consent = 5;
    expect_action(START);
    f.reports[0] = EMPTY(5); /* the other volume has come back since */
    expect_wait(NO_WITNESS);
    f.reports[1] = RUNS(0);
    expect_reset(0);
}

static void a_new_pod_takes_the_number_and_the_login_of_the_data(void **state)
{
    three(2, SILENT, EMPTY(0), EMPTY(0));
    expect_wait(INCOMPLETE);
    three(2, RUNS(3), HELD(0), EMPTY(0));
    expect_reset(3);
    f.reports[2] = EMPTY(3);
    f.reports[1].has_auth = true;
    expect_action(START);
    assert_false(health_pod_decide(&f).has_auth);
    f.reports[0].has_auth = true;
    assert_true(health_pod_decide(&f).has_auth);
}

static void data_from_before_a_restore_is_set_aside(void **state)
{
    three(1, HELD(2), HELD(1), HELD(1));
    expect_reset(2);
    three(1, SILENT, HELD(1), RUNS(2));
    expect_reset(2);
}

static void without_the_first_pod_a_start_needs_a_witness(void **state)
{
    three(1, SILENT, HELD(1), HELD(1));
    expect_wait(NO_WITNESS);
    mark(1);
    f.mark.current = 1;
    expect_wait(NO_WITNESS);
    f.mark.current = 3;
    f.wanted = f.mark.number = 2;
    expect_action(START);
    f.mark.current = 1;
    f.reports[2] = RUNS(1);
    expect_action(START);
    three(1, EMPTY(0), HELD(1), SILENT);
    expect_wait(NO_WITNESS);
    f.reports[2] = HELD(1);
    expect_action(START);
    three(0, HELD(1), SILENT, SILENT);
    expect_action(START);
}

static void the_mark_remembers_a_restore_whose_volume_is_lost(void **state)
{
    three(1, EMPTY(0), HELD(1), HELD(1));
    mark(1);
    expect_action(START);
    mark(2);
    expect_wait(OUTDATED);
    f.mark.current = 3;
    expect_action(START);
}

static void an_empty_pod_does_not_vouch_for_old_data(void **state)
{
    three(1, SILENT, EMPTY(0), HELD(1));
    f.mark.current = 3;
    expect_wait(NO_WITNESS);
    f.mark.current = 1;
    f.reports[1].runs = true;
    f.own = 2;
    expect_wait(NO_WITNESS);
}

static void the_first_pod_restores_once_all_have_promised(void **state)
{
    three(0, HELD(1), RUNS(1), RUNS(1));
    f.wanted = 2;
    expect_action(START);
    expect_cause(NO_SOURCE);
    assert_true(health_pod_needs_source(&f));
    f.source_is_ready = true;
    expect_action(ATTEMPT);
    attempt(0, 7, 2);
    attempt(1, 7, 2);
    attempt(2, 6, 2);
    expect_wait(UNPROMISED);
    attempt(2, 7, 2);
    expect_action(RESTORE);
    f.wanted = 3;
    expect_action(ATTEMPT);
    f.wanted = 1;
    expect_action(RELEASE);
}

static void no_restore_begins_with_an_outdated_list_or_is_repeated(void **state)
{
    three(0, HELD(1), RUNS(1), RUNS(1));
    f.wanted = 2;
    f.source_is_ready = f.list_is_outdated = true;
    expect_action(START);
    expect_cause(RESIZING);
    three(0, EMPTY(0), RUNS(2), SILENT);
    f.wanted = 2;
    f.source_is_ready = true;
    expect_reset(2);
}

static void no_history_begins_while_the_mark_counts_more_pods(void **state)
{
    three(0, HELD(1), RUNS(1), RUNS(1));
    f.mark.current = 3;
    f.wanted = 2;
    f.source_is_ready = true;
    expect_action(ATTEMPT);
    f.mark.current = 5;
    expect_action(START);
    expect_cause(UNMARKED);
    three(0, EMPTY(0), EMPTY(0), EMPTY(0));
    f.consent = 1;
    f.mark.current = 5;
    expect_wait(UNMARKED);
}

static void without_data_no_lower_number_restores(void **state)
{
    three(0, EMPTY(0), EMPTY(0), EMPTY(0));
    mark(3);
    f.wanted = 2;
    f.source_is_ready = true;
    expect_wait(ALL_LOST);
    assert_int_equal(health_pod_decide(&f).number, 3);
    f.wanted = 3;
    expect_action(ATTEMPT);
    f.wanted = 2;
    f.reports[1] = HELD(1); /* so 3 was canceled */
    expect_action(ATTEMPT);
}

static void the_mark_counts_pods_once_exactly_these_are_ready(void **state)
{
    struct health_pod_release r = {.members = 3, .pods = 5, .ready = 3};
    struct health_pod_mark m = {.exists = false};
    assert_false(health_pod_update_mark(&m, &r));
    assert_true(m.exists);
    assert_int_equal(m.current, 0);
    r.pods = 3;
    assert_true(health_pod_update_mark(&m, &r));
    assert_int_equal(m.current, 3);
}

static void the_count_falls_before_the_cluster_serves(void **state)
{
    const struct health_pod_release r = {.wanted = 2, .members = 1, .pods = 1};
    struct health_pod_mark m = {.current = 3};
    assert_false(health_pod_update_mark(&m, &r));
    assert_false(m.exists);
    assert_int_equal(m.current, 1);
    assert_int_equal(m.number, 0);
}

static void only_the_first_pod_or_the_commit_ends_a_promise(void **state)
{
    three(1, HELD(1), HELD(1), RUNS(1));
    attempt(0, 7, 2);
    expect_action(START);
    f.wanted = 2;
    expect_action(PROMISE);
    attempt(1, 7, 2);
    f.promised = 2;
    expect_wait(PROMISED);
    f.wanted = 0;
    f.reports[0] = SILENT;
    expect_wait(PROMISED);
    f.reports[0] = HELD(1);
    expect_action(RELEASE);
    f.reports[0] = HELD(2);
    expect_reset(2);
}

static void a_member_stops_only_for_a_step_of_its_pod(void **state)
{
    three(1, SILENT, RUNS(1), SILENT);
    f.wanted = 1;
    assert_false(health_pod_may_stop(&f));
    f.wanted = 2;
    assert_true(health_pod_may_stop(&f));
    assert_false(health_pod_stops(health_pod_decide(&f)));
    f.reports[0] = RUNS(2);
    assert_true(health_pod_stops(health_pod_decide(&f)));
    three(1, SILENT, EMPTY(0), SILENT);
    assert_true(health_pod_may_stop(&f));
    assert_false(health_pod_stops(health_pod_decide(&f)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_new_cluster_needs_every_pod_and_no_trace_of_an_old_one),
        cmocka_unit_test(no_cluster_is_bootstrapped_with_an_outdated_list),
        cmocka_unit_test(a_consent_is_recorded_by_all_and_works_once),
        cmocka_unit_test(a_consent_replaces_no_data),
        cmocka_unit_test(a_new_pod_takes_the_number_and_the_login_of_the_data),
        cmocka_unit_test(data_from_before_a_restore_is_set_aside),
        cmocka_unit_test(without_the_first_pod_a_start_needs_a_witness),
        cmocka_unit_test(the_mark_remembers_a_restore_whose_volume_is_lost),
        cmocka_unit_test(an_empty_pod_does_not_vouch_for_old_data),
        cmocka_unit_test(the_first_pod_restores_once_all_have_promised),
        cmocka_unit_test(no_restore_begins_with_an_outdated_list_or_is_repeated),
        cmocka_unit_test(no_history_begins_while_the_mark_counts_more_pods),
        cmocka_unit_test(without_data_no_lower_number_restores),
        cmocka_unit_test(the_mark_counts_pods_once_exactly_these_are_ready),
        cmocka_unit_test(the_count_falls_before_the_cluster_serves),
        cmocka_unit_test(only_the_first_pod_or_the_commit_ends_a_promise),
        cmocka_unit_test(a_member_stops_only_for_a_step_of_its_pod)};
    return cmocka_run_group_tests_name("health/pod", tests, NULL, NULL);
}
