/* Keeps an I/O thread from waiting for the disk row after row.
 *
 * The store is mapped, so a missing page stops the thread and all its connections. That cannot be
 * foreseen cheaply, but it is noticed. From then on a worker reads the response's next rows into
 * the page cache first, until it has found them all there a few times. A get has no next rows, so
 * it is the thread's following gets that go to a worker. Watchers that catch up are like a list.
 *
 * Thread: the response's I/O thread. */
#ifndef RPC_RPC_FETCH_H
#define RPC_RPC_FETCH_H

#include "rpc/rpc.h"
#include "watch/watch.h"

struct rpc_call;
struct rpc_rows;

/* All zeros but `t` is the beginning. With a NULL `t` nothing is ever fetched. */
struct rpc_fetch {
    struct rpc_thread *t;
    struct rpc_fetch_job *job; /* that is out, or NULL */
    size_t until;              /* the rows before it have been fetched */
    unsigned jobs_left;        /* that must find their rows cached */
    unsigned asked;
    size_t from; /* of a history, where it and `until` are revisions */
    bool is_get; /* its next job tells whether the thread is still cold */
    /* Who waits for the job: a call, or else a source. */
    struct rpc_call *call;
    void (*resume)(struct rpc_call *c);
    void (*wake)(struct rpc_thread *t, void *arg);
    void *wake_arg;
};

/* Returns true if further rows are probably not in the page cache. */
bool rpc__fetch_is_due(struct rpc_fetch *f);

/* To be called before row `i` is read. Returns true if the response has to wait for a worker. */
bool rpc__fetch_waits(struct rpc_fetch *f, const struct rpc_rows *rows, size_t i);

/* Returns true if the thread's recent gets have waited for the disk. */
bool rpc__fetch_is_cold(struct rpc_thread *t);

/* The same for the thread of `f`. If so, even its first rows will be fetched. */
bool rpc__fetch_first(struct rpc_fetch *f);

/* To be called before a sweep's step. Returns true if that has to wait for `wake`. */
bool rpc__fetch_history_waits(struct rpc_fetch *f, struct watch_reads reads);

/* To be called when the shard wants previous values. Lets it read them, or holds it until `wake`,
 * when `until` is the number of rows that have been fetched. */
void rpc__fetch_prev(struct rpc_fetch *f, struct watch_shard *shard, enum watch_reader reader);

/* For work that cannot list its rows beforehand: to be called before it reads one. Returns true if
 * it has to continue on a worker. */
bool rpc__fetch_moves(struct rpc_fetch *f);

/* Notes whether a worker had to wait for the rows of a get, or of work that has moved. */
void rpc__fetch_note(struct rpc_thread *t, bool waited);

/* As rpc__yield(), but only when no job is out any more. */
void rpc__fetch_yield(struct rpc_fetch *f, struct rpc_call *c, void (*resume)(struct rpc_call *c));

/* From now on `f` belongs to a source that is sent on `c`, and which each job wakes. */
void rpc__fetch_for_source(struct rpc_fetch *f, const struct rpc_call *c);

/* Lets `f` be freed, also while a job is out. */
void rpc__fetch_cancel(struct rpc_fetch *f);

#endif
