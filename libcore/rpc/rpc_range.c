/* Range: from a view to an answer.
 *
 * The index is walked in slices between which other requests of this thread are served. A small answer is made in one
 * piece. A large one is a source: pass one has added up the length of its rows, pass two copies them out frame by frame
 * as the client makes room, and holds no read transaction while it waits. Rows in order of keys are measured as the
 * walk finds them and found again in pass two, so that an answer of any length costs a window of rows.
 * To find each row twice takes twice the time, so chunks of streams are copied in pass one, up to COPIED_BYTES_MAX a thread. */
#include "rpc/rpc_int.h"

#include "apply/check.h"
#include "base/assert.h"
#include "etcdserverpb.pb-c.h"
#include "rpc/rpc_ahead.h"
#include "rpc/rpc_row.h"

enum {
    ONE_PIECE_BYTES_MAX = 48 *
                          1024, /* below it an answer is copied, which is cheaper than a source */
    ONE_PIECE_ROWS_MAX = 64, /* so many are not measured first: with them it mostly is one piece */
    ROWS_PER_SLICE = 256,    /* rows measured before other requests have their turn */
    COPIED_PER_SLICE_BYTES = GRPC_PULL_BYTES, /* as much as a round of the loop sends */
    ROWS_KEPT_MAX = 2 * MVCC_SLICE_KEYS,      /* a shorter answer needs no second walk */
    COPIED_BYTES_MAX = 8 * 1024 * 1024,
    ROWS_SHED_MIN = 4 * ROWS_KEPT_MAX,
    STEPS_PER_PULL = 8 /* walks that find no row, before what was found is sent */
};

/* Fields of RangeResponse. */
enum { FIELD_KVS = 2, FIELD_MORE = 3, FIELD_COUNT = 4 };

/* --- the request --------------------------------------------------------------------------------- */

static void to_opts(const Etcdserverpb__RangeRequest *q, struct mvcc_range_opts *o)
{
    *o = (struct mvcc_range_opts){.key = bytes_of(q->key.data, q->key.len),
                                  .end = bytes_of(q->range_end.data, q->range_end.len),
                                  .window = ROWS_KEPT_MAX,
                                  .limit = q->limit,
                                  .order = (enum mvcc_sort_order)q->sort_order,
                                  .target = (enum mvcc_sort_target)q->sort_target,
                                  .mod_min = q->min_mod_revision,
                                  .mod_max = q->max_mod_revision,
                                  .create_min = q->min_create_revision,
                                  .create_max = q->max_create_revision,
                                  .count_only = q->count_only,
                                  .keys_only = q->keys_only};
}

/* Short of memory: of several keys only a count, and as few as fit into one piece while that is no worse. */
static bool sheds_range(const struct rpc_thread *t, const Etcdserverpb__RangeRequest *q)
{
    if (q->range_end.len == 0 || q->count_only) return false;
    bool few = q->limit > 0 && q->limit <= ONE_PIECE_ROWS_MAX;
    return rpc__sheds(t, few ? RPC_SHED_GROWTH : RPC_SHED_LARGE);
}

/* A block with copies of key and end. */
static struct rpc_range *range_of(struct rpc_thread *t, const struct mvcc_range_opts *o)
{
    size_t bytes = sizeof(struct rpc_range) + o->key.len + o->end.len;
    struct rpc_range *r = grpc_pool_get(t->pool, bytes);
    if (r == NULL) return NULL;
    *r = (struct rpc_range){.t = t, .opts = *o, .bytes = bytes};
    buf_init(&r->emit.copy, t->alloc, COPIED_BYTES_MAX);
    uint8_t *room = (uint8_t *)(r + 1);
    if (o->key.len > 0) memcpy(room, o->key.data, o->key.len);
    if (o->end.len > 0) memcpy(room + o->key.len, o->end.data, o->end.len);
    r->opts.key.data = room;
    r->opts.end.data = room + o->key.len;
    return r;
}

struct rpc_range *rpc__range_new(struct rpc_call *c, struct bytes msg, bool stream)
{
    struct mvcc_range_opts opts;
    Etcdserverpb__RangeRequest *q = rpc__unpack(c, &etcdserverpb__range_request__descriptor, msg);
    if (q == NULL) return NULL;
    int rc = stream ? apply_check_range_stream(q) : apply_check_range(q);
    if (!q->serializable && rpc__is_learner(c->t)) rc = E_NOT_SUPPORTED_FOR_LEARNER;
    if (rc == 0 && sheds_range(c->t, q)) rc = E_MEMORY_LIMIT;
    to_opts(q, &opts);
    struct rpc_range *r = rc == 0 ? range_of(c->t, &opts) : NULL;
    if (r == NULL) {
        rpc__fail(c, rc == 0 ? E_NOMEM : rc);
        return NULL;
    }
    r->revision = q->revision;
    r->serializable = q->serializable;
    r->emit.copies = stream;
    return r;
}

struct rpc_range *rpc__range_from(const struct rpc_range *r, struct bytes key)
{
    struct mvcc_range_opts opts = r->opts;
    opts.key = key;
    struct rpc_range *rest = range_of(r->t, &opts);
    if (rest == NULL) return NULL;
    rest->revision = r->revision;
    rest->emit.copies = true;
    return rest;
}

static void drop_ahead(struct rpc_range *r)
{
    rpc__ahead_end(r->emit.ahead);
    r->emit.ahead = NULL;
}

static void drop_copy(struct rpc_range *r)
{
    drop_ahead(r);
    r->t->copied_bytes -= r->emit.copy.cap;
    r->emit.copies = false;
    buf_deinit(&r->emit.copy);
}

static void close_view(struct rpc_range *r)
{
    mvcc_range_deinit(&r->range);
    mvcc_view_close(&r->view);
    r->begun = false;
}

void rpc__range_free(struct rpc_range *r)
{
    if (r == NULL) return;
    if (r->begun) close_view(r);
    if (r->emit.copies) drop_copy(r);
    grpc_pool_put(r->t->pool, r, r->bytes);
}

/* --- the view -------------------------------------------------------------------------------------- */

/* Continues after an attempt to open the view. The right is checked against permissions that are at
 * least as new as the view, and before the view's own error. */
static void view_opened(struct rpc_call *c, int rc)
{
    struct rpc_range *r = c->read.range;
    int denied = rpc__permit_read(c, r->opts.key, r->opts.end);
    if (denied == 0) rpc__timed_look(c);
    if (denied < 0 && rc == 0) mvcc_view_close(&r->view);
    if (denied < 0 || rc < 0) {
        rpc__fail(c, denied < 0 ? denied : rc);
    } else {
        c->read.go(c);
    }
}

static void after_round(struct rpc_call *c)
{
    struct rpc_range *r = c->read.range;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
    } else {
        view_opened(c, mvcc_view_open(c->t->member->mvcc, r->revision, &r->view));
    }
}

void rpc__open_view(struct rpc_call *c, struct rpc_range *r, void (*go)(struct rpc_call *c))
{
    const struct rpc_member *m = c->t->member;
    int rc = r->serializable ? mvcc_view_open(m->mvcc, r->revision, &r->view)
                             : node_read_view(m->node, m->mvcc, r->revision, &r->view);
    c->read.range = r;
    c->read.go = go;
    if (rc == NODE_READ_ROUND) {
        rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), after_round);
    } else {
        view_opened(c, rc);
    }
}

int rpc__row_shown(struct mvcc_view *v, const struct mvcc_row *row, struct rpc_showing how,
                   struct bytes *head, struct bytes *lease)
{
    struct backend_brief brief;
    struct bytes tail = BYTES_EMPTY;
    *lease = BYTES_EMPTY;
    if (!how.keys_only && !how.length_only) return mvcc_view_kv(v, row, head, NULL);
    int rc = mvcc_view_brief(v, row, how.keys_only ? BACKEND_NEED_FIELDS : BACKEND_NEED_LENGTH,
                             &brief, NULL);
    if (rc < 0) return rc;
    *head = (struct bytes){.data = NULL, .len = brief.whole_bytes};
    if (how.keys_only) rc = mvcc_kv_strip(brief.bytes, head, &tail);
    if (how.keeps_lease) *lease = tail;
    return rc;
}

/* --- pass one: how long ------------------------------------------------------------------------- */

static int row_shown(struct rpc_range *r, size_t i, bool length_only, struct bytes *head,
                     struct bytes *lease)
{
    *head = r->opts.keys_only ? mvcc_range_bare(&r->range, i) : BYTES_EMPTY;
    *lease = BYTES_EMPTY;
    if (head->len > 0) return 0;
    const struct rpc_showing how = {.keys_only = r->opts.keys_only,
                                    .keeps_lease = r->opts.target == MVCC_SORT_VALUE,
                                    .length_only = length_only};
    return rpc__row_shown(&r->view, mvcc_range_row(&r->range, i), how, head, lease);
}

/* One that keeps ever more rows, to sort them, is given up when memory is short. */
static int walk_on(struct rpc_range *r)
{
    if (r->range.row_cap > ROWS_SHED_MIN && rpc__sheds(r->t, RPC_SHED_LARGE)) return E_MEMORY_LIMIT;
    return mvcc_range_step(&r->range, MVCC_SLICE_KEYS, NULL);
}

static int put_row(struct buf *out, struct bytes head, struct bytes lease)
{
    int rc = pb_put_len(out, FIELD_KVS, head.len + lease.len);
    if (rc == 0) rc = buf_put_bytes(out, head);
    return rc == 0 ? buf_put_bytes(out, lease) : rc;
}

/* Counts what an operation on the copy, which returned `rc`, has added to its capacity. */
static void copy_changed(struct rpc_range *r, size_t old_cap, int rc)
{
    r->t->copied_bytes += r->emit.copy.cap - old_cap;
    if (rc < 0 || r->t->copied_bytes > COPIED_BYTES_MAX) drop_copy(r);
}

static void copy_row(struct rpc_range *r, struct bytes head, struct bytes lease)
{
    const size_t cap = r->emit.copy.cap;
    copy_changed(r, cap, put_row(&r->emit.copy, head, lease));
}

void rpc__range_begin(struct rpc_range *r)
{
    mvcc_range_init(&r->range, &r->view, &r->opts);
    r->begun = true;
    if (r->emit.row_bytes == 0) return;
    /* A copy that grows by doubling is moved several times, and leaves holes in the heap. */
    ASSERT(r->emit.copies && r->emit.copy.cap == 0 && r->opts.limit >= 0);
    const uint64_t bytes = r->emit.row_bytes * (uint64_t)r->opts.limit;
    copy_changed(r, 0, buf_reserve(&r->emit.copy, (size_t)(bytes + bytes / 4)));
}

int rpc__range_measure(struct rpc_range *r)
{
    struct rpc_emit *e = &r->emit;
    int rc = e->at == mvcc_range_ready(&r->range) ? walk_on(r) : 0;
    if (rc < 0) return rc;
    size_t ready = mvcc_range_ready(&r->range);
    if (e->copies && !r->opts.keys_only && e->ahead == NULL)
        e->ahead = rpc__ahead_begin(r->t, &r->range, e->at, e->row_bytes);
    const size_t slice_end = e->copy.len + COPIED_PER_SLICE_BYTES;
    for (size_t n = 0; n < ROWS_PER_SLICE && e->copy.len < slice_end && e->at < ready;
         n++, e->at++) {
        struct bytes head = rpc__ahead_row(e->ahead, e->at);
        struct bytes lease = BYTES_EMPTY;
        if (head.len == 0) rc = row_shown(r, e->at, !e->copies, &head, &lease);
        if (rc < 0) return rc;
        e->kv_bytes += pb_len_size(FIELD_KVS, head.len + lease.len);
        if (e->copies) copy_row(r, head, lease);
        e->last = *mvcc_range_row(&r->range, e->at);
    }
    if (e->at == ready) drop_ahead(r);
    mvcc_view_rest(&r->view);
    return e->at < ready || r->range.state != MVCC_RANGE_DONE;
}

void rpc__range_set_ends(struct rpc_range *r, int64_t revision, uint64_t count)
{
    struct rpc_emit *e = &r->emit;
    struct rpc_header h = rpc__header(r->t, revision);
    uint8_t *at = pb_write_len(e->head, 1, rpc__header_size(&h));
    e->head_len = (size_t)(rpc__header_write(&h, at) - e->head);
    at = e->tail;
    if (r->range.more) at = pb_write_uint(at, FIELD_MORE, 1);
    if (count != 0) at = pb_write_uint(at, FIELD_COUNT, count);
    e->tail_len = (size_t)(at - e->tail);
}

/* Makes the whole answer in the thread's buffer. 1 when it is larger than one piece may be. */
static int make_one_piece(struct rpc_range *r)
{
    const struct rpc_emit *e = &r->emit;
    struct buf *out = &r->t->out;
    if (e->kv_bytes > ONE_PIECE_BYTES_MAX || mvcc_range_let_go(&r->range)) return 1;
    buf_reset(out);
    int rc = buf_put(out, e->head, e->head_len);
    for (size_t i = 0; i < r->range.row_count && rc == 0; i++) {
        struct bytes head = BYTES_EMPTY;
        struct bytes lease = BYTES_EMPTY;
        rc = row_shown(r, i, false, &head, &lease);
        if (rc == 0 && out->len + head.len + lease.len > ONE_PIECE_BYTES_MAX) return 1;
        if (rc == 0) rc = put_row(out, head, lease);
    }
    if (rc == 0) rc = buf_put(out, e->tail, e->tail_len);
    return rc;
}

/* --- pass two: a source -------------------------------------------------------------------------- */

static size_t take(uint8_t *out, size_t cap, const uint8_t *data, size_t len, size_t *at)
{
    size_t n = len - *at < cap ? len - *at : cap;
    if (n > 0) memcpy(out, data + *at, n);
    *at += n;
    return n;
}

/* Copies what fits of the present row: its tag and length, the row, the kept lease. */
static int pull_row(struct rpc_range *r, uint8_t *out, size_t cap, size_t *used)
{
    struct rpc_emit *e = &r->emit;
    struct bytes head = BYTES_EMPTY;
    struct bytes lease = BYTES_EMPTY;
    int rc = row_shown(r, e->at, false, &head, &lease);
    if (rc < 0) return rc;
    uint8_t prefix[1 + PB_VARINT_BYTES_MAX];
    size_t prefix_len = (size_t)(pb_write_len(prefix, FIELD_KVS, head.len + lease.len) - prefix);
    const struct bytes parts[] = {bytes_of(prefix, prefix_len), head, lease};
    size_t skip = e->row_at;
    size_t total = prefix_len + head.len + lease.len;
    for (size_t i = 0; i < 3 && *used < cap; i++) {
        size_t at = skip < parts[i].len ? skip : parts[i].len;
        skip -= at;
        size_t n = take(out + *used, cap - *used, parts[i].data, parts[i].len, &at);
        *used += n;
        e->row_at += n;
    }
    if (e->row_at == total) {
        e->row_at = 0;
        e->at++;
    }
    return 0;
}

/* Copies rows, walking on where none is ready. */
static int pull_rows(struct rpc_range *r, uint8_t *out, size_t cap, size_t *used)
{
    struct rpc_emit *e = &r->emit;
    struct mvcc_range *range = &r->range;
    size_t steps = 0;
    int rc = 0;
    while (rc >= 0 && *used < cap && e->at < range->row_count) {
        if (e->at < mvcc_range_ready(range)) {
            rc = pull_row(r, out, cap, used);
        } else if (steps++ < STEPS_PER_PULL || *used == 0) {
            rc = mvcc_range_step(range, MVCC_SLICE_KEYS, NULL);
        } else {
            return 0;
        }
    }
    return rc;
}

static int source_pull(void *arg, uint8_t *out, size_t cap)
{
    struct rpc_range *r = arg;
    struct rpc_emit *e = &r->emit;
    size_t used = take(out, cap, e->head, e->head_len, &e->head_at);
    int rc = mvcc_view_resume(&r->view);
    if (rc < 0) return rc;
    rc = pull_rows(r, out, cap, &used);
    mvcc_view_suspend(&r->view);
    if (rc < 0) return rc;
    if (e->at == r->range.row_count)
        used += take(out + used, cap - used, e->tail, e->tail_len, &e->tail_at);
    return (int)used;
}

static int copy_pull(void *arg, uint8_t *out, size_t cap)
{
    struct rpc_emit *e = &((struct rpc_range *)arg)->emit;
    size_t used = take(out, cap, e->head, e->head_len, &e->head_at);
    used += take(out + used, cap - used, e->copy.data, e->copy.len, &e->row_at);
    return (int)(used + take(out + used, cap - used, e->tail, e->tail_len, &e->tail_at));
}

static void source_release(void *arg)
{
    rpc__range_free(arg);
}

static uint64_t measured_bytes(const struct rpc_emit *e)
{
    return e->head_len + e->kv_bytes + e->tail_len;
}

static int send_source(struct rpc_call *c, struct rpc_range *r)
{
    const struct grpc_source source = {.len = measured_bytes(&r->emit),
                                       .pull = r->emit.copies ? copy_pull : source_pull,
                                       .release = source_release,
                                       .arg = r};
    r->emit.at = 0;
    if (mvcc_range_let_go(&r->range)) mvcc_range_again(&r->range);
    mvcc_view_suspend(&r->view);
    if (r->emit.copies) close_view(r);
    int rc = rpc__send_source(c, &source);
    return rc < 0 ? rc : 1;
}

static void put_into_field(struct rpc_emit *e, uint32_t field)
{
    size_t len = (size_t)measured_bytes(e), prefix_len = pb_len_size(field, len) - len;
    ASSERT(prefix_len + e->head_len <= sizeof e->head);
    memmove(e->head + prefix_len, e->head, e->head_len);
    (void)pb_write_len(e->head, field, len);
    e->head_len += prefix_len;
}

int rpc__range_send(struct rpc_call *c, struct rpc_range *r, uint32_t field)
{
    if (field != 0) put_into_field(&r->emit, field);
    int rc = make_one_piece(r);
    if (rc < 0) return rc;
    rpc__output(c);
    rc = rc == 0 ? rpc__send(c, buf_bytes(&c->t->out)) : send_source(c, r);
    c->timed.bytes = measured_bytes(&r->emit);
    if (rc >= 0) rpc__count_sent(c, c->timed.bytes);
    return rc;
}

/* --- the steps of a Range -------------------------------------------------------------------------- */

static void walked(struct rpc_call *c)
{
    struct rpc_range *r = c->state;
    c->timed.rows = r->range.row_count;
    c->timed.count = (int64_t)r->range.count;
    rpc__range_set_ends(r, r->view.current, r->range.count);
}

static void measure(struct rpc_call *c)
{
    int rc = rpc__range_measure(c->state);
    if (rc > 0) {
        rpc__yield(c, measure);
        return;
    }
    if (rc == 0) {
        walked(c);
        rc = rpc__range_send(c, c->state, 0);
    }
    if (rc > 0) c->state = NULL;
    rpc__output(c);
    rpc__finish(c, rc < 0 ? rc : 0);
}

/* Most answers are a few small rows, which are not measured first. */
static void begin_walk(struct rpc_call *c)
{
    struct rpc_range *r = c->state;
    rpc__range_begin(r);
    int rc = walk_on(r);
    if (rc == 0) {
        walked(c);
        rc = r->range.row_count <= ONE_PIECE_ROWS_MAX ? make_one_piece(r) : 1;
    }
    if (rc < 0) {
        rpc__fail(c, rc);
    } else if (rc == 0) {
        rpc__reply(c, buf_bytes(&c->t->out));
    } else {
        measure(c);
    }
}

void rpc__kv_range(struct rpc_call *c, struct bytes msg)
{
    struct rpc_range *r = rpc__range_new(c, msg, false);
    if (r == NULL) return;
    c->state = r;
    c->timed.request = RPC_REQUEST_RANGE;
    c->timed.range = r;
    rpc__open_view(c, r, begin_walk);
}

void rpc__range_drop(struct rpc_call *c)
{
    rpc__range_free(c->state);
}
