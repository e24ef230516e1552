/* Each state of a member, and each way out of it, against each row of rpc.def. */
#include "health/health_condition_int.h"
#include "rpc/rpc_int.h"
#include "rpc/transport/local.h"
#include "wire.h"

#define TELLS     " Maintenance/Status Health/Check Health/List Health/Watch "
#define KEYS      TELLS "KV/Range KV/RangeStream KV/Txn "
#define COMPARES  TELLS "Maintenance/Hash Maintenance/HashKV Cluster/MemberList "
#define NO_WATCH  "- Watch/Watch " /* all but these */
#define NO_LEADER NO_WATCH "Lease/LeaseKeepAlive Lease/LeaseTimeToLive "
#define ALL       "-"

enum {
    FULL = 1 << HEALTH_DISK_FULL,
    DAMAGED = 1 << HEALTH_STORE_DAMAGED,
    DIVERGED = 1 << HEALTH_DIVERGED,
    GONE = 1 << HEALTH_FILES_GONE
};

enum start { CAUGHT_UP, WITH_DATA, EMPTY, STAND_IN };

static const struct row {
    enum start start;
    struct health_condition condition;
    const char *admitted;
} ROWS[] = {
    {CAUGHT_UP, {0}, ALL},
    {CAUGHT_UP, {.reasons = FULL}, ALL},
    {CAUGHT_UP, {.reasons = FULL, .refuses = true}, NO_WATCH},
    {CAUGHT_UP, {.reasons = GONE, .refuses = true}, NO_WATCH},
    {CAUGHT_UP, {.reasons = DIVERGED, .refuses = true}, COMPARES},
    {CAUGHT_UP, {.reasons = DAMAGED, .refuses = true}, TELLS},
    {CAUGHT_UP, {.reasons = DAMAGED, .refuses = true, .no_donor = true}, KEYS},
    {CAUGHT_UP, {.reasons = DAMAGED, .no_donor = true, .goes_on = true}, ALL},
    {CAUGHT_UP, {.reasons = DAMAGED | DIVERGED, .refuses = true, .no_donor = true}, TELLS},
    {CAUGHT_UP, {.blocked = true}, TELLS},
    {WITH_DATA, {0}, TELLS},
    {WITH_DATA, {.reasons = FULL, .refuses = true}, TELLS},
    {WITH_DATA, {.reasons = GONE, .refuses = true}, NO_WATCH},
    {WITH_DATA, {.reasons = DIVERGED, .refuses = true}, COMPARES},
    {WITH_DATA, {.reasons = DAMAGED, .refuses = true}, TELLS},
    {WITH_DATA, {.reasons = DAMAGED, .refuses = true, .no_donor = true}, KEYS},
    {WITH_DATA, {.reasons = DAMAGED, .no_donor = true, .goes_on = true}, KEYS},
    {EMPTY, {0}, TELLS},
    {EMPTY, {.reasons = GONE, .refuses = true}, TELLS},
    {EMPTY, {.reasons = DIVERGED, .refuses = true}, TELLS},
    {STAND_IN, {0}, TELLS},
    {STAND_IN, {.reasons = DAMAGED, .refuses = true, .no_donor = true}, TELLS},
};

static struct {
    struct test_heap heap;
    struct fake_backend store;
    struct node_status node;
    atomic_bool published, removed;
    struct rpc_member member;
    struct wire wire;
} w;

static uint64_t now(void *arg)
{
    return 1;
}

static struct membership *two_members(void *arg)
{
    const struct member both[] = {{.id = 1}, {.id = 2}};
    const struct membership_content content = {.members = both, .member_count = 2};
    struct membership *m = NULL;
    assert_int_equal(membership_new(&w.heap.alloc, &content, &m), 0);
    return m;
}

static void ignore(void *arg)
{
    /* The test reads a response without being told of it. */
}

static void enter(const struct row *r)
{
    atomic_store(&w.published, r->start == CAUGHT_UP);
    atomic_store(&w.node.health.lineage.holding.written, r->start <= WITH_DATA);
    atomic_store(&w.node.health.stand_in, r->start == STAND_IN);
    health__condition_publish(&w.node.health, r->condition);
    const struct health_stall stall = {INT64_MAX, INT64_MAX};
    health_condition_stall(&w.node.health, r->condition.blocked ? stall : (struct health_stall){0},
                           1);
}

static bool admits(const struct row *r, size_t method)
{
    const struct rpc_method_name m = rpc_method_name(method);
    char name[64];
    (void)snprintf(name, sizeof name, " %s/%s ", strrchr(m.service, '.') + 1, m.name);
    return (strstr(r->admitted, name) != NULL) != (r->admitted[0] == '-');
}

static void expect_row(const struct row *r)
{
    enter(r);
    for (size_t i = 0; i < rpc_method_count(); i++) {
        struct rpc_local *call = NULL;
        const struct rpc_local_opts opts = {.method = i, .on_ready = ignore};
        const int rc = rpc_local_open(w.wire.thread, &opts, &call);
        rpc_local_close(call);
        if (rc != (admits(r, i) ? 0 : E_STEPPED_ASIDE))
            fail_msg("row %td, %s: %d", r - ROWS, rpc_method_name(i).name, rc);
    }
}

static void each_state_admits_its_methods_after_any_other(void **state)
{
    const struct row *end = ROWS + sizeof ROWS / sizeof *ROWS;
    for (const struct row *from = ROWS; from < end; from++) {
        for (const struct row *to = ROWS; to < end; to++) {
            expect_row(from);
            expect_row(to);
        }
    }
}

/* The call begins while the member serves, and its first request arrives in the row's state. */
static void expect_late_refusal(const struct row *r, size_t method, struct bytes request)
{
    const struct rpc_local_opts opts = {.method = method, .on_ready = ignore};
    struct rpc_local *call = NULL;
    struct rpc_piece piece;
    enter(&ROWS[0]);
    assert_int_equal(rpc_local_open(w.wire.thread, &opts, &call), 0);
    enter(r);
    rpc_local_send(call, request);
    if (rpc_local_read(call, &piece) != 0 ||
        !bytes_eq(rpc_local_status(call).text, bytes_str(err_text(E_STEPPED_ASIDE))))
        fail_msg("row %td admits %s", r - ROWS, rpc_method_name(method).name);
    rpc_local_close(call);
}

static void the_state_at_the_first_request_decides(void **state)
{
    const size_t time_to_live = rpc_method_find("etcdserverpb.Lease", "LeaseTimeToLive");
    for (const struct row *r = ROWS; r < ROWS + sizeof ROWS / sizeof *ROWS; r++) {
        for (size_t i = 0; i < rpc_method_count(); i++) {
            if (!admits(r, i)) expect_late_refusal(r, i, BYTES_EMPTY);
        }
        if (strcmp(r->admitted, ALL) != 0)
            expect_late_refusal(r, time_to_live, bytes_str("\x08\x07\x10\x01")); /* with keys */
    }
}

static void expect_table(const struct row *r, int refusal)
{
    for (size_t i = 0; i < rpc_method_count(); i++)
        assert_int_equal(rpc_admit(rpc_state(w.wire.thread), i), admits(r, i) ? 0 : refusal);
}

static void a_stop_or_a_removal_only_takes_methods_away(void **state)
{
    rpc_thread_drain(w.wire.thread);
    for (const struct row *r = ROWS; r < ROWS + sizeof ROWS / sizeof *ROWS; r++) {
        const bool serves = strcmp(r->admitted, ALL) == 0;
        enter(r);
        atomic_store(&w.removed, false);
        expect_table(serves ? &(struct row){.admitted = NO_WATCH} : r,
                     serves ? E_STOPPED : E_STEPPED_ASIDE);
        atomic_store(&w.removed, true);
        expect_table(r->admitted[0] == '-' ? &(struct row){.admitted = NO_LEADER} : r,
                     E_STEPPED_ASIDE);
    }
}

static void a_part_of_the_data_shows_nothing_in_the_status(void **state)
{
    const struct rpc_local_opts opts = {
        .method = rpc_method_find("etcdserverpb.Maintenance", "Status"), .on_ready = ignore};
    struct rpc_local *call = NULL;
    struct rpc_piece piece;
    enter(&(struct row){.start = WITH_DATA});
    assert_int_equal(rpc_local_open(w.wire.thread, &opts, &call), 0);
    rpc_local_send(call, BYTES_EMPTY);
    assert_int_equal(rpc_local_read(call, &piece), 1);
    Etcdserverpb__StatusResponse *status =
        etcdserverpb__status_response__unpack(NULL, piece.bytes.len, piece.bytes.data);
    assert_int_equal(status->leader + (uint64_t)status->header->revision, 0);
    assert_int_equal(status->n_errors, 1);
    assert_string_equal(status->errors[0], err_text(E_STEPPED_ASIDE));
    etcdserverpb__status_response__free_unpacked(status, NULL);
    rpc_local_close(call);
}

static int begin(void **state)
{
    static const struct clock CLOCK = {.mono_ns = now};
    memset(&w, 0, sizeof w);
    test_heap_init(&w.heap);
    fake_backend_init(&w.store);
    rpc_fixture_open(&w.member, NULL, &w.heap.alloc, &w.store.face);
    w.member.clock = &CLOCK;
    w.member.node = &w.node;
    w.member.published = &w.published;
    w.member.removed = &w.removed;
    w.member.members = two_members;
    wire_begin(&w.wire, &w.member, &w.heap.alloc, &w.heap.alloc);
    return 0;
}

static int end(void **state)
{
    wire_cut(&w.wire);
    wire_end(&w.wire);
    rpc_fixture_close(&w.member);
    fake_backend_deinit(&w.store);
    test_heap_check_empty(&w.heap);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(each_state_admits_its_methods_after_any_other, begin, end),
        cmocka_unit_test_setup_teardown(the_state_at_the_first_request_decides, begin, end),
        cmocka_unit_test_setup_teardown(a_stop_or_a_removal_only_takes_methods_away, begin, end),
        cmocka_unit_test_setup_teardown(a_part_of_the_data_shows_nothing_in_the_status, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
