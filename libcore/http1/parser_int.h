/* The library that reads HTTP/1.x: llhttp where the build has found it, and http-parser otherwise.
 * Both behave as described here, and no other file knows which one it is. Beyond that, they differ
 * in which rare methods and protocols they know, and llhttp refuses more malformed input. */
#ifndef HTTP1_PARSER_INT_H
#define HTTP1_PARSER_INT_H

#ifdef HTTP1_LLHTTP
#include <llhttp.h>
typedef llhttp_t http1__library;
#else
#include <http_parser.h>
typedef http_parser http1__library;
#endif

#include "base/bytes.h"

#define HTTP1_NO_LENGTH UINT64_MAX

/* What a handler returns. Only on_head, on_body and on_end may pause. */
enum http1__next { HTTP1__GO_ON, HTTP1__PAUSE, HTTP1__STOP };

/* Texts arrive in any number of parts, and trailers arrive like headers. */
struct http1__parser_handler {
    bool responses; /* otherwise it reads requests */
    void (*on_begin)(void *arg);
    enum http1__next (*on_target)(void *arg, struct bytes part); /* of requests */
    enum http1__next (*on_name)(void *arg, struct bytes part);
    enum http1__next (*on_value)(void *arg, struct bytes part);
    enum http1__next (*on_head)(void *arg);
    enum http1__next (*on_body)(void *arg, struct bytes piece);
    enum http1__next (*on_end)(void *arg);
};

struct http1__parser {
    /* These hold from on_head until the next on_begin. */
    const char *method;
    unsigned status, major, minor;
    uint64_t content_length; /* or HTTP1_NO_LENGTH */
    bool chunked, keep_alive;

    /* The rest is private. */
    http1__library library;
    const struct http1__parser_handler *handler;
    void *arg;
    const uint8_t *unchecked; /* in this run's input; see check_framing() */
    size_t checked_ahead;     /* bytes of the next input that belong to the last piece */
    uint8_t last;             /* the last byte of framing, or 0 after a piece of a body */
    bool in_chunks;
    bool malformed;
#ifdef HTTP1_LLHTTP
    size_t framing_bytes; /* read since the last head, piece of a body, or end */
    bool progressed;      /* one of those three has come in this run */
    bool in_request_line;
    bool before_version;     /* the request's target is not complete */
    bool may_end;            /* it has paused where the message may be complete */
    bool skips;              /* the first byte of the next input has been read already */
    const uint8_t *replaced; /* the byte of the target for which the library is given a letter */
#endif
};

/* Borrows `handler`. The parser holds no resources, and must stay in place. */
void http1__parser_init(struct http1__parser *p, const struct http1__parser_handler *handler,
                        void *arg);

/* Reads some or all of `input`, which is not empty, and sets `*used`. The caller passes the rest
 * again. If a pause comes before an on_end that needs no more input, one byte is left unused, so
 * that it does. An Upgrade header has no effect. After an error, the parser needs a new init.
 * Errors: E_TOOBIG more than 80 KiB of headers or framing in a row; E_PROTO malformed input, or a
 * handler has stopped it. */
int http1__parser_run(struct http1__parser *p, struct bytes input, size_t *used);

/* Tells of the end of the connection, which calls on_end if that ends the body. */
void http1__parser_eof(struct http1__parser *p);

#endif
