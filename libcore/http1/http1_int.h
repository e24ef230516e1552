/* Inside of http1: the connection, shared by its parsing (http1_parse.c) and answering (http1_answer.c). */
#ifndef HTTP1_HTTP1_INT_H
#define HTTP1_HTTP1_INT_H

#include "base/buf.h"
#include "base/err.h"
#include "http1/http1.h"
#include "http1/parser_int.h"

/* Unparsed bytes behind a request that is being answered; above it the socket is not read. */
#define HTTP1_BACKLOG_BYTES 65536
/* What a reader that does not look at http1_conn_want_read() may pile up at most. */
#define HTTP1_BACKLOG_BYTES_MAX (1024 * 1024)
/* A larger output buffer is freed when its response has been sent, or its stream has been idle for
 * this long. Freeing it after each message would cost a busy stream more than filling it does. */
#define HTTP1_OUT_KEPT_BYTES ((size_t)64 * 1024)
#define HTTP1_OUT_KEPT_NS    UINT64_C(1000000000)
/* Of one answer: a guard against our own mistakes, not a limit of clients. */
#define HTTP1_OUT_BYTES_MAX (1024 * 1024 * 1024)

/* A connection's state; the moves are in http1__move(). */
enum http1__state {
    HTTP1__IDLE,      /* between requests */
    HTTP1__HEAD,      /* some of a request line or header has come */
    HTTP1__BODY,      /* headers are whole */
    HTTP1__ASKED,     /* the handler has the request */
    HTTP1__STREAMING, /* the handler has begun a stream */
    HTTP1__OVER       /* no further request: what is left is sent, then the socket closed */
};

/* Why the parser has paused. Handlers are called outside the parser, because they may reset it. */
enum http1__event { HTTP1__NOTHING, HTTP1__GOT_HEAD, HTTP1__GOT_PIECE, HTTP1__GOT_END };

struct http1__span {
    size_t name_at, name_len;
    size_t value_at, value_len;
};

struct http1_conn {
    const struct alloc *alloc;
    struct http1_opts opts;
    const struct http1_handler *handler;
    struct http1__parser parser;
    uint8_t state; /* enum http1__state */
    bool feeding;  /* inside the loop that parses */
    bool draining;
    bool eof;
    bool in_value;   /* the parser gave part of a header's value last */
    bool in_trailer; /* headers behind a chunked body are dropped */
    bool chunked;    /* of the stream being answered */
    bool bodyless;   /* the answer must not have a body */
    bool close;      /* after this answer */
    bool unwritable;
    bool answered;  /* since the last tick, which starts the idle timeout */
    bool body_open; /* a streamed body, or the input after an upgrade, has not ended */
    bool upgraded;
    bool held;
    bool eof_reported;
    bool cut_short; /* see http1_conn_cut_short() */
    enum http1__event event;
    struct bytes piece; /* of HTTP1__GOT_PIECE */
    void *data;         /* the owner's */
    int failed;         /* the HTTP status that refuses the request being parsed; 0: none */
    uint64_t now_ns;
    uint64_t state_ns; /* when IDLE, HEAD or BODY began */

    struct buf head; /* target, names and values, one after the other */
    size_t target_len;
    struct http1__span *spans;
    size_t span_count;
    size_t span_cap;
    struct buf body;
    size_t kept_bytes;          /* see http1_keep_unfinished() */
    struct http1_field *fields; /* of req, span_cap of them */
    struct http1_request req;

    struct buf backlog;
    struct buf out;
    size_t out_sent;
    uint64_t stalled_ns; /* first seen with much to send, of which nothing has left since; or 0 */

    uint64_t out_free_ns; /* when a large `out` is freed, unless a tick finds more in it */
};

/* The one setter of the state. */
void http1__move(struct http1_conn *c, enum http1__state to);

/* Parses `input`; returns how much was used, and may set c->event or c->failed. */
size_t http1__parse(struct http1_conn *c, struct bytes input);
/* Returns whether more than one of the headers so far says where the body ends. */
bool http1__has_two_framings(const struct http1_conn *c);
/* Checks the announced body and handles Expect, after on_head; may set c->failed. */
void http1__await_body(struct http1_conn *c);
/* Makes the parser ready for the next request. */
void http1__parse_reset(struct http1_conn *c);
/* Builds c->req from what was parsed. */
void http1__request_build(struct http1_conn *c);

/* Appends a header line; line ends in the value become spaces. Errors: as buf_put(). */
int http1__put_field(struct buf *b, struct bytes name, struct bytes value);

/* Refuses the request in words of ours and ends the connection. */
void http1__refuse(struct http1_conn *c, int status);
/* The answer is complete: the next request, or the end. */
void http1__answered(struct http1_conn *c);
/* Parses what was set aside. */
void http1__go_on(struct http1_conn *c);

#endif
