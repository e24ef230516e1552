/* The WAL thread: it owns struct wal; its queue holds `struct wal_item`. */
#ifndef SERVER_WAL_THREAD_H
#define SERVER_WAL_THREAD_H

#include "os/thread.h"
#include "server/count.h"
#include "storage/storage.h"

struct server;

struct wal_thread {
    struct storage_writer writer;
    struct wal_opts opts;
    struct thread thread;
    struct thread_queue queue;
    bool started;
    struct disk_calls calls;
    raft_index commit_seen;  /* at the last sync */
    struct mutex snap_mutex; /* .snap files are written one at a time */
};

int server__wal_start(struct server *s, struct errmsg *em);
void server__wal_stop(struct server *s);

#endif
