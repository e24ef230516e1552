/* Raft messages as bytes: raftpb.Message, and the two stream encodings of rafthttp.
 *
 *   message   per message: 8-byte big-endian size, raftpb.Message. A link heartbeat is a
 *             MsgHeartbeat from and to 0. A snapshot body begins with one such frame.
 *   msgappv2  per item a type byte: 0 link heartbeat; 2 a frame as above; 1 a MsgApp that
 *             continues the previous one in the same term: count, per entry size and
 *             raftpb.Entry, commit index, each number as 8 big-endian bytes.
 *
 * No I/O; an encoder or decoder belongs to one thread. */
#ifndef PEER_CODEC_H
#define PEER_CODEC_H

#include "base/buf.h"
#include "base/limits.h"
#include "raft/raft_types.h"

enum {
    PEER_MESSAGE_BYTES_MAX = 512 * 1024 * 1024,       /* on a stream, as upstream */
    PEER_SNAP_MESSAGE_BYTES_MAX = 64 * 1024 * 1024,   /* in a snapshot body, as upstream */
    PEER_ENTRY_BYTES_MAX = WAL_RECORD_BYTES_MAX - 64, /* what the WAL can hold */
    PEER_ENTRIES_MAX = 1024 * 1024                    /* of one message */
};

/* Where encoded bytes go. `owner` is the entry buffer that `data` lies in, or NULL if `data` is
 * only borrowed for the call. The sink remembers its own errors. */
struct peer_sink {
    void (*put)(void *arg, struct rcbuf *owner, struct bytes data);
    void *arg;
};

/* A sink that appends to a buffer for which the caller has reserved the space. */
struct peer_sink peer_sink_of_buf(struct buf *b);

/* --- one message ------------------------------------------------------------------------------ */

/* Size and bytes of a message that has no snapshot. */
size_t peer_message_size(const struct raft_message *m);
void peer_message_write(const struct raft_message *m, const struct peer_sink *sink);

/* Appends a MsgSnap as one frame of the message encoding. Errors: as buf_reserve(). */
int peer_snap_frame_put(const struct raft_message *m, struct buf *out);

/* Gives a message of `alloc` with copies of all data. An unknown type becomes RAFT_MSG_COUNT.
 * Errors: E_PROTO, E_TOOBIG, E_NOMEM. */
int peer_message_decode(struct bytes in, const struct alloc *alloc, struct raft_message *out);

/* --- streams ---------------------------------------------------------------------------------- */

enum peer_stream { PEER_STREAM_MESSAGE, PEER_STREAM_MSGAPP, PEER_STREAM_COUNT };

/* The state of one connection; `term` and `index` start at 0. */
struct peer_encoder {
    enum peer_stream kind;
    raft_term term;
    raft_index index;
};

/* Returns the number of bytes that peer_encode() would write now. */
size_t peer_encoded_size(const struct peer_encoder *e, const struct raft_message *m);

/* Writes a message; on a msgappv2 stream it must be a MsgApp or a MsgHeartbeatResp. */
void peer_encode(struct peer_encoder *e, const struct raft_message *m,
                 const struct peer_sink *sink);

/* Returns the bytes of a link heartbeat; static storage. */
struct bytes peer_link_heartbeat(enum peer_stream kind);

enum peer_decoder_state {
    PEER_AT_TYPE,
    PEER_AT_SIZE,
    PEER_AT_MESSAGE,
    PEER_AT_COUNT,
    PEER_AT_ENTRY_SIZE,
    PEER_AT_ENTRY,
    PEER_AT_COMMIT
};

struct peer_decoder {
    const struct alloc *alloc;
    enum peer_stream kind;
    raft_id from, to; /* of messages in the short form */
    size_t bytes_max; /* of one message */
    raft_term term;
    raft_index index;
    enum peer_decoder_state state;
    size_t need;              /* bytes of the next unit */
    struct buf partial;       /* a unit that spans inputs */
    struct raft_message open; /* a MsgApp in the short form, while it is read */
    size_t open_count;        /* its entries so far; open.entry_count is their capacity */
    size_t open_total;        /* its entries in all */
    size_t open_bytes;
};

/* `from` and `to` are 0 and `bytes_max` is PEER_MESSAGE_BYTES_MAX until the caller sets them. */
void peer_decoder_init(struct peer_decoder *d, const struct alloc *alloc, enum peer_stream kind);
void peer_decoder_deinit(struct peer_decoder *d);

/* Consumes `*input` up to the end of the next message, skipping link heartbeats. Returns 1 and
 * gives the message, or 0 when the input is used up. Errors, after which only deinit is allowed:
 * E_PROTO, E_TOOBIG, E_NOMEM. */
int peer_decode(struct peer_decoder *d, struct bytes *input, struct raft_message *out);

/* --- inside the module ------------------------------------------------------------------------ */

/* Writes a raftpb.Entry, preceded by the `prefix_len` (at most 16) bytes of `prefix`. */
void peer__entry_write(const struct raft_entry *e, const uint8_t *prefix, size_t prefix_len,
                       const struct peer_sink *sink);
int peer__entry_decode(struct bytes in, const struct alloc *alloc, struct raft_entry *out);

#endif
