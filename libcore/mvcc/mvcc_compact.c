/* Compaction: what goes, in portions, and what of the index.
 *
 * A row at or below the mark stays when it is the newest of its key there and no deletion, or a deletion exactly at the
 * mark (upstream keeps those since 3.5.16). So whether a row stays is one look-up in the index, and no set of
 * a million revisions is ever built. A put that follows a deletion of its key in the same transaction is the newest
 * one, and stays (upstream loses it).
 *
 * The lister reads rows and parses them without the lock, then looks up a batch under it: no page fault is ever
 * waited for with the lock held.
 * It skips stretches without a deletion (mvcc/mvcc_stretch_int.h). */
#include "base/crc32c.h"
#include "mvcc/mvcc_int.h"
#include "pb/kv.h"

enum {
    PORTION_ROWS = 4096,
    /* A commit copies each page that loses a row. The copies are in memory all at once, and the
     * file needs room for them beside the old pages, so scattered rows make shorter portions. */
    PORTION_COPIED_BYTES = 2 * 1024 * 1024,
    PAGE_BYTES = 4096,
    /* A long or compressed row lies in several leaves, and the backend may refill those around it.
     * The file keeps the space for the copies of two portions, which would be a large part of a
     * small store. So their stored bytes are limited to a share of the store. At the highest limit,
     * which counts bytes before compression, a compaction grows the file by up to about 5.5 MiB.
     * That is measured with random values, not a bound, and must stay below what a full disk leaves
     * (NODE_UNCOVERED_BYTES). */
    LONG_ROW_COPIED_BYTES = 3 * PAGE_BYTES,
    LONG_COPIED_BYTES_MIN = 512 * 1024,
    LONG_COPIED_BYTES_MAX = 4 * 1024 * 1024,
    LONG_COPIED_SHARE = 64,
    DAMAGED_ROWS_MAX = 256, /* in one compaction; each costs a scan of the index */
    MARK_KEYS = 256,        /* checked for stale stretches, in one hold of the lock */
    SCAN_KEYS = 4096        /* of that scan, in one hold of the lock */
};

struct gone {
    int64_t main;
    uint32_t sub : 31;
    uint32_t tomb : 1;
};

struct mvcc_portion {
    const struct alloc *alloc;
    int64_t finished;            /* with the last portion: the revision of the job; else -1 */
    struct mvcc_compact_sum sum; /* with the last portion */
    uint32_t count;
    struct gone rows[PORTION_ROWS];
};

struct mvcc_compact {
    struct mvcc *m;
    int64_t rev;
    int64_t prev;
    bool remember;
    /* the lister's */
    struct mvcc_keep keep;
    struct mvcc_stretches known, made; /* by the last job, and by this one */
    bool marked;                       /* the stale ones of `known` */
    struct mvcc_rev next;              /* where to read on */
    struct mvcc_portion *open;
    uint32_t charged;    /* rows that count against the limit of the open portion */
    size_t copied_bytes; /* an estimate of what its commit will copy */
    size_t passed_bytes; /* of the rows since the last one that goes */
    /* Of long and compressed rows only: */
    size_t long_copied_bytes;
    size_t passed_stored_bytes, long_stored_bytes, long_stored_bytes_max; /* after compression */
    uint64_t gone_count;
    uint32_t crc;
    uint32_t whole_crc; /* of all rows, until a key is found to stay */
    bool key_stays;
    uint32_t damaged_count; /* of rows, which `crc` lacks */
    bool reads_on;          /* the last batch was not followed by a stretch that is skipped */
    bool listed;
    /* the apply actor's */
    uint8_t *key; /* where pruning continues, and before that the lister's marking */
    size_t key_len, key_cap;
    bool pruning, pruned;
};

bool mvcc_compact_pending(const struct mvcc *m)
{
    return m->job != NULL || m->mark_count > 0;
}

int64_t mvcc_compact_finished(const struct mvcc *m)
{
    return mvcc__newest(m)->finished;
}

int64_t mvcc_compact_rev(const struct mvcc_compact *c)
{
    return c->rev;
}

/* Returns false while a pin needs rows below the mark. The lock orders this against the opening of
 * a kept view, which either is found here or finds `begun`. */
static bool claim_rows(struct mvcc *m, const struct mvcc_mark *mark)
{
    ASSERT(m->puts_held == 0);
    mvcc__write_lock(m);
    const bool pinned = mvcc__pins_below(m, mark->rev, mark->sealed_ms);
    if (!pinned) m->begun = mark->rev;
    mvcc__write_unlock(m);
    return !pinned;
}

int mvcc_compact_begin(struct mvcc *m, struct mvcc_compact **out)
{
    const struct mvcc_mark *mark = &m->marks[0];
    *out = NULL;
    if (m->job != NULL || m->mark_count == 0) return 0;
    if (mark->seq > m->durable_seq) return 0;
    if (!claim_rows(m, mark)) return 0;
    struct mvcc_compact *c = alloc_zero(m->alloc, sizeof *c);
    if (c == NULL) return E_NOMEM;
    c->m = m;
    c->rev = mark->rev;
    c->prev = mark->prev;
    /* Jobs run in order, so the hash does not depend on how far the last one was at the mark. */
    c->remember = mark->remember && m->finished == mark->prev;
    c->keep = (struct mvcc_keep){.rev = mark->rev, .tombs = true, .known = mark->prev < 0};
    c->crc = c->whole_crc = crc32c(bytes_str(table_name(TABLE_KEY)));
    c->known = m->stretches;
    m->stretches = (struct mvcc_stretches){0};
    c->marked = c->known.all.len == 0;
    mvcc__stretches_init(&c->made, m->alloc, c->rev, c->crc);
    m->mark_count--;
    memmove(m->marks, m->marks + 1, m->mark_count * sizeof m->marks[0]);
    m->job = c;
    *out = c;
    return 0;
}

/* --- skipping --- */

/* Returns the item at `p`, or NULL after the last. Of a leaf that has not changed since the last
 * compaction it returns only the last item, so that a walk counts the leaf as one key. */
static struct mvcc_item *walk_item(const struct mvcc_compact *c, struct mvcc_path *p)
{
    if (mvcc__tree_item(&p->leaf, &p->slot) == NULL) return NULL;
    if (p->leaf->sum.mod_max < c->known.rev) p->slot = p->leaf->count - 1;
    return p->leaf->items[p->slot];
}

static int mark_stale(struct mvcc_compact *c)
{
    struct mvcc *m = c->m;
    struct mvcc_path p;
    int rc = 0;
    ASSERT(c->known.rev < c->rev);
    mvcc__read_lock(m);
    mvcc__tree_seek(&m->tree, bytes_of(c->key, c->key_len), &p);
    const struct mvcc_item *it = walk_item(c, &p);
    for (size_t seen = 0; it != NULL && seen < MARK_KEYS; seen++) {
        mvcc__stretches_mark(&c->known, it, c->rev);
        p.slot++;
        it = walk_item(c, &p);
    }
    c->marked = it == NULL;
    if (c->marked) {
        c->key_len = 0;
    } else {
        rc = mvcc__key_copy(m->alloc, mvcc__item_key(it), &c->key, &c->key_len, &c->key_cap);
    }
    mvcc__read_unlock(m);
    return rc;
}

/* Passes the stretches that stay whole from `c->next` on. Returns true if there were any. */
static bool skip_known(struct mvcc_compact *c)
{
    for (bool skipped = false;; skipped = true) {
        const struct mvcc_stretch *s = mvcc__stretches_at(&c->known, c->next);
        if (s == NULL) return skipped;
        mvcc__stretches_add(&c->made, *s, c->crc);
        c->crc = crc32c_combine(c->crc, s->crc, s->bytes);
        c->passed_bytes += s->bytes;
        c->passed_stored_bytes += s->bytes;
        c->key_stays = true;
        c->next = s->end;
    }
}

/* A batch also ends before a stretch that can be skipped. */
static bool batch_takes(struct mvcc_compact *c, const struct mvcc_batch *b, size_t room)
{
    if (!mvcc__batch_takes(b, room)) return false;
    if (b->count == 0) return true;
    const struct mvcc_rev last = b->rows[b->count - 1].rev;
    return mvcc__stretches_at(&c->known, (struct mvcc_rev){last.main, last.sub + 1}) == NULL;
}

/* Called before the row is hashed. A row that is in this hash but not in the next spoils a sum. */
static void sum_up(struct mvcc_compact *c, const struct mvcc_batch_row *row, bool kept)
{
    const struct mvcc_stretch one = {
        .end = c->next, .bytes = REV_KEY_BYTES + row->kv_bytes, .rows = 1, .stale = row->tomb};
    if (kept) mvcc__stretches_add(&c->made, one, c->crc);
    c->made.open.stale |= !kept && (row->rev.main > c->prev || c->keep.empty);
}

/* --- listing --- */

static size_t long_stored_bytes_max(const struct backend *b)
{
    struct backend_size size = {0};
    (void)b->size(b->arg, &size); /* the read that follows reports an error */
    const uint64_t share = size.in_use_bytes / LONG_COPIED_SHARE;
    if (share < LONG_COPIED_BYTES_MIN) return LONG_COPIED_BYTES_MIN;
    return share < LONG_COPIED_BYTES_MAX ? (size_t)share : LONG_COPIED_BYTES_MAX;
}

static int portion_need(struct mvcc_compact *c)
{
    if (c->open != NULL) return 0;
    c->open = alloc_new(c->m->alloc, sizeof *c->open);
    if (c->open == NULL) return E_NOMEM;
    c->open->alloc = c->m->alloc;
    c->open->finished = -1;
    c->open->count = 0;
    c->charged = 0;
    c->copied_bytes = 0;
    c->long_copied_bytes = c->long_stored_bytes = 0;
    c->long_stored_bytes_max = long_stored_bytes_max(c->m->backend);
    return 0;
}

static void portion_give(struct mvcc_compact *c, struct mvcc_portion **out)
{
    *out = c->open;
    c->open = NULL;
}

/* Notes a batch: rows that go into the portion, hashed rows into the sum. */
static uint32_t portion_max(const struct mvcc_compact *c)
{
    size_t wanted = c->m->portion_rows;
    return wanted == 0 || wanted > PORTION_ROWS ? PORTION_ROWS : (uint32_t)wanted;
}

/* Rows that may still be looked at for the open portion: each may have to go. */
static size_t portion_room(const struct mvcc_compact *c)
{
    size_t room = portion_max(c) - c->charged;
    return room < MVCC_BATCH_ROWS ? room : MVCC_BATCH_ROWS;
}

static size_t least(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Rows that lie close together share their pages. */
static void count_copies(struct mvcc_compact *c, const struct mvcc_batch_row *row, bool kept)
{
    ASSERT(c->open != NULL);
    c->passed_bytes += row->kv_bytes;
    c->passed_stored_bytes += row->stored_bytes;
    if (kept) return;
    c->copied_bytes += least(c->passed_bytes, PAGE_BYTES);
    if (!row->is_short) {
        c->long_copied_bytes += least(c->passed_bytes, LONG_ROW_COPIED_BYTES);
        c->long_stored_bytes += least(c->passed_stored_bytes, LONG_ROW_COPIED_BYTES);
    }
    c->passed_bytes = c->passed_stored_bytes = 0;
}

static bool copies_enough(const struct mvcc_compact *c)
{
    return c->copied_bytes >= PORTION_COPIED_BYTES ||
           c->long_copied_bytes >= LONG_COPIED_BYTES_MAX ||
           c->long_stored_bytes >= c->long_stored_bytes_max;
}

/* Puts the row into the portion, or returns true if it stays. */
static bool list_row(struct mvcc_compact *c, const struct mvcc_batch_row *row)
{
    c->next = (struct mvcc_rev){row->rev.main, row->rev.sub + 1};
    if (row->rev.main > c->rev || row->kept || (row->tomb && row->rev.main == c->rev)) return true;
    ASSERT(c->open->count < portion_max(c));
    c->open->rows[c->open->count++] =
        (struct gone){.main = row->rev.main, .sub = row->rev.sub & SUB_MAX, .tomb = row->tomb};
    c->gone_count++;
    return false;
}

static void list_batch(struct mvcc_compact *c, const struct mvcc_batch *b)
{
    for (size_t i = 0; i < b->count; i++) {
        const struct mvcc_batch_row *row = &b->rows[i];
        const bool kept = list_row(c, row);
        count_copies(c, row, kept);
        sum_up(c, row, kept);
        /* A configured limit paces the reading too, so it counts the rows that stay. */
        c->charged += !kept || c->m->portion_rows != 0;
        c->crc = mvcc__hash_row(c->crc, b, i, c->prev, kept || c->keep.empty);
        c->key_stays |= row->kept;
        if (!c->key_stays) c->whole_crc = mvcc__hash_row(c->whole_crc, b, i, c->prev, true);
    }
    if (c->m->portion_rows == 0 && copies_enough(c)) c->charged = portion_max(c);
}

static int seek_next(const struct mvcc_compact *c, struct backend_cursor *cur, struct bytes *k,
                     struct bytes *v)
{
    uint8_t key[REV_KEY_TOMB_BYTES];
    return c->m->backend->seek(cur, mvcc__rev_key(c->next.main, c->next.sub, false, key), k, v);
}

static int skip_after_batch(struct mvcc_compact *c, struct backend_cursor *cur, struct bytes *k,
                            struct bytes *v)
{
    c->reads_on = !skip_known(c);
    return c->reads_on ? 0 : seek_next(c, cur, k, v);
}

/* Once pages have been reused, the next leaves lie anywhere in the file, where the cursor's own
 * read-ahead does not find them. */
static void ask_ahead(const struct mvcc_compact *c, struct backend_read *r, struct bytes key)
{
    const struct backend *b = c->m->backend;
    if (c->reads_on && b->ask != NULL) b->ask(r, key, BACKEND_ASK_FOLLOWING);
}

/* Decompresses nothing: a compressed row brings the checksum of its bytes along. */
static int list_rows(struct mvcc_compact *c, struct backend_read *r, struct backend_cursor *cur,
                     struct mvcc_batch *b, size_t rows_max, struct errmsg *em)
{
    const struct backend_brief *brief = backend_cursor_brief(c->m->backend, cur);
    struct bytes k, v;
    (void)skip_known(c);
    int rc = seek_next(c, cur, &k, &v);
    size_t done = 0;
    while (rc == 0 && done < rows_max && c->charged < portion_max(c)) {
        size_t room = portion_room(c);
        ask_ahead(c, r, k);
        mvcc__batch_reset(b);
        while (rc == 0 && batch_takes(c, b, room)) {
            const struct backend_brief kv = brief != NULL ? *brief : backend_brief_of(v);
            rc = mvcc__batch_add(b, k, &kv, c->rev, em);
            if (rc == 0) rc = c->m->backend->next(cur, &k, &v);
        }
        if (rc < 0 && rc != E_NOTFOUND && rc != E_CORRUPT) return rc;
        mvcc__batch_look_up(c->m, b, c->rev, c->rev);
        list_batch(c, b);
        done += b->count;
        if (rc == 0) rc = skip_after_batch(c, cur, &k, &v);
    }
    /* As upstream, the last portion is the first one that is not full. */
    if (rc == E_NOTFOUND) return c->charged == portion_max(c);
    return rc < 0 ? rc : 1;
}

/* Lowers `*row` to the first revision from `c->next` on among some keys from `*key` on. Returns 1
 * while there are more keys. */
static int scan_keys(struct mvcc_compact *c, struct buf *key, struct mvcc_batch_row *row)
{
    struct mvcc_path p;
    struct mvcc_ent e;
    mvcc__tree_seek(&c->m->tree, buf_bytes(key), &p);
    for (size_t seen = 0;; p.slot++, seen++) {
        const struct mvcc_item *it = mvcc__tree_item(&p.leaf, &p.slot);
        if (it == NULL) return 0;
        if (seen == SCAN_KEYS) {
            buf_reset(key);
            return buf_put_bytes(key, mvcc__item_key(it)) < 0 ? E_NOMEM : 1;
        }
        if (!mvcc__item_from(it, c->next, &e) ||
            !mvcc__rev_less(e.main, e.sub, row->rev.main, row->rev.sub))
            continue;
        *row = (struct mvcc_batch_row){.rev = {e.main, e.sub},
                                       .tomb = e.tomb,
                                       .kept = mvcc__item_is_newest(it, c->rev, e.main, e.sub)};
    }
}

/* Fills `*row` from the index alone. Its revision is INT64_MAX if no row follows. */
static int next_in_index(struct mvcc_compact *c, struct mvcc_batch_row *row)
{
    struct buf key;
    int rc = 1;
    buf_init(&key, c->m->alloc, KEY_LEN_MAX);
    *row = (struct mvcc_batch_row){.rev = {INT64_MAX, 0}};
    while (rc > 0) {
        mvcc__read_lock(c->m);
        rc = scan_keys(c, &key, row);
        mvcc__read_unlock(c->m);
    }
    buf_deinit(&key);
    return rc;
}

/* The next row cannot be read. The index was built from verified keys, so it tells whether that row
 * is superseded. Returns as list_rows(); E_CORRUPT unless the damage is in just that row. */
static int list_damaged(struct mvcc_compact *c, struct backend_read *r)
{
    uint8_t name[REV_KEY_TOMB_BYTES];
    struct mvcc_batch_row row;
    struct backend_brief unused;
    if (c->charged == portion_max(c)) return 1;
    if (c->damaged_count++ == DAMAGED_ROWS_MAX) return E_CORRUPT;
    int rc = next_in_index(c, &row);
    if (rc < 0 || row.rev.main > c->rev) return rc;
    const struct bytes key = mvcc__rev_key(row.rev.main, row.rev.sub, row.tomb, name);
    rc = backend_get_brief(c->m->backend, r, key, BACKEND_NEED_FIELDS, &unused);
    if (rc != E_CORRUPT) return rc == E_NOMEM ? rc : E_CORRUPT;
    (void)list_row(c, &row);
    c->charged++;
    return 1;
}

static int list_through(struct mvcc_compact *c, size_t rows_max, struct errmsg *em)
{
    const struct backend *b = c->m->backend;
    struct backend_read *r;
    struct backend_cursor *cur;
    int rc = b->read_begin(b->arg, &r, em);
    if (rc < 0) return rc;
    rc = b->cursor_open(r, TABLE_KEY, &cur);
    if (rc == 0) {
        struct mvcc_batch batch;
        struct errmsg why = {""}; /* of a row that does not parse */
        mvcc__batch_init(&batch, c->m->alloc);
        rc = list_rows(c, r, cur, &batch, rows_max, &why);
        mvcc__batch_deinit(&batch);
        b->cursor_close(cur);
        if (rc == E_CORRUPT && why.text[0] == '\0') rc = list_damaged(c, r);
        if (rc < 0) (void)backend_read_failed(b, r, rc, em);
        if (why.text[0] != '\0') errmsg_set(em, "%s", why.text);
    }
    b->read_end(r);
    return rc;
}

int mvcc_compact_list(struct mvcc_compact *c, size_t rows_max, struct mvcc_portion **portion,
                      struct errmsg *em)
{
    ASSERT(!c->listed);
    *portion = NULL;
    if (!c->keep.known || !c->marked) {
        int rc = c->marked ? mvcc__keep_scan(c->m, &c->keep, rows_max) : mark_stale(c);
        return rc < 0 ? rc : 1;
    }
    int rc = portion_need(c);
    if (rc == 0) rc = list_through(c, rows_max, em);
    if (rc < 0) return rc;
    if (rc == 0) {
        c->open->finished = c->rev;
        c->open->sum = (struct mvcc_compact_sum){.rows = c->gone_count,
                                                 .hash = c->damaged_count == 0 ? c->crc : 0};
        mvcc__stretches_close(&c->made, c->crc);
        c->listed = true;
    }
    if (rc == 0 || c->charged == portion_max(c)) portion_give(c, portion);
    return rc;
}

/* --- deleting --- */

int mvcc_portion_write(const struct mvcc_portion *p, const struct backend *b, struct backend_tx *tx,
                       struct errmsg *em)
{
    uint8_t key[REV_KEY_TOMB_BYTES];
    for (uint32_t i = 0; i < p->count; i++) {
        const struct gone *g = &p->rows[i];
        int rc = b->del(tx, TABLE_KEY, mvcc__rev_key(g->main, g->sub, g->tomb, key), em);
        if (rc < 0) return rc;
    }
    if (p->finished < 0) return 0;
    return b->put(tx, TABLE_META, bytes_str("finishedCompactRev"),
                  mvcc__rev_key(p->finished, 0, false, key), em);
}

size_t mvcc_portion_rows(const struct mvcc_portion *p)
{
    return p->count;
}

bool mvcc_portion_is_last(const struct mvcc_portion *p)
{
    return p->finished >= 0;
}

struct mvcc_compact_sum mvcc_portion_sum(const struct mvcc_portion *p)
{
    ASSERT(mvcc_portion_is_last(p));
    return p->sum;
}

void mvcc_portion_free(struct mvcc_portion *p)
{
    if (p != NULL) alloc_free(p->alloc, p, sizeof *p);
}

/* --- pruning the index --- */

/* Takes the whole item out; the path leads to it. */
static void prune_remove(struct mvcc *m, struct mvcc_item *it)
{
    struct mvcc_path p;
    mvcc__tree_seek(&m->tree, mvcc__item_key(it), &p);
    mvcc__write_lock(m);
    mvcc__tree_remove(&m->tree, &p);
    mvcc__write_unlock(m);
    mvcc__item_free(m->tree.alloc, it);
}

static void prune_item(struct mvcc *m, struct mvcc_item *it, struct mvcc_item_change *ch)
{
    mvcc__write_lock(m);
    mvcc__item_prune_store(it, ch);
    mvcc__write_unlock(m);
    mvcc__item_settle(m->tree.alloc, ch);
}

/* From the remembered key on until something is removed, for that may move everything. Returns how many keys
 * were looked at; `*end` when there are no more. */
static int prune_stretch(struct mvcc_compact *c, size_t keys_max, size_t *seen, bool *end)
{
    struct mvcc *m = c->m;
    struct mvcc_path p;
    mvcc__tree_seek(&m->tree, bytes_of(c->key, c->key_len), &p);
    for (;; p.slot++, ++*seen) {
        struct mvcc_item *it = walk_item(c, &p);
        *end = it == NULL;
        if (it == NULL) return 0;
        struct mvcc_item_change ch = {0};
        int rc = *seen >= keys_max ? 2 : mvcc__item_prune_plan(m->tree.alloc, it, c->rev, &ch);
        if (rc == 0) continue;
        if (rc == 1) {
            prune_item(m, it, &ch);
            continue;
        }
        int kept = mvcc__key_copy(m->alloc, mvcc__item_key(it), &c->key, &c->key_len, &c->key_cap);
        if (rc < 0 || kept < 0) return rc < 0 ? rc : kept;
        if (*seen < keys_max) prune_remove(m, it);
        ++*seen;
        return 0;
    }
}

int mvcc_compact_prune(struct mvcc_compact *c, size_t keys_max)
{
    ASSERT(c->listed);
    ASSERT(c->m->puts_held == 0);
    size_t seen = 0;
    struct mvcc *m = c->m;
    while (!c->pruned && seen < keys_max) {
        int rc = prune_stretch(c, keys_max, &seen, &c->pruned);
        if (rc < 0) return rc;
        if (c->pruned) mvcc__repack_begin(m);
    }
    return !c->pruned || mvcc__repack_step(m, keys_max);
}

/* --- the end --- */

/* Newest revision first; the oldest falls out. */
static void hash_remember(struct mvcc *m, struct mvcc_hash_answer a)
{
    mvcc__write_lock(m);
    if (m->hash_count == MVCC_HASHES_KEPT) m->hash_count--;
    memmove(m->hashes + 1, m->hashes, m->hash_count * sizeof m->hashes[0]);
    m->hashes[0] = a;
    m->hash_count++;
    mvcc__write_unlock(m);
}

void mvcc_compact_end(struct mvcc_compact *c)
{
    struct mvcc *m = c->m;
    ASSERT(m->job == c);
    ASSERT(c->listed);
    ASSERT(c->pruned);
    ASSERT(c->open == NULL);
    if (c->remember && c->damaged_count == 0) {
        const uint32_t other = c->key_stays ? c->crc : c->whole_crc;
        hash_remember(m, (struct mvcc_hash_answer){.hash = c->crc,
                                                   .compact_rev = c->prev,
                                                   .hash_rev = c->rev,
                                                   .other_hash = other});
    }
    if (!m->compaction_reads_all && !c->made.lost && c->damaged_count == 0) {
        m->stretches = c->made;
        c->made = (struct mvcc_stretches){0};
    }
    m->finished = c->rev;
    mvcc_compact_abandon(c);
}

void mvcc_compact_abandon(struct mvcc_compact *c)
{
    if (c == NULL) return;
    struct mvcc *m = c->m;
    m->job = NULL;
    mvcc__repack_end(m);
    mvcc_portion_free(c->open);
    mvcc__stretches_deinit(&c->known);
    mvcc__stretches_deinit(&c->made);
    alloc_free(m->alloc, c->keep.key, c->keep.key_cap);
    alloc_free(m->alloc, c->key, c->key_cap);
    alloc_free(m->alloc, c, sizeof *c);
}
