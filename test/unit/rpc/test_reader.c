/* The rule for slow readers: what they may hold, and each reason for ending one. */
#include "base/limits.h"
#include "node/node_admit.h"
#include "rpc/send/reader.h"
#include "wire.h"

#define MIB INT64_C(1048576)

struct world {
    struct test_heap heap;
    struct fake_backend store;
    struct rpc_member member;
    struct rpc_readers all;
    struct rpc_store_space space;
    _Atomic int shed;
};

static struct rpc_store_space measure(void *arg)
{
    const struct world *w = arg;
    return w->space;
}

static int setup(void **state)
{
    static struct world w;
    memset(&w, 0, sizeof w);
    test_heap_init(&w.heap);
    fake_backend_init(&w.store);
    rpc_fixture_open(&w.member, &w, &w.heap.alloc, &w.store.face);
    w.member.readers = &w.all;
    w.member.shed = &w.shed;
    w.all.measure = measure;
    w.all.dir = "unused";
    w.space = (struct rpc_store_space){.file_bytes = 100 * MIB,
                                       .in_use_bytes = 100 * MIB,
                                       .quota_bytes = 900 * MIB,
                                       .disk_room_bytes = 100000 * MIB};
    rpc_readers_set_budgets(&w.all, 400 * MIB);
    *state = &w;
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;
    rpc_fixture_close(&w->member);
    fake_backend_deinit(&w->store);
    return 0;
}

static struct rpc_reader slow_reader(struct world *w, enum rpc_holding holding, int64_t amount)
{
    struct rpc_reader r = {.member = &w->member};
    assert_true(rpc__reader_take(&r, holding, amount, 0));
    assert_false(rpc__reader_must_end(&r, true));
    return r;
}

static void ends_only_if_slow(struct rpc_reader *r)
{
    assert_false(rpc__reader_must_end(r, false));
    assert_true(rpc__reader_must_end(r, true));
    rpc__reader_release(r);
}

static void a_new_reader_displaces_no_more_slow_ones_than_it_must(void **state)
{
    struct world *w = *state;
    const int64_t halves[] = {50 * MIB, 4096 * MIB, SNAPSHOT_STREAMS_MAX / 2};
    for (enum rpc_holding h = RPC_HOLDS_MEMORY; h <= RPC_HOLDS_SNAPSHOT; h++) {
        struct rpc_reader first = slow_reader(w, h, halves[h]);
        struct rpc_reader second = slow_reader(w, h, halves[h]);
        struct rpc_reader fresh = {.member = &w->member};
        assert_false(rpc__reader_take(&fresh, h, 1, 0));
        assert_false(rpc__reader_take(&fresh, h, 2 * halves[h] + 1, RPC_TAKE_FROM_SLOW));
        assert_true(rpc__reader_take(&fresh, h, halves[h], RPC_TAKE_FROM_SLOW));
        assert_false(rpc__reader_must_end(&first, false));
        assert_true(rpc__reader_must_end(&first, true));
        /* Another thread may check before the first reader is released. */
        assert_false(rpc__reader_must_end(&second, true));
        rpc__reader_release(&first);
        assert_false(rpc__reader_must_end(&second, true));
        assert_false(rpc__reader_must_end(&second, false));
        assert_false(rpc__reader_take(&first, h, 1, RPC_TAKE_FROM_SLOW));
    }
}

static void an_unread_response_does_not_make_memory_short(void **state)
{
    static struct node_admit admit = {.opts.memory_bytes = 400 * MIB, .memory_used = 320 * MIB};
    struct world *w = *state;
    struct rpc_reader r = {.member = &w->member};
    w->member.admit = &admit;
    assert_false(rpc__reader_take(&r, RPC_HOLDS_MEMORY, 21 * MIB, RPC_TAKE_HALF));
    assert_true(rpc__reader_take(&r, RPC_HOLDS_MEMORY, 20 * MIB, RPC_TAKE_HALF));
}

static void short_memory_ends_all_but_files(void **state)
{
    struct world *w = *state;
    struct rpc_reader copy = slow_reader(w, RPC_HOLDS_MEMORY, 1);
    struct rpc_reader file = slow_reader(w, RPC_HOLDS_FILE, 1);
    struct rpc_reader snapshot = slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    w->shed = RPC_SHED_LARGE;
    ends_only_if_slow(&copy);
    ends_only_if_slow(&snapshot);
    assert_false(rpc__reader_must_end(&file, true));
}

static void a_short_disk_ends_those_that_hold_a_file(void **state)
{
    struct world *w = *state;
    struct rpc_reader file = slow_reader(w, RPC_HOLDS_FILE, 1);
    struct rpc_reader old = slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    w->all.defragmentations++;
    struct rpc_reader current = slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    w->space.disk_room_bytes = 611 * MIB;
    ends_only_if_slow(&file);
    ends_only_if_slow(&old);
    assert_false(rpc__reader_must_end(&current, true));
}

static void a_blocked_defragmentation_ends_the_readers_of_the_old_file(void **state)
{
    struct world *w = *state;
    struct rpc_reader old = slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    w->all.defragmentations++;
    assert_false(rpc__reader_must_end(&old, true));
    w->all.defragmentation_blocked = true;
    (void)slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    ends_only_if_slow(&old);
}

static void beyond_the_quota_a_snapshot_leaves_space_for_commits_and_a_copy(void **state)
{
    struct world *w = *state;
    struct rpc_reader old = slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    w->all.defragmentations++;
    struct rpc_reader r = slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    w->space.file_bytes = 900 * MIB;
    w->space.stalled = true;
    assert_false(rpc__reader_must_end(&r, false));
    w->space.file_bytes++;
    assert_true(rpc__reader_must_end(&r, false));
    assert_false(rpc__reader_must_end(&old, false));
    w->space.stalled = false;
    w->space.file_bytes = (2 * 900 + 128) * MIB;
    assert_false(rpc__reader_must_end(&r, false));
    w->space.file_bytes++;
    assert_true(rpc__reader_must_end(&r, false));
    w->space.file_bytes = 901 * MIB;
    w->space.disk_room_bytes = 328 * MIB;
    w->space.copy_bytes = 200 * MIB;
    assert_false(rpc__reader_must_end(&r, false));
    w->space.copy_bytes++;
    assert_true(rpc__reader_must_end(&r, false));
    w->space.copy_bytes = 0;
    w->space.disk_room_bytes = 127 * MIB;
    assert_true(rpc__reader_must_end(&r, false));
    w->space.in_use_bytes = 900 * MIB;
    assert_false(rpc__reader_must_end(&r, false));
}

static void a_series_of_snapshots_grows_the_store_only_halfway(void **state)
{
    struct world *w = *state;
    w->space.quota_bytes = 0;
    struct rpc_reader r = slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    w->space.file_bytes = 5000 * MIB;
    w->space.disk_room_bytes = 4900 * MIB;
    assert_false(rpc__reader_must_end(&r, true));
    w->space.file_bytes++;
    ends_only_if_slow(&r);
    r = slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    w->space.file_bytes++;
    ends_only_if_slow(&r);
}

static void on_a_full_disk_a_snapshot_lasts_until_the_store_changes(void **state)
{
    struct world *w = *state;
    w->space.disk_room_bytes = 127 * MIB;
    struct rpc_reader r = slow_reader(w, RPC_HOLDS_SNAPSHOT, 1);
    w->space.in_use_bytes++;
    ends_only_if_slow(&r);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_new_reader_displaces_no_more_slow_ones_than_it_must),
        CASE(an_unread_response_does_not_make_memory_short),
        CASE(short_memory_ends_all_but_files),
        CASE(a_short_disk_ends_those_that_hold_a_file),
        CASE(a_blocked_defragmentation_ends_the_readers_of_the_old_file),
        CASE(beyond_the_quota_a_snapshot_leaves_space_for_commits_and_a_copy),
        CASE(a_series_of_snapshots_grows_the_store_only_halfway),
        CASE(on_a_full_disk_a_snapshot_lasts_until_the_store_changes),
    };
    return cmocka_run_group_tests_name("rpc_reader", tests, NULL, NULL);
}
