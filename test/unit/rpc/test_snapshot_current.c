/* When a snapshot waits for a linearizable read, and what follows if that fails. */
#include "health/health_int.h"
#include "rpc/transport/local.h"
#include "wire.h"

static struct {
    struct rpc_fixture f; /* first */
    struct test_heap heap;
    struct wire wire;
    unsigned reads, commits;
    int read_rc;
    struct health_isolation after_read;
} w;

/* The commit fails, which ends a call that would have sent the member's copy. */
static void submit(void *arg, struct rpc_wait *wait)
{
    const bool reads = wait->ask == RPC_ASK_READ;
    w.reads += reads;
    w.commits += !reads;
    wait->rc = reads ? w.read_rc : E_STOPPED;
    if (w.read_rc == E_LEADER_CHANGED) w.read_rc = 0;
    health__isolation_publish(&w.f.node.health, w.after_read);
    loop_post(wait->loop, &wait->task);
}

static void ignore(void *arg)
{
}

static void expect_call(int read_rc, unsigned reads, unsigned commits)
{
    struct rpc_local *call = NULL;
    const struct rpc_local_opts opts = {
        .method = rpc_method_find("etcdserverpb.Maintenance", "Snapshot"), .on_ready = ignore};
    w.reads = w.commits = 0;
    w.read_rc = read_rc;
    assert_int_equal(rpc_local_open(w.wire.thread, &opts, &call), 0);
    rpc_local_send(call, BYTES_EMPTY);
    assert_true(wire_exchange(&w.wire, true));
    rpc_local_close(call);
    assert_int_equal(w.reads, reads);
    assert_int_equal(w.commits, commits);
}

static int begin(void **state)
{
    memset(&w, 0, sizeof w);
    test_heap_init(&w.heap);
    rpc_fixture_init(&w.f, &w.heap.alloc);
    w.f.member.submit = submit;
    atomic_store(&w.f.node.lead, 2);
    wire_begin(&w.wire, &w.f.member, &w.heap.alloc, &w.heap.alloc);
    return 0;
}

static int end(void **state)
{
    wire_cut(&w.wire);
    wire_end(&w.wire);
    rpc_fixture_deinit(&w.f);
    test_heap_check_empty(&w.heap);
    return 0;
}

static void under_a_leader_it_needs_the_read(void **state)
{
    expect_call(0, 1, 1);
    expect_call(E_LEADER_CHANGED, 2, 1);
    expect_call(E_TIMEOUT, 1, 0);
}

static void a_leader_of_the_others_counts(void **state)
{
    w.after_read = (struct health_isolation){.isolated = true, .led_elsewhere = true};
    expect_call(E_TIMEOUT, 1, 0);
    atomic_store(&w.f.node.lead, 0);
    expect_call(E_TIMEOUT, 1, 0);
}

static void without_a_quorum_the_member_gives_its_copy(void **state)
{
    w.after_read = (struct health_isolation){.isolated = true};
    expect_call(E_TIMEOUT, 1, 1);
    expect_call(E_TIMEOUT, 0, 1);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {CASE(under_a_leader_it_needs_the_read),
                                       CASE(a_leader_of_the_others_counts),
                                       CASE(without_a_quorum_the_member_gives_its_copy)};
    return cmocka_run_group_tests_name("rpc/snapshot_current", tests, NULL, NULL);
}
