/* Encodes operations, and reads their results; see op.h. */
#include "op.h"

#include "base/assert.h"
#include "etcdserverpb.pb-c.h"
#include "pb/wire.h"

/* Field numbers. */
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2 };
enum { COMPARE_RESULT = 1, COMPARE_TARGET = 2, COMPARE_KEY = 3, COMPARE_MOD_REVISION = 6 };
enum { PUT = 2, DELETE = 3, TXN = 4 };
enum { KEY = 1, VALUE = 2, LEASE = 3, IGNORE_LEASE = 6 };
enum { HEADER = 1, HEADER_REVISION = 3, DELETED = 2, SUCCEEDED = 2, RESPONSES = 3 };

static size_t request_size(const struct op *op)
{
    size_t n = pb_len_size(KEY, op->key.len);
    if (op->deletes) return n;
    if (op->value.len > 0) n += pb_len_size(VALUE, op->value.len);
    if (op->lease != 0) n += pb_uint_size(LEASE, (uint64_t)op->lease);
    return op->keeps_lease ? n + pb_uint_size(IGNORE_LEASE, 1) : n;
}

static uint64_t compared_revision(const struct op *op)
{
    return (uint64_t)op->revision + (op->guard == OP_IF_NOT_AFTER);
}

static size_t compare_size(const struct op *op)
{
    return pb_uint_size(COMPARE_RESULT, 0) + pb_uint_size(COMPARE_TARGET, 0) +
           pb_len_size(COMPARE_KEY, op->key.len) +
           pb_uint_size(COMPARE_MOD_REVISION, compared_revision(op));
}

/* Returns the size of a request of `bytes` as an element of a success list. */
static size_t listed_size(size_t bytes)
{
    return pb_len_size(TXN_SUCCESS, pb_len_size(PUT, bytes));
}

size_t op_size(const struct op *op, bool nests)
{
    size_t n = listed_size(request_size(op));
    if (op->guard == OP_ALWAYS) return n;
    n += pb_len_size(TXN_COMPARE, compare_size(op));
    return nests ? listed_size(n) : n;
}

static uint8_t *write_head(uint8_t *at, uint32_t kind, size_t bytes)
{
    return pb_write_len(pb_write_len(at, TXN_SUCCESS, pb_len_size(kind, bytes)), kind, bytes);
}

static uint8_t *write_guard(uint8_t *at, const struct op *op, bool nests)
{
    if (nests) at = write_head(at, TXN, op_size(op, false));
    at = pb_write_len(at, TXN_COMPARE, compare_size(op));
    at = pb_write_uint(at, COMPARE_RESULT,
                       op->guard == OP_IF_NOT_AFTER ? ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS
                                                    : ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL);
    at = pb_write_uint(at, COMPARE_TARGET, ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD);
    at = pb_write_bytes(at, COMPARE_KEY, op->key);
    return pb_write_uint(at, COMPARE_MOD_REVISION, compared_revision(op));
}

int op_put(const struct op *op, bool nests, struct buf *txn)
{
    const size_t size = op_size(op, nests);
    int rc = buf_reserve(txn, size);
    if (rc < 0) return rc;
    uint8_t *at = txn->data + txn->len;
    if (op->guard != OP_ALWAYS) at = write_guard(at, op, nests);
    at = write_head(at, op->deletes ? DELETE : PUT, request_size(op));
    at = pb_write_bytes(at, KEY, op->key);
    if (!op->deletes) {
        if (op->value.len > 0) at = pb_write_bytes(at, VALUE, op->value);
        if (op->lease != 0) at = pb_write_uint(at, LEASE, (uint64_t)op->lease);
        if (op->keeps_lease) at = pb_write_uint(at, IGNORE_LEASE, 1);
    }
    txn->len += size;
    ASSERT(at == txn->data + txn->len);
    return 0;
}

/* Returns the first field with this number (0: with any), or an empty one. */
static struct pb_field field(struct bytes message, uint32_t number)
{
    struct pb_reader r = pb_reader_of(message);
    struct pb_field f;
    while (pb_next(&r, &f) > 0) {
        if (f.number == number || number == 0) return f;
    }
    return (struct pb_field){.number = 0};
}

static struct pb_field first_request(struct bytes ops)
{
    return field(field(ops, TXN_SUCCESS).data, 0);
}

struct bytes op_take(struct bytes *ops, size_t count)
{
    struct pb_reader r = pb_reader_of(*ops);
    struct pb_field f;
    while (count > 0 && pb_next(&r, &f) > 0)
        count -= f.number == TXN_SUCCESS;
    const struct bytes taken = bytes_of(ops->data, (size_t)(r.at - ops->data));
    *ops = bytes_of(r.at, ops->len - taken.len);
    return taken;
}

struct op op_first(struct bytes ops)
{
    const struct pb_field head = field(ops, 0);
    struct pb_field request = first_request(ops);
    if (request.number == TXN) request = first_request(request.data);
    struct op op = {.key = field(request.data, KEY).data, .deletes = request.number == DELETE};
    if (head.number == TXN_COMPARE)
        op.revision = (int64_t)field(head.data, COMPARE_MOD_REVISION).value;
    return op;
}

/* Returns whether `ops` is one request, without a guard beside it. */
static bool is_single(struct bytes ops)
{
    return pb_len_size(TXN_SUCCESS, field(ops, 0).data.len) == ops.len;
}

struct client_request op_request(struct bytes ops, uint64_t timeout_ns)
{
    static const char *const PATHS[] = {[PUT] = "/etcdserverpb.KV/Put",
                                        [DELETE] = "/etcdserverpb.KV/DeleteRange",
                                        [TXN] = "/etcdserverpb.KV/Txn"};
    const struct pb_field request = is_single(ops) ? first_request(ops)
                                                   : (struct pb_field){.number = TXN, .data = ops};
    return (struct client_request){
        .path = PATHS[request.number], .body = request.data, .timeout_ns = timeout_ns};
}

/* Returns whether the operation with this response was applied. */
static bool count_one(struct pb_field response, struct op_counts *counts)
{
    const bool applied = response.number != TXN || field(response.data, SUCCEEDED).value != 0;
    if (response.number == TXN) response = field(field(response.data, RESPONSES).data, 0);
    if (response.number == DELETE) counts->deleted += field(response.data, DELETED).value;
    counts->unmet += !applied;
    return applied;
}

bool op_count(struct bytes ops, struct bytes response, struct op_counts *counts,
              void (*on_unmet)(void *arg, struct bytes key), void *arg)
{
    const int64_t revision = (int64_t)field(field(response, HEADER).data, HEADER_REVISION).value;
    struct pb_reader r = pb_reader_of(response);
    struct pb_field f = {.number = first_request(ops).number, .data = response};
    if (revision > counts->revision) counts->revision = revision;
    if (is_single(ops)) {
        if (!count_one(f, counts)) on_unmet(arg, op_first(ops).key);
        return true;
    }
    while (pb_next(&r, &f) > 0) {
        if (f.number != RESPONSES) continue;
        const struct bytes op = op_take(&ops, 1);
        if (!count_one(field(f.data, 0), counts)) on_unmet(arg, op_first(op).key);
    }
    return field(response, SUCCEEDED).value != 0;
}
