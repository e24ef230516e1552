/* Which generation the name of an undo means. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "offline/install/data_name.h"

static const struct offline_data_name UPSTREAMS = {"cluster-a", false};
static const struct offline_data_name OURS = {"cluster-a-1", true};
static const struct offline_data_name RESTORED = {"cluster-a-2", true};

static void set_aside(struct offline_installed *list, struct offline_data_name name, uint64_t term,
                      int64_t last_index)
{
    const size_t count = list->generation_count++;
    list->generations[count] = (struct offline_generation){.number = (unsigned)count + 1,
                                                           .name = name,
                                                           .term = term,
                                                           .last_index = last_index,
                                                           .had_leader = true};
}

static int named(const struct offline_installed *list, const char *name)
{
    unsigned number = 0;
    const int rc = offline_generation_named(list, name, &number);
    return rc < 0 ? rc : (int)number;
}

static void a_replaced_leaders_long_log_is_not_the_later_one(void **state)
{
    static struct offline_installed list;
    set_aside(&list, OURS, 2, 38);
    set_aside(&list, OURS, 3, 24);
    assert_int_equal(named(&list, OURS.text), 2);
}

static void only_a_missing_lineage_matches_any(void **state)
{
    static struct offline_installed list;
    set_aside(&list, OURS, 2, 9);
    assert_int_equal(named(&list, UPSTREAMS.text), 1);
    assert_int_equal(named(&list, RESTORED.text), E_NOTFOUND);
    assert_int_equal(named(&list, "cluster-ab"), E_NOTFOUND);
    list.in_place = RESTORED;
    assert_int_equal(named(&list, UPSTREAMS.text), E_EXIST);
    assert_int_equal(named(&list, OURS.text), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_replaced_leaders_long_log_is_not_the_later_one),
        cmocka_unit_test(only_a_missing_lineage_matches_any)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
