/* The JSON writer: appends compact JSON to a buffer and places the commas and colons.
 *
 * Every function that writes a value takes the member's `name`, or NULL for an array element, a
 * top-level value, or the value that follows json_key(). The first error (E_NOMEM, E_TOOBIG) is
 * kept in `rc` and later calls do nothing, so a caller checks once, at the end; the buffer then
 * holds an incomplete document.
 *
 * The writer keeps no positions and no stack: the caller may flush and reset the buffer between two
 * calls, and is responsible for balancing objects and arrays. Any thread may own a writer. */
#ifndef BASE_JSON_WRITE_H
#define BASE_JSON_WRITE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"

enum json_escape {
    JSON_ESCAPE_HTML,   /* as Go's encoding/json: see text_put_json() */
    JSON_ESCAPE_PLAIN,  /* as zap: see text_put_json_plain() */
    JSON_ESCAPE_VISIBLE /* for a terminal: see text_put_json_visible() */
};

struct json_writer {
    struct buf *out;
    enum json_escape escape;
    bool comma; /* the next member or element needs a comma before it */
    int rc;     /* 0, or the first error */
};

/* Returns a writer that appends to `out`, which it borrows for as long as it is used. */
struct json_writer json_writer_of(struct buf *out, enum json_escape escape);

/* Open and close an object or an array. */
void json_begin_object(struct json_writer *w, const char *name);
void json_end_object(struct json_writer *w);
void json_begin_array(struct json_writer *w, const char *name);
void json_end_array(struct json_writer *w);

/* Writes a member's name from arbitrary bytes. The next value must have a NULL name. */
void json_key(struct json_writer *w, struct bytes name);

void json_put_null(struct json_writer *w, const char *name);
void json_put_bool(struct json_writer *w, const char *name, bool value);
void json_put_int(struct json_writer *w, const char *name, int64_t value);
void json_put_uint(struct json_writer *w, const char *name, uint64_t value);

/* Write a number inside quotes: decimal, as protobuf's JSON has 64-bit integers, or in lower-case
 * hexadecimal without padding, as etcd prints IDs. */
void json_put_int_quoted(struct json_writer *w, const char *name, int64_t value);
void json_put_uint_quoted(struct json_writer *w, const char *name, uint64_t value);
void json_put_hex(struct json_writer *w, const char *name, uint64_t value);

/* Write a string; invalid UTF-8 becomes U+FFFD. */
void json_put_text(struct json_writer *w, const char *name, struct bytes value);
void json_put_str(struct json_writer *w, const char *name, const char *value);

/* Writes bytes as a base64 string (standard alphabet, padded). */
void json_put_base64(struct json_writer *w, const char *name, struct bytes value);

/* Writes a value that is JSON already, unchecked. With an empty `json` it writes only the comma and
 * the name, and the caller appends the value to the buffer. */
void json_put_raw(struct json_writer *w, const char *name, struct bytes json);

/* Ends a top-level value with a newline; the next value starts a new document. */
void json_end_line(struct json_writer *w);

#endif
