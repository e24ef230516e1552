/* Which address leads to a member. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "diagnosis/route.h"

enum { CLUSTER = 9, ID = 1 };

static void only_an_answer_identifies_a_member(void **state)
{
    static const struct {
        const char *name;
        uint64_t id;
        size_t url_count; /* of "a" and "b" */
        struct diagnosis_address addresses[2];
        struct diagnosis_route route;
    } ROWS[] = {
        {"its own URL",
         ID,
         1,
         {{"a", true, CLUSTER, ID}, {"given", false, 0, 0}},
         {DIAGNOSIS_REACHED, 0}},
        {"its own is preferred",
         ID,
         1,
         {{"given", true, CLUSTER, ID}, {"a", true, CLUSTER, ID}},
         {DIAGNOSIS_REACHED, 1}},
        {"the first of two",
         ID,
         2,
         {{"a", true, CLUSTER, ID}, {"b", true, CLUSTER, ID}},
         {DIAGNOSIS_REACHED, 0}},
        {"its second URL",
         ID,
         2,
         {{"a", false, 0, 0}, {"b", true, CLUSTER, ID}},
         {DIAGNOSIS_REACHED, 1}},
        {"a given endpoint",
         ID,
         1,
         {{"a", true, CLUSTER, 2}, {"given", true, CLUSTER, ID}},
         {DIAGNOSIS_REACHED, 1}},
        {"another member",
         ID,
         1,
         {{"a", true, CLUSTER, 2}, {"given", false, 0, 0}},
         {DIAGNOSIS_MISLED, 0}},
        {"another cluster",
         ID,
         1,
         {{"a", true, 8, ID}, {"given", true, 8, ID}},
         {DIAGNOSIS_MISLED, 0}},
        {"a shared URL, and a silent one",
         ID,
         2,
         {{"a", true, CLUSTER, 2}, {"b", false, 0, 0}},
         {DIAGNOSIS_SILENT, 1}},
        {"a proxy",
         0,
         1,
         {{"given", true, CLUSTER, 2}, {"a", true, CLUSTER, 2}},
         {DIAGNOSIS_REACHED, 1}},
        {"a silent proxy",
         0,
         1,
         {{"given", true, CLUSTER, 2}, {"a", false, 0, 0}},
         {DIAGNOSIS_SILENT, 1}},
    };
    char a[] = "a";
    char b[] = "b";
    char *urls[] = {a, b};
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        Etcdserverpb__ResponseHeader header = {.cluster_id = CLUSTER};
        Etcdserverpb__Member m = {
            .id = ROWS[i].id, .n_clienturls = ROWS[i].url_count, .clienturls = urls};
        Etcdserverpb__Member *members[] = {&m};
        const Etcdserverpb__MemberListResponse list = {
            .header = &header, .n_members = 1, .members = members};
        const struct diagnosis_route route = diagnosis_route(&list, &m, ROWS[i].addresses, 2);
        if (route.reach != ROWS[i].route.reach || route.address != ROWS[i].route.address)
            fail_msg("%s: reach %d at address %zu", ROWS[i].name, (int)route.reach, route.address);
        assert_int_equal(diagnosis_lists_proxies(&list), m.id == 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_an_answer_identifies_a_member)};
    return cmocka_run_group_tests_name("diagnosis: route", tests, NULL, NULL);
}
