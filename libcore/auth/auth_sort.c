/* The order of a role's permissions.
 *
 * Upstream sorts them by key with Go's sort.Sort, which is not stable above twelve elements. The
 * order of equal keys is stored in the row, and it decides whether a later grant replaces a
 * permission or adds one. Members of a mixed cluster must therefore make the same comparisons and
 * swaps: this is pattern-defeating quicksort (Orson Peters, arXiv:2106.05123) with the parameters
 * of Go 1.19 and later. */
#include "auth/auth_int.h"

enum {
    INSERTION_MAX = 12,  /* spans up to this length are sorted by insertion */
    LONG_SPAN_MIN = 50,  /* from this length on the pivot is a median of nine */
    REPAIRS_MAX = 5,     /* misplaced elements that a nearly sorted span may have */
    PIVOT_SWAPS_MAX = 12 /* when a median of nine needs this many, the span is descending */
};

/* The elements from `begin` up to but excluding `end`, which remain to be sorted. */
struct span {
    size_t begin;
    size_t end;
    unsigned tries; /* unbalanced partitions left before heapsort takes over */
    bool unbalanced;
    bool disordered; /* the last partition moved elements */
};

static bool less(const struct auth_perm *v, size_t i, size_t k)
{
    return bytes_cmp(v[i].key, v[k].key) < 0;
}

static void swap(struct auth_perm *v, size_t i, size_t k)
{
    struct auth_perm t = v[i];
    v[i] = v[k];
    v[k] = t;
}

static unsigned bit_length(size_t n)
{
    return n == 0 ? 0 : 64 - (unsigned)__builtin_clzll(n);
}

/* Moves element `i` towards `floor` until it is in order. */
static void sink(struct auth_perm *v, size_t floor, size_t i)
{
    for (; i > floor && less(v, i, i - 1); i--) {
        swap(v, i, i - 1);
    }
}

static void sift(struct auth_perm *v, size_t root, size_t count)
{
    for (size_t child = 2 * root + 1; child < count; child = 2 * root + 1) {
        if (child + 1 < count && less(v, child, child + 1)) child++;
        if (!less(v, root, child)) return;
        swap(v, root, child);
        root = child;
    }
}

static void heapsort(struct auth_perm *v, size_t count)
{
    for (size_t i = (count + 1) / 2; i-- > 0;) {
        sift(v, i, count);
    }
    for (size_t i = count; i-- > 0;) {
        swap(v, 0, i);
        sift(v, 0, i);
    }
}

/* Swaps the three middle elements with others that a xorshift generator picks. */
static void scatter(struct auth_perm *v, size_t count)
{
    uint64_t state = count;
    for (size_t i = 0; i < 3; i++) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        size_t other = (size_t)(state & ((UINT64_C(1) << bit_length(count)) - 1));
        swap(v, count / 4 * 2 - 1 + i, other < count ? other : other - count);
    }
}

/* Returns the position of the median of three elements, and counts their inversions. */
static size_t median(const struct auth_perm *v, size_t at[3], unsigned *swaps)
{
    for (size_t step = 0; step < 3; step++) {
        size_t *pair = at + step % 2;
        if (!less(v, pair[1], pair[0])) continue;
        size_t t = pair[0];
        pair[0] = pair[1];
        pair[1] = t;
        ++*swaps;
    }
    return at[1];
}

/* Returns the pivot's position. A span that looks descending is reversed; `*ascending` says whether
 * the span looks sorted afterwards. */
static size_t choose_pivot(struct auth_perm *v, const struct span *s, bool *ascending)
{
    size_t count = s->end - s->begin;
    size_t at[3];
    unsigned swaps = 0;
    for (size_t i = 0; i < 3; i++) {
        size_t p = s->begin + count / 4 * (i + 1);
        at[i] = count < LONG_SPAN_MIN ? p : median(v, (size_t[]){p - 1, p, p + 1}, &swaps);
    }
    size_t pivot = median(v, at, &swaps);
    *ascending = swaps == 0 || swaps == PIVOT_SWAPS_MAX;
    if (swaps != PIVOT_SWAPS_MAX) return pivot;
    for (size_t i = 0; i < count / 2; i++) {
        swap(v, s->begin + i, s->end - 1 - i);
    }
    return s->end - 1 - (pivot - s->begin);
}

/* Moves a few misplaced elements of a long span; returns whether the span is sorted. */
static bool repair(struct auth_perm *v, const struct span *s)
{
    size_t i = s->begin + 1;
    for (int round = 0; round < REPAIRS_MAX; round++) {
        while (i < s->end && !less(v, i, i - 1)) {
            i++;
        }
        if (i == s->end) return true;
        if (s->end - s->begin < LONG_SPAN_MIN) return false;
        swap(v, i, i - 1);
        if (i - s->begin >= 2) sink(v, 0, i - 1);
        for (size_t k = i + 1; k < s->end && less(v, k, k - 1); k++) {
            swap(v, k, k - 1);
        }
    }
    return false;
}

/* Partitions around the span's first element: smaller ones go left, and equal ones too if
 * `equal_left`. Returns the start of the right part. */
static size_t partition(struct auth_perm *v, struct span *s, bool equal_left)
{
    size_t pivot = s->begin;
    size_t i = pivot + 1;
    size_t k = s->end - 1;
    for (;; i++, k--) {
        while (i <= k && (equal_left ? !less(v, pivot, i) : less(v, i, pivot))) {
            i++;
        }
        while (i <= k && (equal_left ? less(v, pivot, k) : !less(v, k, pivot))) {
            k--;
        }
        if (i > k) return i;
        swap(v, i, k);
        if (!equal_left) s->disordered = true;
    }
}

/* Splits the span. The larger part stays in `*s`, and the smaller one is returned. */
static struct span split(struct auth_perm *v, struct span *s)
{
    s->disordered = false;
    size_t middle = partition(v, s, false) - 1;
    swap(v, middle, s->begin);
    size_t left = middle - s->begin;
    size_t right = s->end - middle;
    struct span small = {.begin = s->begin, .end = s->end, .tries = s->tries};
    s->unbalanced = (left < right ? left : right) < (left + right) / 8;
    if (left < right) {
        small.end = middle;
        s->begin = middle + 1;
    } else {
        small.begin = middle + 1;
        s->end = middle;
    }
    return small;
}

/* Works on the innermost span, `*s`. Returns the change of the stack's depth: -1 the span is
 * sorted, 1 a smaller span was put after it. */
static int step(struct auth_perm *v, struct span *s)
{
    size_t count = s->end - s->begin;
    if (count <= INSERTION_MAX) {
        for (size_t i = s->begin + 1; i < s->end; i++) {
            sink(v, s->begin, i);
        }
        return -1;
    }
    if (s->tries == 0) {
        heapsort(v + s->begin, count);
        return -1;
    }
    if (s->unbalanced) {
        scatter(v + s->begin, count);
        s->tries--;
    }
    bool ascending;
    size_t pivot = choose_pivot(v, s, &ascending);
    if (ascending && !s->unbalanced && !s->disordered && repair(v, s)) return -1;
    bool repeated = s->begin > 0 && !less(v, s->begin - 1, pivot);
    swap(v, s->begin, pivot);
    if (repeated) {
        s->begin = partition(v, s, true);
        return 0;
    }
    s[1] = split(v, s);
    return 1;
}

void auth__sort_perms(struct auth_perm *perms, size_t count)
{
    /* Each span on the stack is at most half as long as the one before it was. */
    struct span stack[64] = {{.end = count, .tries = bit_length(count)}};
    for (int depth = 1; depth > 0;) {
        ASSERT(depth < 64);
        depth += step(perms, &stack[depth - 1]);
    }
}
