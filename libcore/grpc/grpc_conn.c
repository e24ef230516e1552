/* The server's side of one connection: an nghttp2 session, what goes in and what comes out.
 *
 * nghttp2 does framing, HPACK, stream states and flow control accounting; everything that gRPC or upstream's
 * server adds stands in the files beside this one. Rejected: nghttp2's automatic window updates (the
 * windows are our back-pressure) and its own limit of concurrent streams (it answers the excess
 * with a connection error once the SETTINGS are acknowledged, upstream refuses the stream). */
#include "grpc/grpc_conn_int.h"

#include "base/assert.h"
#include "base/endian.h"
#include "grpc/grpc_options_int.h"

enum {
    GOAWAY_CODE_AT = FRAME_HEAD_BYTES + 4,
    MAX_FRAME_BYTES = 16384,
    SETTING_BYTES = 6,
    SETTINGS_NO_RFC7540_PRIORITIES = 9, /* without it, nghttp2 ignores grpc__turn_mark() */
    HEADER_BYTES_DEFAULT = 128 * 1024
};

#define SECOND_NS 1000000000ULL

struct grpc_conn_opts grpc_conn_opts_default(void)
{
    return (struct grpc_conn_opts){
        .recv_bytes_max = 1572864 + 524288,
        .streams_max = UINT32_MAX,
        .header_bytes_max = HEADER_BYTES_DEFAULT,
        .call_queue_bytes = 256 * 1024,
        .conn_queue_bytes_max = 32 * 1024 * 1024,
        .assembly_bytes_max = 32 * 1024 * 1024,
        .gzip_bytes_max = (size_t)16 * 1024 * 1024,
        .handshake_timeout_ns = 10 * SECOND_NS,
        .keepalive_time_ns = 2 * 3600 * SECOND_NS,
        .keepalive_timeout_ns = 20 * SECOND_NS,
        .keepalive_min_time_ns = 5 * SECOND_NS,
        .reset_burst = 1000,
        .reset_per_s = 100,
    };
}

/* ---- what nghttp2 tells ------------------------------------------------------------------------ */

static struct grpc_call *call_of(struct grpc_conn *c, int32_t stream_id)
{
    return nghttp2_session_get_stream_user_data(c->session, stream_id);
}

static bool is_request(const nghttp2_frame *frame)
{
    return frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    if (is_request(frame)) grpc__request_begin(arg, frame->hd.stream_id);
    return 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, nghttp2_rcbuf *name,
                     nghttp2_rcbuf *value, uint8_t flags, void *arg)
{
    if (is_request(frame))
        grpc__request_field(arg, name, value); /* trailers of a client say nothing */
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t stream_id, const uint8_t *data,
                   size_t len, void *arg)
{
    struct grpc_conn *c = arg;
    int rc = nghttp2_session_consume_connection(session, len);
    if (nghttp2_is_fatal(rc)) return NGHTTP2_ERR_CALLBACK_FAILURE;
    struct grpc_call *call = call_of(c, stream_id);
    if (call != NULL) grpc__call_data(call, bytes_of(data, len));
    return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct grpc_conn *c = arg;
    bool end_stream = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    struct grpc_call *call = NULL;
    if (frame->hd.type == NGHTTP2_DATA && frame->data.padlen > 0 && !end_stream)
        call = call_of(c, frame->hd.stream_id);
    if (call != NULL) grpc__call_padding(call, frame->data.padlen);
    switch (frame->hd.type) {
    case NGHTTP2_HEADERS:
        if (is_request(frame)) return grpc__request_end(c, frame->hd.stream_id, end_stream);
        __attribute__((fallthrough));
    case NGHTTP2_DATA:
        call = end_stream ? call_of(c, frame->hd.stream_id) : NULL;
        if (call != NULL) grpc__call_half_close(call);
        break;
    case NGHTTP2_PING:
        grpc__live_ping(c, frame->ping.opaque_data, (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0);
        break;
    case NGHTTP2_SETTINGS: c->ready = true; break;
    default: break;
    }
    return 0;
}

static int on_frame_sent(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct grpc_conn *c = arg;
    if (frame->hd.type == NGHTTP2_GOAWAY) grpc__live_goaway_sent(c);
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA) return 0;
    c->sent_since_ping = true;
    /* An answer before the end of the request: the client is told to stop sending. */
    if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 &&
        nghttp2_session_get_stream_remote_close(session, frame->hd.stream_id) == 0) {
        return nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                         NGHTTP2_NO_ERROR);
    }
    return 0;
}

/* A flood resets what it has only just begun. Who was answered, or has waited, may give up thousands of calls at once. */
static bool is_hasty(const struct grpc_call *call)
{
    return !call->headers_sent && call->conn->now_ns - call->born_ns < SECOND_NS / 10;
}

static int on_stream_close(nghttp2_session *session, int32_t stream_id, uint32_t code, void *arg)
{
    struct grpc_conn *c = arg;
    struct grpc_call *call = call_of(c, stream_id);
    if (c->req.stream_id == stream_id) c->req.begun_ns = 0;
    if (call == NULL) return 0;
    bool ours = code == NGHTTP2_INTERNAL_ERROR;
    if (call->stage != CALL_OPEN)
        grpc__live_finished(c);
    else if (is_hasty(call))
        grpc__live_reset(c);
    grpc__call_cancel(call, ours ? GRPC_CANCEL_ERROR : GRPC_CANCEL_PEER);
    c->call_count--;
    grpc__call_free(call);
    return 0;
}

/* Writes a DATA frame straight from the call's queue; without room it is asked for again by the next pull. Should
 * the call have been reset in between, its frame fails. */
static int on_send_data(nghttp2_session *session, nghttp2_frame *frame, const uint8_t *head,
                        size_t len, nghttp2_data_source *source, void *arg)
{
    struct grpc_conn *c = arg;
    const bool fits = c->out.cap - c->out.len >= FRAME_HEAD_BYTES + len;
    ASSERT(fits || !c->payload_placed);
    if (!fits) return NGHTTP2_ERR_WOULDBLOCK;
    uint8_t *out = c->out.to + c->out.len;
    memcpy(out, head, FRAME_HEAD_BYTES);
    if (len > 0 && !c->payload_placed &&
        grpc__call_take(source->ptr, out + FRAME_HEAD_BYTES, len) != (int)len)
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    c->out.len += FRAME_HEAD_BYTES + len;
    return grpc__turn_due(c) ? NGHTTP2_ERR_PAUSE : 0;
}

/* ---- birth and death ----------------------------------------------------------------------------- */

static uint64_t deadline_of(const struct heap_item *item)
{
    const void *call = (const char *)item - offsetof(struct grpc_call, timer);
    return ((const struct grpc_call *)call)->deadline_ns;
}

static bool call_before(const struct heap_item *a, const struct heap_item *b)
{
    return deadline_of(a) < deadline_of(b);
}

static void set_callbacks(nghttp2_session_callbacks *cb)
{
    nghttp2_session_callbacks_set_on_begin_headers_callback(cb, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback2(cb, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(cb, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(cb, on_frame);
    nghttp2_session_callbacks_set_on_frame_send_callback(cb, on_frame_sent);
    nghttp2_session_callbacks_set_on_stream_close_callback(cb, on_stream_close);
    nghttp2_session_callbacks_set_send_data_callback(cb, on_send_data);
}

static void set_options(nghttp2_option *o)
{
    grpc__set_common_options(o);
    nghttp2_option_set_no_http_messaging(o, 1); /* grpc_head.c judges instead */
}

static int session_new(struct grpc_conn *c)
{
    nghttp2_session_callbacks *cb = NULL;
    nghttp2_option *o = NULL;
    nghttp2_mem mem = grpc__pool_mem(c->opts.pool);
    int rc = nghttp2_session_callbacks_new(&cb);
    if (rc == 0) rc = nghttp2_option_new(&o);
    if (rc == 0) {
        set_callbacks(cb);
        set_options(o);
        rc = nghttp2_session_server_new3(&c->session, cb, c, o, &mem);
    }
    nghttp2_option_del(o);
    nghttp2_session_callbacks_del(cb);
    return rc == 0 ? 0 : E_NOMEM;
}

static int session_greet(struct grpc_conn *c)
{
    /* MAX_CONCURRENT_STREAMS is added by out_settings(), unknown to nghttp2. */
    const nghttp2_settings_entry entries[] = {{NGHTTP2_SETTINGS_MAX_FRAME_SIZE, MAX_FRAME_BYTES},
                                              {SETTINGS_NO_RFC7540_PRIORITIES, 1}};
    const size_t count = grpc__turn_needs_marks() ? 2 : 1;
    int rc = nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, entries, count);
    if (rc == 0) {
        rc = nghttp2_session_set_local_window_size(c->session, NGHTTP2_FLAG_NONE, 0,
                                                   GRPC_CONN_WINDOW);
    }
    return rc == 0 ? 0 : E_NOMEM;
}

struct grpc_conn *grpc_conn_new(const struct grpc_conn_opts *opts,
                                const struct grpc_handler *handler, uint64_t now_ns)
{
    ASSERT(opts->pool != NULL);
    ASSERT(opts->reset_burst > 0);
    struct grpc_conn *c = grpc_pool_get(opts->pool, sizeof *c);
    if (c == NULL) return NULL;
    *c = (struct grpc_conn){.opts = *opts,
                            .handler = handler,
                            .now_ns = now_ns,
                            .frames.rest_bytes = NGHTTP2_CLIENT_MAGIC_LEN,
                            .born_ns = now_ns,
                            .read_ns = now_ns,
                            .reset_ns = now_ns,
                            .reset_credit = opts->reset_burst,
                            .close_ns = GRPC_NEVER,
                            .drain_ns = GRPC_NEVER,
                            .first_out = true};
    list_init(&c->calls);
    list_init(&c->waiting);
    list_init(&c->parked.calls);
    list_init(&c->writable);
    list_init(&c->zipping);
    for (size_t i = 0; i < GRPC_LANES; i++)
        list_init(&c->lanes[i].waiting);
    grpc__heads_init(&c->req.heads, opts->pool, opts->header_bytes_max);
    heap_init(&c->deadlines, grpc_pool_alloc(opts->pool), call_before);
    if (session_new(c) < 0 || session_greet(c) < 0) {
        grpc_conn_free(c);
        return NULL;
    }
    return c;
}

void grpc_conn_free(struct grpc_conn *c)
{
    if (c == NULL) return;
    /* nghttp2_session_del() tells nothing about open streams. */
    struct list *link;
    while ((link = list_pop_front(&c->calls)) != NULL) {
        struct grpc_call *call = LIST_OBJECT(link, struct grpc_call, link);
        grpc__call_cancel(call, GRPC_CANCEL_CONN);
        grpc__call_free(call);
    }
    nghttp2_session_del(c->session);
    grpc__heads_deinit(&c->req.heads);
    heap_deinit(&c->deadlines);
    grpc_pool_put(c->opts.pool, c, sizeof *c);
}

/* ---- in ------------------------------------------------------------------------------------------- */

static int feed_failed(struct grpc_conn *c, ssize_t rc)
{
    c->dead = true;
    return rc == NGHTTP2_ERR_NOMEM ? E_NOMEM : E_PROTO;
}

int grpc_conn_feed(struct grpc_conn *c, const uint8_t *data, size_t len, uint64_t now_ns)
{
    c->now_ns = now_ns;
    c->read_ns = now_ns;
    c->ping_sent_ns = 0;
    if (c->dead) return E_CLOSED;
    if (c->close_ns != GRPC_NEVER) return 0; /* told off: only the time to read that is left */
    int rc = grpc__frames_feed(&c->frames, c->session, data, len);
    if (rc < 0) return feed_failed(c, rc);
    grpc__run_waiting(c);
    grpc__park_run(c);
    return c->dead ? E_CLOSED : 0;
}

/* ---- out ------------------------------------------------------------------------------------------ */

/* Our first frame is upstream's. It has the limit of streams, which nghttp2 must not know, and
 * lacks the setting for priorities, which only nghttp2 needs to know. */
static void out_settings(struct grpc_conn *c, const uint8_t *frame, size_t len)
{
    const size_t kept = FRAME_HEAD_BYTES + SETTING_BYTES;
    uint8_t *out = c->out.to + c->out.len;
    c->first_out = false;
    ASSERT(frame[3] == NGHTTP2_SETTINGS && len >= kept);
    ASSERT(c->out.cap - c->out.len >= kept + SETTING_BYTES);
    grpc__out_put(&c->out, frame, kept);
    out[2] = SETTING_BYTES; /* the frame's length */
    if (c->opts.streams_max == UINT32_MAX) return;
    endian_store_be16(out + kept, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
    endian_store_be32(out + kept + 2, c->opts.streams_max);
    out[2] = 2 * SETTING_BYTES;
    c->out.len += SETTING_BYTES;
}

/* The notice of a graceful stop gets upstream's debug data; a frame too large gets no GOAWAY at all. */
static void out_goaway(struct grpc_conn *c, const uint8_t *frame, size_t len)
{
    static const char why[] = "graceful_stop";
    if (endian_load_be32(frame + GOAWAY_CODE_AT) == NGHTTP2_FRAME_SIZE_ERROR) {
        c->dead = true;
        return;
    }
    bool notice = c->draining && !c->drained && len == FRAME_HEAD_BYTES + 8 &&
                  endian_load_be32(frame + FRAME_HEAD_BYTES) == INT32_MAX;
    grpc__out_put(&c->out, frame, len);
    if (!notice) return;
    ASSERT(c->out.cap - c->out.len >= sizeof why - 1);
    memcpy(c->out.to + c->out.len, why, sizeof why - 1);
    c->out.to[c->out.len - len + 2] = 8 + sizeof why - 1;
    c->out.len += sizeof why - 1;
}

static void out_frame(struct grpc_conn *c, const uint8_t *frame, size_t len)
{
    if (c->first_out)
        out_settings(c, frame, len);
    else if (len > GOAWAY_CODE_AT && frame[3] == NGHTTP2_GOAWAY)
        out_goaway(c, frame, len);
    else
        grpc__out_put(&c->out, frame, len);
}

static void tell_writable(struct grpc_conn *c)
{
    struct list *link;
    while ((link = list_pop_front(&c->writable)) != NULL) {
        struct grpc_call *call = LIST_OBJECT(link, struct grpc_call, writable_link);
        const struct grpc_handler *h = grpc__handler_of(call);
        if (call->stage == CALL_OPEN && h->on_writable != NULL) {
            h->on_writable(h->arg, call, call->data);
        }
    }
}

static void out_all(struct grpc_conn *c)
{
    while (!c->dead && !c->told_off && c->out.cap - c->out.len >= GRPC_PULL_BYTES_MIN) {
        const uint8_t *frame = NULL;
        grpc__turn_pass(c);
        ssize_t n = nghttp2_session_mem_send(c->session, &frame);
        if (n < 0) c->dead = true;
        if (n <= 0 && !grpc__turn_due(c)) break;
        if (n > 0) out_frame(c, frame, (size_t)n);
    }
}

size_t grpc_conn_pull(struct grpc_conn *c, uint8_t *out, size_t cap, uint64_t now_ns)
{
    ASSERT(cap >= GRPC_PULL_BYTES_MIN);
    c->now_ns = now_ns;
    if (now_ns < c->settings_ns) return 0;
    grpc__out_begin(&c->out, out, cap);
    if (grpc_conn_busy(c)) grpc__zip_step(c);
    out_all(c);
    grpc__park_run(c);
    tell_writable(c);
    return c->out.len;
}

/* ---- state and time -------------------------------------------------------------------------------- */

uint64_t grpc_conn_tick(struct grpc_conn *c, uint64_t now_ns)
{
    c->now_ns = now_ns;
    if (c->dead) return GRPC_NEVER;
    for (;;) {
        struct heap_item *first = heap_first(&c->deadlines);
        if (first == NULL) break;
        struct grpc_call *call = LIST_OBJECT(first, struct grpc_call, timer);
        if (call->deadline_ns > now_ns) break;
        grpc__call_expire(call);
    }
    grpc__live_tick(c);
    grpc__park_run(c);
    uint64_t next = grpc__live_next(c);
    if (grpc__park_next_ns(c) < next) next = grpc__park_next_ns(c);
    const struct heap_item *first = heap_first(&c->deadlines);
    return first != NULL && deadline_of(first) < next ? deadline_of(first) : next;
}

bool grpc_conn_want_write(const struct grpc_conn *c)
{
    if (c->now_ns < c->settings_ns) return false;
    if (c->out.rest_len > 0 || grpc_conn_busy(c)) return true;
    if (c->dead || c->told_off) return false;
    return nghttp2_session_want_write(c->session) != 0 || grpc__turn_due(c);
}

bool grpc_conn_busy(const struct grpc_conn *c)
{
    return !list_empty(&c->zipping) && !c->dead && !c->told_off && c->now_ns >= c->settings_ns;
}

bool grpc_conn_want_read(const struct grpc_conn *c)
{
    if (c->resume_ns != 0) return false;
    return nghttp2_session_get_outbound_queue_size(c->session) < GRPC_CONTROL_QUEUE_MAX;
}

bool grpc_conn_done(const struct grpc_conn *c)
{
    if (c->dead) return true;
    return c->close_ns == GRPC_NEVER && nghttp2_session_want_read(c->session) == 0;
}

size_t grpc_conn_call_count(const struct grpc_conn *c)
{
    return c->call_count;
}

size_t grpc_conn_queued_bytes(const struct grpc_conn *c)
{
    return c->queued_bytes;
}

void grpc_conn_note_login(struct grpc_conn *c)
{
    c->logged_in = true;
}

bool grpc_conn_has_logged_in(const struct grpc_conn *c)
{
    return c->logged_in;
}

void grpc_conn_set_data(struct grpc_conn *c, void *data)
{
    c->data = data;
}

void *grpc_conn_data(const struct grpc_conn *c)
{
    return c->data;
}
