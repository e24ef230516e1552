/* Single fields of a stored KeyValue, for which as little as possible is decompressed. */
#include "mvcc/mvcc_int.h"
#include "pb/kv.h"
#include "pb/wire.h"

static int decode_row(struct bytes stored, const struct mvcc_row *row, struct pb_kv *out,
                      struct errmsg *em)
{
    if (pb_kv_decode(stored, out) == 0) return 0;
    errmsg_set(em, "revision %lld,%u is not a valid KeyValue", (long long)row->mod, row->sub);
    return E_CORRUPT;
}

int mvcc_view_lease(struct mvcc_view *v, const struct mvcc_row *row, int64_t *out,
                    struct errmsg *em)
{
    struct backend_brief brief;
    struct pb_kv kv;
    int rc = mvcc_view_brief(v, row, BACKEND_NEED_FIELDS, &brief, em);
    if (rc == 0) rc = decode_row(brief.bytes, row, &kv, em);
    if (rc == 0) *out = kv.lease;
    return rc;
}

/* Returns what the first part of a KeyValue has of its value. */
static struct bytes value_in_part(struct bytes part)
{
    enum { VALUE_TAG = 5 << 3 | PB_WIRE_LEN };
    struct pb_reader r = pb_reader_of(part);
    struct pb_field skipped;
    uint64_t len = 0;
    while (r.at == r.end || *r.at != VALUE_TAG) {
        if (pb_next(&r, &skipped) <= 0) return BYTES_EMPTY;
    }
    r.at++;
    if (pb_read_varint(&r, &len) < 0) return BYTES_EMPTY;
    const size_t left = (size_t)(r.end - r.at);
    return bytes_of(r.at, len < left ? (size_t)len : left);
}

static void set_start(struct mvcc_value *value, struct bytes start)
{
    enum { STRIDE = 16 };
    const size_t n = start.len < value->like.len ? start.len : value->like.len;
    size_t at = 0;
    while (at + STRIDE <= n && memcmp(start.data + at, value->like.data + at, STRIDE) == 0)
        at += STRIDE;
    while (at < n && start.data[at] == value->like.data[at])
        at++;
    value->start = start;
    value->common = at;
}

int mvcc_view_value(struct mvcc_view *v, const struct mvcc_row *row, struct mvcc_value *value,
                    struct errmsg *em)
{
    ASSERT(value->beyond > 0);
    static const size_t TRIED_BYTES[] = {BACKEND_GLANCE_BYTES, BACKEND_PART_BYTES};
    struct backend_part part = {.whole_bytes = SIZE_MAX};
    struct pb_kv kv;
    for (size_t i = 0; i < 2 && part.bytes.len < part.whole_bytes; i++) {
        if (value->beyond >= TRIED_BYTES[i]) continue;
        part = (struct backend_part){.glance = i == 0};
        int rc = mvcc_view_part(v, row, 0, &part, em);
        if (rc < 0) return rc;
        if (part.bytes.len == part.whole_bytes) break;
        set_start(value, value_in_part(part.bytes));
        if (value->start.len - value->common >= value->beyond) return 0;
    }
    int rc = part.bytes.len < part.whole_bytes ? mvcc_view_kv(v, row, &part.bytes, em) : 0;
    if (rc == 0) rc = decode_row(part.bytes, row, &kv, em);
    if (rc == 0) set_start(value, kv.value);
    return rc;
}
