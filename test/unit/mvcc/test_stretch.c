/* A compaction skips the rows that stay, and has the result of one that reads them all. */
#include "base/prng.h"
#include "mvcc/replace.h"
#include "mvcc_kit.h"
#include "test_heap.h"

enum { KEYS = 1500, STRETCH_ROWS = 64 };

static size_t rows_read;
static int (*plain_next)(struct backend_cursor *, struct bytes *, struct bytes *);

static int counted_next(struct backend_cursor *c, struct bytes *key, struct bytes *value)
{
    rows_read++;
    return plain_next(c, key, value);
}

static void change(struct kit *k, uint64_t number, bool deletes)
{
    char key[24];
    (void)snprintf(key, sizeof key, "k%u", (unsigned)number);
    if (deletes) {
        kit_erase(k, S(key), BYTES_EMPTY);
    } else {
        kit_write(k, key, key);
    }
}

static void put(struct kit *k, uint64_t number)
{
    mvcc_entry_begin(k->m);
    change(k, number, false);
    kit_seal(k);
}

/* Returns the compaction's hash. */
static uint32_t compact(struct kit *k, int64_t back)
{
    struct mvcc_hash_answer hashes[MVCC_HASHES_KEPT];
    const int64_t rev = mvcc_revision(k->m) - back;
    assert_int_equal(kit_compact(k, rev), 0);
    kit_commit(k);
    rows_read = 0;
    assert_true(kit_work(k));
    assert_true(mvcc_hash_remembered(k->m, hashes) > 0);
    assert_int_equal(hashes[0].hash_rev, rev);
    return hashes[0].hash;
}

static void begin(struct kit *k, bool reads_all)
{
    kit_prepare(k);
    plain_next = k->backend.face.next;
    k->backend.face.next = counted_next;
    k->opts.compaction_reads_all = reads_all;
    kit_open(k);
}

static void fill(struct kit *k, bool reads_all)
{
    begin(k, reads_all);
    for (uint64_t i = 0; i < KEYS; i++)
        put(k, i * 7 % KEYS);
    compact(k, 0);
}

static size_t rows_read_for_one_deletion(bool reads_all)
{
    struct kit k;
    fill(&k, reads_all);
    put(&k, 700);
    compact(&k, 0);
    assert_int_equal(fake_backend_count(&k.backend, TABLE_KEY), KEYS);
    kit_deinit(&k);
    return rows_read;
}

static void one_deletion_reads_one_stretch(void **state)
{
    assert_in_range(rows_read_for_one_deletion(false), 1, STRETCH_ROWS + 1);
}

static void all_rows_are_read_on_request(void **state)
{
    assert_int_equal(rows_read_for_one_deletion(true), KEYS + 1);
}

static void a_store_whose_keys_are_all_skipped_has_one_hash(void **state)
{
    struct kit k;
    struct mvcc_hash_answer answer;
    fill(&k, false);
    kit_put(&k, "brief", "1");
    kit_del(&k, "brief");
    const uint32_t hash = compact(&k, 0);
    assert_int_equal(kit_hash(&k, mvcc_revision(k.m), &answer), 0);
    assert_int_equal(answer.other_hash, hash);
    kit_deinit(&k);
}

/* A few transactions, on hot keys or on any; rarely, the deletion of many keys or of all. */
static uint32_t random_round(struct kit *k, uint64_t round)
{
    struct prng dice;
    prng_init(&dice, round);
    for (int i = 0; i < 3; i++)
        put(k, prng_below(&dice, KEYS));
    for (uint64_t entries = prng_below(&dice, 6); entries > 0; entries--) {
        mvcc_entry_begin(k->m);
        const uint64_t keys = prng_below(&dice, 2) == 0 ? 4 : KEYS;
        for (uint64_t n = 1 + prng_below(&dice, 3); n > 0; n--) {
            const bool deletes = prng_below(&dice, 3) == 0;
            change(k, prng_below(&dice, keys), deletes);
        }
        kit_seal(k);
    }
    mvcc_entry_begin(k->m);
    if (round % 100 == 50) kit_erase(k, S("k"), S(round < 200 ? "k3" : "l"));
    kit_seal(k);
    return compact(k, round == 250 ? 0 : (int64_t)prng_below(&dice, 3));
}

static void skipping_changes_neither_hash_nor_rows_nor_index(void **state)
{
    struct kit skips;
    struct kit reads;
    fill(&skips, false);
    fill(&reads, true);
    for (uint64_t round = 0; round < 300; round++) {
        assert_int_equal(random_round(&skips, round), random_round(&reads, round));
        assert_int_equal(fake_backend_count(&skips.backend, TABLE_KEY),
                         fake_backend_count(&reads.backend, TABLE_KEY));
        assert_int_equal(mvcc_key_count(skips.m), mvcc_key_count(reads.m));
        if (round % 40 == 7) kit_crash(&skips);
    }
    kit_deinit(&skips);
    kit_deinit(&reads);
}

static size_t bytes_left_of_a_replaced_store(bool reads_all)
{
    struct test_heap heap;
    struct kit k;
    test_heap_init(&heap);
    kit_prepare(&k);
    k.alloc = heap.alloc;
    k.opts.compaction_reads_all = reads_all;
    kit_open(&k);
    put(&k, 1);
    compact(&k, 0);
    struct mvcc *old = k.m;
    kit_open(&k);
    mvcc_replace(old, k.m);
    mvcc_release(old);
    const size_t bytes = heap.live_bytes;
    mvcc_free(old);
    kit_deinit(&k);
    return bytes;
}

static void a_replaced_store_keeps_no_sums(void **state)
{
    assert_int_equal(bytes_left_of_a_replaced_store(false), bytes_left_of_a_replaced_store(true));
}

static void a_stretch_has_at_most_64_rows_and_128_kib_and_is_found_at_its_start(void **state)
{
    /* The bytes of each row, and the rows of a full stretch. */
    static const uint32_t CASES[][2] = {{1, 64}, {32768, 4}, {32769, 3}, {200000, 1}};
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        const uint32_t rows = CASES[i][1];
        struct mvcc_stretches s;
        mvcc__stretches_init(&s, &plain_heap, 9, 0);
        for (uint32_t n = 1; n <= 3 * rows; n++)
            mvcc__stretches_add(
                &s, (struct mvcc_stretch){.end = {0, n}, .bytes = CASES[i][0], .rows = 1}, 0);
        mvcc__stretches_close(&s, 0);
        for (uint32_t n = 0; n <= 3 * rows; n++) {
            const struct mvcc_stretch *found = mvcc__stretches_at(&s, (struct mvcc_rev){0, n});
            assert_int_equal(found != NULL ? found->rows : 0,
                             n % rows == 0 && n < 3 * rows ? rows : 0);
        }
        mvcc__stretches_deinit(&s);
    }
}

/* Each letter is put, and each full stop is a compaction. Returns the hash of the last. */
static uint32_t hash_of_long_rows(size_t value_bytes, bool reads_all)
{
    static char value[100001];
    uint32_t hash = 0;
    struct kit k;
    begin(&k, reads_all);
    memset(value, 'v', value_bytes);
    value[value_bytes] = '\0';
    for (const char *c = "aabcdefghi.g.e."; *c != '\0'; c++) {
        if (*c == '.') hash = compact(&k, 0);
        if (*c != '.') kit_put(&k, (char[]){*c, '\0'}, value);
    }
    kit_deinit(&k);
    return hash;
}

/* The row that goes is in a stretch of three rows, or of one. The other row that is read is new. */
static void a_batch_ends_before_a_stretch_that_is_skipped(void **state)
{
    for (size_t rows = 1; rows <= 3; rows += 2) {
        const uint32_t hash = hash_of_long_rows(100000 / rows, true);
        assert_int_equal(hash_of_long_rows(100000 / rows, false), hash);
        assert_int_equal(rows_read, rows + 1);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_deletion_reads_one_stretch),
        cmocka_unit_test(all_rows_are_read_on_request),
        cmocka_unit_test(a_store_whose_keys_are_all_skipped_has_one_hash),
        cmocka_unit_test(skipping_changes_neither_hash_nor_rows_nor_index),
        cmocka_unit_test(a_replaced_store_keeps_no_sums),
        cmocka_unit_test(a_stretch_has_at_most_64_rows_and_128_kib_and_is_found_at_its_start),
        cmocka_unit_test(a_batch_ends_before_a_stretch_that_is_skipped),
    };
    return cmocka_run_group_tests_name("mvcc/stretch", tests, NULL, NULL);
}
