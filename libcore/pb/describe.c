/* One loop with a stack of open messages, so that depth is bounded by the scanner's limit and nothing recurses. */
#include "pb/describe.h"

#include <inttypes.h>
#include <string.h>

#include "base/text.h"
#include "pb/scan.h"
#include "pb/wire.h"

struct level {
    struct pb_reader reader;
    const ProtobufCMessageDescriptor *type;
};

struct describer {
    struct buf *out;
    struct level open[PB_DEPTH_MAX];
    size_t depth;
    size_t max;
    bool first; /* of its message: no blank in front */
};

static bool name_is(const ProtobufCFieldDescriptor *f, const char *name)
{
    return strcmp(f->name, name) == 0;
}

static bool is_secret(const ProtobufCFieldDescriptor *f)
{
    return name_is(f, "password") || name_is(f, "hashedPassword") || name_is(f, "simple_token") ||
           name_is(f, "token");
}

static int put_bytes(struct describer *d, const ProtobufCFieldDescriptor *f, struct bytes data)
{
    if (f->type == PROTOBUF_C_TYPE_BYTES && name_is(f, "value"))
        return buf_printf(d->out, "value_size:%zu", data.len);
    if (data.len > d->max) data.len = d->max; /* the rest would be cut off anyway */
    int rc = buf_printf(d->out, "%s:", f->name);
    return rc < 0 ? rc : text_put_quoted(d->out, data);
}

static int put_number(struct describer *d, const ProtobufCFieldDescriptor *f, uint64_t value)
{
    switch (f->type) {
    case PROTOBUF_C_TYPE_BOOL:
        return buf_printf(d->out, "%s:%s", f->name, value != 0 ? "true" : "false");
    case PROTOBUF_C_TYPE_ENUM: {
        const ProtobufCEnumValue *v =
            value <= INT32_MAX ? protobuf_c_enum_descriptor_get_value(f->descriptor, (int)value)
                               : NULL;
        if (v != NULL) return buf_printf(d->out, "%s:%s", f->name, v->name);
        return buf_printf(d->out, "%s:%" PRId64, f->name, (int64_t)value);
    }
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_FIXED64: return buf_printf(d->out, "%s:%" PRIu64, f->name, value);
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_FLOAT:
    case PROTOBUF_C_TYPE_DOUBLE:
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_BYTES:
    case PROTOBUF_C_TYPE_MESSAGE: break;
    }
    return buf_printf(d->out, "%s:%" PRId64, f->name, (int64_t)value);
}

static int put_field(struct describer *d, const ProtobufCFieldDescriptor *f,
                     const struct pb_field *seen)
{
    int rc = d->first ? 0 : buf_put_u8(d->out, ' ');
    d->first = false;
    if (rc < 0) return rc;
    if (f->type == PROTOBUF_C_TYPE_MESSAGE && seen->wire == PB_WIRE_LEN) {
        if (d->depth == PB_DEPTH_MAX) return buf_printf(d->out, "%s:<...>", f->name);
        d->open[d->depth++] = (struct level){pb_reader_of(seen->data), f->descriptor};
        d->first = true;
        return buf_printf(d->out, "%s:<", f->name);
    }
    if (seen->wire == PB_WIRE_LEN) return put_bytes(d, f, seen->data);
    return put_number(d, f, seen->value);
}

/* The next field of the innermost message, or its end. */
static int step(struct describer *d)
{
    struct level *l = &d->open[d->depth - 1];
    struct pb_field seen;
    if (pb_next(&l->reader, &seen) != 1) {
        d->depth--;
        d->first = false;
        return d->depth > 0 ? buf_put_u8(d->out, '>') : 0;
    }
    const ProtobufCFieldDescriptor *f =
        protobuf_c_message_descriptor_get_field(l->type, seen.number);
    /* Some clients send what upstream's leaves out: an empty field is no field. */
    bool empty = f != NULL && f->type != PROTOBUF_C_TYPE_MESSAGE &&
                 (seen.wire == PB_WIRE_LEN ? seen.data.len == 0 : seen.value == 0);
    return f == NULL || is_secret(f) || empty ? 0 : put_field(d, f, &seen);
}

int pb_describe(const ProtobufCMessageDescriptor *type, struct bytes msg, size_t max,
                struct buf *out)
{
    struct describer d;
    size_t start = out->len;
    d.out = out;
    d.open[0] = (struct level){pb_reader_of(msg), type};
    d.depth = 1;
    d.max = max;
    d.first = true;
    int rc = 0;
    while (d.depth > 0 && rc == 0) {
        rc = step(&d);
        if (rc == 0 && out->len - start > max) {
            out->len = start + max;
            return buf_put_str(out, "...");
        }
    }
    return rc;
}
