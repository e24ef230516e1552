/* The judge of logs: each kind of fault is found where it is, and what is sound is called so. */
#include "walkit.h"

static struct kit kit;

static int set_up(void **state)
{
    (void)state;
    kit_init(&kit);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    kit_deinit(&kit);
    return 0;
}

/* crc, metadata, snapshot (0,0), entries 1 and 2, state: the log of a new member. */
static void begin(void)
{
    kit_head(&kit);
    kit_snapshot(&kit, 0, 0);
    kit_entry(&kit, 1, 1, "one");
    kit_entry(&kit, 2, 2, "two");
    kit_state(&kit, 2, NODE, 2);
}

static void a_sound_log_is_summed_up(void **state)
{
    (void)state;
    begin();
    kit_segment(&kit, 0, 0);
    kit_head(&kit);
    kit_state(&kit, 2, NODE, 2);
    kit_entry(&kit, 3, 3, "three");
    kit_zeros(&kit, 4096);
    kit_segment(&kit, 1, 3);
    struct offline_wal_report r = kit_check(&kit);
    assert_int_equal(r.fault, OFFLINE_WAL_SOUND);
    assert_int_equal(r.segment_count, 2);
    assert_int_equal(r.all.records, 10);
    assert_int_equal(r.all.by_type[WAL_ENTRY], 3);
    assert_int_equal(r.all.by_type[WAL_STATE], 2);
    assert_int_equal(r.all.first_index, 1);
    assert_int_equal(r.last_index, 3);
    assert_int_equal(r.all.first_term, 1);
    assert_int_equal(r.all.last_term, 3);
    assert_int_equal(r.state.commit, 2);
    assert_int_equal(r.node_id, NODE);
    assert_int_equal(r.behind_bytes, 0);
}

static void the_last_term_is_that_of_the_last_entry(void **state)
{
    (void)state;
    begin();
    kit_state(&kit, 5, NODE, 2);
    kit_segment(&kit, 0, 0);
    assert_int_equal(kit_check(&kit).last_term, 2);
}

struct seen {
    struct offline_wal_segment v[4];
    size_t count;
};

static int on_segment(void *arg, const struct offline_wal_segment *s)
{
    struct seen *seen = arg;
    assert_true(seen->count < 4);
    seen->v[seen->count++] = *s;
    return 0;
}

static void segments_have_their_own_ranges(void **state)
{
    (void)state;
    struct seen seen = {.count = 0};
    struct offline_wal_report r;
    begin();
    kit_segment(&kit, 0, 0);
    kit_head(&kit);
    kit_state(&kit, 2, NODE, 2);
    kit_entry(&kit, 4, 3, "three");
    kit_entry(&kit, 4, 4, "four");
    kit_segment(&kit, 1, 3);
    assert_int_equal(offline_wal_check(&kit.o, DIR, 0, on_segment, &seen, &r, NULL), 0);
    assert_int_equal(seen.count, 2);
    assert_int_equal(seen.v[0].sum.first_index, 1);
    assert_int_equal(seen.v[0].sum.last_index, 2);
    assert_int_equal(seen.v[0].sum.last_term, 2);
    assert_int_equal(seen.v[1].sum.first_index, 3);
    assert_int_equal(seen.v[1].sum.last_index, 4);
    assert_int_equal(seen.v[1].sum.records, 5);
    assert_int_equal(seen.v[1].sum.used_bytes, seen.v[1].sum.file_bytes);
}

static void a_change_of_leader_replaces_entries(void **state)
{
    (void)state;
    begin();
    kit_entry(&kit, 3, 3, "of a leader that fell");
    kit_entry(&kit, 3, 4, "of a leader that fell");
    kit_state(&kit, 3, NODE, 2);
    kit_entry(&kit, 2, 3, "older, but from the one that won");
    kit_state(&kit, 4, 0, 2);
    kit_entry(&kit, 4, 4, "new");
    kit_segment(&kit, 0, 0);
    kit_expect(&kit, OFFLINE_WAL_SOUND, NULL, 0);
}

static void an_empty_last_segment_is_sound(void **state)
{
    (void)state;
    begin();
    kit_segment(&kit, 0, 0);
    kit_segment(&kit, 1, 3);
    kit_expect(&kit, OFFLINE_WAL_SOUND, NULL, 0);
}

static void a_log_behind_a_snapshot_is_sound(void **state)
{
    (void)state;
    kit_head(&kit);
    kit_snapshot(&kit, 0, 0);
    kit_snapshot(&kit, 5, 100);
    kit_entry(&kit, 5, 101, "x");
    kit_segment(&kit, 0, 0);
    kit_expect(&kit, OFFLINE_WAL_SOUND, NULL, 0);
}

static void no_segment_is_an_error(void **state)
{
    (void)state;
    struct offline_wal_report r;
    assert_int_equal(offline_wal_check(&kit.o, DIR, 0, NULL, NULL, &r, NULL), E_NOENT);
    simdisk_put_file(kit.disk, DIR "/junk", bytes_str("x"));
    assert_int_equal(offline_wal_check(&kit.o, DIR, 0, NULL, NULL, &r, NULL), E_WAL_FILE_NOT_FOUND);
}

/* ---- one fault each --------------------------------------------------------------------------------- */

static void a_cut_record_is_torn(void **state)
{
    (void)state;
    begin();
    kit_entry(&kit, 2, 3, "three");
    size_t at = kit.last_at;
    kit.file.len -= 8;
    kit_segment(&kit, 0, 0);
    kit_expect(&kit, OFFLINE_WAL_TORN, SEG0, at);
}

static void in_an_earlier_segment_it_is_short(void **state)
{
    (void)state;
    begin();
    size_t at = kit.last_at;
    kit.file.len -= 8;
    kit_segment(&kit, 0, 0);
    kit_head(&kit);
    kit_segment(&kit, 1, 3);
    kit_expect(&kit, OFFLINE_WAL_SHORT, SEG0, at);
}

static void a_flipped_byte_is_a_crc_fault(void **state)
{
    (void)state;
    begin();
    size_t at = kit.last_at;
    kit.file.data[at + 18] ^= 1;
    kit_segment(&kit, 0, 0);
    kit_expect(&kit, OFFLINE_WAL_CRC, SEG0, at);
}

static void zeros_before_a_segments_end_are_where_they_begin(void **state)
{
    (void)state;
    begin();
    size_t at = kit.last_at;
    memset(kit.file.data + at, 0, kit.file.len - at);
    kit_segment(&kit, 0, 0);
    kit_head(&kit);
    kit_segment(&kit, 1, 3);
    /* Upstream names the head of the next segment, and no offset. */
    kit_expect(&kit, OFFLINE_WAL_ZEROS, SEG0, at);
}

static void another_members_segment_is_told(void **state)
{
    (void)state;
    begin();
    kit_segment(&kit, 0, 0);
    kit_member(&kit, NODE + 1);
    size_t at = kit.last_at;
    kit_segment(&kit, 1, 3);
    kit_expect(&kit, OFFLINE_WAL_METADATA, SEG1, at);
}

static void a_missing_segment_is_told(void **state)
{
    (void)state;
    begin();
    kit_segment(&kit, 0, 0);
    kit_head(&kit);
    kit_segment(&kit, 2, 3);
    kit_expect(&kit, OFFLINE_WAL_SEQUENCE, "0000000000000002-0000000000000003.wal", 0);
}

static void a_log_that_begins_late_needs_a_snapshot(void **state)
{
    (void)state;
    kit_head(&kit);
    kit_state(&kit, 2, NODE, 2);
    kit_entry(&kit, 2, 3, "three");
    kit_segment(&kit, 1, 3);
    kit_expect(&kit, OFFLINE_WAL_START, SEG1, 0);
    kit.crc = 0;
    kit_head(&kit);
    kit_state(&kit, 2, NODE, 2);
    kit_entry(&kit, 2, 3, "three");
    kit_snapshot(&kit, 2, 3);
    kit_segment(&kit, 1, 3);
    kit_expect(&kit, OFFLINE_WAL_SOUND, NULL, 0);
}

static void a_first_segment_without_head_is_told(void **state)
{
    (void)state;
    kit_snapshot(&kit, 0, 0);
    kit_segment(&kit, 0, 0);
    kit_expect(&kit, OFFLINE_WAL_HEAD, SEG0, 0);
}

/* Appends `count` records to a sound log by `put`; the last one is at fault. */
static void expect_last(enum offline_wal_fault fault, void (*put)(void))
{
    begin();
    put();
    size_t at = kit.last_at;
    kit_segment(&kit, 0, 0);
    kit_expect(&kit, fault, SEG0, at);
    kit.crc = 0;
}

static void put_hole(void)
{
    kit_entry(&kit, 2, 4, "four");
}

static void put_old_term(void)
{
    kit_entry(&kit, 1, 3, "three");
}

static void put_old_state(void)
{
    kit_state(&kit, 1, NODE, 2);
}

static void put_other_vote(void)
{
    kit_state(&kit, 2, NODE + 1, 2);
}

static void put_lower_commit(void)
{
    kit_state(&kit, 2, NODE, 1);
}

static void put_committed_again(void)
{
    kit_entry(&kit, 3, 2, "two");
}

static void put_other_snapshot(void)
{
    kit_snapshot(&kit, 1, 2);
}

static void put_unknown_type(void)
{
    kit_record(&kit, 9, bytes_str("x"));
}

static void put_no_entry(void)
{
    kit_record(&kit, WAL_ENTRY, bytes_str("\xff\xff\xff"));
}

static void each_rule_between_records_holds(void **state)
{
    (void)state;
    expect_last(OFFLINE_WAL_HOLE, put_hole);
    expect_last(OFFLINE_WAL_TERM, put_old_term);
    expect_last(OFFLINE_WAL_TERM, put_old_state);
    expect_last(OFFLINE_WAL_VOTE, put_other_vote);
    expect_last(OFFLINE_WAL_COMMIT, put_lower_commit);
    expect_last(OFFLINE_WAL_COMMIT, put_committed_again);
    expect_last(OFFLINE_WAL_SNAPSHOT, put_other_snapshot);
    expect_last(OFFLINE_WAL_PARSE, put_unknown_type);
    expect_last(OFFLINE_WAL_PARSE, put_no_entry);
}

static void a_log_shorter_than_its_commit_index_is_told(void **state)
{
    (void)state;
    begin();
    kit_state(&kit, 2, NODE, 7);
    size_t end = kit.file.len;
    kit_segment(&kit, 0, 0);
    kit_expect(&kit, OFFLINE_WAL_COMMIT, SEG0, end);
}

static void a_log_shorter_than_the_store_is_told(void **state)
{
    (void)state;
    begin();
    kit_segment(&kit, 0, 0);
    assert_int_equal(kit_check_known(&kit, 2).fault, OFFLINE_WAL_SOUND);
    assert_int_equal(kit_check_known(&kit, 3).fault, OFFLINE_WAL_COMMIT);
}

/* ---- behind the damage ------------------------------------------------------------------------------ */

/* A torn record that more records follow: a disk that lost one sector. Upstream cuts all of it off. */
static void records_behind_a_torn_one_are_seen(void **state)
{
    (void)state;
    begin();
    size_t at = kit.file.len;
    kit_entry(&kit, 2, 3, "three");
    kit_entry(&kit, 2, 4, "four");
    kit_state(&kit, 2, NODE, 4);
    kit_entry(&kit, 2, 5, "not committed");
    memset(kit.file.data + at + 8, 0, 24);
    kit_zeros(&kit, 512);
    kit_segment(&kit, 0, 0);
    struct offline_wal_report r = kit_check(&kit);
    assert_int_equal(r.fault, OFFLINE_WAL_LOST);
    assert_int_equal(r.offset, at);
    assert_int_equal(r.last_index, 2);
    assert_int_equal(r.committed_index, 4);
    assert_int_equal(r.behind_records, 3);
}

static int write_on(void *arg, const struct offline_wal_segment *s)
{
    const struct disk *d = kit.o.disk;
    struct disk_file *f;
    assert_int_equal(d->open(d->arg, DIR "/" SEG0, DISK_WRITE, 0600, &f), 0);
    assert_int_equal(d->write(d->arg, f, 0, buf_bytes(&kit.file)), 0);
    d->close(d->arg, f);
    return 0;
}

static void what_a_running_member_appends_is_not_lost(void **state)
{
    struct offline_wal_report r;
    begin();
    const size_t end = kit.file.len;
    kit_entry(&kit, 2, 3, "three");
    kit_entry(&kit, 2, 4, "four");
    kit_state(&kit, 2, NODE, 4);
    for (size_t torn = 0; torn <= 12; torn += 12) {
        simdisk_put_file(kit.disk, DIR "/" SEG0, bytes_of(kit.file.data, end + torn));
        assert_int_equal(offline_wal_check(&kit.o, DIR, 0, write_on, NULL, &r, NULL), 0);
        assert_int_equal(r.fault, torn > 0 ? OFFLINE_WAL_TORN : OFFLINE_WAL_SOUND);
        assert_int_equal(r.committed_index, 2);
        assert_int_equal(r.behind_bytes, 0);
    }
}

static void a_zeroed_length_word_hides_no_committed_entries(void **state)
{
    (void)state;
    begin();
    size_t at = kit.file.len;
    kit_entry(&kit, 2, 3, "three");
    kit_entry(&kit, 2, 4, "four");
    kit_state(&kit, 2, NODE, 4);
    memset(kit.file.data + at, 0, 8);
    kit_zeros(&kit, 512);
    kit_segment(&kit, 0, 0);
    /* Upstream calls this log sound. */
    struct offline_wal_report r = kit_check(&kit);
    assert_int_equal(r.fault, OFFLINE_WAL_LOST);
    assert_int_equal(r.offset, at);
    assert_int_equal(r.committed_index, 4);
}

static void remains_of_an_uncommitted_write_are_only_mentioned(void **state)
{
    (void)state;
    begin();
    size_t at = kit.file.len;
    kit_entry(&kit, 2, 3, "three");
    size_t end = kit.file.len;
    memset(kit.file.data + at, 0, 8);
    kit_zeros(&kit, 512);
    kit_segment(&kit, 0, 0);
    struct offline_wal_report r = kit_check(&kit);
    assert_int_equal(r.fault, OFFLINE_WAL_SOUND);
    assert_in_range(r.behind_bytes, 1, end - at);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

static void a_received_snapshot_may_replace_what_was_not_committed(void **state)
{
    (void)state;
    begin();
    kit_entry(&kit, 2, 3, "never committed");
    kit_entry(&kit, 2, 4, "nor this");
    kit_snapshot(&kit, 3, 3);
    kit_state(&kit, 3, NODE, 3);
    size_t end = kit.file.len;
    kit_entry(&kit, 3, 5, "behind what is gone");
    kit_segment(&kit, 0, 0);
    kit_expect(&kit, OFFLINE_WAL_HOLE, SEG0, end);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_received_snapshot_may_replace_what_was_not_committed),
        TEST(a_sound_log_is_summed_up),
        TEST(the_last_term_is_that_of_the_last_entry),
        TEST(segments_have_their_own_ranges),
        TEST(a_change_of_leader_replaces_entries),
        TEST(an_empty_last_segment_is_sound),
        TEST(a_log_behind_a_snapshot_is_sound),
        TEST(no_segment_is_an_error),
        TEST(a_cut_record_is_torn),
        TEST(in_an_earlier_segment_it_is_short),
        TEST(a_flipped_byte_is_a_crc_fault),
        TEST(zeros_before_a_segments_end_are_where_they_begin),
        TEST(another_members_segment_is_told),
        TEST(a_missing_segment_is_told),
        TEST(a_log_that_begins_late_needs_a_snapshot),
        TEST(a_first_segment_without_head_is_told),
        TEST(each_rule_between_records_holds),
        TEST(a_log_shorter_than_its_commit_index_is_told),
        TEST(a_log_shorter_than_the_store_is_told),
        TEST(records_behind_a_torn_one_are_seen),
        TEST(what_a_running_member_appends_is_not_lost),
        TEST(a_zeroed_length_word_hides_no_committed_entries),
        TEST(remains_of_an_uncommitted_write_are_only_mentioned),
    };
    return cmocka_run_group_tests_name("offline/wal_check", tests, NULL, NULL);
}
