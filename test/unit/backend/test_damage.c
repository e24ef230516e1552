/* Format 3 with damage: each byte flipped, each page zeroed, each page replaced by an older
 * version. Every reader must give the right rows or an error that names the file. */
#include "backend/backend_int.h"
#include "backend/defrag.h"
#include "form.h"
#include "memfile.h"
#include "rows.h"

enum { PAGE = 4096, COMMITS = 14, SHORT_STRIDE = 159 };

/* The sample's live values: 10,630 bytes of noise, and 13,330 of text with 3.58 bits a byte. */
enum { LIVE_BYTES_MIN = 16500 };

/* If the newest meta page has a transaction ID that is lower by two, the file is what a crash
 * before the last commit leaves, and the WAL has the rest. */
enum { NEWEST_META = (COMMITS + 1) % 2, TXN_AT = 144 };

/* A small store with rows in all tables, and its file after each commit. */
struct sample {
    struct store s;
    struct model model, previous; /* after the last commit, and after the one before */
    uint8_t *file[COMMITS];
    size_t len[COMMITS];
    size_t refused;
};

static void commit_step(struct sample *x, uint64_t i)
{
    static const size_t lengths[] = {30, 8800, 5000, 8800, 300, 3000, 1500};
    uint8_t key[17];
    uint8_t name[600];
    struct backend_tx *tx = tx_begin(&x->s);
    tx->rows.writer.effort = (enum backend_effort)(i / CONTENT_COUNT % 3); /* for each codec */
    both_put(&x->s, tx, &x->model, TABLE_KEY, revision(key, i + 2, 0),
             key_value(i + 2, lengths[i % 7], (enum content)(i % CONTENT_COUNT)));
    if (i % 4 == 3) {
        tx_del(&x->s, tx, TABLE_KEY, revision(key, i, 0));
        model_del(&x->model, TABLE_KEY, revision(key, i, 0));
    }
    for (unsigned t = 0; t < TABLE_COUNT; t++) {
        if (t == TABLE_KEY || (t != TABLE_META && (i + t) % 3 != 0)) continue;
        both_put(&x->s, tx, &x->model, (enum table)t, bytes_str("row"), revision(key, i, t));
    }
    memset(name, 'u', sizeof name);
    if (i == 0)
        both_put(&x->s, tx, &x->model, TABLE_AUTH_USERS, bytes_of(name, sizeof name),
                 bytes_str("u"));
    tx_commit(&x->s, tx);
}

static struct sample *sample_new(void)
{
    struct sample *x = calloc(1, sizeof *x);
    store_init_as(&x->s, FORMAT_3);
    for (size_t i = 0; i < COMMITS; i++) {
        if (i == COMMITS - 1) model_copy(&x->previous, &x->model);
        commit_step(x, i);
        x->file[i] = file_bytes(x->s.path, &x->len[i]);
    }
    return x;
}

static void sample_free(struct sample *x)
{
    for (size_t i = 0; i < COMMITS; i++)
        free(x->file[i]);
    model_clear(&x->model);
    model_clear(&x->previous);
    store_deinit(&x->s);
    free(x);
}

/* --- the sweep -------------------------------------------------------------------------------- */

static void expect_named(int rc, const struct errmsg *em, const char *path)
{
    if (rc == 0) return;
    if ((rc != E_CORRUPT && rc != E_UNSUPPORTED) || strstr(em->text, path) == NULL)
        fail_msg("error %d: \"%s\"", rc, em->text);
}

/* Gives the file to the reader of the tools and to a start's walk. With `opens`, one that passes is
 * also read through LMDB. */
static void try_file(struct sample *x, uint8_t *data, const struct model *m, bool opens)
{
    const size_t len = x->len[COMMITS - 1];
    struct memfile file;
    struct errmsg em = {""};
    memfile_init(&file, data, len);
    /* The test heap reuses the reader's large cache, which ASan would map afresh at every try. */
    int read_rc = read_file(&file.disk, "the-file", &x->s.heap.alloc, m, &em);
    int rc = backend_walk(&file.disk, "the-file", &x->s.heap.alloc, NULL, NULL, &x->s.em);
    expect_named(rc, &x->s.em, "the-file");
    /* A wrong key in a branch hides a row from a look-up; a tool walks the file first. */
    if (rc == 0 || read_rc != E_NOTFOUND) expect_named(read_rc, &em, "the-file");
    x->refused += rc != 0;
    if (rc != 0) return;
    assert_int_equal(read_rc, 0);
    if (!opens) return;
    store_close(&x->s);
    file_patch(x->s.path, 0, bytes_of(data, len));
    if (store_open(&x->s) != 0) fail_msg("open: %s", x->s.em.text);
    assert_int_equal(read_all(&x->s.face, m, &em), 0);
}

static void no_flipped_byte_gives_a_wrong_value(void **state)
{
    struct sample *x = sample_new();
    uint8_t *data = x->file[COMMITS - 1];
    const size_t stride = form_is_long() ? 1 : SHORT_STRIDE;
    for (size_t at = 0; at < x->len[COMMITS - 1]; at += at % PAGE < 16 ? 1 : stride) {
        const uint8_t bit = (uint8_t)(1U << (at + at / PAGE) % 8);
        data[at] ^= bit;
        try_file(x, data, at == NEWEST_META * PAGE + TXN_AT ? &x->previous : &x->model,
                 form_is_long() || at % 16 == 0);
        data[at] ^= bit;
    }
    assert_true(x->refused > LIVE_BYTES_MIN / stride);
    sample_free(x);
}

static void try_page(struct sample *x, size_t number, const uint8_t *page, const struct model *m)
{
    uint8_t *at = x->file[COMMITS - 1] + number * PAGE;
    uint8_t saved[PAGE];
    if (memcmp(at, page, PAGE) == 0) return;
    memcpy(saved, at, PAGE);
    memcpy(at, page, PAGE);
    try_file(x, x->file[COMMITS - 1], m, true);
    memcpy(at, saved, PAGE);
}

static void no_zeroed_page_gives_a_wrong_value(void **state)
{
    static const uint8_t zeros[PAGE];
    struct sample *x = sample_new();
    for (size_t page = 0; page < x->len[COMMITS - 1] / PAGE; page++)
        try_page(x, page, zeros, &x->model);
    assert_true(x->refused > 15);
    sample_free(x);
}

static void no_stale_page_gives_a_wrong_value(void **state)
{
    struct sample *x = sample_new();
    for (size_t i = 0; i < COMMITS - 1; i++) {
        for (size_t page = 0; page < x->len[i] / PAGE; page++)
            try_page(x, page, x->file[i] + page * PAGE,
                     page == NEWEST_META ? &x->previous : &x->model);
    }
    assert_true(x->refused > 100);
    sample_free(x);
}

/* --- damage under an open store --------------------------------------------------------------- */

/* Flips a bit in every copy of `part` that the file has. */
static void flip_in_file(struct sample *x, struct bytes part)
{
    const uint8_t *data = x->file[COMMITS - 1];
    const uint8_t *end = data + x->len[COMMITS - 1];
    const uint8_t flipped = part.data[0] ^ 1;
    const uint8_t *at = memmem(data, (size_t)(end - data), part.data, part.len);
    assert_non_null(at);
    for (; at != NULL; at = memmem(at + 1, (size_t)(end - at - 1), part.data, part.len))
        file_patch(x->s.path, (size_t)(at - data), bytes_of(&flipped, 1));
}

static void expect_text_in(const struct errmsg *em, const char *part)
{
    if (strstr(em->text, part) == NULL) fail_msg("\"%s\" lacks \"%s\"", em->text, part);
}

/* Revision 12 has 8800 bytes of noise; this is in its second record. */
static void damage_revision_12(struct sample *x)
{
    flip_in_file(x, bytes_of(key_value(12, 8800, NOISE).data + 6000, 16));
}

static void a_read_names_file_table_revision_and_key(void **state)
{
    struct sample *x = sample_new();
    struct errmsg expected;
    damage_revision_12(x);
    errmsg_set(&expected,
               "%s is damaged: table \"key\", revision 12,0, key \"/k/12\": checksum mismatch",
               x->s.path);
    assert_int_equal(read_all(&x->s.face, &x->model, &x->s.em), E_CORRUPT);
    assert_string_equal(x->s.em.text, expected.text);
    assert_string_equal(x->s.damage.text, expected.text);
    store_close(&x->s);
    assert_int_equal(store_open(&x->s), E_CORRUPT);
    assert_string_equal(x->s.em.text, expected.text);
    sample_free(x);
}

static void so_does_a_brief_cursor_that_completes_the_row(void **state)
{
    struct sample *x = sample_new();
    damage_revision_12(x);
    struct backend_read *r = read_begin(&x->s);
    assert_int_equal(scan_completing(&x->s.face, r, &x->model, 1), E_CORRUPT);
    x->s.face.read_end(r);
    expect_text_in(&x->s.damage, "revision 12,0, key \"/k/12\": checksum mismatch");
    sample_free(x);
}

/* Gives a read that began before a commit copied the row's page. Only the old copy is damaged. */
static struct backend_read *read_with_a_damaged_old_copy(struct sample *x)
{
    struct bytes value;
    struct backend_read *old = read_begin(&x->s);
    struct backend_tx *tx = tx_begin(&x->s);
    both_put(&x->s, tx, &x->model, TABLE_META, bytes_str("other"), bytes_str("1"));
    tx_commit(&x->s, tx);
    assert_int_equal(x->s.face.get(old, TABLE_META, bytes_str("row"), &value), 0);
    const uint8_t *map = backend__map_around(x->s.lmdb->env, value.data).data;
    file_patch(x->s.path, (size_t)(value.data - map), bytes_str("!"));
    return old;
}

static void a_row_is_read_in_a_new_transaction_before_it_counts_as_damage(void **state)
{
    struct sample *x = sample_new();
    uint8_t key[17];
    struct bytes value;
    struct backend_read *old = read_with_a_damaged_old_copy(x);
    assert_int_equal(x->s.face.get(old, TABLE_META, bytes_str("row"), &value), E_INTR);
    assert_string_equal(x->s.damage.text, "");
    damage_revision_12(x);
    assert_int_equal(x->s.face.get(old, TABLE_KEY, revision(key, 12, 0), &value), E_CORRUPT);
    expect_text_in(&x->s.damage, "checksum mismatch");
    x->s.face.read_end(old);
    sample_free(x);
}

static int walk_to_the_end(struct sample *x, struct backend_read *r, enum table t,
                           struct bytes from)
{
    struct backend_cursor *c = NULL;
    assert_int_equal(x->s.face.cursor_open(r, t, &c), 0);
    int rc = x->s.face.seek(c, from, NULL, NULL);
    while (rc == 0)
        rc = x->s.face.next(c, NULL, NULL);
    assert_int_equal(x->s.face.next(c, NULL, NULL), rc);
    x->s.face.cursor_close(c);
    return rc;
}

static void so_is_a_scan(void **state)
{
    struct sample *x = sample_new();
    uint8_t key[17];
    struct backend_read *old = read_with_a_damaged_old_copy(x);
    assert_int_equal(walk_to_the_end(x, old, TABLE_META, BYTES_EMPTY), E_INTR);
    assert_int_equal(walk_to_the_end(x, old, TABLE_META, bytes_str("row")), E_INTR);
    assert_string_equal(x->s.damage.text, "");
    damage_revision_12(x);
    assert_int_equal(walk_to_the_end(x, old, TABLE_KEY, revision(key, 5, 0)), E_CORRUPT);
    expect_text_in(&x->s.damage, "checksum mismatch");
    x->s.face.read_end(old);
    sample_free(x);
}

/* Returns the record of table meta in the file after `commit`. */
static uint8_t *meta_record(struct sample *x, size_t commit)
{
    uint8_t value[17];
    uint8_t *at = memmem(x->file[commit], x->len[commit], revision(value, commit, TABLE_META).data,
                         sizeof value);
    assert_non_null(at);
    return at;
}

static void a_scan_notices_an_older_row_with_a_valid_checksum(void **state)
{
    struct sample *x = sample_new();
    file_patch(x->s.path, (size_t)(meta_record(x, COMMITS - 1) - x->file[COMMITS - 1]),
               bytes_of(meta_record(x, 3), 17 + 5));
    struct backend_read *r = read_begin(&x->s);
    assert_int_equal(scan_table(&x->s.face, r, &x->model, TABLE_META), E_CORRUPT);
    x->s.face.read_end(r);
    expect_text_in(&x->s.damage, "table \"meta\" has other rows than were committed");
    sample_free(x);
}

static void a_defragmentation_does_not_launder_a_row(void **state)
{
    struct sample *x = sample_new();
    bool must_end = false;
    damage_revision_12(x);
    assert_int_equal(backend_lmdb_compact(x->s.lmdb, &must_end, &x->s.em), E_CORRUPT);
    expect_text_in(&x->s.em, "revision 12,0");
    assert_false(must_end);
    assert_int_equal(read_all(&x->s.face, &x->model, &x->s.em), E_CORRUPT);
    sample_free(x);
}

static void nor_one_that_was_committed_meanwhile(void **state)
{
    struct sample *x = sample_new();
    struct backend_defrag *d = NULL;
    bool must_end = false;
    assert_int_equal(backend_defrag_begin(x->s.lmdb, NULL, &d, &x->s.em), 0);
    while (backend_defrag_step(d, 100, &x->s.em) == 1) {}
    put_text(&x->s, TABLE_LEASE, "late", "a row of the last round");
    free(x->file[COMMITS - 1]);
    x->file[COMMITS - 1] = file_bytes(x->s.path, &x->len[COMMITS - 1]);
    flip_in_file(x, bytes_str("row of the last"));
    assert_int_equal(backend_defrag_swap(d, &must_end, &x->s.em), E_CORRUPT);
    expect_text_in(&x->s.em, "table \"lease\", key \"late\": checksum mismatch");
    sample_free(x);
}

static void deleting_a_damaged_revision_leaves_an_intact_store(void **state)
{
    struct sample *x = sample_new();
    uint8_t key[17];
    flip_in_file(x, bytes_of(key_value(2, 30, TEXT).data + 16, 20));
    struct backend_tx *tx = tx_begin(&x->s);
    tx_del(&x->s, tx, TABLE_KEY, revision(key, 2, 0));
    tx_commit(&x->s, tx);
    model_del(&x->model, TABLE_KEY, revision(key, 2, 0));
    assert_int_equal(read_all(&x->s.face, &x->model, &x->s.em), 0);
    sample_free(x);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_flipped_byte_gives_a_wrong_value),
        cmocka_unit_test(no_zeroed_page_gives_a_wrong_value),
        cmocka_unit_test(no_stale_page_gives_a_wrong_value),
        cmocka_unit_test(a_read_names_file_table_revision_and_key),
        cmocka_unit_test(so_does_a_brief_cursor_that_completes_the_row),
        cmocka_unit_test(a_row_is_read_in_a_new_transaction_before_it_counts_as_damage),
        cmocka_unit_test(so_is_a_scan),
        cmocka_unit_test(a_scan_notices_an_older_row_with_a_valid_checksum),
        cmocka_unit_test(a_defragmentation_does_not_launder_a_row),
        cmocka_unit_test(nor_one_that_was_committed_meanwhile),
        cmocka_unit_test(deleting_a_damaged_revision_leaves_an_intact_store)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
