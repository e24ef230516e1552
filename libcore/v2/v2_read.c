/* GET and HEAD of /v2/keys.
 *
 * A file needs one Range. A directory, or the cause of an error, needs a read-only txn, and the
 * response then comes from that txn alone, so it shows one revision. */
#include "v2/v2_int.h"

/* --- the way to a node ------------------------------------------------------------------------ */

void v2__read_path(struct v2_txn *t, struct bytes path, bool linearizable)
{
    struct v2_key key;
    size_t depth = v2_path_depth(path);
    for (size_t i = 1; i <= depth; i++) {
        v2_do_range(t, &(struct v2_range){.key = v2_key(&key, V2_KEY_NODE, v2_path_prefix(path, i)),
                                          .linearizable = linearizable});
    }
}

struct v2_walk v2__walk(struct bytes path, const Etcdserverpb__TxnResponse *r)
{
    struct v2_walk walk = {.last = {.record = {.dir = true}}};
    for (size_t i = 0; walk.last.path.len < path.len; i++) {
        const Etcdserverpb__RangeResponse *range = r->responses[i]->response_range;
        struct bytes next = v2_path_prefix(path, i + 1);
        if (!walk.last.record.dir || range->n_kvs == 0) {
            walk.missing = walk.last.record.dir ? (struct v2_error){V2_KEY_NOT_FOUND, next}
                                                : (struct v2_error){V2_NOT_DIR, walk.last.path};
            break;
        }
        walk.last = v2__node(next, range->kvs[0]);
    }
    return walk;
}

/* --- listings --------------------------------------------------------------------------------- */

/* A directory whose children are being written. */
struct level {
    struct v2_node node;
    size_t at; /* the next child, in the rows */
    size_t end;
    bool opened; /* the array "nodes" has begun */
};

/* Returns the position of the first row whose key is not below `key`. */
static size_t lower_bound(const Etcdserverpb__RangeResponse *rows, struct bytes key)
{
    size_t low = 0;
    size_t high = rows->n_kvs;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (bytes_cmp(v2__bytes(rows->kvs[middle]->key), key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct level level_of(const Etcdserverpb__RangeResponse *rows, const struct v2_node *dir)
{
    struct v2_key key;
    struct level level = {.node = *dir};
    level.at = lower_bound(rows, v2_key(&key, V2_KEY_CHILDREN, dir->path));
    level.end = lower_bound(rows, v2_key(&key, V2_KEY_CHILDREN_END, dir->path));
    return level;
}

/* Writes `top` with all its descendants that are among the rows and not hidden. */
static void put_tree(struct json_writer *w, const struct v2_node *top,
                     const Etcdserverpb__RangeResponse *rows, int64_t now_ns)
{
    struct level levels[V2_DEPTH_MAX + 1] = {level_of(rows, top)};
    struct v2_key text;
    v2__node_begin(w, "node", top, now_ns);
    for (size_t depth = 1; depth > 0;) {
        struct level *l = &levels[depth - 1];
        if (l->at == l->end) {
            if (l->opened) json_end_array(w);
            v2__node_end(w, &l->node);
            depth--;
            continue;
        }
        const Mvccpb__KeyValue *kv = rows->kvs[l->at++];
        const struct v2_node child = v2__node(v2_node_key_path(&text, v2__bytes(kv->key)), kv);
        if (child.path.len == 0 || child.path.data[l->node.path.len + 1] == '_') continue;
        if (!l->opened) json_begin_array(w, "nodes");
        l->opened = true;
        v2__node_begin(w, NULL, &child, now_ns);
        if (child.record.dir && depth <= V2_DEPTH_MAX) {
            levels[depth++] = level_of(rows, &child);
        } else {
            v2__node_end(w, &child);
        }
    }
}

/* --- requests --------------------------------------------------------------------------------- */

/* `rows` are the descendants of a directory. */
static void reply_node(struct v2_exchange *x, const struct v2_node *node,
                       const Etcdserverpb__RangeResponse *rows, int64_t revision)
{
    if (!(node->record.dir ? v2__may_below : v2__may)(x, AUTH_READ, node->path)) {
        v2__reply_failure(x, E_PERMISSION_DENIED);
        return;
    }
    struct json_writer w = v2__json(x->v);
    json_begin_object(&w, NULL);
    json_put_str(&w, "action", "get");
    if (node->record.dir) {
        put_tree(&w, node, rows, v2__wall_ns(x->v));
    } else {
        v2__node_begin(&w, "node", node, v2__wall_ns(x->v));
        v2__node_end(&w, node);
    }
    json_end_object(&w);
    json_end_line(&w);
    v2__reply_keys(x, 200, revision, &w);
}

static void on_tree(struct v2_exchange *x, const void *response)
{
    const Etcdserverpb__TxnResponse *r = response;
    const struct v2_walk walk = v2__walk(x->q.path, r);
    if (walk.missing.code != V2_OK) {
        v2__reply_error(x, walk.missing, r->header->revision);
    } else {
        reply_node(x, &walk.last, r->responses[r->n_responses - 1]->response_range,
                   r->header->revision);
    }
}

static void read_tree(struct v2_exchange *x, bool linearizable)
{
    struct v2_key key;
    struct v2_key end;
    struct v2_txn t = v2_txn_begin(&x->v->message);
    const bool all = x->q.recursive;
    const struct v2_range below = {
        .key = v2_key(&key, all ? V2_KEY_SUBTREE : V2_KEY_CHILDREN, x->q.path),
        .end = v2_key(&end, all ? V2_KEY_SUBTREE_END : V2_KEY_CHILDREN_END, x->q.path),
        .linearizable = linearizable};
    v2__read_path(&t, x->q.path, linearizable);
    v2_do_range(&t, &below);
    v2__send(x, V2_RPC_TXN, t.rc, on_tree);
}

static void on_row(struct v2_exchange *x, const void *response)
{
    const Etcdserverpb__RangeResponse *r = response;
    const struct v2_node node = v2__node(x->q.path, r->n_kvs > 0 ? r->kvs[0] : NULL);
    if (node.revision != 0 && !node.record.dir) {
        reply_node(x, &node, NULL, r->header->revision);
    } else {
        read_tree(x, false); /* it sees at least what the first read saw */
    }
}

void v2__serve_get(struct v2_exchange *x)
{
    struct v2_key key;
    const struct bytes path = x->q.path;
    x->action = V2_GET;
    if (!v2__may(x, AUTH_READ, path) && !v2__may_below(x, AUTH_READ, path)) {
        v2__reply_failure(x, E_PERMISSION_DENIED);
    } else if (path.len == 0) {
        read_tree(x, x->q.quorum);
    } else {
        const struct v2_range row = {.key = v2_key(&key, V2_KEY_NODE, path),
                                     .linearizable = x->q.quorum};
        v2__send(x, V2_RPC_RANGE, v2_range_request(&x->v->message, &row), on_row);
    }
}
