/* What apply says happened, as the bytes of an answer.
 *
 * Ops stand in pre-order and the list of responses is the last field of a TxnResponse, so one forward pass writes the whole
 * tree once each op's size is known; sizes are added up backwards, children before their txn. An op is a head, its rows
 * and a tail.
 *
 * A small answer is made in one piece. One with large or many rows is measured in slices and then sent as a source, as a
 * large Range is (rpc_range.c): a txn may show the whole store a hundred times, and its client may not read. */
#include "rpc/rpc_int.h"

#include <stdio.h>

#include "base/assert.h"
#include "pb/kv.h"
#include "rpc/send/rows.h"

/* Fields: a list of KeyValues and what stands beside it. */
enum {
    RANGE_KVS = 2,
    RANGE_MORE = 3,
    RANGE_COUNT = 4,
    PUT_PREV_KV = 2,
    DELETE_DELETED = 2,
    DELETE_PREV_KVS = 3,
    TXN_SUCCEEDED = 2,
    TXN_RESPONSES = 3,
    GRANT_ID = 2,
    GRANT_TTL = 3,
    ALARM_ALARMS = 2
};

enum {
    LARGE_BYTES_MAX = INT32_MAX, /* upstream's send limit */
    END_BYTES_MAX = 2 * (1 + PB_VARINT_BYTES_MAX) + 2 * (RPC_HEADER_BYTES_MAX + 2)
};

struct encoder {
    const struct apply_result *result;
    struct rpc_header top;
    size_t *body; /* bytes of each op's message */
};

/* A large answer: measured from the last op to the first, then sent from the first to the last. */
struct rpc_answer {
    struct encoder e;
    struct rpc_thread *t;
    struct apply_result *owned; /* once it is sent; until then the call has it */
    size_t op;                  /* measured, or sent, up to here */
    struct rpc_place place;     /* in its rows */
    uint64_t rows_bytes;        /* measured of them */
    size_t head_at, tail_at;    /* bytes of the op that were sent */
};

static struct rpc_rows rows_of(const struct apply_op *op)
{
    return (struct rpc_rows){.view = op->view,
                             .array = op->rows,
                             .end = op->row_count,
                             .field = op->kind == APPLY_OP_DELETE_RANGE ? DELETE_PREV_KVS
                                                                        : RANGE_KVS,
                             .keys_only = op->keys_only};
}

static struct rpc_header header_of(const struct encoder *e, size_t i)
{
    return i == 0 ? e->top : (struct rpc_header){.revision = e->result->ops[i].revision};
}

/* --- sizes ----------------------------------------------------------------------------------------- */

static int measure_rows(struct rpc_rows rows, struct rpc_place *p, size_t count, uint64_t *bytes)
{
    int rc = rpc__rows_measure(&rows, p, count, bytes);
    mvcc_view_rest(rows.view);
    return rc;
}

/* A ResponseOp inside a txn: the oneof member, its number being the kind's. */
static uint32_t oneof_field(const struct apply_op *op)
{
    return op->kind == APPLY_OP_RANGE          ? 1
           : op->kind == APPLY_OP_PUT          ? 2
           : op->kind == APPLY_OP_DELETE_RANGE ? 3
                                               : 4;
}

static size_t op_size(const struct encoder *e, size_t i)
{
    const struct apply_op *op = &e->result->ops[i];
    return op->kind == APPLY_OP_NONE ? 0 : pb_len_size(oneof_field(op), e->body[i]);
}

static size_t alarms_size(const struct apply_result *r)
{
    size_t size = 0;
    uint8_t room[PB_ALARM_BYTES_MAX];
    for (size_t i = 0; i < r->alarm_count; i++) {
        size += pb_len_size(ALARM_ALARMS, (size_t)(pb_alarm_write(&r->alarms[i], room) - room));
    }
    return size;
}

static size_t fields_size(const struct encoder *e, size_t i)
{
    const struct apply_op *op = &e->result->ops[i];
    size_t n = 0;
    if (op->kind == APPLY_OP_RANGE && op->more) n += pb_uint_size(RANGE_MORE, 1);
    if (op->kind == APPLY_OP_RANGE && op->count != 0)
        n += pb_uint_size(RANGE_COUNT, (uint64_t)op->count);
    if (op->kind == APPLY_OP_DELETE_RANGE && op->count != 0) {
        n += pb_uint_size(DELETE_DELETED, (uint64_t)op->count);
    }
    if (op->kind == APPLY_OP_TXN && op->succeeded) n += pb_uint_size(TXN_SUCCEEDED, 1);
    if (op->kind == APPLY_OP_LEASE_GRANT) {
        n += pb_uint_size(GRANT_ID, (uint64_t)op->lease_id) +
             pb_uint_size(GRANT_TTL, (uint64_t)op->ttl_s);
    }
    if (op->kind == APPLY_OP_ALARM) n += alarms_size(e->result);
    return n;
}

/* Of an op whose rows take `rows_bytes`. */
static void set_body(struct encoder *e, size_t i, size_t rows_bytes)
{
    const struct apply_op *op = &e->result->ops[i];
    struct rpc_header h = header_of(e, i);
    size_t size = pb_len_size(1, rpc__header_size(&h)) + fields_size(e, i) + rows_bytes;
    /* Direct children of a txn: each skips its own descendants. */
    for (size_t k = i + 1; op->kind == APPLY_OP_TXN && k <= i + op->op_count;
         k += 1 + e->result->ops[k].op_count) {
        size += pb_len_size(TXN_RESPONSES, op_size(e, k));
    }
    e->body[i] = size;
}

/* With `from_index`, a row whose length the index knows is not read. */
static int measure_all(struct encoder *e, bool from_index)
{
    int rc = 0;
    for (size_t i = e->result->op_count; i-- > 0 && rc == 0;) {
        const struct apply_op *op = &e->result->ops[i];
        struct rpc_rows rows = rows_of(op);
        uint64_t rows_bytes = 0;
        rows.were_read = from_index;
        if (op->row_count > 0)
            rc = measure_rows(rows, &(struct rpc_place){0}, SIZE_MAX, &rows_bytes);
        set_body(e, i, rows_bytes);
    }
    return rc;
}

/* --- bytes ------------------------------------------------------------------------------------------ */

static int put_rows(const struct apply_op *op, struct buf *out)
{
    const struct rpc_rows rows = rows_of(op);
    int rc = rpc__rows_put(&rows, &(struct rpc_place){0}, out);
    mvcc_view_rest(op->view);
    return rc;
}

static int put_alarms(const struct apply_result *r, struct buf *out)
{
    int rc = 0;
    for (size_t i = 0; i < r->alarm_count && rc == 0; i++) {
        uint8_t room[PB_ALARM_BYTES_MAX];
        size_t len = (size_t)(pb_alarm_write(&r->alarms[i], room) - room);
        rc = pb_put_bytes(out, ALARM_ALARMS, bytes_of(room, len));
    }
    return rc;
}

/* What stands before the rows of op `i`, from the field that holds the op on; alarms are put_alarms(). */
static size_t write_head(const struct encoder *e, size_t i, uint8_t room[END_BYTES_MAX])
{
    const struct apply_op *op = &e->result->ops[i];
    struct rpc_header h = header_of(e, i);
    uint8_t *at = room;
    if (i > 0) {
        at = pb_write_len(at, TXN_RESPONSES, op_size(e, i));
        if (op->kind == APPLY_OP_NONE) return (size_t)(at - room);
        at = pb_write_len(at, oneof_field(op), e->body[i]);
    }
    at = pb_write_len(at, 1, rpc__header_size(&h));
    at = rpc__header_write(&h, at);
    if (op->kind == APPLY_OP_DELETE_RANGE && op->count != 0)
        at = pb_write_uint(at, DELETE_DELETED, (uint64_t)op->count);
    if (op->kind == APPLY_OP_TXN && op->succeeded) at = pb_write_uint(at, TXN_SUCCEEDED, 1);
    if (op->kind == APPLY_OP_LEASE_GRANT) {
        at = pb_write_uint(at, GRANT_ID, (uint64_t)op->lease_id);
        at = pb_write_uint(at, GRANT_TTL, (uint64_t)op->ttl_s);
    }
    return (size_t)(at - room);
}

/* What stands behind the rows. */
static size_t write_tail(const struct apply_op *op, uint8_t room[END_BYTES_MAX])
{
    uint8_t *at = room;
    if (op->kind == APPLY_OP_RANGE && op->more) at = pb_write_uint(at, RANGE_MORE, 1);
    if (op->kind == APPLY_OP_RANGE && op->count != 0)
        at = pb_write_uint(at, RANGE_COUNT, (uint64_t)op->count);
    return (size_t)(at - room);
}

static int put_op(const struct encoder *e, size_t i, struct buf *out)
{
    const struct apply_op *op = &e->result->ops[i];
    uint8_t room[END_BYTES_MAX];
    int rc = buf_put(out, room, write_head(e, i, room));
    if (rc == 0 && op->kind == APPLY_OP_ALARM) rc = put_alarms(e->result, out);
    if (rc == 0 && op->row_count > 0) rc = put_rows(op, out);
    return rc == 0 ? buf_put(out, room, write_tail(op, room)) : rc;
}

static int result_put(const struct encoder *e, struct buf *out)
{
    int rc = 0;
    for (size_t i = 0; i < e->result->op_count && rc == 0; i++)
        rc = put_op(e, i, out);
    return rc;
}

static bool is_cheap_to_measure(const struct apply_result *r)
{
    size_t reads = 0;
    for (const struct apply_op *op = r->ops; op < r->ops + r->op_count; op++) {
        for (size_t i = 0; i < op->row_count && reads <= RPC_ONE_PIECE_ROWS_MAX; i++)
            reads += op->rows[i].kv_bytes == 0 || op->keys_only;
    }
    return reads <= RPC_ONE_PIECE_ROWS_MAX;
}

size_t rpc_result_bytes(const struct apply_result *r, const struct alloc *alloc)
{
    if (r->error != 0 || r->op_count == 0 || !is_cheap_to_measure(r)) return 0;
    struct encoder e = {.result = r, .top = {.revision = r->revision}};
    e.body = alloc_new(alloc, r->op_count * sizeof *e.body);
    if (e.body == NULL) return 0;
    size_t bytes = measure_all(&e, true) == 0 ? e.body[0] : 0;
    alloc_free(alloc, e.body, r->op_count * sizeof *e.body);
    return bytes;
}

/* --- a large answer ---------------------------------------------------------------------------------- */

void rpc__answer_free(struct rpc_answer *a)
{
    if (a == NULL) return;
    struct rpc_thread *t = a->t;
    alloc_free(t->alloc, a->e.body, a->e.result->op_count * sizeof *a->e.body);
    rpc__place_deinit(&a->place);
    apply_result_free(a->owned);
    grpc_pool_put(t->pool, a, sizeof *a);
}

static struct rpc_answer *answer_new(struct rpc_thread *t, const struct apply_result *r)
{
    struct rpc_answer *a = grpc_pool_get(t->pool, sizeof *a);
    if (a == NULL) return NULL;
    *a = (struct rpc_answer){
        .e = {.result = r, .top = rpc__header(t, r->revision)}, .t = t, .op = r->op_count};
    a->place.fetch.t = t;
    for (const struct apply_op *op = r->ops; op < r->ops + r->op_count; op++)
        a->place.fetch.of_prevs |= op->kind != APPLY_OP_RANGE && op->row_count > 0;
    (void)rpc__fetch_first(&a->place.fetch);
    a->e.body = alloc_new(t->alloc, r->op_count * sizeof *a->e.body);
    if (a->e.body != NULL) return a;
    grpc_pool_put(t->pool, a, sizeof *a);
    return NULL;
}

/* Looks at some rows; 1 while there are more. */
static int answer_measure(struct rpc_answer *a, bool may_repeat)
{
    for (size_t left = RPC_ROWS_PER_SLICE; a->op > 0;) {
        const struct apply_op *op = &a->e.result->ops[a->op - 1];
        const size_t from = a->place.at;
        struct rpc_rows rows = rows_of(op);
        rows.may_repeat = may_repeat;
        rows.verifies = rpc__store_is_damaged(a->t);
        int rc = measure_rows(rows, &a->place, left, &a->rows_bytes);
        if (rc < 0 && rc != E_AGAIN) return rc;
        if (a->place.at < op->row_count) return 1;
        left -= a->place.at - from;
        set_body(&a->e, --a->op, a->rows_bytes);
        rpc__place_seek(&a->place, 0);
        a->rows_bytes = 0;
    }
    return 0;
}

/* Goes on with the present op; its view is open only meanwhile. */
static int pull_op(struct rpc_answer *a, struct rpc_frame *f)
{
    const struct apply_op *op = &a->e.result->ops[a->op];
    uint8_t room[END_BYTES_MAX];
    if (!rpc__frame_take(f, bytes_of(room, write_head(&a->e, a->op, room)), &a->head_at)) return 0;
    if (a->place.at < op->row_count) {
        const struct rpc_rows rows = rows_of(op);
        int rc = mvcc_view_resume(op->view);
        if (rc < 0) return rc;
        rc = rpc__rows_pull(&rows, &a->place, f);
        mvcc_view_suspend(op->view);
        if (a->place.at < op->row_count) return rc;
    }
    if (!rpc__frame_take(f, bytes_of(room, write_tail(op, room)), &a->tail_at)) return 0;
    rpc__place_seek(&a->place, 0);
    a->head_at = a->tail_at = 0;
    a->op++;
    return 0;
}

static int source_pull(void *arg, uint8_t *out, size_t cap)
{
    struct rpc_answer *a = arg;
    struct rpc_frame f = {.data = out, .cap = cap};
    int rc = 0;
    while (rc == 0 && f.len < cap && a->op < a->e.result->op_count)
        rc = pull_op(a, &f);
    return rpc__frame_pulled(&f, rc);
}

static void source_release(void *arg)
{
    rpc__answer_free(arg);
}

static void send_answer(struct rpc_call *c)
{
    struct rpc_answer *a = c->answer;
    a->owned = c->job.wait.result;
    c->job.wait.result = NULL;
    c->answer = NULL;
    const int64_t pinned = apply_result_suspend(a->owned);
    rpc__fetch_for_source(&a->place.fetch, c);
    struct grpc_source source = {
        .len = a->e.body[0], .pull = source_pull, .release = source_release, .arg = a};
    rpc__reply_source(c, &source, pinned);
}

static void send_large(struct rpc_call *c)
{
    struct rpc_answer *a = c->answer;
    int rc = answer_measure(a, rpc__source_may_repeat(c));
    if (rc > 0) {
        ASSERT(mvcc_view_rests(a->e.result->ops[a->op - 1].view));
        rpc__fetch_yield(&a->place.fetch, c, send_large);
        return;
    }
    if (rc == 0 && c->applied && a->e.body[0] > LARGE_BYTES_MAX) rc = E_TOOBIG;
    if (rc < 0) {
        rpc__fail(c, rc);
    } else if (a->e.body[0] > LARGE_BYTES_MAX) {
        char text[96];
        (void)snprintf(text, sizeof text,
                       "grpc: trying to send message larger than max (%zu vs. %d)", a->e.body[0],
                       (int)LARGE_BYTES_MAX);
        rpc__fail_text(c, GRPC_RESOURCE_EXHAUSTED, text);
    } else {
        send_answer(c);
    }
}

/* --- both --------------------------------------------------------------------------------------------- */

/* Makes the whole answer in the thread's buffer. 1 when it is larger than one piece may be. */
static int make_one_piece(struct rpc_thread *t, const struct apply_result *r)
{
    struct encoder e = {.result = r, .top = rpc__header(t, r->revision)};
    size_t one = 0;
    size_t rows = 0;
    for (size_t i = 0; i < r->op_count; i++)
        rows += r->ops[i].row_count;
    if (rows > RPC_ONE_PIECE_ROWS_MAX || (rows > 0 && rpc__fetch_is_cold(t))) return 1;
    e.body = r->op_count == 1 ? &one : arena_new(&t->scratch, r->op_count * sizeof *e.body);
    if (e.body == NULL) return E_NOMEM;
    int rc = measure_all(&e, false);
    if (rc < 0) return rc;
    if (rows > 0 && e.body[0] > RPC_ONE_PIECE_BYTES_MAX) return 1;
    buf_reset(&t->out);
    return result_put(&e, &t->out);
}

void rpc__reply_result(struct rpc_call *c)
{
    const struct apply_result *r = c->job.wait.result;
    ASSERT(r->error != 0 || r->op_count > 0);
    int rc = r->error != 0 ? r->error : make_one_piece(c->t, r);
    if (rc == 0 && c->id.for_watch) rc = rpc__put_watch_check(c, &c->t->out);
    if (rc == 0) {
        rpc__reply(c, buf_bytes(&c->t->out));
        return;
    }
    if (rc > 0) c->answer = answer_new(c->t, r);
    if (c->answer == NULL) {
        rpc__fail(c, rc > 0 ? E_NOMEM : rc);
    } else {
        send_large(c);
    }
}
