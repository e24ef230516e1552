/* Sorts by value: the order, and how many rows are read for it. */
#include "mvcc_kit.h"

#include "base/endian.h"
#include "base/prng.h"
#include "mvcc/values.h"

enum { ROWS = 300, NEAR_REVISIONS = 64, VALUE_BYTES_MAX = 30000 };

enum family {
    SHORT, /* many are equal, empty, or the beginning of another */
    EQUAL,
    COMMON,   /* they differ after a long beginning */
    KINDS,    /* there are five such beginnings */
    STAIRCASE /* each is the beginning of the next */
};

static char values[ROWS][VALUE_BYTES_MAX + 1];
static struct backend real;
static size_t reads, steps_back;
static uint64_t last_read;

static int get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    reads++;
    steps_back += endian_load_be64(key.data) + NEAR_REVISIONS < last_read;
    last_read = endian_load_be64(key.data);
    return real.get(r, t, key, value);
}

static void make_value(enum family family, size_t i, struct prng *p)
{
    const size_t common = family == SHORT ? 0 : family == STAIRCASE ? i * 100 : 5000;
    const size_t len = common + (family == EQUAL || family == STAIRCASE ? 0 : prng_below(p, 6));
    memset(values[i], family == KINDS ? 'a' + (int)(i % 5) : 'b', common);
    for (size_t at = common; at < len; at++)
        values[i][at] = "ab\xf0"[prng_below(p, 3)];
    values[i][len] = '\0';
}

static void expect_order(const struct mvcc_range *r)
{
    assert_int_equal(r->row_count, ROWS);
    for (size_t i = 1; i < ROWS; i++) {
        const uint32_t a = mvcc_range_row(r, i - 1)->sub;
        const uint32_t b = mvcc_range_row(r, i)->sub;
        const int order = strcmp(values[a], values[b]);
        assert_true(order == 0 ? a < b : (order < 0) == (r->o.order == MVCC_SORT_ASCEND));
    }
}

static void sort(enum family family, size_t reads_per_row_max)
{
    struct kit k;
    struct prng p;
    struct mvcc_view v;
    prng_init(&p, family);
    kit_init(&k);
    real = k.backend.face;
    k.backend.face.get = get;
    mvcc_entry_begin(k.m);
    for (size_t i = 0; i < ROWS; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "%04zu", i);
        make_value(family, i, &p);
        kit_write(&k, key, values[i]);
    }
    kit_seal(&k);
    kit_commit(&k);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    struct mvcc_range_opts o = {.key = ALL_KEYS, .end = ALL_KEYS, .target = MVCC_SORT_VALUE};
    for (o.order = MVCC_SORT_ASCEND; o.order <= MVCC_SORT_DESCEND; o.order++) {
        struct mvcc_range r;
        reads = 0;
        mvcc_range_init(&r, &v, &o);
        while (mvcc_range_step(&r, 7, &k.em) == 1)
            assert_int_equal(k.backend.open_reads, 0);
        expect_order(&r);
        assert_in_range(reads, ROWS, reads_per_row_max * ROWS);
        mvcc_range_deinit(&r);
    }
    mvcc_view_close(&v);
    kit_deinit(&k);
}

static void ordinary_values_are_read_once(void **state)
{
    sort(SHORT, 1);
    sort(EQUAL, 1);
    sort(COMMON, 1);
}

static void several_long_beginnings_take_few_rounds(void **state)
{
    sort(KINDS, 2);
    sort(STAIRCASE, 4);
}

static void values_are_read_in_the_order_of_the_store(void **state)
{
    enum { MANY = 17000 }; /* more than one step orders */
    struct kit k;
    struct mvcc_view v;
    struct mvcc_range r;
    kit_init(&k);
    real = k.backend.face;
    k.backend.face.get = get;
    for (size_t i = 0; i < MANY; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "%05zu", i * 77 % MANY);
        (void)snprintf(values[0], sizeof *values, "%05zu", MANY - i);
        (void)kit_put(&k, key, values[0]);
    }
    kit_commit(&k);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    const struct mvcc_range_opts o = {.key = ALL_KEYS, .end = ALL_KEYS, .target = MVCC_SORT_VALUE};
    steps_back = last_read = 0;
    mvcc_range_init(&r, &v, &o);
    while (mvcc_range_step(&r, 7, &k.em) == 1)
        assert_in_range(steps_back, 0, 2); /* from the pivot, and to the second block */
    for (size_t i = 0; i < MANY; i++)
        assert_int_equal(mvcc_range_row(&r, i)->mod, MANY + 1 - i);
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
    kit_deinit(&k);
}

enum { AHEAD = 3 };
static size_t asks[2], ahead;

static void ask(struct backend_read *r, struct bytes key, enum backend_ask what)
{
    const size_t early = what == BACKEND_ASK_LEAVES ? ahead : ahead / 2;
    assert_int_equal(reads, asks[what] > early ? asks[what] - early : 0);
    assert_int_equal(key.len, REV_KEY_BYTES);
    asks[what]++;
}

static void a_fetch_asks_for_a_few_rows_ahead(void **state)
{
    (void)state;
    enum { COUNT = 10 };
    struct kit k;
    struct mvcc_row rows[COUNT];
    kit_init(&k);
    real = k.backend.face;
    k.backend.face.get = get;
    k.backend.face.ask = ask;
    for (size_t i = 0; i < COUNT; i++)
        rows[i] = (struct mvcc_row){.mod = 2 + (int64_t)i};
    for (ahead = 0; ahead <= AHEAD; ahead++) {
        reads = asks[0] = asks[1] = 0;
        assert_int_equal(mvcc_fetch_rows(k.m, rows, COUNT, SIZE_MAX, ahead), COUNT);
        assert_int_equal(asks[BACKEND_ASK_LEAVES], ahead > 0 ? COUNT : 0);
        assert_int_equal(asks[BACKEND_ASK_OVERFLOW], ahead > 0 ? COUNT : 0);
    }
    kit_deinit(&k);
}

static size_t glance_bytes;

static int glance(struct backend_read *r, struct bytes key, size_t offset,
                  struct backend_part *part)
{
    const size_t most = part->glance ? glance_bytes : SIZE_MAX;
    const int rc = backend_get_part(&real, r, key, offset, part);
    if (part->bytes.len > most) part->bytes.len = most;
    return rc;
}

/* Two pairs differ in their first byte, and the values of a pair only in their last. */
static void the_order_does_not_depend_on_where_a_glance_ends(void **state)
{
    struct kit k;
    struct mvcc_view v;
    kit_init(&k);
    real = k.backend.face;
    k.backend.face.get_part = glance;
    for (int i = 0; i < 4; i++) {
        (void)snprintf(values[0], sizeof *values, "%d%02000d", i % 2, 3 - i);
        (void)kit_put(&k, (char[]){(char)('a' + i), '\0'}, values[0]);
    }
    kit_commit(&k);
    assert_int_equal(mvcc_view_open(k.m, 0, &v), 0);
    struct mvcc_range_opts o = {.key = ALL_KEYS, .end = ALL_KEYS, .target = MVCC_SORT_VALUE};
    for (glance_bytes = 1; glance_bytes < BACKEND_GLANCE_BYTES; glance_bytes++) {
        struct mvcc_range r;
        size_t most_spent = 0;
        o.order = glance_bytes % 7 == 0 ? MVCC_SORT_DESCEND : MVCC_SORT_ASCEND;
        mvcc_range_init(&r, &v, &o);
        while (mvcc_range_step(&r, 1, &k.em) == 1) {
            if (mvcc_values_spent(r.values) > most_spent) most_spent = mvcc_values_spent(r.values);
        }
        assert_int_equal(most_spent, 1 + 2002 / MVCC_BYTES_PER_ROW);
        for (size_t i = 0; i < 4; i++)
            assert_int_equal(*mvcc_range_row(&r, i)->key,
                             "cadb"[o.order == MVCC_SORT_ASCEND ? i : 3 - i]);
        mvcc_range_deinit(&r);
    }
    mvcc_view_close(&v);
    kit_deinit(&k);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ordinary_values_are_read_once),
        cmocka_unit_test(several_long_beginnings_take_few_rounds),
        cmocka_unit_test(values_are_read_in_the_order_of_the_store),
        cmocka_unit_test(a_fetch_asks_for_a_few_rows_ahead),
        cmocka_unit_test(the_order_does_not_depend_on_where_a_glance_ends),
    };
    return cmocka_run_group_tests_name("mvcc values", tests, NULL, NULL);
}
