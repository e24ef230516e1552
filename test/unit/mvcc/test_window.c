/* A range with a window: the rows it makes ready, walk by walk, are those of a range that keeps them all, whatever is written
 * between the two walks; and it holds memory for the window only. */
#include "mvcc_kit.h"

#include "form.h"
#include "test_heap.h"

#define CASES ((int)form_pick(12, 24))

enum {
    KEYS = 6000,
    WINDOW = 2 * MVCC_SLICE_KEYS,
    HELD_BYTES_MAX = (sizeof(struct mvcc_row) + 8) * WINDOW
};

static uint64_t draw(uint64_t *rand, uint64_t below)
{
    *rand ^= *rand << 13;
    *rand ^= *rand >> 7;
    *rand ^= *rand << 17;
    return (*rand >> 11) % below;
}

static const char *key_of(uint64_t i, char out[16])
{
    snprintf(out, 16, "%06u", (unsigned)i);
    return out;
}

/* Some keys put, a few of them twice, one stretch deleted. */
static void write_some(struct kit *k, uint64_t *rand, int count)
{
    char key[16], end[16];
    mvcc_entry_begin(k->m);
    for (int i = 0; i < count; i++)
        kit_write(k, key_of(draw(rand, KEYS), key), "v");
    uint64_t at = draw(rand, KEYS);
    kit_erase(k, bytes_str(key_of(at, key)), bytes_str(key_of(at + KEYS / 20, end)));
    kit_seal(k);
}

static void same_row(const struct mvcc_row *a, const struct mvcc_row *b)
{
    assert_int_equal(a->mod, b->mod);
    assert_int_equal(a->sub, b->sub);
    assert_int_equal(a->create, b->create);
    assert_int_equal(a->version, b->version);
}

static void expect_key(struct kit *k, struct mvcc_range *r, size_t i)
{
    const struct mvcc_row *row = mvcc_range_row(r, i);
    struct bytes stored;
    struct pb_kv kv;
    assert_int_equal(mvcc_view_kv(r->v, row, &stored, &k->em), 0);
    if (row->kv_bytes != 0) assert_int_equal(row->kv_bytes, stored.len);
    assert_int_equal(pb_kv_decode(stored, &kv), 0);
    assert_int_equal(mvcc_view_lock_keys(r->v), 0);
    assert_true(bytes_eq(bytes_of(row->key, row->key_len), kv.key));
    mvcc_view_unlock_keys(r->v);
}

/* Steps to the end and looks at each row once, between the steps. */
static void read_windowed(struct kit *k, struct mvcc_range *r, const struct mvcc_range *all)
{
    size_t at = 0;
    int rc;
    do {
        rc = mvcc_range_step(r, MVCC_SLICE_KEYS, &k->em);
        assert_in_range(rc, 0, 1);
        for (; at < mvcc_range_ready(r); at++) {
            assert_true(at < all->row_count);
            same_row(mvcc_range_row(r, at), mvcc_range_row(all, at));
            expect_key(k, r, at);
        }
    } while (rc == 1);
    assert_int_equal(at, all->row_count);
    assert_int_equal(r->row_count, all->row_count);
    assert_int_equal(r->count, all->count);
    assert_int_equal(r->more, all->more);
}

static struct mvcc_range_opts draw_opts(struct kit *k, uint64_t *rand, char key[16], char end[16])
{
    struct mvcc_range_opts o = {.key = bytes_str(key_of(draw(rand, KEYS), key)), .end = ALL_KEYS};
    if (draw(rand, 3) == 0) o.key = ALL_KEYS;
    if (draw(rand, 3) == 0) o.end = bytes_str(key_of(draw(rand, 2 * KEYS), end));
    if (draw(rand, 3) == 0) o.limit = (int64_t)draw(rand, KEYS);
    if (draw(rand, 4) == 0) o.mod_min = mvcc_revision(k->m) - (int64_t)draw(rand, 10);
    if (draw(rand, 4) == 0) o.create_max = mvcc_revision(k->m) - (int64_t)draw(rand, 10);
    if (draw(rand, 2) == 0) o.order = MVCC_SORT_ASCEND;
    return o;
}

static void both_walks_find_what_one_would_keep(void **state)
{
    (void)state;
    struct kit k;
    uint64_t rand = 88172645463325252u;
    size_t let_go = 0;
    kit_init(&k);
    for (int i = 0; i < 10; i++)
        write_some(&k, &rand, KEYS / 4);
    for (int i = 0; i < CASES; i++) {
        char key[16], end[16];
        struct mvcc_view v;
        struct mvcc_range all, windowed;
        int64_t rev = draw(&rand, 2) == 0 ? 0 : mvcc_revision(k.m) - 1;
        assert_int_equal(mvcc_view_open(k.m, rev, &v), 0);
        struct mvcc_range_opts o = draw_opts(&k, &rand, key, end);
        mvcc_range_init(&all, &v, &o);
        kit_range_run(&k, &all, MVCC_SLICE_KEYS);
        o.window = WINDOW;
        mvcc_range_init(&windowed, &v, &o);
        read_windowed(&k, &windowed, &all);
        if (mvcc_range_let_go(&windowed)) {
            let_go++;
            mvcc_range_again(&windowed);
            mvcc_view_suspend(&v);
            write_some(&k, &rand, KEYS / 8);
            kit_put(&k, "000000", "the newest");
            assert_int_equal(kit_compact(&k, mvcc_revision(k.m)), 0);
            kit_commit(&k);
            (void)kit_work(&k); /* waits for the view */
            assert_int_equal(mvcc_view_resume(&v), 0);
            read_windowed(&k, &windowed, &all);
        }
        mvcc_range_deinit(&all);
        mvcc_range_deinit(&windowed);
        mvcc_view_close(&v);
        (void)kit_work(&k);
        kit_put(&k, "000001", "so that there is a revision below the current one");
        kit_put(&k, "000002", "");
    }
    assert_in_range(let_go, CASES / 4, CASES);
    kit_deinit(&k);
}

/* A short answer needs no second walk. */
static void what_fits_into_the_window_is_kept(void **state)
{
    (void)state;
    struct kit k;
    struct mvcc_view v;
    struct mvcc_range r;
    char key[16];
    kit_init(&k);
    mvcc_entry_begin(k.m);
    for (uint64_t i = 0; i < KEYS; i++)
        kit_write(&k, key_of(i, key), "v");
    kit_seal(&k);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    struct mvcc_range_opts o = {
        .key = ALL_KEYS, .end = ALL_KEYS, .limit = WINDOW - 1, .window = WINDOW};
    mvcc_range_init(&r, &v, &o);
    kit_range_run(&k, &r, MVCC_SLICE_KEYS);
    assert_false(mvcc_range_let_go(&r));
    assert_int_equal(r.row_count, WINDOW - 1);
    assert_int_equal(r.count, KEYS);
    assert_true(r.more);
    for (size_t i = 0; i < r.row_count; i++)
        assert_int_equal(mvcc_range_row(&r, i)->sub, i);
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
    kit_deinit(&k);
}

static void a_long_answer_costs_a_window(void **state)
{
    (void)state;
    struct kit k;
    struct test_heap *heap = calloc(1, sizeof *heap);
    struct mvcc_view v;
    struct mvcc_range r;
    char key[16];
    test_heap_init(heap);
    kit_prepare(&k);
    k.opts.alloc = &heap->alloc;
    kit_open(&k);
    mvcc_entry_begin(k.m);
    for (uint64_t i = 0; i < KEYS; i++)
        kit_write(&k, key_of(i, key), "v");
    kit_seal(&k);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    size_t before = heap->live_bytes;
    struct mvcc_range_opts o = {.key = ALL_KEYS, .end = ALL_KEYS, .window = WINDOW};
    mvcc_range_init(&r, &v, &o);
    for (int walk = 0; walk < 2; walk++) {
        int rc;
        if (walk > 0) mvcc_range_again(&r);
        do {
            rc = mvcc_range_step(&r, MVCC_SLICE_KEYS, &k.em);
            assert_in_range(heap->live_bytes - before, 0, HELD_BYTES_MAX);
        } while (rc == 1);
        assert_int_equal(rc, 0);
        assert_int_equal(r.row_count, KEYS);
    }
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
    kit_deinit(&k);
    test_heap_check_empty(heap);
    free(heap);
}

static void expect_first_of_all(struct kit *k, struct mvcc_view *v, struct mvcc_range_opts o)
{
    static const size_t LIMITS[] = {1, 7, 600};
    struct mvcc_range all, first;
    mvcc_range_init(&all, v, &o);
    kit_range_run(k, &all, MVCC_SLICE_KEYS);
    for (size_t n = 0; n < sizeof LIMITS / sizeof *LIMITS; n++) {
        o.limit = (int64_t)LIMITS[n];
        mvcc_range_init(&first, v, &o);
        kit_range_run(k, &first, MVCC_SLICE_KEYS);
        assert_true(first.more);
        assert_int_equal(first.count, all.count);
        assert_int_equal(first.row_count, LIMITS[n]);
        assert_in_range(first.row_cap, 0, 3 * (LIMITS[n] + MVCC_SLICE_KEYS));
        for (size_t i = 0; i < first.row_count; i++)
            same_row(mvcc_range_row(&first, i), mvcc_range_row(&all, i));
        mvcc_range_deinit(&first);
    }
    mvcc_range_deinit(&all);
}

/* With a filter, which lets all pass, the limit cuts last in every order. Most rows are equal to many others. */
static void the_first_in_any_order_cost_little_more_than_themselves(void **state)
{
    (void)state;
    struct kit k;
    struct mvcc_view v;
    uint64_t rand = 88172645463325252u;
    kit_init(&k);
    for (int i = 0; i < 10; i++)
        write_some(&k, &rand, KEYS / 4);
    kit_put(&k, "003000", "a");
    kit_put(&k, "004000", "z");
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    struct mvcc_range_opts o = {.key = ALL_KEYS, .end = ALL_KEYS, .mod_min = 1};
    for (o.order = MVCC_SORT_NONE; o.order <= MVCC_SORT_DESCEND; o.order++) {
        for (o.target = MVCC_SORT_KEY; o.target <= MVCC_SORT_VALUE; o.target++)
            expect_first_of_all(&k, &v, o);
    }
    mvcc_view_close(&v);
    kit_deinit(&k);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_in_any_order_cost_little_more_than_themselves),
        cmocka_unit_test(both_walks_find_what_one_would_keep),
        cmocka_unit_test(what_fits_into_the_window_is_kept),
        cmocka_unit_test(a_long_answer_costs_a_window),
    };
    return cmocka_run_group_tests_name("mvcc window", tests, NULL, NULL);
}
