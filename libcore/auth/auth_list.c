/* The users or the roles of a version, ordered by name, in chunks that versions share.
 *
 * A change copies one chunk and the array of chunks, and a comparison skips the chunks that two
 * versions share. Chunks split when they are full, and are dropped when they are empty. */
#include "auth/auth_int.h"

#include "base/map.h"

#define POINTER_BYTES sizeof(struct auth__record *)

/* ---- chunks ---- */

static size_t role_bit(struct bytes role)
{
    return map_hash_bytes(0, role) % AUTH_ROLE_BITS;
}

static void note_roles(struct auth__chunk *c, const struct auth__record *r)
{
    for (size_t i = 0; r->user != NULL && i < r->user->role_count; i++) {
        size_t bit = role_bit(r->user->roles[i]);
        c->roles[bit / 8] |= (uint8_t)(1U << bit % 8);
    }
}

/* Gives a chunk with its own references to the records; NULL without memory. */
static struct auth__chunk *chunk_new(const struct alloc *alloc, struct auth__record *const *records,
                                     size_t count)
{
    struct auth__chunk *c = alloc_zero(alloc, sizeof *c);
    if (c == NULL) return NULL;
    atomic_init(&c->refs, 1);
    for (; c->count < count; c->count++) {
        c->at[c->count] = auth__record_ref(records[c->count]);
        note_roles(c, records[c->count]);
    }
    return c;
}

static void chunk_truncate(const struct alloc *alloc, struct auth__chunk *c, size_t count)
{
    while (c->count > count) {
        auth__record_unref(alloc, c->at[--c->count]);
    }
}

static void chunk_unref(const struct alloc *alloc, struct auth__chunk *c)
{
    if (atomic_fetch_sub_explicit(&c->refs, 1, memory_order_acq_rel) > 1) return;
    chunk_truncate(alloc, c, 0);
    alloc_free(alloc, c, sizeof *c);
}

/* Returns whether the chunk has the name; `*place` is where it is or belongs. */
static bool chunk_find(const struct auth__chunk *c, struct bytes name, size_t *place)
{
    size_t low = 0;
    for (size_t high = c->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (bytes_cmp(c->at[middle]->name, name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    *place = low;
    return low < c->count && bytes_eq(c->at[low]->name, name);
}

/* ---- reading ---- */

/* Returns the slot that has, or would get, `*name`; if that is NULL, the record number `index`. */
static size_t slot_of(const struct auth__list *l, const struct bytes *name, size_t index)
{
    size_t low = 0;
    for (size_t high = l->slot_count; low + 1 < high;) {
        size_t middle = low + (high - low) / 2;
        const struct auth__slot *s = &l->slots[middle];
        if (name != NULL ? bytes_cmp(s->chunk->at[0]->name, *name) <= 0 : s->first <= index) {
            low = middle;
        } else {
            high = middle;
        }
    }
    return low;
}

struct auth__record *auth__find(const struct auth__list *l, struct bytes name)
{
    if (l->count == 0) return NULL;
    const struct auth__chunk *c = l->slots[slot_of(l, &name, 0)].chunk;
    size_t i = 0;
    return chunk_find(c, name, &i) ? c->at[i] : NULL;
}

const struct auth__record *auth__list_at(const struct auth__list *l, size_t i)
{
    ASSERT(i < l->count);
    const struct auth__slot *s = &l->slots[slot_of(l, NULL, i)];
    return s->chunk->at[i - s->first];
}

int auth__each_holder(const struct auth__list *users, struct bytes role,
                      int (*visit)(void *arg, const struct auth__record *user), void *arg)
{
    size_t bit = role_bit(role);
    int rc = 0;
    for (size_t k = 0; k < users->slot_count; k++) {
        const struct auth__chunk *c = users->slots[k].chunk;
        if ((c->roles[bit / 8] & 1U << bit % 8) == 0) continue;
        for (size_t i = 0; rc == 0 && i < c->count; i++) {
            if (auth_user_has_role(c->at[i]->user, role)) rc = visit(arg, c->at[i]);
        }
    }
    return rc;
}

/* ---- changing ---- */

static int reserve(const struct alloc *alloc, struct auth__list *l, size_t capacity)
{
    if (capacity <= l->capacity) return 0;
    size_t each = sizeof *l->slots;
    void *slots = alloc->resize(alloc->arg, l->slots, l->capacity * each, capacity * each);
    if (slots == NULL) return E_NOMEM;
    l->slots = slots;
    l->capacity = capacity;
    return 0;
}

void auth__list_deinit(const struct alloc *alloc, struct auth__list *l)
{
    for (size_t k = 0; k < l->slot_count; k++) {
        chunk_unref(alloc, l->slots[k].chunk);
    }
    alloc_free(alloc, l->slots, l->capacity * sizeof *l->slots);
}

int auth__list_copy(const struct alloc *alloc, const struct auth__list *from, struct auth__list *to)
{
    if (reserve(alloc, to, from->slot_count) < 0) return E_NOMEM;
    for (size_t k = 0; k < from->slot_count; k++) {
        to->slots[k] = from->slots[k];
        atomic_fetch_add_explicit(&to->slots[k].chunk->refs, 1, memory_order_relaxed);
    }
    to->slot_count = from->slot_count;
    to->count = from->count;
    return 0;
}

/* Numbers the records again after a change in slot `k`. */
static void recount(struct auth__list *l, size_t k)
{
    l->count = k == 0 ? 0 : l->slots[k - 1].first + l->slots[k - 1].chunk->count;
    for (; k < l->slot_count; k++) {
        l->slots[k].first = l->count;
        l->count += l->slots[k].chunk->count;
    }
}

/* Returns the slot's chunk, copied first if another version has it; NULL without memory. */
static struct auth__chunk *own_chunk(const struct alloc *alloc, struct auth__slot *s)
{
    if (atomic_load(&s->chunk->refs) == 1) return s->chunk;
    struct auth__chunk *copy = chunk_new(alloc, s->chunk->at, s->chunk->count);
    if (copy == NULL) return NULL;
    chunk_unref(alloc, s->chunk);
    s->chunk = copy;
    return copy;
}

static int insert_chunk(const struct alloc *alloc, struct auth__list *l, size_t k,
                        struct auth__record *const *records, size_t count)
{
    if (reserve(alloc, l, l->slot_count + 1) < 0) return E_NOMEM;
    struct auth__chunk *c = chunk_new(alloc, records, count);
    if (c == NULL) return E_NOMEM;
    memmove(l->slots + k + 1, l->slots + k, (l->slot_count++ - k) * sizeof *l->slots);
    l->slots[k].chunk = c;
    return 0;
}

int auth__list_set(const struct alloc *alloc, struct auth__list *l, struct auth__record *r)
{
    enum { HALF = AUTH_CHUNK_RECORDS / 2 };
    if (l->slot_count == 0 && insert_chunk(alloc, l, 0, NULL, 0) < 0) return E_NOMEM;
    size_t k = slot_of(l, &r->name, 0);
    struct auth__chunk *c = own_chunk(alloc, &l->slots[k]);
    if (c == NULL) return E_NOMEM;
    size_t i = 0;
    bool known = chunk_find(c, r->name, &i);
    if (known) {
        auth__record_unref(alloc, c->at[i]);
    } else {
        memmove(c->at + i + 1, c->at + i, (c->count++ - i) * POINTER_BYTES);
    }
    c->at[i] = auth__record_ref(r);
    note_roles(c, r);
    if (c->count == AUTH_CHUNK_RECORDS) {
        if (insert_chunk(alloc, l, k + 1, c->at + HALF, HALF) < 0) return E_NOMEM;
        chunk_truncate(alloc, c, HALF);
    }
    if (!known) recount(l, k);
    return 0;
}

int auth__list_remove(const struct alloc *alloc, struct auth__list *l, struct bytes name)
{
    ASSERT(l->count > 0);
    size_t k = slot_of(l, &name, 0);
    struct auth__chunk *c = own_chunk(alloc, &l->slots[k]);
    if (c == NULL) return E_NOMEM;
    size_t i = 0;
    bool known = chunk_find(c, name, &i);
    ASSERT(known);
    auth__record_unref(alloc, c->at[i]);
    memmove(c->at + i, c->at + i + 1, (--c->count - i) * POINTER_BYTES);
    if (c->count == 0) {
        chunk_unref(alloc, c);
        memmove(l->slots + k, l->slots + k + 1, (--l->slot_count - k) * sizeof *l->slots);
    }
    recount(l, k);
    return 0;
}

/* ---- comparing ---- */

struct cursor {
    const struct auth__list *list;
    size_t slot, at;
};

/* Returns NULL at the end. */
static const struct auth__chunk *chunk_at(const struct cursor *c)
{
    return c->slot < c->list->slot_count ? c->list->slots[c->slot].chunk : NULL;
}

static const struct auth__record *take(struct cursor *c)
{
    const struct auth__chunk *chunk = c->list->slots[c->slot].chunk;
    const struct auth__record *r = chunk->at[c->at++];
    if (c->at == chunk->count) *c = (struct cursor){c->list, c->slot + 1, 0};
    return r;
}

/* Orders the next records of two lists; a list that has ended is last. */
static int head_order(const struct cursor *a, const struct cursor *b)
{
    if (chunk_at(a) == NULL) return 1;
    if (chunk_at(b) == NULL) return -1;
    const struct auth__record *left = chunk_at(a)->at[a->at];
    const struct auth__record *right = chunk_at(b)->at[b->at];
    return left == right ? 0 : bytes_cmp(left->name, right->name);
}

int auth__list_diff(const struct auth__list *from, const struct auth__list *to, enum table t,
                    auth_row_fn row, void *arg)
{
    struct cursor a = {.list = from};
    struct cursor b = {.list = to};
    int rc = 0;
    while (rc == 0 && (chunk_at(&a) != NULL || chunk_at(&b) != NULL)) {
        if (chunk_at(&a) == chunk_at(&b)) {
            ASSERT(a.at + b.at == 0);
            a.slot++;
            b.slot++;
            continue;
        }
        int order = head_order(&a, &b);
        if (order < 0) {
            rc = row(arg, t, take(&a)->name, NULL);
            continue;
        }
        const struct auth__record *now = take(&b);
        const struct auth__record *before = order == 0 ? take(&a) : NULL;
        if (before == now || (before != NULL && bytes_eq(before->row, now->row))) continue;
        rc = row(arg, t, now->name, &now->row);
    }
    return rc;
}
