/* The work of catching up: how many rows are scanned, and how many are decompressed. */
#include "rig.h"

#include "watch/watch_int.h"

enum { VALUE_BYTES = 4000, WATCHERS = 500, ROWS = 2000 };

/* The fake backend, as if it compressed every value: a cursor omits it, and get() decodes it. */
static struct {
    struct backend inner;
    struct backend_brief brief;
    struct bytes whole; /* of the cursor's row */
    size_t scanned, decoded, completed;
    bool briefly;
} store;

static struct rig_watcher watchers[WATCHERS];
static char keys[WATCHERS][8];

static int scanned(int rc, struct bytes *v)
{
    struct bytes lease;
    if (rc < 0 || v == NULL) return rc;
    store.scanned++;
    store.decoded += !store.briefly;
    store.whole = *v;
    store.brief = (struct backend_brief){.whole_bytes = v->len};
    if (store.briefly) rc = mvcc_kv_strip(*v, v, &lease);
    store.brief.bytes = *v;
    return rc;
}

static int count_seek(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v)
{
    return scanned(store.inner.seek(c, key, k, v), v);
}

static int count_next(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    return scanned(store.inner.next(c, k, v), v);
}

static int count_get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    store.decoded++;
    return store.inner.get(r, t, key, value);
}

static void be_brief(struct backend_cursor *c, enum backend_need need,
                     const struct backend_brief **current)
{
    store.briefly = true;
    *current = &store.brief;
}

/* Writes the keys in turn, ROWS times in all, and begins to count. */
static void begin(struct rig *r, const struct alloc *alloc)
{
    static char value[VALUE_BYTES];
    memset(value, 'v', sizeof value - 1);
    assert_int_equal(rig_init(r, alloc), 0);
    for (unsigned i = 0; i < ROWS; i++) {
        (void)snprintf(keys[i % WATCHERS], sizeof *keys, "k%03u", i % WATCHERS);
        (void)kit_put(&r->k, keys[i % WATCHERS], value);
    }
    kit_commit(&r->k);
    rig_publish(r, NULL, false);
    r->quiet = true;
    struct backend *b = &r->k.backend.face;
    memset(&store, 0, sizeof store);
    store.inner = *b;
    b->seek = count_seek;
    b->next = count_next;
    b->get = count_get;
    b->cursor_brief = be_brief;
}

static void add(struct rig *r, size_t i, const char *key, const char *end, int64_t start)
{
    watchers[i] = rig_watcher((int)i, key, end, start);
    rig_add(r, &watchers[i]);
}

/* The stream takes a few responses at a time. */
static void read_slowly(struct rig *r, struct watch_stream *st)
{
    do {
        r->room = 7;
        watch_stream_wake(st);
        rig_rest(r);
    } while (r->room == 0);
}

static void end(struct rig *r, size_t count, size_t events)
{
    assert_int_equal(r->events, events);
    assert_int_equal(watch_shard_behind(r->shard), 0);
    for (size_t i = 0; i < count; i++)
        watch_remove(&watchers[i].w);
    rig_deinit(r);
}

static void test_resuming_watchers_of_one_stream_read_each_row_once(void **state)
{
    struct rig r;
    struct test_heap heap;
    test_heap_init(&heap);
    begin(&r, &heap.alloc);
    for (size_t i = 0; i < WATCHERS; i++) /* each starts further back */
        add(&r, i, keys[WATCHERS - 1 - i], NULL, WATCHERS + 1 - (int64_t)i);
    size_t before = heap.allocation_count;
    read_slowly(&r, &r.st);
    assert_int_equal(store.decoded, ROWS);
    assert_in_range(store.scanned, ROWS, ROWS + ROWS / 20);
    size_t slices = (size_t)ROWS * VALUE_BYTES / WATCH_OWN_SLICE_BYTES;
    assert_in_range(heap.allocation_count - before, 1, 10 * slices);
    end(&r, WATCHERS, ROWS);
}

static struct alloc store_alloc;
static size_t store_allocations;

static void *count_resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    store_allocations += old == NULL && new_bytes > 0;
    return store_alloc.resize(arg, old, old_bytes, new_bytes);
}

/* Only the key index allocates from the store's heap while watchers catch up. */
static void test_the_index_is_not_asked_again_for_each_slice_of_a_scan(void **state)
{
    struct rig r;
    struct test_heap heap;
    test_heap_init(&heap);
    begin(&r, &heap.alloc);
    for (size_t i = 0; i < WATCHERS; i++)
        add(&r, i, keys[i], NULL, 2);
    store_alloc = r.k.alloc;
    r.k.alloc.resize = count_resize;
    read_slowly(&r, &r.st);
    assert_in_range(store_allocations, 1, 10);
    end(&r, WATCHERS, ROWS);
}

static void test_watchers_of_the_same_keys_share_the_rows(void **state)
{
    struct rig r;
    begin(&r, NULL);
    for (size_t i = 0; i < 200; i++)
        add(&r, i, "k", "", 1);
    read_slowly(&r, &r.st);
    assert_int_equal(store.decoded, ROWS);
    end(&r, 200, (size_t)200 * ROWS);
}

static int complete(struct backend_cursor *c, uint8_t *to)
{
    store.completed++;
    memcpy(to, store.whole.data, store.whole.len);
    return 0;
}

static void test_a_cursor_that_completes_its_rows_saves_their_look_up(void **state)
{
    struct rig r;
    begin(&r, NULL);
    r.k.backend.face.cursor_whole = complete;
    add(&r, 0, "k", "", 1);
    rig_rest(&r);
    assert_int_equal(store.completed, ROWS);
    assert_int_equal(store.decoded, 0);
    end(&r, 1, ROWS);
}

static int get_less(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    assert_int_equal(store.inner.get(r, t, key, value), 0);
    value->len--;
    return 0;
}

static void test_a_row_whose_length_changes_between_two_reads_is_named(void **state)
{
    static uint8_t to[2 * VALUE_BYTES];
    struct rig r;
    struct mvcc_view v;
    struct mvcc_history h;
    struct mvcc_change c;
    struct errmsg em = {0};
    begin(&r, NULL);
    r.k.backend.face.get = get_less;
    assert_int_equal(mvcc_view_open_history(r.k.m, 7, &v), 0);
    mvcc_history_init(&h, &v, 7, 7);
    h.mode = MVCC_HISTORY_BRIEF;
    assert_int_equal(mvcc_history_next(&h, &c, &em), 0);
    assert_int_equal(mvcc_history_kv(&h, &c, to, &em), E_CORRUPT);
    assert_string_equal(em.text, "table \"key\": two reads of revision 7,0 differ in length");
    mvcc_history_deinit(&h);
    mvcc_view_close(&v);
    end(&r, 0, 0);
}

static void test_they_share_previous_values_while_their_stream_is_full(void **state)
{
    struct rig r;
    begin(&r, NULL);
    for (size_t i = 0; i < 30; i++) {
        add(&r, i, "k", "", 1);
        watchers[i].w.prev_kv = true;
    }
    read_slowly(&r, &r.st);
    assert_int_equal(store.decoded, ROWS + (ROWS - WATCHERS));
    end(&r, 30, (size_t)30 * ROWS);
}

/* The deletions are small enough for one slice, and their previous values are not. */
static void catch_up_on_deletions(const char *end_key, size_t count, size_t events_each)
{
    struct rig r;
    begin(&r, NULL);
    for (size_t i = 0; i < WATCHERS; i++) /* the last hundred keys come in between */
        (void)kit_del(&r.k, keys[i % 5 == 4 ? WATCHERS - 1 - i / 5 : i - i / 5]);
    rig_publish(&r, NULL, false);
    for (size_t i = 0; i < count; i++) {
        add(&r, i, "k", end_key, ROWS + 2);
        watchers[i].w.prev_kv = true;
    }
    add(&r, count, "k", "", ROWS + 2);
    read_slowly(&r, &r.st);
    assert_in_range(r.largest, WATCH_PREV_BYTES, WATCH_PREV_BYTES + 4 * VALUE_BYTES);
    assert_int_equal(store.decoded, events_each);
    end(&r, count + 1, count * events_each + WATCHERS);
}

static void test_previous_values_end_a_response(void **state)
{
    catch_up_on_deletions("", 30, WATCHERS);
    catch_up_on_deletions("k400", 1, 400);
}

static void test_previous_values_do_not_split_a_revision(void **state)
{
    struct rig r;
    begin(&r, NULL);
    mvcc_entry_begin(r.k.m);
    assert_int_equal(kit_erase(&r.k, S("k"), ALL_KEYS), WATCHERS);
    kit_seal(&r.k);
    (void)kit_put(&r.k, "k", "v");
    rig_publish(&r, NULL, false);
    add(&r, 0, "k", "", ROWS + 2);
    watchers[0].w.prev_kv = true;
    r.room = 1;
    rig_rest(&r);
    assert_int_equal(r.events, WATCHERS);
    read_slowly(&r, &r.st);
    end(&r, 1, WATCHERS + 1);
}

static void test_a_slice_for_fragments_is_several_responses_for_others(void **state)
{
    struct rig r;
    begin(&r, NULL);
    for (size_t i = 0; i < 3; i++)
        add(&r, i, "k", "", 1);
    watchers[0].w.fragment = true;
    watchers[2].w.prev_kv = true;
    rig_rest(&r);
    assert_in_range(r.largest, WATCH_SLICE_BYTES,
                    WATCH_SLICE_BYTES + WATCH_PREV_BYTES + 4 * VALUE_BYTES);
    end(&r, 3, (size_t)3 * ROWS);
}

static void test_a_large_batch_of_the_ring_is_several_responses(void **state)
{
    static char value[100 * VALUE_BYTES];
    struct rig r;
    begin(&r, NULL);
    memset(value, 'v', sizeof value - 1);
    add(&r, 0, "k", "", 0);
    for (size_t i = 0; i < 10; i++)
        (void)kit_put(&r.k, "k", value);
    r.room = 0;
    rig_publish(&r, NULL, true);
    rig_rest(&r);
    read_slowly(&r, &r.st);
    assert_in_range(r.largest, WATCH_SLICE_BYTES, WATCH_SLICE_BYTES + sizeof value);
    end(&r, 1, 10);
}

static void test_only_values_that_are_sent_are_decoded(void **state)
{
    struct rig r;
    begin(&r, NULL);
    add(&r, 0, keys[7], NULL, 1);
    add(&r, 1, "k", "", ROWS + 1);
    add(&r, 2, "k", "", 1);
    watchers[2].w.no_put = true;
    rig_rest(&r);
    assert_int_equal(store.decoded, r.events);
    end(&r, 3, ROWS / WATCHERS + 1);
}

static void test_a_large_deletion_is_read_twice_at_most(void **state)
{
    struct rig r;
    begin(&r, NULL);
    for (size_t i = 0; i < WATCHERS; i++)
        add(&r, i, keys[i], NULL, 0);
    mvcc_entry_begin(r.k.m);
    assert_int_equal(kit_erase(&r.k, S("k"), ALL_KEYS), WATCHERS);
    kit_seal(&r.k);
    kit_commit(&r.k);
    rig_publish(&r, NULL, false);
    read_slowly(&r, &r.st);
    assert_in_range(store.scanned, WATCHERS, 2 * WATCHERS);
    end(&r, WATCHERS, WATCHERS);
}

static void test_watchers_that_resume_in_sequence_are_gathered(void **state)
{
    struct rig r;
    begin(&r, NULL);
    r.shard->opts.gathers = true;
    for (size_t i = 0; i < WATCHERS; i++) {
        const bool last = i + 1 == WATCHERS; /* it is near */
        add(&r, i, keys[i], last ? "l" : keys[i + 1], last ? ROWS : 2);
        rig_rest(&r);
    }
    assert_int_equal(watch_shard_behind(r.shard), WATCHERS - WATCH_FAR_BURST - 1);
    while (watch_shard_gathering(r.shard))
        watch_shard_admit(r.shard);
    rig_rest(&r);
    assert_in_range(store.scanned, ROWS, (WATCH_FAR_BURST + 2) * ROWS);
    end(&r, WATCHERS, ROWS - ROWS / WATCHERS + 1);
}

static void test_a_watcher_of_one_key_reads_only_its_own_rows(void **state)
{
    struct rig r;
    begin(&r, NULL);
    for (size_t i = 0; i < WATCHERS; i++) {
        add(&r, i, keys[i], NULL, 2);
        rig_rest(&r);
        assert_int_equal(watch_shard_behind(r.shard), 0);
    }
    assert_int_equal(store.scanned, 0);
    assert_in_range(store.decoded, ROWS, 2 * ROWS);
    end(&r, WATCHERS, ROWS);
}

/* Resumes the first `count` keys one after another, in a history of `rows` rows. */
static void expect_gathered(struct rig *r, size_t count, int64_t start, size_t rows)
{
    r->shard->opts.gathers = true;
    store.scanned = 0;
    for (size_t i = 0; i < count; i++) {
        add(r, i, keys[i], NULL, start);
        rig_rest(r);
    }
    while (watch_shard_gathering(r->shard))
        watch_shard_admit(r->shard);
    rig_rest(r);
    assert_in_range(store.scanned, 0, (WATCH_FAR_BURST + 2) * rows);
}

/* A client that was told of a compaction resumes at its revision, which the index cannot list. */
static void test_watchers_of_one_key_at_the_compacted_revision_are_gathered(void **state)
{
    struct rig r;
    begin(&r, NULL);
    assert_int_equal(kit_compact(&r.k, 3), 0);
    kit_commit(&r.k);
    assert_true(kit_work(&r.k));
    expect_gathered(&r, WATCHERS, 3, ROWS);
    end(&r, WATCHERS, ROWS - 1);
}

/* Each key is in every revision, and yet is a small part of the history. */
static void test_watchers_of_the_keys_of_large_transactions_are_gathered(void **state)
{
    enum { TXNS = 100, PUTS = 50, ALL = TXNS * PUTS };
    struct rig r;
    begin(&r, NULL);
    for (int i = 0; i < TXNS; i++) {
        mvcc_entry_begin(r.k.m);
        for (size_t j = 0; j < PUTS; j++)
            (void)kit_write(&r.k, keys[j], "v");
        kit_seal(&r.k);
    }
    kit_commit(&r.k);
    rig_publish(&r, NULL, false);
    expect_gathered(&r, PUTS, ROWS + 2, ALL);
    end(&r, PUTS, ALL);
}

/* Such a list has a limit, and a slice ends with a whole revision. */
static void test_watchers_of_a_few_keys_get_a_long_history_by_the_index(void **state)
{
    enum { ROUNDS = 1500, OTHERS = 14 };
    struct rig r;
    begin(&r, NULL);
    for (int i = 0; i < ROUNDS; i++) {
        mvcc_entry_begin(r.k.m);
        (void)kit_erase(&r.k, S("a"), S("c"));
        kit_seal(&r.k);
        (void)kit_put(&r.k, "a", "1");
        (void)kit_put(&r.k, "b", "2");
        for (int j = 0; j < OTHERS; j++)
            (void)kit_put(&r.k, "other", "3");
        if (i % 100 == 0) kit_commit(&r.k);
    }
    rig_publish(&r, NULL, false);
    store.scanned = 0;
    add(&r, 0, "a", NULL, 2);
    add(&r, 1, "b", NULL, 2);
    rig_rest(&r);
    assert_int_equal(store.scanned, 0);
    end(&r, 2, 4 * ROUNDS - 2);
}

static void test_recent_events_of_other_keys_are_not_copied(void **state)
{
    static char value[VALUE_BYTES];
    struct rig r;
    struct test_heap heap;
    test_heap_init(&heap);
    memset(value, 'v', sizeof value - 1);
    begin(&r, &heap.alloc);
    add(&r, 0, "quiet", NULL, 0);
    for (size_t i = 0; i < 200; i++) {
        (void)kit_put(&r.k, keys[i], value);
        rig_publish(&r, NULL, true);
    }
    rig_rest(&r);
    const size_t before = heap.live_bytes;
    add(&r, 1, keys[7], keys[8], ROWS + 2);
    while (watch_shard_step(r.shard) != 0)
        assert_in_range(heap.live_bytes, 0, before + 10 * VALUE_BYTES);
    end(&r, 2, 1);
}

static void test_a_full_stream_takes_watchers_from_ever_further_back(void **state)
{
    struct rig r;
    begin(&r, NULL);
    r.room = 0;
    for (int i = 0; i < 10; i++) {
        add(&r, (size_t)i, "k", "", ROWS + 2 - 100 * (i + 1));
        rig_rest(&r);
    }
    assert_int_equal(r.st.own[false].count, WATCH_SWEEPS_MAX);
    read_slowly(&r, &r.st);
    end(&r, 10, 5500);
}

static void test_stalled_streams_give_up_their_slices(void **state)
{
    enum { STALLED = 20 };
    struct watch_stream streams[STALLED];
    struct rig r;
    struct test_heap heap;
    int64_t current = 0;
    test_heap_init(&heap);
    begin(&r, &heap.alloc);
    r.room = 0;
    for (size_t i = 0; i < STALLED; i++) {
        watch_stream_open(&streams[i], r.shard);
        watchers[i] = rig_watcher(0, "k", "", 1);
        assert_int_equal(watch_add(&watchers[i].w, &streams[i], &current), 0);
        rig_rest(&r);
    }
    assert_in_range(heap.live_bytes, 0, WATCH_SLEEPING_BYTES_MAX + 3 * WATCH_SLICE_BYTES);
    assert_int_equal(r.k.backend.open_reads, 0);
    watch_shard_trim(r.shard); /* frees the slices that are kept for others */
    store.decoded = 0;
    add(&r, STALLED, "k", "", 1);
    read_slowly(&r, &r.st);
    assert_int_equal(store.decoded, ROWS);
    for (size_t i = 0; i < STALLED; i++)
        read_slowly(&r, &streams[i]);
    end(&r, STALLED + 1, (size_t)(STALLED + 1) * ROWS);
    test_heap_check_empty(&heap);
}

/* Gives each watcher a stream of its own, and lets those take one response each in turn. */
static void read_in_turn(struct rig *r, struct watch_stream *streams, size_t count)
{
    int64_t current = 0;
    r->room = 0;
    for (size_t i = 0; i < count; i++) {
        watch_stream_open(&streams[i], r->shard);
        assert_int_equal(watch_add(&watchers[i].w, &streams[i], &current), 0);
        rig_rest(r);
    }
    for (size_t i = 0; watch_shard_behind(r->shard) > 0; i++) {
        r->room = 1;
        watch_stream_wake(&streams[i % count]);
        rig_rest(r);
    }
}

static void test_streams_that_catch_up_side_by_side_share_their_slices(void **state)
{
    /* The first stream reads a slice while it is alone, and each reads the last one. */
    enum { STREAMS = 5, AGAIN_BYTES = WATCH_SLICE_BYTES + STREAMS * WATCH_OWN_SLICE_BYTES };
    static const struct {
        const char *end;
        size_t rows;
    } ranges[] = {{"", ROWS}, {"k250", ROWS / 2}};
    for (size_t n = 0; n < 2; n++) {
        struct watch_stream streams[STREAMS];
        struct rig r;
        struct test_heap heap;
        test_heap_init(&heap);
        begin(&r, &heap.alloc);
        for (size_t i = 0; i < STREAMS; i++)
            watchers[i] = rig_watcher(0, "k", ranges[n].end, 1);
        read_in_turn(&r, streams, STREAMS);
        assert_in_range(store.decoded, ranges[n].rows, ranges[n].rows + AGAIN_BYTES / VALUE_BYTES);
        assert_in_range(heap.live_bytes, 0, WATCH_OWN_SLICE_BYTES);
        end(&r, STREAMS, STREAMS * ranges[n].rows);
    }
}

static void test_no_stream_takes_a_slice_that_lacks_its_events(void **state)
{
    enum { KINDS = 4 };
    for (size_t kind = 0; kind < KINDS; kind++) {
        struct watch_stream streams[2];
        struct rig r;
        begin(&r, NULL);
        watchers[0] = rig_watcher(0, kind == 0 ? "k250" : "k", kind == 1 ? "k250" : "", 1);
        watchers[0].w.no_put = kind == 2;
        watchers[1] = rig_watcher(1, "k", "", 1);
        if (kind == 3) watchers[0].w.start = 2 + ROWS / 2;
        read_in_turn(&r, streams, 2);
        end(&r, 2, ROWS + (kind == 2 ? 0 : ROWS / 2));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_resuming_watchers_of_one_stream_read_each_row_once),
        cmocka_unit_test(test_the_index_is_not_asked_again_for_each_slice_of_a_scan),
        cmocka_unit_test(test_watchers_of_the_same_keys_share_the_rows),
        cmocka_unit_test(test_a_cursor_that_completes_its_rows_saves_their_look_up),
        cmocka_unit_test(test_a_row_whose_length_changes_between_two_reads_is_named),
        cmocka_unit_test(test_they_share_previous_values_while_their_stream_is_full),
        cmocka_unit_test(test_previous_values_end_a_response),
        cmocka_unit_test(test_previous_values_do_not_split_a_revision),
        cmocka_unit_test(test_a_slice_for_fragments_is_several_responses_for_others),
        cmocka_unit_test(test_a_large_batch_of_the_ring_is_several_responses),
        cmocka_unit_test(test_only_values_that_are_sent_are_decoded),
        cmocka_unit_test(test_a_large_deletion_is_read_twice_at_most),
        cmocka_unit_test(test_watchers_that_resume_in_sequence_are_gathered),
        cmocka_unit_test(test_a_watcher_of_one_key_reads_only_its_own_rows),
        cmocka_unit_test(test_watchers_of_one_key_at_the_compacted_revision_are_gathered),
        cmocka_unit_test(test_watchers_of_the_keys_of_large_transactions_are_gathered),
        cmocka_unit_test(test_watchers_of_a_few_keys_get_a_long_history_by_the_index),
        cmocka_unit_test(test_recent_events_of_other_keys_are_not_copied),
        cmocka_unit_test(test_a_full_stream_takes_watchers_from_ever_further_back),
        cmocka_unit_test(test_stalled_streams_give_up_their_slices),
        cmocka_unit_test(test_streams_that_catch_up_side_by_side_share_their_slices),
        cmocka_unit_test(test_no_stream_takes_a_slice_that_lacks_its_events),
    };
    return cmocka_run_group_tests_name("watch work", tests, NULL, NULL);
}
