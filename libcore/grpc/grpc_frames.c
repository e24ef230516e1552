/* If a call of grpcio is cancelled before its headers have left, the library sends RST_STREAM for a
 * stream that it has never opened. Upstream ignores that frame. nghttp2 ends the connection, as RFC
 * 9113 demands, and with it the client's watches and renewals; it has no option against that.
 *
 * So this file follows the boundaries of the frames, and leaves such resets out. Everything between
 * them goes to nghttp2 in one piece, without a copy. Only a frame header that arrives in parts is
 * held back until it is whole. */
#include <string.h>

#include "base/endian.h"
#include "grpc/grpc_frames_int.h"

enum { TYPE_AT = 3, STREAM_AT = 5, RESET_BYTES = 4 };

static int pass_on(nghttp2_session *session, const uint8_t *data, size_t len)
{
    const ssize_t n = len == 0 ? 0 : nghttp2_session_mem_recv(session, data, len);
    return n < 0 ? (int)n : 0;
}

/* Adds to the next frame's header, and judges the frame once that is whole. Returns the number of
 * bytes taken. */
static size_t take_head(struct grpc__frames *f, const uint8_t *data, size_t len)
{
    const size_t missing = sizeof f->head - f->head_len;
    if (len < missing) {
        memcpy(f->head + f->head_len, data, len);
        f->head_len = (uint8_t)(f->head_len + len);
        return len;
    }
    memcpy(f->head + f->head_len, data, missing);
    const uint32_t id = endian_load_be32(f->head + STREAM_AT) & INT32_MAX;
    const uint8_t type = f->head[TYPE_AT];
    f->head_len = 0;
    f->rest_bytes = endian_load_be32(f->head) >> 8;
    f->dropping = type == NGHTTP2_RST_STREAM && f->rest_bytes == RESET_BYTES && id > f->opened_id;
    if (type == NGHTTP2_HEADERS && id > f->opened_id) f->opened_id = id;
    return missing;
}

static size_t take_payload(struct grpc__frames *f, size_t len)
{
    const size_t n = len < f->rest_bytes ? len : f->rest_bytes;
    f->rest_bytes -= n;
    return n;
}

int grpc__frames_feed(struct grpc__frames *f, nghttp2_session *session, const uint8_t *data,
                      size_t len)
{
    size_t from = 0; /* the first byte that is neither passed on, held back nor dropped */
    for (size_t at = 0, n = 0; at < len; at += n) {
        const bool in_head = f->rest_bytes == 0;
        n = in_head ? take_head(f, data + at, len - at) : take_payload(f, len - at);
        const bool held_back = in_head && n < sizeof f->head;
        if (!held_back && !f->dropping) continue;
        int rc = pass_on(session, data + from, at - from);
        if (rc == 0 && f->head_len == 0 && !f->dropping)
            rc = pass_on(session, f->head, sizeof f->head);
        if (rc < 0) return rc;
        from = at + n;
    }
    return from < len ? pass_on(session, data + from, len - from) : 0;
}
