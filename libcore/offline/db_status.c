/* Status and HashKV of a store; see db_status.h. */
#include "offline/db_status.h"

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "offline/db_rows.h"

/* --- status ----------------------------------------------------------------------------------------------- */

struct status_scan {
    struct offline_status *out;
    struct offline__newest newest;
    struct errmsg *em;
};

static int64_t rev_main(struct bytes value)
{
    struct offline__rev rev;
    return offline__rev_parse(value, &rev) < 0 ? -1 : rev.main;
}

static void status_meta(struct offline_status *out, struct bytes key, struct bytes value)
{
    if (bytes_eq(key, bytes_str("storageVersion"))) {
        size_t len = value.len < sizeof out->version ? value.len : sizeof out->version - 1;
        if (len > 0) memcpy(out->version, value.data, len);
        out->version[len] = 0;
    } else if (bytes_eq(key, bytes_str("finishedCompactRev"))) {
        out->compact_revision = rev_main(value);
    } else if (bytes_eq(key, bytes_str("consistent_index")) && value.len == 8) {
        out->consistent_index = endian_load_be64(value.data);
    } else if (bytes_eq(key, bytes_str("term")) && value.len == 8) {
        out->term = endian_load_be64(value.data);
    }
}

static int status_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct status_scan *s = arg;
    uint64_t number = s->out->row_count[t]++;
    if (t == TABLE_META) status_meta(s->out, key, value);
    if (t != TABLE_KEY) return 0;
    struct offline__rev rev;
    struct pb_kv kv;
    int rc = offline__row(key, value, &rev, &kv, s->em);
    if (rc < 0) return rc;
    s->out->revision = rev.main;
    if (kv.key.len == 0) s->out->has_bump_mark = !rev.tomb;
    /* The lowest bit carries the lease through the sort, and leaves the rows in order. */
    number = number << 1 | (kv.lease != 0);
    return offline__newest_put(&s->newest, kv.key, number, rev.tomb, false, s->em);
}

static int count_key(void *arg, uint64_t row, bool deleted, bool ended)
{
    struct offline_status *st = arg;
    (void)ended;
    st->total_keys += !deleted;
    st->unleased_keys += !deleted && (row & 1) == 0;
    return 0;
}

int offline_db_status(struct offline_db *db, struct offline_status *out, struct errmsg *em)
{
    struct offline_status st = {.compact_revision = -1,
                                .total_bytes = offline_db_info(db)->total_bytes};
    struct status_scan s = {.out = &st, .em = em};
    const struct convert_scan scan = {
        .row = status_row, .arg = &s, .hash = &st.hash, .tables = CONVERT_ALL_TABLES};
    int rc = offline__newest_init(&s.newest, offline_db_opts(db), em);
    if (rc == 0) rc = offline_db_scan(db, &scan, em);
    if (rc == 0) rc = offline__newest_each(&s.newest, count_key, &st, em);
    offline__newest_deinit(&s.newest);
    if (rc == 0) *out = st;
    return rc;
}

/* --- HashKV ------------------------------------------------------------------------------------------------ */

/* Rows at or below the compact revision count only when they are the newest of their key at the revision that is asked
 * for (the keep set of bbolt-format.md 11). That is known only when all rows were seen: so the first pass finds those
 * rows, the second one hashes. Without a compaction the first pass is all. */
struct hash_scan {
    int64_t compacted, wanted; /* wanted: INT64_MAX for the latest */
    int64_t last;              /* main of the last row */
    uint64_t row;              /* number of the next one */
    uint64_t old_rows;         /* those at or below the compact revision, which come first */
    uint64_t kept_rows;        /* of them, in the keep set */
    uint8_t *kept;             /* their bits; NULL: all rows count */
    size_t kept_bytes;
    uint32_t crc;
    struct offline__newest newest;
    struct errmsg *em;
};

static void hash_row(struct hash_scan *s, const struct offline__rev *rev, struct bytes key,
                     struct bytes value)
{
    if (rev->main > s->wanted) return;
    if (rev->tomb && rev->main == s->compacted) return;
    s->crc = crc32c_update(s->crc, key.data, key.len);
    s->crc = crc32c_update(s->crc, value.data, value.len);
}

static int first_pass(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct hash_scan *s = arg;
    struct offline__rev rev;
    struct pb_kv kv;
    (void)t;
    int rc = offline__row(key, value, &rev, &kv, s->em);
    if (rc < 0) return rc;
    s->last = rev.main;
    hash_row(s, &rev, key, value);
    if (rev.main <= s->compacted) s->old_rows = s->row + 1;
    if (s->compacted >= 0 && rev.main <= s->wanted) {
        bool ends = rev.tomb && rev.main == s->wanted;
        rc = offline__newest_put(&s->newest, kv.key, s->row, rev.tomb, ends, s->em);
    }
    s->row++;
    return rc;
}

static int keep_row(void *arg, uint64_t row, bool deleted, bool ended)
{
    struct hash_scan *s = arg;
    if (deleted || ended) return 0;
    s->kept_rows++;
    if (row < s->old_rows) s->kept[row / 8] |= (uint8_t)(1U << row % 8);
    return 0;
}

static int second_pass(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct hash_scan *s = arg;
    struct offline__rev rev;
    (void)t;
    uint64_t row = s->row++;
    if (row < s->old_rows && (s->kept[row / 8] & 1U << row % 8) == 0) return 0;
    if (offline__rev_parse(key, &rev) < 0) return E_CORRUPT;
    hash_row(s, &rev, key, value);
    return 0;
}

/* Whether every old row is in the keep set, or that set is empty and therefore not asked. */
static bool all_count(const struct hash_scan *s)
{
    if (s->kept_rows == 0) return true;
    uint64_t bits = 0;
    for (uint64_t row = 0; row < s->old_rows; row++)
        bits += (s->kept[row / 8] >> row % 8) & 1U;
    return bits == s->old_rows;
}

static int hash_kept(struct offline_db *db, struct hash_scan *s)
{
    const struct offline_opts *o = offline_db_opts(db);
    const struct convert_scan again = {.row = second_pass, .arg = s, .tables = 1U << TABLE_KEY};
    s->kept_bytes = (size_t)(s->old_rows / 8 + 1);
    s->kept = alloc_zero(o->alloc, s->kept_bytes);
    if (s->kept == NULL) {
        errmsg_set(s->em, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    int rc = offline__newest_each(&s->newest, keep_row, s, s->em);
    if (rc == 0 && !all_count(s)) {
        s->row = 0;
        s->crc = crc32c(bytes_str(table_name(TABLE_KEY)));
        rc = offline_db_scan(db, &again, s->em);
    }
    alloc_free(o->alloc, s->kept, s->kept_bytes);
    return rc;
}

static int check_revision(int64_t revision, int64_t current, int64_t compacted, struct errmsg *em)
{
    if (revision > 0 && revision < compacted) {
        errmsg_set(em, "mvcc: required revision has been compacted");
        return E_COMPACTED;
    }
    if (revision > current) {
        errmsg_set(em, "mvcc: required revision is a future revision");
        return E_FUTURE_REV;
    }
    return 0;
}

static int64_t larger(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

int offline_db_hashkv(struct offline_db *db, int64_t revision, struct offline_hashkv *out,
                      struct errmsg *em)
{
    struct offline__marks marks;
    int rc = offline__marks_read(db, &marks, em);
    if (rc < 0) return rc;
    rc = check_revision(revision, INT64_MAX, marks.compacted, em);
    if (rc < 0) return rc;
    struct hash_scan s = {.compacted = marks.compacted,
                          .wanted = revision == 0 ? INT64_MAX : revision,
                          .crc = crc32c(bytes_str(table_name(TABLE_KEY))),
                          .em = em};
    const struct convert_scan scan = {.row = first_pass, .arg = &s, .tables = 1U << TABLE_KEY};
    rc = offline__newest_init(&s.newest, offline_db_opts(db), em);
    if (rc == 0) rc = offline_db_scan(db, &scan, em);
    int64_t current = larger(larger(s.last, marks.compacted), 1);
    if (rc == 0) rc = check_revision(revision, current, marks.compacted, em);
    if (rc == 0 && s.old_rows > 0) rc = hash_kept(db, &s);
    offline__newest_deinit(&s.newest);
    if (rc < 0) return rc;
    *out = (struct offline_hashkv){.hash = s.crc,
                                   .hash_revision = revision == 0 ? current : revision,
                                   .compact_revision = marks.compacted};
    return 0;
}
