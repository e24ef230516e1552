/* Every job on a WAL, with each call of the disk and each allocation failing in turn. A failure
 * must be returned with its cause, leave no file open and nothing allocated, and lose no entry.
 * failures.txt has the result of each job, its log, what it does to the disk, and the few failures
 * that it ignores. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "faulty_disk.h"
#include "log_lines.h"
#include "test_heap.h"
#include "wal/wal_change.h"
#include "wal/wal_fs.h"
#include "wal/wal_log.h"
#include "wal/wal_terms.h"

#define DIR        "a/b/wal"
#define METADATA   "\x08\x01\x10\x02"
#define SEG(n, at) "000000000000000" n "-000000000000000" at ".wal"
#define LAST       DIR "/" SEG("2", "b")
#define SAY(...)   log_lines_add(&said, __VA_ARGS__)
#define TRY(call)  (rc = rc < 0 ? rc : (call))

enum { SEGMENT_BYTES = 4096, ENTRY_BYTES = 1100, ENTRIES = 12 };

/* What the disk holds before a job. Except for the first two, that is a log of three segments. */
enum start { EMPTY, LEFTOVERS, SOUND, TORN, HEADLESS };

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
    if (start != TORN) return d;
    uint8_t *content = simdisk_get_file(d, LAST, &len);
    simdisk_put_file(d, LAST, bytes_of(content, 3000));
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

/* A path that cannot be examined is tried anyway, and that may end in another error. */
static void expect_cause(int rc, const char *failed)
{
    assert_non_null(failed);
    if (strcmp(failed, "memory") == 0) {
        assert_int_equal(rc, E_NOMEM);
    } else if (strcmp(failed, "stat") == 0) {
        assert_true(rc < 0 && em.text[0] != '\0');
    } else if (rc != E_IO || strstr(em.text, err_text(E_IO)) == NULL) {
        fail_msg("a failed %s ends in %s: %s", failed, err_symbol(rc), em.text);
    }
}

/* Returns the job's result, and in `*failed` what has failed, or NULL. */
static int run(const struct job *job, struct simdisk *start, size_t nth, bool of_heap,
               const char **failed)
{
    struct simdisk *d = simdisk_copy(start);
    begin(d);
    *(of_heap ? &heap.fail_at : &faulty.fail_in) = nth;
    if (job->tight) faulty.free_bytes = SEGMENT_BYTES - 1;
    const int rc = job->run();
    *failed = heap.failure_count > 0 ? "memory" : faulty.failed;
    if (rc != 0) expect_cause(rc, *failed);
    assert_int_equal(faulty.open_files, 0);
    test_heap_check_empty(&heap);
    say_changes(d);
    if (*failed == NULL && of_heap) log_lines_add(&transcript, "%s\n", said.text);
    if (job->start >= SOUND) expect_entries(d);
    if (job->start == EMPTY && rc < 0) assert_false(simdisk_exists(d, DIR));
    simdisk_free(d);
    return rc;
}

static void test_each_job_reports_each_failure_and_cleans_up(void **state)
{
    static struct log_lines ignored;
    for (const struct job *job = JOBS; job < JOBS + sizeof JOBS / sizeof *JOBS; job++) {
        struct simdisk *start = disk_of(job->start);
        log_lines_init(&ignored);
        log_lines_add(&transcript, "== %s%s\n", job->name, job->tight ? ", nearly full" : "");
        for (int of_heap = 0; of_heap < 2; of_heap++) {
            const char *failed = "";
            for (size_t nth = 1; failed != NULL; nth++) {
                if (run(job, start, nth, of_heap, &failed) != 0 || failed == NULL) continue;
                if (!of_heap || strstr(ignored.text, failed) == NULL)
                    log_lines_add(&ignored, " %s", failed);
            }
        }
        log_lines_add(&transcript, "ignores:%s\n", ignored.text);
        simdisk_free(start);
    }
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_job_reports_each_failure_and_cleans_up),
        cmocka_unit_test(test_the_parent_of_a_path_ignores_repeated_slashes),
        cmocka_unit_test(test_a_path_that_is_too_long_is_refused),
    };
    return cmocka_run_group_tests_name("wal: failures", tests, NULL, NULL);
}
