/* Defragmentation while the store goes on: any mixture of its steps with commits ends with the same rows, readers keep their
 * state, and failures leave the store as it was. */
#include "fixture.h"

#include <dirent.h>
#include <sys/stat.h>

#include "backend/defrag.h"
#include "backend/diff.h"
#include "form.h"

enum { KEYS = 150 };

/* --- random commits -------------------------------------------------------------------------------------- */

static struct bytes random_key(struct prng *p, enum table t, uint8_t out[MODEL_KEY_BYTES_MAX])
{
    uint64_t n = prng_below(p, KEYS);
    if (t == TABLE_KEY) return revision(out, n, 0);
    if (t == TABLE_LEASE) {
        endian_store_be64(out, n);
        return bytes_of(out, 8);
    }
    memset(out, 'u', MODEL_KEY_BYTES_MAX); /* alike for longer than LMDB's keys are */
    size_t len = n % 5 == 0 ? 480 + n : 1 + n % 9;
    endian_store_be64(out + len - 1, n);
    return bytes_of(out, len + 7);
}

static void random_change(struct store *s, struct backend_tx *tx, struct model *m, struct prng *p)
{
    static const enum table tables[] = {TABLE_KEY, TABLE_KEY, TABLE_LEASE, TABLE_AUTH_USERS};
    static uint8_t value[MODEL_VALUE_BYTES_MAX];
    uint8_t key[MODEL_KEY_BYTES_MAX];
    enum table t = tables[prng_below(p, 4)];
    struct bytes k = random_key(p, t, key);
    if (prng_below(p, 3) == 0) {
        tx_del(s, tx, t, k);
        model_del(m, t, k);
        return;
    }
    size_t len = prng_below(p, prng_below(p, 10) == 0 ? sizeof value : 300);
    memset(value, (int)prng_below(p, 256), len);
    tx_put(s, tx, t, k, bytes_of(value, len));
    model_put(m, t, k, bytes_of(value, len));
}

static void random_commit(struct store *s, struct model *m, struct prng *p)
{
    struct backend_tx *tx = tx_begin(s);
    for (size_t n = 1 + prng_below(p, prng_below(p, 4) == 0 ? 120 : 6); n > 0; n--)
        random_change(s, tx, m, p);
    if (prng_below(p, 12) == 0) { /* a compaction's kind of removal, and sometimes of everything */
        uint64_t from = prng_below(p, 3) == 0 ? 0 : prng_below(p, KEYS);
        for (uint64_t i = from; i < KEYS; i++) {
            uint8_t key[17];
            tx_del(s, tx, TABLE_KEY, revision(key, i, 0));
            model_del(m, TABLE_KEY, revision(key, i, 0));
        }
    }
    tx_commit(s, tx);
}

static void expect_model(struct store *s, const struct model *m)
{
    struct backend_read *r = read_begin(s);
    assert_true(model_equals(m, s, r));
    s->face.read_end(r);
}

/* --- short ways ------------------------------------------------------------------------------------------ */

static struct backend_defrag *begin(struct store *s)
{
    struct backend_defrag *d = NULL;
    if (backend_defrag_begin(s->lmdb, NULL, &d, &s->em) != 0) fail_msg("begin: %s", s->em.text);
    return d;
}

/* All of a round. */
static void copy(struct store *s, struct backend_defrag *d)
{
    int rc = 1;
    while (rc == 1)
        rc = backend_defrag_step(d, 7, &s->em);
    if (rc != 0) fail_msg("step: %s", s->em.text);
}

static void swap(struct store *s, struct backend_defrag *d)
{
    bool must_end = true;
    if (backend_defrag_swap(d, &must_end, &s->em) != 0) fail_msg("swap: %s", s->em.text);
    assert_false(must_end);
}

/* Names in the store's folder but those of the store. */
static size_t left_over(const struct store *s)
{
    size_t count = 0;
    DIR *dir = opendir(s->folder);
    assert_non_null(dir);
    for (struct dirent *e = readdir(dir); e != NULL; e = readdir(dir))
        count += strstr(e->d_name, "tmp") != NULL;
    (void)closedir(dir);
    return count;
}

/* --- any mixture ------------------------------------------------------------------------------------------- */

/* A reader that may stay over the exchange. */
struct witness {
    struct backend_read *read;
    struct model model;
};

static void witness_look(struct store *s, struct witness *w)
{
    if (w->read == NULL) return;
    assert_true(model_equals(&w->model, s, w->read));
    s->face.read_end(w->read);
    w->read = NULL;
    model_clear(&w->model);
}

static void witness_begin(struct store *s, struct witness *w, const struct model *m)
{
    witness_look(s, w);
    w->read = read_begin(s);
    model_copy(&w->model, m);
}

static void meanwhile(struct store *s, struct witness *w, struct model *m, struct prng *p)
{
    if (prng_below(p, 4) == 0) random_commit(s, m, p);
    if (prng_below(p, 16) == 0) witness_begin(s, w, m);
}

static void one_defragmentation(struct store *s, struct witness *w, struct model *m, struct prng *p)
{
    struct backend_defrag *d = begin(s);
    int round = 1;
    while (round == 1) {
        int rc = 1;
        while (rc == 1) {
            meanwhile(s, w, m, p);
            rc = backend_defrag_step(d, 1 + prng_below(p, 40), &s->em);
        }
        if (rc != 0) fail_msg("step: %s", s->em.text);
        meanwhile(s, w, m, p);
        round = backend_defrag_next(d, &s->em);
        if (round < 0) fail_msg("next: %s", s->em.text);
    }
    meanwhile(s, w, m, p);
    swap(s, d);
    expect_model(s, m);
    assert_int_equal(left_over(s), 0);
}

static void any_mixture_keeps_every_row(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= form_pick(10, 60); seed++) {
        struct store s;
        struct prng p;
        struct model m = {0};
        struct witness w = {0};
        store_init(&s, KIND_LMDB);
        prng_init(&p, seed);
        for (int n = 0; n < 10; n++)
            random_commit(&s, &m, &p);
        for (int n = 0; n < 3; n++) {
            one_defragmentation(&s, &w, &m, &p);
            random_commit(&s, &m, &p);
            witness_look(&s, &w);
        }
        expect_model(&s, &m);
        store_reopen(&s);
        expect_model(&s, &m);
        model_clear(&m);
        store_deinit(&s);
    }
}

/* --- differences ---------------------------------------------------------------------------------------------- */

static struct {
    struct disk disk;
    size_t reads;
    uint64_t writes;
    size_t fail_write, fail_sync, fail_allocate, fail_rename,
        fail_sync_dir; /* the n-th from here; 0: none */
} spy;

static bool strikes(size_t *left)
{
    return *left > 0 && --*left == 0;
}

static int spy_read(void *arg, struct disk_file *f, uint64_t at, void *data, size_t len,
                    size_t *got)
{
    spy.reads++;
    return realdisk()->read(arg, f, at, data, len, got);
}

static int spy_write(void *arg, struct disk_file *f, uint64_t at, struct bytes data)
{
    spy.writes++;
    return strikes(&spy.fail_write) ? E_NOSPACE : realdisk()->write(arg, f, at, data);
}

static int spy_sync(void *arg, struct disk_file *f)
{
    return strikes(&spy.fail_sync) ? E_IO : realdisk()->datasync(arg, f);
}

static int spy_allocate(void *arg, struct disk_file *f, uint64_t bytes)
{
    return strikes(&spy.fail_allocate) ? E_NOSPACE : realdisk()->allocate(arg, f, bytes);
}

static int spy_rename(void *arg, const char *from, const char *to)
{
    return strikes(&spy.fail_rename) ? E_IO : realdisk()->rename(arg, from, to);
}

static int spy_sync_dir(void *arg, const char *path)
{
    return strikes(&spy.fail_sync_dir) ? E_IO : realdisk()->sync_dir(arg, path);
}

static void spied_store(struct store *s)
{
    store_prepare(s, KIND_LMDB);
    memset(&spy, 0, sizeof spy);
    spy.disk = *realdisk();
    spy.disk.read = spy_read;
    spy.disk.write = spy_write;
    spy.disk.datasync = spy_sync;
    spy.disk.allocate = spy_allocate;
    spy.disk.rename = spy_rename;
    spy.disk.sync_dir = spy_sync_dir;
    struct backend_lmdb_opts o = {.alloc = &s->heap.alloc,
                                  .disk = &spy.disk,
                                  .path = s->path,
                                  .create = true,
                                  .map_bytes = (uint64_t)256 << 20};
    if (backend_lmdb_open(&o, &s->lmdb, &s->em) != 0) fail_msg("open: %s", s->em.text);
    s->face = backend_lmdb_face(s->lmdb);
}

static void fill(struct store *s, uint64_t from, uint64_t to, size_t bytes)
{
    static uint8_t value[1 << 20];
    uint8_t key[17];
    struct backend_tx *tx = tx_begin(s);
    for (uint64_t i = from; i < to; i++)
        tx_put(s, tx, TABLE_KEY, revision(key, i, 0), bytes_of(value, bytes));
    tx_commit(s, tx);
}

/* 20,000 rows on more than 1,000 pages; a few are changed, at the end and in the middle. */
static void what_did_not_change_is_passed_over(void **state)
{
    (void)state;
    struct store s;
    struct backend_file *file[2] = {NULL, NULL};
    struct backend_read *held[2];
    struct backend_diff *diff = NULL;
    struct backend_change c;
    uint8_t key[17];
    spied_store(&s);
    const struct backend_file_opts o = {.alloc = &s.heap.alloc, .disk = &spy.disk, .path = s.path};
    fill(&s, 1, 20000, 200);
    held[0] = read_begin(&s);
    assert_int_equal(backend_file_open(&o, &file[0], &s.em), 0);
    fill(&s, 20000, 20010, 200);
    put_one(&s, TABLE_KEY, revision(key, 7000, 0), bytes_str("other"));
    put_text(&s, TABLE_META, "name", "value");
    held[1] = read_begin(&s);
    assert_int_equal(backend_file_open(&o, &file[1], &s.em), 0);
    spy.reads = 0;
    size_t changes = 0;
    assert_int_equal(backend_diff_new(&s.heap.alloc, file[0], file[1], &diff), 0);
    while (backend_diff_next(diff, &c) == 1)
        changes++;
    assert_int_equal(changes, 12);
    assert_true(spy.reads < 40);
    backend_diff_free(diff);
    for (int i = 0; i < 2; i++) {
        backend_file_close(file[i]);
        s.face.read_end(held[i]);
    }
    store_deinit(&s);
}

/* --- rounds --------------------------------------------------------------------------------------------------- */

static void rounds_end_when_commits_outrun_them(void **state)
{
    (void)state;
    struct store s;
    uint64_t rows = 100;
    spied_store(&s);
    fill(&s, 1, rows, 1000);
    struct backend_defrag *d = begin(&s);
    int rounds = 0;
    copy(&s, d);
    fill(&s, rows, rows + 600, 1000);
    rows += 600;
    for (int rc = backend_defrag_next(d, &s.em); rc != 0; rc = backend_defrag_next(d, &s.em)) {
        assert_int_equal(rc, 1);
        copy(&s, d);
        fill(&s, rows, rows + 600, 1000);
        rows += 600;
        assert_true(++rounds <= DEFRAG_ROUNDS_MAX);
    }
    assert_int_equal(rounds, DEFRAG_ROUNDS_MAX);
    assert_int_equal(backend_defrag_rounds(d), DEFRAG_ROUNDS_MAX);
    swap(&s, d);
    uint8_t key[17];
    struct backend_read *r = read_begin(&s);
    struct bytes got;
    for (uint64_t i = 1; i < rows; i++)
        assert_int_equal(s.face.get(r, TABLE_KEY, revision(key, i, 0), &got), 0);
    s.face.read_end(r);
    store_deinit(&s);
}

static void a_quiet_store_needs_one_round(void **state)
{
    (void)state;
    struct store s;
    store_init(&s, KIND_LMDB);
    put_text(&s, TABLE_META, "a", "1");
    struct backend_defrag *d = begin(&s);
    copy(&s, d);
    put_text(&s, TABLE_META, "b", "2");
    assert_int_equal(backend_defrag_next(d, &s.em), 1);
    copy(&s, d);
    assert_int_equal(backend_defrag_next(d, &s.em), 0);
    put_text(&s, TABLE_META, "c", "3");
    swap(&s, d);
    expect_text(&s, TABLE_META, "a", "1");
    expect_text(&s, TABLE_META, "b", "2");
    expect_text(&s, TABLE_META, "c", "3");
    store_deinit(&s);
}

static void memory_does_not_follow_the_store(void **state)
{
    (void)state;
    struct store s;
    spied_store(&s);
    for (uint64_t i = 1; i < 40; i++)
        fill(&s, i * 100, i * 100 + 50, 20000);
    struct backend_defrag *d = begin(&s);
    size_t before = s.heap.live_bytes, most = 0;
    for (int rc = 1; rc == 1;) {
        rc = backend_defrag_step(d, 5, &s.em);
        assert_true(rc >= 0);
        if (s.heap.live_bytes > most) most = s.heap.live_bytes;
    }
    swap(&s, d);
    assert_true(most - before < (size_t)12 << 20); /* of 40 MB */
    store_deinit(&s);
}

/* --- the end before the end -------------------------------------------------------------------------------------- */

static bool stop_after(void *arg)
{
    size_t *left = arg;
    return (*left)-- == 0;
}

/* At each moment that it asks. */
static void a_stop_leaves_nothing_behind(void **state)
{
    (void)state;
    struct store s;
    size_t asked = 0;
    store_init(&s, KIND_LMDB);
    fill(&s, 1, 300, 100);
    for (int rc = E_INTR; rc == E_INTR; asked++) {
        size_t left = asked;
        const struct backend_defrag_opts o = {.stop = stop_after, .arg = &left};
        struct backend_defrag *d = NULL;
        assert_int_equal(backend_defrag_begin(s.lmdb, &o, &d, &s.em), 0);
        do
            rc = backend_defrag_step(d, 20, &s.em);
        while (rc == 1);
        assert_true(rc == 0 || rc == E_INTR);
        backend_defrag_drop(d);
        assert_int_equal(left_over(&s), 0);
        put_text(&s, TABLE_META, "still", "here");
    }
    assert_true(asked > 300 / 20 + 100);
    expect_text(&s, TABLE_META, "still", "here");
    store_deinit(&s);
}

/* A whole one with commits in between; the first error ends it. */
static int try_it(struct store *s, uint64_t *rows, bool *must_end)
{
    struct backend_defrag *d = NULL;
    *must_end = false;
    int rc = backend_defrag_begin(s->lmdb, NULL, &d, &s->em);
    if (rc < 0) return rc;
    int round = 1;
    while (round == 1) {
        rc = 1;
        while (rc == 1)
            rc = backend_defrag_step(d, 1000, &s->em);
        fill(s, *rows, *rows + 10, 3000);
        *rows += 10;
        round = rc == 0 ? backend_defrag_next(d, &s->em) : rc;
    }
    if (round == 0) return backend_defrag_swap(d, must_end, &s->em);
    backend_defrag_drop(d);
    return round;
}

static size_t count_rows(struct store *s)
{
    struct backend_read *r = read_begin(s);
    struct backend_cursor *c = NULL;
    size_t count = 0;
    assert_int_equal(s->face.cursor_open(r, TABLE_KEY, &c), 0);
    for (int rc = s->face.seek(c, BYTES_EMPTY, NULL, NULL); rc == 0;
         rc = s->face.next(c, NULL, NULL))
        count++;
    s->face.cursor_close(c);
    s->face.read_end(r);
    return count;
}

/* Lets the `at`-th call of a kind fail; false when there are fewer. */
static bool fail_at(size_t *which, size_t at, int expected, bool ends)
{
    struct store s;
    uint64_t rows = 1500;
    bool must_end = false;
    spied_store(&s);
    fill(&s, 1, rows, 2500);
    *which = at;
    int rc = try_it(&s, &rows, &must_end);
    bool struck = *which == 0;
    *which = 0;
    assert_int_equal(rc, struck ? expected : 0);
    assert_int_equal(must_end, struck && ends);
    if (!must_end) {
        fill(&s, rows, rows + 5, 100);
        rows += 5;
    }
    assert_int_equal(count_rows(&s), rows - 1);
    assert_int_equal(left_over(&s), 0);
    store_reopen(&s);
    assert_int_equal(count_rows(&s), rows - 1);
    store_deinit(&s);
    return struck;
}

/* Each in turn, until there are no more; returns how many there were. */
static size_t fail_each(size_t *which, int expected)
{
    size_t at = 1;
    while (fail_at(which, at, expected, false))
        at++;
    return at - 1;
}

static void every_failure_leaves_the_store_as_it_was(void **state)
{
    (void)state;
    assert_true(fail_each(&spy.fail_write, E_NOSPACE) > 6);
    assert_true(fail_each(&spy.fail_sync, E_IO) > 3);
    assert_int_equal(fail_each(&spy.fail_allocate, E_NOSPACE), 2); /* copy, lock file */
    assert_true(fail_at(&spy.fail_rename, 1, E_IO, false)); /* the next is that of the lock file */
}

static void an_exchange_that_may_not_last_ends_the_process(void **state)
{
    (void)state;
    assert_true(fail_at(&spy.fail_sync_dir, 1, E_IO, true));
}

/* Pages that the held state has are not used again by commits: damage is not copied, it is met. */
static void damage_is_not_copied(void **state)
{
    (void)state;
    struct store s;
    store_init(&s, KIND_LMDB);
    fill(&s, 1, 2000, 500);
    struct backend_defrag *d = begin(&s);
    assert_int_equal(backend_defrag_step(d, 5, &s.em), 1);
    struct stat st;
    assert_int_equal(stat(s.path, &st), 0);
    FILE *f = fopen(s.path, "r+b");
    assert_non_null(f);
    for (long at = 60 * 4096L; at < (long)st.st_size / 2; at += 4096) {
        assert_int_equal(fseek(f, at, SEEK_SET), 0);
        assert_int_equal(fwrite("damaged page", 1, 12, f), 12);
    }
    (void)fclose(f);
    int rc = 1;
    while (rc == 1)
        rc = backend_defrag_step(d, 100, &s.em);
    assert_int_equal(rc, E_CORRUPT);
    assert_non_null(strstr(s.em.text, "is damaged: page "));
    backend_defrag_drop(d);
    assert_int_equal(left_over(&s), 0);
    store_deinit(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_mixture_keeps_every_row),
        cmocka_unit_test(what_did_not_change_is_passed_over),
        cmocka_unit_test(rounds_end_when_commits_outrun_them),
        cmocka_unit_test(a_quiet_store_needs_one_round),
        cmocka_unit_test(memory_does_not_follow_the_store),
        cmocka_unit_test(a_stop_leaves_nothing_behind),
        cmocka_unit_test(every_failure_leaves_the_store_as_it_was),
        cmocka_unit_test(an_exchange_that_may_not_last_ends_the_process),
        cmocka_unit_test(damage_is_not_copied),
    };
    return cmocka_run_group_tests_name("backend/defrag", tests, NULL, NULL);
}
