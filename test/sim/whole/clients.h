/* Simulated clients. Each wakes at random times and takes a step, unless it waits for a response.
 *
 * Clients reach every host, whatever the partitions between the hosts, and get responses without
 * delay, which leaves the checks the least room. */
#ifndef TEST_SIM_CLIENTS_H
#define TEST_SIM_CLIENTS_H

#include "host.h"
#include "lock/lock.h"

enum { CLIENT_WATCHES = 2, CLIENT_KEYS_FEW = 6, CLIENT_KEYS_MAX = 54 };

/* Fields of InternalRaftRequest. */
enum {
    FIELD_ID = 1,
    FIELD_RANGE = 3,
    FIELD_PUT = 4,
    FIELD_DELETE_RANGE = 5,
    FIELD_TXN = 6,
    FIELD_COMPACTION = 7,
    FIELD_LEASE_GRANT = 8,
    FIELD_LEASE_REVOKE = 9,
    FIELD_ALARM = 10,
    FIELD_HEADER = 100,
    FIELD_AUTH_ENABLE = 1000,
    FIELD_AUTH_DISABLE = 1011,
    FIELD_AUTHENTICATE = 1012,
    FIELD_USER_ADD = 1100,
    FIELD_USER_GRANT_ROLE = 1104,
    FIELD_USER_REVOKE_ROLE = 1105,
    FIELD_ROLE_ADD = 1200,
    FIELD_ROLE_GRANT_PERMISSION = 1203,
    FIELD_ROLE_REVOKE_PERMISSION = 1204,
    FIELD_DOWNGRADE_INFO_SET = 1302,
    FIELD_DOWNGRADE_VERSION_TEST = 9900
};

struct client_watch {
    struct watch_watcher watcher;    /* first */
    int64_t next;                    /* every event before this revision has arrived */
    const struct tables *current_in; /* it has kept up with this store; NULL: it may be behind */
    bool added;
    bool canceled; /* by a compaction */
};

struct client;

/* Gets the outcome of a call; `result` is NULL after an error and for a renewal. */
typedef void (*client_done_fn)(struct client *c, int error, const struct apply_result *result);

struct client {
    struct sim *sim;
    void (*step)(struct client *c);
    int64_t think_us;
    struct bytes user;
    struct host *host; /* that it is connected to */
    uint64_t life;     /* of that host */

    /* The call in flight. */
    uint64_t request_id; /* 0: none */
    client_done_fn done; /* may be NULL */
    int64_t sent_us;
    bool moves, reads; /* it waits in node with a waiter that moves; for a read */
    bool wrote;        /* since the faults stopped, and not refused for lack of space */
    bool served;       /* and a linearizable read was answered after that */

    /* Of a lessee. */
    int64_t lease; /* 0: none */
    bool misled;   /* its member leads a past term */
    struct lock_claim claim;
    enum { LESSEE_IDLE, LESSEE_SHARES, LESSEE_QUEUED, LESSEE_OWNS } lock;

    /* Of a watcher. */
    struct watch_stream stream;
    struct client_watch watches[CLIENT_WATCHES];
    bool streaming;
    bool blocked; /* it does not read its stream */

    /* Of the operator. */
    uint32_t doomed; /* members whose removal has been requested */
    uint32_t tried;  /* learners whose addition has been; a refused ID is not used again */
};

/* --- client.c --- */

void clients_begin(struct sim *s);
/* Picks any host that serves clients. Returns false if there is none now. */
bool client_connect(struct client *c);
/* Returns false if `h` does not serve clients. */
bool client_connect_to(struct client *c, struct host *h);
bool client_is_connected(const struct client *c);
/* Returns a random key, in static storage. */
struct bytes client_key(struct sim *s, int area);
/* Returns a random range of keys in the areas a and b, in static storage. */
void client_range(struct sim *s, struct bytes *key, struct bytes *end);
/* Returns a random revision: mostly a recent one, sometimes a compacted or a future one. */
int64_t client_revision(struct sim *s);
ProtobufCBinaryData client_binary(struct bytes s);
/* Encodes `message` into the scratch buffer of the run. */
struct bytes client_encode(struct client *c, const ProtobufCMessage *message);

/* --- call.c: the client must be connected, and is busy until `done` --- */

/* Returns the caller's identity as the client's host sees it. */
struct auth_caller call_identify(const struct client *c);
void call_propose(struct client *c, uint32_t field, struct bytes message, client_done_fn done);
void call_change_members(struct client *c, enum pb_conf_change_type type, raft_id id,
                         bool promotes);
/* Runs a read-only transaction. */
void call_read(struct client *c, struct bytes txn, bool serializable, client_done_fn done);
/* Renews the client's lease; `done` gets E_LEASE_NOT_FOUND if it is gone. */
void call_renew(struct client *c, client_done_fn done);
/* Lists the keys of a lease, or with 0 all leases. */
void call_list(struct client *c, int64_t lease);
/* Gives the call up; it may still take effect. */
void call_cancel(struct client *c);
/* Checks that the host may propose the request again. */
void call_repeated(struct host *h, uint64_t request_id);
void call_move_leader(struct host *h, raft_id to);
/* Takes a question that the host's node has answered. */
void call_answered(struct host *h, struct node_lease_question *q);

/* --- the kinds of clients --- */

void writer_step(struct client *c);
/* Begins a serializable read at the host, by a client of its own. */
void writer_read_at(struct host *h);
void lessee_step(struct client *c);
void operator_step(struct client *c);
void watcher_step(struct client *c);
/* Has some watchers resume at the host. */
void watchers_move_to(struct host *h);
struct watch_sink watcher_sink(struct sim *s);
/* Returns true if the watcher has received every event of the model. */
bool watcher_is_current(const struct client *c);

#endif
