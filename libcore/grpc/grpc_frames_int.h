/* The filter between a client's bytes and nghttp2. Thread: the connection's. */
#ifndef GRPC_GRPC_FRAMES_INT_H
#define GRPC_GRPC_FRAMES_INT_H

#include <stdbool.h>
#include <stdint.h>

#include <nghttp2/nghttp2.h>

enum { GRPC_FRAMES_HEAD_BYTES = 9 };

struct grpc__frames {
    size_t rest_bytes;  /* before the next frame's header; at first, the preface */
    uint32_t opened_id; /* the highest stream that has had HEADERS */
    uint8_t head[GRPC_FRAMES_HEAD_BYTES];
    uint8_t head_len;
    bool dropping; /* the current frame */
};

/* Passes `data`, which it borrows, to the session, without resets of streams that were never
 * opened. Returns 0, or an error of nghttp2_session_mem_recv(). */
int grpc__frames_feed(struct grpc__frames *f, nghttp2_session *session, const uint8_t *data,
                      size_t len);

#endif
