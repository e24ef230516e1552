/* PUT, POST and DELETE of /v2/keys.
 *
 * A write reads the nodes on its path from the local store, decides, and sends one txn whose
 * conditions are the facts that the decision rests on. If one no longer holds, it starts again. The
 * conditions are as weak as possible: a set only requires that the key is still a file, so
 * concurrent sets of one key do not conflict. An error is reported only after a linearizable read,
 * since the local store may be behind.
 *
 * A set of a file without a TTL, the commonest write, first tries without the read: the txn
 * itself checks that the parent is a directory and the key is not. */
#include <inttypes.h>
#include <stdio.h>

#include "base/text.h"
#include "v2/v2_int.h"

/* After a conflict a POST skips numbers, more each time, so that it overtakes the requests that
 * other members have in flight. */
enum { SEQUENCE_STEP = 16, SEQUENCE_CONFLICTS_MAX = 64 };

static bool compares(const struct v2_request *q)
{
    return q->prev_index != 0 || q->prev_value.len > 0;
}

static enum v2_action action_of(const struct v2_request *q)
{
    if (q->method == V2_METHOD_DELETE) return compares(q) ? V2_COMPARE_AND_DELETE : V2_DELETE;
    if (q->method == V2_METHOD_POST || (q->has_prev_exist && !q->prev_exist)) return V2_CREATE;
    if (compares(q)) return V2_COMPARE_AND_SWAP;
    return q->has_prev_exist ? V2_UPDATE : V2_SET;
}

static bool refreshes(const struct v2_exchange *x)
{
    return x->q.refresh && x->q.method == V2_METHOD_PUT && x->action != V2_CREATE;
}

/* Returns whether the outcome depends on the value or the index of the present node. */
static bool reads_node(const struct v2_exchange *x)
{
    return refreshes(x) || x->action == V2_COMPARE_AND_SWAP || x->action == V2_COMPARE_AND_DELETE;
}

/* --- deciding --------------------------------------------------------------------------------- */

static struct v2_error compare(struct v2_exchange *x, const struct v2_node *n)
{
    const struct v2_request *q = &x->q;
    bool value_differs = q->prev_value.len > 0 && !bytes_eq(q->prev_value, n->record.value);
    bool index_differs = q->prev_index != 0 && q->prev_index != (uint64_t)n->modified;
    if (!value_differs && !index_differs) return (struct v2_error){.code = V2_OK};
    const struct bytes parts[] = {bytes_str("["), q->prev_value, bytes_str(" != "), n->record.value,
                                  bytes_str(index_differs ? "] " : "]")};
    struct buf *cause = &x->v->message;
    int rc = 0;
    buf_reset(cause);
    for (size_t i = 0; value_differs && rc == 0 && i < sizeof parts / sizeof *parts; i++)
        rc = buf_put_bytes(cause, parts[i]);
    if (index_differs && rc == 0) {
        rc = buf_printf(cause, "[%" PRIu64 " != %" PRId64 "]", q->prev_index, n->modified);
    }
    return (struct v2_error){V2_COMPARE_FAILED, rc == 0 ? buf_bytes(cause) : BYTES_EMPTY};
}

static struct v2_error check_directory(const struct v2_exchange *x, bool has_children)
{
    const struct v2_request *q = &x->q;
    enum v2_code code = V2_NOT_FILE;
    if (x->action == V2_UPDATE && q->value.len == 0) code = V2_OK;
    if (x->action == V2_DELETE && q->dir) code = has_children ? V2_DIR_NOT_EMPTY : V2_OK;
    if (x->action == V2_DELETE && q->recursive) code = V2_OK;
    return (struct v2_error){code, q->path};
}

static struct v2_error check(struct v2_exchange *x, const struct v2_walk *walk, bool has_children)
{
    const struct v2_error ok = {.code = V2_OK};
    const struct v2_node *n = &walk->last;
    if (x->q.method == V2_METHOD_POST) {
        return n->record.dir ? ok : (struct v2_error){V2_NOT_DIR, n->path};
    }
    if (x->q.path.len == 0 && x->action != V2_COMPARE_AND_DELETE) {
        return (struct v2_error){V2_ROOT_READ_ONLY, bytes_str("/")};
    }
    if (walk->missing.code != V2_OK) {
        bool creates = x->action == V2_CREATE || (x->action == V2_SET && !x->q.refresh);
        return creates && walk->missing.code == V2_KEY_NOT_FOUND ? ok : walk->missing;
    }
    if (x->action == V2_CREATE) return (struct v2_error){V2_NODE_EXISTS, n->path};
    return n->record.dir ? check_directory(x, has_children) : compare(x, n);
}

/* A recursive delete and the TTL of a directory remove the nodes below it too. */
static bool permitted(struct v2_exchange *x, bool dir)
{
    const struct v2_request *q = &x->q;
    if (q->method == V2_METHOD_POST) return v2__may_below(x, AUTH_WRITE, q->path);
    bool removes = q->method == V2_METHOD_DELETE ? q->recursive : q->has_ttl;
    if (dir && removes && !v2__may_below(x, AUTH_WRITE, q->path)) return false;
    return v2__may(x, AUTH_WRITE, q->path) && (!reads_node(x) || v2__may(x, AUTH_READ, q->path));
}

static int64_t expiry_of(const struct v2_exchange *x)
{
    if (!x->q.has_ttl) return 0;
    if (x->q.ttl_s > (uint64_t)((INT64_MAX - x->arrived_ns) / V2_NS_PER_S)) return INT64_MAX;
    return x->arrived_ns + (int64_t)x->q.ttl_s * V2_NS_PER_S;
}

/* Returns the record that replaces `old`, which is NULL for a new node. It may borrow from `old`.
 */
static struct v2_record record_of(const struct v2_exchange *x, const struct v2_node *old)
{
    struct v2_record r = {.dir = x->q.dir,
                          .written_ns = x->arrived_ns,
                          .action = x->unmarked ? V2_NO_ACTION : x->action,
                          .refresh = refreshes(x)};
    if (old != NULL && x->action != V2_SET) {
        r.dir = old->record.dir;
        r.created = old->record.created;
    }
    if (x->q.method == V2_METHOD_DELETE) return r;
    r.expires_ns = expiry_of(x);
    if (!r.dir) r.value = r.refresh && old != NULL ? old->record.value : x->q.value;
    return r;
}

/* --- the txn ---------------------------------------------------------------------------------- */

static void require_kind(struct v2_txn *t, const struct v2_node *n)
{
    struct v2_key key;
    const struct bytes row = v2_key(&key, V2_KEY_NODE, n->path);
    if (n->record.dir) {
        v2_if_value_starts(t, row, bytes_str("d"));
    } else {
        v2_if_value_above(t, row, bytes_str("f"));
    }
}

static void require_node(struct v2_txn *t, const struct v2_exchange *x, const struct v2_node *n)
{
    struct v2_key key;
    struct v2_key end;
    bool updates = x->action == V2_UPDATE;
    if (n->foreign || reads_node(x) || (updates && n->record.created == n->revision)) {
        v2_if_modified_at(t, v2_key(&key, V2_KEY_NODE, n->path), n->revision);
    } else if (updates) {
        /* An earlier update has stored the created index, and further ones keep it. */
        uint8_t header[V2_HEADER_BYTES];
        v2_header_write(&n->record, header);
        v2_if_value_starts(t, v2_key(&key, V2_KEY_NODE, n->path),
                           bytes_of(header, V2_IDENTITY_BYTES));
    } else {
        require_kind(t, n);
    }
    if (x->action == V2_DELETE && n->record.dir && !x->q.recursive) {
        v2_if_absent(t, v2_key(&key, V2_KEY_CHILDREN, n->path),
                     v2_key(&end, V2_KEY_CHILDREN_END, n->path));
    }
}

static void change_node(struct v2_txn *t, const struct v2_exchange *x, const struct v2_node *old)
{
    struct v2_key key;
    require_node(t, x, old);
    (x->q.method == V2_METHOD_DELETE ? v2_do_delete_node : v2_do_put_node)(t, x->path, &x->record);
    /* A row of the TTL index that a concurrent write leaves behind is dropped when it is due. */
    int64_t old_expiry_ns = old->record.expires_ns;
    if (old_expiry_ns != 0 && old_expiry_ns != x->record.expires_ns) {
        v2_do_delete(t, v2_ttl_key(&key, old_expiry_ns, x->path), BYTES_EMPTY);
    }
}

/* `dir` is the deepest ancestor that exists. If its child on the path is absent, so is the rest. */
static void create_node(struct v2_txn *t, const struct v2_exchange *x, const struct v2_node *dir)
{
    struct v2_key key;
    const size_t first = v2_path_depth(dir->path) + 1;
    const size_t depth = v2_path_depth(x->path);
    if (dir->path.len > 0) require_kind(t, dir);
    v2_if_absent(t, v2_key(&key, V2_KEY_NODE, v2_path_prefix(x->path, first)), BYTES_EMPTY);
    v2_do_put_node(t, x->path, &x->record);
    for (size_t i = first; i < depth; i++)
        v2_do_put_node(t, v2_path_prefix(x->path, i), &(struct v2_record){.dir = true});
}

/* Names the child of a POST, and returns its name. `sequence` is the row of V2_SEQUENCE_KEY, if it
 * exists. Requests of one member commit in the order of their names, so they do not conflict. */
static struct bytes name_child(struct v2_txn *t, struct v2_exchange *x,
                               const Etcdserverpb__RangeResponse *sequence, int64_t revision)
{
    const struct bytes key = bytes_str(V2_SEQUENCE_KEY);
    const size_t dir_len = x->q.path.len;
    char *path = arena_new(&x->arena, dir_len + V2_SEQUENCE_DIGITS + 2);
    if (path == NULL) {
        t->rc = E_NOMEM;
        return BYTES_EMPTY;
    }
    uint64_t last = 0;
    const Mvccpb__KeyValue *row = sequence->n_kvs > 0 ? sequence->kvs[0] : NULL;
    bool valid = row != NULL && row->value.len == V2_SEQUENCE_DIGITS &&
                 text_parse_uint(v2__bytes(row->value), 10, &last, NULL) == 0 && last < INT64_MAX;
    if (!valid || last < (uint64_t)revision) last = (uint64_t)revision;
    uint64_t n = x->conflicts < SEQUENCE_CONFLICTS_MAX ? x->conflicts : SEQUENCE_CONFLICTS_MAX;
    uint64_t number = v2__next_sequence(x->v->opts.shared, last + 1 + SEQUENCE_STEP * n * n);
    memcpy(path, x->q.path.data, dir_len);
    (void)snprintf(path + dir_len, V2_SEQUENCE_DIGITS + 2, "/%020" PRIu64, number);
    x->path = bytes_of(path, dir_len + 1 + V2_SEQUENCE_DIGITS);
    const struct bytes name = bytes_of(path + dir_len + 1, V2_SEQUENCE_DIGITS);
    if (valid) {
        v2_if_value_below(t, key, name);
    } else {
        v2_if_modified_at(t, key, row != NULL ? row->mod_revision : 0);
    }
    return name;
}

/* --- steps ------------------------------------------------------------------------------------ */

static void after_conflict(struct v2_exchange *x)
{
    x->conflicts++;
    v2__retry(x);
}

/* `op` is the response to the operation on the node's own row. */
static void reply_written(struct v2_exchange *x, const Etcdserverpb__ResponseOp *op, int64_t index)
{
    const bool deletes = x->q.method == V2_METHOD_DELETE;
    const Mvccpb__KeyValue *old = deletes ? op->response_delete_range->prev_kvs[0]
                                          : op->response_put->prev_kv;
    struct v2_event e = {.action = x->action,
                         .index = index,
                         .now_ns = x->arrived_ns,
                         .node = {.path = x->path, .record = x->record},
                         .previous = v2__node(x->path, old)};
    if (e.node.record.created == 0) e.node.record.created = e.index;
    /* The value that on_read() borrowed for a refresh is gone. */
    if (x->record.refresh) e.node.record.value = e.previous.record.value;
    if (!v2__may(x, AUTH_READ, x->path)) e.previous.revision = 0;
    struct json_writer w = v2__json(x->v);
    v2__put_event(&w, &e, deletes || !x->q.no_value_on_success);
    v2__reply_keys(x, old == NULL ? 201 : 200, e.index, &w);
}

static void on_written(struct v2_exchange *x, const void *response)
{
    const Etcdserverpb__TxnResponse *r = response;
    if (r->succeeded) {
        reply_written(x, r->responses[0], r->header->revision);
    } else {
        after_conflict(x);
    }
}

/* A full store takes no put, but must still take deletions. */
static void on_failure(struct v2_exchange *x, int rc)
{
    if (rc == E_QUOTA && x->q.method == V2_METHOD_DELETE && !x->unmarked) {
        x->unmarked = true;
        v2__retry(x);
    } else {
        v2__reply_failure(x, rc);
    }
}

static void on_read(struct v2_exchange *x, const void *response)
{
    const Etcdserverpb__TxnResponse *r = response;
    const Etcdserverpb__RangeResponse *extra = r->responses[r->n_responses - 1]->response_range;
    const struct v2_walk walk = v2__walk(x->q.path, r);
    const struct v2_error error = check(x, &walk, extra->n_kvs > 0);
    if (error.code != V2_OK && !x->linearizable) {
        x->linearizable = true;
        v2__serve_write(x);
        return;
    }
    if (error.code != V2_OK) {
        v2__reply_error(x, error, r->header->revision);
        return;
    }
    const bool posts = x->q.method == V2_METHOD_POST;
    const bool exists = !posts && walk.missing.code == V2_OK;
    x->path = x->q.path;
    x->record = record_of(x, exists ? &walk.last : NULL);
    x->renews = x->renews && exists && bytes_eq(x->record.value, walk.last.record.value);
    if (!permitted(x, x->record.dir)) {
        v2__reply_failure(x, E_PERMISSION_DENIED);
        return;
    }
    struct v2_txn t = v2_txn_begin(&x->v->message);
    const struct bytes name = posts ? name_child(&t, x, extra, r->header->revision) : BYTES_EMPTY;
    if (t.rc == 0) (exists ? change_node : create_node)(&t, x, &walk.last);
    if (posts) v2_do_put(&t, bytes_str(V2_SEQUENCE_KEY), name);
    v2__send(x, V2_RPC_TXN, t.rc, on_written);
}

static void on_set(struct v2_exchange *x, const void *response)
{
    const Etcdserverpb__TxnResponse *r = response;
    const Etcdserverpb__TxnResponse *inner = r->succeeded ? r->responses[0]->response_txn : NULL;
    if (inner != NULL && !inner->succeeded) {
        reply_written(x, inner->responses[0], r->header->revision);
    } else {
        after_conflict(x);
    }
}

/* A set with a TTL reads first, to remove the old row of the TTL index. Otherwise a client that
 * keeps renewing its key would leave one row behind each time. */
static bool is_plain_set(const struct v2_exchange *x)
{
    const struct v2_request *q = &x->q;
    return x->action == V2_SET && !q->refresh && !q->dir && !q->has_ttl && q->path.len > 0;
}

/* A condition on the value of an absent key is false, so the inner txn's else branch covers both
 * a new file and an existing one. */
static void set_without_reading(struct v2_exchange *x)
{
    struct v2_key key;
    struct v2_txn outer = v2_txn_begin(&x->v->message);
    struct v2_txn inner = v2_txn_begin(&x->v->inner);
    x->path = x->q.path;
    x->record = record_of(x, NULL);
    const struct bytes parent = v2_path_prefix(x->path, v2_path_depth(x->path) - 1);
    if (parent.len > 0) require_kind(&outer, &(struct v2_node){parent, .record = {.dir = true}});
    v2_if_value_below(&inner, v2_key(&key, V2_KEY_NODE, x->path), bytes_str("f"));
    inner.branch = V2_ELSE;
    v2_do_put_node(&inner, x->path, &x->record);
    v2_do_txn(&outer, &inner);
    v2__shrink(&x->v->inner);
    v2__send(x, V2_RPC_TXN, outer.rc, on_set);
}

void v2__serve_write(struct v2_exchange *x)
{
    const struct v2_request *q = &x->q;
    x->action = action_of(q);
    x->on_failure = on_failure;
    x->renews = q->method == V2_METHOD_PUT && q->has_ttl;
    if (!permitted(x, false)) {
        v2__reply_failure(x, E_PERMISSION_DENIED);
        return;
    }
    if (is_plain_set(x) && x->conflicts == 0 && !x->linearizable) {
        set_without_reading(x);
        return;
    }
    struct v2_key key;
    struct v2_key end;
    struct v2_txn t = v2_txn_begin(&x->v->message);
    struct v2_range extra = {.limit = 1, .linearizable = x->linearizable};
    v2__read_path(&t, q->path, x->linearizable);
    if (q->method == V2_METHOD_POST) {
        extra.key = bytes_str(V2_SEQUENCE_KEY);
    } else if (q->path.len == 0 || (x->action == V2_DELETE && q->dir && !q->recursive)) {
        extra.key = v2_key(&key, V2_KEY_CHILDREN, q->path);
        extra.end = v2_key(&end, V2_KEY_CHILDREN_END, q->path);
    }
    if (extra.key.len > 0) v2_do_range(&t, &extra);
    v2__send(x, V2_RPC_TXN, t.rc, on_read);
}
