/* What each reader makes of a log that no healthy writer leaves: segments without a header, gaps,
 * damaged records, and files that change while they are read. */
#include "faulty_disk.h"
#include "wal/wal_int.h"
#include "walkit.h"

static const struct wal_snapshot ZERO = {0, 0};

static struct kit k;
static struct errmsg em;

static int setup(void **state)
{
    kit_init(&k);
    faulty_init(k.disk);
    k.o.disk = &faulty.face;
    em.text[0] = '\0';
    return 0;
}

static int teardown(void **state)
{
    assert_int_equal(faulty.open_files, 0);
    kit_deinit(&k);
    return 0;
}

static void put_word(const char *word)
{
    static const uint8_t GARBLED[16] = {5, 0, 0, 0, 0, 0, 0, 0x83, 0xff, 0xff, 0xff, 0xff, 0xff};
    char *end = NULL;
    const uint64_t a = strtoull(word + 1, &end, 10);
    const uint64_t b = *end == ':' ? strtoull(end + 1, NULL, 10) : 0;
    switch (*word) {
    case 'h': kit_member(&k, a); break;
    case 'k': kit_record(&k, WAL_CRC, BYTES_EMPTY); break;
    case 'e': kit_entry(&k, a, b, "data"); break;
    case 's': kit_snapshot(&k, a, b); break;
    case 'c': kit_state(&k, a, 1, b); break;
    case 'u': kit_record(&k, (int64_t)a, bytes_str("\xff")); break;
    case 'g': assert_int_equal(buf_put(&k.file, GARBLED, sizeof GARBLED), 0); break;
    case 't': assert_int_equal(buf_put(&k.file, GARBLED, 9), 0); break;
    case 'x': k.crc ^= 1; break;
    case 'z': kit_zeros(&k, a); break;
    case '>': kit_segment(&k, a, b); break;
    default: fail_msg("unknown word: %s", word);
    }
}

/* Replaces the log. The words are:
 *
 *   h7     the header of member 7        k      only its checksum record
 *   e2:5   an entry of term 2, index 5   s2:5   a snapshot     c2:5   a state that commits 5
 *   u3     an undecodable record, type 3 g      a garbled one  t      a torn one
 *   x      a break in the checksums      z8     8 zeros
 *   >1:4   all since the last such word is segment 1, with the first index 4 */
static void write_log(const char *words)
{
    assert_int_equal(wal_fs_remove_dir(k.o.disk, k.o.alloc, DIR, NULL), 0);
    k.crc = 0;
    for (const char *w = words; *w != '\0'; w += strcspn(w, " "), w += *w == ' ')
        put_word(w);
    simdisk_settle(k.disk);
    em.text[0] = '\0';
}

/* ---- headers ---- */

static int owner_by(int (*read)(const struct wal_opts *, const char *, struct pb_metadata *))
{
    struct pb_metadata m = {0};
    const int rc = read(&k.o, DIR, &m);
    return rc != 0 ? rc : (int)m.node_id;
}

static void the_owner_is_in_the_newest_header_that_records_follow(void **state)
{
    static const struct {
        const char *log;
        int first, last;
    } CASES[] = {
        {"h1 >0:0 h2 >1:1", 1, 2},
        {"h1 >0:0 h2 >1:1 k e1:1 >2:1 k t >3:2", 1, 2},
        {"h1 >0:0 >1:1", 1, E_NOTFOUND},
        {"h1 >0:0 t >1:1", 1, E_NOTFOUND},
        {"h1 >0:0 k g >1:1", 1, E_CORRUPT},
        {"k >0:0 h2 >1:1", E_NOTFOUND, 2},
        {"k >0:0 k >1:1", E_NOTFOUND, E_NOTFOUND},
    };
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        write_log(CASES[i].log);
        assert_int_equal(owner_by(wal_read_first_owner), CASES[i].first);
        assert_int_equal(owner_by(wal_read_owner), CASES[i].last);
    }
}

static void a_reader_takes_missing_metadata_from_an_earlier_segment(void **state)
{
    const struct wal_snapshot start = {3, 1};
    struct wal_contents c;
    write_log("h1 e1:1 e1:2 >0:0 k e1:3 s1:3 >1:3");
    assert_int_equal(wal_read(&k.o, DIR, start, &c, &em), 0);
    assert_true(bytes_eq(bytes_of(c.metadata, c.metadata_len), bytes_str("\x08\x01\x10\xc1\x01")));
    wal_contents_deinit(&c);
    write_log("k e1:1 e1:2 >0:0 k e1:3 s1:3 >1:3");
    assert_int_equal(wal_read(&k.o, DIR, start, &c, &em), 0);
    assert_null(c.metadata);
    wal_contents_deinit(&c);
    write_log("k g >0:0 k e1:3 s1:3 >1:3");
    assert_int_equal(wal_read(&k.o, DIR, start, &c, &em), E_CORRUPT);
    assert_string_equal(em.text, "record does not parse: in file '" SEG0 "' at position: 16");
    write_log("g >0:0 h1 e1:3 >1:3");
    assert_int_equal(wal_read(&k.o, DIR, start, &c, &em), E_WAL_SNAPSHOT_NOT_FOUND);
    assert_string_equal(em.text, "wal: snapshot not found: index 3, term 1");
    wal_contents_deinit(&c);
}

/* Returns how many bytes an opening appends to the last segment. They are synced. */
static uint64_t appended_by_open(const char *log, raft_index start)
{
    struct wal_contents c;
    struct wal *w = NULL;
    write_log(log);
    assert_int_equal(wal_open(&k.o, DIR, (struct wal_snapshot){start, 0}, &c, &w, &em), 0);
    const uint64_t bytes = wal_written_bytes(w);
    assert_int_equal(wal_batch_bytes(w), bytes);
    wal_contents_deinit(&c);
    wal_abandon(w);
    return bytes;
}

static void only_a_last_segment_without_a_header_gets_one(void **state)
{
    const uint64_t header_bytes = 16 + 24; /* the checksum and the metadata */
    assert_int_equal(appended_by_open("h1 e1:1 e1:2 >0:0 h1 e1:3 >1:3", 0), 0);
    assert_int_equal(appended_by_open("h1 e1:1 e1:2 >0:0 k e1:3 h1 e1:4 >1:3", 0), 0);
    assert_int_equal(appended_by_open("k e1:1 e1:2 >0:0 k e1:3 >1:3", 0), 0);
    assert_int_equal(appended_by_open("h1 e1:1 e1:2 >0:0 k e1:3 >1:3", 0), header_bytes);
    assert_int_equal(appended_by_open("h1 e1:1 e1:2 >0:0 k e1:3 >1:3", 3), header_bytes);
}

/* ---- the survey ---- */

/* Expects the result of a survey that guesses `start`, and that of opening the log there. */
static void expect_survey(const char *log, struct wal_snapshot start, const char *expected)
{
    struct wal_survey s = {0};
    struct wal_contents c = WAL_CONTENTS_EMPTY;
    struct wal *w = NULL;
    struct wal *second = NULL;
    struct errmsg seen;
    write_log(log);
    int rc = wal_survey(&k.o, DIR, &start, &s, &em);
    errmsg_set(&seen, "%s", rc == 0 ? "" : err_symbol(rc));
    if (rc == 0) {
        assert_string_equal(em.text, "");
        rc = wal_survey_open(&s, start, &c, &w, &em);
        errmsg_set(&seen, "stray %zu, snapshots %zu, last %d, opens: %s", s.stray_segments,
                   s.snapshot_count, (int)s.last_index, rc == 0 ? "yes" : err_symbol(rc));
    }
    assert_string_equal(seen.text, expected);
    wal_contents_deinit(&c);
    if (rc == 0) assert_int_equal(wal_survey_open(&s, start, &c, &second, &em), E_LOCKED);
    wal_abandon(w);
    wal_survey_deinit(&s);
}

static void a_survey_fails_only_at_a_state_or_snapshot_that_does_not_parse(void **state)
{
    expect_survey("h1 u3 e1:1 >0:0", ZERO, "E_CORRUPT");
    expect_survey("h1 u5 e1:1 >0:0", ZERO, "E_CORRUPT");
    expect_survey("h1 u2 e1:1 >0:0", ZERO, "stray 0, snapshots 0, last 1, opens: E_CORRUPT");
    expect_survey("h1 u6 e1:1 >0:0", ZERO, "stray 0, snapshots 0, last 1, opens: E_CORRUPT");
    expect_survey("h1 e1:1 e1:3 >0:0", ZERO, "stray 0, snapshots 0, last 3, opens: E_WAL_HOLE");
    expect_survey("h1 s0:0 s1:1 >0:0", ZERO, "stray 0, snapshots 1, last 1, opens: yes");
}

static void a_survey_begins_after_the_last_gap_that_a_snapshot_follows(void **state)
{
    static const char SEAM[] = "h1 s0:0 e1:1 >0:0 x h1 e1:2 s1:2 c1:2 >1:2";
    const struct wal_snapshot start = {2, 1};
    expect_survey(SEAM, start, "stray 1, snapshots 1, last 2, opens: yes");
    expect_survey(SEAM, ZERO, "stray 1, snapshots 1, last 2, opens: E_WAL_CRC");
    expect_survey("h1 s0:0 e1:1 >0:0 h1 e1:2 s1:2 c1:2 >2:2", start,
                  "stray 1, snapshots 1, last 2, opens: yes");
    expect_survey("g >0:0 h1 >2:1 x h1 >3:1 h1 e1:2 s1:2 c1:2 >4:2", start,
                  "stray 2, snapshots 1, last 2, opens: yes");
    expect_survey("h1 s0:0 e1:1 >0:0 h1 s1:1 e1:2 c1:2 >2:2", start, "E_WAL_SEQUENCE");
    expect_survey("h1 s0:0 e1:1 >0:0 x h1 e1:2 c1:2 >1:2", start, "E_WAL_CRC");
    assert_non_null(strstr(em.text, ": records are missing between \"" SEG0 "\" and \""));
}

/* ---- slices ---- */

/* Returns the term of the last entry, or the error. */
static int slice(const char *log, raft_index lo, raft_index hi, struct wal_place *place)
{
    struct raft_entry *entries = NULL;
    size_t n = 0;
    if (log != NULL) write_log(log);
    const int rc = wal_read_entries(&k.o, DIR, lo, hi, 4 * (hi - lo), place, &entries, &n, &em);
    if (rc != 0) return rc;
    assert_int_equal(n, hi - lo);
    const int term = (int)entries[n - 1].term;
    raft_entries_free(k.o.alloc, entries, n);
    return term;
}

static void a_slice_is_read_just_up_to_the_state_that_commits_it(void **state)
{
    for (raft_index lo = 1; lo <= 3; lo++) {
        assert_int_equal(slice("h1 e1:1 e1:2 e1:3 c1:2 e2:3 c2:3 g >0:0", lo, 4, NULL), 2);
        assert_int_equal(slice("h1 e1:1 e1:2 e1:3 e2:1 e2:2 e2:3 t >0:0", lo, 4, NULL), 2);
        assert_int_equal(slice("h1 e1:1 e1:2 c1:3 e1:3 >0:0", lo, 4, NULL), 1);
        assert_int_equal(slice("h1 e1:1 e1:2 e1:3 c1:2 g >0:0", lo, 4, NULL), E_CORRUPT);
    }
    const raft_index high = 1000000000000000;
    assert_int_equal(slice("h1 e1:1000000000000000 >0:0", high, high + 1, NULL), 1);
}

static void a_slice_continues_in_the_segment_that_has_replaced_its_entries(void **state)
{
    struct wal_place place = {0};
    assert_int_equal(slice("h1 e1:1 e1:2 >0:0 h1 e2:1 e2:2 c2:2 >1:3", 1, 2, &place), 2);
    assert_true(place.index == 1 && place.seq == 1);
    simdisk_put_file(k.disk, DIR "/" SEG0, bytes_str("not read"));
    assert_int_equal(slice(NULL, 2, 3, &place), 2);
}

static void entries_of_each_known_type_are_read_with_their_data(void **state)
{
    for (int32_t type = 0; type <= RAFT_ENTRY_CONF_CHANGE_V2 + 1; type++) {
        const struct pb_entry e = {type, 1, 1, bytes_of("abc", (size_t)type)};
        const int expected = type > RAFT_ENTRY_CONF_CHANGE_V2 ? E_CORRUPT : 0;
        uint8_t text[32];
        struct raft_entry *entries = NULL;
        struct wal_contents c;
        size_t n = 0;
        write_log("h1 s0:0");
        kit_record(&k, WAL_ENTRY, bytes_of(text, (size_t)(pb_entry_write(&e, text) - text)));
        kit_segment(&k, 0, 0);
        assert_int_equal(wal_read_entries(&k.o, DIR, 1, 2, 9, NULL, &entries, &n, &em), expected);
        assert_int_equal(wal_read(&k.o, DIR, ZERO, &c, &em), expected);
        for (size_t i = 0; i < 2 * n; i++) {
            const struct raft_entry *got = i == 0 ? entries : c.entries;
            assert_int_equal(got->type, type);
            assert_int_equal(got->data == NULL, type == 0);
            assert_true(bytes_eq(rcbuf_bytes(got->data), e.data));
        }
        if (n > 0) raft_entries_free(k.o.alloc, entries, n);
        wal_contents_deinit(&c);
    }
}

/* ---- the resolved log ---- */

static void scan(struct wal_log_reader *r, const char *log, raft_index start)
{
    write_log(log);
    assert_int_equal(wal_log_open_partial(r, &k.o, DIR, start, &em), 0);
    assert_int_equal(wal_log_scan(r, NULL, NULL, &em), 0);
}

/* Returns the offset of the record of entry `index`, or the error. */
static int offset_of(struct wal_log_reader *r, raft_index index)
{
    struct pb_entry e;
    struct wal_view v;
    wal_log_rewind(r, index - 1);
    const int rc = wal_log_next(r, &e, &v, &em);
    return rc != 0 ? rc : (int)v.offset;
}

static void the_last_record_of_an_index_counts_also_within_a_term(void **state)
{
    static const struct {
        const char *log; /* ends with the entry 2 */
        size_t runs;
    } CASES[] = {
        {"h1 e1:1 e1:2 >0:0", 1},        {"h1 e0:1 e0:2 >0:0", 1},
        {"h1 e1:1 e1:2 e1:2 >0:0", 2},   {"h1 e1:1 e2:2 e3:3 e2:2 >0:0", 2},
        {"h1 e1:1 e1:1 e1:2 >0:0", 1},   {"h1 e1:1 e1:2 e1:7 e1:9 e2:2 >0:0", 2},
        {"g >0:0 h1 e1:1 e1:2 >2:1", 1},
    };
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        struct wal_log_reader r;
        scan(&r, CASES[i].log, 1);
        assert_int_equal(offset_of(&r, 2), k.last_at);
        assert_int_equal(wal__run_count(&r.log), CASES[i].runs);
        wal_log_close(&r);
    }
}

static void a_log_that_changes_after_the_scan_is_an_error(void **state)
{
    static const char *const LATER[] = {"h1 e1:1 >0:0", "h1 e1:1 e2:2 >0:0"};
    for (size_t i = 0; i < sizeof LATER / sizeof *LATER; i++) {
        struct wal_log_reader r;
        scan(&r, "h1 e1:1 e1:2 >0:0", 0);
        write_log(LATER[i]);
        assert_int_equal(offset_of(&r, 2), E_IO);
        assert_string_equal(em.text, "the WAL changed while it was read");
        wal_log_close(&r);
    }
}

static void a_torn_record_that_is_completed_counts_as_growth(void **state)
{
    const struct disk *d = k.o.disk;
    struct wal_log_reader r;
    struct disk_file *f = NULL;
    write_log("h1 e1:1");
    simdisk_put_file(k.disk, DIR "/" SEG0, bytes_of(k.file.data, k.last_at + 8));
    assert_int_equal(d->open(d->arg, DIR "/" SEG0, DISK_WRITE, 0, &f), 0);
    assert_int_equal(d->allocate(d->arg, f, 512), 0);
    assert_int_equal(wal_log_open(&r, &k.o, DIR, 0, &em), 0);
    assert_int_equal(wal_log_scan(&r, NULL, NULL, &em), 0);
    assert_true(r.torn);
    assert_int_equal(d->write(d->arg, f, 0, buf_bytes(&k.file)), 0);
    assert_true(wal_log_has_grown(&r));
    d->close(d->arg, f);
    wal_log_close(&r);
}

/* ---- the stream ---- */

static int open_stream(void)
{
    struct wal_reader *r = NULL;
    const int rc = wal_reader_open(&k.o, DIR, 0, &r, &em);
    wal_reader_close(r);
    return rc;
}

static void a_missing_segment_is_noticed_anywhere(void **state)
{
    write_log(">0:0 >1:1 >3:2");
    assert_int_equal(open_stream(), E_WAL_SEQUENCE);
}

static void open_with(struct test_heap *heap, void *arg)
{
    k.o.alloc = &heap->alloc;
    const int rc = open_stream();
    assert_int_equal(rc, heap->failure_count > 0 ? E_NOMEM : 0);
    k.o.alloc = &k.heap.alloc;
}

static void a_long_list_of_segments_is_freed_when_memory_runs_out(void **state)
{
    for (uint64_t seq = 0; seq < 18; seq++)
        kit_segment(&k, seq, seq);
    assert_true(test_heap_every_failure(open_with, NULL) > 18);
}

static void a_follower_finds_a_new_segment_after_a_purge_of_its_own(void **state)
{
    struct wal_reader *r = NULL;
    size_t more = 0;
    write_log("h1 >0:0");
    assert_int_equal(wal_reader_open_all(&k.o, DIR, &r, &em), 0);
    write_log("h1 >1:1");
    assert_int_equal(wal_reader_more(r, &more, &em), 0);
    assert_int_equal(more, 1);
    wal_reader_close(r);
}

static size_t bytes_asked;

static int counted_read(void *arg, struct disk_file *f, uint64_t at, void *data, size_t len,
                        size_t *got)
{
    bytes_asked += len;
    return faulty_read(arg, f, at, data, len, got);
}

static void a_stream_reads_each_byte_once_in_few_calls(void **state)
{
    enum { RECORDS = 1000, CALLS_MAX = 100 };
    static const uint8_t DATA[300] = {1};
    struct wal_reader *r = NULL;
    struct wal_view v;
    for (int i = 0; i < RECORDS; i++)
        kit_record(&k, WAL_ENTRY, bytes_of(DATA, sizeof DATA));
    kit_zeros(&k, 8);
    const size_t bytes = k.file.len;
    kit_segment(&k, 0, 0);
    assert_int_equal(wal_reader_open_all(&k.o, DIR, &r, &em), 0);
    faulty.face.read = counted_read;
    faulty.fail_in = CALLS_MAX;
    for (int i = 0; i < RECORDS; i++)
        assert_int_equal(wal_reader_next(r, &v, &em), 0);
    assert_int_equal(wal_reader_next(r, &v, &em), E_NOTFOUND);
    assert_int_equal(bytes_asked, bytes);
    assert_int_equal(CALLS_MAX - faulty.fail_in, 5); /* open, stat and three windows */
    wal_reader_close(r);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_owner_is_in_the_newest_header_that_records_follow),
        TEST(a_reader_takes_missing_metadata_from_an_earlier_segment),
        TEST(only_a_last_segment_without_a_header_gets_one),
        TEST(a_survey_fails_only_at_a_state_or_snapshot_that_does_not_parse),
        TEST(a_survey_begins_after_the_last_gap_that_a_snapshot_follows),
        TEST(a_slice_is_read_just_up_to_the_state_that_commits_it),
        TEST(a_slice_continues_in_the_segment_that_has_replaced_its_entries),
        TEST(entries_of_each_known_type_are_read_with_their_data),
        TEST(the_last_record_of_an_index_counts_also_within_a_term),
        TEST(a_log_that_changes_after_the_scan_is_an_error),
        TEST(a_torn_record_that_is_completed_counts_as_growth),
        TEST(a_missing_segment_is_noticed_anywhere),
        TEST(a_long_list_of_segments_is_freed_when_memory_runs_out),
        TEST(a_follower_finds_a_new_segment_after_a_purge_of_its_own),
        TEST(a_stream_reads_each_byte_once_in_few_calls),
    };
    return cmocka_run_group_tests_name("wal: irregular logs", tests, NULL, NULL);
}
