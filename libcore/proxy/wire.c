/* Field access on encoded messages, and a writer for nested ones. */
#include "proxy/wire.h"
#include "etcdserverpb.pb-c.h"
#include "pb/unpack.h"

bool proxy__is_open_end(struct bytes end)
{
    return end.len == 1 && end.data[0] == 0;
}

static bool is_before_end(struct bytes key, struct key_range r)
{
    if (r.end.len == 0) return bytes_cmp(key, r.key) <= 0;
    return proxy__is_open_end(r.end) || bytes_cmp(key, r.end) < 0;
}

bool proxy__overlap(struct key_range a, struct key_range b)
{
    return is_before_end(a.key, b) && is_before_end(b.key, a);
}

/* --- reading ---------------------------------------------------------------------------------- */

bool proxy__next(struct pb_reader *r, uint32_t number, struct bytes *out)
{
    struct pb_field f;
    while (pb_next(r, &f) > 0) {
        if (f.number != number || f.wire != PB_WIRE_LEN) continue;
        *out = f.data;
        return true;
    }
    return false;
}

struct bytes proxy__field(struct bytes msg, uint32_t number)
{
    struct pb_reader r = pb_reader_of(msg);
    struct bytes found = BYTES_EMPTY;
    (void)proxy__next(&r, number, &found);
    return found;
}

int64_t proxy__number(struct bytes msg, uint32_t number)
{
    struct pb_reader r = pb_reader_of(msg);
    struct pb_field f;
    while (pb_next(&r, &f) > 0) {
        if (f.number == number && f.wire == PB_WIRE_VARINT) return (int64_t)f.value;
    }
    return 0;
}

int64_t proxy__revision(struct bytes response)
{
    return proxy__number(proxy__field(response, HEADER_FIELD), HEADER_REVISION);
}

static bool take_range_field(const struct pb_field *f, struct key_range *range)
{
    if (f->wire != PB_WIRE_LEN || f->number > END_FIELD) return false;
    *(f->number == KEY_FIELD ? &range->key : &range->end) = f->data;
    return true;
}

bool proxy__range_parse(struct bytes msg, struct range_request *out)
{
    struct pb_reader r = pb_reader_of(msg);
    struct pb_field f;
    int rc = 0;
    *out = (struct range_request){0};
    while ((rc = pb_next(&r, &f)) > 0) {
        if (take_range_field(&f, &out->range)) continue;
        if (f.wire != PB_WIRE_VARINT || f.number <= END_FIELD || f.number >= RANGE_FIELDS)
            return false;
        out->numbers[f.number] = f.value;
    }
    return rc == 0;
}

static struct watch_request create_of(const Etcdserverpb__WatchCreateRequest *m)
{
    struct watch_request q = {
        .id = m->watch_id,
        .range = {bytes_of(m->key.data, m->key.len), bytes_of(m->range_end.data, m->range_end.len)},
        .start = m->start_revision,
        .prev_kv = m->prev_kv,
        .progress = m->progress_notify,
        .fragment = m->fragment};
    for (size_t i = 0; i < m->n_filters; i++) {
        const uint32_t type = (uint32_t)m->filters[i];
        if (type <= EVENT_TYPE_DELETE) q.filters |= (uint8_t)(1U << type);
    }
    return q;
}

int proxy__watch_parse(struct bytes msg, const struct alloc *alloc, struct watch_request *out)
{
    static const struct pb_unpack_opts UNPACK = {.alias = true};
    ProtobufCMessage *unpacked = NULL;
    struct arena arena;
    arena_init(&arena, alloc, pb_bounds_default.memory_max);
    int rc = pb_unpack_opts(&etcdserverpb__watch_request__descriptor, msg, &UNPACK, &arena,
                            &unpacked, NULL);
    if (rc == 0) {
        const Etcdserverpb__WatchRequest *m = (const Etcdserverpb__WatchRequest *)unpacked;
        const uint32_t kind = m->request_union_case;
        *out = kind == WATCH_CREATE ? create_of(m->create_request) : (struct watch_request){0};
        if (kind == WATCH_CANCEL) out->id = m->cancel_request->watch_id;
        out->kind = kind;
    }
    arena_deinit(&arena);
    return rc;
}

/* --- writing ---------------------------------------------------------------------------------- */

struct pb_writer proxy__writer(const struct alloc *alloc)
{
    struct pb_writer w = {0};
    buf_init(&w.buf, alloc, UINT32_MAX); /* the largest message that gRPC can frame */
    return w;
}

void proxy__put_range(struct pb_writer *w, struct key_range range)
{
    pb_add_bytes(w, KEY_FIELD, range.key);
    if (range.end.len > 0) pb_add_bytes(w, END_FIELD, range.end);
}

void proxy__put_op(struct pb_writer *w, uint32_t branch, uint32_t op, struct bytes request)
{
    size_t mark = pb_begin(w, branch);
    pb_add_bytes(w, op, request);
    pb_end(w, mark);
}

void proxy__put_unwrapped(struct pb_writer *w, struct bytes txn, struct bytes result)
{
    struct pb_reader r = pb_reader_of(result);
    struct pb_field f;
    pb_add_bytes(w, HEADER_FIELD, proxy__field(txn, HEADER_FIELD));
    for (const uint8_t *from = r.at; pb_next(&r, &f) > 0; from = r.at) {
        if (f.number != HEADER_FIELD) pb_add_raw(w, bytes_of(from, (size_t)(r.at - from)));
    }
}
