/* The counts that pages leave for each other (mvcc/mvcc_bookmark_int.h). */
#include "mvcc/mvcc_int.h"

/* Returns NULL if `r` must do without. The revision of an entry's view may still change. */
static struct mvcc_bookmarks *enter(const struct mvcc_range *r)
{
    struct mvcc_bookmarks *b = &r->v->m->bookmarks;
    if (r->v->of_entry || r->o.end.len > BOOKMARK_END_BYTES_MAX) return NULL;
    return atomic_exchange_explicit(&b->busy, true, memory_order_acquire) ? NULL : b;
}

static void leave(struct mvcc_bookmarks *b)
{
    atomic_store_explicit(&b->busy, false, memory_order_release);
}

void mvcc__bookmark_put(const struct mvcc_range *r, const struct mvcc_row *row, uint64_t count)
{
    struct mvcc_bookmarks *b = count >= BOOKMARK_KEYS_MIN ? enter(r) : NULL;
    if (b == NULL) return;
    ASSERT(r->o.end.len > 0);
    struct mvcc_bookmark *mark = &b->all[b->oldest];
    b->oldest = (b->oldest + 1) % BOOKMARKS;
    *mark = (struct mvcc_bookmark){.rev = r->v->rev,
                                   .mod = row->mod,
                                   .sub = row->sub,
                                   .count = count,
                                   .end_len = (uint32_t)r->o.end.len};
    memcpy(mark->end, r->o.end.data, r->o.end.len);
    leave(b);
}

uint64_t mvcc__bookmark_get(const struct mvcc_range *r, const struct mvcc_row *row)
{
    struct mvcc_bookmarks *b = enter(r);
    uint64_t count = 0;
    if (b == NULL) return 0;
    for (const struct mvcc_bookmark *mark = b->all; mark < b->all + BOOKMARKS; mark++) {
        if (mark->rev == r->v->rev && mark->mod == row->mod && mark->sub == row->sub &&
            bytes_eq(bytes_of(mark->end, mark->end_len), r->o.end))
            count = mark->count;
    }
    leave(b);
    return count;
}
