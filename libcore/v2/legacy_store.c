/* The model of the old store and its requests; see legacy_store.h. */
#include "v2/legacy_store.h"

#include <inttypes.h>

#include "base/err.h"
#include "etcdserverpb_v2.pb-c.h"
#include "pb/unpack.h"
#include "pb/wire.h"

/* Fields of etcdserverpb.Request. Its strings may hold any bytes, which protobuf-c cannot write.
 * Saved nodes keep their created index in SINCE. */
enum { METHOD = 2, PATH = 3, VALUE = 4, IS_DIR = 5, PREV_VALUE = 6, EXPIRATION = 9, SINCE = 11 };

/* --- nodes ------------------------------------------------------------------------------------ */

static struct v2_store_node *node_of_expiry(const struct heap_item *item)
{
    return LIST_OBJECT((struct heap_item *)(uintptr_t)item, struct v2_store_node, expiry);
}

static bool expires_before(const struct heap_item *a, const struct heap_item *b)
{
    return node_of_expiry(a)->record.expires_ns < node_of_expiry(b)->record.expires_ns;
}

struct v2_store *v2__store_new(const struct alloc *alloc)
{
    struct v2_store *s = alloc_zero(alloc, sizeof *s);
    if (s == NULL) return NULL;
    s->alloc = alloc;
    map_bytes_init(&s->nodes, alloc, (uintptr_t)s);
    heap_init(&s->expiries, alloc, expires_before);
    buf_init(&s->path, alloc, INT32_MAX);
    return s;
}

static void free_value(struct v2_store *s, struct v2_store_node *n)
{
    alloc_free(s->alloc, (void *)(uintptr_t)n->record.value.data, n->record.value.len);
}

static void node_free(struct v2_store *s, struct v2_store_node *n)
{
    free_value(s, n);
    alloc_free(s->alloc, n, sizeof *n + n->path.len);
}

void v2__store_free(struct v2_store *s)
{
    if (s == NULL) return;
    struct bytes path;
    void *node = NULL;
    for (size_t at = 0; map_bytes_next(&s->nodes, &at, &path, &node);)
        node_free(s, node);
    map_bytes_deinit(&s->nodes);
    heap_deinit(&s->expiries);
    buf_deinit(&s->path);
    alloc_free(s->alloc, s, sizeof *s);
}

/* Gives a node the value and the expiry time of `r`, which may borrow from the node. */
static int node_write(struct v2_store *s, struct v2_store_node *n, const struct v2_record *r)
{
    size_t len = n->record.dir ? 0 : r->value.len;
    if (heap_reserve(&s->expiries, 1) < 0) return E_NOMEM;
    uint8_t *value = len == 0 ? NULL : alloc_new(s->alloc, len);
    if (len > 0 && value == NULL) return E_NOMEM;
    if (len > 0) memcpy(value, r->value.data, len);
    free_value(s, n);
    n->record.value = bytes_of(value, len);
    if (heap_item_queued(&n->expiry)) heap_remove(&s->expiries, &n->expiry);
    n->record.expires_ns = r->expires_ns > 0 ? r->expires_ns : 0;
    return n->record.expires_ns == 0 ? 0 : heap_push(&s->expiries, &n->expiry);
}

static void remove_tree(struct v2_store *s, struct v2_store_node *top)
{
    struct list doomed;
    struct list *at = NULL;
    list_init(&doomed);
    list_remove(&top->sibling);
    list_push_back(&doomed, &top->sibling);
    while ((at = list_pop_front(&doomed)) != NULL) {
        struct v2_store_node *n = LIST_OBJECT(at, struct v2_store_node, sibling);
        list_splice_back(&doomed, &n->children);
        if (heap_item_queued(&n->expiry)) heap_remove(&s->expiries, &n->expiry);
        (void)map_bytes_remove(&s->nodes, n->path);
        node_free(s, n);
    }
}

int v2__store_add(struct v2_store *s, struct bytes path, const struct v2_record *r,
                  uint64_t modified)
{
    if (path.len < 2 || path.data[0] != '/' || path.data[path.len - 1] == '/') return E_CORRUPT;
    const struct bytes above = v2_path_prefix(path, v2_path_depth(path) - 1);
    struct v2_store_node *parent = map_bytes_get(&s->nodes, above);
    if (above.len > 0 && (parent == NULL || !parent->record.dir)) return E_CORRUPT;
    if (map_bytes_reserve(&s->nodes, 1) < 0) return E_NOMEM;
    struct v2_store_node *n = alloc_zero(s->alloc, sizeof *n + path.len);
    if (n == NULL) return E_NOMEM;
    /* Go writes invalid UTF-8 to a .snap file as U+FFFD, and loads the last of equal names. */
    struct v2_store_node *earlier = map_bytes_get(&s->nodes, path);
    if (earlier != NULL) remove_tree(s, earlier);
    n->path = bytes_of(memcpy(n->text, path.data, path.len), path.len);
    n->record = (struct v2_record){.dir = r->dir, .created = r->created};
    n->modified = modified;
    list_init(&n->sibling);
    list_init(&n->children);
    if (parent != NULL) list_push_back(&parent->children, &n->sibling);
    (void)map_bytes_put(&s->nodes, n->path, n);
    return node_write(s, n, r);
}

/* --- requests --------------------------------------------------------------------------------- */

int v2__store_decode(struct bytes message, struct v2_store_request *out)
{
    Etcdserverpb__Request m = ETCDSERVERPB__REQUEST__INIT;
    const int rc = pb_unpack_flat(message, &m.base);
    *out = (struct v2_store_request){.method = pb_last(message, METHOD),
                                     .path = pb_last(message, PATH),
                                     .record = {.dir = m.dir,
                                                .created = (int64_t)m.since,
                                                .expires_ns = m.expiration,
                                                .refresh = m.refresh,
                                                .value = pb_last(message, VALUE)},
                                     .prev_value = pb_last(message, PREV_VALUE),
                                     .prev_index = m.previndex,
                                     .has_prev_exist = m.has_prevexist,
                                     .prev_exist = m.prevexist,
                                     .recursive = m.recursive,
                                     .time_ns = m.time};
    /* v2's authentication creates "/2/users/". */
    if (out->path.len > 1 && out->path.data[out->path.len - 1] == '/') out->path.len--;
    return rc < 0 ? E_CORRUPT : 0;
}

int v2__store_encode(struct bytes path, const struct v2_record *r, struct buf *out)
{
    int rc = pb_put_bytes(out, PATH, path);
    if (rc == 0) rc = pb_put_bytes(out, VALUE, r->value);
    if (rc == 0) rc = pb_put_uint(out, IS_DIR, r->dir);
    if (rc == 0) rc = pb_put_uint(out, EXPIRATION, (uint64_t)r->expires_ns);
    return rc == 0 ? pb_put_uint(out, SINCE, (uint64_t)r->created) : rc;
}

/* Creates a node that is absent, with its missing ancestors, unless one of them is a file. */
static int create(struct v2_store *s, struct bytes path, struct v2_record r)
{
    const uint64_t index = s->index + 1;
    const struct v2_record dir = {.dir = true, .created = (int64_t)index};
    int rc = 0;
    for (size_t len = 1; rc == 0 && len < path.len; len++) {
        if (path.data[len] != '/') continue;
        const struct v2_store_node *above = map_bytes_get(&s->nodes, bytes_of(path.data, len));
        if (above != NULL && !above->record.dir) return 0;
        if (above == NULL) rc = v2__store_add(s, bytes_of(path.data, len), &dir, index);
    }
    r.created = dir.created;
    s->index = index;
    return rc < 0 ? rc : v2__store_add(s, path, &r, index);
}

static int post(struct v2_store *s, const struct v2_store_request *q)
{
    buf_reset(&s->path);
    int rc = buf_put_bytes(&s->path, q->path);
    if (rc == 0) rc = buf_printf(&s->path, "/%020" PRIu64, s->index + 1);
    if (rc < 0 || map_bytes_get(&s->nodes, buf_bytes(&s->path)) != NULL) return rc;
    return create(s, buf_bytes(&s->path), q->record);
}

static bool compares(const struct v2_store_request *q)
{
    return q->prev_index != 0 || q->prev_value.len > 0;
}

static bool matches(const struct v2_store_node *n, const struct v2_store_request *q)
{
    return !n->record.dir && (q->prev_index == 0 || q->prev_index == n->modified) &&
           (q->prev_value.len == 0 || bytes_eq(q->prev_value, n->record.value));
}

/* Of a directory, only the TTL can be changed, only with prevExist, and not in 3.5. */
static bool may_write(const struct v2_store *s, const struct v2_store_node *n,
                      const struct v2_store_request *q)
{
    if (!n->record.dir) return true;
    return q->has_prev_exist && q->record.value.len == 0 && !s->is_3_5;
}

static int put(struct v2_store *s, struct v2_store_node *n, const struct v2_store_request *q)
{
    struct v2_record r = q->record;
    if (q->has_prev_exist && !q->prev_exist) return n == NULL ? create(s, q->path, r) : 0;
    const bool sets = !q->has_prev_exist && !compares(q);
    if (n == NULL) return sets && !r.refresh ? create(s, q->path, r) : 0;
    if (compares(q) ? !matches(n, q) : !may_write(s, n, q)) return 0;
    if (r.refresh) r.value = n->record.value;
    s->index++;
    if (!n->record.dir) n->modified = s->index;
    if (sets) {
        n->record.dir = r.dir;
        n->record.created = (int64_t)s->index;
    }
    return node_write(s, n, &r);
}

static bool may_delete(const struct v2_store_node *n, const struct v2_store_request *q)
{
    if (compares(q)) return matches(n, q);
    return !n->record.dir || q->recursive || (q->record.dir && list_empty(&n->children));
}

static void expire(struct v2_store *s, int64_t now_ns)
{
    struct heap_item *first = NULL;
    while ((first = heap_first(&s->expiries)) != NULL &&
           node_of_expiry(first)->record.expires_ns <= now_ns) {
        remove_tree(s, node_of_expiry(first));
        s->index++;
    }
}

int v2__store_apply(struct v2_store *s, const struct v2_store_request *q)
{
    struct v2_store_node *n = map_bytes_get(&s->nodes, q->path);
    if (bytes_eq(q->method, bytes_str("SYNC"))) expire(s, q->time_ns);
    if (bytes_eq(q->method, bytes_str("POST"))) return post(s, q);
    bool read_only = q->path.len < 2 || bytes_eq(q->path, bytes_str("/0")) ||
                     bytes_eq(q->path, bytes_str("/1"));
    if (read_only) return 0;
    if (bytes_eq(q->method, bytes_str("PUT"))) return put(s, n, q);
    if (bytes_eq(q->method, bytes_str("DELETE")) && n != NULL && may_delete(n, q)) {
        remove_tree(s, n);
        s->index++;
    }
    return 0;
}
