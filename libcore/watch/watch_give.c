/* Giving the events of a batch to the watchers of a group.
 *
 * Events are matched one by one; each watcher that is met gathers runs of neighbouring events. Live watchers get what they
 * gathered at the end of each revision, those of a sweep at the end of the portion, or when they have a thousand
 * revisions: so the events of a revision are always one response, and a history is few. A portion
 * with too many bytes is given in several responses.
 * A sweep may fall asleep between two watchers; its position moves when all have their portion. */
#include "watch/watch_int.h"

#include "pb/wire.h"

enum { FIELD_PREV_KV = 3, HITS_FIRST = 64, KEPT_BYTES = 64 * 1024 };

/* --- gathering ----------------------------------------------------------------------------------- */

static int grow(const struct alloc *a, void **block, size_t *cap, size_t size)
{
    size_t more = *cap == 0 ? HITS_FIRST : *cap * 2;
    void *grown = a->resize(a->arg, *block, *cap * size, more * size);
    if (grown == NULL) return E_NOMEM;
    *block = grown;
    *cap = more;
    return 0;
}

static void touch(struct watch_group *g, struct watch_watcher *w)
{
    if (!list_empty(&w->touched)) return;
    w->hit_first = 0;
    w->revs = 0;
    list_push_back(&g->touched, &w->touched);
}

/* It leaves at the end of the portion, and comes again for what it has gathered and not got. */
static void mark_leaving(struct watch_watcher *w, int rc, int64_t next)
{
    w->leaving = true;
    w->leave_rc = rc;
    w->next = next;
    w->hit_first = 0;
}

static int push_hit(struct watch_shard *s, struct watch_group *g, struct watch_watcher *w, size_t i)
{
    if (w->hit_first != 0 && g->hits[w->hit_last - 1].last + 1 == i) {
        g->hits[w->hit_last - 1].last = i;
        return 0;
    }
    if (g->hit_count == g->hit_cap) {
        void *v = g->hits;
        if (grow(s->alloc, &v, &g->hit_cap, sizeof *g->hits) < 0) return E_NOMEM;
        g->hits = v;
    }
    g->hits[g->hit_count++] = (struct watch__hit){.first = i, .last = i};
    if (w->hit_first == 0) {
        w->hit_first = g->hit_count;
    } else {
        g->hits[w->hit_last - 1].next = g->hit_count;
    }
    w->hit_last = g->hit_count;
    return 0;
}

/* --- pieces -------------------------------------------------------------------------------------- */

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
        if (grow(s->alloc, &v, &s->piece_cap, sizeof *s->pieces) < 0) return E_NOMEM;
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
    /* A large deletion is not sifted, and a copy for each watcher of a part could cost more. */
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

/* Watchers of the same keys come one behind the other: what a deletion of a range has taken away is read and kept once for all. */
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

/* Makes the next response of what the watcher has gathered. */
static int make_pieces(struct watch_shard *s, const struct watch_watcher *w,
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

/* --- giving -------------------------------------------------------------------------------------- */

/* One of the events that a watcher has gathered. */
struct spot {
    size_t hit; /* + 1 */
    size_t event;
};

static struct spot spot_of(const struct watch_group *g, const struct watch_watcher *w, size_t n)
{
    for (size_t at = w->hit_first;; at = g->hits[at - 1].next) {
        ASSERT(at != 0);
        const struct watch__hit *h = &g->hits[at - 1];
        if (n <= h->last - h->first) return (struct spot){at, h->first + n};
        n -= h->last - h->first + 1;
    }
}

static void forget_through(struct watch_group *g, struct watch_watcher *w, struct spot last)
{
    struct watch__hit *h = &g->hits[last.hit - 1];
    w->hit_first = last.event == h->last ? h->next : last.hit;
    h->first = last.event + 1;
    w->next = g->batch->events[last.event].main + 1;
}

static int send_pieces(struct watch_shard *s, struct watch_group *g, struct watch_watcher *w)
{
    const struct spot last = spot_of(g, w, s->event_count - 1);
    const int64_t rev = g->batch->events[last.event].main;
    const struct watch_out out = {.revision = g->live ? rev : mvcc_revision(s->mvcc),
                                  .last = rev,
                                  .pieces = s->pieces,
                                  .piece_count = s->piece_count,
                                  .count = s->event_count};
    int rc = s->opts.sink.events(s->opts.sink.arg, w, &out);
    if (rc == 0) forget_through(g, w, last);
    return rc;
}

/* Gives one response. Returns false if the group has to sleep, or is deferred. */
static bool give_one(struct watch_shard *s, struct watch_group *g, struct watch_watcher *w)
{
    if (w->hit_first == 0 || w->leaving) return true;
    const struct watch_sink *sink = &s->opts.sink;
    const struct watch_batch *b = g->batch;
    int64_t first = b->events[g->hits[w->hit_first - 1].first].main;
    int rc = sink->writable(sink->arg, w->stream) ? make_pieces(s, w, b) : E_AGAIN;
    if (rc == 0) rc = send_pieces(s, g, w);
    if (rc == E_AGAIN && (g->deferred || watch__may_sleep(g))) return false;
    if (rc == E_INTR) rc = E_NOMEM; /* a view was too old: once more */
    if (rc < 0) mark_leaving(w, rc, first);
    return true;
}

/* A thousand revisions are a response, whether or not filters left any of their events. */
static void count_revision(struct watch_group *g, struct watch_watcher *w, int64_t rev)
{
    if (w->revs > 0 && w->rev_last == rev) return;
    w->rev_last = rev;
    if (++w->revs == WATCH_RESPONSE_REVISIONS) g->response_full = true;
}

static void meet(struct watch_shard *s, struct watch_group *g, struct watch_watcher *w, size_t i)
{
    const struct watch_event *e = &g->batch->events[i];
    if (e->main < w->next || w->leaving) return;
    touch(g, w);
    if (!g->live) count_revision(g, w, e->main);
    if (e->deletion ? w->no_delete : w->no_put) return;
    if (push_hit(s, g, w, i) == 0) return;
    int64_t first = w->hit_first == 0 ? e->main
                                      : g->batch->events[g->hits[w->hit_first - 1].first].main;
    mark_leaving(w, E_NOMEM, first);
    list_remove(&w->touched); /* it leaves first, before the group can fall asleep */
    list_push_front(&g->touched, &w->touched);
}

/* Gives the touched watchers their responses in turn, so that they can share each of them. Returns
 * false if give_one() does. */
static bool give_touched(struct watch_shard *s, struct watch_group *g)
{
    while (!list_empty(&g->touched)) {
        struct watch_watcher *w = LIST_OBJECT(g->touched.next, struct watch_watcher, touched);
        if (!give_one(s, g, w)) return false;
        list_remove(&w->touched);
        if (w->hit_first != 0) list_push_back(&g->touched, &w->touched);
        if (w->leaving) watch__leave(w);
    }
    g->hit_count = 0;
    return true;
}

static size_t meet_all(struct watch_shard *s, struct watch_group *g, size_t i)
{
    struct watch__cover c;
    size_t met = 0;
    struct bytes key = watch_event_key(g->batch, &g->batch->events[i]);
    struct watch_watcher *first = watch__cover_first(&g->index, key, &c);
    for (; first != NULL; first = watch__cover_next(&g->index, &c)) {
        for (struct watch_watcher *w = first; w != NULL; w = w->same_next) {
            meet(s, g, w, i);
            met++;
        }
    }
    return met;
}

static void shrink(struct watch_shard *s, bool more_slices)
{
    prev_close(s);
    if (s->piece_cap * sizeof *s->pieces > KEPT_BYTES) {
        alloc_free(s->alloc, s->pieces, s->piece_cap * sizeof *s->pieces);
        s->pieces = NULL;
        s->piece_cap = 0;
    }
    if (s->scratch.cap > (more_slices ? (size_t)WATCH_SLICE_BYTES : KEPT_BYTES)) {
        buf_deinit(&s->scratch);
        buf_init(&s->scratch, s->alloc, INT32_MAX);
    }
}

static bool is_enough(const struct watch_group *g, size_t met, size_t events)
{
    if (!g->live) return met >= WATCH_SWEEP_HITS || g->response_full;
    return met >= WATCH_STEP_HITS || events >= WATCH_STEP_EVENTS;
}

static bool has_more(const struct watch_group *g, int64_t until)
{
    return g->at < g->batch->count && g->batch->events[g->at].main <= until;
}

/* Matches the next portion of the batch. */
static void gather(struct watch_shard *s, struct watch_group *g, int64_t until)
{
    const struct watch_event *events = g->batch->events;
    size_t met = 0;
    g->response_full = false;
    for (size_t start = g->at; has_more(g, until); g->at++) {
        bool border = g->at > start && events[g->at].main != events[g->at - 1].main;
        if (border && g->live && !give_touched(s, g)) break;
        if (border && is_enough(g, met, g->at - start)) break;
        if (g->count > 0) met += meet_all(s, g, g->at);
    }
}

int watch__give(struct watch_shard *s, struct watch_group *g, int64_t until)
{
    const struct watch_batch *b = g->batch;
    ASSERT(b != NULL);
    if (list_empty(&g->touched)) gather(s, g, until);
    bool given = !g->deferred && give_touched(s, g);
    shrink(s, b->to < until);
    if (g->deferred) {
        g->deferred = false;
        if (g->live) g->pos = b->events[g->at - 1].main;
        watch__group_drop_slice(g);
        return 1;
    }
    watch__large_leave(s, g);
    if (!given) {
        watch__sleep(s, g);
        return 1;
    }
    watch__group_forget_prev(g);
    if (g->hit_cap * sizeof *g->hits > KEPT_BYTES) watch__group_free_hits(s, g);
    if (has_more(g, until)) {
        g->pos = b->events[g->at].main;
        return 1;
    }
    g->pos = (b->to < until ? b->to : until) + 1;
    return 0;
}
