/* The terms by which a snapshot shows a fork. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include "base/prng.h"
#include "node/node_terms.h"
#include "test_heap.h"

/* A log is a text with a character for each entry. A digit begins that term with an empty entry, a
 * letter is a request, '.' has no request, and '_' is an entry that the member has not seen. */
static struct node_terms terms_of(const char *log)
{
    struct node_terms t = {.count = 0};
    raft_term term = 1;
    for (size_t i = 0; log[i] != '\0'; i++) {
        if (log[i] >= '1' && log[i] <= '9') term = (raft_term)(log[i] - '0');
        if (log[i] != '_') node_terms_add(&t, i + 1, term, bytes_of(log + i, log[i] >= 'a'));
    }
    return t;
}

static raft_index fork_of(const char *own, const char *remote)
{
    const struct node_terms a = terms_of(own);
    const struct node_terms b = terms_of(remote);
    assert_int_equal(node_terms_compare(&a, &b).index, node_terms_compare(&b, &a).index);
    return node_terms_compare(&a, &b).index;
}

static void a_term_that_begins_inside_an_earlier_one_is_a_fork(void **state)
{
    assert_int_equal(fork_of("12abc", "12a3xyz"), 4);
    assert_int_equal(fork_of("12ab3c", "12a3xyz"), 4);
    assert_int_equal(fork_of("12a4b", "12a3xy5"), 4);
    assert_int_equal(fork_of("12abcdef", "___3xy"), 4);
}

static void another_first_request_is_a_fork(void **state)
{
    assert_int_equal(fork_of("12a3b", "12a3xyz"), 5);
    assert_int_equal(fork_of("12a3.b", "12a3byz"), 5);
}

static void what_is_not_known_agrees(void **state)
{
    assert_int_equal(fork_of("", "12a3b"), 0);
    assert_int_equal(fork_of("12a3", "12a3b4c"), 0);
    assert_int_equal(fork_of("12a3_c", "12a3bc"), 0);
    assert_int_equal(fork_of("12_3c", "12a3x"), 0);
    assert_int_equal(fork_of("12_c", "12a"), 0);
}

/* Returns its index, 0 if there is none yet, or -1 if that is unknown. */
static int first_request_of(const char *log, raft_index floor)
{
    const struct node_terms t = terms_of(log);
    const struct node_term *term = node_terms_first_request(&t, floor);
    return term != NULL ? (int)term->request : -1;
}

static void the_first_request_is_known_only_from_a_whole_log(void **state)
{
    assert_int_equal(first_request_of("1..2ab3c", 3), 5);
    assert_int_equal(first_request_of("12.34a_b", 0), 6);
    assert_int_equal(first_request_of("1..23", 0), 0);
    assert_int_equal(first_request_of("", 0), -1);
    assert_int_equal(first_request_of("_2a", 0), -1);
    assert_int_equal(first_request_of("12_.3a", 0), -1);
    assert_int_equal(first_request_of("1..2ab3c", 4), -1);
    assert_int_equal(first_request_of("1..", 0), 0);
}

/* Sees a part of the log, with entries that are replaced, and with restarts that purge the WAL. */
static struct node_terms observe(const raft_term *log, raft_index last, struct prng *prng)
{
    struct node_terms t = {.count = 0};
    struct node_terms older = t;
    for (raft_index i = 1; i <= last; i++) {
        const uint64_t luck = prng_below(prng, 100);
        if (luck < 5) continue;
        if (luck < 15) {
            node_terms_add(&t, i, log[i - 1] + luck % 2, bytes_str("replaced"));
            node_terms_cut(&t, i);
        }
        node_terms_add(&t, i, log[i], bytes_of(&i, i % 3 == 0 ? sizeof i : 0));
        if (luck < 90) continue;
        node_terms_merge(&t, &older);
        older = t;
        t.count = 0;
    }
    node_terms_merge(&t, &older);
    return t;
}

static void parts_of_one_log_never_differ(void **state)
{
    enum { ENTRIES = 600, ROUNDS = 300 };
    raft_term log[ENTRIES + 1] = {1};
    struct prng prng;
    prng_init(&prng, 1);
    for (int round = 0; round < ROUNDS; round++) {
        for (size_t i = 1; i <= ENTRIES; i++)
            log[i] = log[i - 1] + (prng_below(&prng, 6) == 0);
        const struct node_terms a = observe(log, 1 + prng_below(&prng, ENTRIES), &prng);
        const struct node_terms b = observe(log, 1 + prng_below(&prng, ENTRIES), &prng);
        assert_int_equal(node_terms_compare(&a, &b).index, 0);
    }
}

static void older_terms_restore_a_purged_request(void **state)
{
    const struct node_terms older = terms_of("12a3b");
    const struct node_terms other = terms_of("12a3xyzxyz");
    struct node_terms t = terms_of("______3d");
    assert_int_equal(node_terms_compare(&t, &other).index, 0);
    node_terms_merge(&t, &older);
    assert_int_equal(node_terms_compare(&t, &other).index, 5);
    assert_int_equal(t.v[t.count - 1].last, 8);
}

static void a_merge_appends_the_newer_terms(void **state)
{
    const struct node_terms older = terms_of("12a");
    struct node_terms t = terms_of("___3b4");
    node_terms_merge(&t, &older);
    assert_true(t.count == 4 && t.v[2].first == 4 && t.v[3].first == 6);
    t = terms_of("__3b");
    node_terms_merge(&t, &older);
    assert_int_equal(t.count, 2); /* the terms would overlap */
}

static void an_entry_that_is_not_the_newest_is_ignored(void **state)
{
    struct node_terms t = terms_of("12a3");
    node_terms_add(&t, 4, 4, BYTES_EMPTY);
    node_terms_add(&t, 5, 2, BYTES_EMPTY);
    assert_true(t.count == 3 && t.v[2].last == 4 && t.v[2].unbroken);
}

static void only_whole_ascending_terms_are_decoded(void **state)
{
    struct test_heap heap;
    const struct node_terms t = terms_of("12a3b");
    const struct node_terms other = terms_of("12a3x");
    struct node_terms read;
    test_heap_init(&heap);
    struct rcbuf *data = node_terms_encode(&t, &heap.alloc);
    node_terms_decode(rcbuf_bytes(data), &read);
    assert_int_equal(node_terms_compare(&read, &t).index, 0);
    assert_int_equal(node_terms_compare(&read, &other).index, 5);
    assert_false(read.v[2].unbroken);
    node_terms_decode(bytes_of(data->data, data->len - 1), &read);
    assert_int_equal(read.count, 0);
    memcpy(data->data + NODE_TERM_BYTES, data->data, NODE_TERM_BYTES);
    node_terms_decode(rcbuf_bytes(data), &read);
    assert_int_equal(read.count, 0);
    rcbuf_unref(data);
    test_heap_check_empty(&heap);
}

static size_t count_after_decoding(struct node_term first, struct node_term second)
{
    struct node_terms t = {.v = {first, second}, .count = 2};
    struct test_heap own;
    test_heap_init(&own);
    struct rcbuf *data = node_terms_encode(&t, &own.alloc);
    node_terms_decode(rcbuf_bytes(data), &t);
    rcbuf_unref(data);
    return t.count;
}

static void terms_that_contradict_themselves_are_not_decoded(void **state)
{
    static const struct node_term BAD[] = {{3, 5, 4, 0, 0, false},
                                           {3, 5, 6, 7, 0, false},
                                           {2, 5, 6, 0, 0, false},
                                           {3, 4, 6, 0, 0, false}};
    const struct node_term first = {.term = 2, .first = 1, .last = 4};
    const struct node_term second = {.term = 3, .first = 5, .last = 5, .request = 5};
    assert_int_equal(count_after_decoding(first, second), 2);
    assert_int_equal(count_after_decoding((struct node_term){.term = 2, .last = 4}, second), 0);
    for (size_t i = 0; i < sizeof BAD / sizeof *BAD; i++)
        assert_int_equal(count_after_decoding(first, BAD[i]), 0);
}

static void the_newest_terms_are_kept_and_can_be_cut(void **state)
{
    struct node_terms t = {.count = 0};
    for (raft_index i = 2; i < 2 * NODE_TERMS_MAX + 4; i++)
        node_terms_add(&t, i, i / 2, BYTES_EMPTY);
    assert_int_equal(t.count, NODE_TERMS_MAX);
    for (size_t i = 0; i < t.count; i++)
        assert_true(t.v[i].term == i + 2 && t.v[i].first == 2 * i + 4 && t.v[i].last == 2 * i + 5);
    for (raft_index from = 9; from >= 4; from--) {
        node_terms_cut(&t, from);
        assert_int_equal(t.count, (from - 3) / 2);
        assert_true(t.count == 0 || t.v[t.count - 1].last == from - 1);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_term_that_begins_inside_an_earlier_one_is_a_fork),
        cmocka_unit_test(another_first_request_is_a_fork),
        cmocka_unit_test(what_is_not_known_agrees),
        cmocka_unit_test(the_first_request_is_known_only_from_a_whole_log),
        cmocka_unit_test(parts_of_one_log_never_differ),
        cmocka_unit_test(older_terms_restore_a_purged_request),
        cmocka_unit_test(only_whole_ascending_terms_are_decoded),
        cmocka_unit_test(terms_that_contradict_themselves_are_not_decoded),
        cmocka_unit_test(the_newest_terms_are_kept_and_can_be_cut),
        cmocka_unit_test(a_merge_appends_the_newer_terms),
        cmocka_unit_test(an_entry_that_is_not_the_newest_is_ignored),
    };
    return cmocka_run_group_tests_name("node terms", tests, NULL, NULL);
}
