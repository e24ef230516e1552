/* The pieces of one response, from the events that a watcher has gathered. */
#include "watch/watch_int.h"

#include "pb/wire.h"

enum { ITEMS_FIRST = 64 };

int watch__grow(const struct alloc *a, void **block, size_t *cap, size_t size)
{
    size_t more = *cap == 0 ? ITEMS_FIRST : *cap * 2;
    void *grown = a->resize(a->arg, *block, *cap * size, more * size);
    if (grown == NULL) return E_NOMEM;
    *block = grown;
    *cap = more;
    return 0;
}

void watch__weigh(struct watch__weight *sum, const struct watch_event *e, size_t piece_bytes)
{
    sum->event_bytes += e->len;
    sum->prev_bytes += piece_bytes - e->len;
    if (e->main != sum->last) sum->deletion_bytes = 0;
    if (e->deletion) sum->deletion_bytes += piece_bytes;
    sum->last = e->main;
}

bool watch__ends_before(const struct watch__weight *sum, const struct watch_event *e, bool fragment)
{
    const size_t max = fragment ? WATCH_FRAGMENTS_SLICE_BYTES : WATCH_SLICE_BYTES;
    return e->main != sum->last && (sum->event_bytes >= max || sum->prev_bytes >= WATCH_PREV_BYTES);
}

/* Neighbours in memory become one piece. */
static int push_piece(struct watch_shard *s, struct bytes bytes, struct rcbuf *shared)
{
    if (s->piece_count > 0) {
        struct watch_piece *last = &s->pieces[s->piece_count - 1];
        if (last->shared == shared && last->bytes.data + last->bytes.len == bytes.data) {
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

static int add_pieces(struct watch_shard *s, const struct watch_watcher *w,
                      const struct watch_batch *b)
{
    const struct watch__hit *hits = w->group->hits;
    struct watch__weight sum = {0};
    for (size_t at = w->hit_first; at != 0; at = hits[at - 1].next) {
        for (size_t i = hits[at - 1].first; i <= hits[at - 1].last; i++) {
            const struct watch_event *e = &b->events[i];
            if (watch__ends_before(&sum, e, w->fragment)) return 0;
            watch__weigh(&sum, e, e->len);
            s->event_count++;
            int rc = push_piece(s, watch_event_piece(b, e), b->bytes);
            if (rc < 0) return rc;
        }
    }
    return 0;
}

int watch__pieces_make(struct watch_shard *s, const struct watch_watcher *w,
                       const struct watch_batch *b)
{
    s->piece_count = s->event_count = 0;
    int rc = w->prev_kv ? watch__prev_make(s, w) : add_pieces(s, w, b);
    if (rc < 0) return rc;
    if (!w->prev_kv) {
        share_or_copy(s, b);
        return 0;
    }
    const struct watch_paired *made = &w->group->with_prev;
    s->event_count = made->count;
    return push_piece(s, bytes_of(made->bytes->data, made->used), made->bytes);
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

void watch__pieces_release(struct watch_shard *s)
{
    if (s->piece_cap * sizeof *s->pieces <= WATCH_KEPT_BYTES) return;
    alloc_free(s->alloc, s->pieces, s->piece_cap * sizeof *s->pieces);
    s->pieces = NULL;
    s->piece_cap = 0;
}
