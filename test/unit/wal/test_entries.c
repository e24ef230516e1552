/* Entries that were overwritten or replaced do not come back, and old ones can be read back by slices. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"
#include "simdisk.h"
#include "test_heap.h"
#include "wal/wal.h"
#include "wal/wal_read.h"

#define DIR "wal"

struct world {
    struct test_heap heap;
    struct simdisk *disk;
    struct wal_opts o;
    struct wal *w;
    struct errmsg em;
};

static const struct raft_conf_state conf = {.voters = {1}, .voter_count = 1};

static void begin(struct world *w)
{
    *w = (struct world){0};
    test_heap_init(&w->heap);
    w->disk = simdisk_new();
    w->o = (struct wal_opts){
        .disk = simdisk_face(w->disk), .alloc = &w->heap.alloc, .segment_bytes = 4096};
    assert_int_equal(wal_create(&w->o, DIR, BYTES_EMPTY, &w->w, &w->em), 0);
}

static void end(struct world *w)
{
    if (w->w != NULL) assert_int_equal(wal_close(w->w, &w->em), 0);
    simdisk_free(w->disk);
    test_heap_check_empty(&w->heap);
}

static void save(struct world *w, raft_term term, raft_index from, raft_index to, raft_index commit)
{
    struct raft_hard_state hs = {term, 1, commit};
    for (raft_index i = from; i <= to; i++) {
        struct raft_entry e = {.term = term, .index = i};
        e.data = rcbuf_new(&w->heap.alloc, 100);
        memset(e.data->data, (int)i, 100);
        assert_int_equal(wal_save(w->w, NULL, &e, 1, &w->em), 0);
        rcbuf_unref(e.data);
        assert_int_equal(wal_sync(w->w, &w->em), 0);
    }
    assert_int_equal(wal_save(w->w, &hs, NULL, 0, &w->em), 0);
    assert_int_equal(wal_sync(w->w, &w->em), 0);
}

static void snapshot(struct world *w, raft_index index, raft_term term)
{
    assert_int_equal(wal_save_snapshot(w->w, (struct wal_snapshot){index, term}, &conf, &w->em), 0);
}

/* How many entries a start at this snapshot finds. */
static size_t found_behind(struct world *w, raft_index index, raft_term term)
{
    struct wal_contents c = WAL_CONTENTS_EMPTY;
    assert_int_equal(wal_sync(w->w, &w->em), 0);
    assert_int_equal(wal_read(&w->o, DIR, (struct wal_snapshot){index, term}, &c, &w->em), 0);
    size_t n = c.entry_count;
    wal_contents_deinit(&c);
    return n;
}

static void an_overwritten_tail_is_gone_behind_a_later_snapshot(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    save(&w, 1, 1, 5, 2); /* 3, 4 and 5 are never committed */
    save(&w, 2, 3, 3, 3);
    snapshot(&w, 3, 2);
    assert_int_equal(found_behind(&w, 3, 2), 0);
    save(&w, 2, 4, 4, 4);
    assert_int_equal(found_behind(&w, 3, 2), 1);
    end(&w);
}

static void a_received_snapshot_takes_the_place_of_the_log(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    save(&w, 1, 1, 5, 2);
    snapshot(&w, 4, 2);
    save(&w, 2, 1, 0, 4);
    assert_int_equal(found_behind(&w, 4, 2), 0);
    end(&w);
}

static void a_snapshot_of_our_own_keeps_what_is_behind_it(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    save(&w, 1, 1, 5, 4);
    snapshot(&w, 3, 1);
    assert_int_equal(found_behind(&w, 3, 1), 2);
    end(&w);
}

/* A start may snapshot what its store holds before the log has a state that commits it: what is behind stays. */
static void a_snapshot_before_its_commit_keeps_what_is_behind_it(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    save(&w, 1, 1, 5, 2);
    snapshot(&w, 3, 1);
    assert_int_equal(found_behind(&w, 3, 1), 2);
    save(&w, 2, 6, 6, 6);
    assert_int_equal(found_behind(&w, 3, 1), 3);
    assert_int_equal(found_behind(&w, 0, 0), 6);
    end(&w);
}

static size_t usable_snapshots(struct world *w)
{
    struct wal_snapshot *list;
    size_t n;
    assert_int_equal(wal_sync(w->w, &w->em), 0);
    assert_int_equal(wal_snapshots(&w->o, DIR, &list, &n, &w->em), 0);
    wal_snapshots_free(&w->o, list, n);
    return n;
}

/* So that older segments can go as soon as a snapshot is there. */
static void a_saved_commit_makes_a_snapshot_usable(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    assert_int_equal(wal_save_commit(w.w, 3, &w.em), 0); /* there is no state: nothing to write */
    save(&w, 1, 1, 5, 2);
    size_t before = usable_snapshots(&w);
    uint64_t offset = wal_offset(w.w);
    assert_int_equal(wal_save_commit(w.w, 2, &w.em), 0);
    assert_int_equal(wal_offset(w.w), offset);
    assert_int_equal(wal_close(w.w, &w.em), 0);
    /* A handle that has written nothing yet knows the state, too. */
    struct wal_contents c = WAL_CONTENTS_EMPTY;
    struct wal_snapshot zero = {0, 0};
    assert_int_equal(wal_open(&w.o, DIR, zero, &c, &w.w, &w.em), 0);
    wal_contents_deinit(&c);
    assert_int_equal(wal_save_commit(w.w, 3, &w.em), 0);
    snapshot(&w, 3, 1);
    assert_int_equal(usable_snapshots(&w), before + 1);
    assert_int_equal(wal_read(&w.o, DIR, zero, &c, &w.em), 0);
    assert_true(raft_hard_state_eq(c.hard_state, (struct raft_hard_state){1, 1, 3}));
    wal_contents_deinit(&c);
    end(&w);
}

/* A start below a received snapshot, whose file is lost, must not go on with what an old leader left. */
static void a_start_below_a_received_snapshot_finds_nothing_void(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    save(&w, 1, 1, 5, 2);
    snapshot(&w, 4, 2);
    assert_int_equal(found_behind(&w, 0, 0), 3);
    end(&w);
}

static int slice(struct world *w, raft_index lo, raft_index hi, uint64_t bytes_max, size_t *n,
                 raft_term *last_term)
{
    struct raft_entry *es = NULL;
    int rc = wal_read_entries(&w->o, DIR, lo, hi, bytes_max, NULL, &es, n, &w->em);
    if (rc < 0) return rc;
    for (size_t i = 0; i < *n; i++) {
        assert_int_equal(es[i].index, lo + i);
        assert_int_equal(es[i].data->data[0], (uint8_t)(lo + i));
    }
    *last_term = es[*n - 1].term;
    raft_entries_free(&w->heap.alloc, es, *n);
    return 0;
}

static void entries_are_read_back_by_slices(void **state)
{
    struct world w;
    size_t n = 0;
    raft_term term = 0;
    (void)state;
    begin(&w);
    save(&w, 1, 1, 200, 100); /* several segments */
    save(&w, 2, 150, 220, 220);
    assert_int_equal(slice(&w, 1, 11, 1 << 20, &n, &term), 0);
    assert_int_equal(n, 10);
    assert_int_equal(slice(&w, 145, 160, 1 << 20, &n, &term), 0);
    assert_int_equal(n, 15);
    assert_int_equal(term, 2); /* as they were committed, not as they were first */
    assert_int_equal(slice(&w, 10, 100, 350, &n, &term), 0);
    assert_int_equal(n, 3);
    assert_int_equal(slice(&w, 10, 100, 0, &n, &term), 0);
    assert_int_equal(n, 2);
    assert_int_equal(slice(&w, 215, 230, 1 << 20, &n, &term), E_NOTFOUND);
    end(&w);
}

static void entries_before_the_first_segment_are_not_found(void **state)
{
    struct world w;
    size_t n = 0;
    raft_term term = 0;
    (void)state;
    begin(&w);
    save(&w, 1, 1, 200, 200);
    snapshot(&w, 190, 1);
    assert_int_equal(wal_sync(w.w, &w.em), 0);
    wal_release(w.w, 190);
    assert_int_equal(wal_purge(&w.o, DIR, 1, NULL, &w.em), 0);
    assert_int_equal(slice(&w, 1, 11, 1 << 20, &n, &term), E_NOTFOUND);
    assert_int_equal(slice(&w, 195, 200, 1 << 20, &n, &term), 0);
    end(&w);
}

static void a_slice_continues_where_the_last_one_ended(void **state)
{
    struct world w;
    struct wal_places places = {0};
    begin(&w);
    save(&w, 1, 1, 200, 100);
    save(&w, 2, 150, 220, 220);
    for (raft_index lo = 1; lo < 215; lo += 7) {
        struct wal_place place = wal_places_find(&places, lo);
        struct raft_entry *es = NULL;
        size_t n = 0;
        assert_int_equal(place.index, lo - 1);
        assert_int_equal(wal_read_entries(&w.o, DIR, lo, lo + 7, 1 << 20, &place, &es, &n, NULL),
                         0);
        assert_int_equal(es[6].term, lo + 6 < 150 ? 1 : 2);
        raft_entries_free(&w.heap.alloc, es, n);
        wal_places_add(&places, place);
    }
    struct wal_place wrong = wal_places_find(&places, 220);
    struct raft_entry *es = NULL;
    size_t n = 0;
    wrong.crc++; /* shows that the place is used */
    assert_int_equal(wal_read_entries(&w.o, DIR, 217, 219, 1 << 20, &wrong, &es, &n, NULL),
                     E_WAL_CRC);
    end(&w);
}

static void a_purge_keeps_the_entries_that_are_needed(void **state)
{
    struct world w;
    size_t n = 0;
    raft_term term = 0;
    begin(&w);
    save(&w, 1, 1, 200, 200);
    wal_release(w.w, 190);
    assert_int_equal(wal_purge_before(&w.o, DIR, 1, 100, NULL, &w.em), 1);
    assert_int_equal(slice(&w, 1, 11, 1 << 20, &n, &term), E_NOTFOUND);
    assert_int_equal(slice(&w, 100, 110, 1 << 20, &n, &term), 0);
    assert_int_equal(wal_purge_before(&w.o, DIR, 1, 200, NULL, &w.em), 0);
    assert_int_equal(slice(&w, 100, 110, 1 << 20, &n, &term), E_NOTFOUND);
    end(&w);
}

static void without_memory(struct test_heap *heap, void *arg)
{
    struct world *w = arg;
    struct wal_opts o = w->o;
    struct raft_entry *es = NULL;
    size_t n = 0;
    o.alloc = &heap->alloc;
    int rc = wal_read_entries(&o, DIR, 5, 50, 1 << 20, NULL, &es, &n, &w->em);
    if (rc == 0)
        raft_entries_free(&heap->alloc, es, n);
    else
        assert_int_equal(rc, E_NOMEM);
}

static void memory_fails_at_each_allocation(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    save(&w, 1, 1, 60, 60);
    assert_true(test_heap_every_failure(without_memory, &w) > 40);
    end(&w);
}

static struct {
    const struct disk *disk;
    size_t bytes;
} counted;

static int counted_read(void *arg, struct disk_file *f, uint64_t offset, void *data, size_t len,
                        size_t *got)
{
    int rc = counted.disk->read(arg, f, offset, data, len, got);
    if (rc == 0) counted.bytes += *got;
    return rc;
}

/* A closed log of several segments: 200 entries, snapshots at 50 and 120. */
static void begin_with_snapshots(struct world *w)
{
    begin(w);
    save(w, 1, 1, 60, 60);
    snapshot(w, 50, 1);
    save(w, 1, 61, 200, 190);
    snapshot(w, 120, 1);
    assert_int_equal(wal_close(w->w, &w->em), 0);
    w->w = NULL;
}

/* Opens at the newest snapshot, and sees that the log goes on from its end. */
static void open_and_append(struct world *w, struct wal_survey *s)
{
    struct wal_contents c;
    assert_int_equal(s->last_index, 200);
    assert_int_equal(s->snapshot_count, 3);
    assert_int_equal(wal_survey_open(s, s->snapshots[2], &c, &w->w, &w->em), 0);
    wal_survey_deinit(s);
    assert_int_equal(c.entry_count, 80);
    assert_int_equal(c.entries[0].index, 121);
    assert_int_equal(c.hard_state.commit, 190);
    wal_contents_deinit(&c);
    save(w, 1, 201, 205, 205);
    assert_int_equal(found_behind(w, 120, 1), 85);
}

static void after_a_right_guess_only_the_last_segment_is_read_again(void **state)
{
    struct world w;
    struct wal_survey s;
    begin_with_snapshots(&w);
    struct disk disk = *w.o.disk;
    struct wal_opts o = w.o;
    o.disk = &disk;
    size_t changes = simdisk_op_count(w.disk);
    assert_int_equal(wal_survey(&o, DIR, &(struct wal_snapshot){120, 1}, &s, &w.em), 0);
    assert_int_equal(simdisk_op_count(w.disk), changes);
    counted.disk = w.o.disk;
    disk.read = counted_read;
    open_and_append(&w, &s);
    assert_in_range(counted.bytes, 0, w.o.segment_bytes); /* its end is rewritten */
    end(&w);
}

static void a_wrong_guess_does_no_harm(void **state)
{
    const struct wal_snapshot guesses[] = {{0, 0}, {50, 1}, {120, 2}, {150, 1}, {999, 1}};
    for (size_t i = 0; i < sizeof guesses / sizeof *guesses; i++) {
        struct world w;
        struct wal_survey s;
        begin_with_snapshots(&w);
        assert_int_equal(wal_survey(&w.o, DIR, &guesses[i], &s, &w.em), 0);
        open_and_append(&w, &s);
        end(&w);
    }
}

static void nobody_writes_between_a_survey_and_its_opening(void **state)
{
    const struct wal_snapshot start = {120, 1};
    struct world w;
    struct wal_survey first, second;
    struct wal_contents c;
    begin_with_snapshots(&w);
    assert_int_equal(wal_survey(&w.o, DIR, &start, &first, &w.em), 0);
    assert_int_equal(wal_survey(&w.o, DIR, &start, &second, &w.em), 0);
    assert_int_equal(wal_survey_open(&second, start, &c, &w.w, &w.em), E_LOCKED);
    wal_survey_deinit(&first);
    open_and_append(&w, &second);
    end(&w);
}

static uint64_t a_second_more(void *arg)
{
    return *(uint64_t *)arg += 1000000000;
}

static void count_progress(void *arg, const struct log_event *event)
{
    *(unsigned *)arg += strcmp(event->msg, "reading the WAL") == 0;
}

static void a_slow_survey_tells_how_far_it_is(void **state)
{
    struct world w;
    struct wal_survey s;
    uint64_t now_ns = 0;
    unsigned lines = 0;
    begin(&w);
    save(&w, 1, 1, 3000, 1);
    struct wal_opts o = w.o;
    o.clock = &(struct clock){.mono_ns = a_second_more, .arg = &now_ns};
    o.log = &(struct log){.emit = count_progress, .arg = &lines};
    assert_int_equal(wal_survey(&o, DIR, NULL, &s, &w.em), 0);
    assert_true(lines > 0);
    wal_survey_deinit(&s);
    end(&w);
}

static void save_one(struct world *w, raft_term term, raft_index index, size_t bytes)
{
    const struct raft_entry e = {term, index, RAFT_ENTRY_NORMAL, rcbuf_new(w->o.alloc, bytes)};
    memset(e.data->data, 7, bytes);
    assert_int_equal(wal_save(w->w, NULL, &e, 1, &w->em), 0);
    rcbuf_unref(e.data);
}

static void expect_skipped(struct world *w, raft_index start, struct wal_snapshot skipped,
                           size_t kept)
{
    struct wal_contents c;
    assert_int_equal(wal_sync(w->w, &w->em), 0);
    assert_int_equal(wal_read(&w->o, DIR, (struct wal_snapshot){start, start}, &c, &w->em), 0);
    assert_memory_equal(&c.skipped, &skipped, sizeof skipped);
    assert_int_equal(c.entry_count, kept);
    wal_contents_deinit(&c);
}

static void applied_entries_are_skipped_only_beyond_their_limit(void **state)
{
    const struct wal_snapshot none = {0, 0};
    struct world w;
    begin(&w);
    w.o.applied = 4;
    save_one(&w, 1, 1, 1);
    snapshot(&w, 1, 1);
    save_one(&w, 1, 2, 1);
    save_one(&w, 1, 3, WAL_APPLIED_BYTES_MAX - 1 - sizeof(struct raft_entry));
    expect_skipped(&w, 1, none, 2);
    expect_skipped(&w, 0, (struct wal_snapshot){3, 1}, 0);
    save_one(&w, 1, 4, 1);
    expect_skipped(&w, 1, (struct wal_snapshot){4, 1}, 0);
    save_one(&w, 2, 2, 1);
    expect_skipped(&w, 1, none, 1);
    expect_skipped(&w, 0, (struct wal_snapshot){1, 1}, 1);
    save_one(&w, 3, 1, 1);
    expect_skipped(&w, 0, none, 1);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_slow_survey_tells_how_far_it_is),
        cmocka_unit_test(after_a_right_guess_only_the_last_segment_is_read_again),
        cmocka_unit_test(a_wrong_guess_does_no_harm),
        cmocka_unit_test(nobody_writes_between_a_survey_and_its_opening),
        cmocka_unit_test(an_overwritten_tail_is_gone_behind_a_later_snapshot),
        cmocka_unit_test(a_received_snapshot_takes_the_place_of_the_log),
        cmocka_unit_test(a_snapshot_of_our_own_keeps_what_is_behind_it),
        cmocka_unit_test(a_snapshot_before_its_commit_keeps_what_is_behind_it),
        cmocka_unit_test(a_saved_commit_makes_a_snapshot_usable),
        cmocka_unit_test(a_start_below_a_received_snapshot_finds_nothing_void),
        cmocka_unit_test(entries_are_read_back_by_slices),
        cmocka_unit_test(a_slice_continues_where_the_last_one_ended),
        cmocka_unit_test(a_purge_keeps_the_entries_that_are_needed),
        cmocka_unit_test(entries_before_the_first_segment_are_not_found),
        cmocka_unit_test(memory_fails_at_each_allocation),
        cmocka_unit_test(applied_entries_are_skipped_only_beyond_their_limit),
    };
    return cmocka_run_group_tests_name("wal entries", tests, NULL, NULL);
}
