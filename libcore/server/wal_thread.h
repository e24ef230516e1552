/* The WAL thread: it owns struct wal; its queue holds `struct wal_item`. */
#ifndef SERVER_WAL_THREAD_H
#define SERVER_WAL_THREAD_H

#include "os/thread.h"
#include "wal/wal.h"

struct server;

struct wal_thread {
    struct wal *files;
    struct wal_opts opts;
    struct thread thread;
    struct thread_queue queue;
    bool started;
    raft_index received_index; /* of the last snapshot from a leader */
    struct mutex snap_mutex;   /* .snap files are written one at a time */
};

int server__wal_start(struct server *s, struct errmsg *em);
void server__wal_stop(struct server *s);

#endif
