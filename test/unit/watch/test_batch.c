/* Batches: where they end, what they leave out, and how the ring and the kept slices hold them. */
#include "rig.h"

#include "watch/kept.h"
#include "watch/watch_int.h"

static struct rig r;
static struct test_heap heap;
static struct watch_shard *s;
static struct watch_builder builder;

/* Revisions 2 to 4 put a, b and c; 5 deletes a and b; 6 puts d. */
static int begin(void **state)
{
    test_heap_init(&heap);
    assert_int_equal(rig_init(&r, &heap.alloc), 0);
    s = r.shard;
    for (const char *key = "a\0b\0c\0"; *key != '\0'; key += 2)
        (void)kit_put(&r.k, key, "value");
    mvcc_entry_begin(r.k.m);
    (void)kit_erase(&r.k, S("a"), S("c"));
    kit_seal(&r.k);
    (void)kit_put(&r.k, "d", "value");
    return 0;
}

static int end(void **state)
{
    rig_deinit(&r);
    test_heap_check_empty(&heap);
    return 0;
}

static struct watch_batch *batch_of(int64_t from, int64_t to)
{
    struct watch_batch *b = watch_batch_read(r.k.m, &heap.alloc, from, to, SIZE_MAX);
    assert_non_null(b);
    return b;
}

/* Takes `b`. "2-4/3 a c" has the revisions 2 to 4 and the keys a and c, and is sifted up to 3. */
static void expect(struct watch_batch *b, const char *want)
{
    size_t used = 0;
    say(&r, "%d-%d/%d", (int)b->from, (int)b->to, (int)b->sifted);
    for (const struct watch_event *e = b->events; e != NULL && e < b->events + b->count; e++) {
        say(&r, " %s%.*s", e->deletion ? "-" : "", (int)e->key_len, watch_event_key(b, e).data);
        assert_int_equal(e->at, used);
        used += e->len;
    }
    assert_int_equal(b->used, used);
    assert_string_equal(r.said, want);
    r.said[0] = '\0';
    watch_batch_unref(b);
}

static void open_builder(int64_t from, int64_t to)
{
    assert_int_equal(watch_builder_open(&builder, r.k.m, &heap.alloc, from, to), 0);
}

static struct watch_batch *build(void)
{
    assert_int_equal(watch_builder_step(&builder, SIZE_MAX, NULL), 0);
    return watch_builder_take(&builder);
}

/* --- making --- */

static void a_batch_knows_its_memory(void **state)
{
    const size_t before = heap.live_bytes;
    for (int64_t to = 1; to <= 6; to++) {
        struct watch_batch *b = batch_of(1, to);
        assert_int_equal(watch_batch_bytes(b) + (to > 1) * sizeof *b->bytes,
                         heap.live_bytes - before);
        assert_int_equal(b->cap, to == 1 ? 0 : to < 5 ? 4 : 8);
        assert_int_equal(rcbuf_bytes(b->bytes).len, to == 1 ? 0 : 256);
        watch_batch_unref(b);
    }
}

static void a_step_ends_at_its_rows_or_bytes(void **state)
{
    open_builder(2, 6);
    assert_int_equal(builder.last, 0);
    assert_int_equal(watch_builder_step(&builder, 1, NULL), 1);
    const size_t row_bytes = builder.row_bytes;
    assert_int_equal(row_bytes + 4, builder.batch->used); /* two tags and two lengths */
    builder.step_bytes_max = 2 * row_bytes;
    assert_int_equal(watch_builder_step(&builder, SIZE_MAX, NULL), 1);
    assert_int_equal(builder.rows, 3);
    assert_int_equal(builder.row_bytes, 3 * row_bytes);
    watch_builder_close(&builder);
}

static void a_slice_ends_with_the_revision_that_fills_it(void **state)
{
    struct watch_batch *three = batch_of(2, 4);
    for (size_t more = 0; more < 2; more++) {
        open_builder(2, 6);
        builder.bytes_max = three->used + more;
        expect(build(), more ? "2-5/0 a b c -a -b" : "2-4/0 a b c");
    }
    watch_batch_unref(three);
    open_builder(2, 6);
    builder.rows = WATCH_SLICE_EVENTS - 2;
    expect(build(), "2-3/0 a b");
}

static enum watch_need by_key(void *arg, struct bytes key, const struct mvcc_change *change)
{
    return (enum watch_need)(((const char *)arg)[key.data[0] - 'a'] - '0');
}

static void a_builder_leaves_out_what_is_not_needed(void **state)
{
    static char needs[][5] = {"2222", "2202", "2212", "0000"}; /* of a to d */
    static const char *const want[] = {"2-6/0 a b c -a -b d", "2-6/4 a b -a -b d",
                                       "2-6/4 a b c -a -b d", "2-6/6"};
    for (size_t i = 0; i < 4; i++) {
        open_builder(2, 6);
        builder.need = by_key;
        builder.arg = needs[i];
        builder.expected_bytes = 5000;
        struct watch_batch *b = build();
        assert_int_equal(rcbuf_bytes(b->bytes).len, i == 3 ? 0 : 5000);
        if (i == 2) assert_int_equal(b->events[2].len, 4 + 1);
        expect(b, want[i]);
    }
}

static void a_batch_is_cut_before_its_last_revision(void **state)
{
    struct watch_batch *b = batch_of(3, 5);
    struct watch_batch *deletion = batch_of(5, 5);
    const size_t bytes = deletion->used + 2 * sizeof(struct watch_event);
    assert_int_equal(watch__batch_deletion_bytes(b), bytes);
    assert_int_equal(watch__batch_deletion_bytes(deletion), bytes);
    assert_false(watch__batch_cut(deletion));
    expect(deletion, "5-5/0 -a -b");
    b->sifted = 5;
    assert_true(watch__batch_cut(b));
    assert_int_equal(watch__batch_deletion_bytes(b), 0);
    expect(watch_batch_ref(b), "3-4/4 b c");
    b->sifted = 0;
    assert_true(watch__batch_cut(b));
    expect(b, "3-3/0 b");
    b = batch_of(1, 1);
    assert_int_equal(watch__batch_deletion_bytes(b), 0);
    watch_batch_unref(b);
}

static void read_all_or_nothing(struct test_heap *h, void *arg)
{
    struct watch_batch *b = watch_batch_read(r.k.m, &h->alloc, 2, 6, SIZE_MAX);
    assert_int_equal(b == NULL, h->failure_count > 0);
    if (b != NULL) expect(b, "2-6/0 a b c -a -b d");
}

static void a_batch_that_cannot_be_made_holds_nothing(void **state)
{
    kit_commit(&r.k);
    assert_int_equal(test_heap_every_failure(read_all_or_nothing, NULL), 5);
    assert_null(watch_batch_read(r.k.m, &heap.alloc, 2, 6, 3));
    assert_int_equal(r.k.backend.open_reads, 0);
}

/* --- the ring --- */

static void publish(int64_t from, int64_t to)
{
    watch_shard_publish(s, to, batch_of(from, to));
}

/* `want` has the first revision of the batch that is found for each revision from 1 on. */
static void expect_ring(const char *want)
{
    for (int64_t rev = 1; rev <= 7; rev++) {
        const struct watch_batch *b = watch__ring_find(s, rev);
        say(&r, "%d", b != NULL ? (int)b->from : 0);
    }
    assert_string_equal(r.said, want);
    r.said[0] = '\0';
}

static void the_ring_has_contiguous_revisions_that_were_new(void **state)
{
    publish(2, 2);
    expect_ring("0200000");
    publish(3, 4);
    publish(3, 4);
    publish(2, 3);
    expect_ring("0233000");
    assert_int_equal(s->published, 4);
    publish(6, 6);
    expect_ring("0000060");
}

static void the_ring_is_emptied_by_a_gap_and_by_the_last_watcher(void **state)
{
    publish(2, 2);
    publish(4, 4);
    expect_ring("0004000");
    assert_int_equal(watch_shard_step(s), 0);
    expect_ring("0000000");
}

static void the_oldest_batches_leave_a_full_ring(void **state)
{
    publish(2, 2);
    s->opts.ring_bytes_max = 2 * s->ring.bytes;
    publish(3, 3);
    expect_ring("0230000");
    publish(4, 4);
    expect_ring("0034000");
    s->opts.ring_bytes_max = 1;
    publish(5, 6);
    expect_ring("0000550");
    s->opts.ring_bytes_max = SIZE_MAX;
    for (int64_t rev = 7; rev < 7 + WATCH_RING_BATCHES; rev++) {
        assert_non_null(watch__ring_find(s, 6));
        watch__ring_put(s, watch__batch_new(&heap.alloc, rev, rev));
    }
    assert_null(watch__ring_find(s, 6));
    assert_int_equal(watch__ring_find(s, 7)->to, 7);
}

static void batches_of_the_ring_are_joined_up_to_a_slice(void **state)
{
    publish(2, 3);
    publish(4, 4);
    publish(5, 5);
    const size_t one = watch__ring_find(s, 4)->used;
    assert_null(watch__ring_take(s, 6, 6, SIZE_MAX, NULL));
    expect(watch__ring_take(s, 3, 3, SIZE_MAX, NULL), "2-3/0 a b");
    expect(watch__ring_take(s, 3, 4, SIZE_MAX, NULL), "3-4/0 b c");
    expect(watch__ring_take(s, 3, 6, SIZE_MAX, NULL), "3-5/0 b c -a -b");
    expect(watch__ring_take(s, 3, 6, 2 * one, NULL), "2-3/0 a b");
    expect(watch__ring_take(s, 2, 6, 3 * one, NULL), "2-4/0 a b c");
    struct rig_watcher w = rig_watcher(1, "b", NULL, 0);
    rig_add(&r, &w);
    expect(watch__ring_take(s, 2, 4, SIZE_MAX, &s->live.index), "2-4/4 b");
    for (size_t n = 1; n <= 3; n++) {
        heap.fail_at = heap.allocation_count + n;
        expect(watch__ring_take(s, 3, 4, SIZE_MAX, NULL), "2-3/0 a b");
    }
    watch_remove(&w.w);
}

static void joining_ends_when_it_has_seen_the_events_of_a_slice(void **state)
{
    mvcc_entry_begin(r.k.m);
    for (size_t i = 0; i < WATCH_SLICE_EVENTS - 3; i++)
        (void)kit_write(&r.k, "e", "");
    kit_seal(&r.k);
    (void)kit_put(&r.k, "f", "");
    publish(2, 6);
    publish(7, 7);
    publish(8, 8);
    expect(watch__ring_take(s, 5, 8, SIZE_MAX, &s->live.index), "5-7/7");
    expect(watch__ring_take(s, 6, 8, SIZE_MAX, &s->live.index), "6-8/8");
    watch__ring_find(s, 7)->count--; /* one event less than a slice */
    expect(watch__ring_take(s, 5, 8, SIZE_MAX, &s->live.index), "5-8/8");
}

/* --- kept slices --- */

static struct watch_group sweep;
static struct watch_watcher member;

/* Makes `sweep` one that has a single watcher, and stands at that watcher's start. */
static void stand(const char *key, const char *end_key, int64_t rev)
{
    watch__group_init(&sweep, s, false);
    member = (struct watch_watcher){.key = S(key), .end = S(end_key), .next = rev};
    list_init(&member.link);
    list_push_back(&sweep.watchers, &member.link);
    sweep.count = 1;
    sweep.pos = rev;
}

static void keep(int64_t from, int64_t to, int64_t sifted)
{
    sweep.batch = batch_of(from, to);
    sweep.batch->sifted = sifted;
    watch__kept_add(s, &sweep);
    watch_batch_unref(sweep.batch);
}

static void expect_kept(const char *key, const char *end_key, const char *want)
{
    for (int64_t rev = 1; rev <= 7; rev++) {
        stand(key, end_key, rev);
        const struct watch_batch *b = watch__kept_find(s, &sweep);
        say(&r, "%d", b != NULL ? (int)b->from : 0);
    }
    assert_string_equal(r.said, want);
    r.said[0] = '\0';
}

static void a_sifted_slice_serves_only_the_range_that_it_was_read_for(void **state)
{
    static const char *const ends[] = {"", "z", "cc"};
    for (size_t i = 0; i < 3; i++) {
        stand("a", ends[i], 3);
        keep(2, 6, 4);
        expect_kept("a", ends[i], "0022220");
        expect_kept("b", ends[i], "0000220");
        expect_kept("a", "b", "0000220");
        watch__kept_clear(s);
    }
    for (size_t i = 0; i < 2; i++) {
        stand("a", "z", 2);
        *(i == 0 ? &member.no_put : &member.no_delete) = true;
        keep(2, 6, 4);
        expect_kept("a", "z", "0000220");
    }
}

static void kept_slices_give_way_to_newer_ones_and_to_sleeping_sweeps(void **state)
{
    stand("a", "z", 2);
    keep(2, 3, 0);
    s->opts.sleeping_bytes_max = 2 * s->kept_bytes;
    keep(3, 4, 0);
    expect_kept("a", "z", "0233000");
    keep(5, 6, 0);
    expect_kept("a", "z", "0033550");
    s->sleeping_bytes = 1;
    watch__kept_fit(s);
    expect_kept("a", "z", "0000550");
    s->sleeping_bytes = 2 * s->opts.sleeping_bytes_max;
    watch__kept_fit(s);
    expect_kept("a", "z", "0000000");
}

static void a_large_slice_is_charged_its_memory(void **state)
{
    static char value[100000];
    memset(value, 'v', sizeof value - 1);
    (void)kit_put(&r.k, "e", value);
    const size_t before = heap.live_bytes;
    stand("a", "z", 2);
    sweep.stream = &r.st; /* no other stream is behind */
    keep(2, 7, 0);
    assert_int_equal(heap.live_bytes, before);
    sweep.stream = NULL;
    keep(2, 7, 0);
    assert_int_equal(s->kept_bytes + sizeof(struct rcbuf), heap.live_bytes - before);
}

/* --- responses --- */

static void a_response_ends_between_revisions_once_it_is_full(void **state)
{
    static const struct {
        size_t event_bytes, prev_bytes;
        bool fragment;
    } full[] = {{WATCH_SLICE_BYTES, 0, false},
                {WATCH_FRAGMENTS_SLICE_BYTES, 0, true},
                {0, WATCH_PREV_BYTES, true}};
    for (size_t i = 0; i < 3; i++) {
        struct watch__weight sum = {0};
        struct watch_event e = {.main = 2, .len = (uint32_t)full[i].event_bytes - (i < 2)};
        const struct watch_event next = {.main = 3};
        watch__weigh(&sum, &e, full[i].event_bytes + full[i].prev_bytes - 1);
        assert_false(watch__ends_before(&sum, &next, full[i].fragment));
        e.len = i < 2;
        watch__weigh(&sum, &e, 1);
        assert_true(watch__ends_before(&sum, &next, full[i].fragment));
        assert_false(watch__ends_before(&sum, &e, full[i].fragment));
    }
}

static void only_the_deletions_of_the_last_revision_are_weighed(void **state)
{
    static const struct watch_event events[] = {{.main = 2, .deletion = true},
                                                {.main = 3, .deletion = true},
                                                {.main = 3},
                                                {.main = 3, .deletion = true}};
    struct watch__weight sum = {0};
    for (size_t i = 0; i < 4; i++)
        watch__weigh(&sum, &events[i], 10);
    assert_int_equal(sum.deletion_bytes, 20);
}

static int say_pieces(void *arg, struct watch_watcher *w, const struct watch_out *out)
{
    for (size_t i = 0; i < out->piece_count && i < 3; i++)
        say(&r, "%s ", out->pieces[i].shared != NULL ? "shared" : "copied");
    return 0;
}

static void a_stream_shares_a_batch_only_for_a_good_part_of_it(void **state)
{
    static char value[10000];
    static const struct {
        const char *keys, *want; /* a capital has a long value, and is not watched if it is "X" */
        bool large, one_revision;
    } cases[] = {{"aBXc", "shared shared ", false, true},
                 {"abXc", "copied copied ", false, true},
                 {"abXc", "shared shared ", true, true},
                 {"abXc", "copied copied ", true, false}};
    struct watch_large_set set = {.lock = &r.k.lock};
    struct rig_watcher w = rig_watcher(1, "B", "", 0);
    memset(value, 'v', sizeof value - 1);
    s->opts.sink.events = say_pieces;
    rig_add(&r, &w);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const int64_t from = mvcc_revision(r.k.m) + 1;
        s->opts.large = cases[i].large ? &set : NULL;
        mvcc_entry_begin(r.k.m);
        for (const char *c = cases[i].keys; *c != '\0'; c++)
            (void)kit_write(&r.k, *c == 'X' ? "A" : "k", *c < 'a' ? value : "");
        kit_seal(&r.k);
        if (!cases[i].one_revision) (void)kit_put(&r.k, "A", "");
        publish(from, r.told = mvcc_revision(r.k.m));
        rig_expect(&r, cases[i].want);
    }
    watch_remove(&w.w);
}

static int expect_tight_buffer(void *arg, struct watch_watcher *w, const struct watch_out *out)
{
    assert_int_equal(out->pieces[0].shared->len, out->pieces[0].bytes.len);
    return rig_events(arg, w, out);
}

static void a_response_with_few_previous_values_keeps_no_spare_memory(void **state)
{
    struct rig_watcher w = rig_watcher(1, "c", "", 2);
    w.w.prev_kv = true;
    s->opts.sink.events = expect_tight_buffer;
    rig_add(&r, &w);
    rig_expect(&r, "1:r6 c d; ");
    (void)kit_put(&r.k, "d", "");
    rig_expect(&r, "1:r7 d<value; ");
    watch_remove(&w.w);
}

/* Their first and last events are the same, and those between are not. */
static void watchers_with_other_filters_do_not_share_a_response(void **state)
{
    struct rig_watcher w[] = {rig_watcher(1, "e", "g", 7), rig_watcher(2, "e", "g", 7)};
    for (const char *key = "e\0z\0f\0"; *key != '\0'; key += 2)
        (void)kit_put(&r.k, key, "1");
    (void)kit_del(&r.k, "e");
    (void)kit_put(&r.k, "z", "2");
    (void)kit_put(&r.k, "f", "2");
    w[0].w.prev_kv = w[1].w.prev_kv = w[1].w.no_delete = true;
    rig_add(&r, &w[0]);
    rig_add(&r, &w[1]);
    rig_expect(&r, "1:r12 e f -e<1 f<1; 2:r12 e f f<1; ");
    watch_remove(&w[0].w);
    watch_remove(&w[1].w);
}

static void the_arrays_of_a_response_of_many_pieces_are_freed(void **state)
{
    struct rig_watcher w = rig_watcher(1, "k", NULL, 0);
    r.quiet = true;
    rig_add(&r, &w);
    for (size_t runs = 2048; runs <= 2049; runs++) {
        mvcc_entry_begin(r.k.m);
        for (size_t i = 0; i < 3 * runs; i++)
            (void)kit_write(&r.k, i % 3 == 0 ? "other" : "k", "");
        kit_seal(&r.k);
        r.told = mvcc_revision(r.k.m);
        publish(r.told, r.told);
        rig_rest(&r);
        assert_int_equal(s->piece_cap, runs == 2048 ? runs : 0);
        assert_int_equal(s->live.hit_cap, runs == 2048 ? runs : 0);
    }
    watch_remove(&w.w);
}

static void a_trim_leaves_room_only_for_the_present_watchers(void **state)
{
    struct rig_watcher w[3] = {rig_watcher(1, "a", NULL, 0), rig_watcher(2, "b", "c", 0),
                               rig_watcher(3, "b", "c", 0)};
    for (size_t i = 0; i < 3; i++)
        rig_add(&r, &w[i]);
    struct map_bytes *keys = &s->live.index.keys;
    assert_int_equal(map_bytes_reserve(keys, 600), 0);
    watch_shard_trim(s);
    assert_int_equal(keys->slot_count, 1024);
    assert_int_equal(map_bytes_reserve(keys, 1200), 0);
    watch_shard_trim(s);
    assert_in_range(keys->slot_count, 2, 16);
    for (size_t i = 0; i < 3; i++)
        watch_remove(&w[i].w);
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_batch_knows_its_memory),
        CASE(a_step_ends_at_its_rows_or_bytes),
        CASE(a_slice_ends_with_the_revision_that_fills_it),
        CASE(a_builder_leaves_out_what_is_not_needed),
        CASE(a_batch_is_cut_before_its_last_revision),
        CASE(a_batch_that_cannot_be_made_holds_nothing),
        CASE(the_ring_has_contiguous_revisions_that_were_new),
        CASE(the_oldest_batches_leave_a_full_ring),
        CASE(batches_of_the_ring_are_joined_up_to_a_slice),
        CASE(joining_ends_when_it_has_seen_the_events_of_a_slice),
        CASE(a_sifted_slice_serves_only_the_range_that_it_was_read_for),
        CASE(kept_slices_give_way_to_newer_ones_and_to_sleeping_sweeps),
        CASE(a_large_slice_is_charged_its_memory),
        CASE(a_response_ends_between_revisions_once_it_is_full),
        CASE(only_the_deletions_of_the_last_revision_are_weighed),
        CASE(the_ring_is_emptied_by_a_gap_and_by_the_last_watcher),
        CASE(a_stream_shares_a_batch_only_for_a_good_part_of_it),
        CASE(a_response_with_few_previous_values_keeps_no_spare_memory),
        CASE(watchers_with_other_filters_do_not_share_a_response),
        CASE(the_arrays_of_a_response_of_many_pieces_are_freed),
        CASE(a_trim_leaves_room_only_for_the_present_watchers),
    };
    return cmocka_run_group_tests_name("watch batches", tests, NULL, NULL);
}
