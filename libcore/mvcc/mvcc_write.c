/* The writer: one entry at a time, sealed as a whole.
 *
 * A change goes to the active run first, then to the index; both are ahead of the published revision and so unseen. The
 * seal binds them to (index, term), sets a compaction mark, and publishes the revision last. The index lock is held for a few
 * stores per key, and for one leaf at most: memory is got before, old arrays are freed behind it.
 * Only the short puts of a transaction keep it from one to the next. */
#include "base/crc32c.h"
#include "mvcc/mvcc_int.h"
#include "pb/kv.h"

/* One hold of the index lock serves so many puts, of so many bytes each: some tens of
 * microseconds. */
enum { PUTS_PER_HOLD = 32, SHARING_PUT_BYTES_MAX = 8192 };

void mvcc_entry_begin(struct mvcc *m)
{
    ASSERT(!m->in_entry);
    ASSERT(m->load == NULL);
    m->in_entry = true;
    m->has_mark = false;
    m->main = mvcc_revision(m) + 1;
    m->sub = 0;
}

void mvcc_write_rest(struct mvcc *m)
{
    if (m->read != NULL) m->backend->read_end(m->read);
    m->read = NULL;
}

bool mvcc_write_rests(const struct mvcc *m)
{
    return m->read == NULL && m->puts_held == 0 && !m->puts_share;
}

void mvcc_entry_abandon(struct mvcc *m)
{
    ASSERT(m->load == NULL);
    mvcc_write_rest(m);
    m->in_entry = false;
}

int64_t mvcc_entry_revision(const struct mvcc *m)
{
    ASSERT(m->in_entry);
    return m->sub > 0 ? m->main : m->main - 1;
}

/* There is one writer, so no locked instruction is needed. */
static void run_bytes_add(struct mvcc *m, size_t bytes)
{
    ASSERT(m->in_entry);
    size_t now = atomic_load_explicit(&m->run_bytes, memory_order_relaxed);
    atomic_store_explicit(&m->run_bytes, now + bytes, memory_order_relaxed);
}

/* Appends the row of a change to the run. */
static int write_row(struct mvcc *m, struct mvcc_item *it, const struct pb_kv *kv, bool tomb)
{
    struct mvcc_run *run = m->pair->active;
    size_t before = run->bytes;
    uint8_t *at;
    size_t n = pb_kv_size(kv);
    int rc = mvcc__sums_reserve(m);
    if (rc == 0) rc = mvcc__run_row(run, m->main, m->sub, tomb, n, &at);
    if (rc < 0) return rc;
    uint8_t *end = pb_kv_write(kv, at);
    ASSERT(end == at + n);
    mvcc__sums_add(m, it, m->main, crc32c_update(0, at, n), tomb);
    mvcc__run_publish(run);
    run_bytes_add(m, run->bytes - before);
    return 0;
}

static void count_change(struct mvcc *m)
{
    ASSERT(m->sub < SUB_MAX);
    m->sub++;
}

/* All that can fail of a change to a known key: memory for its item, and its row. */
static int prepare_known(struct mvcc *m, struct mvcc_item *it, const struct pb_kv *kv, bool tomb,
                         struct mvcc_item_change *ch)
{
    int rc = mvcc__item_prepare(m->tree.alloc, it, m->main, tomb, ch);
    if (rc == 0) rc = write_row(m, it, kv, tomb);
    if (rc == 0) return 0;
    ch->old = ch->hist;
    mvcc__item_settle(m->tree.alloc, ch);
    return rc;
}

static void puts_lock(struct mvcc *m)
{
    ASSERT(m->puts_held < PUTS_PER_HOLD);
    if (m->puts_held++ == 0) mvcc__write_lock(m);
}

static void puts_unlock(struct mvcc *m)
{
    if (m->puts_held > 0) mvcc__write_unlock(m);
    m->puts_held = 0;
}

static void put_stored(struct mvcc *m)
{
    ASSERT(m->puts_held > 0);
    if (!m->puts_share || m->puts_held == PUTS_PER_HOLD) puts_unlock(m);
}

void mvcc_puts_begin(struct mvcc *m)
{
    ASSERT(m->in_entry);
    m->puts_share = true;
}

void mvcc_puts_end(struct mvcc *m)
{
    m->puts_share = false;
    puts_unlock(m);
}

static int put_known(struct mvcc *m, const struct mvcc_path *p, struct mvcc_item *it,
                     const struct pb_kv *kv)
{
    struct mvcc_item_change ch;
    int rc = prepare_known(m, it, kv, false, &ch);
    if (rc < 0) return rc;
    puts_lock(m);
    mvcc__tree_changed(&m->tree, p, m->main, !it->tomb, true);
    mvcc__item_store(it, &ch, m->main, m->sub, false);
    mvcc__item_set_lease(it, kv->lease);
    it->kv_bytes = (uint32_t)pb_kv_size(kv) & KV_BYTES_MAX;
    put_stored(m);
    mvcc__item_settle(m->tree.alloc, &ch);
    return 0;
}

static int put_new(struct mvcc *m, struct mvcc_path *p, const struct pb_kv *kv)
{
    struct mvcc_item *it = mvcc__item_new(m->tree.alloc, kv->key);
    if (it == NULL) return E_NOMEM;
    struct mvcc_item_change none = {0};
    mvcc__item_store(it, &none, m->main, m->sub, false);
    mvcc__item_set_lease(it, kv->lease);
    it->kv_bytes = (uint32_t)pb_kv_size(kv) & KV_BYTES_MAX;
    struct mvcc_spare spare;
    int rc = mvcc__tree_reserve(&m->tree, p, &spare);
    if (rc == 0) {
        rc = write_row(m, it, kv, false);
        if (rc < 0) mvcc__spare_free(&m->tree, &spare);
    }
    if (rc < 0) {
        mvcc__item_free(m->tree.alloc, it);
        return rc;
    }
    puts_lock(m);
    mvcc__tree_insert(&m->tree, p, &spare, it);
    put_stored(m);
    return 0;
}

static struct mvcc_item *path_item(const struct mvcc_path *p, struct bytes key)
{
    if (p->leaf == NULL || p->slot >= p->leaf->count) return NULL;
    struct mvcc_item *it = p->leaf->items[p->slot];
    return bytes_eq(mvcc__item_key(it), key) ? it : NULL;
}

static void live_add(struct mvcc *m, int by)
{
    uint64_t now = atomic_load_explicit(&m->live_count, memory_order_relaxed);
    ASSERT(by > 0 || now > 0);
    atomic_store_explicit(&m->live_count, now + (uint64_t)(int64_t)by, memory_order_relaxed);
}

int mvcc_write_put(struct mvcc *m, struct bytes key, struct bytes value, int64_t lease,
                   struct mvcc_row *out)
{
    ASSERT(m->in_entry);
    ASSERT(key.len <= KEY_LEN_MAX);
    if (key.len + value.len > SHARING_PUT_BYTES_MAX) puts_unlock(m);
    struct mvcc_path p;
    mvcc__tree_seek(&m->tree, key, &p);
    struct mvcc_item *it = path_item(&p, key);
    bool lives = it != NULL && !it->tomb;
    struct mvcc_row row = {.mod = m->main, .create = m->main, .version = 1, .sub = m->sub};
    /* gcc 14.2 miscompiles `lives ? it->version + 1 : 1`: it reads `it` even if that is NULL. */
    if (lives) {
        row.create = it->create;
        row.version = it->version + 1;
    }
    struct pb_kv kv = {.key = key,
                       .create_revision = row.create,
                       .mod_revision = row.mod,
                       .version = row.version,
                       .value = value,
                       .lease = lease};
    int rc = it != NULL ? put_known(m, &p, it, &kv) : put_new(m, &p, &kv);
    if (rc < 0) return rc;
    count_change(m);
    if (!lives) live_add(m, 1);
    if (out != NULL) *out = row;
    return 0;
}

int mvcc_write_get(const struct mvcc *m, struct bytes key, struct mvcc_row *out)
{
    const struct mvcc_item *it = mvcc__tree_get(&m->tree, key);
    if (it == NULL || !mvcc__item_at(it, INT64_MAX, out)) return E_NOTFOUND;
    return 0;
}

static int stored_kv(struct mvcc *m, const struct mvcc_row *row, bool value, struct bytes *kv,
                     struct errmsg *em)
{
    if (m->read == NULL) {
        struct backend_read *r;
        int rc = m->backend->read_begin(m->backend->arg, &r, em);
        if (rc < 0) return rc;
        m->read = r;
    }
    if (value) return mvcc__backend_kv(m->backend, m->read, row, kv, em);
    struct backend_brief brief;
    int rc = mvcc__backend_brief(m->backend, m->read, row, BACKEND_NEED_FIELDS, &brief, em);
    if (rc == 0) *kv = brief.bytes;
    return rc;
}

int mvcc_write_kv(struct mvcc *m, const struct mvcc_row *row, bool value, struct bytes *kv,
                  struct errmsg *em)
{
    ASSERT(m->in_entry);
    if (mvcc__pair_find(m->pair, row->mod, row->sub, kv)) return 0;
    int rc = stored_kv(m, row, value, kv, em);
    if (rc != E_INTR) return rc;
    if (em != NULL) em->text[0] = '\0';
    mvcc_write_rest(m);
    return stored_kv(m, row, value, kv, em);
}

static int table_op(struct mvcc *m, enum table t, bool del, struct bytes key, struct bytes value)
{
    ASSERT(m->in_entry);
    ASSERT(t != TABLE_KEY);
    ASSERT(t < TABLE_COUNT);
    struct mvcc_run *run = m->pair->active;
    size_t before = run->bytes;
    int rc = mvcc__run_op(run, t, del, key, value);
    if (rc < 0) return rc;
    run_bytes_add(m, run->bytes - before);
    return 0;
}

int mvcc_table_put(struct mvcc *m, enum table t, struct bytes key, struct bytes value)
{
    return table_op(m, t, false, key, value);
}

int mvcc_table_del(struct mvcc *m, enum table t, struct bytes key)
{
    return table_op(m, t, true, key, BYTES_EMPTY);
}

int mvcc_write_compact(struct mvcc *m, int64_t rev)
{
    ASSERT(m->in_entry);
    if (rev <= mvcc_compacted(m) || (m->has_mark && rev <= m->mark_rev)) return E_COMPACTED;
    if (rev > mvcc_revision(m)) return E_FUTURE_REV;
    uint8_t key[REV_KEY_TOMB_BYTES];
    int rc = mvcc_table_put(m, TABLE_META, bytes_str("scheduledCompactRev"),
                            mvcc__rev_key(rev, 0, false, key));
    if (rc < 0) return rc;
    m->has_mark = true;
    m->mark_rev = rev;
    return 0;
}

/* Queues the mark. When the queue is full the last one grows instead: its hash is then not complete. */
static void seal_mark(struct mvcc *m)
{
    int64_t prev = mvcc_compacted(m);
    uint64_t seq = m->pair->active->seq;
    if (m->mark_count == MARKS_MAX) {
        struct mvcc_mark *last = &m->marks[MARKS_MAX - 1];
        *last = (struct mvcc_mark){.rev = m->mark_rev, .prev = last->prev, .seq = seq};
    } else {
        m->marks[m->mark_count++] =
            (struct mvcc_mark){.rev = m->mark_rev, .prev = prev, .seq = seq, .remember = true};
    }
    m->marks[m->mark_count - 1].sealed_ms = atomic_load(&m->now_ms);
    mvcc__write_lock(m);
    atomic_store_explicit(&m->compacted, m->mark_rev, memory_order_release);
    mvcc__write_unlock(m);
    mvcc__sums_compact(m);
}

void mvcc_entry_seal(struct mvcc *m, uint64_t index, uint64_t term)
{
    ASSERT(m->in_entry);
    ASSERT(index > m->index);
    ASSERT(!m->puts_share);
    struct mvcc_run *run = m->pair->active;
    run->sealed_rows = atomic_load_explicit(&run->row_count, memory_order_relaxed);
    run->sealed_ops = run->op_count;
    run->index = index;
    run->term = term;
    run->sealed = true;
    m->index = index;
    m->term = term;
    mvcc_write_rest(m);
    m->in_entry = false;
    if (m->sub > 0) atomic_store_explicit(&m->published, m->main, memory_order_release);
    if (m->has_mark) seal_mark(m);
}

/* --- deleting a range --- */

void mvcc_delete_init(struct mvcc_delete *d, struct mvcc *m, struct bytes key, struct bytes end)
{
    struct mvcc_bounds b = mvcc__bounds(key, end);
    *d = (struct mvcc_delete){.m = m, .key = b.key, .end = b.end};
}

static int note_prev(struct mvcc_delete *d, const struct mvcc_item *it)
{
    if (!d->want_prev) return 0;
    const struct alloc *a = d->m->alloc;
    if (d->prev_count == d->prev_cap) {
        size_t cap = d->prev_cap == 0 ? 8 : 2 * d->prev_cap;
        struct mvcc_row *grown =
            a->resize(a->arg, d->prev, d->prev_cap * sizeof *grown, cap * sizeof *grown);
        if (grown == NULL) return E_NOMEM;
        d->prev = grown;
        d->prev_cap = cap;
    }
    bool lives = mvcc__item_at(it, INT64_MAX, &d->prev[d->prev_count]);
    ASSERT(lives);
    d->prev_count++;
    return 0;
}

/* Keys of one leaf whose deletions are in the run, and not yet in the index. */
struct deletions {
    uint32_t count;
    struct deletion {
        struct mvcc_item *item;
        struct mvcc_item_change change;
        bool leased;
    } of[LEAF_MAX];
};

static int deletions_add(struct mvcc_delete *d, struct deletions *all, struct mvcc_item *it)
{
    ASSERT(all->count < LEAF_MAX);
    struct deletion *one = &all->of[all->count];
    const struct pb_kv kv = {.key = mvcc__item_key(it)};
    int rc = note_prev(d, it);
    if (rc == 0) rc = prepare_known(d->m, it, &kv, true, &one->change);
    if (rc < 0) return rc;
    one->item = it;
    one->leased = it->leased;
    all->count++;
    count_change(d->m);
    return 0;
}

static void deletions_store(struct mvcc_delete *d, const struct mvcc_path *p, struct deletions *all)
{
    struct mvcc *m = d->m;
    ASSERT(all->count <= m->sub);
    mvcc__write_lock(m);
    mvcc__tree_changed(&m->tree, p, m->main, all->count, 0);
    for (uint32_t i = 0; i < all->count; i++) {
        struct deletion *one = &all->of[i];
        mvcc__item_store(one->item, &one->change, m->main, m->sub - all->count + i, true);
    }
    mvcc__write_unlock(m);
    live_add(m, -(int)all->count);
    d->count += all->count;
    for (struct deletion *one = all->of; one < all->of + all->count; one++) {
        mvcc__item_settle(m->tree.alloc, &one->change);
        if (one->leased && d->on_lease != NULL) d->on_lease(d->arg, mvcc__item_key(one->item));
    }
}

/* Items lie anywhere in memory: while one leaf is worked on, those of the next are asked for. */
static void ask_ahead(const struct mvcc_leaf *next, uint32_t from, uint32_t to)
{
    for (uint32_t i = from; next != NULL && i < to && i < next->count; i++) {
        __builtin_prefetch(next->items[i]);
        __builtin_prefetch(next->items[i]->key);
    }
}

/* Deletes from the slot of `p` up to `end`, and moves `p` there. */
static int delete_slots(struct mvcc_delete *d, struct mvcc_path *p, uint32_t end)
{
    ASSERT(end <= p->leaf->count);
    const struct mvcc_leaf *next = end == p->leaf->count ? p->leaf->next : NULL;
    struct deletions all;
    int rc = 0;
    all.count = 0;
    ask_ahead(next, 0, p->slot);
    for (; p->slot < end && rc == 0; p->slot++) {
        struct mvcc_item *it = p->leaf->items[p->slot];
        ask_ahead(next, p->slot, p->slot + 1);
        if (!it->tomb) rc = deletions_add(d, &all, it);
    }
    ask_ahead(next, end, LEAF_MAX);
    if (all.count > 0) deletions_store(d, p, &all);
    return rc;
}

/* Behind the last slot of the leaf that is within the bounds, as that of `p` is, and within `keys_max` of it. */
static uint32_t slots_end(const struct mvcc_path *p, const struct mvcc_bounds *b, size_t keys_max)
{
    ASSERT(keys_max > 0);
    const struct mvcc_leaf *leaf = p->leaf;
    uint32_t end = p->slot + 1;
    if (b->one) return end;
    uint32_t most = leaf->count - p->slot > keys_max ? p->slot + (uint32_t)keys_max : leaf->count;
    if (!mvcc__beyond(b, mvcc__item_key(leaf->items[most - 1]))) return most;
    while (!mvcc__beyond(b, mvcc__item_key(leaf->items[end])))
        end++;
    return end;
}

static int delete_pause(struct mvcc_delete *d, struct bytes next)
{
    int rc = mvcc__key_copy(d->m->alloc, next, &d->resume, &d->resume_len, &d->resume_cap);
    return rc < 0 ? rc : 1;
}

int mvcc_delete_step(struct mvcc_delete *d, size_t keys_max)
{
    struct mvcc *m = d->m;
    ASSERT(m->in_entry);
    struct mvcc_bounds b = mvcc__bounds(d->key, d->end);
    struct mvcc_path p;
    mvcc__tree_seek(&m->tree, d->resume_len == 0 ? d->key : bytes_of(d->resume, d->resume_len), &p);
    for (;;) {
        const struct mvcc_item *it = mvcc__path_item(&m->tree, &p);
        if (it == NULL || mvcc__beyond(&b, mvcc__item_key(it))) return 0;
        if (keys_max == 0) return delete_pause(d, mvcc__item_key(it));
        uint32_t end = slots_end(&p, &b, keys_max);
        keys_max -= end - p.slot;
        int rc = delete_slots(d, &p, end);
        if (rc < 0) return rc;
    }
}

void mvcc_delete_deinit(struct mvcc_delete *d)
{
    alloc_free(d->m->alloc, d->prev, d->prev_cap * sizeof *d->prev);
    alloc_free(d->m->alloc, d->resume, d->resume_cap);
    *d = (struct mvcc_delete){.m = d->m, .count = d->count};
}
