/* Every job on a WAL, with each call of the disk and each allocation failing in turn. A failure
 * must be returned with its cause, leave no file open and nothing allocated, and lose no entry.
 * failures.txt has the result of each job, its log, what it does to the disk, and the few failures
 * that it ignores. It ends with what the readers say about a damaged WAL. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/limits.h"
#include "faulty_disk.h"
#include "log_lines.h"
#include "test_heap.h"
#include "wal/wal_change.h"
#include "wal/wal_conf.h"
#include "wal/wal_fs.h"
#include "wal/wal_log.h"
#include "wal/wal_terms.h"

#define DIR        "a/b/wal"
#define METADATA   "\x08\x01\x10\x02"
#define SEG(n, at) "000000000000000" n "-000000000000000" at ".wal"
#define MIDDLE     DIR "/" SEG("1", "6")
#define LAST       DIR "/" SEG("2", "b")
#define SAY(...)   log_lines_add(&said, __VA_ARGS__)
#define TRY(call)  (rc = rc < 0 ? rc : (call))

enum { SEGMENT_BYTES = 4096, ENTRY_BYTES = 1100, ENTRIES = 12 };

/* What the disk holds before a job. Except for the first two, that is a log of three segments. */
enum start {
    EMPTY,
    LEFTOVERS,
    SOUND,
    TORN,
    HEADLESS,
    DIRTY, /* an old write lies in the zeros behind the end */
    /* These have lost entries. */
    GAP,
    BEHEADED,
    GARBLED,
    CUT_IN_HEAD
};

static const struct wal_snapshot SNAPSHOT = {7, 1};
static const struct raft_conf_state CONF = {.voters = {1}, .voter_count = 1};

static struct test_heap heap;
static struct wal_opts o;
static struct log_lines said, transcript;
static struct errmsg em;

static int save(struct wal *w, raft_index index, size_t bytes)
{
    struct raft_entry e = {1, index, RAFT_ENTRY_NORMAL, rcbuf_new(&heap.alloc, bytes)};
    if (e.data == NULL) return E_NOMEM;
    memset(e.data->data, 7, bytes);
    const int rc = wal_save(w, &(struct raft_hard_state){1, 1, index}, &e, 1, &em);
    rcbuf_unref(e.data);
    return rc;
}

static int finish(struct wal *w, int rc)
{
    if (rc == 0) return wal_close(w, &em);
    wal_abandon(w);
    return rc;
}

/* ---- jobs ---- */

static int create(void)
{
    struct wal *w = NULL;
    int rc = wal_check_space(&o, DIR, &em);
    TRY(wal_create(&o, DIR, bytes_str(METADATA), &w, &em));
    if (rc == 0) SAY("room %d\n", (int)wal_room(w));
    return finish(w, rc);
}

static int reuse(void)
{
    const int rc = wal_check_reusable(&o, DIR, &em);
    return rc < 0 ? rc : create();
}

static void say_contents(struct wal_contents *c)
{
    SAY("%zu entries to %d, commit %d, metadata %zu, torn %d\n", c->entry_count, (int)c->last_index,
        (int)c->hard_state.commit, c->metadata_len, c->torn);
    wal_contents_deinit(c);
}

static int open_log(struct wal **w)
{
    struct wal_contents c;
    bool repaired = false;
    const int rc = wal_open_repair(&o, DIR, SNAPSHOT, &c, &repaired, w, &em);
    if (rc == 0) SAY("repaired %d, room %d, ", repaired, (int)wal_room(*w));
    if (rc == 0) say_contents(&c);
    return rc;
}

static int restart(void)
{
    struct wal *w = NULL;
    const int rc = open_log(&w);
    return finish(w, rc);
}

static int restart_by_survey(void)
{
    struct wal_survey s = {0};
    struct wal_contents c;
    struct wal *w = NULL;
    int rc = wal_survey(&o, DIR, &SNAPSHOT, &s, &em);
    if (TRY(wal_survey_open(&s, SNAPSHOT, &c, &w, &em)) == 0) {
        SAY("%zu snapshots, last %d, repaired %d, ", s.snapshot_count, (int)s.last_index,
            s.repaired);
        say_contents(&c);
    }
    wal_survey_deinit(&s);
    return finish(w, rc);
}

static int complete_head(void)
{
    return wal_complete_head(&o, DIR, &em);
}

static int read_all(void)
{
    struct wal_contents c;
    const int rc = wal_read(&o, DIR, SNAPSHOT, &c, &em);
    if (rc == 0) say_contents(&c);
    return rc;
}

static int read_slice(void)
{
    struct raft_entry *entries = NULL;
    struct wal_place place = {0};
    size_t n = 0;
    const int rc = wal_read_entries(&o, DIR, 4, 12, 3 * ENTRY_BYTES, &place, &entries, &n, &em);
    SAY("%zu entries to %d in segment %d\n", n, (int)place.index, (int)place.seq);
    if (rc == 0) raft_entries_free(o.alloc, entries, n);
    return rc;
}

static int read_owners(void)
{
    struct pb_metadata first = {0};
    struct pb_metadata last = {0};
    int rc = wal_read_first_owner(&o, DIR, &first);
    TRY(wal_read_owner(&o, DIR, &last));
    SAY("members %d and %d\n", (int)first.node_id, (int)last.node_id);
    errmsg_set(&em, "%s", err_text(rc));
    return rc;
}

static int stream_from(struct wal_log_reader *r, int rc)
{
    struct pb_entry e;
    struct wal_view v;
    if (TRY(wal_log_scan(r, NULL, NULL, &em)) == 0) {
        SAY("ends in %s at %d, torn %d:", r->segment, (int)r->offset, r->torn);
        wal_log_rewind(r, 8);
    }
    while (TRY(wal_log_next(r, &e, &v, &em)) == 0)
        SAY(" %d in %d", (int)e.index, (int)v.seq);
    SAY("\n");
    wal_log_close(r);
    return rc == E_NOTFOUND ? 0 : rc;
}

static int stream(void)
{
    struct wal_log_reader r;
    return stream_from(&r, wal_log_open(&r, &o, DIR, 6, &em));
}

static int stream_partial(void)
{
    struct wal_log_reader r;
    return stream_from(&r, wal_log_open_partial(&r, &o, DIR, 6, &em));
}

static int purge(void)
{
    size_t removed = 0;
    const int rc = wal_purge(&o, DIR, 2, &removed, &em);
    SAY("removed %zu\n", removed);
    return rc;
}

/* A record that overflows the buffer, a rotation, and a reader that follows both. */
static int rotate(void)
{
    struct wal *w = NULL;
    struct wal_reader *r = NULL;
    size_t more = 0;
    int rc = open_log(&w);
    TRY(wal_reader_open(&o, DIR, ENTRIES, &r, &em));
    TRY(wal_reserve(w, 140000, 1, &em));
    TRY(save(w, ENTRIES + 1, 140000));
    TRY(wal_reader_more(r, &more, &em));
    TRY(wal_prepare_next(w, &em));
    if (rc == 0)
        SAY("%zu more, last %d, room %d\n", more, (int)wal_last_index(w), (int)wal_room(w));
    wal_reader_close(r);
    return finish(w, rc);
}

static int annotate(void)
{
    static const struct wal_change CHANGES[] = {{1, 0, 0}, {0, 1, 0}, {2, 3, 0}, {0, 0, 1}};
    struct wal *w = NULL;
    struct wal_reader *r = NULL;
    struct wal_view v;
    int rc = open_log(&w);
    for (size_t i = 0; i < sizeof CHANGES / sizeof *CHANGES; i++)
        TRY(wal_save_change(w, SNAPSHOT, &CONF, CHANGES[i], &em));
    TRY(wal_save_terms(w, SNAPSHOT, &CONF, bytes_str("t"), &em));
    TRY(wal_flush(w, &em));
    TRY(wal_reader_open(&o, DIR, ENTRIES, &r, &em));
    while (TRY(wal_reader_next(r, &v, &em)) == 0) {
        const struct wal_change c = wal_change_of(v.data);
        if (v.type != WAL_SNAPSHOT) continue;
        SAY("%zu bytes: %d %d %d, terms %zu\n", v.data.len, (int)c.compacted, (int)c.imported,
            (int)c.raised, wal_terms_of(v.data).len);
    }
    wal_reader_close(r);
    return finish(w, rc == E_NOTFOUND ? 0 : rc);
}

static int read_and_remove(void)
{
    struct buf content;
    buf_init(&content, o.alloc, 100);
    int rc = wal_fs_read(o.disk, DIR "/x.broken", &content, &em);
    TRY(wal_fs_read(o.disk, DIR "/x.broken", &content, &em));
    SAY("%.*s\n", (int)content.len, content.len > 0 ? (const char *)content.data : "");
    buf_deinit(&content);
    TRY(wal_fs_remove_dir(o.disk, o.alloc, DIR, &em));
    return TRY(wal_fs_remove_dir(o.disk, o.alloc, DIR, &em));
}

static void say_space(struct wal *w, const char *step)
{
    const char *name = NULL;
    assert_non_null(wal_tail_file(w, &name));
    SAY("%s: in %c at %d, room %d, extension %d, release at %d, sync due %d\n", step, name[15],
        (int)wal_offset(w), (int)wal_room(w), (int)wal_extension_bytes(w),
        (int)wal_release_index(w), wal_sync_due(w));
}

#define STEP(call) (TRY(call) == 0 ? say_space(w, #call) : (void)0)

static int manage_space(void)
{
    struct wal *w = NULL;
    int rc = open_log(&w);
    STEP(wal_prepare_next(w, &em));
    STEP((wal_shrink(w, 5000), 0));
    STEP((wal_shrink(w, 100), 0));
    STEP(wal_extend(w, &em));
    STEP(wal_reserve(w, 2000, 2, &em));
    STEP(wal_set_segment_bytes(w, 9000, &em));
    STEP((wal_limit_preallocation(w, 1 << 20), 0));
    STEP(wal_set_segment_bytes(w, wal_offset(w), &em));
    STEP((wal_release(w, 99), 0));
    return finish(w, rc);
}

/* The disk is full twice while a segment is due. */
static int put_off(void)
{
    struct wal *w = NULL;
    int rc = open_log(&w);
    for (int i = 0; i < 5; i++) {
        faulty.free_bytes = i == 2 ? UINT64_MAX : 0;
        STEP(wal_set_segment_bytes(w, 1, &em));
    }
    return finish(w, rc);
}

static int append(void)
{
    const struct wal_record records[] = {{WAL_ENTRY, bytes_str("\x10\x01\x18\x0d")},
                                         {WAL_STATE, bytes_str("\x08\x05\x10\x02\x18\x0c")}};
    struct wal *w = NULL;
    int rc = open_log(&w);
    TRY(wal_sync(w, &em));
    STEP(wal_append(w, records, 2, &em));
    STEP(wal_sync(w, &em));
    STEP(wal_save(w, &(struct raft_hard_state){5, 2, 13}, NULL, 0, &em));
    STEP(wal_save_snapshot(w, SNAPSHOT, &CONF, &em));
    if (rc == 0) SAY("last %d\n", (int)wal_last_index(w));
    return finish(w, rc);
}

static int purge_by_size(void)
{
    static const struct wal_keep KEEPS[] = {
        {1, 0, 0, 99999}, {1, 3, 3, 99999}, {1, 0, 1, 99999}, {1, 0, 0, SEGMENT_BYTES}};
    int rc = 0;
    for (size_t i = 0, removed = 0; i < sizeof KEEPS / sizeof *KEEPS && rc >= 0; i++) {
        rc = wal_purge_except(&o, DIR, KEEPS[i], &removed, &em);
        SAY("removed %zu, kept by %d\n", removed, rc);
    }
    return rc < 0 ? rc : 0;
}

#define JOB(run, start, tight)                                                                     \
    {                                                                                              \
#run ", " #start, run, start, tight                                                        \
    }

static const struct job {
    const char *name;
    int (*run)(void);
    enum start start;
    bool tight; /* the disk claims to be nearly full */
} JOBS[] = {
    JOB(create, EMPTY, false),
    JOB(reuse, LEFTOVERS, false),
    JOB(read_and_remove, LEFTOVERS, false),
    JOB(restart, SOUND, false),
    JOB(restart, SOUND, true),
    JOB(restart, TORN, false),
    JOB(restart, TORN, true),
    JOB(restart, HEADLESS, false),
    JOB(restart_by_survey, SOUND, false),
    JOB(restart_by_survey, TORN, false),
    JOB(complete_head, HEADLESS, false),
    JOB(read_all, TORN, false),
    JOB(read_slice, SOUND, false),
    JOB(read_owners, SOUND, false),
    JOB(stream, SOUND, false),
    JOB(stream_partial, TORN, false),
    JOB(purge, SOUND, false),
    JOB(rotate, SOUND, false),
    JOB(annotate, SOUND, false),
    JOB(restart, DIRTY, true),
    JOB(manage_space, SOUND, false),
    JOB(put_off, SOUND, false),
    JOB(append, SOUND, false),
};

/* ---- running them ---- */

static void begin(struct simdisk *d)
{
    test_heap_init(&heap);
    faulty_init(d);
    log_lines_init(&said);
    em.text[0] = '\0';
    o = (struct wal_opts){.disk = &faulty.face,
                          .alloc = &heap.alloc,
                          .log = &said.face,
                          .segment_bytes = SEGMENT_BYTES};
}

static void write_log(enum start start)
{
    struct wal *w = NULL;
    assert_int_equal(wal_create(&o, DIR, bytes_str(METADATA), &w, &em), 0);
    for (raft_index i = 1; i <= ENTRIES + (start == TORN); i++) {
        assert_int_equal(save(w, i, ENTRY_BYTES), 0);
        if (i == 8) assert_int_equal(wal_save_snapshot(w, SNAPSHOT, &CONF, &em), 0);
        assert_int_equal(wal_sync(w, &em), 0);
    }
    assert_int_equal(wal_close(w, &em), 0);
}

static struct simdisk *disk_of(enum start start)
{
    struct simdisk *d = simdisk_new();
    size_t len = 0;
    begin(d);
    if (start >= SOUND) write_log(start);
    if (start != EMPTY) simdisk_put_file(d, DIR "/1.tmp", bytes_str("old"));
    if (start == LEFTOVERS) simdisk_put_file(d, DIR "/x.broken", bytes_str("abc"));
    if (start == HEADLESS) simdisk_put_file(d, DIR "/" SEG("3", "d"), BYTES_EMPTY);
    if (start == BEHEADED) assert_int_equal(o.disk->unlink(o.disk->arg, DIR "/" SEG("0", "0")), 0);
    if (start == GAP || start == BEHEADED) assert_int_equal(o.disk->unlink(o.disk->arg, MIDDLE), 0);
    if (start != TORN && start != DIRTY && start < GARBLED) return d;
    const char *path = start == GARBLED ? MIDDLE : LAST;
    uint8_t *content = simdisk_get_file(d, path, &len);
    if (start == DIRTY || start == GARBLED) content[start == DIRTY ? len - 1 : 8] ^= 7;
    simdisk_put_file(d, path,
                     bytes_of(content, start == TORN          ? 3000
                                       : start == CUT_IN_HEAD ? 16
                                                              : len));
    free(content);
    return d;
}

/* Adds what a job has done to the disk. A segment is named by its number. */
static void say_changes(struct simdisk *d)
{
    const char *file = "";
    SAY("disk:");
    for (size_t i = 0; i < simdisk_op_count(d); i++) {
        const struct simdisk_op op = simdisk_op(d, i);
        const char *slash = strrchr(op.path, '/');
        const char *name = slash == NULL ? op.path : slash + 1;
        const bool is_segment = strlen(name) >= strlen(SEG("0", "0"));
        const bool repeats = i > 0 && op.kind == simdisk_op(d, i - 1).kind;
        if (strcmp(name, file) != 0)
            SAY("\n    %.*s%s:", is_segment ? 1 : 9, is_segment ? name + 15 : name,
                is_segment ? name + 33 : "");
        if (!repeats || strcmp(name, file) != 0) SAY(" %s", simdisk_kind_name(op.kind));
        file = name;
    }
}

static void expect_entries(struct simdisk *d)
{
    struct wal_contents c;
    begin(d);
    assert_int_equal(wal_read(&o, DIR, SNAPSHOT, &c, &em), 0);
    assert_in_range(c.entry_count, ENTRIES - SNAPSHOT.index, ENTRIES + 1 - SNAPSHOT.index);
    wal_contents_deinit(&c);
}

static bool ends_in_zero(struct simdisk *d)
{
    size_t len = 0;
    uint8_t *content = simdisk_get_file(d, LAST, &len);
    const bool zero = len < SEGMENT_BYTES || content[len - 1] == 0;
    free(content);
    return zero;
}

/* A path that cannot be examined is tried anyway, and that may end in another error. */
static void expect_cause(int rc, const char *failed)
{
    if (failed == NULL) {
        fail_msg("%s without a cause: %s", err_symbol(rc), em.text);
    } else if (strcmp(failed, "memory") == 0) {
        assert_int_equal(rc, E_NOMEM);
    } else if (strcmp(failed, "stat") == 0) {
        assert_true(rc < 0 && em.text[0] != '\0');
    } else if (rc != faulty.rc || strstr(em.text, err_text(rc)) == NULL) {
        fail_msg("a failed %s ends in %s: %s", failed, err_symbol(rc), em.text);
    }
}

enum trouble { DISK_FAILS, DISK_IS_FULL, HEAP_FAILS };

/* Returns the job's result, and in `*failed` what has failed, or NULL. */
static int run(const struct job *job, struct simdisk *start, size_t nth, enum trouble trouble,
               const char **failed)
{
    struct simdisk *d = simdisk_copy(start);
    const bool of_heap = trouble == HEAP_FAILS;
    begin(d);
    if (trouble == DISK_IS_FULL) faulty.rc = E_NOSPACE;
    *(of_heap ? &heap.fail_at : &faulty.fail_in) = nth;
    if (job->tight) faulty.free_bytes = SEGMENT_BYTES - 1;
    const int rc = job->run();
    *failed = heap.failure_count > 0 ? "memory" : faulty.failed;
    if (rc != 0) expect_cause(rc, *failed);
    assert_int_equal(faulty.open_files, 0);
    test_heap_check_empty(&heap);
    say_changes(d);
    if (*failed == NULL && of_heap) log_lines_add(&transcript, "%s\n", said.text);
    if (job->start == DIRTY && rc == 0) assert_true(ends_in_zero(d));
    if (job->start >= SOUND) expect_entries(d);
    if (job->start == EMPTY && rc < 0) assert_false(simdisk_exists(d, DIR));
    simdisk_free(d);
    return rc;
}

static void list_ignored(const struct job *job, struct simdisk *start, enum trouble trouble,
                         struct log_lines *ignored)
{
    const char *failed = "";
    if (trouble != DISK_FAILS) log_lines_add(ignored, trouble == HEAP_FAILS ? ";" : "; if full:");
    for (size_t nth = 1; failed != NULL; nth++) {
        if (run(job, start, nth, trouble, &failed) != 0 || failed == NULL) continue;
        if (trouble != HEAP_FAILS || strstr(ignored->text, failed) == NULL)
            log_lines_add(ignored, " %s", failed);
    }
}

static void run_once(const struct job *job, const char *start)
{
    struct simdisk *d = disk_of(job->start);
    begin(d);
    const int rc = job->run();
    log_lines_add(&transcript, "== %s%s\n%s", job->name, start, said.text);
    if (rc < 0) log_lines_add(&transcript, "%s: %s\n", err_symbol(rc), em.text);
    assert_int_equal(faulty.open_files, 0);
    test_heap_check_empty(&heap);
    simdisk_free(d);
}

static void read_damaged(enum start start, const char *name)
{
    const struct job readers[] = {JOB(restart_by_survey, start, false), JOB(read_all, start, false),
                                  JOB(read_slice, start, false), JOB(read_owners, start, false),
                                  JOB(stream_partial, start, false)};
    for (size_t i = 0; i < sizeof readers / sizeof *readers; i++)
        run_once(&readers[i], name);
}

static void test_each_job_reports_each_failure_and_cleans_up(void **state)
{
    static struct log_lines ignored;
    for (const struct job *job = JOBS; job < JOBS + sizeof JOBS / sizeof *JOBS; job++) {
        struct simdisk *start = disk_of(job->start);
        log_lines_init(&ignored);
        log_lines_add(&transcript, "== %s%s\n", job->name, job->tight ? ", nearly full" : "");
        for (enum trouble trouble = 0; trouble <= HEAP_FAILS; trouble++)
            list_ignored(job, start, trouble, &ignored);
        log_lines_add(&transcript, "ignores:%s\n", ignored.text);
        simdisk_free(start);
    }
    run_once(&(struct job)JOB(purge_by_size, SOUND, false), "");
    read_damaged(LEFTOVERS, " without segments");
    read_damaged(GAP, " without the second segment");
    read_damaged(BEHEADED, " with only the last segment");
    read_damaged(GARBLED, " with a garbled second segment");
    read_damaged(CUT_IN_HEAD, " with only a checksum in the last segment");
    log_lines_expect_file(&transcript, "test/unit/wal/failures.txt");
}

static void test_the_parent_of_a_path_ignores_repeated_slashes(void **state)
{
    static const char *const PAIRS[][2] = {{"a", "."},         {"a/", "."},    {"/", "/"},
                                           {"/a", "/"},        {"//a//", "/"}, {"a//b//", "a"},
                                           {"/a/b/c", "/a/b"}, {"", "."}};
    struct wal_path parent;
    for (size_t i = 0; i < sizeof PAIRS / sizeof *PAIRS; i++) {
        assert_int_equal(wal_fs_parent(PAIRS[i][0], &parent, &em), 0);
        assert_string_equal(parent.text, PAIRS[i][1]);
    }
}

static void test_a_path_that_is_too_long_is_refused(void **state)
{
    static char path[WAL_PATH_BYTES_MAX + 1];
    struct simdisk *d = simdisk_new();
    struct wal_path out;
    struct wal_reader *r = NULL;
    begin(d);
    memset(path, 'x', WAL_PATH_BYTES_MAX);
    path[8] = '/'; /* the simulated disk takes no single name of this length */
    assert_int_equal(wal_fs_parent(path, &out, &em), E_TOOBIG);
    assert_string_equal(em.text, "path is too long");
    assert_int_equal(wal_fs_join(path + 2, "n", &out, &em), E_TOOBIG);
    assert_string_equal(em.text, "path of \"n\" is too long");
    assert_int_equal(wal_fs_join(path + 3, "n", &out, &em), 0);
    assert_int_equal(wal_fs_mkdir_all(o.disk, path, &em), E_TOOBIG);
    assert_int_equal(wal_reader_open_all(&o, path, &r, &em), E_TOOBIG);
    test_heap_check_empty(&heap);
    simdisk_free(d);
}

static void expect_refusal(int rc, int expected, const char *text)
{
    assert_int_equal(rc, expected);
    assert_string_equal(em.text, text);
    em.text[0] = '\0';
}

static void test_bad_records_change_nothing_and_a_failure_ends_all_writes(void **state)
{
    static const char ENDED[] = "the WAL in \"" DIR
                                "\" accepts no more writes after an earlier failure";
    const struct wal_record records[] = {{WAL_ENTRY, bytes_str("\x10\x01\x18\x0d")},
                                         {WAL_STATE, bytes_str("\x08")},
                                         {WAL_ENTRY, bytes_of("", WAL_RECORD_BYTES_MAX + 1)}};
    struct simdisk *d = disk_of(SOUND);
    struct wal *w = NULL;
    assert_int_equal(open_log(&w), 0);
    expect_refusal(wal_append(w, records, 2, &em), E_CORRUPT,
                   "a record for the WAL does not parse");
    expect_refusal(wal_append(w, &records[2], 1, &em), E_TOOBIG,
                   "a WAL record of 67108865 bytes is over the limit of 67108864");
    assert_int_equal(wal_last_index(w), ENTRIES);
    assert_int_equal(wal_save(w, NULL, &(struct raft_entry){.term = 1, ENTRIES + 1}, 1, &em), 0);
    assert_true(wal_sync_due(w));
    faulty.fail_in = 1;
    assert_int_equal(wal_sync(w, &em), E_IO);
    const size_t ops = simdisk_op_count(d);
    expect_refusal(wal_sync(w, &em), E_IO, ENDED);
    expect_refusal(wal_flush(w, &em), E_IO, ENDED);
    expect_refusal(wal_prepare_next(w, &em), E_IO, ENDED);
    expect_refusal(wal_append(w, records, 1, &em), E_IO, ENDED);
    expect_refusal(wal_save_snapshot(w, SNAPSHOT, &CONF, &em), E_IO, ENDED);
    assert_int_equal(wal_set_segment_bytes(w, 1, &em), 0);
    wal_shrink(w, 0);
    assert_int_equal(wal_close(w, &em), 0);
    assert_int_equal(simdisk_op_count(d), ops);
    simdisk_free(d);
}

static void test_a_reader_follows_new_segments_unless_one_is_missing(void **state)
{
    struct simdisk *d = disk_of(SOUND);
    struct wal_log_reader r;
    struct wal *w = NULL;
    size_t more = 0;
    assert_int_equal(open_log(&w), 0);
    assert_int_equal(wal_log_open(&r, &o, DIR, 0, &em), 0);
    assert_int_equal(wal_log_scan(&r, NULL, NULL, &em), 0);
    assert_false(wal_log_has_grown(&r));
    assert_true(save(w, ENTRIES + 1, 1) == 0 && wal_flush(w, &em) == 0);
    assert_true(wal_log_has_grown(&r) && wal_log_has_grown(&r) && wal_log_has_grown(&r));
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 2; i++)
            assert_int_equal(wal_set_segment_bytes(w, 1, &em), 0);
        if (round == 0) assert_true(wal_reader_more(r.records, &more, &em) == 0 && more == 2);
    }
    assert_int_equal(wal_reader_segment_count(r.records), 5);
    assert_int_equal(o.disk->unlink(o.disk->arg, DIR "/" SEG("5", "e")), 0);
    expect_refusal(wal_reader_more(r.records, &more, &em), E_WAL_SEQUENCE,
                   "wal: file sequence numbers do not increase continuously: \"" SEG(
                       "6", "e") "\" does not follow \"" SEG("4", "e") "\"");
    wal_log_close(&r);
    wal_abandon(w);
    simdisk_free(d);
}

static void test_a_prepared_segment_that_was_removed_is_made_again(void **state)
{
    struct simdisk *d = disk_of(SOUND);
    struct wal *w = NULL;
    assert_int_equal(open_log(&w), 0);
    for (int round = 0; round < 3; round++) {
        const char *path = round == 1 ? DIR "/1.tmp" : DIR "/0.tmp";
        assert_int_equal(wal_prepare_next(w, &em), 0);
        assert_true(simdisk_exists(d, path));
        if (round == 0) assert_int_equal(o.disk->unlink(o.disk->arg, path), 0);
        assert_int_equal(wal_set_segment_bytes(w, 1, &em), 0);
        assert_int_equal(wal_segment_seq(w), 3 + round);
    }
    assert_int_equal(wal_close(w, &em), 0);
    assert_int_equal(faulty.open_files, 0);
    simdisk_free(d);
}

static uint64_t now_ns;

static uint64_t pass_half_a_second(void *arg)
{
    return now_ns += 500000000;
}

/* The entries 13 to 18 have 1 MiB each, and the store has applied those up to 17. */
static void test_a_long_start_tells_its_progress_and_skips_applied_entries(void **state)
{
    struct simdisk *d = disk_of(SOUND);
    struct wal_survey s = {0};
    struct wal_contents c;
    struct wal *w = NULL;
    o.segment_bytes = 1 << 30;
    assert_int_equal(open_log(&w), 0);
    for (raft_index i = 13; i <= 18; i++)
        assert_int_equal(save(w, i, 1 << 20), 0);
    assert_int_equal(wal_close(w, &em), 0);
    begin(d);
    o.applied = 17;
    o.clock = &(struct clock){.mono_ns = pass_half_a_second};
    assert_int_equal(wal_survey(&o, DIR, &SNAPSHOT, &s, &em), 0);
    assert_string_equal(said.text, "info: reading the WAL segment=3 segments=3 index=15\n"
                                   "info: reading the WAL segment=3 segments=3 index=17\n");
    assert_int_equal(wal_survey_open(&s, SNAPSHOT, &c, &w, &em), 0);
    assert_true(c.skipped.index == 16 && c.skipped.term == 1 && c.entry_count == 2);
    wal_contents_deinit(&c);
    wal_survey_deinit(&s);
    assert_int_equal(wal_save(w, NULL, &(struct raft_entry){.term = 2, 16}, 1, &em), 0);
    assert_int_equal(wal_close(w, &em), 0);
    assert_int_equal(wal_read(&o, DIR, SNAPSHOT, &c, &em), 0);
    assert_true(c.skipped.index == 15 && c.skipped.term == 1 && c.entry_count == 1);
    wal_contents_deinit(&c);
    test_heap_check_empty(&heap);
    simdisk_free(d);
}

static void test_a_configuration_survives_its_record_unless_it_is_too_large(void **state)
{
    const struct raft_conf_state joint = {.voters = {1},
                                          .voter_count = 1,
                                          .learners = {2, 3},
                                          .learner_count = 2,
                                          .voters_outgoing = {4},
                                          .voter_outgoing_count = 1,
                                          .learners_next = {4},
                                          .learner_next_count = 1,
                                          .auto_leave = true};
    struct pb_conf_state view = wal_conf_view(&joint);
    struct raft_conf_state back = {0};
    assert_int_equal(wal_conf_from(&view, &back), 0);
    assert_memory_equal(&back, &joint, offsetof(struct raft_conf_state, auto_leave));
    assert_true(back.auto_leave);
    view.learners.count = RAFT_MEMBERS_MAX;
    assert_int_equal(wal_conf_from(&view, &back), 0);
    view.learners.count++;
    assert_int_equal(wal_conf_from(&view, &back), E_TOOBIG);
}

static void test_the_newest_places_are_remembered(void **state)
{
    struct wal_places places = {0};
    for (raft_index i = 1; i <= WAL_PLACES_MAX + 1; i++)
        wal_places_add(&places, (struct wal_place){.index = 2 * i});
    for (raft_index i = 0; i <= 2 * WAL_PLACES_MAX + 3; i++)
        assert_int_equal(wal_places_find(&places, i).index, i < 4 ? 0 : i - i % 2);
}

static void test_a_directory_that_holds_another_is_not_removed(void **state)
{
    struct simdisk *d = disk_of(SOUND);
    expect_refusal(wal_fs_remove_dir(o.disk, o.alloc, "a/b", &em), E_EXIST,
                   "cannot remove \"" DIR "\": file exists");
    expect_entries(d);
    simdisk_free(d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_job_reports_each_failure_and_cleans_up),
        cmocka_unit_test(test_the_parent_of_a_path_ignores_repeated_slashes),
        cmocka_unit_test(test_a_path_that_is_too_long_is_refused),
        cmocka_unit_test(test_bad_records_change_nothing_and_a_failure_ends_all_writes),
        cmocka_unit_test(test_a_reader_follows_new_segments_unless_one_is_missing),
        cmocka_unit_test(test_a_prepared_segment_that_was_removed_is_made_again),
        cmocka_unit_test(test_a_long_start_tells_its_progress_and_skips_applied_entries),
        cmocka_unit_test(test_a_configuration_survives_its_record_unless_it_is_too_large),
        cmocka_unit_test(test_the_newest_places_are_remembered),
        cmocka_unit_test(test_a_directory_that_holds_another_is_not_removed),
    };
    return cmocka_run_group_tests_name("wal: failures", tests, NULL, NULL);
}
