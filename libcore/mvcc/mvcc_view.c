/* Views: where a reader finds everything of one revision.
 *
 * The order of opening is the whole point. Pin first, or compaction may take what is about to be read. Test under the
 * index lock, here and nowhere later. Then the pair of runs, only then the backend's transaction: a run that retires in
 * between is then either in the pair or in what the transaction sees. The transaction is begun when the first row
 * is wanted that no run has: reads of what was just written never touch the backend. A broken pin
 * is noticed after the transaction has begun, or under the index lock, before a row is trusted. */
#include "mvcc/mvcc_int.h"
#include "mvcc/replace.h"
#include "pb/kv.h"
#include "pb/wire.h"

/* Takes the current pair. */
static struct mvcc_pair *pair_take(struct mvcc *m)
{
    mvcc__read_lock(m);
    struct mvcc_pair *p = mvcc__pair_ref(m->pair);
    mvcc__read_unlock(m);
    return p;
}

/* Tests under the lock and takes the pair in the same hold. Errors: E_COMPACTED a compaction has
 * passed the pin; E_AGAIN the store was replaced. */
static int view_admit(struct mvcc_view *v, bool exact)
{
    struct mvcc *m = v->m;
    mvcc__read_lock(m);
    v->compacted = mvcc_compacted(m);
    bool ok = exact ? v->pin_rev == v->compacted : v->pin_rev >= v->compacted;
    int rc = atomic_load(&m->successor) != NULL ? E_AGAIN : ok ? 0 : E_COMPACTED;
    if (rc == 0) v->pair = mvcc__pair_ref(m->pair);
    mvcc__read_unlock(m);
    return rc;
}

/* Opens at `v->rev`, or the current revision when that is <= 0, with the pin at the same. */
static int view_open(struct mvcc *m, int64_t rev, struct mvcc_view *out)
{
    struct mvcc_view v = {.m = m};
    v.current = mvcc_revision(m);
    v.rev = v.pin_rev = rev > 0 ? rev : v.current;
    v.pin = mvcc__pin_take(m, rev > v.current ? v.current : v.pin_rev);
    int rc = v.pin == NULL ? E_NOMEM : 0;
    if (rev > v.current) rc = E_FUTURE_REV;
    if (rc == 0) rc = view_admit(&v, false);
    while (rc == E_COMPACTED && rev <= 0) {
        v.current = mvcc_revision(m); /* the current revision moved on and was compacted at once */
        v.rev = v.pin_rev = v.current;
        mvcc__pin_move(v.pin, v.pin_rev);
        rc = view_admit(&v, false);
    }
    if (rc < 0) {
        if (v.pin != NULL) mvcc__pin_drop(v.pin);
        return rc;
    }
    *out = v;
    return 0;
}

int mvcc_view_open(struct mvcc *m, int64_t rev, struct mvcc_view *out)
{
    int rc = E_AGAIN;
    while (rc == E_AGAIN)
        rc = view_open(mvcc__newest(m), rev, out);
    return rc;
}

/* Errors: as view_admit(). */
static int view_admit_kept(struct mvcc_view *v)
{
    struct mvcc *m = v->m;
    mvcc__read_lock(m);
    v->compacted = mvcc_compacted(m);
    int rc = v->pin_rev < m->begun ? E_COMPACTED : 0;
    if (atomic_load(&m->successor) != NULL) rc = E_AGAIN;
    if (rc == 0) v->pair = mvcc__pair_ref(m->pair);
    mvcc__read_unlock(m);
    return rc;
}

int mvcc_view_open_kept(struct mvcc *m, int64_t rev, struct mvcc_view *out)
{
    ASSERT(rev > 0);
    for (;;) {
        struct mvcc_view v = {.m = mvcc__newest(m), .rev = rev, .pin_rev = rev};
        v.current = mvcc_revision(v.m);
        if (rev > v.current) return E_FUTURE_REV;
        v.pin = mvcc__pin_take(v.m, rev);
        if (v.pin == NULL) return E_NOMEM;
        int rc = view_admit_kept(&v);
        if (rc == 0) *out = v;
        if (rc < 0) mvcc__pin_drop(v.pin);
        if (rc != E_AGAIN) return rc;
    }
}

/* The pin of `base` keeps a replaced store alive, so a successor is no obstacle. */
int mvcc_view_open_beside(const struct mvcc_view *base, int64_t rev, struct mvcc_view *out)
{
    ASSERT(base->pin != NULL);
    ASSERT(rev > 0 && rev <= base->current);
    struct mvcc *m = base->m;
    struct mvcc_view v = {
        .m = m, .rev = rev, .pin_rev = rev, .current = base->current, .compacted = base->compacted};
    v.pin = mvcc__pin_take(m, rev);
    if (v.pin == NULL) return E_NOMEM;
    mvcc__read_lock(m);
    if (rev >= m->begun) v.pair = mvcc__pair_ref(m->pair);
    mvcc__read_unlock(m);
    if (v.pair == NULL) {
        mvcc__pin_drop(v.pin);
        return E_COMPACTED;
    }
    *out = v;
    return 0;
}

int mvcc_view_open_history(struct mvcc *m, int64_t from, struct mvcc_view *out)
{
    ASSERT(from > 0);
    struct mvcc_view v;
    int rc = mvcc_view_open_kept(m, from, &v);
    if (rc < 0) return rc;
    v.rev = v.current;
    *out = v;
    return 0;
}

/* For hashes: pins the compact revision itself, so that no later compaction starts to take rows away. */
static int view_open_hash(struct mvcc *m, int64_t rev, struct mvcc_view *out)
{
    struct mvcc_view v = {.m = m};
    v.current = mvcc_revision(m);
    v.pin_rev = mvcc_compacted(m);
    v.pin = mvcc__pin_take(m, v.pin_rev);
    if (v.pin == NULL) return E_NOMEM;
    int rc;
    while ((rc = view_admit(&v, true)) == E_COMPACTED) {
        v.current = mvcc_revision(m);
        v.pin_rev = v.compacted;
        mvcc__pin_move(v.pin, v.pin_rev);
    }
    v.rev = rev <= 0 ? v.current : rev;
    if (rc == 0)
        rc = rev > v.current ? E_FUTURE_REV : rev > 0 && rev < v.compacted ? E_COMPACTED : 0;
    if (rc < 0) {
        mvcc__pin_drop(v.pin);
        mvcc__pair_unref(v.pair);
        return rc;
    }
    *out = v;
    return 0;
}

int mvcc__view_open_hash(struct mvcc *m, int64_t rev, struct mvcc_view *out)
{
    int rc = E_AGAIN;
    while (rc == E_AGAIN)
        rc = view_open_hash(mvcc__newest(m), rev, out);
    return rc;
}

int mvcc_view_open_entry(struct mvcc *m, int64_t rev, struct mvcc_view *out)
{
    ASSERT(m->in_entry);
    struct mvcc_view v = {
        .m = m, .current = m->main - 1, .compacted = mvcc_compacted(m), .of_entry = true};
    if (rev > v.current) return E_FUTURE_REV;
    if (rev > 0 && rev < v.compacted) return E_COMPACTED;
    v.rev = rev > 0 ? rev : m->main;
    v.pin_rev = rev > 0 ? rev : v.current;
    v.pin = mvcc__pin_take(m, v.pin_rev);
    if (v.pin == NULL) return E_NOMEM;
    v.pair = mvcc__pair_ref(m->pair);
    *out = v;
    return 0;
}

void mvcc_view_rest(struct mvcc_view *v)
{
    if (v == NULL || v->read == NULL) return;
    v->m->backend->read_end(v->read);
    v->read = NULL;
}

static void view_let_go(struct mvcc_view *v)
{
    mvcc_view_rest(v);
    mvcc__pair_unref(v->pair);
    v->pair = NULL;
}

void mvcc_view_close(struct mvcc_view *v)
{
    ASSERT(v->pin != NULL);
    view_let_go(v);
    mvcc__pin_drop(v->pin);
    v->pin = NULL;
}

void mvcc_view_suspend(struct mvcc_view *v)
{
    ASSERT(!v->suspended);
    view_let_go(v);
    v->suspended = true;
}

int mvcc_view_resume(struct mvcc_view *v)
{
    ASSERT(v->suspended);
    if (mvcc__pin_broken(v->pin)) return E_INTR;
    v->pair = pair_take(v->m);
    v->suspended = false;
    return 0;
}

int mvcc__view_begin_read(struct mvcc_view *v, struct errmsg *em)
{
    ASSERT(!v->suspended);
    if (v->read != NULL) return 0;
    const struct backend *b = v->m->backend;
    struct backend_read *r;
    int rc = b->read_begin(b->arg, &r, em);
    if (rc < 0) return rc;
    if (mvcc__pin_broken(v->pin)) {
        b->read_end(r);
        return E_INTR;
    }
    v->read = r;
    return 0;
}

/* Returns E_CORRUPT if a new transaction lacks the row too, and E_INTR if it has it. */
static int look_again(const struct backend *b, const struct mvcc_row *row, bool deletion,
                      struct errmsg *em)
{
    uint8_t key[REV_KEY_TOMB_BYTES];
    struct backend_read *fresh = NULL;
    struct backend_brief brief;
    int rc = b->read_begin(b->arg, &fresh, em);
    if (rc < 0) return rc;
    rc = backend_get_brief(b, fresh, mvcc__rev_key(row->mod, row->sub, deletion, key),
                           BACKEND_NEED_FIELDS, &brief);
    if (rc == E_NOTFOUND) rc = E_CORRUPT;
    if (rc < 0) (void)backend_read_failed(b, fresh, rc, em);
    b->read_end(fresh);
    if (rc < 0) return rc;
    errmsg_set(em, "revision %lld,%u was read in an outdated transaction; the store is intact",
               (long long)row->mod, row->sub);
    return E_INTR;
}

/* A missing row may be the reader's fault, and calling the store damaged halts the member. */
static int row_failed(const struct backend *b, struct backend_read *r, const struct mvcc_row *row,
                      bool deletion, int rc, struct errmsg *em)
{
    if (rc != E_NOTFOUND) return backend_read_failed(b, r, rc, em);
    rc = look_again(b, row, deletion, em);
    if (rc != E_CORRUPT) return rc;
    struct errmsg what;
    errmsg_set(&what, "revision %lld,%u is in the index but missing from the store",
               (long long)row->mod, row->sub);
    backend_read_damaged(b, r, what.text);
    errmsg_set(em, "%s", what.text);
    return E_CORRUPT;
}

int mvcc__backend_kv(const struct backend *b, struct backend_read *r, const struct mvcc_row *row,
                     struct bytes *kv, struct errmsg *em)
{
    uint8_t key[REV_KEY_TOMB_BYTES];
    int rc = b->get(r, TABLE_KEY, mvcc__rev_key(row->mod, row->sub, false, key), kv);
    return rc < 0 ? row_failed(b, r, row, false, rc, em) : 0;
}

int mvcc__backend_brief(const struct backend *b, struct backend_read *r, const struct mvcc_row *row,
                        enum backend_need need, struct backend_brief *out, struct errmsg *em)
{
    uint8_t key[REV_KEY_TOMB_BYTES];
    int rc = backend_get_brief(b, r, mvcc__rev_key(row->mod, row->sub, false, key), need, out);
    return rc < 0 ? row_failed(b, r, row, false, rc, em) : 0;
}

int mvcc_view_kv(struct mvcc_view *v, const struct mvcc_row *row, struct bytes *kv,
                 struct errmsg *em)
{
    ASSERT(!v->suspended);
    if (mvcc__pair_find(v->pair, row->mod, row->sub, kv)) return 0;
    int rc = mvcc__view_begin_read(v, em);
    return rc < 0 ? rc : mvcc__backend_kv(v->m->backend, v->read, row, kv, em);
}

int mvcc__view_deletion(struct mvcc_view *v, const struct mvcc_row *row, struct bytes *kv,
                        struct errmsg *em)
{
    uint8_t key[REV_KEY_TOMB_BYTES];
    const struct backend *b = v->m->backend;
    if (mvcc__pair_find_tomb(v->pair, row->mod, row->sub, kv)) return 0;
    int rc = mvcc__view_begin_read(v, em);
    if (rc < 0) return rc;
    rc = b->get(v->read, TABLE_KEY, mvcc__rev_key(row->mod, row->sub, true, key), kv);
    return rc < 0 ? row_failed(b, v->read, row, true, rc, em) : 0;
}

int mvcc_view_brief(struct mvcc_view *v, const struct mvcc_row *row, enum backend_need need,
                    struct backend_brief *out, struct errmsg *em)
{
    ASSERT(!v->suspended);
    struct bytes kv = BYTES_EMPTY;
    if (mvcc__pair_find(v->pair, row->mod, row->sub, &kv)) {
        *out = backend_brief_of(kv);
        return 0;
    }
    int rc = mvcc__view_begin_read(v, em);
    return rc < 0 ? rc : mvcc__backend_brief(v->m->backend, v->read, row, need, out, em);
}

int mvcc_view_part(struct mvcc_view *v, const struct mvcc_row *row, size_t offset,
                   struct backend_part *part, struct errmsg *em)
{
    ASSERT(!v->suspended);
    uint8_t key[REV_KEY_TOMB_BYTES];
    struct bytes kv = BYTES_EMPTY;
    if (mvcc__pair_find(v->pair, row->mod, row->sub, &kv)) return backend_part_of(kv, offset, part);
    int rc = mvcc__view_begin_read(v, em);
    if (rc < 0) return rc;
    const struct backend *b = v->m->backend;
    rc = backend_get_part(b, v->read, mvcc__rev_key(row->mod, row->sub, false, key), offset, part);
    return rc < 0 ? row_failed(b, v->read, row, false, rc, em) : 0;
}

/* An item that a view has seen alive stays in the index as long as the pin holds. */
int mvcc_view_lock_keys(struct mvcc_view *v)
{
    ASSERT(v->pin != NULL);
    mvcc__read_lock(v->m);
    if (!mvcc__pin_broken(v->pin)) return 0;
    mvcc__read_unlock(v->m);
    return E_INTR;
}

void mvcc_view_unlock_keys(struct mvcc_view *v)
{
    mvcc__read_unlock(v->m);
}

static int stored_key(struct mvcc_view *v, const struct mvcc_row *row, struct bytes *key)
{
    struct backend_brief brief;
    struct pb_kv kv;
    mvcc__read_unlock(v->m);
    int rc = mvcc_view_brief(v, row, BACKEND_NEED_FIELDS, &brief, NULL);
    mvcc__read_lock(v->m);
    if (rc < 0) return rc;
    if (mvcc__pin_broken(v->pin)) return E_INTR;
    if (pb_kv_decode(brief.bytes, &kv) < 0 || kv.key.len != row->key_len) return E_CORRUPT;
    *key = kv.key;
    return 0;
}

int mvcc_view_key(struct mvcc_view *v, const struct mvcc_row *row, struct bytes *key)
{
    if (row->moves != v->m->moves) return stored_key(v, row, key);
    *key = bytes_of(row->key, row->key_len);
    return 0;
}

/* Returns the row's length. In format 1 nothing is verified, so its pages are touched here. */
static size_t fetch_row(const struct backend *b, struct backend_read *r, const struct mvcc_row *row)
{
    enum { TOUCHED_EVERY_BYTES = 4096 };
    uint8_t room[REV_KEY_TOMB_BYTES];
    struct backend_brief brief;
    const struct bytes key = mvcc__rev_key(row->mod, row->sub, false, room);
    if (backend_get_brief(b, r, key, BACKEND_NEED_VERIFIED, &brief) < 0) return 0;
    const volatile uint8_t *data = brief.bytes.data;
    for (size_t at = 0; at < brief.bytes.len; at += TOUCHED_EVERY_BYTES)
        (void)data[at];
    return brief.whole_bytes;
}

/* Asks for those pages of the rows from `*asked` up to `end`. */
static void ask_for_rows(const struct backend *b, struct backend_read *r, enum backend_ask what,
                         const struct mvcc_row **asked, const struct mvcc_row *end)
{
    uint8_t room[REV_KEY_TOMB_BYTES];
    for (; b->ask != NULL && *asked < end; ++*asked)
        b->ask(r, mvcc__rev_key((*asked)->mod, (*asked)->sub, false, room), what);
}

/* The leaves of a row are asked for `ahead` rows early, and its other pages half as early. */
static size_t fetch_rows(const struct backend *b, struct backend_read *r,
                         const struct mvcc_row *rows, size_t count, size_t bytes_max, size_t ahead)
{
    const struct mvcc_row *asked[] = {[BACKEND_ASK_LEAVES] = rows, [BACKEND_ASK_OVERFLOW] = rows};
    size_t done = 0;
    for (size_t bytes = 0; done < count && bytes < bytes_max; done++) {
        for (enum backend_ask what = 0; ahead > 0 && what <= BACKEND_ASK_OVERFLOW; what++) {
            const size_t end = done + 1 + (what == BACKEND_ASK_LEAVES ? ahead : ahead / 2);
            ask_for_rows(b, r, what, &asked[what], rows + (end < count ? end : count));
        }
        bytes += fetch_row(b, r, &rows[done]);
    }
    return done;
}

size_t mvcc_fetch_rows(struct mvcc *m, const struct mvcc_row *rows, size_t count, size_t bytes_max,
                       size_t ahead)
{
    ASSERT(bytes_max > 0);
    struct mvcc_hold hold;
    struct backend_read *r = NULL;
    size_t done = count;
    if (mvcc_hold_open(m, &hold) < 0) return done;
    if (hold.backend->read_begin(hold.backend->arg, &r, NULL) == 0) {
        done = fetch_rows(hold.backend, r, rows, count, bytes_max, ahead);
        hold.backend->read_end(r);
    }
    mvcc_hold_close(&hold);
    return done;
}

bool mvcc_view_is_cached(struct mvcc_view *v, const struct mvcc_row *row)
{
    ASSERT(!v->suspended);
    uint8_t room[REV_KEY_TOMB_BYTES];
    struct bytes kv = BYTES_EMPTY;
    const struct backend *b = v->m->backend;
    if (b->is_cached == NULL || mvcc__pair_find(v->pair, row->mod, row->sub, &kv)) return true;
    return mvcc__view_begin_read(v, NULL) < 0 ||
           b->is_cached(v->read, mvcc__rev_key(row->mod, row->sub, false, room));
}

int mvcc_view_get(struct mvcc_view *v, struct bytes key, struct mvcc_row *out)
{
    ASSERT(v->pin != NULL);
    struct mvcc *m = v->m;
    mvcc__read_lock(m);
    bool broken = mvcc__pin_broken(v->pin);
    const struct mvcc_item *it = mvcc__tree_get(&m->tree, key);
    bool found = it != NULL && mvcc__item_at(it, v->rev, out);
    if (found && it->mod <= v->rev) mvcc__item_describe(it, out);
    mvcc__read_unlock(m);
    if (broken) return E_INTR;
    return found ? 0 : E_NOTFOUND;
}

int mvcc_kv_strip(struct bytes kv, struct bytes *head, struct bytes *lease)
{
    enum { FIELD_VALUE = 5, FIELD_LEASE = 6 };
    struct pb_reader r = pb_reader_of(kv);
    struct bytes h = kv, tail = BYTES_EMPTY;
    for (;;) {
        const uint8_t *at = r.at;
        struct pb_field f;
        int rc = pb_next(&r, &f);
        if (rc < 0) return E_CORRUPT;
        if (rc == 0) break;
        if (f.number == FIELD_VALUE || f.number == FIELD_LEASE) {
            size_t before = (size_t)(at - kv.data);
            if (before < h.len) h = bytes_of(kv.data, before);
            if (f.number == FIELD_LEASE) tail = bytes_of(at, (size_t)(r.at - at));
        }
    }
    *head = h;
    *lease = tail;
    return 0;
}

int mvcc__key_copy(const struct alloc *a, struct bytes key, uint8_t **data, size_t *len,
                   size_t *cap)
{
    if (key.len > *cap) {
        size_t want = key.len < 64 ? 64 : key.len;
        uint8_t *grown = a->resize(a->arg, *data, *cap, want);
        if (grown == NULL) return E_NOMEM;
        *data = grown;
        *cap = want;
    }
    if (key.len > 0) memcpy(*data, key.data, key.len);
    *len = key.len;
    return 0;
}
