/* The history of a few keys, found through the index instead of by a scan.
 *
 * The index has each key's revisions in order, so a merge lists the rows. Reading a row by its
 * revision costs a few times as much as passing it in a scan, which therefore remains the way for
 * keys that make up much of the history. */
#include "base/heap.h"
#include "base/list.h"
#include "mvcc/mvcc_int.h"

enum {
    ROWS_MAX = 2000,    /* about 100 us of merging; a multiple of a watch response's revisions */
    ROWS_FEW = 64,      /* are listed whatever their share, since one revision can be huge */
    SCANNED_PER_ROW = 4 /* rows that a scan passes for the price of one lookup */
};

/* The next change of one key. */
struct lane {
    struct heap_item place;
    const struct mvcc_item *item;
    struct mvcc_ent next;
};

static bool comes_before(const struct heap_item *a, const struct heap_item *b)
{
    const struct mvcc_ent *x = &LIST_OBJECT(a, const struct lane, place)->next;
    const struct mvcc_ent *y = &LIST_OBJECT(b, const struct lane, place)->next;
    return mvcc__rev_less(x->main, x->sub, y->main, y->sub);
}

/* Queues the keys that have changes in the history, and returns the number of those changes. */
static size_t open_lanes(const struct mvcc_history *h, const struct map_bytes *keys,
                         struct lane *lanes, struct heap *queue)
{
    const struct mvcc_rev from = {h->from, 0};
    struct bytes key;
    void *value = NULL;
    size_t total = 0;
    for (size_t at = 0; map_bytes_next(keys, &at, &key, &value);) {
        struct lane *l = &lanes[queue->count];
        *l = (struct lane){.item = mvcc__tree_get(&h->v->m->tree, key)};
        if (l->item == NULL || !mvcc__item_from(l->item, from, &l->next)) continue;
        if (l->next.main > h->to) continue;
        total += mvcc__item_count_to(l->item, h->to) - mvcc__item_count_to(l->item, h->from - 1);
        int rc = heap_push(queue, &l->place);
        ASSERT(rc == 0);
    }
    return total;
}

/* Fills the list. If changes are left, the history ends with the last revision that is complete. */
static void merge(struct mvcc_history *h, struct heap *queue)
{
    for (struct heap_item *first = heap_first(queue); first != NULL; first = heap_first(queue)) {
        struct lane *l = LIST_OBJECT(first, struct lane, place);
        const struct mvcc_ent e = l->next;
        if (h->row_count == h->row_cap) {
            h->to = e.main - 1;
            break;
        }
        h->rows[h->row_count++] =
            (struct mvcc_row){.mod = e.main, .sub = e.sub, .version = e.tomb ? 0 : 1};
        const struct mvcc_rev after = {e.main, (uint32_t)e.sub + 1};
        if (mvcc__item_from(l->item, after, &l->next) && l->next.main <= h->to) {
            heap_update(queue, first);
        } else {
            heap_remove(queue, first);
        }
    }
    while (h->row_count > 0 && h->rows[h->row_count - 1].mod > h->to)
        h->row_count--;
}

/* Under the index lock. */
static bool list_rows(struct mvcc_history *h, const struct map_bytes *keys, struct lane *lanes,
                      struct heap *queue)
{
    const int64_t to = h->to;
    const size_t total = open_lanes(h, keys, lanes, queue);
    if (total == 0) return true;
    if (total > ROWS_FEW && total > (uint64_t)(to - h->from) / SCANNED_PER_ROW) return false;
    const size_t cap = total < ROWS_MAX ? total : ROWS_MAX;
    h->rows = alloc_new(h->v->m->alloc, cap * sizeof *h->rows);
    if (h->rows == NULL) return false;
    h->row_cap = cap;
    merge(h, queue);
    if (h->to >= h->from) return true;
    h->to = to; /* the first revision alone has too many */
    return false;
}

bool mvcc_history_narrow(struct mvcc_history *h, const struct map_bytes *keys)
{
    ASSERT(h->rows == NULL && !h->positioned);
    ASSERT(keys->count > 0);
    /* A compaction at the pinned revision may remove some of its rows. */
    if (keys->count > MVCC_HISTORY_KEYS_MAX || (h->v->pin_rev >= h->from && h->from > 1))
        return false;
    const struct alloc *a = h->v->m->alloc;
    struct heap queue;
    heap_init(&queue, a, comes_before);
    struct lane *lanes = alloc_new(a, keys->count * sizeof *lanes);
    if (lanes != NULL && heap_reserve(&queue, keys->count) == 0 && mvcc_view_lock_keys(h->v) == 0) {
        h->narrow = list_rows(h, keys, lanes, &queue);
        mvcc_view_unlock_keys(h->v);
    }
    alloc_free(a, lanes, keys->count * sizeof *lanes);
    heap_deinit(&queue);
    return h->narrow;
}

int mvcc__history_next_listed(struct mvcc_history *h, struct mvcc_change *out, struct errmsg *em)
{
    ASSERT(h->narrow);
    if (h->at == h->row_count) return E_NOTFOUND;
    const struct mvcc_row *row = &h->rows[h->at];
    struct mvcc_change c = {.main = row->mod, .sub = row->sub, .deletion = row->version == 0};
    int rc = c.deletion ? mvcc__view_deletion(h->v, row, &c.kv, em)
                        : mvcc_view_brief(h->v, row, BACKEND_NEED_FIELDS, &c.brief, em);
    if (rc < 0) return rc;
    if (c.deletion) c.brief = backend_brief_of(c.kv);
    c.kv = c.brief.bytes;
    h->at++;
    *out = c;
    return 0;
}
