/* Compaction: its marks, its hashes and its portions. */
#include "spy.h"

static void compaction_answers(void **state)
{
    struct kit *k = *state;
    assert_int_equal(kit_compact(k, 0), 0); /* the marker starts at -1 */
    assert_int_equal(kit_compact(k, 0), E_COMPACTED);
    kit_put(k, "a", "1");
    assert_int_equal(kit_compact(k, 3), E_FUTURE_REV);
    assert_int_equal(kit_compact(k, 2), 0);
    assert_int_equal(kit_compact(k, 2), E_COMPACTED);
    assert_int_equal(kit_compact(k, 1), E_COMPACTED);
    assert_int_equal(mvcc_compacted(k->m), 2);
    char text[64];
    assert_string_equal(kit_all(k, 1, text, sizeof text), "E_COMPACTED");
    assert_string_equal(kit_all(k, 2, text, sizeof text), "a=1 ");
}

static void compaction_waits_for_its_mark(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_commit(k);
    kit_put(k, "a", "2");
    kit_compact(k, 3);
    assert_true(mvcc_compact_pending(k->m));
    assert_false(kit_work(k));
    kit_swap(k);
    assert_false(kit_work(k));
    kit_store(k, NULL);
    kit_retire(k);
    assert_true(kit_work(k));
    assert_false(mvcc_compact_pending(k->m));
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 1);
}

static size_t asks;

static void ask(struct backend_read *r, struct bytes key, enum backend_ask what)
{
    assert_int_equal(what, BACKEND_ASK_FOLLOWING);
    asks++;
}

static void compaction_asks_for_leaves_ahead_unless_it_skips(void **state)
{
    enum { KEYS = 1000 };
    struct kit *k = *state;
    char name[8];
    k->backend.face.ask = ask;
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(name, sizeof name, "k%u", i);
        kit_put(k, name, "v");
    }
    for (unsigned round = 0; round < 2; round++) {
        asks = 0;
        kit_put(k, "k500", "new");
        assert_int_equal(kit_compact(k, mvcc_revision(k->m)), 0);
        kit_commit(k);
        assert_true(kit_work(k));
        assert_in_range(asks, round == 0 ? KEYS / 100 : 0, round == 0 ? KEYS : 2);
    }
}

/* Members compact at their own pace, and compare their hashes meanwhile. */
static void the_hash_of_an_empty_store_ignores_the_progress_of_a_compaction(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer before;
    struct mvcc_hash_answer after;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_del(k, "a");
    kit_compact(k, 3);
    kit_commit(k);
    assert_int_equal(kit_hash(k, 0, &before), 0);
    assert_true(kit_work(k));
    assert_int_equal(kit_hash(k, 0, &after), 0);
    assert_int_equal(before.hash, after.hash);
}

static void compaction_keeps_a_tombstone_at_its_revision_only(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_del(k, "a");
    kit_put(k, "b", "1");
    kit_compact(k, 3);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 2);
    assert_int_equal(mvcc_key_count(k->m), 2);
    kit_compact(k, 4);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 1);
    assert_int_equal(mvcc_key_count(k->m), 1);
}

static void a_put_behind_a_delete_of_the_same_txn_survives(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "old");
    mvcc_entry_begin(k->m);
    kit_erase(k, S("a"), S("z"));
    kit_write(k, "a", "new");
    kit_seal(k);
    kit_compact(k, 3);
    kit_commit(k);
    assert_true(kit_work(k));
    char text[64];
    assert_string_equal(kit_all(k, 3, text, sizeof text), "a=new ");
    kit_crash(k);
    assert_string_equal(kit_all(k, 3, text, sizeof text), "a=new ");
    kit_put(k, "b", "1");
    kit_compact(k, 4);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_string_equal(kit_all(k, 0, text, sizeof text), "a=new b=1 ");
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 2);
}

static void an_interrupted_compaction_is_resumed(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_compact(k, 3);
    kit_commit(k);
    kit_crash(k);
    assert_int_equal(mvcc_compacted(k->m), 3);
    char text[64];
    assert_string_equal(kit_all(k, 2, text, sizeof text), "E_COMPACTED");
    assert_true(kit_work(k));
    struct mvcc_hash_answer kept[MVCC_HASHES_KEPT];
    assert_int_equal(mvcc_hash_remembered(k->m, kept), 0);
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 1);
    kit_crash(k);
    assert_false(mvcc_compact_pending(k->m));
    assert_int_equal(mvcc_compacted(k->m), 3);
}

static void a_compaction_hash_is_remembered(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer before, after, fresh, kept[MVCC_HASHES_KEPT];
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    assert_int_equal(kit_hash(k, 3, &before), 0);
    assert_int_equal(before.compact_rev, -1);
    kit_compact(k, 3);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_int_equal(kit_hash(k, 3, &after), 0);
    assert_int_equal(after.hash, before.hash);
    assert_int_equal(after.compact_rev, -1);
    assert_int_equal(kit_hash(k, 0, &fresh), 0);
    assert_int_equal(fresh.compact_rev, 3);
    assert_int_equal(mvcc_hash_remembered(k->m, kept), 1);
    for (int i = 0; i < 12; i++) {
        kit_put(k, "a", "3");
        kit_compact(k, mvcc_revision(k->m));
        kit_commit(k);
        assert_true(kit_work(k));
    }
    assert_int_equal(mvcc_hash_remembered(k->m, kept), MVCC_HASHES_KEPT);
    assert_int_equal(kept[0].hash_rev, 15);
    assert_int_equal(kept[0].compact_rev, 14);
    assert_int_equal(kept[9].hash_rev, 6);
    assert_int_equal(kit_hash(k, 6, &after), 0);
    assert_int_equal(after.hash, kept[9].hash);
}

/* A slower member must answer HashKV at the second revision as the others do. */
static void the_hash_of_a_compaction_that_had_to_wait_is_remembered(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer before, after;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_put(k, "b", "1");
    kit_del(k, "a");
    kit_put(k, "b", "2");
    kit_compact(k, 5);
    assert_int_equal(kit_hash(k, 6, &before), 0);
    kit_compact(k, 6);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_true(kit_work(k));
    assert_int_equal(kit_hash(k, 6, &after), 0);
    assert_int_equal(after.compact_rev, 5);
    assert_int_equal(after.hash, before.hash);
}

static void a_compaction_after_an_abandoned_one_remembers_no_hash(void **state)
{
    struct kit *k = *state;
    struct mvcc_compact *first = NULL;
    struct mvcc_hash_answer kept[MVCC_HASHES_KEPT];
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    kit_put(k, "a", "3");
    kit_compact(k, 3);
    kit_compact(k, 4);
    kit_commit(k);
    assert_int_equal(mvcc_compact_begin(k->m, &first), 0);
    assert_non_null(first);
    mvcc_compact_abandon(first);
    assert_true(kit_work(k));
    assert_int_equal(mvcc_hash_remembered(k->m, kept), 0);
}

static void an_emptied_store_knows_both_of_its_hashes(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer before, after;
    kit_put(k, "a", "1");
    kit_compact(k, 2);
    kit_del(k, "a");
    assert_int_equal(kit_hash(k, 3, &before), 0);
    kit_compact(k, 3);
    kit_commit(k);
    assert_true(kit_work(k));
    assert_true(kit_work(k));
    assert_int_equal(kit_hash(k, 3, &after), 0);
    assert_int_not_equal(after.hash, before.hash);
    assert_int_equal(after.other_hash, before.hash);
    assert_int_equal(after.hash, before.other_hash);
}

static void an_emptied_store_without_compacted_rows_has_one_hash(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer answer = {0};
    kit_compact(k, 1);
    kit_put(k, "a", "1");
    kit_del(k, "a");
    assert_int_equal(kit_hash(k, 0, &answer), 0);
    assert_int_equal(answer.other_hash, answer.hash);
}

static void a_hash_holds_back_compaction(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    struct mvcc_hash h;
    assert_int_equal(mvcc_hash_open(k->m, 0, &h), 0);
    kit_compact(k, 3);
    kit_commit(k);
    assert_false(kit_work(k));
    mvcc_hash_close(&h);
    assert_true(kit_work(k));
}

static void marks_queue_up(void **state)
{
    struct kit *k = *state;
    for (int i = 0; i < 40; i++) {
        kit_put(k, "a", "1");
        assert_int_equal(kit_compact(k, i + 2), 0);
    }
    kit_commit(k);
    int jobs = 0;
    while (kit_work(k)) {
        jobs++;
    }
    assert_int_equal(jobs, 16);
    assert_false(mvcc_compact_pending(k->m));
    assert_int_equal(fake_backend_count(&k->backend, TABLE_KEY), 1);
    kit_crash(k);
    assert_int_equal(mvcc_compacted(k->m), 41);
}

static void the_hash_of_all_tables_leaves_out_what_may_differ(void **state)
{
    struct kit *k = *state;
    const struct backend *b = &k->backend.face;
    uint32_t sum[3];
    for (int i = 0; i < 3; i++) {
        if (i == 1) fake_backend_set(&k->backend, TABLE_META, S("term"), S("12345678"));
        if (i == 2) fake_backend_set(&k->backend, TABLE_META, S("confState"), S("{}"));
        struct backend_read *r;
        assert_int_equal(b->read_begin(b->arg, &r, &k->em), 0);
        struct mvcc_hash_all all = {.backend = b, .read = r};
        assert_int_equal(mvcc_hash_all_step(&all, SIZE_MAX), 0);
        sum[i] = all.crc;
        b->read_end(r);
    }
    assert_int_equal(sum[0], sum[1]);
    assert_int_not_equal(sum[1], sum[2]);
}

/* Returns the rows of the first portion when every second of 2,000 rows of that size goes. */
static size_t first_portion_rows(struct kit *k, size_t value_bytes)
{
    char key[16], value[8192] = {0};
    struct mvcc_compact *c = NULL;
    struct mvcc_portion *p = NULL;
    memset(value, 'v', value_bytes);
    for (int i = 0; i < 1000; i++) {
        (void)snprintf(key, sizeof key, "%d", i);
        kit_put(k, key, value);
        kit_put(k, key, value);
    }
    assert_int_equal(kit_compact(k, mvcc_revision(k->m)), 0);
    kit_commit(k);
    assert_int_equal(mvcc_compact_begin(k->m, &c), 0);
    while (p == NULL)
        assert_true(mvcc_compact_list(c, 100, &p, &k->em) >= 0);
    size_t rows = mvcc_portion_rows(p);
    mvcc_portion_free(p);
    mvcc_compact_abandon(c);
    return rows;
}

static void rows_that_share_pages_go_in_one_portion(void **state)
{
    assert_int_equal(first_portion_rows(*state, 10), 1000);
}

static void rows_on_pages_of_their_own_make_shorter_portions(void **state)
{
    assert_in_range(first_portion_rows(*state, 2100), 512, 512 + 32);
}

static uint64_t store_bytes;

static int given_size(void *arg, struct backend_size *out)
{
    *out = (struct backend_size){.total_bytes = store_bytes, .in_use_bytes = store_bytes};
    return 0;
}

/* Each long row counts as 12 KiB. A portion ends with a batch, which has 32 rows that go. */
static void portions_of_long_rows_are_a_share_of_the_store(void **state)
{
    const size_t rows_by_mib[][2] = {{1, 43}, {64, 86}, {4096, 342}};
    for (size_t i = 0; i < 3; i++) {
        struct kit k;
        kit_prepare(&k);
        k.backend.face.size = given_size;
        store_bytes = (uint64_t)rows_by_mib[i][0] << 20;
        kit_open(&k);
        assert_in_range(first_portion_rows(&k, 7000), rows_by_mib[i][1], rows_by_mib[i][1] + 32);
        kit_deinit(&k);
    }
}

static struct backend plain;
static struct backend_brief packed;

static int next_packed(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    const int rc = plain.next(c, k, v);
    if (rc < 0) return rc;
    packed = backend_brief_of(*v);
    packed.saved_bytes = (uint32_t)v->len - 1024;
    return 0;
}

static int seek_packed(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v)
{
    const int rc = plain.seek(c, key, k, v);
    if (rc == 0) packed = backend_brief_of(*v);
    return rc;
}

static void give_packed(struct backend_cursor *c, enum backend_need need,
                        const struct backend_brief **current)
{
    *current = &packed;
}

/* A row that goes and one that stays take 2 KiB, so 256 fill the least limit. */
static void compressed_rows_count_as_stored_up_to_the_highest_limit(void **state)
{
    const size_t rows_by_mib[][2] = {{1, 256}, {4096, 342}};
    for (size_t i = 0; i < 2; i++) {
        struct kit k;
        kit_prepare(&k);
        k.backend.face.size = given_size;
        store_bytes = (uint64_t)rows_by_mib[i][0] << 20;
        kit_open(&k);
        plain = k.backend.face;
        k.backend.face.seek = seek_packed;
        k.backend.face.next = next_packed;
        k.backend.face.cursor_brief = give_packed;
        assert_in_range(first_portion_rows(&k, 7000), rows_by_mib[i][1], rows_by_mib[i][1] + 32);
        kit_deinit(&k);
    }
}

static struct mvcc_compact_sum last_sum;
static size_t prune_steps;

/* An entry that puts the keys from 0 up to `count`. */
static void put_keys(struct kit *k, int count, const char *value)
{
    char key[16];
    mvcc_entry_begin(k->m);
    for (int i = 0; i < count; i++) {
        (void)snprintf(key, sizeof key, "%04d", i);
        kit_write(k, key, value);
    }
    kit_seal(k);
}

static struct bytes stored_meta(struct kit *k, const char *name)
{
    const struct backend *b = &k->backend.face;
    struct backend_read *r = NULL;
    struct bytes value = BYTES_EMPTY;
    assert_int_equal(b->read_begin(b->arg, &r, NULL), 0);
    (void)b->get(r, TABLE_META, S(name), &value);
    b->read_end(r);
    return value;
}

/* Compacts at `rev`. Returns the rows that each step of the listing gives, or "-", and an error. */
static const char *portions(struct kit *k, int64_t rev, size_t rows_max)
{
    static char text[1024];
    struct mvcc_compact *c = NULL;
    const int64_t before = mvcc_compact_finished(k->m);
    int rc = 1;
    text[0] = '\0';
    assert_int_equal(kit_compact(k, rev), 0);
    kit_commit(k);
    assert_int_equal(mvcc_compact_begin(k->m, &c), 0);
    while (rc == 1) {
        struct mvcc_portion *p = NULL;
        rc = mvcc_compact_list(c, rows_max, &p, &k->em);
        if (p == NULL) APPEND(text, "%s ", rc < 0 ? err_symbol(rc) : "-");
        if (p == NULL) continue;
        APPEND(text, "%zu ", mvcc_portion_rows(p));
        assert_int_equal(mvcc_portion_is_last(p), rc == 0);
        if (rc == 0) last_sum = mvcc_portion_sum(p);
        kit_store(k, p);
        mvcc_portion_free(p);
        const struct bytes finished = stored_meta(k, "finishedCompactRev");
        assert_int_equal(finished.len == 0 ? -1 : spy_rev(finished), rc == 0 ? rev : before);
    }
    for (prune_steps = 1; rc == 0 && mvcc_compact_prune(c, 10) == 1;)
        prune_steps++;
    assert_true(mvcc_compact_pending(k->m));
    (rc == 0 ? mvcc_compact_end : mvcc_compact_abandon)(c);
    assert_int_equal(mvcc_compact_finished(k->m), rc == 0 ? rev : before);
    return text;
}

/* One key is put again and again, so only its last row stays. */
static void portions_and_steps_keep_their_limits(void **state)
{
    static const struct {
        size_t puts, value_bytes, portion_rows, rows_max, damaged;
        const char *portions;
    } CASES[] = {{7, 1, 0, 9, 0, "6 "},
                 {7, 1, 3, 9, 0, "3 3 0 "},
                 {7, 1, 7, 9, 0, "6 0 "},
                 {3, 1, 1, 9, 0, "1 1 0 0 "},
                 {130, 1, 0, 64, 0, "- - 129 "},
                 {130, 1, 0, 65, 0, "- 129 "},
                 {130, 1, 65, 999, 0, "65 64 0 "},
                 {4100, 1, 0, 9999, 0, "4096 3 "},
                 {4100, 1, 4097, 9999, 0, "4096 3 "},
                 {400, 4084, 0, 9999, 0, "256 128 15 "},
                 {600, 4080, 0, 9999, 0, "576 23 "},
                 {126, 8180, 0, 999, 0, "64 61 "},
                 {126, 8180, 99, 999, 0, "99 26 "},
                 {7, 1, 0, 9, 2, "- - 6 "},
                 {7, 1, 2, 9, 3, "- 2 - 2 2 0 "},
                 {4, 1, 2, 9, 3, "- 2 - 1 0 "}};
    static char value[8192];
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        struct kit k;
        kit_prepare(&k);
        k.opts.portion_rows = CASES[i].portion_rows;
        kit_open(&k);
        spy_on(&k);
        spy.damaged_from = 2;
        spy.damaged_until = 2 + (int64_t)CASES[i].damaged;
        memset(value, 'v', CASES[i].value_bytes);
        value[CASES[i].value_bytes] = '\0';
        k.backend.face.cursor_brief = NULL;
        for (size_t n = 0; n < CASES[i].puts; n++)
            kit_put(&k, "a", value);
        assert_string_equal(portions(&k, mvcc_revision(k.m), CASES[i].rows_max), CASES[i].portions);
        assert_int_equal(last_sum.rows, CASES[i].puts - 1);
        assert_int_equal(fake_backend_count(&k.backend, TABLE_KEY), 1);
        kit_deinit(&k);
    }
}

static void a_compaction_at_zero_or_one_is_a_whole_job(void **state)
{
    struct kit *k = *state;
    struct mvcc_hash_answer answer = {0};
    assert_string_equal(portions(k, 0, 9), "0 ");
    kit_crash(k);
    assert_string_equal(portions(k, 1, 9), "- 0 ");
    assert_int_equal(kit_hash(k, 1, &answer), 0);
    assert_int_equal(answer.compact_rev, 0); /* it is remembered */
}

/* The first step of a later job searches the keep set, or walks up to 256 keys. */
static void a_later_job_counts_an_unchanged_leaf_as_one_key(void **state)
{
    static const struct {
        int keys, changed;
        const char *portions;
        size_t prune_steps;
    } CASES[] = {{256, 256, "- - 256 ", 26},
                 {257, 257, "- - - 257 ", 26},
                 {640, 1, "- - 1 ", 8},
                 {30, 30, "- - 30 ", 3},
                 {31, 31, "- - 31 ", 4}};
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        struct kit k;
        kit_init(&k);
        put_keys(&k, CASES[i].keys, "v");
        put_keys(&k, 1, "v");
        assert_string_equal(portions(&k, 3, SIZE_MAX), "1 ");
        put_keys(&k, CASES[i].changed, "v");
        assert_string_equal(portions(&k, 4, SIZE_MAX), CASES[i].portions);
        assert_int_equal(prune_steps, CASES[i].prune_steps);
        kit_deinit(&k);
    }
}

static void a_deletion_at_one_mark_goes_at_the_next_though_its_leaf_is_unchanged(void **state)
{
    struct kit *k = *state;
    put_keys(k, 130, "1");
    put_keys(k, 130, "2");
    kit_del(k, "0001");
    assert_string_equal(portions(k, 4, 1), "- - - - 131 ");
    (void)portions(k, kit_put(k, "z", "").mod, 1);
    assert_int_equal(last_sum.rows, 1);
    assert_int_equal(mvcc_key_count(k->m), 130);
}

static void a_job_that_passed_damage_leaves_neither_hash_nor_sums(void **state)
{
    enum { KEYS = 4100 }; /* more than one hold of the lock searches */
    struct kit *k = *state;
    struct mvcc_hash_answer kept[MVCC_HASHES_KEPT];
    put_keys(k, KEYS, "v");
    kit_put(k, "z", "damaged");
    kit_put(k, "z", "v");
    spy_on(k);
    spy.damaged_from = 3;
    spy.damaged_until = 4;
    assert_string_equal(portions(k, 4, SIZE_MAX), "- 1 ");
    assert_true(last_sum.hash == 0 && mvcc_hash_remembered(k->m, kept) == 0);
    spy.steps = 0;
    assert_string_equal(portions(k, kit_put(k, "z", "v").mod, SIZE_MAX), "- 1 ");
    assert_int_equal(spy.steps, KEYS + 2);
}

static int failing_with;

static int get_failing(struct backend_read *r, struct bytes key, enum backend_need need,
                       struct backend_brief *out)
{
    return failing_with;
}

static void a_job_ends_at_too_much_damage_or_at_damage_outside_of_a_row(void **state)
{
    static const struct {
        int damaged, get;
        const char *end;
    } CASES[] = {{256, E_CORRUPT, "- 299 "},
                 {257, E_CORRUPT, "- E_CORRUPT "},
                 {1, 0, "E_CORRUPT "},
                 {1, E_NOTFOUND, "E_CORRUPT "},
                 {1, E_NOMEM, "E_NOMEM "}};
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        struct kit k;
        kit_init(&k);
        for (int n = 0; n < 300; n++)
            kit_put(&k, "a", "v");
        spy_on(&k);
        spy.damaged_from = 2;
        spy.damaged_until = 2 + CASES[i].damaged;
        failing_with = CASES[i].get;
        k.backend.face.get_brief = get_failing;
        const char *text = portions(&k, 301, SIZE_MAX);
        assert_string_equal(text + (i < 2 ? 2 * 255 : 0), CASES[i].end);
        assert_int_equal(strstr(k.em.text, "cannot read the store") != NULL, i > 0);
        kit_deinit(&k);
    }
}

static void damage_behind_a_full_portion_or_at_the_mark_is_passed_too(void **state)
{
    struct kit *k = *state;
    k->m->portion_rows = 2;
    kit_put(k, "a", "1");
    kit_put(k, "a", "2");
    mvcc_entry_begin(k->m);
    kit_write(k, "a", "3");
    kit_erase(k, S("a"), BYTES_EMPTY);
    kit_seal(k);
    spy_on(k);
    spy.damaged_from = 4;
    spy.damaged_until = 5;
    assert_string_equal(portions(k, 4, 9), "2 - 1 0 ");
}

static void an_entry_may_mark_again_only_further_on(void **state)
{
    struct kit *k = *state;
    kit_put(k, "a", "1");
    mvcc_entry_begin(k->m);
    assert_int_equal(mvcc_write_compact(k->m, 1), 0);
    assert_int_equal(mvcc_write_compact(k->m, 1), E_COMPACTED);
    assert_int_equal(mvcc_write_compact(k->m, 2), 0);
    kit_seal(k);
    kit_commit(k);
    assert_true(bytes_eq(stored_meta(k, "scheduledCompactRev"),
                         bytes_of((uint8_t[REV_KEY_BYTES]){[7] = 2, '_'}, REV_KEY_BYTES)));
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, kit_setup, kit_teardown)
    const struct CMUnitTest tests[] = {
        T(compaction_answers),
        T(compaction_waits_for_its_mark),
        T(compaction_asks_for_leaves_ahead_unless_it_skips),
        T(the_hash_of_an_empty_store_ignores_the_progress_of_a_compaction),
        T(compaction_keeps_a_tombstone_at_its_revision_only),
        T(a_put_behind_a_delete_of_the_same_txn_survives),
        T(an_interrupted_compaction_is_resumed),
        T(a_compaction_hash_is_remembered),
        T(the_hash_of_a_compaction_that_had_to_wait_is_remembered),
        T(a_compaction_after_an_abandoned_one_remembers_no_hash),
        T(an_emptied_store_knows_both_of_its_hashes),
        T(a_hash_holds_back_compaction),
        T(marks_queue_up),
        T(rows_that_share_pages_go_in_one_portion),
        T(rows_on_pages_of_their_own_make_shorter_portions),
        cmocka_unit_test(portions_of_long_rows_are_a_share_of_the_store),
        cmocka_unit_test(compressed_rows_count_as_stored_up_to_the_highest_limit),
        T(the_hash_of_all_tables_leaves_out_what_may_differ),
        cmocka_unit_test(portions_and_steps_keep_their_limits),
        T(a_compaction_at_zero_or_one_is_a_whole_job),
        cmocka_unit_test(a_later_job_counts_an_unchanged_leaf_as_one_key),
        T(a_job_that_passed_damage_leaves_neither_hash_nor_sums),
        cmocka_unit_test(a_job_ends_at_too_much_damage_or_at_damage_outside_of_a_row),
        T(damage_behind_a_full_portion_or_at_the_mark_is_passed_too),
        T(an_entry_may_mark_again_only_further_on),
        T(a_deletion_at_one_mark_goes_at_the_next_though_its_leaf_is_unchanged),
        T(an_emptied_store_without_compacted_rows_has_one_hash),
    };
    return cmocka_run_group_tests_name("mvcc compaction", tests, NULL, NULL);
}
