/* RangeStream: the rows of a range in chunks, all at the revision of the first.
 *
 * The first chunk has 10 rows; the next is doubled when a chunk weighed less than half of --max-request-bytes, and halved
 * when it weighed more than twice that. All but the last hold rows only; the last has header, more and count. Each
 * chunk is a Range with a view of its own (rpc_range.c), so its memory is bounded however much it weighs; when a
 * compaction passes by, the next chunk is Compacted. */
#include "rpc/rpc_range_int.h"

#include "env/failpoint.h"

enum { FIRST_CHUNK_ROWS = 10, FIELD_RESPONSE = 1 };

struct stream {
    struct rpc_range *r; /* the present chunk; NULL behind the last */
    struct rpc_range
        *last;      /* the chunk that reached the limit, while `r` counts the keys behind it */
    int64_t limit;  /* of the whole stream; 0: none; below: all in one chunk */
    int64_t sent;   /* rows */
    int64_t header; /* revision of the last message's header */
};

static void measure(struct rpc_call *c);

void rpc__range_stream_drop(struct rpc_call *c)
{
    struct stream *s = c->state;
    if (s == NULL) return;
    rpc__range_free(s->r);
    rpc__range_free(s->last);
    grpc_pool_put(c->t->pool, s, sizeof *s);
}

static int64_t within_limit(const struct stream *s, int64_t rows)
{
    return s->limit != 0 && rows > s->limit - s->sent ? s->limit - s->sent : rows;
}

static int64_t next_rows(const struct rpc_range *r)
{
    uint64_t target = r->t->member->request_bytes_max;
    int64_t rows = r->opts.limit;
    if (r->emit.kv_bytes < target / 2) return rows * 2;
    return r->emit.kv_bytes > target * 2 && rows > 1 ? rows / 2 : rows;
}

/* The chunk behind the measured one. */
static int make_next(struct stream *s, struct rpc_range **out)
{
    struct rpc_range *r = s->r;
    struct buf *key = &r->t->out;
    buf_reset(key);
    int rc = mvcc_view_lock_keys(&r->view);
    if (rc < 0) return rc;
    struct bytes last = BYTES_EMPTY;
    rc = mvcc_view_key(&r->view, &r->emit.last, &last);
    if (rc == 0) rc = buf_put_bytes(key, last);
    mvcc_view_unlock_keys(&r->view);
    mvcc_view_rest(&r->view);
    if (rc == 0) rc = buf_put_u8(key, 0); /* the least key behind the last */
    if (rc < 0) return rc;
    *out = rpc__range_from(r, buf_bytes(key));
    if (*out == NULL) return E_NOMEM;
    struct mvcc_range_opts *o = &(*out)->opts;
    o->limit = within_limit(s, next_rows(r));
    o->count_only = o->limit == 0;
    o->no_count = !o->count_only;
    return 0;
}

/* Takes `r`. */
static int send_chunk(struct rpc_call *c, struct rpc_range *r)
{
    int rc = rpc__range_send(c, r, FIELD_RESPONSE);
    if (rc <= 0) rpc__range_free(r);
    return rc < 0 ? rc : 0;
}

static int send_last(struct rpc_call *c)
{
    struct stream *s = c->state;
    struct rpc_range *last = s->last != NULL ? s->last : s->r;
    uint64_t beyond = s->r->opts.count_only ? s->r->range.count : 0;
    if (last != s->r) rpc__range_free(s->r);
    s->r = s->last = NULL;
    rpc__range_set_ends(last, s->header, (uint64_t)s->sent + beyond);
    return send_chunk(c, last);
}

static int chunk_done(struct rpc_call *c)
{
    struct stream *s = c->state;
    struct rpc_range *r = s->r, *next = NULL;
    rpc__timed_part(c);
    s->sent += (int64_t)r->range.row_count;
    if (!r->range.more) return send_last(c);
    int rc = make_next(s, &next);
    if (rc < 0) return rc;
    s->r = next;
    if (s->sent != s->limit) return send_chunk(c, r);
    s->last = r;
    return 0;
}

static void next_chunk(struct rpc_call *c)
{
    struct stream *s = c->state;
    FAILPOINT("beforeRangeStreamChunk");
    rpc__timed_look(c);
    int rc = mvcc_view_open(c->t->member->mvcc, s->r->revision, &s->r->view);
    if (rc < 0) {
        rpc__fail(c, rc);
        return;
    }
    rpc__range_begin(s->r);
    measure(c);
}

static void measure(struct rpc_call *c)
{
    struct stream *s = c->state;
    int rc = rpc__range_measure(c, s->r);
    if (rc == 0) rc = chunk_done(c);
    if (rc > 0) {
        rpc__fetch_yield(&s->r->emit.place.fetch, c, measure);
    } else if (rc < 0) {
        rpc__fail(c, rc);
    } else if (s->r == NULL) {
        rpc__finish(c, 0);
    } else if (rpc__writable(c)) {
        rpc__yield(c, next_chunk);
    } else {
        c->on_writable = next_chunk;
    }
}

static void first_view(struct rpc_call *c)
{
    struct stream *s = c->state;
    s->header = s->r->view.current;
    FAILPOINT("beforeRangeStreamChunk");
    s->r->revision = s->r->view.rev;
    rpc__range_begin(s->r);
    measure(c);
}

void rpc__kv_range_stream(struct rpc_call *c, struct bytes msg)
{
    struct rpc_range *r = rpc__range_new(c, msg, true);
    if (r == NULL) return;
    struct stream *s = grpc_pool_get(c->t->pool, sizeof *s);
    if (s == NULL) {
        rpc__range_free(r);
        rpc__fail(c, E_NOMEM);
        return;
    }
    *s = (struct stream){.r = r, .limit = r->opts.limit};
    r->opts.limit = within_limit(s, FIRST_CHUNK_ROWS);
    r->opts.no_count = !r->opts.count_only;
    c->state = s;
    c->timed.request = RPC_REQUEST_RANGE;
    rpc__open_view(c, r, first_view);
}
