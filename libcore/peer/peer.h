/* The peer transport: upstream's rafthttp in both directions, on a thread and loop of its own.
 *
 * It carries raft messages, snapshots and the other requests of the peer port, and makes no
 * replication decision. Requests and snapshots are in peer/exchange.h and peer/snapshot.h.
 *
 * Unless a comment says otherwise, any thread may call a function between peer_transport_new()
 * and peer_transport_free(), also from a callback, and the call does not wait for the peer thread.
 * Calls of one thread take effect in order. Callbacks run on the peer thread and must not block. */
#ifndef PEER_PEER_H
#define PEER_PEER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/buf.h"
#include "base/errmsg.h"
#include "base/list.h"
#include "base/log.h"
#include "raft/raft_types.h"

enum {
    PEER_URLS_MAX = 16,                     /* per member; further URLs are not dialled */
    PEER_LISTENERS_MAX = 16,                /* --listen-peer-urls */
    PEER_STOP_FLUSH_MS = 250,               /* how long a stop waits for queued output */
    PEER_QUEUE_BYTES_MAX = 64 * 1024 * 1024 /* unsent, per peer and channel */
};

#define PEER_NO_MEMBER_TEXT "this server is waiting to become a member"

struct peer_transport;
struct peer_exchange;
struct peer_snapshot_in;
struct http1_request;
struct net_listener;
struct tls_context;

/* Messages that arrived in one read. Each has a valid network type other than MsgSnap, `to` is
 * this member, and `from` is not a removed member. Entry arrays come from peer_opts.alloc. */
struct peer_batch {
    struct list link; /* free for the owner's use */
    struct raft_message *messages;
    size_t count;
};

/* The lineage of a member and the extent of its data, which the transport only carries. */
struct peer_lineage {
    uint64_t origin, branch;          /* all zero: none */
    uint64_t revision, keys, written; /* likewise */
};

/* The other side of a raft request or of its refusal. */
struct peer_contact {
    raft_id id;
    struct peer_lineage lineage;
    bool removed; /* by peer_remove() */
    bool claims;  /* `id` is not a peer, but has sent a heartbeat addressed to this member */
    /* Not 0: the sender has this other cluster ID, and has addressed one of the advertised URLs.
     * Its request is refused in any case, and only `id` and `urls` are set. */
    uint64_t other_cluster;
    struct bytes urls; /* as the sender of a request names them; borrowed for the call */
};

struct peer_handler {
    void *arg;
    /* Gives a batch; peer_batch_release() frees it. Reading pauses while unreleased batches hold
     * too many bytes. */
    void (*on_messages)(void *arg, struct peer_batch *batch);
    /* A message to `id` was dropped, or may have been. */
    void (*on_unreachable)(void *arg, raft_id id);
    /* Peer `id` has closed the streams in both directions, and a new dial was refused, so the
     * peer's process has probably ended. Called once per such outage. */
    void (*on_refused)(void *arg, raft_id id);
    /* Peer `id` answered 403 or 410: this member was removed from the cluster. Once per peer. */
    void (*on_removed)(void *arg, raft_id id);
    /* Gives an incoming snapshot (peer/snapshot.h); peer_snapshot_in_finish() must follow. */
    void (*on_snapshot)(void *arg, struct peer_snapshot_in *in);
    /* Gives a request for a path outside /raft (peer/exchange.h), unknown paths included. `req`
     * stays valid until peer_exchange_respond(), which must follow. */
    void (*on_request)(void *arg, struct peer_exchange *x, const struct http1_request *req);
    /* A stream has opened or closed on which peer `id` promises to append a marked proposal only in
     * the marked term, and never to forward it. Setting this callback makes the same promise to all
     * peers (doc/decisions/raft.md). */
    void (*on_promise)(void *arg, raft_id id, bool open);
};

struct peer_listener {
    struct net_listener *listener; /* from net_listen(), not started */
    struct tls_context *tls;       /* NULL: plain HTTP */
};

/* Everything that is pointed to is copied, except `alloc`, `log` and the TLS contexts, which are
 * borrowed until peer_transport_free(). */
struct peer_opts {
    const struct alloc *alloc;
    const struct log *log; /* may be NULL */
    raft_id id; /* 0: not a member yet; /raft gets 503, and only on_request is ever called */
    uint64_t cluster_id;
    const char *const *urls; /* advertised peer URLs */
    size_t url_count;
    const char *version;       /* "3.7.1" */
    uint64_t dial_timeout_ms;  /* upstream: 1 s plus the election timeout */
    uint64_t read_timeout_ms;  /* --raft-read-timeout; 0: 5 s */
    uint64_t write_timeout_ms; /* --raft-write-timeout; 0: 5 s */
    const struct peer_listener *listeners;
    size_t listener_count;
    struct tls_context *dial_tls;   /* for https and unixs URLs; may be NULL */
    const struct sock_addr *source; /* the local address of dials; NULL: any */
    bool needs_clocks;              /* make peer_wall_ns() work as soon as a peer is active */
    /* Returns how many incoming connections may be open; called with the handler's `arg` on the
     * transport's thread. May be NULL. */
    size_t (*connections_max)(void *arg);
    _Atomic size_t *connections; /* borrowed; gets the number of those that are open; may be NULL */
    /* Return this member's lineage, and whether raft traffic may pass to and from `contact`.
     * Called in the same way. Both or neither may be NULL. */
    struct peer_lineage (*lineage)(void *arg);
    bool (*admits)(void *arg, const struct peer_contact *contact);
    struct peer_handler handler; /* every callback but on_promise is required */
};

/* --- life ------------------------------------------------------------------------------------- */

/* Gives a transport, and on success takes the listeners. Peers may be added and messages
 * queued before it starts. Errors: E_NOMEM, E_FILES, E_INVAL, E_IO. */
int peer_transport_new(const struct peer_opts *opts, struct peer_transport **out,
                       struct errmsg *em);

/* Starts the peer thread, which accepts and dials from now on. Errors: as thread_start(). */
int peer_transport_start(struct peer_transport *t, struct errmsg *em);

/* Sends queued output for at most PEER_STOP_FLUSH_MS, fails every request and snapshot in flight
 * (their completions are called), closes all sockets and joins the thread. No callback runs after
 * it returns; functions that start something return E_CLOSED from then on. Not from a callback.
 * May be called again, and on a transport that never started. */
void peer_transport_stop(struct peer_transport *t);

/* Stops the transport if needed and frees it. Every batch, exchange and snapshot that it gave must
 * have been released before. NULL is allowed. */
void peer_transport_free(struct peer_transport *t);

/* --- members ---------------------------------------------------------------------------------- */

/* Adds a peer, or replaces the URLs of a known one; its streams are dialled from now on. Does
 * nothing for this member's own ID or a removed ID. Copies `urls`. Errors: E_NOMEM. */
int peer_set(struct peer_transport *t, raft_id id, const char *const *urls, size_t url_count);

/* Adds a remote: a member that is reached by pipeline only, until peer_set() names it. Does
 * nothing if `id` is known. Errors: E_NOMEM. */
int peer_set_remote(struct peer_transport *t, raft_id id, const char *const *urls,
                    size_t url_count);

/* Sends what is queued for the peer, closes its connections, and refuses `id` from now on with 410
 * or 403. The ID need not be known, so this also loads the removed members at start.
 * Errors: E_NOMEM. */
int peer_remove(struct peer_transport *t, raft_id id);

/* Returns the time (os_clock's mono_ns) since which the peer has been active, or 0 if it is
 * inactive or unknown. */
uint64_t peer_active_since_ns(struct peer_transport *t, raft_id id);

/* Returns the time since which every dial of the peer has been refused for a different cluster ID,
 * or 0. */
uint64_t peer_foreign_since_ns(struct peer_transport *t, raft_id id);

/* Estimates the time on the peer's wall clock, to within a round trip. A step of that clock shows
 * at the next probe, within seconds. Returns false if the peer has not answered a probe yet. */
bool peer_wall_ns(struct peer_transport *t, raft_id id, int64_t *out);

/* Writes the URL that POST requests to the peer or remote `id` currently use. Returns false if no
 * URL is known. */
bool peer_url_of(struct peer_transport *t, raft_id id, char *out, size_t cap);
/* Switches the POST requests for `id` to the next URL, unless the current URL already differs from
 * the failed `url`. Borrows `url` for the call. */
void peer_url_failed(struct peer_transport *t, raft_id id, const char *url);

/* --- messages --------------------------------------------------------------------------------- */

/* Queues messages, in order per peer and stream. Always takes the contents of the messages, which
 * must come from peer_opts.alloc, and leaves the messages empty; the array stays the caller's. Not
 * for MsgSnap. The call may write small messages to the socket, but does not block.
 *
 * A message is dropped if the ID is unknown, memory runs out, or a queue is full. on_unreachable
 * reports a full queue of a peer, but not an overflow of the shared queue to the peer thread.
 *
 * A MsgProp with a `log_term` is marked (see on_promise). A marked MsgProp is written only to a
 * stream with the promise, and is otherwise dropped, because a forwarded copy could commit twice. A
 * marked MsgHeartbeatResp for a peer that has promised uses the stream of entries, so that the
 * response does not wait behind proposals. */
void peer_send(struct peer_transport *t, struct raft_message *messages, size_t count);

/* Frees a batch and whatever its messages still hold; the owner may have moved entries out of a
 * message, or called raft_message_deinit() on it. */
void peer_batch_release(struct peer_transport *t, struct peer_batch *batch);

/* --- metrics ---------------------------------------------------------------------------------- */

/* Appends the etcd_network_* families of peers and snapshots, except etcd_network_known_peers, as
 * Prometheus text. Errors: as buf_put(). */
int peer_put_metrics(struct peer_transport *t, struct buf *out);

#endif
