/* Inside gateway: the JSON forms of integers and bytes that protobuf accepts as input. */
#ifndef GATEWAY_TRANSCODE_SCALAR_H
#define GATEWAY_TRANSCODE_SCALAR_H

#include <protobuf-c/protobuf-c.h>

#include "base/buf.h"

/* Parses a JSON number that has an integral value in the range of `type` ("12", "1.0", "1e3") and
 * returns it as the varint that encodes it. Errors: E_INVAL. */
int transcode__integer(struct bytes text, ProtobufCType type, uint64_t *out);

/* Appends the bytes of a JSON string (escapes unresolved) in base64 of the standard or the URL
 * alphabet, padded or not. Errors: E_INVAL; those of buf_put(). */
int transcode__base64(struct bytes text, struct buf *out, struct buf *scratch);

#endif
