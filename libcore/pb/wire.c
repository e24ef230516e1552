/* Varints, fields, UTF-8: the bottom of everything that reads or writes protobuf here. */
#include "pb/wire.h"

#include "base/endian.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/utf8.h"
#include "pb/pb_int.h"

/* ---- reading ------------------------------------------------------------------------------------ */

static int read_fixed(struct pb_reader *r, size_t len, uint64_t *out)
{
    if ((size_t)(r->end - r->at) < len) return E_PROTO;
    *out = len == 8 ? endian_load_le64(r->at) : endian_load_le32(r->at);
    r->at += len;
    return 0;
}

/* A tag, and the value behind it unless it opens or closes a group. */
static int read_plain(struct pb_reader *r, struct pb_field *f)
{
    uint64_t tag = 0;
    if (pb_read_varint(r, &tag) < 0) return E_PROTO;
    if (tag >> 3 == 0 || tag >> 3 > PB_NUMBER_MAX) return E_PROTO;
    *f = (struct pb_field){.number = (uint32_t)(tag >> 3), .wire = (enum pb_wire)(tag & 7)};
    switch (f->wire) {
    case PB_WIRE_VARINT: return pb_read_varint(r, &f->value);
    case PB_WIRE_FIXED64: return read_fixed(r, 8, &f->value);
    case PB_WIRE_LEN: return pb_read_len(r, &f->data);
    case PB_WIRE_FIXED32: return read_fixed(r, 4, &f->value);
    case PB_WIRE_GROUP:
    case PB_WIRE_GROUP_END: return 0;
    }
    return E_PROTO; /* wire types 6 and 7 do not exist */
}

/* Skips to behind the end of the group `f`, whose tag was just read. */
static int skip_group(struct pb_reader *r, struct pb_field *f)
{
    uint32_t open[PB_DEPTH_MAX] = {f->number};
    size_t depth = 1;
    const uint8_t *first = r->at;
    const uint8_t *last = first;
    while (depth > 0) {
        struct pb_field inner;
        last = r->at;
        if (read_plain(r, &inner) < 0) return E_PROTO;
        if (inner.wire == PB_WIRE_GROUP) {
            if (depth == PB_DEPTH_MAX) return E_PROTO;
            open[depth++] = inner.number;
        } else if (inner.wire == PB_WIRE_GROUP_END) {
            if (open[--depth] != inner.number) return E_PROTO;
        }
    }
    f->data = bytes_of(first, (size_t)(last - first));
    return 0;
}

int pb_next_any(struct pb_reader *r, struct pb_field *out)
{
    if (r->at == r->end) return 0;
    if (read_plain(r, out) < 0) return E_PROTO;
    if (out->wire == PB_WIRE_GROUP_END) return E_PROTO;
    if (out->wire == PB_WIRE_GROUP && skip_group(r, out) < 0) return E_PROTO;
    return 1;
}

/* ---- UTF-8 -------------------------------------------------------------------------------------- */

bool pb_utf8_valid(struct bytes s)
{
    size_t i = 0;
    while (i < s.len) {
        /* Names and URLs are ASCII: eight at a time. */
        if (s.len - i >= 8 && (endian_load_le64(s.data + i) & 0x8080808080808080u) == 0) {
            i += 8;
            continue;
        }
        uint32_t rune;
        size_t n = utf8_decode(bytes_of(s.data + i, s.len - i), &rune);
        if (n == 0) return false;
        i += n;
    }
    return true;
}

/* ---- writing ------------------------------------------------------------------------------------ */

int pb_put_uint(struct buf *out, uint32_t number, uint64_t v)
{
    uint8_t text[2 * PB_VARINT_BYTES_MAX];
    return buf_put(out, text, (size_t)(pb_write_uint(text, number, v) - text));
}

int pb_put_len(struct buf *out, uint32_t number, size_t len)
{
    uint8_t text[2 * PB_VARINT_BYTES_MAX];
    return buf_put(out, text, (size_t)(pb_write_len(text, number, len) - text));
}

int pb_put_bytes(struct buf *out, uint32_t number, struct bytes s)
{
    size_t size = pb_len_size(number, s.len);
    int rc = buf_reserve(out, size);
    if (rc < 0) return rc;
    pb__put_done(out, pb_write_bytes(out->data + out->len, number, s), size);
    return 0;
}

struct bytes pb_last(struct bytes message, uint32_t number)
{
    struct bytes found = BYTES_EMPTY;
    struct pb_field f;
    for (struct pb_reader r = pb_reader_of(message); pb_next(&r, &f) > 0;) {
        if (f.number == number && f.wire == PB_WIRE_LEN) found = f.data;
    }
    return found;
}
