/* Closes the holes that compactions have left in the memory of the index (base/slabs.h).
 *
 * Each leaf is checked in turn. What lies in a slab that is to be emptied is replaced by a copy.
 * Readers are not waited for: the rows of a range point at keys in items, but each row notes
 * `moves`, and mvcc_view_key() follows the pointer only while that is unchanged. */
#include "mvcc/mvcc_int.h"

enum {
    HOLE_BYTES_MIN = 1024 * 1024, /* and this share of what is in use, are worth a pass */
    HOLE_SHARE = 8
};

/* Puts copies of the items that have to move into `copy`. Returns true if there are any. */
static bool copy_items(const struct alloc *a, struct mvcc_leaf *copy)
{
    bool any = false;
    for (uint32_t i = 0; i < copy->count; i++) {
        if (!mvcc__item_is_leaving(copy->items[i])) continue;
        struct mvcc_item *it = mvcc__item_copy(a, copy->items[i]);
        if (it == NULL) continue;
        copy->items[i] = it;
        any = true;
    }
    return any;
}

static void move_leaf(struct mvcc *m, struct mvcc_path *p)
{
    const struct alloc *a = m->tree.alloc;
    struct mvcc_leaf *old = p->leaf;
    const struct mvcc_leaf before = *old;
    struct mvcc_leaf after = before;
    const bool keys_move = copy_items(a, &after);
    struct mvcc_leaf *leaf = slabs_is_leaving(old, sizeof *old) ? alloc_new(a, sizeof *old) : NULL;
    if (leaf == NULL && !keys_move) return;
    if (leaf == NULL) leaf = old;
    mvcc__write_lock(m);
    *leaf = after;
    mvcc__tree_replace_leaf(&m->tree, p, leaf);
    m->moves += keys_move;
    mvcc__write_unlock(m);
    for (uint32_t i = 0; i < before.count; i++) {
        if (before.items[i] != after.items[i]) mvcc__item_free(a, before.items[i]);
    }
    if (leaf != old) alloc_free(a, old, sizeof *old);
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
    return p.leaf->count;
}

void mvcc__repack_begin(struct mvcc *m)
{
    struct slabs *s = &m->slabs;
    ASSERT(!m->repack.moving);
    if (s->bytes - s->used_bytes < HOLE_BYTES_MIN + s->used_bytes / HOLE_SHARE) return;
    slabs_shrink_begin(s);
    m->repack.moving = true;
}

bool mvcc__repack_step(struct mvcc *m, size_t keys_max)
{
    for (size_t seen = 0; m->repack.moving && !list_empty(&m->slabs.leaving);) {
        if (seen >= keys_max) return true;
        seen += move_next(m);
    }
    mvcc__repack_end(m);
    return false;
}

void mvcc__repack_end(struct mvcc *m)
{
    slabs_shrink_end(&m->slabs);
    alloc_free(m->alloc, m->repack.key, m->repack.key_cap);
    m->repack = (struct mvcc_repack){0};
}
