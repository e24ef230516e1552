/* The reader of LMDB files without LMDB, against a model and against LMDB's own cursors. */
#include "fixture.h"

#include <fcntl.h>
#include <unistd.h>

#include "backend/file.h"
#include "form.h"

struct pair {
    struct store lmdb; /* closed while `file` is looked at */
    struct backend_file *file;
    struct backend face;
};

static void look(struct pair *p)
{
    store_close(&p->lmdb);
    const struct backend_file_opts o = {
        .alloc = &p->lmdb.heap.alloc, .disk = realdisk(), .path = p->lmdb.path};
    int rc = backend_file_open(&o, &p->file, &p->lmdb.em);
    if (rc != 0) fail_msg("open: %s", p->lmdb.em.text);
    p->face = backend_file_face(p->file);
}

static int set_up(void **state)
{
    struct pair *p = calloc(1, sizeof *p);
    assert_non_null(p);
    store_init(&p->lmdb, KIND_LMDB);
    *state = p;
    return 0;
}

static int tear_down(void **state)
{
    struct pair *p = *state;
    backend_file_close(p->file);
    store_deinit(&p->lmdb);
    free(p);
    return 0;
}

/* The cursor of `t` from `from` on gives the model's rows. */
static void expect_rows(const struct pair *p, struct backend_read *r, const struct model *m,
                        enum table t, struct bytes from)
{
    struct backend_cursor *c = NULL;
    struct bytes k, v;
    assert_int_equal(p->face.cursor_open(r, t, &c), 0);
    size_t at = model_find(m, t, from);
    int rc = p->face.seek(c, from, &k, &v);
    for (; at < m->count && m->row[at]->table == t; at++) {
        assert_int_equal(rc, 0);
        assert_int_equal(model_cmp(m->row[at], t, k), 0);
        assert_true(bytes_eq(v, bytes_of(m->row[at]->value, m->row[at]->value_bytes)));
        rc = p->face.next(c, &k, &v);
    }
    assert_int_equal(rc, E_NOTFOUND);
    p->face.cursor_close(c);
}

static void expect_model(const struct pair *p, const struct model *m)
{
    struct backend_read *r = NULL;
    assert_int_equal(p->face.read_begin(p->face.arg, &r, NULL), 0);
    for (unsigned t = 0; t < TABLE_COUNT; t++)
        expect_rows(p, r, m, (enum table)t, BYTES_EMPTY);
    for (size_t i = 0; i < m->count; i++) {
        struct bytes key = bytes_of(m->row[i]->key, m->row[i]->key_bytes), v;
        assert_int_equal(p->face.get(r, m->row[i]->table, key, &v), 0);
        assert_true(bytes_eq(v, bytes_of(m->row[i]->value, m->row[i]->value_bytes)));
        if (i % 7 == 0) expect_rows(p, r, m, m->row[i]->table, key);
    }
    p->face.read_end(r);
}

/* Keys of all kinds: short ones, some that share their first 479 bytes and are stored under stand-ins, the empty one. */
static struct bytes any_key(struct prng *g, uint8_t out[MODEL_KEY_BYTES_MAX])
{
    uint64_t kind = prng_below(g, 8);
    size_t len = kind == 0 ? prng_below(g, 3) : 1 + prng_below(g, 20);
    if (kind < 3) {
        len = 470 + prng_below(g, 100);
        memset(out, 'a' + (int)prng_below(g, 2), len);
        for (size_t i = 479; i < len; i++)
            out[i] = (uint8_t)('a' + prng_below(g, 3));
        return bytes_of(out, len);
    }
    for (size_t i = 0; i < len; i++)
        out[i] = (uint8_t)('a' + prng_below(g, 4));
    return bytes_of(out, len);
}

static void random_rows(struct pair *p, struct model *m, uint64_t seed)
{
    struct prng g;
    uint8_t key[MODEL_KEY_BYTES_MAX];
    static uint8_t value[MODEL_VALUE_BYTES_MAX];
    prng_init(&g, seed);
    for (unsigned commits = 0; commits < 6; commits++) {
        struct backend_tx *tx = tx_begin(&p->lmdb);
        for (unsigned i = 0; i < 80; i++) {
            enum table t = (enum table)prng_below(&g, TABLE_COUNT);
            struct bytes k = any_key(&g, key);
            size_t len = prng_below(&g, 4) == 0 ? prng_below(&g, sizeof value) : prng_below(&g, 60);
            memset(value, (int)prng_below(&g, 256), len);
            if (prng_below(&g, 5) == 0) {
                model_del(m, t, k);
                tx_del(&p->lmdb, tx, t, k);
            } else {
                model_put(m, t, k, bytes_of(value, len));
                tx_put(&p->lmdb, tx, t, k, bytes_of(value, len));
            }
        }
        tx_commit(&p->lmdb, tx);
    }
}

static void gives_what_lmdb_holds(void **state)
{
    struct pair *p = *state;
    struct model m = {0};
    random_rows(p, &m, 1);
    look(p);
    expect_model(p, &m);
    model_clear(&m);
}

static void gives_many_revisions_in_order(void **state)
{
    struct pair *p = *state;
    enum { COUNT = 20000 };
    uint8_t key[17], value[100] = {0};
    struct backend_tx *tx = tx_begin(&p->lmdb);
    for (uint64_t i = 0; i < COUNT; i++)
        tx_put(&p->lmdb, tx, TABLE_KEY, revision(key, 2 * i, 0), bytes_of(value, sizeof value));
    tx_commit(&p->lmdb, tx);
    look(p);
    assert_int_equal(backend_file_info(p->file)->row_count[TABLE_KEY], COUNT);
    struct backend_read *r = NULL;
    struct backend_cursor *c = NULL;
    struct bytes k, v;
    assert_int_equal(p->face.read_begin(p->face.arg, &r, NULL), 0);
    assert_int_equal(p->face.cursor_open(r, TABLE_KEY, &c), 0);
    for (uint64_t i = 0; i < COUNT; i += 997) {
        assert_int_equal(p->face.get(r, TABLE_KEY, revision(key, 2 * i, 0), &v), 0);
        assert_int_equal(p->face.get(r, TABLE_KEY, revision(key, 2 * i + 1, 0), &v), E_NOTFOUND);
        assert_int_equal(p->face.seek(c, revision(key, 2 * i + 1, 0), &k, &v),
                         i + 1 < COUNT ? 0 : E_NOTFOUND);
        if (i + 1 < COUNT) assert_true(bytes_eq(k, revision(key, 2 * i + 2, 0)));
    }
    p->face.cursor_close(c);
    p->face.read_end(r);
}

static void makes_no_file_and_takes_no_change(void **state)
{
    struct pair *p = *state;
    put_text(&p->lmdb, TABLE_META, "term", "1");
    store_close(&p->lmdb);
    char lock[sizeof p->lmdb.path + 8];
    (void)snprintf(lock, sizeof lock, "%s-lock", p->lmdb.path);
    assert_int_equal(unlink(lock), 0);
    look(p);
    struct backend_tx *tx = NULL;
    assert_int_equal(p->face.begin(p->face.arg, &tx, &p->lmdb.em), E_UNSUPPORTED);
    assert_int_equal(access(lock, F_OK), -1);
}

/* Every byte of the used pages turned: rows, or E_CORRUPT, and never a read outside (the sanitizers see to that). */
static void damage_is_an_answer(void **state)
{
    struct pair *p = *state;
    struct model m = {0};
    random_rows(p, &m, 2);
    model_clear(&m);
    store_close(&p->lmdb);
    int fd = open(p->lmdb.path, O_RDWR | O_CLOEXEC);
    assert_true(fd >= 0);
    off_t size = lseek(fd, 0, SEEK_END);
    unsigned faults = 0;
    for (off_t at = 0; at < size; at += (off_t)form_pick(8453, 61)) {
        uint8_t was = 0, now = 0;
        assert_int_equal(pread(fd, &was, 1, at), 1);
        now = (uint8_t)~was;
        assert_int_equal(pwrite(fd, &now, 1, at), 1);
        const struct backend_file_opts o = {
            .alloc = &p->lmdb.heap.alloc, .disk = realdisk(), .path = p->lmdb.path};
        struct backend_file *f = NULL;
        struct backend_read *r = NULL;
        int rc = backend_file_open(&o, &f, &p->lmdb.em);
        for (unsigned t = 0; t < TABLE_COUNT && rc == 0; t++) {
            struct backend face = backend_file_face(f);
            struct backend_cursor *c = NULL;
            assert_int_equal(face.read_begin(face.arg, &r, NULL), 0);
            assert_int_equal(face.cursor_open(r, (enum table)t, &c), 0);
            unsigned rows = 0;
            rc = face.seek(c, BYTES_EMPTY, NULL, NULL);
            while (rc == 0 && rows++ < 2000)
                rc = face.next(c, NULL, NULL);
            assert_true(rc < 0); /* damage must not lead a cursor in a circle */
            rc = rc == E_NOTFOUND ? 0 : rc;
            face.cursor_close(c);
            face.read_end(r);
        }
        faults += rc != 0;
        backend_file_close(f);
        assert_int_equal(pwrite(fd, &was, 1, at), 1);
    }
    (void)close(fd);
    assert_true(faults > form_pick(0, 100));
}

static void open_in_heap(struct test_heap *h, void *arg)
{
    struct pair *p = arg;
    const struct backend_file_opts o = {
        .alloc = &h->alloc, .disk = realdisk(), .path = p->lmdb.path};
    struct backend_file *f = NULL;
    struct backend_read *r = NULL;
    struct backend_cursor *c = NULL;
    struct bytes v;
    int rc = backend_file_open(&o, &f, &p->lmdb.em);
    if (rc == 0) {
        struct backend face = backend_file_face(f);
        rc = face.read_begin(face.arg, &r, NULL);
        if (rc == 0) rc = face.get(r, TABLE_META, bytes_str("term"), &v);
        if (rc == 0) rc = face.cursor_open(r, TABLE_META, &c);
        if (rc == 0) rc = face.seek(c, BYTES_EMPTY, NULL, NULL);
        if (c != NULL) face.cursor_close(c);
        if (r != NULL) face.read_end(r);
    }
    assert_true(rc == 0 || rc == E_NOMEM);
    backend_file_close(f);
}

static void running_out_of_memory_leaves_nothing(void **state)
{
    struct pair *p = *state;
    put_text(&p->lmdb, TABLE_META, "term", "1");
    store_close(&p->lmdb);
    assert_true(test_heap_every_failure(open_in_heap, p) > 5);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(gives_what_lmdb_holds, set_up, tear_down),
        cmocka_unit_test_setup_teardown(gives_many_revisions_in_order, set_up, tear_down),
        cmocka_unit_test_setup_teardown(makes_no_file_and_takes_no_change, set_up, tear_down),
        cmocka_unit_test_setup_teardown(damage_is_an_answer, set_up, tear_down),
        cmocka_unit_test_setup_teardown(running_out_of_memory_leaves_nothing, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
