/* The raft actor, which owns the raft half of the node (node/node_raft.h). Each input is a `struct
 * rpc_input` whose kind is an enum raft_input. */
#ifndef SERVER_DRIVE_RAFT_H
#define SERVER_DRIVE_RAFT_H

#include "health/condition.h"
#include "node/node_raft.h"
#include "os/actor.h"
#include "server/item.h"
#include "server/listen.h"
#include "wal/wal_read.h"

struct server;

enum raft_input {
    RAFT_IN_CHAIN,     /* the input of the first rpc_wait of a chain */
    RAFT_IN_TICK,      /* raft_driver.tick */
    RAFT_IN_PERSISTED, /* a wal_item */
    RAFT_IN_NOTE,      /* a note_item from the apply actor */
    RAFT_IN_CALL,      /* a call_item */
    RAFT_IN_HAND_OVER, /* raft_driver.hand_over */
    RAFT_IN_STOP       /* raft_driver.stop */
};

struct raft_driver {
    struct node_raft *node;
    struct actor actor;
    struct actor_seat seats[IO_THREADS_MAX];
    struct wal_places places; /* known WAL positions of entries; see cluster/read_back.c */
    struct lone_input tick, hand_over, stop;
    uint32_t isolation_told;
    struct health_condition condition_told; /* as last reported to the I/O threads */
};

/* Initializes the actor, once the loops of the I/O threads exist. Control thread. */
void server__raft_init(struct server *s);
/* Queues `in` as an input of `kind`, and borrows `in` until the actor has handled it. With
 * `may_run`, an idle actor runs in the calling thread before the call returns. Any thread. */
void server__raft_post(struct server *s, struct rpc_input *in, int kind, bool may_run);
/* Makes the raft actor call `run`, in the calling thread if the actor is idle. Any thread. */
void server__raft_call(struct server *s, struct call_item *call,
                       void (*run)(struct server *s, struct call_item *call));
/* Starts a worker that reads the entries of raft's LOAD action from the WAL (cluster/read_back.c).
 * Raft actor. */
void server__read_back(struct server *s, const struct raft_load *load);

#endif
