/* Moves what is left of the index together, after a compaction has removed most of it.
 *
 * One surviving item keeps a whole page resident. So each leaf is replaced by a copy with copies of
 * its items, which the heap places side by side. The originals are freed many at a time, because
 * the heap would otherwise give each one's place to the next copy.
 *
 * The rows of a view point at keys in items, so a leaf is passed over while any view is open. That
 * includes the view which each I/O thread with watchers keeps. */
#include "mvcc/mvcc_int.h"

enum {
    GONE_KEYS_MIN = 4096,
    SHRINK_FACTOR = 4, /* the index has fallen to this fraction of its peak */
    RETIRED_BYTES_MAX = 16 * 1024 * 1024
};

static void leaf_free(const struct alloc *a, struct mvcc_leaf *leaf)
{
    for (uint32_t i = 0; i < leaf->count; i++)
        mvcc__item_free(a, leaf->items[i]);
    alloc_free(a, leaf, sizeof *leaf);
}

/* NULL without memory. */
static struct mvcc_leaf *leaf_copy(const struct alloc *a, const struct mvcc_leaf *leaf)
{
    struct mvcc_leaf *copy = alloc_new(a, sizeof *copy);
    if (copy == NULL) return NULL;
    *copy = (struct mvcc_leaf){.sum = leaf->sum, .next = leaf->next};
    for (; copy->count < leaf->count; copy->count++) {
        copy->items[copy->count] = mvcc__item_copy(a, leaf->items[copy->count]);
        if (copy->items[copy->count] != NULL) continue;
        leaf_free(a, copy);
        return NULL;
    }
    return copy;
}

static void retire(struct mvcc_repack *r, struct mvcc_leaf *leaf)
{
    leaf->next = r->retired;
    r->retired = leaf;
    r->retired_bytes += sizeof *leaf;
    for (uint32_t i = 0; i < leaf->count; i++)
        r->retired_bytes += mvcc__item_bytes(leaf->items[i]);
}

static void move_leaf(struct mvcc *m, struct mvcc_path *p)
{
    struct mvcc_leaf *old = p->leaf;
    struct mvcc_leaf *copy = mvcc__pins_taken(m) ? NULL : leaf_copy(m->alloc, old);
    if (copy == NULL) return;
    mvcc__write_lock(m);
    const bool pinned = mvcc__pins_taken(m);
    if (!pinned) mvcc__tree_replace_leaf(&m->tree, p, copy);
    mvcc__write_unlock(m);
    retire(&m->repack, pinned ? copy : old);
    if (!pinned) m->repack.moved_keys += copy->count;
}

/* Returns the number of keys that it has passed. */
static size_t move_next(struct mvcc *m)
{
    struct mvcc_repack *r = &m->repack;
    struct mvcc_path p;
    mvcc__tree_seek(&m->tree, bytes_of(r->key, r->key_len), &p);
    move_leaf(m, &p);
    const struct mvcc_leaf *next = p.leaf->next;
    r->moving = next != NULL && mvcc__key_copy(m->alloc, mvcc__item_key(next->items[0]), &r->key,
                                               &r->key_len, &r->key_cap) == 0;
    r->freeing = r->retired_bytes >= RETIRED_BYTES_MAX;
    /* Otherwise the next compaction tries again. */
    if (!r->moving && r->moved_keys >= m->tree.count / 2) r->peak_keys = m->tree.count;
    return p.leaf->count;
}

static size_t free_next(struct mvcc *m)
{
    struct mvcc_repack *r = &m->repack;
    struct mvcc_leaf *leaf = r->retired;
    const size_t count = leaf->count;
    r->retired = leaf->next;
    leaf_free(m->alloc, leaf);
    if (r->retired == NULL) {
        r->retired_bytes = 0;
        r->freeing = false;
    }
    return count;
}

void mvcc__repack_begin(struct mvcc *m)
{
    struct mvcc_repack *r = &m->repack;
    const uint64_t keys = m->tree.count;
    if (keys == 0) r->peak_keys = 0;
    r->moving = r->peak_keys >= keys + GONE_KEYS_MIN && r->peak_keys / SHRINK_FACTOR >= keys;
    r->moved_keys = 0;
    r->key_len = 0;
}

bool mvcc__repack_step(struct mvcc *m, size_t keys_max)
{
    const struct mvcc_repack *r = &m->repack;
    for (size_t seen = 0; r->moving || r->retired != NULL;) {
        if (seen >= keys_max) return true;
        seen += r->moving && !r->freeing ? move_next(m) : free_next(m);
    }
    return false;
}

void mvcc__repack_end(struct mvcc *m)
{
    struct mvcc_repack *r = &m->repack;
    while (r->retired != NULL)
        (void)free_next(m);
    alloc_free(m->alloc, r->key, r->key_cap);
    *r = (struct mvcc_repack){.peak_keys = r->peak_keys};
}
