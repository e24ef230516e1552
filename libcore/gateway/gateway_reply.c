/* What an exchange writes: a JSON body, lines of JSON, or WebSocket messages.
 *
 * Each message of a stream is one HTTP chunk, and each message of a WebSocket one frame, because
 * some clients parse every chunk or frame by itself. */
#include "base/assert.h"
#include "gateway/gateway_int.h"

enum { GATHERED_BYTES_MAX = 32 * 1024 * 1024 }; /* a connection's budget of unread responses */

static int http_status(enum grpc_code code)
{
    static const int STATUSES[RPC_CODES] = {200, 499, 500, 400, 504, 404, 409, 403, 429,
                                            400, 409, 400, 501, 500, 503, 500, 401};
    ASSERT((unsigned)code < RPC_CODES);
    return STATUSES[code];
}

static bool is_stream(const struct gateway_exchange *x)
{
    return x->route != NULL && x->route->kind != GRPC_UNARY;
}

/* Ends a response that cannot be completed in such a way that the client notices. */
static void abort_response(struct gateway_exchange *x)
{
    http1_abort(x->conn);
    x->over = true;
}

static void write_frame(struct gateway_exchange *x, enum websocket_opcode opcode, bool last,
                        struct bytes payload)
{
    struct buf *frame = &x->g->scratch;
    buf_reset(frame);
    int rc = websocket_put_frame(frame, opcode, last, payload);
    if (rc == 0) rc = http1_write(x->conn, buf_bytes(frame));
    if (rc < 0) abort_response(x);
}

/* Writes the status line and the headers with the first `body`, which may be all (`whole`). */
static void write_head(struct gateway_exchange *x, struct bytes body, bool whole)
{
    struct rpc_http_head *head = &x->head;
    rpc_http_add(head, "Content-Type", bytes_str("application/json"));
    if (x->error_code == GRPC_OK) {
        rpc_http_add(head, "Grpc-Metadata-Content-Type", bytes_str("application/grpc"));
    } else if (x->error_code == GRPC_UNAUTHENTICATED) {
        rpc_http_add(head, "WWW-Authenticate", buf_bytes(&x->error_text));
    }
    int status = http_status(x->error_code);
    struct http1_response response = rpc_http_response(x->g->opts.rpc, head, status);
    response.body = body;
    int rc = whole ? http1_respond(x->conn, &response) : http1_begin(x->conn, &response);
    x->begun = true;
    x->over = whole || rc < 0;
}

/* Writes the next JSON of a message; `last` ends the message. */
static void write_json(struct gateway_exchange *x, struct bytes json, bool last)
{
    if (x->websocket != NULL) {
        write_frame(x, x->in_message ? WEBSOCKET_CONTINUATION : WEBSOCKET_TEXT, last, json);
    } else if (!x->begun) {
        write_head(x, json, last && (!is_stream(x) || x->error_code != GRPC_OK));
    } else if (http1_write(x->conn, json) < 0) {
        abort_response(x);
    }
    x->in_message = !last;
}

/* Starts a message; in a stream it is the member `name` of an object around it. */
static void begin_message(struct gateway_exchange *x, const char *name)
{
    x->writer = json_writer_of(&x->g->json, JSON_ESCAPE_PLAIN);
    if (!is_stream(x)) return;
    json_begin_object(&x->writer, NULL);
    json_key(&x->writer, bytes_str(name));
}

static int end_message(struct gateway_exchange *x)
{
    if (is_stream(x)) json_end_object(&x->writer);
    if (is_stream(x) && x->websocket == NULL) json_end_line(&x->writer);
    return x->writer.rc;
}

/* Returns whether the JSON of this step waits for that of the next. An HTTP chunk joins the steps
 * of a divided piece. A WebSocket joins a whole message within the budgets, and else sends
 * fragments. */
static bool awaits_next_step(struct gateway_exchange *x, bool last)
{
    if (x->websocket == NULL) return x->rest.bytes.len > 0;
    if (last || x->in_message) return false;
    const size_t bytes = x->g->json.len;
    return x->chunk.len + bytes <= GATHERED_BYTES_MAX && rpc_local_hold_copy(x->call, bytes);
}

static int write_step(struct gateway_exchange *x, bool last)
{
    struct bytes json = buf_bytes(&x->g->json);
    const bool waits = awaits_next_step(x, last);
    if (waits || x->chunk.len > 0) {
        const int rc = buf_put_bytes(&x->chunk, json);
        if (rc < 0 || waits) return rc;
        json = buf_bytes(&x->chunk);
    }
    write_json(x, json, last);
    buf_reset(&x->chunk);
    return 0;
}

void gateway__reply_piece(struct gateway_exchange *x, const struct rpc_piece *piece)
{
    int rc = 0;
    buf_reset(&x->g->json);
    if (piece->first) {
        begin_message(x, "result");
        rc = transcode_response_begin(&x->response, x->route->response, &x->writer);
    }
    if (rc == 0) rc = transcode_response_feed(&x->response, piece->bytes, &x->writer);
    if (rc == 0 && piece->last) rc = transcode_response_end(&x->response, &x->writer);
    if (rc == 0 && piece->last) rc = end_message(x);
    if (rc == 0) rc = write_step(x, piece->last);
    /* The call has succeeded, and the error's own code would report a write as refused. */
    if (rc < 0) gateway__fail(x, GRPC_INTERNAL, bytes_str(err_text(rc)));
}

void gateway__reply_error(struct gateway_exchange *x)
{
    /* An error cannot follow part of a message, nor a complete unary response. */
    if (x->in_message || (x->begun && !is_stream(x) && x->websocket == NULL)) {
        abort_response(x);
        return;
    }
    buf_reset(&x->g->json);
    begin_message(x, "error");
    json_begin_object(&x->writer, NULL);
    json_put_int(&x->writer, "code", x->error_code);
    json_put_text(&x->writer, "message", buf_bytes(&x->error_text));
    json_end_object(&x->writer);
    if (end_message(x) < 0) {
        abort_response(x);
        return;
    }
    write_json(x, buf_bytes(&x->g->json), true);
    if (!x->over) gateway__reply_end(x);
}

void gateway__reply_end(struct gateway_exchange *x)
{
    if (!x->begun) write_head(x, BYTES_EMPTY, true);
    if (x->websocket != NULL) {
        const uint8_t status[] = {(uint8_t)(x->close_status >> 8), (uint8_t)x->close_status};
        write_frame(x, WEBSOCKET_CLOSE, true, bytes_of(status, sizeof status));
    }
    if (!x->over) (void)http1_end(x->conn); /* on error the connection ends */
    x->over = true;
}

void gateway__reply_pong(struct gateway_exchange *x)
{
    x->websocket->pinged = false;
    write_frame(x, WEBSOCKET_PONG, true, bytes_of(x->websocket->ping, x->websocket->ping_len));
}
