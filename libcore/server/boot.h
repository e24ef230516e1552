/* What the steps of a start share. Control thread. */
#ifndef SERVER_BOOT_H
#define SERVER_BOOT_H

#include "server/server_int.h"
#include "wal/wal_read.h"

/* What is known about the directory while starting. */
struct start {
    bool wal_exists;
    bool rebuild;                 /* the store is made anew from the whole log */
    struct wal_snapshot snapshot; /* where reading the log begins */
    raft_index floor; /* its index, before it moved past entries that the store has applied */
    raft_index newest_snapshot; /* of any usable record */
    struct wal_survey log;
    struct wal_contents contents;
    struct store_start store;
    struct raft_conf_state conf;
    struct first_cluster first;
    struct boot_undo undo;
    struct arena arena;
};

/* Makes both halves of the node from the opened files. Errors: E_NOMEM, E_CONFIG, E_CORRUPT, and
 * those of the WAL. */
int server__boot_node(struct server *s, struct start *st, struct errmsg *em);

#endif
