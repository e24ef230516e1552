/* The counts that pages leave for each other (mvcc/mvcc_bookmark_int.h). */
#include "mvcc/mvcc_int.h"

static bool is_page(const struct mvcc_range *r)
{
    return r->v->rev < r->v->current && r->fetch_max != SIZE_MAX && !r->o.no_count &&
           r->o.key.len > 0 && r->o.key.len <= BOOKMARK_KEY_BYTES_MAX && r->o.end.len > 0 &&
           r->o.end.len <= BOOKMARK_KEY_BYTES_MAX;
}

/* Returns NULL if `r` is not a page, or if another thread is using the bookmarks. */
static struct mvcc_bookmarks *enter(const struct mvcc_range *r)
{
    struct mvcc_bookmarks *b = &r->v->m->bookmarks;
    return !is_page(r) || atomic_exchange_explicit(&b->busy, true, memory_order_acquire) ? NULL : b;
}

static void leave(struct mvcc_bookmarks *b)
{
    atomic_store_explicit(&b->busy, false, memory_order_release);
}

static struct bytes key_of(const struct mvcc_bookmark *mark)
{
    return bytes_of(mark->key, mark->key_len);
}

static struct mvcc_bookmark *nearest(struct mvcc_bookmarks *b, const struct mvcc_range *r)
{
    struct mvcc_bookmark *best = NULL;
    for (struct mvcc_bookmark *mark = b->all; mark < b->all + BOOKMARKS; mark++) {
        if (mark->rev == r->v->rev && bytes_eq(bytes_of(mark->end, mark->end_len), r->o.end) &&
            bytes_cmp(key_of(mark), r->o.key) <= 0 &&
            (best == NULL || bytes_cmp(key_of(mark), key_of(best)) > 0))
            best = mark;
    }
    return best;
}

static struct mvcc_bookmark *least_used(struct mvcc_bookmarks *b)
{
    struct mvcc_bookmark *least = b->all;
    for (struct mvcc_bookmark *mark = b->all; mark < b->all + BOOKMARKS; mark++) {
        if (mark->used_at < least->used_at) least = mark;
    }
    return least;
}

void mvcc__bookmark_put(const struct mvcc_range *r)
{
    struct mvcc_bookmarks *b = r->count >= BOOKMARK_KEYS_MIN ? enter(r) : NULL;
    if (b == NULL) return;
    struct mvcc_bookmark *mark = r->counted != 0 ? nearest(b, r) : NULL;
    if (mark == NULL) mark = least_used(b);
    *mark = (struct mvcc_bookmark){.rev = r->v->rev,
                                   .count = r->count,
                                   .used_at = ++b->uses,
                                   .key_len = (uint32_t)r->o.key.len,
                                   .end_len = (uint32_t)r->o.end.len};
    memcpy(mark->key, r->o.key.data, r->o.key.len);
    memcpy(mark->end, r->o.end.data, r->o.end.len);
    leave(b);
}

bool mvcc__bookmark_get(const struct mvcc_range *r, struct mvcc_bookmark *out)
{
    struct mvcc_bookmarks *b = enter(r);
    if (b == NULL) return false;
    const struct mvcc_bookmark *mark = nearest(b, r);
    if (mark != NULL) *out = *mark;
    leave(b);
    return mark != NULL;
}
