/* Every interleaving of a reader with the server around it, one thread, step by step.
 *
 * The server is a script of steps: parts of an entry, seal, swap of the runs, commit, retirement, compaction. The reader calls
 * its functions; wherever it takes or has left the index lock, and around the beginning of its backend transaction, the
 * script may go on by some steps. All ways to spread the script over these places are tried. The store holds two keys that
 * every transaction sets to one value, so a reader knows what it must see; hashes must depend on their two revisions only.
 *
 * The backend is the fake one, or another one with steps of its own. */
#ifndef TEST_UNIT_MVCC_INTERLEAVE_H
#define TEST_UNIT_MVCC_INTERLEAVE_H

#include "form.h"
#include "mvcc_kit.h"

enum step {
    STEP_BEGIN_A, /* begins an entry, puts a */
    STEP_B,       /* puts b */
    STEP_SEAL,
    STEP_SWAP,
    STEP_STORE,
    STEP_RETIRE,
    STEP_COMMIT, /* the three in one */
    STEP_MARK,   /* an entry that compacts at the current revision */
    STEP_LIST,   /* begins a job if it may, and lists */
    STEP_REMOVE,
    STEP_FINISH,
    STEP_OTHER_1, /* of another backend */
    STEP_OTHER_2,
    STEP_OTHER_3,
    STEP_OTHER_4,
    STEP_END
};

/* Another backend than the fake one. */
struct rig_other {
    void (*open)(struct kit *k);  /* sets the face */
    void (*crash)(struct kit *k); /* the store is freed before, and opened again behind it */
    void (*close)(struct kit *k);
    void (*step)(struct kit *k, enum step s);
};

enum reader { READ_NOW, READ_OLD, READ_HASH, READ_WAITING, READER_COUNT };

enum { SCRIPT_MAX = 16, HASHES_MAX = 64 };

struct rig {
    struct kit k;
    const struct rig_other *other; /* NULL: the fake backend */
    size_t places;                 /* where the script may go on; behind the last it ends */
    struct backend real;           /* the backend's own functions */
    const enum step *script;
    size_t script_len, next;
    size_t at[SCRIPT_MAX]; /* the place where each step is made */
    size_t place;
    bool in_reader;
    int value;
    struct mvcc_compact *job;
    struct mvcc_portion *portion;
    struct mvcc_hash_answer hashes[HASHES_MAX]; /* all that were ever seen, by revisions */
    size_t hash_count;
    const char *wrong; /* what was seen that must not be */
};

static struct rig rig;

/* --- the server --- */

static void put_value(const char *key)
{
    char text[16];
    snprintf(text, sizeof text, "%d", rig.value);
    kit_write(&rig.k, key, text);
}

static void step_list(void)
{
    if (rig.job != NULL) return;
    assert_int_equal(mvcc_compact_begin(rig.k.m, &rig.job), 0);
    int rc = rig.job == NULL ? 0 : 1;
    while (rc == 1) {
        rc = mvcc_compact_list(rig.job, 100, &rig.portion, &rig.k.em);
    }
    assert_int_equal(rc, 0);
}

static void step_remove(void)
{
    struct mvcc_run *run = rig.k.run;
    rig.k.run = NULL;
    if (rig.portion != NULL) kit_store(&rig.k, rig.portion);
    rig.k.run = run;
    mvcc_portion_free(rig.portion);
    rig.portion = NULL;
}

static void step_finish(void)
{
    if (rig.job == NULL || rig.portion != NULL) return;
    assert_int_equal(mvcc_compact_prune(rig.job, 100), 0);
    mvcc_compact_end(rig.job);
    rig.job = NULL;
}

static void step_make(enum step s)
{
    struct kit *k = &rig.k;
    switch (s) {
    case STEP_BEGIN_A:
        mvcc_entry_begin(k->m);
        rig.value++;
        put_value("a");
        break;
    case STEP_B: put_value("b"); break;
    case STEP_SEAL: kit_seal(k); break;
    case STEP_SWAP:
        if (k->run == NULL) kit_swap(k);
        break;
    case STEP_STORE:
        if (k->run != NULL) kit_store(k, NULL);
        break;
    case STEP_RETIRE: kit_retire(k); break;
    case STEP_COMMIT: kit_commit(k); break;
    case STEP_MARK: assert_int_equal(kit_compact(k, mvcc_revision(k->m)), 0); break;
    case STEP_LIST: step_list(); break;
    case STEP_REMOVE: step_remove(); break;
    case STEP_FINISH: step_finish(); break;
    case STEP_OTHER_1:
    case STEP_OTHER_2:
    case STEP_OTHER_3:
    case STEP_OTHER_4: rig.other->step(k, s); break;
    case STEP_END: break;
    }
}

/* A place in the reader: the script goes on as far as it is spread to here. */
static void place(void)
{
    if (!rig.in_reader) return;
    rig.in_reader = false;
    while (rig.next < rig.script_len && rig.at[rig.next] <= rig.place) {
        step_make(rig.script[rig.next++]);
    }
    rig.place++;
    rig.in_reader = true;
}

static void lock_place(void *arg)
{
    place();
    checked_lock_read(arg);
}

static void unlock_place(void *arg)
{
    checked_lock_read_done(arg);
    place();
}

static int begin_place(void *arg, struct backend_read **out, struct errmsg *em)
{
    place();
    int rc = rig.real.read_begin(arg, out, em);
    place();
    return rc;
}

/* --- the reader --- */

static void wrong(const char *what)
{
    if (rig.wrong == NULL) rig.wrong = what;
}

/* Revision 2 has value 1, and so on. */
static void check_view(struct mvcc_view *v, size_t slice)
{
    struct mvcc_range_opts o = {.key = bytes_str("a"), .end = bytes_str("c")};
    struct mvcc_range r;
    char want[16];
    snprintf(want, sizeof want, "%d", (int)v->rev - 1);
    mvcc_range_init(&r, v, &o);
    int rc;
    while ((rc = mvcc_range_step(&r, slice, NULL)) == 1) {}
    if (rc < 0 || r.row_count != 2) wrong("rows are missing");
    for (size_t i = 0; rc == 0 && i < r.row_count; i++) {
        struct bytes stored;
        struct pb_kv kv;
        rc = mvcc_view_kv(v, mvcc_range_row(&r, i), &stored, NULL);
        if (rc < 0) {
            wrong("a row cannot be read");
        } else if (pb_kv_decode(stored, &kv) < 0 || !bytes_eq(kv.value, bytes_str(want))) {
            wrong("a value of another transaction");
        }
    }
    mvcc_range_deinit(&r);
}

static void check_hash(int64_t rev)
{
    struct mvcc_hash_answer a;
    int rc = kit_hash(&rig.k, rev, &a);
    if (rc == E_COMPACTED || rc == E_FUTURE_REV) return;
    if (rc < 0) {
        wrong("no hash");
        return;
    }
    for (size_t i = 0; i < rig.hash_count; i++) {
        const struct mvcc_hash_answer *b = &rig.hashes[i];
        if (b->hash_rev != a.hash_rev || b->compact_rev != a.compact_rev) continue;
        if (b->hash != a.hash) wrong("a hash differs");
        return;
    }
    assert_true(rig.hash_count < HASHES_MAX);
    rig.hashes[rig.hash_count++] = a;
}

static void read_at(int64_t rev, bool waits)
{
    struct mvcc_view v;
    int rc = mvcc_view_open(rig.k.m, rev, &v);
    if (rev > 0 && rc == E_COMPACTED) return;
    if (rc < 0) {
        wrong("a view is refused");
        return;
    }
    if (waits) {
        mvcc_view_suspend(&v);
        place();
        if (mvcc_view_resume(&v) < 0) wrong("a view cannot be resumed");
    }
    if (rig.wrong == NULL) check_view(&v, rev > 0 && !waits ? 9 : 1);
    mvcc_view_close(&v);
}

static void read_as(enum reader who)
{
    rig.in_reader = true;
    place();
    switch (who) {
    case READ_NOW: read_at(0, false); break;
    case READ_OLD: read_at(2, false); break;
    case READ_WAITING: read_at(2, true); break;
    case READ_HASH: check_hash(0); break;
    case READER_COUNT: break;
    }
    rig.in_reader = false;
}

/* --- one run --- */

/* Revision 2 is durable, revision 3 is in the active run. */
static void rig_start(void)
{
    struct kit *k = &rig.k;
    kit_prepare(k);
    if (rig.other != NULL) rig.other->open(k);
    rig.real = k->backend.face;
    k->backend.face.read_begin = begin_place;
    k->lock.read = lock_place;
    if (rig.other == NULL) k->lock.read_done = unlock_place; /* else there are enough */
    kit_open(k);
    rig.value = 0;
    for (int i = 0; i < 2; i++) {
        step_make(STEP_BEGIN_A);
        step_make(STEP_B);
        step_make(STEP_SEAL);
        if (i == 0) kit_commit(k);
    }
    rig.next = 0;
    rig.place = 0;
    rig.wrong = NULL;
    rig.job = NULL;
    rig.portion = NULL;
}

static void rig_stop(void)
{
    mvcc_portion_free(rig.portion);
    mvcc_compact_abandon(rig.job);
    kit_deinit(&rig.k);
    if (rig.other != NULL) rig.other->close(&rig.k);
}

/* What is there after a crash: whole transactions, nothing that a compaction took away unannounced. */
static void crash_and_look(void)
{
    mvcc_compact_abandon(rig.job);
    rig.job = NULL;
    if (rig.other != NULL) {
        mvcc_free(rig.k.m);
        rig.other->crash(&rig.k);
        rig.real = rig.k.backend.face;
        kit_open(&rig.k);
    } else {
        kit_crash(&rig.k);
    }
    int64_t current = mvcc_revision(rig.k.m), compacted = mvcc_compacted(rig.k.m);
    for (int64_t rev = compacted < 2 ? 2 : compacted; rev <= current; rev++) {
        read_at(rev, false);
        check_hash(rev);
    }
}

/* The next way to spread the steps: a sequence that does not fall. False behind the last. */
static bool spread_next(void)
{
    size_t i = rig.script_len;
    while (i > 0 && rig.at[i - 1] == rig.places) {
        i--;
    }
    if (i == 0) return false;
    size_t v = rig.at[i - 1] + 1;
    for (i--; i < rig.script_len; i++) {
        rig.at[i] = v;
    }
    return true;
}

/* Steps that the reader ended too early for were not made: where behind its end they stand is all the same. */
static void spread_skip(void)
{
    for (size_t i = rig.next; i < rig.script_len; i++) {
        rig.at[i] = rig.places;
    }
}

static void report(enum reader who)
{
    print_error("reader %d: %s; steps at", (int)who, rig.wrong);
    for (size_t i = 0; i < rig.script_len; i++) {
        print_error(" %zu", rig.at[i]);
    }
    print_error("\n");
}

/* Tries all up to the first that goes wrong; returns how many did. */
static size_t try_script(const enum step *script, enum reader who, size_t *runs)
{
    size_t bad = 0;
    rig.script = script;
    for (rig.script_len = 0; script[rig.script_len] != STEP_END; rig.script_len++) {}
    memset(rig.at, 0, sizeof rig.at);
    do {
        rig_start();
        read_as(who);
        ++*runs;
        if (rig.wrong != NULL) {
            report(who);
            bad++;
        }
        rig_stop();
        spread_skip();
    } while (bad == 0 && spread_next());
    return bad;
}

/* A crash behind each step. */
static size_t try_crashes(const enum step *script)
{
    size_t bad = 0;
    for (size_t n = 0; script[n] != STEP_END; n++) {
        rig_start();
        for (size_t i = 0; i <= n; i++) {
            step_make(script[i]);
        }
        rig.in_reader = false;
        crash_and_look();
        if (rig.wrong != NULL) {
            print_error("%s after a crash behind step %zu\n", rig.wrong, n);
            bad++;
        }
        rig_stop();
    }
    return bad;
}

#endif
