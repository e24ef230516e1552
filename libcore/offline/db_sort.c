/* Sorting on disk; see db_sort.h.
 *
 * The block holds records from its front on and their places from its end down, so neither needs a bound of its own.
 * A place carries eight bytes of its record, those behind what all records of the block have in common: most comparisons
 * end there. Runs lie one behind the other in the file, a record being its length (u32, little-endian) and its bytes. */
#include "offline/db_sort.h"

#include <stdio.h>
#include <sys/random.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/heap.h"

enum {
    LENGTH_BYTES = 4,
    WINDOW_BYTES_MIN = 2048,
    INSERT_MAX = 4,
    BUCKET_BITS = 12,
    AHEAD = 16,
    TIED_MIN = 16,  /* fewer places with equal heads are sorted by their records */
    LEVELS_MAX = 8, /* and so are any that are left after this many heads */
    PATH_BYTES_MAX = 4096
};

struct place {
    uint64_t head; /* bytes behind the common front, as a big-endian number */
    uint32_t at;   /* of the length word, in the block */
};

struct run {
    struct heap_item item; /* first */
    uint64_t at, end;      /* in the file: of what is not in the window yet */
    struct buf window;
    size_t used; /* of the window */
    struct bytes record;
    uint64_t head;
};

struct offline_sort {
    const struct offline_opts *o;
    uint8_t *block;
    size_t block_bytes;
    size_t data_bytes;  /* from the front */
    size_t place_count; /* from the end down */
    struct place
        *order; /* sorted places, while they are given out or written; first of `place_count` */
    size_t given;
    struct disk_file *file;
    uint64_t file_bytes;
    struct buf overflow; /* continues the file, once that has taken no more */
    uint64_t run_at[OFFLINE_SORT_RUNS_MAX + 1];
    size_t run_count;
    struct run *runs;   /* while merging */
    struct heap heap;   /* of runs, the least first */
    struct buf current; /* the record given last, which its run's window may lose */
    uint64_t count;
    bool ended;
    bool by_heads; /* places with equal heads count as equal */
};

/* --- the block ----------------------------------------------------------------------------------------- */

int offline_sort_new(const struct offline_opts *o, size_t memory_bytes, struct offline_sort **out,
                     struct errmsg *em)
{
    struct offline_sort *s = alloc_zero(o->alloc, sizeof *s);
    size_t bytes = memory_bytes != 0 ? memory_bytes : OFFLINE_SORT_BYTES;
    if (s != NULL) {
        s->o = o;
        s->block_bytes = bytes / sizeof(struct place) * sizeof(struct place);
        s->block = alloc_new(o->alloc, s->block_bytes);
        buf_init(&s->overflow, o->alloc, SIZE_MAX / 2); /* OFFLINE_SORT_RUNS_MAX limits it */
        buf_init(&s->current, o->alloc, OFFLINE_SORT_RECORD_BYTES_MAX);
    }
    if (s == NULL || s->block == NULL) {
        offline_sort_free(s);
        errmsg_set(em, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    *out = s;
    return 0;
}

static void merge_end(struct offline_sort *s)
{
    const struct alloc *a = s->o->alloc;
    for (size_t i = 0; s->runs != NULL && i < s->run_count; i++)
        buf_deinit(&s->runs[i].window);
    alloc_free(a, s->runs, s->run_count * sizeof *s->runs);
    heap_deinit(&s->heap);
}

void offline_sort_free(struct offline_sort *s)
{
    if (s == NULL) return;
    const struct alloc *a = s->o->alloc;
    merge_end(s);
    if (s->file != NULL) s->o->disk->close(s->o->disk->arg, s->file);
    buf_deinit(&s->current);
    buf_deinit(&s->overflow);
    alloc_free(a, s->block, s->block_bytes);
    alloc_free(a, s, sizeof *s);
}

static struct bytes record_at(const struct offline_sort *s, uint32_t at)
{
    return bytes_of(s->block + at + LENGTH_BYTES, endian_load_le32(s->block + at));
}

static uint64_t head_of(struct bytes record, size_t skip)
{
    uint8_t head[8] = {0};
    size_t left = record.len > skip ? record.len - skip : 0;
    if (left > 0) memcpy(head, record.data + skip, left < 8 ? left : 8);
    return endian_load_be64(head);
}

/* --- sorting the block ----------------------------------------------------------------------------------- */

static bool comes_before(const struct offline_sort *s, const struct place *a, const struct place *b)
{
    if (s->by_heads || a->head != b->head) return a->head < b->head;
    return bytes_cmp(record_at(s, a->at), record_at(s, b->at)) < 0;
}

/* How many bytes all records begin with alike. */
static size_t common_front(const struct offline_sort *s, const struct place *p, size_t count)
{
    struct bytes first = record_at(s, p[0].at);
    size_t common = first.len;
    for (size_t i = 1; i < count && common > 0; i++) {
        struct bytes r = record_at(s, p[i].at);
        size_t n = 0;
        while (n < common && n < r.len && r.data[n] == first.data[n])
            n++;
        common = n;
    }
    return common;
}

static void insert_sort(const struct offline_sort *s, struct place *p, size_t n)
{
    for (size_t i = 1; i < n; i++) {
        struct place x = p[i];
        size_t j = i;
        for (; j > 0 && comes_before(s, &x, &p[j - 1]); j--)
            p[j] = p[j - 1];
        p[j] = x;
    }
}

static void merge_two(const struct offline_sort *s, const struct place *from, size_t mid, size_t n,
                      struct place *to)
{
    size_t a = 0, b = mid;
    while (a < mid && b < n) { /* by arithmetic: a branch would be guessed wrong every other time */
        size_t second = comes_before(s, &from[b], &from[a]);
        *to++ = from[a + (b - a) * second];
        a += 1 - second;
        b += second;
    }
    memcpy(to, from + (a < mid ? a : b), (mid - a + n - b) * sizeof *to);
}

/* Sorts the places by merging, bottom up, between `p` and a scratch of the same size. */
static void merge_sort(const struct offline_sort *s, struct place *p, size_t n,
                       struct place *scratch)
{
    for (size_t i = 0; i < n; i += INSERT_MAX)
        insert_sort(s, p + i, n - i < INSERT_MAX ? n - i : INSERT_MAX);
    struct place *from = p, *to = scratch;
    for (size_t width = INSERT_MAX; width < n; width *= 2) {
        for (size_t i = 0; i < n; i += 2 * width) {
            size_t len = n - i < 2 * width ? n - i : 2 * width;
            merge_two(s, from + i, len < width ? len : width, len, to + i);
        }
        struct place *swap = from;
        from = to;
        to = swap;
    }
    if (from != p) memcpy(p, from, n * sizeof *p);
}

/* Divides the places by their first bits, which saves most of the merging of hashes. */
static void bucket_sort(const struct offline_sort *s, struct place *p, size_t n,
                        struct place *scratch)
{
    enum { BUCKETS = 1 << BUCKET_BITS, SHIFT = 64 - BUCKET_BITS };
    uint32_t next[BUCKETS + 1] = {0};
    memcpy(scratch, p, n * sizeof *p);
    for (size_t i = 0; i < n; i++)
        next[(scratch[i].head >> SHIFT) + 1]++;
    for (size_t b = 1; b < BUCKETS; b++)
        next[b] += next[b - 1];
    for (size_t i = 0; i < n; i++)
        p[next[scratch[i].head >> SHIFT]++] = scratch[i];
    for (size_t b = 0, from = 0; from < n; from = next[b++])
        merge_sort(s, p + from, next[b] - from, scratch);
}

static void sort_by_heads(struct offline_sort *s, struct place *p, size_t n, struct place *scratch)
{
    const size_t common = common_front(s, p, n);
    for (size_t i = 0; i < n; i++)
        p[i].head = head_of(record_at(s, p[i].at), common);
    s->by_heads = true;
    (n < (1 << BUCKET_BITS) ? merge_sort : bucket_sort)(s, p, n, scratch);
    s->by_heads = false;
}

/* Places with equal heads are sorted again by their next bytes.
 * `ends` holds the end of the places of each level, which are in the order of their heads. */
static void sort_by_levels(struct offline_sort *s, struct place *p, size_t n, struct place *scratch)
{
    size_t ends[LEVELS_MAX] = {n}, level = 0;
    sort_by_heads(s, p, n, scratch);
    for (size_t at = 0; at < n;) {
        while (at == ends[level])
            level--;
        size_t tied = 1;
        while (at + tied < ends[level] && p[at + tied].head == p[at].head)
            tied++;
        if (tied >= TIED_MIN && level + 1 < LEVELS_MAX) {
            sort_by_heads(s, p + at, tied, scratch);
            ends[++level] = at + tied;
            continue;
        }
        if (tied > 1) merge_sort(s, p + at, tied, scratch);
        at += tied;
    }
}

/* Puts the places into the order of their arrival, and returns true, if that is sorted. */
static bool take_as_sorted(const struct offline_sort *s, struct place *p, size_t n)
{
    for (size_t i = 1; i < n; i++) {
        if (bytes_cmp(record_at(s, p[i].at), record_at(s, p[i - 1].at)) > 0) return false;
    }
    for (size_t i = 0; i < n / 2; i++) {
        const struct place swap = p[i];
        p[i] = p[n - 1 - i];
        p[n - 1 - i] = swap;
    }
    return true;
}

static int sort_places(struct offline_sort *s, struct errmsg *em)
{
    size_t n = s->place_count;
    struct place *p =
        (struct place *)(void *)(s->block + s->block_bytes - n * sizeof(struct place));
    s->order = p;
    if (take_as_sorted(s, p, n)) return 0;
    struct place *scratch = alloc_new(s->o->alloc, n * sizeof *scratch);
    if (scratch == NULL) {
        errmsg_set(em, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    sort_by_levels(s, p, n, scratch);
    alloc_free(s->o->alloc, scratch, n * sizeof *scratch);
    return 0;
}

/* --- runs on disk ----------------------------------------------------------------------------------------- */

static int disk_failed(const char *path, int rc, struct errmsg *em)
{
    errmsg_set(em, "temporary file in %s: %s", path, err_text(rc));
    return rc;
}

static const char *temp_dir(const struct offline_sort *s)
{
    return s->o->temp_dir != NULL ? s->o->temp_dir : "/tmp";
}

static int open_file(struct offline_sort *s)
{
    const struct disk *d = s->o->disk;
    char path[PATH_BYTES_MAX];
    uint64_t name = 0;
    /* Not os_rand, for which etcd-ctl would have to load libsodium at every start. */
    if (getrandom(&name, sizeof name, 0) < 0) return E_IO;
    int n =
        snprintf(path, sizeof path, "%s/etcd-sort.%016llx", temp_dir(s), (unsigned long long)name);
    if (n < 0 || (size_t)n >= sizeof path) return E_TOOBIG;
    int rc = d->open(d->arg, path, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, 0600, &s->file);
    return rc < 0 ? rc : d->unlink(d->arg, path);
}

static int append(struct offline_sort *s, struct bytes data)
{
    if (s->overflow.len == 0) {
        int rc = s->file == NULL ? open_file(s) : 0;
        if (rc == 0) rc = s->o->disk->write(s->o->disk->arg, s->file, s->file_bytes, data);
        if (rc == 0) s->file_bytes += data.len;
        if (rc == 0 || rc == E_INTR || rc == E_NOMEM) return rc;
    }
    return buf_put_bytes(&s->overflow, data);
}

/* Reads exactly `len` of the bytes that append() has taken. */
static int read_back(const struct offline_sort *s, uint64_t at, uint8_t *to, size_t len)
{
    size_t got = 0;
    if (at < s->file_bytes) {
        const size_t want = len < s->file_bytes - at ? len : (size_t)(s->file_bytes - at);
        const int rc = s->o->disk->read(s->o->disk->arg, s->file, at, to, want, &got);
        if (rc < 0 || got != want) return rc < 0 ? rc : E_IO;
    }
    if (got < len) memcpy(to + got, s->overflow.data + (at + got - s->file_bytes), len - got);
    return 0;
}

static int put_file(struct offline_sort *s, struct buf *out, size_t bytes_max, struct errmsg *em)
{
    if (out->len <= bytes_max) return 0;
    int rc = append(s, buf_bytes(out));
    if (rc < 0) return disk_failed(temp_dir(s), rc, em);
    buf_reset(out);
    return 0;
}

/* Writes the sorted block as a run and empties it. */
static int write_run(struct offline_sort *s, struct errmsg *em)
{
    struct buf out;
    buf_init(&out, s->o->alloc, SIZE_MAX / 2);
    if (s->run_count == OFFLINE_SORT_RUNS_MAX) return disk_failed(temp_dir(s), E_TOOBIG, em);
    int rc = sort_places(s, em);
    for (size_t i = 0; i < s->place_count && rc == 0; i++) {
        if (i + AHEAD < s->place_count) __builtin_prefetch(s->block + s->order[i + AHEAD].at);
        struct bytes r = record_at(s, s->order[i].at);
        rc = buf_put(&out, r.data - LENGTH_BYTES, r.len + LENGTH_BYTES);
        if (rc == 0) rc = put_file(s, &out, (size_t)1 << 18, em);
    }
    if (rc == 0) rc = put_file(s, &out, 0, em);
    buf_deinit(&out);
    if (rc < 0) return rc;
    s->run_at[++s->run_count] = s->file_bytes + s->overflow.len;
    s->data_bytes = 0;
    s->place_count = 0;
    return 0;
}

int offline_sort_put(struct offline_sort *s, struct bytes record, struct errmsg *em)
{
    ASSERT(!s->ended);
    size_t need = LENGTH_BYTES + record.len + sizeof(struct place);
    if (record.len > OFFLINE_SORT_RECORD_BYTES_MAX || need > s->block_bytes) {
        errmsg_set(em, "a key of %zu bytes: %s", record.len, err_text(E_TOOBIG));
        return E_TOOBIG;
    }
    size_t used = s->data_bytes + s->place_count * sizeof(struct place);
    if (need > s->block_bytes - used) {
        int rc = write_run(s, em);
        if (rc < 0) return rc;
    }
    uint32_t at = (uint32_t)s->data_bytes;
    endian_store_le32(s->block + at, (uint32_t)record.len);
    if (record.len > 0) memcpy(s->block + at + LENGTH_BYTES, record.data, record.len);
    s->data_bytes += LENGTH_BYTES + record.len;
    s->place_count++;
    struct place p = {.at = at};
    memcpy(s->block + s->block_bytes - s->place_count * sizeof p, &p, sizeof p);
    s->count++;
    return 0;
}

/* --- merging ------------------------------------------------------------------------------------------------ */

/* Makes at least `need` bytes of the run available behind `used`; fewer at its end. */
static int fill_window(struct offline_sort *s, struct run *r, size_t need)
{
    size_t left = r->window.len - r->used;
    if (left >= need || r->at == r->end) return 0;
    buf_consume(&r->window, r->used);
    r->used = 0;
    size_t share = OFFLINE_SORT_MERGE_BYTES / s->run_count;
    if (share < WINDOW_BYTES_MIN) share = WINDOW_BYTES_MIN;
    if (share < need) share = need;
    size_t want = share - left;
    if (want > r->end - r->at) want = (size_t)(r->end - r->at);
    int rc = buf_reserve(&r->window, want);
    if (rc == 0) rc = read_back(s, r->at, r->window.data + r->window.len, want);
    if (rc < 0) return rc;
    r->window.len += want;
    r->at += want;
    return 0;
}

/* The run's next record; E_NOTFOUND at its end. */
static int advance(struct offline_sort *s, struct run *r)
{
    int rc = fill_window(s, r, LENGTH_BYTES);
    if (rc < 0) return rc;
    if (r->window.len - r->used < LENGTH_BYTES) return E_NOTFOUND;
    size_t len = endian_load_le32(r->window.data + r->used);
    rc = fill_window(s, r, LENGTH_BYTES + len);
    if (rc < 0) return rc;
    if (r->window.len - r->used < LENGTH_BYTES + len) return E_IO;
    r->record = bytes_of(r->window.data + r->used + LENGTH_BYTES, len);
    r->head = head_of(r->record, 0);
    r->used += LENGTH_BYTES + len;
    return 0;
}

static bool run_before(const struct heap_item *a, const struct heap_item *b)
{
    const struct run *x = (const struct run *)a, *y = (const struct run *)b;
    if (x->head != y->head) return x->head < y->head;
    return bytes_cmp(x->record, y->record) < 0;
}

static int merge_begin(struct offline_sort *s)
{
    const struct alloc *a = s->o->alloc;
    alloc_free(a, s->block, s->block_bytes);
    s->block = NULL;
    s->runs = alloc_zero(a, s->run_count * sizeof *s->runs);
    heap_init(&s->heap, a, run_before);
    if (s->runs == NULL) return E_NOMEM;
    for (size_t i = 0; i < s->run_count; i++)
        buf_init(&s->runs[i].window, a, (size_t)2 * OFFLINE_SORT_RECORD_BYTES_MAX);
    for (size_t i = 0; i < s->run_count; i++) {
        struct run *r = &s->runs[i];
        r->at = s->run_at[i];
        r->end = s->run_at[i + 1];
        int rc = advance(s, r);
        if (rc == 0) rc = heap_push(&s->heap, &r->item);
        if (rc < 0) return rc == E_NOTFOUND ? E_IO : rc;
    }
    return 0;
}

int offline_sort_end(struct offline_sort *s, struct errmsg *em)
{
    ASSERT(!s->ended);
    s->ended = true;
    if (s->run_count == 0) return sort_places(s, em);
    int rc = s->place_count > 0 ? write_run(s, em) : 0;
    if (rc < 0) return rc;
    rc = merge_begin(s);
    return rc < 0 ? disk_failed(temp_dir(s), rc, em) : 0;
}

static int next_merged(struct offline_sort *s, struct bytes *record, struct errmsg *em)
{
    struct run *r = (struct run *)heap_first(&s->heap);
    if (r == NULL) return E_NOTFOUND;
    buf_reset(&s->current);
    int rc = buf_put_bytes(&s->current, r->record);
    if (rc == 0) rc = advance(s, r);
    if (rc < 0 && rc != E_NOTFOUND) return disk_failed(temp_dir(s), rc, em);
    (rc == 0 ? heap_update : heap_remove)(&s->heap, &r->item);
    *record = buf_bytes(&s->current);
    return 0;
}

int offline_sort_next(struct offline_sort *s, struct bytes *record, struct errmsg *em)
{
    ASSERT(s->ended);
    if (s->run_count > 0) return next_merged(s, record, em);
    if (s->given == s->place_count) return E_NOTFOUND;
    *record = record_at(s, s->order[s->given++].at);
    return 0;
}

uint64_t offline_sort_count(const struct offline_sort *s)
{
    return s->count;
}

size_t offline_sort_runs(const struct offline_sort *s)
{
    return s->run_count;
}

bool offline_sort_overflows(const struct offline_sort *s)
{
    return s->overflow.len > 0;
}
