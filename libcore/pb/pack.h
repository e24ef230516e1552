/* protobuf-c structs to bytes, the same bytes as Go's: fields in ascending number, zero scalars of proto3
 * left out, a oneof member written even when zero, a present sub-message even when empty, repeated
 * numbers of proto3 packed. Unknown fields do not exist (pb_unpack() drops them). */
#ifndef PB_PACK_H
#define PB_PACK_H

#include <stddef.h>

#include <protobuf-c/protobuf-c.h>

#include "base/buf.h"

/* Begins the initializer of a message to be packed, whose other fields are then zero or absent:
 * `Authpb__Role role = {PB_BASE(authpb__role), .name = name};` */
#define PB_BASE(type) .base = PROTOBUF_C_MESSAGE_INIT(&type##__descriptor)

/* Returns `s` as the value of a field of type bytes, which borrows it and is read-only. */
static inline ProtobufCBinaryData pb_binary(struct bytes s)
{
    return (ProtobufCBinaryData){s.len, (uint8_t *)(uintptr_t)s.data};
}

/* Bytes that pb_pack() appends for `msg`. Pure, any thread. */
size_t pb_packed_size(const ProtobufCMessage *msg);

/* Appends `msg` to `out`. The message must be well-formed (generated ..._init(), no NULL element), and
 * not deeper than PB_DEPTH_MAX. Errors: E_TOOBIG, E_NOMEM as buf_reserve(); `out` is then as before. */
int pb_pack(const ProtobufCMessage *msg, struct buf *out);

/* The same for a caller that has measured already: `size` must be pb_packed_size(msg). */
int pb_pack_sized(const ProtobufCMessage *msg, size_t size, struct buf *out);

/* Appends `msg` as the field `number` of another message. On an error, `out` may hold a part. */
int pb_pack_field(uint32_t number, const ProtobufCMessage *msg, struct buf *out);

/* Writes `msg` into an array that is known to be large enough, and returns the written bytes. */
struct bytes pb_pack_into(const ProtobufCMessage *msg, uint8_t *out, size_t out_bytes);

#endif
