/* Nodes and events: from rows to JSON. */
#include "os/rfc3339.h"
#include "v2/v2_int.h"

static const char *const ACTIONS[V2_ACTIONS] = {
    [V2_SET] = "set",       [V2_CREATE] = "create",
    [V2_UPDATE] = "update", [V2_COMPARE_AND_SWAP] = "compareAndSwap",
    [V2_DELETE] = "delete", [V2_COMPARE_AND_DELETE] = "compareAndDelete",
    [V2_EXPIRE] = "expire", [V2_GET] = "get"};

struct v2_node v2__node_of(struct bytes path, struct bytes row, int64_t revision)
{
    struct v2_node n = {.path = path, .revision = revision};
    n.foreign = !v2_record_read(row, &n.record);
    if (n.record.created == 0) n.record.created = n.revision;
    /* Upstream's update of a directory shows a new index in its event only. */
    n.modified = n.record.dir ? n.record.created : n.revision;
    return n;
}

struct v2_node v2__node(struct bytes path, const Mvccpb__KeyValue *kv)
{
    if (kv == NULL) return (struct v2_node){.path = path};
    return v2__node_of(path, v2__bytes(kv->value), kv->mod_revision);
}

void v2__put_time(struct json_writer *w, const char *name, int64_t ns)
{
    struct rfc3339_text time = rfc3339_text(ns, RFC3339_NS);
    char *text = time.text;
    size_t len = strlen(text) - 1; /* without the Z */
    while (text[len - 1] == '0')
        len--;
    if (text[len - 1] == '.') len--;
    text[len++] = 'Z';
    json_put_text(w, name, bytes_of(text, len));
}

void v2__node_begin(struct json_writer *w, const char *name, const struct v2_node *n,
                    int64_t now_ns)
{
    json_begin_object(w, name);
    if (n->path.len > 0) json_put_text(w, "key", n->path);
    if (n->record.dir) {
        json_put_bool(w, "dir", true);
    } else {
        json_put_text(w, "value", n->record.value);
    }
    if (n->record.expires_ns == 0) return;
    int64_t left_ns = n->record.expires_ns - now_ns;
    int64_t ttl_s = left_ns / V2_NS_PER_S + (left_ns % V2_NS_PER_S > 0);
    v2__put_time(w, "expiration", n->record.expires_ns);
    if (ttl_s != 0) json_put_int(w, "ttl", ttl_s);
}

void v2__node_end(struct json_writer *w, const struct v2_node *n)
{
    if (n->path.len > 0) {
        json_put_int(w, "modifiedIndex", n->modified);
        json_put_int(w, "createdIndex", n->record.created);
    }
    json_end_object(w);
}

static void put_nodes(struct json_writer *w, const struct v2_event *e)
{
    struct v2_node node = e->node;
    node.modified = e->index;
    if (e->action < V2_DELETE) {
        v2__node_begin(w, "node", &node, e->now_ns);
    } else {
        node.record.created = e->previous.record.created;
        json_begin_object(w, "node");
        json_put_text(w, "key", node.path);
        if (e->previous.record.dir) json_put_bool(w, "dir", true);
    }
    v2__node_end(w, &node);
    if (e->previous.revision == 0) return;
    v2__node_begin(w, "prevNode", &e->previous, e->now_ns);
    v2__node_end(w, &e->previous);
}

void v2__put_event(struct json_writer *w, const struct v2_event *e, bool nodes)
{
    json_begin_object(w, NULL);
    json_put_str(w, "action", ACTIONS[e->action]);
    if (nodes) put_nodes(w, e);
    json_end_object(w);
    json_end_line(w);
}
