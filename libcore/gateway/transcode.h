/* Protobuf's JSON mapping in both directions, driven by the message descriptors.
 *
 * The mapping is that of upstream's gateway (test/spec/http.md 4). Both directions work on the wire
 * format, without structs in between and without recursion. Only the field types of etcd's API are
 * supported: no floating-point numbers, fixed-width integers or maps. Pure; any thread. */
#ifndef GATEWAY_TRANSCODE_H
#define GATEWAY_TRANSCODE_H

#include <protobuf-c/protobuf-c.h>

#include "base/buf.h"
#include "base/errmsg.h"
#include "base/json_write.h"

/* Messages inside each other. A transaction takes two levels, so this is above the 128 nested
 * transactions that the default --max-txn-ops allows. */
enum { TRANSCODE_DEPTH_MAX = 288 };

/* --- requests --------------------------------------------------------------------------------- */

/* Appends the encoding of the JSON object at the start of `json` as a message of `type`. Only
 * stray text may follow the object. `scratch` is working memory of at least the size of `json`.
 * Names may have any letter case. Unknown fields are ignored, and the last is described in `em`.
 *
 * Errors: E_INVAL with line and column in `em`, also for an unknown enum name and for nesting above
 * TRANSCODE_DEPTH_MAX; those of buf_put(). `out` then holds an incomplete message. */
int transcode_request(const ProtobufCMessageDescriptor *type, struct bytes json, struct buf *out,
                      struct buf *scratch, struct errmsg *em);

/* As transcode_request(), but a member that is not a field of its message is an error. */
int transcode_request_strict(const ProtobufCMessageDescriptor *type, struct bytes json,
                             struct buf *out, struct buf *scratch, struct errmsg *em);

/* Returns the length of the stray text at the start of `text`, which follows a request. Such text,
 * as a surplus brace or a client's "ping", begins neither an object nor the value of a field, so
 * nothing is lost if it is ignored. */
size_t transcode_stray(struct bytes text);

/* Finds the ends of JSON objects in a stream without parsing them. Starts zeroed. */
struct transcode_splitter {
    size_t scanned_bytes;
    size_t depth;
    bool in_string;
    bool escaped;
};

/* Returns the length of the first object of `input`, which must not start with white space, or 0 if
 * the object is incomplete; then the next call must pass the same bytes and more. Input that does
 * not start an object is returned whole, for transcode_request() to refuse. */
size_t transcode_split(struct transcode_splitter *s, struct bytes input);

/* --- responses -------------------------------------------------------------------------------- */

/* One message on its way to JSON. Its memory is bounded by the largest bytes field, not by the
 * message, which may arrive in any number of pieces. */
struct transcode_response {
    struct buf frames; /* one for each message that is open */
    struct buf rest;   /* the start of a field that is incomplete */
    uint64_t offset;   /* in the message, of the first byte that is not consumed */
};

void transcode_response_init(struct transcode_response *r, const struct alloc *alloc);
void transcode_response_deinit(struct transcode_response *r);

/* Begin, continue and end a message of `type`, which is written as the next value of `w`. The
 * elements of a repeated field must be adjacent and not packed, as all our handlers encode them.
 * Errors: E_PROTO the message is malformed or too deep; those of buf_put(). */
int transcode_response_begin(struct transcode_response *r, const ProtobufCMessageDescriptor *type,
                             struct json_writer *w);
int transcode_response_feed(struct transcode_response *r, struct bytes piece,
                            struct json_writer *w);
int transcode_response_end(struct transcode_response *r, struct json_writer *w);

#endif
