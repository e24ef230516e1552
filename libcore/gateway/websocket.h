/* The server's side of WebSocket (RFC 6455): the handshake's key and the frames. No extensions.
 *
 * The reader treats the client's messages as one byte stream, because a JSON object marks its own
 * end. It therefore keeps no message, whatever length a frame announces. Pure; any thread. */
#ifndef GATEWAY_WEBSOCKET_H
#define GATEWAY_WEBSOCKET_H

#include "base/buf.h"

enum websocket_opcode {
    WEBSOCKET_CONTINUATION = 0,
    WEBSOCKET_TEXT = 1,
    WEBSOCKET_BINARY = 2,
    WEBSOCKET_CLOSE = 8,
    WEBSOCKET_PING = 9,
    WEBSOCKET_PONG = 10
};

enum {
    WEBSOCKET_HEAD_BYTES_MAX = 14,
    WEBSOCKET_CONTROL_BYTES_MAX = 125,
    WEBSOCKET_STATUS_NORMAL = 1000,
    WEBSOCKET_STATUS_PROTOCOL_ERROR = 1002
};

/* Starts zeroed. */
struct websocket_reader {
    uint8_t head[WEBSOCKET_HEAD_BYTES_MAX];
    uint8_t head_len;
    bool in_payload;
    bool in_message; /* a fragmented message waits for its last frame */
    uint64_t payload_bytes;
    uint64_t payload_at;
    uint8_t control[WEBSOCKET_CONTROL_BYTES_MAX];

    bool closed; /* a close frame has arrived; later input is ignored */
    bool pinged; /* `ping` is the payload of the latest ping; the caller clears this */
    uint8_t ping[WEBSOCKET_CONTROL_BYTES_MAX];
    uint8_t ping_len;
};

/* Appends the value of Sec-WebSocket-Accept for a Sec-WebSocket-Key. Errors: as buf_put(). */
int websocket_put_accept(struct buf *out, struct bytes key);

/* Consumes `input` and appends the payload of its data frames to `data`.
 * Errors: E_PROTO the client has broken the protocol; those of buf_put(). Either is final. */
int websocket_read(struct websocket_reader *r, struct bytes input, struct buf *data);

/* Appends one frame; `last` marks the end of its message. Errors: as buf_put(). */
int websocket_put_frame(struct buf *out, enum websocket_opcode opcode, bool last,
                        struct bytes payload);

#endif
