/* Finds gaps in the histories of keys; see db_gaps.h. */
#include "offline/db_gaps.h"

#include "base/endian.h"
#include "base/err.h"
#include "offline/db_rows.h"

const char *offline__gap_between(const struct offline__history_row *before,
                                 const struct offline__history_row *now)
{
    if (now->tomb) return before->tomb ? "it deletes a key that is already deleted" : NULL;
    if (before->tomb) {
        return now->version == 1 && now->create == now->main
                   ? NULL
                   : "a re-created key does not start at version 1";
    }
    return now->version == before->version + 1 && now->create == before->create
               ? NULL
               : "its version does not follow the key's previous version";
}

/* Sorts by key, and then from the newest row to the oldest. */
struct sorted_row {
    uint8_t hash[16];
    uint8_t inverted_number[8];
    struct offline__history_row row;
};

struct search {
    struct offline__newest keys;
    struct offline__gaps *gaps;
    struct errmsg *em;
};

static int note_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct search *s = arg;
    struct offline__rev rev;
    struct pb_kv kv;
    struct sorted_row r;
    const uint64_t number = s->gaps->rows++;
    /* A row without a key, such as the mark of `--bump-revision`, is copied as it is. */
    if (offline__row(key, value, &rev, &kv, NULL) < 0 || kv.key.len == 0) return 0;
    memset(&r, 0, sizeof r);
    offline__key_hash(&s->keys, kv.key, r.hash);
    endian_store_be64(r.inverted_number, ~number);
    r.row.main = rev.main;
    r.row.create = kv.create_revision;
    r.row.version = kv.version;
    r.row.tomb = rev.tomb;
    return offline_sort_put(s->keys.sort, bytes_of(&r, sizeof r), s->em);
}

static int mark_rows(struct search *s)
{
    struct sorted_row later = {.hash = {0}};
    struct bytes next;
    bool before_gap = false;
    int rc = 0;
    for (bool any = false; (rc = offline_sort_next(s->keys.sort, &next, s->em)) == 0; any = true) {
        struct sorted_row r;
        memcpy(&r, next.data, sizeof r);
        const bool same_key = any && memcmp(r.hash, later.hash, sizeof r.hash) == 0;
        before_gap = same_key && (before_gap || offline__gap_between(&r.row, &later.row) != NULL);
        later = r;
        if (!before_gap) continue;
        const uint64_t number = ~endian_load_be64(r.inverted_number);
        s->gaps->drop[number / 8] |= (uint8_t)(1U << number % 8);
        s->gaps->dropped++;
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

static int make_marks(struct offline__gaps *g, const struct alloc *alloc)
{
    g->drop_bytes = (size_t)(g->rows / 8 + 1);
    g->drop = alloc_new(alloc, g->drop_bytes);
    if (g->drop == NULL) return E_NOMEM;
    memset(g->drop, 0, g->drop_bytes);
    return 0;
}

int offline__gaps_find(const struct offline_opts *o, struct offline_db *db,
                       struct offline__gaps *out, struct errmsg *em)
{
    struct search s = {.gaps = out, .em = em};
    const struct convert_scan scan = {.row = note_row, .arg = &s, .tables = 1U << TABLE_KEY};
    int rc = offline__newest_init(&s.keys, o, em);
    if (rc == 0) rc = offline_db_scan(db, &scan, em);
    if (rc == 0) rc = offline_sort_end(s.keys.sort, em);
    if (rc == 0) rc = make_marks(out, o->alloc);
    if (rc == 0) rc = mark_rows(&s);
    offline__newest_deinit(&s.keys);
    return rc;
}
