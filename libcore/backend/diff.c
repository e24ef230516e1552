/* Two trees in step; see diff.h. */
#include "backend/diff.h"

#include "backend/file_int.h"
#include "base/assert.h"
#include "base/err.h"

/* A position: in front of a subtree whose first page is `child`, or, when all levels are entered, at a row. */
struct side {
    struct backend_file *f;
    const struct walk_record *record;
    unsigned open; /* levels entered */
    struct file_level level[WALK_DEPTH_MAX];
    uint64_t child;
    uint8_t *leaf; /* a copy of the lowest level's page */
    bool ended;
};

struct backend_diff {
    const struct alloc *alloc;
    struct side from, to;
    unsigned table;
    bool begun;                /* `table` */
    bool from_moves, to_moves; /* the row was given out: go on behind it first */
};

/* --- one side ------------------------------------------------------------------------------------------- */

/* Pages of a tree above the position, the leaf's among them; 0 at a row. */
static unsigned height(const struct side *s)
{
    ASSERT(s->open <= s->record->depth);
    return s->record->depth - s->open;
}

/* After a step: leaves what is used up, and looks what it is in front of. */
static int settle(struct side *s)
{
    while (s->open > 0 && s->level[s->open - 1].at >= s->level[s->open - 1].count) {
        s->open--;
        if (s->open > 0) s->level[s->open - 1].at++;
        s->ended = s->open == 0;
    }
    if (s->ended || s->open == 0 || height(s) == 0) return 0;
    const struct file_level *up = &s->level[s->open - 1];
    const uint8_t *page = NULL;
    struct walk_node n;
    int rc = file__page(s->f, up->page, WALK_PAGE_BRANCH, &page);
    if (rc < 0) return rc;
    walk__node(page, up->at, WALK_PAGE_BRANCH, &n);
    s->child = n.child;
    return 0;
}

static void side_begin(struct side *s, unsigned table)
{
    s->record = &s->f->table[table];
    s->open = 0;
    s->child = s->record->root;
    s->ended = s->record->root == WALK_ROOT_NONE;
}

static int side_enter(struct side *s)
{
    ASSERT(!s->ended && height(s) > 0);
    bool leaf = height(s) == 1;
    const uint8_t *page = NULL;
    int rc = file__page(s->f, s->child, leaf ? WALK_PAGE_LEAF : WALK_PAGE_BRANCH, &page);
    if (rc < 0) return rc;
    s->level[s->open++] = (struct file_level){.page = s->child, .count = walk__node_count(page)};
    if (leaf) memcpy(s->leaf, page, s->f->meta.page_bytes);
    return settle(s);
}

static int side_skip(struct side *s)
{
    ASSERT(!s->ended);
    if (s->open == 0) {
        s->ended = true;
        return 0;
    }
    s->level[s->open - 1].at++;
    return settle(s);
}

static void side_row(const struct side *s, struct walk_node *out)
{
    ASSERT(!s->ended && height(s) == 0);
    walk__node(s->leaf, s->level[s->open - 1].at, WALK_PAGE_LEAF, out);
}

/* --- in step --------------------------------------------------------------------------------------------- */

/* Gives the row of `s`, which is there on one side only or differs. */
static int give(struct backend_diff *d, struct side *s, bool del, struct backend_change *out)
{
    struct walk_node n;
    side_row(s, &n);
    *out = (struct backend_change){.table = (enum table)d->table, .del = del, .key = n.key};
    return 1;
}

/* What the leaf holds of the value: all of it, or the number of the first page, which tells as much. */
static struct bytes held(const struct walk_node *n)
{
    return bytes_of(n->value,
                    (n->flags & WALK_NODE_BIG) != 0 ? sizeof(uint64_t) : (size_t)n->value_bytes);
}

/* Both are at rows: 1 with a change, 0 when they are equal. */
static int compare(struct backend_diff *d, struct backend_change *out)
{
    struct walk_node a, b;
    side_row(&d->from, &a);
    side_row(&d->to, &b);
    int order = bytes_cmp(a.key, b.key);
    d->from_moves = order <= 0;
    d->to_moves = order >= 0;
    if (order < 0) return give(d, &d->from, true, out);
    if (order > 0) return give(d, &d->to, false, out);
    bool same = a.flags == b.flags && a.value_bytes == b.value_bytes &&
                bytes_eq(held(&a), held(&b));
    return same ? 0 : give(d, &d->to, false, out);
}

/* Only one side is left. */
static int take_rest(struct backend_diff *d, struct side *s, struct backend_change *out)
{
    if (height(s) > 0) return side_enter(s);
    bool del = s == &d->from;
    *(del ? &d->from_moves : &d->to_moves) = true;
    return give(d, s, del, out);
}

static int approach(struct backend_diff *d)
{
    struct side *a = &d->from, *b = &d->to;
    unsigned ha = height(a), hb = height(b);
    if (ha == hb && a->child == b->child) {
        d->from_moves = d->to_moves = true;
        return 0;
    }
    int rc = ha >= hb ? side_enter(a) : 0;
    if (rc == 0 && hb >= ha) rc = side_enter(b);
    return rc;
}

static int move(struct backend_diff *d)
{
    int rc = d->from_moves ? side_skip(&d->from) : 0;
    if (rc == 0 && d->to_moves) rc = side_skip(&d->to);
    d->from_moves = d->to_moves = false;
    return rc;
}

/* One step in a table: 1 with a change, 0 to go on, 2 at its end. */
static int step(struct backend_diff *d, struct backend_change *out)
{
    int rc = move(d);
    if (rc < 0) return rc;
    if (d->from.ended && d->to.ended) return 2;
    if (d->from.ended) return take_rest(d, &d->to, out);
    if (d->to.ended) return take_rest(d, &d->from, out);
    if (height(&d->from) == 0 && height(&d->to) == 0) return compare(d, out);
    return approach(d);
}

int backend_diff_next(struct backend_diff *d, struct backend_change *out)
{
    while (d->table < TABLE_COUNT) {
        if (!d->begun) {
            side_begin(&d->from, d->table);
            side_begin(&d->to, d->table);
            d->begun = true;
        }
        int rc = step(d, out);
        if (rc < 0 || rc == 1) return rc;
        if (rc == 0) continue;
        d->begun = false;
        d->table++;
    }
    return 0;
}

/* --- birth and end ---------------------------------------------------------------------------------------- */

int backend_diff_new(const struct alloc *alloc, struct backend_file *from, struct backend_file *to,
                     struct backend_diff **out)
{
    ASSERT(from->meta.page_bytes == to->meta.page_bytes);
    ASSERT(from->meta.txn_id <= to->meta.txn_id);
    struct backend_diff *d = alloc_zero(alloc, sizeof *d);
    if (d == NULL) return E_NOMEM;
    d->alloc = alloc;
    d->from.f = from;
    d->to.f = to;
    d->from.leaf = alloc_new(alloc, from->meta.page_bytes);
    d->to.leaf = alloc_new(alloc, to->meta.page_bytes);
    if (d->from.leaf == NULL || d->to.leaf == NULL) {
        backend_diff_free(d);
        return E_NOMEM;
    }
    *out = d;
    return 0;
}

void backend_diff_free(struct backend_diff *d)
{
    if (d == NULL) return;
    alloc_free(d->alloc, d->from.leaf, d->from.f->meta.page_bytes);
    alloc_free(d->alloc, d->to.leaf, d->to.f->meta.page_bytes);
    alloc_free(d->alloc, d, sizeof *d);
}
