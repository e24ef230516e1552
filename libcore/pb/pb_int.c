/* The tables behind pb_int.h. */
#include "pb/pb_int.h"

#include "base/err.h"

size_t pb__value_bytes(ProtobufCType type)
{
    switch (type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_ENUM:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_FLOAT: return 4;
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_DOUBLE: return 8;
    case PROTOBUF_C_TYPE_BOOL: return sizeof(protobuf_c_boolean);
    case PROTOBUF_C_TYPE_STRING: return sizeof(char *);
    case PROTOBUF_C_TYPE_BYTES: return sizeof(ProtobufCBinaryData);
    case PROTOBUF_C_TYPE_MESSAGE: return sizeof(ProtobufCMessage *);
    }
    return 0;
}

int pb__read_scalar(struct pb_reader *r, ProtobufCType type, uint64_t *out)
{
    enum pb_wire wire = pb__scalar_wire(type);
    if (wire == PB_WIRE_VARINT) return pb_read_varint(r, out);
    size_t len = wire == PB_WIRE_FIXED64 ? 8 : 4;
    if ((size_t)(r->end - r->at) < len) return E_PROTO;
    uint64_t v = 0;
    for (size_t i = 0; i < len; i++) {
        v |= (uint64_t)r->at[i] << 8 * i;
    }
    r->at += len;
    *out = v;
    return 0;
}
