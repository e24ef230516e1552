/* Previous values are read in short steps, and what may happen between two of those. */
#include "rig.h"

#include "mvcc/mvcc_int.h"
#include "watch/watch_int.h"
#include "watch/watch_pause.h"

enum { KEYS = 10 * WATCH_STEP_PREV_ROWS, NAME_BYTES = 8 };

static struct rig r;
static struct backend inner;
static size_t reads, reads_seen;
static char names[KEYS][NAME_BYTES];
static struct rig_watcher watchers[KEYS];
static size_t watcher_count;

static int count_get(struct backend_read *read, enum table t, struct bytes key, struct bytes *value)
{
    reads++;
    return inner.get(read, t, key, value);
}

static int fill(void **state)
{
    assert_int_equal(rig_init(&r, NULL), 0);
    mvcc_entry_begin(r.k.m);
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(names[i], NAME_BYTES, "k%03u", i);
        (void)kit_write(&r.k, names[i], "v");
    }
    kit_seal(&r.k);
    kit_commit(&r.k);
    inner = r.k.backend.face;
    r.k.backend.face.get = count_get;
    r.quiet = true;
    reads = reads_seen = 0;
    return 0;
}

static int clean(void **state)
{
    for (; watcher_count > 0; watcher_count--)
        watch_remove(&watchers[watcher_count - 1].w);
    rig_deinit(&r);
    return 0;
}

static void watch(const char *key, const char *end, int64_t start, bool prev_kv)
{
    struct rig_watcher *w = &watchers[watcher_count++];
    *w = rig_watcher((int)watcher_count, key, end, start);
    w->w.prev_kv = prev_kv;
    rig_add(&r, w);
}

/* Returns the revision. */
static int64_t erase_all(void)
{
    mvcc_entry_begin(r.k.m);
    assert_int_equal(kit_erase(&r.k, S("k"), S("l")), KEYS);
    kit_seal(&r.k);
    rig_publish(&r, NULL, false);
    return mvcc_revision(r.k.m);
}

static int short_step(void)
{
    const size_t before = reads;
    const int rc = watch_shard_step(r.shard);
    assert_in_range(reads - before, 0, WATCH_STEP_PREV_ROWS);
    return rc;
}

static void finish(void)
{
    while (short_step() != 0) {}
}

static void step_to_a_pause(void)
{
    while ((watch_shard_pauses(r.shard) & 1U << WATCH_PAUSE_READ_PREV) == 0)
        assert_int_equal(short_step(), 1);
}

static void test_a_large_deletion_is_one_response_of_many_steps(void **state)
{
    watch("k", "l", 0, true);
    (void)erase_all();
    finish();
    assert_int_equal(reads, KEYS);
    assert_int_equal(r.responses, 1);
    assert_int_equal(r.events, KEYS);
}

static void test_a_watcher_waits_for_a_store_with_too_many_reads(void **state)
{
    watch(names[0], NULL, 0, true);
    (void)kit_del(&r.k, names[0]);
    rig_publish(&r, NULL, true);
    r.quiet = false;
    r.k.backend.fail_begin = E_BUSY;
    rig_expect(&r, "1:r3 -k000<v; ");
    assert_int_equal(r.k.backend.fail_begin, 0);
}

static void test_watchers_of_single_keys_share_the_budget_of_a_step(void **state)
{
    r.shard->opts.live_prev_rows_max = KEYS; /* they stay in one group */
    for (unsigned i = 0; i < KEYS; i++)
        watch(names[i], NULL, 0, true);
    (void)erase_all();
    finish();
    assert_int_equal(reads, KEYS);
    assert_int_equal(r.responses, KEYS);
}

static void test_a_watcher_that_comes_in_a_pause_gets_that_revision(void **state)
{
    watch("k", "l", 0, true);
    const int64_t rev = erase_all();
    step_to_a_pause();
    watch("k", "l", rev, false);
    watch_remove(&watchers[0].w); /* the group has then nobody left to give to */
    watchers[0] = rig_watcher(1, "k", "l", rev);
    rig_add(&r, &watchers[0]);
    finish();
    assert_int_equal(r.events, 2 * KEYS);
}

static void test_no_progress_notice_takes_a_watcher_back(void **state)
{
    watch(names[0], NULL, 0, false);
    watch(names[1], "l", 0, true);
    watch_stream_progress(&r.st);
    r.room = 0;
    finish();
    (void)erase_all();
    while (r.responses == 0) {
        r.room = (watch_shard_pauses(r.shard) & 1U << WATCH_PAUSE_GIVE) != 0 ? KEYS : 0;
        assert_int_equal(short_step(), 1);
    }
    assert_int_equal(r.st.asked, 1);
    finish();
    assert_int_equal(r.st.asked, 0);
}

static void allow_lanes(size_t rows)
{
    for (enum watch_reader lane = WATCH_READER_LANE; lane < WATCH_READERS; lane++)
        watch_shard_allow_prev(r.shard, lane, rows);
}

/* Only the keys of fill() are in the store. */
static bool store_was_read(void *arg)
{
    const size_t before = reads_seen;
    reads_seen = reads;
    return reads != before;
}

static void test_a_held_lane_reads_only_what_has_been_fetched(void **state)
{
    const enum watch_reader common = WATCH_READER_LANE + WATCH_LIVE_LANES - 1;
    struct mvcc_row rows[KEYS];
    r.shard->opts.live_prev_rows_max = 1;
    for (unsigned i = 0; i < KEYS; i++)
        watch(names[i], NULL, 0, true);
    watch_shard_allow_prev(r.shard, common, 0);
    (void)erase_all();
    finish();
    assert_int_equal(reads, WATCH_LIVE_LANES);
    watch_shard_allow_prev(r.shard, common, WATCH_PREV_ANY);
    while (reads < KEYS) {
        const size_t before = reads;
        assert_true(watch_shard_wants_prev(r.shard, common));
        const size_t count = watch_shard_prev_rows(r.shard, common, rows, 50);
        assert_int_equal(count, KEYS - before < 50 ? KEYS - before : 50);
        assert_int_equal(rows[0].sub, before);
        watch_shard_allow_prev(r.shard, common, 0);
        assert_int_equal(short_step(), 0);
        assert_int_equal(reads, before);
        watch_shard_allow_prev(r.shard, common, count);
        while (!watch_shard_wants_prev(r.shard, common) && short_step() != 0) {}
        assert_int_equal(reads, before + count);
    }
    assert_int_equal(r.responses, KEYS);
}

/* Returns the revision. */
static int64_t put_another(void)
{
    mvcc_entry_begin(r.k.m);
    (void)kit_write(&r.k, "other", "v");
    kit_seal(&r.k);
    rig_publish(&r, NULL, true);
    return mvcc_revision(r.k.m);
}

static void test_live_watchers_do_not_wait_for_the_rows_of_a_large_deletion(void **state)
{
    watch("k", "l", 0, true);
    watch(names[0], NULL, 0, true);
    watch("other", NULL, 0, true);
    watch_shard_allow_prev(r.shard, WATCH_READER_LANE, 0);
    (void)erase_all();
    (void)put_another();
    const int64_t rev = put_another();
    finish();
    assert_int_equal(r.responses, 3);
    assert_int_equal(watch_shard_position(r.shard), rev);
    assert_false(watch_is_current(&watchers[0].w));
    watch_shard_allow_prev(r.shard, WATCH_READER_LANE, WATCH_PREV_ANY);
    finish();
    assert_int_equal(r.events, 3 + KEYS);
    assert_true(watch_is_current(&watchers[0].w));
}

static void test_live_watchers_do_not_wait_for_the_rows_of_many_single_keys(void **state)
{
    watch("other", NULL, 0, true);
    for (unsigned i = 1; i < KEYS; i++)
        watch(names[i], NULL, 0, true);
    allow_lanes(0);
    (void)erase_all();
    const int64_t rev = put_another();
    finish();
    assert_int_equal(reads, WATCH_LIVE_PREV_ROWS);
    assert_int_equal(watch_shard_position(r.shard), rev);
    allow_lanes(WATCH_PREV_ANY);
    finish();
    assert_int_equal(r.events, KEYS);
    assert_true(watch_is_current(&watchers[KEYS - 1].w));
}

static void test_a_compaction_does_not_overtake_the_lane(void **state)
{
    watch("k", "p", 0, true);
    watch("other", NULL, 0, false);
    watch_shard_allow_prev(r.shard, WATCH_READER_LANE, 0);
    (void)erase_all();
    (void)put_another();
    const int64_t rev = put_another();
    finish();
    assert_int_equal(kit_compact(&r.k, rev), 0);
    kit_commit(&r.k);
    assert_false(kit_work(&r.k));
    watch_shard_allow_prev(r.shard, WATCH_READER_LANE, WATCH_PREV_ANY);
    finish();
    assert_int_equal(r.events, KEYS + 4);
    assert_true(kit_work(&r.k));
}

static void test_the_last_watcher_of_the_lane_takes_its_pin_along(void **state)
{
    watch("other", NULL, 0, false);
    watch("k", "l", 0, true);
    watch_shard_allow_prev(r.shard, WATCH_READER_LANE, 0);
    (void)erase_all();
    const int64_t rev = put_another();
    finish();
    assert_int_equal(kit_compact(&r.k, rev), 0);
    kit_commit(&r.k);
    watch_remove(&watchers[--watcher_count].w);
    assert_true(kit_work(&r.k));
}

static void test_a_sweep_does_not_wait_for_the_large_deletion_of_another(void **state)
{
    struct watch_large_set set = {.lock = &r.k.m->lock};
    r.shard->opts.large = &set;
    r.shard->opts.deletion_bytes_max = 100;
    const int64_t erased = erase_all();
    const int64_t put = put_another();
    watch("k", "l", erased, true);
    step_to_a_pause();
    watch("other", NULL, put, false);
    while (r.responses == 0)
        assert_int_equal(short_step(), 1);
    assert_int_equal(r.events, 1);
    finish();
    assert_int_equal(r.events, 1 + KEYS);
    watch_large_set_deinit(&set);
    r.shard->opts.large = NULL;
}

/* Deletes the keys one by one. Their previous values are on a disk that does not respond to the
 * fetches of lanes. Returns the first revision. */
static int64_t erase_uncached_keys(void)
{
    const int64_t first = mvcc_revision(r.k.m) + 1;
    r.shard->opts.has_waited = store_was_read;
    allow_lanes(0);
    for (unsigned i = 0; i < KEYS; i++) {
        mvcc_entry_begin(r.k.m);
        assert_int_equal(kit_erase(&r.k, bytes_str(names[i]), BYTES_EMPTY), 1);
        kit_seal(&r.k);
        rig_publish(&r, NULL, true);
    }
    return first;
}

static void expect_events_once_cached(size_t events)
{
    r.shard->opts.has_waited = NULL;
    allow_lanes(WATCH_PREV_ANY);
    finish();
    assert_int_equal(r.events, events);
    assert_int_equal(watch_shard_behind(r.shard), 0);
}

static void watch_with_and_without_prev(int64_t start)
{
    watch("k", "l", start, true);
    watch("k", "l", start, true);
    watch("k", "l", start, false);
    watch("other", NULL, start, true);
    watch("other", NULL, start, false);
}

static void expect_that_only_two_watchers_wait(void)
{
    (void)put_another();
    (void)put_another();
    finish();
    assert_int_equal(reads, 1);
    assert_int_equal(r.events, KEYS + 4);
    expect_events_once_cached(3 * KEYS + 4);
    assert_int_equal(reads, 1 + KEYS); /* they share a lane */
}

static void test_live_watchers_do_not_wait_for_a_deletion_in_pieces(void **state)
{
    watch_with_and_without_prev(0);
    (void)erase_uncached_keys();
    expect_that_only_two_watchers_wait();
}

static void test_watchers_from_the_past_do_not_wait_for_a_deletion_in_pieces(void **state)
{
    watch_with_and_without_prev(erase_uncached_keys());
    expect_that_only_two_watchers_wait();
}

static bool is_cold(void *arg)
{
    return true;
}

static bool only_the_first_key_is_cached(struct backend_read *read, struct bytes key)
{
    return key.data[key.len - 1] == 0 && key.data[key.len - 2] == 0;
}

static void test_uncached_values_of_many_revisions_are_fetched_together(void **state)
{
    enum { FETCHED = 50 };
    struct mvcc_row rows[FETCHED];
    watch("k", names[2 * FETCHED + 1], 0, true);
    watch("k", "l", 0, false);
    (void)erase_uncached_keys();
    allow_lanes(WATCH_PREV_ANY);
    r.shard->opts.has_waited = NULL;
    r.shard->opts.is_cold = is_cold;
    r.k.backend.face.is_cached = only_the_first_key_is_cached;
    for (size_t fetched = 0; fetched < 2 * FETCHED; fetched += FETCHED) {
        while (!watch_shard_wants_prev(r.shard, WATCH_READER_LANE) ||
               r.shard->prev.allowed[WATCH_READER_LANE] > 0)
            assert_int_equal(short_step(), 1);
        assert_int_equal(reads, 1 + fetched);
        assert_int_equal(watch_shard_prev_rows(r.shard, WATCH_READER_LANE, rows, FETCHED), FETCHED);
        for (size_t i = 0; i < FETCHED; i++)
            assert_int_equal(rows[i].sub, 1 + fetched + i);
        watch_shard_allow_prev(r.shard, WATCH_READER_LANE, FETCHED);
    }
    finish();
    assert_int_equal(r.events, KEYS + 1 + 2 * FETCHED);
}

static void test_only_the_values_that_a_lane_needs_are_listed(void **state)
{
    struct mvcc_row rows[KEYS];
    watch(names[5], names[10], 0, true);
    watch("k", "l", 0, false);
    (void)erase_uncached_keys();
    finish();
    watch_shard_allow_prev(r.shard, WATCH_READER_LANE, WATCH_PREV_ANY);
    r.shard->prev.allowed[WATCH_READER_LANE] = 0;
    while (!watch_shard_wants_prev(r.shard, WATCH_READER_LANE))
        assert_int_equal(short_step(), 1);
    assert_int_equal(watch_shard_prev_rows(r.shard, WATCH_READER_LANE, rows, KEYS), 5);
    expect_events_once_cached(KEYS + 5);
}

static void test_a_lane_does_not_wait_for_another(void **state)
{
    watch("k", "l", 0, true);
    watch(names[KEYS - 1], NULL, 0, true);
    (void)erase_uncached_keys();
    watch_shard_allow_prev(r.shard, WATCH_READER_LANE + 1, WATCH_PREV_ANY);
    finish();
    assert_int_equal(r.events, 1);
    assert_true(watch_is_current(&watchers[1].w));
    expect_events_once_cached(KEYS + 1);
}

static void test_live_watchers_do_not_wait_when_all_lanes_are_taken(void **state)
{
    enum { SLOW = 2 * WATCH_LIVE_LANES };
    for (unsigned i = 0; i < SLOW; i++)
        watch(names[i], NULL, 0, true);
    watch("other", NULL, 0, true);
    (void)erase_uncached_keys();
    (void)put_another();
    finish();
    assert_int_equal(r.shard->lanes.count, WATCH_LIVE_LANES);
    assert_int_equal(r.events, 1);
    expect_events_once_cached(SLOW + 1);
}

static void test_watchers_from_the_past_do_not_wait_when_all_lanes_are_taken(void **state)
{
    enum { LANES = WATCH_LANES - WATCH_LIVE_LANES, QUEUED = 5 };
    const int64_t first = erase_uncached_keys();
    for (unsigned i = 0; i <= LANES; i++) {
        for (unsigned n = 0; n < (i < LANES ? 1 : QUEUED); n++)
            watch("k", "l", first, true);
        while (short_step() != 0 && !watch_shard_wants_prev(r.shard, WATCH_READER_SWEEPS)) {}
    }
    assert_int_equal(reads, LANES + 1);
    assert_int_equal(r.shard->lanes.count, LANES);
    watch_shard_allow_prev(r.shard, WATCH_READER_SWEEPS, 0);
    watch("other", NULL, 0, false);
    (void)put_another();
    finish();
    assert_int_equal(r.events, 1);
    watch("other", NULL, mvcc_revision(r.k.m), false);
    finish();
    assert_int_equal(r.events, 2);
    watch_shard_allow_prev(r.shard, WATCH_READER_SWEEPS, WATCH_PREV_ANY);
    expect_events_once_cached((LANES + QUEUED) * KEYS + 2);
}

static void test_short_lanes_do_not_make_a_sweep_wait_for_each_watcher(void **state)
{
    enum { LANES = WATCH_LANES - WATCH_LIVE_LANES, SLOW = 4 * LANES };
    const int64_t first = erase_uncached_keys();
    for (unsigned i = 0; i < SLOW; i++)
        watch(names[i], NULL, first, true);
    unsigned waits = 0;
    do {
        watch_shard_hold(r.shard, true);
        for (; r.shard->lanes.count > 0; (void)short_step())
            allow_lanes(WATCH_PREV_ANY);
        watch_shard_hold(r.shard, false);
        while (r.shard->lanes.count == 0 && short_step() != 0) {}
        waits += r.shard->lanes.count;
    } while (r.shard->lanes.count > 0);
    assert_int_equal(waits, LANES);
    expect_events_once_cached(SLOW);
}

static void test_a_lane_keeps_its_response_for_a_full_stream(void **state)
{
    watch("k", "l", erase_uncached_keys(), true);
    finish();
    r.room = 0;
    r.shard->opts.has_waited = NULL;
    allow_lanes(WATCH_PREV_ANY);
    finish();
    assert_int_equal(r.shard->lanes.count, 0);
    r.room = 1;
    watch_stream_wake(&r.st);
    expect_events_once_cached(KEYS);
    assert_int_equal(reads, 1 + KEYS);
}

/* Cached previous values for many turns, of watchers that start together but share no response.
 * Returns their first revision. */
static int64_t watch_many_ranges(void)
{
    enum { RANGES = 20 };
    const int64_t first = erase_uncached_keys();
    r.shard->opts.has_waited = NULL;
    (void)put_another();
    for (unsigned i = 0; i < RANGES; i++)
        watch(names[i], "l", first, true);
    return first;
}

static void expect_the_last_one_live_within_a_few_turns(void)
{
    const size_t before = reads;
    while (!watch_is_current(&watchers[watcher_count - 1].w))
        assert_int_equal(short_step(), 1);
    assert_in_range(reads - before, 0, 3 * WATCH_TURN_PREV_STEPS * WATCH_STEP_PREV_ROWS);
    assert_false(watch_is_current(&watchers[0].w));
    finish();
    assert_int_equal(watch_shard_behind(r.shard), 0);
}

static void test_a_watcher_without_prev_kv_does_not_wait_for_cached_values(void **state)
{
    watch("other", NULL, watch_many_ranges(), false);
    expect_the_last_one_live_within_a_few_turns();
}

static void test_a_light_watcher_with_prev_kv_does_not_wait_for_cached_values(void **state)
{
    watch("other", NULL, watch_many_ranges(), true);
    expect_the_last_one_live_within_a_few_turns();
}

static void test_the_sweep_of_a_stream_that_was_full_passes_the_turn_too(void **state)
{
    const int64_t first = watch_many_ranges();
    r.room = 1;
    finish();
    assert_int_equal(r.st.own[true].count, 1);
    r.room = KEYS;
    watch_stream_wake(&r.st);
    watch("other", NULL, first, false);
    expect_the_last_one_live_within_a_few_turns();
}

static void test_a_lane_reads_its_share_in_each_step_into_a_buffer_for_all(void **state)
{
    watch(names[1], "l", 0, true);
    watch("k", "l", 0, false);
    (void)erase_all();
    while (r.shard->lanes.count == 0)
        assert_int_equal(short_step(), 1);
    const struct watch_group *lane = watchers[0].w.group;
    for (size_t i = 1; i <= 3; i++) {
        assert_int_equal(reads, i * WATCH_STEP_PREV_ROWS);
        assert_int_equal(short_step(), 1);
    }
    assert_int_equal(lane->pairing.all_bytes, (KEYS - 1) * lane->batch->events[0].len);
    assert_int_equal(lane->with_prev.bytes->len, lane->with_prev.used / lane->with_prev.count +
                                                     2 * (KEYS - 2) * lane->batch->events[0].len);
}

static void test_a_buffer_grows_only_for_the_events_that_are_still_to_come(void **state)
{
    static char value[KEYS * 100]; /* longer than twice all events */
    memset(value, 'v', sizeof value - 1);
    for (size_t i = 0; i < 2; i++) {
        (void)kit_put(&r.k, names[i], value);
        rig_publish(&r, NULL, false);
    }
    finish();
    r.shard->opts.prev_rows_max = 2;
    watch("k", "l", 0, true);
    (void)erase_all();
    step_to_a_pause();
    const struct watch_group *g = watchers[0].w.group;
    assert_int_equal(g->with_prev.count, 2);
    assert_int_equal(g->with_prev.bytes->len,
                     g->with_prev.used / 2 * 3 + 2 * (KEYS - 2) * g->batch->events[0].len);
}

static void test_a_step_ends_at_the_bytes_of_its_previous_values(void **state)
{
    static char value[WATCH_STEP_BYTES / 2];
    memset(value, 'v', sizeof value - 1);
    for (unsigned i = 0; i < 3; i++)
        (void)kit_put(&r.k, names[i], value);
    watch("k", names[3], 0, true);
    (void)erase_all();
    step_to_a_pause();
    assert_int_equal(r.shard->live.with_prev.count, 2);
}

/* Deletes keys in a revision of their own. */
static void erase(unsigned first, unsigned end)
{
    mvcc_entry_begin(r.k.m);
    assert_int_equal(kit_erase(&r.k, S(names[first]), S(names[end])), end - first);
    kit_seal(&r.k);
}

/* Expects the rows with these key numbers, and their beginning where there is less room. */
static void expect_listed(const unsigned *want, size_t count)
{
    struct mvcc_row rows[KEYS];
    watch_shard_allow_prev(r.shard, WATCH_READER_LIVE, 0);
    finish();
    for (size_t room = 0; room <= count + 1; room++) {
        const size_t listed = watch_shard_prev_rows(r.shard, WATCH_READER_LIVE, rows, room);
        assert_int_equal(listed, room < count ? room : count);
        for (size_t i = 0; i < listed; i++)
            assert_int_equal(rows[i].sub, want[i]);
    }
    watch_shard_allow_prev(r.shard, WATCH_READER_LIVE, WATCH_PREV_ANY);
    finish();
}

static void test_the_list_has_the_rows_of_each_response_and_of_later_revisions(void **state)
{
    static const unsigned want[] = {0, 1, 0, 1, 2, 1, 2, 5, 10, 14};
    watch(names[4], NULL, 0, true);
    watch(names[13], NULL, 0, true);
    watchers[0].w.no_delete = watchers[1].w.no_delete = true;
    watch(names[0], names[2], 0, true);
    watch(names[0], names[2], 0, true);
    watch(names[0], names[3], 0, true);
    watch(names[1], names[3], 0, true);
    watch(names[3], NULL, 0, false);
    watch(names[5], NULL, 0, true);
    watch(names[10], NULL, 4, true);
    watch(names[11], NULL, 6, true);
    watch(names[12], NULL, 0, false);
    watch(names[14], NULL, 0, true);
    erase(0, 6);
    for (unsigned i = 10; i <= 14; i++) {
        erase(i, i + 1);
        rig_publish(&r, NULL, true);
    }
    expect_listed(want, sizeof want / sizeof *want);
}

static void test_the_list_looks_at_a_limited_number_of_events_and_watchers(void **state)
{
    watch("k", "l", 0, true);
    watch("k", "l", 0, false);
    for (unsigned first = 0; first <= 2; first += 2) {
        const unsigned want[] = {first, first + 1};
        const int64_t from = mvcc_revision(r.k.m) + 1;
        erase(first, first + 1);
        mvcc_entry_begin(r.k.m);
        for (unsigned i = 0; i < 1020 + first / 2; i++)
            (void)kit_write(&r.k, "other", "v");
        kit_seal(&r.k);
        erase(first + 1, first + 2);
        r.told = from + 2;
        watch_shard_publish(r.shard, r.told,
                            watch_batch_read(r.k.m, &r.k.alloc, from, r.told, SIZE_MAX));
        expect_listed(want, first == 0 ? 2 : 1);
    }
}

static void test_a_watcher_is_heavy_with_more_values_than_a_step_reads(void **state)
{
    const int64_t rev = erase_all();
    watch(names[0], names[WATCH_STEP_PREV_ROWS], rev, true);
    watch(names[1], names[WATCH_STEP_PREV_ROWS + 2], rev, true);
    while (r.responses == 0)
        assert_int_equal(short_step(), 1);
    assert_false(watchers[0].w.heavy);
    assert_true(watchers[1].w.heavy);
    assert_int_equal(watchers[1].w.place, WATCH_PENDING);
    finish();
    assert_false(watchers[1].w.heavy);
}

static bool has_waited_for_the_third(void *arg)
{
    return reads == 3;
}

static void test_a_lane_begins_with_the_rows_that_are_known_to_be_cached(void **state)
{
    r.shard->opts.has_waited = has_waited_for_the_third;
    watch("k", names[20], 0, true);
    (void)erase_all();
    step_to_a_pause();
    assert_int_equal(reads, 2 * 3);
    assert_true(watch_shard_wants_prev(r.shard, WATCH_READER_LANE));
}

static void test_the_common_lane_takes_all_watchers_of_a_revision_at_once(void **state)
{
    r.shard->opts.has_waited = store_was_read;
    allow_lanes(0);
    for (unsigned i = 0; i < WATCH_LIVE_LANES + 3; i++)
        watch(names[i], NULL, 0, true);
    watch("other", NULL, 0, false);
    erase(0, WATCH_LIVE_LANES);
    erase(WATCH_LIVE_LANES, WATCH_LIVE_LANES + 3);
    rig_publish(&r, NULL, true);
    finish();
    assert_int_equal(reads, WATCH_LIVE_LANES + 1);
    assert_int_equal(r.shard->lanes.at[WATCH_LIVE_LANES - 1]->count, 1 + 3);
    allow_lanes(WATCH_PREV_ANY);
    r.shard->live.pairing.watcher = &watchers[0].w; /* more may come from this revision */
    for (size_t i = 0; i < WATCH_LIVE_LANES; i++)
        assert_int_equal(watch__lane_ready(r.shard, i) == NULL, i == WATCH_LIVE_LANES - 1);
    r.shard->live.pairing.watcher = NULL;
    expect_events_once_cached(WATCH_LIVE_LANES + 3);
}

static void test_watchers_that_have_waited_for_a_lane_come_first(void **state)
{
    enum { LANES = WATCH_LANES - WATCH_LIVE_LANES };
    const int64_t first = erase_uncached_keys();
    for (unsigned i = 0; i <= LANES; i++) {
        watch(names[i], NULL, first, true);
        if (i == LANES) watch(names[i], NULL, first, true);
        watchers[LANES + 1].w.no_delete = true;
        finish();
    }
    assert_true(watch_is_current(&watchers[LANES + 1].w));
    assert_int_equal(r.shard->prev.allowed[WATCH_READER_SWEEPS], WATCH_PREV_ANY);
    (void)put_another();
    finish(); /* the live group leaves the lanes' slices behind */
    watch_shard_allow_prev(r.shard, WATCH_READER_LANE + WATCH_LIVE_LANES, WATCH_PREV_ANY);
    while (r.shard->lanes.count == LANES)
        assert_true(watch__lane_step(r.shard));
    assert_ptr_equal(r.shard->pending.next, &watchers[LANES].w.link);
    assert_ptr_equal(r.shard->pending.prev, &watchers[0].w.link);
    expect_events_once_cached(LANES + 1);
}

static void test_half_a_response_is_not_given_to_the_next_watcher(void **state)
{
    watch("k", names[3], 0, true);
    watch("k", names[3], 0, true);
    erase(0, 3);
    r.quiet = false;
    rig_publish(&r, NULL, true);
    r.k.backend.fail_in = 3;
    rig_expect(&r, "2:r3 -k000<v -k001<v -k002<v; 1:r3 -k000<v -k001<v -k002<v; ");
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, fill, clean)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_a_large_deletion_is_one_response_of_many_steps),
        CASE(test_a_watcher_waits_for_a_store_with_too_many_reads),
        CASE(test_watchers_of_single_keys_share_the_budget_of_a_step),
        CASE(test_a_watcher_that_comes_in_a_pause_gets_that_revision),
        CASE(test_no_progress_notice_takes_a_watcher_back),
        CASE(test_a_held_lane_reads_only_what_has_been_fetched),
        CASE(test_live_watchers_do_not_wait_for_the_rows_of_a_large_deletion),
        CASE(test_live_watchers_do_not_wait_for_the_rows_of_many_single_keys),
        CASE(test_a_compaction_does_not_overtake_the_lane),
        CASE(test_the_last_watcher_of_the_lane_takes_its_pin_along),
        CASE(test_a_sweep_does_not_wait_for_the_large_deletion_of_another),
        CASE(test_live_watchers_do_not_wait_for_a_deletion_in_pieces),
        CASE(test_watchers_from_the_past_do_not_wait_for_a_deletion_in_pieces),
        CASE(test_uncached_values_of_many_revisions_are_fetched_together),
        CASE(test_only_the_values_that_a_lane_needs_are_listed),
        CASE(test_a_lane_does_not_wait_for_another),
        CASE(test_live_watchers_do_not_wait_when_all_lanes_are_taken),
        CASE(test_watchers_from_the_past_do_not_wait_when_all_lanes_are_taken),
        CASE(test_short_lanes_do_not_make_a_sweep_wait_for_each_watcher),
        CASE(test_a_lane_keeps_its_response_for_a_full_stream),
        CASE(test_a_watcher_without_prev_kv_does_not_wait_for_cached_values),
        CASE(test_a_light_watcher_with_prev_kv_does_not_wait_for_cached_values),
        CASE(test_the_sweep_of_a_stream_that_was_full_passes_the_turn_too),
        CASE(test_a_lane_reads_its_share_in_each_step_into_a_buffer_for_all),
        CASE(test_a_buffer_grows_only_for_the_events_that_are_still_to_come),
        CASE(test_a_step_ends_at_the_bytes_of_its_previous_values),
        CASE(test_the_list_has_the_rows_of_each_response_and_of_later_revisions),
        CASE(test_the_list_looks_at_a_limited_number_of_events_and_watchers),
        CASE(test_a_watcher_is_heavy_with_more_values_than_a_step_reads),
        CASE(test_a_lane_begins_with_the_rows_that_are_known_to_be_cached),
        CASE(test_the_common_lane_takes_all_watchers_of_a_revision_at_once),
        CASE(test_watchers_that_have_waited_for_a_lane_come_first),
        CASE(test_half_a_response_is_not_given_to_the_next_watcher),
    };
    return cmocka_run_group_tests_name("watch: previous values", tests, NULL, NULL);
}
