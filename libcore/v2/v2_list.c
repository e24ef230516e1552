/* Listings of directories, written as fast as the client reads them.
 *
 * Keys are not in the order of the tree, so each directory that is being listed has a Range call of
 * its own, whose rows are read one by one. All read the same revision. A listing thus holds one row
 * and one piece of a response for each level, whatever the size of the tree. A short one is sent as
 * a whole; an error in a long one can only be reported by leaving its response incomplete. */
#include "base/assert.h"
#include "pb/kv.h"
#include "pb/wire.h"
#include "v2/v2_int.h"

enum {
    PIECE_BYTES = 64 * 1024,
    STEPS_PER_TURN = 2048, /* before the thread's other requests are served */
    PARENT_BYTES_MAX = 256 * 1024,
    RANGE_RESPONSE_KVS = 2
};

/* A directory whose children are being written. */
struct level {
    struct v2_node node; /* of its path and its value, only the length is used */
    struct v2_call call; /* `response` has what was read of the RangeResponse, and is not used up */
    size_t at;           /* of the next field in it */
    bool opened;         /* the array "nodes" has begun */
};

struct v2_listing {
    struct v2_exchange *x;
    int64_t revision;
    int64_t now_ns;
    struct buf json; /* that is not sent yet */
    struct json_writer w;
    bool begun; /* the response's head is sent */
    size_t depth;
    struct v2_key path; /* of the last row */
    struct level levels[V2_DEPTH_MAX + 1];
};

static void advance(void *arg);

static struct level *deepest(struct v2_listing *l)
{
    ASSERT(l->depth > 0);
    return &l->levels[l->depth - 1];
}

void v2__listing_free(struct v2_exchange *x)
{
    struct v2_listing *l = x->listing;
    if (l == NULL) return;
    for (; l->depth > 0; l->depth--)
        v2__call_close(&deepest(l)->call);
    buf_deinit(&l->json);
    alloc_free(x->v->pool, l, sizeof *l);
    x->listing = NULL;
}

/* --- rows ------------------------------------------------------------------------------------- */

/* Starts to read the children of `dir`, whose object has begun. */
static int descend(struct v2_listing *l, const struct v2_node *dir)
{
    struct v2 *v = l->x->v;
    struct v2_key key;
    struct v2_key end;
    const struct v2_range children = {.key = v2_key(&key, V2_KEY_CHILDREN, dir->path),
                                      .end = v2_key(&end, V2_KEY_CHILDREN_END, dir->path),
                                      .revision = l->revision};
    struct level *level = &l->levels[l->depth++];
    *level = (struct level){.node = *dir};
    v2__call_init(v, &level->call);
    int rc = v2_range_request(&v->message, &children);
    return rc < 0 ? rc : v2__call_for(l->x, &level->call, V2_RPC_RANGE, advance, l);
}

/* Frees the memory that a large row has left in a level that now waits for a deeper one. */
static int trim(struct level *level)
{
    struct buf *old = &level->call.response;
    if (old->cap <= PARENT_BYTES_MAX) return 0;
    struct buf rest;
    buf_init(&rest, old->alloc, old->bytes_max);
    int rc = buf_put(&rest, old->data + level->at, old->len - level->at);
    if (rc < 0) return rc;
    buf_deinit(old);
    *old = rest;
    level->at = 0;
    return 0;
}

static int put_child(struct v2_listing *l, struct bytes row)
{
    struct level *parent = deepest(l);
    struct pb_kv kv;
    int rc = pb_kv_decode(row, &kv);
    if (rc < 0) return rc;
    const struct bytes path = v2_node_key_path(&l->path, kv.key);
    if (path.len == 0 || path.data[parent->node.path.len + 1] == '_') return 0;
    const struct v2_node child = v2__node_of(path, kv.value, kv.mod_revision);
    if (!parent->opened) json_begin_array(&l->w, "nodes");
    parent->opened = true;
    v2__node_begin(&l->w, NULL, &child, l->now_ns);
    if (!child.record.dir || !l->x->q.recursive || l->depth > V2_DEPTH_MAX) {
        v2__node_end(&l->w, &child);
        return 0;
    }
    rc = trim(parent);
    return rc < 0 ? rc : descend(l, &child);
}

static void ascend(struct v2_listing *l)
{
    struct level *level = deepest(l);
    if (level->opened) json_end_array(&l->w);
    v2__node_end(&l->w, &level->node);
    v2__call_close(&level->call);
    l->depth--;
}

/* Handles one field of the deepest level's response, or reads more of it. Returns 0, E_AGAIN when
 * the call will report more, or an error. */
static int step(struct v2_listing *l)
{
    struct level *level = deepest(l);
    struct buf *in = &level->call.response;
    struct pb_reader r = pb_reader_of(buf_bytes(in));
    struct pb_field field;
    if (level->at > 0) r.at += level->at;
    if (pb_next(&r, &field) == 1) {
        level->at = (size_t)(r.at - in->data);
        return field.number == RANGE_RESPONSE_KVS ? put_child(l, field.data) : 0;
    }
    struct rpc_piece piece;
    if (level->at > 0) buf_consume(in, level->at);
    level->at = 0;
    int rc = rpc_local_read(level->call.local, &piece);
    if (rc != 0) return rc < 0 ? rc : buf_put_bytes(in, piece.bytes);
    if (rpc_local_status(level->call.local).code != GRPC_OK) return v2__call_failure(&level->call);
    if (in->len > 0) return E_PROTO;
    ascend(l);
    return 0;
}

/* --- the response ----------------------------------------------------------------------------- */

/* The connection must be writable. */
static int send_piece(struct v2_listing *l)
{
    struct v2_exchange *x = l->x;
    if (l->w.rc < 0) return l->w.rc;
    if (!l->begun) {
        v2__count(x->v->opts.shared, x->action, true);
        v2__add_key_headers(x, l->revision);
        struct http1_response head = rpc_http_response(x->v->opts.rpc, &x->head, 200);
        head.body = buf_bytes(&l->json);
        l->begun = true;
        if (http1_begin(x->conn, &head) < 0) return E_CLOSED;
    } else if (http1_write(x->conn, buf_bytes(&l->json)) < 0) {
        return E_NOMEM;
    }
    v2__shrink(&l->json);
    rpc_http_output(x->v->opts.rpc, x->conn);
    return 0;
}

static void fail(struct v2_listing *l, int rc)
{
    struct v2_exchange *x = l->x;
    if (l->begun) {
        if (!http1_conn_done(x->conn)) http1_abort(x->conn);
        v2__finish(x);
    } else if (rc == E_COMPACTED) {
        v2__listing_free(x);
        v2__retry(x);
    } else {
        if (l->depth > 0) x->call.error = deepest(l)->call.error;
        v2__reply_failure(x, rc);
    }
}

static void complete(struct v2_listing *l)
{
    json_end_object(&l->w);
    json_end_line(&l->w);
    if (!l->begun) {
        v2__reply_keys(l->x, 200, l->revision, &l->w);
        return;
    }
    int rc = send_piece(l);
    if (rc == 0) rc = http1_end(l->x->conn);
    if (rc < 0) {
        fail(l, rc);
    } else {
        v2__finish(l->x);
    }
}

static void advance(void *arg)
{
    struct v2_listing *l = arg;
    int rc = 0;
    for (int steps = 0; rc == 0 && l->depth > 0; steps++) {
        if (l->begun && !http1_writable(l->x->conn)) return;
        if (steps == STEPS_PER_TURN) {
            v2__listing_resume(l);
            return;
        }
        rc = l->json.len >= PIECE_BYTES ? send_piece(l) : step(l);
    }
    if (rc == 0) {
        complete(l);
    } else if (rc != E_AGAIN) {
        fail(l, rc);
    }
}

void v2__listing_resume(struct v2_listing *l)
{
    rpc_local_wake(deepest(l)->call.local);
}

void v2__list(struct v2_exchange *x, const struct v2_node *dir, int64_t revision)
{
    struct v2_listing *l = x->listing = alloc_new(x->v->pool, sizeof *l);
    if (l == NULL) {
        v2__reply_failure(x, E_NOMEM);
        return;
    }
    *l = (struct v2_listing){.x = x, .revision = revision, .now_ns = v2__wall_ns(x->v)};
    buf_init(&l->json, x->v->pool, V2_BUFFER_BYTES_MAX);
    l->w = json_writer_of(&l->json, JSON_ESCAPE_HTML);
    json_begin_object(&l->w, NULL);
    json_put_str(&l->w, "action", "get");
    v2__node_begin(&l->w, "node", dir, l->now_ns);
    v2__call_close(&x->call);
    int rc = descend(l, dir);
    if (rc < 0) {
        fail(l, rc);
    } else {
        advance(l);
    }
}
