/* Inside rpc: sending clients to other members (doc/decisions/health.md). Everything belongs to
 * the call's I/O thread. */
#ifndef RPC_ADMIT_FAILOVER_INT_H
#define RPC_ADMIT_FAILOVER_INT_H

#include "health/isolation.h"
#include "rpc/rpc.h"

struct rpc_call;
struct rpc_method;

struct rpc_failover {
    struct list link;          /* in the thread's `watched`, or empty */
    enum grpc_failover client; /* NONE once the call must not be repeated elsewhere */
    int64_t since_ns;          /* of its hold, or of its wait for the leader; 0: neither */
    bool logs_in;              /* its client logs in before it opens a stream */
    bool reached;              /* the leader has answered one of its renewals */
    bool unheld;               /* a refusal is sent at once */
    bool refused;              /* it has ended so that it can be repeated */
    enum grpc_library library;
    bool away;      /* the member was sending its clients away at its first request */
    bool stays;     /* but its client seems to have no other member */
    bool dismissed; /* a keepalive stream that is sent away after it has begun */
};

/* A call with `away`, while its first request is handled. Raft has seen nothing of it. */
struct rpc_fresh {
    struct rpc_call *call; /* NULL: there is none */
    bool refused;          /* its wait needs the log, and was not passed on */
};

/* What a member's state means for the calls that are waiting there. */
enum rpc_outlook {
    RPC_OUTLOOK_SERVES,
    RPC_OUTLOOK_STALLED, /* it refuses calls until its disk responds again */
    RPC_OUTLOOK_ASIDE,   /* it refuses calls for a reason that may last */
    RPC_OUTLOOK_LEAVES,  /* it is stopping or removed */
    RPC_OUTLOOKS
};

struct rpc_failover_thread {
    /* Sequences (lock/sequence.h) that wait for the end of each outlook. */
    struct list parked[RPC_OUTLOOKS];
    int64_t refuses_since_ns;       /* 0: the member keeps its watches */
    struct list watched;            /* streams and lease queries that a check may end */
    struct rpc_wait *held;          /* refusals, by `next` */
    struct health_retries *retries; /* NULL while the member serves */
    struct rpc_fresh fresh;
    struct loop_timer *timer;
    bool armed;
    int64_t swept_ns;
    int rows_left;             /* that the running check of the watchers may still read */
    int64_t answered_until_ns; /* the leader counts as answering renewals until then */
    int64_t reached_until_ns;  /* the same, but answers from before any trouble count too */
    bool renewals_stall; /* a stream was dismissed, and the leader has answered nothing since */
    bool stopping;       /* rpc_thread_drain() was called */
};

/* Errors: E_NOMEM. */
int rpc__failover_init(struct rpc_thread *t);
void rpc__failover_deinit(struct rpc_thread *t);

/* Returns the member's isolation. */
struct health_isolation rpc__isolation(const struct rpc_thread *t);

/* Returns true if the member is removed, stopping or has stepped aside, and has other voters. */
bool rpc__is_withdrawn(const struct rpc_thread *t);

/* Returns the member's present outlook. */
enum rpc_outlook rpc__outlook(const struct rpc_thread *t);

/* Keeps a sequence, by its link, until the outlook is no longer `outlook`, and then passes it to
 * rpc__sequence_unpark(). */
void rpc__failover_park(struct rpc_thread *t, struct list *link, enum rpc_outlook outlook);
void rpc__sequence_unpark(struct list *link);

/* Ends the watches and unparks the sequences that the member's state no longer keeps. */
void rpc__failover_state_changed(struct rpc_thread *t);

/* The timer's callback: ends or repeats the calls that are due. */
void rpc__failover_check(void *thread);

/* Returns how the client of a call that begins can be sent elsewhere. */
enum grpc_failover rpc__failover_client(const struct rpc_method *m, const struct rpc_metadata *md);

/* Returns the text of the error `rc` for such a client. */
const char *rpc__failover_text(const struct rpc_method *m, enum grpc_failover client, int rc);

/* Prepares a new call. Its link must be removed when it ends. */
void rpc__failover_begin(struct rpc_call *c, const struct rpc_metadata *md);

/* Sees the request (borrowed) of a gRPC call, before its handler does. */
void rpc__failover_request(struct rpc_call *c, struct bytes msg);

/* Returns a hash that the tries of a gRPC call share, if those have the same `origin`. */
uint64_t rpc__failover_key(const struct rpc_call *c, uint64_t origin, struct bytes msg);

/* Sees each wait that comes back. Returns true if it keeps the wait, whose task runs again. */
bool rpc__failover_holds(struct rpc_call *c);

/* --- admit.c --- */

/* Return true for the methods that can read keys, and for those that the leader answers from its
 * table of leases. */
bool rpc__reads_keys(const struct rpc_method *m);
bool rpc__asks_leader(const struct rpc_method *m);

/* --- away.c --- */

/* Returns true if authentication is on, and the other members may have changed users or roles that
 * this member has not applied. */
bool rpc__has_outdated_users(struct rpc_thread *t);

/* Returns true for a method that is sent away before the frozen data or the member's limits can
 * decide its answer. Others are sent away if their request turns out to need the log. */
bool rpc__belongs_elsewhere(struct rpc_thread *t, const struct rpc_method *m);

/* The same for a LeaseTimeToLive request that asks for the keys. */
bool rpc__lease_keys_belong_elsewhere(const struct rpc_call *c);

/* Counts a try of a gRPC call with `away`, by its request (borrowed), and sets `stays`. */
void rpc__away_count(struct rpc_call *c, struct bytes msg);

/* Returns true if such calls are counted. Their clients repeat them for as long as they may. */
bool rpc__away_counts(enum grpc_library library, const struct rpc_method *m);

/* Ends a call that has had no effect, in the way that takes its client to another member. */
void rpc__away_refuse(const struct rpc_thread *t, struct grpc_call *call,
                      const struct rpc_method *m, enum grpc_library library);

/* Likewise for a call that may have had responses, and so cannot be declared unprocessed. */
void rpc__away_dismiss(struct grpc_call *call, enum grpc_library library);

/* Return whether a Watch call has watchers, and whether all may resume elsewhere (rpc_watch.c). */
bool rpc__watch_has_watchers(const struct rpc_call *c);
bool rpc__watch_may_move(const struct rpc_call *c);

#endif
