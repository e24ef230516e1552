/* Starts from a WAL whose old segments were purged, and from one to which some have come back. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include "base/err.h"
#include "simdisk.h"
#include "storage/start.h"
#include "test_heap.h"
#include "wal/wal_fs.h"

enum { SEGMENTS = 5, TERM = 2 };

static const struct raft_conf_state CONF = {.voters = {7}, .voter_count = 1};

static struct {
    struct test_heap heap;
    struct simdisk *disk;
    struct datadir dir;
    struct wal_opts opts;
    struct storage_start start;
    struct storage_writer writer;
    struct wal_path paths[SEGMENTS];
    raft_index firsts[SEGMENTS];
    uint8_t *early; /* segment 2 while it still grew */
    size_t early_len;
    raft_index last;
    struct errmsg em;
} r;

static void write_entry(struct rcbuf *terms)
{
    static const uint8_t request[300];
    struct raft_entry e = {.term = TERM, .index = ++r.last};
    e.data = rcbuf_copy(&r.heap.alloc, bytes_of(request, sizeof request));
    const struct node_persist p = {
        .entries = &e, .entry_count = 1, .hard_state = {TERM, 0, r.last}, .terms = terms};
    assert_int_equal(storage_write(&r.writer, &p, NULL), 0);
    assert_int_equal(storage_sync(&r.writer, NULL), 0);
    rcbuf_unref(e.data);
}

static void begin_segment(size_t seq)
{
    const char *name = NULL;
    while (wal_segment_seq(r.writer.wal) < seq)
        write_entry(NULL);
    r.firsts[seq] = r.last + 1;
    (void)wal_tail_file(r.writer.wal, &name);
    assert_int_equal(wal_fs_join(r.dir.wal, name, &r.paths[seq], NULL), 0);
    write_entry(NULL);
}

static void close_wal(void)
{
    wal_abandon(r.start.wal);
    storage_start_deinit(&r.start);
    r.start = (struct storage_start){.storage = {&r.dir, &r.opts}};
}

/* The only snapshot is at the first entry of segment 3. The terms know of request 2. */
static int write_wal(void **state)
{
    struct node_terms terms = {.count = 0};
    memset(&r, 0, sizeof r);
    test_heap_init(&r.heap);
    r.disk = simdisk_new();
    r.opts = (struct wal_opts){
        .disk = simdisk_face(r.disk), .alloc = &r.heap.alloc, .segment_bytes = 4096};
    r.start.storage = (struct storage){&r.dir, &r.opts};
    const struct snap_opts o = storage_snap_opts(&r.start.storage);
    assert_int_equal(datadir_init(&r.dir, "d", NULL), 0);
    assert_int_equal(datadir_prepare(&r.dir, &o, NULL), 0);
    assert_int_equal(storage_create_wal(&r.start, 7, 9, NULL), 0);
    r.writer.wal = r.start.wal;
    begin_segment(0);
    node_terms_add(&terms, 1, TERM - 1, BYTES_EMPTY);
    node_terms_add(&terms, 2, TERM, bytes_str("request"));
    struct rcbuf *encoded = node_terms_encode(&terms, &r.heap.alloc);
    write_entry(encoded);
    rcbuf_unref(encoded);
    for (size_t seq = 1; seq < SEGMENTS; seq++) {
        begin_segment(seq);
        const struct storage_snapshot snap = {.index = r.last, .term = TERM, .conf = &CONF};
        if (seq == 2) r.early = simdisk_get_file(r.disk, r.paths[seq].text, &r.early_len);
        if (seq == 3) assert_int_equal(storage_write_snap_record(&r.writer, &snap, NULL), 0);
    }
    close_wal();
    return 0;
}

static int end(void **state)
{
    close_wal();
    free(r.early);
    simdisk_free(r.disk);
    test_heap_check_empty(&r.heap);
    return 0;
}

static void remove_segment(size_t seq)
{
    assert_int_equal(r.opts.disk->unlink(r.opts.disk->arg, r.paths[seq].text), 0);
}

static void assert_starts(size_t stray_segments)
{
    assert_int_equal(storage_survey(&r.start, r.firsts[3], &r.em), 0);
    assert_int_equal(storage_open_wal(&r.start, r.firsts[3], &r.em), 0);
    assert_int_equal(r.start.survey.stray_segments, stray_segments);
    assert_int_equal(r.start.snapshot.index, r.firsts[3]);
    assert_int_equal(r.start.contents.entry_count, r.last - r.firsts[3]);
}

static void segments_before_a_gap_are_ignored(void **state)
{
    remove_segment(2);
    assert_starts(2);
    assert_int_equal(r.start.sendable.floor, r.firsts[3]);
}

static void an_early_copy_of_the_previous_segment_is_ignored_and_never_sent(void **state)
{
    remove_segment(0);
    simdisk_put_file(r.disk, r.paths[2].text, bytes_of(r.early, r.early_len));
    assert_starts(2);
    assert_int_equal(r.start.sendable.floor, r.firsts[3]);
}

static void a_gap_after_the_snapshot_is_named(void **state)
{
    remove_segment(3);
    assert_int_equal(storage_survey(&r.start, r.last, &r.em), E_WAL_SEQUENCE);
    assert_non_null(strstr(r.em.text, "a segment is missing between"));
    assert_non_null(strstr(r.em.text, strrchr(r.paths[2].text, '/') + 1));
    assert_non_null(strstr(r.em.text, strrchr(r.paths[4].text, '/') + 1));
}

static void a_short_segment_after_the_snapshot_is_named(void **state)
{
    simdisk_put_file(r.disk, r.paths[3].text, BYTES_EMPTY);
    assert_int_equal(storage_survey(&r.start, r.last, &r.em), E_WAL_CRC);
    assert_non_null(strstr(r.em.text, "records are missing between"));
    assert_non_null(strstr(r.em.text, strrchr(r.paths[3].text, '/') + 1));
}

static void the_terms_outlast_their_segments(void **state)
{
    for (size_t seq = 0; seq < 3; seq++)
        remove_segment(seq);
    assert_starts(0);
    const struct node_terms *terms = &r.start.sendable.terms;
    assert_int_equal(terms->count, 2);
    assert_int_equal(terms->v[1].request, 2);
    assert_int_equal(terms->v[1].last, r.last);
}

static int skip_snap_file(void *arg, const struct snap_content *content, struct errmsg *em)
{
    return 0;
}

/* As from upstream, whose snapshot may be of another branch. */
static void a_snapshot_without_terms_ends_the_earlier_ones(void **state)
{
    struct raft_snapshot snapshot = {.meta = {.index = 1000, .term = 5, .conf = CONF}};
    const struct node_persist p = {.snapshot = &snapshot, .hard_state = {5, 0, 1000}};
    assert_starts(0);
    r.writer.wal = r.start.wal;
    r.writer.write_snap = skip_snap_file;
    assert_int_equal(storage_write(&r.writer, &p, NULL), 0);
    assert_int_equal(storage_sync(&r.writer, NULL), 0);
    close_wal();
    assert_int_equal(storage_survey(&r.start, 1000, NULL), 0);
    assert_int_equal(r.start.sendable.terms.count, 0);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, write_wal, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(segments_before_a_gap_are_ignored),
        CASE(an_early_copy_of_the_previous_segment_is_ignored_and_never_sent),
        CASE(a_gap_after_the_snapshot_is_named),
        CASE(a_short_segment_after_the_snapshot_is_named),
        CASE(the_terms_outlast_their_segments),
        CASE(a_snapshot_without_terms_ends_the_earlier_ones),
    };
    return cmocka_run_group_tests_name("storage purged segments", tests, NULL, NULL);
}
