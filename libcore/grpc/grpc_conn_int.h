/* Inside of the server's side: one connection and its calls. */
#ifndef GRPC_GRPC_CONN_INT_H
#define GRPC_GRPC_CONN_INT_H

#include "base/heap.h"
#include "base/list.h"
#include "grpc/grpc_frames_int.h"
#include "grpc/grpc_http.h"
#include "grpc/grpc_int.h"

/* What a header block said, while it arrives and until its call has begun. */
struct grpc__request {
    struct grpc__heads heads; /* metadata, and the references that keep all spans here alive */
    uint64_t begun_ns;        /* when the block began; 0: none is arriving */
    int32_t stream_id;
    int failed;   /* E_TOOBIG, E_NOMEM, E_PROTO: the block cannot be used */
    bool regular; /* a field that is no pseudo header has come */
    bool timeout_set;
    unsigned authority_count;
    unsigned host_count;
    struct bytes method;
    struct bytes path;
    struct bytes authority;
    struct bytes host;
    struct bytes user_agent;
    struct bytes content_type;
    struct bytes timeout;
    struct bytes encoding;
};

/* A content type with a longer suffix is answered without it. */
enum { CALL_TYPE_BYTES_MAX = 64 };

/* A stage of a call's life; it only moves forward. */
enum grpc__stage {
    CALL_OPEN,     /* the handler has it */
    CALL_FINISHED, /* the handler, or we for it, gave a status; it waits to be sent */
    CALL_RESET,    /* RST_STREAM is on its way */
};

/* Responses of up to 512 KiB, 4 MiB, 32 MiB, 256 MiB, and larger ones. */
enum { GRPC_LANES = 5 };

struct grpc__lane {
    struct grpc_call *sender; /* the call that had the turn last, or NULL */
    struct list waiting;      /* the oldest first */
    bool moved;               /* since the last search for stalled calls */
};

struct grpc_call {
    struct grpc_conn *conn;
    void *data;
    struct heap_item timer;      /* in conn->deadlines while a deadline runs */
    struct list link;            /* in conn->calls */
    struct list wait_link;       /* in conn->waiting, or among the parked calls */
    struct list writable_link;   /* in conn->writable */
    struct list turn_link;       /* in lane->waiting */
    struct list zip_link;        /* in conn->zipping */
    struct grpc__lane *lane;     /* NULL: it takes no turns */
    struct grpc__zipper *zipper; /* while it is in conn->zipping */
    uint64_t source_bytes;       /* of all its sources so far */
    uint64_t born_ns, deadline_ns;
    uint64_t
        stalled_ns; /* first seen with much to send, of which nothing has left since; 0: not so */
    struct grpc__in in;
    struct grpc__queue out;
    size_t queue_bytes; /* with more in `out` it is not writable */
    size_t crowd_bytes; /* its part of conn->crowd_bytes */
    struct buf text;    /* the encoded grpc-message */
    struct buf
        backlog; /* what arrived while held or waiting; of GRPC_SERVER_STREAM its one message */
    int32_t stream_id;
    uint32_t reserved; /* of the assembly budget */
    uint8_t code;
    uint8_t kind;  /* enum grpc_kind */
    uint8_t stage; /* enum grpc__stage */
    bool begun;    /* on_call has returned and did not end it */
    bool gzip_in;
    bool http; /* not gRPC: see grpc_http.h */
    bool headers_sent;
    bool deferred; /* nghttp2 waits for resume_data */
    bool may_repeat;
    bool half_closed;
    bool half_told;   /* and that was acted upon */
    bool padded;      /* the client pads its DATA frames */
    bool got_message; /* of a call that takes one only */
    bool parsing;     /* inside the loop over its bytes */
    bool held;
    bool waiting;                   /* for the assembly budget */
    bool parked;                    /* see grpc_park.c */
    bool unwritable;                /* the handler was told so */
    uint8_t type_len;               /* 0: plain "application/grpc" */
    char type[CALL_TYPE_BYTES_MAX]; /* the answer's content type, with the request's suffix */
};

struct grpc_conn {
    nghttp2_session *session;
    struct grpc_conn_opts opts;
    const struct grpc_handler *handler;
    const struct grpc_http_handler *http; /* NULL: only gRPC is served */
    void *data;
    uint64_t now_ns; /* as last told */

    struct grpc__frames frames;
    struct grpc__request req;
    struct heap deadlines;
    struct list calls;    /* all open ones */
    struct list waiting;  /* calls that wait for the assembly budget */
    struct list writable; /* calls whose handler is to be told */
    struct list zipping;  /* calls whose source is being compressed */
    struct grpc__lane lanes[GRPC_LANES];
    size_t turn_count; /* calls that wait in a lane */
    size_t call_count;
    size_t queued_bytes;
    size_t crowd_bytes; /* those of them that make new calls wait */
    size_t assembling_bytes;
    size_t waiting_count;
    struct {
        struct list calls;         /* oldest first */
        size_t bytes;              /* of their backlogs */
        uint64_t patient_until_ns; /* 0: no call was parked since the queue last had room */
        size_t sent_bytes;         /* since that time was set */
        bool has_pass;             /* one call may go on although the queue is too long */
    } parked;
    int32_t given_ids[2]; /* the two highest streams of which the handler has had a request */

    struct grpc__out out;
    bool payload_placed; /* of the DATA frame that nghttp2 is making, in `out` */

    /* liveness: grpc_live.c */
    uint64_t born_ns;
    uint64_t read_ns;      /* when the last bytes arrived */
    uint64_t ping_sent_ns; /* our keepalive ping; 0: none is out */
    uint64_t ping_seen_ns; /* the client's last; 0: none yet */
    uint64_t close_ns;     /* a connection that was told off is closed then; GRPC_NEVER */
    uint64_t drain_ns;     /* the second GOAWAY goes then at the latest */
    uint64_t settings_ns;  /* nothing is sent until then; 0: there is no such delay */
    uint64_t reset_ns;     /* when reset_credit was last topped up */
    uint64_t resume_ns;    /* reading pauses until then; 0: it does not */
    uint32_t reset_credit;
    uint32_t strikes;
    bool sent_since_ping; /* data or headers: clears the strikes */
    bool ready;           /* the client's SETTINGS have come */
    bool first_out;       /* the SETTINGS frame has not left yet */
    bool logged_in;       /* see grpc_conn_note_login() */
    bool draining;
    bool drained;  /* the second GOAWAY is queued */
    bool dead;     /* nothing more goes either way */
    bool told_off; /* GOAWAY ENHANCE_YOUR_CALM has left: nothing else does */
};

static inline const struct grpc_handler *grpc__handler_of(const struct grpc_call *call)
{
    return call->http ? &call->conn->http->events : call->conn->handler;
}

/* Notes that the call may have an effect from now on. */
static inline void grpc__call_given(const struct grpc_call *call)
{
    int32_t *ids = call->conn->given_ids;
    if (call->stream_id > ids[0]) {
        ids[1] = ids[0];
        ids[0] = call->stream_id;
    } else if (call->stream_id < ids[0] && call->stream_id > ids[1]) {
        ids[1] = call->stream_id;
    }
}

/* Passes a new call, whose headers are in its connection's `req`, to the HTTP handler. */
void grpc__http_begin(struct grpc_call *call, bool end_stream);

/* ---- grpc_head.c: a request's headers -------------------------------------------------------- */

void grpc__request_begin(struct grpc_conn *c, int32_t stream_id);
void grpc__request_field(struct grpc_conn *c, nghttp2_rcbuf *name, nghttp2_rcbuf *value);
/* The block is whole: begins the call or answers it. Returns 0, or an nghttp2 error. */
int grpc__request_end(struct grpc_conn *c, int32_t stream_id, bool end_stream);
/* Answers without a call: trailers only. */
int grpc__abort(struct grpc_conn *c, int32_t stream_id, const char *http_status,
                struct bytes suffix, enum grpc_code code, struct bytes text);

/* ---- grpc_call.c: sending ---------------------------------------------------------------------- */

/* Gives a call bound to its stream; NULL without memory. */
struct grpc_call *grpc__call_new(struct grpc_conn *c, int32_t stream_id, uint64_t deadline_ns);
void grpc__call_free(struct grpc_call *call);
/* Makes the answer's content type from what stood behind "application/grpc" and its '+' or ';'. */
void grpc__call_set_suffix(struct grpc_call *call, struct bytes suffix);
/* Ends the call without a frame of its own; what was queued is dropped. */
void grpc__call_abandon(struct grpc_call *call);
/* The request's side is at fault: status to the client, on_cancel to the handler. */
void grpc__call_fail(struct grpc_call *call, enum grpc_code code, struct bytes text);
/* The handler loses the call; nothing when it has none. */
void grpc__call_cancel(struct grpc_call *call, enum grpc_cancel why);
/* The call's deadline has passed. */
void grpc__call_expire(struct grpc_call *call);
/* Moves queued bytes to `out`; as grpc__queue_read(). */
int grpc__call_take(struct grpc_call *call, uint8_t *out, size_t cap);
/* What nghttp2 asks for the next DATA frame with. */
ssize_t grpc__call_read(nghttp2_session *session, int32_t stream_id, uint8_t *out, size_t cap,
                        uint32_t *flags, nghttp2_data_source *source, void *arg);

/* To be called when the bytes of the call's queue have changed from `before`. */
void grpc__call_count_queued(struct grpc_call *call, size_t before);

/* Notes that neither the call nor those that wait for it are stalled. */
static inline void grpc__call_moved(struct grpc_call *call)
{
    call->stalled_ns = 0;
    if (call->lane != NULL) call->lane->moved = true;
}

/* ---- grpc_turn.c: the order of large responses ---- */

/* Returns whether the loaded nghttp2 lets only marked streams take turns. */
bool grpc__turn_needs_marks(void);
/* Marks the stream of a new call, if so. */
void grpc__turn_mark(const struct grpc_call *call);
/* Returns whether the call may send a frame. If not, it defers until grpc__turn_pass(). */
bool grpc__turn_take(struct grpc_call *call);
void grpc__turn_leave(struct grpc_call *call);
/* Resumes the next call in each lane whose sender has ended or is blocked. */
void grpc__turn_pass(struct grpc_conn *c);
/* Returns whether there is such a lane. */
bool grpc__turn_due(const struct grpc_conn *c);

/* ---- grpc_zip_source.c ---- */

/* As grpc__queue_put_source(), for a message that is to be compressed. */
int grpc__zip_put_source(struct grpc_call *call, const struct grpc_source *source);
/* Likewise, for a message that is at hand: `len` bytes in parts. Errors: E_NOMEM. */
int grpc__zip_put_parts(struct grpc_call *call, const struct grpc_part *parts, size_t count,
                        size_t len);
/* Compresses a piece for the next call of c->zipping, if there is one. */
void grpc__zip_step(struct grpc_conn *c);

/* ---- grpc_recv.c: receiving ------------------------------------------------------------------ */

void grpc__call_data(struct grpc_call *call, struct bytes chunk);
void grpc__call_padding(struct grpc_call *call, size_t bytes);
void grpc__call_half_close(struct grpc_call *call);
/* Continues with what was set aside; at most as much again is set aside. */
void grpc__call_go_on(struct grpc_call *call);
/* Gives back what the call reserved, and its place among the waiting or parked calls. */
void grpc__call_unreserve(struct grpc_call *call);
/* Lets calls go on that waited for the assembly budget, as far as it reaches now. */
void grpc__run_waiting(struct grpc_conn *c);

/* ---- grpc_park.c: calls that wait for the output queue to drain ---- */

/* Return whether a new call must be parked, and whether it must rather be refused. */
bool grpc__park_is_due(const struct grpc_conn *c);
bool grpc__park_is_hopeless(const struct grpc_conn *c);
void grpc__park(struct grpc_call *call);
/* Sets input of a parked call aside, or refuses the call if too much is held. */
void grpc__park_data(struct grpc_call *call, struct bytes chunk);
void grpc__park_leave(struct grpc_call *call);
void grpc__park_note_sent(struct grpc_conn *c, size_t bytes);
/* Lets parked calls continue while there is room, or refuses them if the client does not read. */
void grpc__park_run(struct grpc_conn *c);
/* Returns when that is due at the latest. */
uint64_t grpc__park_next_ns(const struct grpc_conn *c);

/* ---- grpc_live.c: pings, floods, draining ------------------------------------------------------ */

void grpc__live_ping(struct grpc_conn *c, const uint8_t data[8], bool ack);
/* A call was cancelled by its client, or refused: one token of the bucket. */
void grpc__live_reset(struct grpc_conn *c);
void grpc__live_finished(struct grpc_conn *c);
/* Tells the client off by GOAWAY and closes a second later. */
void grpc__live_enhance_calm(struct grpc_conn *c, const char *why);
/* A GOAWAY has left. */
void grpc__live_goaway_sent(struct grpc_conn *c);
/* The earliest time at which grpc__live_tick() has something to do. */
uint64_t grpc__live_next(const struct grpc_conn *c);
void grpc__live_tick(struct grpc_conn *c);

#endif
