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
#include "rpc/rpc_row.h"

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
    ONE_PIECE_BYTES_MAX = 48 * 1024, /* as of a Range */
    ONE_PIECE_ROWS_MAX = 64,         /* so many are measured at once */
    ROWS_PER_SLICE = 256,            /* rows measured before other requests have their turn */
    LARGE_BYTES_MAX = INT32_MAX,     /* upstream's send limit */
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
    size_t op, row;             /* measured, or sent, up to here; a row while sending is a piece */
    size_t rows_bytes;          /* measured of the op's rows */
    size_t piece_at; /* bytes sent of the piece: 0 is the op's head, then its rows, then its tail */
};

static int shown(const struct apply_op *op, size_t i, bool length_only, struct bytes *head,
                 struct bytes *lease)
{
    const struct rpc_showing how = {op->keys_only, op->keep_lease, length_only};
    return rpc__row_shown(op->view, &op->rows[i], how, head, lease);
}

static uint32_t rows_field(const struct apply_op *op)
{
    return op->kind == APPLY_OP_DELETE_RANGE ? DELETE_PREV_KVS : RANGE_KVS;
}

static struct rpc_header header_of(const struct encoder *e, size_t i)
{
    return i == 0 ? e->top : (struct rpc_header){.revision = e->result->ops[i].revision};
}

/* --- sizes ----------------------------------------------------------------------------------------- */

static int row_size(const struct apply_op *op, size_t i, size_t *size)
{
    struct bytes head = BYTES_EMPTY;
    struct bytes lease = BYTES_EMPTY;
    int rc = shown(op, i, true, &head, &lease);
    if (rc == 0) *size += pb_len_size(rows_field(op), head.len + lease.len);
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

static int measure_all(struct encoder *e)
{
    int rc = 0;
    for (size_t i = e->result->op_count; i-- > 0 && rc == 0;) {
        const struct apply_op *op = &e->result->ops[i];
        size_t rows_bytes = 0;
        for (size_t k = 0; k < op->row_count && rc == 0; k++)
            rc = row_size(op, k, &rows_bytes);
        mvcc_view_rest(op->view);
        set_body(e, i, rows_bytes);
    }
    return rc;
}

/* --- bytes ------------------------------------------------------------------------------------------ */

static int put_rows(const struct apply_op *op, struct buf *out)
{
    int rc = 0;
    for (size_t i = 0; i < op->row_count && rc == 0; i++) {
        struct bytes head = BYTES_EMPTY;
        struct bytes lease = BYTES_EMPTY;
        rc = shown(op, i, false, &head, &lease);
        if (rc == 0) rc = pb_put_len(out, rows_field(op), head.len + lease.len);
        if (rc == 0) rc = buf_put_bytes(out, head);
        if (rc == 0) rc = buf_put_bytes(out, lease);
    }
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
    if (rc == 0) rc = put_rows(op, out);
    return rc == 0 ? buf_put(out, room, write_tail(op, room)) : rc;
}

static int result_put(const struct encoder *e, struct buf *out)
{
    int rc = 0;
    for (size_t i = 0; i < e->result->op_count && rc == 0; i++)
        rc = put_op(e, i, out);
    return rc;
}

size_t rpc_result_bytes(const struct apply_result *r, const struct alloc *alloc)
{
    if (r->error != 0 || r->op_count == 0) return 0;
    struct encoder e = {.result = r, .top = {.revision = r->revision}};
    e.body = alloc_new(alloc, r->op_count * sizeof *e.body);
    if (e.body == NULL) return 0;
    size_t bytes = measure_all(&e) == 0 ? e.body[0] : 0;
    alloc_free(alloc, e.body, r->op_count * sizeof *e.body);
    return bytes;
}

/* --- a large answer ---------------------------------------------------------------------------------- */

void rpc__answer_free(struct rpc_answer *a)
{
    if (a == NULL) return;
    struct rpc_thread *t = a->t;
    alloc_free(t->alloc, a->e.body, a->e.result->op_count * sizeof *a->e.body);
    apply_result_free(a->owned);
    grpc_pool_put(t->pool, a, sizeof *a);
}

static struct rpc_answer *answer_new(struct rpc_thread *t, const struct apply_result *r)
{
    struct rpc_answer *a = grpc_pool_get(t->pool, sizeof *a);
    if (a == NULL) return NULL;
    *a = (struct rpc_answer){
        .e = {.result = r, .top = rpc__header(t, r->revision)}, .t = t, .op = r->op_count};
    a->e.body = alloc_new(t->alloc, r->op_count * sizeof *a->e.body);
    if (a->e.body != NULL) return a;
    grpc_pool_put(t->pool, a, sizeof *a);
    return NULL;
}

/* Looks at some rows; 1 while there are more. */
static int answer_measure(struct rpc_answer *a)
{
    for (int left = ROWS_PER_SLICE; a->op > 0;) {
        const struct apply_op *op = &a->e.result->ops[a->op - 1];
        int rc = 0;
        for (; a->row < op->row_count && left > 0 && rc == 0; a->row++, left--)
            rc = row_size(op, a->row, &a->rows_bytes);
        mvcc_view_rest(op->view);
        if (rc < 0) return rc;
        if (a->row < op->row_count) return 1;
        set_body(&a->e, --a->op, a->rows_bytes);
        a->row = 0;
        a->rows_bytes = 0;
    }
    return 0;
}

/* Copies what fits of the present piece of `op`. */
static int pull_piece(struct rpc_answer *a, const struct apply_op *op, uint8_t *out, size_t cap,
                      size_t *used)
{
    uint8_t room[END_BYTES_MAX];
    struct bytes parts[3] = {BYTES_EMPTY, BYTES_EMPTY, BYTES_EMPTY};
    if (a->row == 0) {
        parts[0] = bytes_of(room, write_head(&a->e, a->op, room));
    } else if (a->row > op->row_count) {
        parts[0] = bytes_of(room, write_tail(op, room));
    } else {
        int rc = shown(op, a->row - 1, false, &parts[1], &parts[2]);
        if (rc < 0) return rc;
        const uint8_t *end = pb_write_len(room, rows_field(op), parts[1].len + parts[2].len);
        parts[0] = bytes_of(room, (size_t)(end - room));
    }
    size_t skip = a->piece_at;
    for (size_t i = 0; i < 3; i++) {
        size_t from = skip < parts[i].len ? skip : parts[i].len;
        size_t n = parts[i].len - from < cap - *used ? parts[i].len - from : cap - *used;
        skip -= from;
        if (n > 0) memcpy(out + *used, parts[i].data + from, n);
        *used += n;
        a->piece_at += n;
    }
    if (a->piece_at == parts[0].len + parts[1].len + parts[2].len) {
        a->piece_at = 0;
        a->row++;
    }
    return 0;
}

/* Goes on with the present op; its view is open only meanwhile. */
static int pull_op(struct rpc_answer *a, uint8_t *out, size_t cap, size_t *used)
{
    const struct apply_op *op = &a->e.result->ops[a->op];
    int rc = op->row_count == 0 ? 0 : mvcc_view_resume(op->view);
    if (rc < 0) return rc;
    while (rc == 0 && *used < cap && a->row <= op->row_count + 1)
        rc = pull_piece(a, op, out, cap, used);
    if (op->row_count > 0) mvcc_view_suspend(op->view);
    if (rc == 0 && a->row > op->row_count + 1) {
        a->row = 0;
        a->op++;
    }
    return rc;
}

static int source_pull(void *arg, uint8_t *out, size_t cap)
{
    struct rpc_answer *a = arg;
    size_t used = 0;
    int rc = 0;
    while (rc == 0 && used < cap && a->op < a->e.result->op_count)
        rc = pull_op(a, out, cap, &used);
    return rc < 0 ? rc : (int)used;
}

static void source_release(void *arg)
{
    rpc__answer_free(arg);
}

/* Ops may share a view. */
static void suspend_views(const struct apply_result *r)
{
    for (size_t i = 0; i < r->op_count; i++) {
        struct mvcc_view *v = r->ops[i].view;
        if (v != NULL && !v->suspended) mvcc_view_suspend(v);
    }
}

static void send_answer(struct rpc_call *c)
{
    struct rpc_answer *a = c->answer;
    a->owned = c->job.wait.result;
    c->job.wait.result = NULL;
    c->answer = NULL;
    suspend_views(a->owned);
    struct grpc_source source = {
        .len = a->e.body[0], .pull = source_pull, .release = source_release, .arg = a};
    rpc__reply_source(c, &source);
}

static void send_large(struct rpc_call *c)
{
    struct rpc_answer *a = c->answer;
    int rc = answer_measure(a);
    if (rc > 0) {
        rpc__yield(c, send_large);
        return;
    }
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
    if (rows > ONE_PIECE_ROWS_MAX) return 1;
    e.body = r->op_count == 1 ? &one : arena_new(&t->scratch, r->op_count * sizeof *e.body);
    if (e.body == NULL) return E_NOMEM;
    int rc = measure_all(&e);
    if (rc < 0) return rc;
    if (rows > 0 && e.body[0] > ONE_PIECE_BYTES_MAX) return 1;
    buf_reset(&t->out);
    return result_put(&e, &t->out);
}

void rpc__reply_result(struct rpc_call *c)
{
    const struct apply_result *r = c->job.wait.result;
    ASSERT(r->error != 0 || r->op_count > 0);
    int rc = r->error != 0 ? r->error : make_one_piece(c->t, r);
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
