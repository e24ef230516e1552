/* Reading a new store back; see check.h. */
#include "convert/check.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/unzeroed.h"
#include "bbolt/bbolt.h"
#include "convert/convert_int.h"
#include "convert/ring.h"

enum { PIECE_BYTES = 1 << 18 };

/* --- the rows that a copy must have ----------------------------------------------------------- */

/* Leaves out the tally's bytes, which are costly, and are not compared. */
static void count_row(struct tally *all, enum table t, struct bytes key, struct bytes value)
{
    all->table[t].rows++;
    all->table[t].digest += row_sum(t, key, crc32c_update(0, value.data, value.len));
}

static int by_place(const void *a, const void *b)
{
    const struct bbolt_overlay *x = a;
    const struct bbolt_overlay *y = b;
    if (x->table != y->table) return x->table < y->table ? -1 : 1;
    return bytes_cmp(x->key, y->key);
}

static bool remains(struct convert__expected *x, enum table t, struct bytes key)
{
    const struct convert_copy *c = x->copy;
    const struct bbolt_overlay place = {.table = t, .key = key};
    if (t == TABLE_KEY && convert__drops(c, x->key_rows++)) return false;
    return c->overlay_count == 0 ||
           bsearch(&place, c->overlay, c->overlay_count, sizeof place, by_place) == NULL;
}

void convert__expect(struct convert__expected *x, enum table t, struct bytes key,
                     struct bytes value)
{
    if (x != NULL && remains(x, t, key)) count_row(&x->kept, t, key, value);
}

void convert__expect_packed(struct convert__expected *x, const struct row *row)
{
    if (x != NULL && remains(x, TABLE_KEY, row->key)) tally_add(&x->kept.table[TABLE_KEY], row);
}

void convert__expect_again(struct convert__expected *x, enum table t)
{
    if (x == NULL) return;
    x->kept.table[t] = (struct table_tally){.rows = 0};
    if (t == TABLE_KEY) x->key_rows = 0;
}

static struct tally tally_meant(const struct convert__expected *x)
{
    const struct convert_copy *c = x->copy;
    struct tally all = x->kept;
    for (size_t i = 0; i < c->overlay_count; i++) {
        const struct bbolt_overlay *over = &c->overlay[i];
        ASSERT(i == 0 || by_place(over - 1, over) < 0);
        if (over->value.data != NULL) count_row(&all, over->table, over->key, over->value);
    }
    return all;
}

/* --- what a start makes of a store ------------------------------------------------------------ */

int convert__exam_begin(struct convert__exam *e, const struct alloc *alloc)
{
    *e = (struct convert__exam){.faults = {0}};
    return storage_trial_init(&e->trial, alloc);
}

/* Counts `rc` if it is a fault of the store, and otherwise returns it. */
static int note(struct convert__exam *e, enum convert__part part, int rc, const struct errmsg *why)
{
    if (rc != E_CORRUPT) return rc;
    if (e->faults[part]++ == 0) e->first[part] = *why;
    return 0;
}

static int try_row(struct convert__exam *e, enum table t, struct bytes key, struct bytes value)
{
    struct errmsg why UNZEROED;
    why.text[0] = '\0';
    const int rc = storage_trial_row(&e->trial, t, key, value, &why);
    if (t == TABLE_KEY) return note(e, CONVERT__REVISIONS, rc, &why);
    return note(e, t == TABLE_LEASE ? CONVERT__LEASES : CONVERT__OTHER_TABLES, rc, &why);
}

int convert__exam_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct convert__exam *e = arg;
    count_row(&e->seen, t, key, value);
    return try_row(e, t, key, value);
}

int convert__exam_end(struct convert__exam *e, const struct backend *face, struct errmsg *em)
{
    struct errmsg why;
    const int rc = note(e, CONVERT__OTHER_TABLES, storage_trial_end(&e->trial, face, &why), &why);
    if (rc < 0) *em = why;
    return rc;
}

void convert__exam_deinit(struct convert__exam *e)
{
    storage_trial_deinit(&e->trial);
}

struct examiner {
    struct convert__exam *exam;
    struct convert__ring verifier;
    struct errmsg *em;
};

static int on_plain(void *arg, enum table t, struct bytes key, struct bytes value)
{
    return convert__exam_row(((struct examiner *)arg)->exam, t, key, value);
}

/* The verifier proves that the value has the row's sum. A start reads only front and back. */
static int on_packed(void *arg, const struct row *row, const struct row_head *head)
{
    struct examiner *s = arg;
    const struct record rec = {row->key, row->value.bytes};
    const struct bytes brief =
        bytes_of(rec.bytes.data, (size_t)head->front_bytes + head->back_bytes);
    tally_add(&s->exam->seen.table[TABLE_KEY], row);
    const int rc = try_row(s->exam, TABLE_KEY, row->key, brief);
    return rc < 0 ? rc : convert__ring_put(&s->verifier, rec, head, true, s->em);
}

static int examine(struct convert_source *from, struct convert__exam *e, struct errmsg *em)
{
    struct examiner s = {e, {.parallel = from->o->parallel, .work = convert__verify_batch}, em};
    const struct convert_scan scan = {
        .row = on_plain,
        .packed = on_packed,
        .kept_codecs = row_kept_codecs((struct backend_encoding){.format = BACKEND_FORMAT_MAX}),
        .arg = &s,
        .tables = CONVERT_ALL_TABLES,
        .for_copy = true};
    convert__ring_init(&s.verifier, from->o->alloc);
    int rc = convert__exam_begin(e, from->o->alloc);
    if (rc == 0) rc = convert_scan(from, &scan, em);
    if (rc == 0) rc = convert__ring_flush(&s.verifier, em);
    convert__ring_deinit(&s.verifier);
    return rc < 0 ? rc : convert__exam_end(e, &from->face, em);
}

/* --- comparing: E_CORRUPT is a fault of the result -------------------------------------------- */

static int compare_rows(const struct convert__expected *x, const struct tally *seen,
                        struct errmsg *em)
{
    const struct tally meant = tally_meant(x);
    for (enum table t = 0; t < TABLE_COUNT; t++) {
        const struct table_tally *a = &seen->table[t];
        const struct table_tally *b = &meant.table[t];
        if (a->rows == b->rows && a->digest == b->digest) continue;
        errmsg_set(em,
                   "table \"%s\" has %" PRIu64 " rows with digest %" PRIx64 ", not %" PRIu64
                   " with %" PRIx64,
                   table_name(t), a->rows, a->digest, b->rows, b->digest);
        return E_CORRUPT;
    }
    return 0;
}

/* `seen` is NULL after a fault that the source has too. The digest then verifies the rows. */
static bool has_members(const struct membership *seen, const struct convert_intent *meant)
{
    if (seen == NULL) return true;
    if (membership_count(seen) != meant->member_count) return false;
    for (size_t i = 0; i < meant->member_count; i++) {
        const struct member *m = membership_find(seen, meant->members[i].id);
        if (m == NULL || m->is_learner != meant->members[i].is_learner) return false;
    }
    return true;
}

static bool overlays(const struct convert_copy *c, enum table t, struct bytes key)
{
    for (size_t i = 0; i < c->overlay_count; i++) {
        if (c->overlay[i].table == t && (key.len == 0 || bytes_eq(c->overlay[i].key, key)))
            return true;
    }
    return false;
}

/* What the intent leaves open stays as in the source. The digest has shown that already, unless the
 * overlay changes it. */
static int compare_intent(const struct convert_copy *c, const struct storage_state *seen,
                          struct errmsg *em)
{
    const struct convert_intent *meant = &c->intent;
    if (meant->index != 0 ? seen->consistent_index != meant->index
                          : overlays(c, TABLE_META, bytes_str("consistent_index"))) {
        errmsg_set(em, "its consistent index, %" PRIu64 ", is not the intended one",
                   seen->consistent_index);
        return E_CORRUPT;
    }
    if (meant->members != NULL ? !has_members(seen->members, meant)
                               : overlays(c, TABLE_MEMBERS, BYTES_EMPTY)) {
        errmsg_set(em, "its members are not the intended ones");
        return E_CORRUPT;
    }
    return 0;
}

static int compare_faults(const struct convert__exam *before, const struct convert__exam *after,
                          struct errmsg *em)
{
    for (enum convert__part p = 0; p < CONVERT__PARTS; p++) {
        if (after->faults[p] <= (before != NULL ? before->faults[p] : 0)) continue;
        errmsg_set(em, "a start would refuse it: %s", after->first[p].text);
        return E_CORRUPT;
    }
    return 0;
}

static int compare_with_source(struct convert_source *source, const struct convert__exam *after,
                               struct errmsg *em)
{
    struct convert__exam before;
    if (compare_faults(NULL, after, NULL) == 0) return 0;
    int rc = examine(source, &before, em);
    if (rc == 0) rc = compare_faults(&before, after, em);
    convert__exam_deinit(&before);
    return rc;
}

static int hash_pages(const struct convert_source *s, const struct convert_digest *trailer,
                      uint8_t *piece, uint8_t out[BBOLT_SHA256_BYTES])
{
    const struct disk *d = s->o->disk;
    void *state = trailer->begin();
    if (state == NULL) return E_NOMEM;
    size_t got = 1;
    int rc = 0;
    for (uint64_t at = 0; rc == 0 && got > 0 && at < s->total_bytes; at += got) {
        const uint64_t left = s->total_bytes - at;
        rc = d->read(d->arg, s->file, at, piece, left < PIECE_BYTES ? left : PIECE_BYTES, &got);
        if (rc == 0) trailer->put(state, bytes_of(piece, got));
    }
    trailer->end(state, out);
    return rc;
}

static int compare_trailer(const struct convert_source *s, const struct convert_digest *trailer,
                           struct errmsg *em)
{
    const struct disk *d = s->o->disk;
    uint8_t computed[BBOLT_SHA256_BYTES];
    size_t got = 0;
    uint8_t *piece = alloc_new(s->o->alloc, PIECE_BYTES);
    int rc = piece == NULL ? E_NOMEM : hash_pages(s, trailer, piece, computed);
    if (rc == 0) rc = d->read(d->arg, s->file, s->total_bytes, piece, PIECE_BYTES, &got);
    if (rc == 0 && !bytes_eq(bytes_of(piece, got), bytes_of(computed, sizeof computed))) {
        errmsg_set(em, "it does not end with its SHA-256");
        rc = E_CORRUPT;
    }
    alloc_free(s->o->alloc, piece, PIECE_BYTES);
    return rc;
}

static int compare(struct convert_source *result, const struct convert__expected *x,
                   const struct convert__exam *before, struct errmsg *em)
{
    const struct convert_copy *c = x->copy;
    struct convert__exam after;
    int rc = examine(result, &after, em);
    if (rc == 0) rc = compare_rows(x, &after.seen, em);
    if (rc == 0)
        rc = before != NULL ? compare_faults(before, &after, em)
                            : compare_with_source(c->from, &after, em);
    if (rc == 0) rc = compare_intent(c, &after.trial.state, em);
    convert__exam_deinit(&after);
    return rc == 0 && c->trailer != NULL ? compare_trailer(result, c->trailer, em) : rc;
}

int convert__check(const struct convert_opts *o, const char *path,
                   const struct convert__expected *x, const struct convert__exam *before,
                   struct errmsg *em)
{
    ASSERT(before != NULL || x->copy->from != NULL);
    const struct convert_opts quiet = {.disk = o->disk, .alloc = o->alloc, .parallel = o->parallel};
    struct convert_source result = {.o = &quiet, .path = path};
    struct errmsg why = {""};
    int rc = convert_source_open(&result, &why);
    if (rc == 0) rc = compare(&result, x, before, &why);
    convert_source_close(&result);
    if (rc == 0) return 0;
    if (rc != E_CORRUPT && rc != E_EOF && rc != E_UNSUPPORTED) {
        errmsg_set(em, "cannot read %s back: %s", path, why.text[0] ? why.text : err_text(rc));
        return rc;
    }
    errmsg_set(em,
               "the new store does not read back as it was meant, and is not used: %s; check the "
               "disk and the memory, and repeat the command",
               why.text);
    return E_IO;
}
