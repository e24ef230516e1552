/* The resolved raft log: every reader agrees with a member that keeps its log in an array. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include "base/err.h"
#include "base/prng.h"
#include "simdisk.h"
#include "test_heap.h"
#include "wal/wal_log.h"

#define DIR "wal"

enum { INDEX_MAX = 512, ACTIONS = 40 };

struct member {
    struct test_heap heap;
    struct simdisk *disk;
    struct wal_opts o;
    struct wal *w;
    struct wal_snapshot base; /* the snapshot that was installed last */
    raft_index last, commit;
    raft_index owed; /* of a snapshot whose installation was cut short; the leader sends entries */
    raft_term term;
    raft_term terms[INDEX_MAX];
    uint64_t serials[INDEX_MAX]; /* the data of the entries; no two records have the same */
    uint64_t serial;
};

static void begin(struct member *m)
{
    *m = (struct member){.term = 1, .disk = simdisk_new()};
    test_heap_init(&m->heap);
    m->o = (struct wal_opts){
        .disk = simdisk_face(m->disk), .alloc = &m->heap.alloc, .segment_bytes = 1024};
    assert_int_equal(wal_create(&m->o, DIR, BYTES_EMPTY, &m->w, NULL), 0);
}

static void end(struct member *m)
{
    assert_int_equal(wal_close(m->w, NULL), 0);
    simdisk_free(m->disk);
    test_heap_check_empty(&m->heap);
}

static void append(struct member *m, raft_index index)
{
    m->last = index;
    m->terms[index] = m->term;
    m->serials[index] = ++m->serial;
    const struct raft_entry e = {
        .term = m->term,
        .index = index,
        .data = rcbuf_copy(m->o.alloc, bytes_of(&m->serial, sizeof m->serial))};
    assert_int_equal(wal_save(m->w, NULL, &e, 1, NULL), 0);
    rcbuf_unref(e.data);
}

static void commit(struct member *m, raft_index index)
{
    m->commit = index;
    assert_int_equal(wal_save(m->w, &(struct raft_hard_state){m->term, 1, index}, NULL, 0, NULL),
                     0);
}

static void record_snapshot(struct member *m, struct wal_snapshot s)
{
    static const struct raft_conf_state conf = {.voters = {1}, .voter_count = 1};
    assert_int_equal(wal_save_snapshot(m->w, s, &conf, NULL), 0);
}

/* A crash after the record leaves the old log, without the entries that conflict. */
static void receive(struct member *m, raft_index index, bool crashes)
{
    const struct wal_snapshot s = {index, ++m->term};
    record_snapshot(m, s);
    if (index <= m->last) m->last = index - 1;
    if (crashes) {
        m->owed = index;
        return;
    }
    m->base = s;
    m->last = index;
    m->terms[index] = s.term;
    commit(m, index);
}

static void act(struct member *m, struct prng *g)
{
    const raft_index open = m->commit + 1 + prng_below(g, m->last - m->commit + 1);
    const uint64_t catching_up = m->last < m->owed ? 9 : 2;
    switch (m->commit < m->owed ? catching_up : prng_below(g, 10)) {
    case 0: m->term++; __attribute__((fallthrough));
    case 1: append(m, open); break;
    case 2: commit(m, open - 1); break;
    case 3: record_snapshot(m, (struct wal_snapshot){m->commit, m->terms[m->commit]}); break;
    case 4: receive(m, open + prng_below(g, 3), prng_below(g, 3) != 0); break;
    default: append(m, m->last + 1);
    }
}

static void expect_entry(const struct member *m, raft_index index, raft_term term,
                         struct bytes data)
{
    assert_int_equal(term, m->terms[index]);
    assert_true(bytes_eq(data, bytes_of(&m->serials[index], sizeof m->serial)));
}

static void expect_streamed(const struct member *m)
{
    struct wal_log_reader r;
    struct pb_entry e;
    assert_int_equal(wal_log_open(&r, &m->o, DIR, m->base.index, NULL), 0);
    assert_int_equal(wal_log_scan(&r, NULL, NULL, NULL), 0);
    wal_log_rewind(&r, m->base.index);
    for (raft_index i = m->base.index + 1; i <= m->last; i++) {
        assert_int_equal(wal_log_next(&r, &e, NULL, NULL), 0);
        expect_entry(m, i, e.term, e.data);
        assert_int_equal(wal_log_term(&r.log, i), e.term);
    }
    assert_int_equal(wal_log_next(&r, &e, NULL, NULL), E_NOTFOUND);
    wal_log_close(&r);
}

static void expect_listed(const struct member *m, const struct raft_entry *entries, size_t count)
{
    for (size_t i = 0; i < count; i++)
        expect_entry(m, m->base.index + 1 + i, entries[i].term, rcbuf_bytes(entries[i].data));
}

static void expect_started(const struct member *m)
{
    struct wal_contents c = WAL_CONTENTS_EMPTY;
    const int rc = wal_read(&m->o, DIR, m->base, &c, NULL);
    assert_true(rc == 0 || rc == E_WAL_SNAPSHOT_NOT_FOUND);
    assert_int_equal(c.entry_count, m->last - m->base.index);
    expect_listed(m, c.entries, c.entry_count);
    wal_contents_deinit(&c);
}

static void expect_read_back(const struct member *m)
{
    struct raft_entry *entries = NULL;
    size_t count = 0;
    if (m->commit == m->base.index) return;
    assert_int_equal(wal_read_entries(&m->o, DIR, m->base.index + 1, m->commit + 1, UINT64_MAX,
                                      NULL, &entries, &count, NULL),
                     0);
    assert_int_equal(count, m->commit - m->base.index);
    expect_listed(m, entries, count);
    raft_entries_free(m->o.alloc, entries, count);
}

static void all_readers_agree_with_the_member(void **state)
{
    static struct member m;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct prng g;
        prng_init(&g, seed);
        begin(&m);
        for (int i = 0; i < ACTIONS; i++) {
            act(&m, &g);
            assert_int_equal(wal_sync(m.w, NULL), 0);
            expect_streamed(&m);
            expect_started(&m);
            expect_read_back(&m);
        }
        end(&m);
    }
}

static int count_gaps(void *arg, const struct wal_step *step, struct errmsg *em)
{
    *(int *)arg += wal_step_is_gap(step, 0);
    return 0;
}

static void a_reader_keeps_the_entries_before_a_gap(void **state)
{
    static struct member m;
    struct wal_log_reader r;
    int gaps = 0;
    begin(&m);
    append(&m, 1);
    receive(&m, 9, false);
    append(&m, 10);
    assert_int_equal(wal_sync(m.w, NULL), 0);
    assert_int_equal(wal_log_open(&r, &m.o, DIR, 0, NULL), 0);
    assert_int_equal(wal_log_scan(&r, count_gaps, &gaps, NULL), 0);
    assert_int_equal(gaps, 2);
    assert_int_equal(r.log.last, 1);
    assert_int_equal(wal_log_reach(&r.log), 9);
    wal_log_close(&r);
    end(&m);
}

static void scan_with(struct test_heap *heap, void *arg)
{
    const struct member *m = arg;
    const struct wal_opts o = {.disk = m->o.disk, .alloc = &heap->alloc};
    struct wal_log_reader r;
    int rc = wal_log_open_partial(&r, &o, DIR, 0, NULL);
    if (rc == 0) rc = wal_log_scan(&r, NULL, NULL, NULL);
    assert_true(rc == E_NOMEM || (rc == 0 && r.log.last == m->last));
    wal_log_close(&r);
}

static void each_failed_allocation_is_an_error(void **state)
{
    static struct member m;
    begin(&m);
    for (m.term = 1; m.term <= ACTIONS; m.term++)
        append(&m, m.last + 1);
    assert_int_equal(wal_sync(m.w, NULL), 0);
    assert_true(test_heap_every_failure(scan_with, &m) > 3);
    end(&m);
}

/* Takes records such as "e2:7" (an entry of term 2 at index 7), "s2:7" (a snapshot) and "c2:7" (a
 * state that commits 7). Expects the bounds, and the terms at the indexes 0 to 9. */
static void expect_log(raft_index first, const char *records, const char *expected)
{
    struct test_heap heap;
    struct wal_log log;
    struct wal_step s = {.hole = false};
    char terms[11] = "";
    struct errmsg seen;
    test_heap_init(&heap);
    wal_log_init(&log, &heap.alloc, first);
    for (const char *r = records; r < records + strlen(records); r += 5) {
        const uint8_t term = (uint8_t)(r[1] - '0');
        const uint8_t index = (uint8_t)(r[3] - '0');
        const uint8_t entry[] = {0x10, term, 0x18, index};
        const uint8_t snapshot[] = {0x08, index, 0x10, term};
        const struct wal_view v = {.type = *r == 'e'   ? WAL_ENTRY
                                           : *r == 's' ? WAL_SNAPSHOT
                                                       : WAL_STATE,
                                   .data = bytes_of(*r == 's' ? snapshot : entry, 4)};
        assert_int_equal(wal_log_judge(&log, &v, &s, NULL), 0);
        assert_int_equal(wal_log_apply(&log, &s), 0);
    }
    for (raft_index i = 0; i < 10; i++)
        terms[i] = (char)('0' + wal_log_term(&log, i));
    raft_index gap = 0;
    while (wal_step_is_gap(&s, gap) && gap < 10)
        gap++;
    errmsg_set(&seen, "%d-%d reach %d, %s, void %d after term %d, gap to %d", (int)log.first,
               (int)log.last, (int)wal_log_reach(&log), terms, (int)s.void_from,
               (int)s.remaining_term, (int)gap);
    assert_string_equal(seen.text, expected);
    wal_log_deinit(&log);
}

static void test_each_rule_of_the_log(void **state)
{
    expect_log(0, "", "1-0 reach 0, 0000000000, void 0 after term 0, gap to 0");
    expect_log(4, "e1:4 e2:5", "4-5 reach 5, 0000120000, void 0 after term 0, gap to 0");
    expect_log(0, "e1:1 e2:2 e2:3 e3:2", "1-2 reach 2, 0130000000, void 2 after term 1, gap to 0");
    expect_log(0, "e1:1 e1:2 e2:1", "1-1 reach 1, 0200000000, void 1 after term 0, gap to 0");
    expect_log(4, "e1:4 e2:3", "3-3 reach 3, 0002000000, void 3 after term 0, gap to 0");
    expect_log(0, "e1:1 e1:5", "5-5 reach 5, 0000010000, void 0 after term 0, gap to 4");
    expect_log(0, "e1:1 e1:0", "1-1 reach 1, 0100000000, void 0 after term 0, gap to 10");
    expect_log(0, "e1:1 e1:2 s1:2", "1-2 reach 2, 0110000000, void 0 after term 0, gap to 0");
    expect_log(0, "s2:1", "1-0 reach 1, 0000000000, void 0 after term 0, gap to 0");
    expect_log(0, "e1:1 e2:2 s3:2", "1-1 reach 2, 0100000000, void 2 after term 1, gap to 0");
    expect_log(0, "e1:1 s2:5 c2:4", "1-1 reach 5, 0100000000, void 0 after term 0, gap to 0");
    expect_log(0, "e1:1 s2:5 c2:5", "6-5 reach 5, 0000020000, void 0 after term 0, gap to 5");
    expect_log(0, "e1:1 s2:5 e3:6", "6-6 reach 6, 0000023000, void 0 after term 0, gap to 5");
    expect_log(0, "e1:1 s2:5 e1:2", "1-2 reach 2, 0110000000, void 0 after term 0, gap to 0");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_readers_agree_with_the_member),
        cmocka_unit_test(a_reader_keeps_the_entries_before_a_gap),
        cmocka_unit_test(each_failed_allocation_is_an_error),
        cmocka_unit_test(test_each_rule_of_the_log),
    };
    return cmocka_run_group_tests_name("wal log", tests, NULL, NULL);
}
