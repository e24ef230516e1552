/* Histories: their changes, wherever those lie, and what they make of a faulty store. */
#include "spy.h"

#include <ctype.h>

#include "test_heap.h"

enum { LAST = 9, TEXT_BYTES = 128 };

/* The keys that each revision changes. A capital is a deletion. */
static const char *const SCRIPT[LAST + 1] = {"", "", "a", "bca", "B", "b", "ABd", "c", "D", "a"};
static const char KEYS[] = "abcde";

static struct kit k;

static void begin(void)
{
    kit_init(&k);
    spy_on(&k);
}

static void play_to(int last)
{
    for (int64_t rev = mvcc_revision(k.m) + 1; rev <= last; rev++) {
        mvcc_entry_begin(k.m);
        for (const char *c = SCRIPT[rev]; *c != '\0'; c++) {
            const char key[] = {(char)tolower(*c), '\0'};
            if (key[0] == *c) kit_write(&k, key, key);
            if (key[0] != *c) assert_int_equal(kit_erase(&k, S(key), BYTES_EMPTY), 1);
        }
        kit_seal(&k);
    }
}

static void begin_stored(void)
{
    begin();
    play_to(LAST);
    kit_commit(&k);
}

/* Returns the changes and an error, such as "3.2a 4.0B E_INTR", and ends the history. */
static const char *text_of(struct mvcc_history *h)
{
    static char text[TEXT_BYTES];
    struct mvcc_change c;
    int rc = 0;
    text[0] = k.em.text[0] = spy.damage[0] = spy.calls[0] = '\0';
    while ((rc = mvcc_history_next(h, &c, &k.em)) == 0) {
        uint8_t whole[TEXT_BYTES];
        struct pb_kv kv;
        memcpy(whole, c.kv.data, c.kv.len);
        if (c.kv.len < c.brief.whole_bytes) rc = mvcc_history_kv(h, &c, whole, &k.em);
        if (rc != 0) break;
        assert_int_equal(pb_kv_decode(bytes_of(whole, c.brief.whole_bytes), &kv), 0);
        assert_true(kv.key.len == 1 && bytes_eq(kv.value, c.deletion ? BYTES_EMPTY : kv.key));
        APPEND(text, "%d.%u%c ", (int)c.main, c.sub,
               c.deletion ? toupper(*kv.key.data) : *kv.key.data);
    }
    if (rc == E_NOTFOUND) assert_null(h->cursor);
    if (rc != E_NOTFOUND) APPEND(text, "%s", err_symbol(rc));
    mvcc_history_deinit(h);
    assert_int_equal(mvcc_history_next(h, &c, &k.em), E_NOTFOUND);
    return text;
}

static const char *read_pinned(int pin, int from, int to, enum mvcc_history_mode mode)
{
    struct mvcc_view v;
    struct mvcc_history h;
    assert_int_equal(mvcc_view_open_history(k.m, pin, &v), 0);
    mvcc_history_init(&h, &v, from, to);
    h.mode = mode;
    const char *text = text_of(&h);
    mvcc_view_close(&v);
    return text;
}

static const char *read_span(int from, int to)
{
    return read_pinned(from > 1 ? from : 1, from, to, MVCC_HISTORY_WHOLE);
}

static bool narrow(struct mvcc_history *h, unsigned mask)
{
    struct map_bytes keys;
    map_bytes_init(&keys, &plain_heap, 1);
    for (size_t i = 0; KEYS[i] != '\0'; i++) {
        if (mask >> i & 1) assert_int_equal(map_bytes_put(&keys, bytes_of(KEYS + i, 1), h), 0);
    }
    const bool narrowed = mvcc_history_narrow(h, &keys);
    map_bytes_deinit(&keys);
    return narrowed;
}

/* The mask 0 stands for a scan. */
static void check_span(int stored, int from, int to, unsigned mask)
{
    char expected[TEXT_BYTES] = "";
    struct mvcc_view v;
    struct mvcc_history h;
    for (int rev = from < 0 ? 0 : from; rev <= to; rev++) {
        for (const char *c = SCRIPT[rev]; *c != '\0'; c++) {
            if (mask == 0 || mask >> (tolower(*c) - 'a') & 1)
                APPEND(expected, "%d.%d%c ", rev, (int)(c - SCRIPT[rev]), *c);
        }
    }
    assert_int_equal(mvcc_view_open_history(k.m, 1, &v), 0);
    mvcc_history_init(&h, &v, from, to);
    h.mode = (enum mvcc_history_mode)(to % 3);
    if (mask != 0) assert_true(narrow(&h, mask));
    assert_string_equal(text_of(&h), expected);
    if (from > stored) assert_true(mvcc_view_rests(&v));
    mvcc_view_close(&v);
}

static void a_history_is_the_same_wherever_its_rows_are(void **state)
{
    unsigned mask = 0;
    for (int n = 0; n < LAST * LAST; n++) {
        const int stored = 1 + n / LAST;
        const int frozen = 1 + n % LAST;
        if (frozen < stored) continue;
        begin();
        play_to(stored);
        kit_commit(&k);
        play_to(frozen);
        kit_swap(&k);
        if (n % 2 == 0) kit_store(&k, NULL);
        play_to(LAST);
        for (int from = -1; from <= LAST; from++) {
            for (int to = from < 1 ? 1 : from; to <= LAST; to++) {
                check_span(stored, from, to, 0);
                check_span(stored, from, to, 1 + mask++ % 31);
            }
        }
        kit_deinit(&k);
    }
}

/* ---- lost rows ---- */

/* As 10 * revision + sub. The loss of the last of a revision's several rows leaves no trace. */
static const int LOSSES[] = {0, 20, 30, 31, 40, 50, 60, 61, 70};

static void lose(int row)
{
    if (row != 0) lose_row(&k, row / 10, (uint32_t)row % 10, isupper(SCRIPT[row / 10][row % 10]));
}

static void check_losses(int before_load, int since, int from, int to)
{
    char expected[TEXT_BYTES] = "";
    char damage[TEXT_BYTES] = "";
    int last = from - 1;
    for (int row = 10 * from; row / 10 <= to && strchr(expected, 'E') == NULL; row++) {
        if (row % 10 >= (int)strlen(SCRIPT[row / 10])) continue;
        if (row != before_load && row != since) {
            last = row / 10;
            APPEND(expected, "%d.%d%c ", last, row % 10, SCRIPT[last][row % 10]);
        } else if (row / 10 == mvcc_compacted(k.m)) {
            APPEND(expected, "E_COMPACTED");
        } else if (row == since) {
            APPEND(expected, "E_CORRUPT");
            APPEND(damage, "table \"key\": rows after revision %d are missing or outdated", last);
        }
    }
    assert_string_equal(read_span(from, to), expected);
    assert_string_equal(spy.damage, damage);
    assert_string_equal(k.em.text, damage);
}

static void a_gap_is_damage_unless_the_load_or_a_compaction_explains_it(void **state)
{
    const size_t count = sizeof LOSSES / sizeof *LOSSES;
    for (size_t n = 0; n < 2 * count * count; n++) {
        const int before_load = LOSSES[n % count];
        const int since = LOSSES[n / count % count];
        if (since / 10 <= before_load / 10) continue;
        begin();
        play_to(n < count * count ? 7 : LAST);
        kit_commit(&k);
        lose(before_load);
        if (before_load != 0) kit_crash(&k);
        lose(since);
        play_to(LAST);
        for (int from = 1; from <= LAST; from++) {
            for (int to = from; to <= LAST; to++)
                check_losses(before_load, since, from, to);
            assert_int_equal(kit_compact(&k, from), 0);
            check_losses(before_load, since, from, LAST);
        }
        kit_deinit(&k);
    }
}

static void only_a_pinned_history_vouches_for_its_rows(void **state)
{
    begin_stored();
    lose(40);
    assert_string_equal(read_pinned(5, 4, 5, MVCC_HISTORY_WHOLE), "5.0b ");
    assert_string_equal(read_span(0, 5), "2.0a 3.0b 3.1c 3.2a 5.0b ");
    kit_crash(&k);
    spy.outdated = 3; /* a row that comes again is never explained */
    assert_string_equal(read_span(2, 5), "2.0a E_CORRUPT");
    kit_deinit(&k);
}

static void a_gap_in_an_outdated_transaction_is_no_damage(void **state)
{
    for (int n = 0; n < 3; n++) {
        struct mvcc_view v;
        struct mvcc_history h;
        begin();
        play_to(4);
        kit_commit(&k);
        struct backend_read *early = NULL;
        assert_int_equal(k.backend.face.read_begin(&k.backend, &early, NULL), 0);
        play_to(5);
        kit_commit(&k);
        assert_int_equal(mvcc_view_open_history(k.m, 4, &v), 0);
        v.read = early;
        k.backend.fail_begin = n == 2 ? E_BUSY : 0;
        mvcc_history_init(&h, &v, n == 0 ? 4 : 5, 5);
        assert_string_equal(text_of(&h), n == 0 ? "4.0B E_INTR" : n == 1 ? "E_INTR" : "E_BUSY");
        assert_string_equal(spy.damage, "");
        mvcc_view_close(&v);
        kit_deinit(&k);
    }
}

static void a_search_that_ends_too_far_is_repeated_further_and_further_back(void **state)
{
    static const struct {
        int from, misleads_from;
        const char *calls, *text;
    } CASES[] = {{8, 99, "seek8 ", "8.0D "},
                 {7, 99, "seek7 ", "7.0c "},
                 {8, 8, "seek8 seek7 ", "8.0D "},
                 {8, 6, "seek8 seek7 seek5 ", "8.0D "},
                 {8, 1, "seek8 seek7 seek5 seek1 seek0 ", "8.0D "},
                 {2, 2, "seek2 seek1 seek0 ", "2.0a "}};
    begin_stored();
    for (spy.misleads_to = LAST; spy.misleads_to <= LAST + 1; spy.misleads_to++) {
        for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
            spy.misleads_from = CASES[i].misleads_from;
            assert_string_equal(read_span(CASES[i].from, CASES[i].from), CASES[i].text);
            assert_string_equal(spy.calls, CASES[i].calls);
        }
    }
    kit_deinit(&k);
}

static void only_a_history_from_the_beginning_reads_on_to_the_end_of_the_table(void **state)
{
    begin_stored();
    spy.damaged_from = LAST;
    spy.damaged_until = LAST + 1;
    assert_string_equal(read_span(1, 2), "2.0a ");
    assert_string_equal(read_span(0, 2), "2.0a E_CORRUPT");
    assert_non_null(strstr(k.em.text, "cannot read the store"));
    assert_int_equal(kit_hash(&k, 2, &(struct mvcc_hash_answer){0}), E_CORRUPT);
    assert_string_equal(read_span(LAST, LAST), "E_CORRUPT");
    assert_string_equal(spy.calls, "seek9 ");
    assert_non_null(strstr(k.em.text, "cannot read the store"));
    kit_deinit(&k);
}

/* ---- brief rows ---- */

static int cursor_whole(struct backend_cursor *c, uint8_t *to)
{
    APPEND(spy.calls, "whole ");
    memcpy(to, spy.whole.data, spy.whole.len);
    return spy.whole.data[2] == 'c' ? E_CORRUPT : 0;
}

static int get_longer(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    *value = S("another row, and a longer one");
    return 0;
}

static void a_value_that_was_left_out_comes_from_the_cursor_or_a_second_read(void **state)
{
    begin_stored();
    k.backend.face.cursor_whole = cursor_whole;
    check_span(LAST, 1, LAST, 7);
    assert_string_equal(read_pinned(2, 2, 2, MVCC_HISTORY_BRIEF), "2.0a ");
    assert_string_equal(spy.calls, "brief seek2 whole ");
    assert_string_equal(read_pinned(7, 7, 7, MVCC_HISTORY_VERIFIED), "E_CORRUPT");
    assert_string_equal(spy.calls, "verified seek7 whole ");
    assert_non_null(strstr(k.em.text, "cannot read the store"));
    k.backend.face.cursor_whole = NULL;
    k.backend.face.get = get_longer;
    assert_string_equal(read_pinned(2, 2, 2, MVCC_HISTORY_BRIEF), "E_CORRUPT");
    assert_string_equal(k.em.text, "table \"key\": two reads of revision 2,0 differ in length");
    kit_deinit(&k);
}

/* ---- when a history is narrowed ---- */

static void put_times(const char *key, int entries, int puts_each)
{
    for (int i = 0; i < entries; i++) {
        mvcc_entry_begin(k.m);
        for (int n = 0; n < puts_each; n++)
            kit_write(&k, key, key);
        kit_seal(&k);
    }
}

static void the_index_lists_few_rows_or_a_small_share_and_only_whole_revisions(void **state)
{
    static const struct {
        unsigned mask;
        int pin, from, to, rows, end; /* -1 rows: not narrowed */
    } CASES[] = {{1, 1, 2, 65, 64, 65},      {1, 1, 2, 66, -1, 66},      {1, 2, 3, 66, 64, 66},
                 {1, 3, 3, 66, -1, 66},      {1, 2, 2, 65, -1, 65},      {1, 1, 2, 262, 65, 262},
                 {1, 1, 2, 261, -1, 261},    {2, 1, 67, 9000, 2000, 67}, {4, 1, 69, 9000, -1, 9000},
                 {8, 1, 70, 9000, 1998, 735}};
    kit_init(&k);
    put_times("a", 65, 1);
    put_times("b", 1, 2000);
    put_times("b", 1, 1);
    put_times("c", 1, 2001);
    put_times("d", 700, 3);
    put_times("e", 9000 - 769, 1);
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        struct mvcc_view v;
        struct mvcc_history h;
        int rows = 0;
        assert_int_equal(mvcc_view_open_history(k.m, CASES[i].pin, &v), 0);
        mvcc_history_init(&h, &v, CASES[i].from, CASES[i].to);
        const bool narrowed = narrow(&h, CASES[i].mask);
        while (narrowed && mvcc_history_next(&h, &(struct mvcc_change){0}, NULL) == 0)
            rows++;
        assert_int_equal(narrowed ? rows : -1, CASES[i].rows);
        assert_int_equal(h.to, CASES[i].end);
        mvcc_history_deinit(&h);
        mvcc_view_close(&v);
    }
    kit_deinit(&k);
}

static void without_memory_or_with_too_many_keys_a_history_stays_a_scan(void **state)
{
    static uint16_t names[MVCC_HISTORY_KEYS_MAX + 1];
    struct test_heap heap;
    struct map_bytes keys;
    struct mvcc_view v;
    struct mvcc_history h;
    begin_stored();
    assert_int_equal(mvcc_view_open_history(k.m, 1, &v), 0);
    test_heap_init(&heap);
    k.alloc = heap.alloc;
    for (size_t nth = 1; nth <= 4; nth++) {
        heap.fail_at = heap.allocation_count + nth;
        mvcc_history_init(&h, &v, 7, 8);
        assert_int_equal(narrow(&h, 4), nth == 4);
        assert_string_equal(text_of(&h), nth == 4 ? "7.0c " : "7.0c 8.0D ");
        test_heap_check_empty(&heap);
    }
    k.alloc = plain_heap;
    map_bytes_init(&keys, &plain_heap, 1);
    for (uint16_t i = 0; i <= MVCC_HISTORY_KEYS_MAX; i++) {
        names[i] = i;
        assert_int_equal(map_bytes_put(&keys, bytes_of(&names[i], sizeof *names), &h), 0);
        if (keys.count < MVCC_HISTORY_KEYS_MAX) continue;
        mvcc_history_init(&h, &v, 2, LAST);
        assert_int_equal(mvcc_history_narrow(&h, &keys), keys.count == MVCC_HISTORY_KEYS_MAX);
        mvcc_history_deinit(&h);
    }
    map_bytes_deinit(&keys);
    mvcc_view_close(&v);
    kit_deinit(&k);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_history_is_the_same_wherever_its_rows_are),
        cmocka_unit_test(a_gap_is_damage_unless_the_load_or_a_compaction_explains_it),
        cmocka_unit_test(only_a_pinned_history_vouches_for_its_rows),
        cmocka_unit_test(a_gap_in_an_outdated_transaction_is_no_damage),
        cmocka_unit_test(a_search_that_ends_too_far_is_repeated_further_and_further_back),
        cmocka_unit_test(only_a_history_from_the_beginning_reads_on_to_the_end_of_the_table),
        cmocka_unit_test(a_value_that_was_left_out_comes_from_the_cursor_or_a_second_read),
        cmocka_unit_test(the_index_lists_few_rows_or_a_small_share_and_only_whole_revisions),
        cmocka_unit_test(without_memory_or_with_too_many_keys_a_history_stays_a_scan),
    };
    return cmocka_run_group_tests_name("mvcc history", tests, NULL, NULL);
}
