/* What the tests of the store's formats share: KeyValues of every shape, and a check of all
 * readers. */
#ifndef TEST_UNIT_BACKEND_ROWS_H
#define TEST_UNIT_BACKEND_ROWS_H

#include "backend/file.h"
#include "fixture.h"
#include "pb/kv.h"

enum content { TEXT, NOISE, ONE_LETTER, CONTENT_COUNT };

/* One for each codec, and format 1. */
enum { ENCODING_COUNT = 5 };
static const struct backend_encoding ENCODINGS[ENCODING_COUNT] = {{.format = 3},
                                                                  {3, BACKEND_COMPRESSION_ZSTD},
                                                                  {3, BACKEND_COMPRESSION_NONE},
                                                                  {.format = 2},
                                                                  {.format = 1}};

/* TEXT shrinks to about a half. */
UNUSED_FN void fill(uint8_t *to, size_t len, enum content content, uint64_t seed)
{
    struct prng p;
    prng_init(&p, seed);
    for (size_t i = 0; i < len; i++) {
        uint64_t range = content == NOISE ? 256 : 12;
        to[i] = (uint8_t)('a' + (content == ONE_LETTER ? 0 : prng_below(&p, range)));
        if (content == TEXT && i % 64 >= 26) to[i] = (uint8_t)('A' + i % 64);
    }
}

/* Returns the KeyValue of key "/k/REV", valid until the next call. Odd revisions have a lease. */
UNUSED_FN struct bytes key_value(uint64_t rev, size_t len, enum content content)
{
    enum { BYTES_MAX = 2 * 1024 * 1024 };
    static uint8_t value[BYTES_MAX];
    static uint8_t out[BYTES_MAX + 100];
    char key[32];
    (void)snprintf(key, sizeof key, "/k/%llu", (unsigned long long)rev);
    assert_true(len <= BYTES_MAX);
    fill(value, len, content, rev + len);
    const struct pb_kv kv = {.key = bytes_str(key),
                             .create_revision = (int64_t)rev,
                             .mod_revision = (int64_t)rev,
                             .version = 1,
                             .value = bytes_of(value, len),
                             .lease = rev % 2 != 0 ? 77 : 0};
    return bytes_of(out, (size_t)(pb_kv_write(&kv, out) - out));
}

UNUSED_FN void store_init_as(struct store *s, struct backend_encoding encoding)
{
    store_prepare(s, KIND_LMDB);
    s->encoding = encoding;
    if (store_open(s) != 0) fail_msg("open: %s", s->em.text);
}

/* Puts a row into the store and into its model. */
UNUSED_FN void both_put(struct store *s, struct backend_tx *tx, struct model *m, enum table t,
                        struct bytes key, struct bytes value)
{
    tx_put(s, tx, t, key, value);
    model_put(m, t, key, value);
}

/* Commits random puts, replacements and deletions of revisions, and a row of another table. */
UNUSED_FN void churn(struct store *s, struct model *m, struct prng *p, uint64_t *next)
{
    uint8_t key[17];
    struct backend_tx *tx = tx_begin(s);
    for (uint64_t n = 1 + prng_below(p, 12); n > 0; n--) {
        uint64_t what = prng_below(p, 10);
        uint64_t rev = what < 5 && m->count < 300 ? (*next)++ : 1 + prng_below(p, *next);
        size_t len = prng_below(p, prng_below(p, 3) == 0 ? 700 : MODEL_VALUE_BYTES_MAX - 100);
        enum content content = (enum content)prng_below(p, CONTENT_COUNT);
        if (what < 6) {
            both_put(s, tx, m, TABLE_KEY, revision(key, rev, 0), key_value(rev, len, content));
        } else {
            tx_del(s, tx, TABLE_KEY, revision(key, rev, 0));
            model_del(m, TABLE_KEY, revision(key, rev, 0));
        }
    }
    both_put(s, tx, m, TABLE_META, bytes_str("consistent_index"), revision(key, *next, 0));
    tx_commit(s, tx);
}

/* Scans table `t`. Returns 0 or the error; fails the test if it ends well with other rows. */
UNUSED_FN int scan_table(const struct backend *b, struct backend_read *r, const struct model *m,
                         enum table t)
{
    struct backend_cursor *c = NULL;
    struct bytes k = BYTES_EMPTY;
    struct bytes v = BYTES_EMPTY;
    size_t at = model_find(m, t, BYTES_EMPTY);
    bool equal = true;
    int rc = b->cursor_open(r, t, &c);
    if (rc < 0) return rc;
    for (rc = b->seek(c, BYTES_EMPTY, &k, &v); rc == 0; rc = b->next(c, &k, &v), at++) {
        equal = equal && at < m->count && model_cmp(m->row[at], t, k) == 0 &&
                bytes_eq(v, bytes_of(m->row[at]->value, m->row[at]->value_bytes));
    }
    b->cursor_close(c);
    if (rc != E_NOTFOUND) return rc;
    assert_true(equal);
    assert_true(at == m->count || m->row[at]->table > t);
    return 0;
}

/* Fails the test unless the brief cursor's row becomes `want`. Returns 0 or the error. */
UNUSED_FN int complete_row(const struct backend *b, struct backend_cursor *c,
                           const struct backend_brief *brief, struct bytes want)
{
    assert_int_equal(brief->whole_bytes, want.len);
    if (brief->bytes.len == want.len) return 0;
    uint8_t *to = malloc(want.len + BACKEND_SLACK_BYTES);
    const int rc = b->cursor_whole(c, to);
    if (rc == 0) assert_memory_equal(to, want.data, want.len);
    free(to);
    return rc;
}

/* Scans the revisions briefly, and completes every `nth`. Returns as scan_table(). */
UNUSED_FN int scan_completing(const struct backend *b, struct backend_read *r,
                              const struct model *m, size_t nth)
{
    struct backend_cursor *c = NULL;
    struct bytes k = BYTES_EMPTY;
    size_t at = model_find(m, TABLE_KEY, BYTES_EMPTY);
    int rc = b->cursor_open(r, TABLE_KEY, &c);
    if (rc < 0) return rc;
    const struct backend_brief *brief = backend_cursor_brief(b, c);
    for (rc = b->seek(c, BYTES_EMPTY, &k, NULL); rc == 0; at++) {
        assert_true(at < m->count && model_cmp(m->row[at], TABLE_KEY, k) == 0);
        if (at % nth == 0)
            rc = complete_row(b, c, brief, bytes_of(m->row[at]->value, m->row[at]->value_bytes));
        if (rc == 0) rc = b->next(c, &k, NULL);
    }
    b->cursor_close(c);
    if (rc != E_NOTFOUND) return rc;
    assert_true(at == m->count || m->row[at]->table > TABLE_KEY);
    return 0;
}

/* Scans all tables and looks up every row. Returns the first error; fails the test on a wrong
 * value. */
UNUSED_FN int read_all(const struct backend *b, const struct model *m, struct errmsg *em)
{
    struct backend_read *r = NULL;
    int first = b->read_begin(b->arg, &r, em);
    if (first < 0) return first;
    for (unsigned t = 0; t < TABLE_COUNT && first == 0; t++)
        first = scan_table(b, r, m, (enum table)t);
    for (size_t nth = 1; nth <= 2 && first == 0 && b->cursor_whole != NULL; nth++)
        first = scan_completing(b, r, m, nth);
    for (size_t i = 0; i < m->count; i++) {
        const struct model_row *row = m->row[i];
        struct bytes v = BYTES_EMPTY;
        int rc = b->get(r, row->table, bytes_of(row->key, row->key_bytes), &v);
        if (rc == 0) assert_true(bytes_eq(v, bytes_of(row->value, row->value_bytes)));
        if (first == 0) first = rc;
    }
    if (first < 0) (void)backend_read_failed(b, r, first, em);
    b->read_end(r);
    return first;
}

/* The same through the reader of the offline tools. */
UNUSED_FN int read_file(const struct disk *disk, const char *path, const struct alloc *alloc,
                        const struct model *m, struct errmsg *em)
{
    struct backend_file *f = NULL;
    const struct backend_file_opts o = {.alloc = alloc, .disk = disk, .path = path};
    int rc = backend_file_open(&o, &f, em);
    if (rc < 0) return rc;
    const struct backend face = backend_file_face(f);
    rc = read_all(&face, m, em);
    backend_file_close(f);
    return rc;
}

/* Gives the bytes of a file, for free(). */
UNUSED_FN uint8_t *file_bytes(const char *path, size_t *len)
{
    FILE *f = fopen(path, "rb");
    assert_non_null(f);
    assert_int_equal(fseek(f, 0, SEEK_END), 0);
    *len = (size_t)ftell(f);
    uint8_t *data = malloc(*len);
    assert_int_equal(fseek(f, 0, SEEK_SET), 0);
    assert_int_equal(fread(data, 1, *len, f), *len);
    assert_int_equal(fclose(f), 0);
    return data;
}

/* Overwrites a part of a file, which may be open as a store. */
UNUSED_FN void file_patch(const char *path, size_t at, struct bytes with)
{
    FILE *f = fopen(path, "r+b");
    assert_non_null(f);
    assert_int_equal(fseek(f, (long)at, SEEK_SET), 0);
    assert_int_equal(fwrite(with.data, 1, with.len, f), with.len);
    assert_int_equal(fclose(f), 0);
}

#endif
