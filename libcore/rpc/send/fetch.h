/* Moves reads of uncached rows to a worker, so that an I/O thread does not wait for the disk at
 * every row.
 *
 * The store is memory-mapped, so a missing page blocks the thread and all its connections. A page
 * fault cannot be predicted cheaply, but can be detected afterwards. After a fault, a worker reads
 * the response's next rows into the page cache before the I/O thread reads them. Fetching ends when
 * several jobs in a row have found all their rows cached.
 *
 * A get of one key has no next rows. Instead, a fault marks the thread as cold, and the following
 * gets of that thread use a worker. Watchers that are catching up are treated like a list.
 *
 * For watchers' previous values, a fault starts a period in which each row is tested before it is
 * read. An uncached one goes to a worker, together with the rows of the events that follow.
 *
 * Thread: the response's I/O thread. */
#ifndef RPC_SEND_FETCH_H
#define RPC_SEND_FETCH_H

#include "rpc/rpc.h"
#include "watch/watch.h"

struct rpc_call;
struct rpc_rows;

/* The fetching state of one response. To begin, zero the struct and set `t`. With a NULL `t`,
 * nothing is ever fetched. */
struct rpc_fetch {
    struct rpc_thread *t;
    struct rpc_fetch_job *job; /* the job in flight, or NULL */
    size_t until;              /* rows below this index have been fetched */
    unsigned jobs_left;        /* fetching ends after this many jobs without a fault */
    unsigned asked;
    size_t from;   /* for a sweep: the revisions [from, until) have been fetched */
    bool is_get;   /* the next job's result updates whether the thread is cold */
    bool of_prevs; /* the disk gets the requests for several rows at once */
    /* The waiter that a finished job continues: `wake` if set, otherwise `call` with `resume`. */
    struct rpc_call *call;
    void (*resume)(struct rpc_call *c);
    void (*wake)(struct rpc_thread *t, void *arg);
    void *wake_arg;
};

/* Returns true if further rows are probably not in the page cache. */
bool rpc__fetch_is_due(struct rpc_fetch *f);

/* Must be called before row `i` is read, and starts a job if one is due. Returns true if the
 * response has to wait for the worker. */
bool rpc__fetch_waits(struct rpc_fetch *f, const struct rpc_rows *rows, size_t i);

/* Returns true if the thread's recent gets have waited for the disk. */
bool rpc__fetch_is_cold(struct rpc_thread *t);

/* Returns true if the thread of `f` is cold. In that case even the first rows of the response will
 * be fetched. */
bool rpc__fetch_first(struct rpc_fetch *f);

/* Must be called before each step of a sweep. Returns true if the step has to wait for `wake`. */
bool rpc__fetch_history_waits(struct rpc_fetch *f, struct watch_reads reads);

/* Records that the thread has waited for the disk while it read a watcher's previous value. */
void rpc__fetch_note_prev_wait(struct rpc_thread *t);

/* Returns true if the next previous value has to be tested, because such a wait is recent. */
bool rpc__fetch_tests_prev(struct rpc_thread *t);

/* Must be called when `shard` needs previous values. Either allows the shard to read them now, or
 * starts a job and holds the shard. When the job calls `wake`, `until` is the number of fetched
 * rows. */
void rpc__fetch_prev(struct rpc_fetch *f, struct watch_shard *shard, enum watch_reader reader);

/* For work that cannot list its rows in advance: must be called before each row is read. Returns
 * true if the work has to continue on a worker. */
bool rpc__fetch_moves(struct rpc_fetch *f);

/* Records whether a worker had to wait for the disk during a get, or during work that
 * rpc__fetch_moves() sent there. A wait keeps the thread cold. */
void rpc__fetch_note(struct rpc_thread *t, bool waited);

/* As rpc__yield(), but `resume` is delayed until the job in flight, if any, has finished. */
void rpc__fetch_yield(struct rpc_fetch *f, struct rpc_call *c, void (*resume)(struct rpc_call *c));

/* Hands `f` over to a source that is being sent on `c`: each finished job then wakes the source. No
 * job may be in flight. */
void rpc__fetch_for_source(struct rpc_fetch *f, const struct rpc_call *c);

/* Detaches the job in flight, if any, so that the caller may free `f`. */
void rpc__fetch_cancel(struct rpc_fetch *f);

#endif
