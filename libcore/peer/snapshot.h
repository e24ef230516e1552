/* Snapshot transfers: POST /raft/snapshot, a MsgSnap followed by a database file.
 *
 * The file passes through a window of PEER_SNAPSHOT_WINDOW_BYTES between the peer thread and one
 * thread of the owner, which blocks in write or read. Neither blocks for ever: a transfer fails
 * when its receiver takes no window for PEER_SNAPSHOT_STALL_MS, when its sender is silent for five
 * minutes, at a stop, and when the owner gives it up. */
#ifndef PEER_SNAPSHOT_H
#define PEER_SNAPSHOT_H

#include "base/bytes.h"
#include "peer/peer.h"

enum {
    PEER_SNAPSHOT_WINDOW_BYTES = 512 * 1024,
    PEER_SNAPSHOT_STALL_MS = 30 * 1000,
    /* From the last byte to the response: the receiver syncs and checks the whole file. */
    PEER_SNAPSHOT_RESPONSE_MS = 10 * 60 * 1000,
    PEER_SNAPSHOTS_IN_MAX = 4 /* at once; further ones get status 500 */
};

/* Only our members serve the second path, so a body that others cannot read never reaches them. */
#define PEER_SNAPSHOT_PATH     "/raft/snapshot"
#define PEER_OWN_SNAPSHOT_PATH "/etcd-c/snapshot"

/* --- sending ---------------------------------------------------------------------------------- */

struct peer_snapshot_out;

/* Reports the outcome, on the peer thread: 0 if the receiver answered 204. */
typedef void (*peer_snapshot_done_fn)(void *arg, raft_id to, int rc);

/* Starts sending the MsgSnap `m`, which is borrowed for the call, to one of the paths above. Gives
 * a transfer, which peer_snapshot_out_finish() releases. On success `done` is called exactly once,
 * possibly before that release; on an error it is never called. Any thread.
 * Errors: E_NOMEM, E_CLOSED. */
int peer_snapshot_send(struct peer_transport *t, const struct raft_message *m, const char *path,
                       struct peer_snapshot_out **out, peer_snapshot_done_fn done, void *arg);

/* Copies the next bytes of the file; blocks while the window is full. Not on the peer thread.
 * Errors: E_CLOSED the transfer has failed. */
int peer_snapshot_write(struct peer_snapshot_out *s, struct bytes data);

/* Ends the file (`rc` is 0) or aborts the transfer (`rc` is negative), and releases `s`. Does not
 * block. Any thread. */
void peer_snapshot_out_finish(struct peer_snapshot_out *s, int rc);

/* Fails the transfers to `to` that were started before, with E_CLOSED; `why` is a static text for
 * the log. Any thread. Errors: E_NOMEM. */
int peer_snapshot_cancel(struct peer_transport *t, raft_id to, const char *why);

/* --- receiving -------------------------------------------------------------------------------- */

/* Returns the MsgSnap: it has a snapshot, is addressed to this member, and its sender is not
 * removed. Valid until the finish; the owner may move the snapshot out of it. */
struct raft_message *peer_snapshot_message(struct peer_snapshot_in *in);

/* Blocks until more of the file has arrived, and points `*piece` at it until the next call. An
 * empty piece is the end of a complete body. Not on the peer thread.
 * Errors: E_CLOSED the transfer was aborted. */
int peer_snapshot_read(struct peer_snapshot_in *in, struct bytes *piece);

/* Makes peer_snapshot_read() fail, also one that blocks. Any thread, before the finish. */
void peer_snapshot_in_abort(struct peer_snapshot_in *in);

/* Responds and releases `in`: 204 with NULL for success, else a status and its text without a
 * newline, such as 500 and "failed to save KV snapshot (...)". May be called before the end of the
 * body, and after an abort. Any thread. */
void peer_snapshot_in_finish(struct peer_snapshot_in *in, int status, const char *text);

#endif
