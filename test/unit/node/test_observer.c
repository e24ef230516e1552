/* What the apply half tells its observer, from which the server makes metrics and audit lines. */
#include "node_member.h"

#include "log_lines.h"

static struct member_world w; /* large */
static struct log_lines said;

static uint64_t one_later(void *arg)
{
    static uint64_t now_ns = 100;
    return ++now_ns;
}

static void seen(void *arg, const struct node_apply_seen *s)
{
    assert_true(s->request.len > 0);
    log_lines_add(&said, "%s in %d ns%s%s; ", apply_kind_name((size_t)s->kind), (int)s->took_ns,
                  s->error < 0 ? ", failed" : "", s->result == NULL ? ", unawaited" : "");
}

static void pruned(void *arg, int64_t longest_ns)
{
    log_lines_add(&said, "pruned in %d ns; ", (int)longest_ns);
}

static void own(void *arg, bool conf_change, struct bytes entry, bool alarms_changed)
{
    log_lines_add(&said, "own%s%s; ", conf_change ? " change" : "", alarms_changed ? " alarm" : "");
}

static void expect_told(const char *expected)
{
    member_settle(&w);
    assert_string_equal(said.text, expected);
    log_lines_init(&said);
}

static void propose(struct rcbuf *entry)
{
    assert_int_equal(node_raft_note(w.raft, &(struct node_to_raft){NODE_PROPOSE, .data = entry}),
                     0);
}

static void test_each_entry_is_told_once_and_own_ones_unless_they_are_audited(void **state)
{
    static const struct clock CLOCK = {.mono_ns = one_later};
    static const struct node_apply_observer OBSERVER = {&CLOCK, seen, pruned, own, NULL};
    const struct pb_alarm alarm = {.member_id = MEMBER_ID, .type = ALARM_NOSPACE};
    member_world_init(&w, 1);
    w.observer = &OBSERVER;
    assert_int_equal(member_up(&w, &(struct errmsg){""}), 0);
    member_recover(&w);
    assert_non_null(strstr(said.text, "cluster_version_set in"));
    log_lines_init(&said);
    (void)member_put(&w, 0);
    member_put(&w, 0)->waiter.audited = true;
    expect_told("own; put in 1 ns; put in 1 ns; ");
    (void)member_compaction(&w, 99);
    expect_told("compaction in 1 ns, failed; ");
    (void)member_compaction(&w, 3);
    expect_told("own; compaction in 1 ns; pruned in 1 ns; ");
    propose(node_alarm_entry(&w.heap.alloc, alarm, node_ids_next(&w.ids)));
    expect_told("own alarm; alarm in 1 ns, unawaited; ");
    propose(node_disarm_entry(&w.heap.alloc, alarm, 1)); /* as another member's */
    expect_told("alarm in 1 ns, unawaited; ");
    assert_false(alarm_has(apply_alarms(node_apply_core(w.apply)), ALARM_NOSPACE));
    member_stop(&w);
    assert_int_equal(member_up(&w, &(struct errmsg){""}), 0);
    member_recover(&w);
    assert_null(strstr(said.text, "put"));
    member_stop(&w);
    member_world_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_entry_is_told_once_and_own_ones_unless_they_are_audited),
    };
    return cmocka_run_group_tests_name("node: observer", tests, NULL, NULL);
}
