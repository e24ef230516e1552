/* The apply actor: it owns node_apply, mvcc's writer side and the leases; its inputs are of enum
 * apply_input. */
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
    APPLY_IN_NOTE,       /* a note_item from raft */
    APPLY_IN_TICK,       /* server's own, reused */
    APPLY_IN_CONTINUE,   /* server's own, reused */
    APPLY_IN_COMMITTED,  /* a store_item */
    APPLY_IN_PORTION,    /* a compact_item */
    APPLY_IN_SNAPSHOT,   /* a snapshot_item */
    APPLY_IN_COMMIT,     /* the input of an rpc_wait that asks for a commit */
    APPLY_IN_DEFRAGMENT, /* the input of an rpc_wait that asks for that */
    APPLY_IN_CALL,       /* a call_item */
    APPLY_IN_LEASES      /* the input of the first rpc_wait of a chain that asks about leases */
};

struct apply_driver {
    struct node_apply *node;
    struct store_tables *tables; /* in use; the replaced ones hang on it */
    struct bytes *client_urls;   /* lent to the apply half */
    struct actor actor;
    struct actor_seat seats[IO_THREADS_MAX];
    bool tick_deferred; /* the queued tick has let other inputs go first */
    struct stall stall; /* around applying, which reads the store */
    struct apply_cold cold;
    struct lone_input tick, resume;
    struct server_compaction compaction; /* the one that runs */
    struct rpc_wait *defrag;             /* of the defragmentation that runs */
    struct list forwards;                /* of lease_forward.c */
    struct node_apply_observer observer;
};

void server__apply_init(struct server *s);
void server__apply_post(struct server *s, struct rpc_input *in, int kind, bool may_run);
/* Has the apply actor call `run`, in this thread if the actor is idle. Any thread. */
void server__apply_call(struct server *s, struct call_item *call,
                        void (*run)(struct server *s, struct call_item *call));
void server__lone_post(struct server *s, struct lone_input *in, bool raft, int kind, bool may_run);
/* What the apply half tells of its entries. */
void server__observe(struct server *s);
/* Lets a wait go back to its requester, at once if it names no loop; after a fatal error nothing
 * leaves any more. */
void server__answer(struct server *s, struct rpc_wait *w, int rc, struct apply_result *result);
/* Likewise, but a wait that names a loop leaves only with `batch`, which the caller must post. */
void server__answer_in(struct server *s, struct loop_batch *batch, struct rpc_wait *w, int rc,
                       struct apply_result *result);

#endif
