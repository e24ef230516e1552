/* Range: from a view to an answer.
 *
 * The index is walked in slices between which other requests of this thread are served. A small answer is made in one
 * piece. A large one is a source: pass one has added up the length of its rows, pass two copies them out frame by frame
 * as the client makes room, and holds no read transaction while it waits. Rows in order of keys are measured as the
 * walk finds them and found again in pass two,
 * so that an answer of any length costs a window of rows. */
#include "rpc/rpc_range_int.h"

#include "apply/check.h"
#include "base/assert.h"
#include "etcdserverpb.pb-c.h"

enum {
    ROWS_KEPT_MAX = 2 * MVCC_SLICE_KEYS, /* a shorter answer needs no second walk */
    ROWS_SHED_MIN = 4 * ROWS_KEPT_MAX,
    SORT_STEPS_PER_JOB = 32, /* a few milliseconds */
    STEPS_PER_PULL = 8       /* walks that find no row, before what was found is sent */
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
                                  .count_only = q->count_only};
}

/* Short of memory: of several keys only a count, and as few as fit into one piece while that is no worse. */
static bool sheds_range(const struct rpc_thread *t, const Etcdserverpb__RangeRequest *q)
{
    if (q->range_end.len == 0 || q->count_only) return false;
    bool few = q->limit > 0 && q->limit <= RPC_ONE_PIECE_ROWS_MAX;
    return rpc__sheds(t, few ? RPC_SHED_GROWTH : RPC_SHED_LARGE);
}

/* A block with copies of key and end. */
static struct rpc_range *range_of(struct rpc_thread *t, const struct mvcc_range_opts *o)
{
    size_t bytes = sizeof(struct rpc_range) + o->key.len + o->end.len;
    struct rpc_range *r = grpc_pool_get(t->pool, bytes);
    if (r == NULL) return NULL;
    *r = (struct rpc_range){.t = t, .opts = *o, .bytes = bytes};
    r->emit.place.fetch.t = t;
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
    if (rc == 0 && !c->unshed && sheds_range(c->t, q)) rc = E_MEMORY_LIMIT;
    to_opts(q, &opts);
    struct rpc_range *r = rc == 0 ? range_of(c->t, &opts) : NULL;
    if (r == NULL) {
        rpc__fail(c, rc == 0 ? E_NOMEM : rc);
        return NULL;
    }
    r->revision = q->revision;
    r->serializable = q->serializable;
    r->keys_only = q->keys_only;
    return r;
}

struct rpc_range *rpc__range_from(const struct rpc_range *r, struct bytes key)
{
    struct mvcc_range_opts opts = r->opts;
    opts.key = key;
    struct rpc_range *rest = range_of(r->t, &opts);
    if (rest == NULL) return NULL;
    rest->revision = r->revision;
    rest->keys_only = r->keys_only;
    rest->in_frames = !r->keys_only;
    rest->emit.place.fetch.jobs_left = r->emit.place.fetch.jobs_left;
    return rest;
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
    rpc__ahead_end(r->emit.ahead);
    rpc__place_deinit(&r->emit.place);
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

/* --- pass one: how long ------------------------------------------------------------------------- */

/* Describes the rows that are ready. */
static struct rpc_rows rows_of(struct rpc_range *r)
{
    return (struct rpc_rows){.view = &r->view,
                             .range = &r->range,
                             .end = mvcc_range_ready(&r->range),
                             .field = FIELD_KVS,
                             .keys_only = r->keys_only};
}

/* One that keeps ever more rows, to sort them, is given up when memory is short. */
static int walk_on(struct rpc_range *r)
{
    if (r->range.row_cap > ROWS_SHED_MIN && rpc__sheds(r->t, RPC_SHED_LARGE)) return E_MEMORY_LIMIT;
    return mvcc_range_step(&r->range, MVCC_SLICE_KEYS, NULL);
}

void rpc__range_begin(struct rpc_range *r)
{
    mvcc_range_init(&r->range, &r->view, &r->opts);
    r->begun = true;
}

int rpc__range_measure(const struct rpc_call *c, struct rpc_range *r)
{
    struct rpc_emit *e = &r->emit;
    int rc = e->place.at == mvcc_range_ready(&r->range) ? walk_on(r) : 0;
    if (rc < 0) return rc;
    struct rpc_rows rows = rows_of(r);
    rows.may_repeat = rpc__source_may_repeat(c);
    rows.verifies = (r->range.row_count == 1 && !rows.may_repeat) || rpc__store_is_damaged(r->t);
    rows.in_frames = r->in_frames;
    rows.were_read = r->opts.target == MVCC_SORT_VALUE;
    if (e->place.at < rows.end) e->last = *rpc__row_at(&rows, rows.end - 1);
    rc = rpc__rows_measure(&rows, &e->place, RPC_ROWS_PER_SLICE, &e->kv_bytes);
    mvcc_view_rest(&r->view);
    if (rc < 0 && rc != E_AGAIN) return rc;
    return e->place.at < rows.end || r->range.state != MVCC_RANGE_DONE;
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

/* Makes the whole response in the thread's buffer. Returns 1 if it is, or may be, too large. */
static int make_one_piece(struct rpc_range *r, bool measured)
{
    struct rpc_emit *e = &r->emit;
    struct buf *out = &r->t->out;
    if (e->kv_bytes > RPC_ONE_PIECE_BYTES_MAX || mvcc_range_let_go(&r->range)) return 1;
    if (r->in_frames && r->range.row_count > 0) return 1;
    const struct rpc_rows rows = rows_of(r);
    buf_reset(out);
    int rc = buf_put(out, e->head, e->head_len);
    if (rc < 0) return rc;
    rc = measured ? rpc__rows_put(&rows, &e->place, out) : rpc__rows_try(&rows, &e->place, out);
    if (rc > 0) rpc__place_seek(&e->place, 0);
    return rc == 0 ? buf_put(out, e->tail, e->tail_len) : rc;
}

/* --- pass two: a source -------------------------------------------------------------------------- */

/* A worker helps with the chunks of a stream. */
static int pull_ready(struct rpc_range *r, struct rpc_frame *f)
{
    struct rpc_emit *e = &r->emit;
    struct rpc_rows rows = rows_of(r);
    if (r->in_frames && e->ahead == NULL)
        e->ahead = rpc__ahead_begin(r->t, &r->range, e->place.at, e->kv_bytes / r->range.row_count);
    rows.ahead = e->ahead;
    const int rc = rpc__rows_pull(&rows, &e->place, f);
    if (e->place.at < rows.end) return rc;
    rpc__ahead_end(e->ahead);
    e->ahead = NULL;
    return rc;
}

/* Copies rows, walking on where none is ready. */
static int pull_rows(struct rpc_range *r, struct rpc_frame *f)
{
    struct rpc_place *p = &r->emit.place;
    size_t steps = 0;
    int rc = mvcc_view_resume(&r->view);
    if (rc < 0) return rc;
    while (rc >= 0 && f->len < f->cap && p->at < r->range.row_count) {
        if (p->at < mvcc_range_ready(&r->range)) {
            rc = pull_ready(r, f);
        } else if (steps++ < STEPS_PER_PULL || f->len == 0) {
            rc = mvcc_range_step(&r->range, MVCC_SLICE_KEYS, NULL);
        } else {
            break;
        }
    }
    mvcc_view_suspend(&r->view);
    if (p->at == r->range.row_count) close_view(r);
    return rc;
}

static int source_pull(void *arg, uint8_t *out, size_t cap)
{
    struct rpc_range *r = arg;
    struct rpc_emit *e = &r->emit;
    struct rpc_frame f = {.data = out, .cap = cap};
    (void)rpc__frame_take(&f, bytes_of(e->head, e->head_len), &e->head_at);
    int rc = r->begun ? pull_rows(r, &f) : 0;
    if (!r->begun) (void)rpc__frame_take(&f, bytes_of(e->tail, e->tail_len), &e->tail_at);
    return rpc__frame_pulled(&f, rc);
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
    const struct grpc_source source = {
        .len = measured_bytes(&r->emit), .pull = source_pull, .release = source_release, .arg = r};
    rpc__fetch_for_source(&r->emit.place.fetch, c);
    if (mvcc_range_let_go(&r->range)) mvcc_range_again(&r->range);
    mvcc_view_suspend(&r->view);
    int rc = rpc__send_pinned(c, &source, r->view.rev);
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
    rpc__place_seek(&r->emit.place, 0);
    int rc = make_one_piece(r, true);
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

/* A sort by value reads every row, so a worker does it unless they are few. */
static bool sorts_values(const struct rpc_range *r)
{
    return r->range.values != NULL && r->range.fetched > RPC_ONE_PIECE_ROWS_MAX;
}

static void work_sort(struct rpc_job *job)
{
    struct rpc_range *r = ((struct rpc_call *)job)->state;
    for (int i = 0; i < SORT_STEPS_PER_JOB && r->emit.sort_rc >= 0 && sorts_values(r); i++)
        r->emit.sort_rc = walk_on(r);
}

static void measure(struct rpc_call *c)
{
    struct rpc_range *r = c->state;
    if (r->emit.sort_rc >= 0 && sorts_values(r)) {
        ASSERT(mvcc_view_rests(&r->view));
        rpc__work(c, work_sort, measure);
        return;
    }
    int rc = r->emit.sort_rc < 0 ? r->emit.sort_rc : rpc__range_measure(c, r);
    if (rc > 0) {
        ASSERT(mvcc_view_rests(&r->view));
        rpc__fetch_yield(&r->emit.place.fetch, c, measure);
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
        rc = make_one_piece(r, false);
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
