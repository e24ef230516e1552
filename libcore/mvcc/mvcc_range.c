/* Ranges: server-behaviour.md 2, in slices.
 *
 * A slice takes the index lock, goes to the key where the last one ended, and notes the rows (not their
 * bytes). Everything but a sort by value is decided by what the index knows. Sorting is a bottom-up merge over
 * an array of places, resumable too, and stable: equal rows stay in key order, as they do upstream for short answers.
 *
 * The limit: with keys in ascending order, one row more than the limit is read, so that `more` is
 * known. A target other than the key implies ascending order. With any other order or with a
 * revision filter all rows are read, and the limit cuts at the end; whenever they are twice as many as it lets through, and some, they are
 * sorted and thinned to the best, so that the first of a million costs no more memory than the first of a thousand.
 *
 * A window spares the memory of a long answer: the rows of a slice are let go when the next ones want their room, and a second
 * walk finds them once more. The pin of the view keeps what the first one saw. */
#include "mvcc/mvcc_int.h"

enum { ITEMS_AHEAD = 12 /* are prefetched, because items lie anywhere in memory */ };

static bool range_filters(const struct mvcc_range_opts *o)
{
    return o->mod_min != 0 || o->mod_max != 0 || o->create_min != 0 || o->create_max != 0;
}

static bool range_default_order(const struct mvcc_range_opts *o)
{
    return o->target == MVCC_SORT_KEY && o->order != MVCC_SORT_DESCEND;
}

void mvcc_range_init(struct mvcc_range *r, struct mvcc_view *v, const struct mvcc_range_opts *o)
{
    ASSERT(o->window == 0 || o->window >= MVCC_SLICE_KEYS);
    *r = (struct mvcc_range){.v = v, .o = *o, .state = MVCC_RANGE_WALK, .fetch_max = SIZE_MAX};
    r->windowed = o->window > 0 && range_default_order(o);
    bool cut_early = range_default_order(o) && (r->windowed || !range_filters(o));
    if (cut_early && o->limit > 0 && (uint64_t)o->limit < SIZE_MAX)
        r->fetch_max = (size_t)o->limit + 1;
    if (o->count_only) r->fetch_max = 0;
}

/* False while a sort by value has to wait for its turn. */
static bool turn_take(struct mvcc_range *r)
{
    struct mvcc_view *v = r->v;
    if (r->o.target != MVCC_SORT_VALUE || r->has_turn) return true;
    r->has_turn = atomic_fetch_add(&v->m->value_sorts, 1) < VALUE_SORTS_MAX || v->of_entry;
    if (!r->has_turn) atomic_fetch_sub(&v->m->value_sorts, 1);
    return r->has_turn;
}

static void turn_end(struct mvcc_range *r)
{
    if (r->o.target != MVCC_SORT_VALUE || !r->has_turn) return;
    unsigned before = atomic_fetch_sub(&r->v->m->value_sorts, 1);
    ASSERT(before > 0);
    r->has_turn = false;
}

static void sort_free(struct mvcc_range *r)
{
    const struct alloc *a = r->v->m->alloc;
    mvcc__values_free(r->values);
    alloc_free(a, r->perm, r->perm_cap * sizeof *r->perm);
    alloc_free(a, r->spare, r->perm_cap * sizeof *r->spare);
    r->values = NULL;
    r->perm = r->spare = NULL;
    r->perm_cap = 0;
}

void mvcc_range_deinit(struct mvcc_range *r)
{
    turn_end(r);
    const struct alloc *a = r->v->m->alloc;
    if (r->rows != &r->one) alloc_free(a, r->rows, r->row_cap * sizeof *r->rows);
    sort_free(r);
    alloc_free(a, r->resume, r->resume_cap);
    *r = (struct mvcc_range){.v = r->v, .state = MVCC_RANGE_DONE};
}

/* --- pass one: the walk --- */

/* Room for `more` rows, got before the lock is. */
static int rows_reserve(struct mvcc_range *r, size_t more)
{
    if (more > r->fetch_max - r->fetched) more = r->fetch_max - r->fetched;
    if (r->windowed && r->fetched - r->base + more > r->o.window) r->base = r->fetched;
    size_t kept = r->fetched - r->base;
    if (r->rows == NULL && more <= 1) {
        r->rows = &r->one;
        r->row_cap = 1;
        return 0;
    }
    if (more <= r->row_cap - kept) return 0;
    const struct alloc *a = r->v->m->alloc;
    size_t cap = r->row_cap + r->row_cap / 2;
    if (cap < kept + more) cap = kept + more;
    bool inlined = r->rows == &r->one;
    struct mvcc_row *old = inlined ? NULL : r->rows;
    struct mvcc_row *rows =
        a->resize(a->arg, old, inlined ? 0 : r->row_cap * sizeof *rows, cap * sizeof *rows);
    if (rows == NULL) return E_NOMEM;
    if (inlined) rows[0] = r->one;
    r->rows = rows;
    r->row_cap = cap;
    return 0;
}

static bool row_passes(const struct mvcc_range_opts *o, const struct mvcc_row *row)
{
    return (o->mod_max == 0 || row->mod <= o->mod_max) &&
           (o->mod_min == 0 || row->mod >= o->mod_min) &&
           (o->create_max == 0 || row->create <= o->create_max) &&
           (o->create_min == 0 || row->create >= o->create_min);
}

static bool wants_rows(const struct mvcc_range *r)
{
    return r->marked == 0 && r->fetched < r->fetch_max;
}

static bool wants_count(const struct mvcc_range *r)
{
    return !r->o.no_count && !r->again && r->counted == 0;
}

static void walk_item(struct mvcc_range *r, const struct mvcc_item *it)
{
    struct mvcc_row row;
    if (!mvcc__item_at(it, r->v->rev, &row)) return;
    r->count += !r->again;
    if (wants_rows(r) && row_passes(&r->o, &row)) {
        ASSERT(r->fetched - r->base < r->row_cap);
        row.key = it->key;
        row.key_len = it->key_len;
        row.moves = r->v->m->moves;
        if (it->mod <= r->v->rev) mvcc__item_describe(it, &row);
        r->rows[r->fetched++ - r->base] = row;
    }
}

/* Counts a whole subtree at once, when no more rows are wanted. */
static bool walk_subtree(struct mvcc_range *r, const struct mvcc_bounds *b, struct mvcc_path *p)
{
    const struct mvcc_tree *t = &r->v->m->tree;
    struct bytes end = b->to_last ? BYTES_EMPTY : b->end;
    uint32_t level = 0;
    if (wants_rows(r) || b->one) return false;
    if (!mvcc__path_subtree(t, p, end, r->v->rev, &level)) return false;
    r->count += mvcc__path_step_over(t, p, level);
    return true;
}

/* gcc drops the call of a function that only prefetches, unless it is inlined first. */
__attribute__((always_inline)) static inline void prefetch_item(const struct mvcc_path *p)
{
    const struct mvcc_leaf *leaf = p->leaf;
    uint32_t slot = p->slot + ITEMS_AHEAD;
    if (slot >= leaf->count) {
        slot -= leaf->count;
        leaf = leaf->next;
        if (leaf == NULL || slot >= leaf->count) return;
    }
    __builtin_prefetch(leaf->items[slot]);
    __builtin_prefetch(leaf->items[slot]->key + 16);
    __builtin_prefetch(leaf->items[slot]->key + 56);
}

/* One slice under the lock. Returns 1 while there is more. */
static int walk_locked(struct mvcc_range *r, const struct mvcc_bounds *b, size_t keys_max)
{
    struct mvcc *m = r->v->m;
    if (mvcc__pin_broken(r->v->pin)) return E_INTR;
    struct mvcc_path p;
    mvcc__tree_seek(&m->tree, r->resumed ? bytes_of(r->resume, r->resume_len) : b->key, &p);
    for (;;) {
        struct mvcc_item *it = mvcc__path_item(&m->tree, &p);
        if (it == NULL || mvcc__beyond(b, mvcc__item_key(it))) return 0;
        if (!wants_count(r) && !wants_rows(r)) return 0;
        if (keys_max-- == 0) {
            int rc = mvcc__key_copy(m->alloc, mvcc__item_key(it), &r->resume, &r->resume_len,
                                    &r->resume_cap);
            if (rc == 0) r->resumed = true;
            return rc < 0 ? rc : 1;
        }
        if (walk_subtree(r, b, &p)) continue;
        walk_item(r, it);
        if (b->one) return 0;
        prefetch_item(&p);
        p.slot++;
    }
}

static int walk_slice(struct mvcc_range *r, const struct mvcc_bounds *b, size_t keys_max)
{
    size_t fetched = r->fetched;
    uint64_t count = r->count;
    mvcc__read_lock(r->v->m);
    int rc = walk_locked(r, b, keys_max);
    mvcc__read_unlock(r->v->m);
    if (rc < 0) { /* the slice was not done: it may be tried again */
        r->fetched = fetched;
        r->count = count;
    }
    return rc;
}

/* Starts at a bookmark, if there is one and memory for its key. */
static void gap_begin(struct mvcc_range *r)
{
    struct mvcc_bookmark mark;
    r->begun = true;
    if (!mvcc__bookmark_get(r, &mark)) return;
    r->resumed = mvcc__key_copy(r->v->m->alloc, bytes_of(mark.key, mark.key_len), &r->resume,
                                &r->resume_len, &r->resume_cap) == 0;
    if (r->resumed) r->marked = mark.count;
}

/* Counts the keys from the bookmark up to the start of the range. Returns 1, or an error. */
static int gap_walk(struct mvcc_range *r, size_t keys_max)
{
    const int rc = walk_slice(r, &(struct mvcc_bounds){.end = r->o.key}, keys_max);
    if (rc < 0) return rc;
    if (rc > 0 && r->count <= BOOKMARK_GAP_KEYS_MAX) return 1;
    /* A start after the end has all of the bookmark's keys before it, and perhaps more. */
    if (rc == 0 && r->count < r->marked) r->counted = r->marked - r->count;
    r->marked = r->count = 0;
    r->resumed = false;
    return 1;
}

static int range_walk(struct mvcc_range *r, size_t keys_max)
{
    if (!r->begun) gap_begin(r);
    if (r->marked != 0) return gap_walk(r, keys_max);
    struct mvcc_bounds b = mvcc__bounds(r->o.key, r->o.end);
    if (b.one && keys_max > 1) keys_max = 1;
    int rc = rows_reserve(r, keys_max);
    if (rc == 0) rc = walk_slice(r, &b, keys_max);
    if (rc != 0 || r->again) return rc;
    if (r->counted != 0) r->count = r->counted;
    mvcc__bookmark_put(r);
    return 0;
}

/* --- pass two: sorting --- */

static enum mvcc_sort_order range_order(const struct mvcc_range_opts *o)
{
    bool implied = o->order == MVCC_SORT_NONE && o->target != MVCC_SORT_KEY;
    return implied ? MVCC_SORT_ASCEND : o->order;
}

static int sort_begin(struct mvcc_range *r)
{
    const struct alloc *a = r->v->m->alloc;
    size_t n = r->fetched;
    if (n > UINT32_MAX) return E_TOOBIG;
    bool by_value = r->o.target == MVCC_SORT_VALUE;
    if (r->perm_cap == 0) {
        uint32_t *perm = alloc_new(a, n * sizeof *perm);
        uint32_t *spare = alloc_new(a, n * sizeof *spare);
        struct mvcc_values *values =
            by_value ? mvcc__values_new(r->v, r->rows, n, r->o.order == MVCC_SORT_DESCEND) : NULL;
        if (perm == NULL || spare == NULL || (by_value && values == NULL)) {
            alloc_free(a, perm, n * sizeof *perm);
            alloc_free(a, spare, n * sizeof *spare);
            mvcc__values_free(values);
            return E_NOMEM;
        }
        r->perm = perm;
        r->spare = spare;
        r->values = values;
        r->perm_cap = n;
    }
    for (size_t i = 0; i < n; i++) {
        r->perm[i] = (uint32_t)i;
    }
    r->width = 1;
    r->at = 0;
    r->state = by_value ? MVCC_RANGE_VALUES : MVCC_RANGE_SORT;
    return 1;
}

/* Returns 0 when the rows are in order. */
static int range_values(struct mvcc_range *r, size_t rows_max, struct errmsg *em)
{
    int rc = mvcc__values_step(r->values, r->perm, rows_max, em);
    mvcc_view_rest(r->v);
    if (rc == VALUES_TO_SORT) {
        r->state = MVCC_RANGE_SORT;
        r->width = 1;
    } else if (rc == VALUES_SORTED) {
        mvcc__values_free(r->values);
        r->values = NULL;
    }
    return rc < 0 ? rc : rc != VALUES_SORTED;
}

static int cmp_i64(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

static int rows_cmp(const struct mvcc_range *r, uint32_t x, uint32_t y)
{
    const struct mvcc_row *a = &r->rows[x], *b = &r->rows[y];
    switch (r->o.target) {
    case MVCC_SORT_KEY: break;
    case MVCC_SORT_VERSION: return cmp_i64(a->version, b->version);
    case MVCC_SORT_CREATE: return cmp_i64(a->create, b->create);
    case MVCC_SORT_MOD: return cmp_i64(a->mod, b->mod);
    case MVCC_SORT_VALUE: return mvcc__values_cmp(r->values, x, y);
    }
    return cmp_i64(x, y);
}

/* Goes on merging the two sorted pieces of `width` around `r->at` into the spare array, until they
 * are merged or `*done` reaches `rows_max`. */
static void merge_pair(struct mvcc_range *r, size_t rows_max, size_t *done)
{
    size_t n = r->fetched, lo = r->at - r->at % (2 * r->width);
    size_t mid = n - lo > r->width ? lo + r->width : n;
    size_t hi = n - mid > r->width ? mid + r->width : n;
    bool descends = range_order(&r->o) == MVCC_SORT_DESCEND;
    if (r->at == lo) {
        r->left = lo;
        r->right = mid;
    }
    for (; r->at < hi && *done < rows_max; r->at++) {
        int order = 0;
        if (r->left < mid && r->right < hi)
            order = rows_cmp(r, r->perm[r->left], r->perm[r->right]);
        bool right = r->left == mid || (descends ? order < 0 : order > 0);
        r->spare[r->at] = r->perm[right ? r->right++ : r->left++];
        ++*done;
    }
}

static int range_sort(struct mvcc_range *r, size_t rows_max)
{
    size_t done = 0;
    while (r->width < r->fetched && done < rows_max) {
        merge_pair(r, rows_max, &done);
        if (r->at < r->fetched) continue;
        uint32_t *x = r->perm;
        r->perm = r->spare;
        r->spare = x;
        r->at = 0;
        r->width *= 2;
    }
    if (r->width < r->fetched) return 1;
    if (r->values != NULL) r->state = MVCC_RANGE_VALUES;
    return r->values != NULL;
}

/* --- thinning --- */

static bool range_crowded(const struct mvcc_range *r)
{
    return !r->windowed && r->o.limit > 0 && r->fetched > MVCC_SLICE_KEYS &&
           (r->fetched - MVCC_SLICE_KEYS) / 2 > (uint64_t)r->o.limit;
}

/* Keeps the rows that would be the answer now and one more, still in the order of keys; the walk goes on. */
static int range_thin(struct mvcc_range *r)
{
    size_t best = (size_t)r->o.limit + 1, kept = 0;
    ASSERT(best < r->fetched);
    if (r->reversed) memmove(r->rows, r->rows + r->fetched - best, best * sizeof *r->rows);
    for (size_t i = 0; i < r->perm_cap; i++)
        r->spare[r->perm[i]] = i < best;
    for (size_t i = 0; i < r->perm_cap; i++) {
        if (r->spare[i] != 0) r->rows[kept++] = r->rows[i];
    }
    sort_free(r);
    r->fetched = best;
    r->state = MVCC_RANGE_WALK;
    return 1;
}

/* --- the end --- */

static int range_finish(struct mvcc_range *r)
{
    if (r->thinning) return range_thin(r);
    r->state = MVCC_RANGE_DONE;
    turn_end(r);
    if (r->again) {
        ASSERT(r->fetched == r->row_count); /* the pin keeps what was seen */
        return 0;
    }
    r->row_count = r->fetched;
    if (r->o.limit > 0 && r->fetched > (uint64_t)r->o.limit) {
        r->row_count = (size_t)r->o.limit;
        r->more = true;
    }
    return 0;
}

/* What follows the walk. */
static int range_walked(struct mvcc_range *r)
{
    enum mvcc_sort_order order = range_order(&r->o);
    bool by_key = r->o.target == MVCC_SORT_KEY;
    if (order == MVCC_SORT_NONE || r->fetched < 2) return range_finish(r);
    if (!by_key) return sort_begin(r);
    r->reversed = order == MVCC_SORT_DESCEND;
    return range_finish(r);
}

int mvcc_range_step(struct mvcc_range *r, size_t keys_max, struct errmsg *em)
{
    ASSERT(keys_max > 0);
    int rc = 0;
    switch (r->state) {
    case MVCC_RANGE_WALK:
        if (!turn_take(r)) return 1;
        rc = range_walk(r, keys_max);
        r->thinning = rc > 0 && range_crowded(r);
        if (rc != 0 && !r->thinning) return rc;
        r->state = MVCC_RANGE_WALKED;
        return range_walked(r);
    case MVCC_RANGE_WALKED: return range_walked(r); /* again, after E_NOMEM */
    case MVCC_RANGE_VALUES: rc = range_values(r, keys_max, em); break;
    case MVCC_RANGE_SORT: rc = range_sort(r, keys_max); break;
    case MVCC_RANGE_DONE: return 0;
    }
    return rc == 0 ? range_finish(r) : rc;
}

size_t mvcc_range_ready(const struct mvcc_range *r)
{
    if (r->state == MVCC_RANGE_DONE) return r->row_count;
    if (!r->windowed) return 0;
    bool cut = r->o.limit > 0 && r->fetched > (uint64_t)r->o.limit;
    return cut ? (size_t)r->o.limit : r->fetched;
}

const struct mvcc_row *mvcc_range_row(const struct mvcc_range *r, size_t i)
{
    ASSERT(i < mvcc_range_ready(r));
    ASSERT(i >= r->base);
    if (r->reversed) return &r->rows[r->fetched - 1 - i];
    return &r->rows[r->perm == NULL ? i - r->base : r->perm[i]];
}

bool mvcc_range_let_go(const struct mvcc_range *r)
{
    return r->base > 0;
}

void mvcc_range_again(struct mvcc_range *r)
{
    ASSERT(r->state == MVCC_RANGE_DONE);
    ASSERT(r->windowed);
    r->state = MVCC_RANGE_WALK;
    r->again = true;
    r->resumed = false;
    r->fetched = r->base = 0;
    r->fetch_max = r->row_count;
}
