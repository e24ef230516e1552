/* A response with previous values.
 *
 * The values lie anywhere in the store, and one revision may need any number of them. So the group
 * pauses when a step has read its share, and continues with the same watcher in the next step.
 * It also pauses when a value has come from the disk, or would have to, so that the owner can fetch
 * the next ones together.
 *
 * Other watchers must not wait long for that. So the watcher moves to a lane (watch_lane.c) at
 * such a value, or if one revision has too many previous values, or too many bytes of them. */
#include "watch/watch_int.h"

#include "pb/wire.h"

enum {
    FIELD_PREV_KV = 3,
    LISTED_VISITS_MAX = 1024 /* events and watchers that watch_shard_prev_rows() looks at */
};

/* --- finding previous values ------------------------------------------------------------------ */

static void view_close(struct watch__prev_view *v)
{
    if (v->rev != 0) mvcc_view_close(&v->view);
    v->rev = 0;
}

/* Finds the key's row as of the revision before. Returns E_NOTFOUND if there is none, or if a
 * compaction has taken it. For live watchers the shard's pin has kept it. */
static int find_row(const struct watch_shard *s, const struct watch_group *g,
                    struct watch__prev_view *v, const struct watch_batch *b,
                    const struct watch_event *e, struct mvcc_row *out)
{
    const int64_t rev = e->main - 1;
    int rc = 0;
    if (e->creation || rev <= 0) return E_NOTFOUND;
    if (v->rev != rev) {
        view_close(v);
        rc = g->live ? mvcc_view_open_kept(s->mvcc, rev, &v->view)
                     : mvcc_view_open(s->mvcc, rev, &v->view);
        if (rc < 0) return rc == E_COMPACTED ? E_NOTFOUND : rc;
        v->rev = rev;
    }
    if (v->view.suspended) rc = mvcc_view_resume(&v->view);
    return rc < 0 ? rc : mvcc_view_get(&v->view, watch_event_key(b, e), out);
}

static bool may_read(const struct watch_shard *s, const struct watch_group *g)
{
    return s->prev.rows < s->opts.prev_rows_max && s->prev.bytes < WATCH_STEP_BYTES &&
           s->prev.allowed[g->reader] > 0;
}

/* A row that has been fetched is not tested, so the group gets past one that stays uncached. */
static bool would_wait(const struct watch_shard *s, struct watch_group *g,
                       const struct mvcc_row *row)
{
    return s->prev.allowed[g->reader] == WATCH_PREV_ANY && s->opts.is_cold != NULL &&
           s->opts.is_cold(s->opts.sink.arg) && !mvcc_view_is_cached(&g->prev_view.view, row);
}

/* Errors: E_AGAIN the row has to be fetched first; those of find_row() and of the store. */
static int read_prev(struct watch_shard *s, struct watch_group *g, const struct watch_event *e,
                     struct bytes *kv)
{
    struct mvcc_row row;
    int rc = find_row(s, g, &g->prev_view, g->batch, e, &row);
    s->prev.rows += !e->creation;
    if (rc < 0) return rc;
    size_t *allowed = &s->prev.allowed[g->reader];
    ASSERT(*allowed > 0);
    if (would_wait(s, g, &row)) {
        *allowed = 0;
        return E_AGAIN;
    }
    if (*allowed != WATCH_PREV_ANY) (*allowed)--;
    rc = mvcc_view_kv(&g->prev_view.view, &row, kv, NULL);
    if (rc == 0) s->prev.bytes += kv->len;
    g->prev_rows++;
    if (s->opts.has_waited != NULL && s->opts.has_waited(s->opts.sink.arg)) {
        *allowed = 0;
        s->prev.rows = s->opts.prev_rows_max;
    }
    return rc;
}

/* --- encoding --------------------------------------------------------------------------------- */

/* An event with its previous value, which `prev` is if `has_prev`. */
struct paired {
    struct bytes piece, body, prev;
    bool has_prev;
    size_t len;
};

static int pair_with_prev(struct watch_shard *s, struct watch_group *g, const struct watch_event *e,
                          struct paired *out)
{
    struct paired p = {.piece = watch_event_piece(g->batch, e)};
    int rc = read_prev(s, g, e, &p.prev);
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

/* Appends `e`. A previous value is mostly as long as the new one, so the buffer begins with twice
 * the events' length. */
static int append_paired(struct watch_shard *s, struct watch_group *g, const struct watch_event *e)
{
    struct watch_paired *out = &g->with_prev;
    struct watch__pairing *job = &g->pairing;
    struct paired p;
    int rc = pair_with_prev(s, g, e, &p);
    if (rc < 0) return rc;
    if (out->bytes == NULL || out->bytes->len - out->used < p.len) {
        const size_t later = job->all_bytes - job->sum.event_bytes - e->len;
        const size_t more = later == 0 ? 0 : 2 * later + out->used;
        rc = rcbuf_resize(s->alloc, &out->bytes, out->used + p.len + more);
        if (rc < 0) return rc;
    }
    write_paired(out->bytes->data + out->used, &p);
    out->used += p.len;
    out->count++;
    watch__weigh(&job->sum, e, p.len);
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

/* Returns the next of the events that a watcher has gathered; its `hit` is 0 after the last. */
static struct watch__spot spot_after(const struct watch_group *g, struct watch__spot at)
{
    const struct watch__hit *h = &g->hits[at.hit - 1];
    if (at.event < h->last) return (struct watch__spot){at.hit, at.event + 1};
    return (struct watch__spot){h->next, h->next != 0 ? g->hits[h->next - 1].first : 0};
}

static struct watch__spot first_spot(const struct watch_group *g, const struct watch_watcher *w)
{
    return (struct watch__spot){w->hit_first, g->hits[w->hit_first - 1].first};
}

/* Adds the next event. Returns 1 if the response is complete. Errors: as watch__prev_make(). */
static int encode_one(struct watch_shard *s, struct watch_group *g)
{
    struct watch__pairing *job = &g->pairing;
    const struct watch_event *e = &g->batch->events[job->at.event];
    if (watch__ends_before(&job->sum, e, false)) return 1;
    if (!job->large && watch__is_large(s, job->sum.deletion_bytes)) {
        /* Only a stream's own sweep is sure to keep the result until the stream takes it. */
        if (!g->own && watch__lane_take(s, g)) return E_AGAIN;
        job->large = true;
        const int joined = join_prev(s, g, g->with_prev_of);
        if (joined != 0) return joined;
    }
    if (!e->creation && !may_read(s, g)) return E_AGAIN;
    const int rc = append_paired(s, g, e);
    if (rc < 0 && rc != E_AGAIN) return rc;
    if (s->prev.allowed[g->reader] == 0 && watch__lane_take_or_queue(s, g)) return E_AGAIN;
    if (rc < 0) return rc;
    job->at = spot_after(g, job->at);
    return job->at.hit == 0;
}

/* Continues the pairing, straight into the buffer that the streams will share. Returns E_AGAIN with
 * the pairing still open if the step has read its share. */
static int encode(struct watch_shard *s, struct watch_group *g)
{
    struct watch__pairing *job = &g->pairing;
    struct watch_paired *out = &g->with_prev;
    int rc = 0;
    ASSERT(job->watcher != NULL);
    while (rc == 0)
        rc = encode_one(s, g);
    if (rc == E_AGAIN && !g->deferred) return rc;
    job->watcher = NULL;
    /* What another shard has made is already tight. */
    if (rc > 0 && out->used < out->bytes->len - out->bytes->len / 4)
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

static struct watch__hit run_of(const struct watch_group *g, const struct watch_watcher *w)
{
    return (struct watch__hit){.first = g->hits[w->hit_first - 1].first,
                               .last = g->hits[w->hit_last - 1].last};
}

/* Returns whether `rows` and the previous values that the watcher needs are more than `most`. */
static bool needs_more(const struct watch_watcher *w, size_t rows, size_t most)
{
    const struct watch_group *g = w->group;
    for (struct watch__spot at = first_spot(g, w); at.hit != 0; at = spot_after(g, at)) {
        if (!g->batch->events[at.event].creation && ++rows > most) return true;
    }
    return false;
}

void watch__shed_heavy(struct watch_shard *s, struct watch_group *g)
{
    if (g->reader != WATCH_READER_SWEEPS || g->own || !g->prev_kv || g->heavy) return;
    struct list *at = NULL;
    struct list *spare = NULL;
    LIST_EACH_SAFE(&g->touched, at, spare)
    {
        struct watch_watcher *w = LIST_OBJECT(at, struct watch_watcher, touched);
        if (w->hit_first == 0 || !needs_more(w, 0, s->opts.prev_rows_max)) continue;
        w->heavy = true;
        watch__requeue(w, &s->pending);
    }
}

/* Watchers of the same keys follow each other, so their previous values are read only once. */
int watch__prev_make(struct watch_shard *s, const struct watch_watcher *w)
{
    struct watch_group *g = w->group;
    if (g->pairing.watcher != NULL) {
        ASSERT(g->pairing.watcher == w);
        return encode(s, g);
    }
    const struct watch__hit run = run_of(g, w);
    const struct watch_choice choice = choice_of(g, w);
    if (g->with_prev.bytes != NULL && g->with_prev_of.first == run.first &&
        g->with_prev_of.last == run.last && watch_choice_eq(g->with_prev_choice, choice))
        return 0;
    watch__group_forget_prev(g);
    g->with_prev_of = run;
    g->with_prev_choice = choice;
    g->pairing = (struct watch__pairing){
        .watcher = w, .at = first_spot(g, w), .all_bytes = gathered_bytes(g, w)};
    if (g == &s->live && needs_more(w, g->prev_rows, s->opts.live_prev_rows_max) &&
        watch__lane_take(s, g))
        return E_AGAIN;
    return encode(s, g);
}

/* --- pauses ----------------------------------------------------------------------------------- */

/* The pin stays, so a compaction cannot take half of a revision's previous values. */
void watch__prev_rest(struct watch_group *g)
{
    struct watch__prev_view *v = &g->prev_view;
    if (g->pairing.watcher == NULL) view_close(v);
    if (v->rev != 0 && !v->view.suspended) mvcc_view_suspend(&v->view);
}

void watch__prev_abandon(struct watch_group *g)
{
    view_close(&g->prev_view);
    watch__group_forget_prev(g);
    if (g->pairing.watcher != NULL) watch__large_resign(g, WATCH_LARGE_PREV);
    g->pairing.watcher = NULL;
}

/* --- letting the owner fetch the rows first --------------------------------------------------- */

/* Returns the reader's group that runs next if that has paused, or NULL. */
static const struct watch_group *paused_group(const struct watch_shard *s, enum watch_reader reader)
{
    const struct watch_group *g =
        reader < WATCH_READER_LANE ? &s->live : s->lanes.at[reader - WATCH_READER_LANE];
    if (reader == WATCH_READER_SWEEPS) {
        if (list_empty(&s->sweeps)) return NULL;
        g = LIST_OBJECT(s->sweeps.next, const struct watch_group, link);
    }
    return g != NULL && g->pairing.watcher != NULL ? g : NULL;
}

enum watch_reader watch_shard_readers(const struct watch_shard *s)
{
    return s->lanes.count > 0 ? WATCH_READERS : WATCH_READER_LANE;
}

bool watch_shard_wants_prev(const struct watch_shard *s, enum watch_reader reader)
{
    const size_t allowed = s->prev.allowed[reader];
    const bool counting_down = allowed != 0 && allowed != WATCH_PREV_ANY;
    return !s->prev.held[reader] && !counting_down && paused_group(s, reader) != NULL;
}

void watch_shard_allow_prev(struct watch_shard *s, enum watch_reader reader, size_t rows)
{
    s->prev.allowed[reader] = rows;
    s->prev.held[reader] = rows == 0;
}

struct listing {
    struct watch__prev_view view;
    struct mvcc_row *rows;
    size_t count, count_max;
    size_t visits;
};

static bool has_room(struct listing *l)
{
    return l->count < l->count_max && ++l->visits <= LISTED_VISITS_MAX;
}

static void list_row(const struct watch_shard *s, const struct watch_group *g,
                     const struct watch_batch *b, size_t event, struct listing *l)
{
    l->count += find_row(s, g, &l->view, b, &b->events[event], &l->rows[l->count]) == 0;
}

static bool list_rows(const struct watch_shard *s, const struct watch_group *g,
                      struct watch__spot at, struct listing *l)
{
    for (; at.hit != 0; at = spot_after(g, at)) {
        if (!has_room(l)) return false;
        list_row(s, g, g->batch, at.event, l);
    }
    return true;
}

static bool is_wanted(const struct watch_group *g, const struct watch_batch *b, size_t event,
                      struct listing *l)
{
    const struct watch_event *e = &b->events[event];
    struct watch__cover c;
    const struct watch_watcher *first = watch__cover_first(&g->index, watch_event_key(b, e), &c);
    for (; first != NULL; first = watch__cover_next(&g->index, &c)) {
        for (const struct watch_watcher *w = first; w != NULL; w = w->same_next) {
            if (!has_room(l)) return false;
            if (w->prev_kv && e->main >= w->next && !(e->deletion ? w->no_delete : w->no_put))
                return true;
        }
    }
    return false;
}

/* A live group gathers one revision at a time, which mostly has one previous value. So this lists
 * those of the events that it has yet to match, in its batch and in the ring. */
static void list_later_rows(const struct watch_shard *s, const struct watch_group *g,
                            struct listing *l)
{
    const struct watch_batch *b = g->batch;
    for (size_t at = g->at; b != NULL && has_room(l);) {
        if (at < b->count) {
            if (is_wanted(g, b, at, l)) list_row(s, g, b, at, l);
            at++;
        } else {
            const int64_t next = b->to + 1;
            b = watch__ring_find(s, next);
            at = b != NULL ? watch_batch_find(b, next) : 0;
        }
    }
}

size_t watch_shard_prev_rows(const struct watch_shard *s, enum watch_reader reader,
                             struct mvcc_row *rows, size_t count_max)
{
    const struct watch_group *g = paused_group(s, reader);
    ASSERT(g != NULL);
    struct listing l = {.rows = rows, .count_max = count_max};
    struct watch__hit before = g->with_prev_of;
    bool more = list_rows(s, g, g->pairing.at, &l);
    for (const struct list *at = g->pairing.watcher->touched.next; more && at != &g->touched;
         at = at->next) {
        const struct watch_watcher *w = LIST_OBJECT(at, const struct watch_watcher, touched);
        more = ++l.visits <= LISTED_VISITS_MAX;
        if (!w->prev_kv || w->hit_first == 0) continue;
        const struct watch__hit run = run_of(g, w);
        if (run.first != before.first || run.last != before.last)
            more = list_rows(s, g, first_spot(g, w), &l);
        before = run;
    }
    if (more && g->live) list_later_rows(s, g, &l);
    view_close(&l.view);
    return l.count;
}
