/* import --sync --if-unchanged: what a line in conflict does to other lines and to deletions. */
#include "kit.h"

enum { EXPORTED = 9 };

static const struct row {
    const char *name;
    int64_t line, stored;                /* revisions; a stored key of 0 is absent */
    enum plan_answer at_export, at_line; /* of the history */
    unsigned queries;
    bool is_equal, deletes, spares_peers; /* peers are the keys of the line's revision */
} ROWS[] = {{"updated since the export", 5, 10, PLAN_YES, PLAN_YES, 1, false, true, false},
            {"deleted since the export", 5, 0, PLAN_YES, PLAN_YES, 1, false, true, false},
            {"the same edit was made before", 5, 10, PLAN_NO, PLAN_NO, 0, true, true, false},
            {"new, but the name is taken", 0, 3, PLAN_YES, PLAN_YES, 0, false, false, false},
            {"read earlier than the others", 5, 7, PLAN_NO, PLAN_YES, 2, false, false, false},
            {"the export is compacted", 5, 0, PLAN_UNKNOWN, PLAN_NO, 1, false, false, false},
            {"the line is compacted", 5, 7, PLAN_NO, PLAN_UNKNOWN, 2, false, false, false},
            {"renamed to a free name", 5, 0, PLAN_NO, PLAN_NO, 2, false, false, true},
            {"renamed to a taken name", 5, 3, PLAN_NO, PLAN_NO, 2, false, false, true},
            {"the newest key is renamed", EXPORTED, 0, PLAN_NO, PLAN_YES, 1, false, false, true}};

static void begin(struct plan *p, struct test_heap *heap, int64_t revision)
{
    struct plan_rules r = rules_of(PLAN_IMPORT, "d/");
    r.condition = PLAN_IF_UNCHANGED;
    r.revision = revision;
    plan_init(p, &r, &heap->alloc, 1);
}

/* Returns the number of queries, or an error. */
static int meet_conflict(struct plan *p, const struct row *row)
{
    const struct pb_kv stored = kv_of("d/line", row->is_equal ? "new" : "old", row->stored, 0);
    const struct pb_kv line = kv_of("d/line", "new", row->line, 0);
    struct plan_step s = {.stored = row->stored != 0 ? &stored : NULL, .wanted = &line};
    const bool is_first = p->spared.count == 0;
    int queries = 0;
    int rc = 0;
    for (; (rc = plan_decide(p, &s)) == 0 && s.action == PLAN_ASK_HISTORY; queries++) {
        assert_int_equal(s.revision, queries == 0 ? EXPORTED : row->line);
        plan_answer(&s, queries == 0 ? row->at_export : row->at_line);
    }
    assert_int_equal(s.action, PLAN_DO_CONFLICT);
    assert_true(rc == 0 || rc == E_NOMEM);
    if (rc == 0) assert_int_equal(s.is_first_spare, row->spares_peers && is_first);
    return rc < 0 ? rc : queries;
}

static void a_conflict_spares_what_may_be_its_old_name(void **state)
{
    const struct pb_kv extra = kv_of("d/extra", "v", 2, 0);
    const struct pb_kv other = kv_of("d/other", "v", 4, 0);
    struct test_heap heap;
    test_heap_init(&heap);
    for (const struct row *row = ROWS; row < ROWS + COUNT(ROWS); row++) {
        const struct pb_kv peer = kv_of("d/peer", "v", row->line, 0);
        struct plan_op op;
        struct plan p;
        begin(&p, &heap, EXPORTED);
        assert_int_equal(decide(&p, &extra, NULL), PLAN_DO_DELETE);
        if (meet_conflict(&p, row) != (int)row->queries ||
            plan_spares_deletions(&p, false) == row->deletes ||
            plan_make_op(&p, &peer, false, &op) == row->spares_peers)
            fail_msg("%s", row->name);
        assert_true(plan_make_op(&p, &other, false, &op));
        assert_true(plan_spares_deletions(&p, true));
        plan_deinit(&p);
    }
    test_heap_check_empty(&heap);
}

static void rename_twice(struct test_heap *heap, void *arg)
{
    const struct row *renamed = &ROWS[COUNT(ROWS) - 1];
    struct plan p;
    begin(&p, heap, EXPORTED);
    const int rc = meet_conflict(&p, renamed);
    assert_int_equal(rc, heap->failure_count > 0 ? E_NOMEM : 1);
    if (rc > 0) assert_int_equal(meet_conflict(&p, renamed), 0);
    if (rc > 0) assert_int_equal(meet_conflict(&p, renamed - 1), 2);
    assert_false(plan_spares_deletions(&p, true)); /* there are none */
    plan_deinit(&p);
}

static void a_proven_revision_needs_memory_but_no_second_query(void **state)
{
    assert_true(test_heap_every_failure(rename_twice, NULL) > 1);
}

static void a_key_that_is_newer_than_all_lines_is_not_deleted(void **state)
{
    const struct pb_kv line = kv_of("d/line", "v", 5, 0);
    const struct pb_kv older = kv_of("d/older", "v", 5, 0);
    const struct pb_kv newer = kv_of("d/newer", "v", 6, 0);
    enum plan_refusal refusal = PLAN_ACCEPTED;
    struct test_heap heap;
    struct plan p;
    test_heap_init(&heap);
    for (int64_t given = 0; given <= 6; given += 6) {
        begin(&p, &heap, given);
        assert_int_equal(plan_admit(&p, &line, BYTES_EMPTY, &refusal), PLAN_ADMITTED);
        assert_int_equal(decide(&p, &older, NULL), PLAN_DO_DELETE);
        assert_int_equal(decide(&p, &newer, NULL), given == 0 ? PLAN_DO_CONFLICT : PLAN_DO_DELETE);
        assert_int_equal(p.kept_revision, given == 0 ? 6 : 0);
    }
}

static void an_export_of_the_first_revision_deletes_nothing(void **state)
{
    const struct pb_kv line = kv_of("d/line", "v", 5, 0);
    const struct pb_kv extra = kv_of("d/extra", "v", 2, 0);
    enum plan_refusal refusal = PLAN_ACCEPTED;
    struct test_heap heap;
    struct plan p;
    test_heap_init(&heap);
    begin(&p, &heap, 1);
    assert_int_equal(plan_admit(&p, &line, BYTES_EMPTY, &refusal), PLAN_ADMITTED);
    assert_int_equal(decide(&p, &extra, NULL), PLAN_DO_CONFLICT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_conflict_spares_what_may_be_its_old_name),
        cmocka_unit_test(a_proven_revision_needs_memory_but_no_second_query),
        cmocka_unit_test(a_key_that_is_newer_than_all_lines_is_not_deleted),
        cmocka_unit_test(an_export_of_the_first_revision_deletes_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
