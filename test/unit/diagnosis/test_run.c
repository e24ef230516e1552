/* The run as a whole: its queries, its skipped checks, and its memory. */
#include "diagnosis/links.h"
#include "fixture.h"

static void a_healthy_cluster_needs_five_queries(void **state)
{
    static const struct row ROW = {.m = {{.metrics = "etcd_debugging_auth_revision 1\n"}}};
    const struct diagnosis_limits limits = limits_of(&ROW);
    struct world w;
    make_world(&w, &ROW);
    struct diagnosis *d = diagnosis_new(&plain_heap, &w.cluster, &limits);
    assert_int_equal(examine(&w, d), 5);
    assert_string_equal(w.trace.text, "sample123 twice123 hash123 dial123 certificates123 ");
    assert_int_equal(d->skipped_count, 3); /* which need metrics */
    assert_false(diagnosis_links_down(&w.cluster));
    w.members[1].metrics = metrics_of("etcd_server_id{server_id=\"2\"} 1\n"
                                      "etcd_network_peer_reachable{To=\"3\"} 1\n");
    assert_true(diagnosis_links_down(&w.cluster));
    w.members[1].metrics = metrics_of("etcd_server_id{server_id=\"2\"} 1\n"
                                      "etcd_network_peer_reachable{To=\"1\"} 1\n");
    assert_true(diagnosis_links_down(&w.cluster));
    assert_int_equal(diagnosis_next(d), DIAGNOSIS_DONE);
    diagnosis_free(d);
}

static void checks_without_facts_are_listed_as_skipped(void **state)
{
    static const struct row ROW = {.m = {{.down = E_TIMEOUT}}, .count = 1};
    const struct diagnosis_limits limits = limits_of(&ROW);
    struct world w;
    make_world(&w, &ROW);
    struct diagnosis *d = diagnosis_new(&plain_heap, &w.cluster, &limits);
    (void)examine(&w, d);
    assert_int_equal(d->findings.len, sizeof(struct diagnosis_finding));
    assert_int_equal(d->skipped_count, DIAGNOSIS_CHECKS_MAX - 2);
    assert_string_equal(d->skipped[0], "leader");
    diagnosis_free(d);
}

static void a_proxy_is_named_once_as_the_cause_of_skipped_comparisons(void **state)
{
    static const struct row ROW = {.m = {{.proxy = true}}, .count = 1};
    static const char *const COMPARISONS[] = {"hashes", "auth-revision", "peer-urls",
                                              "member-list"};
    const struct diagnosis_limits limits = limits_of(&ROW);
    struct world w;
    make_world(&w, &ROW);
    struct diagnosis *d = diagnosis_new(&plain_heap, &w.cluster, &limits);
    (void)examine(&w, d);
    const struct diagnosis_finding *findings = (const void *)d->findings.data;
    for (size_t i = 0; i < sizeof COMPARISONS / sizeof *COMPARISONS; i++) {
        size_t listed = 0;
        for (size_t k = 0; k < d->skipped_count; k++)
            listed += strcmp(d->skipped[k], COMPARISONS[i]) == 0;
        assert_int_equal(listed, 1);
        for (size_t k = 0; k < d->findings.len / sizeof *findings; k++)
            assert_string_not_equal(findings[k].check, COMPARISONS[i]);
    }
    diagnosis_free(d);
}

static void run_with(struct test_heap *heap, void *arg)
{
    static const struct row ROW = {.m = {{.hash = 1}}};
    const struct diagnosis_limits limits = limits_of(&ROW);
    struct world w;
    make_world(&w, &ROW);
    struct diagnosis *d = diagnosis_new(&heap->alloc, &w.cluster, &limits);
    if (d != NULL) (void)examine(&w, d);
    assert_int_equal(d == NULL ? E_NOMEM : d->rc, heap->failure_count > 0 ? E_NOMEM : 0);
    diagnosis_free(d);
}

static void every_allocation_may_fail(void **state)
{
    assert_true(test_heap_every_failure(run_with, NULL) > 2);
}

/* Gives the diagnosis of the largest cluster. All its members are like the first of `w`, except
 * that the last is like the second. */
static struct diagnosis *examine_largest(struct world *w, const struct diagnosis_limits *limits)
{
    w->members[1].metrics = metrics_of(w->row->m[1].metrics);
    for (size_t i = 0; i < DIAGNOSIS_MEMBERS_MAX; i++)
        w->cluster.members[i] = &w->members[i == DIAGNOSIS_MEMBERS_MAX - 1];
    w->cluster.count = DIAGNOSIS_MEMBERS_MAX;
    struct diagnosis *d = diagnosis_new(&plain_heap, &w->cluster, limits);
    while (diagnosis_next(d) != DIAGNOSIS_DONE) {
        for (size_t i = 0; i < DIAGNOSIS_MEMBERS_MAX; i++) {
            const struct diagnosis_member *m = w->cluster.members[i];
            d->answers[i] = (struct diagnosis_answer){.earlier = m->status, .members = m->members};
        }
    }
    return d;
}

static const char *first_message(const struct diagnosis *d, const char *check)
{
    const struct diagnosis_finding *findings = (const void *)d->findings.data;
    for (size_t i = 0; i < d->findings.len / sizeof *findings; i++) {
        if (strcmp(findings[i].check, check) == 0) return findings[i].message.text;
    }
    return "";
}

static void the_last_member_of_the_largest_cluster_counts_too(void **state)
{
    static const struct row ROW = {
        .m = {{.name = "member1"},
              {.list = WITHOUT_M1,
               .metrics = "etcd_server_build_info{commit=\"abc\",release=\"0.8.0\"} 1\n"}}};
    static const char RELEASES[] = "all serve etcd 3.7.1; releases: ";
    const struct diagnosis_limits limits = limits_of(&ROW);
    struct world w;
    make_world(&w, &ROW);
    struct diagnosis *d = examine_largest(&w, &limits);
    assert_int_equal(d->rc, 0);
    assert_string_equal(first_message(d, "member-list"), "lists other members than member1 does");
    assert_memory_equal(first_message(d, "versions"), RELEASES, strlen(RELEASES));
    assert_int_equal(strlen(first_message(d, "versions")), strlen(RELEASES) + 399); /* it is cut */
    diagnosis_free(d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_healthy_cluster_needs_five_queries),
        cmocka_unit_test(checks_without_facts_are_listed_as_skipped),
        cmocka_unit_test(a_proxy_is_named_once_as_the_cause_of_skipped_comparisons),
        cmocka_unit_test(every_allocation_may_fail),
        cmocka_unit_test(the_last_member_of_the_largest_cluster_counts_too),
    };
    return cmocka_run_group_tests_name("diagnosis: run", tests, NULL, NULL);
}
