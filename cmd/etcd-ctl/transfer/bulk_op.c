/* Encodes the operations of a batch, and reads their results; see bulk_op.h. */
#include "bulk_op.h"

#include "pb/wire.h"

/* Field numbers. */
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2 };
enum { COMPARE_RESULT = 1, COMPARE_TARGET = 2, COMPARE_KEY = 3, COMPARE_MOD_REVISION = 6 };
enum { OP_PUT = 2, OP_DELETE = 3, OP_TXN = 4 };
enum { KEY = 1, VALUE = 2, LEASE = 3, IGNORE_LEASE = 6 };
enum { HEADER = 1, HEADER_REVISION = 3, DELETED = 2, SUCCEEDED = 2, RESPONSES = 3 };

static int64_t lease_of(const struct bulk_opts *o, const struct cli_pair *p)
{
    if (o->lease != 0) return o->lease;
    return o->no_leases || o->ignore_lease ? 0 : p->lease;
}

static size_t request_size(const struct bulk_opts *o, const struct cli_pair *p)
{
    size_t n = pb_len_size(KEY, p->key.len);
    if (o->keys_only) return n;
    if (p->value.len > 0) n += pb_len_size(VALUE, p->value.len);
    if (lease_of(o, p) != 0) n += pb_uint_size(LEASE, (uint64_t)lease_of(o, p));
    if (o->ignore_lease) n += pb_uint_size(IGNORE_LEASE, 1);
    return n;
}

static uint64_t compared_revision(const struct bulk_opts *o, const struct cli_pair *p)
{
    if (o->condition == BULK_IF_NOT_NEWER) return (uint64_t)o->revision + 1;
    return o->condition == BULK_IF_UNCHANGED ? (uint64_t)p->mod_revision : 0;
}

static size_t compare_size(const struct bulk_opts *o, const struct cli_pair *p)
{
    return pb_uint_size(COMPARE_RESULT, 0) + pb_uint_size(COMPARE_TARGET, 0) +
           pb_len_size(COMPARE_KEY, p->key.len) +
           pb_uint_size(COMPARE_MOD_REVISION, compared_revision(o, p));
}

/* Returns the size of a request of `bytes` as an element of a success list. */
static size_t listed_size(size_t bytes)
{
    return pb_len_size(TXN_SUCCESS, pb_len_size(OP_PUT, bytes));
}

static size_t guard_size(const struct bulk_opts *o, const struct cli_pair *p)
{
    return pb_len_size(TXN_COMPARE, compare_size(o, p)) + listed_size(request_size(o, p));
}

size_t bulk_op_size(const struct bulk_opts *o, const struct cli_pair *p)
{
    return listed_size(o->condition != BULK_ALWAYS ? guard_size(o, p) : request_size(o, p));
}

static uint8_t *write_head(uint8_t *at, uint32_t kind, size_t bytes)
{
    return pb_write_len(pb_write_len(at, TXN_SUCCESS, pb_len_size(kind, bytes)), kind, bytes);
}

/* Writes the txn of a condition, up to its operation. */
static uint8_t *write_guard(uint8_t *at, const struct bulk_opts *o, const struct cli_pair *p)
{
    at = write_head(at, OP_TXN, guard_size(o, p));
    at = pb_write_len(at, TXN_COMPARE, compare_size(o, p));
    at = pb_write_uint(at, COMPARE_RESULT,
                       o->condition == BULK_IF_NOT_NEWER
                           ? ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS
                           : ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL);
    at = pb_write_uint(at, COMPARE_TARGET, ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD);
    at = pb_write_bytes(at, COMPARE_KEY, p->key);
    return pb_write_uint(at, COMPARE_MOD_REVISION, compared_revision(o, p));
}

int bulk_op_put(const struct bulk_opts *o, const struct cli_pair *p, struct buf *txn)
{
    const size_t size = bulk_op_size(o, p);
    int rc = buf_reserve(txn, size);
    if (rc < 0) return rc;
    uint8_t *at = txn->data + txn->len;
    if (o->condition != BULK_ALWAYS) at = write_guard(at, o, p);
    at = write_head(at, o->keys_only ? OP_DELETE : OP_PUT, request_size(o, p));
    at = pb_write_bytes(at, KEY, p->key);
    if (!o->keys_only) {
        if (p->value.len > 0) at = pb_write_bytes(at, VALUE, p->value);
        if (lease_of(o, p) != 0) at = pb_write_uint(at, LEASE, (uint64_t)lease_of(o, p));
        if (o->ignore_lease) at = pb_write_uint(at, IGNORE_LEASE, 1);
    }
    txn->len += size;
    ASSERT(at == txn->data + txn->len);
    return 0;
}

/* Returns the first field with this number, or an empty one. */
static struct pb_field field(struct bytes message, uint32_t number)
{
    struct pb_reader r = pb_reader_of(message);
    struct pb_field f;
    while (pb_next(&r, &f) > 0) {
        if (f.number == number) return f;
    }
    return (struct pb_field){.number = 0};
}

static uint32_t kind_of(const struct bulk_opts *o)
{
    return o->condition != BULK_ALWAYS ? OP_TXN : o->keys_only ? OP_DELETE : OP_PUT;
}

static struct bytes first_request(const struct bulk_opts *o, struct bytes ops)
{
    return field(field(ops, TXN_SUCCESS).data, kind_of(o)).data;
}

struct bytes bulk_op_take(struct bytes *ops, size_t count)
{
    struct pb_reader r = pb_reader_of(*ops);
    struct pb_field op;
    while (count > 0 && pb_next(&r, &op) > 0)
        count--;
    const struct bytes taken = bytes_of(ops->data, (size_t)(r.at - ops->data));
    *ops = bytes_of(r.at, ops->len - taken.len);
    return taken;
}

struct bytes bulk_op_key(const struct bulk_opts *o, struct bytes ops)
{
    const struct bytes request = first_request(o, ops);
    if (o->condition == BULK_ALWAYS) return field(request, KEY).data;
    return field(field(request, TXN_COMPARE).data, COMPARE_KEY).data;
}

static bool is_single(struct bytes ops)
{
    (void)bulk_op_take(&ops, 1);
    return ops.len == 0;
}

struct client_request bulk_op_request(const struct ctl *ctl, const struct bulk_opts *o,
                                      struct bytes ops)
{
    static const char *const PATHS[] = {[OP_PUT] = "/etcdserverpb.KV/Put",
                                        [OP_DELETE] = "/etcdserverpb.KV/DeleteRange",
                                        [OP_TXN] = "/etcdserverpb.KV/Txn"};
    const bool single = is_single(ops);
    return (struct client_request){.path = PATHS[single ? kind_of(o) : OP_TXN],
                                   .body = single ? first_request(o, ops) : ops,
                                   .timeout_ns = (uint64_t)ctl->globals.command_timeout_ns};
}

void bulk_op_conflict(struct ctl *ctl, struct bytes key, struct bulk_result *result)
{
    result->conflicts++;
    cli_put(&ctl->err, "conflict: ");
    cli_put_plain(&ctl->err, key);
    cli_put(&ctl->err, "\n");
    (void)cli_out_flush(&ctl->err);
}

static void count_one(struct ctl *ctl, const struct bulk_opts *o, struct bytes op,
                      struct bytes response, struct bulk_result *result)
{
    const bool guarded = o->condition != BULK_ALWAYS;
    if (!guarded || field(response, SUCCEEDED).value != 0) {
        if (guarded) response = field(field(response, RESPONSES).data, OP_DELETE).data;
        result->changed += o->keys_only ? field(response, DELETED).value : 1;
    } else if (o->lists_conflicts) {
        bulk_op_conflict(ctl, bulk_op_key(o, op), result);
    }
}

void bulk_op_count(struct ctl *ctl, const struct bulk_opts *o, struct bytes ops,
                   struct bytes response, struct bulk_result *result)
{
    const int64_t revision = (int64_t)field(field(response, HEADER).data, HEADER_REVISION).value;
    struct pb_reader r = pb_reader_of(response);
    struct pb_field f;
    if (revision > result->revision) result->revision = revision;
    if (is_single(ops)) {
        count_one(ctl, o, ops, response, result);
        return;
    }
    while (pb_next(&r, &f) > 0) {
        if (f.number == RESPONSES)
            count_one(ctl, o, bulk_op_take(&ops, 1), field(f.data, kind_of(o)).data, result);
    }
}
