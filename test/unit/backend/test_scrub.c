/* A scrub in slices: commits in between cause no false verdict, and damage does not escape. */
#include "backend/scrub.h"
#include "rows.h"

enum { PAGE = 4096, ROWS = 300, SLICE_BYTES = 3000 };

static void put_revision(struct store *s, struct backend_tx *tx, uint64_t n)
{
    uint8_t key[17];
    tx_put(s, tx, TABLE_KEY, revision(key, n, 0),
           key_value(n, n % 50 == 0 ? 9000 : 200, (enum content)(n % CONTENT_COUNT)));
}

static void put_lease(struct store *s, struct backend_tx *tx, uint64_t id, uint64_t value)
{
    uint8_t key[17];
    uint8_t row[17];
    tx_put(s, tx, TABLE_LEASE, bytes_of(revision(key, id, 0).data, 8), revision(row, value, 0));
}

static void fill_store(struct store *s)
{
    store_init_as(s, FORMAT_3);
    struct backend_tx *tx = tx_begin(s);
    for (uint64_t n = 1; n <= ROWS; n++) {
        put_revision(s, tx, n);
        put_lease(s, tx, n, 0);
    }
    tx_commit(s, tx);
}

/* Returns 1 while the pass goes on. */
static int slice(struct store *s, struct backend_scrub_slice *out)
{
    int rc = backend_scrub(s->lmdb, realdisk(), SLICE_BYTES, out, &s->em);
    return rc < 0 ? rc : out->place.table < TABLE_COUNT;
}

static int whole_pass(struct store *s)
{
    struct backend_scrub_slice at;
    int rc = 1;
    backend_scrub_seek(s->lmdb, &(struct backend_scrub_place){.table = 0});
    while (rc > 0)
        rc = slice(s, &at);
    return rc;
}

static void commits_on_both_sides_of_the_place_are_no_damage(void **state)
{
    struct store s;
    struct backend_scrub_slice at;
    uint8_t key[17];
    uint64_t turn = 0;
    int rc = 0;
    fill_store(&s);
    while ((rc = slice(&s, &at)) > 0) {
        struct backend_tx *tx = tx_begin(&s);
        turn++;
        put_revision(&s, tx, ROWS + turn);
        tx_del(&s, tx, TABLE_KEY, revision(key, turn * 37 % ROWS, 0));
        put_lease(&s, tx, turn * 41 % ROWS, turn);
        put_lease(&s, tx, 0, turn);
        if (turn % 3 == 0) {
            s.face.abort(tx);
        } else {
            tx_commit(&s, tx);
        }
    }
    assert_int_equal(rc, 0);
    assert_true(turn > 20);
    store_deinit(&s);
}

static void a_pass_continues_in_another_process(void **state)
{
    struct store s;
    struct backend_scrub_slice at;
    int rc = 0;
    fill_store(&s);
    while ((rc = slice(&s, &at)) > 0) {
        store_close(&s);
        assert_int_equal(store_open(&s), 0);
        backend_scrub_seek(s.lmdb, &at.place);
    }
    assert_int_equal(rc, 0);
    assert_int_equal(at.place.rows, 2 * ROWS);
    assert_int_equal(at.total_rows, 2 * ROWS);
    store_deinit(&s);
}

static void every_zeroed_page_is_found(void **state)
{
    static const uint8_t zeros[PAGE];
    struct store s;
    size_t len = 0;
    size_t missed = 0;
    fill_store(&s);
    uint8_t *good = file_bytes(s.path, &len);
    for (size_t at = 0; at < len; at += PAGE) {
        file_patch(s.path, at, bytes_of(zeros, PAGE));
        missed += whole_pass(&s) != E_CORRUPT;
        file_patch(s.path, at, bytes_of(good + at, PAGE));
    }
    assert_in_range(missed, 0, 3); /* free pages, and their list */
    assert_int_equal(whole_pass(&s), 0);
    free(good);
    store_deinit(&s);
}

/* The row is replaced in the file by its previous version, whose checksum is valid. */
static void a_stale_row_is_found_by_the_digest(void **state)
{
    struct store s;
    uint8_t row[17];
    size_t len = 0;
    const uint8_t *versions[2] = {NULL, NULL};
    fill_store(&s);
    for (uint64_t i = 0; i < 2; i++) {
        struct backend_tx *tx = tx_begin(&s);
        put_lease(&s, tx, 7, 0xabcdef00 + i);
        tx_commit(&s, tx);
    }
    uint8_t *file = file_bytes(s.path, &len);
    for (uint64_t i = 0; i < 2; i++) {
        versions[i] = memmem(file, len, revision(row, 0xabcdef00 + i, 0).data, sizeof row);
        assert_non_null(versions[i]);
    }
    file_patch(s.path, (size_t)(versions[1] - file), bytes_of(versions[0], sizeof row + 5));
    assert_int_equal(whole_pass(&s), E_CORRUPT);
    assert_non_null(strstr(s.em.text, "table \"lease\" has other rows than were committed"));
    free(file);
    store_deinit(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(commits_on_both_sides_of_the_place_are_no_damage),
        cmocka_unit_test(a_pass_continues_in_another_process),
        cmocka_unit_test(every_zeroed_page_is_found),
        cmocka_unit_test(a_stale_row_is_found_by_the_digest)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
