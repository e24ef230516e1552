/* What scanner and unpacker must see alike, the meaning of a field on the wire for a field of a message, and small
 * helpers of all encoders. */
#ifndef PB_PB_INT_H
#define PB_PB_INT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <protobuf-c/protobuf-c.h>

#include "base/assert.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "pb/scan.h"
#include "pb/wire.h"

enum pb__kind {
    PB__SKIP, /* unknown, or of another wire type than the field has */
    PB__SCALAR,
    PB__PACKED, /* many scalars of a repeated field */
    PB__STRING,
    PB__BYTES,
    PB__MESSAGE
};

/* Bytes of one value in the C struct: a scalar, a pointer, or a ProtobufCBinaryData. */
size_t pb__value_bytes(ProtobufCType type);

/* How a scalar of this type stands on the wire. */
static inline enum pb_wire pb__scalar_wire(ProtobufCType type)
{
    switch (type) {
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_FLOAT: return PB_WIRE_FIXED32;
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_DOUBLE: return PB_WIRE_FIXED64;
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_ENUM:
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_BOOL: return PB_WIRE_VARINT;
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_BYTES:
    case PROTOBUF_C_TYPE_MESSAGE: return PB_WIRE_LEN;
    }
    return PB_WIRE_LEN;
}

/* `fd` may be NULL: an unknown field. */
static inline enum pb__kind pb__kind(const ProtobufCFieldDescriptor *fd, enum pb_wire wire)
{
    if (fd == NULL) return PB__SKIP;
    enum pb_wire own = pb__scalar_wire(fd->type);
    if (own != PB_WIRE_LEN) {
        if (wire == own) return PB__SCALAR;
        bool packed = wire == PB_WIRE_LEN && fd->label == PROTOBUF_C_LABEL_REPEATED;
        return packed ? PB__PACKED : PB__SKIP;
    }
    if (wire != PB_WIRE_LEN) return PB__SKIP;
    if (fd->type == PROTOBUF_C_TYPE_STRING) return PB__STRING;
    return fd->type == PROTOBUF_C_TYPE_BYTES ? PB__BYTES : PB__MESSAGE;
}

/* Takes one scalar of a packed run. 0 or E_PROTO. */
int pb__read_scalar(struct pb_reader *r, ProtobufCType type, uint64_t *out);

/* proto3 strings must be UTF-8; those of proto2 (label optional, outside a oneof) are taken as they are. */
static inline bool pb__wants_utf8(const ProtobufCFieldDescriptor *fd)
{
    return fd->label != PROTOBUF_C_LABEL_OPTIONAL || (fd->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0;
}

/* Ends a put of `size` reserved bytes: the writer must have come to just behind them. */
static inline void pb__put_done(struct buf *out, const uint8_t *end, size_t size)
{
    ASSERT(end == out->data + out->len + size);
    out->len += size;
}

/* Elements that a repeated field with `count` of them has room for: 4, 8, 16, ... So a field needs no memory
 * of its capacity. All arrays that growth to n elements takes together are below 4 n elements. */
enum { PB__ARRAY_MIN = 4, PB__ARRAY_FACTOR = 4 };

static inline bool pb__array_full(size_t count)
{
    return count == 0 || (count >= PB__ARRAY_MIN && (count & (count - 1)) == 0);
}

static inline size_t pb__array_next(size_t count)
{
    return count == 0 ? PB__ARRAY_MIN : 2 * count;
}

/* Returns the field with this number, or NULL. Most messages number their fields from 1 without a
 * gap, which saves the library's search. */
static inline const ProtobufCFieldDescriptor *pb__field(const ProtobufCMessageDescriptor *desc,
                                                        uint32_t number)
{
    const uint32_t at = number - 1;
    if (at < desc->n_fields && desc->fields[at].id == number) return &desc->fields[at];
    return protobuf_c_message_descriptor_get_field(desc, number);
}

#endif
