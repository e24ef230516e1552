/* The pieces of one response: the events that a watcher has gathered, and their previous values. */
#include "watch/watch_int.h"

#include "pb/wire.h"

enum { FIELD_PREV_KV = 3, ITEMS_FIRST = 64 };

int watch__grow(const struct alloc *a, void **block, size_t *cap, size_t size)
{
    size_t more = *cap == 0 ? ITEMS_FIRST : *cap * 2;
    void *grown = a->resize(a->arg, *block, *cap * size, more * size);
    if (grown == NULL) return E_NOMEM;
    *block = grown;
    *cap = more;
    return 0;
}

static void prev_close(struct watch_shard *s)
{
    if (s->prev_rev != 0) mvcc_view_close(&s->prev_view);
    s->prev_rev = 0;
}

/* The key's row as of the revision before; E_NOTFOUND when there is none, or compaction took it.
 * For live watchers the shard's pin has kept it. */
static int prev_kv(struct watch_shard *s, const struct watch_group *g, const struct watch_event *e,
                   struct bytes *kv)
{
    int64_t rev = e->main - 1;
    if (e->creation || rev <= 0) return E_NOTFOUND;
    if (s->prev_rev != rev) {
        prev_close(s);
        int rc = g->live ? mvcc_view_open_kept(s->mvcc, rev, &s->prev_view)
                         : mvcc_view_open(s->mvcc, rev, &s->prev_view);
        if (rc < 0) return rc == E_COMPACTED ? E_NOTFOUND : rc;
        s->prev_rev = rev;
    }
    struct mvcc_row row;
    int rc = mvcc_view_get(&s->prev_view, watch_event_key(g->batch, e), &row);
    return rc < 0 ? rc : mvcc_view_kv(&s->prev_view, &row, kv, NULL);
}

/* An event with its previous value, which `prev` is if `has_prev`. */
struct paired {
    struct bytes piece, body, prev;
    bool has_prev;
    size_t len;
};

static int pair_with_prev(struct watch_shard *s, const struct watch_group *g,
                          const struct watch_event *e, struct paired *out)
{
    struct paired p = {.piece = watch_event_piece(g->batch, e)};
    int rc = prev_kv(s, g, e, &p.prev);
    if (rc < 0 && rc != E_NOTFOUND) return rc;
    p.has_prev = rc == 0;
    p.body = bytes_of(p.piece.data + e->body, p.piece.len - e->body);
    p.len = p.piece.len;
    if (p.has_prev)
        p.len = pb_len_size(WATCH_FIELD_EVENT, p.body.len + pb_len_size(FIELD_PREV_KV, p.prev.len));
    *out = p;
    return 0;
}

/* Writes `p->len` bytes. */
static void write_paired(uint8_t *at, const struct paired *p)
{
    if (!p->has_prev) {
        memcpy(at, p->piece.data, p->piece.len);
        return;
    }
    at = pb_write_len(at, WATCH_FIELD_EVENT, p->body.len + pb_len_size(FIELD_PREV_KV, p->prev.len));
    memcpy(at, p->body.data, p->body.len);
    (void)pb_write_bytes(at + p->body.len, FIELD_PREV_KV, p->prev);
}

/* A response in the making. A slice does not bound it: it may be a batch of the ring, or have been
 * read for a watcher with `fragment`. */
struct weight {
    size_t event_bytes, prev_bytes;
    size_t deletion_bytes; /* in the last revision, with the previous values */
    int64_t last;          /* revision */
};

static void weigh(struct weight *sum, const struct watch_event *e, size_t piece_bytes)
{
    sum->event_bytes += e->len;
    sum->prev_bytes += piece_bytes - e->len;
    if (e->main != sum->last) sum->deletion_bytes = 0;
    if (e->deletion) sum->deletion_bytes += piece_bytes;
    sum->last = e->main;
}

static bool ends_before(const struct weight *sum, const struct watch_event *e, bool fragment)
{
    const size_t max = fragment ? WATCH_FRAGMENTS_SLICE_BYTES : WATCH_SLICE_BYTES;
    return e->main != sum->last && (sum->event_bytes >= max || sum->prev_bytes >= WATCH_PREV_BYTES);
}

/* Appends to scratch the event with its previous value; nothing when it has none. */
static int put_prev(struct watch_shard *s, const struct watch_group *g, const struct watch_event *e)
{
    struct paired p;
    int rc = pair_with_prev(s, g, e, &p);
    if (rc < 0 || !p.has_prev) return rc;
    rc = buf_reserve(&s->scratch, p.len);
    if (rc < 0) return rc;
    write_paired(s->scratch.data + s->scratch.len, &p);
    s->scratch.len += p.len;
    return 0;
}

/* Neighbours in memory become one piece. Those of scratch always are neighbours. */
static int push_piece(struct watch_shard *s, struct bytes bytes, struct rcbuf *shared)
{
    if (s->piece_count > 0) {
        struct watch_piece *last = &s->pieces[s->piece_count - 1];
        if (last->shared == shared &&
            (shared == NULL || last->bytes.data + last->bytes.len == bytes.data)) {
            last->bytes.len += bytes.len;
            return 0;
        }
    }
    if (s->piece_count == s->piece_cap) {
        void *v = s->pieces;
        if (watch__grow(s->alloc, &v, &s->piece_cap, sizeof *s->pieces) < 0) return E_NOMEM;
        s->pieces = v;
    }
    s->pieces[s->piece_count++] = (struct watch_piece){bytes, shared};
    return 0;
}

/* A piece of scratch is known by its length first: the buffer may still move. */
static int add_piece(struct watch_shard *s, const struct watch_watcher *w,
                     const struct watch_batch *b, const struct watch_event *e, struct weight *sum)
{
    size_t before = s->scratch.len;
    int rc = w->prev_kv ? put_prev(s, w->group, e) : 0;
    if (rc < 0) return rc;
    const size_t paired = s->scratch.len - before;
    s->event_count++;
    weigh(sum, e, paired > 0 ? paired : e->len);
    if (paired > 0) return push_piece(s, bytes_of(NULL, paired), NULL);
    return push_piece(s, watch_event_piece(b, e), b->bytes);
}

static void settle_scratch(struct watch_shard *s)
{
    size_t at = 0;
    for (size_t i = 0; i < s->piece_count; i++) {
        if (s->pieces[i].bytes.data != NULL) continue;
        s->pieces[i].bytes.data = s->scratch.data + at;
        at += s->pieces[i].bytes.len;
    }
}

/* A slow stream must not keep a large batch alive for a small part of it: such a part is copied. */
static void share_or_copy(struct watch_shard *s, const struct watch_batch *b)
{
    size_t shared = 0;
    for (size_t i = 0; i < s->piece_count; i++)
        shared += s->pieces[i].shared != NULL ? s->pieces[i].bytes.len : 0;
    if (shared * WATCH_SHARE_PART >= watch_batch_bytes(b)) return;
    /* Of a large deletion, a copy for each watcher of a part could cost more than the batch. */
    if (watch__is_large(s, shared * WATCH_SHARE_PART) && b->from == b->to) return;
    for (size_t i = 0; i < s->piece_count; i++)
        s->pieces[i].shared = NULL;
}

/* Appends `e`, one of events that have `all_bytes`. A previous value is mostly as long as the new
 * one, so the buffer begins with twice the events' length. */
static int append_paired(struct watch_shard *s, struct watch_group *g, const struct watch_event *e,
                         size_t all_bytes, struct weight *sum)
{
    struct watch_paired *out = &g->with_prev;
    struct paired p;
    int rc = pair_with_prev(s, g, e, &p);
    if (rc < 0) return rc;
    if (out->bytes == NULL || out->bytes->len - out->used < p.len) {
        const size_t later = all_bytes - sum->event_bytes - e->len;
        const size_t more = later == 0 ? 0 : 2 * later + out->used;
        rc = rcbuf_resize(s->alloc, &out->bytes, out->used + p.len + more);
        if (rc < 0) return rc;
    }
    write_paired(out->bytes->data + out->used, &p);
    out->used += p.len;
    out->count++;
    weigh(sum, e, p.len);
    return 0;
}

/* Continues `with_prev`, which has the first events of `h`, with the other shards. Returns 1 if it
 * is now complete. Errors: E_AGAIN. */
static int join_prev(struct watch_shard *s, struct watch_group *g, struct watch__hit h)
{
    const struct watch_event *first = &g->batch->events[h.first];
    const struct watch_event *last = &g->batch->events[h.last];
    const struct watch_large_key key = {
        .kind = WATCH_LARGE_PREV,
        .rev = first->main,
        .events = bytes_of(g->batch->bytes->data + first->at, last->at + last->len - first->at),
        .choice = g->with_prev_choice,
        .source = g->batch->bytes};
    const enum watch_role role = watch__large_join(s, g, key);
    g->deferred = role == WATCH_WAITS;
    if (role != WATCH_TAKES) return g->deferred ? E_AGAIN : 0;
    /* They differ if a compaction has taken the previous values from only one of the groups. */
    const struct watch_paired *made = &g->large[key.kind]->paired;
    if (made->used < g->with_prev.used ||
        memcmp(made->bytes->data, g->with_prev.bytes->data, g->with_prev.used) != 0)
        return 0;
    watch__group_forget_prev(g);
    g->with_prev = (struct watch_paired){rcbuf_ref(made->bytes), made->used, made->count};
    return 1;
}

static size_t gathered_bytes(const struct watch_group *g, const struct watch_watcher *w)
{
    size_t bytes = 0;
    for (size_t at = w->hit_first; at != 0; at = g->hits[at - 1].next) {
        const struct watch_event *last = &g->batch->events[g->hits[at - 1].last];
        bytes += last->at + last->len - g->batch->events[g->hits[at - 1].first].at;
    }
    return bytes;
}

/* Writes straight into the buffer that the streams will share. */
static int encode_with_prev(struct watch_shard *s, struct watch_group *g,
                            const struct watch_watcher *w)
{
    const struct watch_event *events = g->batch->events;
    const struct watch__hit *h = &g->hits[w->hit_first - 1];
    const size_t all_bytes = gathered_bytes(g, w);
    struct watch_paired *out = &g->with_prev;
    struct weight sum = {0};
    bool large = false;
    watch__group_forget_prev(g);
    int rc = append_paired(s, g, &events[h->first], all_bytes, &sum);
    for (size_t i = h->first + 1; i <= g->with_prev_of.last && rc == 0; i++) {
        if (i > h->last) {
            h = &g->hits[h->next - 1];
            i = h->first;
        }
        if (ends_before(&sum, &events[i], false)) break;
        if (!large && watch__is_large(s, sum.deletion_bytes)) {
            large = true;
            rc = join_prev(s, g, g->with_prev_of);
        }
        if (rc == 0) rc = append_paired(s, g, &events[i], all_bytes, &sum);
    }
    if (rc == 0 && out->used < out->bytes->len - out->bytes->len / 4)
        rc = rcbuf_resize(s->alloc, &out->bytes, out->used);
    if (rc < 0) watch__group_forget_prev(g);
    watch__large_offer(s, g, WATCH_LARGE_PREV);
    return rc < 0 ? rc : 0;
}

static int compare_keys(const struct watch_batch *b, size_t i, size_t j)
{
    return bytes_cmp(watch_event_key(b, &b->events[i]), watch_event_key(b, &b->events[j]));
}

/* Describes what the watcher has gathered, of the run from its first event to its last. */
static struct watch_choice choice_of(const struct watch_group *g, const struct watch_watcher *w)
{
    const size_t first = g->hits[w->hit_first - 1].first;
    struct watch_choice c = {0};
    if (w->hit_first == w->hit_last) return c;
    for (size_t at = w->hit_first; at != 0; at = g->hits[at - 1].next) {
        for (size_t i = g->hits[at - 1].first; i <= g->hits[at - 1].last; i++) {
            if (compare_keys(g->batch, i, first + c.lowest) < 0) c.lowest = i - first;
            if (compare_keys(g->batch, i, first + c.highest) > 0) c.highest = i - first;
            c.deletions |= g->batch->events[i].deletion;
            c.puts |= !g->batch->events[i].deletion;
        }
    }
    return c;
}

/* Watchers of the same keys follow each other, so their previous values are read only once. */
static int share_with_prev(struct watch_shard *s, const struct watch_watcher *w,
                           struct watch__hit h)
{
    struct watch_group *g = w->group;
    const struct watch_choice choice = choice_of(g, w);
    const struct watch_paired *made = &g->with_prev;
    bool known = made->bytes != NULL && g->with_prev_of.first == h.first &&
                 g->with_prev_of.last == h.last && watch_choice_eq(g->with_prev_choice, choice);
    g->with_prev_of = h;
    g->with_prev_choice = choice;
    int rc = known ? 0 : encode_with_prev(s, g, w);
    if (rc < 0) return rc;
    s->event_count = made->count;
    return push_piece(s, bytes_of(made->bytes->data, made->used), made->bytes);
}

static int add_pieces(struct watch_shard *s, const struct watch_watcher *w,
                      const struct watch_batch *b)
{
    const struct watch__hit *hits = w->group->hits;
    struct weight sum = {0};
    for (size_t at = w->hit_first; at != 0; at = hits[at - 1].next) {
        for (size_t i = hits[at - 1].first; i <= hits[at - 1].last; i++) {
            if (ends_before(&sum, &b->events[i], w->fragment)) return 0;
            int rc = add_piece(s, w, b, &b->events[i], &sum);
            if (rc < 0) return rc;
        }
    }
    return 0;
}

int watch__pieces_make(struct watch_shard *s, const struct watch_watcher *w,
                       const struct watch_batch *b)
{
    const struct watch__hit *hits = w->group->hits;
    const struct watch__hit run = {.first = hits[w->hit_first - 1].first,
                                   .last = hits[w->hit_last - 1].last};
    s->piece_count = s->event_count = 0;
    buf_reset(&s->scratch);
    if (w->prev_kv &&
        (w->hit_first == w->hit_last || b->events[run.first].main == b->events[run.last].main))
        return share_with_prev(s, w, run);
    int rc = add_pieces(s, w, b);
    if (rc < 0) return rc;
    settle_scratch(s);
    share_or_copy(s, b);
    return 0;
}

struct watch_piece watch_cursor_next(struct watch_cursor *c)
{
    if (c->at == c->piece->bytes.len) *c = (struct watch_cursor){c->piece + 1, 0};
    const uint8_t *event = c->piece->bytes.data + c->at;
    struct pb_reader r = pb_reader_of(bytes_of(event, c->piece->bytes.len - c->at));
    struct pb_field f;
    const int rc = pb_next(&r, &f);
    ASSERT(rc > 0);
    c->at += (size_t)(r.at - event);
    return (struct watch_piece){bytes_of(event, (size_t)(r.at - event)), c->piece->shared};
}

void watch__pieces_release(struct watch_shard *s, bool more_slices)
{
    prev_close(s);
    if (s->piece_cap * sizeof *s->pieces > WATCH_KEPT_BYTES) {
        alloc_free(s->alloc, s->pieces, s->piece_cap * sizeof *s->pieces);
        s->pieces = NULL;
        s->piece_cap = 0;
    }
    if (s->scratch.cap > (more_slices ? (size_t)WATCH_SLICE_BYTES : WATCH_KEPT_BYTES)) {
        buf_deinit(&s->scratch);
        buf_init(&s->scratch, s->alloc, INT32_MAX);
    }
}
