/* Receiving a snapshot. The owner gets the transfer once its MsgSnap is decoded and accepted; the
 * socket is not read while the window is full. */
#include <stdio.h>

#include "peer/server_int.h"
#include "peer/window_int.h"

struct peer_snapshot_in {
    struct peer_window window;
    /* The owner's, once it has the transfer. */
    struct raft_message message;
    struct buf piece;
    /* Under the window's lock. */
    int status; /* 0 until the owner has finished */
    char text[PEER_ERROR_BYTES_MAX];
    /* The peer thread's. */
    struct peer_conn *conn; /* NULL when the transfer is over */
    struct peer_decoder decoder;
    bool announced;             /* the owner has the transfer */
    struct peer_member *member; /* for the metrics; may be NULL */
    raft_id from;
    raft_index index;
    uint64_t began_ns;
    uint64_t received_bytes;
};

static struct peer_snapshot_in *transfer_of(struct peer_window *w)
{
    return LIST_OBJECT(w, struct peer_snapshot_in, window);
}

static void count_outcome(struct peer_snapshot_in *in, bool saved)
{
    struct peer_counts *counts = &in->member->counts;
    atomic_fetch_sub(&counts->snapshots_receiving, 1);
    counter_add_own(saved ? &counts->snapshots_received : &counts->snapshot_receive_failures, 1);
    counter_add_own(&counts->received_bytes, in->received_bytes);
    if (!saved) return;
    histogram_add_own(&counts->snapshot_receive, &HISTOGRAM_100MS_10,
                      peer__mono_ns() - in->began_ns);
}

/* Ends the peer thread's part, with a response unless `status` is 0. */
static void conclude(struct peer_snapshot_in *in, int status, const char *text)
{
    struct peer_conn *c = in->conn;
    struct peer_transport *t = c->t;
    c->snapshot = NULL;
    c->paused = false;
    in->conn = NULL;
    t->snapshot_in_count--;
    if (in->member != NULL) count_outcome(in, status == 204);
    if (status == 204) {
        LOG(t->opts.log, LOG_INFO, "received and saved database snapshot",
            LOGF_HEX("remote-snapshot-sender-id", in->from),
            LOGF_UINT("incoming-snapshot-index", in->index),
            LOGF_UINT("incoming-snapshot-size-bytes", in->received_bytes));
    } else {
        LOG(t->opts.log, LOG_WARN, "failed to save incoming database snapshot",
            LOGF_HEX("remote-snapshot-sender-id", in->from),
            LOGF_UINT("incoming-snapshot-index", in->index), LOGF_STR("error", text));
    }
    if (status != 0) peer__respond(c, status, status == 204 ? NULL : text);
    peer__window_fail(&in->window);
    peer__window_unref(&in->window);
}

static void on_woken(struct peer_window *w)
{
    struct peer_snapshot_in *in = transfer_of(w);
    struct peer_conn *c = in->conn;
    if (c == NULL) return;
    mutex_lock(&w->lock);
    int status = in->status;
    c->paused = !w->ended && w->bytes.len >= PEER_SNAPSHOT_WINDOW_BYTES;
    mutex_unlock(&w->lock);
    c->read_ns = peer__mono_ns();
    if (status != 0) conclude(in, status, in->text);
    peer__conn_pump(c);
}

static void on_free(struct peer_window *w)
{
    struct peer_snapshot_in *in = transfer_of(w);
    const struct alloc *alloc = w->t->opts.alloc;
    raft_message_deinit(&in->message, alloc);
    peer_decoder_deinit(&in->decoder);
    buf_deinit(&in->piece);
    alloc_free(alloc, in, sizeof *in);
}

/* Returns a new transfer, or NULL after refusing the request. */
static struct peer_snapshot_in *transfer_new(struct peer_conn *c)
{
    static const struct peer_window_ops OPS = {.woken = on_woken, .free = on_free};
    struct peer_transport *t = c->t;
    bool busy = t->snapshot_in_count == PEER_SNAPSHOTS_IN_MAX;
    struct peer_snapshot_in *in = busy ? NULL : alloc_zero(t->opts.alloc, sizeof *in);
    if (in == NULL) {
        peer__respond(c, 500,
                      busy ? "failed to save KV snapshot (too many snapshots are being received)"
                           : "failed to save KV snapshot (out of memory)");
        return NULL;
    }
    peer__window_init(&in->window, t, &OPS);
    in->piece = in->window.bytes; /* an empty buffer with the same limit */
    peer_decoder_init(&in->decoder, t->opts.alloc, PEER_STREAM_MESSAGE);
    in->decoder.bytes_max = PEER_SNAP_MESSAGE_BYTES_MAX;
    in->conn = c;
    in->began_ns = peer__mono_ns();
    c->snapshot = in;
    t->snapshot_in_count++;
    return in;
}

static void announce(struct peer_snapshot_in *in)
{
    struct peer_transport *t = in->window.t;
    in->index = in->message.snapshot->meta.index;
    in->member = peer__member_find(t, in->from);
    if (in->member != NULL) {
        counter_add_own(&in->member->counts.snapshot_receives, 1);
        counter_add_own(&in->member->counts.snapshots_receiving, 1);
    }
    LOG(t->opts.log, LOG_INFO, "receiving database snapshot",
        LOGF_HEX("remote-snapshot-sender-id", in->from),
        LOGF_UINT("incoming-snapshot-index", in->index));
    in->announced = true;
    in->window.refs++; /* the owner's; no other thread knows the transfer yet */
    t->opts.handler.on_snapshot(t->opts.handler.arg, in);
}

static void refuse_message(struct peer_snapshot_in *in, int rc)
{
    struct errmsg em;
    errmsg_set(&em, "failed to decode raft message (%s)", err_text(rc));
    conclude(in, 400, em.text);
}

/* Consumes the MsgSnap at the start of the body. Returns whether the file follows in `piece`. */
static bool read_message(struct peer_snapshot_in *in, struct bytes *piece)
{
    int rc = peer_decode(&in->decoder, piece, &in->message);
    if (rc < 0) refuse_message(in, rc);
    if (rc <= 0) return false;
    in->from = in->message.from;
    const char *forbidden = peer__forbidden(in->window.t, &in->message);
    if (in->message.type != RAFT_MSG_SNAP || in->message.snapshot == NULL) {
        conclude(in, 400, "wrong raft message type");
    } else if (forbidden != NULL) {
        conclude(in, peer__forbidden_status(in->window.t, &in->message), forbidden);
    } else {
        announce(in);
        return true;
    }
    return false;
}

void peer__snapshot_body(struct peer_conn *c, struct bytes piece)
{
    struct peer_snapshot_in *in = c->snapshot != NULL ? c->snapshot : transfer_new(c);
    if (in == NULL || (!in->announced && !read_message(in, &piece)) || piece.len == 0) return;
    struct peer_window *w = &in->window;
    in->received_bytes += piece.len;
    mutex_lock(&w->lock);
    int rc = buf_put_bytes(&w->bytes, piece);
    c->paused = w->bytes.len >= PEER_SNAPSHOT_WINDOW_BYTES;
    cond_broadcast(&w->changed);
    mutex_unlock(&w->lock);
    if (rc < 0) conclude(in, 500, "failed to save KV snapshot (out of memory)");
}

void peer__snapshot_end(struct peer_conn *c)
{
    struct peer_snapshot_in *in = c->snapshot != NULL ? c->snapshot : transfer_new(c);
    if (in == NULL) return;
    if (!in->announced) {
        refuse_message(in, E_EOF);
        return;
    }
    c->paused = false;
    mutex_lock(&in->window.lock);
    in->window.ended = true;
    cond_broadcast(&in->window.changed);
    mutex_unlock(&in->window.lock);
}

void peer__snapshot_abort(struct peer_conn *c, const char *why)
{
    if (c->snapshot != NULL) conclude(c->snapshot, 0, why);
}

/* --- the owner's side ------------------------------------------------------------------------- */

struct raft_message *peer_snapshot_message(struct peer_snapshot_in *in)
{
    return &in->message;
}

int peer_snapshot_read(struct peer_snapshot_in *in, struct bytes *piece)
{
    struct peer_window *w = &in->window;
    mutex_lock(&w->lock);
    while (w->bytes.len == 0 && !w->ended && !w->failed) {
        cond_wait(&w->changed, &w->lock);
    }
    int rc = w->failed ? E_CLOSED : 0;
    if (rc == 0) {
        struct buf spare = in->piece;
        in->piece = w->bytes;
        w->bytes = spare;
        buf_reset(&w->bytes);
        if (in->piece.len >= PEER_SNAPSHOT_WINDOW_BYTES) (void)peer__window_wake(w);
        *piece = buf_bytes(&in->piece);
    }
    mutex_unlock(&w->lock);
    return rc;
}

void peer_snapshot_in_abort(struct peer_snapshot_in *in)
{
    peer__window_fail(&in->window);
}

void peer_snapshot_in_finish(struct peer_snapshot_in *in, int status, const char *text)
{
    ASSERT(status >= 200);
    struct peer_window *w = &in->window;
    mutex_lock(&w->lock);
    in->status = status;
    (void)snprintf(in->text, sizeof in->text, "%s", text == NULL ? "" : text);
    (void)peer__window_wake(w);
    mutex_unlock(&w->lock);
    peer__window_unref(w);
}
