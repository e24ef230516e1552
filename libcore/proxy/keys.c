/* Both walks keep a stack of open messages, so that nothing recurses over a client's input. */
#include "proxy/keys.h"

#include "base/prefix.h"

enum { CHILD_FIELDS = 5 };

static const struct layout {
    uint8_t key;                    /* field numbers; 0: there is none */
    uint8_t end;                    /* in a response, any second field that has the prefix */
    uint8_t children[CHILD_FIELDS]; /* the shapes of nested messages, by field number */
} LAYOUTS[SHAPE_COUNT] = {
    [SHAPE_RANGE] = {KEY_FIELD, END_FIELD, {0}},
    [SHAPE_PUT] = {KEY_FIELD, 0, {0}},
    [SHAPE_DELETE] = {KEY_FIELD, END_FIELD, {0}},
    [SHAPE_COMPARE] = {COMPARE_KEY, COMPARE_END, {0}},
    [SHAPE_OP] = {.children = {0, SHAPE_RANGE, SHAPE_PUT, SHAPE_DELETE, SHAPE_TXN}},
    [SHAPE_TXN] = {.children = {0, SHAPE_COMPARE, SHAPE_OP, SHAPE_OP}},
    [SHAPE_NAMED] = {1, 0, {0}},
    [SHAPE_UNLOCK] = {1, 0, {0}},
    [SHAPE_LEADER_KEY] = {2, 0, {0}}, /* no server reads its name */
    [SHAPE_OF_LEADER] = {.children = {[1] = SHAPE_LEADER_KEY}},
    [SHAPE_KV] = {KEY_FIELD, 0, {0}},
    [SHAPE_RANGE_RESPONSE] = {.children = {[RANGE_KVS] = SHAPE_KV}},
    [SHAPE_STREAM_RESPONSE] = {.children = {[1] = SHAPE_RANGE_RESPONSE}},
    [SHAPE_PUT_RESPONSE] = {.children = {[2] = SHAPE_KV}},
    [SHAPE_DELETE_RESPONSE] = {.children = {[3] = SHAPE_KV}},
    [SHAPE_OP_RESPONSE] = {.children = {0, SHAPE_RANGE_RESPONSE, SHAPE_PUT_RESPONSE,
                                        SHAPE_DELETE_RESPONSE, SHAPE_TXN_RESPONSE}},
    [SHAPE_TXN_RESPONSE] = {.children = {[TXN_RESPONSES] = SHAPE_OP_RESPONSE}},
    [SHAPE_TTL_RESPONSE] = {LEASE_KEYS, 0, {0}},
    [SHAPE_EVENT] = {.children = {[EVENT_KV] = SHAPE_KV, [EVENT_PREV_KV] = SHAPE_KV}},
    [SHAPE_LOCK_RESPONSE] = {2, 0, {0}},
    [SHAPE_ELECTED] = {2, 1, {0}},
    [SHAPE_CAMPAIGN_RESPONSE] = {.children = {[2] = SHAPE_ELECTED}},
    [SHAPE_LEADER_RESPONSE] = {.children = {[2] = SHAPE_KV}},
};

struct level {
    struct pb_reader reader;
    enum shape shape;
    size_t mark; /* of the rewritten message */
};

static enum shape child_of(enum shape shape, const struct pb_field *f)
{
    if (f->wire != PB_WIRE_LEN) return SHAPE_NONE;
    if (shape == SHAPE_WATCH_RESPONSE && f->number == WATCHED_EVENTS) return SHAPE_EVENT;
    return f->number < CHILD_FIELDS ? (enum shape)LAYOUTS[shape].children[f->number] : SHAPE_NONE;
}

static bool is_key_field(enum shape shape, const struct pb_field *f)
{
    const struct layout *l = &LAYOUTS[shape];
    return f->wire == PB_WIRE_LEN && (f->number == l->key || f->number == l->end);
}

static bool has_request_keys(enum shape shape)
{
    return shape < SHAPE_KV && LAYOUTS[shape].key != 0;
}

/* As in a server's decoder, the last of repeated fields counts. */
static struct key_range range_of(enum shape shape, struct bytes msg)
{
    struct key_range range = {0};
    struct pb_reader r = pb_reader_of(msg);
    struct pb_field f;
    while (pb_next(&r, &f) > 0) {
        if (!is_key_field(shape, &f)) continue;
        *(f.number == LAYOUTS[shape].key ? &range.key : &range.end) = f.data;
    }
    return range;
}

void proxy__put_prefix_end(struct pb_writer *w, struct bytes prefix)
{
    if (w->rc == 0) w->rc = prefix_put_end(&w->buf, prefix);
}

void proxy__put_prefixed(struct pb_writer *w, struct bytes prefix, struct key_range range,
                         uint32_t key_field, uint32_t end_field)
{
    size_t mark = pb_begin(w, key_field);
    pb_add_raw(w, prefix);
    pb_add_raw(w, range.key);
    pb_end(w, mark);
    if (range.end.len == 0) return;
    mark = pb_begin(w, end_field);
    if (proxy__is_open_end(range.end)) {
        proxy__put_prefix_end(w, prefix);
    } else {
        pb_add_raw(w, prefix);
        pb_add_raw(w, range.end);
    }
    pb_end(w, mark);
}

static void put_request_keys(struct pb_writer *w, enum shape shape, struct bytes msg,
                             struct bytes prefix)
{
    if (!has_request_keys(shape)) return;
    struct key_range range = range_of(shape, msg);
    if (range.key.len > 0 || shape == SHAPE_NAMED)
        proxy__put_prefixed(w, prefix, range, LAYOUTS[shape].key, LAYOUTS[shape].end);
}

static void put_stripped(struct pb_writer *w, const struct pb_field *f, struct bytes prefix)
{
    if (f->data.len < prefix.len || !bytes_eq(bytes_of(f->data.data, prefix.len), prefix)) return;
    pb_add_bytes(w, f->number, bytes_of(f->data.data + prefix.len, f->data.len - prefix.len));
}

void proxy__rewrite(struct pb_writer *w, enum shape shape, struct bytes msg, struct bytes prefix)
{
    struct level open[KEYS_DEPTH_MAX];
    size_t depth = 1;
    open[0] = (struct level){pb_reader_of(msg), shape, 0};
    put_request_keys(w, shape, msg, prefix);
    while (depth > 0 && w->rc == 0) {
        struct level *top = &open[depth - 1];
        const uint8_t *from = top->reader.at;
        struct pb_field f;
        int rc = pb_next(&top->reader, &f);
        enum shape child = rc > 0 ? child_of(top->shape, &f) : SHAPE_NONE;
        if (rc < 0) {
            w->rc = rc;
        } else if (rc == 0) {
            if (--depth > 0) pb_end(w, top->mark);
        } else if (child != SHAPE_NONE && depth == KEYS_DEPTH_MAX) {
            w->rc = E_TOOBIG;
        } else if (child != SHAPE_NONE) {
            open[depth++] = (struct level){pb_reader_of(f.data), child, pb_begin(w, f.number)};
            put_request_keys(w, child, f.data, prefix);
        } else if (!is_key_field(top->shape, &f)) {
            pb_add_raw(w, bytes_of(from, (size_t)(top->reader.at - from)));
        } else if (!has_request_keys(top->shape)) {
            put_stripped(w, &f, prefix);
        }
    }
}

int proxy__each_range(enum shape shape, struct bytes msg, proxy_range_fn visit, void *arg)
{
    if (has_request_keys(shape)) {
        visit(arg, shape, range_of(shape, msg));
        return 0;
    }
    struct level open[KEYS_DEPTH_MAX];
    size_t depth = 1;
    open[0] = (struct level){pb_reader_of(msg), shape, 0};
    while (depth > 0) {
        struct pb_field f;
        int rc = pb_next(&open[depth - 1].reader, &f);
        if (rc < 0) return rc;
        enum shape child = rc > 0 ? child_of(open[depth - 1].shape, &f) : SHAPE_NONE;
        if (rc == 0) {
            depth--;
        } else if (has_request_keys(child)) {
            visit(arg, child, range_of(child, f.data));
        } else if (child != SHAPE_NONE) {
            if (depth == KEYS_DEPTH_MAX) return E_TOOBIG;
            open[depth++] = (struct level){pb_reader_of(f.data), child, 0};
        }
    }
    return 0;
}
