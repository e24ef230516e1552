/* Which lease a key gets, what the user learns of that, and which renamed leases are refused. */
#include "kit.h"
#include "pb/pack.h"

enum { ABSENT = -1, NONE = 0, A = 0xa, B = 0xb, ENDED = 0xe };
enum { LEASED = 1, UNLEASED = 2, REVIVED = 4, MOVED = 8, UNMOVED = 16, SKIPPED = 32 };
enum flag { NO_FLAG, KEEP_LEASED, NO_LEASES, IGNORE_LEASE, LEASE_B };

static struct test_heap heap;

/* The stored and the wanted key differ in their values, unless `is_equal`. */
static const struct row {
    enum plan_command command;
    enum flag flag;
    int stored, wanted; /* leases */
    enum plan_action action;
    int lease;
    unsigned warnings;
    bool is_equal;
} ROWS[] = {{PLAN_IMPORT, NO_FLAG, A, ABSENT, PLAN_DO_DELETE, A, LEASED, false},
            {PLAN_IMPORT, NO_FLAG, A, NONE, PLAN_DO_PUT, NONE, UNLEASED, false},
            {PLAN_IMPORT, NO_FLAG, A, NONE, PLAN_DO_PUT, NONE, UNLEASED, true},
            {PLAN_IMPORT, NO_FLAG, A, A, PLAN_DO_PUT, A, 0, false},
            {PLAN_IMPORT, NO_FLAG, A, A, PLAN_DO_NOTHING, A, 0, true},
            {PLAN_IMPORT, NO_FLAG, A, B, PLAN_DO_PUT, B, MOVED, true},
            {PLAN_IMPORT, NO_FLAG, ABSENT, A, PLAN_DO_PUT, A, REVIVED, false},
            {PLAN_IMPORT, KEEP_LEASED, A, ABSENT, PLAN_DO_NOTHING, A, 0, false},
            {PLAN_IMPORT, KEEP_LEASED, NONE, ABSENT, PLAN_DO_DELETE, NONE, 0, false},
            {PLAN_IMPORT, KEEP_LEASED, A, NONE, PLAN_DO_PUT, A, 0, false},
            {PLAN_IMPORT, KEEP_LEASED, A, NONE, PLAN_DO_NOTHING, A, 0, true},
            {PLAN_IMPORT, KEEP_LEASED, A, B, PLAN_DO_PUT, A, UNMOVED, false},
            {PLAN_IMPORT, NO_LEASES, ABSENT, A, PLAN_DO_PUT, NONE, UNLEASED, false},
            {PLAN_IMPORT, NO_LEASES, A, B, PLAN_DO_PUT, NONE, UNLEASED, false},
            {PLAN_PUT, NO_FLAG, ABSENT, A, PLAN_DO_PUT, A, 0, false},
            {PLAN_PUT, NO_LEASES, ABSENT, A, PLAN_DO_PUT, NONE, UNLEASED, false},
            {PLAN_PUT, IGNORE_LEASE, ABSENT, A, PLAN_DO_PUT, NONE, 0, false},
            {PLAN_PUT, LEASE_B, ABSENT, A, PLAN_DO_PUT, B, MOVED, false},
            {PLAN_PUT, LEASE_B, ABSENT, NONE, PLAN_DO_PUT, B, 0, false},
            {PLAN_DEL, NO_FLAG, ABSENT, A, PLAN_DO_DELETE, A, 0, false},
            {PLAN_ROLLBACK, NO_FLAG, A, ABSENT, PLAN_DO_DELETE, A, LEASED, false},
            {PLAN_ROLLBACK, NO_FLAG, A, NONE, PLAN_DO_PUT, NONE, UNLEASED, false},
            {PLAN_ROLLBACK, NO_FLAG, ABSENT, A, PLAN_DO_PUT, A, REVIVED, false},
            {PLAN_ROLLBACK, NO_FLAG, ABSENT, ENDED, PLAN_DO_NOTHING, ENDED, SKIPPED, false},
            {PLAN_ROLLBACK, NO_LEASES, ABSENT, ENDED, PLAN_DO_PUT, NONE, UNLEASED, false},
            {PLAN_MIRROR, NO_FLAG, A, ABSENT, PLAN_DO_DELETE, A, LEASED, false},
            {PLAN_MIRROR, NO_FLAG, ABSENT, A, PLAN_DO_PUT, NONE, UNLEASED, false},
            {PLAN_MIRROR, NO_FLAG, A, NONE, PLAN_DO_PUT, NONE, UNLEASED, false},
            {PLAN_MIRROR, KEEP_LEASED, A, ABSENT, PLAN_DO_NOTHING, A, 0, false},
            {PLAN_MIRROR, KEEP_LEASED, A, NONE, PLAN_DO_PUT, NONE, UNLEASED, false},
            {PLAN_MIRROR, NO_FLAG, NONE, A, PLAN_DO_NOTHING, A, 0, true}};

static struct plan_rules rules_for(const struct row *row)
{
    struct plan_rules r = rules_of(row->command, "d/");
    r.keep_leased = row->flag == KEEP_LEASED;
    if (row->flag == NO_LEASES) r.leases = PLAN_LEASES_REMOVED;
    if (row->flag == IGNORE_LEASE) r.leases = PLAN_LEASES_STORED;
    if (row->flag == LEASE_B) r.lease = B;
    return r;
}

static unsigned warnings_of(const struct plan *p)
{
    unsigned warnings = 0;
    for (int kind = 0; kind < PLAN_NOTE_KINDS; kind++) {
        if (!plan_warns_of(p, (enum plan_note_kind)kind)) continue;
        assert_int_equal(p->notes[kind].count, 1);
        assert_true(bytes_eq(plan_note_key(&p->notes[kind]), bytes_str("d/k")));
        warnings |= 1U << kind;
    }
    return warnings;
}

static void each_change_of_a_lease_is_made_and_noted_once(void **state)
{
    for (const struct row *row = ROWS; row < ROWS + COUNT(ROWS); row++) {
        const struct plan_rules r = rules_for(row);
        const struct pb_kv stored = kv_of("d/k", "old", 3, row->stored);
        const struct pb_kv wanted = kv_of("d/k", row->is_equal ? "old" : "new", 2, row->wanted);
        struct plan_step s = {.stored = row->stored != ABSENT ? &stored : NULL,
                              .wanted = row->wanted != ABSENT ? &wanted : NULL};
        struct plan p;
        plan_init(&p, &r, &heap.alloc, 1);
        while (plan_decide(&p, &s) == 0 && s.action == PLAN_ASK_LEASE)
            plan_answer(&s, s.kv.lease == ENDED ? PLAN_NO : PLAN_YES);
        if (s.action != row->action || s.kv.lease != row->lease || warnings_of(&p) != row->warnings)
            fail_msg("row %d: action %d, lease %d, warnings %u", (int)(row - ROWS), (int)s.action,
                     (int)s.kv.lease, warnings_of(&p));
        assert_int_equal(p.puts, s.action == PLAN_DO_PUT);
        assert_int_equal(p.deletions, s.action == PLAN_DO_DELETE);
        assert_int_equal(p.notes[PLAN_NOTE_MOVED].lease_is_stored ||
                             p.notes[PLAN_NOTE_UNLEASED].lease_is_stored,
                         (row->warnings & (MOVED | UNLEASED)) != 0 && row->stored > NONE);
        assert_int_equal(s.answer_count, r.leases == PLAN_LEASES_IF_ALIVE && row->wanted > NONE);
        if (s.action == PLAN_DO_PUT && row->stored != ABSENT)
            assert_int_equal(s.kv.mod_revision, row->command == PLAN_ROLLBACK ? 3 : 2);
    }
}

static void a_rollback_leaves_the_lease_of_an_unchanged_key(void **state)
{
    const struct plan_rules r = rules_for(&(struct row){.command = PLAN_ROLLBACK, NO_LEASES});
    const struct pb_kv kv = kv_of("d/k", "v", 2, A);
    struct plan p;
    plan_init(&p, &r, &heap.alloc, 1);
    assert_int_equal(decide(&p, &kv, &kv), PLAN_DO_NOTHING);
}

static void a_note_has_the_start_of_its_first_key(void **state)
{
    static const char LONG_KEY[2 * PLAN_NOTE_KEY_BYTES_MAX] = "first";
    const struct plan_rules r = rules_of(PLAN_PUT, "");
    struct plan p;
    plan_init(&p, &r, &heap.alloc, 1);
    plan_note(&p, PLAN_NOTE_REVIVED, bytes_of(LONG_KEY, sizeof LONG_KEY));
    plan_note(&p, PLAN_NOTE_REVIVED, bytes_str("second"));
    assert_int_equal(p.notes[PLAN_NOTE_REVIVED].count, 2);
    assert_true(bytes_eq(plan_note_key(&p.notes[PLAN_NOTE_REVIVED]),
                         bytes_of(LONG_KEY, PLAN_NOTE_KEY_BYTES_MAX)));
}

/* --- renamed keys ----------------------------------------------------------------------------- */

enum access { READ, WRITE, READWRITE };

struct permission {
    enum access access;
    const char *from, *to; /* NULL: a single key; "": all further keys */
};

static Authpb__Permission encode(struct permission p)
{
    const struct bytes end = p.to == NULL ? BYTES_EMPTY : bytes_of(p.to, strlen(p.to) + !p.to[0]);
    return (Authpb__Permission){.permtype = (Authpb__Permission__Type)p.access,
                                .key = pb_binary(bytes_str(p.from)),
                                .range_end = pb_binary(end)};
}

/* Renames p/lock to d/lock. Root exists, and the user "app" has a role for each permission,
 * or one for both. */
static enum plan_admission rename_with(const struct permission given[2], enum plan_leases leases)
{
    static const char APP[] = "app";
    Authpb__Permission copies[2] = {encode(given[0]), encode(given[1])};
    Authpb__Permission *lists[2] = {&copies[0], &copies[1]};
    const Etcdserverpb__AuthRoleGetResponse roles[] = {{.n_perm = 1, .perm = &lists[0]},
                                                       {.n_perm = 1, .perm = &lists[1]},
                                                       {.n_perm = 2, .perm = lists}};
    const struct plan_grant apart[] = {{"root", NULL}, {APP, &roles[0]}, {APP, &roles[1]}};
    const struct plan_grant joined[] = {{APP, &roles[2]}, {"root", NULL}};
    const struct pb_kv kv = kv_of("d/lock", "", 2, A);
    struct plan_rules r = rules_of(PLAN_IMPORT, "d/");
    enum plan_refusal refusal = PLAN_ACCEPTED;
    struct plan p;
    r.leases = leases;
    plan_init(&p, &r, &heap.alloc, 1);
    struct plan other = p;
    plan_set_grants(&p, apart, COUNT(apart));
    plan_set_grants(&other, joined, COUNT(joined));
    const enum plan_admission admission = plan_admit(&p, &kv, bytes_str("p/lock"), &refusal);
    assert_int_equal(plan_admit(&other, &kv, bytes_str("p/lock"), &refusal), admission);
    if (admission == PLAN_NOT_ADMITTED) assert_string_equal(p.victim, APP);
    assert_int_equal(refusal, admission == PLAN_ADMITTED ? PLAN_ACCEPTED : PLAN_LEASE_WOULD_END);
    return admission;
}

static void a_rename_is_refused_if_a_holder_may_not_write_the_new_name(void **state)
{
    static const struct {
        struct permission permissions[2];
        bool is_refused;
    } RENAMES[] = {{{{READWRITE, "p/", "p0"}, {READ, "d/", "d0"}}, true},
                   {{{WRITE, "p/lock", NULL}, {WRITE, "d/", "d/lock"}}, true},
                   {{{WRITE, "e", ""}, {WRITE, "d/", NULL}}, true},
                   {{{READWRITE, "p/lock", NULL}, {WRITE, "c", ""}}, false},
                   {{{WRITE, "p/", "p0"}, {WRITE, "d/lock", NULL}}, false},
                   {{{READ, "d/", "d0"}, {WRITE, "p/", "p0"}}, true},
                   {{{READ, "p/", "p0"}, {WRITE, "x", NULL}}, false}};
    for (size_t i = 0; i < COUNT(RENAMES); i++) {
        assert_int_equal(rename_with(RENAMES[i].permissions, PLAN_LEASES_COPIED),
                         RENAMES[i].is_refused ? PLAN_NOT_ADMITTED : PLAN_ADMITTED);
        assert_int_equal(rename_with(RENAMES[i].permissions, PLAN_LEASES_REMOVED), PLAN_ADMITTED);
    }
}

static void only_a_renamed_key_with_a_lease_needs_the_grants(void **state)
{
    const struct plan_rules r = rules_of(PLAN_IMPORT, "d/");
    enum plan_refusal refusal = PLAN_ACCEPTED;
    struct plan p;
    plan_init(&p, &r, &heap.alloc, 1);
    for (int64_t lease = 0; lease <= 1; lease++) {
        const struct pb_kv kv = kv_of("d/k", "", 2, lease);
        assert_int_equal(plan_admit(&p, &kv, BYTES_EMPTY, &refusal), PLAN_ADMITTED);
        assert_int_equal(plan_admit(&p, &kv, bytes_str("k"), &refusal),
                         lease != 0 ? PLAN_ASK_GRANTS : PLAN_ADMITTED);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_change_of_a_lease_is_made_and_noted_once),
        cmocka_unit_test(a_rollback_leaves_the_lease_of_an_unchanged_key),
        cmocka_unit_test(a_note_has_the_start_of_its_first_key),
        cmocka_unit_test(a_rename_is_refused_if_a_holder_may_not_write_the_new_name),
        cmocka_unit_test(only_a_renamed_key_with_a_lease_needs_the_grants),
    };
    test_heap_init(&heap);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
