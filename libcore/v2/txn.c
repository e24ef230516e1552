/* Encoding of requests; see txn.h. Each message is a short list of fields. */
#include "v2/txn.h"

#include "base/assert.h"
#include "pb/writer.h"

/* Field numbers and enumerations of proto/etcdserverpb.proto. */
enum { KEY = 1, RANGE_END = 2, TXN_COMPARE = 1, OP_RANGE = 1, OP_PUT = 2, OP_DELETE = 3 };
enum { OP_TXN = 4 };
enum {
    RANGE_LIMIT = 3,
    RANGE_REVISION = 4,
    RANGE_SERIALIZABLE = 7,
    PUT_VALUE = 2,
    PUT_PREV_KV = 4
};
enum { DELETE_PREV_KV = 3, WATCH_CREATE = 1, WATCH_START = 3, WATCH_PREV_KV = 6 };
enum { COMPARE_RESULT = 1, COMPARE_TARGET = 2, COMPARE_KEY = 3, COMPARE_END = 64 };
enum { TARGET_CREATE = 1, TARGET_MOD = 2, TARGET_VALUE = 3, OPERAND_OF_TARGET = 4 };
enum { EQUAL = 0, GREATER = 1, LESS = 2 };

enum { FIELDS_MAX = 5 };

/* A number, or bytes in up to two parts. It is left out if all are zero or empty. */
struct field {
    uint32_t number;
    uint64_t value;
    struct bytes bytes;
    struct bytes more;
};

struct message {
    struct field fields[FIELDS_MAX];
};

/* Appends `m` inside the field `inner`, and that inside `outer`; 0 means no such level. */
static int put_message(struct buf *out, uint32_t outer, uint32_t inner, const struct message *m)
{
    struct pb_writer w = pb_writer_take(out);
    const size_t outer_mark = outer == 0 ? 0 : pb_begin(&w, outer);
    const size_t inner_mark = inner == 0 ? 0 : pb_begin(&w, inner);
    for (const struct field *f = m->fields; f < m->fields + FIELDS_MAX; f++) {
        if (f->value != 0) pb_add_number(&w, f->number, (int64_t)f->value);
        if (f->bytes.len == 0) continue;
        const size_t mark = pb_begin(&w, f->number);
        pb_add_raw(&w, f->bytes);
        pb_add_raw(&w, f->more);
        pb_end(&w, mark);
    }
    if (inner != 0) pb_end(&w, inner_mark);
    if (outer != 0) pb_end(&w, outer_mark);
    return pb_writer_give(&w, out);
}

struct v2_txn v2_txn_begin(struct buf *out)
{
    buf_reset(out);
    return (struct v2_txn){.out = out, .branch = V2_THEN};
}

/* --- conditions ------------------------------------------------------------------------------- */

/* `operand.number` is the target. An operand that is left out counts as zero. */
static void compare(struct v2_txn *t, const struct v2_range *r, unsigned result,
                    struct field operand)
{
    uint32_t target = operand.number;
    operand.number += OPERAND_OF_TARGET;
    const struct message m = {{{COMPARE_RESULT, .value = result},
                               {COMPARE_TARGET, .value = target},
                               {COMPARE_KEY, .bytes = r->key},
                               operand,
                               {COMPARE_END, .bytes = r->end}}};
    if (t->rc == 0) t->rc = put_message(t->out, 0, TXN_COMPARE, &m);
}

void v2_if_absent(struct v2_txn *t, struct bytes key, struct bytes end)
{
    compare(t, &(struct v2_range){.key = key, .end = end}, EQUAL,
            (struct field){.number = TARGET_CREATE});
}

void v2_if_modified_at(struct v2_txn *t, struct bytes key, int64_t revision)
{
    compare(t, &(struct v2_range){.key = key}, EQUAL,
            (struct field){TARGET_MOD, .value = (uint64_t)revision});
}

void v2_if_value_above(struct v2_txn *t, struct bytes key, struct bytes value)
{
    compare(t, &(struct v2_range){.key = key}, GREATER,
            (struct field){TARGET_VALUE, .bytes = value});
}

void v2_if_value_below(struct v2_txn *t, struct bytes key, struct bytes value)
{
    compare(t, &(struct v2_range){.key = key}, LESS, (struct field){TARGET_VALUE, .bytes = value});
}

/* The byte after `start` is the first of a number below 2^63, or the action: never 0xff. */
void v2_if_value_starts(struct v2_txn *t, struct bytes key, struct bytes start)
{
    ASSERT(start.len < V2_HEADER_BYTES);
    const struct v2_range r = {.key = key};
    v2_if_value_above(t, key, start);
    compare(t, &r, LESS, (struct field){TARGET_VALUE, .bytes = start, .more = bytes_str("\xff")});
}

/* --- operations ------------------------------------------------------------------------------- */

static void operate(struct v2_txn *t, uint32_t op, const struct message *m)
{
    if (t->rc == 0) t->rc = put_message(t->out, t->branch, op, m);
}

static struct message range_message(const struct v2_range *r)
{
    return (struct message){{{KEY, .bytes = r->key},
                             {RANGE_END, .bytes = r->end},
                             {RANGE_LIMIT, .value = r->limit},
                             {RANGE_REVISION, .value = (uint64_t)r->revision},
                             {RANGE_SERIALIZABLE, .value = !r->linearizable}}};
}

void v2_do_range(struct v2_txn *t, const struct v2_range *r)
{
    const struct message m = range_message(r);
    operate(t, OP_RANGE, &m);
}

void v2_do_put(struct v2_txn *t, struct bytes key, struct bytes value)
{
    operate(t, OP_PUT, &(struct message){{{KEY, .bytes = key}, {PUT_VALUE, .bytes = value}}});
}

void v2_do_delete(struct v2_txn *t, struct bytes key, struct bytes end)
{
    operate(t, OP_DELETE, &(struct message){{{KEY, .bytes = key}, {RANGE_END, .bytes = end}}});
}

void v2_do_txn(struct v2_txn *t, const struct v2_txn *inner)
{
    const struct message m = {{{OP_TXN, .bytes = buf_bytes(inner->out)}}};
    if (t->rc == 0) t->rc = inner->rc;
    if (t->rc == 0) t->rc = put_message(t->out, 0, t->branch, &m);
}

void v2_do_put_node(struct v2_txn *t, struct bytes path, const struct v2_record *r)
{
    struct v2_key key;
    uint8_t data[V2_HEADER_BYTES];
    v2_header_write(r, data);
    const struct bytes header = bytes_of(data, sizeof data);
    const struct message m = {{{KEY, .bytes = v2_key(&key, V2_KEY_NODE, path)},
                               {PUT_VALUE, .bytes = header, .more = r->value},
                               {PUT_PREV_KV, .value = 1}}};
    operate(t, OP_PUT, &m);
    if (r->expires_ns != 0) v2_do_put(t, v2_ttl_key(&key, r->expires_ns, path), header);
}

void v2_do_delete_node(struct v2_txn *t, struct bytes path, const struct v2_record *r)
{
    struct v2_key key;
    struct v2_key end;
    const struct message m = {
        {{KEY, .bytes = v2_key(&key, V2_KEY_NODE, path)}, {DELETE_PREV_KV, .value = 1}}};
    operate(t, OP_DELETE, &m);
    if (r->dir) {
        v2_do_delete(t, v2_key(&key, V2_KEY_SUBTREE, path), v2_key(&end, V2_KEY_SUBTREE_END, path));
    }
    if (r->action == V2_NO_ACTION) return;
    uint8_t header[V2_HEADER_BYTES];
    v2_header_write(r, header);
    v2_do_put(t, bytes_str(V2_DELETED_KEY), bytes_of(header, sizeof header));
}

/* --- other requests --------------------------------------------------------------------------- */

int v2_range_request(struct buf *out, const struct v2_range *r)
{
    const struct message m = range_message(r);
    buf_reset(out);
    return put_message(out, 0, 0, &m);
}

int v2_watch_request(struct buf *out, int64_t revision)
{
    const struct message m = {{{KEY, .bytes = bytes_str(V2_DELETED_KEY)},
                               {RANGE_END, .bytes = bytes_str(V2_NODE_PREFIX "0")},
                               {WATCH_START, .value = (uint64_t)revision},
                               {WATCH_PREV_KV, .value = 1}}};
    buf_reset(out);
    return put_message(out, 0, WATCH_CREATE, &m);
}
