/* Power cuts and failing calls under a defragmentation that goes on beside commits.
 *
 * As in test_powercut.c: for every prefix of the recorded calls the file is rebuilt as a power cut at that moment may leave
 * it. It must open, and hold the state of the last commit that had returned or of the one that was under way, be it in the
 * old file or in the copy. */
#include "backend/defrag.h"
#include "cut.h"
#include "rows.h"

enum { COMMITS = 14, ROWS = 40, CALLS_MAX = 600 };

struct run {
    struct store store;
    struct prng p;
    int commits;
    struct model after[COMMITS + 1]; /* after[n]: what n commits leave */
    size_t ops_at[COMMITS + 1];      /* calls made when commit n had returned */
    struct image_file base;
};

static void commit(struct run *r)
{
    uint8_t key[17];
    struct store *s = &r->store;
    assert_true(r->commits < COMMITS);
    struct model *m = &r->after[r->commits + 1];
    model_copy(m, &r->after[r->commits]);
    struct backend_tx *tx = tx_begin(s);
    for (size_t n = 1 + prng_below(&r->p, 8); n > 0; n--) {
        struct bytes k = revision(key, prng_below(&r->p, ROWS), 0);
        size_t len =
            prng_below(&r->p, prng_below(&r->p, 6) == 0 ? MODEL_VALUE_BYTES_MAX - 100 : 400);
        const struct bytes value = key_value(prng_below(&r->p, 256), len, TEXT);
        if (prng_below(&r->p, 4) == 0) {
            tx_del(s, tx, TABLE_KEY, k);
            model_del(m, TABLE_KEY, k);
        } else {
            tx_put(s, tx, TABLE_KEY, k, value);
            model_put(m, TABLE_KEY, k, value);
        }
    }
    tx_commit(s, tx);
    r->ops_at[++r->commits] = tap.count;
}

static void base_load(struct run *r)
{
    FILE *f = fopen(r->store.path, "rb");
    assert_non_null(f);
    r->base.len = fread(r->base.data, 1, sizeof r->base.data, f);
    r->base.exists = true;
    (void)fclose(f);
}

/* Of the store at the start. */
static unsigned first_format = 3;

static struct run *run_new(void)
{
    struct run *r = calloc(1, sizeof *r);
    assert_non_null(r);
    prng_init(&r->p, 11);
    store_prepare(&r->store, KIND_LMDB);
    r->store.encoding.format = first_format;
    assert_int_equal(store_open(&r->store), 0);
    for (int i = 0; i < 4; i++)
        commit(r);
    base_load(r);
    tap_start(r->store.folder);
    for (int i = 0; i <= r->commits; i++)
        r->ops_at[i] = 0;
    return r;
}

static void run_free(struct run *r)
{
    tap_stop();
    store_deinit(&r->store);
    for (int n = 0; n <= COMMITS; n++)
        model_clear(&r->after[n]);
    free(r);
}

/* A commit after every phase; the last behind the exchange. */
static int defragment(struct run *r)
{
    struct backend_defrag *d = NULL;
    struct store *s = &r->store;
    bool must_end = false;
    int rc =
        backend_defrag_begin(s->lmdb, &(struct backend_defrag_opts){.converts = true}, &d, &s->em);
    if (rc < 0) return rc;
    commit(r);
    for (int round = 1; round == 1;) {
        rc = 1;
        for (int i = 0; rc == 1; i++) {
            rc = backend_defrag_step(d, 15, &s->em);
            if (i == 1) commit(r);
        }
        commit(r);
        round = rc == 0 ? backend_defrag_next(d, &s->em) : rc;
        if (round < 0) {
            backend_defrag_drop(d);
            return round;
        }
    }
    rc = backend_defrag_swap(d, &must_end, &s->em);
    return must_end ? 1 : rc;
}

static int state_found(struct store *s, const struct run *run)
{
    struct backend_read *r = read_begin(s);
    int found = -1;
    for (int n = run->commits; n >= 0 && found < 0; n--) {
        if (model_equals(&run->after[n], s, r)) found = n;
    }
    s->face.read_end(r);
    return found;
}

/* NULL: what a restart finds is right. */
static const char *restart(const struct run *run, const struct image *im, size_t prefix)
{
    struct store s;
    int least = 0;
    const char *wrong = NULL;
    while (least < run->commits && run->ops_at[least + 1] < prefix)
        least++;
    if (!image_exists(im)) return "it is gone";
    store_prepare(&s, KIND_LMDB);
    image_save(im, s.path);
    if (store_open(&s) != 0) {
        wrong = "it does not open";
    } else {
        int found = state_found(&s, run);
        if (found < least || found > least + 1) wrong = "it holds another state";
        if (wrong == NULL) put_text(&s, TABLE_META, "after", "restart");
    }
    store_deinit(&s);
    return wrong;
}

/* Every prefix in several ways; returns how many were wrong. */
static size_t try_cuts(void)
{
    static const struct {
        enum loss loss;
        uint64_t seed;
    } modes[] = {{LOSS_KEPT, 1}, {LOSS_LOST, 1}, {LOSS_TORN, 1}, {LOSS_TORN, 2}, {LOSS_TORN, 3}};
    struct run *run = run_new();
    struct image *im = malloc(sizeof *im);
    assert_non_null(im);
    assert_int_equal(defragment(run), 0);
    commit(run);
    commit(run);
    tap.on = false;
    assert_true(exchange_at() < tap.count);
    size_t bad = 0;
    for (size_t prefix = 1; prefix <= tap.count; prefix++) {
        for (size_t m = 0; m < sizeof modes / sizeof *modes; m++) {
            image_init(im, &run->base, prefix, modes[m].loss, SIZE_MAX, modes[m].seed);
            const char *wrong = restart(run, im, prefix);
            if (wrong == NULL) continue;
            bad++;
            print_error("prefix %zu of %zu, loss %d seed %d: %s\n", prefix, tap.count,
                        (int)modes[m].loss, (int)modes[m].seed, wrong);
        }
    }
    free(im);
    run_free(run);
    return bad;
}

static void every_prefix_restarts(void **state)
{
    (void)state;
    assert_int_equal(try_cuts(), 0);
}

static void every_prefix_of_a_conversion_restarts(void **state)
{
    size_t bad = 0;
    for (first_format = 1; first_format < 3; first_format++)
        bad += try_cuts();
    assert_int_equal(bad, 0);
}

/* --- failing calls ---------------------------------------------------------------------------------------------- */

/* Which calls are made for the copy. */
static size_t calls_of_the_copy(size_t out[CALLS_MAX])
{
    struct run *run = run_new();
    size_t count = 0;
    assert_int_equal(defragment(run), 0);
    for (size_t i = 0; i <= exchange_at(); i++) {
        const char *name = tap.op[i].kind == TAP_RENAME ? tap.op[i].from : tap.op[i].name;
        if (strcmp(name, "db.tmp.defrag") == 0) out[count++] = i + 1;
        assert_true(count < CALLS_MAX);
    }
    run_free(run);
    return count;
}

static bool is_there(const struct run *r, const char *suffix)
{
    char path[sizeof r->store.path + 32];
    (void)snprintf(path, sizeof path, "%s%s", r->store.path, suffix);
    return access(path, F_OK) == 0;
}

/* The store goes on as if nothing had been, and so does the next defragmentation. */
static void fail_call(size_t at, int number)
{
    struct run *run = run_new();
    tap.fail_at = at;
    tap.fail_errno = number;
    int rc = defragment(run);
    assert_true(tap.has_struck);
    assert_int_equal(rc, number == ENOSPC ? E_NOSPACE : E_IO);
    assert_int_equal(state_found(&run->store, run), run->commits);
    assert_false(is_there(run, ".tmp.defrag"));
    assert_false(is_there(run, ".tmp.defrag-lock"));
    tap.fail_at = 0;
    tap.sync_failed_fd = -1;
    commit(run);
    bool must_end = false;
    assert_int_equal(backend_lmdb_compact(run->store.lmdb, &must_end, &run->store.em), 0);
    assert_int_equal(state_found(&run->store, run), run->commits);
    run_free(run);
}

static void every_call_may_fail(void **state)
{
    (void)state;
    static size_t call[CALLS_MAX];
    size_t count = calls_of_the_copy(call);
    assert_true(count > 8);
    for (size_t i = 0; i < count; i++) {
        fail_call(call[i], EIO);
        fail_call(call[i], ENOSPC);
        fail_call(call[i], 0); /* half a write, or a sync that fails */
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_prefix_restarts),
        cmocka_unit_test(every_prefix_of_a_conversion_restarts),
        cmocka_unit_test(every_call_may_fail),
    };
    return cmocka_run_group_tests_name("backend defrag power cut", tests, NULL, NULL);
}
