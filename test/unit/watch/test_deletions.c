/* Large deletions with several shards: how much is encoded, while no client reads. */
#include "rig.h"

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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(separate_parts_are_not_read_as_a_whole, fill, clean),
        cmocka_unit_test_setup_teardown(overlapping_parts_share_the_whole, fill, clean),
        cmocka_unit_test_setup_teardown(a_part_serves_the_watchers_within_it, fill, clean),
        cmocka_unit_test(gaps_have_every_key_that_was_left_out),
        cmocka_unit_test_setup_teardown(more_deletions_than_can_be_shared, fill, clean),
    };
    return cmocka_run_group_tests_name("watch deletions", tests, NULL, NULL);
}
