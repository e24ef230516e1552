/* The WAL thread, which owns the `struct wal`. The thread writes the `struct wal_item`s of its
 * queue, and syncs once for all items that were waiting. */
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
    atomic_bool lacks_space; /* a write waits for space, if only since a moment ago */
    bool started;
    struct disk_calls calls;
    raft_index commit_seen;  /* the commit index at the last sync */
    struct mutex snap_mutex; /* .snap files are written one at a time */
};

/* Starts the thread. Control thread. Errors: as thread_start(). */
int server__wal_start(struct server *s, struct errmsg *em);
/* Closes the queue and joins the thread, if the thread was started. Control thread. */
void server__wal_stop(struct server *s);

#endif
