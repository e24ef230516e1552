/* Each guard stops its mistake in exactly the commands that the table gives it. */
#include <ctype.h>

#include "kit.h"

static struct test_heap heap;

/* Plans the deletion of `extra` from three stored keys, with a source of `source_count` keys. */
static enum plan_refusal check_deletion(struct plan_rules r, const char *extra,
                                        uint64_t source_count)
{
    const struct pb_kv stored = kv_of(extra, "v", 2, 0);
    struct plan p;
    plan_init(&p, &r, &heap.alloc, 1);
    p.source_count = source_count;
    p.stored_count = 3;
    if (r.deletes) assert_int_equal(decide(&p, &stored, NULL), PLAN_DO_DELETE);
    const enum plan_refusal refusal = plan_check(&p);
    plan_deinit(&p);
    return refusal;
}

/* Each of these makes the mistake of one guard, and returns whether it was stopped. */

static bool stops_empty_prefix(enum plan_command command)
{
    const struct plan_rules r = rules_of(command, "");
    return plan_check_prefix(&r) == PLAN_PREFIX_IS_EMPTY;
}

static bool stops_root_prefix(enum plan_command command)
{
    const struct plan_rules r = rules_of(command, "/");
    return plan_check_prefix(&r) == PLAN_PREFIX_IS_ROOT;
}

static bool stops_sibling(enum plan_command command)
{
    return check_deletion(rules_of(command, "/app"), "/apple/own", 1) == PLAN_DELETES_SIBLING;
}

static bool stops_empty_source(enum plan_command command)
{
    return check_deletion(rules_of(command, "d/"), "d/k", 0) == PLAN_SOURCE_IS_EMPTY;
}

static bool stops_unlimited_deletion(enum plan_command command)
{
    return check_deletion(rules_of(command, "d/"), "d/k", 1) == PLAN_NEEDS_LIMIT;
}

static bool spares_own_lock(enum plan_command command)
{
    const struct pb_kv lock = kv_of("d/lock/a1", "", 2, 0xa1);
    struct plan_rules r = rules_of(command, "d/");
    struct plan p;
    r.own_lock = lock.key;
    plan_init(&p, &r, &heap.alloc, 1);
    return decide(&p, r.deletes ? &lock : NULL, r.deletes ? NULL : &lock) == PLAN_DO_NOTHING;
}

static bool checks_renamed_lease(enum plan_command command)
{
    const struct plan_rules r = rules_of(command, "d/");
    const struct pb_kv kv = kv_of("d/lock", "", 2, 7);
    enum plan_refusal refusal = PLAN_ACCEPTED;
    struct plan p;
    plan_init(&p, &r, &heap.alloc, 1);
    return plan_admit(&p, &kv, bytes_str("s/lock"), &refusal) == PLAN_ASK_GRANTS;
}

static bool spares_newer_key(enum plan_command command)
{
    const struct plan_rules r = rules_of(command, "d/");
    const struct pb_kv kv = kv_of("d/k", "", 2, 0);
    struct plan_op op;
    struct plan p;
    plan_init(&p, &r, &heap.alloc, 1);
    p.stored_revision = 5;
    assert_true(plan_make_op(&p, &kv, true, &op));
    assert_true(plan_op_is_met(&op, 2));
    return !plan_op_is_met(&op, 6);
}

static void each_guard_is_where_the_manual_says(void **state)
{
    static const struct {
        bool (*stops)(enum plan_command command);
        enum plan_guard guard;
        const char *commands; /* import, put, del, rollback, mirror, export */
    } ROWS[] = {{stops_empty_prefix, PLAN_GUARD_EMPTY_PREFIX, "x..xxx"},
                {stops_root_prefix, PLAN_GUARD_ROOT_PREFIX, "x...xx"},
                {stops_sibling, PLAN_GUARD_SIBLING, "x...x."},
                {stops_empty_source, PLAN_GUARD_EMPTY_SOURCE, "x...xx"},
                {stops_unlimited_deletion, PLAN_GUARD_LIMIT, "x...x."},
                {spares_own_lock, PLAN_GUARD_OWN_LOCK, "x..xx."},
                {checks_renamed_lease, PLAN_GUARD_RENAMED_LEASE, "x....."},
                {spares_newer_key, PLAN_GUARD_NEWER_KEY, "x..x.."}};
    for (size_t i = 0; i < COUNT(ROWS); i++) {
        char seen[PLAN_COMMAND_COUNT + 1] = "";
        for (int c = 0; c < PLAN_COMMAND_COUNT; c++) {
            seen[c] = ROWS[i].stops((enum plan_command)c) ? 'x' : '.';
            assert_int_equal(seen[c] == 'x', plan_has_guard((enum plan_command)c, ROWS[i].guard));
        }
        assert_string_equal(seen, ROWS[i].commands);
    }
}

static void every_exemption_has_a_reason(void **state)
{
    for (int g = 0; g < PLAN_GUARD_COUNT; g++) {
        for (int c = 0; c < PLAN_COMMAND_COUNT; c++) {
            const char *reason = plan_exemption((enum plan_command)c, (enum plan_guard)g);
            assert_true(reason == NULL || strchr(reason, ' ') != NULL);
        }
    }
}

static void a_flag_lifts_only_its_own_guard(void **state)
{
    struct plan_rules r = rules_of(PLAN_IMPORT, "/");
    r.allow_all = true;
    assert_int_equal(plan_check_prefix(&r), PLAN_PREFIX_IS_ROOT);
    r.allow_root = true;
    assert_int_equal(check_deletion(r, "/k", 0), PLAN_SOURCE_IS_EMPTY);
    r.allow_empty = true;
    assert_int_equal(check_deletion(r, "/k", 0), PLAN_NEEDS_LIMIT);
    r.is_complete = true;
    assert_int_equal(check_deletion(r, "/k", 0), PLAN_ACCEPTED);
    r.may_lack_start = true;
    assert_int_equal(check_deletion(r, "/k", 0), PLAN_MAY_LACK_START);
}

static void a_limit_holds_also_for_a_complete_source(void **state)
{
    static const struct {
        const char *limit;
        enum plan_refusal refusal;
    } ROWS[] = {{"0", PLAN_EXCEEDS_LIMIT}, {"1", PLAN_ACCEPTED},    {"33%", PLAN_EXCEEDS_LIMIT},
                {"34%", PLAN_ACCEPTED},    {"100%", PLAN_ACCEPTED}, {"many", PLAN_EXCEEDS_LIMIT}};
    for (size_t i = 0; i < 2 * COUNT(ROWS); i++) {
        struct plan_rules r = rules_of(PLAN_IMPORT, "d/");
        r.is_complete = i % 2 == 0;
        r.max_deletes = bytes_str(ROWS[i / 2].limit);
        assert_int_equal(check_deletion(r, "d/k", 1), ROWS[i / 2].refusal);
    }
}

static void a_limit_is_a_number_or_a_whole_percentage(void **state)
{
    static const char *const BAD[] = {"", "%", "-1", "101%", "0.5%", "1 ", "1%%"};
    uint64_t limit = 0;
    for (size_t i = 0; i < COUNT(BAD); i++)
        assert_int_equal(plan_delete_limit(bytes_str(BAD[i]), 10, &limit), E_INVAL);
    assert_int_equal(plan_delete_limit(bytes_str("25%"), 10, &limit), 0);
    assert_int_equal(limit, 2);
}

static void only_a_prefix_that_ends_in_a_name_has_siblings(void **state)
{
    static const struct {
        const char *prefix, *extra;
        enum plan_refusal refusal;
    } ROWS[] = {{"/app", "/apple", PLAN_DELETES_SIBLING}, {"v", "v1", PLAN_DELETES_SIBLING},
                {"v1", "v10", PLAN_DELETES_SIBLING},      {"é", "été", PLAN_DELETES_SIBLING},
                {"/app", "/app/k", PLAN_ACCEPTED},        {"/app", "/app", PLAN_ACCEPTED},
                {"app:", "app:k", PLAN_ACCEPTED}};
    for (size_t i = 0; i < COUNT(ROWS); i++) {
        struct plan_rules r = rules_of(PLAN_IMPORT, ROWS[i].prefix);
        r.is_complete = true;
        assert_int_equal(check_deletion(r, ROWS[i].extra, 1), ROWS[i].refusal);
    }
}

static void only_a_held_source_is_refused_for_being_empty_without_deletions(void **state)
{
    for (int c = 0; c < PLAN_COMMAND_COUNT; c++) {
        const struct plan_rules r = rules_of((enum plan_command)c, "d/");
        struct plan p;
        plan_init(&p, &r, &heap.alloc, 1);
        assert_int_equal(plan_check(&p), c == PLAN_IMPORT ? PLAN_SOURCE_IS_EMPTY : PLAN_ACCEPTED);
    }
}

static bool is_left_out(const char *own_lock, bool compares, const char *key, int64_t lease)
{
    const struct pb_kv kv = kv_of(key, "", 2, lease);
    struct plan_rules r = rules_of(PLAN_IMPORT, "d/");
    enum plan_refusal refusal = PLAN_ACCEPTED;
    struct plan p;
    r.own_lock = bytes_str(own_lock);
    r.compares = compares;
    plan_init(&p, &r, &heap.alloc, 1);
    const bool left_out = plan_admit(&p, &kv, BYTES_EMPTY, &refusal) == PLAN_LEFT_OUT;
    assert_int_equal(decide(&p, NULL, &kv), left_out ? PLAN_DO_NOTHING : PLAN_DO_PUT);
    plan_deinit(&p);
    return left_out;
}

static void the_own_lock_consists_of_its_holder_and_its_waiters(void **state)
{
    assert_true(is_left_out("d/lock/a1", true, "d/lock/a1", 0));
    assert_true(is_left_out("d/lock/a1", true, "d/lock/b2", 0xb2));
    assert_true(is_left_out("/a1", true, "/b2", 0xb2));
    assert_false(is_left_out("d/lock/a1", true, "d/lock/b2", 0xb3));
    assert_false(is_left_out("d/lock/a1", true, "d/lock/0", 0));
    assert_false(is_left_out("d/lock/a1", true, "d/look/b2", 0xb2));
    assert_false(is_left_out("d/lock/a1", true, "d/", 0xb2));
    assert_false(is_left_out("d/lock/a1", false, "d/lock/a1", 0xa1));
    assert_false(is_left_out("a1", true, "b2", 0xb2));
    assert_false(is_left_out("a1", true, "ab2", 0xb2));
    assert_false(is_left_out("", true, "b2", 0xb2));
}

static void a_name_ends_in_a_letter_or_a_digit(void **state)
{
    for (unsigned c = 0; c <= UINT8_MAX; c++) {
        const uint8_t byte = (uint8_t)c;
        assert_int_equal(plan_ends_in_name(bytes_of(&byte, 1)), c > 127 || isalnum((int)c) != 0);
    }
    assert_false(plan_ends_in_name(BYTES_EMPTY));
}

static void only_a_plan_that_has_written_nothing_stops_at_an_empty_key_or_a_conflict(void **state)
{
    const struct pb_kv empty = kv_of("", "v", 2, 0);
    const struct pb_kv shortest = kv_of("k", "v", 2, 0);
    for (int way = 0; way < 3; way++) {
        struct plan_rules r = rules_of(PLAN_PUT, "");
        enum plan_refusal refusal = PLAN_ACCEPTED;
        struct plan p;
        r.holds = r.atomic = way == 1;
        r.dry_run = way == 2;
        plan_init(&p, &r, &heap.alloc, 1);
        assert_int_equal(plan_admit(&p, &shortest, BYTES_EMPTY, &refusal), PLAN_ADMITTED);
        (void)plan_admit(&p, &empty, BYTES_EMPTY, &refusal);
        assert_int_equal(refusal, way > 0 ? PLAN_KEY_IS_EMPTY : PLAN_ACCEPTED);
        assert_int_equal(plan_check_conflicts(&p, 0), PLAN_ACCEPTED);
        assert_int_equal(plan_check_conflicts(&p, 1), way > 0 ? PLAN_HAS_CONFLICTS : PLAN_ACCEPTED);
    }
}

static void some_warnings_give_way_to_other_results(void **state)
{
    const struct plan_rules r = rules_of(PLAN_PUT, "");
    for (enum plan_note_kind kind = 0; (int)kind < PLAN_NOTE_KINDS; kind++) {
        const bool is_error = kind == PLAN_NOTE_UNKNOWN_LEASE || kind == PLAN_NOTE_SIBLING;
        struct plan p;
        plan_init(&p, &r, &heap.alloc, 1);
        plan_note(&p, kind, bytes_str("k"));
        assert_true(bytes_eq(plan_note_key(&p.notes[kind]), bytes_str("k")));
        assert_int_equal(plan_warns_of(&p, kind), !is_error);
        p.spares_all = true;
        assert_int_equal(plan_warns_of(&p, kind), !is_error && kind != PLAN_NOTE_LEASED);
        p.spares_all = false;
        plan_note(&p, PLAN_NOTE_UNKNOWN_LEASE, bytes_str("k"));
        assert_int_equal(plan_warns_of(&p, kind), !is_error && kind != PLAN_NOTE_REVIVED);
    }
}

static void if_absent_ignores_the_revision_of_the_source(void **state)
{
    const struct pb_kv kv = kv_of("k", "v", 2, 0);
    struct plan_rules r = rules_of(PLAN_PUT, "");
    struct plan_op op;
    struct plan p;
    r.condition = PLAN_IF_ABSENT;
    plan_init(&p, &r, &heap.alloc, 1);
    assert_true(plan_make_op(&p, &kv, false, &op));
    for (int64_t stored = 0; stored <= 2; stored++)
        assert_int_equal(plan_op_is_met(&op, stored), stored == 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_guard_is_where_the_manual_says),
        cmocka_unit_test(every_exemption_has_a_reason),
        cmocka_unit_test(a_flag_lifts_only_its_own_guard),
        cmocka_unit_test(a_limit_holds_also_for_a_complete_source),
        cmocka_unit_test(a_limit_is_a_number_or_a_whole_percentage),
        cmocka_unit_test(only_a_prefix_that_ends_in_a_name_has_siblings),
        cmocka_unit_test(only_a_held_source_is_refused_for_being_empty_without_deletions),
        cmocka_unit_test(the_own_lock_consists_of_its_holder_and_its_waiters),
        cmocka_unit_test(a_name_ends_in_a_letter_or_a_digit),
        cmocka_unit_test(only_a_plan_that_has_written_nothing_stops_at_an_empty_key_or_a_conflict),
        cmocka_unit_test(some_warnings_give_way_to_other_results),
        cmocka_unit_test(if_absent_ignores_the_revision_of_the_source),
    };
    test_heap_init(&heap);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
