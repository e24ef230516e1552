/* A compaction never passes a watcher that is up to date, however late its thread runs. */
#include "rig.h"

#include "base/limits.h"
#include "mvcc/replace.h"
#include "watch/publish.h"

static struct rig r;
static struct rig_watcher w;
static struct watch_publisher publisher;
static unsigned wakes;

static void *only_shard(void *arg, size_t *at)
{
    return (*at)++ == 0 ? arg : NULL;
}

static void feed(void *owner, int64_t to, struct watch_batch *batch)
{
    wakes += batch == NULL;
    watch_shard_publish(owner, to, batch);
}

static int begin(void **state)
{
    assert_int_equal(rig_init(&r, NULL), 0);
    publisher = (struct watch_publisher){.mvcc = r.k.m,
                                         .alloc = &r.k.alloc,
                                         .events_max = 4,
                                         .published = mvcc_revision(r.k.m),
                                         .next = only_shard,
                                         .arg = r.shard,
                                         .feed = feed};
    w = rig_watcher(1, "a", "z", 0);
    rig_add(&r, &w);
    watch_publish(&publisher);
    wakes = 0;
    return 0;
}

static int end(void **state)
{
    watch_remove(&w.w);
    rig_deinit(&r);
    return 0;
}

static void put_and_compact(unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        (void)kit_put(&r.k, "a", (char[]){(char)('1' + i), '\0'});
    assert_int_equal(kit_compact(&r.k, mvcc_revision(r.k.m)), 0);
    watch_publish(&publisher);
    kit_commit(&r.k);
}

static void expect(const char *want)
{
    rig_rest(&r);
    assert_string_equal(r.said, want);
    r.said[0] = '\0';
}

static void puts_and_their_compaction_in_one_publication(void **state)
{
    w.w.prev_kv = true;
    put_and_compact(3);
    expect("1:r2 a; 1:r3 a<1; 1:r4 a<2; ");
}

/* The batch then serves a watcher whose stream is full for a moment. */
static void the_batch_has_what_was_compacted(void **state)
{
    r.room = 1;
    put_and_compact(3);
    expect("1:r2 a; ");
    assert_true(kit_work(&r.k));
    r.room = 1;
    watch_stream_wake(&r.st);
    expect("1:r4 a a; ");
}

static void a_compaction_waits_for_events_that_are_in_no_batch(void **state)
{
    mvcc_tick(r.k.m, INT64_C(10) * READ_PIN_MAX_MS); /* the watcher has been idle for long */
    put_and_compact(5);
    assert_false(kit_work(&r.k));
    expect("1:r2 a; 1:r3 a; 1:r4 a; 1:r5 a; 1:r6 a; ");
    assert_true(kit_work(&r.k));
}

static void it_does_not_wait_for_ever(void **state)
{
    put_and_compact(5);
    mvcc_tick(r.k.m, READ_PIN_MAX_MS + 1);
    assert_true(kit_work(&r.k));
    expect("1:compacted 6; ");
}

/* A thread may sleep on batches that concern none of its watchers. */
static void a_compaction_wakes_the_shards(void **state)
{
    (void)kit_put(&r.k, "z", "1");
    watch_publish(&publisher);
    assert_int_equal(wakes, 0);
    put_and_compact(0);
    watch_publish(&publisher);
    assert_int_equal(wakes, 1);
}

static void an_idle_shard_leaves_a_replaced_store(void **state)
{
    struct mvcc *fresh = NULL;
    assert_int_equal(mvcc_open(&r.k.opts, &fresh, &r.k.em), 0);
    mvcc_replace(r.k.m, fresh);
    watch_publish(&publisher);
    assert_int_equal(wakes, 1);
    expect("");
    assert_true(mvcc_unused(r.k.m));
    (void)end(state);
    mvcc_free(fresh);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(puts_and_their_compaction_in_one_publication),
        TEST(the_batch_has_what_was_compacted),
        TEST(a_compaction_waits_for_events_that_are_in_no_batch),
        TEST(it_does_not_wait_for_ever),
        TEST(a_compaction_wakes_the_shards),
        cmocka_unit_test_setup(an_idle_shard_leaves_a_replaced_store, begin),
    };
    return cmocka_run_group_tests_name("watch compaction", tests, NULL, NULL);
}
