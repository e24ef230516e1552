/* The raft actor: it owns node_raft; its inputs are `struct rpc_input` of enum raft_input. */
#ifndef SERVER_DRIVE_RAFT_H
#define SERVER_DRIVE_RAFT_H

#include "node/node_raft.h"
#include "os/actor.h"
#include "server/item.h"

struct server;

enum raft_input {
    RAFT_IN_CHAIN,     /* the input of the first rpc_wait of a chain */
    RAFT_IN_TICK,      /* server's own, reused */
    RAFT_IN_PERSISTED, /* a wal_item */
    RAFT_IN_NOTE,      /* a note_item from apply */
    RAFT_IN_STOP       /* server's own */
};

struct raft_driver {
    struct node_raft *node;
    struct actor actor;
    struct lone_input tick, stop;
};

void server__raft_init(struct server *s);
void server__raft_post(struct server *s, struct rpc_input *in, int kind, bool may_run);

#endif
