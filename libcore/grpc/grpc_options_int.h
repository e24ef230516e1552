/* Inside grpc: the options of nghttp2 that both sides of a connection set. */
#ifndef GRPC_GRPC_OPTIONS_INT_H
#define GRPC_GRPC_OPTIONS_INT_H

#include <nghttp2/nghttp2.h>

/* Each is NULL if the loaded library lacks it. The header's version cannot tell: distributions add
 * these limits to old versions, and the library may be newer than the program. */
extern void grpc__limit_resets(nghttp2_option *o, uint64_t burst,
                               uint64_t rate) __asm__("nghttp2_option_set_stream_reset_rate_limit")
    __attribute__((weak));
extern void grpc__limit_glitches(nghttp2_option *o, uint64_t burst,
                                 uint64_t rate) __asm__("nghttp2_option_set_glitch_rate_limit")
    __attribute__((weak));
extern void grpc__limit_queue(nghttp2_option *o,
                              size_t frames) __asm__("nghttp2_option_set_max_outbound_queue_size")
    __attribute__((weak));

static inline void grpc__set_common_options(nghttp2_option *o)
{
    nghttp2_option_set_no_auto_window_update(o, 1);
    nghttp2_option_set_no_closed_streams(o, 1);
    /* nghttp2's own bucket reads a clock; ours is in grpc_live.c. */
    if (grpc__limit_resets != NULL) grpc__limit_resets(o, UINT64_MAX, 0);
    /* Versions 1.67 and 1.68 count every frame that crosses the cancellation of its call. */
    if (grpc__limit_glitches != NULL) grpc__limit_glitches(o, UINT64_MAX, 0);
    /* Versions after 1.70.0 drop a connection on which 5,000 frames wait, which a burst of small
     * calls reaches. Our own limit counts bytes, and refuses only the new calls. */
    if (grpc__limit_queue != NULL) grpc__limit_queue(o, SIZE_MAX);
}

#endif
