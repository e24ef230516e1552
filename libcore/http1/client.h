/* HTTP/1.1, the client's side of one connection: requests to bytes, bytes to responses.
 *
 * The reader is pulled and has no callbacks, and body pieces point into its input, so a long
 * stream costs no copy. It owns no socket and belongs to one thread. HEAD and CONNECT requests are
 * not supported. */
#ifndef HTTP1_CLIENT_H
#define HTTP1_CLIENT_H

#include "base/buf.h"
#include "http1/http1.h"

enum {
    HTTP1_RESPONSE_HEAD_BYTES_MAX = 64 * 1024, /* all names and values */
    HTTP1_RESPONSE_FIELDS_MAX = 64,
    HTTP1_CHUNK_HEAD_BYTES_MAX = 20
};

/* --- writing ---------------------------------------------------------------------------------- */

#define HTTP1_CHUNKED UINT64_MAX

struct http1_request_head {
    const char *method;
    const char *target;
    const char *host;
    const struct http1_field *fields; /* without Host, Content-Length and Transfer-Encoding */
    size_t field_count;
    uint64_t body_bytes; /* or HTTP1_CHUNKED */
};

/* Appends the request line and the headers. Errors: as buf_put(); E_INVAL the method or target
 * holds a space or a control character. On an error `out` is as before. */
int http1_put_request_head(struct buf *out, const struct http1_request_head *head);

/* Writes the line that precedes a chunk of `len` bytes and returns it. "\r\n" follows the chunk's
 * bytes; a chunk of 0 bytes ends the body. */
struct bytes http1_chunk_head(size_t len, char out[HTTP1_CHUNK_HEAD_BYTES_MAX]);

/* --- reading ---------------------------------------------------------------------------------- */

struct http1_reader;

enum http1_read {
    HTTP1_READ_MORE,  /* the input is used up */
    HTTP1_READ_HEAD,  /* http1_reader_head() is valid, until the next response begins */
    HTTP1_READ_PIECE, /* a piece of the body, without chunk framing */
    HTTP1_READ_END    /* the response is complete */
};

struct http1_response_head {
    int status;
    bool keep_alive; /* the connection may carry another request */
    const struct http1_field *fields;
    size_t field_count;
};

/* Gives a reader, or NULL without memory; borrows `alloc` until http1_reader_free(). */
struct http1_reader *http1_reader_new(const struct alloc *alloc);
void http1_reader_free(struct http1_reader *r);

/* Consumes `*input` up to the next event and returns it as an enum http1_read; call it until it
 * returns HTTP1_READ_MORE. `*piece` points into the input. Informational (1xx) responses are
 * skipped. Errors, which are final: E_PROTO, E_TOOBIG the headers exceed a limit, E_NOMEM. */
int http1_reader_next(struct http1_reader *r, struct bytes *input, struct bytes *piece);

/* Returns whether the end of the connection completes the response that is being read. */
bool http1_reader_eof(struct http1_reader *r);

const struct http1_response_head *http1_reader_head(const struct http1_reader *r);

/* Returns the first value of a header, in any case; data is NULL if there is none. */
struct bytes http1_fields_get(const struct http1_field *fields, size_t count, const char *name);

#endif
