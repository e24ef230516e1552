/* GET and HEAD of /v2/keys.
 *
 * A node needs one Range, whose revision is also that of a directory's listing. The cause of an
 * error needs a read-only txn, and the response then shows the revision of that txn. */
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

/* --- requests --------------------------------------------------------------------------------- */

static void reply_node(struct v2_exchange *x, const struct v2_node *node, int64_t revision)
{
    if (!(node->record.dir ? v2__may_below : v2__may)(x, AUTH_READ, node->path)) {
        v2__reply_failure(x, E_PERMISSION_DENIED);
        return;
    }
    if (node->record.dir) {
        v2__list(x, node, revision);
        return;
    }
    struct json_writer w = v2__json(x->v);
    json_begin_object(&w, NULL);
    json_put_str(&w, "action", "get");
    v2__node_begin(&w, "node", node, v2__wall_ns(x->v));
    v2__node_end(&w, node);
    json_end_object(&w);
    json_end_line(&w);
    v2__reply_keys(x, 200, revision, &w);
}

static void on_path(struct v2_exchange *x, const void *response)
{
    const Etcdserverpb__TxnResponse *r = response;
    const struct v2_walk walk = v2__walk(x->q.path, r);
    if (walk.missing.code != V2_OK) {
        v2__reply_error(x, walk.missing, r->header->revision);
    } else {
        reply_node(x, &walk.last, r->header->revision);
    }
}

static void on_row(struct v2_exchange *x, const void *response)
{
    const Etcdserverpb__RangeResponse *r = response;
    if (x->q.path.len == 0) {
        reply_node(x, &(struct v2_node){.record = {.dir = true}}, r->header->revision);
    } else if (r->n_kvs > 0) {
        const struct v2_node node = v2__node(x->q.path, r->kvs[0]);
        reply_node(x, &node, r->header->revision);
    } else {
        struct v2_txn t = v2_txn_begin(&x->v->message);
        v2__read_path(&t, x->q.path, false); /* it sees at least what the first read saw */
        v2__send(x, V2_RPC_TXN, t.rc, on_path);
    }
}

void v2__serve_get(struct v2_exchange *x)
{
    struct v2_key key;
    const struct bytes path = x->q.path;
    x->action = V2_GET;
    if (!v2__may(x, AUTH_READ, path) && !v2__may_below(x, AUTH_READ, path)) {
        v2__reply_failure(x, E_PERMISSION_DENIED);
    } else {
        /* The root has no row, but its listing needs a revision. */
        const struct v2_range row = {
            .key = v2_key(&key, path.len > 0 ? V2_KEY_NODE : V2_KEY_NAME, path),
            .linearizable = x->q.quorum};
        v2__send(x, V2_RPC_RANGE, v2_range_request(&x->v->message, &row), on_row);
    }
}
