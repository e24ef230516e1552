/* Encodes operations, and reads their results; see op.h. */
#include "plan/op.h"

#include "etcdserverpb.pb-c.h"
#include "pb/wire.h"
#include "pb/writer.h"

/* Field numbers. */
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2 };
enum { COMPARE_RESULT = 1, COMPARE_TARGET = 2, COMPARE_KEY = 3, COMPARE_MOD_REVISION = 6 };
enum { COMPARE_RANGE_END = 64 };
enum { PUT = 2, DELETE = 3, TXN = 4 };
enum { KEY = 1, VALUE = 2, LEASE = 3, IGNORE_LEASE = 6 };
enum {
    HEADER = 1,
    HEADER_CLUSTER_ID = 1,
    HEADER_REVISION = 3,
    DELETED = 2,
    SUCCEEDED = 2,
    RESPONSES = 3
};

enum { FRAMING_BYTES_MAX = 96 /* the tags, lengths and numbers of an operation */ };

bool plan_op_is_met(const struct plan_op *op, int64_t mod_revision)
{
    if (op->guard == PLAN_OP_IF_AT) return mod_revision == op->revision;
    return op->guard == PLAN_OP_ALWAYS || mod_revision <= op->revision;
}

size_t plan_op_size_max(const struct plan_op *op)
{
    return (op->guard != PLAN_OP_ALWAYS ? 2 : 1) * op->key.len + op->value.len + FRAMING_BYTES_MAX;
}

int plan_op_put_guard(const struct plan_op *op, struct buf *txn)
{
    const bool less = op->guard == PLAN_OP_IF_NOT_AFTER;
    struct pb_writer w = pb_writer_take(txn);
    const size_t compare = pb_begin(&w, TXN_COMPARE);
    if (less) pb_add_number(&w, COMPARE_RESULT, ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS);
    pb_add_number(&w, COMPARE_TARGET, ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD);
    pb_add_bytes(&w, COMPARE_KEY, op->key);
    pb_add_number(&w, COMPARE_MOD_REVISION, op->revision + less);
    if (op->guard_end.len > 0) pb_add_bytes(&w, COMPARE_RANGE_END, op->guard_end);
    pb_end(&w, compare);
    return pb_writer_give(&w, txn);
}

int plan_op_put(const struct plan_op *op, bool nests, struct buf *txn)
{
    const size_t before = txn->len;
    const bool guarded = op->guard != PLAN_OP_ALWAYS;
    struct pb_writer w = pb_writer_take(txn);
    const size_t outer = guarded && nests ? pb_begin(&w, TXN_SUCCESS) : 0;
    const size_t inner = guarded && nests ? pb_begin(&w, TXN) : 0;
    if (guarded && w.rc == 0) w.rc = plan_op_put_guard(op, &w.buf);
    const size_t element = pb_begin(&w, TXN_SUCCESS);
    const size_t request = pb_begin(&w, op->deletes ? DELETE : PUT);
    pb_add_bytes(&w, KEY, op->key);
    if (!op->deletes) {
        if (op->value.len > 0) pb_add_bytes(&w, VALUE, op->value);
        if (op->lease != 0) pb_add_number(&w, LEASE, op->lease);
        if (op->keeps_lease) pb_add_number(&w, IGNORE_LEASE, 1);
    }
    pb_end(&w, request);
    pb_end(&w, element);
    if (inner > 0) pb_end(&w, inner);
    if (outer > 0) pb_end(&w, outer);
    if (w.rc < 0) w.buf.len = before;
    return pb_writer_give(&w, txn);
}

static struct pb_field first_request(struct bytes ops)
{
    return pb_first(pb_first(ops, TXN_SUCCESS).data, 0);
}

struct bytes plan_op_take(struct bytes *ops, size_t count)
{
    struct pb_reader r = pb_reader_of(*ops);
    struct pb_field f;
    while (count > 0 && pb_next(&r, &f) > 0)
        count -= f.number == TXN_SUCCESS;
    const struct bytes taken = bytes_of(ops->data, (size_t)(r.at - ops->data));
    *ops = bytes_of(r.at, ops->len - taken.len);
    return taken;
}

struct plan_op plan_op_first(struct bytes ops)
{
    struct pb_field head = pb_first(ops, 0);
    struct pb_field request = head.number == TXN_SUCCESS ? pb_first(head.data, 0)
                                                         : first_request(ops);
    if (request.number == TXN) {
        head = pb_first(request.data, 0);
        request = first_request(request.data);
    }
    struct plan_op op = {.key = pb_first(request.data, KEY).data,
                         .deletes = request.number == DELETE};
    if (head.number != TXN_COMPARE) return op;
    op.revision = (int64_t)pb_first(head.data, COMPARE_MOD_REVISION).value;
    return op;
}

/* Returns whether `ops` is one request, without a guard beside it. */
static bool is_single(struct bytes ops)
{
    return pb_len_size(TXN_SUCCESS, pb_first(ops, 0).data.len) == ops.len;
}

struct plan_op_request plan_op_request(struct bytes ops)
{
    static const char *const PATHS[] = {[PUT] = "/etcdserverpb.KV/Put",
                                        [DELETE] = "/etcdserverpb.KV/DeleteRange",
                                        [TXN] = "/etcdserverpb.KV/Txn"};
    const struct pb_field request = is_single(ops) ? first_request(ops)
                                                   : (struct pb_field){.number = TXN, .data = ops};
    return (struct plan_op_request){PATHS[request.number], request.data};
}

/* Counts the response to the first operation of `ops`. Only that of a guarded one reads `ops`. */
static void count_one(struct bytes ops, struct pb_field response, int64_t revision,
                      struct plan_op_counts *counts, plan_op_fn on_unmet, void *arg)
{
    if (response.number == TXN) {
        if (pb_first(response.data, SUCCEEDED).value == 0) {
            const struct plan_op op = plan_op_first(ops);
            counts->unmet++;
            on_unmet(arg, &op);
        }
        response = pb_first(pb_first(response.data, RESPONSES).data, 0);
    }
    const uint64_t deleted = response.number == DELETE ? pb_first(response.data, DELETED).value : 0;
    const int64_t before = response.number == PUT || deleted > 0 ? revision - 1 : revision;
    counts->deleted += deleted;
    if (counts->before == 0 || before < counts->before) counts->before = before;
}

bool plan_op_count(struct bytes ops, struct bytes response, struct plan_op_counts *counts,
                   plan_op_fn on_unmet, void *arg)
{
    const struct bytes header = pb_first(response, HEADER).data;
    const int64_t revision = (int64_t)pb_first(header, HEADER_REVISION).value;
    struct pb_reader r = pb_reader_of(response);
    struct pb_field f = {.number = first_request(ops).number, .data = response};
    if (revision > counts->revision) counts->revision = revision;
    counts->cluster_id = pb_first(header, HEADER_CLUSTER_ID).value;
    if (is_single(ops)) {
        count_one(ops, f, revision, counts, on_unmet, arg);
        return true;
    }
    for (size_t counted = 0; pb_next(&r, &f) > 0;) { /* of the operations that `ops` still has */
        if (f.number != RESPONSES) continue;
        const struct pb_field one = pb_first(f.data, 0);
        if (one.number == TXN) (void)plan_op_take(&ops, counted);
        counted = one.number == TXN ? 1 : counted + 1;
        count_one(ops, one, revision, counts, on_unmet, arg);
    }
    return pb_first(response, SUCCEEDED).value != 0;
}
