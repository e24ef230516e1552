/* What a sort by value compares, without holding the values, and without reading any to compare it.
 *
 * Each value is read once and compared with a pivot. It is noted where the two first differ, and a
 * head of the bytes from there on, so a common beginning costs nothing. Rows that these notes do
 * not tell apart form a group. The next round does the same in each group, with a pivot of its own
 * and longer heads. Pivots are drawn at random, so even the worst values need O(log n) rounds. */
#include "base/prng.h"
#include "mvcc/mvcc_int.h"
#include "mvcc/values.h"

enum {
    ORDERED_ROWS_MAX = 16384,      /* are put into the order of the store in one step */
    HEADS_BYTES = 2 * 1024 * 1024, /* shared by the rows of a round */
    HEAD_BYTES_MIN = 16,
    HEAD_BYTES_MAX = 4096,
    FIRST_HEAD_BYTES_MAX = BACKEND_GLANCE_BYTES / 4 /* so that a glance mostly has it */
};

/* Rows are ordered by `group`, `side`, the head and `cut`. */
struct note {
    uint32_t group; /* the place of its first row in the order of the round before */
    int32_t side;   /* has the sign of value - pivot, and is larger the sooner they differ */
    uint32_t lead;  /* the first bytes of the head, which decide most comparisons */
    uint32_t head;  /* its number */
    uint16_t head_len;
    bool cut;      /* the value goes on after the head */
    uint32_t size; /* of the first row of a group: its rows */
};

struct mvcc_values {
    struct mvcc_view *v;
    const struct mvcc_row *rows;
    size_t count;
    bool descends;
    struct note *notes;
    uint32_t *stored; /* during the first round: the rows in about the order of the store */
    struct buf heads, pivot;
    size_t head_bytes;
    struct prng prng;
    bool grouping;     /* else reading */
    size_t at;         /* the next place in the order */
    size_t first, end; /* the places of the present group */
    size_t pivot_at;   /* SIZE_MAX: the group is settled */
    size_t open;       /* rows that this round has yet to read */
    size_t spent;      /* by the last step, in rows */
};

struct mvcc_values *mvcc__values_new(struct mvcc_view *v, const struct mvcc_row *rows, size_t count,
                                     bool descends)
{
    ASSERT(count > 1);
    const struct alloc *a = v->m->alloc;
    struct mvcc_values *s = alloc_new(a, sizeof *s);
    if (s == NULL) return NULL;
    *s = (struct mvcc_values){
        .v = v, .rows = rows, .count = count, .descends = descends, .open = count};
    buf_init(&s->heads, a, SIZE_MAX);
    buf_init(&s->pivot, a, INT32_MAX);
    prng_init(&s->prng, (uint64_t)v->current);
    s->notes = alloc_new(a, count * sizeof *s->notes);
    s->stored = alloc_new(a, count * sizeof *s->stored);
    if (s->notes == NULL || s->stored == NULL) {
        mvcc__values_free(s);
        return NULL;
    }
    s->notes[0] = (struct note){.cut = true, .size = (uint32_t)count};
    return s;
}

static void drop_stored(struct mvcc_values *s)
{
    alloc_free(s->v->m->alloc, s->stored, s->count * sizeof *s->stored);
    s->stored = NULL;
}

void mvcc__values_free(struct mvcc_values *s)
{
    if (s == NULL) return;
    const struct alloc *a = s->v->m->alloc;
    alloc_free(a, s->notes, s->count * sizeof *s->notes);
    drop_stored(s);
    buf_deinit(&s->heads);
    buf_deinit(&s->pivot);
    alloc_free(a, s, sizeof *s);
}

static struct bytes head_of(const struct mvcc_values *s, const struct note *n)
{
    return bytes_of(s->heads.data + n->head * s->head_bytes, n->head_len);
}

int mvcc__values_cmp(const struct mvcc_values *s, size_t x, size_t y)
{
    ASSERT(x < s->count && y < s->count);
    const struct note *a = &s->notes[x];
    const struct note *b = &s->notes[y];
    if (a->group != b->group) return (a->group < b->group) != s->descends ? -1 : 1;
    if (a->side != b->side) return a->side < b->side ? -1 : 1;
    if (a->lead != b->lead) return a->lead < b->lead ? -1 : 1;
    const int order = bytes_cmp(head_of(s, a), head_of(s, b));
    return order != 0 ? order : a->cut - b->cut;
}

/* --- reading: these return the bytes that they have read, or an error ------------------------- */

/* A row's key comes before its value. */
static int bytes_read(const struct mvcc_row *row, const struct mvcc_value *value)
{
    return (int)(row->key_len + value->start.len);
}

/* Neighbours in the store share their pages. This is a counting sort of the next rows by the
 * leading bits of their revisions. It counts in the `head` of their notes, which is not set yet. */
static void order_as_stored(struct mvcc_values *s)
{
    const struct mvcc_row *rows = s->rows + s->at;
    struct note *notes = s->notes + s->at;
    const size_t count = s->count - s->at < ORDERED_ROWS_MAX ? s->count - s->at : ORDERED_ROWS_MAX;
    int64_t low = INT64_MAX;
    int64_t high = 0;
    for (size_t i = 0; i < count; i++) {
        if (rows[i].mod < low) low = rows[i].mod;
        if (rows[i].mod > high) high = rows[i].mod;
        notes[i].head = 0;
    }
    unsigned shift = 0;
    while ((uint64_t)(high - low) >> shift >= count)
        shift++;
    for (size_t i = 0; i < count; i++)
        notes[(rows[i].mod - low) >> shift].head++;
    for (size_t i = 1; i < count; i++)
        notes[i].head += notes[i - 1].head;
    for (size_t i = count; i-- > 0;)
        s->stored[s->at + --notes[(rows[i].mod - low) >> shift].head] = (uint32_t)(s->at + i);
}

static int begin_round(struct mvcc_values *s)
{
    ASSERT(s->open > 1);
    const size_t most = s->head_bytes == 0 ? FIRST_HEAD_BYTES_MAX : HEAD_BYTES_MAX;
    s->head_bytes = HEADS_BYTES / s->open;
    if (s->head_bytes < HEAD_BYTES_MIN) s->head_bytes = HEAD_BYTES_MIN;
    if (s->head_bytes > most) s->head_bytes = most;
    return buf_reserve(&s->heads, s->open * s->head_bytes);
}

static int begin_group(struct mvcc_values *s, const uint32_t *perm, struct errmsg *em)
{
    const struct note *first = &s->notes[perm[s->at]];
    struct mvcc_value value = {.beyond = SIZE_MAX};
    int rc = s->at == 0 ? begin_round(s) : 0;
    s->pivot_at = SIZE_MAX;
    if (rc == 0 && first->cut && first->size > 1) {
        s->pivot_at = s->at + prng_below(&s->prng, first->size);
        buf_reset(&s->pivot);
        rc = mvcc_view_value(s->v, &s->rows[perm[s->pivot_at]], &value, em);
        if (rc == 0) rc = buf_put_bytes(&s->pivot, value.start);
    }
    if (rc < 0) return rc;
    s->first = s->at;
    s->end = s->at + first->size;
    return s->pivot_at == SIZE_MAX ? 0 : bytes_read(&s->rows[perm[s->pivot_at]], &value);
}

static void take_note(struct mvcc_values *s, const struct mvcc_value *v, struct note *n)
{
    ASSERT(s->open > 0);
    const size_t rest = v->start.len - v->common;
    const int32_t distance = INT32_MAX - (int32_t)v->common;
    if (rest == 0) {
        n->side = v->common == v->like.len ? 0 : -distance;
        return;
    }
    const uint8_t *from = v->start.data + v->common;
    n->side = v->common == v->like.len || *from > v->like.data[v->common] ? distance : -distance;
    n->cut = rest > s->head_bytes;
    n->head_len = (uint16_t)(n->cut ? s->head_bytes : rest);
    for (size_t i = 0; i < sizeof n->lead; i++)
        n->lead = n->lead << 8 | (i < rest ? from[i] : 0);
    n->head = (uint32_t)--s->open;
    memcpy(s->heads.data + n->head * s->head_bytes, from, n->head_len);
}

static int read_next(struct mvcc_values *s, const uint32_t *perm, struct errmsg *em)
{
    if (s->stored != NULL && s->at % ORDERED_ROWS_MAX == 0) order_as_stored(s);
    const size_t at = s->stored != NULL ? s->stored[s->at] : s->at;
    if (s->stored != NULL && s->at + 1 < s->count && (s->at + 1) % ORDERED_ROWS_MAX != 0)
        __builtin_prefetch(&s->rows[s->stored[s->at + 1]].mod);
    struct note note = {.group = (uint32_t)s->first};
    struct mvcc_value value = {.like = buf_bytes(&s->pivot), .beyond = s->head_bytes + 1};
    const bool reads = s->pivot_at != SIZE_MAX && s->pivot_at != at;
    if (reads) {
        int rc = mvcc_view_value(s->v, &s->rows[perm[at]], &value, em);
        if (rc < 0) return rc;
        take_note(s, &value, &note);
    }
    s->notes[perm[at]] = note;
    s->at++;
    return reads ? bytes_read(&s->rows[perm[at]], &value) : 0;
}

/* --- rounds ----------------------------------------------------------------------------------- */

static void group_next(struct mvcc_values *s, const uint32_t *perm)
{
    ASSERT(s->first <= s->at);
    if (mvcc__values_cmp(s, perm[s->first], perm[s->at]) != 0) s->first = s->at;
    struct note *first = &s->notes[perm[s->first]];
    first->size++;
    if (first->cut && first->size > 1) s->open += first->size == 2 ? 2 : 1;
    s->at++;
}

size_t mvcc_values_spent(const struct mvcc_values *s)
{
    return s == NULL ? 0 : s->spent;
}

int mvcc__values_step(struct mvcc_values *s, const uint32_t *perm, size_t rows_max,
                      struct errmsg *em)
{
    for (s->spent = 0; s->spent < rows_max && s->at < s->count; s->spent++) {
        if (s->grouping) {
            group_next(s, perm);
            continue;
        }
        int bytes = s->at == s->end ? begin_group(s, perm, em) : read_next(s, perm, em);
        if (bytes < 0) return bytes;
        s->spent += (size_t)bytes / MVCC_BYTES_PER_ROW;
    }
    if (s->at < s->count) return VALUES_MORE;
    drop_stored(s);
    s->at = s->first = s->end = 0;
    s->grouping = !s->grouping;
    if (!s->grouping) return s->open == 0 ? VALUES_SORTED : VALUES_MORE;
    s->open = 0;
    return VALUES_TO_SORT;
}
