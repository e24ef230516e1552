/* What a dry run finds that a server with default limits rejects. */
#include "base/limits.h"
#include "kit.h"

static uint8_t zeros[8 * MAX_REQUEST_BYTES_DEFAULT];

enum { NONE, KEY_TOO_LARGE, TOO_MANY_OPS, TOO_MANY_BYTES };
enum mode { PLAIN, ATOMIC, ATOMIC_IF_UNCHANGED };

static const struct row {
    enum plan_command command;
    enum mode mode;
    size_t count, value_bytes;
    int excess;
} ROWS[] = {{PLAN_IMPORT, PLAIN, 1, 1600 * 1000, KEY_TOO_LARGE},
            {PLAN_IMPORT, PLAIN, 1, sizeof zeros, KEY_TOO_LARGE},
            {PLAN_IMPORT, PLAIN, 1, MAX_REQUEST_BYTES_DEFAULT - 26, KEY_TOO_LARGE},
            {PLAN_IMPORT, PLAIN, 2, MAX_REQUEST_BYTES_DEFAULT - 27, NONE},
            {PLAN_IMPORT, PLAIN, 129, 1, NONE},
            {PLAN_IMPORT, ATOMIC, 128, 1, NONE},
            {PLAN_IMPORT, ATOMIC, 129, 1, TOO_MANY_OPS},
            {PLAN_IMPORT, ATOMIC_IF_UNCHANGED, 127, 1, NONE},
            {PLAN_IMPORT, ATOMIC_IF_UNCHANGED, 128, 1, TOO_MANY_OPS},
            {PLAN_IMPORT, ATOMIC, 2, 780 * 1000, NONE},
            {PLAN_IMPORT, ATOMIC, 2, 800 * 1000, TOO_MANY_BYTES},
            {PLAN_IMPORT, ATOMIC, 1, MAX_REQUEST_BYTES_DEFAULT - 52, NONE},
            {PLAN_IMPORT, ATOMIC, 1, MAX_REQUEST_BYTES_DEFAULT - 51, TOO_MANY_BYTES},
            {PLAN_IMPORT, ATOMIC_IF_UNCHANGED, 1, MAX_REQUEST_BYTES_DEFAULT - 63, NONE},
            {PLAN_IMPORT, ATOMIC_IF_UNCHANGED, 1, MAX_REQUEST_BYTES_DEFAULT - 62, TOO_MANY_BYTES},
            {PLAN_MIRROR, PLAIN, 1, 1600 * 1000, KEY_TOO_LARGE},
            {PLAN_ROLLBACK, PLAIN, 1, 1600 * 1000, NONE}};

static int excess_of(const struct plan *p)
{
    if (plan_warns_of(p, PLAN_NOTE_TOO_LARGE)) return KEY_TOO_LARGE;
    if (plan_has_too_many_ops(p)) return TOO_MANY_OPS;
    return plan_has_too_many_bytes(p) ? TOO_MANY_BYTES : NONE;
}

static void weigh(struct test_heap *heap, void *arg)
{
    const struct row *row = &ROWS[*(const size_t *)arg];
    const struct pb_kv kv = {.key = bytes_str("d/k"), .value = bytes_of(zeros, row->value_bytes)};
    struct plan_rules r = rules_of(row->command, "d/");
    struct plan_op op;
    struct plan p;
    int rc = 0;
    r.atomic = row->mode != PLAIN;
    if (row->mode == ATOMIC_IF_UNCHANGED) r.condition = PLAN_IF_UNCHANGED;
    plan_init(&p, &r, &heap->alloc, 1);
    assert_true(plan_make_op(&p, &kv, false, &op));
    for (size_t i = 0; i < row->count && rc == 0; i++)
        rc = plan_weigh(&p, &op);
    assert_int_equal(rc, heap->failure_count > 0 ? E_NOMEM : 0);
    if (rc == 0 && excess_of(&p) != row->excess)
        fail_msg("row %d has the excess %d", (int)(row - ROWS), excess_of(&p));
    plan_deinit(&p);
}

static void each_limit_is_found_just_beyond_it(void **state)
{
    for (size_t i = 0; i < COUNT(ROWS); i++)
        (void)test_heap_every_failure(weigh, &i);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(each_limit_is_found_just_beyond_it)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
