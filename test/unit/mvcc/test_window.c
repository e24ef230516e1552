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

/* --- every combination of options, on few keys --- */

enum { FEW = 7 };

static int64_t field_of(const struct mvcc_row *row, enum mvcc_sort_target target)
{
    const int64_t fields[] = {row->key[0], row->version, row->create, row->mod, row->key[0] % 3};
    return fields[target];
}

static void expect_plain_answer(struct mvcc_view *v, const struct mvcc_range *all,
                                const struct mvcc_range_opts *o, size_t slice)
{
    const struct mvcc_row *rows[FEW];
    const int64_t sign = o->order == MVCC_SORT_DESCEND ? -1 : 1;
    struct mvcc_range r;
    size_t n = 0;
    for (size_t i = 0; i < FEW && !o->count_only; i++) {
        const struct mvcc_row *row = mvcc_range_row(all, i);
        if (row->mod < o->mod_min || (o->mod_max != 0 && row->mod > o->mod_max)) continue;
        if (row->create < o->create_min || (o->create_max != 0 && row->create > o->create_max))
            continue;
        size_t at = n++;
        for (; at > 0 && sign * field_of(row, o->target) < sign * field_of(rows[at - 1], o->target);
             at--)
            rows[at] = rows[at - 1];
        rows[at] = row;
    }
    mvcc_range_init(&r, v, o);
    while (mvcc_range_step(&r, slice, NULL) == 1)
        assert_in_range(mvcc_range_ready(&r), 0,
                        !r.windowed    ? 0
                        : o->limit > 0 ? (size_t)o->limit
                                       : n);
    assert_int_equal(mvcc_range_step(&r, slice, NULL), 0);
    assert_int_equal(r.count, FEW);
    assert_int_equal(r.more, o->limit > 0 && n > (size_t)o->limit);
    assert_int_equal(r.row_count, r.more ? (size_t)o->limit : n);
    for (size_t i = 0; i < r.row_count; i++)
        same_row(mvcc_range_row(&r, i), rows[i]);
    mvcc_range_deinit(&r);
}

static void put_few(struct kit *k)
{
    kit_init(k);
    for (const char *c = "dbfagcebdbf"; *c != '\0'; c++)
        kit_put(k, (char[]){*c, '\0'}, (char[]){(char)('0' + *c % 3), '\0'});
}

static void all_options_agree_with_a_plain_sort(void **state)
{
    static const int64_t LIMITS[] = {0, 1, 2, FEW - 1, FEW};
    static const int64_t BOUNDS[] = {0, 1, 3, 6, 11};
    struct kit k;
    struct mvcc_view v;
    struct mvcc_range all;
    put_few(&k);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    mvcc_range_init(&all, &v, &(struct mvcc_range_opts){.key = ALL_KEYS, .end = ALL_KEYS});
    kit_range_run(&k, &all, FEW);
    for (size_t n = 0; n < (size_t)3 * 5 * 5 * 5 * 4 * 2; n++) {
        struct mvcc_range_opts o = all.o;
        int64_t *bounds[] = {&o.mod_min, &o.mod_max, &o.create_min, &o.create_max};
        o.order = (enum mvcc_sort_order)(n % 3);
        o.target = (enum mvcc_sort_target)(n / 3 % 5);
        o.limit = LIMITS[n / 15 % 5];
        *bounds[n / 375 % 4] = BOUNDS[n / 75 % 5];
        o.window = n / 1500 * WINDOW;
        o.count_only = n % 31 == 0;
        expect_plain_answer(&v, &all, &o, 1 + n % 4);
    }
    mvcc_range_deinit(&all);
    mvcc_view_close(&v);
    kit_deinit(&k);
}

static void a_range_takes_the_steps_and_the_memory_that_its_answer_needs(void **state)
{
    /* A sort moves each row once in each of its passes. */
    const struct {
        struct mvcc_range_opts o;
        size_t slice, steps, allocations;
    } RANGES[] = {{{.key = S("c")}, 9, 1, 0},
                  {{.key = S("c"), .target = MVCC_SORT_MOD}, 9, 1, 0},
                  {{.key = S("a"), .end = S("z"), .count_only = true}, 1, 1, 0},
                  {{.key = S("a"), .end = S("z")}, 9, 1, 1},
                  {{.key = S("a"), .end = S("z"), .limit = 2, .no_count = true}, 1, 3, 3},
                  {{.key = S("a"), .end = S("e"), .order = MVCC_SORT_DESCEND}, 2, 2, 3},
                  {{.key = S("a"), .end = S("e"), .target = MVCC_SORT_MOD}, 4, 1 + 2, 3},
                  {{.key = S("a"), .end = S("z"), .target = MVCC_SORT_MOD}, 1, 7 + 3 * 7, 8}};
    struct kit k;
    struct test_heap heap;
    struct mvcc_view v;
    put_few(&k);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    for (size_t i = 0; i < sizeof RANGES / sizeof *RANGES; i++) {
        struct mvcc_range r;
        size_t steps = 1;
        test_heap_init(&heap);
        k.alloc = heap.alloc;
        mvcc_range_init(&r, &v, &RANGES[i].o);
        while (mvcc_range_step(&r, RANGES[i].slice, NULL) == 1)
            steps++;
        mvcc_range_deinit(&r);
        test_heap_check_empty(&heap);
        assert_int_equal(steps, RANGES[i].steps);
        assert_int_equal(heap.allocation_count, RANGES[i].allocations);
    }
    k.alloc = plain_heap;
    mvcc_view_close(&v);
    kit_deinit(&k);
}

static bool gets_a_turn(struct mvcc_view *v, enum mvcc_sort_target target)
{
    struct mvcc_range r;
    mvcc_range_init(&r, v, &(struct mvcc_range_opts){.key = S("a"), .target = target});
    const int rc = mvcc_range_step(&r, 9, NULL);
    assert_int_equal(rc, r.count == 0);
    mvcc_range_deinit(&r);
    return rc == 0;
}

static void only_so_many_sorts_by_value_run_at_once_and_an_entry_never_waits(void **state)
{
    static struct mvcc_range sorts[VALUE_SORTS_MAX];
    const struct mvcc_range_opts o = {.key = ALL_KEYS, .end = ALL_KEYS, .target = MVCC_SORT_VALUE};
    struct kit k;
    struct mvcc_view v, of_entry;
    put_few(&k);
    mvcc_entry_begin(k.m);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    assert_int_equal(mvcc_view_open_entry(k.m, 0, &of_entry), 0);
    for (size_t i = 0; i < VALUE_SORTS_MAX; i++) {
        assert_true(gets_a_turn(&v, MVCC_SORT_VALUE));
        mvcc_range_init(&sorts[i], &v, &o);
        assert_int_equal(mvcc_range_step(&sorts[i], 1, NULL), 1);
    }
    assert_true(gets_a_turn(&v, MVCC_SORT_MOD) && gets_a_turn(&of_entry, MVCC_SORT_VALUE));
    assert_false(gets_a_turn(&v, MVCC_SORT_VALUE));
    kit_range_run(&k, &sorts[0], 1);
    assert_true(gets_a_turn(&v, MVCC_SORT_VALUE));
    for (size_t i = 0; i < VALUE_SORTS_MAX; i++)
        mvcc_range_deinit(&sorts[i]);
    assert_int_equal(k.m->value_sorts, 0);
    mvcc_view_close(&v);
    mvcc_view_close(&of_entry);
    kit_deinit(&k);
}

static void a_row_that_is_thinned_out_or_let_go_is_not_forgotten(void **state)
{
    struct kit k;
    struct mvcc_view v;
    struct mvcc_range r;
    char key[16];
    kit_init(&k);
    for (uint64_t i = 0; i <= WINDOW; i++)
        kit_put(&k, key_of(i, key), "v");
    kit_del(&k, key);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    struct mvcc_range_opts o = {
        .key = ALL_KEYS, .end = ALL_KEYS, .limit = 1, .target = MVCC_SORT_MOD};
    mvcc_range_init(&r, &v, &o);
    kit_range_run(&k, &r, WINDOW); /* no row follows the thinning */
    assert_true(r.more);
    mvcc_range_deinit(&r);
    o = (struct mvcc_range_opts){.key = ALL_KEYS, .end = ALL_KEYS, .window = WINDOW};
    mvcc_range_init(&r, &v, &o);
    assert_int_equal(mvcc_range_step(&r, 1, NULL), 1);
    kit_range_run(&k, &r, WINDOW);
    assert_true(mvcc_range_let_go(&r));
    mvcc_range_deinit(&r);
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
        cmocka_unit_test(all_options_agree_with_a_plain_sort),
        cmocka_unit_test(a_range_takes_the_steps_and_the_memory_that_its_answer_needs),
        cmocka_unit_test(only_so_many_sorts_by_value_run_at_once_and_an_entry_never_waits),
        cmocka_unit_test(a_row_that_is_thinned_out_or_let_go_is_not_forgotten),
    };
    return cmocka_run_group_tests_name("mvcc window", tests, NULL, NULL);
}
