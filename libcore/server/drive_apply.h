/* The apply actor, which owns the apply half of the node (node/node_apply.h), the writer side of
 * mvcc, and the leases. Each input is a `struct rpc_input` whose kind is an enum apply_input. */
#ifndef SERVER_DRIVE_APPLY_H
#define SERVER_DRIVE_APPLY_H

#include "node/node_apply.h"
#include "os/actor.h"
#include "os/stall.h"
#include "server/apply_cold.h"
#include "server/item.h"
#include "server/listen.h"
#include "server/store_open.h"

struct server;

enum apply_input {
    APPLY_IN_NOTE,       /* a note_item from the raft actor */
    APPLY_IN_TICK,       /* apply_driver.tick */
    APPLY_IN_CONTINUE,   /* apply_driver.resume */
    APPLY_IN_COMMITTED,  /* a store_item */
    APPLY_IN_PORTION,    /* a compact_item */
    APPLY_IN_SNAPSHOT,   /* a snapshot_item */
    APPLY_IN_COMMIT,     /* the input of an rpc_wait that requests a commit */
    APPLY_IN_DEFRAGMENT, /* the input of an rpc_wait that requests a defragmentation */
    APPLY_IN_CALL,       /* a call_item */
    APPLY_IN_LEASES      /* the input of the first rpc_wait of a chain of lease requests */
};

struct apply_driver {
    struct node_apply *node;
    struct store_tables *tables; /* the current tables; replaced tables are linked by `older` */
    struct bytes *client_urls;   /* lent to the apply half */
    struct actor actor;
    struct actor_seat seats[IO_THREADS_MAX];
    bool tick_deferred; /* the tick was queued again, so that lease renewals come first */
    struct stall stall; /* detects that applying is blocked on a read of the store */
    struct apply_cold cold;
    struct lone_input tick, resume;
    struct server_compaction compaction; /* the running compaction */
    struct rpc_wait *defrag;             /* the request of the running defragmentation */
    struct list forwards;                /* lease requests that are forwarded to the leader */
    struct node_apply_observer observer;
};

/* Initializes the actor, once the loops of the I/O threads exist. Control thread. */
void server__apply_init(struct server *s);
/* As server__raft_post(), for the apply actor. The control loop ignores `may_run` while committed
 * entries are waiting: applying could block on the store, and delay the connections of probes. */
void server__apply_post(struct server *s, struct rpc_input *in, int kind, bool may_run);
/* Makes the apply actor call `run`, in the calling thread if the actor is idle and
 * server__apply_post() allows. Any thread. */
void server__apply_call(struct server *s, struct call_item *call,
                        void (*run)(struct server *s, struct call_item *call));
/* Posts `in` to the raft actor if `raft` is set, otherwise to the apply actor. An input that is
 * still queued is not posted again. Any thread. */
void server__lone_post(struct server *s, struct lone_input *in, bool raft, int kind, bool may_run);
/* Fills the observer through which the apply half reports entries to the metrics and the audit log.
 * Called during the start. */
void server__observe(struct server *s);
/* Completes the wait `w` with `rc` and `result`. The wait's task is posted to `w->loop`, or runs at
 * once if the loop is NULL. After a fatal error no wait completes, because the process is
 * ending. */
void server__answer(struct server *s, struct rpc_wait *w, int rc, struct apply_result *result);
/* As server__answer(), but a task with a loop is added to `batch`, which the caller must post. */
void server__answer_in(struct server *s, struct loop_batch *batch, struct rpc_wait *w, int rc,
                       struct apply_result *result);

#endif
