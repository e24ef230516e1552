/* The hashes of bbolt-format.md 11, and what compaction shares with them.
 *
 * Rows are gathered into batches; only those at or below the compact revision need the index, and a batch of
 * them is looked up in one hold of the lock. The keep set is never built: a row is in it when it is the newest of its key at the
 * hashed revision. Only whether the set is empty has to be known beforehand, which the first live key settles. */
#include "base/crc32c.h"
#include "mvcc/mvcc_int.h"
#include "pb/kv.h"

/* --- shared with the lister --- */

void mvcc__batch_init(struct mvcc_batch *b, const struct alloc *alloc)
{
    b->count = 0;
    buf_init(&b->bytes, alloc, SIZE_MAX);
}

void mvcc__batch_deinit(struct mvcc_batch *b)
{
    buf_deinit(&b->bytes);
}

void mvcc__batch_reset(struct mvcc_batch *b)
{
    b->count = 0;
    buf_reset(&b->bytes);
}

/* The backend has mostly computed a row's checksum to verify it. Joining that to the hash costs as
 * much as hashing some hundred bytes, so shorter rows are copied whole. */
static bool has_crc(const struct backend_brief *v)
{
    enum { JOINED_BYTES_MIN = 512 };
    return !v->in_place || (v->whole_crc != 0 && v->whole_bytes >= JOINED_BYTES_MIN);
}

static int batch_keep(struct mvcc_batch *b, struct mvcc_batch_row *row,
                      const struct backend_brief *v, struct bytes key)
{
    enum { SHORT_BYTES_MAX = 4096 };
    row->is_short = v->in_place && v->bytes.len <= SHORT_BYTES_MAX;
    row->copied = row->is_short && !has_crc(v);
    row->kv_at = row->key_at = b->bytes.len;
    row->kv_bytes = v->whole_bytes;
    row->stored_bytes = v->whole_bytes - v->saved_bytes;
    row->key_bytes = key.len;
    if (row->copied && key.len > 0) row->key_at += (size_t)(key.data - v->bytes.data);
    if (!row->copied) row->kv_crc = has_crc(v) ? v->whole_crc : crc32c(v->bytes);
    /* One byte more, so that even an empty row has an address. */
    int rc = buf_reserve(&b->bytes, 1);
    return rc < 0 ? rc : buf_put_bytes(&b->bytes, row->copied ? v->bytes : key);
}

int mvcc__batch_add(struct mvcc_batch *b, struct bytes k, const struct backend_brief *v,
                    int64_t rev_max, struct errmsg *em)
{
    ASSERT(b->count < MVCC_BATCH_ROWS);
    struct mvcc_batch_row *row = &b->rows[b->count];
    struct pb_kv kv;
    if (mvcc__rev_parse(k, &row->rev, &row->tomb) < 0) {
        errmsg_set(em, "table \"key\": a key of %zu bytes is not a valid revision", k.len);
        return E_CORRUPT;
    }
    if (row->rev.main > rev_max) return E_NOTFOUND;
    if (pb_kv_decode(v->bytes, &kv) < 0) {
        errmsg_set(em, "table \"key\": revision %lld,%u is not a valid KeyValue",
                   (long long)row->rev.main, row->rev.sub);
        return E_CORRUPT;
    }
    int rc = batch_keep(b, row, v, kv.key);
    if (rc < 0) return rc;
    row->kept = false;
    b->count++;
    return 0;
}

static bool is_at(const struct mvcc_path *p, struct bytes key)
{
    return p->leaf != NULL && p->slot < p->leaf->count &&
           bytes_eq(mvcc__item_key(p->leaf->items[p->slot]), key);
}

/* Returns the item of `key`, or NULL, and leaves `p` there. Keys are often written in order, as by
 * an import, so the item after `p` is tried before a search. */
static const struct mvcc_item *find_near(const struct mvcc_tree *t, struct bytes key,
                                         struct mvcc_path *p)
{
    p->slot++;
    if (!is_at(p, key)) mvcc__tree_seek(t, key, p);
    return is_at(p, key) ? p->leaf->items[p->slot] : NULL;
}

void mvcc__batch_look_up(struct mvcc *m, struct mvcc_batch *b, int64_t rev, int64_t below)
{
    struct mvcc_path p = {.leaf = NULL};
    mvcc__read_lock(m);
    for (size_t i = 0; i < b->count; i++) {
        struct mvcc_batch_row *row = &b->rows[i];
        if (row->tomb || row->rev.main > below) continue;
        const struct mvcc_item *it =
            find_near(&m->tree, bytes_of(b->bytes.data + row->key_at, row->key_bytes), &p);
        row->kept = it != NULL && mvcc__item_is_newest(it, rev, row->rev.main, row->rev.sub);
    }
    mvcc__read_unlock(m);
}

uint32_t mvcc__hash_row(uint32_t crc, const struct mvcc_batch *b, size_t i, int64_t compact_rev,
                        bool kept)
{
    const struct mvcc_batch_row *row = &b->rows[i];
    if (row->rev.main <= compact_rev && !kept) return crc;
    if (row->rev.main == compact_rev && row->tomb) return crc;
    uint8_t key[REV_KEY_TOMB_BYTES];
    struct bytes k = mvcc__rev_key(row->rev.main, row->rev.sub, row->tomb, key);
    crc = crc32c_update(crc, k.data, k.len);
    if (!row->copied) return crc32c_combine(crc, row->kv_crc, row->kv_bytes);
    return crc32c_update(crc, b->bytes.data + row->kv_at, row->kv_bytes);
}

int mvcc__keep_scan(struct mvcc *m, struct mvcc_keep *k, size_t keys_max)
{
    struct mvcc_path p;
    struct mvcc_row row;
    int rc = 0;
    mvcc__read_lock(m);
    mvcc__tree_seek(&m->tree, bytes_of(k->key, k->key_len), &p);
    for (;; p.slot++) {
        const struct mvcc_item *it = mvcc__tree_item(&p.leaf, &p.slot);
        bool in = it != NULL &&
                  (mvcc__item_at(it, k->rev, &row) || (k->tombs && mvcc__item_tomb_at(it, k->rev)));
        k->known = it == NULL || in;
        k->empty = it == NULL;
        if (k->known) break;
        if (keys_max-- > 0) continue;
        rc = mvcc__key_copy(m->alloc, mvcc__item_key(it), &k->key, &k->key_len, &k->key_cap);
        break;
    }
    mvcc__read_unlock(m);
    return rc;
}

/* --- HashKV --- */

/* Returns as how many rows of a step a row counts. */
static size_t cost_of(size_t row_bytes)
{
    enum { BYTES_PER_ROW = 1024 };
    return 1 + row_bytes / BYTES_PER_ROW;
}

/* The remembered hash of a compaction at `rev`, if there is one. */
static bool hash_recall(struct mvcc *m, int64_t rev, struct mvcc_hash_answer *out)
{
    bool found = false;
    mvcc__read_lock(m);
    for (uint32_t i = 0; i < m->hash_count && !found; i++) {
        found = m->hashes[i].hash_rev == rev;
        if (found) *out = m->hashes[i];
    }
    mvcc__read_unlock(m);
    return found;
}

int mvcc_hash_open(struct mvcc *m, int64_t rev, struct mvcc_hash *out)
{
    struct mvcc_hash h = {0};
    if (rev > 0 && hash_recall(mvcc__newest(m), rev, &h.answer)) {
        h.answer.current_rev = mvcc_revision(m);
        h.cached = true;
        *out = h;
        return 0;
    }
    int rc = mvcc__view_open_hash(m, rev, &h.v);
    if (rc < 0) return rc;
    h.answer = (struct mvcc_hash_answer){
        .compact_rev = h.v.compacted, .hash_rev = h.v.rev, .current_rev = h.v.current};
    h.keep = (struct mvcc_keep){.rev = h.v.rev, .known = h.v.compacted < 0};
    h.crc = h.later_crc = crc32c(bytes_str(table_name(TABLE_KEY)));
    *out = h;
    mvcc_history_init(&out->h, &out->v, 0, out->v.rev);
    out->h.mode = MVCC_HISTORY_VERIFIED;
    return 0;
}

/* One batch of rows; E_NOTFOUND when they are at an end. */
static int hash_batch(struct mvcc_hash *h, struct mvcc_batch *b, struct errmsg *em, size_t *done)
{
    int rc = 0;
    mvcc__batch_reset(b);
    while (rc == 0 && mvcc__batch_takes(b, MVCC_BATCH_ROWS)) {
        struct mvcc_change c;
        uint8_t key[REV_KEY_TOMB_BYTES];
        rc = mvcc_history_next(&h->h, &c, em);
        if (rc < 0) break;
        *done += cost_of(c.brief.whole_bytes);
        rc =
            mvcc__batch_add(b, mvcc__rev_key(c.main, c.sub, c.deletion, key), &c.brief, c.main, em);
    }
    if (rc < 0 && rc != E_NOTFOUND) return rc;
    bool need = b->count > 0 && b->rows[0].rev.main <= h->answer.compact_rev;
    /* With an empty keep set every row counts, but not those that an unfinished compaction has yet
     * to delete: the hash must not depend on how far this member has got with it. */
    int64_t kept_at = h->keep.empty ? h->answer.compact_rev : h->v.rev;
    if (need) mvcc__batch_look_up(h->v.m, b, kept_at, h->answer.compact_rev);
    for (size_t i = 0; i < b->count; i++)
        h->crc = mvcc__hash_row(h->crc, b, i, h->answer.compact_rev, b->rows[i].kept);
    for (size_t i = 0; h->keep.empty && i < b->count; i++)
        h->later_crc = mvcc__hash_row(h->later_crc, b, i, h->answer.compact_rev, false);
    return rc;
}

int mvcc_hash_step(struct mvcc_hash *h, size_t rows_max, struct errmsg *em)
{
    if (h->cached) return 0;
    ASSERT(mvcc_view_is_whole(&h->v));
    int rc = 0;
    if (!h->keep.known) {
        rc = mvcc__keep_scan(h->v.m, &h->keep, rows_max);
        return rc < 0 ? rc : 1;
    }
    struct mvcc_batch b;
    mvcc__batch_init(&b, h->v.m->alloc);
    for (size_t done = 0; rc == 0 && done < rows_max;) {
        rc = hash_batch(h, &b, em, &done);
    }
    mvcc__batch_deinit(&b);
    if (rc < 0 && rc != E_NOTFOUND) return rc;
    if (mvcc__pin_broken(h->v.pin)) return E_INTR;
    h->answer.hash = h->crc;
    h->answer.other_hash = h->keep.empty ? h->later_crc : h->crc;
    return rc == E_NOTFOUND ? 0 : 1;
}

void mvcc_hash_close(struct mvcc_hash *h)
{
    if (h->cached) return;
    mvcc_history_deinit(&h->h);
    alloc_free(h->v.m->alloc, h->keep.key, h->keep.key_cap);
    mvcc_view_close(&h->v);
}

size_t mvcc_hash_remembered(struct mvcc *m, struct mvcc_hash_answer out[MVCC_HASHES_KEPT])
{
    m = mvcc__newest(m);
    mvcc__read_lock(m);
    size_t n = m->hash_count;
    memcpy(out, m->hashes, n * sizeof out[0]);
    mvcc__read_unlock(m);
    return n;
}

/* --- Hash --- */

/* What members may differ in without being unequal. */
static bool hash_skips(enum table t, struct bytes key)
{
    return t == TABLE_META &&
           (bytes_eq(key, bytes_str("consistent_index")) || bytes_eq(key, bytes_str("term")) ||
            bytes_eq(key, bytes_str("storageVersion")));
}

static int hash_next(struct mvcc_hash_all *h, struct bytes *k, struct bytes *v)
{
    const enum table t = (enum table)h->table;
    if (h->cursor != NULL) return h->backend->next(h->cursor, k, v);
    int rc = h->backend->cursor_open(h->read, t, &h->cursor);
    if (rc < 0) return rc;
    h->brief = backend_cursor_verified(h->backend, h->cursor);
    h->crc = crc32c_update(h->crc, table_name(t), strlen(table_name(t)));
    return h->backend->seek(h->cursor, BYTES_EMPTY, k, v);
}

/* Returns the row's cost. */
static size_t hash_add(struct mvcc_hash_all *h, struct bytes k, struct bytes v)
{
    ASSERT(h->cursor != NULL);
    if (hash_skips((enum table)h->table, k)) return 1;
    const struct backend_brief row = h->brief != NULL ? *h->brief : backend_brief_of(v);
    h->crc = crc32c_update(h->crc, k.data, k.len);
    h->crc = has_crc(&row) ? crc32c_combine(h->crc, row.whole_crc, row.whole_bytes)
                           : crc32c_update(h->crc, v.data, v.len);
    return cost_of(row.whole_bytes);
}

/* The row is the last of its table. */
static int hash_missing_auth_revision(struct mvcc_hash_all *h)
{
    const struct bytes key = bytes_str(MVCC_AUTH_REVISION_KEY);
    struct bytes stored;
    int rc = h->backend->get(h->read, TABLE_AUTH, key, &stored);
    if (rc != E_NOTFOUND) return rc;
    h->crc = crc32c_update(h->crc, key.data, key.len);
    h->crc = crc32c_update(h->crc, MVCC_AUTH_REVISION_FIRST, MVCC_AUTH_REVISION_BYTES);
    return 0;
}

int mvcc_hash_all_step(struct mvcc_hash_all *h, size_t rows_max)
{
    for (size_t done = 0; done < rows_max && h->table < TABLE_COUNT;) {
        struct bytes k = BYTES_EMPTY;
        struct bytes v = BYTES_EMPTY;
        int rc = hash_next(h, &k, &v);
        if (rc == 0) {
            done += hash_add(h, k, v);
            continue;
        }
        mvcc_hash_all_close(h);
        if (rc != E_NOTFOUND) return rc;
        rc = h->table == TABLE_AUTH ? hash_missing_auth_revision(h) : 0;
        if (rc < 0) return rc;
        h->table++;
    }
    return h->table < TABLE_COUNT;
}

void mvcc_hash_all_close(struct mvcc_hash_all *h)
{
    if (h->cursor != NULL) h->backend->cursor_close(h->cursor);
    h->cursor = NULL;
}
