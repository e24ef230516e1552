/* The raft actor: it owns node_raft; its inputs are `struct rpc_input` of enum raft_input. */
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
    RAFT_IN_TICK,      /* server's own, reused */
    RAFT_IN_PERSISTED, /* a wal_item */
    RAFT_IN_NOTE,      /* a note_item from apply */
    RAFT_IN_CALL,      /* a call_item */
    RAFT_IN_HAND_OVER, /* server's own */
    RAFT_IN_STOP       /* server's own */
};

struct raft_driver {
    struct node_raft *node;
    struct actor actor;
    struct actor_seat seats[IO_THREADS_MAX];
    struct wal_places places; /* of read_back.c */
    struct lone_input tick, hand_over, stop;
    uint32_t isolation_told;
    struct health_condition condition_told; /* to the I/O threads */
};

void server__raft_init(struct server *s);
void server__raft_post(struct server *s, struct rpc_input *in, int kind, bool may_run);
/* Has the raft actor call `run`, in this thread if the actor is idle. Any thread. */
void server__raft_call(struct server *s, struct call_item *call,
                       void (*run)(struct server *s, struct call_item *call));
/* Carries out a LOAD (read_back.c). Raft actor. */
void server__read_back(struct server *s, const struct raft_load *load);

#endif
