/* Messages of our .proto files as text for people and as JSON for pipes, by their descriptors.
 *
 * The text is Go's compact form, which users of etcd-dump-logs know: every set field as `name:value `, messages as
 * `name:<...> `, in the order of their numbers, a field called "header" of the outermost message first. The JSON has the
 * same fields under the same names; bytes that are no UTF-8 go into NAME_b64, ids into hexadecimal strings,
 * passwords nowhere. Pure but for the allocator of `out`; nothing recurses. */
#ifndef OFFLINE_WAL_MESSAGE_H
#define OFFLINE_WAL_MESSAGE_H

#include <protobuf-c/protobuf-c.h>

#include "base/buf.h"
#include "base/bytes.h"

/* Appends the message's text. Errors as buf_put(); E_TOOBIG when it is nested over PB_DEPTH_MAX. */
int offline_message_text(const ProtobufCMessage *m, struct buf *out);

/* Appends one JSON object without line breaks. Errors likewise. */
int offline_message_json(const ProtobufCMessage *m, struct buf *out);

/* Appends `s` in double quotes, bytes outside printable ASCII as \ooo or \n \r \t, as Go's text form does. */
int offline_put_octal(struct buf *out, struct bytes s);

#endif
