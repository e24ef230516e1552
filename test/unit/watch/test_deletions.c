/* Large deletions with several shards: how much is encoded, while no client reads. */
#include "rig.h"

#include "watch/watch_int.h"

enum { KEYS = 3000, SHARDS_MAX = WATCH_LARGE_MAX + 8, NAME_BYTES = 16 };

struct thread {
    struct watch_shard *shard;
    struct watch_stream stream;
    struct watch_watcher watcher;
    char key[NAME_BYTES], end[NAME_BYTES];
    size_t due;         /* events */
    struct rcbuf *kept; /* by its stream */
};

static struct kit kit;
static struct watch_large_set large;
static struct thread threads[SHARDS_MAX];
static size_t thread_count;

static bool is_writable(void *arg, struct watch_stream *stream)
{
    return true;
}

static int keep_events(void *arg, struct watch_watcher *w, const struct watch_out *out)
{
    struct thread *t = arg;
    assert_int_equal(out->count, t->due);
    t->due = 0;
    t->kept = rcbuf_ref(out->pieces[0].shared);
    return 0;
}

static struct bytes name(char *out, unsigned number)
{
    (void)snprintf(out, NAME_BYTES, "k%04u", number);
    return bytes_str(out);
}

static int fill(void **state)
{
    char key[NAME_BYTES];
    large.lock = &kit.lock;
    kit_init(&kit);
    mvcc_entry_begin(kit.m);
    for (unsigned i = 0; i < KEYS; i++)
        (void)kit_write(&kit, (const char *)name(key, i).data, "v");
    kit_seal(&kit);
    return 0;
}

static int clean(void **state)
{
    for (; thread_count > 0; thread_count--) {
        struct thread *t = &threads[thread_count - 1];
        rcbuf_unref(t->kept);
        watch_remove(&t->watcher);
        watch_stream_close(&t->stream);
        watch_shard_free(t->shard);
    }
    watch_large_set_deinit(&large);
    assert_int_equal(large.count, 0);
    kit_deinit(&kit);
    return 0;
}

static void watch(unsigned first, unsigned end)
{
    struct thread *t = &threads[thread_count++];
    const struct watch_opts opts = {
        .mvcc = kit.m,
        .alloc = &kit.alloc,
        .sink = {.arg = t, .writable = is_writable, .events = keep_events},
        .large = &large,
        .deletion_bytes_max = 1000};
    int64_t current = 0;
    *t = (struct thread){.due = end - first};
    t->watcher = (struct watch_watcher){.key = name(t->key, first), .end = name(t->end, end)};
    assert_int_equal(watch_shard_new(&opts, &t->shard), 0);
    watch_stream_open(&t->stream, t->shard);
    assert_int_equal(watch_add(&t->watcher, &t->stream, &current), 0);
}

static void erase(unsigned first, unsigned end)
{
    char from[NAME_BYTES];
    char to[NAME_BYTES];
    mvcc_entry_begin(kit.m);
    assert_int_equal(kit_erase(&kit, name(from, first), name(to, end)), end - first);
    kit_seal(&kit);
}

static void run_in_turns(void)
{
    for (bool more = true; more;) {
        more = false;
        for (const struct thread *t = threads; t < threads + thread_count; t++) {
            watch_shard_publish(t->shard, mvcc_revision(kit.m), NULL);
            more |= watch_shard_step(t->shard) != 0;
        }
    }
    for (size_t i = 0; i < thread_count; i++)
        assert_int_equal(threads[i].due, 0);
    for (size_t i = 0; i < WATCH_LARGE_MAX; i++)
        assert_int_equal(large.at[i].users, 0);
}

static size_t distinct_buffers(void)
{
    size_t count = 0;
    for (size_t i = 0; i < thread_count; i++) {
        size_t first = 0;
        while (threads[first].kept != threads[i].kept)
            first++;
        count += first == i;
    }
    return count;
}

static void separate_parts_are_not_read_as_a_whole(void **state)
{
    for (unsigned i = 0; i < 4; i++)
        watch(i * KEYS / 4, (i + 1) * KEYS / 4);
    erase(0, KEYS);
    run_in_turns();
    assert_int_equal(distinct_buffers(), 4);
    for (size_t i = 1; i < thread_count; i++)
        assert_true(threads[i].kept->len <= threads[0].kept->len);
}

static void overlapping_parts_share_the_whole(void **state)
{
    for (unsigned i = 0; i < 16; i++)
        watch(0, KEYS / 2 + 50 * i);
    erase(0, KEYS);
    run_in_turns();
    assert_int_equal(distinct_buffers(), 2);
}

static void a_part_serves_the_watchers_within_it(void **state)
{
    for (unsigned i = 0; i < 4; i++)
        watch(KEYS / 4 + i, KEYS / 2);
    watch(KEYS / 4 - 1, KEYS / 2);
    watch(KEYS / 4, KEYS / 2 + 1);
    erase(0, KEYS);
    run_in_turns();
    assert_int_equal(distinct_buffers(), 3);
    assert_ptr_equal(threads[3].kept, threads[0].kept);
}

/* Long keys, in any order, with more gaps than are kept. */
static void gaps_have_every_key_that_was_left_out(void **state)
{
    uint8_t keys[20][WATCH_GAP_KEY_BYTES + 2] = {{0}};
    struct watch_gaps gaps = {0};
    for (unsigned i = 0; i < 20; i++) {
        keys[i][0] = (uint8_t)('b' + i * 7 % 20);
        watch_gaps_note(&gaps, bytes_of(keys[i], sizeof *keys - 1), i % 2 == 0);
    }
    for (unsigned i = 0; i < 20; i += 2) {
        const struct bytes key = bytes_of(keys[i], sizeof *keys - 1);
        assert_true(watch_gaps_meet(&gaps, key, BYTES_EMPTY));
        assert_true(watch_gaps_meet(&gaps, key, ALL_KEYS));
        assert_true(watch_gaps_meet(&gaps, key, bytes_of(keys[i], sizeof *keys)));
    }
    assert_false(watch_gaps_meet(&gaps, S("a"), S("b")));
    assert_false(watch_gaps_meet(&gaps, S("z"), ALL_KEYS));
}

static void more_deletions_than_can_be_shared(void **state)
{
    enum { EACH = KEYS / SHARDS_MAX };
    for (unsigned i = 0; i < SHARDS_MAX; i++) {
        watch(i * EACH, (i + 1) * EACH);
        erase(i * EACH, (i + 1) * EACH);
    }
    run_in_turns();
    assert_int_equal(large.count, WATCH_LARGE_MAX);
}

static void gaps_claim_no_key_outside_of_them(void **state)
{
    struct watch_gaps gaps = {0};
    for (const char *key = "abcdef"; *key != '\0'; key++)
        watch_gaps_note(&gaps, bytes_of(key, 1), strchr("bce", *key) != NULL);
    for (const char *key = "abcdef"; *key != '\0'; key++) {
        const bool left_out = strchr("bce", *key) != NULL;
        assert_int_equal(watch_gaps_meet(&gaps, bytes_of(key, 1), BYTES_EMPTY), left_out);
    }
}

static struct watch_group *live(size_t thread)
{
    return &threads[thread].shard->live;
}

static enum watch_role join(size_t thread, struct watch_large_key key)
{
    return watch__large_join(threads[thread].shard, live(thread), key);
}

static void step(size_t thread)
{
    watch_shard_publish(threads[thread].shard, mvcc_revision(kit.m), NULL);
    assert_int_equal(watch_shard_step(threads[thread].shard), 1);
}

static void only_a_group_without_a_slice_waits_for_the_same_result(void **state)
{
    static struct watch_batch slice;
    const char copy[] = "events";
    const struct watch_large_key keys[] = {{.rev = 3, .events = S("events")},
                                           {.rev = 3, .events = S("events"), .choice.puts = true},
                                           {.rev = 3, .events = bytes_of(copy, 5)},
                                           {.rev = 3, .events = S("others")},
                                           {.rev = 4, .events = S("events")},
                                           {.rev = 3, .kind = WATCH_LARGE_BATCH}};
    watch(0, 1);
    watch(0, 1);
    for (size_t pair = 0; pair < 6 * 6; pair++) {
        struct watch_large_key key = keys[pair % 6];
        const bool same = pair / 6 == pair % 6;
        if (pair % 6 == 0) key.events = S(copy);
        assert_int_equal(join(0, keys[pair / 6]), WATCH_MAKES);
        assert_int_equal(join(1, key), same ? WATCH_WAITS : WATCH_MAKES);
        assert_int_equal(large.count, same ? 1 : 2);
        assert_false(watch__waits(live(0)));
        assert_int_equal(watch__waits(live(1)), same);
        assert_int_equal(watch__pairs_large(live(1)), key.kind == WATCH_LARGE_PREV);
        for (size_t i = 0; i < 2; i++) {
            *(i == 0 ? &live(1)->batch : &live(1)->builder.batch) = &slice;
            assert_false(watch__waits(live(1)));
            live(1)->batch = live(1)->builder.batch = NULL;
            watch__large_leave(threads[i].shard, live(i));
        }
    }
}

static void the_oldest_result_gives_way_in_a_full_set(void **state)
{
    struct rcbuf *unsent = rcbuf_new(&kit.alloc, 1);
    watch(0, 1);
    threads[0].kept = live(0)->with_prev.bytes = unsent;
    for (int64_t i = 0; i <= WATCH_LARGE_MAX; i++) {
        const struct watch_large_key key = {.rev = 3 + (i + 5) % 33, .events = S("events")};
        assert_int_equal(join(0, key), WATCH_MAKES);
        watch__large_offer(threads[0].shard, live(0), WATCH_LARGE_PREV);
    }
    live(0)->with_prev.bytes = NULL;
    assert_int_equal(unsent->refs, 1 + WATCH_LARGE_MAX);
    for (size_t i = 0; i < WATCH_LARGE_MAX; i++)
        assert_in_range(large.at[i].key.rev, 4, 35);
}

static void groups_read_their_own_parts_until_those_exceed_the_whole(void **state)
{
    const struct watch_large_key key = {.kind = WATCH_LARGE_BATCH, .rev = 3};
    watch(0, KEYS / 2);
    erase(0, KEYS);
    run_in_turns();
    assert_int_equal(join(0, key), WATCH_TAKES);
    live(0)->whole_until = 3;
    assert_int_equal(join(0, key), WATCH_READS_PART);
    assert_true(watch__large_charge(live(0), (size_t)large.at[0].parts_left - 1));
    assert_int_equal(join(0, key), WATCH_READS_PART);
    assert_true(watch__large_charge(live(0), 1));
    assert_false(watch__large_charge(live(0), 1));
    assert_true(watch__large_charge(live(0), 0));
    assert_int_equal(join(0, key), WATCH_MAKES);
    assert_true(watch__large_charge(live(0), 1));
    assert_false(watch__is_large(threads[0].shard, 1000));
    assert_true(watch__is_large(threads[0].shard, 1001));
}

static void the_maker_reads_a_few_events_for_others(void **state)
{
    const size_t each = 2 + strlen("k0000") + sizeof(struct watch_event);
    watch(KEYS / 2, KEYS);
    threads[0].shard->opts.deletion_bytes_max = 20 * each;
    erase(0, KEYS);
    run_in_turns();
    assert_int_equal(large.at[0].batch->count, 20 + KEYS / 2);
    assert_false(watch_gaps_meet(&large.at[0].gaps, S("k"), S("k0020")));
}

static void a_slice_ends_before_a_large_deletion(void **state)
{
    watch(0, KEYS);
    (void)kit_put(&kit, "k0000", "v");
    erase(0, KEYS);
    step(0);
    step(0);
    assert_int_equal(live(0)->batch->to, 3);
}

static void another_shard_continues_when_the_maker_has_lost_its_watchers(void **state)
{
    int64_t current = 0;
    watch(0, KEYS);
    watch(0, KEYS);
    erase(0, KEYS);
    for (size_t i = 0; i < 3; i++)
        step(0);
    step(1);
    assert_int_equal(watch_shard_step(threads[1].shard), E_AGAIN);
    watch_remove(&threads[0].watcher);
    assert_int_equal(watch_shard_step(threads[0].shard), 0);
    assert_null(live(0)->builder.batch);
    assert_null(live(0)->large[WATCH_LARGE_BATCH]);
    assert_int_equal(watch_add(&threads[0].watcher, &threads[0].stream, &current), 0);
    threads[0].due = 0;
    run_in_turns();
}

static void a_group_leaves_a_deletion_that_it_does_not_stand_at(void **state)
{
    watch(0, KEYS);
    (void)kit_put(&kit, "other", "v");
    for (int64_t i = 0; i < 2; i++) {
        (void)join(0, (struct watch_large_key){.kind = WATCH_LARGE_BATCH, .rev = 3 + i});
        assert_int_equal(watch__advance(threads[0].shard, live(0), 2 + i), i);
        assert_null(live(0)->large[WATCH_LARGE_BATCH]);
    }
}

static void watch_prev(unsigned first, unsigned end)
{
    watch(first, end);
    threads[thread_count - 1].watcher.prev_kv = true;
}

static void previous_values_are_encoded_once_for_each_range(void **state)
{
    for (unsigned i = 0; i < 4; i++)
        watch_prev(10, 200 + i % 2);
    erase(0, 300);
    watch_shard_publish(threads[2].shard, 3, watch_batch_read(kit.m, &kit.alloc, 3, 3, KEYS));
    threads[0].shard->opts.prev_rows_max = 20;
    run_in_turns();
    assert_int_equal(distinct_buffers(), 2);
    assert_ptr_equal(threads[2].kept, threads[0].kept);
    for (size_t i = 0; i < thread_count; i++) {
        rcbuf_unref(threads[i].kept);
        threads[i].kept = NULL;
    }
    watch_shard_trim(threads[0].shard);
    assert_int_equal(large.count, 0);
}

static struct watch_large *previous_values(void)
{
    for (struct watch_large *e = large.at; e < large.at + WATCH_LARGE_MAX; e++) {
        if (e->key.events.len > 0) return e;
    }
    return NULL;
}

/* A compaction can take the previous values from only one of two groups. */
static void a_result_that_begins_differently_is_not_taken(void **state)
{
    for (unsigned i = 0; i < 3; i++)
        watch_prev(0, 100);
    erase(0, 100);
    thread_count = 1;
    run_in_turns();
    struct watch_paired *made = &previous_values()->paired;
    made->bytes->data[0]++;
    thread_count = 2;
    run_in_turns();
    made->bytes->data[0]--;
    made->used = 1;
    thread_count = 3;
    run_in_turns();
    assert_int_equal(distinct_buffers(), 3);
}

static void a_watcher_that_leaves_gives_up_its_previous_values(void **state)
{
    int64_t current = 0;
    watch_prev(0, 200);
    struct watch_watcher second = {.key = S("k0000"), .end = S("k0200"), .prev_kv = true};
    assert_int_equal(watch_add(&second, &threads[0].stream, &current), 0);
    erase(0, 200);
    while (previous_values() == NULL)
        step(0);
    assert_true(watch__is_lane(second.group) && watch__pairs_large(second.group));
    watch_remove(&threads[0].watcher);
    assert_null(previous_values()->maker);
    step(0);
    watch_remove(&second);
    assert_int_equal(previous_values()->users, 0);
    assert_int_equal(watch_add(&threads[0].watcher, &threads[0].stream, &current), 0);
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, fill, clean)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(separate_parts_are_not_read_as_a_whole, fill, clean),
        cmocka_unit_test_setup_teardown(overlapping_parts_share_the_whole, fill, clean),
        cmocka_unit_test_setup_teardown(a_part_serves_the_watchers_within_it, fill, clean),
        cmocka_unit_test(gaps_have_every_key_that_was_left_out),
        cmocka_unit_test_setup_teardown(more_deletions_than_can_be_shared, fill, clean),
        CASE(gaps_claim_no_key_outside_of_them),
        CASE(only_a_group_without_a_slice_waits_for_the_same_result),
        CASE(the_oldest_result_gives_way_in_a_full_set),
        CASE(groups_read_their_own_parts_until_those_exceed_the_whole),
        CASE(the_maker_reads_a_few_events_for_others),
        CASE(a_slice_ends_before_a_large_deletion),
        CASE(another_shard_continues_when_the_maker_has_lost_its_watchers),
        CASE(a_group_leaves_a_deletion_that_it_does_not_stand_at),
        CASE(previous_values_are_encoded_once_for_each_range),
        CASE(a_result_that_begins_differently_is_not_taken),
        CASE(a_watcher_that_leaves_gives_up_its_previous_values),
    };
    return cmocka_run_group_tests_name("watch deletions", tests, NULL, NULL);
}
