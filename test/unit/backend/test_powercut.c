/* Power cuts and failing disks under the LMDB store.
 *
 * A run of commits is recorded call by call. For every prefix of the calls the folder is rebuilt as a power cut at that
 * moment may leave it: with what no sync covers kept, lost, or torn by sectors. Each such folder must open, and
 * hold the state of the last commit that had returned or of the one that was under way. Then every call is made
 * to fail in turn. */
#include "cut.h"
#include "form.h"
#include "iotap.h"
#include "rows.h"

enum { COMMITS = 12 };

struct run {
    struct store store;
    struct model after[COMMITS + 1]; /* after[n]: what n commits leave */
    struct prng dice[COMMITS + 1];   /* dice[n]: what the changes of commit n are drawn from */
    size_t ops_at[COMMITS + 1];      /* operations done when commit n had returned */
};

static void change(struct store *s, struct backend_tx *tx, struct model *m, struct prng *p)
{
    uint8_t key[17];
    for (size_t n = 1 + prng_below(p, 25); n > 0; n--) {
        struct bytes k = revision(key, prng_below(p, 80), 0);
        const uint64_t seed = prng_below(p, 256);
        const size_t len = prng_below(p, prng_below(p, 8) == 0 ? MODEL_VALUE_BYTES_MAX - 100 : 200);
        struct bytes v = key_value(seed, len, (enum content)(seed % CONTENT_COUNT));
        if (prng_below(p, 3) == 0) {
            if (tx != NULL) tx_del(s, tx, TABLE_KEY, k);
            model_del(m, TABLE_KEY, k);
        } else {
            if (tx != NULL) tx_put(s, tx, TABLE_KEY, k, v);
            model_put(m, TABLE_KEY, k, v);
        }
    }
}

static void run_init(struct run *r)
{
    memset(r, 0, sizeof *r);
    store_prepare(&r->store, KIND_LMDB);
    struct prng p;
    prng_init(&p, 5);
    for (int n = 1; n <= COMMITS; n++) {
        model_copy(&r->after[n], &r->after[n - 1]);
        r->dice[n] = p;
        change(NULL, NULL, &r->after[n], &p);
    }
    tap_start(r->store.folder);
}

static void run_deinit(struct run *r)
{
    tap_stop();
    store_deinit(&r->store);
    for (int n = 0; n <= COMMITS; n++)
        model_clear(&r->after[n]);
}

/* --- restarts ----------------------------------------------------------------------------------------------- */

/* Opens what is at the store's path, and finds out which of the run's states it holds. -1: none. */
static int state_found(struct store *s, const struct run *run)
{
    struct backend_read *r = read_begin(s);
    int found = -1;
    for (int n = COMMITS; n >= 0 && found < 0; n--) {
        if (model_equals(&run->after[n], s, r)) found = n;
    }
    s->face.read_end(r);
    return found;
}

/* Commits that had returned when the first `prefix` calls were made, the last of which had not. */
static int acknowledged(const struct run *run, size_t prefix)
{
    int n = 0;
    while (n < COMMITS && run->ops_at[n + 1] < prefix)
        n++;
    return n;
}

static void restart(const struct run *run, const struct image *im, size_t prefix, const char *what)
{
    struct store s;
    store_prepare(&s, KIND_LMDB);
    int least = acknowledged(run, prefix);
    if (!image_exists(im)) {
        if (run->ops_at[0] < prefix) fail_msg("%s: prefix %zu: the file is gone", what, prefix);
        store_deinit(&s);
        return;
    }
    image_save(im, s.path);
    if (store_open(&s) != 0) fail_msg("%s: prefix %zu: %s", what, prefix, s.em.text);
    int found = state_found(&s, run);
    if (found < least || found > least + 1)
        fail_msg("%s: prefix %zu: state %d, not %d", what, prefix, found, least);
    put_text(&s, TABLE_META, "after", "restart");
    store_reopen(&s);
    store_deinit(&s);
}

static void record_run(struct run *run)
{
    struct prng p;
    prng_init(&p, 5);
    assert_int_equal(store_open(&run->store), 0);
    run->ops_at[0] = tap.count;
    for (int n = 1; n <= COMMITS; n++) {
        struct model same = {0};
        model_copy(&same, &run->after[n - 1]);
        struct backend_tx *tx = tx_begin(&run->store);
        change(&run->store, tx, &same, &p);
        tx_commit(&run->store, tx);
        run->ops_at[n] = tap.count;
        model_clear(&same);
    }
    tap.on = false;
}

static void every_prefix_restarts(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        enum loss loss;
        uint64_t seed;
    } modes[] = {{"kept", LOSS_KEPT, 1},
                 {"lost", LOSS_LOST, 1},
                 {"torn 1", LOSS_TORN, 1},
                 {"torn 2", LOSS_TORN, 2}};
    struct run *run = malloc(sizeof *run);
    struct image *im = malloc(sizeof *im);
    assert_true(run != NULL && im != NULL);
    run_init(run);
    record_run(run);
    assert_true(tap.count > 3 * COMMITS);
    for (size_t prefix = 1; prefix <= tap.count; prefix++) {
        for (size_t m = 0; m < sizeof modes / sizeof *modes; m++) {
            image_init(im, NULL, prefix, modes[m].loss, SIZE_MAX, modes[m].seed);
            restart(run, im, prefix, modes[m].name);
        }
    }
    run_deinit(run);
    free(im);
    free(run);
}

/* The proof that the test above can fail: the pages of a commit are lost although they were synced. LMDB's pages bear
 * no checksum, so old ones that happen to fit together pass; most do not. */
static void lost_pages_are_noticed(void **state)
{
    (void)state;
    struct run *run = malloc(sizeof *run);
    struct image *im = malloc(sizeof *im);
    assert_true(run != NULL && im != NULL);
    run_init(run);
    record_run(run);
    struct store s;
    store_prepare(&s, KIND_LMDB);
    unsigned refused = 0;
    for (int n = 2; n < COMMITS; n++) { /* the commit's meta page had returned */
        image_init(im, NULL, run->ops_at[n] + 1, LOSS_LOST, run->ops_at[n - 1], 1);
        image_save(im, s.path);
        if (backend_walk(realdisk(), s.path, &s.heap.alloc, NULL, NULL, &s.em) != 0) refused++;
    }
    assert_true(refused >= (COMMITS - 2) / 2);
    store_deinit(&s);
    run_deinit(run);
    free(im);
    free(run);
}

/* --- failing calls ------------------------------------------------------------------------------------------- */

struct failure {
    const char *name;
    int number; /* errno; 0: half a write */
    bool full;  /* reserving space fails too */
};

/* What the store must say when `f` strikes a call of this kind. */
static int expected(const struct failure *f, enum tap_kind struck)
{
    if (struck != TAP_WRITE) return E_IO;
    return f->number == ENOSPC || f->full ? E_NOSPACE : E_IO;
}

/* One commit of the run, tried again when there was no space. 0, or the error that ends the process. */
static int commit_once(struct run *run, const struct failure *f, int n)
{
    struct store *s = &run->store;
    for (int attempt = 0; attempt < 2; attempt++) {
        struct prng p = run->dice[n];
        struct model same = {0};
        struct backend_tx *tx = tx_begin(s);
        change(s, tx, &same, &p);
        model_clear(&same);
        int rc = s->face.commit(tx, &s->em);
        if (rc == 0) return 0;
        assert_true(tap.has_struck);
        assert_int_equal(rc, expected(f, tap.struck));
        if (rc != E_NOSPACE) return rc;
        tap.full = false; /* somebody made room */
        assert_int_equal(state_found(s, run), n - 1);
    }
    fail_msg("no commit");
    return 0;
}

/* Runs with the `at`-th call failing; false when the run has fewer. */
static bool run_failing(const struct failure *f, size_t at)
{
    struct run *run = malloc(sizeof *run);
    assert_non_null(run);
    run_init(run);
    tap.fail_at = at;
    tap.fail_errno = f->number;
    tap.full = f->full;
    bool open = store_open(&run->store) == 0;
    int done = 0, rc = 0;
    while (open && rc == 0 && done < COMMITS) {
        rc = commit_once(run, f, done + 1);
        if (rc == 0) done++;
    }
    bool reached = tap.count >= at;
    tap.on = false;
    store_close(&run->store);
    if (open) { /* the next process finds what was acknowledged */
        assert_int_equal(store_open(&run->store), 0);
        int found = state_found(&run->store, run);
        assert_true(found == done || (rc != 0 && found == done + 1));
    } else {
        assert_int_equal(store_open(&run->store), 0);
    }
    run_deinit(run);
    free(run);
    return reached;
}

static void every_call_may_fail(void **state)
{
    (void)state;
    static const struct failure failures[] = {
        {"ENOSPC", ENOSPC, true}, {"EIO", EIO, false}, {"half, full", 0, true}, {"half", 0, false}};
    for (size_t i = 0; i < sizeof failures / sizeof *failures; i++) {
        /* In the short form, the first two strike the odd calls, and the others the even ones. */
        const size_t stride = form_pick(2, 1);
        size_t at = 1 + i / 2 % stride;
        while (run_failing(&failures[i], at))
            at += stride;
        assert_true(at > 2 * COMMITS);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_prefix_restarts),
        cmocka_unit_test(lost_pages_are_noticed),
        cmocka_unit_test(every_call_may_fail),
    };
    return cmocka_run_group_tests_name("backend power cut", tests, NULL, NULL);
}
