/* Views and what is read through them: ranges, rows, parts of values and history. */
#include "mvcc_kit.h"

static void fill_abc(struct kit *k)
{
    kit_put(k, "c", "1");
    kit_put(k, "a", "3");
    kit_put(k, "b", "2");
    kit_put(k, "a", "0");
}

static void check_range(struct kit *k, struct mvcc_range_opts o, const char *want)
{
    struct mvcc_view v;
    char text[128];
    assert_int_equal(mvcc_view_open(k->m, 0, &v), 0);
    assert_string_equal(kit_text(k, &v, &o, text, sizeof text), want);
    mvcc_view_close(&v);
}

static void range_rules(void **state)
{
    struct kit *k = *state;
    fill_abc(k);
    check_range(k, (struct mvcc_range_opts){.key = S("a")}, "a=0 ");
    check_range(k, (struct mvcc_range_opts){.key = S("aa")}, "");
    check_range(k, (struct mvcc_range_opts){.key = S("a"), .end = S("c")}, "a=0 b=2 ");
    check_range(k, (struct mvcc_range_opts){.key = S("b"), .end = ALL_KEYS}, "b=2 c=1 ");
    check_range(k, (struct mvcc_range_opts){.key = ALL_KEYS, .end = ALL_KEYS}, "a=0 b=2 c=1 ");
    check_range(k, (struct mvcc_range_opts){.key = S("c"), .end = S("a")}, "");
    check_range(k, (struct mvcc_range_opts){.key = S("c"), .end = S("c")}, "");
}

static struct mvcc_range_opts all(enum mvcc_sort_order order, enum mvcc_sort_target target,
                                  int64_t limit)
{
    return (struct mvcc_range_opts){
        .key = ALL_KEYS, .end = ALL_KEYS, .limit = limit, .order = order, .target = target};
}

static void range_sorts(void **state)
{
    struct kit *k = *state;
    fill_abc(k);
    check_range(k, all(MVCC_SORT_ASCEND, MVCC_SORT_KEY, 2), "a=0 b=2 ");
    check_range(k, all(MVCC_SORT_DESCEND, MVCC_SORT_KEY, 0), "c=1 b=2 a=0 ");
    check_range(k, all(MVCC_SORT_DESCEND, MVCC_SORT_KEY, 2), "c=1 b=2 ");
    check_range(k, all(MVCC_SORT_ASCEND, MVCC_SORT_VALUE, 0), "a=0 c=1 b=2 ");
    check_range(k, all(MVCC_SORT_DESCEND, MVCC_SORT_VALUE, 1), "b=2 ");
    check_range(k, all(MVCC_SORT_ASCEND, MVCC_SORT_MOD, 0), "c=1 b=2 a=0 ");
    check_range(k, all(MVCC_SORT_ASCEND, MVCC_SORT_CREATE, 0), "c=1 a=0 b=2 ");
    check_range(k, all(MVCC_SORT_DESCEND, MVCC_SORT_VERSION, 0), "a=0 b=2 c=1 ");
}

static void a_target_without_an_order_sorts_before_the_limit(void **state)
{
    struct kit *k = *state;
    fill_abc(k);
    check_range(k, all(MVCC_SORT_NONE, MVCC_SORT_MOD, 1), "c=1 ");
    check_range(k, all(MVCC_SORT_ASCEND, MVCC_SORT_MOD, 1), "c=1 ");
    check_range(k, all(MVCC_SORT_NONE, MVCC_SORT_MOD, 0), "c=1 b=2 a=0 ");
}

static void filters_come_before_the_limit(void **state)
{
    struct kit *k = *state;
    fill_abc(k);
    struct mvcc_range_opts o = all(MVCC_SORT_NONE, MVCC_SORT_KEY, 1);
    o.mod_max = 4;
    check_range(k, o, "b=2 ");
    o = all(MVCC_SORT_NONE, MVCC_SORT_KEY, 0);
    o.mod_min = 5;
    check_range(k, o, "a=0 ");
    o.mod_min = 0;
    o.create_min = 3;
    o.create_max = 3;
    check_range(k, o, "a=0 ");
}

static void counts_ignore_limit_and_filters(void **state)
{
    struct kit *k = *state;
    fill_abc(k);
    struct mvcc_view v;
    assert_int_equal(mvcc_view_open(k->m, 0, &v), 0);
    struct mvcc_range r;
    struct mvcc_range_opts o = all(MVCC_SORT_NONE, MVCC_SORT_KEY, 1);
    mvcc_range_init(&r, &v, &o);
    kit_range_run(k, &r, 1);
    assert_int_equal(r.count, 3);
    assert_int_equal(r.row_count, 1);
    assert_true(r.more);
    mvcc_range_deinit(&r);
    o.limit = 3;
    o.mod_min = 5;
    mvcc_range_init(&r, &v, &o);
    kit_range_run(k, &r, 1);
    assert_int_equal(r.count, 3);
    assert_int_equal(r.row_count, 1);
    assert_false(r.more);
    mvcc_range_deinit(&r);
    o = (struct mvcc_range_opts){.key = ALL_KEYS, .end = ALL_KEYS, .limit = 1, .count_only = true};
    mvcc_range_init(&r, &v, &o);
    kit_range_run(k, &r, 1);
    assert_int_equal(r.count, 3);
    assert_int_equal(r.row_count, 0);
    assert_false(r.more);
    mvcc_range_deinit(&r);
    o.count_only = false;
    o.no_count = true;
    mvcc_range_init(&r, &v, &o);
    kit_range_run(k, &r, 100);
    assert_int_equal(r.count, 2);
    assert_true(r.more);
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
}

static void ten_thousand_rows_sort_in_slices(void **state)
{
    struct kit *k = *state;
    enum { N = 10000 };
    mvcc_entry_begin(k->m);
    for (int i = 0; i < N; i++) {
        char key[16], value[16];
        snprintf(key, sizeof key, "k%05d", i);
        snprintf(value, sizeof value, "%05d", (i * 7919) % N);
        kit_write(k, key, value);
    }
    kit_seal(k);
    struct mvcc_view v;
    assert_int_equal(mvcc_view_open(k->m, 0, &v), 0);
    struct mvcc_range_opts o = all(MVCC_SORT_DESCEND, MVCC_SORT_VALUE, 0);
    struct mvcc_range r;
    mvcc_range_init(&r, &v, &o);
    kit_range_run(k, &r, MVCC_SLICE_KEYS);
    assert_int_equal(r.row_count, N);
    for (int i = 0; i < N; i++) {
        struct bytes kv;
        struct pb_kv d;
        char want[16];
        snprintf(want, sizeof want, "%05d", N - 1 - i);
        assert_int_equal(mvcc_view_kv(&v, mvcc_range_row(&r, (size_t)i), &kv, &k->em), 0);
        assert_int_equal(pb_kv_decode(kv, &d), 0);
        assert_true(bytes_eq(d.value, S(want)));
    }
    mvcc_range_deinit(&r);
    mvcc_view_close(&v);
}

static void keys_only_strips_value_and_lease(void **state)
{
    struct kit *k = *state;
    mvcc_entry_begin(k->m);
    struct mvcc_row row;
    assert_int_equal(mvcc_write_put(k->m, S("key"), S("value"), 300, &row), 0);
    struct bytes kv, head, lease;
    assert_int_equal(mvcc_write_kv(k->m, &row, true, &kv, &k->em), 0);
    assert_int_equal(mvcc_kv_strip(kv, &head, &lease), 0);
    struct pb_kv d;
    assert_int_equal(pb_kv_decode(head, &d), 0);
    assert_true(bytes_eq(d.key, S("key")));
    assert_int_equal(d.mod_revision, 2);
    assert_int_equal(d.value.len, 0);
    assert_int_equal(d.lease, 0);
    assert_int_equal(pb_kv_decode(lease, &d), 0);
    assert_int_equal(d.lease, 300);
    assert_int_equal(mvcc_kv_strip(bytes_of("\x0a", 1), &head, &lease), E_CORRUPT);
    kit_seal(k);
}

static void a_view_survives_suspension(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    struct mvcc_view v;
    assert_int_equal(mvcc_view_open(k->m, 0, &v), 0);
    mvcc_view_suspend(&v);
    kit_put(k, "a", "2");
    kit_commit(k);
    assert_int_equal(mvcc_view_resume(&v), 0);
    struct mvcc_range_opts o = {.key = S("a")};
    char text[64];
    assert_string_equal(kit_text(k, &v, &o, text, sizeof text), "a=1 ");
    struct mvcc_row row;
    assert_int_equal(mvcc_view_get(&v, S("a"), &row), 0);
    assert_int_equal(row.mod, 2);
    assert_int_equal(mvcc_view_get(&v, S("b"), &row), E_NOTFOUND);
    mvcc_view_close(&v);
}

static void a_pin_that_is_too_old_is_broken(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_commit(k);
    struct mvcc_view v, waiting;
    assert_int_equal(mvcc_view_open(k->m, 2, &v), 0);
    assert_int_equal(mvcc_view_open(k->m, 2, &waiting), 0);
    mvcc_view_suspend(&waiting);
    kit_compact(k, 3);
    kit_commit(k);
    assert_false(kit_work(k));
    mvcc_tick(k->m, 60001);
    assert_true(kit_work(k));
    struct mvcc_row row = {.mod = 2};
    struct bytes kv;
    assert_int_equal(mvcc_view_get(&v, S("a"), &row), E_INTR);
    row = (struct mvcc_row){.mod = 2};
    assert_int_equal(mvcc_view_kv(&v, &row, &kv, &k->em), E_INTR);
    assert_int_equal(mvcc_view_resume(&waiting), E_INTR);
    mvcc_view_close(&v);
    mvcc_view_close(&waiting);
}

static unsigned damage_reports;

static void count_damage(struct backend_read *r, const char *what)
{
    damage_reports++;
}

/* The writer keeps its transaction across a retirement, as it must not. */
static void a_row_is_read_again_before_the_store_is_called_damaged(void **state)
{
    struct kit *k = *state;
    struct bytes kv;
    k->backend.face.damaged = count_damage;
    const struct mvcc_row stored = kit_put(k, "a", "1");
    kit_commit(k);
    const struct mvcc_row frozen = kit_put(k, "b", "2");
    kit_swap(k);
    mvcc_entry_begin(k->m);
    assert_int_equal(mvcc_write_kv(k->m, &stored, true, &kv, &k->em), 0);
    kit_commit(k);
    assert_int_equal(mvcc_write_kv(k->m, &frozen, true, &kv, &k->em), 0);
    assert_string_equal(k->em.text, "");
    assert_int_equal(damage_reports, 0);
    const struct mvcc_row missing = {.mod = frozen.mod, .sub = 1};
    assert_int_equal(mvcc_write_kv(k->m, &missing, true, &kv, &k->em), E_CORRUPT);
    assert_int_equal(damage_reports, 1);
    kit_seal(k);
    assert_true(mvcc_write_rests(k->m));
    struct mvcc_view v;
    assert_int_equal(mvcc_view_open(k->m, 0, &v), 0);
    assert_int_equal(mvcc__view_deletion(&v, &stored, &kv, &k->em), E_CORRUPT);
    assert_int_equal(damage_reports, 2);
    mvcc_view_close(&v);
}

static void many_views_pin_at_once(void **state)
{
    struct kit *k = *state;
    enum { N = 200 };
    static struct mvcc_view v[N];
    for (int i = 0; i < N; i++) {
        kit_put(k, "a", "1");
        assert_int_equal(mvcc_view_open(k->m, 0, &v[i]), 0);
    }
    kit_compact(k, N);
    kit_commit(k);
    for (int i = 0; i < N; i++) {
        if (i < N - 2) assert_false(kit_work(k));
        mvcc_view_close(&v[i]);
    }
    assert_true(kit_work(k));
}

static void history_joins_backend_and_runs(void **state)
{
    struct kit *k = *state;
    for (int i = 0; i < 4; i++) {
        kit_put(k, "a", "1");
    }
    kit_commit(k);
    kit_del(k, "a");
    kit_put(k, "a", "1");
    kit_swap(k);
    kit_put(k, "b", "1");
    struct mvcc_view v;
    assert_int_equal(mvcc_view_open_history(k->m, 3, &v), 0);
    kit_store(k, NULL); /* the backend now has what the frozen run has too */
    kit_put(k, "b", "2");
    struct mvcc_history h;
    mvcc_history_init(&h, &v, 3, v.rev);
    struct mvcc_change c;
    for (int64_t want = 3; want <= 8; want++) {
        assert_int_equal(mvcc_history_next(&h, &c, &k->em), 0);
        assert_int_equal(c.main, want);
        assert_int_equal(c.sub, 0);
        assert_int_equal(c.deletion, want == 6);
    }
    assert_int_equal(mvcc_history_next(&h, &c, &k->em), E_NOTFOUND);
    mvcc_history_deinit(&h);
    mvcc_view_close(&v);
    kit_retire(k);
}

static const struct backend *parted;

/* Gives a row in parts, as a backend does that compresses. */
static int get_part(struct backend_read *r, struct bytes key, size_t offset,
                    struct backend_part *part)
{
    const size_t most = part->glance ? 2 * BACKEND_GLANCE_BYTES : BACKEND_PART_BYTES;
    struct bytes row = BYTES_EMPTY;
    assert_int_equal(parted->get(r, TABLE_KEY, key, &row), 0);
    part->whole_bytes = row.len;
    part->bytes = bytes_of(row.data + offset, row.len - offset < most ? row.len - offset : most);
    return 0;
}

static void a_comparison_reads_only_the_parts_of_a_value_that_it_needs(void **state)
{
    static const size_t COMMON[] = {0, 700, 2 * BACKEND_GLANCE_BYTES, BACKEND_PART_BYTES};
    static char text[2 * BACKEND_PART_BYTES];
    struct kit *k = *state;
    struct mvcc_view v;
    memset(text, 'x', sizeof text - 1);
    const struct mvcc_row row = kit_put(k, "key", text);
    kit_commit(k);
    parted = &k->backend.face;
    k->backend.face.get_part = get_part;
    assert_int_equal(mvcc_view_open(k->m, 0, &v), 0);
    for (size_t i = 0; i < sizeof COMMON / sizeof *COMMON; i++) {
        const size_t head = 15; /* the fields before the value, and its tag and length */
        const size_t read = i < 2    ? 2 * BACKEND_GLANCE_BYTES - head
                            : i == 2 ? BACKEND_PART_BYTES - head
                                     : sizeof text - 1;
        struct mvcc_value value = {.like = bytes_of(text, COMMON[i]), .beyond = 1};
        assert_int_equal(mvcc_view_value(&v, &row, &value, &k->em), 0);
        assert_int_equal(value.common, COMMON[i]);
        assert_true(bytes_eq(value.start, bytes_of(text, read)));
    }
    mvcc_view_close(&v);
}

static void a_comparison_finds_the_first_difference_and_reads_on_only_if_it_must(void **state)
{
    static const char TEXT[] = "the quick brown fox jumps over the lazy dog, and then back";
    static char text[2 * BACKEND_PART_BYTES];
    struct kit *k = *state;
    struct mvcc_view v;
    const struct mvcc_row row = kit_put(k, "a", TEXT);
    memset(text, 'x', sizeof text - 1);
    const struct mvcc_row long_row = kit_put(k, "key", text);
    kit_commit(k);
    parted = &k->backend.face;
    k->backend.face.get_part = get_part;
    assert_int_equal(mvcc_view_open(k->m, 0, &v), 0);
    for (size_t at = 0; at < sizeof TEXT; at++) {
        char like[sizeof TEXT];
        memcpy(like, TEXT, sizeof TEXT);
        like[at] = '!';
        struct mvcc_value value = {.like = bytes_of(like, sizeof like), .beyond = 1};
        mvcc_view_rest(&v);
        k->backend.fail_in = 3; /* a transaction and one read are enough */
        assert_int_equal(mvcc_view_value(&v, &row, &value, NULL), 0);
        assert_true(value.common == at && bytes_eq(value.start, S(TEXT)));
    }
    enum { GLANCE = 2 * BACKEND_GLANCE_BYTES - 15, PART = BACKEND_PART_BYTES - 15 };
    static const size_t CASES[][3] = {{GLANCE - 9, 9, GLANCE},
                                      {GLANCE - 9, 10, PART},
                                      {0, BACKEND_GLANCE_BYTES - 1, GLANCE},
                                      {0, BACKEND_GLANCE_BYTES, PART}};
    k->backend.fail_in = 0;
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        struct mvcc_value value = {.like = bytes_of(text, CASES[i][0]), .beyond = CASES[i][1]};
        assert_int_equal(mvcc_view_value(&v, &long_row, &value, NULL), 0);
        assert_int_equal(value.start.len, CASES[i][2]);
    }
    mvcc_view_close(&v);
}

static void the_index_knows_the_length_and_the_lease_of_a_newest_row(void **state)
{
    struct kit *k = *state;
    for (int64_t lease = 1; lease <= 3; lease++) {
        mvcc_entry_begin(k->m);
        assert_int_equal(mvcc_write_put(k->m, S("a"), S("v"), lease, NULL), 0);
        kit_seal(k);
        for (int64_t rev = 2; rev <= lease + 1; rev++) {
            struct mvcc_view v;
            struct mvcc_range r;
            struct mvcc_row row;
            assert_int_equal(mvcc_view_open(k->m, rev, &v), 0);
            mvcc_range_init(&r, &v, &(struct mvcc_range_opts){.key = S("a")});
            kit_range_run(k, &r, 1);
            assert_int_equal(mvcc_view_get(&v, S("a"), &row), 0);
            assert_int_equal(row.kv_bytes, rev == lease + 1 ? 14 : 0);
            assert_int_equal(mvcc_range_row(&r, 0)->kv_bytes, row.kv_bytes);
            assert_true(row.kv_bytes == 0 || (row.lease == lease && r.rows->lease == lease));
            mvcc_range_deinit(&r);
            mvcc_view_close(&v);
        }
    }
}

static void revision_one_is_a_revision_like_any_other(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer answer = {0};
    struct mvcc_view v;
    kit_put(k, "a", "1");
    assert_int_equal(kit_hash(k, 1, &answer), 0);
    assert_int_equal(answer.hash_rev, 1);
    mvcc_entry_begin(k->m);
    assert_int_equal(mvcc_view_open_entry(k->m, 1, &v), 0);
    kit_seal(k);
    assert_int_equal(kit_compact(k, 2), 0);
    kit_commit(k);
    assert_int_equal(kit_hash(k, 1, &answer), E_COMPACTED);
    assert_false(kit_work(k));
    mvcc_view_close(&v);
}

static void a_key_that_was_moved_is_read_from_its_row_and_checked(void **state)
{
    struct kit *k = *state;
    struct mvcc_row row = kit_put(k, "ab", "1");
    struct mvcc_view v;
    struct bytes key;
    row.moves = 1;
    assert_int_equal(mvcc_view_open(k->m, 0, &v), 0);
    assert_int_equal(mvcc_view_lock_keys(&v), 0);
    for (row.key_len = 1; row.key_len <= 2; row.key_len++)
        assert_int_equal(mvcc_view_key(&v, &row, &key), row.key_len == 2 ? 0 : E_CORRUPT);
    mvcc_view_unlock_keys(&v);
    mvcc_view_close(&v);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, kit_setup, kit_teardown)
    const struct CMUnitTest tests[] = {
        T(range_rules),
        T(range_sorts),
        T(a_target_without_an_order_sorts_before_the_limit),
        T(filters_come_before_the_limit),
        T(counts_ignore_limit_and_filters),
        T(ten_thousand_rows_sort_in_slices),
        T(keys_only_strips_value_and_lease),
        T(a_view_survives_suspension),
        T(a_pin_that_is_too_old_is_broken),
        T(a_row_is_read_again_before_the_store_is_called_damaged),
        T(many_views_pin_at_once),
        T(history_joins_backend_and_runs),
        T(a_comparison_reads_only_the_parts_of_a_value_that_it_needs),
        T(a_comparison_finds_the_first_difference_and_reads_on_only_if_it_must),
        T(the_index_knows_the_length_and_the_lease_of_a_newest_row),
        T(revision_one_is_a_revision_like_any_other),
        T(a_key_that_was_moved_is_read_from_its_row_and_checked),
    };
    return cmocka_run_group_tests_name("mvcc reads", tests, NULL, NULL);
}
