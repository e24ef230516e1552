/* The member's dealings with the other members.
 *
 * The module `node` decides what to send to whom, and the module `peer` speaks the protocol. The
 * files here connect the two, and decide nothing about replication.
 *
 * Most traffic is raft messages. The raft actor gathers them in an outbox and hands them to the
 * transport together; those that arrive become its inputs (peers.c). The apply actor adds and
 * removes peers as it applies changes of the membership, and changes.c logs those.
 *
 * A follower that lags needs entries that are no longer in memory. read_back.c reads them from the
 * WAL. If they are gone there too, the leader sends its whole store (snapshot_send.c), and the
 * follower receives it (snapshot_receive.c) and switches to it while it serves (install.h).
 *
 * The rest are HTTP requests outside raft, which peer_routes.c routes. A follower passes on what
 * only the leader can answer: renewals of leases (lease_forward.c) and promotions (promote.c). A
 * new member asks the others for its cluster before it starts (join.c). peer_call.h makes such
 * requests for threads that may block. */
#ifndef SERVER_CLUSTER_PEERS_H
#define SERVER_CLUSTER_PEERS_H

#include "membership/membership.h"
#include "node/node_peers.h"
#include "node/node_reconfig.h"
#include "os/sock.h"
#include "peer/exchange.h"
#include "peer/snapshot.h"
#include "server/item.h"

enum { PEERS_OUTBOX_MESSAGES = 32, PEERS_URL_BYTES_MAX = 1024 };

/* What our members say only to each other is below this prefix. Others respond with 404. */
#define PEERS_OWN_PREFIX     "/etcd-c/"
#define PEERS_CONDITION_PATH PEERS_OWN_PREFIX "condition"
#define PEERS_REJOIN_PATH    PEERS_OWN_PREFIX "rejoin"
#define PEERS_ROWS_PATH      PEERS_OWN_PREFIX "rows"
#define PEERS_ROWS_ACCEPTED  "send rows" /* a proxy might respond with 200 to any path */

struct peers {
    struct peer_transport *transport;
    struct membership *joined; /* the members as the cluster listed them at a join, or NULL */
    atomic_bool removed;       /* from the cluster; the control loop polls it */
    atomic_bool refused;       /* a voter has said so too */

    /* raft actor */
    struct raft_message outbox[PEERS_OUTBOX_MESSAGES];
    size_t outbox_count;
    bool ticks_advanced;
    const struct sock_addr *source; /* the local address of dials: NULL, or `source_storage` */
    struct sock_addr source_storage;
};

/* --- peers.c --- */

/* Sets `peers.source` if the gate SetMemberLocalAddr is on. Control thread, before any dial. */
void server__choose_source(struct server *s);

/* Makes a transport without peers, which takes the bound peer listeners. Control thread.
 * Errors: as peer_transport_new(). */
int server__transport_new(struct server *s, const struct peer_handler *handler, struct errmsg *em);

/* Makes the transport over the bound peer listeners, with the peers that the store names. It does
 * not run before server__peers_start(). Control thread. Errors: as peer_transport_new(). */
int server__peers_init(struct server *s, struct errmsg *em);
int server__peers_start(struct server *s, struct errmsg *em);

/* Takes a message for a peer; server__peers_flush() sends what has gathered. Raft actor. */
void server__peers_send(struct server *s, const struct raft_message *m);
void server__peers_flush(struct server *s);
/* --initial-election-tick-advance. Raft actor, at each tick. */
void server__peers_tick(struct server *s);
/* Ends a start when a majority of the voters belong to another cluster. Control thread,
 * at each tick. */
void server__foreign_tick(struct server *s);

/* Returns the transport as node/node_peers.h updates it. Apply actor. */
struct node_peers server__peers(struct server *s);

/* Returns for how long a peer has been connected, or -1. `arg` is the server. Any thread. */
int64_t server__connected_ns(void *arg, uint64_t id);

/* Returns true if this member has been in contact with the leader, or as the leader with a quorum,
 * since the monotonic time `since_ns`. Any thread. */
bool server__in_contact(struct server *s, int64_t since_ns);

/* Writes the scheme and address of a stored `url`, however it is spelled, with a terminating zero.
 * One that does not parse or is too long becomes "", which fails to dial. */
void server__url_text(struct bytes url, char out[PEERS_URL_BYTES_MAX]);

/* Returns T, the time limit of a request. */
uint64_t server__timeout_ms(const struct server *s);

/* --- peer_routes.c, snapshot_send.c, snapshot_receive.c: `arg` is the server --- */

void server__on_peer_request(void *arg, struct peer_exchange *x, const struct http1_request *req);
void server__on_snapshot(void *arg, struct peer_snapshot_in *in);
/* Serves POST /etcd-c/rows, by which a sender offers a row stream. Peer thread. */
void server__serve_rows(struct server *s, struct peer_exchange *x, const struct http1_request *req);
/* Carries out a SEND_SNAPSHOT; takes the message. Raft actor. */
void server__send_snapshot(struct server *s, struct raft_message *m);
/* Carries out a TRANSFER. Raft actor. */
void server__transfer(struct server *s, const struct node_transfer *t);
/* Begin the work of one end of a transfer on the calling job thread, and pause it between two
 * pieces as far as node/node_transfer.h says. */
void server__pace_init(struct server *s, struct node_pace *pace);
void server__pace(struct server *s, struct node_pace *pace);

/* --- lease_forward.c --- */

/* Asks the leader that `w->lease` names, then answers `w` or gives it back to node. Apply actor. */
void server__forward_lease(struct server *s, struct rpc_wait *w);
/* Gives node the questions back whose leader or URL has been replaced. Apply actor. */
void server__recall_leases(struct server *s);
/* Serve POST /leases and POST /leases/internal. Peer thread. */
void server__serve_renewal(struct server *s, struct peer_exchange *x,
                           const struct http1_request *req);
void server__serve_time_to_live(struct server *s, struct peer_exchange *x,
                                const struct http1_request *req);

/* --- promote.c --- */

/* Has the leader promote `w->member`, then answers `w` without a result. Raft actor. */
void server__forward_promotion(struct server *s, struct rpc_wait *w);
/* Counts the outcome of a promotion on the leader. Any thread. */
void server__count_promotion(struct server *s, int rc);
/* Returns the label of counts.promotions_failed[i]. */
const char *server__promotion_reason(size_t i);
/* Serves POST /members/promote/ID. Peer thread. */
void server__serve_promotion(struct server *s, struct peer_exchange *x,
                             const struct http1_request *req);

/* --- peer_routes.c: responses. Any thread. --- */

/* Returns the header X-Etcd-Cluster-ID, whose value is in `text`. */
struct http1_field server__cluster_field(const struct server *s, char text[MEMBER_ID_TEXT_BYTES]);
/* Returns true unless that header of the request names this member's cluster. */
bool server__is_from_another_cluster(const struct server *s, const struct http1_request *req);
/* Responds with 200 and `body`, or with 500 if `rc` is an error. `type` is the Content-Type. */
void server__respond(struct server *s, struct peer_exchange *x, int rc, const char *type,
                     struct bytes body);
void server__respond_error(struct server *s, struct peer_exchange *x, int status, const char *text);
void server__respond_members(struct server *s, struct peer_exchange *x);

#endif
