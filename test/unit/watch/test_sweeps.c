/* Sweeps: which one a watcher joins, what they read, whose turn it is, and when they sleep. */
#include "rig.h"

#include "watch/watch_int.h"

enum { STREAMS = 8, WATCHERS = WATCH_STEP_WATCHERS + 10, APART = WATCH_SWEEP_AHEAD_MAX + 1 };

static struct rig r;
static struct test_heap heap;
static struct watch_shard *s;
static struct watch_stream streams[STREAMS];
static struct rig_watcher watchers[WATCHERS];
static size_t watcher_count;

static int begin(void **state)
{
    test_heap_init(&heap);
    assert_int_equal(rig_init(&r, &heap.alloc), 0);
    s = r.shard;
    assert_int_equal(watch_shard_position(s), 1);
    for (size_t i = 0; i < STREAMS; i++)
        watch_stream_open(&streams[i], s);
    return 0;
}

static void remove_all(void)
{
    for (; watcher_count > 0; watcher_count--)
        watch_remove(&watchers[watcher_count - 1].w);
}

static int end(void **state)
{
    assert_int_equal(watch_shard_watchers(s), watcher_count);
    remove_all();
    rig_deinit(&r);
    test_heap_check_empty(&heap);
    return 0;
}

static void restart(void)
{
    (void)end(NULL);
    (void)begin(NULL);
}

static void put(const char *key, size_t count, bool batches)
{
    for (size_t i = 0; i < count; i++) {
        (void)kit_put(&r.k, key, "v");
        rig_publish(&r, NULL, batches);
    }
}

static struct watch_watcher *watch(size_t stream, const char *key, const char *end_key,
                                   int64_t start)
{
    int64_t current = 0;
    struct rig_watcher *w = &watchers[watcher_count++];
    *w = rig_watcher((int)watcher_count, key, end_key, start);
    assert_int_equal(watch_add(&w->w, &streams[stream], &current), 0);
    return &w->w;
}

static void steps(size_t count)
{
    for (size_t i = 0; i < count; i++)
        assert_int_equal(watch_shard_step(s), 1);
}

static bool has_waited(void *arg)
{
    return true;
}

/* --- placing --- */

/* Places a watcher from `rev`, as if the history were very long. Returns its sweep, or NULL. */
static struct watch_group *place_as(size_t stream, int64_t rev, bool prev_kv)
{
    if (r.told == 1) put("a", 3, false);
    struct watch_watcher *w = watch(stream, "a", "z", 1);
    const int64_t pos = s->live.pos;
    w->next = rev;
    w->prev_kv = prev_kv;
    s->live.pos = INT32_MAX;
    watch__place_pending(s);
    s->live.pos = pos;
    return w->group;
}

static struct watch_group *place(int64_t rev)
{
    return place_as(0, rev, false);
}

static void a_watcher_joins_the_nearest_sweep_that_is_not_far(void **state)
{
    struct watch_group *low = place(APART + 1);
    assert_ptr_equal(place(2 * APART), low);
    assert_ptr_equal(place(2), low);
    assert_int_equal(low->pos, 2);
    struct watch_group *high = place(2 + APART);
    assert_ptr_not_equal(high, low);
    low->begun = true;
    assert_ptr_equal(place(2), low);
    assert_ptr_equal(place(2 + APART / 2), low);
    assert_ptr_equal(place(3 + APART / 2), high);
    const struct watch_group *third = place(1);
    assert_ptr_equal(third, high); /* the other has passed it */
    assert_ptr_not_equal(place_as(0, 2, true), low);
}

static void a_watcher_joins_no_sweep_that_has_left_out_its_events(void **state)
{
    struct watch_group *g = place(2);
    assert_int_equal(watch__advance(s, g, 3), 1);
    g->builder.batch->sifted = 2;
    assert_ptr_equal(place(3), g);
    assert_ptr_not_equal(place(2), g);
    watch_remove(&watchers[--watcher_count].w);
    assert_int_equal(watch__advance(s, g, 3), 1);
    assert_ptr_equal(place(4), g);
    assert_ptr_not_equal(place(3), g);
    assert_non_null(g->batch);
}

static void place_apart(struct watch_group **g, size_t hindmost)
{
    for (size_t i = 0; i < WATCH_SWEEPS_MAX; i++) {
        g[i] = place((2 + (int64_t)((i + WATCH_SWEEPS_MAX - hindmost) % WATCH_SWEEPS_MAX)) * APART);
        assert_int_equal(g[i]->count, 1);
        g[i]->begun = true;
    }
}

static void without_a_free_sweep_a_watcher_waits_for_the_end_of_one(void **state)
{
    struct watch_group *g[WATCH_SWEEPS_MAX];
    place_apart(g, 0);
    g[2]->begun = false;
    assert_ptr_equal(place(9 * APART), g[2]);
    g[2]->begun = true;
    assert_null(place(9 * APART));
    assert_null(place(2));
    watch_remove(&watchers[0].w);
    assert_true(list_empty(&s->waiting));
    watchers[0] = rig_watcher(0, "a", NULL, 0);
    rig_add(&r, &watchers[0]);
    assert_ptr_equal(s->pending.prev, &watchers[watcher_count - 1].w.link);
}

static void without_a_free_sweep_a_stream_takes_its_hindmost_one_back(void **state)
{
    struct watch_group *g[WATCH_SWEEPS_MAX];
    for (size_t i = 0; i < WATCH_SWEEPS_MAX; i++) {
        restart();
        streams[0].crowded = true;
        place_apart(g, i);
        assert_ptr_equal(place(9 * APART), g[(i + WATCH_SWEEPS_MAX - 1) % WATCH_SWEEPS_MAX]);
        g[i]->pos += 5;
        assert_ptr_equal(place(2), g[i]);
        assert_int_equal(g[i]->pos, 2);
        assert_false(g[i]->begun);
        assert_int_equal(watchers[i].w.next, 2 * APART + 5);
        assert_true(watch__may_sleep(g[i]));
        assert_false(watch__may_sleep(&(struct watch_group){.stream = &streams[0]}));
    }
}

static void the_sweeps_of_a_stream_wake_in_turns(void **state)
{
    struct watch_group *g[3];
    g[0] = place(2);
    g[1] = place(2 * APART);
    g[2] = place_as(0, 2, true);
    for (size_t round = 0; round < 4; round++) {
        for (size_t i = 0; i < 3; i++)
            watch__sleep(s, g[i]);
        assert_true(list_empty(&s->sweeps));
        watch_stream_wake(&streams[0]);
        const size_t odd = round % 2;
        const struct list *at = s->sweeps.next;
        assert_ptr_equal(odd ? s->sweeps.prev : at, &g[2]->link);
        assert_ptr_equal(odd ? at : at->next, &g[!odd]->link);
    }
}

static void a_stream_with_a_sweep_of_its_own_keeps_to_those(void **state)
{
    struct watch_group *first = place(2);
    watch__sleep(s, first);
    struct watch_group *second = place(2 * APART);
    assert_true(second->own);
    watch_stream_wake(&streams[0]);
    assert_false(first->asleep || second->asleep);
}

static void a_watcher_that_finds_no_memory_waits_and_lets_the_sweeps_run(void **state)
{
    const struct watch_group *g = place(2);
    struct watch_watcher *w = watch(0, "a", "z", 2);
    w->prev_kv = true;
    heap.fail_at = heap.allocation_count + 1;
    assert_int_equal(watch_shard_step(s), E_NOMEM);
    assert_null(w->group);
    assert_true(g->begun);
}

static void a_lane_places_a_limited_number_of_watchers_again(void **state)
{
    put("a", 2, false);
    r.quiet = true;
    s->opts.has_waited = has_waited;
    for (size_t i = 0; i < WATCHERS; i++)
        watch(0, "a", "z", 2)->prev_kv = true;
    while (s->lanes.count == 0)
        steps(1);
    s->opts.has_waited = NULL;
    put("a", 1, false);
    s->live.pos++;
    const struct watch_group *lane = watchers[0].w.group;
    while (lane->count == WATCHERS)
        assert_true(watch__lane_step(s));
    assert_int_equal(lane->count, WATCHERS - WATCH_STEP_WATCHERS);
    const struct watch_watcher *w = LIST_OBJECT(s->pending.next, struct watch_watcher, link);
    assert_int_equal(w->place, WATCH_PENDING);
}

static void a_step_moves_a_limited_number_of_watchers(void **state)
{
    put("a", 1, false);
    r.quiet = true;
    for (size_t i = 0; i < WATCHERS; i++)
        (void)watch(0, "a", "z", 2);
    steps(1);
    assert_int_equal(watchers[0].w.group->count, WATCH_STEP_WATCHERS);
    assert_false(watchers[0].w.group->begun);
    while (watch_shard_behind(s) == WATCHERS)
        steps(1);
    assert_int_equal(watch_shard_behind(s), WATCHERS - WATCH_STEP_WATCHERS);
    assert_int_equal(watch_shard_step(s), 0);
}

static void only_a_burst_of_watchers_from_far_back_begins_at_once(void **state)
{
    put("a", WATCH_FAR_REVISIONS + 1, false);
    s->opts.gathers = r.quiet = true;
    (void)watch(0, "a", NULL, 3);
    rig_rest(&r);
    for (size_t i = 0; i <= WATCH_FAR_BURST; i++) {
        assert_int_equal(watch_shard_gathering(s), i > 0);
        (void)watch(0, "a", NULL, 2);
        if (i == 0) (void)watch(0, "a", NULL, 2); /* it has company, and does not count */
        rig_rest(&r);
        assert_int_equal(watch_shard_behind(s), i == WATCH_FAR_BURST);
    }
    watch_shard_admit(s);
    rig_rest(&r);
    assert_int_equal(watch_shard_behind(s), 0);
    assert_true(watch_shard_gathering(s));
    watch_shard_admit(s);
    assert_false(watch_shard_gathering(s));
}

/* --- reading --- */

static void expect_reads(int64_t from, size_t row_count)
{
    const struct watch_reads reads = watch_shard_reads(s);
    assert_int_equal(reads.from, from);
    assert_int_equal(reads.row_count, row_count);
    assert_int_equal(reads.rows != NULL ? reads.rows[0].mod : 0, row_count > 0 ? from : 0);
}

static void a_sweep_announces_its_reads_and_can_be_held(void **state)
{
    put("a", WATCH_STEP_LISTED_ROWS + 3, false);
    put("b", WATCH_STEP_ROWS, false);
    r.quiet = true;
    (void)watch(0, "a", NULL, 2);
    expect_reads(0, 0);
    steps(1);
    expect_reads(2, WATCH_STEP_LISTED_ROWS);
    watch_shard_hold(s, true);
    assert_int_equal(watch_shard_step(s), 0);
    watch_shard_hold(s, false);
    expect_reads(2, WATCH_STEP_LISTED_ROWS);
    steps(1);
    expect_reads(2 + WATCH_STEP_LISTED_ROWS, 3);
    steps(1);
    expect_reads(0, 0);
    rig_rest(&r);
    (void)watch(0, "a", NULL, 5);
    steps(2);
    expect_reads(0, 0); /* it has read the last of its rows, and does not know yet */
    rig_rest(&r);
    (void)watch(0, "a", "z", 1);
    steps(1);
    expect_reads(1, 0);
    steps(1);
    expect_reads(1 + WATCH_STEP_ROWS, 0);
}

static void the_index_lists_rows_unless_the_ring_has_a_few_revisions(void **state)
{
    (void)watch(0, "quiet", NULL, 0);
    put("a", 1, true);
    put("b", WATCH_FAR_REVISIONS, true);
    rig_rest(&r);
    for (int64_t start = 2; start <= 3; start++) {
        const struct watch_watcher *w = watch(0, "a", NULL, start);
        steps(1);
        assert_int_equal(w->group->builder.batch != NULL, start == 2);
        rig_expect(&r, start == 2 ? "2:r66 a; " : "");
    }
    watch__ring_clear(s);
    const struct watch_watcher *w = watch(0, "b", NULL, r.told);
    steps(1);
    expect_reads(r.told, 1);
    assert_int_equal(w->group->builder.batch->sifted, r.told);
}

static void a_refusal_of_the_index_holds_for_some_revisions_for_each_key(void **state)
{
    put("a", 400, false);
    (void)watch(0, "b", NULL, 2);
    const struct watch_watcher *w = watch(0, "a", NULL, 2);
    steps(1);
    expect_reads(2, 0);
    struct watch_group *g = w->group;
    const int64_t until = 2 + 2 * WATCH_SCAN_REVISIONS_PER_KEY;
    for (g->pos = until - 1; g->pos <= until; g->pos++) {
        watch__group_drop_slice(g);
        assert_int_equal(watch__advance(s, g, until + 1), 1);
        assert_int_equal(g->builder.history.narrow, g->pos == until);
    }
}

static void only_the_first_slice_for_fragments_is_larger(void **state)
{
    struct watch_watcher *live = watch(0, "a", "z", 0);
    live->fragment = true;
    put("a", 3, false);
    steps(1);
    assert_int_equal(s->live.builder.bytes_max, WATCH_SLICE_BYTES);
    struct watch_group *g = place(2);
    watchers[1].w.fragment = true;
    static const size_t want[] = {WATCH_FRAGMENTS_SLICE_BYTES, WATCH_SLICE_BYTES,
                                  WATCH_OWN_SLICE_BYTES};
    for (size_t i = 0; i < 3; i++) {
        g->last_bytes = WATCH_OWN_SLICE_BYTES;
        if (i == 2) watch__sleep(s, g);
        watch_stream_wake(&streams[0]);
        assert_int_equal(watch__advance(s, g, 4), 1);
        assert_int_equal(g->builder.bytes_max, want[i]);
        assert_int_equal(g->builder.expected_bytes, i == 2 ? 2 * want[i] : 0);
        watch__group_drop_slice(g);
    }
}

static void filtered_events_count_towards_the_revisions_of_a_response(void **state)
{
    mvcc_entry_begin(r.k.m);
    (void)kit_write(&r.k, "b", "v");
    (void)kit_write(&r.k, "c", "v");
    kit_seal(&r.k);
    put("a", WATCH_RESPONSE_REVISIONS - 2, false);
    (void)kit_del(&r.k, "a");
    (void)kit_del(&r.k, "b");
    put("zz", 1, false);
    watch(0, "a", "z", 2)->no_put = true;
    rig_expect(&r, "1:r1001 -a; 1:r1003 -b; ");
}

static void a_step_of_the_live_group_is_bounded_by_events_and_by_watchers(void **state)
{
    enum { CROWD = 16 };
    r.quiet = true;
    for (size_t count = 1; count <= CROWD; count *= CROWD) {
        const size_t each = count == 1 ? WATCH_STEP_EVENTS : WATCH_STEP_HITS / CROWD;
        const int64_t before = r.told;
        while (watcher_count < count)
            (void)watch(0, "a", NULL, 0);
        for (size_t i = 0; i <= 2 * each; i++)
            (void)kit_put(&r.k, "a", "v");
        r.told = mvcc_revision(r.k.m);
        watch_shard_publish(s, r.told,
                            watch_batch_read(r.k.m, &heap.alloc, before + 1, r.told, SIZE_MAX));
        steps(1);
        for (size_t i = 1; i <= 2; i++) {
            steps(1);
            assert_int_equal(watch_shard_position(s), before + (int64_t)(i * each));
        }
        assert_int_equal(watch_shard_step(s), 0);
    }
}

static void a_step_of_a_sweep_is_bounded_by_watchers(void **state)
{
    enum { CROWD = 256, EACH = WATCH_SWEEP_HITS / CROWD };
    r.quiet = true;
    put("a", EACH + 1, false);
    while (watcher_count < CROWD)
        (void)watch(0, "a", "z", 2);
    steps(3);
    assert_int_equal(r.events, WATCH_SWEEP_HITS);
}

static void a_slice_is_kept_for_other_streams_until_nobody_is_behind(void **state)
{
    (void)watch(0, "quiet", "r", 0);
    put("a", 3, false);
    r.quiet = true;
    struct watch_group *g = place_as(1, 2, false);
    struct watch_group *other = place_as(2, 2, true);
    for (size_t i = 0; i < 3; i++) { /* live; the last slice; an earlier one */
        struct watch_group *reader = i == 0 ? &s->live : g;
        assert_int_equal(watch__advance(s, reader, 3), 1);
        assert_int_equal(watch__advance(s, reader, i == 1 ? 3 : 4), 1);
        assert_int_equal(s->kept_bytes > 0, i == 2);
        watch__group_drop_slice(reader);
    }
    assert_int_equal(watch__advance(s, other, 4), 1);
    assert_true(other->begun && other->batch != NULL);
    for (int step = 0; watch_shard_behind(s) > 0; step++) {
        assert_true(step < 100 && s->kept_bytes > 0);
        (void)watch_shard_step(s);
    }
    assert_int_equal(s->kept_bytes, 0);
}

static void a_large_slice_is_several_responses_with_headers_of_their_own(void **state)
{
    static char value[WATCH_SLICE_BYTES / 2];
    memset(value, 'v', sizeof value - 1);
    for (const char *key = "a\0b\0c\0d\0zz\0e\0f\0zz\0"; *key != '\0'; key += strlen(key) + 1)
        (void)kit_put(&r.k, key, key[0] <= 'd' ? value : "");
    watch(0, "quiet", NULL, 0)->fragment = true;
    watch(0, "a", "z", 2)->fragment = true;
    (void)watch(0, "a", "zz", 2);
    rig_expect(&r, "2:r9 a b c d e f; 3:r3 a b; 3:r5 c d; 3:r9 e f; ");
    struct watch_watcher *w = watch(0, "a", "d", 2);
    w->fragment = w->prev_kv = true; /* which does not make its responses larger */
    rig_expect(&r, "4:r3 a b; 4:r9 c; ");
}

static void no_header_is_ahead_of_the_live_group(void **state)
{
    (void)watch(0, "quiet", NULL, 0);
    put("a", 1, false);
    put("b", 3, false);
    watch__ring_put(s, watch_batch_read(r.k.m, &heap.alloc, 2, 5, SIZE_MAX));
    s->live.pos = 4;
    struct watch_watcher *w = watch(0, "a", "b", 2);
    watch__place_pending(s);
    assert_int_equal(watch__advance(s, w->group, 5), 1);
    assert_int_equal(watch__advance(s, w->group, 5), 0);
    assert_string_equal(r.said, "2:r3 a; ");
}

/* --- turns --- */

static void sweeps_take_turns_slice_by_slice(void **state)
{
    put("a", 2, false);
    const struct watch_watcher *first = watch(0, "a", "z", 2);
    struct watch_watcher *second = watch(0, "a", "z", 2);
    second->prev_kv = true;
    watch__place_pending(s);
    assert_int_equal(watch__advance(s, first->group, 2), 1); /* its slice has one revision */
    steps(1);
    assert_false(second->group->begun);
    steps(1);
    assert_string_equal(r.said, "1:r2 a; ");
    rig_expect(&r, "1:r2 a; 2:r3 a a<v; 1:r3 a; ");
}

static const struct watch_watcher *first_in_turn(void)
{
    const struct watch_group *g = LIST_OBJECT(s->sweeps.next, struct watch_group, link);
    return LIST_OBJECT(g->watchers.next, struct watch_watcher, link);
}

static void a_sweep_passes_the_turn_after_each_portion(void **state)
{
    put("a", WATCH_RESPONSE_REVISIONS + 1, false);
    r.quiet = true;
    const struct watch_watcher *first = watch(0, "a", "z", 2);
    watch(0, "a", "z", 2)->prev_kv = true;
    do {
        steps(1);
        assert_int_equal(first_in_turn() == first, r.responses == 0);
    } while (r.responses == 0);
}

/* Adds a watcher that gets a sweep of its own kind. */
static const struct watch_watcher *watch_as(size_t stream, bool own, bool prev_kv)
{
    struct watch_watcher *w = watch(stream, "a", "z", 3);
    streams[stream].crowded = own;
    w->prev_kv = w->heavy = prev_kv;
    return w;
}

static void expect_turn_to_pass(const struct watch_watcher *from, size_t turns,
                                const struct watch_watcher *to)
{
    while (first_in_turn() != from)
        steps(1);
    while (first_in_turn() == from)
        steps(1);
    assert_int_equal(from->group->prev_rows, turns * WATCH_TURN_PREV_STEPS);
    assert_ptr_equal(first_in_turn(), to);
}

static void a_sweep_shares_the_turn_while_it_reads_previous_values(void **state)
{
    for (size_t own = 0; own < 2; own++) {
        restart();
        put("a", 100, false);
        s->opts.prev_rows_max = 1;
        const struct watch_watcher *w[4];
        w[0] = watch_as(0, own, true);
        w[1] = watch_as(1, true, true);
        w[2] = watch_as(2, true, false);
        w[3] = watch_as(3, false, own);
        steps(1);
        expect_turn_to_pass(w[0], 1, w[own ? 2 : 1]);
        if (own) expect_turn_to_pass(w[0], 2, w[3]);
    }
}

static void a_sweep_keeps_the_turn_while_its_rows_are_fetched_and_read(void **state)
{
    put("a", 100, false);
    s->opts.prev_rows_max = 1;
    const struct watch_watcher *w = watch_as(0, false, true);
    (void)watch_as(1, false, false);
    steps(3);
    watch_shard_allow_prev(s, WATCH_READER_SWEEPS, 0);
    assert_int_equal(watch_shard_step(s), 0);
    watch_shard_allow_prev(s, WATCH_READER_SWEEPS, 50);
    for (size_t i = 0; i < 2 * WATCH_TURN_PREV_STEPS; i++) {
        steps(1);
        assert_ptr_equal(first_in_turn(), w);
    }
}

static void a_new_sweep_waits_for_a_live_group_that_is_near(void **state)
{
    for (size_t lag = WATCH_FAR_REVISIONS; lag <= WATCH_FAR_REVISIONS + 1; lag++) {
        restart();
        put("a", 1, false);
        (void)watch(0, "quiet", NULL, 0);
        put("b", lag, true);
        const struct watch_watcher *w = watch(0, "a", "b", 2);
        steps(1);
        while (!w->group->begun)
            steps(1);
        assert_int_equal(watch_shard_position(s), lag == WATCH_FAR_REVISIONS ? r.told : 2);
    }
}

static void a_stream_of_newcomers_leaves_every_fourth_step_to_the_sweeps(void **state)
{
    put("a", 3 * WATCH_STEP_ROWS, false);
    const struct watch_watcher *w = watch(0, "a", "z", 2);
    steps(1);
    for (size_t i = 1; i <= 8; i++) {
        while (watcher_count < WATCHERS)
            (void)watch(1, "a", "z", 3);
        steps(1);
        assert_int_equal(w->group->builder.rows, i / 4 * WATCH_STEP_ROWS);
        while (watcher_count > 1)
            watch_remove(&watchers[--watcher_count].w);
    }
}

/* --- full streams --- */

static size_t slice_bytes_of(const struct watch_group *g)
{
    return watch_batch_bytes(g->batch) + g->hit_cap * sizeof *g->hits +
           rcbuf_bytes(g->with_prev.bytes).len;
}

static const struct watch_group *stall(size_t stream)
{
    const struct watch_watcher *w = watch(stream, "a", "z", 2);
    rig_rest(&r);
    assert_true(w->group->asleep);
    return w->group;
}

static void the_longest_sleeper_gives_up_its_slice_when_the_budget_is_exceeded(void **state)
{
    put("a", 3, false);
    r.room = 0;
    const struct watch_group *first = stall(0);
    const size_t each = slice_bytes_of(first);
    assert_int_equal(s->sleeping_bytes, each);
    s->opts.sleeping_bytes_max = 4 * each;
    for (size_t i = 1; i <= 4; i++)
        (void)stall(i);
    assert_non_null(first->batch);
    (void)stall(5);
    assert_null(first->batch);
    assert_null(first->hits);
    assert_int_equal(s->sleeping_bytes, 5 * each);
}

static void a_sleeper_is_charged_for_its_response(void **state)
{
    put("a", 3, false);
    r.room = 1;
    for (size_t i = 0; i < 2; i++)
        watch(0, "a", "z", 2)->prev_kv = true;
    rig_expect(&r, "1:r4 a a<v a<v; ");
    assert_non_null(watchers[1].w.group->with_prev.bytes);
    assert_int_equal(s->sleeping_bytes, slice_bytes_of(watchers[1].w.group));
}

static void only_a_stream_with_several_parked_watchers_gets_sweeps_of_its_own(void **state)
{
    for (size_t i = 0; i < 3; i++)
        (void)watch(i > 0, "a", "z", 0);
    r.room = 0;
    put("a", 1, true);
    rig_rest(&r);
    watch_stream_wake(&streams[0]);
    watch_stream_wake(&streams[1]);
    assert_int_equal(watchers[0].w.place, WATCH_PENDING);
    steps(1);
    assert_false(watchers[0].w.group->own);
    assert_true(watchers[1].w.group->own);
    watch_remove(&watchers[--watcher_count].w);
    assert_true(streams[1].crowded);
    r.room = 2;
    watch_stream_wake(&streams[0]);
    watch_stream_wake(&streams[1]);
    rig_rest(&r);
    assert_false(streams[1].crowded);
}

static void a_sweep_of_quiet_keys_goes_on_while_its_stream_is_full(void **state)
{
    put("a", 1, false);
    put("zz", 3, false);
    r.room = 1;
    const struct watch_watcher *loud = watch(0, "a", "z", 2);
    watch__place_pending(s);
    assert_int_equal(watch__advance(s, loud->group, 2), 1);
    rig_expect(&r, "1:r2 a; ");
    assert_true(loud->group->asleep && loud->group->batch == NULL);
    const struct watch_watcher *quiet = watch(1, "b", "z", 2);
    watch__place_pending(s);
    assert_int_equal(watch__advance(s, quiet->group, 2), 1);
    rig_expect(&r, "");
    assert_true(watch_is_current(quiet));
}

/* --- failures --- */

static int refusal;

static int refuse_progress(void *arg, struct watch_stream *st, int64_t rev)
{
    return refusal < 0 ? refusal : rig_progress(arg, st, rev);
}

static int refuse_overtaken(void *arg, struct watch_watcher *w, int64_t rev)
{
    return refusal < 0 ? refusal : rig_overtaken(arg, w, rev);
}

static int refuse_events(void *arg, struct watch_watcher *w, const struct watch_out *out)
{
    return refusal < 0 ? refusal : rig_events(arg, w, out);
}

static void expect_after_refusals(const char *want)
{
    int rc = 0;
    refusal = E_NOMEM;
    while ((rc = watch_shard_step(s)) == 1) {}
    assert_int_equal(rc, E_NOMEM);
    assert_int_equal(watch_is_current(&watchers[0].w), watchers[0].w.group == &s->live);
    refusal = E_AGAIN;
    rig_expect(&r, "");
    refusal = 0;
    watch_stream_wake(&streams[0]);
    rig_expect(&r, want);
}

static void what_the_sink_refuses_comes_again(void **state)
{
    s->opts.sink.progress = refuse_progress;
    s->opts.sink.overtaken = refuse_overtaken;
    s->opts.sink.events = refuse_events;
    (void)watch(0, "a", NULL, 0);
    put("a", 1, true);
    expect_after_refusals("1:r2 a; ");
    watch_stream_progress(&streams[0]);
    expect_after_refusals("progress 2; ");
    struct watch_watcher *ahead = watch(0, "a", NULL, 100);
    watch_cancel_as_compacted(ahead);
    expect_after_refusals("2:compacted 1; ");
    watch_cancel_as_compacted(ahead);
    watch_stream_progress(&streams[0]);
    rig_expect(&r, "progress 2; ");
}

static void a_progress_request_ends_with_its_answer_or_its_last_watcher(void **state)
{
    (void)watch(0, "a", NULL, 0);
    watch_stream_progress(&streams[0]);
    rig_expect(&r, "progress 1; ");
    assert_true(list_empty(&s->asking));
    watch_stream_progress(&streams[0]);
    remove_all();
    assert_true(list_empty(&s->asking));
    (void)watch(0, "a", NULL, 0);
    watch_stream_progress(&streams[0]);
    rig_expect(&r, "progress 1; ");
}

static void adding_reserves_all_that_a_watcher_needs_later(void **state)
{
    int64_t current = 0;
    put("a", 1, false);
    for (; watcher_count < 40; watcher_count++) {
        struct rig_watcher *w = &watchers[watcher_count];
        *w = rig_watcher(0, "a", "z", watcher_count % 2 ? 2 : 100);
        for (size_t n = 1, rc = 1; rc != 0; n++) {
            const size_t failures = heap.failure_count;
            heap.fail_at = heap.allocation_count + n;
            rc = watch_add(&w->w, &streams[0], &current) != 0;
            assert_int_equal(rc, heap.failure_count - failures);
        }
        heap.fail_at = heap.allocation_count + 1;
        assert_int_equal(watch__index_reserve(&s->live.index, watch_shard_behind(s)), 0);
    }
}

static void the_pin_keeps_the_previous_values_of_the_next_revision(void **state)
{
    for (size_t puts_after = 0; puts_after < 2; puts_after++) {
        restart();
        put("a", 2, false);
        (void)watch(0, "a", NULL, 0);
        put("a", puts_after, false);
        assert_int_equal(kit_compact(&r.k, r.told), 0);
        kit_commit(&r.k);
        assert_int_equal(kit_work(&r.k), puts_after == 0);
    }
}

static void progress_waits_for_each_start_in_the_future(void **state)
{
    (void)watch(0, "quiet", NULL, 5);
    (void)watch(1, "quiet", NULL, 3);
    (void)watch(2, "quiet", NULL, 2);
    assert_true(watch_is_current(&watchers[2].w));
    for (size_t i = 0; i < 3; i++)
        watch_stream_progress(&streams[i]);
    static const char *const want[] = {"progress 1; ", "progress 2; ", "", "progress 4; "};
    for (size_t i = 0; i < 4; i++) {
        rig_expect(&r, want[i]);
        put("a", 1, true);
    }
}

static void only_a_lasting_error_of_the_store_ends_a_watcher(void **state)
{
    static const int errors[] = {E_NOMEM, E_INTR, E_BUSY, E_IO};
    put("a", 1, false);
    kit_commit(&r.k);
    for (size_t i = 0; i < 4; i++) {
        (void)watch(0, "a", "z", 2);
        steps(1);
        r.k.backend.fail_begin = errors[i];
        assert_int_equal(watch_shard_step(s), i == 0 ? E_NOMEM : i < 3);
        rig_expect(&r, i < 3 ? "1:r2 a; " : "1:E_IO; ");
        if (i == 3) watch_cancel_as_compacted(&watchers[0].w);
        rig_expect(&r, "");
        remove_all();
    }
}

static void a_compaction_overtakes_only_those_who_want_what_it_removed(void **state)
{
    put("a", 4, false);
    for (int64_t start = 2; start <= 5; start++)
        (void)watch(0, "a", "z", start);
    assert_int_equal(kit_compact(&r.k, 4), 0);
    rig_expect(&r, "1:compacted 4; 2:compacted 4; 3:r5 a a; 4:r5 a; ");
}

static void a_compaction_does_not_overtake_a_slice_that_is_being_read(void **state)
{
    put("a", 3, false);
    (void)watch(0, "a", "z", 2);
    steps(1);
    assert_int_equal(kit_compact(&r.k, 4), 0);
    rig_expect(&r, "1:r4 a a a; ");
}

static void no_progress_is_answered_within_a_revision(void **state)
{
    put("a", 1, false);
    (void)watch(0, "a", NULL, 0);
    watch(0, "a", NULL, 0)->prev_kv = true;
    watch_stream_progress(&streams[0]);
    watch_shard_allow_prev(s, WATCH_READER_LIVE, 0);
    put("a", 1, true);
    assert_int_equal(watch__advance(s, &s->live, 3), 1);
    rig_expect(&r, "1:r3 a; ");
    watch_shard_allow_prev(s, WATCH_READER_LIVE, WATCH_PREV_ANY);
    rig_expect(&r, "2:r3 a<v; progress 3; ");
}

static void a_sweep_by_keys_survives_each_failed_allocation(void **state)
{
    put("a", 2, false);
    for (size_t n = 1; heap.failure_count == n - 1; n++) {
        (void)watch(0, "a", NULL, 2);
        heap.fail_at = heap.allocation_count + n;
        rig_expect(&r, "1:r3 a a; ");
        remove_all();
    }
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_watcher_joins_the_nearest_sweep_that_is_not_far),
        CASE(a_watcher_joins_no_sweep_that_has_left_out_its_events),
        CASE(without_a_free_sweep_a_watcher_waits_for_the_end_of_one),
        CASE(without_a_free_sweep_a_stream_takes_its_hindmost_one_back),
        CASE(the_sweeps_of_a_stream_wake_in_turns),
        CASE(a_step_moves_a_limited_number_of_watchers),
        CASE(only_a_burst_of_watchers_from_far_back_begins_at_once),
        CASE(a_sweep_announces_its_reads_and_can_be_held),
        CASE(the_index_lists_rows_unless_the_ring_has_a_few_revisions),
        CASE(a_refusal_of_the_index_holds_for_some_revisions_for_each_key),
        CASE(only_the_first_slice_for_fragments_is_larger),
        CASE(filtered_events_count_towards_the_revisions_of_a_response),
        CASE(a_step_of_the_live_group_is_bounded_by_events_and_by_watchers),
        CASE(a_step_of_a_sweep_is_bounded_by_watchers),
        CASE(sweeps_take_turns_slice_by_slice),
        CASE(a_new_sweep_waits_for_a_live_group_that_is_near),
        CASE(a_stream_of_newcomers_leaves_every_fourth_step_to_the_sweeps),
        CASE(the_longest_sleeper_gives_up_its_slice_when_the_budget_is_exceeded),
        CASE(a_sleeper_is_charged_for_its_response),
        CASE(only_a_stream_with_several_parked_watchers_gets_sweeps_of_its_own),
        CASE(a_sweep_of_quiet_keys_goes_on_while_its_stream_is_full),
        CASE(what_the_sink_refuses_comes_again),
        CASE(progress_waits_for_each_start_in_the_future),
        CASE(only_a_lasting_error_of_the_store_ends_a_watcher),
        CASE(a_compaction_overtakes_only_those_who_want_what_it_removed),
        CASE(a_stream_with_a_sweep_of_its_own_keeps_to_those),
        CASE(a_watcher_that_finds_no_memory_waits_and_lets_the_sweeps_run),
        CASE(a_lane_places_a_limited_number_of_watchers_again),
        CASE(a_slice_is_kept_for_other_streams_until_nobody_is_behind),
        CASE(a_large_slice_is_several_responses_with_headers_of_their_own),
        CASE(no_header_is_ahead_of_the_live_group),
        CASE(a_sweep_passes_the_turn_after_each_portion),
        CASE(a_sweep_shares_the_turn_while_it_reads_previous_values),
        CASE(a_sweep_keeps_the_turn_while_its_rows_are_fetched_and_read),
        CASE(a_progress_request_ends_with_its_answer_or_its_last_watcher),
        CASE(adding_reserves_all_that_a_watcher_needs_later),
        CASE(the_pin_keeps_the_previous_values_of_the_next_revision),
        CASE(a_compaction_does_not_overtake_a_slice_that_is_being_read),
        CASE(no_progress_is_answered_within_a_revision),
        CASE(a_sweep_by_keys_survives_each_failed_allocation),
    };
    return cmocka_run_group_tests_name("watch sweeps", tests, NULL, NULL);
}
