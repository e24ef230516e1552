/* The recent terms of a log (node/node_terms.h).
 *
 * A term is encoded as five big-endian 8-byte numbers: term, first, last, request, request_crc. */
#include "node/node_terms.h"

#include <string.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"

enum { FIELDS = NODE_TERM_BYTES / 8 };

static struct node_term *newest(struct node_terms *t)
{
    ASSERT(t->count <= NODE_TERMS_MAX);
    return t->count > 0 ? &t->v[t->count - 1] : NULL;
}

static struct node_term *push(struct node_terms *t, struct node_term term)
{
    ASSERT(term.first > 0);
    if (t->count == NODE_TERMS_MAX) memmove(t->v, t->v + 1, --t->count * sizeof *t->v);
    t->v[t->count] = term;
    return &t->v[t->count++];
}

void node_terms_add(struct node_terms *t, raft_index index, raft_term term, struct bytes request)
{
    ASSERT(index > 0);
    struct node_term *now = newest(t);
    if (now != NULL && (index <= now->last || term < now->term)) return;
    const bool follows = now != NULL && now->last + 1 == index;
    if (now == NULL || term > now->term)
        now = push(t, (struct node_term){.term = term, .first = index, .unbroken = true});
    now->unbroken &= follows;
    now->last = index;
    if (now->request != 0 || !now->unbroken || request.len == 0) return;
    now->request = index;
    now->request_crc = crc32c(request);
}

void node_terms_cut(struct node_terms *t, raft_index index)
{
    ASSERT(t->count <= NODE_TERMS_MAX);
    while (t->count > 0 && t->v[t->count - 1].first >= index)
        t->count--;
    struct node_term *now = newest(t);
    if (now == NULL) return;
    if (now->last >= index) now->last = index - 1;
    if (now->request >= index) now->request = 0;
}

/* Term 1 only adds the first members. */
const struct node_term *node_terms_first_request(const struct node_terms *t, raft_index floor)
{
    ASSERT(t->count <= NODE_TERMS_MAX);
    const struct node_term *term = t->v;
    if (t->count == 0 || term->term != 1 || term->last < floor) return NULL;
    while (term->request == 0 && term + 1 < t->v + t->count) {
        term++;
        if (term->request == 0 && !term->unbroken) return NULL;
    }
    return term;
}

static void extend(struct node_term *t, const struct node_term *later)
{
    ASSERT(t->term == later->term);
    if (later->last < t->last) return;
    t->last = later->last;
    t->unbroken = later->unbroken;
    if (t->request != 0) return;
    t->request = later->request;
    t->request_crc = later->request_crc;
}

void node_terms_merge(struct node_terms *t, const struct node_terms *older)
{
    ASSERT(t != older);
    struct node_terms all = *older;
    for (const struct node_term *next = t->v; next < t->v + t->count; next++) {
        struct node_term *now = newest(&all);
        if (now == NULL || (next->term > now->term && next->first > now->last))
            (void)push(&all, *next);
        else if (next->term == now->term)
            extend(now, next);
    }
    *t = all;
}

/* --- encoding --------------------------------------------------------------------------------- */

struct rcbuf *node_terms_encode(const struct node_terms *t, const struct alloc *alloc)
{
    ASSERT(t->count <= NODE_TERMS_MAX);
    struct rcbuf *out = rcbuf_new(alloc, t->count * NODE_TERM_BYTES);
    for (size_t i = 0; out != NULL && i < t->count; i++) {
        const struct node_term *x = &t->v[i];
        const uint64_t fields[FIELDS] = {x->term, x->first, x->last, x->request, x->request_crc};
        for (size_t k = 0; k < FIELDS; k++)
            endian_store_be64(out->data + i * NODE_TERM_BYTES + k * 8, fields[k]);
    }
    return out;
}

static struct node_term term_at(const uint8_t *at)
{
    uint64_t f[FIELDS];
    for (size_t k = 0; k < FIELDS; k++)
        f[k] = endian_load_be64(at + k * 8);
    return (struct node_term){f[0], f[1], f[2], f[3], (uint32_t)f[4], .unbroken = false};
}

void node_terms_decode(struct bytes data, struct node_terms *out)
{
    const size_t count = data.len / NODE_TERM_BYTES;
    out->count = 0;
    if (data.len % NODE_TERM_BYTES != 0 || count > NODE_TERMS_MAX) return;
    for (size_t i = 0; i < count; i++) {
        const struct node_term t = term_at(data.data + i * NODE_TERM_BYTES);
        if (t.first == 0 || t.first > t.last || t.request > t.last) return;
        if (i > 0 && (t.term <= out->v[i - 1].term || t.first <= out->v[i - 1].last)) return;
        out->v[i] = t;
    }
    out->count = count;
}

/* --- comparing -------------------------------------------------------------------------------- */

/* Returns an index from which on the logs differ, or 0. Terms never fall along a log. */
static raft_index differs_at(const struct node_term *a, const struct node_term *b)
{
    ASSERT(a->term <= b->term);
    if (a->term < b->term) return a->last >= b->first ? b->first : 0;
    if (a->request == 0 || b->request == 0) return 0;
    if (a->request == b->request && a->request_crc == b->request_crc) return 0;
    return a->request < b->request ? a->request : b->request;
}

struct node_fork node_terms_compare(const struct node_terms *own, const struct node_terms *remote)
{
    ASSERT(own->count <= NODE_TERMS_MAX);
    ASSERT(remote->count <= NODE_TERMS_MAX);
    for (const struct node_term *a = own->v; a < own->v + own->count; a++) {
        for (const struct node_term *b = remote->v; b < remote->v + remote->count; b++) {
            const raft_index index = a->term <= b->term ? differs_at(a, b) : differs_at(b, a);
            if (index != 0) return (struct node_fork){index, a->term, b->term};
        }
    }
    return (struct node_fork){.index = 0};
}
