/* Random histories in stores of both kinds: status, HashKV, keys at every revision, compaction and check, against a model and
 * against what the server's own mvcc says of the same store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "backend/backend.h"
#include "backend/build.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/prng.h"
#include "convert/convert.h"
#include "form.h"
#include "mvcc/compact.h"
#include "offline/check.h"
#include "offline/compact.h"
#include "offline/db_keys.h"
#include "offline/db_status.h"
#include "offline/save.h"
#include "os/disk.h"
#include "os/rand.h"
#include "os/rwlock.h"
#include "pb_put.h"
#include "realdisk.h"
#include "test_heap.h"

enum { KEYS = 9, REVISIONS = 60, ROWS_MAX = REVISIONS * 3 };

struct row {
    int64_t main;
    uint32_t sub;
    unsigned key;
    bool tomb;
    int64_t create, version, lease;
    unsigned value;
};

struct world {
    struct test_heap heap;
    struct offline_opts opts;
    char folder[REALDISK_PATH_BYTES_MAX];
    char path[2][REALDISK_PATH_BYTES_MAX + 16]; /* LMDB, bbolt */
    struct row rows[ROWS_MAX];
    size_t count;
    int64_t last;
    struct errmsg em;
};

/* Some keys hold zeros and are each other's prefixes. */
static struct bytes key_of(unsigned n, char out[16])
{
    static const char *const fronts[3] = {"a", "a\0b", "k/"};
    static const size_t lens[3] = {1, 3, 2};
    memcpy(out, fronts[n % 3], lens[n % 3]);
    out[lens[n % 3]] = (char)(n / 3 * 100);
    return bytes_of(out, lens[n % 3] + 1);
}

/* Some rows are too long to be carried through the sorts. */
enum { VALUE_BYTES_MAX = 1024 };
static struct bytes value_of(const struct row *r, char out[VALUE_BYTES_MAX])
{
    const int width = r->value % 3 == 0 ? (int)r->value : 1;
    return bytes_of(out, (size_t)snprintf(out, VALUE_BYTES_MAX, "v%*u", width, r->value));
}

static void random_history(struct world *w, uint64_t seed)
{
    struct prng g;
    struct row live[KEYS] = {0};
    prng_init(&g, seed);
    w->count = 0;
    for (int64_t main = 2; main < REVISIONS; main++) {
        unsigned changes = (unsigned)prng_below(&g, 4) == 0 ? 2 : 1, first = KEYS;
        for (unsigned sub = 0; sub < changes; sub++) {
            unsigned key = (unsigned)prng_below(&g, KEYS);
            if (key == first) break;
            first = key;
            struct row *l = &live[key];
            bool del = l->version > 0 && prng_below(&g, 4) == 0;
            l->create = l->version == 0 ? main : l->create;
            l->version = del ? 0 : l->version + 1;
            w->rows[w->count] = *l;
            struct row *r = &w->rows[w->count++];
            r->main = main;
            r->sub = sub;
            r->key = key;
            r->tomb = del;
            r->value = (unsigned)prng_below(&g, 1000);
            r->lease = prng_below(&g, 5) == 0 ? 77 : 0;
        }
    }
    w->last = REVISIONS - 1;
}

static void put_row(struct world *w, struct backend_build *b, const struct row *r)
{
    char key[16], value[VALUE_BYTES_MAX];
    uint8_t rev[18];
    struct buf kv;
    struct pb_kv m = {.key = key_of(r->key, key)};
    endian_store_be64(rev, (uint64_t)r->main);
    rev[8] = '_';
    endian_store_be64(rev + 9, r->sub);
    rev[17] = 't';
    if (!r->tomb) {
        m.value = value_of(r, value);
        m.create_revision = r->create;
        m.mod_revision = r->main;
        m.version = r->version;
        m.lease = r->lease;
    }
    buf_init(&kv, &w->heap.alloc, 4096);
    assert_int_equal(pb_kv_put(&m, &kv), 0);
    assert_int_equal(
        backend_build_put(b, TABLE_KEY, bytes_of(rev, r->tomb ? 18 : 17), buf_bytes(&kv), &w->em),
        0);
    buf_deinit(&kv);
}

static void put_u64(struct world *w, struct backend_build *b, enum table t, const char *key,
                    uint64_t v)
{
    uint8_t raw[8];
    endian_store_be64(raw, v);
    assert_int_equal(backend_build_put(b, t, bytes_str(key), bytes_of(raw, 8), &w->em), 0);
}

/* Writes the history as an LMDB store, with a compaction scheduled at `scheduled` (0: none), and as a snapshot of it. */
static void write_stores(struct world *w, int64_t scheduled)
{
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    struct backend_build *b = NULL;
    struct offline_save_result saved;
    uint8_t rev[17] = {0};
    for (unsigned i = 0; i < 2; i++)
        (void)unlink(w->path[i]);
    assert_int_equal(
        d->open(d->arg, w->path[0], DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, 0600, &f), 0);
    assert_int_equal(
        backend_build_new(&w->heap.alloc, d, f, (struct backend_encoding){.format = 3}, &b), 0);
    put_u64(w, b, TABLE_AUTH, "authRevision", 1);
    for (size_t i = 0; i < w->count; i++)
        put_row(w, b, &w->rows[i]);
    static const uint8_t lease_id[8] = {0, 0, 0, 0, 0, 0, 0, 77};
    uint8_t lease[PB_LEASE_BYTES_MAX];
    const struct pb_lease l = {.id = 77, .ttl_s = 100};
    size_t lease_len = (size_t)(pb_lease_write(&l, lease) - lease);
    assert_int_equal(backend_build_put(b, TABLE_LEASE, bytes_of(lease_id, 8),
                                       bytes_of(lease, lease_len), &w->em),
                     0);
    put_u64(w, b, TABLE_META, "consistent_index", 100);
    endian_store_be64(rev, (uint64_t)scheduled);
    rev[8] = '_';
    if (scheduled > 0) {
        assert_int_equal(backend_build_put(b, TABLE_META, bytes_str("scheduledCompactRev"),
                                           bytes_of(rev, sizeof rev), &w->em),
                         0);
    }
    put_u64(w, b, TABLE_META, "term", 3);
    assert_int_equal(backend_build_end(b, &w->em), 0);
    backend_build_free(b);
    d->close(d->arg, f);
    if (offline_save(&w->opts, w->path[0], w->path[1], &saved, &w->em) < 0)
        fail_msg("%s", w->em.text);
}

/* --- what the server says ----------------------------------------------------------------------------------- */

struct server {
    struct backend_lmdb *lmdb;
    struct backend backend;
    struct os_rwlock lock;
    struct mvcc *mvcc;
};

static void server_open(struct world *w, struct server *s)
{
    const struct backend_lmdb_opts o = {
        .alloc = &w->heap.alloc, .disk = os_disk(), .path = w->path[0], .map_bytes = 1 << 26};
    os_rwlock_init(&s->lock);
    assert_int_equal(backend_lmdb_open(&o, &s->lmdb, &w->em), 0);
    s->backend = backend_lmdb_face(s->lmdb);
    const struct mvcc_opts mo = {
        .alloc = &w->heap.alloc, .index_lock = &s->lock.face, .backend = &s->backend};
    assert_int_equal(mvcc_open(&mo, &s->mvcc, &w->em), 0);
}

static void server_close(struct server *s)
{
    mvcc_free(s->mvcc);
    backend_lmdb_close(s->lmdb);
    os_rwlock_deinit(&s->lock);
}

static int server_hash(struct world *w, struct server *s, int64_t rev, struct mvcc_hash_answer *out)
{
    struct mvcc_hash h;
    int rc = mvcc_hash_open(s->mvcc, rev, &h);
    if (rc < 0) return rc;
    while ((rc = mvcc_hash_step(&h, 64, &w->em)) > 0)
        continue;
    *out = h.answer;
    mvcc_hash_close(&h);
    return rc;
}

static void hashes_are_the_servers(struct world *w)
{
    static struct mvcc_hash_answer wanted[REVISIONS + 3];
    static int wanted_rc[REVISIONS + 3];
    struct server s;
    server_open(w, &s);
    for (int64_t rev = 0; rev < REVISIONS + 3; rev++)
        wanted_rc[rev] = server_hash(w, &s, rev, &wanted[rev]);
    server_close(&s);
    for (unsigned kind = 0; kind < 2; kind++) {
        struct offline_db *db = NULL;
        assert_int_equal(offline_db_open(&w->opts, w->path[kind], &db, &w->em), 0);
        for (int64_t rev = 0; rev < REVISIONS + 3; rev++) {
            struct offline_hashkv got;
            assert_int_equal(offline_db_hashkv(db, rev, &got, &w->em), wanted_rc[rev]);
            if (wanted_rc[rev] < 0) continue;
            assert_int_equal(got.hash, wanted[rev].hash);
            assert_int_equal(got.hash_revision, wanted[rev].hash_rev);
            assert_int_equal(got.compact_revision, wanted[rev].compact_rev);
        }
        offline_db_close(db);
    }
}

/* --- what the model says ------------------------------------------------------------------------------------- */

static const struct row *newest(const struct world *w, unsigned key, int64_t rev)
{
    const struct row *found = NULL;
    for (size_t i = 0; i < w->count && w->rows[i].main <= rev; i++) {
        if (w->rows[i].key == key) found = &w->rows[i];
    }
    return found == NULL || found->tomb ? NULL : found;
}

static int by_key(const void *a, const void *b)
{
    char x[16], y[16];
    return bytes_cmp(key_of(*(const unsigned *)a, x), key_of(*(const unsigned *)b, y));
}

/* The keys of [from, to) at `rev` are those of the model. */
static void expect_keys(struct world *w, struct offline_db *db, int64_t rev, struct bytes from,
                        struct bytes to)
{
    unsigned order[KEYS];
    struct offline_keys *k = NULL;
    const struct offline_keys_opts o = {.key = from, .end = to, .revision = rev};
    struct pb_kv kv;
    for (unsigned i = 0; i < KEYS; i++)
        order[i] = i;
    qsort(order, KEYS, sizeof *order, by_key);
    assert_int_equal(offline_keys_open(db, &o, &k, &w->em), 0);
    assert_int_equal(offline_keys_revision(k), rev);
    uint64_t count = 0;
    for (unsigned i = 0; i < KEYS; i++) {
        char key[16], value[VALUE_BYTES_MAX];
        struct bytes name = key_of(order[i], key);
        const struct row *r = newest(w, order[i], rev);
        bool in = to.len == 0 ? bytes_eq(name, from)
                              : bytes_cmp(name, from) >= 0 &&
                                    ((to.len == 1 && to.data[0] == 0) || bytes_cmp(name, to) < 0);
        if (r == NULL || !in) continue;
        count++;
        assert_int_equal(offline_keys_next(k, &kv, &w->em), 0);
        assert_true(bytes_eq(kv.key, name));
        assert_true(bytes_eq(kv.value, value_of(r, value)));
        assert_int_equal(kv.mod_revision, r->main);
        assert_int_equal(kv.create_revision, r->create);
        assert_int_equal(kv.version, r->version);
        assert_int_equal(kv.lease, r->lease);
    }
    assert_int_equal(offline_keys_next(k, &kv, &w->em), E_NOTFOUND);
    assert_int_equal(offline_keys_count(k), count);
    offline_keys_close(k);
}

static void expect_views(struct world *w, const char *path, int64_t from)
{
    struct offline_db *db = NULL;
    char key[16];
    struct bytes all = bytes_of("", 1);
    assert_int_equal(offline_db_open(&w->opts, path, &db, &w->em), 0);
    for (int64_t rev = from; rev <= w->last; rev++) {
        expect_keys(w, db, rev, bytes_of("", 0), all);
        expect_keys(w, db, rev, bytes_str("a"), bytes_str("b"));
        expect_keys(w, db, rev, bytes_of("a\0c", 3), all);
        expect_keys(w, db, rev, key_of(4, key), BYTES_EMPTY);
    }
    offline_db_close(db);
}

static void keys_are_those_of_the_model(void **state)
{
    struct world *w = *state;
    for (uint64_t seed = 1; seed <= form_pick(1, 4); seed++) {
        random_history(w, seed);
        write_stores(w, 0);
        for (unsigned kind = 0; kind < 2; kind++)
            expect_views(w, w->path[kind], 2);
    }
}

enum { MANY_ROWS = 140 * 1000, SHORT_VALUE_BYTES = 480 };

static void write_short_rows(struct world *w)
{
    static const uint8_t value[SHORT_VALUE_BYTES];
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    struct backend_build *b = NULL;
    uint8_t rev[17] = {[8] = '_'};
    struct buf kv;
    const struct pb_kv m = {.key = bytes_of(rev, 8), .value = bytes_of(value, sizeof value)};
    buf_init(&kv, &w->heap.alloc, 4096);
    assert_int_equal(d->open(d->arg, w->path[0], DISK_WRITE | DISK_CREATE, 0600, &f), 0);
    assert_int_equal(
        backend_build_new(&w->heap.alloc, d, f, (struct backend_encoding){.format = 3}, &b), 0);
    for (uint64_t i = 0; i < MANY_ROWS; i++) {
        endian_store_be64(rev, i + 2);
        buf_reset(&kv);
        assert_int_equal(pb_kv_put(&m, &kv), 0);
        assert_int_equal(backend_build_put(b, TABLE_KEY, bytes_of(rev, 17), buf_bytes(&kv), NULL),
                         0);
    }
    assert_int_equal(backend_build_end(b, NULL), 0);
    backend_build_free(b);
    d->close(d->arg, f);
    buf_deinit(&kv);
}

/* As in a container whose root is read-only. */
static void values_do_not_fill_the_memory_without_a_temporary_file(void **state)
{
    struct world *w = *state;
    struct offline_db *db = NULL;
    struct offline_keys *k = NULL;
    const struct offline_keys_opts all = {.end = bytes_of("", 1)};
    struct pb_kv kv;
    write_short_rows(w);
    w->opts.temp_dir = w->path[1];
    assert_int_equal(offline_db_open(&w->opts, w->path[0], &db, &w->em), 0);
    assert_int_equal(offline_keys_open(db, &all, &k, &w->em), 0);
    assert_in_range(w->heap.live_bytes, 1, MANY_ROWS * SHORT_VALUE_BYTES);
    for (uint64_t i = 0; i < MANY_ROWS; i++) {
        assert_int_equal(offline_keys_next(k, &kv, &w->em), 0);
        assert_int_equal(endian_load_be64(kv.key.data), i + 2);
        assert_int_equal(kv.value.len, SHORT_VALUE_BYTES);
    }
    offline_keys_close(k);
    offline_db_close(db);
}

static void revisions_out_of_reach_are_refused(void **state)
{
    struct world *w = *state;
    struct offline_db *db = NULL;
    struct offline_keys *k = NULL;
    random_history(w, 5);
    write_stores(w, 30);
    assert_int_equal(offline_db_open(&w->opts, w->path[1], &db, &w->em), 0);
    struct offline_keys_opts o = {.end = bytes_of("", 1), .revision = 29};
    assert_int_equal(offline_keys_open(db, &o, &k, &w->em), E_COMPACTED);
    assert_string_equal(w->em.text, "mvcc: required revision has been compacted");
    o.revision = w->last + 1;
    assert_int_equal(offline_keys_open(db, &o, &k, &w->em), E_FUTURE_REV);
    offline_db_close(db);
}

static void hashes_are_those_of_the_server(void **state)
{
    struct world *w = *state;
    for (uint64_t seed = 10; seed < form_pick(11, 14); seed++) {
        random_history(w, seed);
        write_stores(w, 0);
        hashes_are_the_servers(w);
        write_stores(w, 7 + (int64_t)seed * 3);
        hashes_are_the_servers(w);
    }
}

static void status_is_that_of_the_model(void **state)
{
    struct world *w = *state;
    struct offline_status st[2];
    random_history(w, 20);
    write_stores(w, 0);
    uint64_t live = 0;
    for (unsigned i = 0; i < KEYS; i++)
        live += newest(w, i, w->last) != NULL;
    for (unsigned kind = 0; kind < 2; kind++) {
        struct offline_db *db = NULL;
        assert_int_equal(offline_db_open(&w->opts, w->path[kind], &db, &w->em), 0);
        assert_int_equal(offline_db_status(db, &st[kind], &w->em), 0);
        assert_int_equal(offline_db_info(db)->has_trailer, kind == 1);
        assert_int_equal(st[kind].revision, w->rows[w->count - 1].main);
        assert_int_equal(st[kind].total_keys, live);
        assert_int_equal(st[kind].consistent_index, 100);
        assert_int_equal(st[kind].row_count[TABLE_KEY], w->count);
        offline_db_close(db);
    }
    assert_int_equal(st[0].hash, st[1].hash);
}

/* --- compaction ------------------------------------------------------------------------------------------------ */

static unsigned faults_seen;

static void count_finding(void *arg, enum offline_finding kind, const char *part, const char *text)
{
    (void)arg;
    (void)part;
    (void)text;
    faults_seen += kind >= OFFLINE_FLAW;
}

static unsigned check(struct world *w, const char *path)
{
    unsigned faults = 0;
    const struct offline_check c = {.opts = &w->opts, .path = path, .finding = count_finding};
    faults_seen = 0;
    assert_int_equal(offline_check(&c, &faults, &w->em), 0);
    assert_int_equal(faults, faults_seen);
    return faults;
}

static void compaction_keeps_later_views(void **state)
{
    struct world *w = *state;
    random_history(w, 30);
    for (int64_t rev = 3; rev <= w->last; rev += (int64_t)form_pick(24, 8)) {
        write_stores(w, 0);
        const char *store = w->path[0];
        const char *snapshot = w->path[1];
        struct offline_compact_result r;
        assert_int_equal(offline_compact(&w->opts, store, rev, false, &r, &w->em), E_UNSUPPORTED);
        assert_int_equal(offline_compact(&w->opts, snapshot, rev, true, &r, &w->em), 0);
        uint64_t would = r.dropped_rows;
        assert_int_equal(offline_compact(&w->opts, snapshot, rev, false, &r, &w->em), 0);
        assert_int_equal(r.dropped_rows, would);
        assert_int_equal(r.rows, w->count);
        assert_int_equal(offline_compact(&w->opts, snapshot, rev, false, &r, &w->em), E_COMPACTED);
        const struct convert_opts o = {.disk = w->opts.disk, .alloc = w->opts.alloc};
        assert_int_equal(unlink(store), 0);
        assert_int_equal(convert_to_lmdb(&o, snapshot, store, NULL, &w->em), 0);
        for (unsigned kind = 0; kind < 2; kind++) {
            expect_views(w, w->path[kind], rev);
            assert_int_equal(check(w, w->path[kind]), 0);
        }
        hashes_are_the_servers(w);
    }
}

static void compaction_of_the_future_changes_nothing(void **state)
{
    struct world *w = *state;
    struct offline_compact_result r;
    random_history(w, 31);
    write_stores(w, 0);
    assert_int_equal(offline_compact(&w->opts, w->path[1], w->last + 1, false, &r, &w->em),
                     E_FUTURE_REV);
    assert_int_equal(offline_compact(&w->opts, w->path[1], 0, false, &r, &w->em), E_INVAL);
    expect_views(w, w->path[1], 2);
}

/* --- check ------------------------------------------------------------------------------------------------------- */

static void check_finds_what_does_not_follow(void **state)
{
    struct world *w = *state;
    random_history(w, 40);
    write_stores(w, 0);
    assert_int_equal(check(w, w->path[0]), 0);
    size_t second = 0; /* a row that is not its key's first */
    while (w->rows[second].version < 2)
        second++;
    w->rows[second].version += 5;
    write_stores(w, 0);
    assert_true(check(w, w->path[0]) > 0);
    assert_true(check(w, w->path[1]) > 0);
    w->rows[second].version -= 5;
    w->rows[second].create = w->rows[second].main + 1;
    write_stores(w, 0);
    assert_true(check(w, w->path[1]) > 0);
}

/* --- memory -------------------------------------------------------------------------------------------------------- */

static void look_in(struct test_heap *heap, void *arg)
{
    struct world *w = arg;
    struct offline_opts o = w->opts;
    struct offline_db *db = NULL;
    struct offline_status st;
    struct offline_hashkv h;
    struct offline_keys *k = NULL;
    const struct offline_keys_opts ko = {.end = bytes_of("", 1)};
    o.alloc = &heap->alloc;
    struct pb_kv kv;
    int rc = offline_db_open(&o, w->path[1], &db, &w->em);
    if (rc == 0) rc = offline_db_status(db, &st, &w->em);
    if (rc == 0) rc = offline_db_hashkv(db, 0, &h, &w->em);
    if (rc == 0) rc = offline_keys_open(db, &ko, &k, &w->em);
    while (rc == 0)
        rc = offline_keys_next(k, &kv, &w->em);
    assert_true(rc == E_NOTFOUND || rc == E_NOMEM);
    offline_keys_close(k);
    offline_db_close(db);
}

static void running_out_of_memory_is_an_answer(void **state)
{
    struct world *w = *state;
    random_history(w, 50);
    write_stores(w, 30);
    assert_true(test_heap_every_failure(look_in, w) > 20);
}

static void *new_world(void)
{
    struct world *w = calloc(1, sizeof *w);
    if (w == NULL) return NULL;
    test_heap_init(&w->heap);
    realdisk_folder("store", w->folder);
    (void)snprintf(w->path[0], sizeof w->path[0], "%s/copy.db", w->folder);
    (void)snprintf(w->path[1], sizeof w->path[1], "%s/snapshot", w->folder);
    w->opts =
        (struct offline_opts){.disk = os_disk(), .alloc = &w->heap.alloc, .temp_dir = w->folder};
    return w;
}

static int set_up(void **state)
{
    *state = new_world();
    return *state == NULL || os_rand_init() < 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;
    realdisk_remove(w->folder);
    test_heap_check_empty(&w->heap);
    free(w);
    return 0;
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(keys_are_those_of_the_model),
        CASE(revisions_out_of_reach_are_refused),
        CASE(hashes_are_those_of_the_server),
        CASE(status_is_that_of_the_model),
        CASE(compaction_keeps_later_views),
        CASE(compaction_of_the_future_changes_nothing),
        CASE(check_finds_what_does_not_follow),
        CASE(running_out_of_memory_is_an_answer),
        CASE(values_do_not_fill_the_memory_without_a_temporary_file),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
