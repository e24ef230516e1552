/* What the member's actors and threads hand to each other; each belongs to one of them at a time. */
#ifndef SERVER_ITEM_H
#define SERVER_ITEM_H

#include <stdatomic.h>

#include "backend/defrag.h"
#include "base/list.h"
#include "mvcc/mvcc.h"
#include "node/node_apply.h"
#include "node/node_raft.h"
#include "rpc/rpc.h"
#include "server/worker.h"

struct server;

/* An input that exists once and is posted only when it is not already queued. */
struct lone_input {
    struct rpc_input input; /* first */
    atomic_bool queued;
};

/* A function that an actor runs; it may free the item. */
struct call_item {
    struct rpc_input input; /* first */
    void (*run)(struct server *s, struct call_item *call);
};

/* --- work of the WAL thread ----------------------------------------------------------------------- */

struct snapshot_item;

struct wal_item {
    struct rpc_input input; /* first; on its way back to the raft actor */
    struct list link;       /* in the queue */
    struct node_persist persist;
    struct snapshot_item *snapshot; /* instead of persist: the record of a local snapshot */
};

/* A local snapshot on its way: worker (.snap file), WAL thread (record), worker (old files go),
 * apply actor (done). */
struct snapshot_item {
    struct rpc_input input; /* first */
    struct work work;
    struct server *s;
    raft_index index;
    raft_term term;
    struct raft_conf_state *conf;
    struct membership *members;
    bool ok;
};

/* A compaction under way, for its log line. */
struct server_compaction {
    int64_t rev; /* 0: none yet */
    uint64_t start_ns;
    uint64_t paused_ns; /* between its portions so far */
};

struct store_item {
    struct rpc_input input; /* first */
    struct list link;
    struct mvcc_run *run;
    struct mvcc_portion *portion;
    struct work release; /* lets the retired run go, which may free much; or copies */
    struct server *s;
    struct server_compaction compaction; /* of the portion */
    uint64_t store_bytes;
    etcd_version storage_version; /* not 0: write the storage version and nothing else */
    bool installs; /* put a received store in place and nothing else; see cluster/install.h */
    /* Copy the store into a new file and nothing else; see defragment.c. */
    bool defragments;
    bool converts;               /* the copy has a newer format */
    bool automatic;              /* no client has asked for it */
    struct backend_defrag *copy; /* NULL: not begun */
    int rc;                      /* how that went; 1: goes on */
    uint64_t before_bytes, start_ns;
    struct errmsg em;
};

/* What the store thread does with an item after a step. */
enum store_next {
    STORE_GIVES, /* back to the apply actor */
    STORE_KEEPS, /* a worker has it */
    STORE_ENDS   /* the process ends */
};

struct compact_item {
    struct rpc_input input; /* first */
    struct work work;
    struct task pause; /* on the control loop, in front of `work` */
    uint64_t pause_ms;
    struct server *s;
    struct mvcc_compact *job;
    struct mvcc_portion *portion;
};

struct note_item {
    struct rpc_input input; /* first */
    union {
        struct node_to_apply to_apply;
        struct node_to_raft to_raft;
    } note;
};

struct job_item { /* of a request, on a worker */
    struct work work;
    struct rpc_job *job;
    struct server *s;
};

#endif
