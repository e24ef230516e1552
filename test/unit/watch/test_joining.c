/* How a watcher that starts in the past meets the ring: every order of a few things.
 *
 * A publication with its batch, one without (history has it), a step of the shard, and a stream that stops or goes on taking
 * responses, in every sequence of them; a second watcher comes at every place of it. Whatever the order, each watcher gets every
 * revision from its start on, once and in order. The ring holds one batch only, or all. */
#include "rig.h"

#include "form.h"

#define LENGTH form_pick(5, 6)

enum { THINGS = 4, BEFORE = 3, REVISIONS_MAX = 32 };

struct joining {
    struct kit k;
    struct watch_shard *shard;
    struct watch_stream st;
    bool open; /* the stream takes responses */
    int64_t told;
    struct {
        struct watch_watcher w;
        int64_t seen[REVISIONS_MAX];
        size_t count;
    } who[2];
};

static bool writable(void *arg, struct watch_stream *st)
{
    (void)st;
    return ((struct joining *)arg)->open;
}

static int64_t revision_of(struct bytes piece)
{
    struct pb_reader outer = pb_reader_of(piece);
    struct pb_field f;
    struct pb_kv kv = {.lease = 0};
    assert_int_equal(pb_next(&outer, &f), 1);
    struct pb_reader in = pb_reader_of(f.data);
    while (pb_next(&in, &f) == 1) {
        if (f.number == 2) assert_int_equal(pb_kv_decode(f.data, &kv), 0);
    }
    return kv.mod_revision;
}

static int events(void *arg, struct watch_watcher *w, const struct watch_out *out)
{
    struct joining *j = arg;
    size_t at = w == &j->who[1].w;
    assert_true(j->open);
    struct watch_cursor cursor = {out->pieces, 0};
    for (size_t i = 0; i < out->count; i++) {
        assert_true(j->who[at].count < REVISIONS_MAX);
        j->who[at].seen[j->who[at].count++] = revision_of(watch_cursor_next(&cursor).bytes);
    }
    return 0;
}

static void put_and_tell(struct joining *j, bool batch)
{
    (void)kit_put(&j->k, "a", "v");
    int64_t now = mvcc_revision(j->k.m);
    struct watch_batch *b = batch ? watch_batch_read(j->k.m, &j->k.alloc, j->told + 1, now, 100)
                                  : NULL;
    j->told = now;
    watch_shard_publish(j->shard, now, b);
}

static void add(struct joining *j, size_t at, int64_t start)
{
    int64_t current = 0;
    j->who[at].w = (struct watch_watcher){.key = bytes_str("a"), .start = start};
    if (at == 1) j->who[at].w.end = ALL_KEYS;
    assert_int_equal(watch_add(&j->who[at].w, &j->st, &current), 0);
}

static void begin(struct joining *j, size_t ring_bytes_max)
{
    *j = (struct joining){.open = true};
    kit_init(&j->k);
    j->told = mvcc_revision(j->k.m);
    struct watch_opts o = {
        .mvcc = j->k.m,
        .alloc = &j->k.alloc,
        .ring_bytes_max = ring_bytes_max,
        .seed = 7,
        .sink = {
            .arg = j,
            .writable = writable,
            .events = events}}; /* nothing is overtaken, nobody asks for progress, nothing fails */
    assert_int_equal(watch_shard_new(&o, &j->shard), 0);
    watch_stream_open(&j->st, j->shard);
    for (int i = 0; i < BEFORE; i++)
        put_and_tell(j, i != 1);
    add(j, 0, j->told - 1);
}

static void toggle(struct joining *j)
{
    j->open = !j->open;
    if (j->open) watch_stream_wake(&j->st);
}

static void thing(struct joining *j, unsigned what)
{
    if (what == 0) (void)watch_shard_step(j->shard);
    if (what == 1) put_and_tell(j, true);
    if (what == 2) put_and_tell(j, false);
    if (what == 3) toggle(j);
}

static void check(const struct joining *j, size_t at, int64_t start)
{
    assert_int_equal(j->who[at].count, j->told - start + 1);
    for (size_t i = 0; i < j->who[at].count; i++)
        assert_int_equal(j->who[at].seen[i], start + (int64_t)i);
}

static void end(struct joining *j)
{
    if (!j->open) toggle(j);
    while (watch_shard_step(j->shard) != 0) {}
    for (size_t at = 0; at < 2; at++)
        watch_remove(&j->who[at].w);
    watch_stream_close(&j->st);
    watch_shard_free(j->shard);
    kit_deinit(&j->k);
}

/* One sequence: `order` in base THINGS; the second watcher comes before thing `second`. */
static void run(unsigned order, size_t second, size_t ring_bytes_max)
{
    static struct joining j;
    begin(&j, ring_bytes_max);
    int64_t first_start = j.told - 1;
    int64_t start = 0;
    for (size_t i = 0; i < LENGTH; i++, order /= THINGS) {
        if (i == second) {
            start = j.told; /* the newest again: the ring or history has it */
            add(&j, 1, start);
        }
        thing(&j, order % THINGS);
    }
    end(&j);
    check(&j, 0, first_start);
    check(&j, 1, start);
}

static void every_order(size_t ring_bytes_max)
{
    unsigned orders = 1;
    for (size_t i = 0; i < LENGTH; i++)
        orders *= THINGS;
    for (size_t second = 0; second < LENGTH; second++) {
        for (unsigned order = 0; order < orders; order++)
            run(order, second, ring_bytes_max);
    }
}

static void test_a_ring_of_one_batch(void **state)
{
    (void)state;
    every_order(1);
}

static void test_a_ring_that_holds_all(void **state)
{
    (void)state;
    every_order(0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_ring_of_one_batch),
                                       cmocka_unit_test(test_a_ring_that_holds_all)};
    return cmocka_run_group_tests_name("watch joining", tests, NULL, NULL);
}
