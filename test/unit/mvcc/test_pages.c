/* Lists by pages beside writes: every count is exact, and the rest is counted only once. */
#include <pthread.h>

#include "mvcc/mvcc_int.h"
#include "mvcc_kit.h"

enum { KEYS = 20000, PAGE = 100, KEY_BYTES = 16, THREADS = 4 };

struct world {
    struct kit k;
    int64_t old; /* has all keys; since then, every tenth has been deleted */
    size_t looks;
};

static const char *key_of(int i, char out[KEY_BYTES])
{
    (void)snprintf(out, KEY_BYTES, "key%06d", i);
    return out;
}

static void fill(struct world *w, int from, int until)
{
    char key[KEY_BYTES];
    for (int i = from; i < until; i += PAGE * 2) {
        mvcc_entry_begin(w->k.m);
        for (int j = i; j < i + PAGE * 2; j++)
            kit_write(&w->k, key_of(j, key), "v");
        kit_seal(&w->k);
    }
    w->old = mvcc_revision(w->k.m);
    for (int i = from + 5; i < until; i += 10)
        kit_del(&w->k, key_of(i, key));
}

static void no_lock(void *arg)
{
}

static int set_up(void **state)
{
    struct world *w = calloc(1, sizeof *w);
    kit_prepare(&w->k);
    w->k.lock.read = w->k.lock.read_done = no_lock; /* several threads read, while none writes */
    kit_open(&w->k);
    fill(w, 0, KEYS);
    *state = w;
    return 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;
    kit_deinit(&w->k);
    free(w);
    return 0;
}

static uint64_t count_in(struct world *w, struct mvcc_view *v, int from, struct mvcc_range_opts o)
{
    struct mvcc_range r;
    char key[KEY_BYTES];
    o.key = bytes_str(key_of(from, key));
    if (o.end.len == 0) o.end = ALL_KEYS;
    if (o.limit == 0) o.limit = PAGE;
    mvcc_range_init(&r, v, &o);
    for (w->looks = 1; mvcc_range_step(&r, 1, &w->k.em) == 1; w->looks++)
        continue;
    const uint64_t count = r.count;
    assert_int_equal(r.state, MVCC_RANGE_DONE);
    mvcc_range_deinit(&r);
    return count;
}

static uint64_t page(struct world *w, int64_t rev, int from, struct mvcc_range_opts o)
{
    struct mvcc_view v;
    assert_int_equal(mvcc_view_open(w->k.m, rev, &v), 0);
    const uint64_t count = count_in(w, &v, from, o);
    mvcc_view_close(&v);
    return count;
}

static const struct mvcc_range_opts PLAIN = {.limit = PAGE};

/* With three members, each gets every third page. */
static void later_pages_read_only_their_rows_and_the_gap(void **state)
{
    struct world *w = *state;
    for (int from = 0; from < KEYS; from += 3 * PAGE) {
        assert_int_equal(page(w, w->old, from, PLAIN), KEYS - from);
        if (from == 0) assert_true(w->looks >= KEYS);
        if (from > 0 && KEYS - from >= BOOKMARK_KEYS_MIN) assert_true(w->looks <= 4 * PAGE + 4);
    }
}

static void lists_do_not_take_each_others_counts(void **state)
{
    struct world *w = *state;
    const struct mvcc_range_opts shorter = {.end = bytes_str("key010000")};
    for (int from = 0; from < 5 * PAGE; from += PAGE) {
        assert_int_equal(page(w, w->old, 10000 + from, PLAIN), 10000 - from);
        assert_int_equal(page(w, w->old, from, PLAIN), KEYS - from);
        assert_int_equal(page(w, w->old, from, shorter), 10000 - from);
        assert_int_equal(page(w, w->old + 1, from + 10, PLAIN), KEYS - from - 10);
        assert_int_equal(page(w, w->old + 2, from + 10, PLAIN), KEYS - from - 10 - (from == 0));
        assert_int_equal(page(w, 0, from, PLAIN), (KEYS - from) / 10 * 9);
    }
    assert_int_equal(page(w, w->old, 15000, shorter), 0);
}

static void a_list_keeps_its_bookmark_beside_a_faster_one(void **state)
{
    struct world *w = *state;
    for (int turn = 0; turn < 3; turn++) {
        assert_int_equal(page(w, w->old, turn * PAGE, PLAIN), KEYS - turn * PAGE);
        if (turn > 0) assert_true(w->looks <= 2 * PAGE + 4);
        for (int i = 0; i <= BOOKMARKS; i++)
            (void)page(w, w->old + 1, (turn * (BOOKMARKS + 1) + i) * PAGE, PLAIN);
    }
}

static void options_do_not_change_a_count(void **state)
{
    struct world *w = *state;
    const struct mvcc_range_opts kinds[] = {{.mod_min = 3, .window = MVCC_SLICE_KEYS},
                                            {.limit = 5000, .window = MVCC_SLICE_KEYS},
                                            {.count_only = true},
                                            {.target = MVCC_SORT_MOD},
                                            {.order = MVCC_SORT_DESCEND},
                                            {.limit = KEYS}};
    const struct mvcc_range_opts uncounted = {.limit = 5000, .no_count = true};
    for (int i = 0; i < 12; i++) {
        assert_int_equal(page(w, w->old, i * PAGE, uncounted), 5001);
        assert_int_equal(page(w, w->old, i * PAGE, kinds[i % 6]), KEYS - i * PAGE);
    }
}

static void a_second_walk_has_the_same_rows(void **state)
{
    struct world *w = *state;
    struct mvcc_view v;
    struct mvcc_range r;
    const struct mvcc_range_opts o = {
        .key = bytes_str("key000100"), .end = ALL_KEYS, .limit = 5000, .window = MVCC_SLICE_KEYS};
    assert_int_equal(page(w, w->old, 0, PLAIN), KEYS);
    assert_int_equal(mvcc_view_open(w->k.m, w->old, &v), 0);
    mvcc_range_init(&r, &v, &o);
    for (int walk = 0; walk < 2; walk++) {
        if (walk > 0) mvcc_range_again(&r);
        kit_range_run(&w->k, &r, 100);
        assert_true(r.more && r.count == KEYS - 100 && r.row_count == 5000);
        assert_int_equal(mvcc_range_row(&r, 4999)->sub, 5099 % (PAGE * 2));
    }
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
}

static void a_transaction_sees_its_own_changes(void **state)
{
    struct world *w = *state;
    struct mvcc_view v;
    mvcc_entry_begin(w->k.m);
    assert_int_equal(mvcc_view_open_entry(w->k.m, 0, &v), 0);
    const uint64_t count = count_in(w, &v, 0, (struct mvcc_range_opts){.limit = 1});
    kit_write(&w->k, "last", "v");
    assert_int_equal(count_in(w, &v, 1, PLAIN), count);
    mvcc_view_close(&v);
    kit_seal(&w->k);
}

static void a_long_end_gets_no_bookmark(void **state)
{
    uint8_t end[BOOKMARK_KEY_BYTES_MAX + 1];
    struct world *w = *state;
    memset(end, 'z', sizeof end);
    const struct mvcc_range_opts o = {.end = bytes_of(end, sizeof end)};
    for (int from = 0; from <= PAGE; from += PAGE) {
        assert_int_equal(page(w, w->old, from, o), KEYS - from);
        assert_true(w->looks >= (size_t)(KEYS - from));
    }
}

static void a_bookmark_too_far_back_is_given_up(void **state)
{
    enum { FAR = KEYS + BOOKMARK_GAP_KEYS_MAX + 5000, ALL = 100000 };
    struct world *w = *state;
    fill(w, KEYS, ALL);
    assert_int_equal(page(w, w->old, KEYS, PLAIN), ALL - KEYS);
    assert_int_equal(page(w, w->old, FAR, PLAIN), ALL - FAR);
    assert_true(w->looks >= BOOKMARK_GAP_KEYS_MAX + ALL - FAR);
    assert_int_equal(page(w, w->old, FAR + PAGE, PLAIN), ALL - FAR - PAGE);
    assert_true(w->looks <= 2 * PAGE + 4);
}

/* Returns NULL if all counts are right. cmocka's assertions belong to the main thread. */
static void *list_all(void *arg)
{
    struct mvcc_view *v = arg;
    struct errmsg em;
    char key[KEY_BYTES];
    bool right = true;
    for (int from = 0; from < KEYS; from += PAGE) {
        struct mvcc_range r;
        const struct mvcc_range_opts o = {
            .key = bytes_str(key_of(from, key)), .end = ALL_KEYS, .limit = PAGE};
        mvcc_range_init(&r, v, &o);
        while (mvcc_range_step(&r, MVCC_SLICE_KEYS, &em) == 1)
            continue;
        right &= r.state == MVCC_RANGE_DONE && r.count == (uint64_t)(KEYS - from);
        mvcc_range_deinit(&r);
    }
    return right ? NULL : arg;
}

static void threads_share_the_bookmarks(void **state)
{
    struct world *w = *state;
    struct mvcc_view views[THREADS];
    pthread_t threads[THREADS];
    void *wrong[THREADS];
    for (int i = 0; i < THREADS; i++)
        assert_int_equal(mvcc_view_open(w->k.m, w->old, &views[i]), 0);
    for (int i = 0; i < THREADS; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, list_all, &views[i]), 0);
    for (int i = 0; i < THREADS; i++)
        pthread_join(threads[i], &wrong[i]);
    for (int i = 0; i < THREADS; i++) {
        assert_null(wrong[i]);
        mvcc_view_close(&views[i]);
    }
}

/* Ends a page with `count`. Returns the count of the bookmark that it then finds, or 0. */
static uint64_t mark(struct mvcc *m, int64_t rev, struct bytes key, struct bytes end,
                     uint64_t count)
{
    struct mvcc_view v = {.m = m, .rev = rev, .current = 99};
    struct mvcc_bookmark found = {.count = 0};
    struct mvcc_range r;
    mvcc_range_init(&r, &v, &(struct mvcc_range_opts){.key = key, .end = end, .limit = 1});
    r.count = count;
    mvcc__bookmark_put(&r);
    (void)mvcc__bookmark_get(&r, &found);
    return found.count;
}

static void a_page_of_a_long_list_in_the_past_finds_the_nearest_bookmark(void **state)
{
    enum { MANY = BOOKMARK_KEYS_MIN, MOST = BOOKMARK_KEY_BYTES_MAX };
    static const uint8_t zeros[MOST + 1];
    static const size_t LENGTHS[] = {0, 1, MOST, MOST + 1};
    struct mvcc *m = ((struct kit *)*state)->m;
    for (int64_t n = 0; n < 16; n++) {
        const struct bytes key = bytes_of(zeros, LENGTHS[n / 4]);
        const struct bytes end = bytes_of(zeros, LENGTHS[n % 4]);
        assert_int_equal(mark(m, 1 + n, key, end, MANY),
                         n / 4 % 3 != 0 && n % 4 % 3 != 0 ? MANY : 0);
    }
    assert_int_equal(mark(m, 99, S("a"), S("z"), MANY), 0);
    assert_int_equal(mark(m, 98, S("a"), S("z"), MANY - 1), 0);
    for (const char *key = "dbc"; *key != '\0'; key++)
        assert_int_equal(mark(m, 98, bytes_of(key, 1), S("z"), MANY + (uint64_t)*key), MANY + *key);
    assert_int_equal(mark(m, 98, S("cc"), S("z"), 0), MANY + 'c');
    assert_int_equal(mark(m, 98, S("a"), S("z"), 0), 0);
    assert_int_equal(mark(m, 98, S("c"), S("y"), 0), 0);
    for (int64_t rev = 20; rev < 20 + BOOKMARKS - 1; rev++)
        (void)mark(m, rev, S("a"), S("z"), MANY);
    assert_int_equal(mark(m, 98, S("d"), S("z"), 0), MANY + 'c'); /* the older ones are gone */
    m->bookmarks.busy = true;
    assert_int_equal(mark(m, 98, S("d"), S("z"), MANY), 0);
}

#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(later_pages_read_only_their_rows_and_the_gap),
        T(lists_do_not_take_each_others_counts),
        T(a_list_keeps_its_bookmark_beside_a_faster_one),
        T(options_do_not_change_a_count),
        T(a_second_walk_has_the_same_rows),
        T(a_transaction_sees_its_own_changes),
        T(a_long_end_gets_no_bookmark),
        T(a_bookmark_too_far_back_is_given_up),
        T(threads_share_the_bookmarks),
        cmocka_unit_test_setup_teardown(
            a_page_of_a_long_list_in_the_past_finds_the_nearest_bookmark, kit_setup, kit_teardown),
    };
    return cmocka_run_group_tests_name("mvcc pages", tests, NULL, NULL);
}
