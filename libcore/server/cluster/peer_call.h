/* Blocking requests to other members, for job threads and for the start. */
#ifndef SERVER_CLUSTER_PEER_CALL_H
#define SERVER_CLUSTER_PEER_CALL_H

#include "base/json.h"
#include "membership/membership.h"
#include "node/node_version.h"
#include "peer/exchange.h"
#include "raft/raft_types.h"

/* As in upstream. etcd 3.4 panics at the entry in which a member publishes its attributes, and 3.5
 * sends stores with wrong members (v2/correction.h). */
#define ETCD_VERSION_PEER_MIN ETCD_VERSION(3, 6)

struct server;

struct peer_reply {
    int status;          /* 0: no URL responded, and `em` says why */
    uint64_t cluster_id; /* of the header X-Etcd-Cluster-ID; 0: none */
    struct buf body;     /* the caller's: buf_deinit() */
    struct errmsg em;
};

/* Sends `req`, without its `url`, to the peer URLs of `to` in turn until one responds, and gives
 * the reply. A URL at which another member of ours responds counts as silent. A `timeout_ms` of 0
 * means T. It returns early when the transport stops. */
struct peer_reply server__peer_call(struct server *s, const struct member *to,
                                    struct peer_request req);

/* The same, but `req.to` says who may respond. It is for members of --initial-cluster, whose IDs
 * are only those that founders would have. */
struct peer_reply server__peer_call_urls(struct server *s, const struct member *to,
                                         struct peer_request req);

/* Returns the first value called `name` at any depth of a JSON document, or a JSON_END token. */
struct json_token server__json_field(struct bytes json, const char *name);

/* Reads the body of a member's /members. The texts in `out` live in `arena`. Errors: E_PROTO. */
int server__parse_members(struct bytes json, struct arena *arena,
                          struct member out[RAFT_MEMBERS_MAX], size_t *count);

/* Returns the field "etcdserver" or "etcdcluster" of a member's /version, or 0. */
etcd_version server__peer_version(struct server *s, const struct member *m, const char *field);

/* Returns E_UNSUPPORTED if `m` responds as a member of that cluster whose server is older than
 * ETCD_VERSION_PEER_MIN. */
int server__check_peer_release(struct server *s, const struct member *m, uint64_t cluster_id,
                               struct errmsg *em);

/* Sends the questions of a blank member, without blocking (health/blank_query.c). Raft actor. */
void server__ask_peers(struct server *s);

/* Carries out an ASK_LEARNER (join.c). Apply actor. */
void server__ask_learner(struct server *s, uint64_t id);

/* Carries out an ASK_VERSIONS; takes the reference. Apply actor. */
void server__ask_versions(struct server *s, struct membership *members);

#endif
